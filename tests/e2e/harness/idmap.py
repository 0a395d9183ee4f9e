"""Idmapped mounts, as a container runtime makes them for a user namespace."""
import ctypes
import os
import pathlib
import struct
import subprocess

# <linux/mount.h>, <fcntl.h>
OPEN_TREE_CLONE, MOUNT_ATTR_IDMAP, AT_FDCWD, AT_EMPTY_PATH = 1, 0x100000, -100, 0x1000
FIRST_MAPPED = 100_000
libc = ctypes.CDLL(None, use_errno=True)


def idmapped(path):
    """A descriptor of a mount of `path` on which the user 0 is FIRST_MAPPED, and so on."""
    with subprocess.Popen(["unshare", "--user", "sh", "-c", "echo; read _"],
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        holder.stdout.readline()
        for name in ("uid_map", "gid_map"):
            pathlib.Path(f"/proc/{holder.pid}/{name}").write_text(f"0 {FIRST_MAPPED} 65536")
        namespace = os.open(f"/proc/{holder.pid}/ns/user", os.O_RDONLY)
    tree = libc.open_tree(AT_FDCWD, bytes(path), OPEN_TREE_CLONE)
    attributes = struct.pack("4Q", MOUNT_ATTR_IDMAP, 0, 0, namespace)
    if libc.mount_setattr(tree, b"", AT_EMPTY_PATH, attributes, ctypes.c_size_t(len(attributes))):
        raise OSError(ctypes.get_errno(), "mount_setattr")
    return tree
