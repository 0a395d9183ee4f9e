#!/usr/bin/env python3
"""A change of a file's data fails, or its caller is killed. Afterwards both mounts must show the
same contents, and no other writer's bytes may be lost (docs/design/kernel.md, "Direct handles")."""
import concurrent.futures
import contextlib
import ctypes
import errno
import itertools
import mmap
import os
import pathlib
import signal
import threading
import time

import harness
from harness import run
from harness.aio import QueuedWrites

KIB, MIB = 1 << 10, 1 << 20
FALLOC_FL_ZERO_RANGE = 16


def write_synced(path, content):
    with open(path, "wb", buffering=0) as file:
        file.write(content)
        os.fsync(file.fileno())


def zero_range(fd, length):
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.fallocate(fd, FALLOC_FL_ZERO_RANGE, ctypes.c_long(0), ctypes.c_long(length)) != 0:
        raise OSError(ctypes.get_errno(), "fallocate")


def write_directly_in_vain(path):
    fd, source = os.open(path, os.O_RDWR | os.O_DIRECT), mmap.mmap(-1, 16 * MIB)
    while True:
        try:
            return os.pwrite(fd, source, MIB)
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise


def append_until_refused(fd, record):
    """Returns how many were taken."""
    for taken in range(100):
        try:
            os.write(fd, record)
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise
            return taken
    raise AssertionError("the disk never was full")


