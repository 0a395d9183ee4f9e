#!/usr/bin/env python3
"""Two mounts make the same rename at once, like workers that claim a job. Exactly one succeeds
(docs/design/kernel.md, "Two renames")."""
import contextlib
import ctypes
import errno
import os
import random
import time

import harness
from harness.posix_tree import AT_FDCWD

ROUNDS = 3000 if harness.LONG else 30 if harness.QUICK else 300
EXCHANGE = 2
libc = ctypes.CDLL(None, use_errno=True)
fork = harness.fork


def is_renamed(old, new):
    time.sleep(random.random() / 1000)
    try:
        os.rename(old, new)
        return True
    except FileNotFoundError:
        return False


def exchange_soon(one, other):
    time.sleep(random.random() / 1000)
    if libc.renameat2(AT_FDCWD, one.encode(), AT_FDCWD, other.encode(), EXCHANGE) != 0:
        raise OSError(ctypes.get_errno(), "exchange")


def mode_of_what_opens(name):
    fd = os.open(name, os.O_CREAT)
    mode = os.fstat(fd).st_mode & 0o777
    os.close(fd)
    return mode


def keep_renaming(path):
    while True:
        os.rename(path, f"{path}.other")
        os.rename(f"{path}.other", path)


class Claims(harness.SharedCase):
    seconds = 600

    def in_rounds(self, step, user=0, count=2):
        """The sum of all step(worker, round, wait for the others). Even workers are on mount a."""
        barrier, sums = fork.Barrier(count), fork.Array("i", count)

        def work(who):
            os.chdir(self.sides[who % 2])
            os.setuid(user)
            sums[who] = sum(step(who, i, lambda: barrier.wait(20)) for i in range(ROUNDS))

        harness.together(work, count=count, seconds=self.seconds)
        return sum(sums)

    def each_is_claimed_once(self, make, directory, replaces=False):
        def step(side, i, wait):
            old, new = f"job{i}", f"{directory}/taken{i}"
            for name in (old, new)[:1 + replaces] if side == i % 2 else ():
                make(name)
            wait()
            for name in (old, new)[:i % 3]:
                os.path.exists(name)
            wait()
            return is_renamed(old, new)

        (self.a / directory).mkdir(exist_ok=True)
        self.assertEqual(self.in_rounds(step), ROUNDS)

    def test_a_file(self):
        self.each_is_claimed_once(os.mknod, ".")

    def test_a_file_that_replaces_one_in_another_directory(self):
        self.each_is_claimed_once(os.mknod, "d", replaces=True)

    def test_a_file_with_more_links(self):
        def make(name):
            os.mknod(name)
            for i in range(random.choice((1, 12))):
                os.link(name, f"d/{name}.{i}")

        self.each_is_claimed_once(make, "d")

    def test_a_directory_that_goes_to_another_parent(self):
        self.each_is_claimed_once(os.mkdir, "d")

    def test_two_exchanges_of_directories_between_parents_undo_each_other(self):
        os.mkdir(self.a / "x")
        os.makedirs(self.a / "d/y")
        self.two_exchanges_undo_each_other("x", "d/y")

    def test_jobs_with_directories_of_their_own_and_several_workers_on_each_mount(self):
        def step(who, i, wait):
            if who == i % 2:
                os.makedirs(f"{i}/run")
                (os.mkdir if i % 3 == 0 else os.mknod)(f"{i}/job")
            wait()
            os.stat(f"{i}/job")
            wait()
            return is_renamed(f"{i}/job", f"{i}/run/job")

        self.assertEqual(self.in_rounds(step, count=6), ROUNDS)

    def test_a_name_that_a_known_file_is_renamed_to_cannot_be_made(self):
        def step(side, i, wait):
            if side == 0:
                os.mkdir(str(i))
                os.mknod(f"{i}/new")
                os.mknod(f"{i}/current")
            wait()
            os.stat(f"{i}/new")
            wait()
            if side == 0:
                return is_renamed(f"{i}/new", f"{i}/current")
            make = (os.mkdir, lambda to: os.symlink("x", to), lambda to: os.link("file", to))[i % 3]
            for _ in range(30):
                self.assertErrno(errno.EEXIST, make, f"{i}/current")
            return 0

        os.mknod(self.a / "file")
        self.assertEqual(self.in_rounds(step), ROUNDS)

    def test_files_that_are_exchanged_all_the_time_can_be_opened(self):
        def step(who, _i, wait):
            wait()
            for _ in range(5):
                if who % 2:
                    exchange_soon("x", "y")
                else:
                    os.close(os.open(random.choice("xy"), os.O_RDONLY))
            return 0

        os.mknod(self.a / "x")
        os.mknod(self.a / "y")
        self.in_rounds(step, count=5)

    def test_a_directory(self):
        self.each_is_claimed_once(os.mkdir, ".")

    def test_somebody_elses_directory_goes_to_and_fro(self):
        """To move it needs the permission to write to it."""
        os.makedirs(self.a / "d/there")
        for name in (".", "d", "d/there"):
            os.chmod(self.a / name, 0o777)
        moves = self.in_rounds(
            lambda *_: is_renamed("d/there", "here") - is_renamed("here", "d/there"),
            harness.NOBODY)
        self.assertEqual(moves, os.path.exists(self.a / "here"))

    def two_exchanges_undo_each_other(self, x, y):
        def step(_side, _i, wait):
            before = os.stat(x).st_ino
            wait()
            exchange_soon(x, y)
            wait()
            return os.stat(x).st_ino != before

        self.assertEqual(self.in_rounds(step), 0)

    def test_two_exchanges_undo_each_other(self):
        os.mknod(self.a / "x")
        os.mknod(self.a / "y")
        self.two_exchanges_undo_each_other("x", "y")

    def test_exchanges_that_queue_in_each_kernel_undo_each_other(self):
        """Those who wait for the directory go on by names that have not expired yet."""
        def step(who, i, wait):
            x, y = (f"{i}/{name}" for name in random.sample("xy", 2))
            if who == 0:
                os.mkdir(str(i))
                os.mknod(x)
                (os.mkdir if i % 2 else os.mknod)(y)
            wait()
            before = os.stat(x).st_ino, os.stat(y).st_ino
            wait()
            exchange_soon(x, y)
            wait()
            return (os.stat(x).st_ino, os.stat(y).st_ino) != before

        self.assertEqual(self.in_rounds(step, count=6), 0)

    def test_nobody_opens_the_file_that_a_kernel_took_for_the_one_it_moves(self):
        """Each mount exchanges a name of its own with one that both use."""
        def step(who, i, wait):
            mode, own, both = 0o100 << who % 2, f"{i}/{who % 2}", f"{i}/both"
            if who == 0:
                os.mkdir(str(i))
                for name, its_mode in (("0", 0o100), ("1", 0o200), ("both", 0o400)):
                    os.mknod(f"{i}/{name}", its_mode)
            wait()
            os.stat(both)
            wait()
            seen = mode
            if who < 2:
                exchange_soon(own, both)
            else:
                time.sleep(random.random() / 500)
                seen = mode_of_what_opens(own)
            wait()
            return seen not in (mode, mode_of_what_opens(own))

        self.assertEqual(self.in_rounds(step, count=8), 0)

    def test_a_directory_keeps_its_parent_if_another_was_moved_by_its_name(self):
        def step(side, i, wait):
            if side == 0:
                for name in ("from/x", "from/y", "to"):
                    os.makedirs(f"{i}/{name}")
            wait()
            directories = [os.open(f"{i}/from/{name}", os.O_PATH) for name in "xy"]
            wait()
            if side == i % 2:
                with contextlib.suppress(FileNotFoundError):  # The other came first.
                    exchange_soon(f"{i}/from/x", f"{i}/from/y")
            else:
                is_renamed(f"{i}/from/x", f"{i}/to/z")
            wait()
            parents = [os.stat("..", dir_fd=directory).st_ino for directory in directories]
            moved, to = (os.stat(f"{i}/{name}").st_ino for name in ("to/z", "to"))
            is_wrong = any((parent == to) != (os.fstat(directory).st_ino == moved)
                           for directory, parent in zip(directories, parents))
            for directory in directories:
                os.close(directory)
            return is_wrong

        self.assertEqual(self.in_rounds(step), 0)

    def test_a_rename_that_is_overtaken_once_succeeds_while_others_keep_its_directory_locked(self):
        """The others delay the kernel's move of the exchanged directories past the first try."""
        def step(who, i, wait):
            if who == 0:
                for name in ("from/x", "from/y", "to"):
                    os.makedirs(f"{i}/{name}")
            wait()
            directories = [os.open(f"{i}/from/{name}", os.O_PATH) for name in "xy"]
            wait()
            if who == 0:
                with contextlib.suppress(FileNotFoundError):  # The other came first.
                    exchange_soon(f"{i}/from/x", f"{i}/from/y")
            elif who in (3, 5):
                time.sleep(random.random() / 1000)
                for number in range(3):
                    os.mknod(f"{i}/from/{who}.{number}")
            has_renamed = who == 1 and is_renamed(f"{i}/from/x", f"{i}/to/z")
            wait()
            for directory in directories:
                os.close(directory)
            return has_renamed

        self.assertEqual(self.in_rounds(step, count=6), ROUNDS)

    def test_the_new_name_of_a_directory_in_use_is_taken_while_its_old_parent_is_busy(self):
        os.makedirs(self.a / "d/0")
        self.hands().begin(keep_renaming, self.a / "d/0")
        maker = self.hands()
        maker.do(os.chdir, self.a)
        for i in range(1, 50):
            os.mkdir(self.a / f"d/{i}")
            self.open(self.a / f"d/{i}", os.O_RDONLY)
            os.rename(self.b / f"d/{i}", self.b / str(i))
            self.assertErrno(errno.EEXIST, maker.do, os.mkdir, str(i))
            maker.do(os.rmdir, str(i))

    def test_an_open_file_that_was_renamed_elsewhere_is_replaced(self):
        fd = self.open(self.a / "old", os.O_CREAT)
        os.mknod(self.a / "other")
        os.rename(self.b / "old", self.b / "new")
        os.fchmod(fd, 0o600)  # Its attributes are cached under the lock that the rename needs.
        self.assertEqual(os.fstat(fd).st_nlink, 1)
        os.rename(self.a / "other", self.a / "new")
        self.assertEqual(os.fstat(fd).st_nlink, 0)


if __name__ == "__main__":
    harness.main()
