"""The programs of earlier releases, built from the commits that the file RELEASES names."""
import contextlib

import harness

COMMITS = dict(line.split() for line in (harness.TREE / "RELEASES").read_text().splitlines()
               if not line.startswith("#"))
LAST = list(COMMITS)[-1]


def program(version):
    """The path of the program of a version, or of any commit. The first call takes minutes, so make
    it before a World's watchdog runs."""
    commit = COMMITS.get(version, version)
    built = harness.run(harness.TREE / "tools/build_commit", commit, timeout=7200)
    return built.stdout.strip()


@contextlib.contextmanager
def running(path):
    """The commands and daemons that a World starts meanwhile are those of this program."""
    present = harness.PLUMERIA
    harness.use_program(path)
    try:
        yield
    finally:
        harness.use_program(present)
