#!/usr/bin/env python3
"""`plumeria mount --take-over`: what processes have of a mount lives on under its next daemon. A
successor that fails leaves the old one serving. tests/fsx/take_over_test.py does it under load."""
import contextlib
import errno
import fcntl
import mmap
import os
import pathlib
import select
import shutil
import signal
import socket
import struct
import subprocess
import time

import harness
from harness import PLUMERIA, run
from harness.file_locks import holder_of
from harness.loads import AppendLoad, Load, go_on

CONTENT = b"0123456789" * 10_000
NEW = os.O_RDWR | os.O_CREAT
TRY = fcntl.LOCK_EX | fcntl.LOCK_NB
ADOPTION_SECONDS = 6  # after which some mount has looked at the old daemon's orphans


def lock_description(fd, start):
    fcntl.fcntl(fd, fcntl.F_OFD_SETLK, struct.pack("hhqqi4x", fcntl.F_WRLCK, 0, start, 1, 0))


def wait_for_flock(path):
    fcntl.flock(os.open(path, os.O_RDONLY), fcntl.LOCK_EX)


def is_granted(lock, *arguments):
    with contextlib.suppress(BlockingIOError):
        lock(*arguments)
        return True
    return False


class Rival(Load):
    """Keeps trying a flock that it must never get."""

    def prepare(self):
        self.file = os.open(self.directory / "guard", os.O_RDWR)

    def step(self, i):
        assert not is_granted(fcntl.flock, self.file, TRY), "the lock was free"


class Relay:
    """Stands between a daemon and its successor, whose messages are a letter and descriptors."""

    def __init__(self, path):
        self.path, self.hidden = path, path.with_suffix(".real")
        self.partners = {}
        path.rename(self.hidden)
        self.listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self.listener.bind(str(path))
        self.listener.listen()

    def accept(self):
        new, old = self.listener.accept()[0], socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        old.connect(str(self.hidden))
        self.partners |= {new: old, old: new}

    def run_until(self, letter):
        """Passes messages on until this one comes, which it withholds."""
        while ready := select.select([*self.partners, self.listener], [], [], 60)[0]:
            sender = ready[0]
            if sender is self.listener:
                self.accept()
                continue
            message, fds, _, _ = socket.recv_fds(sender, 1, 4)
            if not message:
                receiver = self.partners.pop(sender)
                self.partners.pop(receiver).close()
                receiver.close()
            elif message != letter:
                socket.send_fds(self.partners[sender], [message], fds)
            for fd in fds:
                os.close(fd)
            if message == letter:
                self.hidden.replace(self.path)
                return
        raise harness.Hung(f"the message {letter} did not come")

    def close(self):
        for one in (self.listener, *self.partners):
            one.close()


@harness.stops_daemons
class Pair(harness.Case):
    """Mount `a` is the one that is taken over."""
    seconds = 240

    def setUp(self):
        super().setUp()
        self.server = self.world.serve(self.world.mkfs("store", "--lease", 10))
        self.a = self.world.mount(self.server, "a")
        self.a.status()  # It listens by now.
        [self.socket] = (self.world.directory / "run").glob("*.next")
        self.b = self.world.mount(self.server, "b")

    def start(self, load):
        self.addCleanup(load.stop)
        go_on(load)
        return load

    def guard(self):
        """Returns a descriptor with a shared lock, and the rival for it on the other mount."""
        fd = self.open(self.a / "guard", NEW)
        fcntl.flock(fd, fcntl.LOCK_SH)
        return fd, self.start(Rival(self.b.path, pause=0.005))

    def begin_waiting(self, hands, function, *arguments):
        hands.begin(function, *arguments)
        where = pathlib.Path(f"/proc/{hands.process.pid}/wchan")
        self.eventually(lambda: "request" in where.read_text(), 10, "the call waits for the daemon")
        self.assertFalse(hands.is_done(0.3))


