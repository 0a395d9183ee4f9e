#!/usr/bin/env python3
"""The kernel caches dentries, and after another mount's change only those are invalidated that have
changed (docs/design/kernel.md, "Dentries").

A directory that keeps changing hands has no cached dentries. So these tests use a new directory for
each round, where the other tests of names mostly meet the uncached case.
"""
import contextlib
import errno
import itertools
import os
import signal
import time

import harness
from coherence.names_test import EXCHANGE, renameat2
from harness import NOBODY, run

ROUNDS = 300 if harness.LONG else 30
TIMEOUT = 1  # of a cached dentry, in seconds
fork = harness.fork


def inode_at(path):
    with contextlib.suppress(FileNotFoundError):
        return os.lstat(path).st_ino
    return None


def swap_kind(directory):
    os.unlink(directory / "file")
    os.mkdir(directory / "file")


def make_anew(directory):
    os.rmdir(directory / "directory")
    os.mkdir(directory / "directory")
    os.mknod(directory / "directory/absent")


NAMES = ("file", "other", "directory", "absent", "directory/absent")
CHANGES = (
    lambda d: os.mknod(d / "absent"),
    lambda d: os.unlink(d / "file"),
    lambda d: os.rename(d / "file", d / "absent"),
    lambda d: os.rename(d / "file", d / "other"),
    lambda d: os.rename(d / "file", d / "directory/absent"),
    lambda d: os.rename(d / "directory", d / "absent"),
    lambda d: renameat2(d / "file", d / "other", EXCHANGE),
    lambda d: os.link(d / "file", d / "absent"),
    swap_kind,
    make_anew,
)


