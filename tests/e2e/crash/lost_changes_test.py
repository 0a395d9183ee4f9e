#!/usr/bin/env python3
"""A process and its group hear that a change of theirs was lost, and nobody else gets an error."""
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
        for name in ("spare", *CHANGES):  # A small file needs nothing but its inode.
            (self.a / name).write_bytes(bytes(8192 if name == "write" else 3))
        run(PLUMERIA, "sync", self.a.path)

    def hands(self):
        """A process in a group of its own."""
        hands = super().hands()
        hands.do(os.setpgid, 0, 0)
        return hands

    @contextlib.contextmanager
    def losing(self):
        """What the block changes is lost. It can use only the locks that the mount has."""
        lease = self.a.status()["mount"]["lease"]["number"]
        write(self.a / "spare")  # The mount then knows that the disk has space.
        sync(self.a / "spare")
        self.server.signal(signal.SIGSTOP)
        resume = threading.Timer(5, self.server.signal, [signal.SIGCONT])
        began = time.monotonic()
        resume.start()
        yield
        resume.cancel()
        if time.monotonic() - began > 4:
            raise NeedsTheServer()
        self.a.signal(signal.SIGSTOP)
        self.server.kill()
        self.server = self.world.serve(self.server.store, port=self.server.port)
        run(PLUMERIA, "evict", "--now", lease, "--store", self.server.address)
        self.a.signal(signal.SIGCONT)
        self.eventually(lambda: "joined again" in self.a.messages() or
                        "onloss=fail" in self.a.messages(), 60, "the mount has noticed")

    def assert_fails_once(self, hands, *call):
        self.assertErrno(errno.EIO, hands.do, *call)
        hands.do(*call)

    @repeated_if_slow
    def test_each_kind_of_change_is_reported_to_its_process_even_by_a_successor(self):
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
        self.assert_fails_once(authors.pop("write"), write_in_a_thread, self.a / "spare")
        self.assert_fails_once(authors.pop("chmod"), sync, self.a / "spare")
        self.a.take_over()
        for name, author in authors.items():
            with self.subTest(name):
                author.do(os.listdir, self.a.path)
                self.assert_fails_once(author, os.mkdir, self.a / f"after-{name}")

    @repeated_if_slow
    def test_errors_that_programs_ignore_do_not_end_the_notice(self):
        self.start()
        author = self.hands()
        with self.losing():
            fd = author.do(write_and_keep_open, self.a / "write")
        self.assert_fails_once(author, os.utime, self.a / "spare")
        self.assertErrno(errno.EIO, author.do, os.close, fd)
        self.assert_fails_once(author, os.mkdir, self.a / "next")

    @repeated_if_slow
    def test_a_script_hears_of_the_loss_of_a_command_that_has_ended(self):
        self.start()
        scripts, other = [self.hands(), self.hands()], self.hands()
        with self.losing():
            for script, name in zip(scripts, ("store", "thread")):
                script.do(shell, 'echo new 1<>"$0"', self.a / name)
        other.do(shell, 'mkdir "$0"', self.a / "other")
        for number, script in enumerate(scripts):
            with self.assertRaises(subprocess.CalledProcessError):
                script.do(shell, 'mkdir "$0"', self.a / f"done{number}")
            script.do(shell, 'mkdir "$0"', self.a / f"done{number}")
            self.a.take_over()

    @repeated_if_slow
    def test_close_fails_for_the_writer_and_nobody_uses_up_the_report_by_looking(self):
        self.start()
        author, looker, mover = self.hands(), self.hands(), self.hands()
        with self.losing():
            fd = author.do(write_and_keep_open, self.a / "write")
        self.assertErrno(errno.EIO, looker.do, os.stat, self.a / "write")
        self.assertErrno(errno.EIO, author.do, os.close, fd)
        self.assert_fails_once(mover, os.rename, self.a / "write", self.a / "spare")

    @repeated_if_slow
    def test_a_daemon_that_cannot_see_its_callers_tells_the_user_and_the_writer(self):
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
        self.assert_fails_once(same_user, os.mkdir, self.a / "same")
        self.assert_fails_once(author, write_and_keep_open, self.a / "spare")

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
        write(self.world.mount(self.server, "a") / "write")

    @harness.slow
    def test_programs_that_copy_a_tree_fail_unless_the_copy_is_whole(self):
        commands = {"mv": "mv $0 $1", "cp": "cp -r $0 $1",
                    "tar": "mkdir $1; tar -cC $0 . | tar -xC $1",
                    "rsync": "rsync -a --remove-source-files $0/ $1"}
        names = [f"{number // 10}/{number}" for number in range(2000)]
        self.start()
        for program, command in commands.items():
            source, target = self.world.directory / program, self.a / program
            for name in names:
                (source / name).parent.mkdir(parents=True, exist_ok=True)
                (source / name).write_bytes(b"data")
            lease = self.a.status()["mount"]["lease"]["number"]
            with subprocess.Popen(["sh", "-c", command, source, target],
                                  stderr=subprocess.DEVNULL) as copy:
                replies = self.a.replies()
                while self.a.replies() < replies + 4000 and copy.poll() is None:
                    time.sleep(0.001)
                self.a.signal(signal.SIGSTOP)
                run(PLUMERIA, "evict", "--now", lease, "--store", self.server.address)
                self.a.signal(signal.SIGCONT)
            self.eventually(lambda: f"lost changes: lease {lease} has ended" in self.a.messages(),
                            10, f"{program} has lost changes")
            self.assertNotEqual(copy.returncode, 0, program)
        self.assertTrue(all((self.world.directory / "mv" / name).exists() for name in names))


if __name__ == "__main__":
    harness.main()
