#!/usr/bin/env python3
"""A daemon that is dead or stopped leaves nothing stale in its kernel, and nothing stuck."""
import concurrent.futures
import contextlib
import fcntl
import mmap
import os
import pathlib
import resource
import signal
import time

import harness
from harness import run
from harness.cached import NEW, OLD, PAGE, CachedFiles
from harness.survival import needs_resend

LONG_LEASE = 600
OLD_FILE_SECONDS = 5


def thread_states(pid):
    """The letters of proc(5), by the names of the threads."""
    states = []
    for thread in pathlib.Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(OSError):
            name, _, rest = (thread / "stat").read_text().partition("(")[2].rpartition(") ")
            states.append((name, rest[0]))
    return states


def store_for_ever(path):
    pages = mmap.mmap(os.open(path, os.O_RDWR), 0)
    while True:
        pages[::PAGE] = bytes(len(pages) // PAGE)


def read_for_ever(path):
    while True:
        path.read_bytes()


mapped = {}


def lock_and_store(path):
    """Begins a commit as SQLite does in WAL mode. Returns the descriptor."""
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    fd = os.open(path, os.O_RDWR)
    fcntl.lockf(fd, fcntl.LOCK_EX)
    mapped[fd] = mmap.mmap(fd, 0)
    mapped[fd][0] = 1
    return fd


class Base(harness.Case):
    mount_options = ("-o", "nosyncfs,nosurvive")

    def start(self, lease=LONG_LEASE):
        self.server, self.a, self.b = self.world.served_pair("--lease", lease, "--log-size", "1M")

    def cached(self, here=None, there=None, **which):
        files = CachedFiles(here or self.a, there or self.b, **which)
        self.addCleanup(files.close)
        return files

    def hold(self, path, flags=os.O_RDONLY):
        fd = os.open(path, flags)
        self.addCleanup(os.closerange, fd, fd + 1)  # It ignores errors.
        return fd

    def assert_nothing_is_stale(self, files):
        files.change()
        self.assertEqual(files.stale(), [])

    def has_only_states(self, letters):
        return all(state in letters for _, state in thread_states(self.a.popen.pid))


class DeadDaemon(Base):
    def test_no_page_outlasts_the_lease(self):
        self.start()
        files = self.cached()
        self.a.signal(signal.SIGKILL)
        self.assert_nothing_is_stale(files)

    def test_a_successor_knows_the_files_that_it_has_inherited(self):
        self.start()
        (self.b / "part").mkdir()
        part = self.world.mount(self.server, "part", "-o", "subdir=part")
        files = self.cached(part, self.b / "part")
        part.take_over()
        files.warm()
        part.signal(signal.SIGKILL)
        self.assert_nothing_is_stale(files)

    def test_a_daemon_that_is_told_to_end_while_files_are_open(self):
        self.start()
        files = self.cached()
        self.a.signal(signal.SIGTERM)
        self.eventually(lambda: "detached" in self.a.messages(), 30, "the mount is detached")
        self.a.signal(signal.SIGINT)
        self.assertEqual(self.a.wait(), 0)
        self.assertEqual((self.b / "dirty").read_bytes()[0], 0)
        self.assert_nothing_is_stale(files)

    @harness.slow
    def test_the_next_daemon_does_not_end_the_lease_before_the_watchdog_is_done(self):
        self.start()
        (self.b / "file").write_bytes(OLD)
        harness.make_quiet(self.b / "file")
        reader = self.hands()  # This process could not start another while it has the file open.
        fd = reader.do(os.open, self.a / "file", os.O_RDONLY)
        reader.do(os.pread, fd, 1, 0)
        os.listdir(self.b.path)  # A new mount needs the root's lock shared.
        watchdog, = self.a.watchdogs
        signal.pidfd_send_signal(watchdog, signal.SIGSTOP)
        harness.Process.kill(self.a)
        run("umount", "-cil", self.a.path)
        self.world.mount(self.server, "a")
        time.sleep(2.5)
        self.assertNotIn("its daemon has died", self.server.messages())
        signal.pidfd_send_signal(watchdog, signal.SIGCONT)
        (self.b / "file").write_bytes(NEW)
        self.assertRaises(OSError, reader.do, os.pread, fd, 1, 0)

    @harness.slow
    def test_no_attributes_of_old_files_outlast_the_lease(self):
        self.start()
        for name in ("open", "path", "bound"):
            (self.b / name).touch()
        (self.b / "link").symlink_to("target")
        time.sleep(OLD_FILE_SECONDS + 0.5)
        os.listdir(self.a.path)
        bound = self.world.directory / "bound"
        bound.touch()
        run("mount", "--bind", self.a / "bound", bound)
        link = self.hold(self.a / "link", os.O_PATH | os.O_NOFOLLOW)
        held = [self.hold(self.a / "open"), self.hold(self.a / "path", os.O_PATH), bound, link]
        self.assertEqual(os.readlink("", dir_fd=link), "target")
        for file in held:
            os.stat(file)
        self.a.signal(signal.SIGKILL)
        os.chmod(self.b / "open", 0o600)
        for file in held:
            self.assertRaises(OSError, os.stat, file)
        self.assertRaises(OSError, os.readlink, "", dir_fd=link)


@needs_resend
class LostCommits(Base):
    """The mount dies with its daemon while a process commits by a store and an unlock."""

    def writer(self, name):
        (self.b / name).write_bytes(bytes(PAGE))
        hands = self.hands()
        return hands, hands.do(lock_and_store, self.a / name)

    def test_whoever_has_not_finished_its_unlock_gets_sigbus(self):
        self.start()
        (idle, idle_fd), (late, _), (unlocking, fd) = map(self.writer, ("1", "2", "3"))
        idle.do(fcntl.lockf, idle_fd, fcntl.LOCK_UN)
        unmapped = self.hands()
        other_fd = unmapped.do(os.open, self.a / "4", os.O_RDWR | os.O_CREAT)
        unmapped.do(fcntl.lockf, other_fd, fcntl.LOCK_EX)
        self.server.signal(signal.SIGSTOP)
        try:
            unlocking.begin(fcntl.lockf, fd, fcntl.LOCK_UN)
            self.assertFalse(unlocking.is_done(0.5))
            self.a.signal(signal.SIGKILL)
            for hands in unlocking, late:
                hands.process.join(30)
        finally:
            self.server.signal(signal.SIGCONT)
        self.assertEqual(unlocking.process.exitcode, -signal.SIGBUS)
        # It waits for no reply, so the watchdog cannot see whether it has got the first signal.
        self.assertIn(late.process.exitcode, (-signal.SIGBUS, -signal.SIGKILL))
        self.assertRaises(OSError, unmapped.do, fcntl.lockf, other_fd, fcntl.LOCK_UN)
        self.assertRaises(OSError, idle.do, os.fsync, idle_fd)


class StoppedDaemon(Base):
    @harness.alone
    def test_reads_wait_instead_of_showing_old_pages(self):
        self.start(lease=4)
        (self.b / "large").write_bytes(OLD * (16 << 20))
        harness.make_quiet(self.b / "large")
        large = self.hold(self.a / "large")
        files = self.cached()
        probes = {name: lambda name=name: files.shows(name) for name in files.probes}
        for offset in (0, 60 << 20):  # on both sides of the pages that a waiting read has locked
            probes[offset] = lambda offset=offset: os.pread(large, 4, offset)
            self.assertEqual(probes[offset](), OLD)
        with concurrent.futures.ThreadPoolExecutor(len(probes) + 1) as threads:
            self.a.signal(signal.SIGSTOP)
            try:
                self.eventually(lambda: self.has_only_states("TD"), 30, "the daemon has stopped")
                waiting = threads.submit(os.pread, large, 4, 30 << 20)
                files.change()
                with open(self.b / "large", "r+b") as file:
                    for offset in (0, 30 << 20, 60 << 20):
                        os.pwrite(file.fileno(), NEW, offset)
                reads = {name: threads.submit(probe) for name, probe in probes.items()}
                time.sleep(0.3)
                self.assertEqual([name for name, read in reads.items() if read.done()], [])
            finally:
                self.a.signal(signal.SIGCONT)
        self.assertIn(reads.pop("dirty").result(), (None, NEW))  # It has lost its changes.
        self.assertEqual({read.result() for read in (waiting, *reads.values())}, {NEW})


class BlockedThreads(Base):
    """The daemon dies while one of its threads sleeps in an invalidation."""

    def stop_in_an_invalidation(self):
        (self.a / "file").write_bytes(bytes(4 << 20))
        self.hands().begin(store_for_ever, self.a / "file")
        self.hands().begin(read_for_ever, self.b / "file")

        def is_caught():
            self.a.signal(signal.SIGCONT)
            time.sleep(0.01)
            self.a.signal(signal.SIGSTOP)
            time.sleep(0.05)
            return (self.has_only_states("TD") and
                    ("notify", "D") in thread_states(self.a.popen.pid))
        self.eventually(is_caught, 60, "a thread sleeps in an invalidation")

    def test_the_watchdog_frees_it(self):
        self.start()
        self.stop_in_an_invalidation()
        self.a.signal(signal.SIGKILL)
        self.a.wait()

    def test_without_the_watchdog_the_next_daemon_frees_it(self):
        self.start()
        self.stop_in_an_invalidation()
        self.a.kill_watchdog()
        self.world.mount(self.server, "other")
        self.assertIn(("notify", "D"), thread_states(self.a.popen.pid), "it was only stopped")
        self.a.signal(signal.SIGKILL)
        self.eventually(lambda: self.has_only_states("ZD"), 30, "all other threads have ended")
        successor = self.world.mount(self.server, "a")
        self.a.wait()
        self.assertEqual(os.listdir(successor.path), ["file"])

    @harness.slow
    def test_both_are_killed_while_reads_wait_for_the_store(self):
        self.start(lease=2)
        with concurrent.futures.ThreadPoolExecutor(8) as threads:
            held = []
            for name in "01234567":
                (self.b / name).write_bytes(bytes(16 << 20))
                harness.make_quiet(self.b / name)
                held.append(self.hold(self.a / name))
                os.read(held[-1], 1)
            self.server.signal(signal.SIGSTOP)
            reads = [threads.submit(os.pread, fd, 1, 12 << 20) for fd in held]
            self.eventually(lambda: "calls wait" in self.a.messages(), 30, "it is suspended")
            time.sleep(1)
            self.a.kill_watchdog()
            self.a.signal(signal.SIGKILL)
            try:
                self.a.wait(10)
            finally:
                self.a.abort()
        for read in reads:
            self.assertRaises(OSError, read.result)


if __name__ == "__main__":
    harness.main()
