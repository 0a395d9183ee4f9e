#!/usr/bin/env python3
"""A kernel still has a file or a directory under a name that another mount has changed
(docs/design/kernel.md, "Two renames" and "Renamed directories")."""
import ctypes
import errno
import os
import signal
import time
import unittest

import harness
from harness.posix_tree import AT_FDCWD

EXCHANGE = 2
ROUNDS = 100 if harness.LONG else 10
libc = ctypes.CDLL(None, use_errno=True)


def is_renamed(old, new, flags=0):
    if libc.renameat2(AT_FDCWD, bytes(old), AT_FDCWD, bytes(new), flags) == 0:
        return True
    if ctypes.get_errno() != errno.ENOENT:
        raise OSError(ctypes.get_errno(), "rename")
    return False


def keep_publishing(directory, name):
    while True:
        (directory / "tmp" / name).write_bytes(b"x" * 100000)
        os.rename(directory / "tmp" / name, directory / "out" / name)


def parents_of(*directories):
    return [os.stat("..", dir_fd=directory).st_ino for directory in directories]


class FormerNames(harness.SharedCase):
    mount_count = 4
    mount_options = ("-o", "nosyncfs")  # Daemons are stopped.
    seconds = 300

    def test_a_name_can_be_replaced_after_an_own_rename(self):
        os.mknod(self.a / "a")
        os.mknod(self.a / "c")
        harness.run("sh", "-ec", "mv a b; ln -sf x b; ln c l; ln l m; rm l; ln -f b m", cwd=self.a)

    def test_without_a_race_the_new_name_is_the_same_inode_of_the_kernel(self):
        os.mkdir(self.a / "d")
        os.mkfifo(self.a / "0")
        reader = self.open(self.a / "0", os.O_RDONLY | os.O_NONBLOCK)
        names = ["0", "1", "2", "3", "d/4", "d/5", "6", "7"]
        for old, new in zip(names, names[1:]):
            if new == "7":
                time.sleep(2.2)  # The old name has timed out.
            os.rename(self.b / old, self.b / new)
            held = self.open(self.a / new, os.O_PATH)
            os.write(self.open(f"/proc/self/fd/{held}", os.O_WRONLY | os.O_NONBLOCK), b"x")
            self.assertEqual(os.read(reader, 1), b"x")

    def test_a_mount_on_one_link_stays_when_another_is_renamed(self):
        (self.a / "other").write_text("mounted")
        os.mknod(self.a / "one")
        os.link(self.a / "one", self.a / "two")
        harness.run("mount", "--bind", self.a / "other", self.a / "one")
        self.addCleanup(harness.run, "umount", self.a / "one")
        os.rename(self.b / "two", self.b / "three")
        self.assertEqual((self.a / "three").read_text(), "")
        self.assertEqual((self.a / "one").read_text(), "mounted")

    def race_with_a_slow_hand_over(self, case, make, flags):
        """b's rename queues behind an unrelated one, and then waits for a, which has won."""
        a, b, c = (side / case for side in self.sides[:3])
        for name in ("new", "run", "far/p", "far/q"):
            os.makedirs(b / name)
        os.mknod(b / "far/p/other")
        for name in ("new/job", "run/job")[:2 if flags else 1]:
            make(b / name)
        os.stat(c / "far/p/other")
        time.sleep(2.2)
        unrelated, racer = self.hands(), self.hands()
        before = os.stat(b / "new/job").st_ino
        self.mounts[2].signal(signal.SIGSTOP)
        unrelated.begin(is_renamed, b / "far/p/other", b / "far/q/other")
        time.sleep(0.1)
        racer.begin(is_renamed, b / "new/job", b / "run/job", flags)
        time.sleep(0.1)
        winners = is_renamed(a / "new/job", a / "run/job", flags)
        self.mounts[0].signal(signal.SIGSTOP)
        self.mounts[2].signal(signal.SIGCONT)
        time.sleep(5.5 if harness.LONG else 2.5)
        self.mounts[0].signal(signal.SIGCONT)
        self.assertTrue(unrelated.result())
        self.assertEqual(winners + racer.result(), 2 if flags else 1)
        self.assertEqual(os.stat(b / ("new/job" if flags else "run/job")).st_ino, before)

    @harness.slow
    def test_one_rename_wins_and_no_exchange_is_lost_after_a_slow_hand_over(self):
        for make in (os.mknod, os.mkdir):
            for flags in (0, EXCHANGE):
                with self.subTest(make=make.__name__, flags=flags):
                    self.race_with_a_slow_hand_over(f"{make.__name__}{flags}", make, flags)

    def exchange_during_a_slow_rename(self, case):
        """b's kernel has resolved from/x when a exchanges it, and looks the name up again before
        the rename is answered. The next rename then keeps the daemon from correcting the kernel."""
        a, b, c, d = (side / case for side in self.sides)
        for name in ("from/x", "from/y", "to", "near/p/directory", "near/q", "far/p", "far/q"):
            os.makedirs(b / name)
        os.rename(c / "near/p/directory", c / "near/q/directory")  # c now has the rename lock.
        os.mknod(d / "far/p/file")
        x, y = (self.open(b / "from" / name, os.O_PATH) for name in "xy")
        racer, follower, onlooker, asker = (self.hands() for _ in range(4))
        os.stat(b / "far/p")
        for mount in self.mounts[2:]:
            mount.signal(signal.SIGSTOP)
            self.addCleanup(mount.signal, signal.SIGCONT)
        racer.begin(os.rename, b / "from/x", b / "to/z")
        time.sleep(0.3)
        follower.begin(os.rename, b / "far/p/file", b / "far/q/file")
        self.assertTrue(is_renamed(a / "from/x", a / "from/y", EXCHANGE))
        onlooker.begin(os.path.exists, b / "from/x")
        self.assertFalse(racer.is_done(1.5))
        self.mounts[2].signal(signal.SIGCONT)
        racer.result()
        asker.begin(parents_of, x, y)
        self.assertFalse(follower.is_done(1.5))
        self.mounts[3].signal(signal.SIGCONT)
        follower.result()
        self.assertEqual(asker.result(), [os.stat(a / name).st_ino for name in ("from", "to")])

    @harness.slow
    @unittest.skipIf(harness.WATCHED, "the watchers of the stopped mounts would hold `from`")
    def test_a_directory_keeps_its_parent_if_a_slow_rename_has_taken_it_for_another(self):
        for case in range(3):  # The daemon may get in between the two renames.
            self.exchange_during_a_slow_rename(str(case))

    def test_a_moved_directory_has_its_new_parent_beside_unrelated_renames(self):
        for name in ("run", "done", "tmp", "out"):
            os.mkdir(self.a / name)
        for name in "xyz":
            self.hands().begin(keep_publishing, self.b, name)
        for i in range(ROUNDS):
            os.mkdir(self.a / f"run/{i}")
            for name in (f"run/mark{i}", f"done/mark{i}", f"run/{i}/result"):
                os.mknod(self.a / name)
            inside = self.open(self.b / f"run/{i}", os.O_PATH)
            os.rename(self.a / f"run/{i}", self.a / f"done/{i}")
            if i % 2:
                (self.b / f"done/{i}/result").read_bytes()
            os.unlink(f"../mark{i}", dir_fd=inside)
            self.assertTrue(os.path.exists(self.a / f"run/mark{i}"))

    def test_a_directory_follows_to_a_parent_that_is_covered(self):
        os.makedirs(self.a / "old/d")
        os.makedirs(self.a / "covered/new")
        inside = self.open(self.a / "old/d", os.O_PATH)
        harness.run("mount", "-t", "tmpfs", "none", self.a / "covered")
        self.addCleanup(harness.run, "umount", self.a / "covered")
        os.rename(self.b / "old/d", self.b / "covered/new/d")
        self.assertEqual(os.stat("..", dir_fd=inside).st_ino,
                         os.stat(self.b / "covered/new").st_ino)

    def test_a_directory_that_has_left_a_mounted_subdirectory_has_no_parent(self):
        os.makedirs(self.a / "part/d/inner")
        os.mknod(self.a / "part/mark")
        part = self.world.mount(self.server, "part", "-o", f"subdir=/{self.a.name}/part")
        self.addCleanup(part.umount)
        inside = self.open(part / "d", os.O_PATH)
        os.rename(self.a / "part/d", self.a / "d")
        os.stat("inner", dir_fd=inside)
        for path in ("../mark", "../../mark"):
            self.assertErrno(errno.ENOENT, lambda up=path: os.stat(up, dir_fd=inside))
        os.rename(self.a / "d", self.a / "part/d")
        os.stat(part / "d/../mark")


if __name__ == "__main__":
    harness.main()
