#!/usr/bin/env python3
"""64 mounts of one pool start together, work, lose their coordinator and leave.

The workload `lifecycle` of plumeria-scale does the same, and the counts of both are printed side by
side. PLUMERIA_SCALE names that program, and PLUMERIA_MOUNTS sets another number of mounts.
"""
import collections
import contextlib
import fcntl
import json
import os
import signal
import time

import harness
from harness import PLUMERIA, TREE, run
from pool.case import SUSPENDED, TIMEOUT, PoolCase, figure

MOUNTS = int(os.environ.get("PLUMERIA_MOUNTS", 64))
SIMULATOR = os.environ.get("PLUMERIA_SCALE", TREE / "build/release/sim/plumeria-scale")
PHASE_SECONDS = 300
SETTLING_SECONDS = 10  # for the mounts to write everything back
CANDIDATES_MAX = 24  # that one failover may start
# {path: content} of the tree that the simulator's Andrew benchmark unpacks
SOURCES = {f"tree/d{number // 16}/f{number}": bytes([number]) * (512 << number % 5)
           for number in range(70)}
# These counts depend on the work alone, so the larger of the real and the simulated one may be only
# FACTOR times the smaller, plus SLACK. Messages and disk requests also grow with the time that a
# phase takes, because leases are renewed meanwhile.
COMPARED, FACTOR, SLACK = ("work.lock_requests", "work.log_records"), 2, 10


def make_directory(own):
    own.mkdir()
    with open(own / "file", "wb", buffering=0) as file:
        file.write(b"x")
        os.fsync(file.fileno())


def unpack_tree(own):
    for directory in dict.fromkeys((own / name).parent for name in SOURCES):
        directory.mkdir(parents=True)
    for name, content in SOURCES.items():
        (own / name).write_bytes(content)
    run(PLUMERIA, "sync", own, timeout=PHASE_SECONDS)


def lock_the_file(own):
    """The first lock on a file needs a coordinator that grants."""
    with open(own / "file", "rb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)


def unmount(own):
    run(PLUMERIA, "umount", own.parent, timeout=PHASE_SECONDS)


class ManyMounts(PoolCase):
    seconds = 1800
    # A renewal waits for up to a hundredth of the lease duration until its beat is written. With a
    # longer lease the mounts would take that for silence, and read the view at ordinary renewals.
    lease = 20

    def setUp(self):
        super().setUp()
        # Ceph has no CPUs of its own here, and so many mounts at their nice -10 would starve it.
        for daemon in ("mon", "osd.0"):
            self.cluster.set_nice(daemon, -20)
        self.store = self.world.mkfs()
        self.mounts = []
        self.counts = {}  # by the names of the simulator's figures

    def totals(self):
        """The counters of a mount end with it."""
        osd = self.cluster.ceph("tell", "osd.0", "perf", "dump")["osd"]
        sums = collections.Counter(disk_requests=osd["op"], candidates=0)
        for mount in self.mounts:
            said = mount.messages()
            self.assertNotIn(SUSPENDED, said)
            sums["candidates"] += said.count("stands for election")
            if mount.alive():
                status = mount.status()["mount"]
                self.assertEqual((status["lease"]["state"], status["rejoins"],
                                  status["refused_writes"], status["files"]["lost"]),
                                 ("live", 0, 0, 0), mount.path.name)
                sums.update(lock_messages=status["locks"]["messages_sent"],
                            lock_requests=status["locks"]["requests"],
                            log_records=status["log"]["records"])
        return sums

    @contextlib.contextmanager
    def phase(self, name):
        """Notes how long the block takes, and what it adds to the totals for each mount."""
        before, began = self.totals(), time.monotonic()
        yield
        self.counts[f"{name}.time"] = time.monotonic() - began
        for counter, total in self.totals().items():
            self.counts[f"{name}.{counter}"] = (total - before[counter]) / MOUNTS

    def own_directory(self, number):
        return self.mounts[number] / f"mount{number}"

    def on_all(self, job):
        harness.together(lambda number: job(self.own_directory(number)), count=MOUNTS,
                         seconds=PHASE_SECONDS)

    def coordinator_pid(self):
        return self.eventually(lambda: self.world.coordinator(self.store).get("pid"), TIMEOUT,
                               "there is a coordinator")[0]

    def states_of_leases(self):
        """Of the mounts, as the view has them."""
        return [one["state"] for one in self.world.status(self.store)["leases"] if "slot" in one]

    def check_files_of_next_mount(self, number):
        theirs = self.mounts[number] / f"mount{(number + 1) % MOUNTS}"
        for name, content in {**SOURCES, "file": b"x", "unsynced": b"y"}.items():
            self.assertEqual((theirs / name).read_bytes(), content, theirs / name)

    def simulated_counts(self):
        said = run(SIMULATOR, "--workload", "lifecycle", "--mounts", MOUNTS, "--osds", self.osds,
                   "--lockd", 0, "--lease-s", self.lease, timeout=PHASE_SECONDS).stdout
        return {one["metric"]: one["value"] for one in map(json.loads, said.splitlines())}

    def compare_with_simulator(self):
        simulated = self.simulated_counts()
        figure(f"{MOUNTS} mounts; times in seconds, and counts for each mount")
        print("| phase | count | real | simulated |\n|---|---|---:|---:|")
        for name, real in self.counts.items():
            print(f"| {name.replace('.', ' | ')} | {real:.2f} | {simulated[name]:.2f} |")
        for name in COMPARED:
            less, more = sorted((self.counts[name], simulated[name]))
            self.assertLessEqual(more, FACTOR * less + SLACK, name)

    def test_they_start_work_lose_their_coordinator_and_leave(self):
        with self.phase("start"):
            for number in range(MOUNTS):
                self.mounts.append(harness.Mount(self.world, self.store, f"m{number}", "--timeout",
                                                 120, waits=False))
            for mount in self.mounts:
                mount.wait_started()
        with self.phase("mkdir"):
            self.on_all(make_directory)
        with self.phase("work"):
            self.on_all(unpack_tree)
        time.sleep(SETTLING_SECONDS)

        first = self.coordinator_pid()
        self.assertIn(first, harness.processes_of(self.world.directory))
        with self.phase("failover"):
            for number in range(MOUNTS):
                (self.own_directory(number) / "unsynced").write_bytes(b"y")
            os.kill(first, signal.SIGKILL)
            self.on_all(lock_the_file)
        self.assertNotEqual(self.coordinator_pid(), first)
        self.assertEqual(self.states_of_leases(), ["live"] * MOUNTS)
        harness.together(self.check_files_of_next_mount, count=MOUNTS, seconds=PHASE_SECONDS)

        with self.phase("leave"):
            self.on_all(unmount)
            self.assertEqual([mount.wait() for mount in self.mounts], [0] * MOUNTS)
        self.assertEqual(self.states_of_leases(), [])
        self.world.fsck(self.store)

        self.compare_with_simulator()
        candidates = round(self.counts["failover.candidates"] * MOUNTS)
        self.assertGreater(candidates, 0)
        self.assertLessEqual(candidates, CANDIDATES_MAX)


if __name__ == "__main__":
    harness.main()
