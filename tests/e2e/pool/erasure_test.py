#!/usr/bin/env python3
"""A store whose large files are on an erasure-coded pool (2+1). Needs PLUMERIA_POOL=erasure."""
import errno
import json
import os
import signal
import subprocess
import time

import harness
from commands.backup_test import Backups, receive, send
from commands.snapshot_test import MIB, describe, snapshot
from harness import PLUMERIA, run
from harness.ceph import DATA_POOL, POOL, namespace_of
from harness.loads import write_synced
from pool.case import TIMEOUT, BusyCase, PoolCase, figure


class Commands(Backups, PoolCase):
    def names(self, store, pool=DATA_POOL):
        return sorted(name for space, name in self.cluster.objects(pool)
                      if space == namespace_of(store))

    def refused(self, code, text, *words):
        done = run(PLUMERIA, *words, check=False)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        self.assertIn(text, done.stdout + done.stderr)

    def new_pool(self, name, *options):
        self.cluster.ceph("osd", "pool", "create", name, 4, 4, *options)

    def test_snapshots_backups_and_destroy(self):
        plain, copy = self.world.new_url(), self.world.new_url()
        run(PLUMERIA, "mkfs", plain)  # From now on the pools' snapshot ids differ.
        store = self.world.mkfs()
        mount = self.make_original(store)
        self.assertEqual(describe(mount / ".snapshots/monday"), self.monday)
        run(PLUMERIA, "scrub", store, "--data")
        mount.umount()

        full = send(store, "monday")
        self.assertEqual(receive(plain, full, "--data-pool", DATA_POOL).returncode, 2)
        self.assertEqual(receive(copy, full, "--data-pool", DATA_POOL).stderr, b"")
        self.receives(copy, send(store, "tuesday", "monday"))
        self.assert_holds(copy, self.tuesday)
        snapshot("rollback", store, "monday")
        self.assert_holds(store, self.monday)
        for one in store, copy:
            self.assertEqual(self.world.status(one)["store"]["data_pool"], DATA_POOL)
            self.assertTrue(any(name.startswith("8") for name in self.names(one)))
            self.assertFalse(any(name.startswith("8") for name in self.names(one, POOL)))
            run(PLUMERIA, "destroy", "--yes", one)
            self.eventually(lambda: not self.names(one) + self.names(one, POOL), TIMEOUT,
                            "objects and clones are gone")

    def test_fsck_and_scrub_name_a_file_that_has_lost_an_object(self):
        store = self.world.mkfs()
        mount = self.world.mount(store, "m")
        write_synced(mount / "victim", os.urandom(10 * MIB))
        mount.umount()
        self.cluster.rados("-N", namespace_of(store), "rm", self.names(store)[1], pool=DATA_POOL)
        self.refused(8, "/victim", "fsck", store)
        self.refused(4, "/victim", "scrub", store)

    def test_the_command_in_the_refusal_allows_overwrites(self):
        self.new_pool("appending", "erasure", DATA_POOL)
        store, remedy = self.world.new_url(), "ceph osd pool set appending allow_ec_overwrites true"
        self.refused(1, remedy, "mkfs", store, "--data-pool", "appending")
        run(*remedy.split())
        made = run(PLUMERIA, "mkfs", store, "--data-pool", "appending", "--json").stdout
        self.assertEqual(json.loads(made), {"store": store, "label": "", "data_pool": "appending"})
        self.cluster.ceph("osd", "pool", "rename", "appending", "renamed")
        self.assertEqual(self.world.status(store)["store"]["data_pool"], "renamed")
        self.cluster.ceph("osd", "pool", "rm", "renamed", "renamed",
                          "--yes-i-really-really-mean-it")
        self.refused(4, "has been deleted", "fsck", store)
        run(PLUMERIA, "destroy", "--yes", store)
        self.assertEqual(self.names(store, POOL), [])

    def test_further_refusals(self):
        mkfs, keyring = ("mkfs", "--data-pool", DATA_POOL), self.world.directory / "keyring"
        self.refused(2, "rados://", *mkfs, self.world.directory / "store")
        self.new_pool("second")
        self.refused(1, "another name", *mkfs, f"rados://second/{namespace_of(self.world.mkfs())}")
        run("ceph", "auth", "get-or-create", "client.half", "mon", "profile rbd",
            "osd", f"allow rw pool={POOL}", "-o", keyring)
        self.refused(1, f", allow rw pool={DATA_POOL}", *mkfs, self.world.new_url(),
                     "--ceph-user", "half", "--ceph-keyring", keyring)

    def test_df_shows_the_data_pool_and_either_pool_can_be_full(self):
        def set_quota(pool, size):
            self.cluster.ceph("osd", "pool", "set-quota", pool, "max_bytes", size)

        def wait_for(condition, what):
            self.eventually(lambda: condition(os.statvfs(mount.path)), TIMEOUT, what)
        self.world.cleanups.append(self.cluster.stop)  # The next test expects no quota.
        mount = self.world.mount(self.world.mkfs(), "m")
        set_quota(DATA_POOL, 512 * MIB)
        wait_for(lambda df: df.f_blocks * df.f_frsize == 512 * MIB, "df has the quota")
        for pool in POOL, DATA_POOL:
            write_synced(mount / pool, os.urandom(MIB))
            set_quota(pool, 1)
            wait_for(lambda df: df.f_bavail == 0, f"{pool} is full")
            with self.assertRaises(OSError) as caught:
                for _ in range(100):  # A mount uses its last figure for a second.
                    write_synced(mount / pool, bytes(MIB), os.O_APPEND)
            self.assertEqual(caught.exception.errno, errno.ENOSPC)
            os.unlink(mount / pool)
            set_quota(pool, 0)
            wait_for(lambda df: df.f_bavail > 0, "there is space again")

    def test_raw_space_beside_three_copies(self):
        def raw_share(name):
            pool, = (one for one in self.cluster.ceph("df")["pools"] if one["name"] == name)
            return round(pool["stats"]["bytes_used"] / (64 * MIB), 2)
        self.new_pool("coded", "erasure", DATA_POOL)
        self.cluster.ceph("osd", "pool", "set", "coded", "allow_ec_overwrites", "true")
        self.new_pool("copied", "--size", 3)
        for name, share in ("coded", 1.5), ("copied", 3):
            store = self.world.new_url()
            run(PLUMERIA, "mkfs", store, "--data-pool", name)
            write_synced(self.world.mount(store, name) / "file", os.urandom(64 * MIB))
            self.eventually(lambda: raw_share(name) == share, TIMEOUT, "Ceph has counted the file")
            figure(f"{name}: {raw_share(name)} raw bytes for each byte of a file")


