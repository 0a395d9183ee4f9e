#!/usr/bin/env python3
"""The edges of a mount's journal and of its redo. living_test.py is the judge of the whole."""
import errno
import fcntl
import itertools
import os
import pathlib
import shutil
import signal
import stat
import time

import harness
from harness import PLUMERIA, quotas, run
from harness.living import Fault, Machines
from harness.random_calls import describe, stamp, walk
from harness.survival import needs_resend

SURVIVED = (Fault.KILLED, Fault.STOPPED)
ANY = (*SURVIVED, Fault.MOUNTED_AGAIN)
USERS = (5000, 5001)
JOURNAL_BYTES = 32 << 20


def small(number, size=9000):
    return f"{number:9}\n".encode() * (size // 10)


def write_files(directory, numbers, size=9000):
    for number in numbers:
        (directory / str(number)).write_bytes(small(number, size))


def overwrite(path, data):
    with open(path, "r+b", buffering=0) as file:
        file.write(data)


def stamps(top):
    return {name: stamp(found) for name, _, found in walk(top)}


def fill(directory, code):
    """Writes small files until one fails with this error, and removes that. Returns how many have
    succeeded."""
    for number in itertools.count():
        try:
            write_files(directory, [number], 60_000)
        except OSError as error:
            assert error.errno == code, error
            (directory / str(number)).unlink(missing_ok=True)
            return number


@harness.stops_daemons
class Base(harness.Case):
    def start(self, fault, **options):
        """A has the directory `ours`, and B has `theirs`. Both are durable."""
        self.choices = harness.seeded()
        self.machines = Machines(self.world, fault, **options)
        self.ours = self.machines.a / "ours"
        self.ours.mkdir()
        if self.machines.b:
            self.theirs, self.seen = self.machines.b / "theirs", self.machines.b / "ours"
            self.theirs.mkdir()
            run(PLUMERIA, "sync", self.theirs)
        self.sync()

    def for_each(self, faults, test, **options):
        for fault in filter(Fault.is_possible, faults):
            with self.subTest(fault.value):
                self.world.watch(self.seconds)
                self.start(fault, **options)
                test()
                self.machines.finish()
            self.machines.end()
            self.world.end_round()

    def sync(self):
        run(PLUMERIA, "sync", self.machines.a.path)

    def suffer(self, meanwhile=lambda: None):
        """B lists A's directory, which ends A's lease."""
        ended = self.machines.ended_leases()
        self.machines.strike(self.choices)
        os.listdir(self.seen)
        meanwhile()
        self.machines.recover(self.choices)
        self.assertGreater(self.machines.ended_leases(), ended)


class Redone(Base):
    def test_descriptors_and_working_directories_go_on(self):
        def test():
            hands = self.hands()
            hands.do(os.makedirs, self.ours / "new/inner")
            hands.do(os.chdir, self.ours / "new/inner")
            directory = hands.do(os.open, "..", os.O_RDONLY)
            file = hands.do(os.open, "file", os.O_RDWR | os.O_CREAT)
            hands.do(os.write, file, b"before, ")
            self.suffer(lambda: write_files(self.theirs, range(200)))
            hands.do(os.write, file, b"after")
            self.assertEqual(hands.do(os.pread, file, 100, 0), b"before, after")
            hands.do(os.rename, "file", "renamed")
            self.assertEqual(hands.do(os.listdir, directory), ["inner"])
            self.assertEqual(hands.do(os.getcwd), str(self.ours / "new/inner"))
            hands.do(os.fsync, file)
            hands.do(os.close, file)
            hands.kill()
            self.assertEqual((self.seen / "new/inner/renamed").read_bytes(), b"before, after")
            for number in range(200):
                self.assertEqual((self.theirs / str(number)).read_bytes(), small(number))
            self.sync()
        self.for_each(SURVIVED, test)

    def test_open_files_that_are_large_or_have_no_name_cost_no_other_file(self):
        def test():
            hands = self.hands()
            unnamed = hands.do(os.open, self.ours / "unnamed", os.O_RDWR | os.O_CREAT)
            hands.do(os.write, unnamed, small(0))
            hands.do(os.unlink, self.ours / "unnamed")
            large = hands.do(os.open, self.ours / "log", os.O_RDWR | os.O_CREAT)
            hands.do(os.write, large, small(1, 3 << 20))
            hands.do(os.rename, self.ours / "log", self.ours / "log.1")
            write_files(self.ours, [2])
            self.suffer(hands.kill if self.machines.fault is Fault.MOUNTED_AGAIN else lambda: None)
            hands.kill()
            self.assertEqual((self.seen / "2").read_bytes(), small(2))
            self.assertTrue((self.seen / "log.1").read_bytes() == small(1, 3 << 20))
            run(PLUMERIA, "sync", self.machines.a.path, check=False)  # The unnamed one may be lost.
        self.for_each((Fault.KILLED, Fault.MOUNTED_AGAIN), test)

    def test_inode_numbers_and_times_are_as_before(self):
        def test():
            (self.ours / "new").mkdir()
            write_files(self.ours / "new", range(6))
            (self.ours / "new/0").unlink()  # The next file may get its number.
            (self.ours / "new/symlink").symlink_to("1")
            (self.ours / "new/1").rename(self.ours / "moved")
            os.link(self.ours / "new/2", self.ours / "link")
            os.utime(self.ours / "new/3", ns=(12345, 67890))
            os.setxattr(self.ours / "new/4", "user.key", b"value")
            os.truncate(self.ours / "new/5", 100)
            before = stamps(self.ours), describe(self.ours)
            self.suffer()
            for top in self.ours, self.seen:
                self.assertEqual((stamps(top), describe(top)), before)
        self.for_each(ANY, test)

    @needs_resend
    def test_calls_under_way_at_a_crash_are_made_once(self):
        """The callers never pause, so some kills fall between a change and its reply."""
        def append(number):
            with open(self.ours / "log", "ab", buffering=0) as log:
                log.write(small(number, 10))

        def rename(number):
            (self.ours / f"names/{number}").rename(self.ours / f"names/{number + 1}")

        def make_and_remove(_):
            (self.ours / "made").mkdir()
            (self.ours / "made").rmdir()

        def repeat(call, steps):
            while not must_end.value:
                call(steps.value)
                steps.value += 1

        def go_on():
            goals = [steps.value + 20 for steps in counts]
            self.eventually(lambda: any(not one.is_alive() for one in callers) or all(
                steps.value >= goal for steps, goal in zip(counts, goals)), 60, "all go on")

        self.start(Fault.KILLED)
        (self.ours / "names/0").mkdir(parents=True)
        must_end = harness.fork.RawValue("b")
        counts = [harness.fork.RawValue("q") for _ in range(3)]
        callers = [harness.fork.Process(target=repeat, args=arguments, daemon=True)
                   for arguments in zip((append, rename, make_and_remove), counts)]
        for caller in callers:
            caller.start()
            self.addCleanup(caller.kill)
        for _ in range(3 if harness.QUICK else 8):
            go_on()
            self.machines.a.crash()
        go_on()
        must_end.value = True
        self.eventually(lambda: not any(one.is_alive() for one in callers), 60, "all have ended")
        self.assertEqual([caller.exitcode for caller in callers], [0] * 3)
        self.assertEqual((self.seen / "log").read_bytes(),
                         b"".join(small(number, 10) for number in range(counts[0].value)))
        self.assertEqual(os.listdir(self.seen / "names"), [str(counts[1].value)])
        self.sync()
        self.machines.finish()

    def assert_filling_is_kept(self, code):
        count = fill(self.ours, code)
        # These changes are not durable, even if the refusal has made the others so.
        (self.ours / "0").unlink()
        (self.ours / "1").write_bytes(b"shorter")
        self.suffer()
        self.assertEqual(sorted(map(int, os.listdir(self.seen))), list(range(1, count)))
        self.assertEqual((self.seen / "1").read_bytes(), b"shorter")
        for number in range(2, count):
            self.assertEqual((self.seen / str(number)).read_bytes(), small(number, 60_000))
        self.sync()

    @harness.slow
    def test_files_that_have_filled_a_quota(self):
        def test():
            quotas.quota("set", self.ours, "--bytes", "2M")
            self.assert_filling_is_kept(errno.EDQUOT)
            self.assertEqual(quotas.usage(self.seen), quotas.counted(self.seen))
        self.for_each(ANY, test)

    @harness.slow
    def test_files_whose_quota_another_mount_has_filled(self):
        def test():
            quotas.quota("set", self.ours, "--bytes", "2M")
            (self.ours / "filled").mkdir()
            self.sync()
            write_files(self.ours, range(10), 60_000)
            self.suffer(lambda: fill(self.seen / "filled", errno.EDQUOT))
            for number in range(10):
                self.assertEqual((self.seen / str(number)).read_bytes(), small(number, 60_000))
            self.assertEqual(quotas.usage(self.seen), quotas.counted(self.seen))
            self.assertErrno(errno.EDQUOT, write_files, self.ours, [10], 200_000)
            self.sync()
        self.for_each(ANY, test)

    @harness.slow
    @harness.not_on_a_pool("the store is on a small file system")
    def test_files_that_have_filled_the_store(self):
        for fault in ANY:
            (self.world.directory / "small").mkdir(exist_ok=True)
            run("mount", "-t", "tmpfs", "-o", "size=120M", "small", self.world.directory / "small")
            self.for_each([fault], lambda: self.assert_filling_is_kept(errno.ENOSPC),
                          place="small/store", mkfs_options=("--log-size", "4M"))


class UndoFiles(Base):
    """The next holder of a lock has found no undo file, and has committed. One that came back would
    undo that commit. It is in a directory that the holder only lists."""

    def assert_stays_absent(self, releases):
        def commit():
            with open(self.seen / "lock", "rb") as lock:
                fcntl.flock(lock, fcntl.LOCK_EX)
                for undo in (self.seen / "undo").iterdir():  # It may have been durable in time.
                    undo.unlink()
                (self.seen / "data").write_bytes(b"new")

        (self.ours / "undo").mkdir()
        for name in "lock", "data":
            (self.ours / name).write_bytes(b"old")
        self.sync()
        hands = self.hands()
        lock = hands.do(os.open, self.ours / "lock", os.O_RDONLY)
        hands.do(fcntl.flock, lock, fcntl.LOCK_EX)
        hands.do(pathlib.Path.write_bytes, self.ours / "undo/file", b"old")
        if releases:
            hands.do(fcntl.flock, lock, fcntl.LOCK_UN)
        self.suffer(commit)
        hands.kill()
        self.machines.sync()  # It reports the loss.
        for top in self.ours, self.seen:
            self.assertEqual(os.listdir(top / "undo"), [])
            self.assertEqual((top / "data").read_bytes(), b"new")

    def test_of_a_lock_that_was_released(self):
        self.for_each(ANY, lambda: self.assert_stays_absent(releases=True))

    def test_of_a_lock_that_was_held(self):
        """A successor keeps the lock, so the other machine would wait for it."""
        self.for_each((Fault.STOPPED, Fault.MOUNTED_AGAIN),
                      lambda: self.assert_stays_absent(releases=False))


class TheFile(Base):
    SECRET = b"only the journal has these bytes"

    def journals(self):
        return [path for _, path, found in walk(pathlib.Path(os.environ["PLUMERIA_RUN"]))
                if stat.S_ISREG(found.st_mode) and self.SECRET in path.read_bytes()]

    def leave_a_journal(self):
        """Kills an embedded mount with a change that is not durable."""
        (self.machines.a / "late").write_bytes(self.SECRET)
        self.machines.strike(self.choices)
        self.machines.a.detach()
        self.assertEqual(len(self.journals()), 1)

    def test_it_is_private_and_gone_after_an_unmount(self):
        self.start(Fault.MOUNTED_AGAIN)
        (self.ours / "file").write_bytes(self.SECRET)
        journals = self.journals()
        self.assertEqual([(stat.filemode(path.stat().st_mode), path.stat().st_uid)
                          for path in journals], [("-rw-------", 0)])
        self.machines.finish()
        self.assertFalse(journals[0].exists())

    def test_the_next_mount_of_the_same_store_redoes_it(self):
        self.start(Fault.EMBEDDED)
        self.leave_a_journal()
        self.machines.recover(self.choices)
        self.assertEqual((self.machines.a / "late").read_bytes(), self.SECRET)

    def assert_is_refused(self):
        self.machines.recover(self.choices)
        self.assertEqual(os.listdir(self.machines.a.path), ["ours"])
        self.machines.sync()  # It may report the loss.
        self.machines.finish()

    @harness.not_on_a_pool("it replaces the store's directory")
    def test_it_is_refused_for_another_store_at_the_same_place(self):
        """That has had the same calls, so the versions of its files do not tell it apart."""
        self.start(Fault.EMBEDDED)
        self.leave_a_journal()
        shutil.rmtree(self.machines.store)
        maker = self.world.mount(self.world.mkfs(), "maker")
        (maker / "ours").mkdir()
        maker.umount()
        self.assert_is_refused()

    def test_it_is_refused_after_a_rollback(self):
        self.start(Fault.EMBEDDED)
        run(PLUMERIA, "snapshot", "create", self.machines.a.path, "before")
        self.leave_a_journal()
        self.world.mount(self.machines.store, "elsewhere").umount()  # It replays the dead log.
        run(PLUMERIA, "snapshot", "rollback", self.machines.store, "before")
        self.assert_is_refused()


class Costs(Base):
    def test_small_files_cost_no_sync_and_no_round_trip_each(self):
        def counts():
            status = a.status()["mount"]
            return status["log"]["syncs"], status["locks"]["messages_sent"]

        a = self.world.mount(self.world.serve(self.world.mkfs()), "a")
        files, before = 500, counts()
        write_files(a.path, range(files), 3000)
        syncs, messages = (now - then for now, then in zip(counts(), before))
        print(f"figure: {files} files cost {syncs} syncs and {messages} messages")
        self.assertLess(syncs, files / 10)
        self.assertLess(messages, files / 5)

    @harness.alone
    @needs_resend
    @harness.not_on_a_pool("the lease is too short there")
    def test_a_user_who_has_filled_it_does_not_make_another_wait(self):
        """The server is stopped, so nothing becomes durable. The first user's files stay open,
        because with 8 MiB of closed ones on their way everybody would wait for the log. Everybody
        also waits once a change is overdue, so the second user must come before that."""
        def fill_it():
            os.setuid(USERS[0])
            for number in range(files):
                os.write(os.open(self.ours / str(number), os.O_WRONLY), os.urandom(size))
                written.value += size
            signal.pause()

        def stands_still():
            before = written.value
            time.sleep(0.2)
            return 0 < written.value == before

        for directory in self.world.directory, self.world.directory.parent:
            directory.chmod(0o711)
        self.start(Fault.KILLED)
        size, data = 512 << 10, os.urandom(64 << 10)
        files = JOURNAL_BYTES // size + 8
        for name in *range(files), "second":
            (self.ours / str(name)).write_bytes(bytes(len(data)) if name == "second" else b"")
            (self.ours / str(name)).chmod(0o666)
        self.sync()
        written, second = harness.fork.RawValue("q"), self.hands()
        second.do(os.setuid, USERS[1])
        first = harness.fork.Process(target=fill_it, daemon=True)
        self.machines.server.signal(signal.SIGSTOP)
        try:
            began = time.monotonic()
            first.start()
            self.addCleanup(first.kill)
            self.eventually(stands_still, 60, "the first user has stopped")
            if time.monotonic() - began > 1.5:
                self.skipTest("the machine is too slow")
            second.do(overwrite, self.ours / "second", data)
            self.assertGreaterEqual(written.value, JOURNAL_BYTES // 8, "the first user's share")
            self.machines.strike(self.choices)
        finally:
            self.machines.server.signal(signal.SIGCONT)
        self.machines.recover(self.choices)
        self.assertTrue((self.seen / "second").read_bytes() == data, "the second user's file")


if __name__ == "__main__":
    harness.main()
