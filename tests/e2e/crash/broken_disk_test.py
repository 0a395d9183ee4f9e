#!/usr/bin/env python3
"""A host disk that fails and comes back: a file system on a thin device whose pool is full."""
import errno
import os
import subprocess
import threading
import time

import harness
from harness import PLUMERIA, run

MIB = 1 << 20


class ThinDisk:
    """ext4 whose free blocks are not there: while the pool is full, what is new on it cannot be
    written, although it says that there is space."""

    def __init__(self, world):
        self.pool = world.directory / "pool"
        self.pool.mkdir()
        self.path = world.directory / "disk"
        self.path.mkdir()
        run("mount", "-t", "tmpfs", "-o", "size=400m", "none", self.pool)
        image = self.pool / "image"
        with open(image, "wb") as file:
            file.truncate(320 * MIB)
        run("mkfs.ext4", "-q", "-F", image)
        with open(image, "r+b") as file:
            os.posix_fallocate(file.fileno(), 0, 320 * MIB)
        run("mount", "-o", "loop", image, self.path)
        run("fstrim", self.path)

    def fail(self):
        with open(self.pool / "filler", "wb", buffering=0) as file:
            try:
                while True:
                    file.write(bytes(MIB))
            except OSError as error:
                assert error.errno == errno.ENOSPC

    def work_again(self):
        os.unlink(self.pool / "filler")


def write(path, content):
    with open(path, "wb", buffering=0) as file:
        file.write(content)
        os.fsync(file.fileno())


