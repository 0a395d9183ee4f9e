#!/usr/bin/env python3
"""A cluster of the real version 1.1 is upgraded machine by machine, while it is being used."""
import os

import harness
from harness import PLUMERIA, earlier, run
from harness.inotify import Watcher
from harness.loads import FsyncLoad, go_on, start_loads

PAUSE = 0.01  # seconds between the steps of a load


class RollingUpgrade(harness.Case):
    seconds = 600

    @classmethod
    def setUpClass(cls):
        cls.previous = earlier.program("1.1.0")

    def setUp(self):
        super().setUp()
        with earlier.running(self.previous):
            self.store = self.world.mkfs("store", "--log-size", "8M", "--lease", 10)
            self.server = self.world.serve(self.store)
            self.mounts = [self.world.mount(self.server, name) for name in "abc"]
        self.a, self.b, self.c = self.mounts
        self.assertEqual({mount.status()["version"] for mount in self.mounts}, {"1.1.0"})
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
        self.assertIn("too old", run(PLUMERIA, "upgrade", self.a.path, check=False).stderr)
        refused = run(PLUMERIA, "mount", "--take-over", self.b.path, "-o", "events", check=False)
        self.assertNotEqual(refused.returncode, 0)
        self.assertIn("coordinator", refused.stderr)
        go_on(*self.loads)
        self.replace_server()
        run(PLUMERIA, "upgrade", self.a.path)
        go_on(*self.loads)
        self.check_that_nothing_is_lost()

    def test_the_server_first_and_with_events(self):
        def too_old():
            return sorted(name[-1] for name in self.b.status()["events"]["too_old"])

        self.replace_server()
        watcher = self.watch(self.b)
        self.take_over(self.b, "-o", "events")
        self.eventually(lambda: too_old() == ["a", "c"], 30, "the old mounts are named")
        self.assertIn(str(self.c.path), run(PLUMERIA, "status", self.b.path).stdout)
        self.take_over(self.a)
        self.eventually(lambda: too_old() == ["c"], 30, "one old mount is left")
        watcher.until(lambda events: any(one.path.startswith("a-files/") for one in events))
        self.take_over(self.c)
        run(PLUMERIA, "upgrade", self.a.path)
        self.eventually(lambda: not too_old(), 30, "no old mount is left")
        watcher.until(lambda events: any(one.path.startswith("c-files/") for one in events))
        self.check_that_nothing_is_lost()

    def test_a_successor_of_version_1_1_carries_out_no_echo(self):
        """It knows no marks. An echo that reached it would make, remove or touch a file."""
        self.replace_server()
        self.take_over(self.a)
        watcher = self.watch(self.b)
        made = {}
        for _ in range(6):
            self.take_over(self.b, "-o", "events")
            for number in range(len(made), len(made) + 300):
                path = self.a / f"shared/made-{number}"
                (self.a / "shared/draft").write_text("x")
                os.rename(self.a / "shared/draft", path)
                made[path] = os.stat(path)
            watcher.until(lambda events: any(one.path == "shared/draft" for one in events))
            with earlier.running(self.previous):
                self.take_over(self.b)
            self.assertEqual(self.b.status()["version"], "1.1.0")
            self.assertFalse((self.b / "shared/draft").exists())
        for path, status in made.items():
            seen = os.stat(self.b / "shared" / path.name)
            self.assertEqual((seen.st_ino, seen.st_ctime_ns), (status.st_ino, status.st_ctime_ns))
        self.check_that_nothing_is_lost()


if __name__ == "__main__":
    harness.main()
