#!/usr/bin/env python3
"""The same calls on a plain directory of this machine, on an embedded mount, on a served one, and
on two that take turns: every result, error, attribute and time stamp must be the same. What POSIX
and Linux's manual pages promise for each call, by the groups of the public conformance suites.
"""
import errno
import fcntl
import os
import pathlib
import resource
import signal
import socket
import stat
import struct
import subprocess
import time

import harness
from harness.posix_tree import (AT_EMPTY_PATH, AT_FDCWD, AT_SYMLINK_FOLLOW, EXCHANGE, KEEP_SIZE,
                        NOREPLACE, O_TMPFILE, PUNCH, WHITEOUT, ZERO, Tree, born)

RDWR, RDONLY, WRONLY, CREAT, EXCL = os.O_RDWR, os.O_RDONLY, os.O_WRONLY, os.O_CREAT, os.O_EXCL
OWNER, MEMBER, STRANGER = 65533, 65532, 65531  # users, and their groups
KINDS = ("file", "directory", "fifo", "block", "char", "socket", "link")
LONG, TOO_LONG = "n" * 255, "n" * 256
EVERY_BYTE = os.fsdecode(bytes(range(1, 256)).replace(b"/", b""))
UTIME_NOW, UTIME_OMIT = (1 << 30) - 1, (1 << 30) - 2


def make(t, kind, name, mode=0o644):
    if kind == "file":
        t.make(name, b"", mode)
    elif kind == "directory":
        t.mkdir(name, mode)
    elif kind == "link":
        t.symlink("nowhere", name)
    else:
        types = {"fifo": stat.S_IFIFO, "block": stat.S_IFBLK, "char": stat.S_IFCHR,
                 "socket": stat.S_IFSOCK}
        t.mknod(name, types[kind] | mode, os.makedev(7, 300) if kind in ("block", "char") else 0)


def remove(t, kind, name):
    (t.rmdir if kind == "directory" else t.unlink)(name)


