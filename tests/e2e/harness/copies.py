"""A World whose stores are copies of the store in the directory PLUMERIA_ORIGINAL, so that tests
can run on a store that another machine has made. The root of its file system must be empty.

The copies outlive the tests, in the directory PLUMERIA_ORIGINAL.copies, for that machine to check.
"""
import os
import pathlib
import tempfile

import harness


def copies_of(store):
    """The directory that gets the copies."""
    return pathlib.Path(f"{store}.copies")


class CopyWorld(harness.World):
    def mkfs(self, name="store", *options):
        assert not options, f"a copy of a store cannot have the options {options}"
        original = os.environ["PLUMERIA_ORIGINAL"]
        copies_of(original).mkdir(exist_ok=True)
        copy = pathlib.Path(tempfile.mkdtemp(dir=copies_of(original)))
        harness.run("cp", "--archive", "--no-target-directory", original, copy)
        print(f"the store is {copy}", flush=True)
        return copy
