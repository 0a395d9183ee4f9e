#!/usr/bin/env python3
"""Whether every header compiles alone, so that none leans on what others include before it.

    headers.py BUILD COMPILER FLAG...    run from the root of the tree; exits 1 if one does not

A header that is compiled before anything else in the directory BUILD has shown it there. The
others are compiled here, with FLAGs. Those in include/ are compiled as strictly as a program that
uses them may be, and the ones that end with .h as C as well.
"""
import concurrent.futures
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys

USERS_FLAGS = ["-Iinclude", "-Wall", "-Wextra", "-Wpedantic", "-Wshadow", "-Werror"]
EMPTY = "tests/lint/nothing.c"


def compile_alone(header, *command):
    ccache = ["ccache"] if shutil.which("ccache") else []
    run = subprocess.run([*ccache, *command, "-fsyntax-only", "-include", str(header), EMPTY],
                         capture_output=True, text=True, check=False)
    return header, run.returncode, run.stderr


def first_include(source):
    """As it is named there; of sources that are compiled as one, that of the first."""
    include = re.search(r'^#include "(.+)"$|^#', pathlib.Path(source).read_text(), re.MULTILINE)
    name = include and include.group(1)
    return first_include(name) if name and name.endswith(".cc") else name


def included_first(build):
    """What is compiled before anything else in a build directory."""
    commands = json.loads((pathlib.Path(build) / "compile_commands.json").read_text())
    return {first_include(command["file"]) for command in commands}


def main():
    build, compiler, *flags = sys.argv[1:]
    shown = included_first(build)
    headers = [path for directory in ("src", "sim", "tests")
               for path in sorted(pathlib.Path(directory).rglob("*.h"))]
    jobs = [(path, compiler, *flags, "-x", "c++") for path in headers
            if str(path).removeprefix("src/") not in shown]
    print(f"{len(headers) - len(jobs)} headers compile alone in the build")
    for path in sorted(pathlib.Path("include").rglob("*.h*")):
        name = path.relative_to("include")
        jobs.append((name, compiler, *USERS_FLAGS, "-std=c++20", "-x", "c++"))
        if path.suffix == ".h":
            jobs.append((name, compiler, *USERS_FLAGS, "-std=c99", "-x", "c"))
    failed = 0
    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        for header, code, message in pool.map(lambda job: compile_alone(*job), jobs):
            if code != 0:
                failed += 1
                print(f"{header} does not compile alone:\n{message}")
    print(f"{len(jobs)} more compiled alone, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
