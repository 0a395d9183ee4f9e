"""An NFS gateway with the shipped configuration, and a client by way of libnfs. Both run on the
machines of harness/machines.py, so the host needs no NFS of its own, and gets no open port."""
import contextlib
import ctypes
import os
import socket

import harness

NFS_PORT = 2049
EXPORT = "/plumeria"
# Ganesha gets an empty /run, so that it finds neither D-Bus nor rpcbind, and keeps its state there.
HIDE = 'mount -t tmpfs tmpfs /run && mount -t tmpfs tmpfs /var/lib/nfs && exec "$@"'


def shipped_configuration(path, clients):
    text = (harness.TREE / "share/ganesha.conf").read_text()
    for old, new in (("/mnt/plumeria", str(path)), ("192.0.2.0/24", clients)):
        assert old in text, old
        text = text.replace(old, new)
    return text


class Gateway(harness.Process):
    command = ("unshare", "--mount", "sh", "-c", HIDE, "sh", "ganesha.nfsd", "-F", "-L", "STDERR",
               "-p", "/run/ganesha.pid")

    def __init__(self, world, machine, mount, clients):
        self.machine = machine
        name = f"ganesha-{machine.address}"
        configuration = world.directory / f"{name}.conf"
        configuration.write_text(shipped_configuration(mount.path, clients))
        with machine:
            super().__init__(world, name, "-f", configuration)
            harness.wait_until(self.is_listening, 60, "Ganesha listens")

    def is_listening(self):
        assert self.alive(), self.messages()
        with socket.socket() as probe:
            return probe.connect_ex((self.machine.address, NFS_PORT)) == 0


class Attributes(ctypes.Structure):
    """struct nfs_stat_64"""
    _fields_ = [(name, ctypes.c_uint64) for name in (
        "dev ino mode nlink uid gid rdev size blksize blocks atime mtime ctime atime_nsec "
        "mtime_nsec ctime_nsec used").split()]


class Entry(ctypes.Structure):
    """The beginning of struct nfsdirent."""
    _fields_ = [("next", ctypes.c_void_p), ("name", ctypes.c_char_p)]


class Client:
    """One connection of NFSv4 without any cache, made in the caller's network namespace."""
    count = 0

    def __init__(self, gateway, user):
        self.library = ctypes.CDLL("libnfs.so")
        self.library.nfs_init_context.restype = ctypes.c_void_p
        self.library.nfs_get_error.restype = ctypes.c_char_p
        self.library.nfs_readdir.restype = ctypes.POINTER(Entry)
        self.context = ctypes.c_void_p(self.library.nfs_init_context())
        Client.count += 1
        for setting, value in (("nfs_set_version", 4), ("nfs_set_dircache", 0),
                               ("nfs_set_uid", user), ("nfs_set_gid", user),
                               ("nfs_set_autoreconnect", 0),
                               ("nfs4_set_client_name", b"client %d" % Client.count)):
            getattr(self.library, setting)(self.context, value)
        self.call("mount", gateway.machine.address, EXPORT)

    def call(self, name, *arguments):
        """Calls nfs_NAME(). Texts are passed as C strings, and an error raises OSError."""
        arguments = [os.fsencode(one) if isinstance(one, str) else one for one in arguments]
        result = getattr(self.library, f"nfs_{name}")(self.context, *arguments)
        if result < 0:
            raise OSError(-result, (self.library.nfs_get_error(self.context) or b"").decode())
        return result

    def open(self, path, flags=os.O_RDONLY):
        """Returns a file handle, which any Client can use for attributes_of()."""
        handle = ctypes.c_void_p()
        self.call("open2", path, flags, 0o644, ctypes.byref(handle))
        return handle

    @contextlib.contextmanager
    def opened(self, path, flags=os.O_RDONLY):
        handle = self.open(path, flags)
        yield handle
        self.call("close", handle)

    def write(self, path, data, flags=0):
        with self.opened(path, os.O_WRONLY | flags) as handle:
            size = ctypes.c_uint64(len(data))
            assert self.call("pwrite", handle, ctypes.c_uint64(0), size, data) == len(data)

    def read(self, path):
        buffer = ctypes.create_string_buffer(1 << 16)
        with self.opened(path) as handle:
            count = self.call("pread", handle, ctypes.c_uint64(0), ctypes.c_uint64(len(buffer)),
                              buffer)
        return buffer.raw[:count]

    def lock(self, handle, operation):
        """As lockf(3), for the first byte."""
        self.call("lockf", handle, operation, ctypes.c_uint64(1))

    def stat(self, path):
        attributes = Attributes()
        self.call("stat64", path, ctypes.byref(attributes))
        return attributes

    def attributes_of(self, handle):
        attributes = Attributes()
        self.call("fstat64", handle, ctypes.byref(attributes))
        return attributes

    def listdir(self, path):
        directory, names = ctypes.c_void_p(), []
        self.call("opendir", path, ctypes.byref(directory))
        while entry := self.library.nfs_readdir(self.context, directory):
            names.append(os.fsdecode(entry.contents.name))
        self.library.nfs_closedir(self.context, directory)
        return sorted(set(names) - {".", ".."})
