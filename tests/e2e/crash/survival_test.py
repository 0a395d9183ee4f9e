#!/usr/bin/env python3
"""With -o survive, the death of a daemon is a lost lease and no more (docs/design/survival.md)."""
import concurrent.futures
import contextlib
import ctypes
import errno
import fcntl
import mmap
import os
import resource
import shutil
import signal
import socket
import struct
import subprocess
import threading
import time
from unittest import mock

import harness
from harness import PLUMERIA, run, web
from harness.cached import NEW, CachedFiles
from harness.confined import UserCase, UserMount
from harness.loads import write_synced
from harness.survival import SurvivingMount, has_ended, needs_resend

OLD_FILE_SECONDS = 5.5
LONG_NAME = "n" * 255
FLOCK = struct.Struct("hhqqi4x")
ATTENDANCE_OF_A_DAEMON = 0x706c756d00000001  # the byte in fuse/mounting/control_files.cc


def error_of(call, *arguments):
    try:
        call(*arguments)
    except OSError as error:
        return errno.errorcode[error.errno]
    return None


def is_waiting(pid):
    """Whether the process sleeps in a call of FUSE."""
    with open(f"/proc/{pid}/wchan", encoding="ascii") as channel:
        return channel.read() == "request_wait_answer"


def is_traced(pid):
    with open(f"/proc/{pid}/status", encoding="ascii") as status:
        return "TracerPid:\t0\n" not in status.read()


