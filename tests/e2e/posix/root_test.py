#!/usr/bin/env python3
"""The root directory of a mount (docs/design/kernel.md, "The root")."""
import errno
import os
import pathlib
import time

import harness
from harness import NOBODY, PLUMERIA, run
from harness.confined import ConfinedMount
from harness.file_handles import content_of, handle_of, open_handle
from xattrs_test import ACCESS, MASK, OTHER, OWNER, OWNING_GROUP, USER, acl

CALLS = 1000
REQUESTS_PER_SECOND_MAX = 30  # Names, attributes and lists time out, and the lease is renewed.


def make_file(mount):
    os.mkdir(mount / "d")
    (mount / "d/f").write_bytes(b"content")
    return mount / "d/f"


class Paths(harness.Case):
    def setUp(self):
        super().setUp()
        for directory in (self.world.directory, self.world.directory.parent):
            directory.chmod(0o755)
        self.store = self.world.mkfs()

    def assert_cached_for_a_user(self, mount, path):
        before, began = mount.replies(), time.monotonic()
        with harness.nobody():
            for _ in range(CALLS):
                os.stat(path)
        self.assertLess(mount.replies() - before,
                        REQUESTS_PER_SECOND_MAX * (1 + time.monotonic() - began))

    def test_an_embedded_mount_and_its_snapshot(self):
        mount = self.world.mount(self.store, "m")
        self.assert_cached_for_a_user(mount, make_file(mount))
        run(PLUMERIA, "snapshot", "create", self.store, "monday")
        past = self.world.mount(self.store, "past", "-o", "snapshot=monday")
        self.assert_cached_for_a_user(past, past / "d/f")

    def test_served_mounts(self):
        server = self.world.serve(self.store)
        mount = self.world.mount(server, "m")
        self.assert_cached_for_a_user(mount, make_file(mount))
        for options, path in (("subdir=d", "f"), ("nosyncfs", "d/f"), ("ro,idmap", "d/../d/f")):
            with self.subTest(options):
                other = self.world.mount(server, options, "-o", options)
                self.assert_cached_for_a_user(other, other / path)

    @harness.slow
    def test_with_an_option_a_desktop_moves_files_to_the_trash(self):
        home = self.world.directory / "home"
        home.mkdir()
        mount = self.world.mount(self.world.serve(self.store), "m", "-o", "trash")
        make_file(mount)
        run("gio", "trash", mount / "d/f", env={**os.environ, "HOME": home, "GIO_USE_VFS": "local"})
        self.assertEqual((mount / ".Trash-0/files/f").read_bytes(), b"content")
        mount.take_over()
        self.assertEqual(run("findmnt", "-no", "FSROOT", mount.path).stdout, "/\n")

    def test_a_shared_mount_point(self):
        """The daemon is in another namespace, from which exactly one mount arrives."""
        point = self.world.directory / "m"
        point.mkdir()
        run("mount", "--bind", "--make-shared", point, point)
        command = ["unshare", "--mount", "--propagation=unchanged", PLUMERIA]
        mount = ConfinedMount(command, self.world, self.store, "m")
        self.assertEqual(run("findmnt", "-no", "TARGET", "-S", self.store).stdout, f"{point}\n")
        self.assert_cached_for_a_user(mount, make_file(mount))
        self.assertEqual(mount.umount(), "")

    def test_another_mount_changes_the_access_control_list(self):
        server = self.world.serve(self.store)
        a = self.world.mount(server, "a")
        make_file(a)
        for b, root, path in ((self.world.mount(server, "whole"), a.path, "d/f"),
                              (self.world.mount(server, "part", "-o", "subdir=d"), a / "d", "f"),
                              (self.world.mount_plain(server, "plain"), a.path, "d/f")):
            for rights in (5, 0, 5, 4, 1):  # The mode stays as it is.
                os.setxattr(root, ACCESS, acl((OWNER, 7), (USER, rights, NOBODY), (OWNING_GROUP, 5),
                                              (MASK, 5), (OTHER, 5)))
                with harness.nobody():
                    self.assertEqual(os.path.exists(b / path), bool(rights & os.X_OK), b.path)


class InnerAndPlain(harness.Case):
    def test_they_have_the_same_flags(self):
        server = self.world.serve(self.world.mkfs())
        for flags in ("rw", "ro,nosuid,noatime", "nodev,noexec,sync,relatime,nodiratime"):
            mounts = [self.world.mount(server, flags, "-o", flags),
                      self.world.mount_plain(server, f"plain,{flags}", "-o", flags)]
            self.assertEqual(*(run("findmnt", "-nvo", "SOURCE,FSTYPE,OPTIONS", mount.path).stdout
                               for mount in mounts))

    def test_only_the_handle_of_the_root_differs(self):
        server, a, b = self.world.served_pair()
        plain = self.world.mount_plain(server, "plain")
        self.assertEqual(content_of(b, handle_of(make_file(plain))), b"content")
        for mount, source, path in ((b, a, ""), (b, plain, "d"), (plain, plain, "")):
            fd = open_handle(mount, handle_of(source / path))
            self.addCleanup(os.close, fd)
            self.assertEqual(pathlib.Path(f"/proc/self/fd/{fd}").readlink(), mount / path)
        self.assertErrno(errno.ESTALE, open_handle, plain, handle_of(b.path))
        self.assertErrno(errno.ESTALE, open_handle, b, handle_of(plain.path))

    def test_a_name_too_long_for_fsconfig_is_mounted_plain(self):
        (self.world.directory / ("x" * 255)).mkdir()
        mount = self.world.mount(self.world.mkfs("x" * 255 + "/store"), "m")
        self.assertEqual(make_file(mount).read_bytes(), b"content")

    def test_the_daemon_finds_a_covered_root_that_was_opened_by_its_handle(self):
        """Opening it has made the inner root's dentry expire."""
        _, a, b = self.world.served_pair()
        make_file(b)
        root = open_handle(a, handle_of(a.path))
        self.addCleanup(os.close, root)
        run("mount", "--bind", a / "d", a.path)
        fd = self.open(a / "f", os.O_RDONLY)
        self.assertEqual(os.pread(fd, 100, 0), b"content")
        os.truncate(b / "d/f", 1)
        self.assertEqual(os.pread(fd, 100, 0), b"c")
        self.assertEqual(os.fstat(root).st_mode, b.path.stat().st_mode)
        self.assertNotIn("in the kernel", a.messages())


if __name__ == "__main__":
    harness.main()
