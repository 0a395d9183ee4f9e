#!/usr/bin/env python3
"""A cluster of the last release is upgraded machine by machine, while it is being used."""
import os

import harness
from harness import PLUMERIA, earlier, run
from harness.inotify import Watcher
from harness.loads import FsyncLoad, go_on, start_loads
from harness.quotas import PAGE, counted, fill, quota, usage

PAUSE = 0.01  # seconds between the steps of a load


class RollingUpgrade(harness.Case):
    seconds = 600

    @classmethod
    def setUpClass(cls):
        cls.previous = earlier.program(earlier.LAST)

    def setUp(self):
        super().setUp()
        with earlier.running(self.previous):
            self.store = self.world.mkfs("store", "--log-size", "8M", "--lease", 10)
            self.server = self.world.serve(self.store)
            self.mounts = [self.world.mount(self.server, name) for name in "abc"]
        self.a, self.b, self.c = self.mounts
        self.assertEqual({mount.status()["version"] for mount in self.mounts}, {earlier.LAST})
        self.loads = []
        for mount in self.mounts:
            self.loads += start_loads(mount, mount.path.name, PAUSE)
            self.loads.append(FsyncLoad(mount / "shared", prefix=mount.path.name, pause=PAUSE))
        for load in self.loads:
            self.addCleanup(load.stop)
        go_on(*self.loads)

    def replace_server(self):
        self.server.stop()
        self.server = self.world.serve(self.store, port=self.server.port)
        go_on(*self.loads)

    def take_over(self, mount, *options):
        mount.take_over(*options)
        go_on(*self.loads)

    def assertRuns(self, mount, program):
        """Between two releases, both programs show the same version."""
        self.assertTrue(os.path.samefile(f"/proc/{mount.status()['pid']}/exe", program))

    def watch(self, mount):
        watcher = Watcher(mount.path, *{load.directory.name for load in self.loads})
        self.addCleanup(watcher.close)
        return watcher

    def check_that_nothing_is_lost(self):
        for load in self.loads:
            load.stop()
        for mount in self.mounts:
            for load in self.loads:
                load.check(mount / load.directory.name)
            self.assertEqual(mount.status()["mount"]["rejoins"], 0)
        for mount in self.mounts:
            mount.umount()
        self.server.stop()
        self.world.fsck(self.store)

    def test_the_mounts_first_and_the_store_last(self):
        for mount in self.mounts:
            self.take_over(mount)
            self.assertRuns(mount, PLUMERIA)
        self.replace_server()
        self.assertIn("is upgraded", run(PLUMERIA, "upgrade", self.a.path).stdout)
        go_on(*self.loads)
        done = run(self.previous, "mount", "--take-over", self.a.path, check=False)
        self.assertIn("upgrade this program", done.stderr)
        self.check_that_nothing_is_lost()
        self.assertIn("upgrade this program",
                      run(self.previous, "fsck", self.store, check=False).stderr)

    def test_an_upgrade_waits_for_every_daemon(self):
        def refusal():
            return run(PLUMERIA, "upgrade", self.a.path, check=False).stderr

        self.take_over(self.a)
        self.take_over(self.b)
        self.assertIn("too old: the coordinator", refusal())
        self.replace_server()
        self.assertRegex(refusal(), f"too old: the mount [^,]*{self.c.path.name} ")
        self.check_that_nothing_is_lost()

    def test_the_server_first_and_with_events(self):
        self.replace_server()
        watcher = self.watch(self.b)
        self.take_over(self.b, "-o", "events")
        self.take_over(self.a)
        for name in "ac":
            watcher.until(lambda events, prefix=f"{name}-files/":
                          any(one.path.startswith(prefix) for one in events))
        self.take_over(self.c)
        self.assertIn("is upgraded", run(PLUMERIA, "upgrade", self.a.path).stdout)
        self.check_that_nothing_is_lost()

    def test_forth_and_back(self):
        for program in (PLUMERIA, self.previous):
            with earlier.running(program):
                self.take_over(self.a)
                self.replace_server()
                self.take_over(self.b)
            self.assertRuns(self.b, program)
        self.check_that_nothing_is_lost()

    def test_the_first_quota_is_set_halfway_and_binds_the_old_mounts(self):
        self.take_over(self.a)
        tree = self.a / "tree"
        tree.mkdir()
        quota("set", tree, "--bytes", 4 * PAGE)
        self.assertIn(fill(self.c / "tree/file"), range(1, 4))
        self.eventually(lambda: usage(tree) == counted(tree), 10, "all is counted")
        self.check_that_nothing_is_lost()


if __name__ == "__main__":
    harness.main()
