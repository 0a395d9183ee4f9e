#!/usr/bin/env python3
"""The directory .snapshots of a mount, and the series that `snapshot create --keep` makes."""
import errno
import fcntl
import json
import mmap
import os
import re
import shlex
import shutil
import signal
import stat
import struct
import subprocess
import time
from unittest import mock

import harness
from commands.snapshot_test import (bytes_moved_by, change_everything, create, describe, make_tree,
                                    names, snapshot)
from harness import NOBODY, PLUMERIA, TREE, run
from harness.file_handles import content_of, handle_of

MIB = 1 << 20
IDLE_TIMEOUT, KEPT_OPEN = 10, 8  # src/node/snapdir/open_snapshots.h
ACCESS = "system.posix_acl_access"
# u::rw, u:nobody:r, g::-, m::r, o::-
READABLE_BY_NOBODY = struct.pack("<I" + "HHi" * 5, 2, 1, 6, -1, 2, 4, NOBODY, 4, 0, -1, 16, 4, -1,
                                 32, 0, -1)
CAPABILITY = struct.pack("<IIIII", 0x02000001, 1 << 13, 0, 0, 0)
AS_NOBODY = ("setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups")


def readable(directory, *prefix):
    """The programs below it that a command with that prefix can find and read."""
    return sorted(run(*prefix, "grep", "-rl", "ELF", cwd=directory, check=False).stdout.split())


def numbers(directory):
    """The inode numbers of a tree, which readdir and stat must agree on."""
    found = {directory.stat().st_ino}
    for parent, _, _ in os.walk(directory):
        for entry in os.scandir(parent):
            assert entry.inode() == entry.stat(follow_symlinks=False).st_ino, entry.path
            found.add(entry.inode())
    return found


class OnOneMount:
    """What holds for every kind of mount. `self.mount` is the mount, and `self.past` its
    .snapshots."""

    def test_each_snapshot_shows_its_time_under_numbers_of_its_own(self):
        rng = harness.seeded()
        make_tree(self.mount.path, rng)
        monday = describe(self.mount.path)
        create(self.mount.path, "monday")
        change_everything(self.mount.path, rng)
        tuesday = describe(self.mount.path)
        create(self.mount.path, "tuesday")
        self.assertEqual(os.listdir(self.past), ["monday", "tuesday"])
        self.assertEqual(self.mount.status()["open_snapshots"], 0)
        self.assertEqual(describe(self.past / "monday"), monday)
        self.assertEqual(self.mount.status()["open_snapshots"], 1)
        self.assertEqual(describe(self.past / "tuesday"), tuesday)
        self.assertNotIn(".snapshots", os.listdir(self.mount.path))
        all_numbers = [numbers(self.mount.path), {self.past.stat().st_ino},
                       numbers(self.past / "monday"), numbers(self.past / "tuesday")]
        self.assertEqual(len(set().union(*all_numbers)), sum(map(len, all_numbers)))
        self.mount.umount()
        self.assertNotRegex(self.mount.messages(), "warning|error")

    def test_a_deleted_snapshot_gives_errors_and_its_name_leads_to_the_next(self):
        (self.mount / "d").mkdir()
        (self.mount / "d/f").write_bytes(b"old " * MIB)
        create(self.mount.path, "monday")
        file = self.open(self.past / "monday/d/f", os.O_RDONLY)
        snapshot("delete", self.mount.path, "monday")
        self.assertErrno(errno.ENOENT, os.stat, self.past / "monday/d/f")
        self.assertEqual(os.listdir(self.past), [])
        for content in b"new ", b"next":
            (self.mount / "d/f").write_bytes(content * MIB)
            snapshot("delete", self.mount.path, "monday", check=False)
            create(self.mount.path, "monday")
            self.assertEqual((self.past / "monday/d/f").read_bytes(), content * MIB)
        self.assertErrno(errno.ESTALE, os.pread, file, 4, 2 * MIB)

    def test_a_real_entry_wins(self):
        self.assertFalse(self.past.exists(), "until the first snapshot the name is free")
        self.past.write_text("real")
        create(self.mount.path, "monday")
        self.assertEqual(self.past.read_text(), "real")
        self.past.unlink()
        self.assertEqual((self.past / "monday/.snapshots").read_text(), "real")
        self.assertErrno(errno.EEXIST, os.mkdir, self.past)
        (self.mount / "d/inside").mkdir(parents=True)
        self.assertFalse((self.mount / "d/.snapshots").exists())
        run("mv", "-T", self.mount / "d", self.past)
        self.assertEqual(os.listdir(self.mount.path), [".snapshots"])
        self.assertEqual(os.listdir(self.past), ["inside"])
        self.past.rename(self.mount / "d")
        self.assertEqual(os.listdir(self.past), ["monday"])


