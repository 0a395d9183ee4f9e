#!/usr/bin/env python3
"""Prints a Markdown table that compares the speed of one mount with its targets.

    bench/targets.py OUT.jsonl...      of plumeria-embedded, plumeria, ceiling, passthrough, ext4

Ratios are of medians; those that fall short are bold. The last two columns say what the ceiling
of FUSE (ceiling.cc) reaches, where no disk is waited for, and how near the two mounts come to it.
"""
import sys

import plot

OURS = ("plumeria-embedded", "plumeria")
COLUMNS = OURS + ("passthrough", "ext4")
BY_THREADS = [
    ("meta", "create", 1.5, "passthrough"),
    ("meta", "mkdir", 1.5, "passthrough"),
    ("meta", "rename", 1.5, "passthrough"),
    ("meta", "unlink", 1.5, "passthrough"),
    ("meta", "stat", 0.7, "ext4"),
    ("meta4k", "create+write", 1.5, "passthrough"),
    ("meta4k", "read", 1.5, "passthrough"),
    ("metafsync", "create+write+fsync", 1.5, "ext4"),
]
TARGETS = [(workload, f"t{threads}.{metric}", factor, peer)
           for workload, metric, factor, peer in BY_THREADS for threads in (1, 4)] + [
    ("seq", "write_1M_fsync", 0.9, "passthrough"),
    ("seq", "read_cold", 0.9, "passthrough"),
    ("seq", "read_warm", 0.9, "passthrough"),
    ("rand", "write4k_fdatasync", 1.0, "passthrough"),
    ("rand", "write4k_end_fsync", 0.7, "passthrough"),
    ("andrew", "total", 0.8, "passthrough"),
    ("dbench", "throughput_4", 1.5, "passthrough"),
    ("postmark", "transactions_over_wall", 1.5, "passthrough"),
]
TIMES = {"andrew"}  # Less is better.


def waits_for_disk(metric):
    """Whether the metric depends on a disk. The ceiling has no disk, so it has no such figure."""
    return any(word in metric for word in ("sync", "cold", "throughput"))


def cells(target, by_name):
    """The cells of one row of the table."""
    workload, metric, factor, peer = target
    yield f"{workload} {metric}"
    yield from (plot.number(by_name[name]) for name in COLUMNS)
    yield f"{'at most ' if workload in TIMES else ''}{factor} x {peer}"

    def ratio_of(name):
        ratio = by_name[name] / by_name[peer]
        reached = ratio <= factor if workload in TIMES else ratio >= factor
        return f"{ratio:.2f}" if reached else f"**{ratio:.2f}**"

    yield from map(ratio_of, OURS)
    if waits_for_disk(metric):
        yield from ("", "")
        return
    yield ratio_of("ceiling")
    power = -1 if workload in TIMES else 1
    yield ", ".join(f"{100 * (by_name[name] / by_name['ceiling']) ** power:.0f}" for name in OURS)


def main():
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    medians = plot.read(sys.argv[1:])
    print("| | embedded | served | passthrough | ext4 | target | embedded | served | ceiling "
          "| % of it |")
    print("|---|---:|---:|---:|---:|---|---:|---:|---:|---:|")
    for target in TARGETS:
        by_name = medians.get(target[:2], {})
        needed = COLUMNS if waits_for_disk(target[1]) else (*COLUMNS, "ceiling")
        if missing := set(needed) - set(by_name):
            sys.exit(f"no figure for {' '.join(target[:2])} of {', '.join(sorted(missing))}")
        print("|", " | ".join(cells(target, by_name)), "|")


if __name__ == "__main__":
    main()
