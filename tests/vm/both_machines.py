"""What both the x86-64 machine and the arm64 machine of arm64_test.py do to a mount. Each derives
from the same seeds what the other has written, so nothing but the file system passes between them.
"""
import contextlib
import errno
import fcntl
import mmap
import os
import random
import stat
import time

KIB = 1 << 10
# Around the limits of an inode, a block, pages of 16 and 64 KiB, and the largest FUSE request.
SIZES = [0, 1, 3000, *(size * KIB + more for size in (4, 16, 64, 1024) for more in (-1, 0, 1))]
FAR = (5 << 30) + 4 * KIB  # an offset beyond 32 bits that begins a block, but no large page
# The bytes above 127 are negative as a char of x86-64, and positive on arm64.
NAMES = [bytes([byte]) + b"%d" % byte for byte in range(48, 256)]
TIME = -(10**18) - 123  # nanoseconds; before 1970
DEVICE = os.makedev(300, 70_000)


def content(directory, size):
    return random.Random(f"{directory.name} {size}").randbytes(size)


def write_durably(path, data, offset=0):
    fd = os.open(path, os.O_CREAT | os.O_WRONLY, 0o644)
    assert os.pwrite(fd, data, offset) == len(data)
    os.fsync(fd)
    os.close(fd)


def write_tree(directory):
    """Makes a directory with every form in which a store keeps something. All of it is durable."""
    os.makedirs(directory / "names")
    for name in NAMES:
        os.symlink(name * 3, bytes(directory / "names") + b"/" + name)
    for size in SIZES:
        write_durably(directory / str(size), content(directory, size))
    write_durably(directory / "sparse", content(directory, 5000), FAR)
    os.symlink("x" * 4095, directory / "long link")
    os.mknod(directory / "device", stat.S_IFCHR | 0o600, DEVICE)
    os.link(directory / "1", directory / "hard link")
    os.setxattr(directory / "1", b"user.\xe4", content(directory, 20_000))
    os.chown(directory / "1", 3_000_000_000, 7)
    os.utime(directory / "1", ns=(TIME, TIME))
    for name in ("names", "1", "."):
        fd = os.open(directory / name, os.O_RDONLY)
        os.fsync(fd)
        os.close(fd)


def check_tree(case, directory):
    """Asserts that a directory is as write_tree() has made it under the same name."""
    names = bytes(directory / "names")
    case.assertCountEqual(os.listdir(names), NAMES)
    for name in NAMES:
        case.assertEqual(os.readlink(names + b"/" + name), name * 3)
    for size in filter(None, SIZES):
        with open(directory / str(size), "rb") as file:
            with mmap.mmap(file.fileno(), 0, mmap.MAP_PRIVATE) as mapping:
                case.assertTrue(mapping[:] == file.read() == content(directory, size), size)
    case.assertEqual((directory / "0").read_bytes(), b"")
    with open(directory / "sparse", "rb") as file:
        case.assertEqual(os.pread(file.fileno(), 64 * KIB, FAR - 20_000),
                         bytes(20_000) + content(directory, 5000))
    case.assertEqual(os.readlink(directory / "long link"), "x" * 4095)
    case.assertEqual(os.stat(directory / "device").st_rdev, DEVICE)
    case.assertEqual(os.getxattr(directory / "hard link", b"user.\xe4"), content(directory, 20_000))
    found = os.stat(directory / "hard link")
    case.assertEqual((found.st_nlink, found.st_uid, found.st_gid, found.st_mtime_ns),
                     (2, 3_000_000_000, 7, TIME))


def check_replayed(case, mount):
    """Asserts that an embedded mount has found changes that were only in the log."""
    case.assertRegex(mount.messages(), r"replayed \d+ logs, [1-9]\d* records, [1-9]\d* blocks")


