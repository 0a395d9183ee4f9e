#!/usr/bin/env python3
"""One greedy user does not harm the others (docs/guide/security.md, "Users of one mount").

Beside each dimension of harness/greed.py, a second user works in other directories, on the same
mount and on another. That user must get no error, no lease may be lost, no coordinator may be
elected, and no daemon may grow beyond GROWTH_MAX. The longest wait is printed as a figure.
"""
import contextlib
import ctypes
import fcntl
import mmap
import os
import pathlib
import re
import resource
import signal
import socket
import statistics
import struct
import time

import harness
from harness import NOBODY, PLUMERIA, greed, run, web, wire
from harness.inotify import Watcher

BYSTANDER = 4242  # a user, and a group
GROWTH_MAX = 768  # MiB, with the default cache of 256 MiB
MANY_GROUPS = range(10**9, 10**9 + 65_536)
HANG = 20  # seconds that the bystander must never wait, however busy the machine is
mappings = []  # of the process that store_into_new_file() has run in


def as_user(uid, directory, work, *arguments, groups=()):
    def become():
        _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
        os.chdir(directory)
        os.setgroups(groups)
        os.setgid(uid)
        os.setuid(uid)
        work(*arguments)

    process = harness.fork.Process(target=become, daemon=True)
    process.start()
    return process


def memory(daemon, field):
    status = pathlib.Path(f"/proc/{daemon.popen.pid}/status").read_text(encoding="ascii")
    return int(re.search(field + r":\s*(\d+)", status)[1]) // 1024


class Bystander:
    """Holds a file lock and a mapping, and saves a file twenty times a second."""

    def __init__(self, directory):
        self.longest, self.steps = harness.fork.RawValue("d"), harness.fork.RawValue("q")
        self.process = as_user(BYSTANDER, directory, self.work)
        self.step()

    def work(self):
        held = greed.new_file("held")
        fcntl.flock(held, fcntl.LOCK_EX)
        while True:
            began = time.monotonic()
            os.pwrite(held, b"x", 0)
            os.mkdir("new")
            with open("new/file", "wb") as file:
                fcntl.lockf(file, fcntl.LOCK_EX)
                file.write(b"text")
            os.rename("new/file", "saved")
            os.rmdir("new")
            assert pathlib.Path("saved").read_bytes() == b"text"
            self.longest.value = max(self.longest.value, time.monotonic() - began)
            self.steps.value += 1
            time.sleep(0.05)

    def step(self):
        """Returns when a whole step has been made since the call."""
        steps = self.steps.value + 2
        harness.wait_until(lambda: self.steps.value >= steps or not self.process.is_alive(), HANG,
                           "the bystander goes on")
        assert self.process.is_alive(), "the bystander has got an error"


class ControlGroup:
    """A cgroup of either version, by which a process can be starved or frozen."""

    def __init__(self, test, controller):
        root = pathlib.Path("/sys/fs/cgroup")
        self.is_old = not (root / "cgroup.controllers").exists()
        if not self.is_old and controller == "cpu":
            (root / "cgroup.subtree_control").write_text("+cpu")
        self.path = (root / controller if self.is_old else root) / f"plumeria-{os.getpid()}"
        self.path.mkdir()
        self.controller = controller
        test.addCleanup(self.remove)

    def add(self, pid):
        (self.path / "cgroup.procs").write_text(str(pid))

    def restrict(self, is_on=True):
        settings = {("cpu", True): ("cpu.cfs_quota_us", "1000", "-1"),
                    ("cpu", False): ("cpu.max", "1000", "max"),
                    ("freezer", True): ("freezer.state", "FROZEN", "THAWED"),
                    ("freezer", False): ("cgroup.freeze", "1", "0")}
        name, on, off = settings[self.controller, self.is_old]
        (self.path / name).write_text(on if is_on else off)

    def remove(self):
        members = self.path / "cgroup.procs"
        for pid in members.read_text().split():
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)
        self.restrict(False)
        harness.wait_until(lambda: not members.read_text(), 30, "the cgroup is empty")
        self.path.rmdir()