class BrokenDisk(harness.Case):
    seconds = 180

    def write_until_it_fails(self, mount, kept):
        """Nothing waits; what was synced is kept."""
        for i in range(300):
            begun = time.monotonic()
            name, content = f"file{i}", os.urandom(MIB)
            try:
                write(mount / name, content)
                kept[name] = content
            except OSError as error:
                self.assertIn(error.errno, (errno.EIO, errno.ENOSPC))
                self.assertLess(time.monotonic() - begun, 20)
                return
        self.fail("the disk does not fail")

    def check_kept(self, mount, kept):
        for name, content in kept.items():
            self.assertEqual((mount / name).read_bytes(), content, f"{name} was synced")

    def test_an_embedded_mount_fails_and_goes_on_by_itself(self):
        disk = ThinDisk(self.world)
        store = disk.path / "store"
        run(PLUMERIA, "mkfs", store, "--log-size", "4M", "--lease", "2")
        mount = self.world.mount(store, "m")
        kept = {"old": b"old" * MIB}
        write(mount / "old", kept["old"])
        for _ in range(2):
            disk.fail()
            self.write_until_it_fails(mount, kept)
            for _ in range(3):  # It says so for as long as it lasts.
                with self.assertRaises(OSError) as caught:
                    write(mount / "new", os.urandom(MIB))
                self.assertIn(caught.exception.errno, (errno.EIO, errno.ENOSPC))
            disk.work_again()

            def works():
                try:
                    write(mount / "works", b"again")
                    return True
                except OSError:
                    return False
            self.eventually(works, 30, "the mount works again")
            self.check_kept(mount, kept)
        mount.umount()
        self.world.fsck(store)

    def test_an_embedded_mount_can_be_unmounted_from_a_broken_disk(self):
        disk = ThinDisk(self.world)
        store = disk.path / "store"
        run(PLUMERIA, "mkfs", store, "--log-size", "4M", "--lease", "2")
        mount = self.world.mount(store, "m")
        kept = {}
        disk.fail()
        self.write_until_it_fails(mount, kept)
        done = run(PLUMERIA, "umount", mount.path, check=False, timeout=30)
        self.assertEqual(done.returncode, 1, done.stderr)
        self.assertEqual(mount.wait(), 1)
        disk.work_again()
        mount = self.world.mount(store, "m")
        self.check_kept(mount, kept)
        mount.umount()
        self.world.fsck(store)

    def serve_two_mounts(self):
        disk = ThinDisk(self.world)
        store = disk.path / "store"
        run(PLUMERIA, "mkfs", store, "--log-size", "4M")
        server = self.world.serve(store, lease=2)
        return disk, server, [self.world.mount(server, name) for name in "ab"]

    def write_across_a_failure(self, disk, server, mounts, restarts=1):
        """Returns the files that were synced, and the errors of the others."""
        kept, errors = {}, []

        def work(mount):
            for i in range(60):
                name, content = f"{mount.path.name}{i}", os.urandom(MIB // 2)
                try:
                    write(mount / name, content)
                    kept[name] = content
                except OSError as error:
                    errors.append(error.errno)

        disk.fail()
        workers = [threading.Thread(target=work, args=(mount,)) for mount in mounts]
        for worker in workers:
            worker.start()
        self.eventually(lambda: server.messages().count("beginning anew") >= restarts, 60,
                        "the disk fails")
        disk.work_again()
        for worker in workers:
            worker.join(60)
        self.assertEqual(len(kept) + len(errors), 120, "a call hangs")
        return kept, errors

    def check_and_stop(self, server, mounts, kept):
        for mount in mounts:
            self.check_kept(mount, kept)
            self.assertEqual(mount.status()["mount"]["rejoins"], 0)
            mount.umount()
        self.assertTrue(server.alive())
        server.stop()
        self.world.fsck(server.store)

    def test_a_server_begins_anew_and_its_mounts_lose_nothing(self):
        disk, server, mounts = self.serve_two_mounts()
        # These hand-overs write the pages of the version table. The next test does without them.
        for mount in mounts * 2:
            write(mount / f"old-{mount.path.name}", b"old")
            for other in mounts:
                run("ls", "-l", other.path)
        run("sync", "-f", disk.path)
        kept, errors = self.write_across_a_failure(disk, server, mounts)
        self.assertEqual(errors, [])
        self.check_and_stop(server, mounts, kept)

    def test_on_a_new_store_calls_may_fail_but_nothing_synced_is_lost(self):
        """Here the writes that fail are the first ones of their pages, of the version table and of
        what the server's replays write. ext4 then cannot read those pages either, until the server
        has discarded them (store/directory/failed_blocks.h). Meanwhile a call may get EIO."""
        disk, server, mounts = self.serve_two_mounts()
        kept, errors = self.write_across_a_failure(disk, server, mounts, restarts=3)
        print(f"{len(errors)} of 120 files have failed")
        self.assertLessEqual(set(errors), {errno.EIO})
        for mount in mounts:
            kept[mount.path.name] = os.urandom(MIB)
            write(mount / mount.path.name, kept[mount.path.name])
        self.check_and_stop(server, mounts, kept)

    def test_a_host_file_system_that_gives_up(self):
        """It is read-only from one moment to the next, for good."""
        disk = ThinDisk(self.world)
        store = disk.path / "store"
        run(PLUMERIA, "mkfs", store, "--log-size", "4M", "--lease", "2")
        mount = self.world.mount(store, "m")
        kept = {"old": b"old" * MIB}
        write(mount / "old", kept["old"])
        subprocess.run(["mount", "-o", "remount,abort", disk.path], check=False)
        for _ in range(3):
            with self.assertRaises(OSError) as caught:
                write(mount / "new", os.urandom(MIB))
            self.assertIn(caught.exception.errno, (errno.EIO, errno.EROFS))
        run(PLUMERIA, "umount", mount.path, check=False, timeout=30)
        self.assertEqual(mount.wait(), 1)
        run("umount", disk.path)
        run("mount", "-o", "loop", disk.pool / "image", disk.path)
        mount = self.world.mount(store, "m")
        self.check_kept(mount, kept)
        mount.umount()
        self.world.fsck(store)


if __name__ == "__main__":
    harness.main()
