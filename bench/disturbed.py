#!/usr/bin/env python3
"""What unrelated work costs: a change on another mount, and many callers on this one.

    bench/disturbed.py DIR_A DIR_B      two mounts of one file system; medians of five
"""
import multiprocessing
import os
import pathlib
import shutil
import statistics
import subprocess
import sys
import tempfile
import time

RUNS = 5
CALLERS = 16


def seconds(call, *arguments):
    """How long the call takes."""
    began = time.monotonic()
    call(*arguments)
    return time.monotonic() - began


def search(here, there):
    """Times grep in a cached tree, before and after the other mount creates a file beside it."""
    subprocess.run(["cp", "-r", "/usr/include", here / "tree"], check=True)
    grep = ["grep", "-r", "no such line", here / "tree"]
    before, after = [], []
    for run in range(RUNS):
        (here / str(run)).mkdir()
        (here / f"{run}/new").exists()
        subprocess.call(grep)
        before.append(seconds(subprocess.call, grep))
        (there / f"{run}/new").touch()
        after.append(seconds(subprocess.call, grep))
    print(f"grep -r, warm: {statistics.median(before):.2f} s; "
          f"after a change elsewhere: {statistics.median(after):.2f} s")


def open_for_ever(path):
    """Keeps the mount busy: each open and close sends it three requests."""
    while True:
        os.close(os.open(path, os.O_RDONLY))


def sync_beside_callers(here):
    """Times writing and fsyncing one byte while other processes keep the mount busy."""
    (here / "opened").touch()
    callers = [multiprocessing.Process(target=open_for_ever, args=(here / "opened",), daemon=True)
               for _ in range(CALLERS)]
    for caller in callers:
        caller.start()

    def sync_a_hundred(file):
        for _ in range(100):
            os.pwrite(file, b"x", 0)
            os.fsync(file)

    with open(here / "synced", "wb") as file:
        times = [seconds(sync_a_hundred, file.fileno()) for _ in range(RUNS)]
    for caller in callers:
        caller.kill()
        caller.join()
    print(f"fsync beside {CALLERS} busy processes: {100 / statistics.median(times):.0f} a second")


def main():
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    here = pathlib.Path(tempfile.mkdtemp(dir=sys.argv[1]))
    try:
        search(here, pathlib.Path(sys.argv[2]) / here.name)
        sync_beside_callers(here)
    finally:
        shutil.rmtree(here)


if __name__ == "__main__":
    main()
