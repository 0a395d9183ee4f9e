#!/usr/bin/env python3
"""Host files or objects are cut or removed, on real storage, and the steps of docs/guide/repair.md
follow. sim/scenarios/damage/sweep_test.cc tries all places in the simulator."""
import errno
import json
import os
import shutil

import harness
from harness import PLUMERIA, run
from harness.ceph import DATA_POOL, POOL, has_data_pool, namespace_of
from harness.loads import write_synced

SIZES = {"inline": 100, "small": 9000, "large": 6 << 20, "other": 300_000}
SMALL_BLOCKS = f"{4:016x}"


class LostFiles(harness.Case):
    seconds = 600

    def make_store(self, name):
        store = self.world.mkfs(name, "--log-size", "1M")
        mount = self.world.mount(store, f"{name}.maker")
        self.files = {path: os.urandom(size) for path, size in SIZES.items()}
        for path, content in self.files.items():
            write_synced(mount / path, content)
        run(PLUMERIA, "snapshot", "create", mount.path, "old")
        mount.umount()
        return store

    def harm(self, store, is_small, length):
        """Cuts the place of "small", or the first one of "large". None removes it."""
        if not harness.ON_A_POOL:
            path = (store / "segments/regions" / SMALL_BLOCKS if is_small
                    else min(store.glob("segments/*/8*"), key=lambda one: one.name))
            return path.unlink() if length is None else os.truncate(path, length)
        pool = DATA_POOL if has_data_pool() and not is_small else POOL
        name = min(name for space, name in self.world.cluster.objects(pool)
                   if space == namespace_of(store)
                   and name.startswith(SMALL_BLOCKS + "." if is_small else "8"))
        words = ("rm", name) if length is None else ("truncate", name, length)
        return self.world.cluster.rados("-N", namespace_of(store), *words, pool=pool)

    def assert_has_files(self, directory, *failing):
        for name, content in self.files.items():
            if name in failing:
                self.assertErrno(errno.EIO, (directory / name).read_bytes)
            else:
                self.assertEqual((directory / name).read_bytes(), content, name)

    def unreadable(self, store):
        done = run(PLUMERIA, "scrub", store, "--json", "--data", check=False)
        findings = json.loads(done.stdout)["findings"]
        self.assertEqual((done.returncode, findings["damaged"]),
                         (4 if findings["unreadable"] else 0, []))
        return [one["path"] for one in findings["unreadable"]]

    def send(self, store, name, copy, *options):
        """Returns the sender's exit code."""
        return run("bash", "-c", '"$0" snapshot send "$1" "$2" "${@:4}" | "$0" snapshot receive '
                   '"$3"; exit "${PIPESTATUS[0]}"', PLUMERIA, store, name, copy, *options,
                   check=False).returncode

    def test_lost_data_cost_only_their_file(self):
        for victim, length in ("large", None), ("large", 5000), ("small", None), ("small", 9000):
            name = f"{victim}{length}"
            store, copy = self.make_store(name), self.world.directory / f"{name}.copy"
            self.harm(store, victim == "small", length)
            mount = self.world.mount(store, f"{name}.user")
            # Neither a write into the lost part nor a new small file may hide the loss.
            if victim == "large":
                self.assertErrno(errno.EIO, os.pwrite, self.open(mount / victim), b"x", 3 << 20)
                if not harness.ON_A_POOL:  # A pool reserves nothing.
                    self.assertErrno(errno.EIO, os.posix_fallocate, self.open(mount / victim), 0,
                                     SIZES[victim])
            else:
                last, file = SIZES[victim] - 1, self.open(mount / victim)
                self.assertErrno(errno.EIO, os.pwrite, file, b"xx" * 100, last - 199)
                self.assertErrno(errno.EIO, os.ftruncate, file, last - 199)
            write_synced(mount / "new", b"n" * 9000)
            self.assert_has_files(mount.path, victim)
            self.assertEqual(self.unreadable(mount.path), [f"/{victim}"])
            run(PLUMERIA, "snapshot", "create", mount.path, "hurt")
            self.assertEqual(self.send(mount.path, "hurt", copy, "--force"), 4)
            self.assert_has_files(self.world.mount(copy, f"{name}.reader").path, victim)
            (mount / victim).unlink()
            self.assertEqual(self.unreadable(mount.path), [])

    def test_a_snapshot_and_a_rollback_to_it_keep_a_loss_in_sight(self):
        def overwrite(store, offset, length):
            mount = self.world.mount(store, "m")
            with open(mount / "large", "r+b", buffering=0) as file:
                os.pwrite(file.fileno(), b"x" * length, offset)
            mount.umount()

        for is_cut_first in True, False:
            store = self.make_store(f"store{is_cut_first}")
            if not is_cut_first:
                overwrite(store, SIZES["large"] - 4096, 4096)
            self.harm(store, False, 5000)
            if is_cut_first:
                overwrite(store, 0, 100_000)
            self.assertEqual(self.send(store, "old", self.world.directory / "copy"), 4)
            run(PLUMERIA, "snapshot", "rollback", store, "old")
            self.assertEqual(self.unreadable(store), ["/large"])

    @harness.not_on_a_pool("the host's files")
    def test_a_rollback_keeps_the_islands_before_a_cut(self):
        store, island = self.world.mkfs("store", "--log-size", "1M"), os.urandom(100_000)
        offsets = 0, 5 << 20, 20 << 20, 40 << 20
        mount = self.world.mount(store, "m")
        with open(mount / "sparse", "wb", buffering=0) as file:
            for offset in offsets:
                os.pwrite(file.fileno(), island, offset)
            run(PLUMERIA, "snapshot", "create", mount.path, "old")
            for offset in offsets[1::2]:
                os.pwrite(file.fileno(), b"x" * len(island), offset)
        mount.umount()
        self.harm(store, False, 10 << 20)
        run(PLUMERIA, "snapshot", "rollback", store, "old")
        file = self.open(self.world.mount(store, "m") / "sparse", os.O_RDONLY)
        for offset in offsets[:2]:
            self.assertEqual(os.pread(file, len(island), offset), island)
        self.assertErrno(errno.EIO, os.pread, file, len(island), offsets[2])

    @harness.not_on_a_pool("the copy is a directory")
    def test_an_increment_keeps_a_loss_of_the_copy_in_sight(self):
        store, copy = self.make_store("store"), self.world.directory / "copy"
        self.assertEqual(self.send(store, "old", copy), 0)
        self.harm(copy, False, 5000)
        mount = self.world.mount(store, "m")
        with open(mount / "large", "ab") as file:
            file.write(os.urandom(100))
        run(PLUMERIA, "snapshot", "create", mount.path, "longer")
        done = run("bash", "-c", '"$0" snapshot send "$1" longer --since old | "$0" snapshot '
                   'receive "$2"', PLUMERIA, mount.path, copy, check=False)
        self.assertNotEqual(done.returncode, 0)
        self.assertIn("has lost data", done.stderr)
        self.assertEqual(self.unreadable(copy), ["/large"])

    @harness.not_on_a_pool("the host's files")
    def test_a_sparse_copy_of_a_store_lacks_nothing(self):
        store = self.make_store("store")
        mount = self.world.mount(store, "m")
        for name, size in ("zeros", 9 << 20), ("few zeros", 9000):
            self.files[name] = bytes(size)
            write_synced(mount / name, self.files[name])
        mount.umount()
        copy = self.world.directory / "copy"
        run("cp", "-a", "--sparse=always", store, copy)
        self.assertEqual(self.unreadable(copy), [])
        self.assert_has_files(self.world.mount(copy, "c").path)

    @harness.not_on_a_pool("the host's files")
    def test_each_control_file_has_a_way_out(self):
        """The store is used as it is, or is repaired, or its snapshot can still be sent."""
        sound = self.make_store("sound")
        names = [str(path.relative_to(sound)) for path in sound.rglob("*")
                 if path.is_file() and "segments" not in path.parts and path.name != "store"]
        self.assertLessEqual({"state", "leases", "history", "registers/view"}, set(names))
        damages = {"removed": lambda path: path.unlink(),
                   "cut": lambda path: os.truncate(path, path.stat().st_size // 3),
                   "wrong": lambda path: path.write_bytes(b"\xff" * path.stat().st_size)}
        store, copy = self.world.directory / "store", self.world.directory / "copy"
        for name in names:
            for kind, damage in damages.items():
                with self.subTest(name=name, kind=kind):
                    for one in (store, copy):
                        shutil.rmtree(one, ignore_errors=True)
                    run("cp", "-a", sound, store)
                    damage(store / name)
                    repaired = run(PLUMERIA, "fsck", "--repair", store, check=False)
                    saved = store
                    if repaired.returncode not in (0, 6):
                        self.assertRegex(name, "^(leases|registers/)", repaired.stderr)
                        self.assertEqual(self.send(store, "old", copy), 0)
                        saved = copy
                    self.assertEqual(self.unreadable(saved), [])
                    mount = self.world.mount(saved, "m")
                    self.assert_has_files(mount.path)
                    mount.umount()


if __name__ == "__main__":
    harness.main()
