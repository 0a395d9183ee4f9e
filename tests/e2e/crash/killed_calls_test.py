#!/usr/bin/env python3
"""SIGKILL ends a call that waits for the store or for another mount, and the call never takes
effect. A signal that is handled does not end it. df does not wait."""
import ctypes
import fcntl
import mmap
import os
import signal
import time

import harness

CONTENT = b"old" * 10_000
PUNCH_HOLE = 3  # with FALLOC_FL_KEEP_SIZE
libc = ctypes.CDLL(None, use_errno=True)
# Each call runs in a directory of its own, which has the file f and the directory d. It gets a
# descriptor of f that was opened with these flags.
READS = {
    "stat": (os.O_RDONLY, lambda fd: os.stat("f")),
    "lookup": (os.O_RDONLY, lambda fd: os.stat("d/missing")),
    "readdir": (os.O_RDONLY, lambda fd: os.listdir("d")),
    "read": (os.O_RDONLY, lambda fd: os.read(fd, 100)),
    "read-of-changing": (os.O_RDONLY, lambda fd: os.read(fd, 100)),
    "direct-read": (os.O_RDONLY | os.O_DIRECT, lambda fd: os.readv(fd, [mmap.mmap(-1, 4096)])),
    "listxattr": (os.O_RDONLY, os.listxattr),
    "seek": (os.O_RDONLY, lambda fd: os.lseek(fd, 0, os.SEEK_HOLE)),
}
CHANGES = {
    "open": (os.O_RDONLY, lambda fd: os.open("f", os.O_WRONLY | os.O_TRUNC)),
    "create": (os.O_RDONLY, lambda fd: os.open("new", os.O_CREAT)),
    "mkdir": (os.O_RDONLY, lambda fd: os.mkdir("new")),
    "symlink": (os.O_RDONLY, lambda fd: os.symlink("f", "new")),
    "link": (os.O_RDONLY, lambda fd: os.link("f", "new")),
    "rename": (os.O_RDONLY, lambda fd: os.rename("f", "new")),
    "unlink": (os.O_RDONLY, lambda fd: os.unlink("f")),
    "rmdir": (os.O_RDONLY, lambda fd: os.rmdir("d")),
    "chmod": (os.O_RDONLY, lambda fd: os.fchmod(fd, 0o400)),
    "setxattr": (os.O_RDONLY, lambda fd: os.setxattr(fd, "user.new", b"new")),
    "write": (os.O_WRONLY, lambda fd: os.write(fd, b"new")),
    "append": (os.O_WRONLY | os.O_APPEND, lambda fd: os.write(fd, b"new")),
    "truncate": (os.O_WRONLY, lambda fd: os.ftruncate(fd, 1)),
    "fallocate": (os.O_WRONLY, lambda fd: libc.fallocate(fd, PUNCH_HOLE, ctypes.c_long(0),
                                                         ctypes.c_long(100))),
}
LOCKS = {
    "flock": (os.O_RDONLY, lambda fd: fcntl.flock(fd, fcntl.LOCK_EX)),
    "lockf": (os.O_WRONLY, lambda fd: fcntl.lockf(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)),
}


def state_of(directory):
    file = directory / "f"
    return sorted(os.listdir(directory)), file.stat().st_mode, file.read_bytes(), os.listxattr(file)


def mkdir_with_a_handler(path):
    signal.signal(signal.SIGUSR1, lambda *_: None)
    return libc.mkdir(bytes(path), 0o755)  # os.mkdir() would not show an EINTR.


