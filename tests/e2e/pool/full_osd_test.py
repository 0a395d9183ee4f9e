#!/usr/bin/env python3
"""An OSD on BlueStore is full. Mounts do not push it further, and go on when it has room again."""
import errno
import os
import threading
import time

import harness
from harness import PLUMERIA, run
from harness.ceph import POOL
from harness.loads import write_synced
from pool.case import TIMEOUT, PoolCase

MIB = 1 << 20


class FullOsd(PoolCase):
    lease = 20

    def setUp(self):
        super().setUp()
        self.world.cleanups.append(self.cluster.stop)  # It is not what the next test expects.
        self.store = self.world.mkfs()
        self.mount = self.world.mount(self.store, "a")

    def tell_osd(self, *words):
        return run("ceph", "--conf", self.cluster.conf, "tell", "osd.0", *words, timeout=60)

    def wait_for_flag(self, is_full):
        def has_it():
            pool, = (one for one in self.cluster.ceph("osd", "dump")["pools"]
                     if one["pool_name"] == POOL)
            return ("full" in pool["flags_names"].split(",")) == is_full
        self.eventually(has_it, TIMEOUT, f"the pool's flag is {is_full}")
        self.eventually(lambda: (os.statvfs(self.mount.path).f_bavail == 0) == is_full, TIMEOUT,
                        "the mount knows of it")

    def used(self):
        time.sleep(10)  # An OSD reports every few seconds.
        return self.cluster.ceph("osd", "df")["nodes"][0]["kb_used_data"] << 10

    def count_until_refused(self, call, paths):
        for done, path in enumerate(paths):
            try:
                call(path)
            except OSError as error:
                self.assertEqual(error.errno, errno.ENOSPC)
                return done
        return len(paths)

    def test_changes_of_many_inodes_under_a_snapshot(self):
        paths = [self.mount / str(number) for number in range(25_000)]  # 100 MiB of inodes
        for path in paths:
            path.touch()
        run(PLUMERIA, "snapshot", "create", self.mount.path, "old")
        self.tell_osd("injectfull", "full")
        self.wait_for_flag(is_full=True)
        before = self.used()

        self.assertEqual(self.count_until_refused(lambda path: path.chmod(0o600), paths), 0)
        removed = self.count_until_refused(os.unlink, paths)
        self.assertGreater(removed, 500)
        self.mount.umount()
        self.assertLess(self.used() - before, 60 * MIB)

        self.mount = self.world.mount(self.store, "a")
        run(PLUMERIA, "snapshot", "delete", self.mount.path, "old")
        for path in paths[removed:]:
            path.unlink()
        self.tell_osd("injectfull", "none")
        self.wait_for_flag(is_full=False)
        write_synced(self.mount / "new", bytes(MIB), os.O_CREAT)
        self.mount.umount()
        self.world.fsck(self.store)

    def test_at_the_failsafe_limit_changes_wait_and_none_is_lost(self):
        for name in ("kept", "removed"):
            write_synced(self.mount / name, b"text", os.O_CREAT)
        self.tell_osd("injectfull", "failsafe")
        self.wait_for_flag(is_full=True)
        (self.mount / "removed").unlink()
        directory = self.open(self.mount.path, os.O_RDONLY)
        results = []
        syncer = threading.Thread(target=lambda: results.append(os.fsync(directory)), daemon=True)
        syncer.start()
        syncer.join(1.5 * self.lease)
        self.assertEqual(results, [])

        self.tell_osd("injectfull", "none")
        syncer.join(TIMEOUT)
        self.assertEqual(results, [None])
        self.assertEqual(self.mount.status()["mount"]["rejoins"], 0)
        self.assertEqual(os.listdir(self.world.mount(self.store, "b").path), ["kept"])


if __name__ == "__main__":
    harness.main()