def path_of(length, last="f"):
    """A path of so many bytes to `last`."""
    dots = length - len(last)
    return "./" * (dots // 2) + "/" * (dots % 2) + last


# Every call that takes a path, for the errors that a path can have.
PATH_CALLS = {
    "chmod": (0o600,), "chown": (0, 0), "mkdir": (), "mkfifo": (), "mknod": (stat.S_IFREG | 0o600,),
    "open": (RDONLY,), "rmdir": (), "truncate": (1,), "unlink": (), "stat": (), "lstat": (),
    "readlink": (), "list": (), "access": (os.R_OK,), "utimes": (1, 2), "statvfs": (),
    "getxattr": ("user.x",), "setxattr": ("user.x", b"v"), "listxattr": (),
    "removexattr": ("user.x",), "chdir": (),
}


def every_path_call(t, path):
    for name, arguments in PATH_CALLS.items():
        getattr(t, name)(path, *arguments)
    t.open(path, CREAT | RDWR, 0o600)
    t.symlink("target", path)
    for name in ("link", "rename"):
        getattr(t, name)(path, "other")
        getattr(t, name)("there", path)
    t.unlink(path)
    t.lstat("there")
    t.unlink("other")
    if t.lstat("there") == "ENOENT":
        t.make("there")


def names_and_paths(t):
    t.make("there")
    t.make("file")
    t.symlink("self", "self")
    t.symlink("loop2", "loop1")
    t.symlink("loop1", "loop2")
    for path in ("none", "none/x", "file/x", "file/", "self", "self/x", "loop1/x", TOO_LONG, LONG,
                 f"{LONG}/{TOO_LONG}", "", ".", "./", "..", "file/..", path_of(4095), path_of(4096),
                 "none/", "\xff\xfe", " ", "a\nb", os.fsdecode(b"\xff\xfe"), EVERY_BYTE):
        every_path_call(t, path)
    t.list(".")
    for depth in (39, 40, 41):  # so many links are followed, and no more
        t.symlink("there", "l0")
        for i in range(depth):
            t.symlink(f"l{i}", f"l{i + 1}")
        t.stat(f"l{depth}")
        t.open(f"l{depth}", RDONLY)
        for i in range(depth + 1):
            t.unlink(f"l{i}")


def modes(t):
    for kind in KINDS:
        make(t, kind, "f")
        for mode in (0o7777, 0, 0o111, 0o1644, 0o2755, 0o4711, 0o644):
            t.touching("f", ".").chmod("f", mode)
            t.lstat("f")
        with t.user(STRANGER, STRANGER):
            t.touching("f").chmod("f", 0o777)
        t.chown("f", OWNER, OWNER)
        with t.user(OWNER, OWNER):
            t.touching("f").chmod("f", 0o2755)
            t.lstat("f")
        t.chown("f", OWNER, STRANGER)
        with t.user(OWNER, OWNER):  # not of the file's group
            t.chmod("f", 0o6775)
        t.lstat("f")
        with t.user(OWNER, OWNER, STRANGER):
            t.chmod("f", 0o6775)
        t.lstat("f")
        remove(t, kind, "f")
    t.make("f", b"", 0)
    fd = t.open("f", RDWR)
    t.touching(fd).fchmod(fd, 0o4321)
    t.stat("f")


def owners(t):
    for kind in KINDS:
        make(t, kind, "f")
        for mode in (0o6555, 0o6755, 0o2644, 0o644):
            for uid, gid in ((1, 2), (-1, 3), (4, -1), (-1, -1), (0, 0)):
                if kind != "link":
                    t.chmod("f", mode)
                t.touching("f", ".").lchown("f", uid, gid)
                t.lstat("f")
        t.lchown("f", OWNER, OWNER)
        for user, groups in ((OWNER, (MEMBER,)), (STRANGER, (OWNER,))):
            for uid, gid in ((-1, -1), (OWNER, -1), (-1, OWNER), (-1, MEMBER), (STRANGER, -1),
                             (-1, STRANGER), (OWNER, MEMBER), (0, 0)):
                if (user, uid, gid) == (STRANGER, -1, -1):
                    continue  # See "Set-id bits differ in corner cases" in docs/guide/limits.md.
                if kind != "link":
                    t.chmod("f", 0o6555)
                with t.user(user, user, *groups):
                    t.touching("f").lchown("f", uid, gid)
                t.lstat("f")
        remove(t, kind, "f")
    t.symlink("none", "l")
    t.chown("l", 1, 1)
    t.make("f")
    fd = t.open("f", RDONLY)
    t.touching(fd).fchown(fd, 5, 6)
    t.stat("f")


def set_ids_and_changes(t):
    """An unprivileged change of the contents clears the set-ID bits."""
    for mode in (0o6777, 0o2757, 0o4755, 0o2777, 0o2666):
        for user, *groups in ((0,), (STRANGER,), (OWNER,), (MEMBER, OWNER)):
            for change in ("write", "append", "direct", "truncate", "ftruncate", "fallocate",
                           "open", "chown", "nothing"):
                if change == "chown" and user not in (0, OWNER):
                    continue  # See "Set-id bits differ in corner cases" in docs/guide/limits.md.
                t.make("f", b"content", 0o777)
                t.chown("f", OWNER, OWNER)
                t.chmod("f", mode)
                with t.user(user, user, *groups):
                    if change == "truncate":
                        t.truncate("f", 3)
                    elif change == "open":
                        t.open("f", WRONLY | os.O_TRUNC)
                    elif change == "chown":
                        t.chown("f", -1, -1)
                    elif change == "append":
                        t.write(t.open("f", WRONLY | os.O_APPEND), b"x")
                    elif change == "direct":
                        t.write_page(t.open("f", WRONLY | os.O_DIRECT))
                    else:
                        fd = t.open("f", WRONLY)
                        if change == "write":
                            t.write(fd, b"x")
                        elif change == "ftruncate":
                            t.ftruncate(fd, 2)
                        elif change == "fallocate":
                            t.fallocate(fd, 0, 0, 100)
                        else:
                            t.write(fd, b"")
                t.stat("f")
                t.unlink("f")
    t.make("f")
    fd = t.open("f", WRONLY)
    t.chmod("f", 0o2600)
    with t.user(STRANGER, STRANGER):  # who could not open it
        t.write(fd, b"x")
    t.stat("f")
    for group in (MEMBER, STRANGER):
        for new_group in (-1, OWNER):
            t.chown("f", OWNER, group)
            t.chmod("f", 0o2444)
            with t.user(OWNER, OWNER, MEMBER):
                t.chown("f", -1, new_group)
            t.stat("f")


def creation(t):
    for mask in (0, 0o22, 0o77, 0o777):
        with t.umask(mask):
            t.open("f", CREAT | EXCL, 0o7777)
            t.mkdir("d", 0o7777)
            t.mkfifo("p", 0o7777)
            t.mknod("s", stat.S_IFSOCK | 0o7777)
        for name in ("f", "d", "p", "s"):
            t.lstat(name)
        for name in ("f", "p", "s"):
            t.unlink(name)
        t.rmdir("d")
    for mode in (0o777, 0o2777, 0o3777, 0o755):
        t.mkdir("parent", 0o777)
        t.chown("parent", OWNER, MEMBER)
        t.chmod("parent", mode)
        for user, groups in ((0, ()), (STRANGER, ()), (STRANGER, (MEMBER,))):
            with t.user(user, user, *groups), t.umask(0o002):
                for kind in KINDS:
                    make(t, kind, f"parent/{kind}", 0o2775)
                    t.lstat(f"parent/{kind}")
                t.open("parent/opened", CREAT | RDWR, 0o2775)
                t.lstat("parent/opened")
                for name in t.list("parent"):
                    remove(t, name, f"parent/{name}")
        t.rmdir("parent")


def times_of_creation(t):
    t.mkdir("d")
    t.make("old")
    for kind in KINDS:
        t.touching("d", ".").lstat("d/f")
        if kind == "file":
            t.touching("d", ".").open("d/f", CREAT | RDWR, 0o644)
            t.touching("d", "d/f").open("d/f", CREAT | RDWR, 0o644)
            t.touching("d", "d/f").open("d/f", CREAT | EXCL, 0o644)
        elif kind == "directory":
            t.touching("d", ".").mkdir("d/f")
            t.touching("d", ".").mkdir("d/f")
        elif kind == "link":
            t.touching("d", ".").symlink("x", "d/f")
            t.touching("d", ".").symlink("x", "d/f")
        else:
            t.touching("d", ".").mknod("d/f", stat.S_IFIFO | 0o644)
            t.touching("d", ".").mknod("d/f", stat.S_IFIFO | 0o644)
        t.touching("d", "d/f").link("old", "d/f")
        t.touching("d", "old").rename("old", "d/none/f")
        if kind == "directory":
            t.touching("d", ".").unlink("d/f")
            t.touching("d", ".").rmdir("d/f")
        else:
            t.touching("d", ".").rmdir("d/f")
            t.touching("d", ".").unlink("d/f")
    t.touching("old", "d", ".").link("old", "d/new")
    t.stat("old")
    t.touching("old", "d", ".").unlink("old")
    t.touching("d/new", "d", ".").rename("d/new", "new")
    t.touching("new", ".").rename("new", "new")
    t.link("new", "same")
    t.touching("new", "same", ".").rename("new", "same")
    t.list(".")


def links(t):
    for kind in KINDS:
        make(t, kind, "f")
        t.touching("f", ".").link("f", "g")
        t.lstat("f")
        t.lstat("g")
        t.link("g", "h")
        t.chmod("h", 0o600)
        t.lstat("f")
        t.unlink("f")
        t.lstat("g")
        t.touching("h").unlink("g")
        t.unlink("h")
        t.list(".")
        if kind == "directory":
            t.rmdir("f")
    t.make("f")
    t.chown("f", OWNER, OWNER)
    t.mkdir("d", 0o777)
    t.chmod("d", 0o777)
    t.mkdir("closed", 0o700)
    with t.user(STRANGER, STRANGER):
        t.link("f", "d/g")  # as fs.protected_hardlinks says
        t.link("f", "closed/g")
        t.link("closed/x", "d/g")
    t.symlink("f", "l")
    t.linkat(AT_FDCWD, "l", "to_link", 0)
    t.linkat(AT_FDCWD, "l", "to_file", AT_SYMLINK_FOLLOW)
    t.lstat("to_link")
    t.lstat("to_file")
    fd = t.open("f", RDONLY)
    t.linkat(fd, "", "by_fd", AT_EMPTY_PATH)
    t.stat("f")
    for name in ("f", "to_file", "by_fd"):
        t.unlink(name)
    t.linkat(fd, "", "again", AT_EMPTY_PATH)  # without links it stays without
    t.link_fd(fd, "again")


def files_without_names(t):
    t.mkdir("d", 0o2755)
    t.chown("d", 1, 7)
    t.chmod("d", 0o2755)
    fd = t.touching("d").open("d", O_TMPFILE | RDWR, 0o640)
    t.stat(fd)
    t.list("d")
    t.write(fd, b"content")
    t.fsync(fd)
    t.stat(fd)
    t.touching("d", fd).link_fd(fd, "d/named")
    t.stat("d/named")
    t.content("d/named")
    t.linkat(fd, "", "d/second", AT_EMPTY_PATH)
    t.stat(fd)
    t.linkat(fd, "", "d/second", AT_EMPTY_PATH)
    secret = t.open(".", O_TMPFILE | EXCL | WRONLY, 0o600)
    t.link_fd(secret, "secret")
    t.open(".", O_TMPFILE | RDONLY, 0o600)
    t.open("d/named", O_TMPFILE | RDWR, 0o600)
    t.open("none", O_TMPFILE | RDWR, 0o600)
    with t.user(STRANGER, STRANGER):
        t.open("d", O_TMPFILE | RDWR, 0o600)
    for _ in range(3):
        one = t.open("d", O_TMPFILE | RDWR, 0o600)
        t.write(one, b"x" * 100_000)
        t.close(one)
    t.list("d")
    t.list(".")


def symbolic_links(t):
    for length in (1, 59, 60, 255, 256, 1023, 3500, 3776, 3777, 4000, 4094, 4095, 4096):
        target = path_of(length)
        t.touching(".").symlink(target, "l")
        t.lstat("l")
        t.readlink("l")
        t.stat("l")
        t.make("f")
        t.stat("l")
        t.rename("l", "m")
        t.readlink("m")
        t.unlink("m")
        t.unlink("f")
    t.symlink("", "l")
    t.symlink("x", "l")
    t.symlink("y", "l")
    t.readlink("l")
    t.open("l", RDONLY | os.O_NOFOLLOW)
    t.open("l", CREAT | EXCL, 0o644)
    t.open("l", CREAT | RDWR, 0o644)
    t.list(".")
    t.touching("l", "x").truncate("l", 5)
    t.lstat("x")
    t.lstat("l")


def rename(t):
    for old in KINDS:
        for new in (*KINDS, None):
            for flags in (0, NOREPLACE, EXCHANGE):
                make(t, old, "old")
                if new:
                    make(t, new, "new", 0o600)
                t.touching("old", "new", ".").rename2("old", "new", flags)
                t.lstat("old")
                t.lstat("new")
                t.lstat(".")
                for name in t.list("."):
                    t.unlink(name)
                for name in t.list("."):
                    t.rmdir(name)
    for flags in (WHITEOUT, WHITEOUT | NOREPLACE, WHITEOUT | EXCHANGE, NOREPLACE | EXCHANGE, 8):
        t.make("old")
        t.rename2("old", "new", flags)
        t.lstat("old")
        t.lstat("new")
        t.unlink("old")
        t.unlink("new")


def rename_of_directories(t):
    for name in ("a", "a/b", "a/b/c", "full", "full/x", "empty"):
        t.mkdir(name)
    t.make("f")
    for old, new in (("a", "a/b"), ("a", "a/b/c/d"), ("a/b/c", "a"), ("a", "full"), ("a", "f"),
                     ("f", "empty"), ("a/.", "x"), ("a/..", "x"), ("a", "x/."), ("f", "x/"),
                     ("a", "."), (".", "x"), ("a/b/c", "a/b"), ("a", "a"), ("a/", "a")):
        for flags in (0, NOREPLACE, EXCHANGE):
            t.rename2(old, new, flags)
    for name in ("a", "a/b", "full", "empty", "."):
        t.stat(name)
    t.touching("a", "a/b", "a/b/c", "full").rename("a/b", "full/b")
    t.touching("full/b/c", "empty").rename("full/b/c", "empty")
    t.rename2("full/b", "f", EXCHANGE)
    t.rename2("full", "empty", EXCHANGE)
    for name in ("a", "f", "full", "empty", "."):
        t.stat(name)
        t.stat(f"{name}/..")
        t.list(name)


def sticky_directories(t):
    for sticky in (0o1777, 0o777):
        for directory in (OWNER, STRANGER, 0):
            for file in (OWNER, STRANGER, 0):
                for kind in ("file", "directory", "link"):
                    t.mkdir("s")
                    make(t, kind, "s/f")
                    make(t, kind, "s/g")
                    t.lchown("s/f", file, file)
                    t.lchown("s/g", OWNER, OWNER)
                    t.chown("s", directory, directory)
                    t.chmod("s", sticky)
                    t.mkdir("mine")
                    t.chown("mine", OWNER, OWNER)
                    # A kernel learns of a closed file's new owner by a lookup.
                    for name in ("s/f", "s/f", "s/g", "s/g"):
                        t.lstat(name)
                    with t.user(OWNER, OWNER):
                        t.rename("s/f", "s/h")
                        t.rename("s/h", "s/f")
                        t.rename("s/f", "mine/f")
                        t.rename("mine/f", "s/f")
                        t.rename("s/g", "s/f")
                        t.unlink("s/f")
                        t.rmdir("s/f")
                        t.rename2("s/f", "s/g", EXCHANGE)
                    for dir_path in ("s", "mine"):
                        for name in t.list(dir_path):
                            remove(t, kind, f"{dir_path}/{name}")
                        t.rmdir(dir_path)


def permissions(t):
    """Nine bits for three kinds of users, on files and on directories."""
    t.make("f", b"x")
    t.mkdir("d")
    t.make("d/f")
    for name in ("f", "d"):
        t.chown(name, OWNER, MEMBER)
    for mode in range(8):
        for user, groups, shift in ((OWNER, (), 6), (STRANGER, (MEMBER,), 3), (STRANGER, (), 0),
                                    (MEMBER, (), 3)):
            for name in ("f", "d"):
                t.chmod(name, mode << shift)
            with t.user(user, user, *groups):
                for flags in (RDONLY, WRONLY, RDWR, RDONLY | os.O_TRUNC):
                    t.open("f", flags)
                t.truncate("f", 1)
                t.open("d", RDONLY)
                t.list("d")
                t.stat("d/f")
                t.open("d/new", CREAT | RDWR, 0o600)
                t.mkdir("d/dir")
                t.rmdir("d/dir")
                t.link("d/new", "d/link")
                t.rename("d/new", "d/newer")
                t.symlink("x", "d/symlink")
                for one in ("d/link", "d/newer", "d/symlink"):
                    t.unlink(one)
                t.utimensat("f", None)
                t.utimes("f", 5, 6)


def removal(t):
    for kind in KINDS:
        make(t, kind, "f")
        for call in ("unlink", "rmdir"):
            getattr(t, call)("f")
        t.lstat("f")
    t.mkdir("d")
    t.mkdir("d/sub")
    t.stat("d")
    t.rmdir("d")
    t.rmdir("d/.")
    t.rmdir("d/sub/..")
    t.unlink("d/sub")
    t.touching("d", ".").rmdir("d/sub")
    t.stat("d")
    fd = t.open("d", RDONLY)
    t.rmdir("d")
    t.stat(fd)
    t.list(fd)
    t.make("f", b"content")
    t.link("f", "g")
    one, two = t.open("f", RDWR), t.open("g", RDWR)
    t.touching(one).unlink("f")
    t.stat(one)
    t.unlink("g")
    t.stat(two)
    t.pread(one, 100, 0)
    t.write(two, b"new", 7)
    t.pread(one, 100, 0)
    t.ftruncate(one, 3)
    t.fchmod(one, 0o600)
    t.stat(two)


def opening(t):
    for kind in KINDS:
        make(t, kind, "f")
        for flags in (RDONLY, WRONLY, RDWR, RDONLY | os.O_DIRECTORY, CREAT, CREAT | EXCL,
                      os.O_PATH, os.O_NOFOLLOW, os.O_PATH | os.O_NOFOLLOW, os.O_TRUNC | RDWR,
                      CREAT | os.O_DIRECTORY, os.O_APPEND | WRONLY, os.O_NOATIME):
            if kind not in ("block", "char"):  # There may be such a device.
                t.open("f", flags | os.O_NONBLOCK, 0o644)
            with t.user(STRANGER, STRANGER):
                t.open("f", flags | os.O_NONBLOCK, 0o644)
        t.unlink("nowhere")
        remove(t, kind, "f")
    t.mknod("null", stat.S_IFCHR | 0o666, os.makedev(1, 3))
    null = t.open("null", RDWR)
    t.write(null, b"gone")
    t.read(null, 10)
    t.make("f", b"content")
    t.touching("f").open("f", RDONLY)
    t.touching("f").open("f", RDWR | os.O_TRUNC)
    t.touching("f").open("f", RDWR | os.O_TRUNC)
    t.stat("f")
    t.open("dir/", CREAT, 0o644)


def pipes(t):
    t.mkfifo("p")
    t.open("p", WRONLY | os.O_NONBLOCK)
    fifo = t.open("p", RDONLY | os.O_NONBLOCK)
    into = t.open("p", WRONLY | os.O_NONBLOCK)
    t.write(into, b"through")
    t.read(fifo, 10)
    t.stat("p")


def sizes(t):
    big = 1 << 40
    t.make("f", b"content")
    for size in (3, 3, 10, 0, 0, 100_000, 5_000, big, 4096, -1, 0):
        t.touching("f").truncate("f", size)
        t.stat("f")
    fd, read_only = t.open("f", RDWR), t.open("f", RDONLY)
    for size in (3, 3, 10, -1, 0):
        t.touching("f").ftruncate(fd, size)
        t.touching("f").ftruncate(read_only, size)
        t.stat(fd)
    t.touching("f").write(fd, b"x", 5000)
    t.touching("f").write(fd, b"")
    t.touching("f").write(fd, b"y", 5000)
    t.write(read_only, b"x")
    t.content("f")
    t.stat("f")
    for kind in KINDS[1:]:
        make(t, kind, "g")
        t.touching("g").truncate("g", 0)
        remove(t, kind, "g")
    for offset in (0, 5, 5000, 5001, -1):
        for whence in (os.SEEK_SET, os.SEEK_END, os.SEEK_DATA, os.SEEK_HOLE, 9):
            t.lseek(fd, offset, whence)


def space(t):
    t.make("f", b"d" * 20_000)
    fd, read_only = t.open("f", RDWR), t.open("f", RDONLY)
    for mode in (0, KEEP_SIZE, PUNCH | KEEP_SIZE, ZERO, ZERO | KEEP_SIZE, PUNCH, 64, 128, 256):
        for offset, length in ((0, 100), (5000, 10_000), (30_000, 5_000), (-1, 5), (0, 0), (5, -1),
                               ((1 << 63) - 5, 10)):
            t.touching("f").fallocate(fd, mode, offset, length)
            t.stat("f")
        t.fallocate(read_only, mode, 0, 10)
    t.content("f")
    t.posix_fallocate(fd, 0, 100_000)
    t.stat("f")
    appending = t.open("f", WRONLY | os.O_APPEND)
    t.fallocate(appending, PUNCH | KEEP_SIZE, 0, 10)
    t.fallocate(appending, 0, 0, 200_000)
    t.mkfifo("p")
    t.fallocate(t.open("p", RDWR), 0, 0, 10)
    t.fallocate(t.open(".", RDONLY), 0, 0, 10)


def time_stamps(t):
    second = 10 ** 9
    values = (0, 1, 123_456_789, second * 1_900_000_000 + 1, (1 << 31) * second, -5 * second,
              ((1 << 31) - 1) * second + 999_999_999, (1 << 32) * second + 7)
    for kind in KINDS:
        make(t, kind, "f")
        for atime in values[:3]:
            for mtime in values:
                t.utimes("f", atime, mtime)
                t.times("f")
        t.touching("f", ".").utimes("f", 1, 2)
        remove(t, kind, "f")
    t.make("f")
    t.chown("f", OWNER, OWNER)

    def stamp(atime, mtime):
        return struct.pack("qqqq", *atime, *mtime)
    for user in (0, OWNER, STRANGER):
        for mode in (0o644, 0o666):
            t.chmod("f", mode)
            with t.user(user, user):
                for times in (None, stamp((0, UTIME_NOW), (0, UTIME_NOW)),
                              stamp((0, UTIME_OMIT), (0, UTIME_OMIT)),
                              stamp((0, UTIME_OMIT), (0, UTIME_NOW)),
                              stamp((0, UTIME_NOW), (0, UTIME_OMIT)),
                              stamp((0, UTIME_OMIT), (5, 5)), stamp((6, 6), (0, UTIME_OMIT)),
                              stamp((0, 10 ** 9), (0, 0)), stamp((0, -1), (0, 0))):
                    before = t.do(os.stat, "f")
                    t.touching("f").utimensat("f", times)
                    after = t.do(os.stat, "f")
                    t.said.append(f"atime changed: {before.st_atime_ns != after.st_atime_ns}")


def times_of_the_future(t):
    """A change takes them back to the present."""
    future = time.time_ns() + 10 ** 15
    t.make("f", b"content")
    fd = t.open("f", RDWR)
    for name, call, *arguments in (
            ("f", "write", fd, b"x"), ("f", "truncate", "f", 3), ("f", "fallocate", fd, 0, 0, 9),
            ("f", "fallocate", fd, PUNCH | KEEP_SIZE, 0, 1), (".", "mkdir", "d"),
            (".", "rename", "d", "e"), (".", "rmdir", "e"), (".", "link", "f", "g")):
        t.do(lambda name: os.utime(name, ns=(future, future)), name)
        getattr(t, call)(*arguments)
        t.said.append(f"still to come: {[stamp >= future for stamp in t.stamps(name)[1:]]}")


def birth(t):
    for kind in KINDS:
        begin = time.time_ns()
        make(t, kind, "f")
        first = t.do(born, "f")
        t.said.append(f"{kind} is new: {first is not None and abs(first - begin) < 5 * 10 ** 9}")
        t.utimes("f", 1, 2)
        t.lchown("f", 1, 1)
        t.rename("f", "g")
        t.said.append(f"still as old: {first == t.do(born, 'g')}")
        t.lstat("g")
        remove(t, kind, "g")


def extended_attributes(t):
    for kind in KINDS:
        make(t, kind, "f")
        for name in ("user.x", "trusted.x", "security.x", "system.x", "x", "user.", "other.x",
                     "user." + "n" * 250, "user." + "n" * 251, ""):
            for call, arguments in ((os.getxattr, ()), (os.setxattr, (b"value",)),
                                    (os.getxattr, ()), (os.removexattr, ()),
                                    (os.removexattr, ())):
                getattr(t, f"l{call.__name__}")("f", name, *arguments)
        t.llistxattr("f")
        t.chown("f", OWNER, OWNER)
        with t.user(STRANGER, STRANGER):
            for name in ("user.x", "trusted.x", "security.x"):
                t.lsetxattr("f", name, b"v")
                t.lgetxattr("f", name)
        remove(t, kind, "f")
    t.make("f")
    t.touching("f", ".").setxattr("f", "user.x", b"v", os.XATTR_REPLACE)
    t.touching("f", ".").setxattr("f", "user.x", b"v", os.XATTR_CREATE)
    t.touching("f", ".").setxattr("f", "user.x", b"w", os.XATTR_CREATE)
    t.touching("f", ".").setxattr("f", "user.x", b"w", os.XATTR_REPLACE)
    t.touching("f", ".").removexattr("f", "user.x")
    for size in (0, 1, 1000, 3900):
        t.setxattr("f", "user.big", b"v" * size)
        t.getxattr("f", "user.big")
    t.setxattr("f", "user.big", b"v" * 65537)
    t.listxattr("f")


# Access control lists in the kernel's numbers: the owner, a user, the owning group, a group, the
# mask, others.
ACCESS, DEFAULT = "system.posix_acl_access", "system.posix_acl_default"
U_OWNER, U, G_OWNER, G, MASK, OTHERS = 1, 2, 4, 8, 16, 32


def access_list(*entries):
    """Entries are (tag, permissions) or (tag, permissions, id)."""
    return struct.pack("<I", 2) + b"".join(
        struct.pack("<HHI", tag, permissions, *(number or [0xffffffff]))
        for tag, permissions, *number in entries)


LISTS = [access_list(*entries) for entries in (
    ((U_OWNER, 7), (G_OWNER, 5), (OTHERS, 4)),
    ((U_OWNER, 6), (G_OWNER, 0), (OTHERS, 0)),
    ((U_OWNER, 7), (G_OWNER, 7), (MASK, 5), (OTHERS, 7)),
    ((U_OWNER, 7), (U, 6, STRANGER), (G_OWNER, 5), (G, 3, MEMBER), (MASK, 7), (OTHERS, 1)),
    ((U_OWNER, 0), (U, 7, STRANGER), (G_OWNER, 0), (MASK, 0), (OTHERS, 0)))]
NO_LISTS = [access_list(*entries) for entries in (
    (), ((U_OWNER, 7),), ((U_OWNER, 7), (G_OWNER, 5)), ((G_OWNER, 5), (U_OWNER, 7), (OTHERS, 4)),
    ((U_OWNER, 7), (U_OWNER, 7), (G_OWNER, 5), (OTHERS, 4)),
    ((U_OWNER, 7), (U, 7, 5), (G_OWNER, 5), (OTHERS, 4)),
    ((U_OWNER, 8), (G_OWNER, 5), (OTHERS, 4)), ((U_OWNER, 7), (G_OWNER, 5), (64, 4)))]


def tell_lists(t, name):
    t.lstat(name)
    t.lgetxattr(name, ACCESS)
    t.lgetxattr(name, DEFAULT)


def access_lists(t):
    for kind in KINDS:
        make(t, kind, "f", 0o2664)
        for key in (ACCESS, DEFAULT):
            for value in (*NO_LISTS, *LISTS, b"", b"abc"):
                t.touching("f", ".").lsetxattr("f", key, value)
                tell_lists(t, "f")
            for _ in range(2):  # The second time there is none.
                t.touching("f").lremovexattr("f", key)
                tell_lists(t, "f")
        t.lsetxattr("f", ACCESS, LISTS[3])
        if kind != "link":
            for mode in (0o700, 0o070, 0o7707, 0):
                t.touching("f").chmod("f", mode)
                tell_lists(t, "f")
        remove(t, kind, "f")


def inherited_access_lists(t):
    for value in LISTS:
        for mode in (0o777, 0o2777):
            t.mkdir("d")
            t.chown("d", 7, 8)
            t.chmod("d", mode)
            t.setxattr("d", DEFAULT, value)
            for mask in (0, 0o27):
                with t.umask(mask):
                    t.open("d/f", CREAT | EXCL, 0o666)
                    t.mkdir("d/d", 0o2775)
                    t.mkfifo("d/p", 0o640)
                    t.symlink("x", "d/l")
                    t.link_fd(t.open("d", O_TMPFILE | RDWR, 0o777), "d/t")
                for name in "fdplt":
                    tell_lists(t, f"d/{name}")
                    (t.rmdir if name == "d" else t.unlink)(f"d/{name}")
            t.rmdir("d")


def limits(t):
    """RLIMIT_FSIZE, and the end of what a file can be."""
    old = resource.getrlimit(resource.RLIMIT_FSIZE)
    ignored = signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
    t.make("f")
    fd = t.open("f", RDWR)
    try:
        resource.setrlimit(resource.RLIMIT_FSIZE, (10_000, old[1]))
        t.write(fd, b"x" * 20_000, 0)
        t.write(fd, b"x", 10_000)
        t.ftruncate(fd, 10_001)
        t.truncate("f", 10_001)
        t.fallocate(fd, 0, 0, 10_001)
        t.stat("f")
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, old)
        signal.signal(signal.SIGXFSZ, ignored)


