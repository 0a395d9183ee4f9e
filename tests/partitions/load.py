"""load.py JOURNAL MOUNT WRITER KIND...: light loads on one mount, a thread for each kind.

    own        creates, writes and fsyncs files in a directory that no other mount uses
    survivors  appends to a file that only healthy machines use, and fsyncs
    shared     appends to a file that all machines use, and fsyncs
    taken      appends to a file that the sick machine had dirty when the fault began, and fsyncs
    held       appends without fsync, through a descriptor with a flock; it fails if that is lost

Each write becomes a line of the journal, from which come the stalls, and what the files must hold.
"""
import collections
import contextlib
import errno
import fcntl
import functools
import itertools
import os
import pathlib
import subprocess
import sys
import threading
import time

PAUSE_SECONDS = {"own": 1.0, "survivors": 0.3, "shared": 0.5, "taken": 1.0, "held": 0.5}
OBJECT_BYTES = 4 << 20

# The times are those of time.monotonic(). The outcome is "ok", "short" or the name of an errno.
Write = collections.namedtuple("Write", "writer kind number began ended outcome")


def path_of(root, writer, kind, number):
    if kind == "own":
        return root / f"own.{writer}" / str(number)
    return root / (f"held.{writer}" if kind == "held" else kind) / "file"


def data_of(writer, kind, number):
    record = f"<{writer} {number}>\n".encode()
    if kind != "own":
        return record
    return record * (6000 if number % 8 == 0 else 300)


def prepare(root, writer, kind):
    path = path_of(root, writer, kind, 0)
    path.parent.mkdir(exist_ok=True)
    path.touch()


def dirty_many_objects(root):
    """Leaves changes in the file of `taken` whose write-back needs every OSD. They are too large
    to be handed over with the lock."""
    with open(path_of(root, None, "taken", 0), "r+b", buffering=0) as file:
        for number in range(12):
            os.pwrite(file.fileno(), b"x" * 16384, number * OBJECT_BYTES)


def keep_writing(program, journal, root, writer, kind):
    fd = None
    # A writer that is started again must not repeat its numbers.
    for number in itertools.count(int(time.monotonic() * 1000)):
        began, data = time.monotonic(), data_of(writer, kind, number)
        try:
            if fd is None:
                create = os.O_CREAT if kind == "own" else 0
                fd = os.open(path_of(root, writer, kind, number),
                             os.O_WRONLY | os.O_APPEND | create)
                if kind == "held":
                    fcntl.flock(fd, fcntl.LOCK_EX)
            outcome = "ok" if os.write(fd, data) == len(data) else "short"
            if kind != "held":
                os.fsync(fd)
        except OSError as error:
            outcome = errno.errorcode[error.errno]
        if fd is not None and (kind != "held" or outcome != "ok"):
            with contextlib.suppress(OSError):
                os.close(fd)
            fd = None
        line = f"{writer} {kind} {number} {began:.3f} {time.monotonic():.3f} {outcome}\n"
        os.write(journal, line.encode())
        if outcome == "EIO":  # A loss stops its whole session until it is acknowledged.
            subprocess.run([program, "sync", root], stderr=subprocess.DEVNULL, check=False)
        time.sleep(PAUSE_SECONDS[kind])


class Journal:
    """Follows the file to which all loads of a trial report."""

    def __init__(self, path):
        self.path = path
        self._writes, self._offset = [], 0
        path.touch()

    def writes(self):
        with open(self.path, "rb") as file:
            file.seek(self._offset)
            for line in itertools.takewhile(lambda line: line.endswith(b"\n"), file):
                self._offset += len(line)
                writer, kind, number, began, ended, outcome = line.decode().split()
                self._writes.append(
                    Write(writer, kind, int(number), float(began), float(ended), outcome))
        return self._writes


def missing(root, writes):
    """Those successful writes that are not in their file: whole, once, and in their order."""
    @functools.cache
    def read(path):
        found = path.read_bytes() if path.exists() else b""
        return found.lstrip(b"x\0") if path.parent.name == "taken" else found

    lost, positions = [], {}
    for write in writes:
        if write.outcome != "ok":
            continue
        found, data = read(path_of(root, *write[:3])), data_of(*write[:3])
        if write.kind == "own":
            is_there = found == data
        else:
            position = found.find(data)
            is_there = found.count(data) == 1 and position > positions.get(write[:2], -1)
            if is_there:
                positions[write[:2]] = position
        if not is_there:
            lost.append(write)
    return lost


def main(program, journal, root, writer, *kinds):
    fd = os.open(journal, os.O_WRONLY | os.O_APPEND)
    for kind in kinds:
        arguments = (program, fd, pathlib.Path(root), writer, kind)
        threading.Thread(target=keep_writing, args=arguments).start()


if __name__ == "__main__":
    main(*sys.argv[1:])
