#!/usr/bin/env python3
"""`plumeria upgrade`, and programs of other versions at a directory (docs/design/versions.md)."""
import errno
import json
import os
import struct
import time

import harness
from harness import PLUMERIA, rights_table, run, wire
from harness.versions import JOINED, check_all_refuse, join_by_hand, with_later_feature

SMALL_INODES = 4  # the one superblock feature that only mkfs can choose
FEATURES_OF_1_0 = 31


class Versions(harness.Case):
    def older_store(self, name="store", features=FEATURES_OF_1_0):
        store = self.world.mkfs(name, "--log-size", "1M")
        for segment in (0, 5):
            path = store / f"segments/regions/{segment:016x}"
            block = bytearray(path.read_bytes()[:4096])
            block[40] &= features
            block[161] = 0  # Its first quota does not upgrade it.
            head = wire.checksum(bytes(block[:16]), wire.checksum(bytes(16)))
            struct.pack_into("<Q", block, 16, wire.checksum(bytes(block[24:]), head))
            path.write_bytes(block)
        return store

    def set_quota(self, directory, check=True):
        directory.mkdir(exist_ok=True)
        return run(PLUMERIA, "quota", "set", directory, "--inodes", 10, check=check)

    def check_upgrade(self, name, mount):
        self.assertIn("plumeria upgrade", self.set_quota(mount / "tree", check=False).stderr)
        for has_changed in (True, False):
            told = json.loads(run(PLUMERIA, "upgrade", name, "--json").stdout)
            self.assertEqual((told["up_to_date"], told["changed"]), (True, has_changed))
        self.set_quota(mount / "tree")

    def test_a_store_from_before_the_first_release_is_refused_until_its_upgrade(self):
        store, point = self.older_store(features=SMALL_INODES), self.world.directory / "m"
        point.mkdir()
        done = run(PLUMERIA, "mount", store, point, "--foreground", check=False)
        self.assertEqual(done.returncode, 4)
        self.assertIn("run `plumeria upgrade`", done.stderr)
        run(PLUMERIA, "upgrade", store)
        os.symlink("x" * 4000, self.world.mount(store, "m") / "link")

    def test_an_old_mount_is_named_and_then_kept_out(self):
        server = self.world.serve(self.older_store(), lease=60)
        mount = self.world.mount(server, "m")
        self.assertEqual(join_by_hand(self, server.address, "program", has_log=False), JOINED)
        self.assertEqual(join_by_hand(self, server.address, "old:/mnt"), JOINED)
        for name in (server.address, server.store, mount.path):
            done = run(PLUMERIA, "upgrade", name, "--json", check=False)
            self.assertEqual(done.returncode, 3)
            self.assertIn("too old: the mount old:/mnt", done.stderr)
            (old,) = json.loads(done.stdout)["too_old"]
        run(PLUMERIA, "evict", old["lease"], "--store", server.address, "--now")
        self.check_upgrade(server.address, mount)
        self.assertEqual(join_by_hand(self, server.address, "late:/mnt"), wire.DENIED)
        self.assertEqual(join_by_hand(self, server.address, "late program", has_log=False), JOINED)

    def test_an_upgrade_reaches_backups_and_outlasts_a_rollback(self):
        store, copy = self.older_store(), self.world.directory / "copy"
        mount = self.world.mount(store, "m")
        run(PLUMERIA, "snapshot", "create", mount.path, "before")
        self.check_upgrade(mount.path, mount)
        run(PLUMERIA, "snapshot", "create", mount.path, "after")
        mount.umount()
        self.world.fsck(store)
        for what in ("before", "after --since before"):
            run("sh", "-c", f'"$0" snapshot send "$1" {what} | "$0" snapshot receive "$2"',
                PLUMERIA, store, copy)
        run(PLUMERIA, "snapshot", "rollback", store, "before")
        for one in (store, copy):
            self.world.fsck(one)
            self.set_quota(self.world.mount(one, f"{one.name}.mount") / "second tree")

    def test_an_upgrade_makes_the_losses_of_older_files_give_errors(self):
        for way in ("unused", "embedded", "served"):
            store = self.older_store(way)
            server = self.world.serve(store) if way == "served" else None
            mount = self.world.mount(server or store, f"{way}.before")
            os.mkdir(mount / "d")
            for name, size in (("small", 9000), ("large", 5 << 20)):
                (mount / "d" / name).write_bytes(os.urandom(size))
            self.assertIn("until `plumeria upgrade`", run(PLUMERIA, "scrub", mount.path).stdout)
            if way == "unused":
                mount.umount()
            run(PLUMERIA, "upgrade", store if way == "unused" else mount.path)
            if way != "unused":
                mount.umount()
            if server:
                server.stop()
            self.assertNotIn("upgrade", run(PLUMERIA, "scrub", store).stdout)
            for lost in (*store.glob("segments/*/8*"), store / f"segments/regions/{4:016x}"):
                lost.unlink()
            mount = self.world.mount(store, f"{way}.after")
            for name in ("small", "large"):
                self.assertErrno(errno.EIO, (mount / "d" / name).read_bytes)

    def test_a_store_with_a_later_feature_is_refused(self):
        store = self.world.mkfs("store", "--log-size", "1M")
        stream = rights_table.make_stream(self, store)
        run(PLUMERIA, "upgrade", store)
        slots = bytearray((store / "registers/view").read_bytes())
        for at in (0, len(slots) // 2):
            magic, sequence, size = struct.unpack_from("<QQQ", slots, at)
            view = with_later_feature(bytes(slots[at + 32:][:size]))
            struct.pack_into(f"<Q{size}s", slots, at + 24, wire.checksum(view, magic ^ sequence),
                             view)
        (store / "registers/view").write_bytes(slots)
        check_all_refuse(self, store, stream, "serve")
        self.assertEqual((store / "registers/view").read_bytes(), slots)

    @harness.slow
    def test_leases_last_while_their_holders_fail_the_handshake(self):
        server = self.world.serve(self.world.mkfs("store", "--log-size", "1M"), lease=2)
        join_by_hand(self, server.address, "old:/mnt")
        server.stop()
        self.assertIn("not connected: the mount old:/mnt",
                      run(PLUMERIA, "upgrade", server.store, check=False).stderr)
        server = self.world.serve(server.store, lease=2)
        for _ in range(30):
            wire.Client(server.address, None, wire.PROTOCOL_VERSION - 1).close()
            time.sleep(0.1)
        self.assertEqual(join_by_hand(self, server.address, "new:/mnt"), wire.DENIED)
        self.assertIn("cannot talk to the holders of leases, such as old:/mnt", server.messages())
        self.eventually(lambda: not server.status()["server"]["leases"], 30, "the lease runs out")


if __name__ == "__main__":
    harness.main()