def running_programs(t):
    t.make("sleep", pathlib.Path("/bin/sleep").read_bytes(), 0o755)
    child = t.do(lambda: subprocess.Popen(["./sleep", "60"]))
    try:
        t.stat("sleep")
        for flags in (WRONLY, RDWR, RDONLY, RDONLY | os.O_TRUNC):
            t.open("sleep", flags)
        t.truncate("sleep", 5)
        t.rename("sleep", "other")
        t.unlink("other")
    finally:
        child.kill()
        child.wait()
    t.make("open", b"#!/bin/sh\n", 0o755)
    t.open("open", WRONLY)
    t.execute("./open")


def leases(t):
    t.make("f")
    fd = t.open("f", RDONLY)
    for kind in (fcntl.F_RDLCK, fcntl.F_UNLCK, fcntl.F_WRLCK, fcntl.F_UNLCK):
        t.fcntl(fd, fcntl.F_SETLEASE, kind)
        t.fcntl(fd, fcntl.F_GETLEASE)
    for flag in (os.O_APPEND, os.O_NONBLOCK, 0):
        t.fcntl(fd, fcntl.F_SETFL, flag)


def locks(t):
    t.make("f", b"x" * 100)
    one, two, read_only = t.open("f", RDWR), t.open("f", RDWR), t.open("f", RDONLY)
    for fd, how in ((one, fcntl.LOCK_EX), (two, fcntl.LOCK_EX), (two, fcntl.LOCK_SH),
                    (one, fcntl.LOCK_SH), (two, fcntl.LOCK_SH), (one, fcntl.LOCK_EX),
                    (two, fcntl.LOCK_UN), (read_only, fcntl.LOCK_EX), (one, fcntl.LOCK_UN),
                    (read_only, fcntl.LOCK_EX), (two, fcntl.LOCK_SH)):
        t.flock(fd, how | fcntl.LOCK_NB)

    def lock(kind, start, length, whence=0):
        return struct.pack("hhqqi4x", kind, whence, start, length, 0)
    for fd, kind, start, length in ((one, fcntl.F_WRLCK, 0, 10), (read_only, fcntl.F_WRLCK, 50, 10),
                                    (read_only, fcntl.F_RDLCK, 50, 10), (one, fcntl.F_RDLCK, -1, 5),
                                    (one, fcntl.F_WRLCK, 20, -5), (one, 9, 0, 1)):
        t.fcntl(fd, fcntl.F_SETLK, lock(kind, start, length))


