"""One run of a scenario: a new store, mounts under load on the hosts a, b and c, and the verdict.

Whatever the scenario expects besides, these rules hold in every trial:

  - A healthy mount keeps its lease and its unsynced data, and none of its calls fails.
  - After the repair every mount works again, and reports no outage.
  - A new mount finds every byte that was fsynced, also by a sick mount.
  - No coordinator is left after the last unmount, and fsck finds nothing.

The time limits tell a stall from a hang, also on a busy machine. Speed is reported, not judged.
"""
import collections
import contextlib
import json
import re
import signal
import sys
import threading
import time

import harness
import load
from rack import Switch

LIMIT_SECONDS = 50  # for anything that is expected
TRIAL_SECONDS = 900
ELECTED = re.compile(r"this process is the (?:provisional )?coordinator of epoch (\d+)")


class Mount:
    def __init__(self, trial, host, name):
        self.host, self.name = host, name
        self.path, self.pid_file = trial.directory / name, trial.directory / f"{name}.pid"
        self.log, self._journal = trial.logs / f"{host.name}.log", trial.journal
        self.kinds, self._loads = [], []
        if str(self.path) not in harness.mount_table():  # else a dead one is still there
            self.path.mkdir(exist_ok=True)
        host.plumeria("mount", trial.target, self.path, "-o", "nosyncfs", "--log", self.log,
                      "--pid-file", self.pid_file, "--timeout", LIMIT_SECONDS, *trial.mount_options,
                      *harness.as_another_machine(harness.PLUMERIA))
        self.first_lease = self.lease()

    def start_load(self, *kinds):
        self.kinds += kinds
        self._loads.append(self.host.start(sys.executable, "-BS", load.__file__, harness.PLUMERIA,
                                           self._journal.path, self.path, self.name, *kinds,
                                           output=None))

    def stop_load(self):
        for process in self._loads:
            process.kill()
            process.wait(LIMIT_SECONDS)
        self.kinds, self._loads = [], []

    def status(self):
        return json.loads(self.host.plumeria("status", self.path, "--json", seconds=LIMIT_SECONDS))

    def lease(self):
        return self.status()["mount"]["lease"]["number"]

    def outage_cause(self):
        return (self.status().get("outage") or {}).get("cause")


