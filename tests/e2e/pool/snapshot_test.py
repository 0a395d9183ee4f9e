#!/usr/bin/env python3
"""Snapshots of a store on a pool: the commands, and consistency under load and under kills."""
import json
import os
import time

import harness
from commands.snapshot_test import change_everything, create, describe, make_tree, names, snapshot
from harness import PLUMERIA, run
from harness.loads import FsyncLoad
from pool.case import PAUSE, BusyCase, PoolCase, figure

ROUNDS = 25 if harness.LONG else 3


def mount_snapshot(world, store, name):
    return world.mount(store, f"of-{name}", "-o", f"snapshot={name}")


class Commands(PoolCase):
    def setUp(self):
        super().setUp()
        self.store = self.world.mkfs()
        self.mount = self.world.mount(self.store, "m")

    def look(self, name):
        past = mount_snapshot(self.world, self.store, name)
        seen = describe(past.path)
        past.umount()
        return seen

    def test_create_list_mount_delete(self):
        rng = harness.seeded()
        make_tree(self.mount.path, rng)
        monday = describe(self.mount.path)
        create(self.mount.path, "monday")
        change_everything(self.mount.path, rng)
        tuesday = describe(self.mount.path)
        create(self.store, "tuesday")
        run("rm", "-r", self.mount / "e", self.mount / "large")
        listed = json.loads(snapshot("list", self.store, "--json").stdout)
        self.assertEqual([(one["name"], one["kept"]) for one in listed],
                         [("monday", None), ("tuesday", None)])
        again = snapshot("create", self.store, "monday", check=False)
        self.assertIn("exists already", again.stderr)
        self.assertEqual(self.look("monday"), monday)
        run(PLUMERIA, "fsck", self.store, "--snapshot", "monday")
        snapshot("delete", self.mount.path, "monday")
        self.assertEqual(names(self.mount.path), ["tuesday"])

        self.mount.umount()  # The rest needs no mount.
        point = self.world.directory / "past"
        point.mkdir()
        snapshot("mount", self.store, "tuesday", point, "--log", self.world.directory / "past.log")
        self.assertEqual(describe(point), tuesday)
        run(PLUMERIA, "umount", point)
        create(self.store, "wednesday")
        snapshot("delete", self.store, "tuesday")
        self.assertEqual(names(self.store), ["wednesday"])
        self.assertEqual(set(self.look("wednesday")), {"middle", "new"})
        self.world.fsck(self.store)

    @harness.slow
    def test_a_deleted_snapshot_cannot_be_read_any_more(self):
        """Ceph would answer with holes, or with the present data."""
        (self.mount / "f").write_bytes(b"old" * 500_000)
        create(self.store, "one")
        (self.mount / "f").write_bytes(b"new" * 500_000)
        past = mount_snapshot(self.world, self.store, "one")
        os.stat(past / "f")
        snapshot("delete", self.store, "one")
        self.assertRaises(OSError, (past / "f").read_bytes)
        past.umount()


def make_files_in_turn(side, directory, turn):
    while True:
        while turn.value % 2 != side:
            time.sleep(PAUSE)
        (directory / f"f{turn.value}").write_bytes(b"x" * 100)
        turn.value += 1


class Busy(BusyCase):
    seconds = 200 * ROUNDS

    def setUp(self):
        super().setUp()
        self.a, self.b = self.start_workers("ab")
        self.promised = {}  # name of a snapshot: [(load, steps that were durable before it)]

    def promise(self, name):
        self.promised[name] = [(load, load.done.value) for worker in self.workers
                               for load in worker.loads if isinstance(load, FsyncLoad)]

    def check_snapshots(self):
        """Each that exists passes fsck, and has what was fsynced before it."""
        self.end_work()
        for name in names(self.store):
            run(PLUMERIA, "fsck", self.store, "--snapshot", name, timeout=300)
            past = mount_snapshot(self.world, self.store, name)
            for load, steps in self.promised[name]:
                load.check_first(steps, past / load.directory.name)
            past.umount()

    def timed_create(self, target, name):
        self.promise(name)
        began = time.monotonic()
        create(target, name)
        return time.monotonic() - began

    def begin(self, *arguments):
        return harness.Process(self.world, "snapshot", "snapshot", *arguments)

    def test_a_snapshot_is_one_moment_of_two_busy_mounts(self):
        """They make files in turn, and fsync none. A snapshot has all that were made before it, and
        never one without its predecessor."""
        turn, bounds, pauses = harness.fork.RawValue("i", 0), {}, []
        makers = []
        for side, worker in enumerate(self.workers):
            (worker.mount / "turns").mkdir(exist_ok=True)
            makers.append(harness.fork.Process(target=make_files_in_turn, daemon=True,
                                               args=(side, worker.mount / "turns", turn)))
            makers[-1].start()
            self.addCleanup(makers[-1].kill)
        for name, target in enumerate((self.a.mount.path, self.store, self.b.mount.path)):
            self.go_on(self.a, self.b)
            self.promise(str(name))
            low = turn.value
            pauses.append(create(target, name))
            bounds[name] = low, turn.value + 1
        figure(f"snapshots under load paused changes for {[round(ms) for ms in pauses]} ms")
        for maker in makers:
            maker.kill()
            maker.join(20)
        self.check_snapshots()
        for name, (low, high) in bounds.items():
            past = mount_snapshot(self.world, self.store, name)
            numbers = sorted(int(file[1:]) for file in os.listdir(past / "turns"))
            self.assertEqual(numbers, list(range(len(numbers))))
            self.assertTrue(low <= len(numbers) <= high, (low, len(numbers), high))
            for number in numbers[:-1]:
                self.assertEqual((past / f"turns/f{number}").read_bytes(), b"x" * 100)
            past.umount()
        self.finish()

    @harness.slow
    def test_kill_the_maker(self):
        """At a random moment of a creation, and then of a deletion."""
        last_worker = max(lease["lease"] for lease in self.world.status(self.store)["leases"])
        usual = self.timed_create(self.store, "first")
        for number in range(ROUNDS):
            self.timed_create(self.store, f"doomed{number}")
            self.promise(f"s{number}")
            for arguments in (("create", self.store, f"s{number}"),
                              ("delete", self.store, f"doomed{number}")):
                command = self.begin(*arguments)
                time.sleep(self.rng.random() * usual)
                command.kill()
                self.go_on(self.a, self.b)
                # Its lease is left if it had no lock that the workers need.
                for lease in self.world.status(self.store)["leases"]:
                    if lease["lease"] > last_worker and "slot" in lease:
                        run(PLUMERIA, "evict", "--now", lease["lease"], "--store", self.store,
                            check=False)
                self.wait_recovered(mounts=2)
        self.timed_create(self.store, "last")
        self.assertLessEqual({"first", "last"}, set(names(self.store)))
        self.check_snapshots()
        self.finish()

    @harness.slow
    def test_kill_a_writer(self):
        """At a random moment of a creation. Every second time the writer is also the maker."""
        usual = self.timed_create(self.a.mount.path, "first")
        victim = self.b
        for number in range(ROUNDS):
            self.promise(f"s{number}")
            is_maker = number % 2 == 1
            maker = victim if is_maker else self.a
            command = self.begin("create", maker.mount.path, f"s{number}")
            time.sleep(self.rng.random() * usual)
            self.kill(victim)
            code = command.wait(90)
            self.assertTrue(is_maker or code == 0, command.messages())
            victim, = self.start_workers([f"b{number}-"])
        self.timed_create(self.store, "last")
        self.check_snapshots()
        self.finish()


if __name__ == "__main__":
    harness.main()
