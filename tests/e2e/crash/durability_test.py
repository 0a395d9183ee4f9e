#!/usr/bin/env python3
"""What a call promises to make durable survives if the mount dies as soon as the call returns,
whichever call it was and whichever process made it."""
import fcntl
import mmap
import os

import harness

RWF_DSYNC = 2
CREATE = os.O_CREAT | os.O_RDWR
DATA = b"durable " * 512
LEASE = harness.short_lease(2.0)


def write(path, flags):
    os.write(os.open(path, CREATE | flags, 0o644), DATA)


def write_directly(path, flags):
    with mmap.mmap(-1, len(DATA)) as buffer:
        buffer[:] = DATA
        os.write(os.open(path, CREATE | os.O_DIRECT | flags, 0o644), buffer)


def write_with_flag(path, flags):
    os.pwritev(os.open(path, CREATE | flags, 0o644), [DATA], 0, RWF_DSYNC)


def store(path, flags):
    fd = os.open(path, CREATE | flags, 0o644)
    os.ftruncate(fd, len(DATA))
    with mmap.mmap(fd, len(DATA)) as mapped:
        mapped[:] = DATA
        mapped.flush()


APPENDING = os.O_DSYNC | os.O_APPEND
DURABLE_WRITES = ((write, os.O_SYNC), (write, os.O_DSYNC), (write, APPENDING),
                  (write, os.O_SYNC | os.O_APPEND), (write_directly, os.O_DSYNC),
                  (write_directly, APPENDING), (write_with_flag, 0),
                  (write_with_flag, os.O_APPEND), (store, 0))


class Durability(harness.Case):
    seconds = 180

    def test_the_death_of_a_machine_loses_what_nobody_has_synced(self):
        """Otherwise no test that uses Mount.kill() would show anything. The daemon's regular commit
        can come first, but not each time."""
        def loses_a_file(target, name):
            mount = self.world.mount(target, "m")
            (mount / name).write_bytes(DATA)
            mount.kill()
            mount.detach()
            mount = self.world.mount(target, "m")
            is_lost = not (mount / name).exists() or (mount / name).read_bytes() != DATA
            mount.umount()
            return is_lost
        for target in self.world.mkfs("alone"), self.world.serve(self.world.mkfs(), lease=LEASE):
            self.assertTrue(any(loses_a_file(target, name) for name in "12345"))

    def test_a_program_that_a_stranger_has_changed_is_not_set_user_id(self):
        store_directory = self.world.mkfs()
        mount = self.world.mount(store_directory, "m")
        fd = os.open(mount / "program", CREATE)
        os.write(fd, DATA * 1024)
        os.fchmod(fd, 0o4777)
        os.fsync(fd)
        with harness.nobody():
            os.pwrite(fd, b"evil" * (1 << 20), 0)  # So much goes to the disk at once.
        os.close(fd)
        mount.kill()
        mount.detach()
        mount = self.world.mount(store_directory, "m")
        self.assertEqual((mount / "program").stat().st_mode & 0o7777, 0o777)

    def test_writes_that_are_durable_by_themselves(self):
        for call, flags in DURABLE_WRITES:
            with self.subTest(call=call.__name__, flags=oct(flags)):
                store_directory = self.world.mkfs(f"{call.__name__}-{flags:o}")
                mount = self.world.mount(store_directory, "m")
                name = f"{call.__name__}-{flags:o}"
                call(mount / name, flags)
                mount.kill()
                mount.detach()
                mount = self.world.mount(store_directory, "m")
                self.assertEqual((mount / name).read_bytes(), DATA)
                mount.umount()
                self.world.fsck(store_directory)

    def test_the_same_through_a_server(self):
        server = self.world.serve(self.world.mkfs(), lease=LEASE)
        mount = self.world.mount(server, "m")
        for i in range(len(DURABLE_WRITES)):
            os.mkdir(mount / str(i))
        mount.umount()
        for i, (call, flags) in enumerate(DURABLE_WRITES):
            mount = self.world.mount(server, f"m{i}")
            call(mount / f"{i}/file", flags)
            mount.kill()
            mount.detach()
        mount = self.world.mount(server, "m")
        for i, way in enumerate(DURABLE_WRITES):
            self.assertEqual((mount / f"{i}/file").read_bytes(), DATA, way)

    def test_with_dirsync_a_name_needs_no_fsync(self):
        store_directory = self.world.mkfs()
        mount = self.world.mount(store_directory, "m", "-o", "dirsync")
        os.mkdir(mount / "old")
        os.rename(mount / "old", mount / "new")
        mount.kill()
        mount.detach()
        self.assertEqual(os.listdir(self.world.mount(store_directory, "m").path), ["new"])

    def test_a_flock_that_ends_by_close_orders_its_file(self):
        """A second descriptor keeps the lock here, as a RELEASE that comes late would."""
        store_directory = self.world.mkfs()
        mount = self.world.mount(store_directory, "m")
        root, writer = os.open(mount.path, os.O_RDONLY), os.open(mount / "file", CREATE)
        locked = os.open(mount / "file", os.O_RDONLY)
        os.dup(locked)
        fcntl.flock(locked, fcntl.LOCK_EX)
        os.write(writer, DATA)
        os.close(locked)
        os.mkdir(mount / "done")
        os.fsync(root)
        mount.kill()
        mount.detach()
        self.assertEqual((self.world.mount(store_directory, "m") / "file").read_bytes(), DATA)

    def test_what_another_mount_has_synced(self):
        server, a, b = self.world.served_pair(lease=LEASE)
        (a / "file").write_bytes(bytes(len(DATA)))
        os.mkdir(a / "directory")
        (a / "directory/old").write_bytes(DATA)
        file, directory = os.open(b / "file", os.O_RDWR), os.open(b / "directory", os.O_RDONLY)
        with open(a / "file", "r+b", buffering=0) as same:
            same.write(DATA)
        os.fsync(file)
        os.rename(a / "directory/old", a / "directory/new")
        os.fsync(directory)
        a.kill()
        self.assertEqual((b / "file").read_bytes(), DATA)
        self.assertEqual(os.listdir(b / "directory"), ["new"])
        a.detach()
        os.close(file)
        os.close(directory)
        b.umount()
        server.stop()
        self.world.fsck(server.store)


if __name__ == "__main__":
    harness.main()
