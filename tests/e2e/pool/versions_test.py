#!/usr/bin/env python3
"""`plumeria upgrade`, and programs of other versions on a pool (docs/design/versions.md)."""
import signal
import struct

import harness
from harness import PLUMERIA, rights_table, run, versions, wire
from harness.ceph import POOL, namespace_of
from harness.pool import Lockd
from pool.case import TIMEOUT, PoolCase


class Versions(PoolCase):
    lease = 20

    def setUp(self):
        super().setUp()
        self.store = self.world.mkfs("store", "--log-size", "1M")

    @harness.stops_daemons
    def test_a_machine_of_another_protocol_expels_nobody(self):
        def wait_for_abstention(lockd):
            self.eventually(lambda: "does not stand for election" in lockd.messages(), TIMEOUT,
                            "the newcomer abstains")

        old = Lockd(self.world, self.store).wait_elected()
        mount = self.world.mount(self.store, "old")
        point = self.world.directory / "new"
        point.mkdir()
        with versions.other_protocol(self.world.directory):
            early = Lockd(self.world, self.store)
            for command in (("mount", self.store, point, "-f"), ("status", self.store)):
                done = run(PLUMERIA, *command, check=False)
                self.assertEqual(done.returncode, 4, done.stderr)
                self.assertIn("speaks protocol version", done.stderr)
            wait_for_abstention(early)
            # This one finds no coordinator, and so can only learn from the mount.
            mount.signal(signal.SIGSTOP)
            old.stop()
            late = Lockd(self.world, self.store).wait_elected()
        mount.signal(signal.SIGCONT)
        wait_for_abstention(late)
        (mount / "directory").mkdir()
        self.assertEqual(mount.status()["mount"]["rejoins"], 0)
        self.assertNotIn("this process is the coordinator", early.messages())

    @harness.stops_daemons
    def test_a_mount_stops_if_the_view_goes_back_in_time(self):
        rados = ("rados", "-p", POOL, "-N", namespace_of(self.store))
        saved = {f"{name}/view": self.world.directory / name for name in ("version", "register")}
        lockd = Lockd(self.world, self.store).wait_elected()
        for key, value in saved.items():
            run(*rados, "getomapval", "control", key, value)
        self.world.mount(self.store, "earlier").umount()
        mount = self.world.mount(self.store, "m")
        lockd.signal(signal.SIGSTOP)
        for key, value in saved.items():
            run("sh", "-c", '"$@" <"$0"', value, *rados, "setomapval", "control", key)
        lockd.kill()
        self.eventually(lambda: "back in time" in mount.messages(), TIMEOUT, "the mount notices")

    def change_view(self, change):
        self.world.fsck(self.store)  # It waits for the end of the coordinator.
        rados = ("rados", "-p", POOL, "-N", namespace_of(self.store))
        value, key = self.world.directory / "value", "register/view"
        run(*rados, "getomapval", "control", key, value)
        view = change(value.read_bytes()[:-8])
        checksum = wire.checksum(view, wire.checksum(key.encode()))
        value.write_bytes(view + struct.pack("<Q", checksum))
        run("sh", "-c", '"$@" <"$0"', value, *rados, "setomapval", "control", key)

    def test_an_upgrade_in_use_and_a_later_one(self):
        self.change_view(versions.without_features)
        mount = self.world.mount(self.store, "m")
        stream = rights_table.make_stream(self, self.store)
        self.assertIn("is upgraded", run(PLUMERIA, "upgrade", mount.path).stdout)
        mount.umount()
        self.change_view(versions.with_later_feature)
        versions.check_all_refuse(self, self.store, stream, "lockd")

    def test_a_store_of_1_1_is_refused(self):
        stream = rights_table.make_stream(self, self.store)
        self.change_view(versions.without_features)
        rados = ("rados", "-p", POOL, "-N", namespace_of(self.store))
        block, name = self.world.directory / "block", f"{0:016x}.{0:016x}"
        run(*rados, "get", name, block)
        block.write_bytes(versions.with_features(block.read_bytes(), versions.FEATURES_OF_1_1))
        run(*rados, "put", name, block)
        more = (f"snapshot list {self.store}", f"snapshot delete {self.store} s")
        versions.check_all_refuse(self, self.store, stream, "lockd", versions.EARLIER, more)


if __name__ == "__main__":
    harness.main()
