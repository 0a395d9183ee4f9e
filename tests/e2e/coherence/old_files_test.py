#!/usr/bin/env python3
"""The kernel keeps the names and attributes of old files for as long as their locks are held
(docs/design/kernel.md, "Old files"). No timeout helps in these tests."""
import contextlib
import errno
import itertools
import os
import shutil
import signal
import time

import harness
from coherence.dentries_test import CHANGES, NAMES, inode_at
from harness import NOBODY, fork

AGE = 5.1  # seconds after which a file is old
TIMEOUT = 2.1  # after which nothing is left of an ordinary dentry
FILES = 200
LISTED = [str(i) for i in range(20)]  # They fit into the part of a listing that has attributes.
ROUNDS = 40 if harness.LONG else 4


def look(directory):
    return [inode_at(directory / name) for name in NAMES]


def keep_locking(directory, rounds):
    """Each call locks the directory in the kernel, and then checks its permissions."""
    own = str(os.getpid())
    while True:
        with contextlib.suppress(FileNotFoundError):
            os.mknod(own, dir_fd=directory)
            os.unlink(own, dir_fd=directory)
        rounds.value += 1


def keep_asking(directory, _rounds):
    while True:
        os.fstat(directory)
        time.sleep(0.0005)


class OldFiles(harness.SharedCase):
    mount_count = 3
    mount_options = ("-o", "nosyncfs")  # Daemons are stopped.

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        for path in (cls.world.directory, cls.world.directory.parent):
            os.chmod(path, 0o755)
        here, there = cls.mounts[:2]
        cls.unused = [f"old/{i}" for i in range(len(CHANGES) + 2 * ROUNDS + 10)]
        for name in cls.unused:
            os.makedirs(there / name / "directory")
            for file in ("file", "other"):
                os.mknod(there / name / file)
        os.mkdir(there / "many")
        for i in range(FILES):
            os.mknod(there / f"many/{i}")
        for directory in ("listed", "read"):
            os.mkdir(there / directory)
            for name in LISTED:
                (there / directory / name).write_text(name)
        time.sleep(AGE)
        for name in cls.unused:
            look(here / name)
        for i in range(FILES):
            os.stat(here / f"many/{i}")
        time.sleep(TIMEOUT)

    def old_directory(self):
        """As the first two mounts see it. The first has its files and its attributes cached."""
        name = self.unused.pop()
        os.stat(self.mounts[0] / name)
        return self.mounts[0] / name, self.mounts[1] / name

    @contextlib.contextmanager
    def busy(self, directory):
        """Gives a descriptor of the directory. No call of those who use it meanwhile may fail."""
        arguments = (self.open(directory, os.O_RDONLY), fork.Value("i", 0, lock=False))
        workers = [fork.Process(target=work, args=arguments)
                   for work in (keep_asking, keep_locking, keep_locking, keep_locking)]
        for worker in workers:
            worker.start()
        try:
            harness.wait_until(lambda: arguments[1].value > 10, 30, "the directory is busy")
            yield arguments[0]
            self.assertTrue(all(worker.is_alive() for worker in workers))
        finally:
            for worker in workers:
                worker.kill()
                worker.join()
        self.assertNotIn("old files to expire", self.mounts[0].messages())

    def test_a_file_costs_no_request_even_if_its_neighbours_change(self):
        here, there = self.mounts[:2]
        os.unlink(there / "many/0")
        before = here.replies()
        with contextlib.chdir(here / "many"):  # The root is contended, and has no cached names.
            found = [inode_at(str(i)) for i in range(FILES)]
        self.assertLess(here.replies() - before, FILES / 4)
        self.assertEqual(found.count(None), 1)

    def test_a_listing_costs_no_request_for_each_file(self):
        """An entry with attributes would make the kernel forget the file's access control list,
        which it needs to check anybody but the owner."""
        def readable():
            with harness.nobody():
                return [name for name in os.listdir()
                        if os.access(name, os.R_OK, effective_ids=True)]

        here, there = self.mounts[:2]
        with contextlib.chdir(here / "listed"):
            self.assertCountEqual(readable(), LISTED)
            self.assertLess(here.fewest_replies(readable), len(LISTED) * 3 / 4)
            os.chmod(there / "listed" / LISTED[0], 0o600)
            self.assertCountEqual(readable(), LISTED[1:])

    def test_a_listing_after_reads_brings_the_attributes_again(self):
        """The kernel wants a new access time after a READ."""
        here = self.mounts[0]
        with contextlib.chdir(here / "read"):
            for name in LISTED:
                self.assertEqual(os.read(self.open(name, os.O_RDONLY), 9), name.encode())
            os.listdir()
            before = here.replies()
            for name in LISTED:
                os.stat(name)
            self.assertLess(here.replies() - before, len(LISTED) / 2)

    def test_each_change_of_a_name_is_seen_at_once(self):
        for change in CHANGES:
            here, there = self.old_directory()
            change(there)
            self.assertEqual(look(here), look(there))

    def test_a_change_is_seen_in_a_busy_directory(self):
        for change in itertools.islice(itertools.cycle(CHANGES[1:5]), ROUNDS):
            here, there = self.old_directory()
            with self.busy(here):
                change(there)
                self.assertEqual(look(here), look(there))

    def test_a_change_is_seen_in_a_busy_directory_that_is_removed(self):
        for _ in range(ROUNDS):
            here, there = self.old_directory()
            self.open(here / "file", os.O_PATH)
            with self.busy(here) as directory:
                shutil.rmtree(there, ignore_errors=True)
                self.assertRaises(FileNotFoundError, os.stat, "file", dir_fd=directory)

    def test_attributes_follow_by_descriptor(self):
        here, there = self.old_directory()
        for name, flags in (("file", os.O_RDONLY), ("other", os.O_PATH)):
            file = self.open(here / name, flags)
            os.truncate(there / name, 7)
            self.assertEqual(os.fstat(file).st_size, 7)

    def test_a_new_owner_may_change_the_mode(self):
        """The kernel checks that against the owner of the last LOOKUP."""
        here, there = self.old_directory()
        os.chown(there / "file", NOBODY, NOBODY)
        with harness.nobody():
            os.chmod(here / "file", 0o640)

    def test_what_is_mounted_on_a_changed_file_stays(self):
        here, there = self.old_directory()
        harness.run("mount", "--bind", "-o", "ro", here / "file", here / "file")
        self.addCleanup(harness.run, "umount", here / "file")
        with self.busy(here):
            os.truncate(there / "file", 7)
            self.assertEqual(os.stat(here / "file").st_size, 7)
        self.assertErrno(errno.EROFS, os.truncate, here / "file", 0)

    def test_a_name_that_this_mount_has_moved_expires_at_its_new_place(self):
        here, there = self.old_directory()
        os.rename(here / "file", here / "directory/absent")
        os.unlink(there / "directory/absent")
        self.assertEqual(look(here), look(there))

    def test_the_new_name_of_a_file_gets_no_placeholder(self):
        here, there = self.old_directory()
        for old, new in (("file", "absent"), ("other", "directory/absent")):
            os.rename(there / old, there / new)
            self.open(f"/proc/self/fd/{self.open(here / new, os.O_PATH)}", os.O_RDONLY)

    def test_a_stopped_mount_that_has_the_file_does_not_hold_its_directory_up(self):
        """A LOOKUP that waits for a third mount keeps the directory locked in the kernel."""
        here, there = self.old_directory()
        stopped = self.mounts[2]
        os.mknod(there / "new")
        os.chmod(stopped / "old" / here.name / "new", 0o640)
        stopped.signal(signal.SIGSTOP)
        self.addCleanup(stopped.signal, signal.SIGCONT)
        waiter = self.hands()
        waiter.begin(os.stat, here / "new")
        self.assertFalse(waiter.is_done(0.2))
        os.chown(there / "file", NOBODY, NOBODY)
        self.mounts[1].signal(signal.SIGSTOP)
        self.addCleanup(self.mounts[1].signal, signal.SIGCONT)
        os.stat(here / "other")
        self.mounts[1].signal(signal.SIGCONT)
        with harness.nobody():
            os.chmod(here / "file", 0o640)
        self.assertFalse(waiter.is_done())
        stopped.signal(signal.SIGCONT)
        waiter.result()


