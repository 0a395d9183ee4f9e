#!/usr/bin/env python3
"""Changes to the mount table that bypass the daemon: an administrator binds, moves, detaches or
remounts a mount, or mounts something else in its place."""
import fcntl
import os
import signal
import subprocess

import harness
from harness import PLUMERIA, run


class MountTable(harness.Case):
    def setUp(self):
        super().setUp()
        self.store = self.world.mkfs()
        self.other = self.world.directory / "other"
        self.other.mkdir()

    def survives_a_kill(self, mount, name):
        mount.kill()
        self.assertEqual((self.world.mount(self.store, "again") / name).read_text(), "data")

    def test_a_remount_as_read_only_writes_everything(self):
        mount = self.world.mount(self.store, "m")
        (mount / "f").write_text("data")
        run(PLUMERIA, "mount", self.store, mount.path, "-o", "remount,ro")
        self.survives_a_kill(mount, "f")

    def test_a_remount_leaves_writes_synchronous(self):
        mount = self.world.mount(self.store, "m", "-o", "sync")
        for option, flag in (("noexec", os.ST_SYNCHRONOUS), ("async", 0)):
            run(PLUMERIA, "mount", self.store, mount.path, "-o", f"remount,{option}")
            self.assertEqual(os.statvfs(mount.path).f_flag & os.ST_SYNCHRONOUS, flag)

    def test_umount_is_refused_only_if_a_snapshot_would_lose_its_store(self):
        mount = self.world.mount(self.store, "m")
        self.world.mount(self.world.mkfs("store@2"), "unrelated")
        run(PLUMERIA, "snapshot", "create", mount.path, "monday")
        past = self.world.mount(mount.path, "past", "-o", "snapshot=monday")
        run("mount", "--bind", mount.path, self.other)
        run(PLUMERIA, "umount", self.other)
        self.assertIn(str(past.path), run(PLUMERIA, "umount", mount.path, check=False).stderr)
        past.umount()
        mount.umount()

    @harness.stops_daemons
    def test_a_repair_waits_for_a_daemon_that_still_writes_back(self):
        """The daemon is stopped as it notes in the store's lock file that it is ending."""
        mount = self.world.mount(self.store, "m")
        lock, looks = self.store / "lock", self.world.directory / "looks"
        stopper = self.enterContext(subprocess.Popen(
            ["strace", "-f", "-o/dev/null", "-P", lock, "--inject=pwrite64:signal=STOP", "-p",
             str(mount.popen.pid)], stderr=subprocess.PIPE))
        self.addCleanup(stopper.kill)
        self.assertIn(b"attached", stopper.stderr.readline())
        (mount / "f").write_text("data")
        holder = lock.read_text()
        run("umount", "--internal-only", mount.path)
        self.eventually(lambda: lock.read_text() != holder, 30, "the daemon is ending")

        looks.touch()
        repair = self.enterContext(subprocess.Popen(
            ["strace", "-f", "-o", looks, "-P", lock, "--trace=flock", "--failed-only", PLUMERIA,
             "fsck", "--repair", self.store]))
        self.addCleanup(repair.kill)
        # They are 10 ms apart, and a holder that is not ending is waited for only 300 ms.
        self.eventually(lambda: repair.poll() is not None or looks.read_text().count("flock") > 60,
                        30, "the repair has found the store in use many times")
        self.assertEqual((repair.poll(), mount.alive()), (None, True))

        mount.signal(signal.SIGCONT)
        self.assertEqual((mount.wait(), repair.wait(60)), (0, 0))
        self.assertEqual((self.world.mount(self.store, "again") / "f").read_text(), "data")

    def test_a_daemon_does_not_keep_the_lock_of_the_job_that_started_it(self):
        job = ["flock", "--nonblock", self.world.directory / "job.lock", PLUMERIA]
        run(*job, "mount", self.store, self.other, "--log", self.world.directory / "log")
        run(*job, "umount", self.other)

    def test_umount_of_one_of_two_writes_everything_and_the_other_goes_on(self):
        mount = self.world.mount(self.store, "m")
        run("mount", "--bind", mount.path, self.other)
        (mount / "f").write_text("data")
        self.assertEqual(run(PLUMERIA, "umount", mount.path, "--timeout", 10).stderr, "")
        self.assertEqual(self.world.status(self.other)["pid"], mount.popen.pid)
        self.survives_a_kill(mount, "f")

    def test_umount_with_a_copy_in_another_namespace(self):
        mount = self.world.mount(self.store, "m")
        with subprocess.Popen(["unshare", "-m", "sh", "-c", "echo; read _"], stdin=subprocess.PIPE,
                              stdout=subprocess.PIPE) as container:
            container.stdout.readline()
            done = run(PLUMERIA, "umount", mount.path, "--timeout", 10)
            self.assertIn("another namespace", done.stderr)
        self.assertEqual(mount.wait(), 0)

    def test_a_mount_that_was_moved_is_found(self):
        mount = self.world.mount(self.store, "m")
        run("mount", "--move", mount.path, self.other)
        self.assertEqual(self.world.status(self.other)["pid"], mount.popen.pid)
        run(PLUMERIA, "umount", self.other)
        self.world.fsck(self.store)

    def test_a_mount_that_was_moved_learns_that_a_file_is_shorter(self):
        """For that its daemon has to open the file."""
        server = self.world.serve(self.store)
        a, b = self.world.mount(server, "a"), self.world.mount(server, "b")
        (b / "f").write_bytes(b"x" * 100_000)
        run("mount", "-t", "tmpfs", "younger", self.other)
        os.mkdir(self.other / "a")
        run("mount", "--move", a.path, self.other / "a")
        fd = self.open(self.other / "a/f")
        os.truncate(b / "f", 20_000)
        self.assertEqual(os.fstat(fd).st_size, 20_000)
        believed = run("stat", "--dereference", "--cached=always", "--format=%s",
                       f"/proc/{os.getpid()}/fd/{fd}")
        self.assertEqual(int(believed.stdout), 20_000)

    def test_a_signal_takes_bind_mounts_along(self):
        mount = self.world.mount(self.store, "m")
        os.mkdir(mount / "part")
        run("mount", "--bind", mount / "part", self.other)
        mount.signal(signal.SIGTERM)
        self.assertEqual(mount.wait(), 0)
        self.assertNotIn(str(self.other), harness.mount_table())

    def test_a_signal_leaves_alone_what_is_mounted_in_its_place(self):
        mount = self.world.mount(self.store, "m")
        self.hands().do(os.open, mount / "f", os.O_CREAT | os.O_RDWR)
        run(PLUMERIA, "umount", "--lazy", mount.path)
        run("mount", "-t", "tmpfs", "tmpfs", mount.path)
        (mount / "precious").touch()
        mount.signal(signal.SIGTERM)
        self.assertEqual(mount.wait(), 0)
        self.assertTrue((mount / "precious").exists())

    def test_a_signal_ends_a_mount_on_which_somebody_waits_for_a_file_lock(self):
        server = self.world.serve(self.store)
        mount, other = self.world.mount(server, "m"), self.world.mount(server, "n")
        holder, waiter = self.hands(), self.hands()
        held, wanted = (hands.do(os.open, mount / "f", os.O_CREAT | os.O_RDWR)
                        for hands in (holder, waiter))
        holder.do(fcntl.flock, held, fcntl.LOCK_EX)
        waiter.begin(fcntl.flock, wanted, fcntl.LOCK_EX)
        self.assertFalse(waiter.is_done(0.2))
        mount.signal(signal.SIGTERM)
        self.assertEqual(mount.wait(), 0)
        with open(other / "f", "rb") as file:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)

    @harness.stops_daemons
    def test_a_daemon_that_still_writes_back_leaves_its_successor_alone(self):
        server = self.world.serve(self.world.mkfs("served"))
        pid_file = self.world.directory / "pid"
        first = self.world.mount(server, "m", "--pid-file", pid_file)
        (first / "f").write_text("data")
        server.signal(signal.SIGSTOP)
        try:
            run(PLUMERIA, "umount", "--lazy", first.path)
            second = self.world.mount(self.store, "m", "--pid-file", pid_file)
            self.assertEqual(second.status()["pid"], second.popen.pid)
            first.signal(signal.SIGTERM)
        finally:
            server.signal(signal.SIGCONT)
        self.assertEqual(first.wait(), 0)
        self.assertEqual(second.status()["pid"], second.popen.pid)
        self.assertEqual(int(pid_file.read_text()), second.popen.pid)

    def test_a_daemon_leaves_its_process_group_when_it_has_mounted(self):
        """Before that, autofs would not let it get at the mount point."""
        server = self.world.serve(self.store)
        pid_file = self.world.directory / "pid"
        server.signal(signal.SIGSTOP)
        with subprocess.Popen([PLUMERIA, "mount", server.address, self.other, "--pid-file",
                               pid_file, "--log", self.world.directory / "log"]) as command:
            try:
                self.eventually(lambda: pid_file.exists() and pid_file.read_text(), 10, "started")
                daemon = int(pid_file.read_text())
                self.assertEqual(os.getpgid(daemon), os.getpgid(0))
            finally:
                server.signal(signal.SIGCONT)
        self.assertEqual(command.returncode, 0)
        self.assertEqual(os.getsid(daemon), daemon)
        run(PLUMERIA, "umount", self.other)


if __name__ == "__main__":
    harness.main()
