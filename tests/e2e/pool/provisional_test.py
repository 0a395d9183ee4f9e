#!/usr/bin/env python3
"""The process of a provisional coordinator: what it inherits from its starter, and who ends it."""
import contextlib
import errno
import os
import pathlib
import shutil
import signal

import harness
from harness import PLUMERIA, run
from harness.ceph import POOL
from pool.case import TIMEOUT, PoolCase


def descriptors(pid):
    """What the process has open."""
    found = set()
    for link in pathlib.Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            found.add(os.readlink(link))
    return found


@harness.stops_daemons
class Provisional(PoolCase):
    def setUp(self):
        super().setUp()
        self.store = self.world.mkfs()

    def coordinator_other_than(self, *pids):
        def find():
            pid = self.world.coordinator(self.store).get("pid")
            return pid not in pids and pid
        return self.eventually(find, TIMEOUT, f"the coordinator is none of {pids}")[0]

    def wait_collected(self, pid):
        """A zombie would still be listed."""
        self.eventually(lambda: not os.path.exists(f"/proc/{pid}"), TIMEOUT, f"{pid} is gone")

    def test_a_single_mount_replaces_its_own_coordinator_even_after_an_upgrade(self):
        directory = self.world.directory
        program, point, log = directory / "plumeria", directory / "mnt", directory / "log"
        shutil.copy(PLUMERIA, program)
        point.mkdir()
        port = harness.free_port()
        run(program, "mount", self.store, point, "--log", "log", "-o", "nosyncfs",
            "--ceph-conf", os.path.relpath(self.cluster.conf, directory),
            "--coordinator-listen", f"0.0.0.0:{port}",
            cwd=directory, env={**os.environ, "CEPH_CONF": "/none"})
        program.unlink()
        first = self.coordinator_other_than()
        os.kill(first, signal.SIGKILL)
        second = self.coordinator_other_than(first)
        self.wait_collected(first)
        self.assertEqual(self.world.coordinator(self.store)["address"], f"127.0.0.1:{port}")
        self.assertEqual({name for name in descriptors(second) if name.startswith("/")},
                         {"/dev/null", str(log)})
        self.assertEqual(os.readlink(f"/proc/{second}/cwd"), "/")
        self.assertEqual(os.getsid(second), second)
        run(PLUMERIA, "umount", point)

    def test_a_new_coordinator_starts_after_the_pool_has_been_renamed(self):
        mount = self.world.mount(self.store, "a")
        first = self.coordinator_other_than()
        self.cluster.ceph("osd", "pool", "rename", POOL, "renamed")
        try:
            os.kill(first, signal.SIGKILL)
            self.store = self.store.replace(f"//{POOL}/", "//renamed/")
            self.coordinator_other_than(first)
            (mount / "file").write_bytes(b"x")
            mount.umount()
        finally:
            self.cluster.ceph("osd", "pool", "rename", "renamed", POOL)

    def test_a_stopped_coordinator_does_not_keep_its_starter_from_starting_another(self):
        mount = self.world.mount(self.store, "m")
        first = self.coordinator_other_than()
        os.kill(first, signal.SIGSTOP)
        self.coordinator_other_than(first)
        (mount / "f").write_text("goes on")
        os.kill(first, signal.SIGCONT)
        self.wait_collected(first)

    def test_a_mount_that_was_paused_while_its_store_was_destroyed_does_not_hang(self):
        mount = self.world.mount(self.store, "m")
        coordinator = self.coordinator_other_than()
        mount.signal(signal.SIGSTOP)
        os.kill(coordinator, signal.SIGSTOP)
        run(PLUMERIA, "destroy", "--yes", self.store)
        os.kill(coordinator, signal.SIGCONT)
        mount.signal(signal.SIGCONT)
        self.assertErrno(errno.EIO, os.listdir, mount.path)
        self.assertIn("has been removed; every call fails", mount.messages())
        self.wait_collected(coordinator)
        mount.kill()

    def test_the_coordinator_of_a_lock_command_gets_neither_its_signals_nor_its_output(self):
        holder = harness.Process(self.world, "lock", "lock", "exclusive", "n", "--store",
                                 self.store, "--", "sh", "-c", "echo runs; exec sleep 600")
        self.eventually(lambda: "runs" in holder.messages(), TIMEOUT, "the command runs")
        coordinator = self.coordinator_other_than()
        self.assertNotIn(str(holder.log), descriptors(coordinator))
        mount = self.world.mount(self.store, "m")
        holder.signal(signal.SIGTERM)
        self.assertEqual(holder.wait(), 128 + signal.SIGTERM)
        (mount / "f").write_text("goes on")
        self.assertEqual(self.coordinator_other_than(), coordinator)


if __name__ == "__main__":
    harness.main()
