"""The harness of the end-to-end tests: starts real servers and mounts, and always cleans up.

A test derives from Case and uses self.world. At the end of a test, however it ends, its processes
are killed, its mounts are unmounted (a hung one by aborting its FUSE connection), and its directory
is removed. A watchdog ends the processes and mounts of a test that takes too long, so a hang in the
kernel fails the test and does not block the machine. If the test program itself is killed, a second
process, the janitor, cleans up.

Test programs run in parallel, each in its own mount and network namespace. A test declares further
needs with the decorators slow(), timed(), alone(), release_only() and not_on_a_pool().

Environment:
  PLUMERIA             The program to test. The default is that of the release build.
  PLUMERIA_QUICK=1     The first tier of ./test: no slow tests, shorter loads, and time limits that
                       only catch hangs.
  PLUMERIA_TIMED       1: only the tests that need an idle machine. 0: only the others.
  PLUMERIA_RELEASE_ONLY=1
                       Only the tests that are marked release_only(). Otherwise those run only if
                       they are named.
  PLUMERIA_ALONE=1     Nothing else runs on the machine, so time limits are tight (see limit()).
  PLUMERIA_LONG=1      Longer loads, and different seeds each time.
  PLUMERIA_SEED        Repeats the run with this seed.
  PLUMERIA_POOL        memstore, bluestore or erasure: the stores are on a Ceph cluster of that
                       kind, which the program starts (harness/pool.py).
  PLUMERIA_ORIGINAL    The tests get copies of this store, and make none (harness/copies.py).
  PLUMERIA_CONTAINED=1 Each mount has a PID namespace of its own, and cannot see its callers.
  PLUMERIA_WATCHED=1   Each mount that can have -o events has it, and a recursive watcher.
  PLUMERIA_SURVIVE=1   Each mount that can has -o idmap, and must have survive.
  PLUMERIA_BUSY        The number of processes that spin beside the tests.
  PLUMERIA_KEEP=1      Keeps the directories of failed tests.
"""
import collections
import contextlib
import ctypes
import functools
import json
import multiprocessing
import os
import pathlib
import random
import re
import select
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import unittest
import warnings

TREE = pathlib.Path(__file__).resolve().parents[3]
PLUMERIA = os.environ.get("PLUMERIA", str(TREE / "build/release/plumeria"))
LONG = os.environ.get("PLUMERIA_LONG") == "1"
QUICK = os.environ.get("PLUMERIA_QUICK") == "1"
ALONE = os.environ.get("PLUMERIA_ALONE") == "1"
CONTAINED = os.environ.get("PLUMERIA_CONTAINED") == "1"
WATCHED = os.environ.get("PLUMERIA_WATCHED") == "1"
# Whether a changing file is read through direct handles (docs/design/kernel.md, "Changing files").
HAS_DIRECT_READERS = "fuse_readers_cached" not in os.environ.get("PLUMERIA_FAULT", "")
SURVIVE = os.environ.get("PLUMERIA_SURVIVE") == "1"
BUSY = int(os.environ.get("PLUMERIA_BUSY", 0))
IN_A_VM = os.path.exists("/run/busybox")  # tests/vm/init puts it there.
CLONE_NEWPID = 0x20000000
POOL_BACKEND = os.environ.get("PLUMERIA_POOL")
ON_A_POOL = bool(POOL_BACKEND)
HAS_EXACT_HOLES = POOL_BACKEND not in ("memstore", "erasure")  # which show none inside an object
POOL_LEASE = 4.0  # seconds
HANG_SECONDS = 30
FUSE_CONNECTIONS = pathlib.Path("/sys/fs/fuse/connections")
MOUNT_TYPES = ("fuse.plumeria", "fuseblk.plumeria")
LOOPBACK = "127.0.0.1"
PR_SET_PDEATHSIG = 1
CLONE_NEWNS, CLONE_NEWNET = 0x20000, 0x40000000
fork = multiprocessing.get_context("fork")
# All directories of this program lie below base_directory. Each command that it starts has a path
# below it in PLUMERIA_RUN.
base_directory = None
final_cleanups = []  # for what outlives a test


class Hung(Exception):
    """Something did not answer in its time."""


def slow(test):
    """Marks a test, or a class of tests, that is left out of the first tier."""
    test.is_slow = True
    return test


def release_only(test):
    """Marks a test, or a class of tests, that only ./test --release runs, because it takes long and
    a shorter one is much like it. It runs alone there."""
    test.is_release_only = True
    return test


def timed(test):
    """Marks a test, or a class of tests, whose limit() is a promise of the product. From the full
    tier on it runs alone, so that the limit is tight."""
    test.is_timed = True
    return test