class Leases(harness.Case):
    @harness.slow
    @harness.stops_daemons
    def test_no_path_is_stale_after_the_daemon_was_stopped_past_its_lease(self):
        _, a, b = self.world.served_pair(lease=harness.short_lease(2))
        os.mkdir(a / "d")
        for name in ("moved", "open"):
            os.mknod(a / "d" / name)
        looker = self.hands()
        looker.do(os.chdir, a / "d")
        time.sleep(AGE)
        self.assertIsNotNone(looker.do(inode_at, "moved"))
        file = self.open(a / "d/open", os.O_RDONLY)
        time.sleep(TIMEOUT)
        a.signal(signal.SIGSTOP)
        os.rename(b / "d/moved", b / "d/new")
        os.truncate(b / "d/open", 7)
        looker.begin(inode_at, "moved")
        self.assertFalse(looker.is_done(0.2))
        a.signal(signal.SIGCONT)
        self.assertIsNone(looker.result())
        self.assertEqual(os.fstat(file).st_size, 7)

    @harness.slow
    def test_a_reader_notices_that_the_daemon_has_died(self):
        self.world.mount_options = ("-o", "nosurvive")
        _, a, b = self.world.served_pair()
        os.mknod(b / "log")
        time.sleep(AGE)
        file = os.open(a / "log", os.O_RDONLY)
        time.sleep(TIMEOUT)
        os.fstat(file)
        harness.Process.kill(a)  # The watchdog lives, and invalidates the attributes.
        time.sleep(TIMEOUT)
        self.assertErrno(errno.ENOTCONN, os.read, file, 1)
        self.assertErrno(errno.ENOTCONN, os.close, file)


if __name__ == "__main__":
    harness.main()
