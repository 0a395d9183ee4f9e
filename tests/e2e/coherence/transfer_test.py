#!/usr/bin/env python3
"""Small changes of a file travel with its lock between real mounts (docs/design/file-data.md,
"Dirty transfer"). sim/scenarios/sharing/transfer_test.cc has the exact orders of events."""
import os

import harness

LEASE = harness.short_lease(1.5)  # seconds
SIZE = 10_000
TURNS = 50


def record(turn):
    return b"%100d" % turn


def deltas(mount, counter):
    return mount.status()["mount"]["locks"][f"deltas_{counter}"]


class Transfer(harness.Case):
    def start(self, *options_of_b, lease=10):
        self.server = self.world.serve(self.world.mkfs(), lease=lease)
        a, b = self.world.mount(self.server, "a"), self.world.mount(self.server, "b", *options_of_b)
        (a / "file").write_bytes(bytes(SIZE))
        return a, b

    def take_turns(self, a, b):
        """The last writer is `a`, and the last reader `b`. Returns what the file then holds."""
        with open(a / "file", "r+b", 0) as of_a, open(b / "file", "r+b", 0) as of_b:
            for turn in range(TURNS + 1):
                writer, reader = (of_b, of_a) if turn % 2 else (of_a, of_b)
                os.pwrite(writer.fileno(), record(turn), 0)
                self.assertEqual(os.pread(reader.fileno(), 100, 0), record(turn))
        return record(TURNS).ljust(SIZE, b"\0")

    def test_deltas_travel_and_an_unmount_commits_them(self):
        a, b = self.start()
        content = self.take_turns(a, b)
        b.umount()
        self.assertGreater(deltas(a, "sent"), 0)
        self.assertGreater(deltas(a, "received"), 0)
        a.umount()
        c = self.world.mount(self.server, "c")
        self.assertEqual((c / "file").read_bytes(), content)
        c.umount()
        self.server.stop()
        self.world.fsck(self.server.store)

    def test_none_travels_to_or_from_a_mount_with_no_transfer(self):
        a, b = self.start("--no-transfer")
        self.take_turns(a, b)
        for mount in (a, b):
            self.assertEqual((deltas(mount, "sent"), deltas(mount, "received")), (0, 0))

    def test_what_was_read_outlives_its_reader(self):
        a, b = self.start(lease=LEASE)
        content = self.take_turns(a, b)
        b.kill()
        b.detach()
        self.assertEqual((a / "file").read_bytes(), content)

    @harness.slow
    def test_what_was_read_outlives_its_writer(self):
        a, b = self.start(lease=LEASE)
        content = self.take_turns(a, b)
        a.kill()
        a.detach()
        self.assertEqual((self.world.mount(self.server, "c") / "file").read_bytes(), content)


if __name__ == "__main__":
    harness.main()
