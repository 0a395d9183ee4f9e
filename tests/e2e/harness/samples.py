"""Samples of what earlier programs have stored, and how one is written.

A sample is a store whose last mount was killed, the streams of its snapshots, and a manifest of
what the program that wrote them has read from them. tests/samples keeps one for each release.
"""
import contextlib
import hashlib
import json
import os
import re
import stat
import struct

import harness
from harness import run
from harness.quotas import counted, quota, usage

DIRECTORY = harness.TREE / "tests/samples"
ARCHIVES = sorted(DIRECTORY.glob("*.tar.xz"))
SNAPSHOTS = ("monday", "tuesday")
UNIT = 4 << 20  # A pool has an object for each.


def manifest_in(archive):
    return json.loads(run("tar", "-xOf", archive, "manifest.json").stdout)


def add_tests(case, check):
    """Gives a class of tests one for each archive, which calls check(self, archive)."""
    for archive in ARCHIVES:
        name = re.sub(r"\W", "_", archive.name.removesuffix(".tar.xz"))
        setattr(case, f"test_{check.__name__.removeprefix('check_')}_of_{name}",
                lambda self, archive=archive: check(self, archive))


def put(path, size, offset=0):
    """Writes durably. The bytes differ by page and by call, and compress well."""
    lines = (f"{path.name} {size} {offset + at}\n".encode() for at in range(0, size, 4096))
    with open(os.open(path, os.O_WRONLY | os.O_CREAT, 0o644), "wb") as file:
        file.seek(offset)
        file.write(b"".join(line.ljust(4096, b".") for line in lines)[:size])
        file.flush()
        os.fsync(file.fileno())


def acl_for(user):
    entries = ((1, 7, -1), (2, 5, user), (4, 5, -1), (16, 5, -1), (32, 0, -1))
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)


def fill(top):
    """One of everything that has a form of its own on the disk."""
    (top / "many").mkdir(parents=True)
    for number in range(40):
        (top / "many" / f"{number}".ljust(250, "n")).touch()
    for name, size in (("inline", 100), ("small", 30_000), ("large", 300_000), ("doomed", 70_000)):
        put(top / name, size)
    put(top / "sparse", 5000)
    put(top / "sparse", 10_000, UNIT - 5000)
    put(top / "ends in a hole", 70_000)
    os.truncate(top / "ends in a hole", 200_000)
    (top / "zeros").write_bytes(bytes(10_000))
    (top / os.fsdecode(b"not \xff UTF-8\n")).touch()
    os.link(top / "small", top / "many/link")
    os.symlink("many/link", top / "symlink")
    os.symlink("x" * 4095, top / "long symlink")
    os.mkfifo(top / "fifo")
    os.mknod(top / "socket", stat.S_IFSOCK | 0o600)
    os.mknod(top / "character device", stat.S_IFCHR | 0o600, os.makedev(1, 3))
    os.mknod(top / "block device", stat.S_IFBLK | 0o600, os.makedev(7, 300))
    os.chown(top / "inline", 12, 34)
    os.chmod(top / "inline", 0o6751)
    os.utime(top / "inline", ns=(1_234_567_890_123_456_789, -1_000_000_001))
    os.setxattr(top / "large", "user.long", b"long" * 700)
    os.setxattr(top / "small", "user.chain", b"chain" * 4000)
    os.setxattr(top / "symlink", "trusted.note", b"", follow_symlinks=False)
    (top / "shared").mkdir()
    os.setxattr(top / "shared", "system.posix_acl_default", acl_for(56))
    os.setxattr(top / "shared", "system.posix_acl_access", acl_for(78))
    put(top / "shared/heir", 10)


