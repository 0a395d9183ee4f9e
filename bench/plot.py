#!/usr/bin/env python3
"""Bars of some figures of the benchmark harness, one for each file system, as text.

    bench/plot.py OUT.jsonl...      medians, if there are several runs

A bar that ends in an arrow is longer than all others together could show.
"""
import collections
import json
import statistics
import sys

WIDTH = 40  # characters, of the longest bar without an arrow
BEYOND = 3  # times the second longest: then a bar ends in an arrow
FIGURES = [
    ("meta", "t1.create", "files created a second"),
    ("metafsync", "t1.create+write+fsync", "files of 4 KiB made and fsynced a second"),
    ("meta4k", "t1.read", "files of 4 KiB opened and read a second"),
    ("meta", "t1.stat", "files looked at (stat) a second"),
    ("samedir", "samedir.two_mounts.create", "files created a second by two mounts, one directory"),
    ("andrew", "total", "seconds to unpack, copy, list, search and compile a source tree"),
]


def read(paths):
    """(workload, metric): {file system: median}"""
    values = collections.defaultdict(lambda: collections.defaultdict(list))
    for path in paths:
        with open(path, encoding="utf-8") as lines:
            for line in lines:
                one = json.loads(line)
                if one["value"] is not None:
                    values[one["workload"], one["metric"]][one["fs"]].append(float(one["value"]))
    return {figure: {name: statistics.median(all_of) for name, all_of in by_name.items()}
            for figure, by_name in values.items()}


def number(value):
    """As it is shown."""
    return f"{value:,.0f}" if value >= 100 else f"{value:.1f}"


def bars(title, by_name):
    """The lines of one figure."""
    *others, longest = sorted(by_name.values())
    scale = others[-1] if others and longest > BEYOND * others[-1] else longest
    yield title
    for name, value in by_name.items():
        length = round(WIDTH * value / scale) if value <= scale else WIDTH + 2
        bar = "█" * max(1, min(length, WIDTH + 2)) + ("▶" if value > scale else "")
        yield f"  {name:<18}{bar} {number(value)}"


def main():
    """See above."""
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    medians = read(sys.argv[1:])
    found = [(title, medians[workload, metric]) for workload, metric, title in FIGURES
             if (workload, metric) in medians]
    print("\n\n".join("\n".join(bars(*figure)) for figure in found))


if __name__ == "__main__":
    main()
