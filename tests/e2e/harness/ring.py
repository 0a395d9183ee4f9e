"""Reads and writes by io_uring, one at a time. The numbers are those of linux/io_uring.h."""
import ctypes
import mmap
import os
import struct
import unittest

SETUP, ENTER, REGISTER = 425, 426, 427  # the same on every CPU
READV, WRITEV, READ_FIXED, WRITE_FIXED, READ, WRITE = 1, 2, 4, 5, 22, 23
REGISTER_BUFFERS, REGISTER_FILES, UPDATE_FILES = 0, 2, 6
AT_POSITION = -1  # as an offset
libc = ctypes.CDLL(None, use_errno=True)


class Ring:
    def __init__(self):
        """Skips the test if the kernel refuses io_uring."""
        parameters = ctypes.create_string_buffer(120)
        self.fd = libc.syscall(SETUP, 1, parameters)
        if self.fd < 0:
            raise unittest.SkipTest(f"io_uring: {os.strerror(ctypes.get_errno())}")
        self.submitted, self.reaped, self.results = (
            struct.unpack_from("I", parameters, at)[0] for at in (44, 80, 100))
        self.queues = mmap.mmap(self.fd, mmap.PAGESIZE)
        self.entry = mmap.mmap(self.fd, 64, offset=0x10000000)
        self.calls = 0
        self.register(REGISTER_FILES, struct.pack("i", -1))

    def close(self):
        self.queues.close()
        self.entry.close()
        os.close(self.fd)

    def register(self, what, argument):
        assert libc.syscall(REGISTER, self.fd, what, argument, 1) >= 0, ctypes.get_errno()

    def register_buffer(self, address, length):
        """The memory that READ_FIXED and WRITE_FIXED may use."""
        self.register(REGISTER_BUFFERS, struct.pack("PN", address, length))

    def register_file(self, fd):
        number = ctypes.c_int(fd)
        self.register(UPDATE_FILES, struct.pack("8xQ", ctypes.addressof(number)))

    def call(self, operation, fd, address, length, offset, flags=0):
        """Returns the count, or the negated errno. With a registered buffer, the file is registered
        for the call too."""
        is_registered = operation in (READ_FIXED, WRITE_FIXED)
        if is_registered:
            self.register_file(fd)
        struct.pack_into("BB2xiqQII", self.entry, 0, operation, is_registered,
                         0 if is_registered else fd, offset, address, length, flags)
        result_at = self.results + 16 * (self.calls % 2) + 8
        self.calls += 1
        struct.pack_into("I", self.queues, self.submitted, self.calls)
        assert libc.syscall(ENTER, self.fd, 1, 1, 1, None, ctypes.c_size_t(0)) == 1
        result = struct.unpack_from("i", self.queues, result_at)[0]
        struct.pack_into("I", self.queues, self.reaped, self.calls)
        if is_registered:
            self.register_file(-1)
        return result