def alone(test):
    """Marks a test, or a class of tests, that means nothing unless the machine is quiet."""
    return slow(timed(test))


def not_on_a_pool(reason):
    """Marks a test, or a class of tests, that is skipped on a pool because of what it needs."""
    return unittest.skipIf(ON_A_POOL, reason)


def short_lease(seconds):
    """The lease for a test that waits for leases to end. On a pool it also times the election."""
    return POOL_LEASE if ON_A_POOL else seconds


def limit(seconds):
    """How long something may take. Only a test that has the machine to itself is held to `seconds`.
    Any other must not fail because the machine is busy, so it only looks for hangs."""
    return seconds if ALONE and not QUICK else max(seconds, HANG_SECONDS)


def make_quiet(file):
    """Has the file, a path or a descriptor, read through the page cache from its next open on. A
    file that was just written is not (docs/design/kernel.md, "Changing files")."""
    os.utime(file, (1, 1))


def wait_until(condition, seconds, what):
    """Polls `condition`. Returns its first true value and the seconds taken, or raises Hung."""
    seconds = limit(seconds)
    start = time.monotonic()
    while True:
        value = condition()
        if value:
            return value, time.monotonic() - start
        if time.monotonic() - start > seconds:
            raise Hung(f"not within {seconds} s: {what}")
        time.sleep(0.02)


def where_it_waits(pid):
    """The state and the kernel stack of each thread of a process."""
    said = []
    for thread in pathlib.Path(f"/proc/{pid}/task").glob("*"):
        for name in ("stat", "syscall", "stack"):
            with contextlib.suppress(OSError):
                said.append((thread / name).read_text(errors="replace"))
    return "".join(said)


def run(*command, timeout=60, check=True, **options):
    """Runs a command to its end; a failure shows what it printed."""
    command = [str(word) for word in command]
    with subprocess.Popen(command, text=True, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                          stderr=subprocess.PIPE, **options) as process:
        try:
            printed = process.communicate(timeout=timeout)
        except subprocess.TimeoutExpired:
            print(f"{command} did not end:\n{where_it_waits(process.pid)}", file=sys.stderr)
            raise
        finally:
            process.kill()
    done = subprocess.CompletedProcess(command, process.returncode, *printed)
    if check and done.returncode != 0:
        raise AssertionError(f"{' '.join(command)}: exit {done.returncode}\n"
                             f"{done.stdout[-2000:]}{done.stderr[-4000:]}")
    return done


def seeds(rounds=1):
    """The seeds for `rounds` randomized runs, or only PLUMERIA_SEED if that is set."""
    if "PLUMERIA_SEED" in os.environ:
        return [int(os.environ["PLUMERIA_SEED"])]
    return [random.randrange(10**6) if LONG else number for number in range(rounds)]


def seeded():
    """A source of random choices that can be repeated."""
    seed = seeds()[0]
    print(f"PLUMERIA_SEED={seed}", flush=True)
    return random.Random(seed)


recent_ports = collections.deque(maxlen=64)


def free_port():
    """It is none of the last ones, at which their callers may not be listening yet."""
    while True:
        with socket.socket() as probe:
            probe.bind((LOOPBACK, 0))
            port = probe.getsockname()[1]
        if port not in recent_ports:
            recent_ports.append(port)
            return port


def listen_at(address):
    """The options to listen at `address`. Other machines are admitted without certificates."""
    return ["--listen", address, *([] if address.startswith(LOOPBACK) else ["--insecure"])]


def mounts_below(directory):
    """[(mount point, kind of file system, device number)], in the order of mounting. The number
    is encoded as in the kernel, and names a FUSE connection in FUSE_CONNECTIONS."""
    mounts = []
    with open("/proc/self/mountinfo", encoding="utf-8", errors="surrogateescape") as table:
        for line in table:
            fields = line.split()
            if fields[4].startswith(f"{str(directory).rstrip('/')}/"):
                kind = fields[fields.index("-") + 1]
                major, minor = map(int, fields[2].split(":"))
                mounts.append((fields[4], kind, major << 20 | minor))
    return mounts


def mount_table():
    """{mount point: connection} of all Plumeria mounts."""
    return {point: number for point, kind, number in mounts_below("/") if kind in MOUNT_TYPES}


def control_directory(connection):
    if not (FUSE_CONNECTIONS / str(connection)).exists():
        # A child process would hang when it closes its copies of the mount's descriptors.
        ctypes.CDLL(None).mount(b"fusectl", bytes(FUSE_CONNECTIONS), b"fusectl", 0, None)
    return FUSE_CONNECTIONS / str(connection)


