#!/usr/bin/env python3
"""File handles (name_to_handle_at(2)), as NFS servers use them. A handle finds its file on every
mount, also after a rename and after mounting again."""
import errno
import os
import time

import harness
from harness.file_handles import content_of, handle_of, open_handle

INODES_PER_ALLOC_GROUP = 8192  # docs/reference/format.md, "Allocation"


def forget_names():
    with open("/proc/sys/vm/drop_caches", "w", encoding="ascii") as file:
        file.write("2")


class Handles(harness.SharedCase):
    def test_a_handle_is_good_on_each_mount(self):
        (self.a / "f").write_bytes(b"content")
        handle = handle_of(self.a / "f")
        for mount in self.mounts:
            self.assertEqual(content_of(mount, handle), b"content")
        os.mkdir(self.b / "d")
        os.rename(self.b / "f", self.b / "d" / "g")
        forget_names()
        for mount in self.mounts:
            self.assertEqual(content_of(mount, handle), b"content")
        os.unlink(self.a / "d" / "g")
        forget_names()
        for mount in self.mounts:
            with self.assertRaises(OSError) as caught:
                content_of(mount, handle)
            self.assertEqual(caught.exception.errno, errno.ESTALE)

    def test_a_handle_is_stale_before_its_file_is_freed(self):
        for _ in range(100):
            os.mknod(self.b / "f")
            handle = handle_of(self.a / "f")
            os.unlink(self.a / "f")
            self.assertErrno(errno.ESTALE, content_of, self.mounts[0], handle)

    def test_directories_have_their_parents(self):
        os.makedirs(self.a / "x" / "y" / "z")
        (self.a / "x" / "y" / "z" / "f").write_bytes(b"1")
        handle = handle_of(self.a / "x" / "y" / "z")
        forget_names()
        for mount in self.mounts:
            fd = open_handle(mount, handle, os.O_RDONLY | os.O_DIRECTORY)
            try:
                self.assertEqual(os.listdir(fd), ["f"])
                self.assertTrue(os.readlink(f"/proc/self/fd/{fd}").endswith("/x/y/z"))
            finally:
                os.close(fd)

    def test_a_number_used_again_is_another_file(self):
        handles = []
        for i in range(300):
            (self.a / "f").write_bytes(b"%d" % i)
            handles.append(handle_of(self.a / "f"))
            os.unlink(self.a / "f")
        forget_names()
        for handle in handles:
            for mount in self.mounts:
                with self.assertRaises(OSError) as caught:
                    content_of(mount, handle)
                self.assertEqual(caught.exception.errno, errno.ESTALE)


    def test_no_other_file_gets_a_number_that_the_kernel_knows(self):
        """An open(2) that has already looked up its path must not open a file created since."""
        (self.a / "f").write_bytes(b"old")
        fd = self.open(self.a / "f", os.O_PATH)
        number = os.stat(self.a / "f").st_ino
        os.unlink(self.a / "f")
        for _ in range(INODES_PER_ALLOC_GROUP + 100):
            os.close(os.open(self.a / "g", os.O_CREAT | os.O_EXCL | os.O_RDWR))
            self.assertNotEqual(os.stat(self.a / "g").st_ino, number)
            os.unlink(self.a / "g")
        self.assertEqual(os.read(self.open(f"/proc/self/fd/{fd}", os.O_RDONLY), 10), b"old")

    def test_a_number_used_again_by_the_other_is_given_up_at_once(self):
        """Though the kernel of this mount had the file that had it before."""
        numbers = set()
        for i in range(50):
            (self.a / f"f{i}").touch()
            os.stat(self.b / f"f{i}")
            numbers.add(os.stat(self.a / f"f{i}").st_ino)
        for i in range(50):
            os.unlink(self.a / f"f{i}")
        time.sleep(1)  # They are freed when the other kernel has forgotten them.
        for i in range(INODES_PER_ALLOC_GROUP):
            new = f"new{i}"
            (self.a / new).touch()
            if os.stat(self.a / new).st_ino in numbers:
                break
        self.assertIn(os.stat(self.a / new).st_ino, numbers)
        begin = time.monotonic()
        for i in range(10):
            self.assertEqual((self.b / new).read_text(), str(i - 1) if i else "")
            if i % 2:
                forget_names()
            os.chmod(self.a / new, 0o600 + i)
            self.assertEqual(os.stat(self.b / new).st_mode & 0o777, 0o600 + i)
            (self.a / new).write_text(str(i))
        self.assertLess(time.monotonic() - begin, 10)  # No lease had to expire.


class Root(harness.Case):
    def test_a_directory_is_moved_into_a_root_that_was_found_as_a_parent(self):
        _, a, b = self.world.served_pair()
        os.makedirs(a / "old/d/below")
        os.mkdir(a / "unseen")
        os.close(open_handle(b, handle_of(a / "unseen")))
        os.stat(b / "old/d")
        os.rename(a / "old/d", a / "d")
        began = time.monotonic()
        os.stat(b / "d/below")
        self.assertLess(time.monotonic() - began, 1.5)  # It gave up after 2 s.


class Remount(harness.Case):
    def test_a_handle_outlives_its_mount(self):
        store = self.world.mkfs()
        mount = self.world.mount(store, "m")
        (mount / "d").mkdir()
        (mount / "d" / "f").write_bytes(b"content")
        handle = handle_of(mount / "d" / "f")
        mount.umount()
        mount = self.world.mount(store, "m")
        self.assertEqual(content_of(mount, handle), b"content")
        mount.umount()


if __name__ == "__main__":
    harness.main()
