#!/usr/bin/env python3
"""System calls on a store's files fail, with errors that strace(1) injects."""
import contextlib
import ctypes
import mmap
import os
import subprocess

import harness
from harness import PLUMERIA, run

SUPERBLOCK = "segments/regions/0000000000000000"
FIRST_LOG = "segments/regions/0000000100000000"


def failing(call, path, when="1+"):
    """Options of strace. `when` is counted for each thread."""
    return ["-f", "-P", str(path), "-e", f"trace={call}",
            "-e", f"inject={call}:error=EIO:when={when}"]


def cached_pages(path):
    """mincore(2), of a mapping that is not touched."""
    with open(path, "rb") as file, mmap.mmap(file.fileno(), 0, mmap.MAP_PRIVATE) as mapping:
        pages = (ctypes.c_ubyte * -(-len(mapping) // mmap.PAGESIZE))()
        start = ctypes.c_void_p(ctypes.addressof(ctypes.c_char.from_buffer(mapping)))
        assert ctypes.CDLL(None).mincore(start, ctypes.c_size_t(len(mapping)), pages) == 0
    return sum(page & 1 for page in pages)


class FailingCalls(harness.Case):
    @contextlib.contextmanager
    def fails_in(self, process, call, path):
        options = [*failing(call, path), "-p", str(process.popen.pid)]
        with subprocess.Popen(["strace", *options], stderr=subprocess.PIPE, text=True) as strace:
            try:
                self.assertIn("attached", strace.stderr.readline())
                yield
            finally:
                strace.terminate()
            self.assertIn("INJECTED", strace.communicate(timeout=20)[1])

    def command(self, call, path, *arguments):
        """It fails, and does not call that damage."""
        done = run("strace", *failing(call, path), PLUMERIA, *arguments, check=False)
        self.assertIn("INJECTED", done.stderr)
        self.assertEqual(done.returncode, 1, done.stderr)

    def after_a_crash(self, mount, store):
        mount.kill()
        mount.detach()
        return self.world.mount(store, "again")

    def test_a_log_whose_holes_cannot_be_found_is_not_filled_with_zeros(self):
        store = self.world.mkfs()
        mount = self.world.mount(store, "m")
        with self.fails_in(mount, "lseek", store / FIRST_LOG):
            for i in range(200):
                with open(mount / str(i), "wb", buffering=0) as file:
                    file.write(b"x" * 3000)
                    os.fsync(file.fileno())
        self.assertEqual(len(os.listdir(self.after_a_crash(mount, store).path)), 200)

    def test_a_list_of_snapshots_that_may_be_on_the_disk_or_not(self):
        store = self.world.mkfs()
        mount = self.world.mount(store, "m")
        run(PLUMERIA, "snapshot", "create", mount.path, "one")
        with self.fails_in(mount, "fdatasync", store / "snapshots/list"):
            done = run(PLUMERIA, "snapshot", "create", mount.path, "two", check=False)
        self.assertEqual(done.returncode, 1)
        again = self.after_a_crash(mount, store)
        self.assertNotIn("two", run(PLUMERIA, "snapshot", "list", again.path).stdout)
        run(PLUMERIA, "fsck", again.path, "--snapshot", "one")

    def is_told_that_nothing_is_durable(self, mount, store, *command):
        (mount / "f").write_text("data")
        with self.fails_in(mount, "fdatasync", store / FIRST_LOG):
            done = run(PLUMERIA, *command, check=False)
        self.assertEqual(done.returncode, 1, done.stderr)
        self.assertIn(str(mount.path), done.stderr)
        self.assertIn("not all is written", done.stderr)

    def test_a_remount_as_read_only_whose_sync_fails(self):
        store = self.world.mkfs()
        mount = self.world.mount(store, "m")
        self.is_told_that_nothing_is_durable(mount, store, "mount", store, mount.path,
                                             "-o", "remount,ro")

    def test_umount_of_one_of_two_whose_sync_fails(self):
        store = self.world.mkfs()
        mount, other = self.world.mount(store, "m"), self.world.directory / "other"
        other.mkdir()
        run("mount", "--bind", mount.path, other)
        self.is_told_that_nothing_is_durable(mount, store, "umount", mount.path)

    def test_a_breakdown_drops_data_from_the_hosts_cache_at_once(self):
        """Pages whose write has failed stay readable there, also for another process."""
        store = self.world.mkfs()
        mount = self.world.mount(store, "m")
        with open(mount / "f", "wb", buffering=0) as file:
            file.write(b"x" * (1 << 19))
            os.fsync(file.fileno())
            data, = (path for path in store.glob("segments/*/*") if path.parent.name != "regions")
            self.assertGreater(cached_pages(data), 100)
            with self.fails_in(mount, "fdatasync", data), self.assertRaises(OSError):
                os.pwrite(file.fileno(), b"y", 0)
                os.fdatasync(file.fileno())
            mount.kill()
            with contextlib.suppress(OSError):
                file.close()
        self.assertLess(cached_pages(data), 32)

    def test_a_directory_that_cannot_be_listed_is_not_empty(self):
        store = self.world.mkfs()
        run(PLUMERIA, "snapshot", "create", store, "one")
        for directory in ("registers", "segments/regions", "snapshots/0000000000000001/segments"):
            with self.subTest(directory):
                self.command("getdents64", store / directory, "fsck", store)

    def test_a_superblock_that_cannot_be_read_is_replaced(self):
        store = self.world.mkfs()
        options = failing("preadv2,pread64", store / SUPERBLOCK)
        done = run("strace", *options, PLUMERIA, "fsck", "--repair", store, check=False)
        self.assertIn("INJECTED", done.stderr)
        self.assertIn("repaired: superblock: written again", done.stdout)
        self.world.fsck(store)

    def test_a_superblock_that_cannot_be_written_again_is_left_for_the_next_repair(self):
        store = self.world.mkfs()
        superblock = store / SUPERBLOCK
        for call in ("pwrite64", "fdatasync"):
            superblock.write_bytes(b"\xff" * 4096)
            self.command(call, superblock, "fsck", "--repair", store)
            self.assertIn(run(PLUMERIA, "fsck", "--repair", store, check=False).returncode, (0, 6))
            self.world.fsck(store)

    def test_mkfs_leaves_nothing(self):
        store = self.world.directory / "store"
        self.command("pread64", store / "leases", "mkfs", store)
        run(PLUMERIA, "mkfs", store)


if __name__ == "__main__":
    harness.main()