def identity_of(connection):
    """What tells a connection from a later one that gets its number. None if it has ended."""
    with contextlib.suppress(OSError):
        return control_directory(connection).stat().st_ino
    return None


def abort_connection(connection, identity=None):
    with contextlib.suppress(OSError):
        directory = os.open(control_directory(connection), os.O_PATH)
        try:
            if identity in (None, os.fstat(directory).st_ino):
                with open(os.open("abort", os.O_WRONLY, dir_fd=directory), "wb", 0) as file:
                    file.write(b"1")
        finally:
            os.close(directory)


def unmount_below(directory):
    """Detaches all mounts below a directory. Aborts their FUSE connections, so it cannot hang."""
    for point, kind, connection in reversed(mounts_below(directory)):
        if kind in MOUNT_TYPES:
            abort_connection(connection)
        subprocess.run(["umount", "-l", point], check=False, capture_output=True)


def processes_of(directory):
    """The IDs of the processes that were started with PLUMERIA_RUN at or below this directory."""
    mark = f"PLUMERIA_RUN={directory}".encode()
    found = []
    for name in os.listdir("/proc"):
        if not name.isdigit() or int(name) == os.getpid():
            continue
        try:
            with open(f"/proc/{name}/environ", "rb") as file:
                variables = file.read().split(b"\0")
        except OSError:
            continue
        if any(v == mark or v.startswith(mark + b"/") for v in variables):
            found.append(int(name))
    return found


def notes_of(pid):
    """The files in which a daemon leaves its journal and its life note to the next one. They are in
    memory, so the death of a machine removes them."""
    notes = []
    with contextlib.suppress(OSError):
        for fd in pathlib.Path(f"/proc/{pid}/fd").iterdir():
            with contextlib.suppress(OSError):
                notes.append(fd.readlink())
    return [note for note in notes if note.suffix in (".journal", ".life")]


def clean_up_after_death(directory):
    """Ends everything that a killed test program has left."""
    for _ in range(100):
        processes = processes_of(directory)
        for pid in processes:
            try:
                os.kill(pid, signal.SIGKILL)
            except ProcessLookupError:
                pass
        unmount_below(directory)
        if not processes:
            break
        time.sleep(0.1)
    shutil.rmtree(directory, ignore_errors=True)


def be_janitor(directory, test):
    """Waits for the end of the test program (which ends us if it comes to its own end)."""
    descriptor = os.pidfd_open(test)
    print("ready", flush=True)
    select.select([descriptor], [], [])
    clean_up_after_death(directory)


def start_janitor():
    """Starts the janitor and returns its process once it is watching."""
    global base_directory
    base_directory = tempfile.mkdtemp(prefix="plumeria-e2e-")
    janitor = subprocess.Popen(
        [sys.executable, __file__, "--janitor", base_directory, str(os.getpid())],
        start_new_session=True, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL)
    janitor.stdout.readline()
    # Processes that are forked (and not marked by their environment) die with the one that did it.
    libc = ctypes.CDLL(None)
    os.register_at_fork(
        after_in_child=lambda: libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0))
    return janitor


class Process:
    """A plumeria daemon in the foreground, its messages in a file."""
    command = (PLUMERIA,)  # It may begin with a program that confines the daemon.

    def __init__(self, world, name, *arguments):
        self.world = world
        self.log = world.directory / f"{name}.log"
        with open(self.log, "ab") as log:
            self.popen = subprocess.Popen([*map(str, (*self.command, *arguments))],
                                          stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                          start_new_session=True)
        world.processes.append(self)

    def messages(self):
        return self.log.read_text(errors="replace")

    def signal(self, number):
        self.popen.send_signal(number)

    def kill(self, waits=True):
        """As a power cut would: no clean-up. With `waits` it returns when the process is gone."""
        self.popen.kill()
        if waits:
            self.popen.wait(20)

    def wait(self, timeout=30):
        try:
            return self.popen.wait(timeout)
        except subprocess.TimeoutExpired:
            raise Hung(f"{self.popen.args} did not end\n{self.messages()[-3000:]}") from None

    def alive(self):
        return self.popen.poll() is None


def use_program(program):
    """Commands and daemons that start from now on are those of this build of plumeria."""
    global PLUMERIA
    PLUMERIA = os.path.abspath(program)
    Process.command = (PLUMERIA,)


@functools.cache
def knows_option(program, option):
    return f"\n  {option} " in run(program, "mount", "--help").stdout


def needs_local_locks(program):
    """The lock hook goes into the whole kernel, so tests attach it only in a virtual machine."""
    return not IN_A_VM and knows_option(program, "locallocks")


