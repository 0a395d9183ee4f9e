#!/usr/bin/env python3
"""Measures the memory of a mount's daemon while it creates many files.

    tests/e2e/memory.py [PROGRAM [FILES [BYTES]]]  defaults: the release build, a million, 0

Makes an embedded mount of a new store in a temporary directory, which needs root, and creates the
files in directories of a thousand. Prints the resident memory (MiB) of the daemon, which includes
the lock server, and the part of it beyond --cache-size. Exits 1 if that part reaches 150 MB with a
million files or fewer.
"""
import pathlib
import subprocess
import sys
import tempfile
import time

CACHE = 64  # MiB
BEYOND_CACHE_MAX = 150_000_000 >> 20  # MiB
PROGRAM = pathlib.Path(__file__).resolve().parents[2] / "build/release/plumeria"


def resident(process):
    """The resident memory of a process, in MiB."""
    text = pathlib.Path(f"/proc/{process.pid}/status").read_text(encoding="utf-8")
    kibibytes, = [line.split()[1] for line in text.splitlines() if line.startswith("VmRSS:")]
    return int(kibibytes) >> 10


def measure(program, files, content, directory):
    """Mounts, makes the files, prints a line for each quarter of them."""
    store, mount = directory / "store", directory / "mount"
    store.mkdir()
    mount.mkdir()
    subprocess.run([program, "mkfs", store], check=True, stdout=subprocess.DEVNULL)
    with subprocess.Popen([program, "mount", store, mount, "--foreground",
                           "--cache-size", f"{CACHE}M"]) as daemon:
        try:
            while not mount.is_mount():
                time.sleep(0.1)
            print(f"{'files':>10} {'resident':>9} {'beyond cache':>13}")
            for made in range(1, files + 1):
                inside = mount / str(made // 1000)
                if made == 1 or made % 1000 == 0:
                    inside.mkdir()
                (inside / str(made)).write_bytes(content)
                if made % max(1, files // 4) == 0:
                    now = resident(daemon)
                    print(f"{made:>10,} {now:>9} {now - CACHE:>13}", flush=True)
                    if made <= 1_000_000 and now - CACHE >= BEYOND_CACHE_MAX:
                        sys.exit(f"{BEYOND_CACHE_MAX} MiB or more beyond the cache")
        finally:
            subprocess.run(["umount", mount], check=True)


def main():
    program = sys.argv[1] if len(sys.argv) > 1 else PROGRAM
    files = int(sys.argv[2]) if len(sys.argv) > 2 else 1_000_000
    content = bytes(int(sys.argv[3]) if len(sys.argv) > 3 else 0)
    with tempfile.TemporaryDirectory() as directory:
        measure(program, files, content, pathlib.Path(directory))


if __name__ == "__main__":
    main()
