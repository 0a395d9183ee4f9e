#!/usr/bin/env python3
"""The store's machine loses power, and with it the host's page cache. Everything that was promised
to be durable must survive, in files and in snapshots."""
import contextlib
import json
import os
import random
import subprocess
import threading
import time
from unittest import mock

import harness
from harness import PLUMERIA, run
from harness.host_disk import HostDisk

ROUNDS = 50 if harness.LONG else 4
# In the inode, in the log, in small blocks, in a segment.
SIZES = (100, 4096, 10_000, 60_000, 300_000, 3 << 20)
NAMES = 12
SNAPSHOTS_MAX = 3


def tree_of(directory):
    return {path.name: path.read_bytes() for path in directory.iterdir() if path.name != "new"}


def sync(path):
    fd = os.open(path, os.O_RDONLY)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)


class Promises:
    """Changes files and snapshots, one at a time, and knows what must be there afterwards."""

    def __init__(self, rng):
        self.rng = rng
        self.files, self.snapshots = {}, {}
        self.unsure_file = self.unsure_snapshot = None  # of the step that is under way
        self.steps = 0
        self.command = None  # the last `plumeria snapshot`

    def replace(self, directory, name):
        content = self.rng.randbytes(self.rng.choice(SIZES))
        self.unsure_file = name, content
        (directory / "new").write_bytes(content)
        sync(directory / "new")
        os.rename(directory / "new", directory / name)
        sync(directory)
        self.files[name] = content

    def write_over(self, directory, name):
        """One sector, so that it is whole or not there."""
        old = self.files[name]
        at = self.rng.randrange(len(old)) // 512 * 512
        part = self.rng.randbytes(min(512, len(old) - at))
        self.unsure_file = name, old[:at] + part + old[at + len(part):]
        with open(directory / name, "r+b", buffering=0) as file:
            os.pwrite(file.fileno(), part, at)
            os.fdatasync(file.fileno())
        self.files[name] = self.unsure_file[1]

    def change_snapshots(self, directory):
        deletes = len(self.snapshots) >= SNAPSHOTS_MAX
        name = self.rng.choice(sorted(self.snapshots)) if deletes else f"s{self.steps}"
        self.unsure_snapshot = name
        self.snapshots.setdefault(name, dict(self.files))
        self.command = subprocess.Popen(
            [PLUMERIA, "snapshot", "delete" if deletes else "create", directory, name],
            stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE)
        said = self.command.communicate()[1]
        if self.command.returncode != 0:
            raise OSError(said)
        if deletes:
            del self.snapshots[name]

    def work_until_it_fails(self, directory):
        with contextlib.suppress(OSError):
            while True:
                self.unsure_file = self.unsure_snapshot = None
                self.steps += 1
                name = f"f{self.rng.randrange(NAMES)}"
                if self.steps % 10 == 0:
                    self.change_snapshots(directory)
                elif name in self.files and self.rng.random() < 0.5:
                    self.write_over(directory, name)
                else:
                    self.replace(directory, name)

    def settle(self, files, snapshots):
        """The last step has happened or not."""
        if self.unsure_file and files.get(self.unsure_file[0]) == self.unsure_file[1]:
            self.files.update([self.unsure_file])
        if self.unsure_snapshot not in snapshots:
            self.snapshots.pop(self.unsure_snapshot, None)


