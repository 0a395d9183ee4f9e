#!/usr/bin/env python3
"""Fails if a mark of base/testing/rare.h is neither reached by a test nor in exempt.toml.

    check.py DIRECTORY TEST...

DIRECTORY/TEST has the counts of that test's last run, if its program records any (record.cc).
"""
import collections
import pathlib
import re
import sys
import tomllib

HERE = pathlib.Path(__file__).resolve().parent
TREE = HERE.parents[1]


def marks_in_sources():
    """{text: file}. The sources are searched, because some are in no program that records."""
    mark_or_comment = re.compile(r'rarely<\s*"([^"]+)"|^ *//.*', re.MULTILINE)
    return {text: path.relative_to(TREE)
            for top in ("src", "sim") for path in (TREE / top).rglob("*")
            if path.suffix in (".cc", ".h")
            for text in mark_or_comment.findall(path.read_text(encoding="utf-8")) if text}


def exemptions():
    return tomllib.loads((HERE / "exempt.toml").read_text(encoding="utf-8"))


def times_reached(records):
    times = collections.Counter()
    for record in records:
        for line in record.splitlines():
            count, text = line.split(" ", 1)
            times[text] += int(count)
    return times


def findings(marks, times, exempt):
    """An exempt mark may be reached, because a seed can come upon it at any change."""
    for text, path in sorted(marks.items()):
        if not times[text] and not exempt.get(text):
            yield (f'{path}: no test reaches "{text}"; write a scenario for it, or say in '
                   "tests/marks/exempt.toml why there is none")
    for text in sorted(exempt.keys() - marks.keys()):
        yield f'tests/marks/exempt.toml: there is no mark "{text}"'


def main():
    files = [pathlib.Path(sys.argv[1], test) for test in sys.argv[2:]]
    records = [file.read_text(encoding="utf-8") for file in files if file.exists()]
    marks, times = marks_in_sources(), times_reached(records)
    found = list(findings(marks, times, exemptions()))
    reached = sum(times[text] > 0 for text in marks)
    print(*found, f"figure: {len(records)} tests reach {reached} of {len(marks)} marks", sep="\n")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
