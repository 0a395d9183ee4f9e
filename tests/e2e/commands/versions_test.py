#!/usr/bin/env python3
"""`plumeria upgrade`, and programs of other versions at a directory (docs/design/versions.md)."""
import json
import struct

import harness
from harness import PLUMERIA, rights_table, run, versions, wire
from harness.loads import go_on, start_loads
from harness.versions import JOINED, join_by_hand


def change_view(store, change):
    slots = bytearray((store / "registers/view").read_bytes())
    for at in (0, len(slots) // 2):
        magic, sequence, size = struct.unpack_from("<QQQ", slots, at)
        if size > 0:
            view = change(bytes(slots[at + 32:][:size]))
            struct.pack_into(f"<Q{size}s", slots, at + 24, wire.checksum(view, magic ^ sequence),
                             view)
    (store / "registers/view").write_bytes(slots)


class Versions(harness.Case):
    def new_store(self, name="store"):
        return self.world.mkfs(name, "--log-size", "1M")

    def previous_store(self, name="store"):
        store = self.new_store(name)
        change_view(store, versions.of_previous_release)
        return store

    def upgrade(self, name):
        told = json.loads(run(PLUMERIA, "upgrade", name, "--json").stdout)
        self.assertTrue(told["up_to_date"])
        return told["changed"]

    def test_a_new_store_needs_no_upgrade(self):
        self.assertFalse(self.upgrade(self.new_store()))

    def test_a_store_of_the_previous_release_is_upgraded_unused_or_under_load(self):
        unused = self.previous_store("unused")
        self.assertEqual([self.upgrade(unused) for _ in range(2)], [True, False])
        for way in ("embedded", "served"):
            store = self.previous_store(way)
            mount = self.world.mount(self.world.serve(store) if way == "served" else store,
                                     f"{way}.m")
            loads = start_loads(mount, "load", 0.01)
            for load in loads:
                self.addCleanup(load.stop)
            go_on(*loads)
            self.assertEqual([self.upgrade(mount.path) for _ in range(2)], [True, False])
            go_on(*loads)
            for load in loads:
                load.stop()
                load.check(mount / load.directory.name)
            self.assertEqual(mount.status()["mount"]["rejoins"], 0)

    def test_an_upgrade_names_a_mount_that_is_too_old_and_then_keeps_it_out(self):
        server = self.world.serve(self.previous_store(), lease=60)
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
        self.assertEqual(join_by_hand(self, server.address, "late:/mnt"), wire.DENIED)
        self.assertEqual(join_by_hand(self, server.address, "late program", has_log=False), JOINED)

    def test_a_store_of_a_later_release_is_refused(self):
        store = self.new_store()
        stream = rights_table.make_stream(self, store)
        change_view(store, versions.of_next_release)
        before = (store / "registers/view").read_bytes()
        versions.check_all_refuse(self, store, stream, "serve")
        self.assertEqual((store / "registers/view").read_bytes(), before)

    def test_an_upgrade_names_a_mount_that_is_not_connected(self):
        server = self.world.serve(self.previous_store(), lease=60)
        join_by_hand(self, server.address, "old:/mnt")
        server.stop()
        self.assertIn("not connected: the mount old:/mnt",
                      run(PLUMERIA, "upgrade", server.store, check=False).stderr)


if __name__ == "__main__":
    harness.main()
