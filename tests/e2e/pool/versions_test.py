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
        self.change_view(versions.of_previous_release)
        mount = self.world.mount(self.store, "m")
        stream = rights_table.make_stream(self, self.store)
        self.assertIn("is upgraded", run(PLUMERIA, "upgrade", mount.path).stdout)
        mount.umount()
        self.change_view(versions.of_next_release)
        versions.check_all_refuse(self, self.store, stream, "lockd")


if __name__ == "__main__":
    harness.main()
