#!/usr/bin/env python3
"""Snapshots: their contents, their creation under load, and what a crash leaves of them."""
import contextlib
import errno
import fcntl
import hashlib
import json
import mmap
import multiprocessing
import os
import pathlib
import random
import re
import shutil
import signal
import time
from unittest import mock

import harness
from harness import PLUMERIA, run
from harness.file_locks import holder_of
from harness.host_disk import SHUTDOWN, WITHOUT_FLUSH, HostDisk

KIB, MIB = 1 << 10, 1 << 20
PAUSE_MAX = 1000 * harness.limit(0.2)  # ms
SYNCS_IN_PAUSE = 12  # in a row: data, log, the snapshot's own files and directories, the list
RELEASE = tuple(map(int, re.match(r"[\d.]*\d", os.uname().release)[0].split(".")))
SKIPS_OPEN = (6, 12, 64) <= RELEASE < (6, 13) or RELEASE >= (6, 18, 3)
fork = multiprocessing.get_context("fork")
# Once the file $CRASH_AT is there the process dies at the change of a file that it tells; and the
# HostDisk at $POWER_OF, if there is one, loses its power at that moment.
CRASH_AT = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/types.h>
#include <unistd.h>

static atomic_int changes;

static void change(void) {
  FILE* told = fopen(getenv("CRASH_AT"), "r");
  int when = 0;
  if (told == NULL) return;
  if (fscanf(told, "%d", &when) != 1) when = 0;
  fclose(told);
  if (when == 0) return;  // The test has made the file, and has not filled it yet.
  if (atomic_fetch_add(&changes, 1) + 1 != when) return;
  const unsigned how = WITHOUT_FLUSH;
  ioctl(open(getenv("POWER_OF"), O_RDONLY), SHUTDOWN, &how);
  kill(getpid(), SIGKILL);
}

