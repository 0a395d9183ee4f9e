#!/usr/bin/env python3
"""A mount is away for longer than its lease, and its programs live on (harness/services.py).

Three rules judge each absence:
  1. Two holders of one lock never both change anything with success.
  2. Whoever ends with a short result has had an error. A database loses no acknowledged commit.
  3. Who had nothing unsynced, and whose locks nobody took, has had no error.
Besides, the lease must last if nobody needs it, and must end if somebody does.

Each absence has its own seed, from which all its choices follow. PLUMERIA_ABSENCES sets the number
of absences in each test, and PLUMERIA_SEED the seed of the first.
"""
import collections
import contextlib
import fcntl
import itertools
import os
import random
import select
import signal
import socket
import time

import harness
from harness import PLUMERIA, inotify, run, services
from harness.survival import SurvivingMount

LEASE = harness.short_lease(2.0)  # seconds
STOPPED, CUT_OFF, KILLED = "stopped", "cut off", "killed under -o survive"
NOTHING, A_DIRECTORY, THE_LOCKS = "nothing", "a directory", "the same locks"
# The relay cannot stand before Ceph, and the first process of a container has no successor.
WAYS = [STOPPED] + [CUT_OFF] * (not harness.ON_A_POOL) + [KILLED] * (
    harness.KERNEL >= (6, 9) and not harness.CONTAINED)
# (how the mount is away, whether all others are too, what the others want)
ABSENCES = [*itertools.product(WAYS, [False], (THE_LOCKS, A_DIRECTORY, NOTHING)),
            *itertools.product(WAYS, [True], [NOTHING])]


class Relay:
    """A process that forwards connections to a server. While it is stopped, nothing gets through,
    and nobody is told."""

    def __init__(self, world, server):
        with socket.create_server((harness.LOOPBACK, 0)) as door:
            self.address = f"{harness.LOOPBACK}:{door.getsockname()[1]}"
            self.process = harness.fork.Process(target=self.forward, args=(door, server),
                                                daemon=True)
            self.process.start()
        world.cleanups.append(self.process.kill)

    @staticmethod
    def forward(door, server):
        other_end = {}
        while True:
            ready = select.select([door, *other_end], [], [])[0]
            end = random.choice(ready)
            if end is door:
                near, far = door.accept()[0], socket.create_connection((server.host, server.port))
                other_end |= {near: far, far: near}
                for one in near, far:
                    one.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                continue
            with contextlib.suppress(OSError):
                if data := end.recv(1 << 16):
                    other_end[end].sendall(data)
                    continue
            other_end.pop(other_end[end]).close()
            other_end.pop(end).close()

    def signal(self, number):
        os.kill(self.process.pid, number)


def stand_by(directories):
    """Lists and watches the programs' directories, as another user."""
    os.setsid()
    os.setuid(harness.NOBODY - 1)
    watcher = inotify.Watcher(directories[0].parent, *(one.name for one in directories))
    for directory in itertools.cycle(directories):
        watcher.read(0.05)
        with contextlib.suppress(OSError):
            for name in sorted(os.listdir(directory))[-5:]:
                os.stat(directory / name)


