"""A World whose stores are namespaces of a Ceph pool. It runs the tests that were written for the
directory store, too:

  a store             is its URL, rados://POOL/NAME
  an embedded mount   is a mount that starts its own coordinator
  a server            is a `plumeria lockd`; while it is stopped by SIGSTOP, the OSDs are as well
"""
import contextlib
import itertools
import os
import signal

import harness
from harness import LOOPBACK, run
from harness.ceph import DATA_POOL, POOL, Cluster, has_data_pool

DEFAULT_LEASE = 10.0  # seconds; that of mkfs


class Lockd(harness.Process):
    """A `plumeria lockd`, which is the coordinator or a member."""

    def __init__(self, world, store, port=None, options=()):
        self.store, self.port = store, port or harness.free_port()
        self.address = store  # Mounts and commands name the store, whoever coordinates it.
        super().__init__(world, f"lockd-{self.port}", "lockd", store, "--foreground",
                         "--listen", f"{LOOPBACK}:{self.port}", *options)

    def status(self):
        """That of the store, once its coordinator answers."""
        def answer():
            status = self.world.status(self.store)
            return "server" in status and status
        return harness.wait_until(answer, 30, f"the coordinator of {self.store} answers")[0]

    def wait_elected(self):
        def is_elected():
            if not self.alive():
                raise AssertionError(f"lockd ended with {self.popen.returncode}\n{self.messages()}")
            return self.world.coordinator(self.store).get("pid") == self.popen.pid
        harness.wait_until(is_elected, 60, f"lockd at port {self.port} is the coordinator")
        return self

    stop = harness.Server.stop


class Server(Lockd):
    """Stands in for `plumeria serve`, which has the disk as well as the locks."""

    def signal(self, number):
        super().signal(number)
        if number in (signal.SIGSTOP, signal.SIGCONT):
            self.world.cluster.signal_osds(number)


class PoolWorld(harness.World):
    numbers = itertools.count()

    def __init__(self, seconds, mount_options=(), osds=1, lease=harness.POOL_LEASE):
        self.cluster = Cluster.shared(osds)  # before the watchdog starts
        self.lease = lease
        super().__init__(seconds, mount_options)

    def new_url(self):
        return f"rados://{POOL}/store-{next(self.numbers)}"

    def mkfs(self, name="store", *options):
        store = self.new_url()
        lease = () if "--lease" in options else ("--lease", self.lease)
        if has_data_pool():
            options += ("--data-pool", DATA_POOL)
        run(harness.PLUMERIA, "mkfs", store, *lease, *options)
        return store

    def serve(self, store, lease=None, port=None, options=()):  # pylint: disable=arguments-differ
        """On a pool only mkfs chooses the lease."""
        return Server(self, store, port, options).wait_elected()

    def served_pair(self, *mkfs_options, **serve_options):
        if "lease" in serve_options:
            mkfs_options += ("--lease", serve_options["lease"] or DEFAULT_LEASE)
        return super().served_pair(*mkfs_options, **serve_options)

    def coordinator(self, store):
        """What `status` tells of it; empty if there is none."""
        return self.status(store)["coordinator"] or {}

    def end_processes(self):
        super().end_processes()
        for pid in harness.processes_of(self.directory):  # such as provisional coordinators
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)

    def empty_pool(self):
        """A cluster on memstore would otherwise keep the data of all tests in memory."""
        if self.cluster is Cluster.running:
            self.cluster.signal_osds(signal.SIGCONT)
            self.cluster.purge()

    def end_round(self):
        super().end_round()
        self.empty_pool()

    def close(self, keep):
        super().close(keep)
        self.empty_pool()
