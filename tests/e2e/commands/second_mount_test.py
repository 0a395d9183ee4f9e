#!/usr/bin/env python3
"""One store is one file system on a machine: without -o separate, a second mount shares the first,
or is refused."""
import contextlib
import errno
import os
import shutil
import signal
import subprocess

import harness
from harness import PLUMERIA, run
from harness.confined import UserCase


class SecondMount(harness.Case):
    def setUp(self):
        super().setUp()
        self.store = self.world.mkfs()
        self.server = self.world.serve(self.store)
        self.a, self.b, self.c = (self.world.directory / name for name in "abc")
        for point in self.a, self.b, self.c:
            point.mkdir()
        self.world.cleanups.append(self.end_daemons)

    def end_daemons(self):
        for pid in harness.processes_of(self.world.directory):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)

    def command(self, point, *options, target=None):
        log = () if "-f" in options else ("--log", self.world.directory / "log")
        return [PLUMERIA, "mount", target or self.server.address, point, *options, *log]

    def mount(self, point, *options, target=None):
        return run(*self.command(point, *options, target=target))

    def assert_refused(self, reason, point, *options, target=None):
        done = run(*self.command(point, *options, target=target), check=False)
        self.assertEqual(done.returncode, 3, done.stderr)
        self.assertRegex(done.stderr, f"{reason}.*-o separate")
        self.assertNotIn(str(point), harness.mount_table())

    def assert_one_file(self, one, other):
        one.write_text("precious")
        for program in "cp", "mv":
            self.assertIn("same file", run(program, one, other, check=False).stderr)
        self.assertEqual(other.read_text(), "precious")

    def pid(self, point):
        return self.world.status(point)["pid"]

    def test_cp_and_mv_destroy_nothing_and_either_mount_can_go_first(self):
        self.mount(self.a)
        self.assertIn(str(self.a), self.mount(self.b).stderr)
        self.assert_one_file(self.a / "x", self.b / "x")
        pid = self.pid(self.a)
        for gone, left in (self.a, self.b), (self.b, self.a):
            self.assertEqual(run(PLUMERIA, "umount", gone).stderr, "")
            run(PLUMERIA, "sync", left)
            self.mount(gone)
            self.assertEqual(self.pid(gone), pid)
        for point in self.a, self.b:
            run(PLUMERIA, "umount", point)
        self.server.stop()
        self.world.fsck(self.store)

    @harness.not_on_a_pool("a pool has one name")
    def test_the_store_may_have_another_name(self):
        self.mount(self.a)
        self.mount(self.b, target=self.server.address.replace("127.0.0.1", "localhost"))
        self.assert_one_file(self.a / "x", self.b / "x")

    def test_it_has_its_own_directory_and_flags(self):
        self.mount(self.a, "-o", "noexec")
        (self.a / "part").mkdir()
        (self.a / "link").symlink_to("part")
        for path, words in ("link", "not a directory"), ("none", "no such"):
            self.assertIn(words, run(*self.command(self.b, "-o", f"subdir={path}"),
                                     check=False).stderr)
        self.mount(self.b, "-o", "ro,subdir=part")
        self.assert_one_file(self.a / "part/x", self.b / "x")
        self.assertErrno(errno.EROFS, os.mkdir, self.b / "new")
        self.assertFalse(os.statvfs(self.b).f_flag & os.ST_NOEXEC)

    def test_a_remount_changes_one_mount(self):
        self.mount(self.a)
        self.mount(self.b)
        for changed, other in (self.a, self.b), (self.b, self.a):
            run(PLUMERIA, "mount", "none", changed, "-o", "remount,ro")
            self.assertErrno(errno.EROFS, os.mkdir, changed / "new")
            (other / "file").write_text("data")
            run(PLUMERIA, "mount", "none", changed, "-o", "remount,rw")

    def test_what_the_first_mount_cannot_give_is_refused(self):
        self.mount(self.a)
        for option in "sync", "syncclose", "dirsync", "onloss=fail", "nosurvive", "asyncdio":
            self.assert_refused(option.split("=")[0].removeprefix("no"), self.b, "-o", option)
        (self.a / "part").mkdir()
        for first, reason in ("subdir=part", "only a part"), ("ro", "rw"), ("asyncdio", "asyncdio"):
            run(PLUMERIA, "umount", self.a)
            self.mount(self.a, "-o", first)
            self.assert_refused(reason, self.b)

    def test_the_mount_that_fits_is_shared(self):
        for point, flag in (self.a, "relatime"), (self.b, "noatime"), (self.c, "relatime"):
            self.mount(point, "-o", flag)
        run(PLUMERIA, "umount", self.a)
        self.mount(self.a)
        self.assert_one_file(self.a / "x", self.b / "x")

    def test_a_covered_mount_counts(self):
        self.mount(self.a)
        run("mount", "-t", "tmpfs", "cover", self.a)
        self.addCleanup(run, "umount", "-i", self.a)
        self.assert_refused("cover", self.b)

    def test_a_detached_mount_counts_while_it_is_in_use(self):
        for option in "syncfs", "nosyncfs":
            self.mount(self.a, "-o", option)
            user = os.open(self.a, os.O_RDONLY)
            run(PLUMERIA, "umount", "--lazy", self.a)
            self.assert_refused("detached", self.a)
            os.close(user)
        self.mount(self.a)

    def test_a_separate_mount_is_never_shared_and_a_take_over_keeps_either_kind(self):
        self.mount(self.a, "-o", "separate")
        run(PLUMERIA, "mount", "--take-over", self.a)
        self.mount(self.b)
        self.assertNotEqual(self.pid(self.a), self.pid(self.b))
        run(PLUMERIA, "mount", "--take-over", self.b)
        self.mount(self.c)
        self.assertEqual(self.pid(self.b), self.pid(self.c))

    @harness.not_on_a_pool("needs a server with certificates")
    def test_a_read_only_certificate_gets_a_read_only_mount(self):
        home = self.world.directory
        run(PLUMERIA, "cert", "init", home / "ca")
        for name, rights in ("admin", "administrator"), ("reader", "read-only"):
            run(PLUMERIA, "cert", "issue", home / "ca", home / name, harness.LOOPBACK,
                "--rights", rights)
        self.server.stop()
        self.server = self.world.serve(self.store, options=("--tls", home / "admin"))
        self.mount(self.a, "--tls", home / "admin")
        self.mount(self.b, "--tls", home / "reader")
        self.assert_one_file(self.a / "x", self.b / "x")
        self.assertErrno(errno.EROFS, os.mkdir, self.b / "new")

    def test_mounts_that_start_together_get_one_daemon(self):
        points = (self.a, self.b, self.c)
        commands = [subprocess.Popen(self.command(point), stderr=subprocess.DEVNULL)
                    for point in points]
        self.assertEqual([command.wait(60) for command in commands], [0, 0, 0])
        self.assertEqual(len({self.pid(point) for point in points}), 1)

    @harness.not_on_a_pool("copies the store's directory")
    def test_a_copy_of_the_store_is_not_taken_for_it(self):
        self.mount(self.a)
        run(PLUMERIA, "sync", self.a)
        self.server.signal(signal.SIGSTOP)
        run("cp", "-a", self.store, self.world.directory / "copy")
        self.server.signal(signal.SIGCONT)
        copy = self.world.serve(self.world.directory / "copy")
        self.assert_refused("copy", self.b, target=copy.address)

    def test_a_stopped_daemon_holds_up_only_its_own_store(self):
        other = self.world.serve(self.world.mkfs("other"))
        self.mount(self.a, "-o", "nosyncfs")
        os.kill(self.pid(self.a), signal.SIGSTOP)
        self.assertEqual(self.mount(self.b, target=other.address).stderr, "")
        self.assert_refused("does not answer", self.c, "-o", "nosyncfs", "--timeout", 2)

    def test_a_snapshot_is_a_file_system_of_its_own(self):
        self.mount(self.a)
        (self.a / "x").write_text("then")
        run(PLUMERIA, "snapshot", "create", self.a, "then")
        (self.a / "x").write_text("now")
        self.mount(self.b, "-o", "snapshot=then")
        shutil.copyfile(self.b / "x", self.a / "x")
        run(PLUMERIA, "umount", self.a)
        self.mount(self.c)
        self.assertEqual((self.c / "x").read_text(), "then")

    @harness.not_on_a_pool("stops the server")
    def test_after_a_death_the_place_that_is_mounted_first_gets_the_journal(self):
        other_name = self.server.address.replace("127.0.0.1", "localhost")
        self.mount(self.a, "-o", "nosurvive")
        self.mount(self.b, "-o", "nosurvive", target=other_name)
        pid = self.pid(self.a)
        (self.b / "first").write_text("data")
        self.server.signal(signal.SIGSTOP)
        (self.b / "late").write_text("data")
        os.kill(pid, signal.SIGKILL)
        self.server.kill()
        self.assertIn("not all is written", run(PLUMERIA, "umount", self.b, check=False).stderr)
        self.server = self.world.serve(self.store, port=self.server.port)
        self.mount(self.b, target=other_name)
        self.assertEqual((self.b / "late").read_text(), "data")
        self.mount(self.a)
        self.assert_one_file(self.a / "x", self.b / "x")

    def test_both_outlive_the_daemon(self):
        if harness.KERNEL < (6, 9):
            self.skipTest("needs Linux 6.9")
        self.mount(self.a)
        self.mount(self.b)
        os.kill(self.pid(self.a), signal.SIGKILL)
        self.mount(self.c)
        self.assert_one_file(self.b / "x", self.c / "x")

    def test_a_supervisor_gets_a_process_for_each_mount(self):
        self.mount(self.a)
        pid_file = self.world.directory / "pid"
        self.mount(self.b, "--pid-file", pid_file)
        os.kill(int(pid_file.read_text()), signal.SIGTERM)
        self.eventually(lambda: not pid_file.exists(), 30, "its process ends")
        self.assertEqual([str(one) in harness.mount_table() for one in (self.a, self.b)],
                         [True, False])
        process = harness.Process(self.world, "b", *self.command(self.b, "-f")[1:])
        self.eventually(lambda: "shares the daemon" in process.messages(), 30, "it is mounted")
        self.assert_one_file(self.a / "x", self.b / "x")
        self.assertTrue(process.alive())
        run(PLUMERIA, "umount", self.b)
        self.assertEqual(process.wait(), 0)

    @harness.not_on_a_pool("needs an embedded mount")
    def test_an_embedded_mount_has_no_second(self):
        self.server.stop()
        self.mount(self.a, target=self.store)
        self.assert_refused("mount --bind", self.b, target=self.store)


