#!/usr/bin/env python3
"""The lock hook (docs/design/application-locks.md, "Locks on directories"). It goes into the whole
kernel, so these tests run only in the virtual machine of tests/vm/boot."""
import contextlib
import ctypes
import errno
import fcntl
import json
import os
import pathlib
import signal
import sys
import unittest
from fcntl import LOCK_EX, LOCK_NB, LOCK_SH, LOCK_UN

import harness
from harness import PLUMERIA, run
from harness.survival import SurvivingMount, has_ended

HAS_HOOK = harness.KERNEL >= (6, 9)
needs_hook = unittest.skipUnless(HAS_HOOK, "the kernel allows no hook")


def lock(path, operation=LOCK_EX):
    fd = os.open(path, os.O_RDONLY)
    fcntl.flock(fd, operation)
    return fd


def is_free(path, operation=LOCK_EX):
    fd = os.open(path, os.O_RDONLY)
    try:
        fcntl.flock(fd, operation | LOCK_NB)
        fcntl.flock(fd, LOCK_UN)
        return True
    except BlockingIOError:
        return False
    finally:
        os.close(fd)


def gets_lease(path):
    with open(path, "rb") as file:
        try:
            fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_RDLCK)
        except OSError as error:
            assert error.errno == errno.EINVAL, error
        return fcntl.fcntl(file, fcntl.F_GETLEASE) == fcntl.F_RDLCK


def lock_beside_signal(path, restarts):
    """Returns the errno of one flock(2), which Python would repeat."""
    signal.signal(signal.SIGUSR1, lambda *_: None)
    signal.siginterrupt(signal.SIGUSR1, not restarts)
    failed = ctypes.CDLL(None, use_errno=True).flock(os.open(path, os.O_RDONLY), LOCK_EX)
    return ctypes.get_errno() if failed else 0


def convert_and_unlock(fd):
    fcntl.flock(fd, LOCK_EX)
    fcntl.flock(fd, LOCK_UN)


def holders_of_hooks():
    holders = set()
    for one in pathlib.Path("/proc").glob("[0-9]*/fd/*"):
        with contextlib.suppress(OSError):
            if "bpf_link" in os.readlink(one):
                holders.add(one.parts[2])
    return holders


@harness.stops_daemons
class Pair(harness.Case):
    lease = None

    def setUp(self):
        super().setUp()
        self.server = self.world.serve(self.world.mkfs(), lease=self.lease)
        self.a = SurvivingMount(self.world, self.server, "a", "-o", "survive")
        self.b = self.world.mount(self.server, "b")
        self.here, self.there = self.a / "d", self.b / "d"
        self.here.mkdir()

    def waiter(self, function, *arguments, hands=None):
        hands = hands or self.hands()
        hands.begin(function, *arguments)
        place = pathlib.Path(f"/proc/{hands.process.pid}/wchan")
        self.eventually(lambda: "request_wait_answer" in place.read_text(), 30, "the call waits")
        self.assertFalse(hands.is_done(0.3))
        return hands

    def becomes_free(self, path):
        self.eventually(lambda: is_free(path), 30, "the lock is released")


