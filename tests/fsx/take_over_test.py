#!/usr/bin/env python3
"""Two mounts are taken over in turns while fsx, SQLite and appends use both. No call may fail.

Environment, besides that of fsx_test.py: PLUMERIA_TAKE_OVERS.
"""
import os
import pathlib
import random
import re
import statistics
import subprocess

import harness
from applications.sqlite_test import Bank, connect, value
from fsx_test import FSX
from harness.loads import Load, go_on

TAKE_OVERS = int(os.environ.get("PLUMERIA_TAKE_OVERS", 100 if harness.LONG else 4))


class Teller(Load):
    def __init__(self, bank, side):
        self.bank, self.side = bank, side
        super().__init__(bank.sides[side], pause=0.1)  # SQLite's locks have no queue.

    def prepare(self):
        self.connection = connect(self.directory).thing

    def step(self, i):
        self.bank.transfer(self.connection, self.side, random.Random(i))
        self.bank.audit(self.connection, self.side)

    def check(self, directory):
        with connect(directory) as connection:
            assert value(connection, "pragma integrity_check") == "ok"
            self.bank.audit(connection, self.side)


class Appender(Load):
    """Appends numbered lines to a file that it shares with others."""

    def prepare(self):
        self.file = os.open(self.directory / "log", os.O_CREAT | os.O_WRONLY | os.O_APPEND)

    def step(self, i):
        os.write(self.file, f"{self.directory.name} {i}\n".encode())

    def check(self, directory):
        lines = map(str.split, (directory / "log").read_text().splitlines())
        numbers = [int(number) for name, number in lines if name == self.directory.name]
        assert numbers == list(range(len(numbers))), "a line is missing or repeated"
        assert len(numbers) - self.done.value in (0, 1), f"{len(numbers)} of {self.done.value}"


class TakeOvers(harness.Case):
    seconds = 120 + 20 * TAKE_OVERS

    def fsx_goes_on(self, fsx):
        counters = pathlib.Path(f"/proc/{fsx.pid}/io")
        before = counters.read_text()
        self.eventually(lambda: fsx.poll() is not None or counters.read_text() != before, 60,
                        "fsx goes on")
        self.assertIsNone(fsx.poll(), "exit code of plumeria-fsx")

    def test_no_call_fails(self):
        server, *mounts = self.world.served_pair("--lease", 10)
        bank = Bank([mount.path for mount in mounts])
        loads = [Teller(bank, 0), Teller(bank, 1), *(Appender(one.path, 0.002) for one in mounts)]
        seed = harness.seeded().randrange(10**6)
        fsx = subprocess.Popen([FSX, *(mount / "fsx" for mount in mounts), "--seconds",
                                str(self.seconds), "--seed", str(seed)])
        self.addCleanup(fsx.kill)
        go_on(*loads)
        for number in range(TAKE_OVERS):
            mounts[number % 2].take_over()
            go_on(*loads)
            self.fsx_goes_on(fsx)
        fsx.kill()
        fsx.wait(30)
        for load in loads:
            load.stop()
        for mount in mounts:
            for load in loads:
                load.check(mount.path)
        messages = "".join(mount.messages() for mount in mounts)
        self.assertNotIn("the lease is lost", messages)
        pauses = [int(ms) for ms in re.findall(r"calls were paused for (\d+) ms", messages)]
        print(f"figure: pauses of {statistics.median(pauses)} ms, and {max(pauses)} ms at most")
        for mount in mounts:
            mount.umount()
        server.stop()
        self.world.fsck(server.store)


if __name__ == "__main__":
    harness.main()