def watch_and_never_read():
    """Makes each scan for watches slow, with many descriptors and many watches."""
    watcher = Watcher(pathlib.Path(), ".")
    for number in range(2000):
        os.mkdir(f"watched-{number}")
        watcher.add(f"watched-{number}")
    with contextlib.suppress(OSError):
        for _ in range(100_000):
            os.dup(watcher.fd)
    os.mknod("ready")
    signal.pause()


def flood_with_changes():
    for _ in range(30_000):
        os.mknod("n" * 255)
        os.unlink("n" * 255)


def read_truncate_and_sleep(name):
    """The daemon looks at such a caller for its credentials, and for its replies in flight."""
    with open(f"{name}.own", "wb") as own:
        own.truncate(1)
    pathlib.Path(name).read_bytes()
    signal.pause()


def start_readers(names):
    greed.start_threads(len(names), lambda number: read_truncate_and_sleep(names[number]))
    signal.pause()


def have_many_descriptors_and_mappings(name):
    with contextlib.suppress(OSError):
        for _ in range(500_000):
            os.dup(2)
    for fd in range(3, 100):
        with contextlib.suppress(OSError):
            os.close(fd)
    held = [mmap.mmap(-1, 1) for _ in range(50_000)]
    read_truncate_and_sleep(name)
    del held


def store_into_new_file(path):
    file = greed.new_file(path)
    os.ftruncate(file, 1)
    mappings.append(mmap.mmap(file, 0))
    mappings[-1][0] = 1


def keep_inotify_instance():
    ctypes.CDLL(None).inotify_init()


def cpu_time(pid):
    return pathlib.Path(f"/proc/{pid}/schedstat").read_text(encoding="ascii").split()[0]