class Trial:
    def __init__(self, world, seed, absence, kinds):
        self.world = world
        self.way, self.are_all_away, self.wanted = absence
        self.choices = random.Random(seed)
        print(f"PLUMERIA_SEED={seed}: {'all are' if self.are_all_away else 'the mount is'} "
              f"{self.way}, and the others want {self.wanted}", flush=True)
        for directory in world.directory, world.directory.parent:
            directory.chmod(0o711)
        self.server = world.serve(world.mkfs("store", "--lease", LEASE))
        self.links = [Relay(world, self.server) if self.way == CUT_OFF else self.server
                      for _ in range(2)]
        kind = SurvivingMount if self.way == KILLED else harness.Mount
        self.a, self.b = (kind(world, link.address, name) for link, name in zip(self.links, "ab"))
        (self.b / "busy").mkdir()
        self.programs = [
            kind(world, self.a / kind.__name__, self.b / kind.__name__, 5000 + number,
                 self.choices.random()) for number, kind in enumerate(kinds)]
        self.wait_for_all(lambda one: one.state.has_begun, "begun")
        visible = [one.here for one in self.programs if not isinstance(one, services.Postgresql)]
        self.bystander = harness.fork.Process(target=stand_by, args=(visible,), daemon=True)
        self.bystander.start()
        world.cleanups.append(self.bystander.kill)
        self.lease = self.lease_of_a()

    def lease_of_a(self):
        return self.a.status()["mount"]["lease"]["number"]

    def wait_for_all(self, condition, what):
        harness.wait_until(lambda: all(map(condition, self.programs)), 60, f"all have {what}")

    def work_until_the_absence(self):
        os.listdir(self.b / "busy")
        os.listdir(self.a / "busy")
        time.sleep(self.choices.uniform(0.2, 0.6))
        careful = [one for one in self.programs if one.is_careful]
        for program in careful:
            program.state.must_rest = True
        self.wait_for_all(lambda one: one.state.is_resting or not one.is_careful, "come to rest")
        for program in careful:
            run("sync", program.here, *program.here.iterdir())
        # The watchdog has to hear that this is durable.
        time.sleep((0.6 if self.way == KILLED else 0) + self.choices.uniform(0, 0.3))

    def want(self, until):
        if self.wanted != NOTHING:
            (self.b / "busy/new").mkdir()
        while time.monotonic() < until or self.wanted == THE_LOCKS:
            if self.wanted == THE_LOCKS:
                for program in self.programs:
                    program.compete()
                self.wanted = A_DIRECTORY
            time.sleep(0.05)

    def be_away(self):
        count = 2 if self.are_all_away else 1
        mounts = [self.a, self.b][:count]
        stopped = {STOPPED: mounts, CUT_OFF: self.links[:count], KILLED: []}[self.way]
        if self.are_all_away and self.way != CUT_OFF:
            stopped = [*stopped, self.server]
        for process in stopped:
            process.signal(signal.SIGSTOP)
        dead = [mount.kill_daemon() for mount in mounts if self.way == KILLED]
        try:
            self.want(until=time.monotonic() + (LEASE * 1.7 if stopped else 0))
        finally:
            for process in self.choices.sample(stopped, len(stopped)):
                process.signal(signal.SIGCONT)
                time.sleep(self.choices.uniform(0, LEASE / 10))
        for mount, pid in zip(mounts, dead):
            mount.wait_for_successor(pid)
        # A store into a page of the old lease would be an unsynced change.
        for program in self.programs:
            program.state.must_rest &= isinstance(program, services.Mapping)
        with open(self.a / "back", "x") as file:
            fcntl.flock(file, fcntl.LOCK_EX)  # This waits until the kernel has no such page.
        for program in self.programs:
            program.state.must_rest = False

    def verdicts(self):
        """Yields each program's name, and the rule that it finds broken, or None."""
        was_lease_kept = self.lease_of_a() == self.lease
        if self.way != KILLED:
            assert was_lease_kept <= (self.wanted == NOTHING), "a directory changed under a lease"
            yield "the lease", None if was_lease_kept or self.wanted != NOTHING else 3
        innocent = [one for one in self.programs
                    if was_lease_kept or one.is_careful and not one.state.is_taken]
        # Trying each lock once more shows those that were lost in silence.
        for program in self.programs:
            if not program.is_durable:
                program.compete()
                cat = run("cat", program.here / "lock", check=False)
                yield "other users", 3 if cat.returncode else None
            program.state.must_end = True
        self.wait_for_all(lambda one: one.process.exitcode is not None, "ended")
        self.bystander.kill()
        for one in self.programs:
            is_short = not one.steps_acknowledged() <= one.steps_found()
            if one.has_failed():
                print(f"  {type(one).__name__} (exit {one.process.exitcode}):",
                      one.state.first_error.decode(errors="replace"))
            yield type(one).__name__, (
                1 if one.has_gone_on_beside_rival() else
                2 if is_short and (one.is_durable or not one.has_failed()) else
                3 if one.has_failed() and one in innocent else None)

    def finish(self):
        self.bystander.join(30)
        for mount in self.a, self.b:
            run(PLUMERIA, "umount", mount.path, check=False)  # It tells of lost changes.
        self.server.stop()
        self.world.fsck(self.server.store)


@harness.stops_daemons
class Absences(harness.Case):
    seconds = 240  # for each absence

    def try_absences(self, count, absences=ABSENCES, kinds=services.LIGHT):
        if harness.CONTAINED:  # The daemon cannot send a signal to a caller that it does not see.
            kinds = [kind for kind in kinds if kind is not services.SqliteWal]
        counts = collections.defaultdict(collections.Counter)
        first = harness.seeds()[0]
        for seed in range(first, first + int(os.environ.get("PLUMERIA_ABSENCES", count))):
            if counts:
                self.world.end_round()
            self.world.watch(self.seconds)
            trial = Trial(self.world, seed, absences[seed % len(absences)], kinds)
            trial.work_until_the_absence()
            trial.be_away()
            for name, rule in trial.verdicts():
                counts[name].update(["absences", rule])
                if rule:
                    print(f"  BROKEN {name}: rule {rule}", flush=True)
            trial.finish()
        print(f"{'program':20}absences  rule 1  rule 2  rule 3")
        for name, count in sorted(counts.items()):
            print(f"{name:20}{count['absences']:8}{count[1]:8}{count[2]:8}{count[3]:8}")
        broken = [name for name, count in counts.items() if count[None] < count["absences"]]
        self.assertEqual(broken, [], "broken")

    def test_a_stopped_mount_loses_only_what_is_wanted(self):
        self.try_absences(3, [one for one in ABSENCES if one[:2] == (STOPPED, False)])

    @harness.slow
    def test_absences_of_every_kind(self):
        self.try_absences(len(ABSENCES))

    @harness.slow
    def test_postgresql(self):
        absences = [(STOPPED, False, NOTHING), (WAYS[-1], False, A_DIRECTORY)]
        self.try_absences(2, absences, (services.Postgresql, services.Flock))


if __name__ == "__main__":
    harness.main()
