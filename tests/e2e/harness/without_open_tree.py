#!/usr/bin/env python3
"""without_open_tree.py COMMAND...: runs a command for which open_tree(2) fails with ENOSYS.

The seccomp profiles of some containers do the same. A daemon then mounts a plain root.
"""
import ctypes
import errno
import os
import struct
import sys

OPEN_TREE = 428  # The number is the same on all architectures.
PR_SET_SECCOMP, SECCOMP_MODE_FILTER = 22, 2
LOAD_WORD, JUMP_IF_EQUAL, RETURN = 0x20, 0x15, 0x06
FAIL_WITH, ALLOW = 0x0005_0000, 0x7fff_0000


def main():
    # Each row is a struct sock_filter. The first word of the filter's input is the call's number.
    rows = [(LOAD_WORD, 0, 0, 0), (JUMP_IF_EQUAL, 0, 1, OPEN_TREE),
            (RETURN, 0, 0, FAIL_WITH | errno.ENOSYS), (RETURN, 0, 0, ALLOW)]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *row) for row in rows))
    program = struct.pack("HP", len(rows), ctypes.addressof(code))
    if ctypes.CDLL(None, use_errno=True).prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, program) != 0:
        sys.exit(f"cannot install a seccomp filter: {os.strerror(ctypes.get_errno())}")
    os.execvp(sys.argv[1], sys.argv[1:])


if __name__ == "__main__":
    main()