#define CHANGE(type, name, parameters, ...)                        \
  type name parameters {                                           \
    static type (*real) parameters;                                \
    if (real == NULL) real = dlsym(RTLD_NEXT, #name);              \
    change();                                                      \
    return real(__VA_ARGS__);                                      \
  }
CHANGE(ssize_t, pwrite, (int fd, const void* data, size_t n, off_t at), fd, data, n, at)
CHANGE(ssize_t, pwrite64, (int fd, const void* data, size_t n, off64_t at), fd, data, n, at)
CHANGE(int, fdatasync, (int fd), fd)
CHANGE(int, fsync, (int fd), fd)
CHANGE(int, syncfs, (int fd), fd)
CHANGE(int, rename, (const char* from, const char* to), from, to)
CHANGE(int, mkdir, (const char* path, mode_t mode), path, mode)
CHANGE(int, rmdir, (const char* path), path)
CHANGE(int, unlink, (const char* path), path)
CHANGE(int, unlinkat, (int fd, const char* path, int flags), fd, path, flags)
CHANGE(int, ftruncate, (int fd, off_t size), fd, size)
CHANGE(int, fallocate, (int fd, int mode, off_t at, off_t size), fd, mode, at, size)
"""


def snapshot(command, *arguments, **options):
    return run(PLUMERIA, "snapshot", command, *arguments, **options)


def create(target, name):
    """Returns how long changes paused, in milliseconds."""
    return json.loads(snapshot("create", target, name, "--json").stdout)["paused_ms"]


def directories_of_snapshots(store):
    return [path for path in (store / "snapshots").glob("*") if path.is_dir()]


def names(target):
    return [one["name"] for one in json.loads(snapshot("list", target, "--json").stdout)]


def kept(target, name):
    """Bytes that a snapshot keeps."""
    return {one["name"]: one["kept"] for one in
            json.loads(snapshot("list", target, "--json").stdout)}[name]


def describe(directory):
    """Everything that a tree shows."""
    found = {}
    for path in sorted(pathlib.Path(directory).rglob("*")):
        status = path.lstat()
        what = [oct(status.st_mode), status.st_uid, status.st_nlink, status.st_mtime_ns]
        if path.is_symlink():
            what.append(os.readlink(path))
        elif path.is_file():
            what += [status.st_size, hashlib.sha256(path.read_bytes()).hexdigest()]
        found[str(path.relative_to(directory))] = what
    return found


def space_of(directory):
    """Bytes of disk space. What is being removed does not count."""
    return int(run("du", "-s", "--block-size=1", directory, check=False).stdout.split()[0])


def bytes_moved_by(process):
    """By read(2), write(2) and their kin."""
    with open(f"/proc/{process.popen.pid}/io", encoding="ascii") as counts:
        return sum(int(line.split()[1]) for line in counts if line.startswith(("rchar", "wchar")))


def fsync_all(directory):
    """sync(2) does not reach the daemon."""
    for path in [directory, *pathlib.Path(directory).rglob("*")]:
        if path.is_symlink():
            continue
        fd = os.open(path, os.O_RDONLY)
        os.fsync(fd)
        os.close(fd)


def make_tree(directory, rng):
    (directory / "d").mkdir()
    for i in range(40):
        (directory / "d" / f"small{i}").write_bytes(rng.randbytes(rng.randrange(3000)))
    (directory / "middle").write_bytes(rng.randbytes(40 * KIB))
    (directory / "large").write_bytes(rng.randbytes(5 * MIB))
    (directory / "also large").write_bytes(rng.randbytes(3 * MIB))
    (directory / "link").symlink_to("large")
    os.link(directory / "middle", directory / "d" / "other name")


def change_everything(directory, rng):
    for i in range(0, 40, 2):
        (directory / "d" / f"small{i}").unlink()
    for i in range(1, 40, 2):
        (directory / "d" / f"small{i}").write_bytes(rng.randbytes(100))
    os.truncate(directory / "middle", 5000)
    with open(directory / "large", "r+b") as file:
        for _ in range(30):
            file.seek(rng.randrange(5 * MIB))
            file.write(rng.randbytes(rng.randrange(20000)))
    (directory / "also large").unlink()
    (directory / "link").unlink()
    os.rename(directory / "d", directory / "e")
    (directory / "new").write_bytes(rng.randbytes(2 * MIB))
    fsync_all(directory)


class Snapshots(harness.Case):
    disk = None  # whose power is cut with a crash

    def fails(self, code, text, *command):
        done = snapshot(*command, check=False)
        self.assertEqual(done.returncode, code, done.stderr)
        self.assertIn(text, done.stderr)

    def look(self, target, name):
        """What a snapshot shows, through a mount of its own."""
        mount = self.world.mount(target, f"of-{name}", "-o", f"snapshot={name}")
        try:
            return describe(mount.path)
        finally:
            mount.umount()

    def test_the_leases_that_it_has_kept_are_not_waited_for(self):
        server = self.world.serve(self.world.mkfs(), lease=300)
        mount = self.world.mount(server, "a")
        (mount / "f").write_bytes(b"kept")
        create(mount.path, "s")
        self.assertEqual(self.look(server, "s"), describe(mount.path))

    @harness.timed
    def test_one_machine(self):
        rng = random.Random(1)
        store = self.world.mkfs()
        mount = self.world.mount(store, "m")
        make_tree(mount.path, rng)
        before = describe(mount.path)
        self.assertLess(create(mount.path, "monday"), PAUSE_MAX)
        self.assertEqual((store / "store").read_text().splitlines()[1], "format 5")
        change_everything(mount.path, rng)
        tuesday = describe(mount.path)
        create(store, "tuesday")  # The store names the same.
        shutil.rmtree(mount / "e")
        self.assertEqual(names(mount.path), ["monday", "tuesday"])
        self.assertEqual(self.look(mount.path, "monday"), before)
        self.assertEqual(self.look(store, "tuesday"), tuesday)

        # A single file is brought back, beside the store in use.
        directory = self.world.directory / "past"
        directory.mkdir()
        snapshot("mount", mount.path, "monday", directory,
                 "--log", self.world.directory / "past.log")
        shutil.copy(directory / "also large", mount / "back")
        self.assertEqual((mount / "back").read_bytes(), (directory / "also large").read_bytes())
        for change in (lambda: (directory / "large").write_bytes(b"x"),
                       (directory / "large").unlink, (directory / "x").mkdir):
            with self.assertRaises(OSError) as caught:
                change()
            self.assertEqual(caught.exception.errno, errno.EROFS)
        self.fails(2, "is a snapshot itself", "create", directory, "x")
        self.assertIn("snapshot monday of", self.world.status(directory)["what"])
        refused = run(PLUMERIA, "umount", mount.path, check=False)  # `past` would hang.
        self.assertEqual(refused.returncode, 3)
        self.assertIn(str(directory), refused.stderr)
        mount.kill()
        run(PLUMERIA, "umount", mount.path)  # Nothing is read through it any more.
        mount = self.world.mount(store, "m")
        run(PLUMERIA, "umount", directory)

        # They are there for the next mount, and without one.
        mount.umount()
        self.assertEqual(names(store), ["monday", "tuesday"])
        self.assertEqual(self.look(store, "monday"), before)
        mount = self.world.mount(store, "m")
        self.assertEqual(self.look(mount.path, "tuesday"), tuesday)
        snapshot("delete", store, "monday")
        self.assertEqual(self.look(mount.path, "tuesday"), tuesday)
        snapshot("delete", mount.path, "tuesday")
        self.assertEqual(names(mount.path), [])
        self.assertEqual(os.listdir(store / "snapshots"), ["list"])
        mount.umount()
        self.world.fsck(store)

    def test_any_path_in_a_mount_names_its_store(self):
        mount = self.world.mount(self.world.mkfs(), "m")
        (mount / "d").mkdir()
        (mount / "d/store").touch()
        run(PLUMERIA, "snapshot", "create", ".", "one", cwd=mount / "d")
        for path in ("d", "d/store", ".snapshots/one/d"):
            self.assertEqual(names(mount / path), ["one"])
        self.assertEqual(self.look(mount / "d/store", "one"), self.look(mount.path, "one"))
        run(PLUMERIA, "mkfs", mount / "inner", "--log-size", "1M")
        self.assertEqual(names(mount / "inner"), [])
        self.fails(1, "missing", "delete", mount / "missing", "one")
        snapshot("delete", mount / "d/store", "one")

    def test_what_it_refuses(self):
        store = self.world.mkfs()
        mount = self.world.mount(store, "m")
        create(mount.path, "one")
        self.fails(1, "exists already", "create", mount.path, "one")
        self.fails(2, "snapshot name", "create", mount.path, "../one")
        self.fails(1, "snapshot two", "delete", mount.path, "two")
        (mount / "d").mkdir()
        self.fails(3, "is in a mount", "rollback", mount / "d", "one")
        done = run(PLUMERIA, "mount", store, self.world.directory / "m", "-o", "snapshot=two",
                   check=False)
        self.assertNotEqual(done.returncode, 0)
        past = self.world.directory / "past"
        past.mkdir()
        done = run(PLUMERIA, "snapshot", "mount", store, "two", past, "--log",
                   self.world.directory / "past.log", check=False)
        self.assertEqual(done.returncode, 1)
        self.assertIn("snapshot two", done.stderr)

    def test_fsck_of_a_snapshot(self):
        """While the store is in use, wherever that is, and when it is not; damage is found."""
        store = self.world.mkfs()
        server = self.world.serve(store, lease=2)
        mount = self.world.mount(server, "m")
        rng = random.Random(5)
        make_tree(mount.path, rng)
        create(server.address, "monday")
        change_everything(mount.path, rng)

        def fsck(target):
            done = run(PLUMERIA, "fsck", target, "--snapshot", "monday", check=False)
            return done.returncode, done.stdout + done.stderr

        for target in (server.address, store):
            code, text = fsck(target)
            self.assertEqual(code, 0, text)
            self.assertIn("snapshot monday", text)
        mount.umount()
        server.stop()
        self.assertEqual(fsck(store)[0], 0)
        embedded = self.world.mount(store, "e")
        self.assertEqual(fsck(embedded.path)[0], 0)
        for code, *options in ((1, "tuesday"), (2, "monday", "--repair")):
            done = run(PLUMERIA, "fsck", embedded.path, "--snapshot", *options, check=False)
            self.assertEqual(done.returncode, code, done.stderr)
            self.assertIn(options[-1], done.stderr)
        embedded.umount()

    def test_a_snapshot_that_is_mounted_can_be_deleted(self):
        store = self.world.mkfs()
        mount = self.world.mount(store, "m")
        (mount / "f").write_bytes(bytes(MIB))
        create(mount.path, "one")
        past = self.world.mount(store, "past", "-o", "snapshot=one")
        os.listdir(past.path)
        snapshot("delete", mount.path, "one")
        self.assertErrno(errno.EIO, (past / "f").read_bytes)
        past.umount()

    def mounted(self, files):
        """The mount of a snapshot whose files contain their own paths."""
        mount = self.world.mount(self.world.mkfs(), "m")
        for path in files:
            (mount / path).parent.mkdir(exist_ok=True)
            (mount / path).write_text(path)
        (mount / "link").symlink_to(files[0])
        (mount / "private").touch(0o600)
        create(mount.path, "one")
        return self.world.mount(mount.path, "past", "-o", "snapshot=one")

    def test_reading_a_mounted_one_again_sends_no_request(self):
        """The listing of `large` fills several pages."""
        files = [*(f"d{i % 10}/{i}" for i in range(30)), *(f"large/{i}" for i in range(300))]

        def walk():
            found = [f"{top}/{name}"[2:] for top, _, below in os.walk(".") for name in below]
            self.assertCountEqual(found, [*files, "link", "private"])
            self.assertEqual(os.readlink("link"), files[0])
            for path in files:
                self.assertEqual(os.stat(path).st_size, len(path))

        def read():
            for path in files:
                fd = os.open(path, os.O_RDONLY)  # open() would ask whether it is a terminal.
                self.assertEqual(os.read(fd, 99), path.encode())
                os.close(fd)

        past = self.mounted(files)
        with contextlib.chdir(past.path):
            for work in (walk, read):
                for run_it in (work, harness.nobody()(work)):
                    replies = past.fewest_replies(run_it)
                    if work is walk or SKIPS_OPEN:
                        self.assertLess(replies, 10, work.__name__)
                    else:
                        self.assertGreater(replies, len(files))
            with harness.nobody():
                self.assertErrno(errno.EACCES, os.open, "private", os.O_RDONLY)

    def test_file_locks_in_a_mounted_one_exclude_others_until_close(self):
        past, holder = self.mounted(["f"]), self.hands()
        held, fd = holder.do(os.open, past / "f", os.O_RDONLY), self.open(past / "f", os.O_RDONLY)
        holder.do(fcntl.lockf, held, fcntl.LOCK_SH)
        holder.do(fcntl.flock, held, fcntl.LOCK_EX)
        self.assertEqual(holder_of(fd), holder.process.pid)
        self.assertErrno(errno.EWOULDBLOCK, fcntl.flock, fd, fcntl.LOCK_SH | fcntl.LOCK_NB)
        holder.do(os.close, held)
        self.assertIsNone(holder_of(fd))
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)

    def test_a_forced_remount_changes_no_snapshot(self):
        """The daemon gets changes of files that it has not opened, and may refuse them."""
        def overwrite():
            with open(past / "f", "r+b", 0) as file:
                file.write(b"x" * 100)
                with mmap.mmap(file.fileno(), 1) as mapping:
                    mapping[0] = 0
                    mapping.flush()

        past = self.mounted(["f", "g"])
        before = describe(past.path)
        # Newer versions of mount(8) would use fsconfig(2), through which FUSE refuses a remount.
        run("env", "LIBMOUNT_FORCE_MOUNT2=always", "mount", "-i", "-o", "remount,rw", past.path)
        self.assertEqual(os.statvfs(past.path).f_flag & os.ST_RDONLY, 0)
        for change in (overwrite, lambda: (past / "new").write_text("new"),
                       lambda: os.truncate(past / "g", 0), (past / "f").unlink):
            with contextlib.suppress(OSError):
                change()
        past.umount()
        self.assertEqual(self.look(self.world.directory / "m", "one"), before)

    def test_without_a_mount(self):
        store = self.world.mkfs()
        mount = self.world.mount(store, "m")
        make_tree(mount.path, random.Random(3))
        fsync_all(mount.path)
        before = describe(mount.path)
        mount.kill()  # So it has to be recovered first.
        mount.detach()
        create(store, "one")
        self.assertEqual(names(store), ["one"])
        self.assertEqual(self.look(store, "one"), before)
        snapshot("delete", store, "one")
        self.world.fsck(store)

    def test_deletion_frees_the_space(self):
        rng = random.Random(4)
        store = self.world.mkfs()
        mount = self.world.mount(store, "m")
        (mount / "f").write_bytes(rng.randbytes(32 * MIB))
        (mount / "g").write_bytes(rng.randbytes(16 * MIB))
        fsync_all(mount.path)
        empty = space_of(store)
        create(mount.path, "one")
        self.assertLess(space_of(store) - empty, MIB)
        with open(mount / "f", "r+b") as file:
            file.write(rng.randbytes(32 * MIB))
            os.fsync(file.fileno())
        (mount / "g").unlink()
        self.eventually(lambda: kept(mount.path, "one") > 47 * MIB, 20, "both are kept")
        create(mount.path, "two")
        with open(mount / "f", "r+b") as file:
            file.write(rng.randbytes(32 * MIB))
            os.fsync(file.fileno())
        # The one in the middle goes: what only it needs is free.
        create(mount.path, "three")
        snapshot("delete", mount.path, "two")
        self.assertLess(space_of(store) - empty, 52 * MIB)
        snapshot("delete", mount.path, "one")
        snapshot("delete", mount.path, "three")
        self.assertLess(space_of(store) - empty, MIB)

    def small_store(self):
        """On a disk of 200 MiB."""
        disk = self.world.directory / "disk"
        disk.mkdir()
        run("mount", "-t", "tmpfs", "-o", "size=200m", "none", disk)
        self.world.cleanups.append(lambda: run("umount", "-l", disk, check=False))
        run(PLUMERIA, "mkfs", disk / "store", "--log-size", "8M")
        return disk / "store"

    def test_a_file_that_is_larger_than_the_free_space_is_cut(self):
        store = self.small_store()
        mount = self.world.mount(store, "m")
        content = random.Random(5).randbytes(130 * MIB)
        (mount / "large").write_bytes(content)
        create(mount.path, "one")
        run("fallocate", "--punch-hole", "-o", "1M", "-l", "64M", mount / "large")
        os.truncate(mount / "large", MIB)
        fsync_all(mount.path)
        self.assertGreater(os.statvfs(mount.path).f_bavail * 4096, 10 * MIB)
        past = self.world.mount(mount.path, "past", "-o", "snapshot=one")
        self.assertTrue((past / "large").read_bytes() == content)
        past.umount()
        mount.umount()

    def test_a_repair_deletes_one_whose_files_are_damaged(self):
        store = self.world.mkfs()
        for name in ("monday", "tuesday"):
            create(store, name)
        (min((store / "snapshots").iterdir()) / "registers").write_bytes(b"noise")
        done = run(PLUMERIA, "fsck", store, check=False)
        self.assertEqual(done.returncode, 4)
        self.assertIn("fsck --repair", done.stderr)
        # What was lost is said only once, also if the output cannot be written.
        done = run("sh", "-c", '"$0" fsck --repair "$1" >/dev/full', PLUMERIA, store, check=False)
        self.assertEqual(done.returncode, 6)
        self.assertIn("lost: snapshot monday", done.stderr)
        self.assertEqual(snapshot("list", store).stdout.split()[5:], ["tuesday"])
        done = run("sh", "-c", '"$0" snapshot list "$1" >/dev/full', PLUMERIA, store, check=False)
        self.assertEqual(done.returncode, 1)
        self.world.fsck(store)

    def test_a_full_disk(self):
        """Writing over what a snapshot needs is refused before it is lost; deleting works; the
        space comes back with the snapshot."""
        rng = random.Random(5)
        store = self.small_store()
        mount = self.world.mount(store, "m")
        for i in range(500):
            (mount / f"small{i}").write_bytes(bytes(100))
        fd = os.open(mount / "large", os.O_CREAT | os.O_RDWR)
        for i in range(100):
            os.write(fd, rng.randbytes(MIB))
        os.fsync(fd)
        create(mount.path, "one")
        with self.assertRaises(OSError) as caught:
            for i in range(100):
                os.pwrite(fd, rng.randbytes(MIB), i * MIB)
                os.fsync(fd)
        self.assertEqual(caught.exception.errno, errno.ENOSPC)
        for i in range(500):
            (mount / f"small{i}").unlink()
        fsync_all(mount.path)
        self.assertLess(os.statvfs(mount.path).f_bavail * 4096, 2 * MIB)
        snapshot("delete", mount.path, "one")
        self.assertGreater(os.statvfs(mount.path).f_bavail * 4096, 50 * MIB)
        os.pwrite(fd, bytes(MIB), 0)
        os.fsync(fd)
        os.close(fd)
        mount.umount()
        self.world.fsck(store)

    def test_the_disk_is_filled_from_outside(self):
        """Then not even logs can be written that a snapshot needs as they were: everything says
        ENOSPC, nothing is half done, and it is the snapshot that can always be deleted."""
        disk = self.world.directory / "disk"
        disk.mkdir()
        image = self.world.directory / "image"
        with open(image, "wb") as file:
            file.truncate(96 * MIB)
        run("mkfs.ext4", "-q", "-F", image)
        run("mount", "-o", "loop", image, disk)
        store = disk / "store"
        run(PLUMERIA, "mkfs", store, "--log-size", "4M", "--lease", "2")
        for ends in (False, True):
            mount = self.world.mount(store, "m")
            (mount / f"old{ends}").write_bytes(b"x" * 100 * KIB)
            fsync_all(mount.path)
            create(mount.path, "monday")
            failed = 0
            for i in range(3000):
                if failed == 10:
                    break
                # Each time, so that it also takes the space that the store has held back.
                with open(disk / "filler", "ab", buffering=0) as file:
                    for size in (MIB, KIB):
                        try:
                            while True:
                                file.write(bytes(size))
                        except OSError as error:
                            self.assertEqual(error.errno, errno.ENOSPC)
                try:
                    (mount / f"{ends}{i}").mkdir()
                    fd = os.open(mount / f"{ends}{i}", os.O_RDONLY)
                    try:
                        os.fsync(fd)
                    finally:
                        os.close(fd)
                except OSError as error:
                    self.assertIn(error.errno, (errno.ENOSPC, errno.EIO))
                    failed += 1
            self.assertGreater(failed, 0)
            if ends:
                mount.kill()
                mount.detach()
                snapshot("delete", store, "monday")
                os.unlink(disk / "filler")
                mount = self.world.mount(store, "m")
            else:
                snapshot("delete", mount.path, "monday")
                os.unlink(disk / "filler")

            def works():
                try:
                    (mount / f"works{ends}").mkdir()
                    return True
                except FileExistsError:
                    return True
                except OSError:
                    return False
            self.eventually(works, 30, "the mount works again")
            self.assertEqual((mount / f"old{ends}").read_bytes(), b"x" * 100 * KIB)
            mount.umount()
            self.world.fsck(store)

    @harness.timed
    def test_the_freeze_lock_stops_all_mounts(self):
        """Two processes make files by turns, each on a mount of its own: a snapshot never has a
        file without the one that was made before it, nor one without its content."""
        server, a, b = self.world.served_pair()
        turn = fork.RawValue("i", 0)

        def work(side, directory):
            while True:
                while turn.value % 2 != side:
                    time.sleep(0)
                (directory / f"f{turn.value}").write_bytes(b"x" * 100)
                turn.value += 1

        workers = [fork.Process(target=work, args=(i, m.path), daemon=True)
                   for i, m in enumerate((a, b))]
        for worker in workers:
            worker.start()
        seen = []
        pauses = []
        for i, target in enumerate((a.path, b.path, server.address, server.store)):
            time.sleep(0.3)
            low = turn.value
            pauses.append(create(target, f"s{i}"))
            seen.append((low, turn.value))
        for worker in workers:
            worker.kill()
            worker.join(20)
        print(f"pauses: {[round(p) for p in pauses]} ms")
        for pause in pauses:
            self.assertLess(pause, PAUSE_MAX)
        self.assertEqual(names(server.address), ["s0", "s1", "s2", "s3"])
        for i, (low, high) in enumerate(seen):
            past = self.world.mount(a.path if i % 2 else server.address, f"past{i}", "-o",
                                    f"snapshot=s{i}")
            numbers = sorted(int(name[1:]) for name in os.listdir(past.path))
            self.assertEqual(numbers, list(range(len(numbers))))
            self.assertGreaterEqual(len(numbers), low)
            self.assertLessEqual(len(numbers), high + 1)
            for number in numbers[:-1]:
                self.assertEqual((past / f"f{number}").read_bytes(), b"x" * 100)
            past.umount()
            snapshot("delete", b.path if i % 2 else server.address, f"s{i}")
        a.umount()
        b.umount()
        server.stop()
        self.world.fsck(server.store)

    @harness.slow
    def test_one_of_a_large_store_is_made_with_as_little_work(self):
        """By what the daemon reads and writes for it, which no other load changes."""
        def cost(name, files):
            store = self.world.mkfs(name)
            mount = self.world.mount(store, "m")
            for i in range(files):
                (mount / f"f{i}").write_bytes(b"x" * (100 * KIB if i % 4 == 0 else 5 * KIB))
            mount.umount()
            mount = self.world.mount(store, "m")
            before = bytes_moved_by(mount)
            pause = create(mount.path, "s")
            moved = bytes_moved_by(mount) - before
            mount.umount()
            print(f"figure: a snapshot of {files} files: pause {pause:.0f} ms, {moved} bytes read "
                  "and written")
            return moved

        self.assertLess(cost("large", 8000), cost("small", 8) + 16 * KIB)

    @harness.alone
    def test_the_pause_with_a_full_dirty_cache(self):
        self.pause_with_a_full_dirty_cache(self.world.mkfs(), "embedded")

    @harness.alone
    def test_the_pause_of_a_served_mount(self):
        self.pause_with_a_full_dirty_cache(self.world.serve(self.world.mkfs()), "served")

    def pause_with_a_full_dirty_cache(self, store, kind):
        """A process writes as fast as it can, so that the cache is always full of dirty data."""
        mount = self.world.mount(store, "m")
        longest = fork.RawValue("d", 0)

        def work():
            data = bytes(MIB)
            number = 0
            while True:
                number += 1
                with open(mount / f"f{number % 4}", "wb") as file:
                    for _ in range(64):
                        begun = time.monotonic()
                        file.write(data)
                        longest.value = max(longest.value, time.monotonic() - begun)

        def sync_pages():
            """What the disk alone takes beside all that for as many syncs, in ms."""
            begun = time.monotonic()
            with open(self.world.directory / "pages", "wb") as file:
                for _ in range(SYNCS_IN_PAUSE):
                    file.write(bytes(4096))
                    file.flush()
                    os.fdatasync(file.fileno())
            return (time.monotonic() - begun) * 1000

        worker = fork.Process(target=work, daemon=True)
        worker.start()
        pauses, syncs = [], []
        for i in range(5):
            time.sleep(1)
            syncs.append(sync_pages())
            pauses.append(create(mount.path, f"s{i}"))
            snapshot("delete", mount.path, f"s{i}")
        worker.kill()
        worker.join(20)
        print(f"figure: snapshots with a full dirty cache, {kind}: "
              f"pauses {[round(p) for p in pauses]} ms, "
              f"longest write {longest.value * 1000:.0f} ms, {SYNCS_IN_PAUSE} syncs of the disk "
              f"alone {[round(s) for s in syncs]} ms")
        # What the disk needs for syncs alone is none of our doing.
        self.assertLess(sorted(pauses)[2], max(PAUSE_MAX, sorted(syncs)[2]))

    def to_crash(self):
        """The environment of a process that dies at the change which `crash_at` tells."""
        source, library = self.world.directory / "crash.c", self.world.directory / "crash.so"
        if not library.exists():
            source.write_text(CRASH_AT)
            run("cc", "-O1", "-shared", "-fPIC", "-o", library, source, "-ldl",
                f"-DSHUTDOWN={SHUTDOWN}u", f"-DWITHOUT_FLUSH={WITHOUT_FLUSH}")
        return {"LD_PRELOAD": str(library), "CRASH_AT": str(self.world.directory / "crash_at"),
                "POWER_OF": str(self.disk.path) if self.disk else ""}

    def mount_to_crash(self, store):
        with mock.patch.dict(os.environ, self.to_crash()):
            return self.world.mount(store, "m")

    def killed_at(self, when, mount, *command):
        """Runs a command during which the daemon dies at its change number `when` of a file.
        False: it did not come to that."""
        told = self.world.directory / "crash_at"
        told.write_text(str(when))
        done = snapshot(*command, check=False)
        told.unlink()
        if done.returncode == 0 and mount.alive():
            return False
        mount.wait()
        mount.detach()
        if self.disk:
            self.disk.power_on()
        return True

    def crash_everywhere(self, store, mount, command, prepare):
        """Kills the daemon at every change of a file within the command. `prepare` makes what it
        needs, and returns what the tree is then and what the snapshot shows. Returns the last
        daemon."""
        when = 0
        killed = True
        while killed:
            when += 1
            now, shown = prepare(mount)
            killed = self.killed_at(when, mount, command, mount.path, "one")
            if killed:
                mount = self.mount_to_crash(store)
            self.assertEqual(describe(mount.path), now)
            there = names(mount.path)
            if not killed:
                self.assertEqual(there, ["one"] if command == "create" else [])
            if there:
                self.assertEqual(self.look(mount.path, "one"), shown)
                snapshot("delete", mount.path, "one")
            self.eventually(lambda: not directories_of_snapshots(store), 30, "all are removed")
            mount.umount()
            self.world.fsck(store)
            mount = self.mount_to_crash(store)
        print(f"{command}: {when - 1} steps")
        self.assertGreater(when, 3)
        return mount

    @harness.slow
    def test_a_crash_at_every_step(self):
        self.crash_at_every_step(self.world.mkfs("store", "--log-size", "1M"))

    @harness.slow
    def test_a_power_cut_at_every_step(self):
        self.disk = HostDisk(self.world)
        self.crash_at_every_step(self.world.mkfs("disk/store", "--log-size", "1M"))

    @harness.slow
    def test_a_power_cut_at_every_step_of_a_repair_that_deletes_some(self):
        """Run again it ends as if nothing had come between, and what is left shows what it did."""
        self.world.watch(600)
        self.disk = HostDisk(self.world)
        whole = self.world.mkfs("whole", "--log-size", "1M")
        mount = self.world.mount(whole, "m")
        shown = {}
        for name in ("monday", "tuesday", "wednesday"):
            (mount / "file").write_text(name * 20_000)
            shown[name] = describe(mount.path)
            create(mount.path, name)
        (mount / "file").write_text("today" * 20_000)
        now = describe(mount.path)
        mount.umount()
        tuesday = sorted(path.name for path in (whole / "snapshots").iterdir())[1]
        store = self.disk.path / "store"
        damages = [(f"{tuesday}/index", ["wednesday"])]
        if harness.LONG:
            damages += [(f"{tuesday}/registers", ["monday", "wednesday"]), ("list", [])]
        for damaged, left in damages:
            when, killed = 0, True
            while killed:
                when += 1
                run("cp", "-a", whole, store)
                (store / "snapshots" / damaged).write_bytes(b"noise" * 100)
                run("sync", "-f", store)
                (self.world.directory / "crash_at").write_text(str(when))
                done = run(PLUMERIA, "fsck", "--repair", store, check=False,
                           env=os.environ | self.to_crash())
                killed = done.returncode == -signal.SIGKILL
                if killed:
                    self.disk.power_on()
                    done = run(PLUMERIA, "fsck", "--repair", store, check=False)
                where = f"{damaged}, step {when}: {done.stdout}{done.stderr}"
                self.assertIn(done.returncode, (0, 6), where)
                self.world.fsck(store)
                self.assertEqual(names(store), left, where)
                mount = self.world.mount(store, "m")
                self.assertEqual(describe(mount.path), now, where)
                for name in left:
                    self.assertEqual(self.look(mount.path, name), shown[name], where)
                mount.umount()
                shutil.rmtree(store)
            print(f"repair of {damaged}: {when - 1} steps")
            self.assertGreater(when, 3)

    @harness.slow
    def test_a_power_cut_at_every_step_of_a_merge_into_an_older_snapshot(self):
        self.world.watch(900)
        self.disk = HostDisk(self.world)
        rng, whole = random.Random(7), self.world.mkfs("whole", "--log-size", "1M")
        mount = self.world.mount(whole, "m")
        for name in ("early", "late", "removed", "changed and removed"):
            (mount / name).write_bytes(rng.randbytes(100 * KIB))
        shown = describe(mount.path)
        create(mount.path, "older")
        for step, names_changed in enumerate((["early"], ["early", "late", "changed and removed"])):
            for name in names_changed:
                with open(mount / name, "r+b") as file:
                    os.pwrite(file.fileno(), rng.randbytes(20 * KIB), step * 10 * KIB)
            (mount / f"new{step}").write_bytes(rng.randbytes(100 * KIB))
            if step == 0:
                create(mount.path, "one")
        for name in ("removed", "changed and removed", "new0"):
            (mount / name).unlink()
        now = describe(mount.path)
        mount.umount()
        store, when, killed = self.disk.path / "store", 0, True
        while killed:
            when += 1
            run("cp", "-a", whole, store)
            run("sync", "-f", store)
            mount = self.mount_to_crash(store)
            killed = self.killed_at(when, mount, "delete", mount.path, "one")
            if killed:
                mount = self.world.mount(store, "m")
            if "one" in names(mount.path):
                snapshot("delete", mount.path, "one")
            self.eventually(lambda: len(directories_of_snapshots(store)) == 1, 30, "it is merged")
            self.assertEqual((describe(mount.path), self.look(mount.path, "older")), (now, shown),
                             when)
            run(PLUMERIA, "fsck", "--snapshot", "older", mount.path)
            mount.umount()
            shutil.rmtree(store)
        print(f"merge: {when - 1} steps")
        self.assertGreater(when, 10)

    def crash_at_every_step(self, store):
        """Of creation and of deletion: the snapshot is whole or not there, the store is sound."""
        self.world.watch(600)
        rng = random.Random(6)
        mount = self.mount_to_crash(store)
        make_tree(mount.path, rng)

        def to_create(mount):
            fsync_all(mount.path)
            tree = describe(mount.path)
            return tree, tree

        def to_delete(mount):
            shown = describe(mount.path)
            create(mount.path, "one")
            (mount / "large").write_bytes(rng.randbytes(5 * MIB))
            (mount / "link").unlink()
            (mount / "link").symlink_to("d")
            fsync_all(mount.path)
            return describe(mount.path), shown

        mount = self.crash_everywhere(store, mount, "create", to_create)
        mount = self.crash_everywhere(store, mount, "delete", to_delete)
        mount.umount()


if __name__ == "__main__":
    harness.main()
