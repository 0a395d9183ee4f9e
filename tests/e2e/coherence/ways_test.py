#!/usr/bin/env python3
"""Every way of reading and writing a file gives the answer of ext4 (harness/ways).

PLUMERIA_WAYS_FILES sets the number of files in each test. Each file gets about sixty steps.
"""
import os

import harness
from harness.host_disk import HostDisk
from harness.ways.judge import Judge
from harness.ways.steps import MOUNT_OF

FILES = int(os.environ.get("PLUMERIA_WAYS_FILES", "0")) or (
    60 if harness.QUICK else 4000 if harness.LONG else 400)
# The kinds of docs/design/kernel.md, "Direct handles".
KINDS = {"cached read-only", "write-only", "direct O_DIRECT", "direct O_RDWR|O_APPEND",
         "direct O_RDWR" if harness.KERNEL >= (6, 6) else "cached O_RDWR"}


class Ways(harness.SharedCase):
    seconds = 300 + 5 * FILES
    judges = None

    @classmethod
    def prepare(cls):
        """Makes the files of all tests at once, so that only the first waits until they are old."""
        disk, seed = HostDisk(cls.world, "2G"), harness.seeds()[0]
        harness.run("mount", "-o", "remount,nobarrier", disk.path)
        tops = {"served": [mount / "ways" for mount in cls.mounts],
                "ext4": [disk.path / "second"] * 2}
        if not harness.ON_A_POOL:
            cls.embedded_store = cls.world.mkfs("embedded-store")
            cls.embedded = cls.world.mount(cls.embedded_store, "embedded")
            tops["embedded"] = [cls.embedded / "ways"] * 2
        cls.judges = {}
        for name, pair in tops.items():
            pair[0].mkdir()
            (disk.path / name).mkdir()
            cls.judges[name] = Judge(pair, disk.path / name, seed, FILES)

    def setUp(self):
        super().setUp()
        if not self.judges:
            self.prepare()

    def compare(self, name, mounts=None, kinds=()):
        judge = self.judges[name]
        judge.run([self.hands() for _ in MOUNT_OF], mounts)
        print(f"\n{judge.summary()}", flush=True)
        self.assertEqual(judge.differences.total(), 0, "differences from ext4")
        self.assertEqual({kind for kind in kinds if not judge.kinds[kind]}, set(),
                         "these kinds of handle were not reached")
        # io_uring releases its registered files in the background.
        harness.wait_until(
            lambda: not any(mount.status()["mount"]["files"]["open"] for mount in mounts or ()),
            20, "all files are closed")

    def test_two_served_mounts(self):
        guesses = harness.HAS_DIRECT_READERS and harness.KERNEL >= (6, 6)
        self.compare("served", self.mounts, KINDS | ({"direct read-only"} if guesses else set()))

    @harness.not_on_a_pool("a pool has no embedded mount")
    def test_an_embedded_mount(self):
        # Without other mounts, an old kernel's appends need no direct handle.
        kinds = KINDS - ({"direct O_RDWR|O_APPEND"} if harness.KERNEL < (6, 6) else set())
        self.compare("embedded", [self.embedded] * 2, kinds)
        self.embedded.umount()
        self.world.fsck(self.embedded_store)

    @harness.slow
    @harness.not_on_a_pool("it uses no store")
    def test_ext4_gives_its_own_answers(self):
        """Otherwise the steps would have more than one right answer."""
        self.compare("ext4")


if __name__ == "__main__":
    harness.main()
