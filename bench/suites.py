"""What is measured on which file systems. A suite is one table of docs/benchmarks.md, or of
docs/guide/sizing.md.

To add a figure, report it from a function in workloads/. To add a file system, write a script in
peers/ (peer.bash has the contract) and name it in SYSTEMS.
"""
import typing

from workloads import calls, growth, limits, programs, scaling, sharing
from workloads.trial import Size

SIZES = {
    "full": Size(scale=1, seconds=4, pause=6, limit=900),
    "quick": Size(scale=0.1, seconds=0.6, pause=1.2, limit=60),
    "smoke": Size(scale=0.002, seconds=0.02, pause=0, limit=300),
}


class System(typing.NamedTuple):
    title: str
    script: str = ""  # in peers/
    is_on_ceph: bool = False

    @property
    def is_plumeria(self):
        return self.script.startswith("plumeria")


SYSTEMS = {
    "ext4": System("ext4", "ext4.sh"),
    "embedded": System("embedded", "plumeria-embedded.sh"),
    "served": System("served", "plumeria.sh"),
    "tls": System("served with TLS", "plumeria-tls.sh"),
    "nfs": System("kernel NFS", "nfs.sh"),
    "pool": System("pool", "plumeria-rados.sh", is_on_ceph=True),
    "one-copy": System("pool of one copy", "plumeria-rados-size1.sh", is_on_ceph=True),
    # These two start clusters of their own.
    "three-copies": System("pool of three copies", "plumeria-rados-size3.sh"),
    "erasure": System("erasure-coded data pool", "plumeria-rados-erasure.sh"),
    "cephfs": System("kernel CephFS", "cephfs.sh", is_on_ceph=True),
    "ceph-fuse": System("ceph-fuse", "ceph-fuse.sh", is_on_ceph=True),
    "simulator": System("simulator"),
    "librados": System("librados"),  # The peer "pool" measures it.
}
# A peer is the name of a system, followed by none, one or both of these, in this order.
DELAY, BEFORE = "+delay", "+before"


def system_of(peer):
    """None if there is no such peer."""
    return SYSTEMS.get(peer.removesuffix(BEFORE).removesuffix(DELAY))


class Suite(typing.NamedTuple):
    summary: str
    peers: tuple
    workloads: tuple
    mounts: int = 2
    delay_ms: float = 1  # more for each round trip: of peers with DELAY, or of all in the VM
    is_in_vm: bool = False
    counts_requests: bool = False  # That pauses before and after each figure.
    slowness: int = 1  # A workload may take so many times the usual limit.


SUITES = {
    "programs": Suite(
        "git, make, Python, SQLite, PostgreSQL, training data and tar, beside ext4",
        ("ext4", "served", "pool", "served+delay", "pool+delay"),
        (programs.git, programs.make, programs.python, programs.sqlite, programs.postgresql,
         programs.dataset, programs.tree, programs.reading_again), counts_requests=True),
    "kernel": Suite(
        "beside the kernel's CephFS and NFS, in a virtual machine",
        ("pool", "cephfs", "served", "nfs"),
        (programs.git, programs.sqlite, programs.dataset, calls.fsyncs, sharing.hand_overs,
         sharing.appends, sharing.locked_updates), delay_ms=10, is_in_vm=True),
    "meta": Suite("small files on one mount", ("ext4", "served", "pool"),
                  (calls.names, calls.small_files, calls.fsyncs, limits.small_objects,
                   calls.quotas)),
    "seq": Suite("a large file", ("ext4", "served", "tls", "pool"),
                 (calls.large_file, limits.large_objects)),
    "share": Suite(
        "two mounts at the same files", ("served", "pool"),
        (sharing.hand_overs, sharing.ping_pong, sharing.appends, sharing.locked_updates,
         sharing.one_directory, sharing.one_file, sharing.upgrades)),
    "locks": Suite("the lock service", ("served",), (calls.lock_service,), mounts=1),
    "size": Suite("commands on stores of three sizes", ("served",), (growth.growth,), slowness=4),
    "mounts": Suite("the Frangipani paper's loads on real mounts", ("pool",),
                    (scaling.side_by_side, scaling.in_one_file), mounts=max(scaling.REAL_MOUNTS)),
    "simulated": Suite("the same on many simulated mounts", ("simulator",), ()),
}
WORKLOADS = {workload.__name__: workload
             for suite in SUITES.values() for workload in suite.workloads}
