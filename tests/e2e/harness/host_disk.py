"""A host's file system whose power can be cut: ext4 on a loop device."""
import fcntl
import os
import struct

from harness import run

# ext4's EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH: from that moment nothing reaches the
# device, neither data nor the journal. xfstests cuts power the same way.
SHUTDOWN, WITHOUT_FLUSH = 0x8004587D, 2


class HostDisk:
    def __init__(self, world, size="1G"):
        self.image, self.path = world.directory / "image", world.directory / "disk"
        self.path.mkdir()
        run("mkfs.ext4", "-q", "-F", self.image, size)
        run("mount", "-o", "loop", self.image, self.path)

    def cut_power(self):
        """What was not synced is lost; whoever uses it gets errors."""
        fd = os.open(self.path, os.O_RDONLY)
        fcntl.ioctl(fd, SHUTDOWN, struct.pack("I", WITHOUT_FLUSH))
        os.close(fd)

    def power_on(self):
        """Requires: nobody uses it any more."""
        run("umount", self.path)
        run("mount", "-o", "loop", self.image, self.path)