@harness.stops_daemons
class FailedWrites(harness.Case):
    def pair(self, size, *options):
        self.host = self.world.directory / "host"
        self.host.mkdir()
        run("mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", self.host)
        server = self.world.serve(self.world.mkfs("host/store", "--log-size", "4M"))
        self.a, self.b = (self.world.mount(server, name, *options) for name in "ab")

    def fill_host(self, leave):
        """Behind the back of the mounts, which believe for a second what they were told."""
        free = os.statvfs(self.host)
        with open(self.host / "other", "ab") as other:
            os.posix_fallocate(other.fileno(), 0, free.f_bavail * free.f_frsize - leave)

    def fill_for_files(self):
        """Only the reserve is left, of which the mounts know."""
        self.fill_host(leave=15 * MIB)
        self.eventually(lambda: os.statvfs(self.a.path).f_bavail == 0, 5, "full")
        time.sleep(1.1)

    def agree(self, name):
        return (self.a / name).read_bytes() == (self.b / name).read_bytes()

    def test_a_refused_write_beyond_the_end_disturbs_no_reader(self):
        self.pair("64M")
        write_synced(self.a / "f", b"x" * 6000)
        reader, writer = self.open(self.a / "f", os.O_RDONLY), self.open(self.a / "f", os.O_WRONLY)
        self.fill_for_files()
        end = time.monotonic() + 3

        def work(who):
            while time.monotonic() < end:
                if who == 0:
                    self.assertErrno(errno.ENOSPC, os.pwrite, writer, b"x" * 100_000, MIB)
                    os.pwrite(writer, b"x", 5000)
                else:
                    self.assertEqual(len(harness.read_once(reader, 1 << 16, 0)), 6000)
                time.sleep(0.0005)

        harness.together(work, seconds=self.seconds)

    def test_a_direct_write_is_not_undone_at_the_cost_of_what_another_mount_appends(self):
        self.pair("64M")
        write_synced(self.a / "f", b"b")
        self.fill_for_files()
        writer = self.hands()
        writer.begin(write_directly_in_vain, self.a / "f")
        fd = self.open(self.b / "f", os.O_WRONLY | os.O_APPEND | os.O_SYNC)
        for _ in range(50):
            os.write(fd, b"b")  # It fits into the inode.
            time.sleep(0.01)
        self.assertFalse(writer.is_done())
        writer.kill()
        self.assertEqual((self.b / "f").read_bytes(), b"b" * 51)

    def test_nor_is_an_asynchronous_write_of_which_any_part_exceeds_a_quota(self):
        """Meanwhile a reader asks for the size, which lets the daemon compare it with its own."""
        self.pair("900M", "-o", "asyncdio")
        cases = list(itertools.product((0, os.O_DIRECT), (0, os.O_APPEND), (512, 2048, 6144)))
        for number, (_, _, quota) in enumerate(cases):
            os.mkdir(self.a / str(number))
            run(harness.PLUMERIA, "quota", "set", self.a / str(number), "--bytes", f"{quota}K")

        def work(number):
            direct, append, quota = cases[number]
            name = f"{number}/f"
            fd = self.open(self.a / name, os.O_RDWR | os.O_CREAT | direct | append)
            write_synced(self.b / name, b"b" * 6000)
            is_done, reader = threading.Event(), None

            def look():
                while not is_done.is_set():
                    os.fstat(fd)

            if number % 2:
                reader = threading.Timer(0.001, look)
                reader.start()
            results = QueuedWrites(fd, mmap.mmap(-1, 8 * MIB), 1, 64 * KIB).results()
            is_done.set()
            if reader:
                reader.join()
            data = (self.b / name).read_bytes()
            if direct or harness.KERNEL >= (7, 0) or min(results) < 0:
                self.assertEqual(results, {-errno.EDQUOT}, cases[number])
            else:  # Without O_DIRECT, older kernels send one part at a time, and count them.
                self.assertEqual(results, {len(data) - (6000 if append else 64 * KIB)})
                self.assertLessEqual(max(results), quota * KIB, cases[number])
            self.assertTrue(data.startswith(b"b" * 6000), cases[number])
            self.assertTrue(self.agree(name), cases[number])

        with concurrent.futures.ThreadPoolExecutor(len(cases)) as pool:
            list(pool.map(work, range(len(cases))))

    def test_a_program_takes_its_failed_append_back_or_is_told_that_it_has_not(self):
        self.pair("64M")
        os.mkdir(self.a / "d")
        run(harness.PLUMERIA, "quota", "set", self.a / "d", "--bytes", "512K")
        fd = self.open(self.a / "d/f", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        os.write(fd, b"whole")
        for writer in (self.a, self.b):
            with open(writer / "d/f", "ab") as file:
                file.write(b", half")
            self.assertErrno(errno.EDQUOT, os.write, fd, bytes(900 * KIB))
            try:
                os.ftruncate(fd, 5)
            except OSError as error:
                self.assertEqual((error.errno, writer), (errno.EIO, self.b))
                os.ftruncate(fd, 5)
            self.assertEqual(os.fstat(fd).st_size, 5)

    def test_a_range_that_cannot_be_zeroed_stays(self):
        self.pair("200M")
        time.sleep(1.1)  # So that it asks for the free space next.
        write_synced(self.a / "f", b"o" * 256 * KIB)
        fd = self.open(self.a / "f")
        self.fill_host(leave=200 * KIB)
        self.assertErrno(errno.ENOSPC, zero_range, fd, 2 * MIB)
        self.assertTrue((self.b / "f").read_bytes() == b"o" * 256 * KIB)
        self.assertTrue(self.agree("f"))

    def test_an_append_that_is_refused_is_not_in_the_file(self):
        self.pair("200M")
        time.sleep(1.1)  # So that it asks for the free space next.
        record = b"r" * 512 * KIB
        fd = self.open(self.a / "f", os.O_CREAT | os.O_WRONLY | os.O_APPEND)
        self.fill_host(leave=1500 * KIB)
        taken = append_until_refused(fd, record)
        os.unlink(self.host / "other")
        os.fsync(fd)
        self.assertEqual(os.stat(self.b / "f").st_size, taken * len(record))

    def write_what_will_be_refused(self):
        """Returns its descriptor."""
        self.pair("64M")
        fd = os.open(self.a / "f", os.O_CREAT | os.O_RDWR)
        os.path.exists(self.b / "none")  # The directory is in its place, the inode is not.
        os.write(fd, b"n" * 60 * KIB)  # too much to travel with the lock
        self.a.signal(signal.SIGSTOP)
        self.fill_host(leave=0)
        self.a.signal(signal.SIGCONT)
        return fd

    def test_a_new_file_keeps_its_data_on_a_full_disk_and_can_be_removed(self):
        fd = self.write_what_will_be_refused()
        self.eventually(lambda: "are kept" in self.a.messages(), 20, "the data are refused")
        self.assertErrno(errno.ENOSPC, os.close, fd)
        self.assertEqual((self.a / "f").read_bytes(), b"n" * 60 * KIB)
        os.unlink(self.a / "f")

    def test_if_its_close_succeeds_another_mount_can_read_it(self):
        os.close(self.write_what_will_be_refused())
        self.assertEqual((self.b / "f").read_bytes(), b"n" * 60 * KIB)

    def test_it_can_be_closed_while_another_mount_waits_for_it(self):
        reader = self.hands()
        fd = self.write_what_will_be_refused()
        reader.begin(os.stat, self.b / "f")
        self.eventually(lambda: "are lost" in self.a.messages(), 20, "the data are refused")
        self.assertIn(f"{self.a / 'f'} (inode ", self.a.messages())
        self.assertErrno(errno.ENOSPC, os.close, fd)
        os.unlink(self.host / "other")
        self.assertEqual(reader.result().st_size, 0)

    def test_stores_into_a_mapping_that_cannot_be_written_go(self):
        self.pair("64M")
        write_synced(self.a / "f", b"o" * 128 * KIB)
        os.truncate(self.a / "f", 40 * MIB)
        self.fill_for_files()
        with open(self.a / "f", "r+b") as file, mmap.mmap(file.fileno(), 0) as mapping:
            mapping[128 * KIB:] = b"n" * (40 * MIB - 128 * KIB)  # more than the reserve
            self.assertErrno(errno.ENOSPC, mapping.flush, 128 * KIB, 4 * KIB)
            self.eventually(lambda: mapping[128 * KIB] == 0, 5, "the page goes")
            with contextlib.suppress(OSError):  # The first one may have told of all.
                mapping.flush()
            self.eventually(lambda: mapping[-1] == 0, 30, "all others go")
        self.assertTrue(self.agree("f"))
        self.assertEqual(self.a.status()["mount"]["files"]["lost"], 0)

    def test_a_stat_does_not_use_up_the_error_of_a_mapping(self):
        self.pair("64M")
        write_synced(self.a / "f", b"o" * 128 * KIB)
        os.truncate(self.a / "f", 40 * MIB)
        self.fill_for_files()
        fd = os.open(self.a / "f", os.O_RDWR)
        mapping = mmap.mmap(fd, 0)
        with self.assertRaisesRegex(OSError, "No space"):
            for at in range(0, 39 * MIB, 256 * KIB):
                mapping[at:at + 256 * KIB] = b"n" * 256 * KIB
                mapping.flush()
        mapping[-1] = 1
        os.stat(self.a / "f")
        self.assertErrno(errno.ENOSPC, os.close, fd)
        mapping.close()

    def test_a_write_whose_caller_is_killed_before_it_is_read_leaves_nothing(self):
        self.pair("64M")
        write_synced(self.a / "f", b"o" * 16 * KIB)
        writer = self.hands()
        fd = writer.do(os.open, self.a / "f", os.O_RDWR)
        place = pathlib.Path(f"/proc/{writer.do(os.getpid)}/stack")
        with open(self.a / "f", "r+b") as file, mmap.mmap(file.fileno(), 0) as mapping:
            writer.do(os.pwrite, fd, mapping[:], 0)  # So the next one asks nothing first.
            self.a.signal(signal.SIGSTOP)
            try:
                writer.begin(os.pwrite, fd, b"n" * 16 * KIB, 0)
                self.eventually(lambda: "fuse_file_write_iter" in place.read_text(), 5, "it waits")
                os.kill(int(place.parent.name), signal.SIGKILL)
                self.eventually(lambda: "fuse_flush" in place.read_text(), 5, "it closes")
            finally:
                self.a.signal(signal.SIGCONT)
            writer.kill()
            if harness.KERNEL >= (6, 6):  # Before, the bytes stay cached (docs/reference/linux.md).
                self.assertEqual(set(mapping[:]), set(b"o"))
        self.assertEqual(set((self.b / "f").read_bytes()), set(b"o"))
        self.assertTrue(self.agree("f"))


if __name__ == "__main__":
    harness.main()