def open_sparse_files(directory, count):
    """Makes the process that of the user nobody. Returns the descriptors."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (count + 100,) * 2)
    os.setresuid(*[harness.NOBODY] * 3)
    descriptors = []
    for number in range(count):
        with open(directory / f"{number}", "wb") as file:
            file.truncate(1 << 32)
        descriptors.append(os.open(directory / f"{number}", os.O_RDONLY))
    return descriptors


def read_ahead(descriptors, pages):
    """Causes a READ for every second page, and waits for none."""
    for fd in descriptors:
        for page in range(pages):
            os.posix_fadvise(fd, 2 * page * mmap.PAGESIZE, mmap.PAGESIZE, os.POSIX_FADV_WILLNEED)


@needs_resend
@harness.stops_daemons
class Base(harness.Case):
    def start(self, *options, lease=60):
        self.enterContext(mock.patch.dict(os.environ, PLUMERIA_DEBUG="1"))
        self.server = self.world.serve(self.world.mkfs("store", "--lease", lease))
        self.a = SurvivingMount(self.world, self.server, "a", *options)
        self.b = self.world.mount(self.server, "b")
        self.addCleanup(lambda: self.assertNotIn("the register does not know", self.a.messages()))

    def hold(self, path, flags=os.O_RDONLY):
        fd = os.open(path, flags)
        self.addCleanup(os.closerange, fd, fd + 1)  # It ignores errors.
        return fd

    def mount_at(self, place, *arguments):
        run("mount", *arguments, place)
        self.addCleanup(run, "umount", "-l", place, check=False)

    def spawn(self, *command):
        process = subprocess.Popen([str(word) for word in command], stdout=subprocess.PIPE)
        self.addCleanup(process.stdout.close)
        self.addCleanup(process.kill)
        return process

    @contextlib.contextmanager
    def store_away(self):
        self.server.signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.server.signal(signal.SIGCONT)

    def wait_for_message(self, text, count=1):
        self.eventually(lambda: self.a.messages().count(text) >= count, 60, f"the log has: {text}")

    def assert_is_dead(self):
        self.eventually(lambda: error_of(os.statvfs, self.a.path) == "ENOTCONN", 30, "it is dead")
        self.a.wait_until_gone()


class LivesOn(Base):
    def test_directories_mounts_and_open_files(self):
        self.start()
        (self.a / "part/job/inner").mkdir(parents=True)
        for number in range(200):
            (self.a / f"part/job/{number:0100}").touch()
        (self.a / "part/data").write_text("data")
        place = self.world.directory / "container"
        place.mkdir()
        self.mount_at(place, "--bind", self.a / "part")
        self.mount_at(place / "job/inner", "-t", "tmpfs", "none")
        hands = self.hands()
        hands.do(os.chdir, place / "job")
        data = self.hold(place / "data")
        log = self.hold(place / "log", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        signals = (signal.SIGKILL, signal.SIGABRT, signal.SIGSEGV)[:2 if harness.QUICK else 3]
        for how in signals:
            with os.scandir(place / "job") as listing:
                next(listing)
                self.a.make_safe()
                self.a.crash(how)
                self.assertEqual(len(list(listing)), 200)
            os.write(log, b"line\n")
            self.assertEqual(os.pread(data, 9, 0), b"data")
            self.assertTrue(os.path.ismount(place / "job/inner"))
            self.assertEqual(hands.do(os.getcwd), str(place / "job"))
        self.assertEqual((self.b / "part/log").read_text(), "line\n" * len(signals))

    @harness.slow
    def test_what_was_just_synced_is_not_reported_as_lost(self):
        self.start()
        fd = self.hold(self.a / "file", os.O_WRONLY | os.O_CREAT)
        time.sleep(0.1)  # The pause after the last report has ended.
        os.write(fd, b"one")
        os.fsync(fd)
        os.fsync(self.hold(self.a.path))
        time.sleep(0 if harness.ALONE else 0.6)  # On a busy machine a report can take long.
        self.a.crash()
        os.write(fd, b"two")
        os.fsync(fd)
        self.assertEqual((self.b / "file").read_text(), "onetwo")
        time.sleep(0.1)
        os.write(fd, b"three")
        run(PLUMERIA, "sync", self.a.path)
        time.sleep(0 if harness.ALONE else 0.6)
        self.a.crash()
        os.fsync(fd)

    @harness.slow
    def test_the_reader_of_changes_that_have_travelled_with_the_lock(self):
        self.start()
        write_synced(self.b / "file", b"0")
        reader, writer = self.hold(self.a / "file"), self.hold(self.b / "file", os.O_WRONLY)
        for letter in "abcdefghijklmnop":
            os.pwrite(writer, letter.encode(), 0)
            self.assertEqual(os.pread(reader, 1, 0), letter.encode())
            time.sleep(0.04)
        self.assertGreater(self.a.status()["mount"]["locks"]["deltas_received"], 0)
        self.a.crash()
        self.assertEqual(os.pread(reader, 1, 0), b"p")

    @harness.slow
    def test_a_subdirectory_that_is_mounted_read_only(self):
        self.start()
        (self.b / "part/below").mkdir(parents=True)
        part = SurvivingMount(self.world, self.server, "part", "-o", "subdir=part,ro")
        below = self.hold(part / "below")
        for number in range(2):
            part.crash()
            (self.b / f"part/below/{number}").touch()
            self.assertEqual(len(os.listdir(below)), number + 1)
            self.assertEqual(os.listdir(part.path), ["below"])
            self.assertErrno(errno.EROFS, os.mkdir, part / "new")

    @harness.slow
    def test_snapshots(self):
        self.start()
        (self.b / "file").write_bytes(b"then" * 5000)
        run(PLUMERIA, "snapshot", "create", self.b.path, "then")
        mounted = SurvivingMount(self.world, self.server, "then", "-o", "snapshot=then")
        for mount, top in (mounted, mounted.path), (self.a, self.a / ".snapshots/then"):
            fd = self.hold(top / "file")
            mapping = self.enterContext(mmap.mmap(fd, 0, prot=mmap.PROT_READ))
            mount.crash()
            self.assertEqual(mapping[:], b"then" * 5000)
            self.assertEqual(os.pread(fd, 4, 4), b"then")
            self.assertEqual((top / "file").read_bytes(), b"then" * 5000)

    @harness.slow
    def test_a_running_program_and_files_without_a_name(self):
        self.start()
        shutil.copy(shutil.which("sleep"), self.a / "sleep")
        program = self.spawn(self.a / "sleep", 600)
        unnamed = self.hold(self.a.path, os.O_TMPFILE | os.O_RDWR)
        removed = self.hold(self.a / "removed", os.O_CREAT | os.O_RDWR)
        for fd in unnamed, removed:
            os.write(fd, b"mine")
        os.unlink(self.a / "removed")
        self.a.make_safe()
        self.a.crash()
        self.assertIsNone(program.poll())
        self.assertEqual(os.pread(removed, 9, 0), b"mine")
        run("ln", "-L", f"/proc/{os.getpid()}/fd/{unnamed}", self.a / "named")
        self.assertEqual((self.b / "named").read_text(), "mine")

    @harness.slow
    def test_an_open_file_that_is_removed_between_the_two_leases(self):
        """The stopped watchdog keeps the successor from learning which handles there are."""
        self.start()
        write_synced(self.b / "file", b"mine")
        fd = self.hold(self.a / "file")
        watchdog, = self.a.watchdogs_alive()
        with self.store_away():
            dead = self.a.kill_daemon()
            self.eventually(lambda: len(self.a.processes()) >= 4, 30, "a successor has started")
            os.kill(watchdog, signal.SIGSTOP)
        os.unlink(self.b / "file")
        time.sleep(1)
        os.kill(watchdog, signal.SIGCONT)
        self.a.wait_for_successor(dead)
        self.assertEqual(os.pread(fd, 9, 0), b"mine")

    @harness.slow
    def test_a_log_that_cannot_be_opened_again(self):
        point, logs = self.world.directory / "point", self.world.directory / "logs"
        for directory in point, logs:
            directory.mkdir()
        pid_file = self.world.directory / "pid"
        run(PLUMERIA, "mount", self.world.serve(self.world.mkfs()).address, point, "-o",
            f"survive,nosyncfs,log={logs}/log,pid-file={pid_file}")
        self.addCleanup(run, PLUMERIA, "umount", point)
        shutil.rmtree(logs)
        dead = int(pid_file.read_text())
        os.kill(dead, signal.SIGKILL)
        self.eventually(lambda: has_ended(dead), 30, "it has ended")
        os.mkdir(point / "new")

    @harness.slow
    def test_a_waiter_for_a_file_lock(self):
        self.start()
        holder = self.hold(self.b / "lock", os.O_CREAT | os.O_RDWR)
        fcntl.flock(holder, fcntl.LOCK_EX)
        waiter = self.spawn("flock", self.a / "lock", "true")
        self.eventually(lambda: is_waiting(waiter.pid), 30, "it waits")
        time.sleep(0.6)
        self.a.crash()
        self.assertIsNone(waiter.poll())
        fcntl.flock(holder, fcntl.LOCK_UN)
        self.assertEqual(waiter.wait(30), 0)

    def test_the_successor_attends_before_the_watchdog_lets_go(self):
        """Any `plumeria mount` on the machine aborts a connection that nobody attends."""
        self.start()
        marks = self.open(harness.control_directory(self.a.connection) / "waiting", os.O_RDONLY)

        def a_daemon_attends():
            asked = FLOCK.pack(fcntl.F_WRLCK, os.SEEK_SET, ATTENDANCE_OF_A_DAEMON, 1, 0)
            return FLOCK.unpack(fcntl.fcntl(marks, fcntl.F_OFD_GETLK, asked))[0] != fcntl.F_UNLCK

        self.assertTrue(a_daemon_attends())
        watchdog, = self.a.watchdogs_alive()
        # No successor gets as far as the connection while the server is stopped.
        self.server.signal(signal.SIGSTOP)
        dead = self.a.kill_daemon()
        self.eventually(lambda: has_ended(dead), 30, "the daemon has ended")
        self.assertFalse(a_daemon_attends())
        self.server.signal(signal.SIGCONT)
        self.eventually(lambda: "lease 4 " in self.server.messages(), 30, "the successor joins")
        # The watchdog keeps the device for over a second after the death.
        with contextlib.suppress(ProcessLookupError):
            os.kill(watchdog, signal.SIGSTOP)
        try:
            self.eventually(a_daemon_attends, 3, "the successor attends")
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.kill(watchdog, signal.SIGCONT)
        self.a.wait_for_successor(dead)

    @harness.slow
    def test_deaths_are_shown(self):
        address = f"{harness.LOOPBACK}:{harness.free_port()}"
        self.start("--metrics", address)
        self.assertTrue(self.a.status()["survive"])
        for deaths in 1, 2:
            self.a.crash()
            self.assertEqual(self.a.status()["daemon_deaths"], deaths)
            self.assertEqual(web.metrics(address)["daemon_deaths_total"], deaths)
            self.assertIn(f"has died, which is death {deaths} of this mount", self.a.messages())
        self.assertIn("2 deaths", run(PLUMERIA, "status", self.a.path).stdout)

    @harness.slow
    def test_the_metrics_return_when_their_port_is_free(self):
        """A daemon that dumps core keeps its port for a while. Here the test takes it."""
        port = harness.free_port()
        self.start("--metrics", f"{harness.LOOPBACK}:{port}")
        dead = self.a.kill_daemon()
        self.eventually(lambda: has_ended(dead), 30, "it has ended")
        with contextlib.suppress(OSError), socket.create_server((harness.LOOPBACK, port)):
            self.a.wait_for_successor(dead)
            self.assertIn("warning: --metrics", self.a.messages())
        self.wait_for_message("metrics at http", count=2)

    @harness.slow
    @harness.not_on_a_pool("it starts a server with a certificate")
    def test_the_certificate_stays(self):
        authority, own = self.world.directory / "authority", self.world.directory / "own"
        run(PLUMERIA, "cert", "init", authority)
        run(PLUMERIA, "cert", "issue", authority, own, harness.LOOPBACK, "--rights",
            "administrator")
        server = self.world.serve(self.world.mkfs(), options=("--tls", own))
        mount = SurvivingMount(self.world, server, "a", "--tls", own)
        for note in self.world.directory.glob("run/**/*.note"):
            note.unlink()  # An old daemon removes it when it leaves.
        mount.crash()
        self.assertEqual(mount.status()["certificate"]["directory"], str(own))

    @harness.release_only
    def test_many_inodes(self):
        self.start()
        for number in range(50_000):
            os.mknod(self.b / f"{number}")
        time.sleep(OLD_FILE_SECONDS)
        run("ls", "-l", self.a.path, timeout=300)
        began = time.monotonic()
        self.a.crash()
        os.unlink(self.b / "49999")
        self.assertFalse((self.a / "49999").exists())
        print(f"figure: {time.monotonic() - began:.1f} s until a call with 50,000 inodes")


class NothingIsStale(Base):
    def test_pages(self):
        self.start()
        files = CachedFiles(self.a, self.b)
        self.addCleanup(files.close)
        dead = self.a.kill_daemon()
        files.change()
        self.assertEqual(files.stale(), [])
        self.a.wait_for_successor(dead)
        for name in "read", "sent", "private":
            self.assertEqual(files.shows(name), NEW)
        self.assertEqual((self.b / "dirty").read_bytes()[:4], NEW, "an old page has been written")

    def change_names_of_old_files(self, before_death):
        self.start()
        (self.b / "d/sub").mkdir(parents=True)
        (self.b / "e").mkdir()
        names = ("closed", "replaced", "removed", "moved here", "swapped", "mode", LONG_NAME)
        for name in names:
            (self.b / "d" / name).write_text("old")
        (self.b / "d/link").symlink_to("closed")
        time.sleep(OLD_FILE_SECONDS)
        for name in names * 2 + ("link",):
            (self.a / "d" / name).read_text()
        self.assertFalse((self.a / "d/absent").exists())
        by_path = self.hold(self.a / "d/mode", os.O_PATH)
        os.rename(self.a / "d/moved here", self.a / "e/moved here")
        hands = self.hands()
        hands.do(os.chdir, self.a / "d/sub")
        self.a.make_safe()
        before_death()
        self.a.kill_daemon()
        (self.b / "d/closed").write_text("new")
        for name in "d/replaced", "e/moved here", f"d/{LONG_NAME}", "d/absent":
            (self.b / "next").write_text("new")
            os.rename(self.b / "next", self.b / name)
        (self.b / "d/removed").unlink()
        (self.b / "d/mode").chmod(0o600)
        (self.b / "d/link").unlink()
        (self.b / "d/link").symlink_to("absent")
        os.rename(self.b / "d/sub", self.b / "e/sub")
        for name in "d/closed", "d/replaced", "e/moved here", f"d/{LONG_NAME}", "d/absent":
            self.assertEqual((self.a / name).read_text(), "new", name)
        self.assertFalse((self.a / "d/removed").exists())
        self.assertEqual(os.fstat(by_path).st_mode & 0o777, 0o600)
        self.assertEqual(os.readlink(self.a / "d/link"), "absent")
        self.assertIn("moved here", hands.do(os.listdir, ".."))

    @harness.slow
    def test_names_and_attributes(self):
        self.change_names_of_old_files(lambda: None)

    @harness.slow
    def test_names_and_attributes_that_were_inherited(self):
        self.change_names_of_old_files(lambda: self.a.take_over())
        self.assertIn("the register agrees", self.a.messages())

    @harness.slow
    def test_a_directory_that_was_moved_just_before(self):
        self.start()
        for name in "one/moving/inner", "two", "three":
            (self.a / name).mkdir(parents=True)
        self.mount_at(self.a / "one/moving/inner", "-t", "tmpfs", "none")
        hands = self.hands()
        hands.do(os.chdir, self.a / "one/moving")
        self.a.make_safe()
        os.rename(self.b / "one/moving", self.b / "two/moving")
        dead = self.a.kill_daemon()
        os.rename(self.b / "two/moving", self.b / "three/moving")
        self.a.wait_for_successor(dead)
        self.assertEqual(hands.do(os.stat, "..").st_ino, os.stat(self.b / "three").st_ino)
        self.assertEqual(hands.do(os.getcwd), str(self.a / "three/moving"))
        self.assertTrue(os.path.ismount(self.a / "three/moving/inner"))

    @harness.slow
    def test_the_pages_between_those_of_waiting_readers(self):
        self.start()
        page = mmap.PAGESIZE
        write_synced(self.b / "file", b"o" * (9 * page))
        harness.make_quiet(self.b / "file")
        fd = self.hold(self.a / "file")
        os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_RANDOM)
        mapping = self.enterContext(mmap.mmap(fd, 0, prot=mmap.PROT_READ))
        os.pread(fd, 9 * page, 0)
        for number in 2, 6:
            os.posix_fadvise(fd, number * page, page, os.POSIX_FADV_DONTNEED)
        self.assertEqual(len(os.pread(fd, page, 4 * page)), page)
        readers = [self.hands(), self.hands()]
        self.a.kill_daemon(signal.SIGSTOP)
        for reader, number in zip(readers, (2, 6)):
            reader.begin(os.posix_fadvise, fd, number * page, page, os.POSIX_FADV_WILLNEED)
            reader.result()
        self.a.kill_daemon()
        with open(self.b / "file", "r+b") as file:
            file.write(b"n" * (9 * page))
        self.assertEqual(set(mapping[4 * page:5 * page]), set(b"n"))
        self.assertEqual(set(mapping[:]), set(b"n"))


@harness.slow
class GreedyReader(Base):
    """Another user locks pages as fast as possible, from the moment of the death."""

    def check_survives(self, files, pages):
        self.start(lease=10)  # With a longer one, the purge may take longer.
        for directory in self.world.directory.parent, self.world.directory, self.a.path:
            directory.chmod(0o1777)
        greedy = self.hands()
        descriptors = greedy.do(open_sparse_files, self.a.path, files)
        cached = CachedFiles(self.a, self.b, names=("read", "private"))
        self.addCleanup(cached.close)
        self.a.make_safe()
        dead = self.a.kill_daemon()
        greedy.begin(read_ahead, descriptors, pages)
        cached.change()
        self.assertEqual([cached.shows(name) for name in ("read", "private")], [NEW, NEW])
        self.a.wait_for_successor(dead)
        greedy.result(120)

    def test_a_page_of_many_files(self):
        self.check_survives(files=4000, pages=1)

    def test_more_pages_than_the_kernel_has_requests(self):
        self.check_survives(files=1, pages=80_000)


class Losses(Base):
    def test_whoever_has_lost_something_is_told_and_nobody_else(self):
        self.start()
        for name in "written", "locked", "mapped", "untouched":
            write_synced(self.b / name, b"old")
        fds = {name: self.hold(self.a / name, os.O_RDWR)
               for name in ("written", "locked", "mapped")}
        bystander, author, writer = self.hands(), self.hands(), self.hands()
        untouched = bystander.do(os.open, self.a / "untouched", os.O_RDWR)
        fcntl.flock(fds["locked"], fcntl.LOCK_EX)
        mapping = mmap.mmap(fds["mapped"], 0)
        mapping[:] = b"map"
        os.mkdir(self.a / "directory")
        self.a.make_safe()
        mapping[:] = b"new"
        with self.store_away():
            writer.do(os.pwrite, fds["written"], b"new", 0)
            author.do(os.mkdir, self.a / "directory/kept")
            dead = self.a.kill_daemon()
        self.a.wait_for_successor(dead)
        self.assertEqual(bystander.do(os.pwrite, untouched, b"new", 0), 3)
        bystander.do(os.fsync, untouched)
        author.do(os.rmdir, self.a / "directory/kept")
        self.assertEqual((self.b / "written").read_text(), "new")
        self.assertErrno(errno.EIO, os.mkdir, self.a / "next")  # This session has the mapping.
        for name, fd in fds.items():
            self.assertEqual(bystander.do(error_of, os.fsync, fd) == "EIO", name == "mapped", name)
        with open(self.b / "locked", "rb") as rival:
            self.assertErrno(errno.EAGAIN, fcntl.flock, rival, fcntl.LOCK_SH | fcntl.LOCK_NB)
        self.assertEqual((self.b / "mapped").read_text(), "map")
        self.assertNotEqual(run(PLUMERIA, "sync", self.a.path, check=False).returncode, 0)
        status = self.a.status()["mount"]["files"]
        self.assertEqual(status["lost_paths"], ["/mapped"])
        self.assertEqual(status["lost_open_paths"], ["/mapped"])

    def lose_a_write(self):
        """Returns a descriptor, and the process whose store into the file's mapping is lost."""
        write_synced(self.a / "file", b"old")
        fd = self.hold(self.a / "file")
        writer = self.hands()
        writer.do(store_into_mapping, self.a / "file")
        self.a.crash()
        return fd, writer

    @harness.slow
    def test_a_loss_outlasts_a_take_over_and_a_second_death(self):
        self.start()
        fd, writer = self.lose_a_write()
        self.a.take_over()
        self.a.crash()
        self.assertEqual(writer.do(error_of, os.mkdir, self.a / "next"), "EIO")
        self.assertErrno(errno.EIO, os.fsync, fd)

    @harness.slow
    def test_another_thread_of_the_author_is_told(self):
        self.start()
        write_synced(self.a / "file", b"old")
        author = self.hands()
        author.do(store_in_a_thread, self.a / "file")
        self.a.crash()
        self.assertEqual(author.do(error_of, os.mkdir, self.a / "next"), "EIO")
        os.mkdir(self.a / "next")

    @harness.slow
    def test_a_journal_that_is_gone_is_a_loss(self):
        self.start()
        fd = self.hold(self.a / "file", os.O_WRONLY | os.O_CREAT)
        self.a.make_safe()
        for journal in self.world.directory.glob("run/*.journal"):
            journal.unlink()
        self.a.crash()
        self.assertErrno(errno.EIO, os.write, fd, b"more")
        self.assertEqual(run(PLUMERIA, "sync", self.a.path, check=False).returncode, 1)

    @harness.slow
    def test_onloss_fail_ends_the_mount_only_after_a_loss(self):
        self.start("-o", "onloss=fail")
        self.a.crash()
        self.lose_a_write()
        self.eventually(lambda: error_of(os.listdir, self.a.path) == "EIO", 30, "calls fail")
        time.sleep(0.6)
        self.a.kill_daemon()
        self.assert_is_dead()

    @harness.slow
    def test_a_change_that_the_daemon_has_only_read_is_made_by_its_successor(self):
        """Each call waits for a lock of the other mount, which is stopped."""
        self.start()
        calls = [(os.mkdir, "{}/new"), (os.unlink, "{}/file"), (os.rename, "{}/file", "{}/new"),
                 (os.link, "{}/file", "{}/new"), (os.symlink, "file", "{}/new")]
        callers = []
        for number in range(len(calls)):
            (self.b / f"{number}").mkdir()
            (self.b / f"{number}/file").touch()
        run(PLUMERIA, "sync", self.b.path)
        for number in range(len(calls)):
            for mount in self.a, self.b:  # Both get the directory's lock, as shared.
                os.lstat(mount / f"{number}/file")
                os.listdir(mount / f"{number}")
        self.b.signal(signal.SIGSTOP)
        for number, (call, *names) in enumerate(calls):
            callers.append(self.hands())
            paths = [name.format(self.a / f"{number}") for name in names]
            callers[-1].begin(error_of, call, *paths)
        time.sleep(0.5)
        self.assertFalse(any(caller.is_done() for caller in callers))
        dead = self.a.kill_daemon()
        self.b.signal(signal.SIGCONT)
        self.a.wait_for_successor(dead)
        self.assertEqual([caller.result() for caller in callers], [None] * len(calls))
        both = ["file", "new"]
        self.assertEqual([sorted(os.listdir(self.a / f"{number}")) for number in range(len(calls))],
                         [both, [], ["new"], both, both])

    @harness.release_only
    def test_an_inode_whose_forget_was_lost_is_freed(self):
        """The test reads the FORGET itself, as a daemon does that dies before recording it."""
        self.start()

        def used_inodes():
            figures = os.statvfs(self.b.path)
            return figures.f_files - figures.f_ffree
        write_synced(self.b / "file", b"data")
        used = used_inodes()
        by_path = os.open(self.a / "file", os.O_PATH)
        os.rename(self.b / "file", self.b / "renamed")
        self.assertFalse((self.a / "file").exists())  # The kernel drops the dentry.
        self.a.kill_daemon(signal.SIGSTOP)
        time.sleep(0.1)
        os.close(by_path)
        read_one_request(self.a.pid())
        self.a.crash()
        self.world.watch(300)
        os.unlink(self.b / "renamed")
        time.sleep(10)
        self.assertEqual(used_inodes(), used, "the successor does not hold the inode")
        self.eventually(lambda: used_inodes() < used, 200, "the inode is freed")


