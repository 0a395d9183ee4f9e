#!/usr/bin/env python3
"""The part of arm64_test.py that runs on the emulated machine."""
import mmap
import os
import pathlib
import platform

import both_machines
import harness
from harness import run

HOST_LOOPBACK = "10.0.2.2"  # as QEMU's user-mode network shows it


class Inside(harness.Case):
    seconds = 1800

    def setUp(self):
        super().setUp()
        self.assertEqual(platform.machine(), "aarch64")
        self.assertGreater(mmap.PAGESIZE, 4096)

    def test_go_on_after_the_crash_of_the_host(self):
        mount = self.world.mount(pathlib.Path(os.environ["TMPDIR"], "crashed"), "m")
        both_machines.check_replayed(self, mount)
        both_machines.check_tree(self, mount / ".snapshots/full/old")
        both_machines.check_tree(self, mount / "of x86-64")
        both_machines.write_tree(mount / "of arm64")
        mount.kill()

    def test_share_a_store_with_the_host(self):
        run("modprobe", "virtio_net")
        run("ip", "address", "add", "10.0.2.15/24", "dev", "eth0")
        run("ip", "link", "set", "eth0", "up")
        mount = self.world.mount(f"{HOST_LOOPBACK}:{os.environ['PLUMERIA_HOST_PORT']}", "m",
                                 "-o", "insecure")
        both_machines.Player(self, mount, side=1).play()
        self.assertEqual(mount.status()["mount"]["rejoins"], 0)
        mount.umount()


if __name__ == "__main__":
    harness.main()
