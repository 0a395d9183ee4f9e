#!/usr/bin/env python3
"""The daemons of two mounts with -o survive are killed at random moments, some during a take-over.

Meanwhile fsx, SQLite, appends and the comparison with ext4 use those mounts. Calls may fail with
EIO, but none may give a wrong result, and no process may be left stuck. Readers of a file that only
a third mount writes must not even get that error.

Environment, besides that of fsx_test.py: PLUMERIA_KILLS.
"""
import contextlib
import errno
import itertools
import mmap
import os
import random
import re
import signal
import sqlite3
import statistics
import subprocess
import threading
import time
from unittest import mock

import harness
from applications.sqlite_test import ACCOUNTS, BALANCE, Bank, connect, value
from fsx_test import FSX
from harness import PLUMERIA, fork, run
from harness.comparison import CACHE_TIMEOUT, Comparison
from harness.host_disk import HostDisk
from harness.loads import Load, go_on, write_synced
from harness.survival import SurvivingMount, has_ended, needs_resend

KILLS = int(os.environ.get("PLUMERIA_KILLS", 200 if harness.LONG else 5))
# A mount is given up at ten deaths within a minute.
SECONDS_BETWEEN_DEATHS = 7
SIGNALS = (signal.SIGKILL, signal.SIGKILL, signal.SIGABRT, signal.SIGSEGV)


def with_retries(attempt):
    """Repeats attempt() for as long as it fails with EIO."""
    while True:
        try:
            return attempt()
        except OSError as error:
            if error.errno != errno.EIO:
                raise
        time.sleep(0.05)


class Teller(Load):
    """Commits transfers, each in a new process, because a lost mapping ends one with SIGBUS."""

    def __init__(self, bank, side, mount):
        self.bank, self.side, self.place = bank, side, bank.sides[side].relative_to(mount.path)
        super().__init__(bank.sides[side], pause=0.05)  # SQLite's locks have no queue.

    def transfer(self, number):
        with connect(self.directory) as connection:
            connection.execute("pragma synchronous=extra")  # It syncs the removal of a journal.
            stored = self.stored(connection)
            assert stored >= self.bank.commits[self.side], "a commit is lost"
            self.bank.commits[self.side] = stored
            for _ in range(5):
                self.bank.transfer(connection, self.side, random.Random(number))
                self.bank.audit(connection, self.side)

    def stored(self, connection):
        """A commit that has failed may have happened all the same."""
        return value(connection, f"select count(*) from transfers where side = {self.side}")

    def attempt(self, number):
        try:
            self.transfer(number)
        except sqlite3.DatabaseError as error:
            # SQLite reports an EIO under the name of what it was doing, and that of a read as a
            # malformed image. Real damage would stay, and would stop this load or fail its check.
            # After an EIO at the opening for writing, it opens the database read-only.
            if not re.search("I/O error|unable to open|locking protocol|locked|malformed|readonly",
                             str(error)):
                raise
            os._exit(errno.EIO)

    def step(self, i):
        while True:
            child = os.fork()
            if child == 0:
                try:
                    self.attempt(i)
                    os._exit(0)
                except BaseException as error:  # pylint: disable=broad-except
                    print(f"SQLite on {self.directory}: {error!r}", flush=True)
                    os._exit(1)
            code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
            if code == 0:
                return
            assert code in (errno.EIO, -signal.SIGBUS), f"SQLite has ended with {code}"
            time.sleep(0.05)

    def check(self, directory):
        with connect(directory / self.place) as connection:
            assert value(connection, "pragma integrity_check") == "ok"
            assert value(connection, "select sum(balance) from accounts") == ACCOUNTS * BALANCE
            assert self.stored(connection) >= self.bank.commits[self.side], "a commit is lost"


class Appender(Load):
    """Appends numbered lines with O_DSYNC to a file that it shares with others."""

    def __init__(self, directory):
        self.succeeded = fork.RawArray("b", 1 << 20)
        self.tried = fork.RawValue("q", 0)
        super().__init__(directory, pause=0.01)

    def append(self):
        fd = os.open(self.directory / "log", os.O_WRONLY | os.O_APPEND | os.O_DSYNC)
        try:
            self.tried.value += 1
            os.write(fd, f"{self.directory.name} {self.tried.value}\n".encode())
            self.succeeded[self.tried.value] = 1
        finally:
            os.closerange(fd, fd + 1)  # It ignores errors.

    def step(self, i):
        with_retries(self.append)

    def check(self, directory):
        lines = map(str.split, (directory / "log").read_text().splitlines())
        numbers = [int(number) for name, number in lines if name == self.directory.name]
        assert numbers == sorted(set(numbers)), "a line is repeated, or out of order"
        missing = {n for n in range(self.tried.value) if self.succeeded[n]} - set(numbers)
        assert not missing, f"lines {sorted(missing)} are missing"


