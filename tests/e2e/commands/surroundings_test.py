#!/usr/bin/env python3
"""A daemon that lacks something (descriptors, threads, /proc, a setting), and programs whose
buffers make the kernel wait."""
import ctypes
import errno
import fcntl
import mmap
import os
import pathlib
import platform
import re
import resource
import signal
import socket
import struct
import threading
import time
import unittest

import harness
from harness import PLUMERIA, run

PAGE, MIB = 4096, 1 << 20
SYS_USERFAULTFD = {"x86_64": 323, "aarch64": 282}
UFFD_API, UFFDIO_API, UFFDIO_REGISTER = 0xaa, 0xc018aa3f, 0xc020aa00
TIMEOUT_SETTING = "/proc/sys/fs/fuse/max_request_timeout"
libc = ctypes.CDLL(None, use_errno=True)


def list_into_a_page_that_never_comes(directory):
    """The kernel has the listing, and keeps a page of it locked while it copies."""
    os.listdir(directory)
    buffer = mmap.mmap(-1, PAGE, mmap.MAP_PRIVATE)
    address = ctypes.addressof(ctypes.c_char.from_buffer(buffer))
    faults = libc.syscall(SYS_USERFAULTFD[platform.machine()], 0)
    fcntl.ioctl(faults, UFFDIO_API, struct.pack("3Q", UFFD_API, 0, 0))
    fcntl.ioctl(faults, UFFDIO_REGISTER, struct.pack("4Q", address, PAGE, 1, 0))
    libc.getdents64(os.open(directory, os.O_RDONLY), ctypes.c_void_p(address), PAGE)


def written_by_first_thread(process):
    text = pathlib.Path(f"/proc/{process.popen.pid}/task/{process.popen.pid}/io").read_text()
    return int(re.search(r"(?m)^wchar: (\d+)$", text)[1])


def listen_in_another_version(paths, point, listening, written):
    """Plays a daemon that takes a moment to write back."""
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(f"{point}.sock")
        listener.listen()
        for path in paths:
            path.unlink()
            path.symlink_to(listener.getsockname())
        listening.set()
        while not (peer := listener.accept()[0]).recv(100):
            peer.close()
        peer.send(b"PLUMERIA" + bytes(40))
        harness.wait_until(lambda: str(point) not in harness.mount_table(), 20, "it is unmounted")
        time.sleep(0.3)
        written.set()


