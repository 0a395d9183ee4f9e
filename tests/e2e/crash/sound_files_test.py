#!/usr/bin/env python3
"""Nothing that a user does to a file passes for a loss. Random writes, zeros, holes, truncations,
reservations and crashes must leave a store that scrubs clean, and whose backups and rollbacks can
be read. A local directory gets the same calls, and is the judge of the contents."""
import ctypes
import hashlib
import os
import random
import shutil

import harness
from harness import PLUMERIA, run

ROUNDS, CALLS = (12, 150) if harness.LONG else (3, 60)
PAGE, OBJECT = 4096, 4 << 20
KEEP_SIZE, PUNCH_HOLE, ZERO_RANGE = 1, 2, 16
# Each file stays about so long: in its inode, in small blocks, in a segment, in many objects.
SIZES = {"inline": 3000, "small": 60_000, "grown": 200_000, "large": 3 * OBJECT,
         "sparse": 14 * OBJECT}
LIBC = ctypes.CDLL(None, use_errno=True)


def fallocate(fd, mode, offset, length):
    if LIBC.fallocate(fd, mode, ctypes.c_int64(offset), ctypes.c_int64(length)) != 0:
        raise OSError(ctypes.get_errno(), "fallocate")


def draw_offset(rng, size):
    """Often at or beside the border of a page or an object."""
    unit = rng.choice([1, PAGE, OBJECT] if size > OBJECT else [1, PAGE])
    return max(0, rng.randrange(size // unit + 1) * unit + rng.choice([0, 0, -1, 1, -PAGE]))


def draw_call(rng, size):
    """Returns a description, and a function that makes the call on a descriptor."""
    offset, end = sorted(draw_offset(rng, size) for _ in range(2))
    length = max(end - offset, 1)
    kind = rng.choice(["data"] * 4 + ["zeros"] * 2 + ["truncate", "punch", "zero", "reserve",
                                                      "fsync", "fdatasync"])
    if kind in ("data", "zeros"):
        length = min(length, rng.choice([10, PAGE, 100_000, 2 << 20]))
        data = rng.randbytes(length) if kind == "data" else bytes(length)
        return (kind, offset, length), lambda fd: os.pwrite(fd, data, offset)
    if kind == "truncate":
        return (kind, end), lambda fd: os.ftruncate(fd, end)
    if kind in ("fsync", "fdatasync"):
        return (kind,), getattr(os, kind)
    mode = {"punch": PUNCH_HOLE | KEEP_SIZE, "zero": ZERO_RANGE,
            "reserve": rng.choice([0, KEEP_SIZE])}[kind]
    return (kind, offset, length), lambda fd: fallocate(fd, mode, offset, length)


def digests(directory):
    return {name: hashlib.sha1((directory / name).read_bytes()).hexdigest() for name in SIZES}


class SoundFiles(harness.Case):
    seconds = 1800 if harness.LONG else 300

    def work(self, rng, mounts, judge):
        for _ in range(CALLS):
            name = rng.choice(list(SIZES))
            what, call = draw_call(rng, SIZES[name])
            mount = mounts[0] if rng.random() < 0.8 else mounts[1]
            for directory in (mount.path, judge):
                with open(directory / name, "r+b", buffering=0) as file:
                    try:
                        call(file.fileno())
                    except OSError as error:
                        self.fail(f"{what} of {directory / name}: {error}")

    def send(self, store, copy, name, base):
        since = f"--since {base}" if base else ""
        run("bash", "-o", "pipefail", "-c",
            f'"$0" snapshot send "$1" {name} {since} | "$0" snapshot receive "$2"',
            PLUMERIA, store, copy, timeout=300)

    def assert_holds(self, store, expected):
        run(PLUMERIA, "scrub", store, "--data", timeout=300)
        mount = self.world.mount(store, "checker", "-o", "ro")
        self.assertEqual(digests(mount.path), expected)
        mount.umount()

    def test_no_sound_file_fails_a_read_a_scrub_or_a_backup(self):
        seed = harness.seeds()[0]
        print(f"PLUMERIA_SEED={seed}", flush=True)
        rng = random.Random(seed)
        server, *mounts = self.world.served_pair("--log-size", "4M", lease=harness.POOL_LEASE)
        judge = self.world.directory / "judge"
        judge.mkdir()
        for name in SIZES:
            for directory in (mounts[0].path, judge):
                (directory / name).touch()
        copies = [self.world.directory / "copy"]
        if harness.ON_A_POOL:
            copies.append(self.world.new_url())
        states = []
        for number in range(ROUNDS):
            self.work(rng, mounts, judge)
            if number % 2 == 1:
                mounts[0].kill()
                mounts[0].detach()
                mounts[0] = self.world.mount(server, f"a{number}")
                for name in SIZES:  # What was not synced may be gone, but all can be read.
                    shutil.copyfile(mounts[0] / name, judge / name)
            states.append(digests(judge))
            run(PLUMERIA, "snapshot", "create", mounts[0].path, f"s{number}")
            run(PLUMERIA, "scrub", mounts[0].path, "--data", timeout=300)
            self.assertEqual(digests(mounts[1].path), states[-1])
            for copy in copies:
                self.send(server.address, copy, f"s{number}", number and f"s{number - 1}")
        for mount in mounts:
            mount.umount()
        server.stop()
        for copy in copies:
            self.assert_holds(copy, states[-1])
        for number in rng.sample(range(ROUNDS), 2):
            run(PLUMERIA, "snapshot", "rollback", server.store, f"s{number}", timeout=300)
            self.assert_holds(server.store, states[number])


if __name__ == "__main__":
    harness.main()