def as_another_machine(program):
    """The options with which a mount of this program stands for a machine of its own. Earlier
    releases need none, and know none."""
    separate = ("-o", "separate") if knows_option(program, "separate") else ()
    return (*separate, "-o", "locallocks") if needs_local_locks(program) else separate


class LockServer(Process):
    """One more lock server of a store that is served."""

    def __init__(self, world, store, name, host=LOOPBACK):
        self.address = f"{host}:{free_port()}"
        super().__init__(world, name, "lockd", "--store", store.address, "--foreground",
                         *listen_at(self.address))

    def has_share(self):
        shares = self.world.status(self.address)["member"] if self.is_listening() else {}
        return shares.get("groups", 0) > 0

    def is_listening(self):
        return run(PLUMERIA, "status", self.address, check=False).returncode == 0


class Server(Process):
    def __init__(self, world, store, lease=None, port=None, host=LOOPBACK, options=()):
        self.host, self.port = host, port or free_port()
        self.address = f"{host}:{self.port}"
        self.store = store
        extra = ["--lease", lease] if lease else []
        super().__init__(world, f"serve-{self.port}", "serve", store, "--foreground",
                         *listen_at(self.address), *extra, *options)
        self.wait_usable()

    def wait_usable(self):
        def usable():
            if not self.alive():
                raise AssertionError(f"serve ended with {self.popen.returncode}\n{self.messages()}")
            try:
                socket.create_connection((self.host, self.port), 1).close()
                return True
            except OSError:
                return False
        wait_until(usable, 60, f"serve at {self.address}")

    def status(self):
        return self.world.status(self.address)

    def stop(self):
        self.signal(signal.SIGTERM)
        code = self.wait()
        if code != 0:
            raise AssertionError(f"serve ended with {code}\n{self.messages()[-3000:]}")


@contextlib.contextmanager
def new_pid_namespace():
    """The process that this thread starts meanwhile is the first of a new PID namespace."""
    libc = ctypes.CDLL(None, use_errno=True)
    with open("/proc/self/ns/pid", "rb") as own:
        if libc.unshare(CLONE_NEWPID) != 0:
            raise OSError(ctypes.get_errno(), "unshare")
        try:
            yield
        finally:
            libc.setns(own.fileno(), CLONE_NEWPID)


class RecursiveWatcher(Process):
    """Watches a whole tree with inotify, and prints nothing."""
    command = ("inotifywait", "--monitor", "--recursive", "-qq")