class Surroundings(harness.Case):
    def setUp(self):
        super().setUp()
        self.point, self.log = self.world.directory / "m", self.world.directory / "log"
        self.point.mkdir()

    def mount_through(self, target, *wrapper, **options):
        return run(*wrapper, PLUMERIA, "mount", target, self.point, "--log", self.log, **options)

    def test_sighup_opens_the_log_again(self):
        point, log, pid = (self.world.directory / name for name in ("point", "log", "pid"))
        point.mkdir()
        run(PLUMERIA, "mount", self.world.mkfs("rotated"), point, "--log", log, "--pid-file", pid)
        log.unlink()
        os.kill(int(pid.read_text()), signal.SIGHUP)
        self.eventually(log.exists, 10, "a new log")
        run(PLUMERIA, "umount", point)
        self.assertIn("unmounted", log.read_text())

    def test_a_mount_does_not_ask_itself_for_its_log(self):
        point, pid = (self.world.directory / name for name in ("point", "pid"))
        point.mkdir()
        log = self.open(point / "log", os.O_CREAT)
        run(PLUMERIA, "mount", self.world.mkfs("covers"), point, "--log", point / "log",
            "--pid-file", pid, "-o", "nonempty")
        self.world.cleanups.append(
            lambda: harness.clean_up_after_death(self.world.directory / "run"))
        os.kill(int(pid.read_text()), signal.SIGHUP)
        self.eventually(lambda: b"info signal" in os.pread(log, 9999, 0), 20, "it goes on")
        self.assertIn(b"is not opened again", os.pread(log, 9999, 0))
        run(PLUMERIA, "umount", point)

    @harness.stops_daemons
    def test_sighup_beside_sigterm_gives_nothing_up(self):
        server = self.world.serve(self.world.mkfs("served"))
        mount = self.world.mount(server, "a")
        (mount / "f").write_text("x")
        server.signal(signal.SIGSTOP)
        run(PLUMERIA, "umount", "--lazy", mount.path)
        self.eventually(lambda: "writing everything back" in mount.messages(), 10, "it ends")
        mount.signal(signal.SIGTERM)
        mount.signal(signal.SIGHUP)
        self.eventually(lambda: mount.messages().count("info signal") == 2, 10, "both arrive")
        server.signal(signal.SIGCONT)
        self.assertEqual(mount.wait(), 0)
        self.assertEqual((self.world.mount(server, "b") / "f").read_text(), "x")

    def test_umount_waits_for_a_daemon_of_another_version(self):
        mount = self.world.mount(self.world.mkfs("old"), "a")
        self.eventually(lambda: run(PLUMERIA, "status", mount.path, check=False).returncode == 0,
                        10, "it listens")
        sockets = list(self.world.directory.glob("run/*.sock"))
        listening, written = harness.fork.Event(), harness.fork.Event()
        harness.fork.Process(target=listen_in_another_version, daemon=True,
                             args=(sockets, mount.path, listening, written)).start()
        self.assertTrue(listening.wait(20))
        done = run(PLUMERIA, "umount", mount.path, check=False)
        self.assertTrue(written.is_set(), done.stderr)
        self.assertIn("another version", done.stderr)

    def test_closed_standard_descriptors(self):
        store = self.world.mkfs()
        self.mount_through(store, "sh", "-c", 'exec "$@" >&- 2>&-', "sh", timeout=20)
        (self.point / "f").write_text("x")
        run(PLUMERIA, "umount", self.point)
        self.assertIn("all is written", self.log.read_text())
        self.world.fsck(store)

    def test_the_proc_of_another_namespace_is_refused(self):
        done = self.mount_through(self.world.mkfs(), "unshare", "--pid", "--fork", check=False)
        self.assertEqual(done.returncode, 1)
        self.assertIn("/proc", done.stderr)

    @unittest.skipUnless(os.path.exists(TIMEOUT_SETTING), "this kernel has no request timeouts")
    def test_a_timeout_of_requests_is_warned_of(self):
        (setting := self.world.directory / "setting").write_text("60\n")
        script = f'mount --bind {setting} {TIMEOUT_SETTING}; "$@"; "$1" umount "$4"'
        done = self.mount_through(self.world.mkfs(), "unshare", "-m", "sh", "-ec", script, "sh")
        self.assertRegex(done.stderr, "more than 60 s.*fs.fuse.max_request_timeout")

    def test_a_limit_on_the_size_of_files_does_not_end_the_daemon(self):
        mount = self.world.mount(self.world.mkfs(), "limited")
        fd = os.open(mount / "f", os.O_CREAT | os.O_WRONLY | os.O_SYNC)
        os.write(fd, b"x" * MIB)
        resource.prlimit(mount.popen.pid, resource.RLIMIT_FSIZE, (1024 * MIB, 1024 * MIB))
        with self.assertRaises(OSError):
            os.pwrite(fd, b"x" * MIB, 2048 * MIB)
        self.assertErrno(errno.EIO, os.close, fd)
        self.assertTrue(mount.alive())

    def test_a_bench_that_cannot_make_its_threads_says_so_and_leaves_nothing(self):
        dir_path = self.world.directory / "bench"
        dir_path.mkdir()
        done = run("prlimit", f"--stack={1024 * MIB}", f"--as={12_000 * MIB}", PLUMERIA, "bench",
                   dir_path, "--quick", "--threads", 64, check=False)
        self.assertIn("ask for fewer", done.stderr)
        self.assertEqual((done.returncode, os.listdir(dir_path)), (1, []))

    def test_a_lock_waits_while_no_thread_can_be_made(self):
        server = self.world.serve(self.world.mkfs())
        # The stacks of the daemon's threads are so large that the C library keeps none for reuse,
        # and that no change of the heap makes room for one.
        stacks = resource.getrlimit(resource.RLIMIT_STACK)
        self.addCleanup(resource.setrlimit, resource.RLIMIT_STACK, stacks)
        resource.setrlimit(resource.RLIMIT_STACK, (1024 * MIB, stacks[1]))
        a = self.world.mount(server, "a")
        b = self.world.mount(server, "b")
        (b / "f").write_bytes(b"old")
        harness.make_quiet(b / "f")
        reader = os.open(a / "f", os.O_RDONLY)  # Only the pages of open files need a thread to go.
        self.addCleanup(os.close, reader)
        self.assertEqual(os.pread(reader, 9, 0), b"old")
        with open(f"/proc/{a.popen.pid}/statm", encoding="ascii") as file:
            size = int(file.read().split()[0]) * PAGE
        threads = pathlib.Path(f"/proc/{a.popen.pid}/task").glob("*/comm")
        self.assertNotIn("notify\n", [name.read_text() for name in threads], "the pool is empty")
        before = resource.prlimit(a.popen.pid, resource.RLIMIT_AS)
        resource.prlimit(a.popen.pid, resource.RLIMIT_AS, (size + 256 * MIB, before[1]))
        writer = self.hands()
        writer.begin((b / "f").write_bytes, b"new")
        self.eventually(lambda: "cannot make a thread" in a.messages(), 10, "it says so")
        resource.prlimit(a.popen.pid, resource.RLIMIT_AS, before)
        writer.result()
        self.assertEqual(os.pread(reader, 9, 0), b"new")

    def test_a_readdir_whose_buffer_does_not_come_holds_nobody_up(self):
        _, a, b = self.world.served_pair()
        os.mkdir(b / "d")
        reader, others = self.hands(), self.hands()
        place = pathlib.Path(f"/proc/{reader.do(os.getpid)}/stack")
        reader.begin(list_into_a_page_that_never_comes, a / "d")
        self.eventually(lambda: "handle_userfault" in place.read_text(), 10, "it waits")
        names = {str(number) for number in range(100)}  # more than there are threads
        for name in names:
            others.begin(os.mkdir, b / "d" / name)
            others.result(5)
            self.assertTrue(others.do(os.path.isdir, a / "d" / name))
        reader.kill()
        self.assertEqual(set(others.do(os.listdir, a / "d")), names)

    @harness.stops_daemons
    def test_a_write_whose_page_goes_while_it_waits_for_its_source(self):
        """To map a descriptor that appends drops all pages; a reader brings the old one back."""
        _, a, b = self.world.served_pair()
        (a / "f").write_bytes(b"o" * 2 * PAGE)
        (a / "source").write_bytes(b"n" * PAGE)
        fd, appending = self.open(a / "f"), self.open(a / "f", os.O_RDWR | os.O_APPEND)
        os.pwrite(fd, os.pread(fd, 2 * PAGE, 0), 0)
        with mmap.mmap(self.open(b / "source", os.O_RDONLY), PAGE, prot=mmap.PROT_READ) as source:
            writer = threading.Thread(target=os.pwritev, args=(fd, [b"n" * PAGE, source], 0))
            b.signal(signal.SIGSTOP)
            try:
                writer.start()
                place = pathlib.Path(f"/proc/{writer.native_id}/stack")
                self.eventually(lambda: "filemap_fault" in place.read_text(), 10, "it waits")
                mmap.mmap(appending, PAGE, prot=mmap.PROT_READ).close()
                os.pread(fd, 1, 0)
            finally:
                b.signal(signal.SIGCONT)
                writer.join()
        self.assertTrue(os.pread(fd, 2 * PAGE, 0) == b"n" * 2 * PAGE)

    def test_the_reply_to_a_direct_read_is_not_sent_by_the_thread_that_answers(self):
        """The deadlock that this prevents is not tried: no abort ends it."""
        mount = self.world.mount(self.world.mkfs(), "a", "-o", "asyncdio")
        (mount / "f").write_bytes(b"x" * MIB)
        fd, buffer = self.open(mount / "f", os.O_RDONLY | os.O_DIRECT), mmap.mmap(-1, MIB)
        (mount / "mapped").write_bytes(b"m" * PAGE)
        mapping = self.enterContext(mmap.mmap(self.open(mount / "mapped"), PAGE))
        self.assertEqual(mapping[:1], b"m")  # From now on a buffer could be a page of this mount.
        before = written_by_first_thread(mount)
        for _ in range(16):
            self.assertEqual(os.preadv(fd, [buffer], 0), MIB)
        self.assertLess(written_by_first_thread(mount) - before, 8 * MIB)
        self.assertTrue(buffer[:] == b"x" * MIB)

    def test_an_asynchronous_direct_write_with_o_sync_is_durable(self):
        server = self.world.serve(self.world.mkfs("store", "--lease", 1.5))
        a, b = self.world.mount(server, "a", "-o", "asyncdio"), self.world.mount(server, "b")
        (b / "f").write_bytes(b"o" * 2 * PAGE)
        run("fio", "--name=f", f"--filename={a / 'f'}", "--ioengine=libaio", "--direct=1",
            "--sync=1", "--rw=write", "--bs=4k", "--size=4k", "--buffer_pattern=0x6e")
        a.kill()
        self.assertTrue((b / "f").read_bytes() == b"n" * PAGE + b"o" * PAGE)


if __name__ == "__main__":
    harness.main()