class PowerCut(harness.Case):
    seconds = 60 * ROUNDS

    def assert_same(self, found, promised, where):
        differ = [name for name in {*found, *promised} if found.get(name) != promised.get(name)]
        self.assertEqual(differ, [], where)

    def check(self, mount, promises):
        listed = json.loads(run(PLUMERIA, "snapshot", "list", mount.path, "--json").stdout)
        snapshots, files = {one["name"] for one in listed}, tree_of(mount.path)
        promises.settle(files, snapshots)
        self.assert_same(files, promises.files, "now")
        self.assertEqual(snapshots, set(promises.snapshots))
        for name, promised in promises.snapshots.items():
            past = self.world.mount(mount.path, "past", "-o", f"snapshot={name}")
            self.assert_same(tree_of(past.path), promised, name)
            past.umount()

    def cut_again_and_again(self, start):
        """start(store) returns the processes, of which the first is the mount."""
        disk = HostDisk(self.world)
        store = self.world.mkfs("disk/store", "--log-size", "4M", "--lease", "2")
        promises, moments = Promises(harness.seeded()), random.Random()
        processes = start(store)
        for _ in range(ROUNDS):
            worker = threading.Thread(target=promises.work_until_it_fails,
                                      args=(processes[0].path,))
            wanted = promises.steps + 20
            worker.start()
            self.eventually(lambda: promises.steps > wanted, 40, "the work goes on")
            time.sleep(moments.random() * 0.2)
            self.assertTrue(worker.is_alive(), "something failed before the cut")
            disk.cut_power()
            for process in processes:
                process.kill()
            while worker.is_alive():
                if promises.command:
                    promises.command.kill()  # It would wait for the server to come back.
                worker.join(0.1)
            processes[0].detach()
            disk.power_on()
            processes = start(store)
            self.check(processes[0], promises)
        processes[0].umount()
        for server in processes[1:]:
            server.stop()
        self.world.fsck(store)
        print(f"figure: {ROUNDS} power cuts of the host in {promises.steps} synced changes")

    def test_of_an_embedded_mount(self):
        self.cut_again_and_again(lambda store: [self.world.mount(store, "m")])

    @harness.slow
    def test_a_store_that_does_not_sync_would_be_found(self):
        disk = HostDisk(self.world)
        store = self.world.mkfs("disk/store")
        promises = Promises(harness.seeded())
        with mock.patch.dict(os.environ, LD_PRELOAD="libeatmydata.so"):
            mount = self.world.mount(store, "m")
        for name in "abc":
            promises.replace(mount.path, name)
        disk.cut_power()
        mount.kill()
        mount.detach()
        disk.power_on()
        with self.assertRaisesRegex(AssertionError, ": now"):
            self.check(self.world.mount(store, "m"), promises)

    @harness.slow
    def test_what_a_killed_mount_left_in_the_hosts_cache_is_covered_by_an_fsync(self):
        disk = HostDisk(self.world)
        store = self.world.mkfs("disk/store")
        mount = self.world.mount(store, "m")
        (mount / "file").write_bytes(b"o" * (2 << 20))
        sync(mount / "file")
        with open(mount / "file", "r+b", buffering=0) as file:
            file.write(b"n" * (2 << 20))  # So much goes to the store at once.
        mount.kill()
        mount.detach()
        mount = self.world.mount(store, "m")
        seen = (mount / "file").read_bytes().count(b"n")
        self.assertGreater(seen, 0)
        sync(mount / "file")
        disk.cut_power()
        mount.kill()
        mount.detach()
        disk.power_on()
        self.assertEqual((self.world.mount(store, "m") / "file").read_bytes().count(b"n"), seen)

    @harness.slow
    def test_what_a_breakdown_left_in_the_hosts_cache_is_covered_by_an_fsync(self):
        disk = HostDisk(self.world)
        store = self.world.mkfs("disk/store", "--lease", "2")
        # The recovery of the writer is what finds the store gone.
        server = self.world.serve(store, options=["--silence-limit", "0"])
        writer = self.world.mount(server, "writer")
        (writer / "file").write_bytes(b"o" * (2 << 20))
        sync(writer / "file")
        os.rename(store, disk.path / "away")
        with open(writer / "file", "r+b", buffering=0) as file:
            file.write(b"n" * (2 << 20))  # So much goes to the store at once.
        self.eventually(lambda: any(b"n" * 4096 in path.read_bytes()
                                    for path in (disk.path / "away").rglob("*")
                                    if path.is_file() and path.stat().st_size == 2 << 20),
                        10, "some of it arrives")
        writer.kill()  # Else it would send that again.
        writer.detach()
        self.eventually(lambda: "beginning anew" in server.messages(), 30, "the store breaks down")
        os.rename(disk.path / "away", store)
        mount = self.world.mount(server, "m")
        seen = (mount / "file").read_bytes().count(b"n")
        self.assertGreater(seen, 0)
        sync(mount / "file")
        disk.cut_power()
        mount.kill()
        mount.detach()
        server.kill()
        disk.power_on()
        self.assertEqual((self.world.mount(store, "m") / "file").read_bytes().count(b"n"), seen)

    def test_of_a_server_and_its_mount(self):
        def start(store):
            server = self.world.serve(store)
            return [self.world.mount(server, "m"), server]
        self.cut_again_and_again(start)


if __name__ == "__main__":
    harness.main()
