#!/usr/bin/env python3
"""A session that has lost a change fails until `plumeria sync` says so, and no other does."""
import concurrent.futures
import contextlib
import errno
import functools
import mmap
import os
import pathlib
import signal
import subprocess
import threading
import time
from unittest import mock

import harness
from harness import PLUMERIA, run


def write(path):
    with open(path, "r+b", buffering=0) as file:
        file.write(b"new")


def write_in_a_thread(path):
    with concurrent.futures.ThreadPoolExecutor() as threads:
        threads.submit(write, path).result()


def store(path):
    with open(path, "r+b") as file:
        pages = mmap.mmap(file.fileno(), 0)
    with pages:
        pages[:3] = b"new"


def write_and_keep_open(path):
    fd = os.open(path, os.O_WRONLY)
    os.write(fd, b"new")
    return fd


def shell(command, argument):
    subprocess.run(["sh", "-c", command, argument], check=True, stderr=subprocess.DEVNULL)


def sync(path):
    fd = os.open(path, os.O_RDONLY)
    try:
        os.fdatasync(fd)
    finally:
        os.close(fd)


def become_nobody(directory):
    """Returns a descriptor of the program, whose directory may be closed to that user."""
    program = os.open(PLUMERIA, os.O_RDONLY)
    os.chdir(directory)
    os.setuid(harness.NOBODY)
    return program


def sync_command(program):
    done = run(f"/proc/self/fd/{program}", "sync", ".", pass_fds=[program], check=False)
    return done.returncode, done.stderr


CHANGES = {"write": (write,), "thread": (write_in_a_thread,), "store": (store,),
           "truncate": (os.truncate, 9), "chmod": (os.chmod, 0o600), "unlink": (os.unlink,),
           "utime": (os.utime, (1, 1))}


class NeedsTheServer(Exception):
    """The changes took so long that the mount had to ask for the disk's free space again."""


def repeated_if_slow(test):
    @functools.wraps(test)
    def repeat(self):
        for _ in range(5):
            with contextlib.suppress(NeedsTheServer):
                return test(self)
            self.world.end_round()
        return test(self)
    return repeat