def change(top, day):
    """Changes a tree of fill(). It can be repeated with a higher `day`."""
    put(top / "large", 5000 + day, 100_000)
    put(top / "small", 3000, (top / "small").stat().st_size)
    os.truncate(top / "sparse", UNIT + 4000 - day)
    put(top / "sparse", 0)  # Early programs log the time of a truncation only later.
    (top / "doomed").unlink()
    os.rename(next((top / "many").glob("*nnn")), top / f"moved {day}")
    os.setxattr(top / "many", "user.day", b"%d" % day)
    put(top / "doomed", 70_000 + day)
    put(top / f"new {day}", 9000)


def tree(top):
    """The names, attributes and contents of all files below `top`, as JSON can hold them."""
    def digest(data):
        return hashlib.sha256(data).hexdigest()[:16]

    def describe(path):
        found = path.lstat()
        facts = {name: getattr(found, f"st_{name}") for name in
                 ("mode", "nlink", "uid", "gid", "rdev", "atime_ns", "mtime_ns", "ctime_ns")}
        for name in os.listxattr(path, follow_symlinks=False):
            facts[name] = digest(os.getxattr(path, name, follow_symlinks=False))
        if stat.S_ISREG(found.st_mode):
            facts.update(size=found.st_size, content=digest(path.read_bytes()))
        elif stat.S_ISLNK(found.st_mode):
            facts.update(size=found.st_size, content=os.readlink(path))
        return facts
    return {str(path.relative_to(top)): describe(path) for path in top.rglob("*")}


def quotas(top):
    kept = ("bytes_limit", "bytes_used", "inodes_limit", "inodes_used")
    return {one["path"]: {key: one[key] for key in kept} for one in quota("list", top)}


def pipe(script, *words):
    run("bash", "-o", "pipefail", "-c", script, harness.PLUMERIA, *words)


def write(world, streams, *mkfs_options):
    """Has harness.PLUMERIA write a sample, with as much as it can do. The streams go into that
    directory. Returns the store and the manifest."""
    program = harness.PLUMERIA
    has_quotas = " quota " in run(program, "--help").stdout
    has_streams = " send " in run(program, "snapshot", "--help").stdout
    store = world.mkfs("store", "--log-size", "1M", *mkfs_options)
    target = store if harness.ON_A_POOL else world.serve(store).address
    mount = world.mount(target, "old", "-o", "noatime")
    top = mount / "tree"
    fill(top)
    if has_quotas:
        quota("set", top, "--bytes", "100M", "--inodes", "1000")
        fill(mount / "full")
        quota("set", mount / "full", "--bytes", "1G")
        quota("set", mount / "full", "--bytes", usage(mount / "full")[0])

    for day, name in enumerate(("monday", "deleted", "tuesday")):
        change(top, day)
        run(program, "snapshot", "create", mount.path, name)
    run(program, "snapshot", "delete", mount.path, "deleted")
    version = re.search(r"\d+\.\d+\.\d+", run(program, "version").stdout)[0]
    manifest = {"version": version, "has_streams": has_streams, "snapshots": {}}
    for name in SNAPSHOTS:
        shown = world.directory / name
        shown.mkdir()
        run(program, "snapshot", "mount", target, name, shown, "--log", f"{shown}.log")
        manifest["snapshots"][name] = tree(shown)
        run(program, "umount", shown)
    if has_streams:
        pipe('"$0" snapshot send "$1" monday >"$2"', target, streams / "monday.stream")
        pipe('"$0" snapshot send "$1" tuesday --since monday >"$2"', target,
             streams / "tuesday.stream")

    change(top, 3)
    manifest["quotas"] = {}
    if has_quotas:
        inodes = counted(top)[1]
        harness.wait_until(lambda: usage(top)[1] == inodes, 30, "removed files are freed")
        manifest["quotas"] = quotas(top)
    put(top / "orphan", 70_000)
    orphan = os.open(top / "orphan", os.O_RDONLY)
    (top / "orphan").unlink()
    put(mount / "last", 5000)
    manifest["tree"] = tree(mount.path)
    mount.kill()
    with contextlib.suppress(OSError):  # Its mount is dead.
        os.close(orphan)
    world.end_processes()
    return store, manifest