@needs_hook
class Locks(Pair):
    def test_modes_and_the_last_close(self):
        for here, there in (self.here, self.there), (self.a.path, self.b.path):
            fd = lock(here, LOCK_SH)
            self.assertEqual([is_free(there, LOCK_SH), is_free(there), is_free(here)],
                             [True, False, False])
            fcntl.flock(fd, LOCK_EX | LOCK_NB)
            self.assertFalse(is_free(there, LOCK_SH))
            fcntl.flock(fd, LOCK_SH)
            self.assertEqual([is_free(there, LOCK_SH), is_free(here, LOCK_SH), is_free(there)],
                             [True, True, False])
            fcntl.flock(fd, LOCK_UN)
            self.assertTrue(is_free(there))
            fcntl.flock(fd, LOCK_EX)
            copy = os.dup(fd)
            os.close(fd)
            heir = self.hands()
            os.close(copy)
            os.listdir(here)
            self.assertFalse(is_free(there))
            heir.kill()
            self.becomes_free(there)

    def test_a_wait_ends_by_a_grant_or_a_signal(self):
        holder = self.hands()
        holder.do(lock, self.here)
        interrupted, restarted, killed = (
            self.waiter(lock_beside_signal, self.there, restarts) for restarts in (0, 1, 0))
        shown = json.loads(run(PLUMERIA, "who", "--json", self.here).stdout)["locks"][0]
        self.assertEqual([one["kind"] for one in shown["holders"]].count("flock"), 1, shown)
        killed.kill()
        for one in interrupted, restarted:
            os.kill(one.process.pid, signal.SIGUSR1)
        self.assertEqual(interrupted.result(), errno.EINTR)
        self.assertFalse(restarted.is_done(0.3))
        self.world.mount(self.server, "meanwhile").umount()
        holder.kill()
        self.assertEqual(restarted.result(), 0)
        self.assertFalse(is_free(self.here))
        restarted.kill()
        self.becomes_free(self.here)

    def test_a_conversion_releases_the_old_lock_first(self):
        all_hands = [self.hands() for _ in range(3)]
        fds = [one.do(lock, path, LOCK_SH)
               for one, path in zip(all_hands, (self.here, self.here, self.there))]
        self.assertErrno(errno.EAGAIN, all_hands[0].do, fcntl.flock, fds[0], LOCK_EX | LOCK_NB)
        fds[0] = all_hands[0].do(lock, self.here, LOCK_SH)
        for one, fd in zip(all_hands[:2], fds):
            self.waiter(convert_and_unlock, fd, hands=one)
        all_hands[2].do(convert_and_unlock, fds[2])
        for one in all_hands[:2]:
            one.result()
        self.assertTrue(is_free(self.here))

    def test_nothing_else_changes(self):
        for directory in self.here, self.world.directory:
            (directory / "f").touch()
        self.assertEqual([gets_lease(self.here / "f"), gets_lease(self.world.directory / "f")],
                         [False, True])
        self.assertTrue(is_free(self.world.directory))
        run(PLUMERIA, "snapshot", "create", self.a.path, "monday")
        self.assertTrue(is_free(self.a / ".snapshots/monday/d"))
        self.addCleanup(os.close, lock(self.here / "f"))
        self.assertFalse(is_free(self.there / "f"))
        fcntl.lockf(self.open(self.here, os.O_RDONLY), LOCK_SH)
        self.assertTrue(is_free(self.there))
        name = "user.plumeria.flock"
        self.assertErrno(errno.ENODATA, os.getxattr, self.here, name.ljust(255, "."))
        self.assertErrno(errno.ERANGE, os.getxattr, self.here, name.ljust(300, ".") + "1")

    def test_a_directory_is_renamed_and_removed(self):
        fd = self.open(self.here, os.O_RDONLY)
        fcntl.flock(fd, LOCK_EX)
        os.rename(self.there, self.b / "new")
        other = self.open(self.b / "new", os.O_RDONLY)
        os.rmdir(self.b / "new")
        self.assertErrno(errno.EAGAIN, fcntl.flock, other, LOCK_EX | LOCK_NB)
        fcntl.flock(fd, LOCK_UN)
        fcntl.flock(other, LOCK_EX | LOCK_NB)


