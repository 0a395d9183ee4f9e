#!/usr/bin/env python3
"""Files that are appended to while another mount changes their size (docs/design/kernel.md,
"Sizes")."""
import fcntl
import mmap
import os
import random
import time
import unittest

import harness

SECONDS = 60 if harness.LONG else 2 if harness.QUICK else 6
# Through a cached handle, a read in doubt may fail with EINTR.
ARE_FOLLOWERS_DIRECT = harness.HAS_DIRECT_READERS and harness.KERNEL >= (6, 6)


class Logs(harness.SharedCase):
    seconds = SECONDS + 90

    def follow_a_log_beside(self, *others):
        """`others`: further processes, each as its longest pause and the step that it repeats."""
        log = self.open(self.b / "log", os.O_CREAT | os.O_WRONLY | os.O_APPEND)
        follower, end = self.open(self.b / "log", os.O_RDONLY), time.monotonic() + SECONDS
        read = harness.read_once if ARE_FOLLOWERS_DIRECT else os.pread
        steps = ((0.0005, lambda: os.write(log, b"x" * 499 + b"\n")),
                 *others,
                 (0.001, lambda: self.assertEqual((self.b / "log").read_bytes().count(0), 0)),
                 (0.001, lambda: self.assertEqual(read(follower, 1 << 18, 0).count(0), 0)))

        def work(who):
            pause, step = steps[who]
            while time.monotonic() < end:
                step()
                time.sleep(random.random() * pause)

        harness.together(work, count=len(steps), seconds=self.seconds)

    def test_who_reads_in_a_header_that_the_file_has_grown_finds_its_new_end(self):
        """As the readers of LMDB do. Neither a mapping nor sendfile(2) asks for the size."""
        writer = self.open(self.a / "base", os.O_CREAT | os.O_RDWR)
        os.ftruncate(writer, mmap.PAGESIZE)
        reader, direct = self.open(self.b / "base", os.O_RDONLY), self.open(self.b / "base")
        sink = self.open("/dev/null", os.O_WRONLY)
        with mmap.mmap(reader, mmap.PAGESIZE, prot=mmap.PROT_READ) as header:
            ways = (lambda: header[:8], lambda: os.pread(reader, 8, 0),
                    lambda: os.pread(direct, 8, 0))
            for number, read_header in enumerate(sorted(ways * 20, key=ways.index), start=1):
                os.pwrite(writer, b"record", number * 20_000)
                os.pwrite(writer, b"%8d" % (number * 20_000), 0)
                self.assertEqual(int(read_header()), number * 20_000)
                self.assertEqual(os.sendfile(sink, reader, number * 20_000, 100), 6, number)

    def test_a_reader_of_byte_ranges_finds_the_new_end_too(self):
        """It has never read through the page cache, and soon locks only the header."""
        writer = self.open(self.a / "base", os.O_CREAT | os.O_RDWR)
        os.pwrite(writer, b"x" * (1 << 20), 0)
        os.fsync(writer)
        reader, sink = self.open(self.b / "base"), self.open("/dev/null", os.O_WRONLY)
        for end in range(2 << 20, 42 << 20, 1 << 20):
            os.pwrite(writer, b"record", end)
            os.pwrite(writer, b"%8d" % end, 0)
            self.assertEqual(int(os.pread(reader, 8, 0)), end)
        self.assertEqual(os.sendfile(sink, reader, end, 100), 6)

    def test_a_log_that_is_truncated_elsewhere_shows_no_zeros(self):
        self.follow_a_log_beside((0.1, lambda: os.truncate(self.a / "log", 0)))

    @unittest.skipUnless(ARE_FOLLOWERS_DIRECT, "docs/reference/linux.md, K5")
    def test_a_follower_that_the_appender_preempts_gets_no_zeros(self):
        """Only a kernel with preempt=full stops a reader between its page and the size."""
        log = self.open(self.b / "log", os.O_CREAT | os.O_WRONLY | os.O_APPEND)
        os.write(log, b"line\n")
        follower, end = self.open(self.b / "log", os.O_RDONLY), time.monotonic() + SECONDS

        def work(who):
            os.sched_setaffinity(0, [max(os.sched_getaffinity(0))])
            while time.monotonic() < end:
                if who == 0:
                    os.write(log, b"line\n")
                    time.sleep(random.uniform(0.0003, 0.0007))
                for _ in range(100 * who):
                    self.assertNotIn(0, os.read(follower, 256))
                    os.lseek(follower, -1, os.SEEK_CUR)

        harness.together(work, seconds=self.seconds)

    @harness.slow
    def test_a_log_that_is_cut_within_a_page_elsewhere_shows_no_zeros(self):
        file = self.open(self.b / "log", os.O_CREAT | os.O_RDONLY)
        sink = self.open("/dev/null", os.O_WRONLY)
        # sendfile does not ask for the size, so its READ has the pages locked when they are cut.
        self.follow_a_log_beside(
            (0.01, lambda: os.truncate(self.a / "log", os.path.getsize(self.a / "log") // 2)),
            (0.0005, lambda: os.sendfile(sink, file, 0, 1 << 18)),
            (0.005, lambda: os.listdir(self.b)))

    @harness.slow
    def test_followers_that_wait_for_a_cpu_get_no_zeros(self):
        log = self.open(self.b / "log", os.O_CREAT | os.O_WRONLY | os.O_APPEND)
        cpus, end = sorted(os.sched_getaffinity(0)), time.monotonic() + SECONDS

        def append():
            os.sched_setaffinity(0, cpus[-1:])
            while time.monotonic() < end:
                os.write(log, b"line\n")
                # Beside a busy writer the daemon raises the size, which leaves an empty page.
                busy_until = time.monotonic() + random.random() * 0.0003
                while time.monotonic() < busy_until:
                    pass
                os.write(log, b"line\n")
                time.sleep(0.0001)

        def follow():
            file = os.open(self.b / "log", os.O_RDONLY)
            os.sched_setaffinity(0, cpus[:1])
            os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
            while time.monotonic() < end:
                self.assertEqual(os.read(file, 8192).count(0), 0)
                time.sleep(0.00001)

        daemon = self.mounts[1].popen.pid
        os.sched_setaffinity(daemon, cpus[:1])
        self.addCleanup(os.sched_setaffinity, daemon, cpus)
        harness.together(lambda who: follow() if who else append(), count=7, seconds=self.seconds)

    def in_turns_under_locks(self, flags):
        """Yields a descriptor, on alternating mounts, while it has the lock."""
        files = [self.open(side / "file", os.O_CREAT | flags) for side in self.sides]
        for i in range(20):
            lock = fcntl.flock if i < 10 else fcntl.lockf
            lock(files[i % 2], fcntl.LOCK_EX)
            yield files[i % 2]
            lock(files[i % 2], fcntl.LOCK_UN)

    def test_under_a_lock_the_position_after_an_append_is_right(self):
        for i, file in enumerate(self.in_turns_under_locks(os.O_WRONLY | os.O_APPEND)):
            os.write(file, b"line")
            self.assertEqual(os.lseek(file, 0, os.SEEK_CUR), 4 * (i % 5 + 1))
            if i % 5 == 4:
                os.ftruncate(file, 0)

    def test_under_a_lock_sendfile_and_rwf_append_find_the_end(self):
        sink = self.open("/dev/null", os.O_WRONLY)
        for i, file in enumerate(self.in_turns_under_locks(os.O_RDWR)):
            self.assertEqual(os.sendfile(sink, file, 0, 1000), 4 * i)
            os.pwritev(file, [b"line"], 0, os.RWF_APPEND)

    def test_under_a_lock_a_mapping_reaches_the_end(self):
        def work(_):
            (self.a / "file").write_bytes(bytes(8192))
            file = os.open(self.a / "file", os.O_RDONLY)
            mapping = mmap.mmap(file, 8192, prot=mmap.PROT_READ)
            os.truncate(self.a / "file", 0)
            (self.b / "file").write_bytes(b"x" * 8192)
            fcntl.flock(file, fcntl.LOCK_SH)
            self.assertEqual(mapping[8191:], b"x")

        harness.together(work, count=1)

    def test_the_log_names_a_file_that_is_slow_because_its_readers_could_write(self):
        for name, flags in (("shared", os.O_RDONLY), ("bouncing", os.O_RDWR)):
            (self.a / name).write_bytes(b"x" * 4096)
            mappings = [mmap.mmap(self.open(side / name, flags), 0, prot=mmap.PROT_READ)
                        for side in self.sides]
            self.assertEqual({mappings[i % 2][:1] for i in range(60)}, {b"x"})
            for mapping in mappings:
                mapping.close()
        self.assertRegex(self.mounts[0].messages(), "/bouncing: reading is slow.*O_RDONLY")
        self.assertNotIn("/shared:", self.mounts[0].messages())


if __name__ == "__main__":
    harness.main()
