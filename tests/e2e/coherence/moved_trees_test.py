#!/usr/bin/env python3
"""Two mounts take turns at renaming directories that both kernels have cached, using paths relative
to open directories that go up and down. Each call must end as it does in a local directory, except
for one known refusal."""
import contextlib
import errno
import os

import harness
from coherence.names_test import EXCHANGE, renameat2

NAMES = "abc"
TREES = 2000 if harness.LONG else 80
STEPS = 60


def outcome(call, *arguments):
    try:
        return call(*arguments)
    except OSError as error:
        return errno.errorcode[error.errno]


MOVES = ("rename", "exchange")
CALLS = {
    "rename": os.rename,
    "exchange": lambda one, other: renameat2(one, other, EXCHANGE),
    "mkdir": lambda one, _: os.mkdir(one),
    "rmdir": lambda one, _: os.rmdir(one),
    "mknod": lambda one, _: os.mknod(one),
    "unlink": lambda one, _: os.unlink(one),
    "list": lambda one, _: sorted(os.listdir(one)),
    "stat": lambda one, _: os.stat(one).st_mode,
}


def way(start, plain_directory):
    return os.path.relpath(plain_directory, os.readlink(f"/proc/self/fd/{start[0]}"))


class Trees:
    """One tree in the plain directory (the first of `tops`) and on the mounts."""

    def __init__(self, tops, dice):
        self.tops, self.dice = tops, dice
        for top in tops[:2]:
            for path in ("a/a/a", "a/b", "b/a/b", "c/c"):
                os.makedirs(top / path)
        opened = [".", *dice.sample(self.directories(), dice.randrange(4))]
        self.open = [[os.open(top / path, os.O_RDONLY) for top in tops] for path in opened]

    def directories(self):
        return sorted(os.path.relpath(path, self.tops[0]) for path, _, _ in os.walk(self.tops[0]))

    def starts(self):
        return [one for one in self.open if os.fstat(one[0]).st_nlink > 0]

    def path(self):
        """The same for each of `tops`."""
        start = self.dice.choice(self.starts())
        directory = way(start, self.tops[0] / self.dice.choice(self.directories()))
        name = self.dice.choice(NAMES)
        return [f"/proc/self/fd/{descriptor}/{directory}/{name}" for descriptor in start]

    def walk_up(self, side):
        """From each open directory to the top."""
        for start in self.starts():
            os.stat(way(start, self.tops[0]), dir_fd=start[side])

    def close(self):
        for descriptor in sum(self.open, []):
            os.close(descriptor)


class MovedTrees(harness.SharedCase):
    seconds = 60 + TREES

    def test_calls_in_turns(self):
        dice = harness.seeded()
        for number in range(TREES):
            tops = [directory / str(number)
                    for directory in (self.world.directory / "plain", *self.sides)]
            with contextlib.closing(Trees(tops, dice)) as trees:
                for step in range(STEPS):
                    call = dice.choice([*CALLS, *MOVES * 4])
                    one, other, side = trees.path(), trees.path(), dice.choice((1, 2))
                    wanted, got = (outcome(CALLS[call], one[i], other[i]) for i in (0, side))
                    # docs/reference/linux.md, K9: a loop that is none any more.
                    if got != wanted and call in MOVES and got in ("EINVAL", "ENOTEMPTY"):
                        trees.walk_up(side)
                        got = outcome(CALLS[call], one[side], other[side])
                    self.assertEqual(got, wanted, (number, step, call, one[side], other[side]))


if __name__ == "__main__":
    harness.main()
