#!/usr/bin/env python3
"""syncfs(2) and `plumeria sync` make everything durable, and what it takes to receive syncfs(2).

Only under tests/vm/boot does a test call sync(2), which waits for the mounts of all other tests.
"""
import ctypes
import errno
import json
import mmap
import os
import pathlib
import re
import signal
import subprocess
import unittest
from unittest import mock

import harness
from harness import PLUMERIA, run
from harness.confined import AS_NOBODY, UserCase
from harness.survival import SurvivingMount, needs_resend

KERNEL = tuple(map(int, re.match(r"(\d+)\.(\d+)", os.uname().release).groups()))
CAN_SYNCFS = os.path.exists("/dev/loop-control")
needs_syncfs = unittest.skipUnless(CAN_SYNCFS, "needs loop devices")
in_a_vm = unittest.skipUnless(os.uname().nodename == "vm", "calls sync(2)")
CONTENTS = {f"file-{number}": bytes([number + 1]) * (1 + 7000 * number) for number in range(30)}
MTIME = 1_000_000_000


def syncfs(fd):
    if ctypes.CDLL(None, use_errno=True).syncfs(fd) != 0:
        raise OSError(ctypes.get_errno(), "syncfs")


def sync_all(_):
    os.sync()


def sync_f(path):
    run("sync", "-f", path)


def column(name, point):
    return run("findmnt", "-no", name, "-M", point).stdout.strip()


def loop_state(connection):
    """The loop device and its sequence number, which changes when it is detached; None if the
    mount has no such device."""
    sequence = pathlib.Path(f"/sys/dev/block/{connection >> 20}:{connection & 0xfffff}/diskseq")
    return (sequence, sequence.read_text()) if connection >> 20 else None


def store_into_mapping(path):
    """Leaves the mapping, and its dirty page, in the calling process."""
    store_into_mapping.mapping = mmap.mmap(os.open(path, os.O_RDWR), 0)
    store_into_mapping.mapping[:6] = b"mapped"


def write_and_sync(directory, stop):
    """Returns how many files it has made, each followed by a syncfs(2), until `stop` exists."""
    root, count = os.open(directory, os.O_RDONLY), 0
    while not stop.exists():
        (directory / str(count)).write_text(str(count))
        syncfs(root)
        count += 1
    os.close(root)
    return count


class SyncCase(harness.Case):
    def setUp(self):
        super().setUp()
        self.store = self.world.mkfs("store", "--lease", harness.short_lease(2))

    def survives(self, sync, target, *options, owner=0):
        """Data, sizes, times, names and mapped pages, when the machine dies after sync()."""
        mount = self.world.mount(target, "m", *options)
        os.mkdir(mount / "new")
        (mount / "mapped").write_bytes(bytes(8192))
        os.chown(mount / "mapped", owner, owner)
        self.hands().do(store_into_mapping, mount / "mapped")
        for name, content in CONTENTS.items():
            (mount / "new" / name).write_bytes(content)
        os.rename(mount / "new", mount / "renamed")
        os.utime(mount / "renamed/file-1", (MTIME, MTIME))
        sync(mount)
        mount.kill()
        again = self.world.mount(target, "again")
        self.assertEqual({path.name: path.read_bytes() for path in (again / "renamed").iterdir()},
                         CONTENTS)
        self.assertEqual(os.stat(again / "renamed/file-1").st_mtime, MTIME)
        self.assertEqual((again / "mapped").read_bytes()[:6], b"mapped")

    def is_detached(self, loop):
        if loop:
            sequence, before = loop
            self.eventually(lambda: sequence.read_text() != before, 30, "the loop device is free")


