"""Records the results of calls on a tree of files, so that file systems can be compared.

A script is a function of a Tree. It runs on a local directory and on a mount, and both records must
be equal: results, errors, attributes, and which timestamps each call changed.
"""
import contextlib
import ctypes
import errno
import fcntl
import mmap
import os
import random
import stat
import struct
import subprocess
import time

AT_FDCWD = -100
AT_SYMLINK_NOFOLLOW, AT_SYMLINK_FOLLOW, AT_EMPTY_PATH = 0x100, 0x400, 0x1000
O_TMPFILE = 0o20000000 | os.O_DIRECTORY
NOREPLACE, EXCHANGE, WHITEOUT = 1, 2, 4
KEEP_SIZE, PUNCH, ZERO = 1, 2, 16
CLOCK_REALTIME_COARSE = 5  # of <linux/time.h>

libc = ctypes.CDLL(None, use_errno=True)


class Fd(int):
    """A descriptor; its number says nothing. It belongs to the root by which it was opened."""
    root = None

    def __repr__(self):
        return "fd"


def of_libc(name, *arguments):
    wrapped = [os.fsencode(a) if isinstance(a, str) else ctypes.c_long(a) if isinstance(a, int)
               else a for a in arguments]
    result = getattr(libc, name)(*wrapped)
    if result < 0:
        raise OSError(ctypes.get_errno(), name)
    return result


def attributes(status):
    """What must be equal. The size of a directory is its file system's own."""
    kind = stat.S_IFMT(status.st_mode)
    size = "" if kind == stat.S_IFDIR else f" {status.st_size}"
    device = f" {status.st_rdev:#x}" if kind in (stat.S_IFCHR, stat.S_IFBLK) else ""
    return (f"{status.st_mode:o} links {status.st_nlink} of {status.st_uid}:{status.st_gid}"
            f"{size}{device}")


def born(name):
    """The birth time in ns, which only statx(2) tells."""
    status = ctypes.create_string_buffer(256)
    btime_wanted, mask_at, btime_at = 0x800, 0, 80  # of <linux/stat.h>
    of_libc("statx", AT_FDCWD, name, AT_SYMLINK_NOFOLLOW, btime_wanted, status)
    if struct.unpack_from("I", status, mask_at)[0] & btime_wanted == 0:
        return None
    seconds, rest = struct.unpack_from("qI", status, btime_at)
    return seconds * 10 ** 9 + rest


def do_open(name, flags=os.O_RDONLY, mode=0o777):
    return Fd(os.open(name, flags, mode))


def do_write(fd, data, offset=None):
    return os.write(fd, data) if offset is None else os.pwrite(fd, data, offset)


def do_make(name, content=b"", mode=0o644):
    """A regular file with exactly this mode."""
    fd = os.open(name, os.O_CREAT | os.O_EXCL | os.O_WRONLY, 0o600)
    try:
        os.write(fd, content)
        os.fchmod(fd, mode)
    finally:
        os.close(fd)


def do_content(name):
    with open(name, "rb") as file:
        return file.read()


# What a Tree can do, beside what is in os.
CALLS = {
    "open": do_open,
    "write": do_write,
    "write_page": lambda fd: os.write(fd, mmap.mmap(-1, 4096)),  # aligned, as O_DIRECT asks
    "make": do_make,
    "content": do_content,
    "stat": lambda name: attributes(os.stat(name)),
    "lstat": lambda name: attributes(os.lstat(name)),
    "times": lambda name: (os.lstat(name).st_atime_ns, os.lstat(name).st_mtime_ns),
    "utimes": lambda name, atime, mtime: os.utime(name, ns=(atime, mtime), follow_symlinks=False),
    "utimensat": lambda name, times: of_libc("utimensat", AT_FDCWD, name, times, 0),
    "list": lambda name: sorted(os.listdir(name)),
    "rename2": lambda old, new, flags: of_libc("renameat2", AT_FDCWD, old, AT_FDCWD, new, flags),
    "linkat": lambda fd, old, new, flags: of_libc("linkat", fd, old, AT_FDCWD, new, flags),
    "link_fd": lambda fd, new: of_libc("linkat", AT_FDCWD, f"/proc/self/fd/{int(fd)}", AT_FDCWD,
                                       new, AT_SYMLINK_FOLLOW),
    "fallocate": lambda fd, mode, offset, length: of_libc("fallocate", fd, mode, offset, length),
    "execute": lambda name: subprocess.run([name], check=False).returncode,
    "fcntl": fcntl.fcntl,
    "flock": fcntl.flock,
    "lgetxattr": lambda name, key: os.getxattr(name, key, follow_symlinks=False),
    "lsetxattr": lambda name, key, value: os.setxattr(name, key, value, follow_symlinks=False),
    "lremovexattr": lambda name, key: os.removexattr(name, key, follow_symlinks=False),
    "llistxattr": lambda name: sorted(os.listxattr(name, follow_symlinks=False)),
    "statvfs": lambda name: os.statvfs(name).f_namemax,
}


