"""Draws the steps for one file. They depend only on the seed and on what ext4 has answered."""
import collections
import dataclasses
import fcntl
import mmap
import os

import harness
from harness.ways.calls import MAPPED, PAGE, PARTNER_SIZE, TRANSFER_MAX, has_secret_memory

HISTORIES = ("new", "quiet", "changing", "once appended to")
MOUNT_OF = (0, 0, 1)  # by process
OWNERS = (0, 1001, 1002)
RWF_NOAPPEND = 0x20  # Before Linux 6.9 it is refused, on ext4 too.
WRITABLE = mmap.PROT_READ | mmap.PROT_WRITE

Step = collections.namedtuple("Step", "process name arguments")
# Whether each takes an offset, the file's position, several buffers, and RWF_ flags.
Way = collections.namedtuple("Way", "has_offset has_position has_vector has_flags")
WAYS = {
    "read": Way(False, True, False, False),
    "pread": Way(True, False, False, False),
    "readv": Way(False, True, True, False),
    "preadv2": Way(True, True, True, True),
    "io_uring": Way(True, True, True, True),
    "io_uring registered": Way(True, True, False, True),
    "libaio": Way(True, False, True, True),
    "splice": Way(True, True, False, False),
    "sendfile": Way(True, True, False, False),
    "copy_file_range": Way(True, True, False, False),
}
QUEUED = ("io_uring", "io_uring registered", "libaio")
COPIES = ("sendfile", "copy_file_range")


@dataclasses.dataclass
class Handle:
    process: int
    number: int
    opened_with: int
    flags: int
    position: int = 0
    transfers: int = 0

    @property
    def access(self):
        return self.flags & os.O_ACCMODE