class Counter(Load):
    """Counts upwards in the first page of a file, and in a file that it replaces."""

    def prepare(self):
        self.file = os.open(self.directory / "counter", os.O_WRONLY)

    def step(self, i):
        os.pwrite(self.file, b"%012d" % (i + 1), 0)
        (self.directory / "next").write_bytes(b"%012d" % (i + 1))
        os.rename(self.directory / "next", self.directory / "replaced")


class Watcher(Load):
    """Reads what a Counter on another mount writes. It changes nothing, so it must get no EIO."""

    def __init__(self, directory, counter):
        self.counter = counter
        super().__init__(directory, pause=0.005)

    def prepare(self):
        self.file = os.open(self.directory / "counter", os.O_RDONLY)
        self.mapping = mmap.mmap(self.file, 0, prot=mmap.PROT_READ)

    def read_replaced(self):
        while True:
            try:
                return (self.directory / "replaced").read_bytes()
            except OSError as error:
                # A removed file that is open can be freed while this mount is between two leases.
                if error.errno != errno.ESTALE:
                    raise

    def step(self, i):
        ways = (lambda: self.mapping[:12], lambda: os.pread(self.file, 12, 0), self.read_replaced)
        for way, read in enumerate(ways):
            least = self.counter.done.value
            assert int(read()) >= least, f"way {way} is stale on {self.directory}"


class Exerciser(Load):
    """Runs fsx through these mounts, on a new file after each EIO.

    A file that has lost a change fails only on its own mount, and only until it is closed.
    Elsewhere and later it is shown without that change, which fsx takes for a difference. That is
    accepted only if the mount's log has reported the loss."""

    def __init__(self, mounts, seed):
        self.mounts, self.numbers = mounts, itertools.count(seed)
        super().__init__(mounts[0].path)

    def is_reported(self, name, printed):
        complaint, *calls, _ = printed.splitlines()
        is_reopened = not calls or " reopen " in calls[-1]  # It begins by opening the file twice.
        losers = [one for one in self.mounts if is_reopened or f"{one / name} " not in complaint]
        for _ in range(100):
            if any(re.search(rf"/{name} \S+ \S+ lost changes", one.messages()) for one in losers):
                print(f"after a reported loss: {complaint}", flush=True)
                return True
            time.sleep(0.1)
        return False

    def step(self, i):
        while True:
            number = next(self.numbers)
            name = f"fsx{len(self.mounts)}-{number}"
            paths = [mount / name for mount in self.mounts]
            done = run(FSX, *paths, "--calls", 100, "--seed", number, check=False, timeout=300)
            complaint = done.stderr.partition("\n")[0]
            assert (done.returncode in (0, -signal.SIGBUS) or
                    complaint.endswith(os.strerror(errno.EIO)) or
                    self.is_reported(name, done.stderr)), done.stderr
            with contextlib.suppress(OSError):
                os.unlink(paths[0])
            if done.returncode == 0:
                return


class KillingComparison(Comparison):
    """In each pause, the daemon of one mount is killed. Nothing is at risk then, so all results
    must stay exact."""

    def __init__(self, mounts, local, seed):
        super().__init__([mount.path for mount in mounts], local, seed)
        self.turns = itertools.cycle(mounts)

    def pause(self, seconds):
        mount = next(self.turns)
        self.history.append(f"the daemon of {mount.path} is killed")
        time.sleep(SECONDS_BETWEEN_DEATHS / 2 - 1.5)
        mount.make_safe()
        mount.kill_daemon()
        time.sleep(0.05)  # A change that the daemon reads while it dies would fail.


