#!/usr/bin/env python3
"""A user who is not root makes, serves, mounts and unmounts a store.

Distributions let users open /dev/fuse. These tests bind such a node in their own mount namespace.
"""
import errno
import os
import pathlib
import signal

import harness
from harness import NOBODY, PLUMERIA, run
from harness.cached import CachedFiles
from harness.confined import AS_NOBODY, Coherence, UserCase

EVERY_COMMAND = """
    plumeria mkfs 'my,store' >/dev/null
    mkdir a b past
    plumeria mount 'my,store' a
    echo embedded >a/file
    findmnt -no SOURCE,FSTYPE a
    plumeria umount a
    plumeria serve 'my,store' >/dev/null
    plumeria mount 127.0.0.1:7411 a
    plumeria mount 127.0.0.1:7411 b -o separate
    plumeria snapshot create a monday >/dev/null
    echo served >a/file
    plumeria sync a
    plumeria snapshot mount a monday past
    plumeria mount --take-over b
    cat b/file past/file b/.snapshots/monday/file
    for target in a 'my,store' 127.0.0.1:7411; do plumeria status $target >/dev/null; done
    XDG_RUNTIME_DIR=/run plumeria status b >/dev/null
    for point in past a b; do plumeria umount $point; done
    findmnt -nt fuse.plumeria | grep "$PWD" || true
"""


