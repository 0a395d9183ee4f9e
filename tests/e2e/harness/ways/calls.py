"""The system calls of each step. Each process makes them on Plumeria and on ext4 alike."""
import contextlib
import ctypes
import errno
import fcntl
import functools
import itertools
import mmap
import os
import random
import struct
import termios

from harness import aio, ring
from harness.comparison import User, acting_as
from harness.file_locks import FLOCK

PAGE = mmap.PAGESIZE
TRANSFER_MAX = 3 << 20
MAPPED = 16 << 20  # Each mapping reaches far beyond the end of its file.
PARTNER_SIZE = 32 * PAGE
MEMFD_SECRET = 447  # the same on every CPU
SEEDS = 1 << 20
# What steps write has no zeros, so that it differs from a hole in every byte.
CONTENTS = random.Random(0).randbytes(SEEDS + TRANSFER_MAX).replace(b"\0", b"\1")
libc = ctypes.CDLL(None, use_errno=True)
libc.mmap.restype = ctypes.c_long


def checked(result):
    """Takes a count or a negated errno."""
    if result < 0:
        raise OSError(-result, os.strerror(-result))
    return result


def call(name, *numbers):
    result = getattr(libc, name)(*map(ctypes.c_long, numbers))
    return checked(-ctypes.get_errno() if result == -1 else result)


def map_memory(fd, length, protection=mmap.PROT_READ | mmap.PROT_WRITE, flags=mmap.MAP_SHARED):
    return call("mmap", 0, length, protection, flags, fd, 0)


def content(seed, length):
    return CONTENTS[seed % SEEDS:seed % SEEDS + length]


@functools.cache
def has_secret_memory():
    with contextlib.suppress(OSError):
        os.close(call("syscall", MEMFD_SECRET, 0))
        return True
    return False


@functools.cache
class Process:
    """What a process needs for its calls, whatever the file. It is made at its first use."""

    def __init__(self):
        self.scratch, self.aio, self.ring = os.memfd_create("scratch"), aio.Context(), ring.Ring()
        self.private = map_memory(-1, TRANSFER_MAX, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS)
        self.ring.register_buffer(self.private, TRANSFER_MAX)
        if has_secret_memory():  # The kernel copies to and from it, but cannot pin it.
            fd = call("syscall", MEMFD_SECRET, 0)
            os.ftruncate(fd, PARTNER_SIZE)
            self.secret = map_memory(fd, PARTNER_SIZE)
        self.users = {}  # by path

    # The kernel touches the memory for these two. It takes the same page faults as the process
    # would, but stops with a short count or EFAULT where the process would get SIGBUS.

    def load(self, address, length):
        return os.pread(self.scratch, call("pwrite", self.scratch, address, length, 0), 0)

    def store(self, address, data):
        return call("pread", self.scratch, address, os.pwrite(self.scratch, data, 0), 0)


def perform(path, name, arguments):
    """Calls a method of this process's FileUser for `path`. Returns its answer as a dictionary."""
    users = Process().users
    user = users[path] = users.get(path) or FileUser(path)
    try:
        answer = getattr(user, name)(**arguments)
    except OSError as error:
        answer = errno.errorcode[error.errno]
    answer = answer if isinstance(answer, dict) else {"result": answer}
    if (fd := user.handles.get(arguments.get("handle"))) is not None:
        answer["position"] = os.lseek(fd, 0, os.SEEK_CUR)  # This sends no request.
    return answer


