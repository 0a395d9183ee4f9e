#!/usr/bin/env python3
"""What a process holds stays alive: a file outlives its last name, whichever mount removes it, and
a working directory follows another mount's rename. What a kernel merely caches keeps no space."""
import ctypes
import errno
import os
import pathlib
import time

import harness

SIZE = 8 << 20
IN_DELETE_SELF = 0x400
SETTLE = 0.6  # seconds in which a mount would free a removed file that nothing protects


def reopened(fd):
    return pathlib.Path(f"/proc/self/fd/{fd}")


def write_large(path):
    with open(path, "wb") as file:
        file.write(os.urandom(SIZE))
        os.fsync(file.fileno())


def replace_often(directory, seconds):
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        (directory / "new").write_text("content")
        os.rename(directory / "new", directory / "f")


class Held(harness.SharedCase):
    def mount(self, *arguments):
        harness.run("mount", *arguments)
        self.addCleanup(harness.run, "umount", arguments[-1])

    def let_them_be_freed(self):
        time.sleep(SETTLE)
        for i in range(20):
            (self.sides[i % 2] / f"filler{i}").write_text("other")

    def test_a_bind_mount_keeps_a_file_that_is_replaced(self):
        targets = [self.world.directory / f"bound{i}" for i in range(2)]
        for side, target in zip(self.sides, targets):
            (self.a / target.name).write_text("old")
            target.touch()
            self.mount("--bind", self.a / target.name, target)
            (side / "new").write_text("new")
            os.rename(side / "new", side / target.name)
        self.let_them_be_freed()
        for target in targets:
            self.assertEqual(target.read_text(), "old")
            target.write_text("written")
            self.assertEqual(target.read_text(), "written")
            self.assertEqual((self.a / target.name).read_text(), "new")

    def test_o_path_keeps_a_removed_file_and_symlink(self):
        held = []
        for side in self.sides:
            (self.a / "f").write_text("old")
            os.symlink("target", self.a / "s")
            held.append([self.open(self.a / name, os.O_PATH | os.O_NOFOLLOW) for name in "fs"])
            for name in "fs":
                os.unlink(side / name)
        self.let_them_be_freed()
        for file, link in held:
            self.assertEqual(os.fstat(file).st_nlink, 0)
            os.chmod(reopened(file), 0o600)
            os.truncate(reopened(file), 2)
            self.assertEqual(reopened(file).read_text(), "ol")
            self.assertEqual(os.readlink("", dir_fd=link), "target")

    def test_an_open_fifo_outlives_its_name(self):
        fifos = []
        for side in self.sides:
            os.mkfifo(self.a / "p")
            fifos.append(self.open(self.a / "p", os.O_RDWR))
            os.unlink(side / "p")
        self.let_them_be_freed()
        for fifo in fifos:
            os.write(fifo, b"through")
            os.fchmod(fifo, 0o600)
            self.assertEqual((os.fstat(fifo).st_nlink, os.read(fifo, 10)), (0, b"through"))

    def test_a_removed_working_directory_is_empty(self):
        shell = self.hands()
        os.mkdir(self.a / "d")
        shell.do(os.chdir, self.a / "d")
        os.rmdir(self.b / "d")
        self.let_them_be_freed()
        self.assertEqual(shell.do(os.stat, ".").st_nlink, 0)
        self.assertEqual(shell.do(os.listdir, "."), [])
        self.assertErrno(errno.ENOENT, shell.do, os.mkdir, "below")

    def test_a_file_that_is_replaced_all_the_time_can_always_be_read(self):
        (self.a / "f").write_text("content")
        writer = self.hands()
        writer.begin(replace_often, self.b, 1.5)
        while not writer.is_done():
            self.assertEqual((self.a / "f").read_text(), "content")
        writer.result()

    def check_working_directory(self, seconds):
        """getcwd(2) sends no request, so polling it does not help the kernel."""
        os.makedirs(self.a / "from/d/below")
        os.mkdir(self.a / "to")
        shell = self.hands()
        shell.do(os.chdir, self.a / "from/d/below")
        moves = [("from/d", "from/e", "from/e"), ("from/e", "to/d", "to/d"), ("to", "up", "up/d")]
        for source, target, place in moves:
            os.rename(self.b / source, self.b / target)
            os.mkdir(self.b / source)
            deadline = time.monotonic() + seconds
            while shell.do(os.getcwd) != str(self.a / place / "below"):
                self.assertLess(time.monotonic(), deadline, shell.do(os.getcwd))
                time.sleep(0.01)

    def test_a_working_directory_follows_renames(self):
        self.check_working_directory(harness.limit(5))

    @harness.alone
    def test_it_has_followed_when_the_rename_returns(self):
        self.check_working_directory(0)

    def test_mounts_below_a_renamed_directory_stay(self):
        os.makedirs(self.a / "from/d/inside")
        os.mkdir(self.a / "to")
        harness.run("mount", "-t", "tmpfs", "none", self.a / "from/d/inside")
        self.addCleanup(harness.unmount_below, self.a)
        (self.a / "from/d/inside/f").write_text("in tmpfs")
        os.rename(self.b / "from/d", self.b / "to/e")
        self.assertEqual((self.a / "to/e/inside/f").read_text(), "in tmpfs")
        self.assertEqual(os.listdir(self.a / "from"), [])
        self.assertEqual(os.listdir(self.b / "to/e/inside"), [])


@harness.not_on_a_pool("measures the store's directory")
class Space(harness.Case):
    def setUp(self):
        super().setUp()
        self.server, self.a, self.b = self.world.served_pair()
        write_large(self.a / "f")
        self.full = self.used()

    def used(self):
        return int(harness.run("du", "-sB1", self.server.store, check=False).stdout.split()[0])

    def is_back(self):
        return self.used() < self.full - SIZE // 2

    def test_a_file_that_is_only_cached_elsewhere_is_freed(self):
        os.unlink(self.b / "f")
        self.eventually(self.is_back, 10, "the space comes back")

    def test_a_file_that_was_cached_under_an_earlier_name_is_freed(self):
        os.rename(self.b / "f", self.b / "g")
        os.unlink(self.b / "g")
        self.eventually(self.is_back, 10, "the space comes back")

    def test_a_file_that_is_only_watched_is_freed(self):
        libc = ctypes.CDLL(None)
        watcher = libc.inotify_init1(os.O_CLOEXEC)
        try:
            watch = libc.inotify_add_watch(watcher, bytes(self.a / "f"), IN_DELETE_SELF)
            self.assertGreater(watch, 0)
            os.unlink(self.b / "f")
            self.eventually(self.is_back, 15, "the space comes back")
        finally:
            os.close(watcher)

    @harness.slow
    def test_a_held_file_is_freed_later_though_its_remover_has_left(self):
        fd = os.open(self.a / "f", os.O_PATH)
        try:
            os.unlink(self.b / "f")
            self.b.umount()
            time.sleep(6)  # The other mount adopts the orphan.
            self.assertFalse(self.is_back())
            self.assertEqual(len(reopened(fd).read_bytes()), SIZE)
        finally:
            os.close(fd)
        self.eventually(self.is_back, 10, "the space comes back")


if __name__ == "__main__":
    harness.main()