MAPPINGS = []


def store_into_mapping(path):
    """Leaves the page dirty."""
    MAPPINGS.append(mmap.mmap(os.open(path, os.O_RDWR), 0))
    MAPPINGS[-1][:] = b"new"


def store_in_a_thread(path):
    thread = threading.Thread(target=store_into_mapping, args=(path,))
    thread.start()
    thread.join()


def read_one_request(daemon):
    """Takes the next request from the device of a stopped daemon, and drops it."""
    for name in os.listdir(f"/proc/{daemon}/fd"):
        if os.readlink(f"/proc/{daemon}/fd/{name}") == "/dev/fuse":
            pidfd_getfd, process = 438, os.pidfd_open(daemon)
            device = ctypes.CDLL(None).syscall(pidfd_getfd, process, int(name), 0)
            os.set_blocking(device, False)
            request = os.read(device, 2 << 20)
            os.close(device)
            os.close(process)
            fuse_forget = 2
            assert int.from_bytes(request[4:8], "little") == fuse_forget
            return


def close_for_ever(fd):
    while True:
        os.close(os.dup(fd))


def write_at_once(directory, count, size):
    """Returns how much each of `count` threads has written, once the test has sent SIGUSR1."""
    fds = [os.open(directory / f"{number}", os.O_WRONLY) for number in range(count)]
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
    (directory.parent / "ready").touch()
    signal.sigwait([signal.SIGUSR1])
    with concurrent.futures.ThreadPoolExecutor(count) as threads:
        return list(threads.map(os.write, fds, [bytes(size)] * count))


