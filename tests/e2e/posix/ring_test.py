#!/usr/bin/env python3
"""Reads and writes of io_uring at the file's position advance it, as read(2) and write(2) do."""
import contextlib
import mmap
import os

import harness
from harness import ring
from harness.aio import address_of
from harness.survival import SurvivingMount, needs_resend

PAGE, PAGES = 4096, 6


def at_position(operation, file, buffer):
    with contextlib.closing(ring.Ring()) as queue:
        return queue.call(operation, file, address_of(buffer), len(buffer), ring.AT_POSITION)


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
                    self.assertEqual(at_position(ring.WRITE, writer, buffer), PAGE)
                self.assertTrue(path.read_bytes() == data)
                # The reader's handle is direct too, because the file has a writer.
                reader = os.open(path, flags & ~os.O_WRONLY)
                for at in range(0, len(data), PAGE):
                    self.assertEqual(at_position(ring.READ, reader, buffer), PAGE)
                    self.assertTrue(buffer[:] == data[at:at + PAGE])
                self.assertEqual(at_position(ring.READ, reader, buffer), 0)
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
