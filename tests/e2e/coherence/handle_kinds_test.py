#!/usr/bin/env python3
"""Handles that both read and write, which are direct or cached depending on the kernel's version
(docs/design/kernel.md, "Direct handles"). tests/vm/suite runs these tests on the old kernels."""
import errno
import mmap
import os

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


class ContendedFiles(harness.SharedCase):
    def test_a_new_read_only_handle_is_direct_since_6_6_and_can_be_mapped(self):
        size, start = 256 << 10, 1 << 30

        def clean_data():
            return self.mounts[1].status()["mount"]["cache"]["clean_data"]

        writer = self.open(self.a / "f", os.O_WRONLY | os.O_CREAT)
        for version in range(HANDOVERS):
            content = bytes([version]) * size
            os.pwrite(writer, content, start)
            with open(self.b / "f", "rb", buffering=0) as file:
                self.assertTrue(os.pread(file.fileno(), size, start) == content)
        # Of so large a file, the daemon keeps only what a direct handle has read.
        self.assertEqual(clean_data() >= size, harness.KERNEL >= (6, 6))
        reader = self.open(self.b / "f", os.O_RDONLY)
        with mmap.mmap(reader, size, prot=mmap.PROT_READ, offset=start) as mapped:
            self.assertTrue(mapped[:] == content)
            os.pwrite(writer, b"new", start + size - 3)
            self.assertEqual(mapped[-3:], b"new")


if __name__ == "__main__":
    harness.main()
