#!/usr/bin/env python3
"""A daemon in a container serves callers outside it, and containers mount things inside a mount."""
import errno
import os
import pathlib
import shutil
import signal
import subprocess
import time
import unittest

import harness
from harness import NOBODY, run
from harness.confined import Coherence, ConfinedMount, container, mount_in_container
from harness.idmap import FIRST_MAPPED, idmapped


class DaemonInAContainer(Coherence, harness.Case):
    """The test's processes are outside the daemon's PID namespace, so they arrive as thread 0."""

    def mount(self, target, name):
        return mount_in_container(self.world, target, name)

    def pair(self):
        server = self.world.serve(self.world.mkfs())
        return self.mount(server.address, "a"), self.mount(server.address, "b")

    def restart_container(self, mount):
        """The daemon is the container's first process, and takes all others with it."""
        self.eventually(lambda: run("stat", "-f", mount.path, check=False).returncode, 30,
                        "the daemon has ended")
        target = mount.popen.args[len(mount.command) + 1]
        ConfinedMount(mount.command, self.world, target, mount.path.name)

    def test_a_former_owner_cannot_change_the_mode(self):
        a, b = self.pair()
        fd = self.open(a / "f", os.O_RDONLY | os.O_CREAT)
        os.fchown(fd, NOBODY, NOBODY)
        with harness.nobody():
            os.fchmod(fd, 0o755)
        os.chown(b / "f", 0, 0)
        with harness.nobody():
            self.assertRaises(OSError, os.fchmod, fd, 0o4755)
        self.assertEqual(os.stat(b / "f").st_mode & 0o7777, 0o755)

    @harness.alone  # A writer that is starved and unseen can cause errors.
    def test_a_file_that_is_rewritten_gives_its_cached_readers_no_error(self):
        """The readers make the daemon raise the size just when the next truncation comes."""
        path = self.pair()[0] / "file"
        path.write_bytes(b"x" * 3000)
        reader, end = self.open(path, os.O_RDONLY), time.monotonic() + 4

        def work(who):
            while time.monotonic() < end:
                if who == 0:
                    with open(os.open(path, os.O_WRONLY), "wb", buffering=0) as file:
                        file.write(b"x" * 3000)
                        file.truncate(100)
                else:
                    self.assertEqual(harness.read_once(reader, 1 << 16, 0)[:100], b"x" * 100)
                time.sleep(0.0005)

        harness.together(work, count=3, seconds=self.seconds)

    def test_it_serves_all_users_and_ends_without_a_warning(self):
        mount = self.mount(self.world.mkfs(), "m")
        mount.path.chmod(0o777)
        run("touch", "file", cwd=mount.path, user=NOBODY)
        self.assertEqual((mount / "file").stat().st_uid, NOBODY)
        self.assertEqual(mount.umount(), "")
        self.assertNotRegex(mount.messages(), "warning|error")

    def test_it_can_abort_its_connection_although_sys_is_read_only(self):
        mount = self.mount(self.world.mkfs(), "m")
        self.hands().do(os.chdir, mount.path)
        daemon = int(pathlib.Path(f"/proc/{mount.popen.pid}/task/{mount.popen.pid}/children")
                     .read_text(encoding="ascii"))
        run("kill", daemon)
        self.eventually(lambda: "detached" in mount.messages(), 10, "it finds the mount in use")
        run("kill", daemon)
        self.assertEqual(mount.wait(), 0)

    def test_the_missing_capability_is_named(self):
        (point := self.world.directory / "m").mkdir()
        done = run(*container(), "mount", self.world.mkfs(), point, "--foreground", check=False)
        self.assertEqual(done.returncode, 1)
        self.assertIn("CAP_SYS_ADMIN", done.stderr)


class MountsInside(harness.Case):
    def disturb(self, a, b):
        """Mount b changes other files in the same directories, while mount a keeps using them."""
        end = time.monotonic() + 1.5  # Every dentry times out once.
        number = 0
        while number < 5 or time.monotonic() < end:
            number += 1
            for directory in (".", "app", "lower"):
                name = f"{directory}/unrelated{number}"
                (b / name).touch()
                (a / name).stat()
                os.chown(b / name, number, number)
                os.chmod(b / name, 0o600)
                self.assertEqual((a / name).stat().st_uid, number)
                os.unlink(b / name)
                self.assertNotIn(f"unrelated{number}", os.listdir(a / directory))
            yield

    def test_they_survive_changes_to_unrelated_files(self):
        _, a, b = self.world.served_pair()
        outside = self.world.directory
        for name in ("app/secrets", "app/bound", "app/work", "lower/etc", "export"):
            os.makedirs(a / name)
        for name in ("upper", "work", "merged", "export"):
            (outside / name).mkdir()
        for name in ("lower/etc/config", "export/data", "app/file"):
            (a / name).write_text(name)
        (outside / "file").write_text("outside")
        shutil.copy(shutil.which("sleep"), a / "app/sleep")
        run("mount", "-t", "tmpfs", "tmpfs", a / "app/secrets")
        run("mount", "--bind", a / "export", a / "app/bound")
        run("mount", "--bind", a / "export", outside / "export")
        run("mount", "--bind", outside / "file", a / "app/file")
        run("mount", "-t", "overlay", "overlay", outside / "merged", "-o",
            f"lowerdir={a / 'lower'},upperdir={outside / 'upper'},workdir={outside / 'work'}")
        (a / "app/secrets/key").write_text("secret")
        program = subprocess.Popen([a / "app/sleep", "300"], cwd=a / "app/work")
        self.addCleanup(program.wait)
        self.addCleanup(program.kill)
        inside = self.hands()
        inside.do(os.chdir, a / "app/work")
        expected = {a / "app/secrets/key": "secret", a / "app/bound/data": "export/data",
                    outside / "export/data": "export/data", a / "app/file": "outside",
                    outside / "merged/etc/config": "lower/etc/config"}
        for _ in self.disturb(a, b):
            self.assertEqual({path: path.read_text() for path in expected}, expected)
            self.assertEqual(inside.do(os.getcwd), str(a / "app/work"))
            self.assertEqual(os.readlink(f"/proc/{program.pid}/exe"), str(a / "app/sleep"))
        self.assertEqual(os.listdir(b / "app/secrets"), [])


