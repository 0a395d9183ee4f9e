"""What bare librados does on the same pool, with the sizes and depths that a mount uses. Its
figures form a column of their own, beside the rows of calls.py that have the same titles."""
import collections
import contextlib
import copy
import os
import random
import site
import time
import types

from workloads.calls import PAGE
from workloads.trial import MIB, as_root

OBJECT = 4 * MIB
# In bytes: the windows of a mount on a pool (docs/design/file-data.md, "Streaming").
WRITE_WINDOW, READ_WINDOW = 32 * MIB, 16 * MIB


@contextlib.contextmanager
def bare_pool(trial):
    """Yields a Trial that reports for librados, and an Ioctx."""
    site.main()  # measure.py starts without the directories of installed packages.
    import rados  # pylint: disable=import-outside-toplevel
    bare = copy.copy(trial)
    bare.peer = types.SimpleNamespace(name="librados", counts_requests=False)
    configuration = f"{os.environ['PLUMERIA_BENCH_CLUSTER']}/ceph.conf"
    with as_root(), rados.Rados(conffile=configuration) as cluster:
        with cluster.open_ioctx("plumeria") as pool:
            pool.set_namespace("librados")
            yield bare, pool
            for one in pool.list_objects():
                one.remove()


def stream(trial, metric, size, depth, requests):
    """Draws Completions of `size` bytes each from `requests`, and keeps `depth` under way."""
    began, under_way, done = time.monotonic(), collections.deque(), 0
    while (request := next(requests, None)) or under_way:
        under_way.extend([request] if request else [])
        if len(under_way) == depth or not request:
            under_way[0].wait_for_complete_and_cb()
            assert under_way.popleft().get_return_value() >= 0
            done += size
    trial.report(metric, done / 1e6 / (time.monotonic() - began), "MB/s")


def large_objects(trial):
    if trial.peer.name != "pool":
        return
    choices = random.Random(4)
    data, objects = choices.randbytes(OBJECT), trial.count(2560) * MIB // OBJECT

    def read_page(_):
        name, offset = str(choices.randrange(objects)), choices.randrange(0, OBJECT, len(PAGE))
        assert data.startswith(pool.read(name, len(PAGE), offset), offset)

    with bare_pool(trial) as (bare, pool):
        stream(bare, "write, fsync", OBJECT, WRITE_WINDOW // OBJECT,
               (pool.aio_write(str(number), data) for number in range(objects)))
        stream(bare, "read, cold", MIB, READ_WINDOW // MIB,
               (pool.aio_read(str(number), MIB, offset, lambda *_: None)
                for number in range(objects) for offset in range(0, OBJECT, MIB)))
        bare.rate("random reads of 4 KiB, cold", read_page, bare.steps(50_000))


def small_objects(trial):
    if trial.peer.name != "pool":
        return
    with bare_pool(trial) as (bare, pool):
        for name, data in (("4 KiB", PAGE), ("100 kB", b"x" * 100_000)):
            bare.latency(f"create {name}, fsync", lambda step: pool.write(f"{name} {step}", data))
        bare.latency("append 4 KiB, fsync", lambda _: pool.append("100 kB 1", PAGE))
        bare.latency("overwrite 4 KiB, fsync", lambda _: pool.write("100 kB 1", PAGE))
