#!/usr/bin/env python3
"""`snapshot send`, `receive` and `rollback` with stores on a pool."""
import json

import harness
from commands.backup_test import Backups, send
from commands.snapshot_test import KIB, MIB, create, describe, names, snapshot
from harness.ceph import POOL
from pool.case import TIMEOUT, PoolCase

# Overwrites both superblocks as any writer could. Only Debian's own Python has the module.
DESTROY_SUPERBLOCKS = """
import rados, sys
conf, pool, store, *snapshots = sys.argv[1:]
with rados.Rados(conffile=conf) as cluster, cluster.open_ioctx(pool) as objects:
    objects.set_namespace(store)
    objects.set_self_managed_snap_write([int(one) for one in snapshots])
    for segment in 0, 5:
        objects.write(f"{segment:016x}.{0:016x}", b"x" * 4096)
"""


class Commands(Backups, PoolCase):
    def test_a_move_from_a_directory_to_a_pool_and_back(self):
        directory = harness.World.mkfs(self.world)
        self.make_original(directory).umount()
        pool = self.world.new_url()
        self.receives(pool, send(directory, "monday"))
        self.assert_holds(pool, self.monday)
        self.receives(pool, send(directory, "tuesday", "monday"))

        mount = self.world.mount(pool, "moved")
        self.assertEqual(describe(mount.path), self.tuesday)
        with open(mount / "large", "r+b") as file:
            file.seek(4 * MIB)
            file.write(b"on the pool")
        wednesday = describe(mount.path)
        create(mount.path, "wednesday")
        back = send(mount.path, "wednesday", "tuesday")
        self.assertLess(len(back), 64 * KIB)
        self.receives(directory, back)
        self.assert_holds(directory, wednesday)
        fresh = self.world.directory / "fresh"
        self.receives(fresh, send(pool, "wednesday"))
        self.assert_holds(fresh, wednesday)

    def test_a_stream_has_nothing_that_was_removed(self):
        self.check_only_files_travel(self.world.mkfs(), self.world.new_url())

    def test_rollback_and_an_interrupted_receive(self):
        store, copy = self.world.mkfs(), self.world.new_url()
        mount = self.make_original(store)
        self.assertEqual(snapshot("rollback", store, "monday", check=False).returncode, 3)
        mount.umount()
        snapshot("rollback", store, "monday")
        self.assert_holds(store, self.monday)

        incremental = send(store, "tuesday", "monday")
        self.receives(copy, send(store, "monday"))
        self.interrupt_receive(copy, incremental)
        self.assert_half_restored(copy, "snapshot rollback STORE monday", "lockd")
        self.assert_needed(copy, "monday")
        self.receives(copy, incremental)
        self.assert_holds(copy, self.tuesday)

    @harness.slow
    def test_snapshots_outlast_the_superblocks_of_the_present(self):
        store = self.world.mkfs()
        self.make_original(store).umount()
        stream = send(store, "monday")
        ids = [one["id"] for one in json.loads(snapshot("list", store, "--json").stdout)]
        harness.run("/usr/bin/python3", "-c", DESTROY_SUPERBLOCKS, self.cluster.conf, POOL,
                    store.rsplit("/", 1)[1], *ids)
        self.assertNotEqual(harness.run(harness.PLUMERIA, "fsck", store, check=False).returncode, 0)
        self.assertEqual(names(store), ["monday", "tuesday"])
        self.assertEqual(send(store, "monday"), stream)
        snapshot("rollback", store, "monday")
        self.assert_holds(store, self.monday)

    @harness.slow
    def test_a_pool_over_its_quota_takes_only_the_repair(self):
        self.world.cleanups.append(self.cluster.stop)  # The next test expects no quota.
        store, copy = self.world.mkfs(), self.world.new_url()
        self.make_original(store).umount()
        incremental = send(store, "tuesday", "monday")
        self.receives(copy, send(store, "monday"))
        self.interrupt_receive(copy, incremental)
        self.cluster.ceph("osd", "pool", "set-quota", POOL, "max_bytes", MIB)
        self.eventually(lambda: "full_quota" in str(self.cluster.ceph("osd", "dump")["pools"]),
                        TIMEOUT, "Ceph marks the pool as full")
        self.assertIn("no space", snapshot("rollback", store, "monday", check=False).stderr)
        self.assert_holds(store, self.tuesday)
        snapshot("rollback", copy, "monday")
        self.refuses(copy, incremental, 1, "nothing was changed")
        self.assert_holds(copy, self.monday)


if __name__ == "__main__":
    harness.main()
