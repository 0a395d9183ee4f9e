#!/usr/bin/env python3
"""Linux zeroes cached bytes beyond the file size that it knows. These tests let another mount
change the size, and time the calls so that the zeroing would hit real data (docs/design/kernel.md,
"Sizes")."""
import concurrent.futures
import contextlib
import ctypes
import fcntl
import mmap
import os
import pathlib
import platform
import select
import signal
import struct
import time

import harness

PAGE = mmap.PAGESIZE
# <asm/unistd.h>, <linux/userfaultfd.h>
SYS_USERFAULTFD = {"x86_64": 323, "aarch64": 282}[platform.machine()]
UFFDIO_API, UFFDIO_REGISTER, UFFD_API, MODE_MISSING = 0xC018AA3F, 0xC020AA00, 0xAA, 1


@contextlib.contextmanager
def write_held_up(fd, first_page, meanwhile=lambda: None):
    """A write(2) has taken its first page, and waits for the second. `meanwhile` is called when it
    goes on."""
    faults = ctypes.CDLL(None).syscall(SYS_USERFAULTFD, os.O_CLOEXEC | os.O_NONBLOCK)
    fcntl.ioctl(faults, UFFDIO_API, struct.pack("3Q", UFFD_API, 0, 0))
    missing = mmap.mmap(-1, PAGE, flags=mmap.MAP_PRIVATE)
    address = ctypes.addressof(ctypes.c_char.from_buffer(missing))
    fcntl.ioctl(faults, UFFDIO_REGISTER, struct.pack("4Q", address, PAGE, MODE_MISSING, 0))
    with concurrent.futures.ThreadPoolExecutor(1) as thread:
        written = thread.submit(os.pwritev, fd, [first_page, missing], 0)
        try:
            assert select.select([faults], [], [], 20)[0], "the write does not get that far"
            yield
        finally:
            os.close(faults)
        meanwhile()
        assert written.result() == 2 * PAGE


def store(fd, offset, data):
    """Leaves the page dirty: to unmap it would write it."""
    store.mapping = mmap.mmap(fd, PAGE)
    store.mapping[offset:offset + len(data)] = data


def begin_write_back(fd):
    """Unlike msync(2) it does not wait for who is writing."""
    everything, write = ctypes.c_long(0), 2  # SYNC_FILE_RANGE_WRITE
    assert ctypes.CDLL(None).sync_file_range(fd, everything, everything, write) == 0


def own_request_waits():
    stacks = pathlib.Path("/proc/self/task").glob("*/stack")
    return any("request_wait_answer" in stack.read_text(encoding="ascii") for stack in stacks)


def waits_in_file_system(hands):
    stack = pathlib.Path(f"/proc/{hands.process.pid}/stack").read_text(encoding="ascii")
    # On Linux 6.1 a read that waits for a page has no function of FUSE on its stack.
    return "fuse_" in stack or "filemap_read" in stack


