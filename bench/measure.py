"""Measures one round of one suite for bench/run, and prints each Figure as a line.

    measure.py PLAN        a Plan, as a JSON array

Requires   root, and mount, network and PID namespaces of its own. Their end removes whatever a
           failure has left behind. The simulator needs none of that.
Errors     A workload that fails or hangs, or a peer that does not start, gives a FAILED figure.
           The other peers are measured all the same.

For a suite in the virtual machine this program runs twice. On the host it starts what belongs to
Ceph and boots the machine, in which it then measures.
"""
import concurrent.futures
import contextlib
import json
import os
import pathlib
import select
import signal
import subprocess
import sys
import tempfile
import typing

import relay
from results import FAILED, Figure
from suites import BEFORE, DELAY, SIZES, SUITES, WORKLOADS, system_of
from workloads import scaling
from workloads.trial import NOBODY, Trial, become, fork, opened, run

TREE = pathlib.Path(__file__).resolve().parents[1]
IS_IN_VM = "PLUMERIA_BENCH_IN_VM" in os.environ
VM_KERNEL = "6.12"
VM_SCALE = 0.02  # of the loads, because its CPU is emulated and its round trips are long
HOST_ADDRESS, VM_ADDRESS = "10.77.0.1", "10.77.0.2"
# An instruction counts as a nanosecond. With `erms` each byte that is copied would count as one.
QEMU_OPTIONS = ("-icount shift=0 -cpu max,la57=off,erms=off "
                "-netdev tap,id=n,ifname=tap0,script=no,downscript=no "
                "-device virtio-net-pci,netdev=n,romfile=")


class Plan(typing.NamedTuple):
    suite: str
    peers: list
    workloads: list
    size: str
    limit: float
    delay_ms: float
    program: str
    before: str
    simulator: str
    scratch: str  # an empty directory


def report_failure(peer, what):
    print(Figure(peer, what, 1, FAILED).line(), flush=True)


@contextlib.contextmanager
def failing_alone(peers, what):
    """A failure ends only the block, and is reported for these peers."""
    try:
        yield
    except (OSError, subprocess.SubprocessError) as error:
        said = (getattr(error, "output", None) or b"").decode(errors="replace")
        print(f"{error}\n{said}", file=sys.stderr)
        for peer in peers:
            report_failure(peer, what)


class Peer:
    """A file system, run by its script."""

    def __init__(self, plan, name):
        self.name, self.system, self._limit = name, system_of(name), plan.limit
        self.program = plan.before if name.endswith(BEFORE) else plan.program
        self._is_served_by_host = IS_IN_VM and self.system.is_on_ceph
        is_on_drive = IS_IN_VM and not self._is_served_by_host
        self._state = pathlib.Path(tempfile.gettempdir() if is_on_drive else plan.scratch, name)
        self.mounts = [self._state / str(1 + n) for n in range(SUITES[plan.suite].mounts)]
        self.counts_requests = self.system.is_plumeria and SUITES[plan.suite].counts_requests

    def call(self, verb):
        settings = {"PLUMERIA": self.program, "PLUMERIA_BENCH_MOUNTS": str(len(self.mounts))}
        run(TREE / "bench/peers" / self.system.script, verb, self._state, env=os.environ | settings,
            stderr=subprocess.STDOUT, timeout=60 + self._limit)

    @contextlib.contextmanager
    def mounted(self):
        try:
            self.call("mount" if self._is_served_by_host else "start")
            yield
        finally:
            self.call("unmount" if self._is_served_by_host else "stop")

    def sync(self):
        """Makes the first client's changes durable. Older kernels pass no syncfs on to FUSE."""
        command = (self.program, "sync") if self.system.is_plumeria else ("sync", "-f")
        run(*command, self.mounts[0])

    def mount_snapshot(self):
        """Returns the root of a new snapshot, which is one more client. Plumeria only."""
        self.call("snapshot")
        self.mounts.append(self._state / "snapshot")
        return self.mounts[-1]

    def discard_snapshot(self):
        self.mounts.pop()
        self.call("discard")

    def requests(self):
        """How many requests of the kernel the clients' daemons have answered. Plumeria only."""
        daemons = {os.stat(mount).st_dev: mount for mount in self.mounts}  # no bind mount twice
        return sum(json.loads(run(self.program, "top", mount, "--json"))["all"]["total"]
                   for mount in daemons.values())

    def pending_removals(self):
        """How many removed files the first client has not freed yet. Plumeria only."""
        status = json.loads(run(self.program, "status", self.mounts[0], "--json"))
        return status["mount"]["files"].get("pending_removals", 0)

    def thread_seconds(self):
        """The CPU time so far of each thread of the clients and the server, but not of OSDs."""
        seconds = {}
        for pid_file in self._state.glob("*.pid"):
            for thread in pathlib.Path("/proc", pid_file.read_text().strip()).glob("task/*"):
                with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                    seconds[thread] = int((thread / "schedstat").read_text().split()[0]) / 1e9
        return seconds

    def empty_caches(self):
        """Those of the clients, and a directory store's pages. OSDs keep theirs. In the virtual
        machine a new mount is too slow, so only what the second client never saw is cold."""
        if IS_IN_VM:
            return
        self.call("remount")
        for path in filter(pathlib.Path.is_file, self._state.glob("disk/store/**/*")):
            with contextlib.suppress(FileNotFoundError), opened(path, os.O_RDONLY) as fd:
                os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)


