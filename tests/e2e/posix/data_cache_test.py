#!/usr/bin/env python3
"""File data are cached by the daemon or by the kernel, and stay so until somebody changes them
(docs/design/file-data.md, "Cached file data")."""
import os
import random
import signal
import unittest

import harness

CONTENT = random.Random(1).randbytes(3 << 20)
FAR = 1 << 30  # A file with data there is too large for the daemon to copy its pages.


def clean_data(mount):
    return mount.status()["mount"]["cache"]["clean_data"]


@harness.stops_daemons
class Served(harness.SharedCase):
    def read_without_the_server(self, fd, offset=0):
        hands = self.hands()
        self.server.signal(signal.SIGSTOP)
        try:
            hands.begin(os.pread, fd, len(CONTENT), offset)
            return hands.result(30)
        finally:
            self.server.signal(signal.SIGCONT)

    def test_what_a_database_has_written_is_read_without_the_server(self):
        fd = self.open(self.a / "f", os.O_RDWR | os.O_CREAT)
        os.write(fd, CONTENT)
        os.fsync(fd)
        self.assertTrue(self.read_without_the_server(fd) == CONTENT)

    def test_what_a_database_has_read_is_read_again_without_the_server(self):
        (self.b / "f").write_bytes(CONTENT)
        fd = self.open(self.a / "f")
        self.assertTrue(os.pread(fd, len(CONTENT), 0) == CONTENT)
        self.assertTrue(self.read_without_the_server(fd) == CONTENT)

    def test_the_pages_of_a_large_file_are_not_kept_twice(self):
        os.pwrite(self.open(self.b / "f", os.O_WRONLY | os.O_CREAT), CONTENT, FAR)
        harness.make_quiet(self.b / "f")
        before = clean_data(self.mounts[0])
        with open(self.a / "f", "rb", buffering=0) as file:
            file.seek(FAR)
            self.assertTrue(b"".join(iter(lambda: file.read(8192), b"")) == CONTENT)
        self.assertLessEqual(clean_data(self.mounts[0]), before)

    def test_an_open_file_is_not_read_again_after_a_link_a_chmod_and_a_rename(self):
        (self.b / "f").write_bytes(CONTENT)
        fd = self.open(self.a / "f", os.O_RDONLY)
        self.assertTrue(os.pread(fd, len(CONTENT), 0) == CONTENT)
        os.link(self.b / "f", self.b / "g")
        os.chmod(self.b / "f", 0o600)
        os.rename(self.b / "f", self.b / "h")
        self.assertEqual(os.fstat(fd).st_nlink, 2)
        self.assertTrue(self.read_without_the_server(fd) == CONTENT)

    def test_the_pages_of_a_closed_file_outlast_a_link_but_no_write(self):
        writer = self.open(self.b / "f", os.O_WRONLY | os.O_CREAT)
        for content in CONTENT[::-1], CONTENT:
            os.pwrite(writer, content, FAR)
            harness.make_quiet(writer)
            with open(self.a / "f", "rb", buffering=0) as file:
                self.assertTrue(os.pread(file.fileno(), len(content), FAR) == content)
            os.listdir(self.a)  # The RELEASE has no caller that waits for it.
        os.link(self.b / "f", self.b / "g")
        fd = self.open(self.a / "f", os.O_RDONLY)
        self.assertTrue(self.read_without_the_server(fd, FAR) == CONTENT)


class Embedded(harness.Case):
    @unittest.skipUnless(harness.KERNEL < (6, 6), "later kernels write through direct handles")
    def test_what_is_written_through_the_page_cache_is_not_kept_twice(self):
        mount = self.world.mount(self.world.mkfs(), "m")
        with open(mount / "f", "w+b", buffering=0) as file:
            file.write(CONTENT)
            os.fsync(file.fileno())
            self.assertEqual(clean_data(mount), 0)
        mount.umount()


if __name__ == "__main__":
    harness.main()