class Syncfs(SyncCase):
    @in_a_vm
    def test_sync(self):
        self.survives(lambda mount: os.sync(), self.world.serve(self.store))

    @needs_syncfs
    def test_syncfs_of_an_embedded_mount(self):
        self.survives(lambda mount: sync_f(mount.path), self.store)

    @needs_syncfs
    def test_syncfs_of_a_served_mount(self):
        self.survives(lambda mount: sync_f(mount.path), self.world.serve(self.store))

    @needs_syncfs
    def test_syncfs_of_a_mount_that_was_read_only_at_first(self):
        mount = self.world.mount(self.store, "m", "-o", "ro")
        run(PLUMERIA, "mount", self.store, mount.path, "-o", "remount,rw")
        (mount / "file").write_text("data")
        sync_f(mount.path)
        mount.kill()
        self.assertEqual((self.world.mount(self.store, "again") / "file").read_text(), "data")

    def test_the_command_with_the_default_type(self):
        self.survives(lambda mount: run(PLUMERIA, "sync", mount.path), self.store)

    def test_the_command_with_the_plain_type_and_a_path_inside(self):
        self.survives(lambda mount: run(PLUMERIA, "sync", "file-2", cwd=mount / "renamed"),
                      self.world.serve(self.store), "-o", "nosyncfs")

    def test_the_command_of_a_user_who_cannot_reach_the_daemons_socket(self):
        def sync(mount):
            program = self.open(PLUMERIA, os.O_RDONLY)  # Its directory may be closed to others.
            run(f"/proc/self/fd/{program}", "sync", "renamed", cwd=mount.path, pass_fds=[program],
                user=harness.NOBODY, group=harness.NOBODY)
        self.survives(sync, self.store, "-o", "nosyncfs", owner=harness.NOBODY)

    def test_what_the_command_refuses(self):
        mount = self.world.mount(self.store, "m")
        for path, words in ((self.world.directory, "not in a Plumeria"),
                            (mount / "missing", "missing")):
            done = run(PLUMERIA, "sync", path, check=False)
            self.assertNotEqual(done.returncode, 0)
            self.assertIn(words, done.stderr)
        mount.kill()
        done = run(PLUMERIA, "sync", mount.path, check=False)
        self.assertNotEqual(done.returncode, 0)
        self.assertIn("has died", done.stderr)

    @harness.not_on_a_pool("needs `serve`")
    def test_with_nothing_unsynced_no_server_is_needed(self):
        server = self.world.serve(self.store)
        mount = self.world.mount(server, "m")
        root = self.open(mount.path, os.O_RDONLY)
        hands = self.hands()
        (mount / "file").write_bytes(bytes(20_000))
        run(PLUMERIA, "sync", mount.path)
        server.kill()
        hands.do(syncfs, root)
        self.eventually(lambda: mount.status()["mount"]["lease"]["state"] == "suspended", 30,
                        "the lease cannot be renewed")
        hands.do(syncfs, root)
        run(PLUMERIA, "sync", mount.path)

    @needs_syncfs
    def test_syncfs_reports_a_loss_until_the_command_has(self):
        """A remount syncs too and, like sync(2), discards the error."""
        server = self.world.serve(self.store)
        mount, other = self.world.mount(server, "m"), self.world.mount(server, "other")
        root = self.open(mount.path, os.O_RDONLY)
        hands = self.hands()
        (mount / "mapped").write_bytes(bytes(8192))
        syncfs(root)
        hands.do(store_into_mapping, mount / "mapped")
        mount.signal(signal.SIGSTOP)  # briefly, although sync(2) would wait: it has to be this type
        try:
            (other / "mapped").write_bytes(b"other")
            self.eventually(lambda: server.status()["server"]["recovered"] > 0, 30, "it is evicted")
        finally:
            mount.signal(signal.SIGCONT)
        self.eventually(lambda: mount.status()["mount"]["rejoins"] > 0 and
                        mount.status()["mount"]["files"]["changes_lost"], 30, "it joins again")
        run(PLUMERIA, "mount", server.address, mount.path, "-o", "remount,noexec")
        program = self.open(PLUMERIA, os.O_RDONLY)
        self.assertErrno(errno.EIO, syncfs, root)
        # Another user has lost nothing, and acknowledges nothing.
        run(f"/proc/self/fd/{program}", "sync", ".", cwd=mount.path, pass_fds=[program],
            user=harness.NOBODY, group=harness.NOBODY)
        self.assertErrno(errno.EIO, syncfs, root)
        done = run(PLUMERIA, "sync", mount.path, check=False)
        self.assertEqual(done.returncode, 1)
        self.assertIn("lost", done.stderr)
        syncfs(root)
        run(PLUMERIA, "sync", mount.path)

    def test_status_says_what_holds(self):
        run(PLUMERIA, "snapshot", "create", self.store, "monday")
        server = self.world.serve(self.store)
        for name, options, expected in (("default", "rw", CAN_SYNCFS), ("plain", "nosyncfs", False),
                                        ("past", "snapshot=monday", False)):
            mount = self.world.mount(server, name, "-o", options)
            self.assertEqual(mount.status()["syncfs"], expected)
            self.assertEqual("only `plumeria sync`" in run(PLUMERIA, "status", mount.path).stdout,
                             not expected)
            if not expected:
                self.assertEqual(column("FSTYPE", mount.path), "fuse.plumeria")

    def test_df_names_the_store_and_reading_ahead_is_set(self):
        odd = self.world.mkfs("a store, with: odd signs")
        server = self.world.serve(self.store)
        for name, source in (("embedded", str(odd)), ("served", server.address)):
            mount = self.world.mount(source, name)
            self.assertEqual(mount.status()["syncfs"], CAN_SYNCFS)
            _, shown = run("df", "--output=source", mount.path).stdout.splitlines()
            self.assertEqual(shown, source)
            self.assertNotIn("more slowly", mount.messages())

    def test_no_loop_device_is_left(self):
        mount = self.world.mount(self.store, "m")
        loop = loop_state(mount.connection)
        mount.umount()
        self.is_detached(loop)
        mount = self.world.mount(self.store, "m")
        loop = loop_state(mount.connection)
        mount.kill()
        mount.detach()
        self.is_detached(loop)

    def test_mounts_that_start_together_all_get_syncfs(self):
        server = self.world.serve(self.store, lease=10)
        points = [self.world.directory / f"m{number}" for number in range(6)]
        for point in points:
            point.mkdir()
            harness.Process(self.world, point.name, "mount", server.address, point, "--foreground",
                            "-o", "separate")
        for point in points:
            self.eventually(lambda p=point: run(PLUMERIA, "status", p, check=False).returncode == 0,
                            60, "it is mounted")
            self.assertEqual(self.world.status(point)["syncfs"], CAN_SYNCFS)

    def in_namespace(self, script, *options):
        point = self.world.directory / "m"
        point.mkdir()
        return ["unshare", "-m", *options, "sh", "-ec", script, "sh", PLUMERIA, self.store, point]

    @harness.not_on_a_pool("needs an embedded mount, which starts no coordinator")
    def test_without_loop_devices_closed_files_outlast_the_container(self):
        done = run(*self.in_namespace("""
            export PLUMERIA_RUN=/run/plumeria; mount -t tmpfs -o mode=755 tmpfs /run
            if [ -e /dev/loop-control ]; then mount --bind /dev/null /dev/loop-control; fi
            "$1" mount "$2" "$3" --log /dev/null
            findmnt -no FSTYPE -M "$3"
            "$1" status --json "$3"
            echo closed >"$3"/file; sync -f "$3"
        """, "-pf", "--mount-proc"))
        kind, status = done.stdout.split("\n", 1)
        self.assertEqual(kind, "fuse.plumeria")
        # From FUSE 7.47 on, root's mounts need no device.
        said = r"\A\Z" if json.loads(status)["syncfs"] else r"\A.*-o syncclose.*\n\Z"
        self.assertRegex(done.stderr, said)
        self.assertEqual((self.world.mount(self.store, "again") / "file").read_text(), "closed\n")

    @harness.not_on_a_pool("needs an embedded mount, which starts no coordinator")
    def test_a_daemon_that_is_killed_as_the_last_process_of_its_namespace_ends(self):
        """As when a container is killed. The kernel then unmounts on the daemon's own thread."""
        command = self.in_namespace('exec "$1" mount "$2" "$3" --foreground')
        daemon = subprocess.Popen(command, stderr=subprocess.PIPE, text=True)
        self.addCleanup(daemon.stderr.close)
        self.addCleanup(daemon.kill)
        while "mounted" not in daemon.stderr.readline():
            self.assertIsNone(daemon.poll())
        device = os.stat(f"/proc/{daemon.pid}/root{command[-1]}").st_dev
        os.statvfs(f"/proc/{daemon.pid}/root{command[-1]}")
        children = pathlib.Path(f"/proc/{daemon.pid}/task/{daemon.pid}/children")
        watchdog = int(children.read_text())
        os.kill(watchdog, signal.SIGKILL)
        self.eventually(lambda: ") Z" in pathlib.Path(f"/proc/{watchdog}/stat").read_text(), 30,
                        "the watchdog has ended")
        daemon.kill()
        try:
            daemon.wait(30)
        except subprocess.TimeoutExpired:
            harness.abort_connection(os.major(device) << 20 | os.minor(device))
            raise

    def test_umount_gives_up_on_a_daemon_that_is_stopped(self):
        mount = self.world.mount(self.store, "m")
        mount.signal(signal.SIGSTOP)  # briefly, although sync(2) would wait: it has to be this type
        try:
            done = run(PLUMERIA, "umount", mount.path, "--timeout", 0.2, check=False, timeout=30)
        finally:
            mount.signal(signal.SIGCONT)
        self.assertEqual(done.returncode, 1)
        self.assertNotIn(str(mount.path), harness.mount_table())
        self.assertEqual(mount.wait(), 0)