class Dentries(harness.Case):
    def setUp(self):
        super().setUp()
        # The lease of a stopped mount has to outlast its test, also on an emulated CPU.
        self.server = self.world.serve(self.world.mkfs(), lease=30)
        self.a, self.b = (self.world.mount(self.server, name) for name in "ab")
        self.numbers = itertools.count()

    def new_directory(self):
        """As each mount sees it. The first one has all of NAMES cached."""
        name = str(next(self.numbers))
        os.makedirs(self.a / name / "directory")
        for file in ("file", "other"):
            os.mknod(self.a / name / file)
        self.look(self.a / name)
        return self.a / name, self.b / name

    @staticmethod
    def look(directory):
        return [inode_at(directory / name) for name in NAMES]

    def requests_of(self, call):
        """The fewest of several tries, because a timeout may pass in the middle of one."""
        counts = []
        for _ in range(10):
            before = self.a.replies()
            call()
            counts.append(self.a.replies() - before)
        return min(counts)

    def test_names_that_exist_and_that_do_not_are_cached(self):
        here, _ = self.new_directory()
        present = lambda: [os.stat(here / "file") for _ in range(100)]
        self.assertLess(self.requests_of(present), 10)
        if not (6, 19) <= harness.KERNEL < (7, 3):
            self.assertLess(self.requests_of(lambda: [self.look(here) for _ in range(100)]), 10)

    def test_each_change_is_seen_at_once(self):
        for _, change in itertools.product(range(ROUNDS // 3), CHANGES):
            here, there = self.new_directory()
            change(there)
            self.assertEqual(self.look(here), self.look(there))
        self.assertEqual(self.a.status()["kernel"]["failed_invalidations"], 0)

    def test_a_change_is_seen_through_a_descriptor_whose_attributes_were_asked_for(self):
        for _ in range(ROUNDS):
            here, there = self.new_directory()
            directory = self.open(here, os.O_RDONLY)
            os.mknod(there / "absent")
            os.fstat(directory)
            os.stat("absent", dir_fd=directory)

    def test_the_last_of_many_stale_names_is_not_used_either(self):
        here, there = self.new_directory()
        names = [f"{i:0200}" for i in range(2000)]
        for name in names:
            self.assertIsNone(inode_at(here / name))
        for name in names:
            os.mknod(there / name)
        self.assertNotIn(None, [inode_at(here / name) for name in reversed(names)])

    def test_names_that_have_not_changed_stay(self):
        for _ in range(ROUNDS):
            here, there = self.new_directory()
            with open(here / "file", "rb") as file:
                os.mknod(there / "absent")
                os.chown(there / "other", NOBODY, NOBODY)
                self.assertEqual(self.look(here), self.look(there))
                self.assertEqual(os.readlink(f"/proc/self/fd/{file.fileno()}"), str(here / "file"))

    def test_what_is_mounted_on_an_unchanged_name_stays(self):
        here, there = self.new_directory()
        run("mount", "--bind", "-o", "ro", here / "directory", here / "directory")
        os.unlink(there / "file")
        os.chown(there, NOBODY, NOBODY)
        for pause in (0, 2 * TIMEOUT):
            time.sleep(pause)
            self.assertErrno(errno.EROFS, os.mkdir, here / "directory/new")

    def test_a_cached_name_that_this_mount_has_moved_is_invalidated_at_its_new_place(self):
        for flags, _ in itertools.product((0, EXCHANGE), range(ROUNDS)):
            (old, _), (here, there) = self.new_directory(), self.new_directory()
            renameat2(old / "file", here / "file", flags)
            os.rename(there / "file", there / "gone")
            self.assertIsNone(inode_at(here / "file"))

    def test_a_name_cannot_be_made_where_another_mount_has_moved_a_cached_file(self):
        """These calls do not start over after ESTALE."""
        for make in (os.mkdir, os.mkfifo, lambda path: os.symlink("target", path)):
            (_, source), (here, there) = self.new_directory(), self.new_directory()
            os.rename(source / "file", there / "moved")
            self.assertRaises(FileExistsError, make, here / "moved")

    def test_names_are_cached_again_when_a_directory_is_left_alone(self):
        here, there = self.new_directory()
        for _ in range(5):
            os.mknod(there / "absent")
            os.unlink(here / "absent")
        look = lambda: [os.stat(here / "file") for _ in range(100)]
        self.eventually(lambda: self.requests_of(look) < 10, 10, "names are cached")
        os.unlink(there / "file")
        self.assertIsNone(inode_at(here / "file"))

    def test_a_change_is_seen_while_others_keep_changing_the_directory_here(self):
        """They hold the directory in the kernel, where the invalidation needs it."""
        def churn(directories, index, stop):
            for i in itertools.count():
                if stop.value:
                    return
                own = f"{directories}/{index.value}/{os.getpid()}.{i}"
                os.mkdir(own)
                os.rename(own, f"{own}.moved")
                os.rmdir(f"{own}.moved")

        index, stop = fork.Value("i", 0, lock=False), fork.Value("i", 0, lock=False)
        self.new_directory()
        workers = [fork.Process(target=churn, args=(self.a.path, index, stop)) for _ in range(3)]
        for worker in workers:
            worker.start()
        try:
            for change in itertools.islice(itertools.cycle(CHANGES), ROUNDS):
                here, there = self.new_directory()
                index.value = int(here.name)
                self.look(here)
                change(there)
                self.assertEqual(self.look(here), self.look(there))
        finally:
            stop.value = 1
            for worker in workers:
                worker.join(30)
        self.assertEqual([worker.exitcode for worker in workers], [0] * len(workers))

    @harness.stops_daemons
    def test_a_lookup_that_waits_for_a_stopped_mount_holds_no_other_up(self):
        """The invalidation cannot begin. So the name is revalidated, or else times out."""
        # A watcher on this mount would make it a holder of the directory's lock too.
        stopped = self.world.mount(self.server, "c", "-o", "noevents")
        os.mknod(self.a / "f")
        os.mkdir(self.a / "later")  # Its lock is not kept while that of an older file is awaited.
        for watcher in filter(None, (self.a.watcher, self.b.watcher)):
            time.sleep(0.3)  # It adds its watch. Its own lstat(2) of "g" would lock the directory.
            watcher.signal(signal.SIGSTOP)
        # An echo of the chmod would take the file's lock back, and one of the link could meet the
        # waiter at the directory's lock. So the first needs no echo, and the second has ended.
        os.mkdir(self.b / "unwatched")
        os.link(self.b / "f", self.b / "unwatched/f")
        os.link(self.b / "f", self.b / "later/g")
        if harness.WATCHED:
            time.sleep(TIMEOUT)
        os.chmod(stopped / "unwatched/f", 0o600)
        stopped.signal(signal.SIGSTOP)
        waiter = self.hands()
        waiter.begin(os.stat, self.a / "later/g")
        self.assertFalse(waiter.is_done(0.2))
        time.sleep(TIMEOUT)  # The directory is no longer contended.
        self.assertFalse((self.a / "later/x").exists())
        os.mknod(self.b / "later/x")
        self.assertTrue((self.a / "later/x").exists())
        self.assertEqual(self.a.status()["kernel"]["expired_waits"], 0)
        # These are more absent names than the daemon spends threads on.
        time.sleep(TIMEOUT)
        for i in range(40):
            self.assertFalse((self.a / f"later/{i}").exists())
        for i in range(40):
            os.mknod(self.b / f"later/{i}")
        self.assertTrue((self.a / "later/39").exists())
        self.assertFalse(waiter.is_done(0.2))
        stopped.signal(signal.SIGCONT)
        waiter.result()
        self.assertGreater(self.a.status()["kernel"]["expired_waits"], 0)
        self.assertIn("/later: gave up waiting for dentries", self.a.messages())


class Alone(harness.Case):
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

    def test_what_is_mounted_inside_an_embedded_mount_stays(self):
        self.change_what_was_only_read(self.world.mkfs())

    def test_what_is_mounted_inside_the_only_mount_of_a_server_stays(self):
        self.change_what_was_only_read(self.world.serve(self.world.mkfs()))

    def test_an_embedded_mount_has_no_timeouts(self):
        mount = self.world.mount(self.world.mkfs(), "m")
        files = [mount / str(i) for i in range(200)]
        for file in files:
            os.mknod(file)
        time.sleep(2 * TIMEOUT)
        before = mount.replies()
        for file in files:
            os.stat(file)
        self.assertLess(mount.replies() - before, len(files) / 2)


if __name__ == "__main__":
    harness.main()
