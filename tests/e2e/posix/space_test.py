#!/usr/bin/env python3
"""Space of files: fallocate(2), holes and where they are, on two mounts and across them."""
import contextlib
import ctypes
import errno
import mmap
import os
import random
import unittest

import harness
from harness import nobody

KEEP, PUNCH, COLLAPSE, ZERO = 1, 2, 8, 16
KIB, MIB = 1 << 10, 1 << 20
PAGE = 4096
libc = ctypes.CDLL(None, use_errno=True)
libc.fallocate.argtypes = [ctypes.c_int, ctypes.c_int, ctypes.c_long, ctypes.c_long]


def fallocate(fd, mode, offset, length):
    if libc.fallocate(fd, mode, offset, length) != 0:
        raise OSError(ctypes.get_errno(), "fallocate")


def content_of(path):
    with open(path, "rb") as file:
        return file.read()


class Space(harness.SharedCase):
    def fails(self, number, call, *arguments):
        with self.assertRaises(OSError) as caught:
            call(*arguments)
        self.assertEqual(errno.errorcode[caught.exception.errno], errno.errorcode[number])

    @harness.not_on_a_pool("needs reserved space")
    def test_what_has_a_place_behind_a_hole_gets_no_second_one(self):
        fd = self.open(self.a / "f", os.O_CREAT | os.O_RDWR | os.O_SYNC)
        os.pwrite(fd, bytes(60 * KIB), PAGE)
        fallocate(fd, 0, 0, 128 * KIB)
        self.assertEqual(os.stat(self.b / "f").st_blocks * 512, 128 * KIB)

    def test_a_sparse_file_is_cut_to_the_size_that_it_has(self):
        fd = self.open(self.a / "f", os.O_CREAT | os.O_RDWR)
        os.ftruncate(fd, 10 * MIB)
        fallocate(fd, KEEP, 10 * MIB, 5 * MIB)
        os.ftruncate(fd, 10 * MIB)
        self.assertEqual(os.stat(self.b / "f").st_blocks, 0)

    def test_each_kind_on_files_of_each_size(self):
        """Against a plain bytearray, seen through the other mount after each step."""
        rng = random.Random(5)
        for size in (0, 10, 3000, PAGE, 40 * KIB, 64 * KIB, 200 * KIB, 3 * MIB):
            name = f"f{size}"
            model = bytearray(rng.randbytes(size))
            (self.a / name).write_bytes(model)
            fds = [self.open(side / name) for side in self.sides]
            for step in range(40):
                fd = fds[step % 2]
                offset = rng.choice([0, 1, 100, PAGE, 5000, 50_000, size // 2, size])
                length = rng.choice([1, 100, PAGE, 2 * PAGE, 30_000, 100_000])
                mode = rng.choice([0, KEEP, PUNCH | KEEP, ZERO, ZERO | KEEP])
                if rng.random() < 0.3:
                    data = rng.randbytes(rng.choice([1, 700, 9000]))
                    os.pwrite(fd, data, offset)
                    model.extend(bytes(max(0, offset + len(data) - len(model))))
                    model[offset:offset + len(data)] = data
                fallocate(fd, mode, offset, length)
                if mode & KEEP == 0:
                    model.extend(bytes(max(0, offset + length - len(model))))
                if mode & (PUNCH | ZERO):
                    end = min(len(model), offset + length)
                    if offset < end:
                        model[offset:end] = bytes(end - offset)
                other = self.sides[1 - step % 2] / name
                self.assertEqual(os.stat(other).st_size, len(model))
                self.assertEqual(content_of(other), model, f"{name} step {step}")
            os.fsync(fds[0])

    def test_what_it_refuses(self):
        fd = self.open(self.a / "f", os.O_CREAT | os.O_RDWR)
        self.fails(errno.EOPNOTSUPP, fallocate, fd, COLLAPSE, 0, PAGE)
        self.fails(errno.EINVAL, fallocate, fd, 0, 0, 0)
        self.fails(errno.EFBIG, fallocate, fd, 0, (1 << 63) - PAGE, PAGE)
        self.fails(errno.ENOSPC, fallocate, fd, 0, 0, 1 << 43)
        self.assertEqual(os.fstat(fd).st_size, 0)
        self.fails(errno.EBADF, fallocate, self.open(self.b / "f", os.O_RDONLY), 0, 0, 1)

    @unittest.skipUnless(harness.HAS_EXACT_HOLES, "needs exact holes")
    def test_holes_are_found(self):
        fd = self.open(self.a / "f", os.O_CREAT | os.O_RDWR)
        other = self.open(self.b / "f", os.O_RDONLY)
        self.fails(errno.ENXIO, os.lseek, fd, 0, os.SEEK_DATA)
        os.ftruncate(fd, 10 * MIB)
        self.assertEqual(os.lseek(other, 5, os.SEEK_HOLE), 5)
        self.fails(errno.ENXIO, os.lseek, other, 5, os.SEEK_DATA)
        os.pwrite(fd, b"x" * MIB, 4 * MIB)
        for one in (fd, other):
            self.assertEqual(os.lseek(one, 0, os.SEEK_DATA), 4 * MIB)
            self.assertEqual(os.lseek(one, 4 * MIB + 7, os.SEEK_DATA), 4 * MIB + 7)
            self.assertEqual(os.lseek(one, 4 * MIB, os.SEEK_HOLE), 5 * MIB)
            self.fails(errno.ENXIO, os.lseek, one, 5 * MIB, os.SEEK_DATA)
            self.assertEqual(os.lseek(one, 5 * MIB, os.SEEK_HOLE), 5 * MIB)
            self.fails(errno.ENXIO, os.lseek, one, 10 * MIB, os.SEEK_HOLE)
        fallocate(fd, PUNCH | KEEP, 4 * MIB + 100, 512 * KIB)
        for one in (other, fd):
            self.assertEqual(os.lseek(one, 4 * MIB, os.SEEK_HOLE), 4 * MIB + PAGE)
            self.assertEqual(os.lseek(one, 4 * MIB + PAGE, os.SEEK_DATA), 4 * MIB + 512 * KIB)
        small = self.open(self.a / "small", os.O_CREAT | os.O_RDWR)
        os.pwrite(small, b"1", 0)
        os.pwrite(small, b"2", 40_000)
        same = self.open(self.b / "small", os.O_RDONLY)
        for one in (same, small):
            self.assertEqual(os.lseek(one, 0, os.SEEK_HOLE), PAGE)
            self.assertEqual(os.lseek(one, PAGE, os.SEEK_DATA), 40_000 // PAGE * PAGE)
            self.assertEqual(os.lseek(one, 40_000, os.SEEK_HOLE), 40_001)
        fallocate(small, PUNCH | KEEP, 0, 2 * PAGE)
        self.assertEqual(os.lseek(same, 0, os.SEEK_DATA), 40_000 // PAGE * PAGE)

    @harness.not_on_a_pool("needs reserved space")
    def test_blocks_count_what_is_there(self):
        (self.a / "empty").touch()
        self.assertEqual(os.stat(self.b / "empty").st_blocks, 0)
        for size in (10, 3000, 5000, 40 * KIB, 200 * KIB, 3 * MIB):
            (self.a / "f").write_bytes(b"x" * size)
            blocks = -(-size // PAGE) * PAGE // 512
            for side in self.sides:
                self.assertEqual(os.stat(side / "f").st_blocks, blocks, size)
            os.unlink(self.b / "f")
        fd = self.open(self.a / "f", os.O_CREAT | os.O_RDWR)

        def check(size):
            """At once here, and once it is written back."""
            for side in self.sides:
                self.assertEqual(os.stat(side / "f").st_blocks, size // 512, side)

        os.ftruncate(fd, 1 << 40)
        check(0)
        os.pwrite(fd, b"x" * MIB, 1 << 39)
        check(MIB)
        fallocate(fd, PUNCH | KEEP, 1 << 39, MIB // 2)
        check(MIB // 2)
        fallocate(fd, 0, 0, 2 * MIB)
        check(2 * MIB + MIB // 2)
        os.ftruncate(fd, MIB)
        check(MIB)
        fallocate(fd, KEEP, MIB, MIB)
        self.assertEqual(os.fstat(fd).st_blocks, 2 * MIB // 512)
        os.ftruncate(fd, MIB)
        check(MIB)
        os.ftruncate(fd, 0)
        check(0)

    @harness.not_on_a_pool("needs reserved space")
    def test_blocks_are_the_same_before_and_after_write_back(self):
        def write(fd, offset, length):
            os.pwrite(fd, b"x" * length, offset)

        for number, (pages, *steps) in enumerate((
                (3, (write, 0, 1), (write, 3 * PAGE, 1), (write, 30 * PAGE, 1)),
                (1, (write, 5 * PAGE, PAGE), (os.fsync,), (write, 5 * PAGE, PAGE)),
                (16, (fallocate, KEEP, 0, 16 * PAGE)),
                (64, (write, 0, 3 * PAGE), (os.fsync,), (fallocate, KEEP, 0, 64 * PAGE)),
                (64, (write, 0, 40 * PAGE), (os.fsync,), (os.ftruncate, 20 * PAGE),
                 (fallocate, KEEP, 0, 64 * PAGE)),
                (2, (write, 40 * PAGE, PAGE), (os.fsync,), (write, 40 * PAGE, 2 * PAGE)),
                (256, (write, 4 * MIB, MIB), (write, 4 * MIB, MIB), (write, 4 * MIB, 1)),
                (41, (write, 0, 40 * PAGE), (os.fsync,), (write, 0, 30 * PAGE), (write, MIB, 1)),
                (20, (os.ftruncate, MIB), (fallocate, 0, 30 * PAGE, 20 * PAGE),
                 (write, 32 * PAGE, 5 * PAGE)),
                (1024, (write, 0, 8 * MIB), (os.fsync,), (os.ftruncate, 4 * MIB),
                 (os.ftruncate, 8 * MIB)),
                (4, (write, 0, 8 * PAGE), (os.fsync,), (write, 32 * PAGE, 8 * PAGE), (os.fsync,),
                 (os.ftruncate, 4 * PAGE)),
                (0, (write, MIB, MIB), (os.fsync,), (os.ftruncate, MIB)),
                (2, (write, MIB, PAGE), (os.fsync,), (write, MIB // 2, PAGE), (os.fdatasync,)),
                (2, (write, 0, 6000), (os.ftruncate, 16000), (os.fsync,), (write, 0, 1),
                 (os.fdatasync,)),
                (0, (os.ftruncate, 100)),
                (1, (os.ftruncate, 100), (os.fsync,), (write, 50, 1)),
                (1, (fallocate, 0, 0, 100)),
                (0, (os.ftruncate, 100 * PAGE), (fallocate, PUNCH | KEEP, 100, 5 * PAGE)))):
            fd = self.open(self.a / str(number), os.O_CREAT | os.O_RDWR)
            for call, *arguments in steps:
                call(fd, *arguments)
            with self.subTest(number):
                for side in self.sides:
                    self.assertEqual(os.stat(side / str(number)).st_blocks * 512, pages * PAGE)

    def test_blocks_of_a_directory_count_its_index(self):
        for i in range(300):
            os.mknod(self.a / f"{i:0200}")
        for side in self.sides:
            self.assertTrue(300 * 220 < os.stat(side).st_blocks * 512 < 3 * 300 * 220)

    def test_mapped_bytes_in_a_hole_are_gone(self):
        (self.a / "f").write_bytes(b"x" * 3 * PAGE)
        fd = self.open(self.a / "f")
        with mmap.mmap(fd, 3 * PAGE) as mapping:
            mapping[PAGE:PAGE + 5] = b"dirty"
            fallocate(fd, PUNCH | KEEP, PAGE, PAGE)
            self.assertEqual(mapping[PAGE:PAGE + 5], bytes(5))
            self.assertEqual(content_of(self.b / "f")[PAGE:2 * PAGE], bytes(PAGE))
            fallocate(self.open(self.b / "f"), ZERO, 0, PAGE)
            self.assertEqual(mapping[:PAGE], bytes(PAGE))
            self.assertEqual(mapping[2 * PAGE], ord("x"))

    def test_what_a_mapping_stored_in_a_hole_is_data(self):
        fd = self.open(self.a / "f", os.O_CREAT | os.O_RDWR)
        os.ftruncate(fd, MIB)
        with mmap.mmap(fd, MIB) as mapping:
            mapping[40 * PAGE] = 1
            self.assertEqual(os.lseek(fd, 0, os.SEEK_DATA), 40 * PAGE)
            mapping[41 * PAGE:50 * PAGE] = b"x" * 9 * PAGE
            self.assertEqual(os.lseek(fd, 40 * PAGE, os.SEEK_HOLE), 50 * PAGE)

    def test_what_a_mapping_stored_is_older_than_a_time_that_is_set(self):
        (self.a / "f").write_bytes(bytes(PAGE))
        with mmap.mmap(self.open(self.a / "f"), PAGE) as mapping:
            mapping[0] = 1
            os.utime(self.a / "f", (5, 5))
        self.assertEqual(os.stat(self.b / "f").st_mtime, 5)

    def test_two_mounts_store_seek_and_set_times_at_once(self):
        pages = 300
        os.ftruncate(self.open(self.a / "f", os.O_CREAT | os.O_RDWR), pages * PAGE)

        def work(number):
            fd = os.open(self.sides[number % 2] / "f", os.O_RDWR)
            with mmap.mmap(fd, pages * PAGE) as mapping:
                for page in range(number, pages, 4):
                    mapping[page * PAGE] = 1
                    assert os.lseek(fd, page * PAGE, os.SEEK_DATA) == page * PAGE
                    mapping[page * PAGE + 1] = 2
                    os.utime(fd, (5, 5))

        harness.together(work, count=4)
        self.assertEqual(content_of(self.b / "f"), (b"\1\2" + bytes(PAGE - 2)) * pages)

    def test_set_ids_go_when_somebody_without_rights_changes_the_space(self):
        for directory in (self.world.directory, self.world.directory.parent):
            os.chmod(directory, 0o711)
        (self.a / "f").write_bytes(b"x" * 2 * PAGE)
        for mode in (0, PUNCH | KEEP, ZERO | KEEP):
            os.chmod(self.a / "f", 0o6777)
            with nobody():
                fallocate(self.open(self.b / "f"), mode, 0, PAGE)
            self.assertEqual(os.stat(self.a / "f").st_mode & 0o7777, 0o777)

    def test_copies_between_files(self):
        data = random.Random(1).randbytes(300_000)
        (self.a / "from").write_bytes(data)
        source, to = self.open(self.b / "from"), self.open(self.b / "to", os.O_CREAT | os.O_RDWR)
        self.assertEqual(os.copy_file_range(source, to, 250_000, 10_000, 500), 250_000)
        self.assertEqual(content_of(self.a / "to"), bytes(500) + data[10_000:260_000])

    def test_direct_and_synchronous_writes(self):
        fd = self.open(self.a / "f", os.O_CREAT | os.O_RDWR | os.O_DIRECT | os.O_SYNC)
        with mmap.mmap(-1, 4 * PAGE) as buffer:
            for i in range(20):
                buffer[:] = bytes([i + 1]) * 4 * PAGE
                self.assertEqual(os.pwritev(fd, [buffer], i * PAGE), 4 * PAGE)
                self.assertEqual(content_of(self.b / "f")[i * PAGE:], buffer[:])


@harness.not_on_a_pool("needs a store in a directory")
class OtherHost(harness.Case):
    def test_the_last_page_of_a_file_is_given_back_on_tmpfs_too(self):
        disk = self.world.directory / "disk"
        disk.mkdir()
        harness.run("mount", "-t", "tmpfs", "tmpfs", disk)
        mount = self.world.mount(self.world.mkfs("disk/store"), "m")
        with open(mount / "f", "wb", buffering=0) as file:
            file.write(b"x" * 80000)
            os.fsync(file.fileno())
            file.truncate(6000)
            os.fsync(file.fileno())
        mount.umount()
        mount = self.world.mount(disk / "store", "m")
        self.assertEqual(os.stat(mount / "f").st_blocks * 512, 2 * PAGE)

    def test_a_host_that_runs_out_of_inodes_refuses_writes_and_loses_nothing(self):
        disk = self.world.directory / "disk"
        disk.mkdir()
        harness.run("mount", "-t", "tmpfs", "-o", "nr_inodes=700", "tmpfs", disk)
        server = self.world.serve(self.world.mkfs("disk/store", "--log-size", "1M"))
        mounts = [self.world.mount(server, name) for name in "ab"]
        data, closed = os.urandom(70_000), 0
        with self.assertRaises(OSError) as caught:
            while closed < 1000:
                (mounts[closed % 2] / str(closed)).write_bytes(data)
                closed += 1
        self.assertEqual(caught.exception.errno, errno.ENOSPC)
        self.assertGreater(closed, 350)
        self.assertEqual(os.statvfs(mounts[0].path).f_ffree, 0)
        self.eventually(lambda: server.status()["space"]["nearly_full"], 10, "status shows it")
        self.assertIn("of its host's 700 inodes", server.messages())
        (mounts[0] / "small").write_bytes(data[:60_000])
        for mount in mounts:
            self.assertEqual(mount.umount(), "")
        mount = self.world.mount(server, "m")
        self.assertEqual({(mount / str(number)).read_bytes() for number in range(closed)}, {data})

    @harness.slow
    def test_neither_mappings_nor_removals_under_a_snapshot_take_the_last_inodes(self):
        disk = self.world.directory / "disk"
        disk.mkdir()
        harness.run("mount", "-t", "tmpfs", "-o", "nr_inodes=700", "tmpfs", disk)
        server = self.world.serve(self.world.mkfs("disk/store", "--log-size", "1M"))
        mount, data = self.world.mount(server, "a"), b"x" * 100_000
        for number in range(340):  # more than a snapshot keeps in one directory
            (mount / str(number)).write_bytes(data)
        harness.run(harness.PLUMERIA, "snapshot", "create", mount.path, "keeps")
        for number in range(150):
            with contextlib.suppress(OSError), open(mount / f"mapped{number}", "w+b") as file:
                file.truncate(len(data))
                with mmap.mmap(file.fileno(), len(data)) as mapping:
                    mapping[:] = data
                os.fsync(file.fileno())
        self.assertEqual(os.statvfs(mount.path).f_ffree, 0)
        for number in range(340):
            (mount / str(number)).unlink()
        mount.umount()
        self.assertGreater(os.statvfs(disk).f_ffree, 20)
        self.assertIn("mapped0", os.listdir(self.world.mount(server, "b").path))


@harness.not_on_a_pool("needs a store in a directory")
class InodeSize(harness.Case):
    @harness.slow
    def test_an_inode_takes_what_mkfs_was_told(self):
        for size in (512, 2048):
            server, a, b = self.world.served_pair("--inode-size", str(size), "--log-size", "4M",
                                                  lease=2)
            self.assertEqual(server.status()["store"]["inode_size"], size)
            contents = {f"f{length}": os.urandom(length) for length in range(2000)}
            for name, content in contents.items():
                (a / name).write_bytes(content)
            os.symlink("t" * 4095, a / "link")
            harness.run(harness.PLUMERIA, "snapshot", "create", a.path, "s")
            b.umount()
            server.kill()
            a.kill()
            a.detach()
            harness.run(harness.PLUMERIA, "logdump", server.store)
            harness.run(harness.PLUMERIA, "fsck", server.store, "--snapshot", "s")
            server = self.world.serve(server.store, lease=2)
            mount = self.world.mount(server, "c")
            self.assertEqual({name: (mount / name).read_bytes() for name in contents}, contents)
            self.assertEqual(os.readlink(mount / "link"), "t" * 4095)
            self.assertEqual([os.stat(mount / f"f{size - 320 + more}").st_blocks * 512
                              for more in (0, 1)], [size, PAGE])
            mount.umount()
            server.stop()
            self.world.fsck(server.store)
            inodes = os.stat(server.store / "segments/regions/0000000000000002")
            self.assertAlmostEqual(inodes.st_blocks * 512, 2000 * size, delta=300_000)
            self.world.end_round()


if __name__ == "__main__":
    harness.main()