class Mount(Process):
    def __init__(self, world, target, name, *options, waits=True):
        """Without `waits` the caller must call wait_started() before it uses the mount."""
        self.path = world.directory / name
        self.connection = self.identity = None
        self.watchdogs, self.notes = [], set()
        # A confined daemon and a read-only mount refuse the option, and a test may decline it.
        self.is_watched = WATCHED and len(self.command) == 1 and not any(
            {"ro", "noevents"} & set(str(one).split(",")) for one in options)
        self.watcher = None
        if self.is_watched:
            options = (*options, "-o", "events")
        # They are for daemons of root, and `survive` has no effect on an embedded mount.
        self.must_survive = SURVIVE and len(self.command) == 1 and not os.path.isdir(target)
        if self.must_survive:
            options = ("-o", "idmap", *options)
        if str(self.path) not in mount_table():  # else a dead one is still there
            self.path.mkdir(exist_ok=True)
        separate = as_another_machine(str(self.command[-1]))
        if CONTAINED:
            self.command = ("unshare", "--propagation=unchanged", "--mount-proc", *self.command)
        with new_pid_namespace() if CONTAINED else contextlib.nullcontext():
            super().__init__(world, f"mount-{name}", "mount", target, self.path, "--foreground",
                             *separate, *world.mount_options, *options)
        if waits:
            self.wait_started()

    def wait_started(self):
        self.wait_usable()
        self.find_survivors(self.popen.pid)
        if self.is_watched:
            self.watcher = RecursiveWatcher(self.world, f"watcher-{self.path.name}", self.path)
        if self.must_survive and KERNEL >= (6, 12):  # An older kernel ignores one or both options.
            from harness.idmap import idmapped  # pylint: disable=import-outside-toplevel
            assert self.status().get("survive") or any(
                "nosurvive" in word for word in self.popen.args), "-o survive is not in effect"
            os.close(idmapped(self.path))

    def find_survivors(self, pid):
        """Notes what outlives the daemon, but not its machine. `pid` may be a confining program."""
        process = pathlib.Path(f"/proc/{pid}")
        with contextlib.suppress(OSError):
            if (process / "comm").read_text() == "plumeria-guard\n":
                self.watchdogs.append(os.pidfd_open(pid))
            self.notes.update(notes_of(pid))
            for child in (process / f"task/{pid}/children").read_text().split():
                self.find_survivors(int(child))

    def kill_watchdog(self):
        while self.watchdogs:
            watchdog = self.watchdogs.pop()
            with contextlib.suppress(ProcessLookupError):
                signal.pidfd_send_signal(watchdog, signal.SIGKILL)
            os.close(watchdog)

    def kill(self, waits=True):
        """Its machine dies: no successor starts, its lease has to run out, and its journal is gone,
        so what was not durable is lost. For deaths at the same instant, call it without `waits` for
        each victim, and then with it. To kill only the daemon, use signal()."""
        if self.alive():
            self.find_survivors(self.popen.pid)
        self.kill_watchdog()
        self.popen.kill()
        if not waits:
            return
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.popen.wait(1)
        self.abort()  # A thread of either process may sleep in an invalidation.
        self.popen.wait(20)
        while self.notes:
            self.notes.pop().unlink(missing_ok=True)

    def wait_usable(self):
        def usable():
            if not self.alive():
                raise AssertionError(f"mount ended with {self.popen.returncode}\n{self.messages()}")
            self.connection = mount_table().get(str(self.path))
            try:
                # The directory below answers, too, once a daemon that fails has unmounted.
                return (self.connection is not None and os.statvfs(self.path) and
                        str(self.path) in mount_table())
            except OSError:
                return False
        wait_until(usable, 60, f"mount at {self.path}")
        self.identity = identity_of(self.connection)

    def start_successor(self, *options):
        """A daemon that is about to take this mount over. It writes to the same log."""
        return Process(self.world, self.log.stem, "mount", "--take-over", self.path, "--foreground",
                       *options)

    def want_root(self):
        """Changes the root. That ends the lease of each absent mount that has used a path."""
        os.utime(self.path)

    def take_over(self, *options):
        """Replaces the daemon, and returns when the old one has ended."""
        successor = self.start_successor(*options)
        wait_until(lambda: not (self.alive() and successor.alive()), 60, "a daemon ends")
        if self.popen.poll() != 0 or not successor.alive():
            raise AssertionError(f"the take-over has failed\n{self.messages()[-3000:]}")
        self.popen = successor.popen
        self.world.processes.remove(successor)
        self.find_survivors(self.popen.pid)

    def __truediv__(self, name):
        return self.path / name

    def status(self):
        return self.world.status(self.path)

    def acknowledge(self):
        """Requires a loss that nobody has acknowledged. Returns the text that names its files."""
        done = run(PLUMERIA, "sync", self.path, check=False)
        if done.returncode != 1 or "were lost" not in done.stderr:
            raise AssertionError(f"no loss is reported ({done.returncode}): {done.stderr}")
        return done.stderr

    def replies(self):
        """Counts the daemon's write calls so far: its FUSE replies, and any other writes."""
        with open(f"/proc/{self.popen.pid}/io", encoding="ascii") as counts:
            return next(int(line.split()[1]) for line in counts if line.startswith("syscw"))

    def fewest_replies(self, work):
        """By how much replies() grows during work(), in the best of five runs."""
        counts = []
        for _ in range(5):
            before = self.replies()
            work()
            counts.append(self.replies() - before)
        return min(counts)

    def umount(self, timeout=60):
        """Returns the warnings of the command."""
        if self.watcher:
            self.watcher.kill()  # It keeps the mount busy while it lists a new directory.
        done = run(PLUMERIA, "umount", self.path, timeout=timeout)
        code = self.wait()
        if code != 0:
            raise AssertionError(f"mount ended with {code}\n{self.messages()[-3000:]}")
        return done.stderr

    def detach(self):
        """After its process died: takes the dead mount out of the tree."""
        subprocess.run(["umount", "-l", self.path], check=False, capture_output=True)

    def abort(self):
        # The number of a connection that has ended is somebody else's, even if its daemon lives.
        if self.connection is None:
            return
        if self.alive() or mount_table().get(str(self.path)) == self.connection:
            abort_connection(self.connection, self.identity)


def stops_daemons(test):
    """Marks a test or a class that sends SIGSTOP to a mount or its server. Its mounts get the plain
    type, because any sync(2) on the machine would wait for them otherwise."""
    test.mount_options = ("-o", "nosyncfs")
    return test


