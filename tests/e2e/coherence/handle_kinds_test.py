#!/usr/bin/env python3
"""Handles that are direct or cached depending on their file and on the kernel's version
(docs/design/kernel.md, "Direct handles"). tests/vm/suite runs these tests on the old kernels."""
import errno
import mmap
import os
import time
import unittest

import harness

LETTERS = (b"a", b"b")
HANDOVERS = 20  # A mount keeps a busy lock for a while, so a count of records may see none.


class ReadWriteHandles(harness.SharedCase):
    def test_appends_across_pages_are_whole(self):
        size = mmap.PAGESIZE + 1000
        counts, handovers = harness.fork.RawArray("q", 2), harness.fork.RawArray("q", 2)
        (self.a / "log").touch()

        def append(side):
            fd = os.open(self.sides[side] / "log", os.O_RDWR | os.O_APPEND)
            while sum(handovers) < HANDOVERS:
                others = counts[1 - side]
                assert os.write(fd, LETTERS[side] * size) == size
                counts[side] += 1
                handovers[side] += counts[1 - side] != others

        harness.together(append)
        for side in self.sides:
            log = (side / "log").read_bytes()
            records = [log[start:start + size] for start in range(0, len(log), size)]
            self.assertEqual([records.count(letter * size) for letter in LETTERS], list(counts))
            self.assertEqual(len(records), sum(counts))

    def test_only_a_handle_that_appends_cannot_be_mapped_and_only_before_6_6(self):
        (self.a / "f").write_bytes(b"old")
        with mmap.mmap(self.open(self.a / "f", os.O_RDWR), 0) as mapped:
            mapped[:] = b"new"
            self.assertEqual((self.b / "f").read_bytes(), b"new")
        appending = self.open(self.a / "f", os.O_RDWR | os.O_APPEND)
        if harness.KERNEL >= (6, 6):
            with mmap.mmap(appending, 0) as mapped:
                self.assertEqual(mapped[:], b"new")
        else:
            self.assertErrno(errno.ENODEV, mmap.mmap, appending, 0)


@unittest.skipUnless(harness.HAS_DIRECT_READERS, "no file counts as changing")
class ChangingFiles(harness.SharedCase):
    def is_direct(self, name):
        """Whether each read through a new handle of the second mount sends a request."""
        with open(self.b / name, "rb", buffering=0) as file:
            before = self.mounts[1].replies()
            for _ in range(200):
                self.assertEqual(os.pread(file.fileno(), 3, 0), b"old")
            # A daemon that was preempted by its last reply has not counted that one yet.
            return self.mounts[1].replies() - before >= 199

    def test_a_read_only_handle_is_direct_since_6_6_if_its_file_is_changing(self):
        for name in ("open", "log", "old log", "made"):
            (self.b / name).write_bytes(b"old")
        self.open(self.b / "open", os.O_WRONLY)
        for name in ("log", "old log"):
            os.close(os.open(self.b / name, os.O_WRONLY | os.O_APPEND))
        for name in ("quiet", "growing", "built"):
            (self.a / name).write_bytes(b"old")
        os.utime(self.a / "growing", (time.time() + 10,) * 2)  # long after its creation
        for path in (self.a / "quiet", self.b / "open", self.b / "old log"):
            harness.make_quiet(path)
        direct = set(filter(self.is_direct, os.listdir(self.b)))
        self.assertEqual(direct, {"growing", "open", "log"} if harness.KERNEL >= (6, 6) else set())

    def test_what_another_mount_has_just_built_can_be_read_into_a_mapping(self):
        """As the linker gold does."""
        content = b"x" * (8 << 20)
        for number in range(5):
            name, is_done = f"{number}.out", harness.fork.Event()
            (self.a / f"{number}.o").write_bytes(content)
            source = self.open(self.b / f"{number}.o", os.O_RDONLY)
            output = self.open(self.b / name, os.O_RDWR | os.O_CREAT)
            os.ftruncate(output, len(content))

            def work(who):
                while who > 0 and not is_done.is_set():
                    os.stat(self.a / name)
                if who == 0:
                    with mmap.mmap(output, 0) as mapping:
                        length = os.preadv(source, [mapping], 0)
                    is_done.set()
                    self.assertEqual(length, len(content))

            harness.together(work, seconds=self.seconds)
            self.assertEqual((self.a / name).read_bytes().count(0), 0)

    def test_the_handle_of_a_changing_file_can_be_mapped(self):
        writer = self.open(self.a / "f", os.O_WRONLY | os.O_CREAT)
        reader = self.open(self.b / "f", os.O_RDONLY)
        os.write(writer, b"old")
        with mmap.mmap(reader, 0, prot=mmap.PROT_READ) as mapped:
            self.assertEqual(mapped[:], b"old")
            os.pwrite(writer, b"new", 0)
            self.assertEqual(mapped[:], b"new")


if __name__ == "__main__":
    harness.main()
