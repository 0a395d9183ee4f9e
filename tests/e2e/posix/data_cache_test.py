#!/usr/bin/env python3
"""File data are cached once: by the daemon if the kernel does not cache them, else by the kernel
(docs/design/file-data.md, "Cached file data")."""
import os
import random
import signal

import harness

CONTENT = random.Random(1).randbytes(3 << 20)


def clean_data(mount):
    return mount.status()["mount"]["cache"]["clean_data"]


@harness.stops_daemons
class Served(harness.SharedCase):
    def read_without_the_server(self, fd):
        hands = self.hands()
        self.server.signal(signal.SIGSTOP)
        try:
            hands.begin(os.pread, fd, len(CONTENT), 0)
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

    def test_what_is_read_into_the_page_cache_is_not_kept_twice(self):
        (self.b / "f").write_bytes(CONTENT)
        before = clean_data(self.mounts[0])
        with open(self.a / "f", "rb", buffering=0) as file:
            self.assertTrue(b"".join(iter(lambda: file.read(8192), b"")) == CONTENT)
        self.assertLessEqual(clean_data(self.mounts[0]), before)


class Embedded(harness.Case):
    def test_what_is_written_through_the_page_cache_is_not_kept_twice(self):
        mount = self.world.mount(self.world.mkfs(), "m")
        with open(mount / "f", "w+b", buffering=0) as file:
            file.write(CONTENT)
            os.fsync(file.fileno())
            self.assertEqual(clean_data(mount), 0)
        mount.umount()


if __name__ == "__main__":
    harness.main()
