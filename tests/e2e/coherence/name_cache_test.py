#!/usr/bin/env python3
"""What a new epoch does to unchanged dentries that are in use, and how rarely one is needed
(docs/kernel.md, "Names"). Needs Linux 6.16: on older kernels no dentry is cached."""
import errno
import os
import re
import signal
import unittest

import harness
from coherence.names_test import EXCHANGE, renameat2
from harness import NOBODY, run

ROUNDS = 100
KERNEL = tuple(map(int, re.findall(r"\d+", os.uname().release)[:2]))
EXPIRES = not (6, 19) <= KERNEL < (7, 3)  # single names


def is_stale(fd):
    try:
        os.fstat(fd)
        return False
    except OSError as error:
        return error.errno == errno.ESTALE


class NameCache(harness.Case):
    def pair(self, *options):
        server = self.server = self.world.serve(self.world.mkfs())
        self.a = self.world.mount(server, "a", *options)
        self.b = self.world.mount(server, "b")
        for name in ("own", "shared"):
            os.mkdir(self.a / name)
        (self.a / "own/f").touch()

    def change_elsewhere(self):
        for change in (os.mknod, os.unlink):
            change(self.b / "shared/x")
            self.assertEqual(os.path.exists(self.a / "shared/x"), change is os.mknod)
            self.assertEqual(os.listdir(self.a / "shared"), ["x"] if change is os.mknod else [])

    def epochs_in(self, change):
        """After one an open file has lost its name in the kernel."""
        count = 0
        for _ in range(ROUNDS):
            with open(self.a / "own/f", "rb") as file:
                change()
                os.stat(self.a / "own/f")
                count += os.readlink(f"/proc/self/fd/{file.fileno()}").endswith("(deleted)")
        return count

    def test_a_directory_that_keeps_changing_takes_epochs_at_most_at_first(self):
        self.pair()
        self.assertFalse((self.a / "shared/x").exists())
        self.assertEqual(self.epochs_in(self.change_elsewhere), 0 if EXPIRES else 1)

    def test_with_always_each_change_takes_names_back(self):
        self.pair("--name-cache", "always")
        self.assertAlmostEqual(self.epochs_in(self.change_elsewhere), 0 if EXPIRES else ROUNDS,
                               delta=1)

    def look_for(self, count, length=8):
        for i in range(count):
            os.path.exists(self.a / f"shared/{i:0{length}}")

    def test_nobody_gets_at_a_name_that_is_the_last_to_expire(self):
        self.pair("--name-cache", "always")
        directory = self.open(self.a / "shared", os.O_RDONLY)
        for name in "xyz":
            self.look_for(10000)
            self.assertFalse((self.a / "shared" / name).exists())
            os.mknod(self.b / "shared" / name)
            os.fstat(directory)  # These attributes let no path pass.
            os.stat(name, dir_fd=directory)

    def test_directories_are_found_that_were_moved_out_of_one_whose_names_expire(self):
        self.pair("--name-cache", "always")
        for top in "123":
            for name in (top, "x", "y"):
                os.mkdir(self.a / "shared" / name)
            self.look_for(20000)
            for path in (top, f"{top}/x", f"{top}/x/y"):
                os.rename(self.b / "shared" / path[-1], self.b / "own" / path)
            os.stat(self.a / f"own/{top}/x/y")

    def test_more_names_than_are_remembered_are_taken_back_too(self):
        self.pair()
        self.look_for(2000, length=250)
        self.assertFalse((self.a / "shared/x").exists())
        self.assertEqual(self.epochs_in(self.change_elsewhere), 1)

    def test_so_is_one_that_is_renamed_while_the_lock_is_away(self):
        self.pair("--name-cache", "always")
        for new in ("shared/new", "own/new"):
            os.mknod(self.b / "shared/old")
            os.rename(self.a / "shared/old", self.a / new)
            os.rename(self.b / new, self.b / "shared/gone")
            self.assertFalse((self.a / new).exists())

    @harness.stops_daemons
    def test_a_lookup_that_waits_for_a_stopped_mount_holds_no_other_up(self):
        self.pair("--name-cache", "always")
        stopped = self.world.mount(self.server, "c")
        os.mkdir(self.a / "later")  # Its lock is not kept while that of an older file is awaited.
        os.link(self.b / "own/f", self.b / "later/g")
        os.chmod(stopped / "own/f", 0o600)
        self.assertFalse((self.a / "later/x").exists())
        stopped.signal(signal.SIGSTOP)
        waiter = self.hands()
        waiter.begin(os.stat, self.a / "later/g")
        self.assertFalse(waiter.is_done(0.2))
        os.mknod(self.b / "later/x")
        self.assertTrue((self.a / "later/x").exists())
        self.assertFalse(waiter.is_done(0.2))
        stopped.signal(signal.SIGCONT)
        waiter.result()

    @unittest.skipUnless(EXPIRES, "this kernel can only forget all names")
    def test_changes_leave_mounts_and_caches_elsewhere_alone(self):
        self.pair()
        files = [self.a / f"own/{i}" for i in range(200)]
        for file in files:
            os.mknod(file)
        run("mount", "--bind", "-o", "ro", self.a / "own", self.a / "own")
        self.assertFalse((self.a / "x").exists())
        os.mknod(self.b / "x")
        os.unlink(self.a / "x")
        directory = self.open(self.a / "own", os.O_RDONLY)
        before = self.a.replies()
        for file in files:
            os.stat(file.name, dir_fd=directory)
        self.assertLess(self.a.replies() - before, len(files) / 2)
        self.assertErrno(errno.EROFS, os.unlink, files[0])

    def test_a_directory_into_which_files_are_moved_takes_few_epochs(self):
        def hand_over():
            (self.a / "own/new").touch()
            os.rename(self.a / "own/new", self.a / "shared/x")
            os.unlink(self.b / "shared/x")
            self.assertFalse((self.a / "shared/x").exists())

        self.pair()
        self.assertLessEqual(self.epochs_in(hand_over), 3)

    def test_a_cached_name_that_is_moved_to_where_none_is_cached_is_taken_back(self):
        self.pair()
        self.change_elsewhere()
        os.stat(self.a / "own/f")
        os.rename(self.a / "own/f", self.a / "shared/f")
        os.rename(self.b / "shared/f", self.b / "shared/g")
        self.assertFalse((self.a / "shared/f").exists())

    def test_so_is_one_that_an_exchange_brings(self):
        self.pair()
        self.change_elsewhere()
        (self.a / "shared/f").touch()
        os.stat(self.a / "own/f")
        renameat2(self.a / "shared/f", self.a / "own/f", EXCHANGE)
        os.rename(self.b / "shared/f", self.b / "shared/g")
        self.assertFalse((self.a / "shared/f").exists())

    def test_names_are_cached_again_when_a_directory_is_left_alone(self):
        self.pair()
        self.change_elsewhere()
        for _ in range(2000):
            os.path.exists(self.a / "shared/y")
        before = self.a.replies()
        for _ in range(2000):
            os.path.exists(self.a / "shared/y")
        self.assertLess(self.a.replies() - before, 200)
        (self.b / "shared/y").touch()
        self.assertTrue((self.a / "shared/y").exists())

    def protect_and_change_elsewhere(self):
        run("mount", "--bind", "-o", "ro", self.a / "own", self.a / "own")
        os.path.exists(self.a / "shared/x")
        self.change_elsewhere()
        os.chown(self.b / "shared", NOBODY, NOBODY)

    def test_with_never_what_is_mounted_inside_stays(self):
        self.pair("--name-cache", "never")
        self.protect_and_change_elsewhere()
        self.assertEqual(self.epochs_in(self.change_elsewhere), 0)
        self.assertErrno(errno.EROFS, os.unlink, self.a / "own/f")
        self.assertNotIn("detach", self.a.messages())

    def change_what_was_only_read(self, store):
        mount = self.world.mount(store, "m")
        for name in ("own", "other"):
            os.mkdir(mount / name)
        mount.umount()
        mount = self.world.mount(store, "m")
        run("mount", "--bind", "-o", "ro", mount / "own", mount / "own")
        self.assertFalse((mount / "other/f").exists())
        (mount / "other/f").touch()
        os.chown(mount / "other", NOBODY, NOBODY)
        self.assertErrno(errno.EROFS, os.mkdir, mount / "own/d")

    def test_so_it_does_in_an_embedded_mount_that_changes_what_it_had_only_read(self):
        self.change_what_was_only_read(self.world.mkfs())

    def test_and_in_the_only_mount_of_a_server(self):
        self.change_what_was_only_read(self.world.serve(self.world.mkfs()))

    def test_who_was_told_estale_cannot_rename_onto_what_is_mounted(self):
        self.pair()
        run("mount", "--bind", "-o", "ro", self.a / "own", self.a / "own")
        os.mknod(self.a / "gone")
        gone = self.open(self.a / "gone", os.O_PATH)
        os.unlink(self.b / "gone")
        self.eventually(lambda: is_stale(gone), 30, "it is freed")
        self.assertErrno(errno.EBUSY, os.rename, self.a / "shared", self.a / "own")
        self.assertErrno(errno.EROFS, os.mkdir, self.a / "own/d")

    def test_else_the_log_says_what_to_do(self):
        self.pair()
        self.protect_and_change_elsewhere()
        self.assertRegex(self.a.messages(), f"detach .* {self.a / 'own'}; `--name-cache never`")


if __name__ == "__main__":
    harness.main()