class Survivors(Pair):
    def test_open_files_and_mappings(self):
        fd, log = self.open(self.a / "file", NEW), self.open(self.a / "log", NEW | os.O_APPEND)
        os.write(fd, CONTENT)
        os.write(log, b"one ")
        mapping = self.enterContext(mmap.mmap(fd, 0))
        mapping[:5] = b"dirty"
        self.a.take_over()
        self.assertEqual((self.b / "file").read_bytes(), b"dirty" + CONTENT[5:])
        os.pwrite(self.open(self.b / "file"), b"other", 5)
        os.write(self.open(self.b / "log", os.O_WRONLY | os.O_APPEND), b"two ")
        self.assertEqual(mapping[:10], b"dirtyother")
        mapping[:5] = b"again"
        os.write(log, b"three")
        os.fsync(log)
        self.assertEqual((self.b / "file").read_bytes()[:10], b"againother")
        self.assertEqual((self.b / "log").read_bytes(), b"one two three")

    def change_what_was_cached(self, age):
        for name in ("changed", "removed", "open"):
            (self.b / name).write_bytes(b"old")
            harness.make_quiet(self.b / name)
        time.sleep(age)
        fd = self.open(self.a / "open", os.O_RDONLY)
        for name in ("changed", "removed", "open"):
            self.assertEqual((self.a / name).read_bytes(), b"old")
        self.assertFalse((self.a / "new").exists())
        self.a.take_over()
        for name in ("changed", "new", "open"):
            (self.b / name).write_bytes(b"newer")
        (self.b / "removed").unlink()
        self.assertEqual(os.pread(fd, 9, 0), b"newer")
        self.assertFalse((self.a / "removed").exists())
        for name in ("changed", "new"):
            self.assertEqual((self.a / name).stat().st_size, 5)
            self.assertEqual((self.a / name).read_bytes(), b"newer")

    def test_the_kernel_keeps_nothing_stale(self):
        self.change_what_was_cached(age=0)

    @harness.slow
    def test_the_kernel_keeps_nothing_stale_of_old_files(self):
        self.change_what_was_cached(age=5.5)

    def test_files_without_names(self):
        fds = [self.open(self.a.path, os.O_RDWR | os.O_TMPFILE),
               self.open(self.a / "before", NEW), self.open(self.a / "after", NEW)]
        for fd in fds:
            os.write(fd, CONTENT)
        for name in ("path-before", "path-after"):
            (self.a / name).write_bytes(CONTENT)
            fds.append(self.open(self.a / name, os.O_PATH))
        for name in ("before", "path-before"):
            (self.a / name).unlink()
        self.a.take_over()
        for name in ("after", "path-after"):
            (self.b / name).unlink()
        run(PLUMERIA, "sync", self.b.path)
        self.a.take_over()  # in the slot that has the first daemon's orphans
        time.sleep(0 if harness.QUICK else ADOPTION_SECONDS)
        for fd in fds:
            self.assertEqual(pathlib.Path(f"/proc/self/fd/{fd}").read_bytes(), CONTENT)
        os.link(str(fds[0]), self.a / "named", src_dir_fd=self.open("/proc/self/fd", os.O_RDONLY))
        self.assertEqual((self.b / "named").read_bytes(), CONTENT)

    def test_directories_bind_mounts_and_programs(self):
        names = [f"{number:0200}" for number in range(200)]  # more than one getdents(2) returns
        for name in ("home", "bound", "covered"):
            (self.a / name).mkdir()
        for name in names:
            (self.a / "bound" / name).touch()
        elsewhere = self.world.directory / "elsewhere"
        elsewhere.mkdir()
        run("mount", "--bind", self.a / "bound", elsewhere)
        run("mount", "-t", "tmpfs", "tmpfs", self.a / "covered")
        resident = self.hands()
        resident.do(os.chdir, self.a / "home")
        program = self.enterContext(subprocess.Popen(
            [shutil.copy("/bin/cat", self.a.path)], stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        listing = self.enterContext(os.scandir(elsewhere))
        first = next(listing)
        self.a.take_over()
        (self.b / "home").rename(self.b / "moved")
        (self.b / "cat").unlink()
        self.eventually(lambda: resident.do(os.getcwd) == str(self.a / "moved"), 5, "it has moved")
        resident.do(os.mkdir, "made")
        self.assertTrue((self.b / "moved/made").is_dir())
        self.assertCountEqual([entry.name for entry in (first, *listing)], names)
        self.assertCountEqual(os.listdir(elsewhere), names)
        self.assertTrue(os.path.ismount(self.a / "covered"))
        self.assertEqual(program.communicate(b"runs", 30)[0], b"runs")

    def test_file_locks_of_each_kind_last_until_the_close(self):
        holder = self.hands()
        fd = holder.do(os.open, self.a / "file", NEW)
        locks = [(fcntl.flock, TRY), (fcntl.lockf, TRY, 1, 0), (lock_description, 1)]
        for lock, *arguments in locks:
            holder.do(lock, fd, *arguments)
        self.a.take_over()
        self.a.take_over()
        others = [self.open(mount / "file") for mount in (self.a, self.b)]
        self.assertEqual(list(map(holder_of, others)), [holder.process.pid, 0])
        for lock, *arguments in locks:
            for other in others:
                self.assertFalse(is_granted(lock, other, *arguments))
            holder.do(lock, fd, *arguments)
        holder.do(os.close, fd)
        self.eventually(lambda: all(is_granted(lock, others[1], *rest) for lock, *rest in locks), 5,
                        "the locks are free")

    def test_waiters_go_on_waiting_and_can_be_killed(self):
        fd, rival = self.guard()
        waiter, victim = self.hands(), self.hands()
        for hands in (victim, waiter):
            self.begin_waiting(hands, wait_for_flock, self.a / "guard")
        self.a.take_over()
        self.a.take_over()
        self.assertFalse(waiter.is_done(0.3) or victim.is_done())
        victim.kill()
        self.assertFalse(victim.process.is_alive())
        go_on(rival)
        rival.stop()
        fcntl.flock(fd, fcntl.LOCK_UN)
        waiter.result()

    @harness.slow
    def test_a_call_that_waits_for_a_stopped_mount_happens_once(self):
        writer = self.hands()
        fd = writer.do(os.open, self.a / "log", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        (self.b / "log").write_bytes(b"one ")
        self.b.signal(signal.SIGSTOP)
        self.begin_waiting(writer, os.write, fd, b"two")
        self.a.start_successor()
        self.eventually(lambda: "took over from" in self.a.messages(), 30, "the successor serves")
        self.b.signal(signal.SIGCONT)
        self.assertEqual(writer.result(), 3)
        self.assertEqual(self.a.wait(), 0)
        self.assertEqual((self.b / "log").read_bytes(), b"one two")

    def test_a_file_of_a_snapshot_and_its_lock(self):
        (self.a / "file").write_bytes(CONTENT)
        run(PLUMERIA, "snapshot", "create", self.a.path, "then")
        path = self.a / ".snapshots/then/file"
        fd = self.open(path, os.O_RDONLY)
        fcntl.flock(fd, TRY)
        self.a.take_over()
        self.assertEqual(os.pread(fd, len(CONTENT), 0), CONTENT)
        self.assertFalse(is_granted(fcntl.flock, self.open(path, os.O_RDONLY), TRY))


class Failures(Pair):
    def successor_at(self, letter):
        """Starts a take-over that gets as far as this message, and returns successor and relay."""
        relay = Relay(self.socket)
        self.addCleanup(relay.close)
        successor = self.a.start_successor()
        relay.run_until(letter)
        return successor, relay

    def fail_at_each_stage(self, number):
        fd, rival = self.guard()
        load = self.start(AppendLoad(self.a / "load", pause=0.02))
        for letter in (b"o", b"h", b"s", b"r"):  # offer, hello, state, ready
            successor, relay = self.successor_at(letter)
            successor.signal(number)
            if number == signal.SIGKILL:
                relay.close()
            fcntl.flock(fd, TRY)  # A copy of its own lock would refuse it.
            go_on(load)
            relay.close()
            successor.signal(signal.SIGCONT)
            self.assertNotEqual(successor.wait(), 0)
            self.assertEqual(self.a.status()["pid"], self.a.popen.pid)
        self.a.take_over()
        go_on(rival, load)
        load.stop()
        load.check(self.b / "load")

    def test_the_successor_is_killed(self):
        self.fail_at_each_stage(signal.SIGKILL)

    @harness.slow
    def test_the_successor_is_stopped(self):
        self.fail_at_each_stage(signal.SIGSTOP)

    def test_two_successors_at_once(self):
        _, rival = self.guard()
        daemons = [self.a, self.a.start_successor(), self.a.start_successor()]
        self.eventually(lambda: sum(one.alive() for one in daemons) == 1, 30, "one daemon is left")
        self.assertEqual(self.a.wait(), 0)
        self.assertIn(self.a.status()["pid"], [one.popen.pid for one in daemons if one.alive()])
        go_on(rival)

    def test_another_store_is_refused(self):
        other = self.world.serve(self.world.mkfs("other"))
        _, rival = self.guard()
        done = run(PLUMERIA, "mount", "--take-over", other.address, self.a.path, check=False)
        self.assertNotEqual(done.returncode, 0)
        self.assertIn("another store", done.stderr)
        go_on(rival)
        self.assertEqual([one.status()["mount"]["rejoins"] for one in (self.a, self.b)], [0, 0])

    @harness.slow
    def test_the_coordinator_dies_while_locks_have_copies(self):
        fd, rival = self.guard()
        successor, relay = self.successor_at(b"r")
        self.server.kill()
        relay.close()
        self.world.serve(self.server.store, port=self.server.port)
        self.assertNotEqual(successor.wait(), 0)
        fcntl.flock(fd, TRY)
        self.a.take_over()
        go_on(rival)

    @harness.slow
    def test_the_store_is_away(self):
        load = self.start(AppendLoad(self.a / "load", pause=0.02))
        self.server.signal(signal.SIGSTOP)
        code = self.a.start_successor("--timeout", 1).wait()
        self.server.signal(signal.SIGCONT)
        self.assertNotEqual(code, 0)
        go_on(load)
        self.a.take_over()
        go_on(load)


@harness.not_on_a_pool("it needs a store in a directory")
class Refusals(harness.Case):
    def refusal(self, path):
        done = run(PLUMERIA, "mount", "--take-over", path, check=False)
        self.assertNotEqual(done.returncode, 0)
        return done.stderr

    def test_no_mount_and_an_embedded_one(self):
        self.assertIn("no Plumeria file system", self.refusal(self.world.directory))
        mount = self.world.mount(self.world.mkfs(), "a")
        self.assertIn("embedded", self.refusal(mount.path))
        mount.umount()

    def test_data_that_the_disk_refuses_stay_with_the_old_daemon(self):
        host = self.world.directory / "host"
        host.mkdir()
        run("mount", "-t", "tmpfs", "-o", "size=128M", "tmpfs", host)
        server = self.world.serve(self.world.mkfs("host/store", "--log-size", "4M"))
        mount = self.world.mount(server, "a")
        fd, filler = self.open(mount / "file", NEW), self.open(host / "filler", NEW)
        written = 0
        with self.assertRaises(OSError) as caught:
            for written in range(1, 10):  # until the filler is faster than the write-back
                os.ftruncate(filler, 0)
                os.write(fd, CONTENT)
                os.posix_fallocate(filler, 0, shutil.disk_usage(host).free - len(CONTENT) // 2)
                os.fsync(fd)
        self.assertEqual(caught.exception.errno, errno.ENOSPC)
        self.assertRegex(self.refusal(mount.path), "space|full")
        os.ftruncate(filler, 0)
        self.eventually(lambda: run(PLUMERIA, "sync", mount.path, check=False).returncode == 0, 30,
                        "the data are written")
        mount.take_over()
        os.fsync(fd)
        self.assertEqual((mount / "file").read_bytes(), CONTENT * written)


if __name__ == "__main__":
    harness.main()