@harness.slow
class GreedyUsers(Base):
    def test_calls_that_the_watchdog_answers_do_not_hold_it_up(self):
        self.start()
        fd = self.hold(self.a / "file", os.O_CREAT | os.O_RDONLY)
        self.a.make_safe()
        closers = [self.hands() for _ in range(16)]
        for closer in closers:
            closer.begin(close_for_ever, fd)
        self.a.crash()
        self.assertFalse(any(closer.is_done() for closer in closers))

    def test_the_watchdog_keeps_only_so_many_bytes(self):
        self.start()
        count, size = 400, 1 << 19
        watchdog, = self.a.watchdogs_alive()
        for number in range(count):
            (self.a / f"{number}").touch()
        writer = self.hands()
        writer.begin(write_at_once, self.a.path, count, size)
        self.eventually((self.world.directory / "ready").exists, 30, "the files are open")
        self.a.make_safe()
        with self.store_away():
            self.a.kill_daemon()
            self.wait_for_message("has died")
            os.kill(writer.process.pid, signal.SIGUSR1)
            threads = f"/proc/{writer.process.pid}/task"
            self.eventually(lambda: sum(map(is_waiting, os.listdir(threads))) == count, 30,
                            "all threads wait")
            time.sleep(0.5)
            with open(f"/proc/{watchdog}/status", encoding="ascii") as status:
                kib, = (int(line.split()[1]) for line in status if line.startswith("RssAnon"))
            self.assertLess(kib << 10, count * size // 2)
        self.assertEqual(set(writer.result()), {size})


@harness.slow
class StoreIsAway(Base):
    def test_callers_wait_and_can_be_killed(self):
        self.start()
        for name in "file", "other", "third":
            write_synced(self.b / name, b"kept")
        writer = self.spawn("sh", "-c", f"exec 3>>{self.a / 'open'}; echo; exec sleep 600")
        writer.stdout.readline()
        with self.store_away():
            early = self.spawn("cat", self.a / "other")
            self.eventually(lambda: is_waiting(early.pid), 30, "it waits")
            early.send_signal(signal.SIGSTOP)  # The kernel sends its only INTERRUPT to this daemon.
            time.sleep(0.3)
            self.a.kill_daemon()
            self.wait_for_message("has died")
            # Two lookups of one name would wait for each other in the kernel, unkillably.
            patient, late = (self.spawn("cat", self.a / name) for name in ("file", "third"))
            time.sleep(1)
            for process in early, late, writer:
                process.kill()
                process.wait(harness.limit(2))
        self.assertEqual(patient.communicate(timeout=60)[0], b"kept")

    @harness.release_only
    def test_for_longer_than_a_successor_waits(self):
        self.start()
        with self.store_away():
            dead = self.a.kill_daemon()
            self.wait_for_message("the store does not answer; calls wait")
        self.a.wait_for_successor(dead)
        os.mkdir(self.a / "new")

    def test_an_unmount_ends_the_wait(self):
        self.start()
        with self.store_away():
            self.a.kill_daemon()
            self.wait_for_message("has died")
            self.eventually(lambda: len(self.a.processes()) >= 4, 30, "a successor has started")
            run("umount", "-cl", self.a.path)
            self.wait_for_message("it has been unmounted")
            # The watchdog stays, to abandon the lease.
            self.eventually(lambda: len(self.a.processes()) == 1, 10, "the successor has ended")
        self.a.wait_until_gone()

    def test_sigterm_ends_the_wait(self):
        self.start()
        watchdog, = self.a.watchdogs_alive()
        with self.store_away():
            self.a.kill_daemon()
            self.wait_for_message("has died")
            time.sleep(0.5)
            os.kill(watchdog, signal.SIGTERM)
            self.eventually(lambda: error_of(os.statvfs, self.a.path) == "ENOTCONN", 30, "it ends")

    def test_the_lease_is_abandoned_after_a_long_last_purge(self):
        """The purge outlasts the timers of the stand-in, and a successor is in mid-conversation."""
        self.start()
        for number in range(12_000):
            os.mknod(self.a / f"{number}")
        removed = os.open(self.a.path, os.O_TMPFILE | os.O_RDWR)
        self.a.make_safe()
        watchdog, = self.a.watchdogs_alive()
        self.b.umount()
        path, = self.world.directory.glob("run/*.next")
        with self.store_away(), socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as successor:
            self.a.kill_daemon()
            self.eventually(lambda: len(self.a.processes()) >= 4, 30, "a successor has started")
            os.close(removed)  # The purge comes back to an inode that it has missed.
            successor.connect(str(path))
            self.assertTrue(successor.recv(1))
            os.kill(watchdog, signal.SIGTERM)
            self.eventually(lambda: error_of(os.statvfs, self.a.path) == "ENOTCONN", 30, "it ends")
        self.eventually(lambda: "is ended: its daemon has died" in self.server.messages(), 30,
                        "the lease is abandoned")


@harness.slow
@harness.not_on_a_pool("it copies the store's directory")
class AnotherStore(Base):
    def replace_store(self, replace):
        """Kills the daemon while the server is down, and starts one with what replace() leaves."""
        store, port = self.server.store, self.server.port
        self.b.umount()
        self.server.stop()
        self.a.kill_daemon()
        replace(store)
        self.world.serve(store, port=port)
        self.assert_is_dead()
        self.assertIn("the mount is given up", self.a.messages())

    def test_a_new_one(self):
        self.start()
        self.replace_store(lambda store: (shutil.rmtree(store), self.world.mkfs()))

    def test_an_older_copy(self):
        self.start()
        copy = self.world.directory / "copy"
        with self.store_away():
            run("cp", "-a", "--sparse=always", self.server.store, copy)
        write_synced(self.a / "later", b"later")
        self.a.make_safe()
        self.replace_store(lambda store: (shutil.rmtree(store), copy.rename(store)))


@harness.slow
class TakeOvers(Base):
    def test_the_option_is_turned_off_and_on(self):
        self.start()
        self.a.take_over("-o", "nosurvive")
        self.a.take_over()
        self.assertNotIn("survive", self.a.status())
        self.a.take_over("-o", "survive")
        self.a.take_over()
        self.a.crash()
        self.a.take_over("-o", "nosurvive")
        self.a.kill_daemon()
        self.assert_is_dead()

    def take_over_with_a_kill(self, victim, call, number):
        """Has strace(1) kill the old or the new daemon at its `number`th such system call."""
        old = self.a.pid()
        tracing = ["strace", "-qq", "-o", "/dev/null", "-e", f"trace={call}", "-e",
                   f"inject={call}:signal=KILL:when={number}"]
        command = [PLUMERIA, "mount", "--take-over", "--foreground", self.a.path]
        if victim == "old":
            self.spawn(*tracing, "-p", old)
            self.eventually(lambda: is_traced(old), 30, "strace has attached")
        with open(self.a.log, "ab") as log:
            successor = subprocess.Popen(tracing * (victim == "new") + command, stderr=log)
        self.addCleanup(successor.kill)
        self.eventually(lambda: successor.poll() is not None or has_ended(old), 60, "one ends")

    def test_a_daemon_dies_before_each_message(self):
        """memfd_create(2) begins each message to the other daemon, and each order to a watchdog."""
        for victim, messages in ("old", 7), ("new", 7):
            self.world.end_round()
            self.start()
            self.world.watch(self.seconds)
            files = CachedFiles(self.a, self.b, names=("read",))
            for number in range(1, messages + 1):
                with self.subTest(victim=victim, number=number):
                    self.take_over_with_a_kill(victim, "memfd_create", number)
                    self.a.wait_until_settled()
                    self.assertEqual(files.shows("read"), b"old.")
            files.change()
            self.assertEqual(files.shows("read"), NEW)
            files.close()
            self.assertGreaterEqual(self.a.status()["daemon_deaths"], 1)
            self.a.umount()

    def test_the_watchdog_s_successor_is_killed(self):
        self.start()
        watchdog, = self.a.watchdogs_alive()
        with self.store_away():
            dead = self.a.kill_daemon()
            self.eventually(lambda: len(self.a.processes()) >= 4, 30, "a successor has started")
            for pid in set(self.a.processes()) - {watchdog}:
                with contextlib.suppress(ProcessLookupError):  # A child ends with its parent.
                    os.kill(pid, signal.SIGKILL)
        self.a.wait_for_successor(dead)
        self.assertEqual(self.a.status()["daemon_deaths"], 1)


@harness.slow
class Ends(Base):
    def test_a_daemon_that_keeps_dying_is_given_up(self):
        self.start()
        files = CachedFiles(self.a, self.b, names=("read", "private"))
        self.addCleanup(files.close)
        for _ in range(9):
            self.a.crash()
        files.warm()
        self.a.kill_daemon()
        self.assert_is_dead()
        self.assertIn("10 times within a minute", self.a.messages())
        files.change()  # The lease of a minute has been abandoned.
        self.assertEqual(files.stale(), [])

    @harness.release_only
    def test_successors_that_cannot_reach_the_watchdog_are_given_up(self):
        self.start()
        with self.store_away():
            self.a.kill_daemon()
            self.eventually(lambda: len(self.a.processes()) >= 4, 30, "a successor has started")
            shutil.rmtree(os.environ["PLUMERIA_RUN"])
        self.assert_is_dead()

    def test_a_daemon_that_was_told_to_stop_stays_dead(self):
        self.start()
        fd = self.hold(self.a / "open", os.O_CREAT | os.O_RDONLY)
        self.a.kill_daemon(signal.SIGTERM)
        self.wait_for_message("detached")
        self.a.kill_daemon()
        self.a.wait_until_gone()
        self.assertNotIn("has died", self.a.messages())
        self.assertErrno(errno.ENOTCONN, os.fstatvfs, fd)

    def test_an_unmount_waits_for_the_successor(self):
        self.start()
        self.a.make_safe()
        self.a.kill_daemon()
        self.assertEqual(self.a.umount(), "")

    def test_a_supervisor_s_sigterm_is_heard_before_the_watchdog_stands_in(self):
        self.start()
        watchdog, = self.a.watchdogs_alive()
        os.kill(watchdog, signal.SIGTERM)  # It means nothing while the daemon lives.
        status = f"/proc/{watchdog}/status"
        self.eventually(lambda: "ShdPnd:\t" + "0" * 16 in run("cat", status).stdout, 30,
                        "the watchdog has taken the signal")
        self.a.crash()
        watchdog, = self.a.watchdogs_alive()
        os.kill(watchdog, signal.SIGSTOP)
        dead = self.a.kill_daemon()
        self.eventually(lambda: has_ended(dead), 30, "the daemon has ended")
        os.kill(watchdog, signal.SIGTERM)
        os.kill(watchdog, signal.SIGCONT)
        self.assert_is_dead()

    def test_the_variable_does_not_undo_an_option_in_the_successor(self):
        self.enterContext(mock.patch.dict(os.environ, PLUMERIA_OPTIONS="nosurvive,noexec"))
        self.start("-o", "survive,exec")
        self.a.crash()
        self.assertTrue(self.a.status()["survive"])
        self.assertNotIn("survive", self.b.status())

    def test_an_unmount_after_a_death(self):
        self.start()
        self.a.crash()
        (self.a / "file").write_text("new")
        self.a.umount()
        self.assertEqual((self.b / "file").read_text(), "new")
        self.assertFalse(self.a.pid_file.exists())


@harness.slow
class WithoutEffect(harness.Case):
    def assert_warns_and_dies(self, mount, warning):
        self.eventually(lambda: warning in mount.messages(), 30, "it warns")
        self.assertNotIn("survive", mount.status())
        mount.kill_daemon()
        mount.wait_until_gone()
        self.assertErrno(errno.ENOTCONN, os.statvfs, mount.path)

    def test_an_old_kernel(self):
        pretends = ("setarch", "--uname-2.6") if harness.KERNEL >= (6, 9) else ()
        kind = type("OldKernel", (SurvivingMount,), {"command": (*pretends, PLUMERIA)})
        mount = kind(self.world, self.world.serve(self.world.mkfs()), "a", "-o", "survive")
        self.assert_warns_and_dies(mount, "-o survive has no effect, because it needs Linux 6.9")

    @needs_resend
    @harness.not_on_a_pool("a store on a pool is always shared")
    def test_a_store_that_is_mounted_directly(self):
        mount = SurvivingMount(self.world, self.world.mkfs(), "a", "-o", "survive")
        self.assert_warns_and_dies(mount, "-o survive has no effect on a store that is mounted")

    @harness.not_on_a_pool("a store on a pool is always shared")
    def test_no_warning_unless_it_was_asked_for(self):
        command = ("setarch", "--uname-2.6", PLUMERIA)
        kind = type("OldKernel", (harness.Mount,), {"command": command})
        for mount in (kind(self.world, self.world.serve(self.world.mkfs()).address, "a"),
                      self.world.mount(self.world.mkfs("alone"), "b")):
            self.assertNotIn("survive", mount.status())
            self.assertNotIn("survive", mount.messages())

    @harness.not_on_a_pool("Ceph's threads need address space too")
    def test_too_little_address_space(self):
        command = ("prlimit", f"--as={4 << 30}", PLUMERIA)
        if run(*command, "--version", check=False).returncode != 0:
            self.skipTest("a sanitizer needs more")
        kind = type("Small", (harness.Mount,), {"command": command})
        mount = kind(self.world, self.world.serve(self.world.mkfs()).address, "a")
        self.assertNotIn("survive", mount.status())
        self.assertIn("will not outlive its daemon", mount.messages())


@needs_resend
@harness.slow
@harness.not_on_a_pool("the user has a server of its own")
class Unprivileged(UserCase):
    def test_a_user_s_mount_survives(self):
        address = f"unix:{self.home}/socket"
        server = type("UserServer", (harness.Process,), {"command": self.plumeria})
        server(self.world, "serve", "serve", self.store, "--foreground", "--listen", address)
        self.point("a")
        (self.home / "mount-a.log").touch()
        os.chown(self.home / "mount-a.log", harness.NOBODY, harness.NOBODY)
        kind = type("SurvivingUserMount", (SurvivingMount,),
                    {"command": self.plumeria, "wait_usable": UserMount.wait_usable})
        a, b = kind(self.world, address, "a"), self.mount(address, "b")
        hands = self.hands()
        hands.do(os.setresgid, *[harness.NOBODY] * 3)
        hands.do(os.setresuid, *[harness.NOBODY] * 3)
        hands.do(write_synced, b / "file", b"a long text")
        fd = hands.do(os.open, a / "file", os.O_RDONLY)
        self.assertEqual(hands.do(os.pread, fd, 99, 0), b"a long text")
        for size in 6, 1:
            a.crash()
            hands.do(os.truncate, b / "file", size)
            self.assertEqual(hands.do(os.pread, fd, 99, 0), b"a long text"[:size])


if __name__ == "__main__":
    harness.main()