@harness.stops_daemons
class Neighbours(harness.Case):
    seconds = 300 * greed.SCALE

    def start(self, *options):
        for directory in (self.world.directory.parent, self.world.directory):
            directory.chmod(0o755)
        self.metrics = web.free_address()
        store = self.world.mkfs("store", "--lease", 10)
        self.server = self.world.serve(store, options=["--metrics", self.metrics])
        self.a, self.b = (self.world.mount(self.server, name, *options) for name in "ab")
        for name in ("greedy", "near", "far"):
            (self.a / name).mkdir()
            (self.a / name).chmod(0o777)
        self.bystanders = [Bystander(self.a / "near"), Bystander(self.b / "far")]
        for bystander in self.bystanders:
            self.addCleanup(bystander.process.kill)
        self.epoch = web.metrics(self.metrics)["server_epoch"]
        self.before = [memory(one, "VmRSS") for one in (self.a, self.b, self.server)]

    def start_greedy(self, work, *arguments):
        process = as_user(NOBODY, self.a / "greedy", work, *arguments)
        self.addCleanup(process.kill)
        return process

    def run_dimension(self, name, meanwhile=lambda: None):
        process = self.start_greedy(greed.DIMENSIONS[name][0], self.b / "greedy")
        meanwhile()
        process.join()
        self.assertEqual(process.exitcode, 0, "the greedy user has got an unexpected error")

    def judge(self):
        for bystander in self.bystanders:
            bystander.step()
        near, far = (bystander.longest.value for bystander in self.bystanders)
        daemons = (self.a, self.b, self.server)
        growth = [memory(one, "VmHWM") - before for one, before in zip(daemons, self.before)]
        steps = [int(took) for one in daemons
                 for took in re.findall(r"slow step: .* (\d+) ms", one.messages())]
        print(f"figure: {self._testMethodName.removeprefix('test_')}: the bystander waits "
              f"{near:.2f} s on the same mount and {far:.2f} s on another; the daemons grow by "
              f"{growth} MiB; the longest slow step takes {max(steps, default=0)} ms")
        self.assertLess(max(near, far), HANG)
        self.assertLess(max(growth), GROWTH_MAX)
        self.assertEqual([one.status()["mount"]["rejoins"] for one in (self.a, self.b)], [0, 0])
        now = web.metrics(self.metrics)
        self.assertEqual((now["server_epoch"], now["coordinator"], now["leases_expired_total"]),
                         (self.epoch, 1, 0))

    def test_watchers_and_a_flood_of_events(self):
        self.start("-o", "events")
        watcher = Watcher(self.b.path, "near")
        self.addCleanup(watcher.close)
        self.addCleanup(as_user(NOBODY, self.b / "greedy", watch_and_never_read).kill)
        self.eventually((self.b / "greedy/ready").exists, 60, "the greedy user watches")
        flood = self.start_greedy(flood_with_changes)
        flood.join()
        self.assertEqual(flood.exitcode, 0)
        os.mknod(self.a / "far/mark")  # Its move has a side that only a scan can judge.
        os.rename(self.a / "far/mark", self.a / "near/mark")
        os.unlink(self.a / "near/mark")
        watcher.until_event("DELETE", "near/mark")
        self.judge()

    def disturb(self):
        """A snapshot, a take-over and an outage, one after the other."""
        time.sleep(0.5)
        run(PLUMERIA, "snapshot", "create", self.b.path, "s", timeout=200)
        self.a.take_over()
        self.server.signal(signal.SIGSTOP)
        time.sleep(1)
        self.server.signal(signal.SIGCONT)

    def test_every_request_of_the_kernel_is_in_some_dimension(self):
        source = (harness.TREE / "src/node/fuse/handlers/dispatcher.cc").read_text()
        covered = {name for _, requests in greed.DIMENSIONS.values() for name in requests}
        self.assertEqual(set(re.findall(r"case FUSE_(\w+):", source)) - covered, {"DESTROY"})

    def test_queued_io_that_the_kernel_sends_one_by_one(self):
        self.start()
        self.run_dimension("queued_io")
        self.judge()

    def test_an_fsync_and_a_hand_over_beside_copies(self):
        """Both need a round of the log, which waits for the data of the files that were closed."""
        self.start()
        here, there = self.a / "near/shared", self.b / "near/shared"
        copying = self.start_greedy(greed.copies, None)
        waits = {"an fsync": [], "a hand-over": []}
        while copying.is_alive():
            text = str(len(waits["an fsync"])).encode() * 5000
            began = time.monotonic()
            with open(self.a / "near/synced", "ab") as file:
                file.write(text)
                file.flush()
                os.fsync(file.fileno())
            synced = time.monotonic()
            here.write_bytes(text)
            self.assertEqual(there.read_bytes(), text)
            waits["an fsync"].append(synced - began)
            waits["a hand-over"].append(time.monotonic() - synced)
        self.assertEqual(copying.exitcode, 0)
        for name, seconds in waits.items():
            print(f"figure: beside copies, {name} takes {statistics.median(seconds):.3f} s at the "
                  f"median of {len(seconds)}, and {max(seconds):.2f} s at most")
            self.assertLess(max(seconds), HANG)
        self.judge()

    def test_a_sync_leaves_the_mappings_of_others_in_memory(self):
        self.start()
        (self.a / "mapped").write_bytes(bytes(greed.MIB))
        with mmap.mmap(self.open(self.a / "mapped"), 0) as pages:
            self.assertEqual(pages[::4096], bytes(256))
            self.run_dimension("ioctls")
            resident = ctypes.create_string_buffer(256)
            ctypes.CDLL(None).mincore(ctypes.byref(ctypes.c_char.from_buffer(pages)),
                                      ctypes.c_size_t(greed.MIB), resident)
        self.assertEqual(sum(resident.raw), 256)

    def test_a_slow_step_is_logged_and_counted(self):
        """A daemon that is busy is sooner or later stopped in the middle of a step."""
        self.start()

        def stop_once():
            self.server.signal(signal.SIGSTOP)
            time.sleep(0.15)
            self.server.signal(signal.SIGCONT)
            return web.metrics(self.metrics)["slow_steps_total"] > 0

        def ask():
            """On a pool only locks reach the server, so each call must need one."""
            while True:
                os.close(greed.new_file("f"))
                os.unlink(self.b / "greedy/f")

        self.start_greedy(ask)
        self.eventually(stop_once, 60, "a slow step is counted")
        self.assertRegex(self.server.messages(), r"slow step: one [\w ]+ has taken \d+ ms")

    def test_connections(self):
        """Each begins the largest message, and holds its last byte back."""
        self.start()
        hello = struct.pack("<8sIIQQQ", b"PLUMERIA", wire.PROTOCOL_VERSION, 0, 0, 0, 0)
        frame = struct.pack("<IIB7x", 4 * greed.MIB, 0, wire.DISK)
        sent = b"".join((hello, struct.pack("<Q", wire.checksum(hello)), frame,
                         *(struct.pack("<I", wire.checksum(part) % 2**32) for part in (frame, b"")),
                         bytes(4 * greed.MIB - 1)))

        def connect():
            sockets = [socket.socket() for _ in range(3000)]
            for number, one in enumerate(sockets):
                with contextlib.suppress(OSError):
                    one.settimeout(2)
                    one.connect((harness.LOOPBACK, self.server.port))
                    one.sendall(sent if number % 10 == 0 else sent[:48])
            done.set()
            time.sleep(self.seconds)

        done = harness.fork.Event()
        self.start_greedy(connect)
        self.assertTrue(done.wait(120))
        self.world.mount(self.server, "c")
        self.judge()

    def check_callers(self, count, start_callers, *options):
        """start_callers(names) has each name read. The other mount then changes those files."""
        self.start(*options)
        names = [str(number) for number in range(count)]
        for name in names:
            (self.b / "greedy" / name).write_bytes(b"x")
            harness.make_quiet(self.b / "greedy" / name)
        for process in start_callers(names):
            self.addCleanup(process.kill)
        self.eventually(lambda: len(os.listdir(self.a / "greedy")) == 2 * count, 200, "all read")
        time.sleep(1.5)  # The daemon sweeps its old replies.
        for name in names:
            (self.b / "greedy" / name).write_bytes(b"yy")
            self.assertEqual((self.a / "greedy" / name).read_bytes(), b"yy")
        self.judge()
        self.assertLess(max(one.longest.value for one in self.bystanders), harness.limit(5))

    def test_threads_with_many_groups(self):
        self.check_callers(1500, lambda names: [
            as_user(NOBODY, self.a / "greedy", start_readers, names, groups=MANY_GROUPS)])

    def test_processes_with_many_groups_and_a_user_for_each(self):
        """As root in a container can start them."""
        self.check_callers(300, lambda names: [
            as_user(100_000 + int(name), self.a / "greedy", read_truncate_and_sleep, name,
                    groups=MANY_GROUPS) for name in names], "-o", "idmap")

    def test_callers_with_many_descriptors_and_mappings(self):
        self.check_callers(4, lambda names: [
            as_user(NOBODY, self.a / "greedy", have_many_descriptors_and_mappings, name)
            for name in names], "-o", "events")

    def test_a_caller_that_is_stuck_in_execve(self):
        """It closes a file of a stopped mount. Whether that blocks readers of /proc depends on the
        kernel, so tests/vm/suite runs this test too."""
        self.start("-o", "events")
        stopped = self.world.mount(self.server, "c")
        (self.b / "greedy/read").write_bytes(b"x")
        harness.make_quiet(self.b / "greedy/read")
        caller, looker = self.hands(), self.hands()
        caller.do(keep_inotify_instance)
        caller.do(store_into_new_file, stopped / "greedy/mapped")
        caller.do(pathlib.Path.read_bytes, self.a / "greedy/read")
        stopped.signal(signal.SIGSTOP)
        self.addCleanup(stopped.signal, signal.SIGCONT)
        caller.begin(os.execv, "/bin/true", ["true"])
        entry = pathlib.Path(f"/proc/{caller.process.pid}")
        time.sleep(0.5)
        looker.begin(pathlib.Path.read_text, entry / "stat")
        print(f"figure: a caller in execve blocks readers of /proc: {not looker.is_done(0.5)}")
        self.assertTrue(caller.process.is_alive())
        watcher = Watcher(self.a.path, "far")
        self.addCleanup(watcher.close)
        os.mknod(self.b / "far/mark")
        watcher.until_event("CREATE", "far/mark")
        self.a.take_over()
        self.judge()

    def stall_reader(self, how):
        """A process reads the last page of a file, and then stalls. Returns what ends that."""
        has_read, may_go_on = harness.fork.Event(), harness.fork.Event()

        def read():
            file, source = os.open("log", os.O_RDONLY), os.open("/dev/urandom", os.O_RDONLY)
            buffers = [bytearray(greed.MIB)] * 100
            os.read(file, 100)
            has_read.set()
            may_go_on.wait()
            while True:  # One such call overdraws the CPU time of many periods.
                os.readv(source, buffers)

        pid = self.start_greedy(read).pid
        self.assertTrue(has_read.wait(HANG))
        if how == "stopped":
            os.kill(pid, signal.SIGSTOP)
            return lambda: os.kill(pid, signal.SIGCONT)
        group = ControlGroup(self, "cpu" if how == "starved" else "freezer")
        os.sched_setaffinity(pid, {max(os.sched_getaffinity(0))})
        group.add(pid)
        may_go_on.set()
        group.restrict()
        self.eventually(lambda: cpu_time(pid) == (time.sleep(0.5) or cpu_time(pid)), 30,
                        "the reader gets no CPU")
        return lambda: group.restrict(False)

    def check_stalled_reader(self, how):
        self.start()
        log = self.b / "greedy/log"
        log.write_bytes(b"one\n")
        log.chmod(0o644)
        writer, follower, peeker = self.hands(), self.hands(), self.hands()
        opened = peeker.do(os.open, self.a / "greedy/log", os.O_RDONLY)
        release = self.stall_reader(how)
        began = time.monotonic()
        writer.do(os.write, writer.do(os.open, log, os.O_WRONLY | os.O_APPEND), b"two\n")
        follower.begin(pathlib.Path.read_bytes, self.a / "greedy/log")
        peeker.begin(os.pread, opened, 3, 0)  # It waits with the page locked.
        time.sleep(0.3)
        writer.do(os.chmod, log, 0o664)
        run(PLUMERIA, "snapshot", "create", self.b.path, "s")
        self.assertLess(time.monotonic() - began, 5, "another mount has waited for the reader")
        release()
        self.assertEqual(follower.result(), b"one\ntwo\n")
        self.assertEqual(peeker.result(), b"one")
        self.judge()

    def test_a_starved_caller(self):
        self.check_stalled_reader("starved")

    def test_a_stopped_caller(self):
        self.check_stalled_reader("stopped")

    def test_a_frozen_caller(self):
        self.check_stalled_reader("frozen")


def add_tests(name):
    options = ("-o", "asyncdio") if name == "queued_io" else ()

    def plain(self):
        self.start(*options)
        self.run_dimension(name)
        self.judge()

    def disturbed(self):
        self.start(*options)
        self.run_dimension(name, self.disturb)
        self.judge()

    setattr(Neighbours, f"test_{name}", plain)
    setattr(Neighbours, f"test_{name}_during_a_snapshot_a_take_over_and_an_outage",
            disturbed if name in ("threads", "waiters") else harness.release_only(disturbed))


for dimension_name in greed.DIMENSIONS:
    add_tests(dimension_name)

if __name__ == "__main__":
    harness.main()