class Unprivileged(Coherence, UserCase):
    def refusal(self, *arguments):
        done = run(*self.plumeria, *arguments, check=False)
        self.assertNotEqual(done.returncode, 0)
        return done.stderr

    def become_caller(self):
        os.setgroups([])
        os.setgid(NOBODY)
        os.setuid(NOBODY)

    def test_a_dead_daemon_leaves_no_pages_although_it_cannot_abort(self):
        (self.home / "fuse.conf").write_text("user_allow_other\n")
        self.cover(harness.FUSE_CONNECTIONS, self.point("empty"))
        self.world.mount_options = ("-o", "allow_other,nosurvive")
        a, b = self.pair()
        files = CachedFiles(a, b)
        self.addCleanup(files.close)
        a.signal(signal.SIGKILL)
        files.change()
        self.assertEqual(files.stale(), [])

    def test_every_command_works_without_an_option_or_a_warning(self):
        """The daemons end with the PID namespace."""
        login = f"""mount -t tmpfs tmpfs /run
                    install -d -o {NOBODY} -m 700 /run/user/{NOBODY}
                    exec "$@" """
        done = run("unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-ec", login,
                   "sh", *AS_NOBODY, "env", "-i", f"HOME={self.home}",
                   f"PATH={self.home}/bin:/usr/bin:/bin", f"XDG_RUNTIME_DIR=/run/user/{NOBODY}",
                   "sh", "-ec", EVERY_COMMAND, cwd=self.home)
        self.assertRegex(done.stderr, r"\A(.* so it has -o syncclose, .*\n){3}\Z")
        self.assertEqual(done.stdout.split(),
                         [f"{self.home}/my,store", "fuse.plumeria", "served", "embedded",
                          "embedded"])
        log = (self.home / ".local/state/plumeria.log").read_text()
        self.assertEqual(log.count("all is written"), 5)
        self.assertNotRegex(log, "warning|error|nice")

    def test_no_socket_is_made_in_a_directory_that_others_can_change(self):
        sockets = pathlib.Path(os.environ["PLUMERIA_RUN"])
        sockets.mkdir(exist_ok=True)
        os.chown(sockets, NOBODY - 1, 0)
        sockets.chmod(0o777)
        self.assertIn("other users can change it", self.mount(self.store, "m").messages())
        self.assertEqual(list(sockets.glob("*.sock")), [])

    def test_a_daemon_that_cannot_reach_its_mount_shows_no_zeros_after_a_truncation(self):
        (self.home / "fuse.conf").write_text("user_allow_other\n")
        self.world.mount_options = ("-o", "allow_other")
        a, b = self.pair()
        (a / "f").write_bytes(b"old line\n" * 1000)
        cached = self.open(a / "f", os.O_RDONLY)
        other = self.open(b / "f", os.O_WRONLY)
        os.ftruncate(other, 5000)
        self.assertEqual(len(harness.read_once(cached, 9000, 0)), 5000)
        self.addCleanup(a.path.chmod, 0o777)
        a.path.chmod(0)
        os.ftruncate(other, 3)
        try:
            self.assertEqual(harness.read_once(cached, 9000, 0), b"old")
        except OSError as error:
            self.assertEqual(error.errno, errno.EIO)
        harness.make_quiet(other)
        if harness.KERNEL >= (6, 6):
            self.assertEqual((a / "f").read_bytes(), b"old")

    def test_others_get_in_only_on_request(self):
        mount = self.mount(self.store, "private")
        with self.assertRaises(PermissionError):
            os.listdir(mount.path)
        self.assertIn(f"user {NOBODY} has mounted it", run(
            "env", "-u", "PLUMERIA_RUN", PLUMERIA, "status", mount.path, check=False).stderr)
        run(*self.plumeria, "umount", mount.path)
        self.assertIn("user_allow_other", self.refusal(
            "mount", self.store, self.point("open"), "-o", "allow_other", "--foreground"))
        (self.home / "fuse.conf").write_text("user_allow_other\n")
        self.assertEqual(os.listdir(self.mount(self.store, "open", "-o", "allow_other").path), [])

    def test_flags_are_set_at_the_mount_and_cannot_be_changed(self):
        mount = self.mount(self.store, "m", "-o", "ro,noexec,relatime,suid")
        flags = run("findmnt", "-no", "VFS-OPTIONS", mount.path).stdout.strip().split(",")
        self.assertLessEqual({"ro", "noexec", "nosuid", "nodev"}, set(flags))
        self.assertIn("needs root",
                      self.refusal("mount", self.store, mount.path, "-o", "remount,rw"))

    def test_what_is_missing_is_named(self):
        mounting = ("mount", self.store, self.point("m"), "--foreground")
        self.assertIn("package fuse3", run("env", "PATH=/nowhere", "/usr/bin/setpriv",
                                           *self.plumeria[1:], *mounting, check=False).stderr)
        (self.home / "of-root").mkdir()
        self.assertIn("no write access",
                      self.refusal("mount", self.store, self.home / "of-root", "--foreground"))
        (self.home / "dev/fuse").chmod(0o600)
        self.assertIn("0666", self.refusal(*mounting))

    def test_a_busy_mount_stays_until_a_signal_ends_it(self):
        mount = self.mount(self.store, "m")
        holder = self.hands()
        holder.do(os.setgid, NOBODY)
        holder.do(os.setuid, NOBODY)
        holder.do(pathlib.Path.write_text, mount / "file", "kept")
        holder.do(os.chdir, mount.path)
        self.assertEqual(run(*self.plumeria, "umount", mount.path, check=False).returncode, 3)
        mount.signal(signal.SIGTERM)
        self.eventually(lambda: str(mount.path) not in harness.mount_table(), 10, "it is detached")
        if (harness.FUSE_CONNECTIONS / str(mount.connection)).exists():
            mount.signal(signal.SIGTERM)  # The daemon aborts its connection.
        else:
            holder.kill()
        self.assertEqual(mount.wait(), 0)
        again = self.mount(self.store, "again")
        self.assertEqual(run(*AS_NOBODY, "cat", again / "file").stdout, "kept")

    def test_the_mount_of_a_dead_daemon_is_cleared_away(self):
        self.mount(self.store, "m").kill()
        point, log = self.home / "m", self.home / "log"
        self.world.cleanups.append(lambda: harness.clean_up_after_death(self.home / "run"))
        run(*self.plumeria, "mount", self.store, point, "--log", log, "--pid-file", f"{log}.pid")
        run(*AS_NOBODY, "touch", point / "file")
        run(*self.plumeria, "sync", point)
        os.kill(int(pathlib.Path(f"{log}.pid").read_text(encoding="ascii")), signal.SIGKILL)
        self.eventually(lambda: "has died" in run(*self.plumeria, "status", point,
                                                  check=False).stderr, 10, "it is dead")
        self.assertIn("had died", run(*self.plumeria, "umount", point).stderr)
        self.assertNotIn(str(point), harness.mount_table())

    def test_a_user_cannot_unmount_what_root_has_mounted(self):
        mount = self.world.mount(self.world.mkfs("of-root"), "m")
        self.assertIn("user 0 has mounted it", self.refusal("umount", mount.path))
        self.assertEqual(os.listdir(mount.path), [])


if __name__ == "__main__":
    harness.main()