@harness.not_on_a_pool("needs a served store")
class OfUsers(UserCase):
    def setUp(self):
        super().setUp()
        run("mount", "-t", "tmpfs", "tmpfs", "/run", "-o", "mode=755")
        self.addCleanup(run, "umount", "-l", "/run")
        os.makedirs(f"/run/user/{harness.NOBODY}")
        os.chown(f"/run/user/{harness.NOBODY}", harness.NOBODY, harness.NOBODY)
        self.address = self.serve()

    def test_the_mount_of_a_user_neither_shares_nor_is_shared(self):
        usual = ("env", "-u", "PLUMERIA_RUN", "-u", "XDG_RUNTIME_DIR")
        user, root = (*usual, *self.plumeria), (*usual, PLUMERIA)
        other_name = self.address.replace("/socket", "/./socket")
        trust = ("--log", "/dev/null", "--server-user", harness.NOBODY)
        for first, second in (user, user), (root, user), (user, root):
            run(*first, "mount", self.address, self.point("a"), *trust)
            done = run(*second, "mount", other_name, self.point("b"), *trust, check=False)
            self.assertRegex(done.stderr, f"mounted at {self.home}/a already.*-o separate")
            run(*first, "umount", self.home / "a")


if __name__ == "__main__":
    harness.main()
