#!/usr/bin/env python3
"""Ways of reading and writing that race with other processes, or meet a fault, and that the
sequential comparison with ext4 cannot show (docs/design/kernel.md, "Appends", "Notices" and "Reads
into mappings")."""
import concurrent.futures
import contextlib
import ctypes
import errno
import fcntl
import mmap
import os
import re
import signal
import stat
import struct
import termios
import time
import unittest

import harness
from harness import ring
from harness.ways.steps import RWF_NOAPPEND

MIB = 1 << 20
SEES_CALLS = not harness.CONTAINED


def cached_size(fd):
    """FIONREAD uses the kernel's size without a request."""
    return struct.unpack("i", fcntl.ioctl(fd, termios.FIONREAD, bytes(4)))[0]


class Appends(harness.SharedCase):
    @unittest.skipUnless(SEES_CALLS, "docs/reference/linux.md, K1")
    def test_racing_calls_with_rwf_append_lose_no_record(self):
        def records(side):
            return [b"%d %05d\n" % (side, number) for number in range(300)]

        def append(side):
            fd = os.open(self.sides[side] / "log", os.O_WRONLY | os.O_CREAT)
            for number, record in enumerate(records(side)):
                assert os.pwritev(fd, [record], 0, os.RWF_APPEND) == len(record)
                time.sleep(number % 3 / 1000)

        harness.together(append)
        self.assertEqual(sorted((self.a / "log").read_bytes().splitlines(keepends=True)),
                         records(0) + records(1))

    @unittest.skipUnless(harness.KERNEL >= (6, 9), "RWF_NOAPPEND is unknown")
    def test_a_queued_write_with_rwf_noappend_stays_at_its_offset(self):
        log = self.open(self.a / "log", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        other = self.open(self.b / "log", os.O_RDWR)
        queue, byte = ring.Ring(), ctypes.create_string_buffer(b"x")
        self.addCleanup(queue.close)
        for size, offset in (100, 0), (300, 200), (10, 50), (0, 20):
            os.ftruncate(other, size)
            self.assertEqual(
                queue.call(ring.WRITE, log, ctypes.addressof(byte), 1, offset, RWF_NOAPPEND), 1)
            self.assertEqual(os.pread(other, 1000, 0).rindex(b"x"), offset)
        os.pwrite(other, b".", 0)
        os.posix_fallocate(log, 0, 500)
        queue.call(ring.WRITE, log, ctypes.addressof(byte), 1, 400, RWF_NOAPPEND)
        self.assertEqual(os.pread(other, 1000, 0).rindex(b"x"), 400)

    def check_whole(self, flags, write):
        """`write` appends one letter many times, while the other mount appends dots."""
        is_over, counts = harness.fork.Event(), harness.fork.RawArray("q", 6)

        def work(side):
            fd = os.open(self.sides[side] / "log",
                         os.O_WRONLY | os.O_CREAT | (os.O_APPEND if side else flags))
            while side == 1 and not is_over.is_set():
                os.write(fd, b".")
                time.sleep(0.001)
            if side == 0:
                for number in range(len(counts)):
                    time.sleep(0.05)
                    counts[number] = write(fd, bytes([ord("a") + number]))
                is_over.set()

        harness.together(work)
        log = (self.b / "log").read_bytes()
        self.assertGreater(log.strip(b".").count(b"."), 0, "the appends have not met")
        runs = re.findall(rb"a+|b+|c+|d+|e+|f+", log)
        self.assertEqual([len(run) for run in runs], list(counts))
        return max(counts)

    def test_a_large_append_is_whole(self):
        longest = self.check_whole(os.O_APPEND, lambda fd, letter: os.write(fd, letter * 6 * MIB))
        self.assertEqual(longest, 6 * MIB)

    def test_an_append_of_many_buffers_is_whole(self):
        longest = self.check_whole(os.O_APPEND, lambda fd, letter: os.writev(fd, [letter] * 1024))
        self.assertEqual(longest, 1024)

    @unittest.skipUnless(SEES_CALLS and harness.KERNEL >= (6, 6), "docs/reference/linux.md, K1")
    def test_a_large_call_with_rwf_append_is_whole(self):
        self.check_whole(0, lambda fd, letter: os.pwritev(fd, [letter * 6 * MIB], 0, os.RWF_APPEND))


class Mappings(harness.SharedCase):
    def check_read_into_mapping(self, disturb):
        source = self.open(self.a / "input", os.O_RDWR | os.O_CREAT)
        output = self.open(self.a / "output", os.O_RDWR | os.O_CREAT)
        os.ftruncate(output, 4 * MIB)
        is_over = harness.fork.Event()

        def work(side):
            while side == 1 and not is_over.wait(0.001):
                disturb()
            if side == 0:
                with mmap.mmap(output, 0) as mapping, memoryview(mapping) as view:
                    for number in range(1, 9):
                        content = bytes([number]) * len(view)
                        os.pwrite(source, content, 0)
                        assert os.preadv(source, [view[:1000], view[1000:]], 0) == len(view)
                        assert os.pread(output, len(view), 0) == content, "bytes are lost"
                is_over.set()

        harness.together(work)

    def test_a_read_into_a_mapping_outlasts_a_stat(self):
        self.check_read_into_mapping(lambda: os.stat(self.a / "output"))

    @unittest.skipUnless(SEES_CALLS and harness.KERNEL >= (6, 11), "docs/reference/linux.md, K6")
    def test_a_read_into_a_mapping_outlasts_another_mmap_and_another_mount(self):
        def disturb():
            with open(self.a / "output", "r+b") as file, mmap.mmap(file.fileno(), 1):
                os.stat(self.b / "output")

        self.check_read_into_mapping(disturb)

    def test_a_read_fills_a_mapping_that_cannot_be_read(self):
        source = self.open(self.a / "input", os.O_RDWR | os.O_CREAT)
        output = self.open(self.a / "output", os.O_RDWR | os.O_CREAT)
        os.write(source, b"x" * 9000)
        os.ftruncate(output, 9000)
        with mmap.mmap(output, 0, prot=mmap.PROT_WRITE) as mapping:
            self.assertEqual(os.preadv(source, [mapping], 0), 9000)
        self.assertEqual((self.b / "output").read_bytes(), b"x" * 9000)

    def test_a_truncation_beside_dirty_pages_is_heard(self):
        here = self.open(self.a / "f", os.O_RDWR | os.O_CREAT)
        there = self.open(self.b / "f", os.O_RDONLY)
        for size in range(5000, 5020):
            os.ftruncate(here, MIB)
            with mmap.mmap(here, 0) as mapping:
                mapping[0] = 1
                os.ftruncate(here, size)
                self.assertEqual(cached_size(there), size)

    def test_very_many_groups_keep_the_set_group_id_bit(self):
        path, groups = self.a / "f", range(1_000_000_000, 1_000_000_000 + 65_536)
        fd = self.open(path, os.O_WRONLY | os.O_CREAT)
        os.chown(path, harness.NOBODY, groups[-1])
        path.chmod(0o2664)

        def write(_):
            os.setgroups(groups)
            os.setgid(harness.NOBODY)
            os.setuid(harness.NOBODY)
            for _ in range(8):
                os.write(fd, b"x")

        harness.together(write, count=1)
        self.assertEqual(stat.S_IMODE(path.stat().st_mode), 0o2664)


@harness.stops_daemons
class Faults(harness.Case):
    def test_a_stopped_listener_delays_a_writer_once_and_catches_up(self):
        _, a, b = self.world.served_pair(lease=harness.short_lease(2))
        log = self.open(a / "log", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        followed = self.open(b / "log", os.O_RDONLY)
        os.write(log, b"x")
        self.assertEqual(cached_size(followed), 1)
        b.signal(signal.SIGSTOP)
        writer = self.hands()
        for _ in range(100):  # Were each delayed for a lease, the test would time out.
            writer.do(os.write, log, b"x")
        b.signal(signal.SIGCONT)
        self.eventually(lambda: cached_size(followed) == 101, 10, "the listener catches up")

    def test_a_truncation_that_waits_for_a_listener_fails_no_reader(self):
        _, a, b = self.world.served_pair(lease=harness.short_lease(2))
        here = self.open(a / "f", os.O_RDWR | os.O_CREAT)
        os.write(here, b"x" * 9000)
        self.open(b / "f", os.O_RDONLY)
        os.write(here, b"x")
        cutter, reader = self.hands(), self.hands()
        reader.do(keep_mapped, a / "f")
        b.signal(signal.SIGSTOP)
        self.addCleanup(b.signal, signal.SIGCONT)
        cutter.begin(os.ftruncate, here, 100)
        time.sleep(0.2)
        self.assertEqual(reader.do(load_start), b"xxx")
        cutter.result()

    @unittest.skipUnless(SEES_CALLS and harness.KERNEL >= (6, 6), "docs/reference/linux.md, K1")
    def test_appends_stay_whole_and_in_their_place_through_take_overs(self):
        _, a, b = self.world.served_pair()
        is_over, counts = harness.fork.Event(), harness.fork.RawArray("q", 100_000)
        dots = harness.fork.RawValue("q")

        def letter(number):
            return bytes([ord("a") + number % 26])

        def append_letters():
            fd = os.open(a / "log", os.O_WRONLY | os.O_CREAT)
            for number in range(len(counts)):
                with contextlib.suppress(InterruptedError):
                    counts[number] = os.pwritev(fd, [letter(number)] * 1024, 0, os.RWF_APPEND)
                if is_over.is_set():
                    break

        def append_dots():
            fd = os.open(b / "log", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
            while not is_over.is_set():
                dots.value += os.write(fd, b".")

        writers = [harness.fork.Process(target=work, daemon=True)
                   for work in (append_letters, append_dots)]
        for writer in writers:
            writer.start()
        for _ in range(5):
            a.take_over()
        is_over.set()
        for writer in writers:
            writer.join(harness.limit(30))
            self.assertEqual(writer.exitcode, 0)
        log = (b / "log").read_bytes()
        self.assertEqual(log.count(b"."), dots.value)
        self.assertEqual([len(run[0]) for run in re.finditer(rb"([a-z])\1*", log)],
                         [count for count in counts if count])

    @unittest.skipUnless(SEES_CALLS and harness.KERNEL >= (6, 11), "docs/reference/linux.md, K6")
    def test_a_read_into_a_mapping_outlasts_a_take_over(self):
        _, a, b = self.world.served_pair()
        (b / "input").write_bytes(b"x" * 9000)
        source = self.open(a / "input")
        output = self.open(a / "output", os.O_RDWR | os.O_CREAT)
        os.ftruncate(output, 9000)
        (b / "input").write_bytes(b"y" * 9000)
        reader = self.hands()
        b.signal(signal.SIGSTOP)  # It has the input's lock, so the READ waits with pinned pages.
        self.addCleanup(b.signal, signal.SIGCONT)
        reader.begin(read_into_mapping, source, output)
        time.sleep(0.2)
        with concurrent.futures.ThreadPoolExecutor() as threads:
            taking = threads.submit(a.take_over)
            self.eventually(lambda: "took over" in a.messages(), 5, "the successor has the READ")
            b.signal(signal.SIGCONT)
            taking.result()
        self.assertEqual(reader.result(), 9000)
        self.assertEqual((b / "output").read_bytes(), b"y" * 9000)

    @unittest.skipUnless(SEES_CALLS, "the daemon cannot see the file's users")
    def test_nothing_stale_is_read_after_a_forced_unmount(self):
        _, a, b = self.world.served_pair()
        for name in ("read", "mapped"):
            (b / name).write_bytes(b"old" * 5000)
            harness.make_quiet(b / name)
        fd = os.open(a / "read", os.O_RDONLY)
        self.assertEqual(os.pread(fd, 3, 0), b"old")
        user = self.hands()
        user.do(keep_mapped, a / "mapped")
        self.assertEqual(user.do(load_start), b"old")
        harness.run("umount", "--force", "--lazy", a.path)
        for name in ("read", "mapped"):
            (b / name).write_bytes(b"new" * 5000)
        self.assertErrno(errno.ENOTCONN, os.pread, fd, 3, 0)
        self.assertErrno(errno.ENOTCONN, os.close, fd)
        user.begin(load_start)
        user.process.join(harness.limit(10))
        self.assertEqual(user.process.exitcode, -signal.SIGBUS)


def read_into_mapping(source, output):
    with mmap.mmap(output, 0) as mapping:
        return os.preadv(source, [mapping], 0)


mappings = []  # of the process that keep_mapped() has run in


def keep_mapped(path):
    with open(path, "rb") as file:
        mappings.append(mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ))


def load_start():
    return mappings[-1][:3]


if __name__ == "__main__":
    harness.main()
