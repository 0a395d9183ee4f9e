#!/usr/bin/env python3
"""Reads and writes of io_uring at the file's position advance it, as read(2) and write(2) do."""
import ctypes
import mmap
import os
import struct
import unittest

import harness
from harness.aio import address_of
from harness.survival import SurvivingMount, needs_resend

PAGE, PAGES = 4096, 6
SETUP, ENTER = 425, 426  # the same on every CPU
READ, WRITE = 22, 23
libc = ctypes.CDLL(None, use_errno=True)


def at_position(operation, file, buffer):
    """Makes one call with the offset -1 on a new ring, and returns its result. The numbers are
    those of linux/io_uring.h."""
    parameters = ctypes.create_string_buffer(120)
    ring = libc.syscall(SETUP, 1, parameters)
    if ring < 0:
        raise unittest.SkipTest(f"io_uring: {os.strerror(ctypes.get_errno())}")
    tail, results = (struct.unpack_from("I", parameters, at)[0] for at in (44, 100))
    with mmap.mmap(ring, PAGE) as queues, mmap.mmap(ring, 64, offset=0x10000000) as entry:
        struct.pack_into("B3xiqQI", entry, 0, operation, file, -1, address_of(buffer), len(buffer))
        struct.pack_into("I", queues, tail, 1)
        assert libc.syscall(ENTER, ring, 1, 1, 1, None, 0) == 1
        os.close(ring)
        return struct.unpack_from("i", queues, results + 8)[0]


class Ring(harness.Case):
    def setUp(self):
        super().setUp()
        self.server = self.world.serve(self.world.mkfs())

    def check_position(self, mount):
        buffer = mmap.mmap(-1, PAGE)
        for flags in (os.O_WRONLY, os.O_RDWR, os.O_RDWR | os.O_DIRECT):
            with self.subTest(flags=flags):
                path, data = mount / str(flags), os.urandom(PAGES * PAGE)
                path.write_bytes(bytes(len(data) // 2))  # So some writes extend it.
                writer = os.open(path, flags)
                for at in range(0, len(data), PAGE):
                    buffer[:] = data[at:at + PAGE]
                    self.assertEqual(at_position(WRITE, writer, buffer), PAGE)
                self.assertTrue(path.read_bytes() == data)
                # The reader's handle is direct too, because the file has a writer.
                reader = os.open(path, flags & ~os.O_WRONLY)
                for at in range(0, len(data), PAGE):
                    self.assertEqual(at_position(READ, reader, buffer), PAGE)
                    self.assertTrue(buffer[:] == data[at:at + PAGE])
                self.assertEqual(at_position(READ, reader, buffer), 0)
                for file in (writer, reader):
                    self.assertEqual(os.lseek(file, 0, os.SEEK_CUR), len(data))
                    os.close(file)

    def test_by_default_and_after_a_take_over(self):
        mount = self.world.mount(self.server, "a")
        self.check_position(mount)
        mount.take_over("-o", "noasyncdio")
        self.check_position(mount)

    @needs_resend
    @harness.stops_daemons
    def test_after_the_death_of_a_daemon(self):
        mount = SurvivingMount(self.world, self.server, "a")
        mount.kill_daemon()
        self.check_position(mount)

    def test_a_take_over_keeps_asyncdio(self):
        mount = self.world.mount(self.server, "a", "-o", "asyncdio")
        mount.take_over()
        self.assertIn("keeps asyncdio", mount.messages())
        refused = harness.run(harness.PLUMERIA, "mount", "--take-over", mount.path,
                              "-o", "noasyncdio", check=False)
        self.assertIn("cannot change noasyncdio", refused.stderr)


if __name__ == "__main__":
    harness.main()
