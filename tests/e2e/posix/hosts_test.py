#!/usr/bin/env python3
"""A directory store on hosts that count space, or seek holes, otherwise than ext4 does."""
import errno
import os
import random
import re
import subprocess

import harness
from harness import PLUMERIA, run
from harness.host_disk import HostDisk

MIB = 1 << 20
CONTENT = random.Random(1).randbytes(MIB)


def write(path, mibs, offset=0):
    with open(os.open(path, os.O_WRONLY | os.O_CREAT), "wb") as file:
        file.seek(offset)
        for _ in range(mibs):
            file.write(CONTENT)
            file.flush()
        os.fsync(file.fileno())


def fill(directory):
    """Returns how many files of 17 MiB fit."""
    directory.mkdir()
    for count in range(1000):
        try:
            write(directory / str(count), 17)
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise
            return count
    raise AssertionError("the disk does not get full")


class Host:
    def setUp(self):
        super().setUp()
        self.disk = HostDisk(self.world, "400M", self.kind)
        self.store = self.world.mkfs("disk/store", "--log-size", "8M")
        self.server = self.world.serve(self.store)
        self.mount = self.world.mount(self.server, "a")

    def free(self):
        run("sync", "-f", self.disk.path)
        found = os.statvfs(self.disk.path)
        return found.f_bavail * found.f_frsize

    def test_files_that_are_closed_fill_the_host(self):
        possible = self.free() // (17 * MIB)
        self.assertGreaterEqual(fill(self.mount / "d"), possible * 4 // 5)

    def test_every_write_that_is_accepted_fits(self):
        possible, path = self.free(), self.mount / "f"
        for _ in range(2):
            accepted = 0
            with open(path, "wb", buffering=0) as file:
                with self.assertRaisesRegex(OSError, "No space"):
                    while True:
                        accepted += file.write(CONTENT)
                os.fsync(file.fileno())
            self.assertEqual(path.stat().st_size, accepted)
            self.assertGreater(accepted, possible * 4 // 5)
            path.unlink()
        self.mount.umount()
        self.server.stop()
        self.world.fsck(self.store)

    def test_holes_take_no_space_and_stay_holes_in_a_copy(self):
        sparse, copy = self.mount / "sparse", self.world.directory / "copy"
        for island in range(3):
            write(sparse, 9, island * 16 * MIB)
        run("cp", sparse, copy)
        for path in (sparse, copy):
            self.assertAlmostEqual(path.stat().st_blocks * 512, 27 * MIB, delta=MIB)

    def test_a_snapshot_takes_only_the_space_of_what_it_keeps(self):
        write(self.mount / "f", 66)
        run(PLUMERIA, "snapshot", "create", self.mount.path, "before")
        before = self.free()
        for part in range(6):
            write(self.mount / "f", 11, part * 11 * MIB)
        self.assertLess(before - self.free(), 80 * MIB)


class Xfs(Host, harness.Case):
    kind = "xfs"


class Btrfs(Host, harness.Case):
    kind = "btrfs"


class Seeks(harness.Case):
    def test_the_deciding_thread_seeks_no_holes(self):
        """On ZFS each such call can wait for a transaction group."""
        server = self.world.serve(self.world.mkfs())
        mount, trace = self.world.mount(server, "a"), self.world.directory / "trace"
        with subprocess.Popen(["strace", "-f", "-e", "trace=lseek", "-o", trace, "-p",
                               str(server.popen.pid)], stderr=subprocess.PIPE) as strace:
            try:
                self.assertIn(b"attached", strace.stderr.readline())
                for part in range(8):
                    write(mount / "f", 1, 2 * part * MIB)
                run(PLUMERIA, "snapshot", "create", mount.path, "before")
                os.truncate(mount / "f", 3 * MIB)
                for path in (mount / "f", mount / ".snapshots/before/f"):
                    self.assertEqual(os.lseek(self.open(path, os.O_RDONLY), 0, os.SEEK_HOLE), MIB)
                run(PLUMERIA, "sync", mount.path)
            finally:
                strace.terminate()
        threads = set(re.findall(r"^(\d+) .*SEEK_(?:HOLE|DATA)", trace.read_text(), re.MULTILINE))
        self.assertTrue(threads)
        self.assertNotIn(str(server.popen.pid), threads)


if __name__ == "__main__":
    harness.main()
