"""Asynchronous writes, by the system calls below libaio."""
import ctypes
import os
import struct


def address_of(buffer):
    return ctypes.addressof(ctypes.c_char.from_buffer(buffer))


class QueuedWrites:
    """Submits `count` writes of one buffer to one offset of a file, with io_submit(2)."""
    SETUP, DESTROY, SUBMIT, REAP = ((206, 207, 209, 208) if os.uname().machine == "x86_64"
                                    else (0, 1, 2, 4))

    def __init__(self, file, buffer, count, offset=0):
        self.call, self.count = ctypes.CDLL(None).syscall, ctypes.c_long(count)
        self.buffer, self.context = buffer, ctypes.c_long()
        assert self.call(self.SETUP, count, ctypes.byref(self.context)) == 0
        block = ctypes.create_string_buffer(
            struct.pack("16xHhIQQq16x", 1, 0, file, address_of(buffer), len(buffer), offset))
        blocks = (ctypes.c_long * count)(*[ctypes.addressof(block)] * count)
        assert self.call(self.SUBMIT, self.context, self.count, blocks) == count

    def results(self):
        events = ctypes.create_string_buffer(32 * self.count.value)
        self.call(self.REAP, self.context, self.count, self.count, events, None)
        self.call(self.DESTROY, self.context)
        return {result for _, _, result, _ in struct.iter_unpack("QQqq", events)}
