#!/usr/bin/env python3
"""File locks that only one mount uses are decided there, and hold against all others."""
import contextlib
import fcntl
import json
import os
import signal
import sqlite3
import struct

import harness

TRY = fcntl.LOCK_EX | fcntl.LOCK_NB
ROUNDS = 100


def who(path):
    return json.loads(harness.run(harness.PLUMERIA, "who", path, "--json").stdout)


def use_every_kind(path):
    whole_file = struct.pack("hhqqi4x", fcntl.F_RDLCK, os.SEEK_SET, 0, 0, 0)
    with open(path, "rb") as file:
        fcntl.flock(file, fcntl.LOCK_SH)
        for command in (fcntl.F_SETLK, fcntl.F_SETLKW, fcntl.F_OFD_SETLK, fcntl.F_GETLK):
            fcntl.fcntl(file, command, whole_file)


def connect(path):
    return contextlib.closing(sqlite3.connect(path, timeout=0, isolation_level=None))


class Delegations(harness.Case):
    def pair(self):
        self.server, self.a, self.b = self.world.served_pair(lease=120)
        (self.a / "f").touch()

    def assert_is_silent(self, work):
        """The mount also sends its figures, and renews its lease."""
        work()
        before = self.a.status()["mount"]["locks"]["messages_sent"]
        for _ in range(ROUNDS):
            work()
        self.assertLess(self.a.status()["mount"]["locks"]["messages_sent"] - before, ROUNDS / 2)

    def test_no_kind_of_call_sends_a_message_and_who_names_the_holder(self):
        self.pair()
        self.assert_is_silent(lambda: use_every_kind(self.a / "f"))
        fcntl.lockf(self.open(self.a / "f"), fcntl.LOCK_EX, 10, 5)
        holders = who(self.b / "f")["locks"][0]["holders"]
        self.assertEqual([(one["process"]["pid"], one["range"])
                          for one in holders if one["kind"] == "fcntl"], [(os.getpid(), "5-14")])

    def test_sqlite_is_silent_alone_and_excludes_a_second_mount(self):
        self.pair()
        for mode in ("delete", "wal"):
            with connect(self.a / mode) as first:
                first.executescript(f"pragma journal_mode={mode}; create table t(v)")
                self.assert_is_silent(lambda db=first: db.execute("select * from t").fetchall())
                first.executescript("begin immediate; insert into t values (1)")
                with connect(self.b / mode) as second:
                    with self.assertRaisesRegex(sqlite3.OperationalError, "locked"):
                        second.execute("insert into t values (2)")
                    first.execute("commit")
                    second.execute("insert into t select v + 2 from t")
                self.assertEqual(first.execute("select * from t").fetchall(), [(1,), (3,)])

    @harness.stops_daemons
    def test_a_try_waits_for_a_stopped_delegate_and_can_be_killed(self):
        self.pair()
        killed, survivor = self.hands(), self.hands()
        files = {hands: hands.do(os.open, self.b / "f", os.O_RDWR) for hands in (killed, survivor)}
        with open(self.a / "f", "rb") as file:
            fcntl.lockf(file, fcntl.LOCK_SH)
        self.a.signal(signal.SIGSTOP)
        killed.begin(fcntl.lockf, files[killed], TRY, 1, 1)
        survivor.begin(fcntl.lockf, files[survivor], TRY, 1, 0)
        self.eventually(lambda: self.server.status()["server"]["waiting"] == 2, 20, "both wait")
        self.assertEqual([(one["kind"], one["state"]) for one in who(self.b / "f")["in_the_way"]],
                         [("delegation", "silent")])
        killed.process.kill()
        killed.process.join(20)
        self.assertEqual(killed.process.exitcode, -signal.SIGKILL)
        self.a.signal(signal.SIGCONT)
        survivor.result(20)
        survivor.do(fcntl.lockf, files[survivor], fcntl.LOCK_EX)


if __name__ == "__main__":
    harness.main()
