"""The ways in which a process can use a file without a request to the daemon."""
import ctypes
import mmap
import os

import harness

OLD, NEW = b"old.", b"new."
SIZE = 1 << 18
PAGE = mmap.PAGESIZE


def load(mapping, offset):
    """Reads four bytes of a writable mapping. The kernel does it, so that a page that cannot be had
    is an OSError and not SIGBUS. Other threads can run while it waits."""
    near, far = os.pipe()
    try:
        os.write(far, (ctypes.c_char * 4).from_buffer(mapping, offset))
        return os.read(near, 4)
    finally:
        os.close(near)
        os.close(far)


def send(fd, offset):
    near, far = os.pipe()
    try:
        return os.read(near, os.sendfile(far, fd, offset, 4))
    finally:
        os.close(near)
        os.close(far)


class CachedFiles:
    """Files that one mount keeps cached, each in another way, and that another mount changes."""
    NAMES = ("read", "sent", "private", "shared", "dirty")

    def __init__(self, here, there, names=NAMES):
        self.there, self.probes, self.descriptors, self.mappings = there, {}, [], []
        for name in names:
            with open(there / name, "wb", buffering=0) as file:
                file.write(OLD * (SIZE // 4))
                harness.make_quiet(file.fileno())
                os.fsync(file.fileno())
            self.probes[name] = self.hold(here / name)
        self.warm()

    def hold(self, path):
        is_shared = path.name in ("shared", "dirty")
        fd = os.open(path, os.O_RDWR if is_shared else os.O_RDONLY)
        self.descriptors.append(fd)
        if path.name == "read":
            return lambda: os.pread(fd, 4, SIZE // 2)
        if path.name == "sent":
            return lambda: send(fd, SIZE // 2)
        mapping = mmap.mmap(fd, SIZE, mmap.MAP_SHARED if is_shared else mmap.MAP_PRIVATE)
        self.mappings.append(mapping)
        if path.name == "dirty":  # An invalidation stops at these pages until they are written.
            mapping[0] = mapping[5 * PAGE] = 0
        return lambda: load(mapping, SIZE // 2)

    def warm(self):
        assert self.stale() == list(self.probes)

    def change(self):
        """Returns when the other mount has got the locks."""
        for name in self.probes:
            with open(self.there / name, "r+b") as file:
                file.write(NEW * (SIZE // 4))

    def shows(self, name):
        """The bytes that the first mount shows, or None for an error."""
        try:
            return self.probes[name]()
        except OSError:
            return None

    def stale(self):
        return [name for name in self.probes if self.shows(name) == OLD]

    def close(self):
        for mapping in self.mappings:
            mapping.close()
        for fd in self.descriptors:
            os.closerange(fd, fd + 1)  # It ignores errors.
