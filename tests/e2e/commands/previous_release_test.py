#!/usr/bin/env python3
"""This program and the last release use each other's stores, logs and streams. And the stores of
all earlier programs open, also those on a pool, which no archive can keep."""
import os
import shutil

import harness
from harness import PLUMERIA, earlier, run, samples
from harness.quotas import counted, usage
from harness.sample_case import SampleCase, needs_offline_upgrade, upgrade
from harness.samples import change, fill, tree


class LastRelease(harness.Case):
    seconds = 600
    version = earlier.LAST
    mount_options = SampleCase.mount_options

    @classmethod
    def setUpClass(cls):
        cls.previous = earlier.program(cls.version)

    def start(self, program):
        """The earlier release makes a store, and `program` serves, mounts and fills it."""
        self.maker = program
        with earlier.running(self.previous):
            self.store = self.world.mkfs("store", "--log-size", "8M")
        with earlier.running(program):
            self.server = self.world.serve(self.store)
            self.first = self.world.mount(self.server, "first")
        fill(self.first / "d")

    def make_snapshots_and_stop(self):
        """Returns the tree of each. The second is also that of the store."""
        trees = {}
        for name in ("monday", "tuesday"):
            if trees:
                change(self.first / "d", 1)
            run(self.maker, "snapshot", "create", self.first.path, name)
            trees[name] = tree(self.first.path)
        with earlier.running(self.maker):
            self.first.umount()
        self.server.stop()
        return trees

    def check_and_use(self, store, present, snapshots=None):
        server = self.world.serve(store)
        mount = self.world.mount(server, "second")
        self.assertEqual(tree(mount.path), present)
        run(harness.PLUMERIA, "scrub", mount.path, "--data")
        fill(mount / "e")
        run(harness.PLUMERIA, "quota", "set", mount / "e", "--bytes", "1G")
        shutil.rmtree(mount / "d")
        for name, expected in (snapshots or {}).items():
            self.assertEqual(tree(mount / ".snapshots" / name), expected, name)
        mount.umount()
        server.stop()
        self.world.fsck(store)

    def check_unreplayed_log(self, writer, reader):
        self.start(writer)
        change(self.first / "d", 1)
        run(writer, "sync", self.first.path)
        expected = tree(self.first.path)
        self.first.kill()
        self.server.kill()
        with earlier.running(reader):
            self.assertRegex(self.world.fsck(self.store).stdout, r"which change [1-9]\d* blocks")
            self.check_and_use(self.store, expected)

    def check_streams(self, senders, receiver):
        self.start(self.previous)
        trees, copy = self.make_snapshots_and_stop(), f"{self.store}-copy"
        for sender, which in zip(senders, ("monday", "tuesday --since monday"), strict=True):
            run("bash", "-o", "pipefail", "-c",
                f'"$0" snapshot send "$1" {which} | "$2" snapshot receive "$3"',
                sender, self.store, receiver, copy)
        self.check_and_use(copy, trees["tuesday"], trees)

    def test_its_store_with_an_unreplayed_log(self):
        self.check_unreplayed_log(self.previous, PLUMERIA)

    def test_it_takes_its_store_back_with_an_unreplayed_log_of_this_program(self):
        self.check_unreplayed_log(PLUMERIA, self.previous)

    def test_its_store_with_snapshots_before_and_after_an_upgrade(self):
        self.start(self.previous)
        trees = self.make_snapshots_and_stop()
        self.check_and_use(self.store, trees["tuesday"], trees)
        run(PLUMERIA, "upgrade", self.store)
        run(PLUMERIA, "snapshot", "rollback", self.store, "monday")
        self.check_and_use(self.store, trees["monday"], trees)

    def test_its_store_with_a_quota(self):
        self.start(self.previous)
        run(self.previous, "quota", "set", self.first / "d", "--bytes", "1G")
        before = usage(self.first / "d")
        self.first.umount()
        self.server.stop()
        mount = self.world.mount(self.store, "second")
        self.assertEqual(usage(mount / "d"), before)
        change(mount / "d", 1)
        # counted() knows no extended attributes of files.
        for name in ("large", "small", "many/link", "shared/heir"):
            os.unlink(mount / "d" / name)
        self.assertEqual(usage(mount / "d"), counted(mount / "d"))
        mount.umount()
        self.world.fsck(self.store)

    def test_its_streams(self):
        self.check_streams([self.previous] * 2, PLUMERIA)

    def test_a_stream_of_this_program_builds_on_one_of_its(self):
        self.check_streams([self.previous, PLUMERIA], PLUMERIA)

    def test_a_copy_that_it_has_received(self):
        self.check_streams([PLUMERIA] * 2, self.previous)

    def test_it_refuses_a_new_store(self):
        store = self.world.mkfs()
        done = run(self.previous, "fsck", store, check=False)
        self.assertNotEqual(done.returncode, 0)
        self.assertIn("upgrade this program", done.stdout + done.stderr)
        self.world.fsck(store)


class EarlierPrograms(SampleCase):
    """Those that have written the samples."""
    seconds = 600

    def program_of(self, commit):
        self.world.watch(7200)
        program = earlier.program(commit)
        self.world.watch(self.seconds)
        if harness.ON_A_POOL and "rados://" not in run(program, "mkfs", "--help").stdout:
            self.skipTest("it knows no pools")
        return program

    def check_pool(self, archive):
        if not harness.ON_A_POOL:
            self.skipTest("old_stores_test.py has the directories")
        commit = samples.manifest_in(archive)["commit"]
        with earlier.running(self.program_of(commit)):
            store, manifest = samples.write(self.world, self.world.directory)
        report = self.check_sample(store, self.world.directory, manifest)
        self.assertEqual(report["new_authority"], manifest["version"] == "0.1.0")

    def check_store_in_use(self, archive):
        manifest = samples.manifest_in(archive)
        if not needs_offline_upgrade(manifest):
            self.skipTest("it is upgraded while it is mounted")
        program = self.program_of(manifest["commit"])
        with earlier.running(program):
            store = self.world.mkfs("store", "--log-size", "1M")
            mount = self.world.mount(store, "old")
        done = run(PLUMERIA, "upgrade", store, check=False)
        self.assertEqual(done.returncode, 3, done.stderr)
        self.assertIn("unmount", done.stderr)
        fill(mount / "d")
        expected = tree(mount.path)
        with earlier.running(program):
            mount.umount()
        self.assertTrue(upgrade(store)["changed"])
        self.assertNotEqual(run(program, "fsck", store, check=False).returncode, 0)
        self.check_unused(store, expected, {})

    def test_a_store_of_1_2_that_1_3_has_used_without_upgrading_it(self):
        with earlier.running(self.program_of("bc5b82bc")):
            store, manifest = samples.write(self.world, self.world.directory)
        with earlier.running(self.program_of("1.3.0")):
            mount = self.world.mount(store, "used")
            change(mount / "tree", 10)
            manifest["quotas"]["/tree"]["inodes_used"] += 1
            samples.put(mount / "last", 6000)
            manifest["tree"] = tree(mount.path)
            mount.kill()
        self.world.end_processes()
        self.check_sample(store, self.world.directory, manifest)


samples.add_tests(EarlierPrograms, EarlierPrograms.check_pool)
samples.add_tests(EarlierPrograms, EarlierPrograms.check_store_in_use)

if __name__ == "__main__":
    harness.main()