def store_again_and_again(path, seconds):
    end = time.monotonic() + seconds
    with open(path, "r+b") as file, mmap.mmap(file.fileno(), 0) as mapped:
        while time.monotonic() < end:
            mapped[::PAGE] = b"x" * (len(mapped) // PAGE)


def seek_again_and_again(path, seconds):
    end = time.monotonic() + seconds
    with open(path, "rb") as file:
        while time.monotonic() < end:
            os.lseek(file.fileno(), 0, os.SEEK_HOLE)


@harness.stops_daemons
class Sizes(harness.SharedCase):
    def line_up(self, *calls):
        """Each call begins when those before it wait for the lock, which the second mount has."""
        all_hands = [self.hands() for _ in calls]
        self.mounts[1].signal(signal.SIGSTOP)
        try:
            for hands, call in zip(all_hands, calls):
                hands.begin(*call)
                harness.wait_until(lambda h=hands: waits_in_file_system(h), 3, "a call waits")
        finally:
            self.mounts[1].signal(signal.SIGCONT)
        return [hands.result() for hands in all_hands]

    def grown_elsewhere(self):
        """A file of one page, of which the first mount's kernel knows 100 bytes."""
        here = self.open(self.a / "f", os.O_RDWR | os.O_CREAT)
        there = self.open(self.b / "f")
        os.pwrite(here, b"x" * 100, 0)
        os.pwrite(there, b"x" * (PAGE - 100), 100)
        return here

    def assert_first_page(self, wanted):
        for side in self.sides:
            self.assertEqual(os.pread(self.open(side / "f", os.O_RDONLY), PAGE, 0), wanted)

    def assert_stalled_write_survived_cut(self):
        """Before Linux 6.6 the cut zeroes what the write copied beyond it
        (docs/reference/linux.md). Both mounts must still agree."""
        page = (self.b / "f").read_bytes()[:PAGE]
        is_zeroed = harness.KERNEL < (6, 6) and page[-1] == 0
        self.assert_first_page((b"y" * 100).ljust(PAGE, b"\0" if is_zeroed else b"y"))

    def test_write_behind_the_known_end_clears_nothing_that_was_read(self):
        fd = self.grown_elsewhere()
        self.line_up((os.pread, fd, 1, 0), (os.pwrite, fd, b"y", 3 * PAGE))
        self.assert_first_page(b"x" * PAGE)

    def test_fallocate_clears_nothing_that_was_read(self):
        fd = self.grown_elsewhere()
        self.line_up((os.posix_fallocate, fd, 0, 3 * PAGE), (os.pread, fd, 1, 0))
        self.assert_first_page(b"x" * PAGE)

    def write_after_cut(self, look):
        here = self.open(self.a / "f", os.O_RDWR | os.O_CREAT)
        os.pwrite(here, b"x" * 2 * PAGE, 0)
        os.truncate(self.b / "f", 100)
        os.mkdir(self.b / "names change")
        with write_held_up(here, b"y" * PAGE):
            self.assertEqual(look(here).st_size, 100)
        self.assert_stalled_write_survived_cut()

    def test_fstat_after_a_cut_clears_nothing_that_is_being_written(self):
        self.write_after_cut(os.fstat)

    def test_lookup_after_a_cut_clears_nothing_that_is_being_written(self):
        self.write_after_cut(lambda _: os.stat(self.a / "f"))

    def test_write_that_is_held_up_keeps_nobody_from_cutting(self):
        here = self.open(self.a / "f", os.O_RDWR | os.O_CREAT)
        os.pwrite(here, b"x" * 2 * PAGE, 0)
        with write_held_up(here, b"y" * PAGE):
            os.truncate(self.b / "f", 100)
            self.assertEqual(os.fstat(here).st_size, 100)
        self.assert_stalled_write_survived_cut()

    def test_page_that_came_back_and_was_stored_into_does_not_undo_a_write(self):
        here = self.open(self.a / "f", os.O_RDWR | os.O_CREAT)
        there = self.open(self.b / "f")
        os.pwrite(here, b"x" * 2 * PAGE, 0)
        hands = self.hands()
        with write_held_up(here, b"y" * PAGE):
            os.pwrite(there, b"z", PAGE)
            hands.do(store, here, 0, b"s")
        self.assert_first_page(b"y" * PAGE)

    def test_nor_one_past_the_cache_that_waits_for_the_disk(self):
        made = self.open(self.a / "f", os.O_WRONLY | os.O_CREAT | os.O_DSYNC)
        os.pwrite(made, b"x" * 2 * PAGE, 0)
        mapped = self.open(self.a / "f")
        hands = self.hands()
        self.addCleanup(self.server.signal, signal.SIGCONT)

        def write_page_back():
            harness.wait_until(own_request_waits, 3, "the write is sent")
            begin_write_back(mapped)
            self.assertFalse((self.a / "asked for after the page was sent").exists())
            self.server.signal(signal.SIGCONT)

        with write_held_up(made, b"y" * PAGE, write_page_back):
            hands.do(store, mapped, 0, b"s")
            self.server.signal(signal.SIGSTOP)
        self.assert_first_page(b"y" * PAGE)

    @harness.alone
    def test_who_looks_for_holes_in_a_dirty_mapping_does_not_keep_the_file(self):
        (self.a / "f").write_bytes(b"x" * 256 * PAGE)
        storer, seeker, looks = self.hands(), self.hands(), 0
        storer.begin(store_again_and_again, self.a / "f", 3)
        seeker.begin(seek_again_and_again, self.a / "f", 3)
        while not storer.is_done():
            time.sleep(0.02)
            os.stat(self.b / "f")
            looks += 1
        storer.result()
        seeker.result()
        # Some dozen; a handful if the data are written back after each page that goes.
        self.assertGreater(looks, 10)

    def test_new_mode_that_comes_with_a_new_size_counts_at_once(self):
        directory = self.open(self.a, os.O_RDONLY)
        there = self.open(self.b / "f", os.O_RDWR | os.O_CREAT)
        for mode in (0o644, 0o600, 0o644, 0o600):
            os.write(there, b"more")
            os.fchmod(there, mode)
            with harness.nobody():
                may_read = os.access("f", os.R_OK, dir_fd=directory, effective_ids=True)
            self.assertEqual(may_read, mode == 0o644)


if __name__ == "__main__":
    harness.main()