def read_as_nobody(path):
    os.seteuid(NOBODY)
    try:
        return pathlib.Path(path).read_bytes()
    finally:
        os.seteuid(0)


class RootOutOfReach(harness.Case):
    """The daemon makes calls on its own mount, which begin at the root directory."""

    def assert_private_at_once(self, reader, there):
        """The new size makes the kernel ignore the reply that has the new mode."""
        for name in sorted(os.listdir(there))[:3]:
            self.assertEqual(reader.do(read_as_nobody, name), b"public")
            os.chmod(there / name, 0o600)
            (there / name).write_text("a longer secret")
            with self.assertRaises(OSError) as refused:
                reader.do(read_as_nobody, name)
            self.assertEqual(refused.exception.errno, errno.EACCES)

    def public_files(self, *options):
        """A server and two mounts, which have `files` and `work` in the directory `part`."""
        server = self.world.serve(self.world.mkfs("store", "--lease", 20))
        a, b = self.world.mount(server, "a", *options), self.world.mount(server, "b", *options)
        os.makedirs(b / "part/work")
        os.mkdir(b / "part/files")
        for name in "012":
            (b / "part/files" / name).write_text("public")
        time.sleep(1.1)  # The directory is no longer contended, so that its names are cached.
        return server, a, b

    def through_a_bind_mount_of_a_part(self, *options):
        _, a, b = self.public_files(*options)
        run("mount", "--bind", a / "part", a.path)
        reader = self.hands()
        reader.do(os.chdir, a / "files")
        self.assert_private_at_once(reader, b / "part/files")
        harness.make_quiet(b / "part/files/0")
        fd = self.open(a / "files/0", os.O_RDONLY)
        self.assertEqual(os.pread(fd, 100, 0), b"a longer secret")
        os.truncate(b / "part/files/0", 1)
        self.assertEqual(os.pread(fd, 100, 0), b"a")
        os.rename(b / "part/files", b / "part/work/files")
        self.eventually(lambda: reader.do(os.getcwd) == str(a / "work/files"), 5, "it follows")
        self.assertNotIn("in the kernel", a.messages())

    def test_it_is_covered(self):
        self.through_a_bind_mount_of_a_part()

    def test_it_is_covered_and_has_no_block_device(self):
        self.through_a_bind_mount_of_a_part("-o", "nosyncfs")

    @harness.stops_daemons
    def test_a_call_that_waits_has_it_locked(self):
        server, a, b = self.public_files()
        stopped = self.world.mount(server, "c")
        (b / "victim").touch()
        reader, remover = self.hands(), self.hands()
        reader.do(os.chdir, a / "part/files")
        there = pathlib.Path(f"/proc/self/fd/{self.open(b / 'part/files', os.O_RDONLY)}")
        os.chmod(stopped / "victim", 0o600)
        os.stat(a.path)
        stopped.signal(signal.SIGSTOP)
        remover.begin(os.unlink, a / "victim")
        self.assertFalse(remover.is_done(0.3))
        self.assert_private_at_once(reader, there)
        self.assertNotIn("gave up waiting for the root directory", a.messages())
        stopped.signal(signal.SIGCONT)
        remover.result()


@unittest.skipIf(harness.KERNEL < (6, 12), "FUSE has idmapped mounts from Linux 6.12 on")
class IdMapping(harness.Case):
    def test_it_is_off_by_default(self):
        mount = self.world.mount(self.world.mkfs(), "m")
        self.assertErrno(errno.EINVAL, self.hands().do, idmapped, mount.path)

    def test_owners_are_mapped_and_keep_their_rights(self):
        server = self.world.serve(self.world.mkfs())
        a, b = self.world.mount(server, "a", "-o", "idmap"), self.world.mount(server, "b")
        a.path.chmod(0o1777)
        (b / "of-root").touch()

        def as_a_user_of_the_container(_):
            os.fchdir(idmapped(a.path))
            os.setgid(FIRST_MAPPED + 6)
            os.setuid(FIRST_MAPPED + 5)
            self.assertEqual(os.stat("of-root").st_uid, FIRST_MAPPED)
            for name in ("kept", "removed"):
                pathlib.Path(name).write_text("data", encoding="ascii")
            os.chmod("kept", 0o2750)
            os.unlink("removed")
            self.assertErrno(errno.EPERM, os.chmod, "of-root", 0o777)
            self.assertErrno(errno.EPERM, os.unlink, "of-root")

        harness.together(as_a_user_of_the_container, count=1)
        kept = (b / "kept").stat()
        self.assertEqual((kept.st_uid, kept.st_gid, kept.st_mode & 0o7777), (5, 6, 0o2750))

    def test_root_is_still_known(self):
        mount = self.world.mount(self.world.mkfs(), "m", "-o", "idmap")
        fd = self.open(mount / "file", os.O_CREAT | os.O_RDWR, 0o4755)
        os.setxattr(fd, "trusted.name", b"value")
        os.posix_fallocate(fd, 0, 100)
        self.assertEqual((os.listxattr(fd), os.fstat(fd).st_mode & 0o4000),
                         (["trusted.name"], 0o4000))


if __name__ == "__main__":
    harness.main()
