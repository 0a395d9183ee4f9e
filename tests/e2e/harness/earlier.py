"""The program of the last release, built from the commit that the file RELEASES names."""
import contextlib

import harness

VERSION, COMMIT = (harness.TREE / "RELEASES").read_text().splitlines()[-1].split()


def program():
    """Its path. The first call takes minutes, so make it before a World's watchdog runs."""
    built = harness.run(harness.TREE / "tools/build_commit", COMMIT, timeout=7200)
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
