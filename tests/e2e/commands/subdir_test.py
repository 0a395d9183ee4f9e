#!/usr/bin/env python3
"""-o subdir=PATH: a mount whose root is a directory of the store."""
import errno
import itertools
import os
import stat

import harness
from harness import PLUMERIA, run
from harness.file_handles import content_of, handle_of, open_handle


class Subdirectory(harness.Case):
    def setUp(self):
        super().setUp()
        self.server = self.world.serve(self.world.mkfs())
        self.whole = self.world.mount(self.server, "whole")
        self.home = self.whole / "home/ada"
        os.makedirs(self.home / "work")
        (self.home / "note").write_text("first")
        (self.whole / "outside").write_text("outside")
        self.part = self.world.mount(self.server, "part", "-o", "subdir=/home/./ada/")

    def assert_sound(self):
        self.assertEqual(self.part.status()["kernel"]["failed_invalidations"], 0)
        for mount in (self.part, self.whole):
            mount.umount()
        self.server.stop()
        self.world.fsck(self.server.store)

    def test_it_shows_that_directory_and_stays_coherent(self):
        part, home = self.part, self.home
        self.assertEqual(part.status()["subdir"], "/home/ada")
        self.assertEqual(sorted(os.listdir(part.path)), ["note", "work"])
        self.assertEqual(os.stat(part.path).st_ino, os.stat(home).st_ino)
        self.assertFalse((part / "new").exists())
        (home / "new").write_text("new")
        self.assertEqual((part / "new").read_text(), "new")
        os.unlink(home / "new")
        self.assertFalse((part / "new").exists())
        os.chmod(home, 0o711)
        self.assertEqual(stat.S_IMODE(os.stat(part.path).st_mode), 0o711)
        os.rename(part / "note", part / "work/note")
        os.rename(part / "work/note", part / "back")
        self.assertEqual((home / "back").read_text(), "first")
        self.assert_sound()

    def test_the_kernel_follows_truncations_and_renames(self):
        (self.home / "note").write_bytes(b"x" * 100_000)
        fd = os.open(self.part / "note", os.O_RDONLY)
        for size in (100_000, 50_000, 10):
            os.truncate(self.home / "note", size)
            self.assertEqual(os.pread(fd, 200_000, 0), b"x" * size)
        os.close(fd)
        hands = self.hands()
        hands.do(os.chdir, self.part / "work")
        os.mkdir(self.home / "old")
        os.rename(self.home / "work", self.home / "old/work")
        self.eventually(lambda: hands.do(os.getcwd) == str(self.part / "old/work"), 2, "it follows")
        os.rename(self.home / "old/work", self.whole / "work")
        self.assertEqual(os.listdir(self.part / "old"), [])
        hands.do(os.mknod, "made outside")
        self.assertEqual(os.listdir(self.whole / "work"), ["made outside"])
        hands.kill()
        self.assert_sound()

    def test_it_keeps_its_directory_through_a_rename_and_a_removal(self):
        moved = self.whole / "moved"
        os.rename(self.home, moved)
        os.mkdir(self.home)
        self.assertEqual((self.part / "note").read_text(), "first")
        number = os.stat(moved).st_ino
        run("rm", "-r", moved)
        for name in range(50):
            os.mkdir(self.home / str(name))
            self.assertNotEqual(os.stat(self.home / str(name)).st_ino, number)
        self.assertEqual(os.stat(self.part.path).st_nlink, 0)
        self.assertErrno(errno.ENOENT, os.mknod, self.part / "new")
        self.assert_sound()

    def test_file_handles_work_but_find_no_directory_above(self):
        os.mkdir(self.home / "unseen")
        fd = open_handle(self.part, handle_of(self.home / "unseen"))
        self.assertEqual(os.readlink(f"/proc/self/fd/{fd}"), str(self.part / "unseen"))
        os.close(fd)
        self.assertErrno(errno.ESTALE, open_handle, self.part, handle_of(self.whole / "home"))
        # This is why docs/guide/nfs.md calls it no boundary.
        self.assertEqual(content_of(self.part, handle_of(self.whole / "outside")), b"outside")
        self.assert_sound()

    def test_snapshots_show_the_same_directory(self):
        run(PLUMERIA, "snapshot", "create", self.part.path, "monday")
        (self.part / "note").write_text("second")
        self.assertEqual(sorted(os.listdir(self.part / ".snapshots/monday")), ["note", "work"])
        self.assertEqual((self.part / ".snapshots/monday/note").read_text(), "first")
        past = self.world.mount(self.server, "past", "-o", "snapshot=monday,subdir=home/ada")
        self.assertEqual((past / "note").read_text(), "first")
        past.umount()
        os.mkdir(self.whole / "later")
        later = self.world.mount(self.server, "later", "-o", "subdir=later")
        self.assertErrno(errno.ENOENT, os.stat, later / ".snapshots/monday")
        later.umount()
        self.assert_sound()

    def test_snapshots_follow_the_directory_and_not_its_name(self):
        moved = self.whole / "moved"
        run(PLUMERIA, "snapshot", "create", self.whole.path, "before")
        os.rename(self.home, moved)
        os.makedirs(self.home / "secret")
        run(PLUMERIA, "snapshot", "create", self.whole.path, "after")
        renamed = self.world.mount(self.server, "renamed", "-o", "subdir=moved")
        self.part.take_over()
        for mount, name in itertools.product((self.part, renamed), ("before", "after")):
            self.assertCountEqual(os.listdir(mount / ".snapshots" / name), ["note", "work"])
        heir = self.world.mount(self.server, "heir", "-o", "subdir=home/ada")
        self.assertEqual(os.listdir(heir / ".snapshots/after"), ["secret"])
        self.assertErrno(errno.ENOENT, os.listdir, heir / ".snapshots/before")
        run("rm", "-r", moved)
        run(PLUMERIA, "snapshot", "create", self.whole.path, "removed")
        self.assertErrno(errno.ENOENT, os.listdir, self.part / ".snapshots/removed")

    def test_a_part_does_not_stand_for_all_files_of_a_snapshot(self):
        run(PLUMERIA, "snapshot", "create", self.whole.path, "monday")
        bound, link, point = (self.world.directory / name for name in ("bound", "link", "point"))
        point.mkdir()
        link.symlink_to(self.home)
        run("mount", "--bind", "--mkdir", self.home, bound)
        for part in (self.home, self.home / "note", self.part.path, bound, link, ".",
                     self.whole / ".snapshots/monday/home"):
            done = run(PLUMERIA, "snapshot", "send", part, "monday", check=False, cwd=self.home)
            self.assertEqual((done.returncode, done.stdout), (2, ""), part)
            self.assertRegex(done.stderr, f"only a part.*{self.server.address}")
        past = self.world.mount(self.home, "past", "-o", "snapshot=monday")
        self.assertIn("the whole snapshot is mounted", past.messages())
        run("mount", "--bind", self.whole.path, point)
        for root in f"{self.whole.path}/", "../..", point:
            sent = run(PLUMERIA, "snapshot", "send", root, "monday", cwd=self.home, errors="ignore")
            self.assertIn("outside", sent.stdout)

    def test_a_wrong_path_is_named_and_leaves_no_lease(self):
        os.symlink("home", self.whole / "link")
        point = self.world.directory / "wrong"
        point.mkdir()
        for path, code, words in (("home/bob/x", 1, "/home/bob: no such file"),
                                  ("outside", 1, "/outside: not a directory"),
                                  ("link/ada", 1, "/link: not a directory"),
                                  ("home/../home", 2, 'must not contain ".."'),
                                  ("", 2, "needs the path")):
            done = run(PLUMERIA, "mount", self.server.address, point, "-o", f"subdir={path}",
                       "--log", self.world.directory / "log", check=False)
            self.assertEqual(done.returncode, code, done.stderr)
            self.assertIn(words, done.stderr)
            self.eventually(lambda: str(point) not in harness.mount_table(), 5, "it is unmounted")
        self.eventually(lambda: len(self.server.status()["server"]["leases"]) == 2, 5, "two leases")
        self.assertEqual(self.server.status()["server"]["expired"], 0)