class FileUser:
    """The descriptors and the mapping that one process has of one file.

    The file has a partner of a fixed size beside it. That is the other end of copies, and its
    mapping serves as a buffer."""

    def __init__(self, path):
        self.path, self.process = path, Process()
        self.handles, self.with_own_locks = {}, set()
        self.mapping = self.partner = self.partner_mapping = None

    def open(self, handle, flags):
        self.handles[handle] = os.open(self.path, flags, 0o644)

    def set_flags(self, handle, flags):
        fcntl.fcntl(self.handles[handle], fcntl.F_SETFL, flags)

    def close(self, handle):
        if handle in self.with_own_locks:  # fuse_file_release does not wait for their release.
            self.lock(handle, fcntl.F_OFD_SETLK, fcntl.F_UNLCK, os.SEEK_SET, 0, 0)
        os.close(self.handles.pop(handle))

    def leave(self):
        for handle in list(self.handles):
            self.close(handle)
        self.unmap()
        if self.partner:
            call("munmap", self.partner_mapping, PARTNER_SIZE)
            os.close(self.partner)
        del self.process.users[self.path]

    def buffer(self, memory):
        if memory == "partner" and not self.partner:
            self.partner = os.open(f"{self.path}.partner", os.O_RDWR)
            self.partner_mapping = map_memory(self.partner, PARTNER_SIZE)
        return {"partner": self.partner_mapping, "mapping": self.mapping}.get(memory) or getattr(
            self.process, memory)

    def transfer(self, handle, way, writes, offset, lengths, flags, memory, at, seed):
        """Reads or writes through buffers that follow each other from byte `at` of `memory`. The
        offset None stands for the file's position."""
        fd, address, length = self.handles[handle], self.buffer(memory) + at, sum(lengths)
        if writes and memory != "mapping":
            self.process.store(address, content(seed, length))
        if way in ("sendfile", "copy_file_range"):
            count = self.copy(way, writes, fd, at, length, offset)
        elif way == "splice":
            count = self.splice(writes, fd, address, length, offset)
        else:
            count = self.read_or_write(way, writes, fd, address, lengths, offset, flags)
        if writes:
            return count
        if memory == "partner":  # A direct read may leave anything in the rest of its buffer.
            self.process.store(address + count, bytes(length - count))
        return {"result": count, "bytes": self.process.load(address, count)}

    def read_or_write(self, way, writes, fd, address, lengths, offset, flags):
        starts = itertools.accumulate(lengths, initial=address)
        vector = (ctypes.c_long * (2 * len(lengths)))(*itertools.chain(*zip(starts, lengths)))
        one, many = (address, lengths[0]), (ctypes.addressof(vector), len(lengths))
        offset = ring.AT_POSITION if offset is None else offset
        if way in ("io_uring", "io_uring registered", "libaio"):
            queue, codes = (self.process.aio, aio) if way == "libaio" else (self.process.ring, ring)
            suffix = "_FIXED" if way.endswith("registered") else "V" * (len(lengths) > 1)
            operation = getattr(codes, ("WRITE" if writes else "READ") + suffix)
            return checked(queue.call(operation, fd, *(many if suffix == "V" else one), offset,
                                      flags))
        arguments = {"read": one, "pread": (*one, offset), "readv": many,
                     "preadv2": (*many, offset, flags)}[way]
        return call(way.replace("read", "write") if writes else way, fd, *arguments)

    def copy(self, way, writes, fd, at, length, offset):
        source, target = (self.partner, fd) if writes else (fd, self.partner)
        offsets = (at, offset) if writes else (offset, at)
        if way == "copy_file_range":
            return os.copy_file_range(source, target, length, *offsets)
        os.lseek(self.partner, at, os.SEEK_SET)
        return os.sendfile(target, source, offsets[0], length)

    def splice(self, writes, fd, address, length, offset):
        outlet, inlet = os.pipe()
        try:
            fcntl.fcntl(inlet, fcntl.F_SETPIPE_SZ, 2 * PARTNER_SIZE)
            if writes:
                call("write", inlet, address, length)
                return os.splice(outlet, fd, length, offset_dst=offset)
            return call("read", outlet, address, os.splice(fd, inlet, length, offset_src=offset))
        finally:
            os.close(outlet)
            os.close(inlet)

    def map(self, handle, protection, sharing):
        mapping = map_memory(self.handles[handle], MAPPED, protection, sharing)
        self.unmap()
        self.mapping = mapping

    def unmap(self):
        if self.mapping:
            call("munmap", self.mapping, MAPPED)
        self.mapping = None

    def load(self, offset, length):
        data = self.process.load(self.mapping + offset, length)
        return {"result": len(data), "bytes": data}

    def store(self, offset, length, seed):
        return self.process.store(self.mapping + offset, content(seed, length))

    def msync(self):
        call("msync", self.mapping, MAPPED, 4)  # MS_SYNC

    def fsync(self, handle):
        os.fsync(self.handles[handle])

    def lseek(self, handle, offset, whence):
        return os.lseek(self.handles[handle], offset, whence)

    def fionread(self, handle):
        return struct.unpack("i", fcntl.ioctl(self.handles[handle], termios.FIONREAD, bytes(4)))[0]

    def lock(self, handle, command, kind, whence, start, length, probed=None):
        """Also tells which write lock is on the byte `probed` afterwards."""
        fd, is_own = self.handles[handle], command == fcntl.F_OFD_SETLK
        if is_own:
            self.with_own_locks.add(handle)
        fcntl.fcntl(fd, command, FLOCK.pack(kind, whence, start, length, 0))
        if probed is None:
            return None
        # The other kind of lock has another owner, and so conflicts with this one.
        return self.find_lock(handle, fcntl.F_GETLK if is_own else fcntl.F_OFD_GETLK, os.SEEK_SET,
                              probed)

    def find_lock(self, handle, command, whence, start):
        """The write lock on one byte. Of several read locks, any might be reported."""
        asked = FLOCK.pack(fcntl.F_RDLCK, whence, start, 1, 0)
        kind, _, *extent, _ = FLOCK.unpack(fcntl.fcntl(self.handles[handle], command, asked))
        return {"result": None, "lock": None if kind == fcntl.F_UNLCK else extent}

    def file(self, handle):
        return self.path if handle is None else self.handles[handle]

    def truncate(self, handle, size):
        os.truncate(self.file(handle), size)

    def fallocate(self, handle, offset, length):
        call("fallocate", self.handles[handle], 0, offset, length)

    def chown(self, handle, uid):
        os.chown(self.file(handle), uid, uid)

    def fchmod(self, handle, uid, mode):
        with acting_as(User(uid, uid, ())):
            os.fchmod(self.handles[handle], mode)

    def futimens(self, handle, uid, seconds):
        with acting_as(User(uid, uid, ())):
            os.utime(self.handles[handle], (seconds, seconds))

    def stat(self, handle):
        found = os.stat(self.file(handle))
        return {"result": None, "size": found.st_size, "owner": (found.st_uid, found.st_gid),
                "mode": found.st_mode, "mtime": found.st_mtime_ns, "ctime": found.st_ctime_ns}

    def read_all(self, suffix):
        with open(self.path + suffix, "rb") as file:
            return {"result": None, "bytes": file.read()}

    def reread(self, handle, count):
        for _ in range(count):
            call("pread", self.handles[handle], self.process.private, PAGE, 0)
