#!/usr/bin/env python3
"""plumeria-fsx (random calls on one file, compared with a model) on an embedded mount, on a served
one, on two mounts of one store that take turns, and on two and three that lock byte ranges.

Environment, besides that of tests/e2e/harness: PLUMERIA_FSX (the program),
PLUMERIA_FSX_SECONDS, PLUMERIA_SEED.
"""
import concurrent.futures
import os
import pathlib
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e"))
import harness  # pylint: disable=wrong-import-position

FSX = os.environ.get("PLUMERIA_FSX", str(harness.TREE / "build/release/tests/fsx/plumeria-fsx"))
SECONDS = int(os.environ.get("PLUMERIA_FSX_SECONDS",
                             300 if harness.LONG else 3 if harness.QUICK else 5))


class Fsx(harness.Case):
    seconds = SECONDS + 120

    def exercise(self, *mounts, parts=False):
        seed = str(harness.seeds()[0])
        try:
            done = subprocess.run(
                [FSX, *(mount / "file" for mount in mounts), "--seed", seed, "--seconds",
                 str(SECONDS), *(["--parts"] if parts else [])], stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace",
                timeout=SECONDS + 60, check=False)
        finally:
            print(f"PLUMERIA_SEED={seed}", flush=True)
        print(done.stdout, flush=True)
        self.assertEqual(done.returncode, 0, "exit code of plumeria-fsx")
        for mount in mounts:
            self.assertEqual(mount.status()["mount"]["files"]["lost"], 0)
            if parts and harness.KERNEL >= (6, 6):  # Before, O_RDWR handles are cached.
                self.assertGreater(mount.status()["mount"]["locks"]["range_grants"], 0)
            mount.umount()

    def test_embedded_mount(self):
        store = self.world.mkfs()
        self.exercise(self.world.mount(store, "m"))
        self.world.fsck(store)

    def test_served_mount(self):
        server = self.world.serve(self.world.mkfs())
        self.exercise(self.world.mount(server, "a"))
        server.stop()
        self.world.fsck(server.store)

    def test_two_mounts_that_take_turns(self):
        server, a, b = self.world.served_pair()
        self.exercise(a, b)
        server.stop()
        self.world.fsck(server.store)

    def test_two_mounts_with_ranges(self):
        server, a, b = self.world.served_pair()
        self.exercise(a, b, parts=True)
        server.stop()
        self.world.fsck(server.store)

    @harness.slow
    def test_scrubs_beside_it_find_nothing(self):
        server, a, b = self.world.served_pair()
        with concurrent.futures.ThreadPoolExecutor() as threads:
            exercising = threads.submit(self.exercise, a, b)
            while not concurrent.futures.wait([exercising], 0.2).done:
                harness.run(harness.PLUMERIA, "scrub", server.address, "--data")
            exercising.result()

    @harness.slow
    def test_three_mounts_with_ranges(self):
        server, a, b = self.world.served_pair()
        self.exercise(a, b, self.world.mount(server, "c"), parts=True)
        server.stop()
        self.world.fsck(server.store)


if __name__ == "__main__":
    harness.main()