def listing(t):
    t.mkdir("open")
    fd = t.open("open", RDONLY)
    for kind in KINDS:
        t.list(fd)
        make(t, kind, f"open/{kind}")
        t.list(fd)
        t.rename(f"open/{kind}", "open/renamed")
        t.list(fd)
        remove(t, kind, "open/renamed")
    t.list(fd)
    t.mkdir("d")
    for i in range(300):
        t.mkdir(f"d/{i}") if i % 3 == 0 else t.make(f"d/{i}")
    t.list("d")
    t.stat("d")
    for i in range(0, 300, 2):
        remove(t, "directory" if i % 3 == 0 else "file", f"d/{i}")
    t.list("d")
    t.stat("d")


def sockets(t):
    def bind(name):
        with socket.socket(socket.AF_UNIX) as one:
            one.bind(name)
            one.listen()
            with socket.socket(socket.AF_UNIX) as two:
                two.connect(name)
        return "bound"
    for _ in range(2):
        try:
            t.said.append(t.do(bind, "s"))
        except OSError as error:
            t.said.append(errno.errorcode[error.errno])
        t.lstat("s")


ALL = {script.__name__: script for script in (
    names_and_paths, modes, owners, set_ids_and_changes, creation, times_of_creation, links,
    files_without_names, symbolic_links, rename, rename_of_directories, sticky_directories,
    permissions, removal, opening, pipes, sizes, space, time_stamps, birth, extended_attributes,
    access_lists, inherited_access_lists, limits, running_programs, leases, locks, listing,
    sockets, times_of_the_future)}