@needs_resend
@harness.stops_daemons
class Kills(harness.Case):
    seconds = 180 + 20 * KILLS

    def setUp(self):
        super().setUp()
        self.enterContext(mock.patch.dict(os.environ, PLUMERIA_DEBUG="1"))
        self.server = self.world.serve(self.world.mkfs("store", "--lease", 30))
        self.mounts = [SurvivingMount(self.world, self.server, name) for name in "ab"]

    def kill_in_a_take_over(self, mount, choices):
        """The victim is the old daemon or the new one, and either may have the device by then."""
        old, begun = mount.pid(), mount.messages().count("begins to take over")
        with open(mount.log, "ab") as log:
            new = subprocess.Popen([PLUMERIA, "mount", "--take-over", mount.path, "--foreground"],
                                   stderr=log)
        threading.Thread(target=new.wait, daemon=True).start()
        self.eventually(lambda: mount.messages().count("begins to take over") > begun, 60,
                        "the take-over has begun")
        time.sleep(choices.random() * 0.15)
        victim = choices.choice((old, new.pid))
        with contextlib.suppress(ProcessLookupError):
            os.kill(victim, signal.SIGKILL)
        self.eventually(lambda: has_ended(victim), 60, "the victim has ended")
        mount.wait_until_settled()

    def check_the_end(self):
        messages = "".join(mount.messages() for mount in self.mounts)
        self.assertNotIn("the register does not know", messages)
        pauses = re.findall(r"another daemon has the mount; calls were paused for (\d+)", messages)
        pauses = [int(ms) for ms in pauses]
        print(f"figure: {len(pauses)} deaths, with pauses of {statistics.median(pauses)} ms, and "
              f"{max(pauses)} ms at most")
        for mount in self.mounts:
            mount.wait_until_settled()
            self.eventually(lambda m=mount: m.status()["mount"]["files"]["open"] == 0, 60,
                            "no handle is left")
            run(PLUMERIA, "sync", mount.path, check=False)  # It reports the last losses.
            mount.umount()
        self.server.stop()
        self.world.fsck(self.server.store)

    def test_loads(self):
        choices = harness.seeded()
        third = self.world.mount(self.server, "c")
        for name in "counter", "replaced":
            write_synced(third / name, b"0" * 12)
        write_synced(third / "log", b"")
        a, b = self.mounts
        for name in "journal", "wal":
            (a / name).mkdir()
        # WAL mode is not safe from a crash if several mounts use it (docs/guide/tuning.md).
        shared, local = Bank([a / "journal", b / "journal"]), Bank([a / "wal", a / "wal"])
        with connect(a / "journal") as connection:
            self.assertEqual(value(connection, "pragma journal_mode=delete"), "delete")
        counter = Counter(third.path, pause=0.01)
        checked = [Teller(shared, 0, a), Teller(shared, 1, b), Teller(local, 0, a),
                   Teller(local, 1, a), Appender(a.path), Appender(b.path)]
        loads = [*checked, counter, *(Watcher(one.path, counter) for one in self.mounts),
                 *(Exerciser(some, choices.randrange(10**6)) for some in ([a], [a, b]))]
        for load in loads:
            self.addCleanup(load.process.kill)
        go_on(*loads)
        last_kill = [0, 0]
        for number in range(KILLS):
            mount = self.mounts[number % 2]
            rest = last_kill[number % 2] + SECONDS_BETWEEN_DEATHS - time.monotonic()
            time.sleep(max(rest, 0) + choices.random() * 0.25)
            last_kill[number % 2] = time.monotonic()
            if number % 5 == 4:
                self.kill_in_a_take_over(mount, choices)
            else:
                mount.crash(choices.choice(SIGNALS))
            # A load that has lost stores into a mapping goes on only after this.
            run(harness.PLUMERIA, "sync", mount.path, check=False)
            go_on(*loads)
        for load in loads:
            load.stop()
        for pid in harness.processes_of(self.world.directory):
            with contextlib.suppress(OSError):
                if os.path.samefile(f"/proc/{pid}/exe", FSX):
                    os.kill(pid, signal.SIGKILL)
        for load in checked:
            load.check(third.path)
        third.umount()
        self.check_the_end()

    def test_the_comparison_with_ext4(self):
        disk = HostDisk(self.world, "64M")
        run("mount", "-o", "remount,noatime", disk.path)
        (disk.path / "top").mkdir()
        for directory in self.world.directory, self.world.directory.parent:
            directory.chmod(0o755)
        kills = max(KILLS // 5, 2)
        comparison = KillingComparison(self.mounts, disk.path / "top", harness.seeds()[0])
        comparison.run(max(500 * kills, 2000), (CACHE_TIMEOUT,) * (kills - 1), self.seconds)
        self.check_the_end()

    test_the_comparison_with_ext4.mount_options = ("-o", "nosyncfs,noatime")


if __name__ == "__main__":
    harness.main()