class World:
    def __init__(self, seconds, mount_options=()):
        self.mount_options = mount_options
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="test-", dir=base_directory))
        os.environ["PLUMERIA_RUN"] = str(self.directory / "run")
        self.processes = []
        self.cleanups = []
        self.hung = False
        self.watchdog = None
        self.watch(seconds)

    def watch(self, seconds):
        """Restarts the watchdog with a timeout of `seconds`."""
        if self.watchdog:
            self.watchdog.cancel()
        self.watchdog = threading.Timer(seconds, self.give_up)
        self.watchdog.daemon = True
        self.watchdog.start()

    def give_up(self):
        self.hung = True
        print("watchdog: the test takes too long; ending its processes", file=sys.stderr)
        self.end_processes()

    def mkfs(self, name="store", *options):
        store = self.directory / name
        run(PLUMERIA, "mkfs", store, *options)
        return store

    def serve(self, store, **options):
        return Server(self, store, **options)

    def mount(self, target, name, *options):
        return Mount(self, getattr(target, "address", target), name, *options)

    def mount_plain(self, target, name, *options):
        """A mount with a plain root, as a daemon makes it where the new mount API is forbidden."""
        launcher = (pathlib.Path(__file__).with_name("without_open_tree.py"), PLUMERIA)
        kind = type("PlainMount", (Mount,), {"command": launcher})
        mount = kind(self, getattr(target, "address", target), name, *options)
        root = run("findmnt", "-no", "FSROOT", mount.path).stdout
        assert root == "/\n", root
        return mount

    def served_pair(self, *mkfs_options, **serve_options):
        """A store, its server, and two mounts of it."""
        server = self.serve(self.mkfs("store", *mkfs_options), **serve_options)
        return server, self.mount(server, "a"), self.mount(server, "b")

    def status(self, target):
        return json.loads(run(PLUMERIA, "status", target, "--json").stdout)

    def fsck(self, store):
        return run(PLUMERIA, "fsck", store, timeout=300)

    def show_messages(self):
        for process in self.processes:
            print(f"--- {process.log.name} (exit {process.popen.poll()})\n"
                  f"{process.messages()[-3000:]}", file=sys.stderr)

    def end_processes(self):
        for process in reversed(self.processes):
            if isinstance(process, Mount):
                process.abort()
                process.kill_watchdog()
            if process.alive():
                process.popen.send_signal(signal.SIGCONT)
                process.popen.kill()
        for point, kind, connection in reversed(mounts_below(self.directory)):
            if kind in MOUNT_TYPES:
                abort_connection(connection)  # Unmounting fuseblk waits for a daemon that lives.
                subprocess.run(["umount", "-l", point], check=False, capture_output=True)

    def end_round(self):
        """Removes all processes, mounts and subdirectories, so that the world can be reused."""
        self.end_processes()
        for process in self.processes:
            process.popen.wait(20)
        self.processes.clear()
        unmount_below(self.directory)
        for entry in self.directory.iterdir():
            if entry.is_dir() and not entry.is_symlink():
                shutil.rmtree(entry)

    def close(self, keep):
        self.watchdog.cancel()
        self.end_processes()
        for process in self.processes:
            try:
                process.popen.wait(20)
            except subprocess.TimeoutExpired:
                print(f"{process.popen.args} cannot be killed", file=sys.stderr)
        for cleanup in reversed(self.cleanups):
            cleanup()
        unmount_below(self.directory)
        if keep:
            print(f"kept: {self.directory}", file=sys.stderr)
        else:
            shutil.rmtree(self.directory, ignore_errors=True)


def new_world(seconds, mount_options, **pool_options):
    """A World with the kind of store that PLUMERIA_POOL or PLUMERIA_ORIGINAL asks for."""
    if "PLUMERIA_ORIGINAL" in os.environ:
        from harness.copies import CopyWorld  # pylint: disable=import-outside-toplevel
        return CopyWorld(seconds, mount_options)
    if not ON_A_POOL:
        return World(seconds, mount_options)
    from harness.pool import PoolWorld  # pylint: disable=import-outside-toplevel
    return PoolWorld(seconds, mount_options, **pool_options)


def together(work, *arguments, count=2, seconds=90):
    """Runs work(side, …) in `count` processes at once; all must succeed."""
    barrier = fork.Barrier(count)

    def one(side):
        barrier.wait(20)
        work(side, *arguments)

    children = [fork.Process(target=one, args=(side,), daemon=True) for side in range(count)]
    for child in children:
        child.start()
    end = time.monotonic() + seconds
    try:
        while not all(child.exitcode == 0 for child in children):
            for child in children:
                child.join(0.02)
                if child.exitcode not in (None, 0):
                    raise AssertionError(f"a worker ended with {child.exitcode}")
            if time.monotonic() > end:
                raise Hung("a worker did not end")
    finally:
        for child in children:
            child.kill()
        for child in children:
            child.join(10)


NOBODY = 65534  # a user, and a group
KERNEL = tuple(map(int, re.findall(r"\d+", os.uname().release)[:2]))


