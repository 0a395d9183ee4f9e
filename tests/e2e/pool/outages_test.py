#!/usr/bin/env python3
"""Ceph's daemons die or stop, its pool fills up or grows, while two mounts work. No lease is lost,
every fsynced byte is there, and fsck is clean."""
import errno
import itertools
import os
import signal
import time

import harness
from harness.ceph import POOL
from harness.loads import write_synced
from pool.case import LEASE, TIMEOUT, BusyCase, figure

MIB = 1 << 20


class OutageCase(BusyCase):
    def setUp(self):
        super().setUp()
        self.world.cleanups.append(self.cluster.stop)  # It is not what the next test expects.
        self.a, self.b = self.start_workers("ab")

    def control_osds(self):
        """Those with the object that has the view. Without it no lease can be renewed."""
        return self.cluster.osds_of(self.store, "control")

    def outlast(self, what):
        self.go_on(self.a, self.b)
        waited = max(load.longest.value for worker in self.workers for load in worker.loads)
        figure(f"{what}: the longest step took {waited:.1f} s")

    def wait_clean(self):
        """Waits until every placement group has all its copies where they belong."""
        def is_clean():
            states = self.cluster.ceph("status")["pgmap"]["pgs_by_state"]
            return [one["state_name"] for one in states] == ["active+clean"]
        self.eventually(is_clean, 300, "Ceph has recovered")


class Daemons(OutageCase):
    def test_kill_an_osd(self):
        self.cluster.signal(self.control_osds()[0], signal.SIGKILL)
        self.outlast("an OSD is killed")
        self.finish()

    @harness.release_only
    def test_stop_an_osd_for_40_seconds(self):
        with self.cluster.stopped(self.control_osds()[0]):
            time.sleep(40)
        self.outlast("an OSD is stopped for 40 s")
        self.finish()

    @harness.release_only
    def test_stop_both_copies_for_longer_than_the_revoke_deadline(self):
        """The view keeps one copy, so the coordinator goes on while mounts cannot write back."""
        spared = self.control_osds()[0]
        with self.cluster.stopped(*({f"osd.{number}" for number in range(3)} - {spared})):
            time.sleep(120)
        self.outlast("two OSDs are stopped for 120 s")
        self.finish()

    def test_stop_the_monitor_for_10_seconds(self):
        with self.cluster.stopped("mon"):
            end = time.monotonic() + 10
            while time.monotonic() < end:
                self.go_on(self.a, self.b)
        self.outlast("the monitor is stopped for 10 s")
        self.finish()

    def test_a_mount_that_dies_without_a_monitor_is_recovered_when_that_is_back(self):
        with self.cluster.stopped("mon"):
            self.kill(self.a)
            time.sleep(10)
        self.wait_recovered(mounts=1, survivor=self.b)
        self.finish()


class Space(OutageCase):
    def is_full(self):
        pool, = (one for one in self.cluster.ceph("osd", "dump")["pools"]
                 if one["pool_name"] == POOL)
        return "full_quota" in pool["flags_names"]

    def stored(self):
        pool, = (one for one in self.cluster.ceph("df")["pools"] if one["name"] == POOL)
        return pool["stats"]["stored"]

    def set_quota(self, size):
        self.cluster.ceph("osd", "pool", "set-quota", POOL, "max_bytes", size)

    def fill(self, directory, content):
        """Returns the files that were fsynced before the first error, which must be ENOSPC."""
        directory.mkdir()
        with self.assertRaises(OSError) as caught:
            for number in itertools.count():
                with open(directory / str(number), "wb") as file:
                    file.write(content)
                    file.flush()
                    os.fsync(file.fileno())
                time.sleep(0.05)  # Ceph notices a second or two late.
        self.assertEqual(caught.exception.errno, errno.ENOSPC)
        return [str(done) for done in range(number)]

    @staticmethod
    def has_space(path):
        try:
            write_synced(path, bytes(MIB), os.O_CREAT | os.O_TRUNC)
            return True
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise
            return False

    def test_a_pool_over_its_quota(self):
        a, b, content = self.a.mount, self.b.mount, self.rng.randbytes(4 * MIB)
        quota = self.stored() + 128 * MIB
        self.set_quota(quota)
        self.eventually(lambda: os.statvfs(a.path).f_blocks * 4096 <= quota, 30, "df has the quota")
        self.a.is_working = self.b.is_working = False  # Their loads run until they get ENOSPC.
        files = self.fill(a / "filler", content)
        self.assertGreater(len(files), 8)
        # The mounts stop short of the quota when they can. Ceph itself must refuse, too. The new
        # quota leaves room for what stays without the filler: the loads' files, and the logs.
        self.set_quota(self.stored() - 16 * MIB)
        self.eventually(self.is_full, 60, "Ceph marks the pool as full")
        time.sleep(1.5 * LEASE)
        self.assertFalse(self.has_space(b / "more"))
        self.assertLessEqual({load.error.value for load in self.a.loads + self.b.loads},
                             {0, errno.ENOSPC})

        removed = files.pop()
        os.unlink(a / "filler" / removed)
        harness.run("sync", a / "filler")  # Now only the log of a has this change.
        self.kill(self.a)
        self.assertNotIn(removed, os.listdir(b / "filler"))
        self.wait_recovered(mounts=1)
        for name in files:
            self.assertEqual((b / "filler" / name).read_bytes(), content, name)
        self.assertTrue(self.is_full())

        harness.run("rm", "-r", b / "filler")
        self.eventually(lambda: not self.is_full(), TIMEOUT, "the pool is below its quota")
        self.eventually(lambda: self.has_space(b / "more"), TIMEOUT, "writing works again")
        self.assertEqual(b.status()["mount"]["rejoins"], 0)
        self.finish()

    def test_an_osd_that_is_added_is_used_and_df_grows(self):
        def size():
            return os.statvfs(self.a.mount.path).f_blocks

        def objects_on_it():
            groups = self.cluster.ceph("pg", "ls-by-osd", "3").get("pg_stats", [])
            return sum(group["stat_sum"]["num_objects"] for group in groups)
        before = size()
        self.cluster.script("osd", 3)
        self.eventually(objects_on_it, 300, "the new OSD gets objects")
        self.wait_clean()
        moved = objects_on_it()
        self.eventually(lambda: objects_on_it() > moved, TIMEOUT, "new objects go to it")
        self.eventually(lambda: size() > 1.2 * before, TIMEOUT, "df grows by about a third")
        self.outlast("an OSD is added")
        self.finish()


if __name__ == "__main__":
    harness.main()