def run_workload(plan, peer, name, inputs):
    """Returns False if it hangs. Only a child touches the file system, so this process cannot."""
    def work():
        os.setpgid(0, 0)
        size = SIZES[plan.size]
        if IS_IN_VM:
            size = size._replace(scale=size.scale * VM_SCALE)
        trial = Trial(peer, name, size, inputs)
        become(NOBODY)
        WORKLOADS[name](trial)
        if not IS_IN_VM:
            trial.sync()  # The next workload must not pay for this one.

    pid = fork(work)
    with open(os.pidfd_open(pid), "rb", buffering=0) as child:
        limit = plan.limit * SUITES[plan.suite].slowness
        has_ended = bool(select.select([child], [], [], limit)[0])
    if not has_ended or os.waitpid(pid, 0)[1] != 0:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(pid, signal.SIGKILL)
        report_failure(peer.name, name if has_ended else f"{name} hangs")
    return has_ended


def measure_peers(plan):
    inputs = tempfile.mkdtemp(dir=None if IS_IN_VM else plan.scratch)
    os.chown(inputs, NOBODY, NOBODY)
    os.environ.update(HOME=inputs, LC_ALL="C")
    for name in plan.peers:
        peer = Peer(plan, name)
        delay = relay.delayed(plan.delay_ms / 1000) if DELAY in name else contextlib.nullcontext()
        with failing_alone([name], "start or stop"), peer.mounted(), delay:
            for workload in plan.workloads:
                if not run_workload(plan, peer, workload, inputs):
                    break


def peers_on_ceph(plan):
    return [name for name in plan.peers if system_of(name).is_on_ceph]


def start_cluster(plan, directory, *command):
    os.environ["PLUMERIA_BENCH_CLUSTER"] = directory
    if peers_on_ceph(plan):
        with failing_alone(peers_on_ceph(plan), "Ceph"):
            run(*command, timeout=60 + plan.limit)


def on_host(plan):
    run("ip", "link", "set", "lo", "up")
    state = f"{plan.scratch}/ceph"
    start_cluster(plan, f"{state}/disk/cluster", TREE / "bench/peers/ceph.sh", "serve", state)
    measure_peers(plan)


def configure_link(device, address):
    run("ip", "address", "add", f"{address}/24", "dev", device)
    run("ip", "link", "set", device, "mtu", 9000, "up")


def around_vm(plan):
    run("ip", "link", "set", "lo", "up")
    run("ip", "tuntap", "add", "tap0", "mode", "tap")
    configure_link("tap0", HOST_ADDRESS)
    # The virtual machine's clock falls behind, so nothing on the host may time out.
    os.environ["PLUMERIA_BENCH_LEASE"] = "1h"
    timeouts = ("mds_beacon_grace", "osd_client_watch_timeout", "mon_session_timeout")
    cluster = f"{plan.scratch}/ceph"
    start_cluster(plan, cluster, TREE / "tests/ceph/start", cluster, "--osds", 2,
                  "--address", HOST_ADDRESS, *(f"--set={name}=3600" for name in timeouts))
    for name in peers_on_ceph(plan):
        with failing_alone([name], "servers"):
            Peer(plan, name).call("serve")
    os.environ.update(PLUMERIA_BENCH_IN_VM="1", PLUMERIA_VM_QEMU=QEMU_OPTIONS, TMPDIR=plan.scratch,
                      PLUMERIA_VM_SECONDS=str(180 + plan.limit * len(plan.peers)))
    sys.exit(subprocess.call([TREE / "tests/vm/boot", VM_KERNEL, *sys.orig_argv]))


def in_vm(plan):
    run("modprobe", "-a", "virtio_net", "sch_netem")
    configure_link("eth0", VM_ADDRESS)
    # A round trip leaves through eth0 once, and through lo twice.
    for device, delay_ms in (("eth0", plan.delay_ms), ("lo", plan.delay_ms / 2)):
        run("tc", "qdisc", "add", "dev", device, "root", "netem", "delay", f"{delay_ms}ms",
            "limit", 10_000)
    measure_peers(plan)


def in_simulator(plan):
    """Two runs go side by side, since load changes no virtual time. More need too much memory."""
    counts = [mounts for mounts in scaling.SIMULATED_MOUNTS
              if mounts <= SIZES[plan.size].scale * max(scaling.SIMULATED_MOUNTS)]
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        runs = {f"{arguments}, {mounts} mounts": pool.submit(
                    scaling.simulate, plan.simulator, SIZES[plan.size], arguments, titles, mounts)
                for arguments, most, titles in scaling.SIMULATIONS
                for mounts in counts if mounts <= most}
        for name, figures in runs.items():
            with failing_alone(plan.peers, name):
                print(*map(Figure.line, figures.result()), sep="\n", flush=True)


def main():
    plan = Plan(*json.loads(sys.argv[1]))
    os.umask(0o022)
    if plan.suite == "simulated":
        in_simulator(plan)
    elif IS_IN_VM:
        in_vm(plan)
    elif SUITES[plan.suite].is_in_vm:
        around_vm(plan)
    else:
        on_host(plan)


if __name__ == "__main__":
    main()
