"""A host's file system whose power can be cut: by default ext4, on a loop device."""
import fcntl
import os
import struct

from harness import run

# ext4's EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH: from that moment nothing reaches the
# device, neither data nor the journal. xfstests cuts power the same way.
SHUTDOWN, WITHOUT_FLUSH = 0x8004587D, 2


def shut_down(path, device=None):
    """Shuts down the ext4 at `path`. If it is not on the device number `device`, it is left alone:
    a path at which nothing is mounted would lead to the machine's own file system."""
    fd = os.open(path, os.O_RDONLY)
    try:
        assert device in (None, os.fstat(fd).st_dev), f"{path} is on another device"
        fcntl.ioctl(fd, SHUTDOWN, struct.pack("I", WITHOUT_FLUSH))
    finally:
        os.close(fd)


class HostDisk:
    def __init__(self, world, size="1G", kind=os.environ.get("PLUMERIA_HOST", "ext4")):
        self.image, self.path = world.directory / "image", world.directory / "disk"
        self.path.mkdir()
        self.image.unlink(missing_ok=True)
        run("truncate", "-s", size, self.image)
        run(f"mkfs.{kind}", "-q", self.image)
        run("mount", "-o", "loop", self.image, self.path)

    def cut_power(self):
        """What was not synced is lost; whoever uses it gets errors."""
        shut_down(self.path)

    def power_on(self):
        """Requires: nobody uses it any more."""
        run("umount", self.path)
        run("mount", "-o", "loop", self.image, self.path)
