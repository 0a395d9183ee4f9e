#!/usr/bin/env python3
"""SQLite in WAL mode, whose processes share an index through a writable mapping of one file. Its
manual rules that out for network file systems."""
import contextlib
import random
import sqlite3
import time

import harness

ACCOUNTS, BALANCE = 50, 1000
SECONDS = 60 if harness.LONG else 3
COMMITS_MIN = 10  # of each writer, however busy the machine is


def connect(directory):
    connection = sqlite3.connect(directory / "bank.db", timeout=80, isolation_level=None)
    connection.execute("pragma wal_autocheckpoint=20")  # so that the log often starts anew
    return contextlib.closing(connection)


def value(connection, sql, *parameters):
    return connection.execute(sql, parameters).fetchone()[0]


class Bank:
    """Writers move money between accounts. They tell the readers how far they are through memory,
    outside of the file system."""

    def __init__(self, sides):
        self.sides = sides
        self.commits = harness.fork.RawArray("q", len(sides))
        self.reads = harness.fork.RawArray("q", len(sides))
        with connect(sides[0]) as connection:
            assert value(connection, "pragma journal_mode=wal") == "wal"
            connection.execute("create table accounts (id integer primary key, balance, filler)")
            connection.execute("create table transfers (side, number, primary key (side, number))")
            connection.executemany("insert into accounts values (?, ?, zeroblob(500))",
                                   [(account, BALANCE) for account in range(ACCOUNTS)])
        self.end = time.monotonic() + SECONDS

    def is_open(self):
        return time.monotonic() < self.end or min(*self.commits, *self.reads) < COMMITS_MIN

    def transfer(self, connection, side, choices):
        connection.execute("begin immediate")
        amount = choices.randrange(100)
        for change in (-amount, amount):
            connection.execute(
                "update accounts set balance = balance + ?, filler = randomblob(?) where id = ?",
                (change, choices.randrange(6000), choices.randrange(ACCOUNTS)))
        connection.execute("insert into transfers values (?, ?)", (side, self.commits[side]))
        connection.execute("commit")
        self.commits[side] += 1

    def audit(self, connection, side):
        """A reader sees whole transactions, and all that were committed before it began."""
        committed = sum(self.commits)
        connection.execute("begin")
        seen = value(connection, "select count(*) from transfers")
        total = value(connection, "select sum(balance) from accounts")
        connection.execute("commit")
        assert seen >= committed, f"{seen} of {committed} transfers are seen"
        assert total == ACCOUNTS * BALANCE, f"the accounts have {total}"
        self.reads[side] += 1

    def work(self, worker, seed, steps):
        """Is a writer or a reader, and connects anew after so many steps."""
        is_reader, side = divmod(worker, len(self.sides))
        choices = random.Random(seed + worker)
        while self.is_open():
            with connect(self.sides[side]) as connection:
                for _ in range(steps):
                    if is_reader:
                        self.audit(connection, side)
                    else:
                        self.transfer(connection, side, choices)
                    # SQLite's locks have no queue, so without a pause one writer could keep them.
                    time.sleep(choices.random() * 0.02)
                    if not self.is_open():
                        break


class WriteAheadLog(harness.SharedCase):
    seconds = SECONDS + 150

    def run_bank(self, steps):
        bank = Bank(self.sides)
        harness.together(bank.work, harness.seeded().randrange(10**6), steps, count=4,
                         seconds=SECONDS + 120)
        print(f"commits {list(bank.commits)}, reads {list(bank.reads)}")
        for side in self.sides:
            with connect(side) as connection:
                self.assertEqual(value(connection, "pragma integrity_check"), "ok")
                counts = connection.execute("select count(*) from transfers group by side")
                self.assertEqual([count for count, in counts], list(bank.commits))
                bank.audit(connection, 0)

    def test_a_writer_and_a_reader_on_each_mount(self):
        self.run_bank(steps=10**9)

    @harness.slow
    def test_connections_that_come_and_go(self):
        # The last one to close removes the log and the index, and the next one makes them anew.
        self.run_bank(steps=1)


if __name__ == "__main__":
    harness.main()