@needs_syncfs
@harness.not_on_a_pool("needs `serve`")
class SyncPage(SyncCase):
    """What kernels before 6.18 need. A library makes a later one look so to the daemon."""

    def setUp(self):
        super().setUp()
        if KERNEL >= (6, 18):
            library = self.world.directory / "old_syncfs.so"
            run("cc", "-shared", "-fPIC", "-o", library,
                harness.TREE / "tests/e2e/harness/old_syncfs.c")
            checks = os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"
            self.enterContext(mock.patch.dict(os.environ, LD_PRELOAD=str(library),
                                              ASAN_OPTIONS=checks))
        self.server = self.world.serve(self.store, lease=harness.short_lease(3))

    def assert_each_sync_counts(self, mount, disturb):
        """It also disturbs while a WRITE of the page is unanswered, which is most of the time."""
        writer, stop = self.hands(), self.world.directory / "stop"
        writer.begin(write_and_sync, mount.path, stop)
        for _ in range(3):
            disturb()
        stop.touch()
        count, daemon = writer.result(), mount.status()["pid"]
        mount.find_survivors(daemon)
        (mount / str(count)).write_text(str(count))
        sync_f(mount.path)
        mount.kill_watchdog()
        os.kill(daemon, signal.SIGKILL)
        mount.kill()
        again = self.world.mount(self.server, "again")
        self.assertEqual({path.name: path.read_text() for path in again.path.iterdir()},
                         {str(number): str(number) for number in range(count + 1)})

    def waiting_sync(self, mount, call=syncfs):
        """Stops the server, and returns the process whose sync waits for it."""
        caller = self.hands()
        root = caller.do(os.open, mount.path, os.O_RDONLY)
        fd = caller.do(os.open, mount / "file", os.O_WRONLY | os.O_CREAT)
        caller.do(os.write, fd, b"first ")
        caller.do(syncfs, root)
        self.server.signal(signal.SIGSTOP)
        self.addCleanup(self.server.signal, signal.SIGCONT)
        caller.do(os.write, fd, b"second")
        caller.begin(call, root)
        self.assertFalse(caller.is_done(0.5))
        return caller

    def test_closed_files_outlast_the_machine_without_syncclose(self):
        def sync(mount):
            self.assertEqual(column("FSTYPE", mount.path), "fuseblk.plumeria")
            self.assertNotIn("syncclose", mount.messages())
            sync_f(mount.path)
        self.survives(sync, self.world.mkfs("embedded"))

    def test_it_goes_on_through_take_overs(self):
        mount = self.world.mount(self.server, "m")
        self.assert_each_sync_counts(mount, mount.take_over)

    @needs_resend
    @harness.slow
    def test_it_goes_on_through_deaths_of_the_daemon(self):
        mount = SurvivingMount(self.world, self.server, "m")
        self.assert_each_sync_counts(mount, mount.crash)

    @harness.slow
    def test_a_waiting_sync_fails_when_the_mount_dies_with_its_daemon(self):
        mount = self.world.mount(self.server, "m", "-o", "nosurvive")
        caller = self.waiting_sync(mount)
        mount.signal(signal.SIGKILL)
        self.assertErrno(errno.EIO, caller.result)

    @in_a_vm
    def test_killed_processes_end_although_sync_holds_their_device(self):
        mount = self.world.mount(self.server, "m")
        caller = self.waiting_sync(mount, sync_all)
        mount.kill()
        caller.result()

    @harness.slow
    def test_an_unmount_leaves_no_device_and_no_failed_write(self):
        mount = self.world.mount(self.server, "m")
        loop = loop_state(mount.connection)
        (mount / "file").touch()
        before = run("dmesg").stdout.splitlines()
        mount.umount()
        self.is_detached(loop)
        added = set(run("dmesg").stdout.splitlines()) - set(before)
        self.assertNotRegex("\n".join(added), f"error.* dev {loop[0].resolve().parent.name},")