@harness.not_on_a_pool("an embedded mount")
class Embedded(harness.Case):
    def test_a_store_of_this_machine(self):
        store = self.world.mkfs()
        mount = self.world.mount(store, "m")
        os.mkdir(mount / "d")
        mount.umount()
        run(PLUMERIA, "mount", store, mount.path, "-o", "subdir=none", "--foreground", check=False)
        self.assertTrue(self.world.status(store)["store"]["was_clean"])
        mount = self.world.mount(store, "m", "-o", "subdir=d")
        (mount / "f").write_text("x")
        mount.umount()
        self.assertEqual((self.world.mount(store, "m") / "d/f").read_text(), "x")

    def test_snapshots_do_not_show_a_former_owner_of_the_inode_number(self):
        store = self.world.mkfs()
        mount = self.world.mount(store, "m")
        os.makedirs(mount / "d/secret")
        number = os.stat(mount / "d").st_ino
        run(PLUMERIA, "snapshot", "create", mount.path, "monday")
        run("rm", "-r", mount / "d")
        mount.umount()
        mount = self.world.mount(store, "m")
        os.mkdir(mount / "d")
        self.assertEqual(os.stat(mount / "d").st_ino, number)
        mount.umount()
        mount = self.world.mount(store, "m", "-o", "subdir=d")
        self.assertErrno(errno.ENOENT, os.listdir, mount / ".snapshots/monday")


if __name__ == "__main__":
    harness.main()
