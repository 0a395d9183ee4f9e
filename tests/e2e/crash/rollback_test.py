#!/usr/bin/env python3
"""A store has gone back in time. Clients that used its later state must notice, and must not change
the copy. Also runs the commands of "Restoring a backup" in docs/guide/backup.md."""
import contextlib
import errno
import os
import re
import signal
import time

import harness
from harness import PLUMERIA, TREE, run
from harness.host_disk import HostDisk

LEASE = 2  # seconds
LIMIT = 60  # seconds, for anything that has to happen
NOTICE = "has gone back in time"
SIZE = 200_000  # bytes; such a file has a data segment


def write_durably(path, content):
    with open(path, "wb", buffering=0) as file:
        file.write(content)
        os.fsync(file.fileno())


def overwrite_durably(fd, content):
    """This writes no log record at once."""
    os.pwrite(fd, content, SIZE // 2)
    os.fdatasync(fd)


def files_of(store):
    """All but the file that names the holder."""
    return {path: path.read_bytes() for path in store.rglob("*")
            if path.is_file() and path.name != "lock"}


@contextlib.contextmanager
def stopped(process):
    process.signal(signal.SIGSTOP)
    os.waitid(os.P_PID, process.popen.pid, os.WSTOPPED)
    try:
        yield
    finally:
        process.signal(signal.SIGCONT)


class RollbackCase(harness.Case):
    seconds = 180

    def make_store(self, name="store"):
        return self.world.mkfs(name, "--lease", LEASE, "--log-size", "4M")

    def copy_of(self, store):
        copy = self.world.directory / "copy"
        run("cp", "-a", "--sparse=always", store, copy)
        return copy

    def replace(self, server, store, **options):
        """Kills the server, and serves `store` at its address."""
        server.kill()
        return self.world.serve(store, port=server.port, **options)

    def assert_refuses(self, mount):
        self.eventually(lambda: mount.status()["mount"]["rolled_back"], LIMIT, "the mount notices")
        self.assertIn(NOTICE, mount.messages())
        self.assertIn("unmount it and mount it again", run(PLUMERIA, "status", mount.path).stdout)
        self.eventually(lambda: not os.path.exists(mount / "old"), LIMIT, "the kernel forgets")
        self.assertErrno(errno.EIO, os.listdir, mount.path)
        self.assertErrno(errno.EIO, os.mkdir, mount / "directory")

    def assert_unmounts(self, mount):
        done = run(PLUMERIA, "umount", mount.path, check=False)
        self.assertEqual(done.returncode, 1, done.stderr)
        self.assertIn(NOTICE, done.stderr)
        mount.wait()

    def assert_usable_and_clean(self, server, names):
        self.assertEqual(server.status()["store"]["late_changes"], [])
        mount = self.world.mount(server, "fresh")
        self.assertEqual(sorted(os.listdir(mount.path)), names)
        write_durably(mount / "next", b"next")
        mount.umount()
        server.stop()
        self.world.fsck(server.store)


class OfflineCopy(RollbackCase):
    """The copy was made while nothing ran."""

    def setUp(self):
        super().setUp()
        store = self.make_store()
        mount = self.world.mount(store, "a")
        write_durably(mount / "old", b"old")
        mount.umount()
        self.copy = self.copy_of(store)
        self.server = self.world.serve(store)

    def two_mounts_notice(self, late):
        mounts = [self.world.mount(self.server, name) for name in "ab"]
        write_durably(mounts[0] / "new", b"new")
        self.assertEqual((mounts[1] / "new").read_bytes(), b"new")
        # Not in this process: its children would close the file, and wait for a stopped daemon.
        user = self.hands()
        fd = user.do(os.open, mounts[0] / "old", os.O_RDWR)
        self.assertEqual(user.do(os.pread, fd, 3, 0), b"old")
        with stopped(mounts[late]):
            server = self.replace(self.server, self.copy)
            self.assert_refuses(mounts[1 - late])
            # These get the lease numbers of the two.
            others = [self.world.mount(server, name) for name in "cd"]
        self.assert_refuses(mounts[late])
        self.assertErrno(errno.EIO, user.do, os.pread, fd, 3, 0)
        self.assertErrno(errno.EIO, user.do, os.pwrite, fd, b"bad", 0)
        user.kill()
        for mount in mounts:
            self.assert_unmounts(mount)
        for mount in others:
            self.assertEqual((mount / "old").read_bytes(), b"old")
            mount.umount()
        self.assert_usable_and_clean(server, ["old"])

    def test_the_writer_comes_back_last(self):
        self.two_mounts_notice(late=0)

    def test_the_reader_comes_back_last(self):
        self.two_mounts_notice(late=1)

    def test_a_copy_whose_numbers_have_grown_elsewhere(self):
        for _ in range(3):
            elsewhere = self.world.serve(self.copy)
            self.world.mount(elsewhere, "elsewhere").umount()
            elsewhere.stop()
        self.two_mounts_notice(late=0)

    def test_a_lock_server_starts_over_and_a_command_loses_its_lock(self):
        member = harness.LockServer(self.world, self.server, "lockd")
        self.eventually(member.has_share, LIMIT, "the lock server has a share")
        holder = harness.Process(self.world, "lock", "lock", "exclusive", "name", "--store",
                                 self.server.address, "--", "sh", "-c", "echo held; exec sleep 300")
        self.eventually(lambda: "held" in holder.messages(), LIMIT, "the command runs")
        server = self.replace(self.server, self.copy)
        self.assertEqual(holder.wait(LIMIT), 7)
        self.assertIn(NOTICE, holder.messages())
        self.eventually(lambda: NOTICE in member.messages() and member.has_share(), LIMIT,
                        "the lock server has a share again")
        self.assert_usable_and_clean(server, ["old"])

    def test_a_mounted_snapshot_does_not_show_another_one_of_its_number(self):
        run(PLUMERIA, "snapshot", "create", self.server.address, "lost")
        run(PLUMERIA, "snapshot", "create", self.copy, "other")
        past = self.world.mount(self.server, "past", "-o", "snapshot=lost")
        self.assertEqual((past / "old").read_bytes(), b"old")
        server = self.replace(self.server, self.copy)
        self.assert_refuses(past)
        self.assert_unmounts(past)
        self.assert_usable_and_clean(server, ["old"])

    def test_another_store_is_waited_out_by_every_kind_of_client(self):
        self.server.stop()
        server = self.world.serve(self.server.store, lease=LIMIT)
        member = harness.LockServer(self.world, server, "lockd")
        self.eventually(member.has_share, LIMIT, "the lock server has a share")
        mount = self.world.mount(server, "a")
        holder = harness.Process(self.world, "lock", "lock", "exclusive", "name", "--store",
                                 server.address, "--", "sh", "-c", "echo held; exec sleep 300")
        self.eventually(lambda: "held" in holder.messages(), LIMIT, "the command runs")
        other = self.replace(server, self.make_store("other"))
        for client in member, mount, holder:
            self.eventually(lambda client=client: "serves another store" in client.messages(),
                            LIMIT, f"{client.log.name} says so")
        self.assertEqual(other.status()["server"]["leases"], [])
        self.replace(other, server.store, lease=LIMIT)
        write_durably(mount / "new", b"new")
        self.assertTrue(holder.alive())


class CopyInUse(RollbackCase):
    """The copy has the leases of the mounts as live, and is of the same incarnation."""

    def serve_two_mounts(self, store, **options):
        self.server = self.world.serve(store, **options)
        self.a, self.b = (self.world.mount(self.server, name) for name in "ab")
        write_durably(self.a / "old", bytes(SIZE))

    def test_an_overwrite_is_missed_by_its_writer_and_by_its_reader(self):
        self.serve_two_mounts(self.make_store())
        with open(self.a / "old", "r+b", buffering=0) as file:
            with stopped(self.server):
                copy = self.copy_of(self.server.store)
            overwrite_durably(file.fileno(), b"new")
        self.assertIn(b"new", (self.b / "old").read_bytes())
        server = self.replace(self.server, copy)
        for mount in self.a, self.b:
            self.assert_refuses(mount)
            self.assert_unmounts(mount)
        self.assert_usable_and_clean(server, ["old"])

    def test_a_single_fdatasync_is_missed(self):
        self.serve_two_mounts(self.make_store(), lease=LIMIT)
        fd = os.open(self.a / "old", os.O_RDWR)
        self.addCleanup(self.assertRaises, OSError, os.close, fd)
        with stopped(self.server):
            copy = self.copy_of(self.server.store)
        overwrite_durably(fd, b"new")
        self.replace(self.server, copy)
        self.assert_refuses(self.a)

    def test_a_copy_that_lacks_nothing_is_the_store(self):
        self.serve_two_mounts(self.make_store(), lease=LIMIT)
        self.server.kill()
        self.replace(self.server, self.copy_of(self.server.store), lease=LIMIT)
        write_durably(self.b / "new", b"new")
        self.assertEqual((self.a / "new").read_bytes(), b"new")
        self.assertEqual([one.status()["mount"]["rejoins"] for one in (self.a, self.b)], [0, 0])

    def test_a_repair_costs_the_lease_and_no_more(self):
        self.serve_two_mounts(self.make_store())
        self.server.kill()
        run(PLUMERIA, "fsck", "--repair", self.server.store, check=False)
        self.replace(self.server, self.server.store)
        self.eventually(lambda: self.a.status()["mount"]["rejoins"], LIMIT, "it joins again")
        write_durably(self.a / "new", b"new")

    def test_a_power_cut_is_no_rollback(self):
        disk = HostDisk(self.world, "256M")
        self.serve_two_mounts(self.make_store("disk/store"), lease=LIMIT)
        fd = self.open(self.a / "old")
        for number in range(20):
            overwrite_durably(fd, b"%03d" % number)
        with stopped(self.server):
            disk.cut_power()
            self.server.kill()
        disk.power_on()
        self.replace(self.server, self.server.store, lease=LIMIT)
        self.assertIn(b"019", (self.b / "old").read_bytes())
        self.assertEqual([one.status()["mount"]["rejoins"] for one in (self.a, self.b)], [0, 0])

    def test_a_snapshot_of_the_hosts_disk_is_noticed_after_a_second(self):
        disk = HostDisk(self.world, "256M")
        self.serve_two_mounts(self.make_store("disk/store"), lease=LIMIT)
        fd = os.open(self.a / "old", os.O_RDWR)
        self.addCleanup(self.assertRaises, OSError, os.close, fd)
        with stopped(self.server):
            run("fsfreeze", "--freeze", disk.path)
            try:
                image = self.copy_of(disk.image)
            finally:
                run("fsfreeze", "--unfreeze", disk.path)
        time.sleep(1)  # The window that docs/reference/defects.md names.
        overwrite_durably(fd, b"new")
        self.server.kill()
        disk.image = image
        disk.power_on()
        self.replace(self.server, self.server.store)
        self.assert_refuses(self.a)


class Embedded(RollbackCase):
    def test_it_does_not_reopen_a_copy_but_the_store_when_that_is_back(self):
        store = self.make_store()
        copy, aside = self.copy_of(store), self.world.directory / "aside"
        mount = self.world.mount(store, "a")
        write_durably(mount / "old", b"old")
        with stopped(mount):
            store.rename(aside)
            copy.rename(store)
            before = files_of(store)
        self.assertErrno(errno.EIO, write_durably, mount / "new", bytes(SIZE))
        self.eventually(lambda: NOTICE in mount.status().get("error", ""), LIMIT, "it notices")
        self.assertIn(NOTICE, mount.messages())
        self.eventually(lambda: not os.path.exists(mount / "old"), LIMIT, "the kernel forgets")
        self.assertTrue(files_of(store) == before, "the copy was changed")
        with stopped(mount):
            store.rename(copy)
            aside.rename(store)
        self.eventually(lambda: os.path.exists(mount / "old"), LIMIT, "it goes on")
        self.assertNotIn("error", mount.status())


class Document(RollbackCase):
    def commands(self, title):
        """The indented blocks of a section, with this test's paths and address."""
        text = (TREE / "docs/guide/backup.md").read_text()
        section = text.split(f"## {title}\n")[1].split("\n## ")[0]
        section = re.sub(r"/(srv|backup|run|mnt)\b", rf"{self.world.directory}/\1", section)
        return re.findall(r"(?m)(?<=\n\n)(?:^ {4,}\S.*\n)+",
                          section.replace("127.0.0.1:7411", self.address))

    def type(self, commands):
        logged = f'case $1 in serve|mount) set -- "$@" --log {self.world.directory}/log;; esac'
        script = f'plumeria() {{ {logged}; "{PLUMERIA}" "$@"; }}\n{commands}'
        run("bash", "-euc", script)

    def end_daemons(self):
        harness.unmount_below(self.world.directory)
        for pid in harness.processes_of(self.world.directory):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)

    def test_restoring_a_backup(self):
        directory, port = self.world.directory, harness.free_port()
        self.address = f"{harness.LOOPBACK}:{port}"
        self.addCleanup(self.end_daemons)
        for name in "srv", "backup", "run":
            (directory / name).mkdir()
        store = self.make_store("srv/store")
        mount = self.world.mount(store, "mnt")
        write_durably(mount / "old", b"old")
        mount.umount()
        _, back_up = self.commands("With other tools")
        self.type(back_up)

        server = self.world.serve(store, port=port,
                                  options=("--pid-file", directory / "run/plumeria-serve.pid"))
        mount, forgotten = (self.world.mount(server, name) for name in ("mnt", "forgotten"))
        write_durably(mount / "new", b"new")
        (mount / "old").unlink()
        check, unmount, stop, *rest = self.commands("Restoring a backup")
        for step in check, unmount, stop:
            self.type(step)
        self.assertEqual((mount.wait(), server.wait()), (0, 0))
        for step in rest:
            self.type(step)

        self.assertEqual(os.listdir(directory / "mnt"), ["old"])
        self.assertEqual((directory / "mnt/old").read_bytes(), b"old")
        self.assert_refuses(forgotten)
        self.assert_unmounts(forgotten)
        self.type(unmount + stop)
        self.world.fsck(store)
        self.assertEqual(os.listdir(self.world.mount(directory / "srv/store.replaced", "a").path),
                         ["new"])


if __name__ == "__main__":
    harness.main()