class Faults(BusyCase):
    def test_each_osd_is_killed_during_overwrites(self):
        def overwrite():
            for _ in range(30):
                data = self.rng.randbytes(self.rng.randrange(1, 200_000))
                offset = self.rng.randrange(len(content) - len(data))
                os.pwrite(file.fileno(), data, offset)
                content[offset:offset + len(data)] = data

        def is_clean():
            states = self.cluster.ceph("status")["pgmap"]["pgs_by_state"]
            return [one["state_name"] for one in states] == ["active+clean"]
        self.world.cleanups.append(self.cluster.stop)
        a, b = self.start_workers("ab")
        content = bytearray(self.rng.randbytes(16 * MIB))
        write_synced(a.mount / "image", content)
        for osd in range(3):
            with open(a.mount / "image", "r+b") as file:
                overwrite()
                with subprocess.Popen(["sync", file.name]) as syncing:
                    time.sleep(self.rng.random() / 20)
                    self.cluster.signal(f"osd.{osd}", signal.SIGKILL)
                    overwrite()
                self.assertEqual(syncing.returncode, 0)
                os.fsync(file.fileno())
            self.assertTrue((b.mount / "image").read_bytes() == content, f"without osd.{osd}")
            if osd < 2:
                self.eventually(lambda: not is_clean(), TIMEOUT, "Ceph misses the OSD")
                self.cluster.script("osd", osd)
                self.eventually(is_clean, 300, "Ceph has recovered")
        self.kill(a)  # Its fence and its replay find a degraded pool.
        self.wait_recovered(mounts=1, survivor=b)
        self.finish()


if __name__ == "__main__":
    harness.main()
