#!/usr/bin/env python3
"""A file lock that another mount has taken stops all who share it, and nobody else."""
import contextlib
import errno
import fcntl
import mmap
import os
import signal
import subprocess
from unittest import mock

import harness
from harness.confined import ConfinedMount

kept = {}  # in each process its own


def lock_by_a_command(path):
    """As `exec 9>FILE; timeout 5 flock 9`, but the holder is even in another session."""
    fd = os.open(path, os.O_RDONLY)
    subprocess.run(["flock", str(fd)], pass_fds=[fd], start_new_session=True, check=True)
    return fd


def lock(path):
    fd = os.open(path, os.O_RDONLY)
    fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    return fd


def tries_mkdir(path):
    with contextlib.suppress(OSError):
        os.mkdir(path)
    return path.exists()


def map_file(path):
    kept["pages"] = mmap.mmap(os.open(path, os.O_RDWR), 0)


def store():
    kept["pages"][:5] = b"first"


def synchronize():
    kept["pages"].flush()


@harness.stops_daemons
class LostLocks(harness.Case):
    def setUp(self):
        super().setUp()
        self.server, self.a, self.b = self.world.served_pair(lease=harness.short_lease(1.5))
        for name in "lock", "table":
            (self.b / name).write_bytes(b"other")

    @contextlib.contextmanager
    def away(self, stops_everybody=False):
        self.a.signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.a.signal(signal.SIGCONT)
        self.eventually(lambda: self.a.status()["mount"]["rejoins"] > 0, 30, "it joins again")
        if stops_everybody:
            self.assertErrno(errno.EIO, os.mkdir, self.a / "back")
            return
        with open(self.a / "back", "x") as file:
            fcntl.flock(file, fcntl.LOCK_EX)  # This waits until the kernel has no old page.

    def lose_the_lock(self, stops_everybody=False):
        with self.away(stops_everybody), open(self.b / "lock") as file:
            fcntl.flock(file, fcntl.LOCK_EX)

    def test_whoever_has_its_descriptor_is_stopped_until_it_closes_that(self):
        heir, bystander, next_holder = self.hands(), self.hands(), self.hands()
        fd = heir.do(lock_by_a_command, self.a / "lock")
        self.lose_the_lock()
        bystander.do(os.open, self.b / "lock", os.O_RDONLY)  # the same inode, on another device
        bystander.do(os.mkdir, self.a / "bystander")
        next_holder.do(lock, self.a / "lock")
        next_holder.do(os.mkdir, self.a / "next")
        for _ in range(2):
            self.assertErrno(errno.EIO, heir.do, os.mkdir, self.a / "heir")
            self.a.take_over()
        heir.do(os.close, fd)
        heir.do(os.mkdir, self.a / "heir")

    def test_an_heir_whose_descriptors_are_hidden_is_stopped_too(self):
        blind = ["setpriv", "--bounding-set=-sys_ptrace", "--inh-caps=-all", harness.PLUMERIA]
        self.a = ConfinedMount(blind, self.world, self.server.address, "blind")
        heir = self.hands()
        fd = heir.do(lock_by_a_command, self.a / "lock")
        link = f"/proc/{heir.process.pid}/fd/{fd}"
        self.assertNotEqual(harness.run(*blind[:-1], "readlink", link, check=False).returncode, 0)
        self.lose_the_lock(stops_everybody=True)
        self.assertErrno(errno.EIO, heir.do, os.mkdir, self.a / "heir")
        heir.do(os.close, fd)
        self.eventually(lambda: heir.do(tries_mkdir, self.a / "heir"), 30, "the heir goes on")

    def commit_under_a_lost_lock(self, stops_everybody=False):
        holder = self.hands()
        fd = holder.do(os.open, self.a / "table", os.O_RDWR)
        holder.do(fcntl.lockf, fd, fcntl.LOCK_EX)
        holder.do(map_file, self.a / "table")
        holder.do(store)
        holder.do(synchronize)
        with self.away(stops_everybody), open(self.b / "table", "r+") as file:
            fcntl.lockf(file, fcntl.LOCK_EX)
        holder.do(store)
        holder.begin(fcntl.lockf, fd, fcntl.LOCK_UN)
        return holder

    def test_the_unlock_of_a_lost_commit_gets_sigbus(self):
        holder = self.commit_under_a_lost_lock()
        holder.process.join(30)
        self.assertEqual(holder.process.exitcode, -signal.SIGBUS)

    def test_the_unlock_of_a_lost_commit_does_not_return_if_no_signal_can_be_sent(self):
        harness.run("mount", "--rbind", "--make-shared", self.world.directory, self.world.directory)
        self.world.cleanups.append(lambda: harness.run("umount", "-l", self.world.directory))
        with mock.patch.object(harness, "CONTAINED", True):
            self.a = self.world.mount(self.server, "contained")
        holder = self.commit_under_a_lost_lock(stops_everybody=True)
        self.eventually(lambda: holder.is_done() or "cannot be sent SIGBUS" in self.a.messages(),
                        30, "the daemon has the unlock")
        self.assertFalse(holder.is_done())
        holder.kill()
        self.assertEqual(holder.process.exitcode, -signal.SIGKILL)

    def stores_are_refused(self, take_lock, closes):
        holder, bystander = self.hands(), self.hands()
        bystander.do(os.open, self.a / "table", os.O_RDWR)
        fd = holder.do(take_lock, self.a / "lock")
        holder.do(map_file, self.a / "table")
        self.lose_the_lock()
        holder.do(store)
        if closes:
            holder.do(os.close, fd)
        self.assertErrno(errno.EIO, holder.do, synchronize)
        self.assertEqual((self.b / "table").read_bytes(), b"other")
        self.assertIn(str(self.a / "table"), self.a.acknowledge())

    def test_the_stores_of_its_holder_are_refused_beside_another_mapper(self):
        self.stores_are_refused(lock, closes=False)

    def test_the_stores_of_an_heir_are_refused_although_it_closes_the_lock_first(self):
        self.stores_are_refused(lock_by_a_command, closes=True)

    def test_a_lock_on_a_file_that_is_gone_is_lost_and_not_taken_again(self):
        holder = self.hands()
        number = holder.do(os.fstat, holder.do(lock, self.a / "lock")).st_ino

        def reuses_the_number():
            name = self.b / f"new-{len(os.listdir(self.b.path))}"
            name.touch()
            return name.stat().st_ino == number and name
        with self.away():
            os.unlink(self.b / "lock")
            harness.run(harness.PLUMERIA, "sync", self.b.path)  # It frees the file.
            new = next(filter(None, (reuses_the_number() for _ in range(600))), None)
        self.assertErrno(errno.EIO, holder.do, os.mkdir, self.a / "next")
        if new:
            os.close(lock(new))


if __name__ == "__main__":
    harness.main()
