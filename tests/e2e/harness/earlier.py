"""The programs of earlier commits. PLUMERIA_EARLIER names one to use instead of building any."""
import contextlib
import os

import harness


def program(commit):
    """Its path. The first call takes minutes, so make it before a World's watchdog runs."""
    if "PLUMERIA_EARLIER" in os.environ:
        return os.environ["PLUMERIA_EARLIER"]
    return harness.run(harness.TREE / "tools/build_commit", commit, timeout=7200).stdout.strip()


@contextlib.contextmanager
def running(path):
    """The commands and daemons that a World starts meanwhile are those of this program."""
    present = harness.PLUMERIA
    harness.use_program(path)
    try:
        yield
    finally:
        harness.use_program(present)
