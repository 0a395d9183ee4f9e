#!/usr/bin/env python3
"""What each command costs on two stores that differ tenfold (docs/guide/sizing.md).

The stores differ in their files, in the removed files that a snapshot keeps, and in the snapshots
that were deleted behind a lasting one. The same small change is then made in both. The costs are
counts, so load on the machine does not change them.

It needs plumeria-planted, whose switch `turns_marked` shows the turns of a process in its trace.
"""
import collections
import contextlib
import json
import os
import re
import signal
import subprocess
import time

import harness
from harness import PLUMERIA, run, web
from harness.command_list import commands

FILES, DELETED_SNAPSHOTS, FACTOR = 300, 3, 10
# A walk over fewer files costs less for each, because their changes are written back together.
WALKED_FILES = 3000
IDLE_SECONDS = 60
TRACED = "%file,%fstat,getdents64,pread64,preadv2,pwrite64,lseek,fallocate,fsync,fdatasync,getppid"
# How much more the larger store may cost than twice the smaller one. Memory is in KiB.
SLACK = {"requests": 100, "calls": 300, "memory": 8 << 10, "server memory": 4 << 10}
MEMORY_NOISE = 300  # A smaller growth of the peak is not told from none.
# The most system calls in one turn: a bounded step has up to 256 files, with a few calls for each.
# A mount that walks a tree also writes back up to 2,048 blocks at once. Both are below the number
# of files in the larger store.
TURN_MAX, TURN_OF_A_WALK_MAX = 1000, 2200
# Checks, full streams and walks. A repair includes a check, and `destroy` removes every object.
MAY_GROW = {"fsck", "fsck --repair", "scrub", "snapshot send, full", "snapshot receive, full",
            "quota set", "quota remove", "destroy", "snapshot delete, of the kept files"}
# These commands only have others below them, or open no store.
WITHOUT_A_STORE = {"snapshot", "quota", "cert", "coordinator", "cert init", "cert issue",
                   "cert renew", "cert list", "discover", "version", "help"}
# Each changes one register, and needs a cluster of another shape.
LEFT_OUT = {"cert revoke", "coordinator move"}


def make_large_files(directory, count):
    """Each has a data segment of its own."""
    directory.mkdir()
    for number in range(count):
        fd = os.open(directory / str(number), os.O_WRONLY | os.O_CREAT)
        os.pwrite(fd, b"x", 69_999)
        os.close(fd)


def peak_memory(pid):
    with open(f"/proc/{pid}/status", encoding="ascii") as status:
        return int(re.search(r"VmHWM:\s*(\d+)", status.read())[1])


def calls_and_longest_turn(trace):
    calls, longest, turns = 0, 0, collections.Counter()
    for thread, name in re.findall(r"(?m)^(\d+) +(\w+)\(", trace.read_text(errors="replace")):
        if name == "getppid":
            turns[thread] = 0
        else:
            calls += 1
            turns[thread] += 1
            longest = max(longest, turns[thread])
    return calls, longest


def allowed(what, kind, small):
    """The highest cost on the larger store, given that on the smaller one."""
    if kind == "turn":
        return TURN_OF_A_WALK_MAX if what in MAY_GROW else TURN_MAX
    if what in MAY_GROW:  # A cost that grew with the square would be FACTOR * FACTOR times as high.
        return 3 * FACTOR * max(small, MEMORY_NOISE if "memory" in kind else 0) + SLACK[kind]
    return 2 * small + SLACK[kind]