@contextlib.contextmanager
def nobody():
    """Runs the block as the unprivileged user nobody."""
    groups = os.getgroups()
    os.setgroups([])
    os.setegid(NOBODY)
    os.seteuid(NOBODY)
    try:
        yield
    finally:
        os.seteuid(0)
        os.setegid(0)
        os.setgroups(groups)


def read_once(fd, size, offset):
    """Like os.pread(), which hides EINTR by repeating the call. This raises InterruptedError."""
    libc, buffer = ctypes.CDLL(None, use_errno=True), ctypes.create_string_buffer(size)
    libc.pread.restype = ctypes.c_ssize_t
    length = libc.pread(fd, buffer, ctypes.c_size_t(size), ctypes.c_int64(offset))
    if length < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return buffer.raw[:length]


class Hands:
    """A child process that runs calls on request: for per-process state (file locks, the working
    directory, mappings), and for calls that could hang the test itself. It has a session of its
    own, because a mount reports a loss to the whole session."""

    def __init__(self):
        self.pipe, theirs = fork.Pipe()
        self.process = fork.Process(target=self.work, args=(theirs,), daemon=True)
        self.process.start()
        theirs.close()

    @staticmethod
    def work(pipe):
        os.setsid()
        while True:
            function, arguments = pipe.recv()
            try:
                answer = None, function(*arguments)
            except Exception as error:  # pylint: disable=broad-except
                answer = error, None
            pipe.send(answer)

    def begin(self, function, *arguments):
        self.pipe.send((function, arguments))

    def is_done(self, seconds=0.0):
        return self.pipe.poll(seconds)

    def result(self, seconds=30):
        seconds = limit(seconds)
        if not self.pipe.poll(seconds):
            raise Hung(f"a call did not return within {seconds} s")
        error, value = self.pipe.recv()
        if error:
            raise error
        return value

    def do(self, function, *arguments):
        self.begin(function, *arguments)
        return self.result()

    def kill(self):
        self.process.kill()
        self.process.join(20)


def has_failed(test):
    result = test._outcome.result  # pylint: disable=protected-access
    return any(one is test for one, _ in result.failures + result.errors)


class AnyCase(unittest.TestCase):
    mount_options = ()  # see stops_daemons()

    def open(self, path, flags=os.O_RDWR, mode=0o644):
        """A descriptor that is closed at the end of the test."""
        fd = os.open(path, flags, mode)
        self.addCleanup(os.close, fd)
        return fd

    def hands(self):
        hands = Hands()
        self.addCleanup(hands.kill)
        return hands

    def assertErrno(self, code, call, *arguments):
        with self.assertRaises(OSError) as caught:
            call(*arguments)
        self.assertEqual(caught.exception.errno, code, f"{call.__name__}{arguments}")


class SharedCase(AnyCase):
    """Tests that share a store, its server and its mounts, each in a directory of its own.
    `seconds` is the timeout of one test. At the end all is unmounted, and fsck must pass."""
    mount_count = 2
    seconds = 90

    @classmethod
    def setUpClass(cls):
        cls.world = new_world(cls.seconds, cls.mount_options, lease=10)
        try:
            cls.server = cls.world.serve(cls.world.mkfs())
            cls.mounts = [cls.world.mount(cls.server, name) for name in "abcd"[:cls.mount_count]]
        except BaseException:
            cls.world.show_messages()
            cls.world.close(keep=False)
            raise

    @classmethod
    def tearDownClass(cls):
        try:
            cls.world.watch(cls.seconds)
            if WATCHED and not any(mount.status()["events"]["raised"] for mount in cls.mounts):
                raise AssertionError("no event was raised")
            for mount in cls.mounts:
                mount.umount()
            cls.server.stop()
            cls.world.fsck(cls.server.store)
        finally:
            cls.world.close(keep=False)

    def setUp(self):
        self.world.watch(self.seconds)
        name = self._testMethodName.removeprefix("test_")
        os.mkdir(self.mounts[0] / name)
        self.sides = [mount / name for mount in self.mounts]
        self.a, self.b = self.sides[:2]
        self.addCleanup(lambda: self.world.show_messages() if has_failed(self) else None)


class Case(AnyCase):
    """Each test gets a World of its own. `seconds` is the timeout of one test."""
    seconds = 120
    new_world = staticmethod(new_world)

    def setUp(self):
        test = getattr(self, self._testMethodName)
        self.world = self.new_world(self.seconds,
                                    getattr(test, "mount_options", self.mount_options))
        self.addCleanup(self.close_world)

    def close_world(self):
        failed = has_failed(self)
        if failed or self.world.hung:
            self.world.show_messages()
        self.world.close(keep=failed and os.environ.get("PLUMERIA_KEEP") == "1")
        if self.world.hung:
            raise Hung(f"not done within {self.seconds} s")

    def eventually(self, condition, seconds, what):
        return wait_until(condition, seconds, what)


