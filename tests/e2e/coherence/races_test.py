#!/usr/bin/env python3
"""Two processes use one mount, and the kernel may process their replies out of order. Once both are
done, the kernel's cache must be right (docs/design/kernel.md, "Replies in flight")."""
import ctypes
import mmap
import os
import struct
import time

import harness
from harness.posix_tree import AT_FDCWD, KEEP_SIZE, PUNCH

SECONDS = 10 if harness.LONG else 1.5
PAGE = mmap.PAGESIZE
STATX_BASIC_STATS, AT_STATX_FORCE_SYNC = 0x7ff, 0x2000
libc = ctypes.CDLL(None, use_errno=True)
busy = mmap.mmap(-1, 1)  # shared with all Hands


def rounds():
    end = time.monotonic() + SECONDS
    while time.monotonic() < end:
        yield


def attributes(path, flags=0):
    """Links, owner, group and mode; size and blocks; ctime and mtime."""
    found = ctypes.create_string_buffer(256)
    assert libc.statx(AT_FDCWD, bytes(path), flags, STATX_BASIC_STATS, found) == 0
    return struct.unpack_from("=16xIIIH10xQQ40xqI4xqI", found)


def next_entries(fd):
    """By one call of getdents(2): the inodes of names."""
    buffer = ctypes.create_string_buffer(32768)
    length, at, entries = libc.getdents64(fd, buffer, len(buffer)), 0, {}
    assert length >= 0, os.strerror(ctypes.get_errno())
    while at < length:
        inode, size = struct.unpack_from("=Q8xH", buffer, at)
        entries[buffer[at + 19:at + size].split(b"\0")[0].decode()] = inode
        at += size
    return entries


def compute():
    for _ in rounds():
        pass


def look_while_busy(path, tell):
    os.write(tell, b"x")
    while busy[0]:
        os.stat(path)


def link_and_unlink(path):
    for _ in rounds():
        os.link(path, f"{path}.link")
        os.unlink(f"{path}.link")


def store_twice(path):
    for _ in range(2):
        with open(path, "r+b") as file, mmap.mmap(file.fileno(), PAGE) as mapped:
            mapped[150] = 1


def read_directly(fd):
    with mmap.mmap(-1, PAGE) as page:
        os.preadv(fd, [page], 0)
        return page[:]


class Races(harness.SharedCase):
    def stays_right(self, path, change):
        for _ in os.sched_getaffinity(0):  # So replies wait for a CPU.
            self.hands().begin(compute)
        hear, tell = os.pipe()
        self.addCleanup(os.close, hear)
        self.addCleanup(os.close, tell)
        looker = self.hands()
        for _ in rounds():
            busy[0] = 1
            looker.begin(look_while_busy, path, tell)
            os.read(hear, 1)
            change()
            busy[0] = 0
            looker.result()
            self.assertEqual(attributes(path), attributes(path, AT_STATX_FORCE_SYNC))

    def test_a_directory_is_looked_at_while_it_changes(self):
        def change():
            os.mkdir(self.a / "d")
            os.rmdir(self.a / "d")

        self.stays_right(self.a, change)

    def test_a_file_is_looked_at_while_another_name_of_it_changes(self):
        def change():
            os.rename(self.a / "g", self.a / "h")
            os.rename(self.a / "h", self.a / "g")

        (self.a / "f").touch()
        os.link(self.a / "f", self.a / "g")
        self.stays_right(self.a / "f", change)

    def test_a_file_is_looked_at_while_its_extended_attributes_change(self):
        def change():
            os.setxattr(self.a / "f", "user.x", b"x")
            os.removexattr(self.a / "f", "user.x")

        (self.a / "f").touch()
        self.stays_right(self.a / "f", change)

    def test_a_file_that_others_look_at_keeps_its_last_link(self):
        (self.a / "f").touch()
        linker = self.hands()
        linker.begin(link_and_unlink, self.a / "f")
        while not linker.is_done():
            for _ in range(100):
                self.assertIn(os.stat(self.a / "f").st_nlink, (1, 2))
                os.close(os.open(self.a / "f", os.O_RDONLY))
        linker.result()

    def test_a_listing_does_not_go_on_in_one_that_another_began_before_a_change(self):
        old, new = ({f"{age}{i}" for i in range(2000)} for age in ("old", "new"))
        for name in old:
            os.mknod(self.a / name)
        early, seen = self.open(self.a, os.O_RDONLY), {}
        while len(seen) < len(old) + 2:  # all but the end
            seen |= next_entries(early)
        for name in new:
            os.mknod(self.a / name)
        late = self.open(self.a, os.O_RDONLY)
        seen = next_entries(late)
        for fd in (early, late):
            while entries := next_entries(fd):
                seen |= entries if fd == late else {}
        self.assertEqual(len((old | new) - set(seen)), 0, "names that are missing")

    def test_the_listing_of_a_directory_that_was_moved_has_its_new_parent(self):
        os.makedirs(self.a / "x/d")
        os.mkdir(self.a / "y")
        os.listdir(self.a / "x/d")
        os.rename(self.a / "x/d", self.a / "y/d")
        self.assertEqual(next_entries(self.open(self.a / "y/d", os.O_RDONLY))[".."],
                         os.stat(self.a / "y").st_ino)

    def test_a_hole_in_a_part_of_a_page_that_a_mapping_stores_into(self):
        (self.a / "f").write_bytes(b"x" * 2 * PAGE)
        fd, storer = self.open(self.a / "f"), self.hands()
        direct = self.open(self.a / "f", os.O_RDONLY | os.O_DIRECT)
        for i, _ in enumerate(rounds()):
            storer.begin(store_twice, self.a / "f")
            for _ in range(1 + i % 5):
                self.assertEqual(libc.fallocate(fd, PUNCH | KEEP_SIZE, ctypes.c_long(100),
                                                ctypes.c_long(200)), 0)
            storer.result()
            harness.wait_until(lambda: os.pread(fd, 1, 150)[0] == read_directly(direct)[150], 5,
                               "the cache has what the file has")


if __name__ == "__main__":
    harness.main()
