#!/usr/bin/env python3
"""Processes on two mounts make one call each, at the same moment, on the same few names. The
results and the final tree must be what a local directory gives for some order of those calls.

The simulator checks this for the file system itself. Here the real kernel takes part, which answers
many calls from what it has looked up a moment before.
"""
import ctypes
import errno
import itertools
import os
import stat
import tempfile
import time

import harness
from harness.posix_tree import AT_FDCWD

SECONDS = 300 if harness.LONG else 15
HANDS = 4
NAMES = ("x", "y", "d/z")
NOREPLACE, EXCHANGE = 1, 2
RENAMES = ("rename", "rename if free", "exchange")
libc = ctypes.CDLL(None, use_errno=True)


def rename(old, new, flags=0):
    if libc.renameat2(AT_FDCWD, old.encode(), AT_FDCWD, new.encode(), flags) != 0:
        raise OSError(ctypes.get_errno(), "rename")


def open_with(flags):
    return lambda name, _, mode: os.close(os.open(name, flags | os.O_NOFOLLOW, mode))


# Each has two names, and a mode by which what it makes is known.
CALLS = {
    "rename": lambda old, new, _: rename(old, new),
    "rename if free": lambda old, new, _: rename(old, new, NOREPLACE),
    "exchange": lambda old, new, _: rename(old, new, EXCHANGE),
    "link": lambda old, new, _: os.link(old, new, follow_symlinks=False),
    "unlink": lambda name, *_: os.unlink(name),
    "rmdir": lambda name, *_: os.rmdir(name),
    "mkdir": lambda name, _, mode: os.mkdir(name, mode),
    "mkfifo": lambda name, _, mode: os.mkfifo(name, mode),
    "symlink": lambda name, *_: os.symlink("nowhere", name),
    "create": open_with(os.O_CREAT | os.O_RDWR),
    "create if free": open_with(os.O_CREAT | os.O_EXCL | os.O_WRONLY),
    "empty": open_with(os.O_TRUNC | os.O_RDWR),
    "open": open_with(os.O_RDONLY | os.O_NONBLOCK),
    "stat": lambda name, *_: stat.filemode(os.lstat(name).st_mode),
    "readlink": lambda name, *_: os.readlink(name),
}


def perform(directory, call, at=0):
    os.chdir(directory)
    os.umask(0)
    time.sleep(max(0, at - time.monotonic()))
    try:
        return CALLS[call[0]](*call[1:])
    except OSError as error:
        return errno.errorcode[error.errno]
    finally:
        os.chdir("/")


def prepare(directory, kinds):
    os.makedirs(f"{directory}/d")
    for number, (name, kind) in enumerate(zip(NAMES, kinds)):
        path = f"{directory}/{name}"
        if kind == "file":
            os.mknod(path, 0o100 * (1 + number))
            os.truncate(path, 1)
        elif kind == "link" and os.path.isfile(f"{directory}/x"):
            os.link(f"{directory}/x", path)
        elif kind in ("directory", "full directory"):
            os.mkdir(path, 0o100 * (1 + number))
            if kind == "full directory":
                os.mknod(f"{path}/inside")


def state_of(directory):
    state = [sorted(os.listdir(directory)), os.listdir(f"{directory}/d")]
    for path in filter(os.path.lexists, (f"{directory}/{name}" for name in NAMES)):
        found = os.lstat(path)
        content = os.listdir(path) if stat.S_ISDIR(found.st_mode) else found.st_size
        state.append((stat.filemode(found.st_mode), found.st_nlink, content))
    return state


def is_explained(kinds, told, state):
    """`told`: for each call its result."""
    for order in itertools.permutations(told):
        with tempfile.TemporaryDirectory(dir="/dev/shm") as directory:
            prepare(directory, kinds)
            if all(perform(directory, call) == told[call] for call in order):
                if state_of(directory) == state:
                    return True
    return False


def has_no_moment(call, result, company):
    """Refusals that the kernel makes of two lookups, each true at its time. link(2) does so on any
    file system; for rename(2) see docs/design/kernel.md, "Two renames"."""
    if result not in ("EEXIST", "ENOENT", "EISDIR", "ENOTDIR", "EPERM"):
        return False
    return call[0] in (("link", "rename if free") if company == 2 else RENAMES)


def choose(rng):
    """What the names are at first, and the calls. Hard links only for two: see there."""
    company = rng.randint(2, HANDS)
    kinds, calls = [None, "file", "file", "directory", "full directory"], [*CALLS, *RENAMES]
    if company == 2:
        kinds.append("link")
    else:
        calls.remove("link")
    return rng.choices(kinds, k=len(NAMES)), [
        (rng.choice(calls), *rng.sample(NAMES, 2), 0o700 + i) for i in range(company)]


def choose_renames_of_directories(_):
    """The second call overtakes the two others, which keep their kernel from following it."""
    return [None, "directory", "directory"], [
        ("exchange", "y", "d/z", 0), ("rename", "y", "d/z", 0), ("rename", "d/z", "x", 0)]


class Serial(harness.SharedCase):
    seconds = SECONDS + 60

    def test_calls_at_once_have_an_order(self):
        self.check_rounds(choose)

    def test_two_renames_that_one_move_has_overtaken_do_not_fail_each_other(self):
        self.check_rounds(choose_renames_of_directories)

    def check_rounds(self, choose_round):
        rng, hands = harness.seeded(), [self.hands() for _ in range(HANDS)]
        end, rounds = time.monotonic() + SECONDS, 0
        while time.monotonic() < end:
            rounds += 1
            directories = [side / str(rounds) for side in rng.sample(self.sides, 2)]
            kinds, calls = choose_round(rng)
            prepare(rng.choice(directories), kinds)
            for directory in rng.sample(directories, rng.randint(0, 2)):
                state_of(directory)  # So it is cached.
            at = time.monotonic() + 0.002
            for i, call in enumerate(calls):
                hands[i].begin(perform, directories[i % 2], call, at + rng.random() / 1000)
            results = [(call, one.result()) for call, one in zip(calls, hands)]
            told = dict(pair for pair in results if not has_no_moment(*pair, len(calls)))
            with self.subTest(at_first=kinds, results=results):
                state = state_of(directories[0])
                self.assertEqual(state, state_of(directories[1]))
                self.assertTrue(is_explained(kinds, told, state), state)
        print(f"{rounds} rounds")


if __name__ == "__main__":
    harness.main()