class Trial:
    def __init__(self, rack, directory, logs, result):
        self.rack, self.ceph, self.switch = rack, rack.ceph, Switch(rack, result.name)
        self.directory, self.logs, self.result = directory, logs, result
        self.journal = load.Journal(logs / "journal")
        self.hosts = []
        self.a, self.b, self.c = map(self.add_host, "abc")
        self.mounts = {}  # by name; those that should be running

        # A scenario may change these.
        self.store = self.target = f"rados://plumeria/{result.name}"
        self.lease_seconds = 10
        self.mount_options = ()
        self.allowed_outcomes = {"ok"}
        self.longest_stall_seconds = LIMIT_SECONDS

        self._servers = []  # the hosts with a daemon that does not end by itself
        self._healthy = {}  # the lease of each healthy mount, by name
        self._began = time.monotonic()  # the fault
        self._elections_before = 0

    # ---- Setting up ----

    def add_host(self, name):
        host = self.rack.add_host(name)
        host.environment["CEPH_CONF"] = str(self.ceph.conf)
        self.hosts.append(host)
        return host

    def start(self, coordinator):
        """Makes the store, and mounts it first on the host that is to have the coordinator."""
        self._mkfs()
        self._mount_all(coordinator)
        assert self.coordinator() is coordinator, "the first mount has not started the coordinator"

    def start_with_lockds(self):
        """Returns two further hosts, which run `plumeria lockd`. The first one is elected."""
        self._mkfs()
        first = self._start_server("l", "lockd")
        self.wait(lambda: self.coordinator() is first, "the first lockd is elected")
        second = self._start_server("m", "lockd")
        self._mount_all(self.a)
        return first, second

    def start_served(self):
        """Returns a further host, which serves a directory store."""
        self.store = self.directory / "store"
        self._mkfs()
        server = self._start_server("s", "serve", "--listen", "0.0.0.0:7411", "--insecure")
        self.target = f"{server.address}:7411"
        self._mount_all(self.a)
        return server

    def mount(self, host, name=None):
        """Mounts the store, and puts the mount under load."""
        name = name or host.name
        mount = self.mounts[name] = Mount(self, host, name)
        kinds = ["own", "shared", "held"] + (["survivors"] if host in (self.b, self.c) else [])
        for kind in (*kinds, "taken"):
            load.prepare(mount.path, name, kind)
        host.plumeria("sync", mount.path)
        mount.start_load(*kinds)
        self.note(f"{name} is mounted")

    def _mkfs(self):
        self.c.plumeria("mkfs", self.store, "--lease", self.lease_seconds)

    def _mount_all(self, first):
        for host in sorted((self.a, self.b, self.c), key=lambda host: host is not first):
            self.mount(host)

    def _start_server(self, name, verb, *options):
        host = self.add_host(name)
        host.plumeria(verb, self.store, "--log", self.logs / f"{name}.log", *options)
        self._servers.append(host)
        return host

    # ---- Faults ----

    @contextlib.contextmanager
    def fault(self, sick=None):
        """The block makes the fault. All hosts but `sick` count as healthy from now on. Afterwards
        c needs a file that a has dirty, so it is not left to luck whether anybody waits for a."""
        self.expect_work()
        self.declare_healthy(host for host in self.hosts if host is not sick)
        load.dirty_many_objects(self.mounts["a"].path)
        yield
        self.note("the fault is in place")
        self.mounts["c"].start_load("taken")

    def declare_healthy(self, hosts):
        """Stalls, errors, lost leases and elections count from here."""
        self._healthy = {mount.name: mount.lease() for mount in self._mounts_of(list(hosts))}
        self._began, self._elections_before = time.monotonic(), len(self._terms())
        self.note(f"healthy: {', '.join(self._healthy)} (journal time {self._began:.3f})")

    def retire(self, host):
        """Stops the load on the host's mount, which is about to end, and returns the mount."""
        mount = self.mounts.pop(host.name)
        mount.stop_load()
        return mount

    def power_off(self, host):
        self.switch.isolate(host)
        host.kill_all()
        if host.name in self.mounts:
            self.result.lost_leases.add(self.retire(host).name)

    def kill_coordinator(self):
        host, elections = self.coordinator(), self.elections()
        self.note(f"killing the coordinator, on {host.name}")
        host.signal(signal.SIGKILL, "lockd")
        self.wait(lambda: self.elections() > elections, "another coordinator is elected")

    def hold(self, seconds):
        """Returns when the fault has lasted that long."""
        time.sleep(max(0, self._began + seconds - time.monotonic()))

    def heal(self):
        """Repairs the network, and measures how soon all mounts work again."""
        self.switch.clear()
        repaired = time.monotonic()
        self.note("repaired")
        self.expect_work()
        first = {}
        for write in self.journal.writes():
            if write.ended > repaired and write.outcome in self.allowed_outcomes:
                first.setdefault(write[:2], write)
        failed = {write[:2] for write in self.journal.writes()
                  if write.ended > repaired and write.outcome not in self.allowed_outcomes}
        # A load that was merely pausing between two writes has not waited since the repair.
        self.result.recoveries.append(max(
            write.ended - (repaired if key in failed else max(repaired, write.began))
            for key, write in first.items()))

    # ---- Observing ----

    def note(self, text):
        with open(self.logs / "timeline", "a", encoding="utf-8") as timeline:
            print(time.strftime("%T"), text, file=timeline)

    def messages(self, host):
        log = self.logs / f"{host.name}.log"
        return log.read_text(errors="replace") if log.exists() else ""

    def coordinator(self):
        """The host that has won the latest election."""
        terms = self._terms()
        return terms[max(terms)] if terms else None

    def elections(self):
        return len(self._terms()) - self._elections_before

    def _terms(self):
        # From the logs, because asking would miss short terms, and fail during many faults.
        return {int(epoch): host for host in self.hosts
                for epoch in ELECTED.findall(self.messages(host))}

    def _mounts_of(self, hosts):
        return [mount for mount in self.mounts.values() if mount.host in hosts]

    # ---- Expectations ----

    def check(self, holds, problem):
        """Unless `holds`, the trial fails, but goes on."""
        if not holds:
            self.note(f"FAILED: {problem}")
            self.result.problems.append(problem)

    def wait(self, condition, what, pause=0.3):
        """Ends the trial unless the condition comes true."""
        if not comes_true(condition, pause=pause):
            raise harness.Hung(f"not within {LIMIT_SECONDS} s: {what}")
        self.note(what)

    def expect_work(self, hosts=None):
        """Each load of these hosts, or of all, completes a write that it has yet to begin."""
        since = time.monotonic()
        mounts = self._mounts_of(hosts or self.hosts)

        def stuck():
            return {(mount.name, kind) for mount in mounts for kind in mount.kinds} - {
                write[:2] for write in self.journal.writes()
                if write.began > since and write.outcome in self.allowed_outcomes}
        if not comes_true(lambda: not stuck()):
            names = ", ".join(sorted(map("/".join, stuck())))
            raise harness.Hung(f"no progress within {LIMIT_SECONDS} s: {names}")
        self.note(f"at work: {', '.join(mount.name for mount in mounts)}")

    def expect_progress(self, elections):
        """The healthy hosts work while the fault lasts. There are at most so many elections, and
        then none for two leases, in which a lease that is no longer renewed would end too."""
        healthy = [mount.host for mount in self.mounts.values() if mount.name in self._healthy]
        seen = None
        while seen != self.elections():
            seen = self.elections()
            assert seen <= elections, f"{seen} elections, where {elections} should be enough"
            comes_true(lambda: self.elections() != seen, 2 * self.lease_seconds)
            if seen == self.elections():
                self.expect_work(healthy)
        longest = max(write.ended - write.began for write in self._healthy_writes())
        self.check(self.result.is_outage or longest < self.longest_stall_seconds,
                   f"a healthy mount has waited for {longest:.0f} s")

    def expect_cause(self, host, *causes):
        """The status of the host's mount names one of these causes of an outage."""
        mount = self.mounts[host.name]
        if not comes_true(lambda: mount.outage_cause() in causes, 3 * self.lease_seconds, pause=2):
            self.check(False, f"the status of {mount.name} gives the cause {mount.outage_cause()}, "
                              f"not {' or '.join(map(str, causes))}")
        self.note(f"status of {mount.name}:\n" + host.plumeria("status", mount.path, check=False))

    # ---- The verdict ----

    def run(self, scenario):
        watchdog = threading.Timer(TRIAL_SECONDS, self._give_up)
        watchdog.start()
        try:
            # After a failure it still matters whether the mounts recover, and the data are there.
            self._completes(scenario, self)
            if not (self._completes(self._judge_mounts) and self._completes(self._unmount_all)):
                for host in set(self.hosts) - set(self._servers):
                    self.power_off(host)
            self._completes(self._judge_store)
        finally:
            watchdog.cancel()
            self._end_processes()

    def _completes(self, step, *arguments):
        try:
            step(*arguments)
            return True
        except (AssertionError, harness.Hung) as failure:
            self.check(False, str(failure))
            return False

    def _healthy_writes(self):
        return [write for write in self.journal.writes()
                if write.writer in self._healthy and write.ended > self._began]

    def _judge_mounts(self):
        self.switch.clear()
        self.expect_work()
        for name, mount in self.mounts.items():
            self.check(comes_true(lambda: not mount.outage_cause(), pause=2),
                       f"{name} still reports an outage")
            lease = mount.lease()
            self.check(self._healthy.get(name, lease) == lease, f"{name} has lost its lease")
            if lease != mount.first_lease:
                self.result.lost_leases.add(name)
        writes = self._healthy_writes()
        errors = collections.Counter(f"{write.writer}/{write.kind} {write.outcome}"
                                     for write in writes
                                     if write.outcome not in self.allowed_outcomes)
        self.check(not errors, f"calls of healthy mounts have failed: {dict(errors)}")
        self.result.record(writes, set(self._healthy), max(0, len(self._terms()) - 1))

    def _unmount_all(self):
        for mount in self.mounts.values():
            mount.stop_load()
        for mount in self.mounts.values():
            mount.host.plumeria("umount", mount.path)

    def _judge_store(self):
        reader = Mount(self, self.add_host("reader"), "reader")
        self._judge_files(reader.path)
        reader.host.plumeria("umount", reader.path)
        for host in self._servers:
            host.signal(signal.SIGTERM)
        self.wait(lambda: not any(host.processes() for host in self.hosts), "no daemon is left")
        self.note(reader.host.plumeria("fsck", self.store))

    def _judge_files(self, root):
        writes = self.journal.writes()
        lost = load.missing(root, writes)
        fsynced = [write for write in lost if write.kind != "held"]
        self.check(not fsynced, f"{len(fsynced)} FSYNCED WRITES ARE LOST, such as {fsynced[:3]}")
        self.result.checked = sum(w.outcome == "ok" and w.kind != "held" for w in writes)
        self.result.lost_data = {write.writer for write in lost}
        warned = {w.writer for w in writes if w.kind == "held" and w.outcome != "ok"}
        silent = self.result.lost_data - self.result.lost_leases - warned
        self.check(not silent, f"{', '.join(silent)} kept the lease, but lost unsynced writes")

    def _give_up(self):
        self.check(False, f"the trial has not ended within {TRIAL_SECONDS} s")
        self._end_processes()

    def _end_processes(self):
        for host in self.hosts:
            host.kill_all()
        for point, _, _ in reversed(harness.mounts_below(self.directory)):
            harness.run("umount", "-cil", point, check=False)


def comes_true(condition, seconds=LIMIT_SECONDS, pause=0.3):
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(pause)
    return True
