#!/usr/bin/env python3
"""`plumeria upgrade`, and programs of other versions at a directory (docs/design/versions.md)."""
import json
import struct
import time

import harness
from harness import PLUMERIA, rights_table, run, versions, wire
from harness.versions import FEATURES_OF_1_1, FEATURES_OF_1_2, JOINED, join_by_hand


def change_superblocks(store, features):
    for segment in (0, 5):
        path = store / f"segments/regions/{segment:016x}"
        path.write_bytes(versions.with_features(path.read_bytes(), features))


def change_view(store, change):
    slots = bytearray((store / "registers/view").read_bytes())
    for at in (0, len(slots) // 2):
        magic, sequence, size = struct.unpack_from("<QQQ", slots, at)
        if size > 0:
            view = change(bytes(slots[at + 32:][:size]))
            struct.pack_into(f"<Q{size}s", slots, at + 24, wire.checksum(view, magic ^ sequence),
                             view)
    (store / "registers/view").write_bytes(slots)


def contents(store):
    return {path: path.read_bytes() for path in store.rglob("*") if path.is_file()}


class Versions(harness.Case):
    def new_store(self, name="store"):
        return self.world.mkfs(name, "--log-size", "1M")

    def store_of_1_2(self, name="store"):
        store = self.new_store(name)
        change_superblocks(store, FEATURES_OF_1_2)
        change_view(store, versions.without_features)
        return store

    def set_quota(self, directory):
        directory.mkdir()
        return run(PLUMERIA, "quota", "set", directory, "--inodes", 10).stderr

    def upgrade(self, name):
        told = json.loads(run(PLUMERIA, "upgrade", name, "--json").stdout)
        self.assertTrue(told["up_to_date"])
        return told["changed"]

    def test_a_new_store_needs_no_upgrade(self):
        self.assertFalse(self.upgrade(self.new_store()))

    def test_a_store_of_1_2_is_upgraded_on_request_or_for_its_first_quota(self):
        for way in ("embedded", "served"):
            asked, unasked = (self.store_of_1_2(f"{way}{number}") for number in (1, 2))
            asked, unasked = (
                self.world.mount(self.world.serve(one) if way == "served" else one, f"{one.name}.m")
                for one in (asked, unasked))
            self.assertEqual([self.upgrade(asked.path) for _ in range(2)], [True, False])
            self.assertEqual(self.set_quota(asked / "tree"), "")
            self.assertIn("is upgraded", self.set_quota(unasked / "tree"))

    def test_an_upgrade_names_a_mount_that_lacks_a_feature(self):
        server = self.world.serve(self.store_of_1_2(), lease=60)
        mount = self.world.mount(server, "m")
        self.assertEqual(join_by_hand(self, server.address, "program", has_log=False), JOINED)
        self.assertEqual(join_by_hand(self, server.address, "old:/mnt"), JOINED)
        for name in (server.address, server.store, mount.path):
            done = run(PLUMERIA, "upgrade", name, "--json", check=False)
            self.assertEqual(done.returncode, 3)
            self.assertIn("too old: the mount old:/mnt", done.stderr)
            (old,) = json.loads(done.stdout)["too_old"]
        run(PLUMERIA, "evict", old["lease"], "--store", server.address, "--now")
        self.assertTrue(self.upgrade(server.address))

    def test_a_store_of_1_1_is_refused_and_stays_as_it_is(self):
        store = self.store_of_1_2()
        stream = rights_table.make_stream(self, store)
        change_superblocks(store, FEATURES_OF_1_1)
        before = contents(store)
        more = (f"snapshot list {store}", f"snapshot delete {store} s", f"scrub {store}",
                f"snapshot send {store} s >/dev/null")
        versions.check_all_refuse(self, store, stream, "serve", versions.EARLIER, more)
        self.assertEqual(contents(store), before)

    def test_a_store_of_1_1_that_1_2_has_upgraded_works_and_so_do_its_copies(self):
        store, copy = self.new_store(), self.world.directory / "copy"
        change_superblocks(store, FEATURES_OF_1_1)
        mount = self.world.mount(store, "m")
        self.assertEqual(self.set_quota(mount / "tree"), "")
        run(PLUMERIA, "snapshot", "create", mount.path, "s")
        mount.umount()
        run("sh", "-c", '"$0" snapshot send "$1" s | "$0" snapshot receive "$2"',
            PLUMERIA, store, copy)
        for one in (store, copy):
            run(PLUMERIA, "snapshot", "rollback", one, "s")
            self.world.fsck(one)
            self.set_quota(self.world.mount(one, f"{one.name}.mount") / "second tree")

    def test_a_store_with_a_later_feature_is_refused(self):
        store = self.new_store()
        stream = rights_table.make_stream(self, store)
        change_view(store, versions.with_later_feature)
        before = (store / "registers/view").read_bytes()
        versions.check_all_refuse(self, store, stream, "serve")
        self.assertEqual((store / "registers/view").read_bytes(), before)

    @harness.slow
    def test_leases_last_while_their_holders_fail_the_handshake(self):
        server = self.world.serve(self.store_of_1_2(), lease=2)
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
        self.eventually(lambda: server.status()["server"]["leases"][0]["left_ms"] == 0, 30,
                        "the lease runs out")


if __name__ == "__main__":
    harness.main()
