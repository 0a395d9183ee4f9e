#!/usr/bin/env python3
"""The offsets of directory entries fit a 32-bit program without large-file support, and are valid
for every handle and every mount."""
import ctypes
import os
import platform
import struct
import unittest

import harness

libc = ctypes.CDLL(None, use_errno=True)
SOURCE = r"""
#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>
_Static_assert(sizeof(off_t) == 4, "no large-file support");
int main(int argc, char** argv) {
  DIR* directory = opendir(argv[argc - 1]);
  struct dirent* entry;
  struct stat status;
  while (errno = 0, (entry = readdir(directory)) != NULL) {
    if (fstatat(dirfd(directory), entry->d_name, &status, 0) != 0) break;
    puts(entry->d_name);
  }
  return errno;
}
"""


def entry_after(directory, offset):
    """The name and offset of one entry, read through a new handle, or None at the end."""
    fd = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.lseek(fd, offset, os.SEEK_SET)
        buffer = ctypes.create_string_buffer(32)
        size = libc.getdents64(fd, buffer, ctypes.c_size_t(len(buffer)))
        if size < 0:
            raise OSError(ctypes.get_errno(), "getdents64")
        name = buffer.raw[19:].split(b"\0")[0].decode()
        return (name, struct.unpack_from("q", buffer, 8)[0]) if size > 0 else None
    finally:
        os.close(fd)


class Offsets(harness.SharedCase):
    seconds = 300

    def fill(self, count):
        names = [f"file{i}" for i in range(count)]
        for name in names:
            os.mknod(self.a / name)
        return sorted([".", "..", *names])

    def check_32_bit_listing(self, count, side):
        program = self.world.directory / "program"
        program.with_suffix(".c").write_text(SOURCE)
        # Debian's own compiler, to which gcc-multilib belongs.
        harness.run("/usr/bin/gcc", "-m32", "-o", program, program.with_suffix(".c"))
        names = self.fill(count)
        self.assertEqual(sorted(harness.run(program, side, timeout=200).stdout.split()), names)

    @unittest.skipUnless(platform.machine() == "x86_64", "needs gcc -m32")
    def test_a_32_bit_program_lists_a_directory(self):
        self.check_32_bit_listing(300, self.b)

    @harness.slow
    @unittest.skipUnless(platform.machine() == "x86_64", "needs gcc -m32")
    def test_it_lists_one_whose_hashes_collide_in_31_bits(self):
        self.check_32_bit_listing(150_000, self.a)

    def test_a_listing_goes_on_through_other_handles_and_mounts_while_it_is_removed(self):
        names, listed, offset = self.fill(300), [], 0
        while entry := entry_after(self.sides[len(listed) % 2], offset):
            name, offset = entry
            self.assertLess(offset, 1 << 31)
            listed.append(name)
            if len(listed) % 3 == 0:
                os.unlink(self.a / name)
        self.assertEqual(sorted(listed), names)


if __name__ == "__main__":
    harness.main()