@harness.not_on_a_pool("the user has a store of its own")
class WhereNoSyncArrives(UserCase):
    WORK = "mkdir new; echo 1 >new/a; echo 2 >new/b; chmod 640 new/a; mv new done; sync -f ."
    LOOK = "cat done/a done/b; stat -c %a done/a"

    def test_a_user_s_closed_files_outlast_the_machine(self):
        mount = self.mount(self.store, "m")
        run(*AS_NOBODY, "sh", "-ec", f'cd "$0"; {self.WORK}', mount.path)
        mount.kill()
        again = self.mount(self.store, "again")
        done = run(*AS_NOBODY, "sh", "-ec", f'cd "$0"; {self.LOOK}', again.path)
        self.assertEqual(done.stdout.split(), ["1", "2", "640"])

    def test_so_do_those_of_a_container_with_a_user_namespace(self):
        """All its processes end with the first one, and its journal is in a tmpfs of its own."""
        def in_container(before, work):
            return run(*AS_NOBODY, "unshare", "-rmpf", "--mount-proc", "sh", "-ec", f"""
                export PLUMERIA_RUN=/run/plumeria; mount -t tmpfs -o mode=755 tmpfs /run
                {before}; bin/plumeria mount own "$0" --log /dev/null; cd "$0"; {work}""",
                       self.point("m"), cwd=self.home)
        done = in_container("bin/plumeria mkfs own 2>&1", self.WORK)
        self.assertEqual(in_container("true", self.LOOK).stdout.split(), ["1", "2", "640"])
        self.assertRegex(done.stderr, r"\A.*-o syncclose.*-o nosyncclose.*\n\Z")

    def test_an_option_turns_it_off_and_a_take_over_keeps_the_choice(self):
        mount, declined = self.pair()
        self.world.cleanups.append(lambda: harness.clean_up_after_death(self.home / "run"))
        run(*self.plumeria, "umount", declined.path)
        declined = self.mount(f"unix:{self.home}/socket", "c", "-o", "nosyncfs")
        self.assertIn("-o syncclose", mount.messages())
        self.assertNotIn("syncclose", declined.messages())
        for one, option, expected in ((mount, "rw", True), (mount, "nosyncclose", False),
                                      (mount, "rw", False), (declined, "rw", False)):
            done = run(*self.plumeria, "mount", "--take-over", one.path, "-o", option,
                       "--log", self.home / "log")
            self.assertEqual((done.stderr, one.status().get("syncclose", False)), ("", expected))


if __name__ == "__main__":
    harness.main()
