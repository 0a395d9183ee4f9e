#!/usr/bin/env python3
"""The program for arm64, on an emulated machine with pages of 16 KiB, uses stores that this x86-64
machine has made. tools/cross_build builds it first, which takes as long as ./run the first time.

arm64_inside.py is the emulated machine's part, and both_machines.py what the two have in common.
"""
import os
import platform
import shutil
import subprocess

import both_machines
import harness
from harness import TREE, run
from harness.copies import copies_of
from harness.host_disk import HostDisk

KERNEL = "6.12-arm64"
BUILD = TREE / "build/arm64"
INSIDE = [TREE / "tests/e2e/run", TREE / "tests/vm/arm64_inside.py"]
SECONDS = 4 * 3600
# The programs of tests/e2e/coherence in which the size of a page matters, and two about names.
COHERENCE = ("data", "handle_kinds", "logs", "model", "names", "old_files", "races", "share",
             "sizes", "transfer")


class Arm64(harness.Case):
    seconds = SECONDS + 600

    def setUp(self):
        super().setUp()
        self.assertEqual(platform.machine(), "x86_64")

    def boot(self, *command, **variables):
        """Starts the emulated machine, and returns its process. It prints to this test's output."""
        variables.update(
            PLUMERIA=BUILD / "plumeria", PLUMERIA_FSX=BUILD / "tests/fsx/plumeria-fsx",
            PLUMERIA_COHERENCE_STRESS=BUILD / "tests/stress/plumeria-coherence-stress",
            PLUMERIA_QUICK=1, PLUMERIA_VM_SECONDS=SECONDS)
        variables.setdefault("PLUMERIA_ISOLATED", 0)
        machine = subprocess.Popen(
            [TREE / "tests/vm/boot", KERNEL, *command], stdin=subprocess.DEVNULL,
            env=os.environ | {name: str(value) for name, value in variables.items()})
        self.addCleanup(machine.wait)
        self.addCleanup(machine.terminate)
        return machine

    def run_with_disk(self, disk, *command, **variables):
        """The emulated machine has the disk as /disk meanwhile."""
        run("umount", disk.path)
        code = self.boot(*command, PLUMERIA_VM_DRIVE=disk.image, **variables).wait()
        self.assertEqual(code, 0, "exit code on the emulated machine")
        run("mount", "-o", "loop", disk.image, disk.path)

    def used_store(self, path):
        """A store that has been filled. Its files are left only in a snapshot, because some tests
        need an empty root."""
        store = self.world.mkfs(path, "--log-size", "8M")  # so that it is quick to copy
        mount = self.world.mount(store, "m")
        both_machines.write_tree(mount / "old")
        run(harness.PLUMERIA, "snapshot", "create", mount.path, "full")
        shutil.rmtree(mount / "old")
        mount.umount()
        return store

    def test_each_machine_replays_the_log_and_reads_the_files_of_the_other(self):
        disk = HostDisk(self.world)
        store = self.used_store(disk.path / "crashed")
        mount = self.world.mount(store, "m")
        both_machines.write_tree(mount / "of x86-64")
        mount.kill()
        mount.detach()

        self.run_with_disk(disk, *INSIDE, "Inside.test_go_on_after_the_crash_of_the_host")

        mount = self.world.mount(store, "m")
        both_machines.check_replayed(self, mount)
        for tree in (".snapshots/full/old", "of x86-64", "of arm64"):
            both_machines.check_tree(self, mount / tree)
        mount.umount()
        self.world.fsck(store)

    def test_both_machines_mount_one_store_at_once(self):
        # The emulated machine's clock falls behind, so its lease must not run out by the host's.
        server = self.world.serve(self.world.mkfs(), lease=3600)
        mount = self.world.mount(server, "m")
        # The user-mode network is QEMU's sockets, and this test's namespace has only loopback.
        machine = self.boot(
            *INSIDE, "Inside.test_share_a_store_with_the_host", PLUMERIA_HOST_PORT=server.port,
            PLUMERIA_VM_QEMU="-netdev user,id=n -device virtio-net-pci,netdev=n,romfile=",
            PLUMERIA_ISOLATED=1)
        both_machines.Player(self, mount, 0, lambda: machine.poll() is None).play()
        self.assertEqual(machine.wait(), 0, "exit code on the emulated machine")
        mount.umount()
        server.stop()
        self.world.fsck(server.store)

    def test_fsx_and_the_tests_of_coherence_pass_on_copies_of_a_store_of_this_machine(self):
        disk = HostDisk(self.world, "16G")
        store = self.used_store(disk.path / "store")

        self.run_with_disk(disk, TREE / "tests/vm/suite", "arm64", *COHERENCE,
                           PLUMERIA_ORIGINAL="/disk/store")

        copies = list(copies_of(store).iterdir())
        self.assertGreater(len(copies), len(COHERENCE), "stores that the tests have used")
        for copy in copies:
            with self.subTest(copy=copy.name):
                self.world.fsck(copy)
        print(f"checked {len(copies)} stores")


if __name__ == "__main__":
    # These two download, and so come before the harness cuts the network off.
    subprocess.run([TREE / "tools/cross_build", "arm64", "plumeria-fsx",
                    "plumeria-coherence-stress"], check=True)
    subprocess.run([TREE / "tests/vm/fetch", KERNEL], check=True)
    harness.main()