@harness.not_on_a_pool("every mount of a pool is shared")
class Embedded(OnOneMount, harness.Case):
    def setUp(self):
        super().setUp()
        self.store = self.world.mkfs()
        self.mount = self.world.mount(self.store, "m")
        self.past = self.mount / ".snapshots"

    def test_the_units_command_keeps_a_series_of_an_unused_store(self):
        self.mount.umount()
        unit = (TREE / "share/plumeria-snapshot@.service").read_text()
        command, = re.findall(r"(?m)^ExecStart=plumeria (.*)$", unit)
        defaults, = re.findall(r"(?m)^Environment=(.*)$", unit)
        for _ in range(2):
            run("env", *shlex.split(defaults), f"STORE={self.store}", "SNAPSHOT_KEEP=1",
                "sh", "-c", f"{PLUMERIA} {command}")
        self.assertRegex(" ".join(names(self.store)), r"^hourly-[-0-9]+$")

    def test_keep_needs_a_number_and_a_prefix_with_room_for_the_time(self):
        for words, *arguments in (("--keep", "daily", "--keep", "0"), ("NAME",),
                                  ("at most 46", "x" * 47, "--keep", "1")):
            done = snapshot("create", self.mount.path, *arguments, check=False)
            self.assertEqual(done.returncode, 2)
            self.assertIn(words, done.stderr)
        self.assertEqual(names(self.mount.path), [])