@harness.stops_daemons
@harness.not_on_a_pool("it stops the server to keep changes from becoming durable")
class LostChanges(harness.Case):
    def start(self, *options):
        self.server = self.world.serve(self.world.mkfs("store", "--lease", 600))
        self.a = self.world.mount(self.server, "a", *options)
        for name in ("spare", "contested", *CHANGES):  # A small file needs nothing but its inode.
            (self.a / name).write_bytes(bytes(8192 if name == "write" else 3))
        run(PLUMERIA, "sync", self.a.path)

    @contextlib.contextmanager
    def losing(self):
        """What the block changes is lost, because it follows a change that another mount overrules.
        It can use only the locks that the mount has."""
        first = self.hands()
        lease = self.a.status()["mount"]["lease"]["number"]
        for name in "contested", "spare":  # The mount then knows that the disk has space.
            write(self.a / name)
            sync(self.a / name)
        self.server.signal(signal.SIGSTOP)
        resume = threading.Timer(5, self.server.signal, [signal.SIGCONT])
        began = time.monotonic()
        resume.start()
        first.do(write, self.a / "contested")
        yield
        resume.cancel()
        if time.monotonic() - began > 4:
            raise NeedsTheServer()
        self.a.signal(signal.SIGSTOP)
        self.server.kill()
        self.server = self.world.serve(self.server.store, port=self.server.port)
        run(PLUMERIA, "evict", "--now", lease, "--store", self.server.address)
        other = self.world.mount(self.server, "b")
        (other / "contested").write_bytes(b"other")
        other.umount()
        self.a.signal(signal.SIGCONT)
        self.eventually(lambda: "joined again" in self.a.messages() or
                        "onloss=fail" in self.a.messages(), 60, "the mount has noticed")

    def assert_stopped(self, hands):
        for call in 2 * ((write_in_a_thread,), (sync,), (os.utime,), (os.unlink,)):
            self.assertErrno(errno.EIO, hands.do, *call, self.a / "spare")
        hands.do(os.listdir, self.a.path)

    @repeated_if_slow
    def test_each_kind_of_change_is_reported_to_its_session_even_by_a_successor(self):
        self.start()
        authors = {name: self.hands() for name in CHANGES}
        reader, earlier_writer = self.hands(), self.hands()
        earlier_writer.do(write, self.a / "write")
        earlier_writer.do(sync, self.a / "write")
        with self.losing():
            for name, (change, *arguments) in CHANGES.items():
                authors[name].do(change, self.a / name, *arguments)
            reader.do(pathlib.Path.read_bytes, self.a / "spare")
        reader.do(write, self.a / "spare")
        earlier_writer.do(write, self.a / "spare")
        self.assert_stopped(authors["write"])
        self.a.take_over()
        for name, author in authors.items():
            with self.subTest(name):
                self.assert_stopped(author)
        self.assertIn(str(self.a / "write"), self.a.acknowledge())
        run(PLUMERIA, "sync", self.a.path)
        for name, author in authors.items():
            author.do(os.mkdir, self.a / f"after-{name}")
        self.a.umount()

    @repeated_if_slow
    def test_a_script_hears_of_the_loss_of_a_command_in_another_group(self):
        self.start()
        script, other = self.hands(), self.hands()
        with self.losing():
            script.do(shell, 'timeout 9 sh -c \'echo new 1<>"$0"\' "$0"; :', self.a / "store")
        other.do(shell, 'mkdir "$0"', self.a / "other")
        self.assert_stopped(script)

    @repeated_if_slow
    def test_a_user_hears_and_acknowledges_only_that_users_losses(self):
        self.start()
        os.chmod(self.a.path, 0o777)
        os.chmod(self.a / "store", 0o666)
        run(PLUMERIA, "sync", self.a.path)
        root, user = self.hands(), self.hands()
        program = user.do(become_nobody, self.a.path)
        user.do(write, "store")
        user.do(sync, "store")
        with self.losing():
            user.do(write, "store")
            root.do(write, self.a / "write")
        self.assertErrno(errno.EIO, user.do, os.mkdir, "next")
        code, said = user.do(sync_command, program)
        self.assertEqual(code, 1)
        self.assertIn(str(self.a / "store"), said)
        self.assertNotIn(str(self.a / "write"), said)
        self.assertEqual(user.do(sync_command, program), (0, ""))
        user.do(os.mkdir, "next")
        self.assert_stopped(root)
        self.assertIn(str(self.a / "write"), self.a.acknowledge())

    @repeated_if_slow
    def test_a_loss_outlasts_the_daemon_and_an_unmount_which_fails(self):
        self.start("-o", "nosurvive")
        author = self.hands()
        with self.losing():
            author.do(write, self.a / "write")
        self.assert_stopped(author)
        self.a.signal(signal.SIGKILL)
        self.a.wait()
        self.a.detach()
        self.a = self.world.mount(self.server, "a")
        self.assert_stopped(author)
        author.kill()
        done = run(PLUMERIA, "umount", self.a.path, check=False)
        self.assertEqual(done.returncode, 1)
        self.assertIn(str(self.a / "write"), done.stderr)
        self.assertEqual(self.a.wait(), 0)
        self.a = self.world.mount(self.server, "a")
        self.assertIn(str(self.a / "write"), self.a.acknowledge())
        self.a.umount()

    @repeated_if_slow
    def test_a_later_session_with_the_same_id_is_not_stopped(self):
        self.start()
        author = self.hands()
        with self.losing():
            author.do(write, self.a / "write")
        self.assert_stopped(author)
        author.kill()
        for _ in range(100):  # Any other process may get the id.
            pathlib.Path("/proc/sys/kernel/ns_last_pid").write_text(str(author.process.pid - 1))
            stranger = self.hands()
            if stranger.process.pid == author.process.pid:
                break
            stranger.kill()
        else:
            self.skipTest("the id has gone to another process")
        stranger.do(os.mkdir, self.a / "next")
        self.a.acknowledge()

    @repeated_if_slow
    def test_close_fails_for_the_writer_and_nobody_uses_up_the_report_by_looking(self):
        self.start()
        author, looker, mover = self.hands(), self.hands(), self.hands()
        with self.losing():
            fd = author.do(write_and_keep_open, self.a / "write")
        self.assertErrno(errno.EIO, looker.do, os.stat, self.a / "write")
        self.assertErrno(errno.EIO, author.do, os.close, fd)
        self.assertErrno(errno.EIO, mover.do, os.rename, self.a / "write", self.a / "spare")
        mover.do(os.rename, self.a / "write", self.a / "spare")

    @repeated_if_slow
    def test_a_daemon_that_cannot_see_its_callers_stops_the_user(self):
        run("mount", "--bind", "--make-shared", self.world.directory, self.world.directory)
        self.world.cleanups.append(lambda: run("umount", "-l", self.world.directory))
        with mock.patch.object(harness, "CONTAINED", True):
            self.start()
        os.chmod(self.a.path, 0o777)
        author, same_user, other_user = self.hands(), self.hands(), self.hands()
        other_user.do(os.chdir, self.a.path)
        other_user.do(os.setuid, harness.NOBODY)
        with self.losing():
            author.do(os.close, author.do(write_and_keep_open, self.a / "write"))
        other_user.do(os.mkdir, "other")
        self.assert_stopped(same_user)
        self.assert_stopped(author)
        self.a.acknowledge()
        author.do(os.mkdir, self.a / "next")

    @repeated_if_slow
    def test_with_onloss_fail_every_call_fails_until_it_is_mounted_again(self):
        self.start("-o", "onloss=fail")
        self.a.take_over()
        reader = self.hands()
        fd = reader.do(os.open, self.a / "chmod", os.O_RDONLY)
        reader.do(os.pread, fd, 1, 0)
        with self.losing():
            write(self.a / "spare")
        for call in ((os.pread, fd, 1, 0), (os.listdir, self.a.path), (os.mkdir, self.a / "new")):
            self.assertErrno(errno.EIO, reader.do, *call)
        reader.do(os.close, fd)
        self.assertIn("onloss=fail", run(PLUMERIA, "status", self.a.path, check=False).stdout)
        self.assertNotEqual(run(PLUMERIA, "umount", self.a.path, check=False).returncode, 0)
        self.a.wait()
        again = self.world.mount(self.server, "a")
        again.acknowledge()
        write(again / "write")

    @harness.slow
    def test_programs_that_copy_a_tree_fail_unless_the_copy_is_whole(self):
        commands = {"mv": "mv $0 $1", "cp": "cp -r $0 $1",
                    "tar": "mkdir $1; tar -cC $0 . | tar -xC $1",
                    "rsync": "rsync -a --remove-source-files $0/ $1"}
        names = [f"{number // 10}/{number}" for number in range(2000)]
        self.start()
        other = self.world.mount(self.server, "b")
        for program, command in commands.items():
            source, target = self.world.directory / program, self.a / program
            for name in names:
                (source / name).parent.mkdir(parents=True, exist_ok=True)
                (source / name).write_bytes(b"data")
            lease = self.a.status()["mount"]["lease"]["number"]
            with subprocess.Popen(["sh", "-c", command, source, target],
                                  stderr=subprocess.DEVNULL, start_new_session=True) as copy:
                replies = self.a.replies()
                while self.a.replies() < replies + 4000 and copy.poll() is None:
                    time.sleep(0.001)
                self.a.signal(signal.SIGSTOP)
                run(PLUMERIA, "evict", "--now", lease, "--store", self.server.address)
                for directory in (other.path, *other.path.glob(f"{program}/**/")):
                    (directory / f"against-{program}").touch()
                self.a.signal(signal.SIGCONT)
            self.a.acknowledge()
            self.assertNotEqual(copy.returncode, 0, program)
        self.assertTrue(all((self.world.directory / "mv" / name).exists() for name in names))


if __name__ == "__main__":
    harness.main()