class Player:
    """One of two machines that use a store at the same time. `side` is 0 on one, 1 on the other.
    `is_other_alive` tells whether it is worth waiting for the other one."""
    TURNS, SIZE_MAX = 300, 200 * KIB
    ROUNDS, BLOCK, BLOCKS = 20, 4 * KIB, 32

    def __init__(self, case, mount, side, is_other_alive=lambda: True):
        self.case, self.mount, self.side, self.is_other_alive = case, mount, side, is_other_alive
        self.steps = 0
        self.open_things = contextlib.ExitStack()

    def play(self):
        with self.open_things:
            self.take_turns()
            self.write_neighbouring_blocks()
            self.contend_for_a_lock()
            self.meet()

    def open(self, name, flags=os.O_CREAT | os.O_RDWR):
        fd = os.open(self.mount / name, flags)
        self.open_things.callback(os.close, fd)
        return fd

    def meet(self):
        """Returns when the other machine has called this as often."""
        self.steps += 1
        os.mknod(self.mount / f"step-{self.steps}-{self.side}")
        theirs = self.mount / f"step-{self.steps}-{1 - self.side}"
        while True:
            was_alive = self.is_other_alive()
            if theirs.exists():
                return
            self.case.assertTrue(was_alive, f"the other machine has ended before {theirs.name}")
            time.sleep(0.01)

    def take_turns(self):
        """One machine changes a file that both have mapped, and both must see the change."""
        fd = self.open("turns")
        reader = self.open("turns", os.O_RDONLY)
        os.ftruncate(fd, self.SIZE_MAX)
        mapping = self.open_things.enter_context(mmap.mmap(fd, self.SIZE_MAX))
        model, choices = bytearray(self.SIZE_MAX), random.Random(1)
        for turn in range(self.TURNS):
            self.meet()
            is_mine = choices.randrange(2) == self.side
            kind = choices.choice(["write", "write", "store", "store", "truncate"])
            limit = len(model) if kind == "store" else self.SIZE_MAX
            start = choices.randrange(limit)
            data = choices.randbytes(min(choices.choice([1, 500, 4096, 20_000]), limit - start))
            if kind == "truncate":
                model = model[:start + 1].ljust(start + 1, b"\0")
            else:
                model = model.ljust(start, b"\0")
                model[start:start + len(data)] = data
            if is_mine and kind == "truncate":
                os.ftruncate(fd, start + 1)
            elif is_mine and kind == "store":
                mapping[start:start + len(data)] = data
            elif is_mine:
                os.pwrite(fd, data, start)
            self.meet()
            what = f"turn {turn}: {kind} of {len(data)} bytes at {start}; mine: {is_mine}"
            self.case.assertEqual(os.fstat(fd).st_size, len(model), what)
            self.case.assertTrue(mapping[:len(model)] == model, what)
            self.case.assertTrue(os.pread(reader, self.SIZE_MAX, 0) == model, what)

    def write_neighbouring_blocks(self):
        """Both write at once, each every second block. So the machine with the large pages must not
        write a whole page back over the blocks of the other one."""
        fd = self.open("blocks")
        os.ftruncate(fd, self.BLOCKS * self.BLOCK)
        mapping = self.open_things.enter_context(mmap.mmap(fd, 0))
        for number in range(1, self.ROUNDS + 1):
            blocks = [bytes([2 * number + side]) * self.BLOCK for side in (0, 1)]
            self.meet()
            for start in range(self.side * self.BLOCK, len(mapping), 2 * self.BLOCK):
                if number % 2:
                    os.pwrite(fd, blocks[self.side], start)
                else:
                    mapping[start:start + self.BLOCK] = blocks[self.side]
                time.sleep(0.002)
            self.meet()
            self.case.assertTrue(mapping[:] == b"".join(blocks) * (self.BLOCKS // 2), number)

    def contend_for_a_lock(self):
        fd = self.open("locked")
        fcntl.lockf(fd, fcntl.LOCK_EX, 1, FAR + self.side)
        self.meet()
        self.case.assertErrno(errno.EAGAIN, fcntl.lockf, fd, fcntl.LOCK_EX | fcntl.LOCK_NB, 1,
                              FAR + 1 - self.side)