class Shared(OnOneMount, harness.Case):
    def setUp(self):
        super().setUp()
        self.server = self.world.serve(self.world.mkfs())
        self.mount = self.world.mount(self.server, "m")
        self.past = self.mount / ".snapshots"

    def test_permissions_are_those_of_its_time(self):
        for directory in self.world.directory.parent, self.world.directory:
            directory.chmod(0o755)
        self.mount.path.chmod(0o777)
        for name, mode in ("open", 0o644), ("closed", 0o600), ("granted", 0o600):
            (self.mount / name).write_text(name)
            (self.mount / name).chmod(mode)
        os.setxattr(self.mount / "granted", ACCESS, READABLE_BY_NOBODY)
        for name in "user.a", "trusted.b":
            os.setxattr(self.mount / "open", name, b"value")
        create(self.mount.path, "monday")
        self.mount.path.chmod(0o700)
        create(self.mount.path, "private")
        self.mount.path.chmod(0o777)
        (self.mount / "closed").chmod(0o644)
        for name in "open", "granted":
            (self.mount / name).unlink()
        with harness.nobody():
            shutil.copy2(self.past / "monday/open", self.mount.path)
            self.assertEqual((self.past / "monday/granted").read_text(), "granted")
            self.assertErrno(errno.EACCES, open, self.past / "monday/closed")
            self.assertErrno(errno.EACCES, open, self.past / "private/open")
            self.assertEqual(os.listxattr(self.past / "monday/open"), ["user.a"])
        self.assertEqual((self.mount / "open").read_text(), "open")
        self.assertEqual(os.getxattr(self.mount / "open", "user.a"), b"value")

    def make_open_files(self, *paths):
        """Programs of root that everybody can reach."""
        self.addCleanup(os.umask, os.umask(0o022))
        for directory in self.world.directory.parent, self.world.directory:
            directory.chmod(0o755)
        for path in paths:
            (self.mount / path).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy("/bin/true", self.mount / path)

    def test_the_present_binds_all_but_root_the_owner_and_backup_programs(self):
        self.make_open_files("closed", "own", "runs", "moved")
        os.chown(self.mount / "own", NOBODY, NOBODY)
        create(self.mount.path, "monday")
        for name, mode in ("closed", 0o700), ("own", 0), ("runs", 0o711):
            (self.mount / name).chmod(mode)
        (self.mount / "private").mkdir(0o700)
        (self.mount / "moved").rename(self.mount / "private/moved")
        monday = self.past / "monday"
        self.assertEqual(readable(monday, *AS_NOBODY), ["own"])
        run(*AS_NOBODY, "env", monday / "runs")
        self.assertEqual(run(*AS_NOBODY, "env", monday / "closed", check=False).returncode, 126)
        capable = [f"--{kind}-caps=+dac_read_search" for kind in ("inh", "ambient")]
        for prefix in (), (*AS_NOBODY, *capable):
            self.assertEqual(readable(monday, *prefix), ["closed", "moved", "own", "runs"])

    def test_a_mount_of_a_subdirectory_counts_the_present_from_its_own_root(self):
        self.make_open_files("up/sub/stays/f", "up/sub/leaves/f", "up/sub/moves/f")
        create(self.mount.path, "monday")
        (self.mount / "up").chmod(0o700)
        (self.mount / "up/sub/leaves").rename(self.mount / "left")
        (self.mount / "up/sub/moves").rename(self.mount / "up/sub/stays/moved")
        monday = self.world.mount(self.server, "sub", "-o", "subdir=up/sub") / ".snapshots/monday"
        self.assertEqual(readable(monday, *AS_NOBODY), ["moves/f", "stays/f"])
        self.assertEqual(readable(self.past / "monday", *AS_NOBODY), [])

    def test_the_groups_of_an_unseen_caller_count_only_where_nothing_has_changed(self):
        modes = {"same": (0o640, 0o640), "to-group": (0o644, 0o640), "to-others": (0o644, 0o604)}
        self.make_open_files(*modes)
        for name, (mode, _) in modes.items():
            os.chown(self.mount / name, 0, 2000)
            (self.mount / name).chmod(mode)
        create(self.mount.path, "monday")
        for name, (_, mode) in modes.items():
            (self.mount / name).chmod(mode)
        with mock.patch("harness.CONTAINED", True):
            run("mount", "--make-rshared", "/")
            contained = self.world.mount(self.server, "contained")
        member = (*AS_NOBODY[:-1], "--groups=2000")
        self.assertEqual(readable(self.past / "monday", *member), ["same", "to-group"])
        self.assertEqual(readable(contained / ".snapshots/monday", *member), ["same"])

    def test_nothing_can_be_changed(self):
        (self.mount / "d").mkdir()
        live = self.mount / "f"
        live.write_text("old")
        create(self.mount.path, "monday")
        monday = self.past / "monday"
        old, new, before = monday / "f", monday / "new", describe(monday)
        for call in ((os.open, old, os.O_WRONLY), (os.open, old, os.O_RDONLY | os.O_TRUNC),
                     (os.open, new, os.O_CREAT), (os.open, monday, os.O_TMPFILE | os.O_RDWR),
                     (os.truncate, old, 0), (os.chmod, old, 0), (os.utime, old), (os.unlink, old),
                     (os.setxattr, old, "user.a", b""), (os.removexattr, old, "user.a"),
                     (os.mkdir, new), (os.mkfifo, new), (os.symlink, "f", new),
                     (os.rmdir, monday / "d"), (os.rename, old, self.mount / "g"),
                     (os.rename, live, new), (os.link, live, new), (os.rmdir, monday),
                     (os.mkdir, self.past / "new"), (os.chmod, self.past, 0o777)):
            self.assertErrno(errno.EROFS, *call)
        self.assertErrno(errno.EXDEV, os.link, old, self.mount / "g")
        self.assertEqual(describe(monday), before)

    def test_files_are_mapped_locked_and_run_but_not_with_privileges(self):
        for name in "plain", "set-id", "capable":
            shutil.copy("/bin/true", self.mount / name)
        (self.mount / "set-id").chmod(0o4755)
        os.setxattr(self.mount / "capable", "security.capability", CAPABILITY)
        create(self.mount.path, "monday")
        monday = self.past / "monday"
        run(monday / "plain")
        for name in "set-id", "capable":
            self.assertErrno(errno.EACCES, subprocess.run, monday / name)
        self.assertEqual(stat.S_IMODE((monday / "set-id").stat().st_mode), 0o4755)
        other = self.open(monday / "plain", os.O_RDONLY | os.O_DIRECT)
        with mmap.mmap(-1, 4096) as buffer, open(monday / "plain", "rb") as file:
            self.assertEqual(os.preadv(other, [buffer], 0), 4096)
            with mmap.mmap(file.fileno(), 4096, prot=mmap.PROT_READ) as mapped:
                self.assertEqual((mapped[:4], buffer[:4]), (b"\x7fELF", b"\x7fELF"))
            self.assertEqual(os.lseek(file.fileno(), 0, os.SEEK_DATA), 0)
            fcntl.lockf(file, fcntl.LOCK_SH)
            fcntl.flock(file, fcntl.LOCK_EX)
            self.assertErrno(errno.EAGAIN, fcntl.flock, other, fcntl.LOCK_EX | fcntl.LOCK_NB)
        fcntl.flock(other, fcntl.LOCK_EX)

    def test_a_mount_with_nosnapdir_has_the_name_free_and_others_see_what_it_makes(self):
        create(self.mount.path, "monday")
        plain = self.world.mount(self.server, "plain", "-o", "nosnapdir")
        inside = self.open(self.past / "monday", os.O_RDONLY)
        for _ in range(3):
            self.assertEqual(os.listdir(self.past), ["monday"])
            self.assertFalse((plain / ".snapshots").exists())
            (plain / ".snapshots").write_text("real")
            self.assertEqual(self.past.read_text(), "real")
            (plain / ".snapshots").unlink()
        self.assertEqual(os.listdir(inside), [])

    def test_a_file_handle_is_good_on_another_mount_until_the_snapshot_is_deleted(self):
        (self.mount / "f").write_bytes(b"old")
        handles = {}
        for name in "monday", "tuesday":
            create(self.mount.path, name)
            handles[name] = handle_of(self.past / name / "f")
        (self.mount / "f").unlink()
        snapshot("delete", self.mount.path, "tuesday")
        other = self.world.mount(self.server, "other")
        self.assertEqual(content_of(other, handles["monday"]), b"old")
        self.assertErrno(errno.ESTALE, content_of, other, handles["tuesday"])

    @harness.not_on_a_pool("what librados reads is not counted")
    def test_to_open_a_snapshot_reads_little_of_its_logs(self):
        store = self.world.mkfs("busy-store", "--log-size", "4M")
        mount = self.world.mount(store, "busy")
        for _ in range(1800):  # The log goes round once.
            os.setxattr(mount.path, "user.noise", os.urandom(3000))
        create(mount.path, "one")
        before = bytes_moved_by(mount)
        os.listdir(mount / ".snapshots/one")
        self.assertLess(bytes_moved_by(mount) - before, 2 * MIB)

    def test_keep_prunes_only_its_own_series(self):
        others = ["daily", "daily-db-2020-01-01-000000", "daily-before-upgrade"]
        for name in ["daily-2020-01-01-000000", *others]:
            create(self.mount.path, name)
        first, second = (json.loads(snapshot("create", "--keep", 2, self.mount.path, "daily",
                                             "--json").stdout) for _ in range(2))
        self.assertRegex(first["name"], r"^daily-\d{4}-\d\d-\d\d-\d{6}$")
        self.assertEqual((first["deleted"], second["deleted"]), ([], ["daily-2020-01-01-000000"]))
        self.assertEqual(os.listdir(self.past), [*others, first["name"], second["name"]])
        self.assertIn("snapshot auto-", snapshot("create", self.mount.path, "--keep", 1).stdout)

    @harness.slow
    def test_idle_snapshots_are_closed_and_open_files_go_on(self):
        content = harness.seeded().randbytes(4 * MIB)
        (self.mount / "f").write_bytes(content)
        for number in range(KEPT_OPEN + 4):
            create(self.mount.path, f"s{number}")
        kept, deleted = (self.open(self.past / name / "f", os.O_RDONLY) for name in ("s0", "s1"))
        run("ls", "-l", self.past)
        for count, seconds in (KEPT_OPEN, IDLE_TIMEOUT / 2), (0, 2 * IDLE_TIMEOUT):
            self.eventually(lambda n=count: self.mount.status()["open_snapshots"] == n, seconds,
                            f"{count} snapshots are open")
        snapshot("delete", self.mount.path, "s1")
        self.assertEqual(os.read(kept, 5 * MIB), content)
        self.assertErrno(errno.ESTALE, os.read, deleted, 1)

    @harness.slow
    def test_readers_never_see_a_mixture_while_the_snapshot_is_replaced(self):
        files = [f"f{number}" for number in range(8)]
        until = time.monotonic() + 15

        def replace():
            version = 0
            while time.monotonic() < until:
                version += 1
                for name in files:
                    (self.mount / name).write_bytes(version.to_bytes(4, "big") * (MIB // 16))
                snapshot("delete", self.mount.path, "latest", check=False)
                create(self.mount.path, "latest")

        def read_all():
            directory = os.open(self.past / "latest", os.O_RDONLY)
            try:
                contents = set()
                for name in files:
                    with open(os.open(name, os.O_RDONLY, dir_fd=directory), "rb") as file:
                        contents.add(file.read())
            finally:
                os.close(directory)
            content, = contents
            assert content == content[:4] * (MIB // 16)
            return content[:4]

        def read():
            versions = set()
            while time.monotonic() < until:
                try:
                    versions.add(read_all())
                except OSError as error:
                    assert error.errno in (errno.ENOENT, errno.ESTALE), error
                time.sleep(0.01)
            assert len(versions) > 1

        harness.together(lambda side: (replace, read, read)[side](), count=3)
        self.mount.umount()

    @harness.slow
    @harness.stops_daemons
    def test_a_snapshot_becomes_idle_while_its_read_ahead_waits_for_the_store(self):
        content = harness.seeded().randbytes(16 * MIB)
        (self.mount / "f").write_bytes(content)
        create(self.mount.path, "monday")
        file = self.open(self.past / "monday/f", os.O_RDONLY | os.O_DIRECT)
        with mmap.mmap(-1, 64 << 10) as buffer:
            for _ in range(8):
                os.readv(file, [buffer])
        self.server.signal(signal.SIGSTOP)
        self.eventually(lambda: self.mount.status()["open_snapshots"] == 0, 2 * IDLE_TIMEOUT,
                        "the snapshot is closed")
        self.server.signal(signal.SIGCONT)
        self.assertEqual((self.past / "monday/f").read_bytes(), content)

    @harness.slow
    @harness.stops_daemons
    def test_a_reader_waits_for_a_store_that_is_away_and_can_be_killed(self):
        (self.mount / "f").write_text("old")
        create(self.mount.path, "monday")
        directory = self.open(self.past / "monday", os.O_RDONLY)
        killed, waiting = self.hands(), self.hands()
        self.server.signal(signal.SIGSTOP)
        for hands in killed, waiting:
            hands.begin(os.stat, f"/proc/self/fd/{directory}/../monday/f")
        self.assertFalse(waiting.is_done(0.5))
        killed.kill()
        self.assertFalse(killed.process.is_alive())
        self.server.signal(signal.SIGCONT)
        self.assertEqual(waiting.result().st_size, 3)


if __name__ == "__main__":
    harness.main()