def pages(start, length):
    return set(range(start // PAGE, (start + length) // PAGE + 1))


class Steps:
    """Each method that is named in WEIGHTS returns the name and the arguments of a method of
    FileUser, or None if what it has drawn does not apply."""
    WEIGHTS = (("transfer", 50), ("touch_mapping", 20), ("map", 2), ("seek", 8), ("lock", 6),
               ("resize", 10), ("chown", 2), ("act_as_owner", 1), ("stat", 6), ("reopen", 4),
               ("other", 4))

    def __init__(self, random, history, judged):
        """`judged` is the file on ext4. Looking at that refreshes nothing on a mount."""
        self.random, self.pick, self.history, self.judged = random, random.choice, history, judged
        self.processes = self.pick(((0, 1), (0, 2), (0, 1, 2), (0, 1, 2)))
        self.handles, self.protections, self.opens = [], {}, 0
        self.size = 0

    def __iter__(self):
        """The caller carries each step out, and calls note(), before it takes the next."""
        if self.history == "changing":
            writer = self.pick(self.processes)
            yield self.open(writer, os.O_WRONLY)
            yield Step(writer, "fallocate", {"handle": self.opens, "offset": 0, "length": 1})
            yield Step(writer, "truncate", {"handle": self.opens, "size": self.near_end() + 1})
            yield Step(writer, "close", {"handle": self.opens})
        # Files are opened early and seldom, because an open may refresh what the kernel knows.
        for process in self.random.sample(self.processes * 2, len(self.processes) + 1):
            yield self.open(process, self.open_flags())
        # Each file leaves some kinds of step out, which would hide what the others get wrong.
        names, weights = zip(*(one for one in self.WEIGHTS
                               if one[0] == "transfer" or self.random.random() < 0.75))
        for _ in range(60):
            handle = self.pick(self.handles)
            drawn = getattr(self, self.random.choices(names, weights)[0])(handle)
            if drawn:
                yield Step(handle.process, *drawn)
                if drawn[0] == "close":
                    yield self.open(self.pick(self.processes), self.open_flags())
                if drawn[0] == "chown":
                    handle = self.pick(self.handles)
                    yield Step(handle.process, *self.act_as_owner(handle))
        for process in self.random.sample(self.processes, len(self.processes)):
            yield Step(process, "stat", {"handle": None})
            for suffix in "", ".partner":
                yield Step(process, "read_all", {"suffix": suffix})

    def note(self, step, answer):
        """Follows ext4's answer."""
        process, name, arguments = step
        self.size = os.stat(self.judged).st_size
        if name == "open":
            self.handles.append(Handle(process, self.opens, arguments["flags"], arguments["flags"]))
        if name in ("map", "unmap") and answer["result"] is None:
            self.protections[process] = arguments.get("protection")
        for handle in [one for one in self.handles if one.number == arguments.get("handle")]:
            handle.position = answer.get("position")
            handle.transfers += name == "transfer"
            if name == "set_flags":
                handle.flags = arguments["flags"]
            if name == "close":
                self.handles.remove(handle)

    def some(self, *flags):
        """Takes pairs of a flag and its probability."""
        return sum(flag for flag, share in flags if self.random.random() < share)

    def open_flags(self):
        return self.pick((os.O_RDONLY, os.O_RDONLY, os.O_WRONLY, os.O_RDWR, os.O_RDWR)) | self.some(
            (os.O_APPEND, 0.3), (os.O_DIRECT, 0.2), (self.pick((os.O_DSYNC, os.O_SYNC)), 0.1),
            (os.O_TRUNC, 0.06), (os.O_NONBLOCK, 0.15), (os.O_NOATIME, 0.1),
            (os.O_CREAT, 1 if self.history == "new" else 0.1))

    def open(self, process, flags):
        self.opens += 1
        return Step(process, "open", {"handle": self.opens, "flags": flags})

    def reopen(self, handle):
        return "close", {"handle": handle.number}

    def length(self):
        return self.pick((1, self.random.randrange(200), self.random.randrange(3 * PAGE), PAGE,
                          self.random.randrange(PARTNER_SIZE - 2 * PAGE)))

    def near_end(self):
        """Most of what a kernel can get wrong depends on the size that it has cached."""
        offset = self.pick((self.size, self.size - self.length(), self.size - self.length(),
                            self.size + self.length(), self.random.randrange(self.size + 1)))
        offset = min(max(offset, 0), MAPPED // 2)
        return offset - offset % self.pick((1, 1, PAGE))

    def rw_flags(self, way, writes, is_direct):
        flags = self.some((os.RWF_APPEND, 0.3), (RWF_NOAPPEND, 0.2), (os.RWF_DSYNC, 0.05),
                          (os.RWF_SYNC, 0.05), (os.RWF_HIPRI, 0.05))
        # kiocb_set_rw_flags refuses RWF_NOWAIT on FUSE. ext4 does so only for a buffered write.
        return flags | self.some((os.RWF_NOWAIT, 0.05 * (
            way == "preadv2" and writes and not is_direct and not flags)))

    def transfer(self, handle):
        name = self.pick([*WAYS, "preadv2", "io_uring"])
        way, is_direct = WAYS[name], bool(handle.flags & os.O_DIRECT)
        share_of_writes = {os.O_RDONLY: 0.03, os.O_WRONLY: 0.97, os.O_RDWR: 0.5}[handle.access]
        writes = self.random.random() < share_of_writes
        has_offset = way.has_offset and not (name == "sendfile" and writes)
        offset = self.pick([self.near_end()] * has_offset + [None] * way.has_position)
        flags = self.rw_flags(name, writes, is_direct) if way.has_flags else 0
        appends = writes and (flags & os.RWF_APPEND or
                              handle.flags & os.O_APPEND and not flags & RWF_NOAPPEND)
        memory = self.pick(["private"] * 4 + ["partner", "partner", "mapping", "secret"])
        if name in COPIES or name in ("splice", "io_uring registered"):
            memory = "partner" if name in COPIES else "private"
        length, at = self.length(), self.random.randrange(PAGE)
        if memory == "private" and name != "splice" and self.some((1, 0.06 if appends else 0.01)):
            length = self.random.randrange(1 << 20, TRANSFER_MAX - 2 * PAGE)  # several requests
        if memory == "mapping":
            at = self.near_end()
        unit = PAGE if is_direct else 1
        length, at = length + -length % unit, at - at % unit
        offset = offset and offset - offset % unit
        start = self.size if appends else handle.position if offset is None else offset
        is_inside = start + length <= self.size

        if writes and start + length > MAPPED // 2:
            return None
        # FUSE accepts direct I/O at any alignment, and iomap_dio_bio_iter does not.
        if start % unit or is_direct and name == "copy_file_range" and not (writes or is_inside):
            return None
        # kiocb_done does not advance the position for ext4's queued direct I/O.
        if is_direct and name in QUEUED and offset is None:
            return None
        # fuse_direct_read_iter has io_uring repeat a short read, if F_SETFL has given the flag.
        if (is_direct and not handle.opened_with & os.O_DIRECT and harness.KERNEL < (7, 3) and
                name.startswith("io_uring") and not (writes or is_inside)):
            return None
        # fuse_write_flags drops RWF_NOAPPEND, and at the end the offset does not show it either.
        if writes and name in QUEUED and flags & RWF_NOAPPEND and start == self.size:
            return None
        if memory == "secret" and (is_direct or not has_secret_memory()):
            return None
        # Overlapping copies are undefined. A short direct read dirties all of its buffer.
        if memory == "mapping" and (
                self.protections.get(handle.process) != WRITABLE or at + length > self.size or
                pages(at, length) & pages(start, length) or not (writes or is_inside)):
            return None

        # A request has room for 256 buffers.
        counts = [1, 1, 2, 2, 5, 5, 300] + [300, 1024] * bool(appends) if way.has_vector else [1]
        ends = sorted(self.random.choices(range(0, length + 1, unit), k=self.pick(counts) - 1))
        lengths = [end - begin for begin, end in zip([0, *ends], [*ends, length])]
        return "transfer", {
            "handle": handle.number, "way": name, "writes": writes, "offset": offset,
            "lengths": lengths, "flags": flags, "memory": memory, "at": at,
            "seed": self.random.randrange(10**6)}

    def map(self, handle):
        protection, sharing = self.pick([(WRITABLE, mmap.MAP_SHARED)] * 3 * (
            handle.access == os.O_RDWR) + [(mmap.PROT_READ, mmap.MAP_SHARED),
                                           (mmap.PROT_READ, mmap.MAP_PRIVATE)])
        # Before Linux 6.6, fuse_file_mmap refuses the direct handle that whole appends need.
        if harness.KERNEL < (6, 6) and handle.access == os.O_RDWR and (
                handle.opened_with & os.O_APPEND and sharing == mmap.MAP_SHARED):
            return None
        return "map", {"handle": handle.number, "protection": protection, "sharing": sharing}

    def touch_mapping(self, handle):
        protection = self.protections.get(handle.process)
        if not protection or protection != WRITABLE and handle.access == os.O_RDWR:
            return self.map(handle)
        offset, length = self.near_end(), self.length() + 1
        if protection != WRITABLE or self.random.random() < 0.4:
            return "load", {"offset": offset, "length": length}
        # POSIX leaves open what becomes of a store into the last page, beyond the end.
        if self.size % PAGE and offset < self.size + -self.size % PAGE:
            length = min(length, self.size - offset)
        return length > 0 and (
            "store", {"offset": offset, "length": length, "seed": self.random.randrange(10**6)})

    def seek(self, handle):
        whence = self.pick((os.SEEK_SET, os.SEEK_CUR, os.SEEK_END, os.SEEK_DATA, os.SEEK_HOLE, None,
                            None))
        if whence is None:
            return "fionread", {"handle": handle.number}
        offset = self.near_end()
        # A file system may report any zeros as a hole, or as data.
        if whence in (os.SEEK_DATA, os.SEEK_HOLE) and 0 in self.judged.read_bytes()[
                offset:offset + 1 if whence == os.SEEK_DATA else None]:
            return None
        offset -= {os.SEEK_CUR: handle.position, os.SEEK_END: self.size}.get(whence, 0)
        return "lseek", {"handle": handle.number, "offset": offset, "whence": whence}

    def lock(self, handle):
        start = self.pick((0, 0, -1, -100, 100))
        where = {"handle": handle.number, "whence": os.SEEK_END, "start": start}
        kind = self.pick((fcntl.F_WRLCK, fcntl.F_WRLCK, fcntl.F_RDLCK, fcntl.F_UNLCK, None))
        if kind is None:
            return "find_lock", {"command": self.pick((fcntl.F_GETLK, fcntl.F_OFD_GETLK)), **where}
        if kind == fcntl.F_UNLCK and self.random.random() < 0.7:
            where.update(whence=os.SEEK_SET, start=0)
        return "lock", {"command": self.pick((fcntl.F_SETLK, fcntl.F_OFD_SETLK)), "kind": kind,
                        "length": self.pick((0, 0, 1, 200)), "probed": max(self.size + start, 0),
                        **where}

    def by_path_or(self, handle):
        return self.pick((None, handle.number, handle.number))

    def resize(self, handle):
        if handle.access != os.O_RDONLY and self.random.random() < 0.3:
            return "fallocate", {"handle": handle.number, "offset": self.near_end(),
                                 "length": self.length() + 1}
        size = self.near_end() if self.size < 1 << 20 else self.length()
        return "truncate", {
            "handle": None if handle.access == os.O_RDONLY else self.by_path_or(handle),
            "size": size}

    def chown(self, handle):
        return "chown", {"handle": self.by_path_or(handle), "uid": self.pick(OWNERS)}

    def act_as_owner(self, handle):
        uid = self.pick([os.stat(self.judged).st_uid] * 6 + [*OWNERS])
        name, change = self.pick((("fchmod", {"mode": self.pick((0o600, 0o644, 0o666))}),
                                  ("futimens", {"seconds": self.random.randrange(10**6)})))
        return name, {"handle": handle.number, "uid": uid, **change}

    def stat(self, handle):
        return "stat", {"handle": self.by_path_or(handle)}

    def other(self, handle):
        flags = handle.flags ^ self.pick((os.O_APPEND, os.O_NONBLOCK))
        is_mapped = bool(self.protections.get(handle.process))
        return self.pick([("fsync", {"handle": handle.number}), ("read_all", {"suffix": ""}),
                          ("set_flags", {"handle": handle.number, "flags": flags})] +
                         [("msync", {}), ("unmap", {})] * is_mapped)