class KilledCalls(harness.Case):
    def pair(self, lease):
        self.server, self.a, self.b = self.world.served_pair("--lease", lease)

    def restart_server(self):
        self.server = self.world.serve(self.server.store, port=self.server.port)

    def wait_for_requests(self, count):
        control = self.world.directory / "fusectl"
        control.mkdir()
        harness.run("mount", "-t", "fusectl", "fusectl", control)
        waiting = control / str(self.a.connection) / "waiting"
        for _ in range(3):  # Others are answered in between.
            self.eventually(lambda: int(waiting.read_text()) >= count, 20, "all calls wait")
            time.sleep(0.1)

    def prepare(self, calls, is_cached):
        """Returns the callers, which begin at self.start. The descriptors outlive them. If
        `is_cached`, mount a can answer all but the change itself, which needs b's shared lock."""
        self.start = harness.fork.Event()

        def caller(directory, call, fd):
            os.fchdir(directory)
            self.start.wait()
            call(fd)

        callers = {}
        for name, (flags, call) in calls.items():
            os.makedirs(self.b / name / "d")
            (self.b / name / "f").write_bytes(CONTENT)
            if name == "read":
                harness.make_quiet(self.b / name / "f")
            directory = self.open(self.a / name, os.O_PATH)
            callers[name] = harness.fork.Process(
                target=caller, args=(directory, call, self.open(self.a / name / "f", flags)))
            callers[name].start()
            self.addCleanup(callers[name].kill)
            for path in (name, f"{name}/d", f"{name}/f"):
                os.utime(self.b / path)
            for mount in (self.a, self.b) if is_cached else ():
                state_of(mount / name)
                os.listdir(mount / name / "d")
        self.before = state_of(self.b / name)
        return callers

    def kill(self, callers):
        self.start.set()
        try:
            self.wait_for_requests(len(callers))
        finally:
            self.assertEqual([name for name in callers if not callers[name].is_alive()], [])
        for caller in callers.values():
            caller.kill()
        for name, caller in callers.items():
            caller.join(harness.limit(5))
            self.assertEqual(caller.exitcode, -signal.SIGKILL, name)

    def assert_nothing_has_happened(self, names):
        """The calls were first in the queues of their locks, so a change here comes after them."""
        for name in names:
            for path in (name, f"{name}/f"):
                os.utime(self.a / path)
        for name in names:
            self.assertEqual(state_of(self.a / name), self.before, name)
            self.assertEqual(state_of(self.b / name), self.before, name)
        self.assertEqual(self.a.status()["kernel"]["failed_invalidations"], 0)

    @harness.not_on_a_pool("needs `serve`")
    def test_a_killed_rename_leaves_what_is_mounted_inside(self):
        self.pair(lease=120)
        rename = {"rename": (os.O_RDONLY, lambda fd: os.rename("d", "e"))}
        callers = self.prepare(rename, is_cached=True)
        inner = self.a / "rename/d/inner"
        os.mkdir(inner)
        harness.run("mount", "-t", "tmpfs", "tmpfs", inner)
        self.server.kill()
        self.kill(callers)
        self.restart_server()
        self.assertTrue(os.path.ismount(inner))
        harness.run("umount", inner)

    @harness.not_on_a_pool("needs `serve`")
    def test_changes_just_after_the_server_has_died(self):
        self.pair(lease=120)
        callers = self.prepare(CHANGES | LOCKS, is_cached=True)
        self.server.kill()
        self.kill(callers)
        self.restart_server()
        self.assert_nothing_has_happened(callers)
        for name, (flags, _) in LOCKS.items():
            other = self.hands()
            fd = other.do(os.open, self.b / name / "f", flags)
            other.do(getattr(fcntl, name), fd, fcntl.LOCK_EX)

    @harness.not_on_a_pool("needs `serve`")
    def test_all_calls_while_the_mount_is_suspended(self):
        self.pair(lease=3)
        callers = self.prepare(READS | CHANGES, is_cached=False)
        self.server.kill()
        self.eventually(lambda: self.a.status()["mount"]["lease"]["state"] == "suspended", 30,
                        "the lease cannot be renewed")
        self.kill(callers)
        self.restart_server()
        self.assert_nothing_has_happened(callers)

    @harness.stops_daemons
    def test_calls_that_wait_for_the_locks_of_a_silent_mount(self):
        self.pair(lease=120)
        callers = self.prepare(CHANGES, is_cached=True)
        self.b.signal(signal.SIGSTOP)
        self.kill(callers)
        self.b.signal(signal.SIGCONT)
        self.assert_nothing_has_happened(callers)

    @harness.stops_daemons
    def test_a_handled_signal_ends_no_call_and_sigkill_may_follow_it(self):
        self.pair(lease=120)
        callers = {}
        for name in ("lives", "dies"):
            callers[name] = self.hands()
            os.mkdir(self.b / name)
        self.b.signal(signal.SIGSTOP)
        for name, caller in callers.items():
            caller.begin(mkdir_with_a_handler, self.a / name / "new")
        self.wait_for_requests(2)
        for caller in callers.values():
            os.kill(caller.process.pid, signal.SIGUSR1)
        self.assertFalse(callers["lives"].is_done(0.5))
        callers["dies"].kill()
        self.assertEqual(callers["dies"].process.exitcode, -signal.SIGKILL)
        self.assertFalse(callers["lives"].is_done())
        self.b.signal(signal.SIGCONT)
        self.assertEqual(callers["lives"].result(), 0)
        self.assertEqual((os.listdir(self.b / "lives"), os.listdir(self.b / "dies")), (["new"], []))

    @harness.not_on_a_pool("needs `serve`")
    @harness.timed
    def test_df_gives_the_last_figures_until_the_server_is_back(self):
        self.pair(lease=120)
        asking = self.hands()
        before = os.statvfs(self.a.path)
        self.server.kill()
        self.assertEqual(asking.do(os.statvfs, self.a.path), before)
        began = time.monotonic()
        for _ in range(50):
            self.assertEqual(asking.do(os.statvfs, self.a.path), before)
        self.assertLess(time.monotonic() - began, harness.limit(5))
        self.restart_server()
        (self.b / "file").write_bytes(bytes(8 << 20))
        harness.run(harness.PLUMERIA, "sync", self.b.path)
        self.eventually(lambda: os.statvfs(self.a.path) != before, 10, "the figures are new")


if __name__ == "__main__":
    harness.main()
