"""The loads of figures 5 to 9 of the Frangipani paper, on growing numbers of mounts."""
import json
import os

from results import Figure
from workloads import calls, sharing
from workloads.trial import KIB, MIB, run, together

REAL_MOUNTS = (1, 2, 6)
SHARED_KIB = (8, 64)  # The first travels with its lock, and the second through the store.


def side_by_side(trial):
    block, blocks = os.urandom(MIB), trial.count(160)

    def measure(metric, unit, work):
        for mounts in REAL_MOUNTS:
            amounts, seconds = together(lambda client, top: work(f"{top}/{mounts}", client),
                                        trial.directories[:mounts])
            trial.report(metric, sum(amounts) / seconds, unit, mounts=mounts)

    measure("write own files", "MB/s",
            lambda stem, client: calls.write_large(f"{stem}.{client}", block, blocks))
    measure("write parts of one file", "MB/s",
            lambda stem, client: calls.write_large(f"{stem}.all", block, blocks, client * blocks))
    trial.empty_caches()
    measure("read one file, cold", "MB/s",
            lambda stem, _: calls.read_large(f"{stem}.0", block, blocks))
    measure("create in own directories", "1/s",
            lambda stem, client: len(calls.create_files(trial, f"{stem}.{client}.d")))
    trial.empty_caches()  # Otherwise all but the first mount write back during the next workload.


def in_one_file(trial):
    def paths(name):
        return [top / f"{name} {mounts}" for top in trial.directories[:mounts]]

    for mounts in REAL_MOUNTS:
        parts = [range(512 * client, 512 * (client + 1)) for client in range(mounts)]
        for name, kib, blocks_of in (("own parts of a file", 8, parts), *(
                (f"the same {kib} KiB", kib, [range(1)] * mounts) for kib in SHARED_KIB)):
            rate, wrong = sharing.write_blocks(trial, paths(name), kib * KIB, blocks_of)
            trial.report(f"write {name}", rate, "MB/s", wrong=wrong, mounts=mounts)
        writer, readers, stale = sharing.read_beside_writer(trial, paths("rewritten"))
        trial.report("one rewrites 1 MiB", writer, "MB/s", mounts=mounts)
        if mounts > 1:
            trial.report("the others read it", readers, "MB/s", wrong=stale, mounts=mounts)


SIMULATED_OSDS = 100
SIMULATED_MOUNTS = (1, 10, 100, 1000)  # at full size
# The arguments of plumeria-scale, the most mounts, and titles for the figures that are kept.
SIMULATIONS = (
    ("andrew", 1000, {"total": "Andrew benchmark"}),
    ("andrew --compile-ms 0", 1000, {"total": "the same without compiling"}),
    ("write --file-mib 160", 100, {
        "throughput": "write own files", "limit": "the hardware's limit for writes",
        "busiest_osd": "the busiest OSD's limit for writes"}),
    ("checkpoint --file-mib 160 --set-size 1", 100, {"throughput": "write parts of one file"}),
    ("checkpoint --file-mib 160", 100, {"throughput": "the same, size not set first"}),
    ("read --file-mib 160", 100, {
        "throughput": "read, cold", "limit": "the hardware's limit for reads",
        "busiest_osd": "the busiest OSD's limit for reads"}),
    ("writers --file-mib 4", 10, {"throughput": "write own parts of a file"}),
    *((f"writers --shared-kib {kib}", 100, {"throughput": f"write the same {kib} KiB"})
      for kib in SHARED_KIB),
    ("idle", 1000, {"messages": "idle messages", "coordinator_memory": "coordinator's memory"}),
    ("recovery --dead 1001", 100, {"after_expiry": "recovery of all, after the lease"}),
)


def simulate(simulator, size, arguments, titles, mounts):
    """Returns the figures of one of SIMULATIONS."""
    said = run(simulator, "--workload", *arguments.split(), "--mounts", mounts,
               "--osds", SIMULATED_OSDS, "--seconds", min(2, size.seconds))
    return [Figure("simulator", titles[one["metric"]], one["value"], one["unit"], mounts=mounts)
            for one in map(json.loads, said.splitlines()) if one["metric"] in titles]
