#!/usr/bin/env python3
"""Follows "Upgrading" in docs/guide/maintenance.md on three machines under load. The former version
is a copy of this program. The test itself does the work of apt and systemctl."""
import contextlib
import os
import shlex
import shutil
import unittest

import harness
from harness import PLUMERIA, run
from harness.loads import FsyncLoad, go_on, start_loads
from harness.throwaway import blocks, section

PAUSE = 0.05  # seconds between the steps of a load


class Upgrading(harness.Case):
    seconds = 300

    def setUp(self):
        super().setUp()
        self.former = shutil.copy(PLUMERIA, self.world.directory)
        harness.use_program(self.former)
        self.addCleanup(harness.use_program, PLUMERIA)
        self.store = self.world.mkfs("store", "--lease", 10)
        self.mounts, self.server = [], None  # which runs on the first machine

    def type(self, block, mount):
        for line in block.splitlines():
            match shlex.split(line.replace("/mnt", str(mount.path))):
                case ["apt", "install", _]:
                    harness.use_program(PLUMERIA)
                case ["systemctl", "try-restart", "plumeria-serve@*", "plumeria-lockd@*"]:
                    if self.server and mount is self.mounts[0]:
                        self.server.stop()
                        self.server = self.world.serve(self.store, port=self.server.port)
                case ["plumeria", *arguments]:
                    run(harness.PLUMERIA, *arguments)
                case _:
                    self.fail(f"this test cannot do: {line}")

    def former_runs(self):
        for pid in harness.processes_of(self.world.directory):
            with contextlib.suppress(OSError):
                if os.path.samefile(f"/proc/{pid}/exe", self.former):
                    return True
        return False

    def follow_the_guide(self):
        on_each, without_lockd, at_last = blocks(section("docs/guide/maintenance.md", "Upgrading"))
        self.mounts = [self.world.mount(self.server or self.store, name) for name in "abc"]
        loads = []
        for mount in self.mounts:
            loads += start_loads(mount, mount.path.name, PAUSE)
            loads.append(FsyncLoad(mount / "shared", prefix=mount.path.name, pause=PAUSE))
        for load in loads:
            self.addCleanup(load.stop)
        self.assertTrue(self.former_runs())
        for mount in self.mounts:
            go_on(*loads)
            self.type(on_each, mount)
            self.assertEqual(mount.wait(), 0)
        self.type(at_last if self.server else without_lockd + at_last, self.mounts[0])
        self.eventually(lambda: not self.former_runs(), 30, "nothing runs the former program")
        go_on(*loads)
        print(f"figure: the longest step took {max(load.longest.value for load in loads):.2f} s")
        for load in loads:
            load.stop()
        for load in loads:
            load.check(self.mounts[0] / load.directory.name)
        for mount in self.mounts:
            self.assertEqual(mount.status()["mount"]["rejoins"], 0)
            mount.umount()
        if self.server:
            self.server.stop()
        self.world.fsck(self.store)

    def test_with_a_server(self):
        self.server = self.world.serve(self.store)
        self.follow_the_guide()

    @unittest.skipUnless(harness.ON_A_POOL, "only the mounts of a pool start a coordinator")
    def test_with_mounts_only(self):
        self.follow_the_guide()


if __name__ == "__main__":
    harness.main()