# The kernel of each mount decides these alone (docs/reference/linux.md, docs/guide/limits.md).
OF_ONE_KERNEL = (pipes, running_programs, leases)


class Posix(harness.SharedCase):
    """`seconds` is for all runs of one script."""
    seconds = 120

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.own_store = cls.world.mkfs("alone")
        cls.embedded = cls.world.mount(cls.own_store, "embedded")

    @classmethod
    def tearDownClass(cls):
        try:
            cls.embedded.umount()
            cls.world.fsck(cls.own_store)
        finally:
            super().tearDownClass()

    def told(self, script, directories):
        with Tree(directories) as tree:
            script(tree)
        return tree.said

    def compare(self, script):
        """Runs the script on the host, on the embedded mount, on one of the others, on both."""
        host = self.world.directory / f"host-{script.__name__}" / "tree"
        host.mkdir(parents=True)
        expected = self.told(script, [host])
        different = []
        for name, mounts in (("embedded", [self.embedded]), ("one mount", self.mounts[:1]),
                             ("two mounts", self.mounts)):
            if len(mounts) > 1 and script in OF_ONE_KERNEL:
                continue
            directories = [mount / self.sides[0].name / name / "tree" for mount in mounts]
            directories[0].mkdir(parents=True)
            said = self.told(script, directories)
            for number, (ours, theirs) in enumerate(zip(said, expected)):
                if ours != theirs:
                    before = "\n    ".join(expected[max(0, number - 3):number])
                    different.append(f"{name}:\n    {before}\n  - {theirs}\n  + {ours}")
            if len(said) != len(expected):
                different.append(f"{name}: {len(said)} answers instead of {len(expected)}")
        if different:
            self.fail(f"{len(different)} answers differ (-: the host's)\n" +
                      "\n".join(different[:40]))


def test_of(script):
    return lambda self: self.compare(script)


for one_name, one_script in ALL.items():
    setattr(Posix, f"test_{one_name}", test_of(one_script))


if __name__ == "__main__":
    harness.main()