def wait_for_tick():
    """File systems of the host may stamp with a clock of some milliseconds."""
    before = time.clock_gettime_ns(CLOCK_REALTIME_COARSE)
    while time.clock_gettime_ns(CLOCK_REALTIME_COARSE) == before:
        pass


class Tree:
    """One directory, reached by one path or by several that take turns (the same turns for the same
    seed). Names are relative to it: each call works from inside."""

    def __init__(self, directories, seed=1):
        self.roots = [os.open(directory, os.O_RDONLY | os.O_DIRECTORY) for directory in directories]
        self.random = random.Random(seed)
        self.said = []
        self.fds = []

    def __enter__(self):
        return self

    def __exit__(self, *_):
        os.chdir("/")
        for fd in self.fds:
            with contextlib.suppress(OSError):
                os.close(fd)
        for root in self.roots:
            os.close(root)

    def do(self, function, *arguments):
        root = next((a.root for a in arguments if isinstance(a, Fd)), None)
        root = root or self.random.choice(self.roots)
        os.fchdir(root)
        result = function(*arguments)
        if isinstance(result, Fd):
            result.root = root
        return result

    def __getattr__(self, name):
        function = CALLS.get(name) or getattr(os, name)

        def call(*arguments):
            try:
                result = self.do(function, *arguments)
            except OSError as error:
                result = errno.errorcode[error.errno]
            except (TypeError, ValueError):
                result = "not tried"  # Its descriptor could not be opened.
            if isinstance(result, Fd):
                self.fds.append(result)
            shown = ", ".join(f"{a!r:.60}" for a in arguments)
            self.said.append(f"{name}({shown}): {result!r:.500}")
            return result
        return call

    def stamps(self, name):
        try:
            status = self.do(os.stat if isinstance(name, int) else os.lstat, name)
        except OSError:
            return None
        return status.st_ino, status.st_mtime_ns, status.st_ctime_ns

    def touching(self, *watched):
        """The next call also tells which of these got another mtime or ctime."""
        tree = self

        class Watch:
            def __getattr__(self, name):
                def call(*arguments):
                    before = [tree.stamps(one) for one in watched]
                    wait_for_tick()
                    result = getattr(tree, name)(*arguments)
                    for one, old in zip(watched, before):
                        new = tree.stamps(one)
                        if None in (old, new) or old[0] != new[0]:
                            changed = "another file"
                        else:
                            changed = "".join(letter for letter, x, y in
                                              zip("mc", old[1:], new[1:]) if x != y)
                        tree.said.append(f"  changed of {one!r:.60}: {changed or 'nothing'}")
                    return result
                return call
        return Watch()

    @contextlib.contextmanager
    def user(self, uid, gid, *groups):
        """The calling user, who has no privileges unless it is 0."""
        old_groups = os.getgroups()
        os.setgroups(groups)
        os.setegid(gid)
        os.seteuid(uid)
        try:
            yield
        finally:
            os.seteuid(0)
            os.setegid(0)
            os.setgroups(old_groups)

    @contextlib.contextmanager
    def umask(self, mask):
        old = os.umask(mask)
        try:
            yield
        finally:
            os.umask(old)
