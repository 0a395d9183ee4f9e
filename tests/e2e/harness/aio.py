"""Asynchronous reads and writes, by the system calls below libaio."""
import ctypes
import os
import struct

SETUP, DESTROY, SUBMIT, REAP = ((206, 207, 209, 208) if os.uname().machine == "x86_64"
                                else (0, 1, 2, 4))
READ, WRITE, READV, WRITEV = 0, 1, 7, 8


def address_of(buffer):
    return ctypes.addressof(ctypes.c_char.from_buffer(buffer))


def control_block(operation, file, address, length, offset, flags=0):
    return ctypes.create_string_buffer(
        struct.pack("12xIHhIQQq16x", flags, operation, 0, file, address, length, offset))


class Context:
    """Makes one call at a time. It lasts as long as its process."""

    def __init__(self):
        self.syscall, self.context = ctypes.CDLL(None, use_errno=True).syscall, ctypes.c_long()
        assert self.syscall(SETUP, 1, ctypes.byref(self.context)) == 0

    def call(self, *arguments):
        """Takes the arguments of control_block(). Returns the count, or the negated errno."""
        block, one = control_block(*arguments), ctypes.c_long(1)
        if self.syscall(SUBMIT, self.context, one, ctypes.byref(ctypes.pointer(block))) < 0:
            return -ctypes.get_errno()
        event = ctypes.create_string_buffer(32)
        assert self.syscall(REAP, self.context, one, one, event, None) == 1
        return struct.unpack("QQqq", event)[2]


class QueuedWrites:
    """Submits `count` writes of one buffer to one offset of a file, with io_submit(2)."""

    def __init__(self, file, buffer, count, offset=0):
        self.call, self.count = ctypes.CDLL(None).syscall, ctypes.c_long(count)
        self.buffer, self.context = buffer, ctypes.c_long()
        assert self.call(SETUP, count, ctypes.byref(self.context)) == 0
        block = control_block(WRITE, file, address_of(buffer), len(buffer), offset)
        blocks = (ctypes.c_long * count)(*[ctypes.addressof(block)] * count)
        assert self.call(SUBMIT, self.context, self.count, blocks) == count

    def results(self):
        events = ctypes.create_string_buffer(32 * self.count.value)
        self.call(REAP, self.context, self.count, self.count, events, None)
        self.call(DESTROY, self.context)
        return {result for _, _, result, _ in struct.iter_unpack("QQqq", events)}