class Store:
    """One of the two stores, and the costs of what is done to it."""

    def __init__(self, world, name, factor):
        self.world, self.name, self.costs = world, name, {}
        self.store = world.mkfs(name, "--log-size", "1M", "--lease", "60s")
        self.server = world.serve(self.store)
        self.mount = world.mount(self.server, f"{name}-m")
        self.trace = world.directory / "trace"
        for tree in ("files", "kept"):
            make_large_files(self.mount / tree, FILES * factor)
        self.snapshot("create", "lasting")
        self.remove("kept")
        for hour in range(DELETED_SNAPSHOTS * factor):
            make_large_files(self.mount / "scratch", 20)
            self.snapshot("create", "hourly")
            self.remove("scratch")
            (self.mount / "note").write_text(str(hour))
            self.snapshot("delete", "hourly")
        # The log of a mount is read with each snapshot, so both stores begin with an empty one.
        self.mount.umount()
        self.mount = world.mount(self.server, f"{name}-m")

    def snapshot(self, verb, name):
        run(PLUMERIA, "snapshot", verb, self.mount.path, name, timeout=300)

    def remove(self, tree):
        run("rm", "-r", self.mount / tree, timeout=300)
        harness.wait_until(
            lambda: not self.mount.status()["mount"]["files"].get("pending_removals"),
            300, "the removed files are freed")

    def requests(self):
        if harness.ON_A_POOL:
            socket = self.world.cluster.directory / "log/osd.0.asok"
            counters = run("ceph", "daemon", socket, "perf", "dump", "osd").stdout
            return json.loads(counters)["osd"]["op"]
        return self.server.status()["server"]["disk"]["requests"] if self.server.alive() else 0

    @contextlib.contextmanager
    def traced_server(self, cost):
        pid = self.server.popen.pid
        memory = peak_memory(pid)
        with subprocess.Popen(["strace", "-f", "-e", f"trace={TRACED}", "-o", self.trace, "-p",
                               str(pid)], stderr=subprocess.PIPE) as tracer:
            try:
                assert b"attached" in tracer.stderr.readline()
                yield
            finally:
                tracer.terminate()
        cost["calls"], cost["turn"] = calls_and_longest_turn(self.trace)
        cost["server memory"] = peak_memory(pid) - memory

    @contextlib.contextmanager
    def measured(self, what):
        cost = self.costs[what] = {}
        requests = self.requests()
        is_served = self.server.alive() and not harness.ON_A_POOL
        with self.traced_server(cost) if is_served else contextlib.nullcontext():
            yield cost
        cost["requests"] = self.requests() - requests

    def command(self, what, *arguments, stdin=os.devnull, stdout=None, codes=(0,)):
        """`what` is the command, perhaps followed by a comma and a remark. A command that opens a
        directory itself is traced in place of the server."""
        words = [PLUMERIA, *what.partition(",")[0].split(), *map(str, arguments)]
        is_traced = not self.server.alive() and not harness.ON_A_POOL
        if is_traced:
            words = ["strace", "-f", "-e", f"trace={TRACED}", "-o", self.trace, *words]
        said = self.world.directory / "said"
        usage = self.world.directory / "usage"
        with self.measured(what) as cost, open(stdin, "rb") as source:
            with open(said, "wb") as errors, open(stdout or said, "ab") as sink:
                done = subprocess.run(["time", "-f", "%M", "-o", usage, "timeout", "600", *words],
                                      stdin=source, stdout=sink, stderr=errors, check=False)
            assert done.returncode in codes, f"{what}: {done.returncode}: {said.read_text()}"
            cost["memory"] = int(usage.read_text().split()[-1])
            if is_traced:
                cost["calls"] = calls_and_longest_turn(self.trace)[0]

    def measure_in_use(self, full, incremental):
        world, path, address = self.world, self.mount.path, self.server.address
        self.command("snapshot create", path, "monday")
        with open(self.mount / "files/7", "r+b") as file:
            file.write(b"changed")
        make_large_files(self.mount / "new", 1)
        self.snapshot("create", "tuesday")
        self.command("snapshot list", path)
        self.command("snapshot send", address, "tuesday", "--since", "monday", stdout=incremental)
        self.command("snapshot send, full", address, "monday", stdout=full)
        self.snapshot("create", "probe")
        self.command("snapshot delete", path, "probe")
        with self.measured("a look into .snapshots"):
            for name in os.listdir(self.mount / ".snapshots"):
                os.stat(self.mount / ".snapshots" / name / "files/7")
        with self.measured("snapshot mount"):
            point = world.directory / f"{self.name}-snapshot"
            point.mkdir()
            run(PLUMERIA, "snapshot", "mount", address, "lasting", point)
            os.stat(point / "kept/7")
            run(PLUMERIA, "umount", point)
        with self.measured("dashboard"):
            dashboard = web.Dashboard(world, address)
            dashboard.wait_for(lambda state: state["snapshots"], "it shows the snapshots")
            dashboard.kill()
        with self.measured("lockd"):
            store = [address] if harness.ON_A_POOL else ["--store", address]
            lockd = harness.Process(world, "lockd", "lockd", *store, "--foreground", "--listen",
                                    f"{harness.LOOPBACK}:{harness.free_port()}")
            harness.wait_until(lambda: self.server.status()["server"]["lock_servers"][1:], 60,
                               "the lock server has joined")
            lockd.signal(signal.SIGTERM)
            lockd.wait()
        run(PLUMERIA, "quota", "set", path / "files", "--bytes", "1T", timeout=600)
        for what, *arguments in (
                ("sync", path), ("status", path), ("top", path, "--json"), ("upgrade", path),
                ("who", path / "files/7"), ("locks", address), ("scrub", address, "--data"),
                ("lock", "exclusive", "name", "--store", address, "--", "true"),
                ("quota show", path / "files"), ("quota list", path)):
            self.command(what, *arguments)
        run(PLUMERIA, "quota", "remove", path / "files", timeout=600)
        self.command("umount", path)
        with self.measured("mount"):
            self.mount = world.mount(self.server, f"{self.name}-m")
        with self.measured("an idle minute"):
            time.sleep(IDLE_SECONDS)
        self.command("bench", path, "--files", 5, "--size", "1M")
        if not harness.ON_A_POOL:
            self.command("bench lock", address, "--count", 10)
        self.command("snapshot delete, of the kept files", path, "lasting")
        self.command("evict", path)
        harness.wait_until(lambda: self.mount.status()["mount"]["rejoins"], 60, "it is back")
        os.listdir(path)
        run(PLUMERIA, "umount", path, check=False)

    def measure_unused(self, full, incremental):
        self.server.stop()
        with self.measured("serve") as cost:
            self.server = self.world.serve(self.store)
            cost["memory"] = peak_memory(self.server.popen.pid)
            self.server.stop()
        self.command("logdump", self.store)
        self.command("fsck", self.store)
        # It ends the lease of the rival that `bench lock` has killed, if that has not expired yet.
        self.command("fsck --repair", self.store, codes=(0, 6))
        new = self.world.new_url if harness.ON_A_POOL else lambda: self.world.directory / "new"
        copy = new()
        self.command("snapshot receive, full", copy, stdin=full)
        self.command("snapshot receive", copy, stdin=incremental)
        self.command("snapshot rollback", copy, "monday")
        if harness.ON_A_POOL:
            self.command("destroy", copy, "--yes")
        run("rm", "-rf", self.world.directory / "new")
        self.command("mkfs", new())
        run("rm", "-rf", self.world.directory / "new")

    def measure_walks(self, count):
        """In a store of their own. Each has a new mount and includes its unmount, so that no cache
        spares the smaller tree any reading or writing."""
        self.server = self.world.serve(self.world.mkfs(f"{self.name}-walked", "--log-size", "1M",
                                                       "--lease", "60s"))
        mount = self.world.mount(self.server, f"{self.name}-w")
        (mount / "tree").mkdir()
        for number in range(count):
            (mount / "tree" / str(number)).touch()
        mount.umount(300)
        for verb, *limits in (("set", "--bytes", "1T"), ("remove",)):
            mount = self.world.mount(self.server, f"{self.name}-w")
            with self.measured(f"quota {verb}"):
                run(PLUMERIA, "quota", verb, mount / "tree", *limits, timeout=600)
                mount.umount(300)
        self.server.stop()


class Size(harness.Case):
    seconds = 1800

    def test_only_checks_full_streams_and_walks_grow_with_the_store(self):
        small, large = {}, {}
        for name, factor, costs in (("small", 1, small), ("large", FACTOR, large)):
            streams = [self.world.directory / f"{name}.{kind}" for kind in ("full", "incremental")]
            store = Store(self.world, name, factor)
            store.measure_in_use(*streams)
            store.measure_unused(*streams)
            store.measure_walks(WALKED_FILES * factor)
            costs.update(store.costs)
        self.assertEqual(set(commands()) - WITHOUT_A_STORE - LEFT_OUT - set(small),
                         {"bench lock" if harness.ON_A_POOL else "destroy"})
        grown = []
        for what, cost in small.items():
            print(f"{what:36}", *(f"{kind} {cost[kind]} → {large[what][kind]};" for kind in cost))
            for kind, value in cost.items():
                if large[what][kind] > allowed(what, kind, value):
                    grown.append(f"{what}: {kind} from {value} to {large[what][kind]}")
        self.assertEqual(grown, [], "\n" + "\n".join(grown))


if __name__ == "__main__":
    harness.main()
