"""What F_GETLK says about the holder of a lock."""
import fcntl
import os
import struct

FLOCK = struct.Struct("hhqqi4x")


def holder_of(fd, byte=0):
    """The process ID that is reported for the lock on this byte, or None if there is no lock."""
    asked = FLOCK.pack(fcntl.F_WRLCK, os.SEEK_SET, byte, 1, 0)
    kind, *_, pid = FLOCK.unpack(fcntl.fcntl(fd, fcntl.F_GETLK, asked))
    return None if kind == fcntl.F_UNLCK else pid