class Loader(unittest.TestLoader):
    """Selects the tests of a class by PLUMERIA_RELEASE_ONLY, PLUMERIA_QUICK and PLUMERIA_TIMED."""

    def getTestCaseNames(self, testCaseClass):
        def is_wanted(name):
            def has(mark):
                return hasattr(testCaseClass, mark) or hasattr(getattr(testCaseClass, name), mark)
            if has("is_release_only") != (os.environ.get("PLUMERIA_RELEASE_ONLY") == "1"):
                return False
            if QUICK:
                return not has("is_slow")
            return os.environ.get("PLUMERIA_TIMED") in (None, "1" if has("is_timed") else "0")
        return list(filter(is_wanted, super().getTestCaseNames(testCaseClass)))


class Result(unittest.TextTestResult):
    """Tells how long each test took."""

    def startTest(self, test):
        # Python 3.12 and later would warn at every fork, because a test's watchdog is a thread.
        warnings.filterwarnings("ignore", "This process .* is multi-threaded")
        self.began = time.monotonic()
        super().startTest(test)

    def stopTest(self, test):
        super().stopTest(test)
        self.stream.writeln(f"took {time.monotonic() - self.began:.1f} s: {test.id()}")


class Runner(unittest.TextTestRunner):
    resultclass = Result

    def run(self, test):
        if test.countTestCases() == 0:
            sys.exit("no test was chosen")
        return super().run(test)


def isolate():
    """Gives this program, and what it starts, a mount table and a loopback network of its own. So
    no other test sees its mounts, keeps them alive by copying them, or takes one of its ports."""
    if os.environ.get("PLUMERIA_ISOLATED") == "1":
        return
    os.environ["PLUMERIA_ISOLATED"] = "1"
    # Through the machine's own bus, its Avahi would announce the tests' stores on a real network.
    os.environ["DBUS_SYSTEM_BUS_ADDRESS"] = "unix:path=/nonexistent"
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS | CLONE_NEWNET) != 0:
        sys.exit(f"cannot make namespaces for the tests: {os.strerror(ctypes.get_errno())}")
    run("mount", "--make-rprivate", "/")
    run("ip", "link", "set", "lo", "up")
    # Copies of the user's own Plumeria mounts would keep their daemons from ending.
    needed = [TREE, pathlib.Path(PLUMERIA), pathlib.Path(tempfile.gettempdir())]
    for point in reversed(mount_table()):
        if not any(path.is_relative_to(point) for path in needed):
            run("umount", "-cil", point, check=False)
    if CONTAINED:
        run("mount", "--make-rshared", "/")


def start_spinners():
    """Each has a session of its own, so that the scheduler does not treat them as one group."""
    for _ in range(BUSY):
        spinner = subprocess.Popen(
            ["setpriv", "--pdeathsig=KILL", "sh", "-c", "while :; do :; done"],
            start_new_session=True)
        final_cleanups.extend((spinner.wait, spinner.kill))


def main():
    if os.geteuid() != 0 or not os.path.exists("/dev/fuse"):
        print("these tests mount file systems: they need root and /dev/fuse", file=sys.stderr)
        sys.exit(1)

    # Whoever ends the test early gets the same clean-up, and no further test begins.
    def end_early(*_):
        raise KeyboardInterrupt

    signal.signal(signal.SIGTERM, end_early)
    if os.path.exists(PLUMERIA) and needs_local_locks(PLUMERIA):  # for mounts that are no Mount
        given = os.environ.get("PLUMERIA_OPTIONS", "")
        os.environ["PLUMERIA_OPTIONS"] = f"{given},locallocks".lstrip(",")
    isolate()
    janitor = start_janitor()
    start_spinners()
    try:
        unittest.main(verbosity=2, testLoader=Loader(), testRunner=Runner)
    except KeyboardInterrupt:
        print("ended early; what is left goes now", file=sys.stderr, flush=True)
        os._exit(1)  # Whatever else would be waited for may hang. The janitor does the rest.
    finally:
        for cleanup in final_cleanups[::-1]:
            cleanup()
        janitor.kill()
        try:
            os.rmdir(base_directory)  # What is kept for people stays.
        except OSError:
            pass


if __name__ == "__main__" and sys.argv[1:2] == ["--janitor"]:
    be_janitor(sys.argv[2], int(sys.argv[3]))
