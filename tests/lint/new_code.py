#!/usr/bin/env python3
"""Lints the sources that are new (added.py), committed or not. Exits 1 if there is a finding.

    new_code.py list                        prints their paths
    new_code.py tidy BUILD [OPTION...]      clang-tidy, with .clang-tidy, on C++
    new_code.py ruff                        ruff, with ruff.toml, on Python
    new_code.py mypy                        mypy --strict on Python outside the tests

BUILD must be configured, and the options are added to each command of the compiler. What a new file
includes or imports of older files is read, but findings in those do not count. Results are kept in
build/lint-results, until a file that went into them changes.
"""
import concurrent.futures
import functools
import hashlib
import json
import os
import pathlib
import platform
import re
import shlex
import shutil
import subprocess
import sys
import tempfile

sys.dont_write_bytecode = True
import added
import tidy

TREE = pathlib.Path(__file__).resolve().parents[2]
RESULTS = "build/lint-results"
FINDING = re.compile(r"(?m)^(?=(?:\S+:\d+:\d+: )?(?:error|warning): )")


def run(root, *command):
    return subprocess.run(command, cwd=root, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          text=True, check=False)


def flags_by_source(build):
    """{source: the flags with which it is compiled}, also for the members of a unity build."""
    flags = {}
    for entry in json.loads((build / "compile_commands.json").read_text()):
        words = shlex.split(tidy.GCC_ONLY.sub("", entry["command"]))
        source = pathlib.Path(entry["file"])
        members = [source]
        if source.parent.name == "Unity":
            members = re.findall(r'(?m)^#include "(.+)"', source.read_text())
        flags |= {os.path.realpath(member): words[1:words.index("-o")] for member in members}
    return flags


def nearest(sources, path):
    """A header, or a source that the build lacks, gets the flags of its nearest neighbour."""
    return max(sorted(sources), key=lambda source: len(os.path.commonprefix([source, str(path)])))


def digest(path):
    return hashlib.sha256(path.read_bytes()).hexdigest() if path.exists() else None


def tidy_output(root, name, flags):
    """What clang-tidy says about one file and all that it includes, from memory if possible."""
    command = [tidy.TIDY, "--quiet", "--config-file=.clang-tidy", "--header-filter=.*", name, "--",
               *flags, "-Iinclude", "-w", "-x", "c++"]
    record = root / RESULTS / f"{name}.json"
    if record.exists():
        known = json.loads(record.read_text())
        if known["command"] == command and all(
                digest(root / path) == content for path, content in known["inputs"].items()):
            return known["output"]
    with tempfile.TemporaryDirectory() as directory:
        began, dependencies = os.stat(directory).st_ctime_ns, pathlib.Path(directory, "inputs")
        done = run(root, *command, f"-Wp,-MD,{dependencies}")
        if done.returncode not in (0, 1) or "[clang-diagnostic-error]" in done.stdout or (
                done.returncode == 1 and not FINDING.search(done.stdout)):
            return f"error: clang-tidy cannot check {name}:\n{done.stdout}"
        _, *included = shlex.split(dependencies.read_text().replace("\\\n", " "))
    inputs = {path: digest(root / path)
              for path in (name, *included, ".clang-tidy", shutil.which(tidy.TIDY))}
    # A file that has changed during the run may not be the one that was checked.
    if all((root / path).stat().st_ctime_ns <= began for path in inputs):
        record.parent.mkdir(parents=True, exist_ok=True)
        draft = record.with_suffix(f".{os.getpid()}")
        draft.write_text(json.dumps({"command": command, "inputs": inputs, "output": done.stdout}))
        draft.replace(record)
    return done.stdout


def check_tidy(root, names, build, *options):
    flags = flags_by_source(pathlib.Path(build))
    new = {root / name for name in names}

    def counts(finding):
        place = re.match(r"(\S+):\d+:\d+: ", finding)
        return (root / place[1]).resolve() in new if place else FINDING.match(finding)

    def findings_in(name):
        output = tidy_output(root, name, [*flags[nearest(flags, root / name)], *options])
        if output.startswith("error: "):
            return [output]
        return list(filter(counts, FINDING.split(output)))

    with concurrent.futures.ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        return sorted({finding for found in pool.map(findings_in, names) for finding in found})


@functools.cache
def python_linter(name):
    """The command for ruff or mypy. Debian 12 has no ruff, and a mypy that is years old."""
    if platform.machine() != "x86_64":
        return [shutil.which(name) or sys.exit(f"install {name} yourself; conda-forge has it")]
    directory = TREE / "build/linters"
    for line in (TREE / "tests/lint/linters.sha256").read_text().splitlines():
        checksum, file = line.split()
        if file.startswith("ruff-") == (name == "ruff"):
            subprocess.run([TREE / "tools/fetch_conda", directory, file, checksum], check=True)
    if name == "ruff":
        return [directory / "python-scripts/ruff"]
    # Packages of pure Python are unpacked to site-packages, and left for an installer to move.
    return ["env", f"PYTHONPATH={directory}/site-packages", directory / "bin/python3", "-m", name]


def complaints(done):
    return [f"{done.stdout}exit code {done.returncode}\n"] if done.returncode != 0 else []


def check_ruff(root, names):
    if not names:
        return []
    return complaints(run(root, *python_linter("ruff"), "check", "--no-cache", "--config=ruff.toml",
                          "--output-format=concise", *names))


def check_mypy(root, names):
    """One run for each file, because programs in different directories may have the same name."""
    return [complaint for name in names for complaint in complaints(run(
        root, "env", f"MYPYPATH={pathlib.Path(name).parent}:tests/e2e", *python_linter("mypy"),
        "--strict", "--follow-imports=silent", "--python-version=3.11",
        f"--cache-dir={RESULTS}/mypy", name))]


def main():
    cxx, python = added.sources(TREE)
    match sys.argv[1:]:
        case ["list"]:
            print(*cxx, *python, sep="\n")
            return 0
        case ["tidy", build, *options]:
            names = cxx
            findings = check_tidy(TREE, names, build, *options)
        case ["ruff"]:
            names = python
            findings = check_ruff(TREE, names)
        case ["mypy"]:
            names = [name for name in python if not added.is_test(name)]
            findings = check_mypy(TREE, names)
        case _:
            sys.exit(__doc__)
    print(*findings, f"{len(names)} new files: {'findings' if findings else 'no finding'}", sep="")
    return 1 if findings else 0


if __name__ == "__main__":
    sys.exit(main())