@needs_hook
class Successors(Pair):
    def locks_and_waiters_outlast(self, replace_daemon):
        holder = self.hands()
        fds = [holder.do(lock, path) for path in (self.here, self.a.path)]
        waiter = self.waiter(lock, self.here)
        replace_daemon()
        self.assertEqual([is_free(self.there), is_free(self.b.path)], [False, False])
        holder.do(os.mkdir, self.here / "next")
        holder.do(fcntl.flock, fds[0], LOCK_UN)
        holder.do(os.close, fds[1])
        waiter.result()
        self.becomes_free(self.b.path)
        self.assertFalse(is_free(self.there))
        waiter.kill()
        self.becomes_free(self.there)

    def test_a_take_over(self):
        self.locks_and_waiters_outlast(self.a.take_over)

    def test_a_death(self):
        self.locks_and_waiters_outlast(self.a.crash)

    def test_calls_while_no_daemon_runs(self):
        (self.a / "other").mkdir()
        closer, locker = self.hands(), self.hands()
        held = closer.do(lock, self.a / "other")
        fd = locker.do(os.open, self.here, os.O_RDONLY)
        watchdog, = self.a.watchdogs_alive()
        os.kill(watchdog, signal.SIGSTOP)
        dead = self.a.kill_daemon()
        self.eventually(lambda: has_ended(dead), 30, "the daemon ends")
        closer.begin(os.close, held)
        self.waiter(fcntl.flock, fd, LOCK_EX, hands=locker)
        os.kill(watchdog, signal.SIGCONT)
        self.a.wait_for_successor(dead)
        locker.result()
        self.assertFalse(is_free(self.there))
        self.becomes_free(self.b / "other")

    def test_the_option_is_inherited_and_no_hook_outlasts_its_mount(self):
        self.addCleanup(os.close, lock(self.there))
        for options, is_local in ((("-o", "locallocks"), True), ((), True),
                                  (("-o", "nolocallocks"), False)):
            self.a.take_over(*options)
            self.assertEqual([self.a.status()["local_locks"], is_free(self.here)], [is_local] * 2)
        self.a.umount()
        self.b.kill()
        self.eventually(lambda: not holders_of_hooks(), 30, "the hooks are detached")

    def test_the_hook_of_a_stopped_daemon_spares_the_next_mount_with_its_number(self):
        (self.here / "f").touch()
        first = self.world.mount(self.server, "first", "-o", "nosyncfs")
        number = first.path.stat().st_dev
        first.signal(signal.SIGSTOP)
        self.addCleanup(first.signal, signal.SIGCONT)
        run("umount", "-ci", first.path)
        second = self.world.mount(self.server, "second", "-o", "nosyncfs,locallocks")
        self.assertEqual(second.path.stat().st_dev, number)
        self.assertTrue(gets_lease(second / "d/f"))


@needs_hook
class Absence(Pair):
    lease = harness.short_lease(4)

    def test_a_lock_is_kept_unless_another_mount_has_had_it(self):
        (self.a / "kept").mkdir()
        loser, keeper = self.hands(), self.hands()
        lost = loser.do(lock, self.here)
        keeper.do(lock, self.a / "kept")
        self.a.make_safe()
        self.a.signal(signal.SIGSTOP)
        try:
            os.close(lock(self.there))
        finally:
            self.a.signal(signal.SIGCONT)
        self.eventually(lambda: self.a.status()["mount"]["rejoins"] > 0, 30, "it joins again")
        keeper.do(os.mkdir, self.a / "keeper")
        self.assertFalse(is_free(self.b / "kept"))
        self.assertErrno(errno.EIO, loser.do, os.mkdir, self.a / "loser")
        loser.do(os.close, lost)
        loser.do(lock, self.here)
        loser.do(os.mkdir, self.a / "loser")


class Status(harness.Case):
    def test_it_says_where_the_locks_hold(self):
        server = self.world.serve(self.world.mkfs())
        mount = self.world.mount(server, "a")
        self.assertEqual(mount.status()["local_locks"], not HAS_HOOK)
        self.assertIn("across machines" if HAS_HOOK else "on this machine only",
                      run(PLUMERIA, "status", mount.path).stdout)
        self.assertEqual(bool(holders_of_hooks()), HAS_HOOK)
        self.assertNotIn("warning", mount.messages())
        self.assertTrue(is_free(mount.path))


if __name__ == "__main__":
    if not harness.IN_A_VM:
        sys.exit("run this by tests/vm/boot")
    harness.main()
