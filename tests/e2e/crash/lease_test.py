#!/usr/bin/env python3
"""A mount is frozen past its lease with every kind of dirty state. None of that state may reach the
disk, the loss is reported, and the other work goes on. If instead the server is away for longer
than a lease, the mounts wait and nothing is lost."""
import ctypes
import errno
import fcntl
import mmap
import os
import random
import signal
import time
from collections import Counter
from concurrent import futures

import harness

LEASE = harness.short_lease(1.5)  # seconds
# What others may wait: the lease, as the lock server counts it, the replay, and a busy machine.
TIMEOUT = LEASE + 6
PAGE = 4096
MAPPED = 16 * PAGE
ROUNDS = 6 if harness.LONG else 1
mappings = {}  # in each process its own, as are these:
threads, begun = futures.ThreadPoolExecutor(100), []


def open_and_map(path):
    fd = os.open(path, os.O_RDWR)
    mappings[fd] = mmap.mmap(fd, 0)
    return fd


def poke(fd, start, data):
    mappings[fd][start:start + len(data)] = data


def peek(fd):
    return mappings[fd][:]


def synchronize(fd):
    mappings[fd].flush()


def pages_cached(fd):
    """By mincore(2), which asks no file system."""
    vector = ctypes.create_string_buffer(MAPPED // PAGE)
    first = ctypes.c_char.from_buffer(mappings[fd])
    ctypes.CDLL(None).mincore(ctypes.byref(first), ctypes.c_size_t(MAPPED), vector)
    return sum(byte & 1 for byte in vector.raw)


def read_directly(fd):
    fcntl.fcntl(fd, fcntl.F_SETFL, os.O_DIRECT)
    os.preadv(fd, [mmap.mmap(-1, PAGE)], 0)
    fcntl.fcntl(fd, fcntl.F_SETFL, 0)


def flush_and_write(fd):
    os.close(os.dup(fd))
    os.pwrite(fd, b"a" * PAGE, 0)


def list_attributes_until(path, end):
    libc, fd = ctypes.CDLL(None), os.open(path, os.O_RDONLY)
    while time.monotonic() < end:
        libc.flistxattr(fd, None, ctypes.c_size_t(0))
    os.close(fd)


def cut_in_half(fd):
    os.ftruncate(fd, MAPPED // 2)


def size_of(fd):
    return os.fstat(fd).st_size


def begin_in_thread(function, *arguments):
    begun.append(threads.submit(function, *arguments))


def results_of_threads(seconds):
    """Of those that end in time."""
    return [one.exception() or one.result() for one in futures.wait(begun, seconds).done]


def sync_all(fd):
    """What the kernel has of the whole mount (syncfs)."""
    ctypes.CDLL(None).syncfs(fd)


def unmap_and_close(fd):
    mappings.pop(fd).close()
    os.close(fd)


def write_synced(path, content):
    with open(path, "wb") as file:
        file.write(content)
        file.flush()
        os.fsync(file.fileno())


def fsync_again(fd, was_mapped=False):
    """The daemon fails the next fsync of a file that has lost changes, once. If it has refused a
    page of a mapping, the kernel fails one before that, without a request (fuse_fsync() returns the
    result of file_write_and_wait_range())."""
    for _ in range(2 if was_mapped else 1):
        try:
            return os.fsync(fd)
        except OSError as error:
            if error.errno != errno.EIO:
                raise
    return os.fsync(fd)


def tree(root):
    """{name: (kind, links, content)}"""
    seen = {}
    for directory, directories, files in os.walk(root):
        for name in directories:
            seen[os.path.relpath(os.path.join(directory, name), root)] = "directory"
        for name in files:
            path = os.path.join(directory, name)
            with open(path, "rb") as file:
                seen[os.path.relpath(path, root)] = os.stat(path).st_nlink, file.read()
    return seen


class Dirty:
    """Everything that one mount can have and the store has not: data, mapped pages, names, locks,
    files without names."""
    MAPPINGS = ("msync", "unmap", "write", "sync", "stays", "alone")

    def __init__(self, test, mount, soils=True):
        self.test, self.mount = test, mount
        for name in ("data", "appended", "unlinked", "fcntl", "flock", "clean", "renamed"):
            write_synced(mount / name, b"old " * 5000)
        for name in self.MAPPINGS:
            write_synced(mount / f"mapped-{name}", b"o" * MAPPED)
        os.mkdir(mount / "directory")
        write_synced(mount / "directory/durable", b"durable")
        self.hands = {name: test.hands() for name in
                      ("main", "fcntl", "flock", *self.MAPPINGS)}
        main = self.hands["main"]
        self.fd = {name: main.do(os.open, mount / name, os.O_RDWR) for name in
                   ("data", "unlinked", "clean")}
        self.fd["appended"] = main.do(os.open, mount / "appended", os.O_WRONLY | os.O_APPEND)
        self.fd["directory"] = main.do(os.open, mount / "directory", os.O_RDONLY)
        for name in self.MAPPINGS:
            self.fd[name] = self.hands[name].do(open_and_map, mount / f"mapped-{name}")
            self.hands[name].do(peek, self.fd[name])
        for name in ("fcntl", "flock"):
            self.fd[name] = self.hands[name].do(os.open, mount / name, os.O_RDWR)
            self.hands[name].do(getattr(fcntl, {"fcntl": "lockf"}.get(name, name)), self.fd[name],
                                fcntl.LOCK_EX)
        os.unlink(mount / "unlinked")
        whole = os.open(mount.path, os.O_RDONLY)
        os.fsync(whole)
        os.close(whole)
        if soils:
            self.soil()

    def soil(self):
        """Makes everything dirty, quickly: what is older than a second may be durable."""
        main = self.hands["main"]
        main.do(os.pwrite, self.fd["unlinked"], b"dirty", 0)
        for name in self.MAPPINGS:
            for page in (0, 3, 15):
                self.hands[name].do(poke, self.fd[name], page * PAGE + 7, b"dirty")
        main.do(os.write, self.fd["appended"], b"dirty" * 1000)
        main.do(os.pwrite, self.fd["data"], b"dirty" * 20_000, 1000)
        main.do(os.mkdir, self.mount / "directory/made")
        main.do(os.rename, self.mount / "renamed", self.mount / "directory/moved")
        main.do((self.mount / "directory/new").write_bytes, b"dirty")

    def mapped(self):
        content = bytearray(b"o" * MAPPED)
        for page in (0, 3, 15):
            content[page * PAGE + 7:page * PAGE + 12] = b"dirty"
        return bytes(content)

    def check_all_kept(self, other):
        """Nothing was lost: seen from another mount, from this one, through what it has open."""
        main = self.hands["main"]
        data = bytearray(b"old " * 5000).ljust(101_000)
        data[1000:101_000] = b"dirty" * 20_000
        for mount in (other, self.mount):
            self.test.assertEqual((mount / "data").read_bytes(), data)
            self.test.assertEqual((mount / "appended").read_bytes(),
                                  b"old " * 5000 + b"dirty" * 1000)
            self.test.assertEqual(sorted(os.listdir(mount / "directory")),
                                  ["durable", "made", "moved", "new"])
            self.test.assertEqual((mount / "directory/new").read_bytes(), b"dirty")
            self.test.assertEqual((mount / "directory/moved").read_bytes(), b"old " * 5000)
            self.test.assertFalse((mount / "renamed").exists())
            for name in self.MAPPINGS:
                self.test.assertEqual((mount / f"mapped-{name}").read_bytes(), self.mapped())
        self.test.assertEqual(main.do(os.pread, self.fd["unlinked"], 9, 0), b"dirtyld o")
        for name in ("fcntl", "flock"):
            with open(other / name, "r+b") as file:
                take = fcntl.lockf if name == "fcntl" else fcntl.flock
                with self.test.assertRaises(BlockingIOError):
                    take(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                self.hands[name].do(take, self.fd[name], fcntl.LOCK_UN)
                take(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        for name in ("data", "appended", "unlinked"):
            main.do(os.fsync, self.fd[name])
        for name in self.MAPPINGS:
            self.hands[name].do(synchronize, self.fd[name])


@harness.stops_daemons
class Lease(harness.Case):
    seconds = 100 * LEASE

    def pair(self):
        self.server, self.a, self.b = self.world.served_pair(lease=LEASE)

    def finish(self, *mounts):
        for mount in mounts or (self.a, self.b):
            mount.umount()
        self.server.stop()
        self.world.fsck(self.server.store)

    def late_changes(self):
        """The changes that were tried after a lease was over; each was refused."""
        if harness.ON_A_POOL:  # Ceph keeps no count.
            return sum(mount.status()["mount"]["refused_writes"] for mount in (self.a, self.b))
        late = self.server.status()["store"]["late_changes"]
        self.assertEqual([one["tried"] for one in late], [one["refused"] for one in late])
        return sum(one["tried"] for one in late)

    def other_goes_on(self, dirty):
        """b takes everything over and changes it. Returns what all must see from now on."""
        began = time.monotonic()
        waiters = {}
        for name in ("fcntl", "flock"):
            waiters[name] = self.hands()
            fd = waiters[name].do(os.open, self.b / name, os.O_RDWR)
            waiters[name].begin(fcntl.lockf if name == "fcntl" else fcntl.flock, fd, fcntl.LOCK_EX)
        for name in ("data", "appended", *(f"mapped-{n}" for n in dirty.MAPPINGS if n != "alone")):
            (self.b / name).read_bytes()
            with open(self.b / name, "r+b") as file:
                file.write(b"of b" * 10)
        print(f"the other waited {time.monotonic() - began:.2f} s")
        self.assertLess(time.monotonic() - began, harness.limit(TIMEOUT))
        for name, waiter in waiters.items():
            waiter.result(5)
            (self.b / name).write_bytes(b"locked by b")
            waiter.kill()
        for name in ("directory/made", "directory/new", "directory/of b"):
            if not os.path.isdir(self.b / name):
                (self.b / name).write_bytes(b"of b")
        if (self.b / "renamed").exists():
            os.rename(self.b / "renamed", self.b / "renamed by b")
        os.truncate(self.b / "mapped-stays", 2 * PAGE)
        os.truncate(self.b / "mapped-stays", MAPPED)
        truth = tree(self.b.path)
        for name, value in truth.items():  # The kernel of a never sent what its mappings have.
            if name.startswith("mapped-"):
                self.assertNotIn(b"dirty", value[1], name)
        self.assertEqual(truth["clean"], (1, b"old " * 5000))
        return truth

    @harness.timed
    def test_nothing_of_a_lost_lease_lands(self):
        for number, seed in enumerate(harness.seeds(ROUNDS)):
            print(f"round {number}, PLUMERIA_SEED={seed}", flush=True)
            self.one_freeze(random.Random(seed))
            self.world.end_round()

    def one_freeze(self, rng):
        self.pair()
        dirty = Dirty(self, self.a, soils=False)
        # Also frozen: an fsync in the middle of its writes, and calls that came too late.
        busy, late = self.hands(), self.hands()
        fd = busy.do(os.open, self.a / "busy", os.O_CREAT | os.O_RDWR)
        for _ in range(8):
            busy.do(os.write, fd, b"b" * (1 << 20))
        dirty.soil()  # Only now, because on a busy machine those writes take over a second.
        busy.begin(os.fsync, fd)
        time.sleep(rng.random() * 0.01)
        self.a.signal(signal.SIGSTOP)
        late.begin(os.mkdir, self.a / "called while frozen")
        truth = self.other_goes_on(dirty)
        busy_seen = truth.pop("busy", None)

        self.a.signal(signal.SIGCONT)
        # At once, before or while a learns of it: everything that could bring old pages forth.
        attempts = {"msync": (synchronize, dirty.fd["msync"]),
                    "unmap": (unmap_and_close, dirty.fd["unmap"]),
                    "write": (os.pwrite, dirty.fd["write"], b"late", 8 * PAGE),
                    "sync": (sync_all, dirty.fd["sync"]),
                    "main": (os.pwrite, dirty.fd["data"], b"late", 50_000)}
        for name, attempt in attempts.items():
            dirty.hands[name].begin(*attempt)
        self.eventually(lambda: self.a.status()["mount"]["rejoins"] >= 1, 30, "a joins again")
        failed = {}
        for name in [*attempts]:
            try:
                dirty.hands[name].result()
            except OSError as error:
                failed[name] = error.errno
            except harness.Hung as hung:
                raise harness.Hung(f"{name}: {hung}") from hung
        print(f"failed: { {name: errno.errorcode[code] for name, code in failed.items()} }")
        for name in ("msync", "write", "main"):
            self.assertEqual(failed.get(name), errno.EIO, f"{name} did not say what was lost")
        try:
            late.result()
        except OSError as error:
            self.assertEqual(error.errno, errno.EIO)
        self.is_lost(dirty)

        # Whatever the kernel or the mount still had would come now.
        dirty.hands["sync"].do(sync_all, dirty.fd["sync"])
        for name in ("sync", "stays", "alone"):
            dirty.hands[name].begin(synchronize, dirty.fd[name])
            with self.assertRaises(OSError, msg=f"msync of {name}"):
                dirty.hands[name].result()
        time.sleep(1.5)
        self.same_for_all(truth, busy_seen)
        for name in ("sync", "alone", "msync", "write"):
            self.assertErrno(errno.EIO, dirty.hands[name].do, unmap_and_close, dirty.fd[name])
        dirty.hands["stays"].kill()
        for name, one in dirty.hands.items():
            if name != "main":
                one.kill()
        for name in ("data", "appended", "unlinked"):
            self.try_to(os.close, dirty.fd[name], by=dirty.hands["main"])
        self.try_to(os.close, fd, by=busy)
        self.same_for_all(truth, busy_seen)
        print(f"{self.late_changes()} late changes tried, all refused; a counts "
              f"{self.a.status()['mount']['refused_writes']}")
        self.eventually(lambda: self.a.status()["mount"]["files"]["lost"] == 0, 5,
                        "nothing is lost any more when all are closed")

        # Both are as good as new, for the files that were lost too.
        self.assertIn(str(self.a / "data"), self.a.acknowledge())
        self.assertEqual(dirty.hands["main"].do(os.pread, dirty.fd["clean"], 4, 0), b"old ")
        for name in truth:
            if truth[name] != "directory":
                with open(self.a / name, "r+b") as file:
                    file.write(b"of a")
                    file.flush()
                    fsync_again(file.fileno(), was_mapped=name.startswith("mapped-"))
                self.assertEqual((self.b / name).read_bytes()[:4], b"of a")
        again = open_and_map(self.a / "mapped-stays")
        poke(again, 2 * PAGE, b"new")
        self.assertEqual((self.b / "mapped-stays").read_bytes()[2 * PAGE:2 * PAGE + 5],
                         b"new\0\0")
        unmap_and_close(again)
        dirty.hands["main"].kill()
        busy.kill()
        late.kill()
        self.assertEqual([mount.status()["mount"]["files"]["changes_lost"]
                          for mount in (self.a, self.b)], [True, False])
        self.assertIn("changes were lost", self.a.umount())
        self.finish(self.b)

    def try_to(self, function, *arguments, by):
        """close(2) may tell that something was lost."""
        try:
            by.do(function, *arguments)
        except OSError as error:
            self.assertEqual(error.errno, errno.EIO)

    def is_lost(self, dirty):
        """It is said, for each file that lost something, through what was open then."""
        main = dirty.hands["main"]
        for name in ("data", "appended"):
            for call in ((os.fsync,), (os.fstat,)):
                with self.assertRaises(OSError, msg=f"{call} of {name}") as caught:
                    main.do(*call, dirty.fd[name])
                self.assertEqual(caught.exception.errno, errno.EIO)
        with self.assertRaises(OSError, msg="a file without names that was reclaimed") as caught:
            main.do(os.pread, dirty.fd["unlinked"], 5, 0)
        self.assertIn(caught.exception.errno, (errno.EIO, errno.ESTALE))
        for name in ("fcntl", "flock"):
            with self.assertRaises(OSError, msg=f"{name}: its lock is another's") as caught:
                dirty.hands[name].do(os.pread, dirty.fd[name], 5, 0)
            self.assertEqual(caught.exception.errno, errno.EIO)
        self.assertEqual(main.do(os.pread, dirty.fd["clean"], 4, 0), b"old ")
        self.assertIn("lost", self.a.messages())

    def same_for_all(self, truth, busy_seen):
        """What b left is what is there: on b, and on a where nothing open was lost."""
        for mount in (self.b, self.a):
            for name, value in truth.items():
                if value == "directory":
                    self.assertTrue((mount / name).is_dir(), name)
                    continue
                try:
                    seen = (os.stat(mount / name).st_nlink, (mount / name).read_bytes())
                except OSError as error:
                    self.assertEqual((mount, error.errno), (self.a, errno.EIO), name)
                    continue
                self.assertEqual(seen, value, f"{mount / name} is not what b left")
            names = {name for name in tree(self.b.path) if not name.startswith("lost+found")}
            names -= {"busy", "called while frozen"}
            self.assertEqual(names, set(truth) - {"called while frozen"})
        if busy_seen:
            self.assertEqual((self.b / "busy").stat().st_size, len(busy_seen[1]))

    @harness.alone
    def test_a_freeze_shorter_than_the_lease_loses_nothing(self):
        self.pair()
        dirty = Dirty(self, self.a)
        self.a.signal(signal.SIGSTOP)
        waiting = self.hands()
        waiting.begin(os.listdir, self.b / "directory")
        time.sleep(LEASE / 4)
        self.assertFalse(waiting.is_done())
        self.a.signal(signal.SIGCONT)
        self.assertIn("new", waiting.result(5))
        dirty.check_all_kept(self.b)
        self.assertEqual(self.a.status()["mount"]["rejoins"], 0)
        self.assertEqual(self.late_changes(), 0)
        self.hands_off(dirty)
        self.finish()

    def hands_off(self, dirty):
        for one in dirty.hands.values():
            one.kill()

    def test_clean_things_go_on_after_a_lost_lease(self):
        """What a had cached, open and mapped, but not changed, is current when it has joined."""
        self.pair()
        reader = self.hands()
        for name in ("mapped", "held", "gone", "renamed"):
            write_synced(self.a / name, name.encode() * 1000)
        os.makedirs(self.a / "directory/below")
        whole = os.open(self.a.path, os.O_RDONLY)
        os.fsync(whole)
        os.close(whole)
        mapped = reader.do(open_and_map, self.a / "mapped")
        held = {name: reader.do(os.open, self.a / name, os.O_RDONLY)
                for name in ("held", "gone", "renamed")}
        reader.do(os.chdir, self.a / "directory/below")
        for warm in range(2):
            self.assertEqual(reader.do(peek, mapped), b"mapped" * 1000)
            tree(self.a.path)
            self.assertFalse((self.a / "absent").exists(), warm)
        self.a.signal(signal.SIGSTOP)
        (self.b / "mapped").write_bytes(b"MAPPED" * 1000)
        with open(self.b / "held", "r+b") as file:
            file.write(b"HELD")
        (self.b / "absent").write_text("there")
        os.unlink(self.b / "gone")
        os.rename(self.b / "renamed", self.b / "directory/renamed")
        os.chmod(self.b / "directory", 0o700)
        self.a.signal(signal.SIGCONT)
        self.eventually(lambda: self.a.status()["mount"]["rejoins"] >= 1, 30, "a joins again")
        self.assertEqual(reader.do(peek, mapped), b"MAPPED" * 1000)
        self.assertEqual(reader.do(os.pread, held["held"], 8, 0), b"HELDheld")
        self.assertEqual(reader.do(os.pread, held["renamed"], 7, 0), b"renamed")
        self.assertEqual((self.a / "absent").read_text(), "there")
        self.assertFalse((self.a / "gone").exists())
        self.assertEqual(os.stat(self.a / "directory").st_mode & 0o777, 0o700)
        reader.do(os.mkdir, "made")
        self.assertEqual(os.listdir(self.b / "directory/below"), ["made"])
        try:
            self.assertEqual(reader.do(os.pread, held["gone"], 4, 0), b"gone")
        except OSError as error:  # Nobody knew any more that it was open.
            self.assertIn(error.errno, (errno.ESTALE, errno.EIO))
        self.assertEqual(tree(self.a.path), tree(self.b.path))
        self.assertEqual(self.a.status()["mount"]["files"]["lost"], 0)
        reader.kill()
        self.finish()

    def test_a_file_that_was_closed_shows_no_page_of_a_lost_lease(self):
        self.pair()
        reader = self.hands()
        for flags in (os.O_RDONLY, os.O_RDWR):
            write_synced(self.a / str(flags), b"o" * MAPPED)
            reader.do(os.open, self.a / str(flags), os.O_PATH)  # Its inode stays in the kernel.
            self.assertEqual((self.a / str(flags)).read_bytes(), b"o" * MAPPED)
        os.statvfs(self.a.path)  # It comes after the RELEASE.
        self.a.signal(signal.SIGSTOP)
        for flags in (os.O_RDONLY, os.O_RDWR):
            (self.b / str(flags)).write_bytes(b"n" * MAPPED)
            harness.make_quiet(self.b / str(flags))
        self.a.signal(signal.SIGCONT)
        self.eventually(lambda: self.a.status()["mount"]["rejoins"] >= 1, 30, "a joins again")
        for flags in (os.O_RDONLY, os.O_RDWR):
            fd = reader.do(os.open, self.a / str(flags), flags)
            self.assertEqual(set(reader.do(os.pread, fd, MAPPED, 0)), set(b"n"))
        reader.kill()
        self.finish()

    @harness.slow
    def test_closed_files_cost_little_when_a_lease_ends(self):
        """A task for each took 2.7 kB, and for a large tree longer than the lease lasts."""
        count = 20_000
        self.pair()
        libc, in_delete_self = ctypes.CDLL(None), 0x400
        watches = libc.inotify_init()  # They keep the inodes in the kernel.
        self.addCleanup(os.close, watches)
        for path in (self.a / str(number) for number in range(count)):
            path.write_bytes(b"x")
            self.assertGreater(libc.inotify_add_watch(watches, bytes(path), in_delete_self), 0)
        time.sleep(2.5)  # All is written back.

        def peak():
            with open(f"/proc/{self.a.popen.pid}/status", encoding="ascii") as status:
                return next(int(line.split()[1]) << 10 for line in status if "VmHWM" in line)

        before = peak()
        self.a.signal(signal.SIGSTOP)
        (self.b / "0").write_bytes(b"y")
        self.a.signal(signal.SIGCONT)
        self.eventually(lambda: self.a.status()["mount"]["rejoins"] >= 1, 30, "a joins again")
        self.assertLess(peak() - before, 1000 * count)
        self.finish()

    @harness.alone
    def test_callers_who_never_pause_hold_up_neither_locks_nor_the_lease(self):
        """A lock that goes has all requests read that wait, and there always are more."""
        self.server, self.a, self.b = self.world.served_pair(lease=2 * LEASE)
        for name in ("asked", "shared"):
            write_synced(self.a / name, b"x")
        for number in range(1500):  # To list them costs the daemon more than the caller.
            os.setxattr(self.a / "asked", f"user.{number}", b"x")
        callers = [self.hands() for _ in range(100)]
        end = time.monotonic() + 6 * LEASE
        for caller in callers:
            caller.begin(list_attributes_until, self.a / "asked", end)
        rounds = 0
        while time.monotonic() < end:
            rounds += 1
            content = os.urandom(8)
            (self.b / "shared").write_bytes(content)
            self.assertEqual((self.a / "shared").read_bytes(), content)
        for caller in callers:
            caller.result()
        self.assertGreater(rounds, 3, "a lock takes as long to go as the lease lasts")
        self.assertEqual(self.a.status()["mount"]["rejoins"], 0)
        self.finish()

    @harness.alone
    def test_mounts_freeze_in_turn(self):
        self.pair()
        for i in range(2 * ROUNDS):
            frozen, other = ((self.a, self.b), (self.b, self.a))[i % 2]
            with open(frozen / "f", "wb", buffering=0) as file:
                file.write(b"durable %d" % i)
                fsync_again(file.fileno())
            author = self.hands()  # Its next change would fail.
            author.do((frozen / "f").write_bytes, b"dirty %d" % i)
            author.do((frozen / f"dirty{i}").write_bytes, b"dirty")
            frozen.signal(signal.SIGSTOP)
            began = time.monotonic()
            self.assertIn((other / "f").read_bytes(), (b"durable %d" % i, b"dirty %d" % i, b""))
            self.assertLess(time.monotonic() - began, TIMEOUT)
            (other / "f").write_bytes(b"after %d" % i)
            seen = set(os.listdir(other.path)) - {"lost+found"}
            frozen.signal(signal.SIGCONT)
            self.eventually(lambda m=frozen, n=i // 2 + 1: m.status()["mount"]["rejoins"] >= n, 30,
                            "it joins again")
            self.assertEqual((frozen / "f").read_bytes(), b"after %d" % i)
            for mount in (self.a, self.b):
                self.assertEqual(set(os.listdir(mount.path)) - {"lost+found"}, seen)
            frozen.acknowledge()
        self.late_changes()
        self.finish()

    @harness.alone
    def test_a_read_that_waits_for_the_server_does_not_keep_other_pages(self):
        server, a, b = self.world.served_pair("--lease", LEASE)
        content = os.urandom(64 * PAGE)
        write_synced(b / "f", content)
        harness.make_quiet(b / "f")
        waiter, reader = self.hands(), self.hands()
        fds = {hands: hands.do(os.open, a / "f", os.O_RDONLY) for hands in (waiter, reader)}
        for hands, fd in fds.items():
            hands.do(os.posix_fadvise, fd, 0, 0, os.POSIX_FADV_RANDOM)
        reader.do(os.pread, fds[reader], PAGE, 40 * PAGE)
        server.signal(signal.SIGSTOP)
        try:
            time.sleep(0.1)  # until all its threads have stopped
            waiter.begin(os.pread, fds[waiter], PAGE, 20 * PAGE)

            def waits():
                reader.begin(os.pread, fds[reader], PAGE, 40 * PAGE)
                return not (reader.is_done(1) and reader.result())

            self.eventually(waits, TIMEOUT, "the page that was cached is asked for")
        finally:
            server.signal(signal.SIGCONT)
        self.assertEqual(waiter.result(), content[20 * PAGE:21 * PAGE])
        self.assertEqual(reader.result(), content[40 * PAGE:41 * PAGE])

    @harness.alone
    def test_mapped_pages_go_although_calls_on_their_file_wait_for_the_server(self):
        """Each call has the kernel send the dirty pages first, and then waits. With many files
        some such request comes between the suspension and the drop of its file."""
        server, a, b = self.world.served_pair("--lease", LEASE)
        looker, users = self.hands(), []
        for number, call in enumerate((read_directly, flush_and_write) * 4):
            path, hands = a / f"f{number}", self.hands()
            write_synced(b / path.name, bytes(MAPPED))  # So a has to ask for space.
            fd, looked_at = hands.do(open_and_map, path), looker.do(open_and_map, path)
            hands.do(poke, fd, 0, b"a" * MAPPED)
            self.assertEqual(looker.do(pages_cached, looked_at), MAPPED // PAGE)
            users.append((hands, call, fd, looked_at))
        server.signal(signal.SIGSTOP)
        try:
            for hands, call, fd, _ in users:
                hands.begin(call, fd)
            for _, call, _, looked_at in users:
                self.eventually(lambda fd=looked_at: looker.do(pages_cached, fd) == 0, TIMEOUT,
                                f"the pages go in spite of {call.__name__}")
        finally:
            server.signal(signal.SIGCONT)
        for hands, _, fd, looked_at in users:
            hands.result()
            hands.do(synchronize, fd)
            self.assertEqual(looker.do(peek, looked_at), b"a" * MAPPED)

    @harness.alone
    def test_mapped_pages_go_although_their_file_is_being_truncated(self):
        """The kernel sends none meanwhile. One truncation waits for the disk, one for the lease,
        and one behind a read."""
        server, a, b = self.world.served_pair("--lease", 2 * LEASE)
        looker, reader, users = self.hands(), self.hands(), {}
        for name in ("disk", "lease", "read"):
            hands = self.hands()
            write_synced(b / name, b"o" * 100 * MAPPED)
            fd, looked_at = hands.do(open_and_map, a / name), looker.do(open_and_map, a / name)
            hands.do(poke, fd, 0, b"a" * MAPPED)
            users[name] = hands, fd, looked_at
        read = reader.do(os.open, a / "read", os.O_RDONLY)
        server.signal(signal.SIGSTOP)
        try:
            users["disk"][0].begin(cut_in_half, users["disk"][1])
            reader.begin(os.pread, read, 1, 99 * MAPPED)
            users["read"][0].begin(cut_in_half, users["read"][1])
            self.eventually(lambda: "cannot be renewed" in a.messages(), TIMEOUT, "suspended")
            users["lease"][0].begin(cut_in_half, users["lease"][1])
            for name, (_, _, looked_at) in users.items():
                self.eventually(lambda fd=looked_at: looker.do(pages_cached, fd) == 0, TIMEOUT,
                                f"the pages of {name} go")
        finally:
            server.signal(signal.SIGCONT)
        self.assertIn(reader.result(), (b"o", b""))
        for name, (hands, fd, _) in users.items():
            hands.result()
            self.assertEqual(hands.do(size_of, fd), MAPPED // 2)
            self.assertEqual((b / name).read_bytes(), b"a" * (MAPPED // 2))

    def lose_lease_of_a(self, meanwhile):
        """The server may have been frozen; a has run until now."""
        self.a.signal(signal.SIGSTOP)
        self.server.signal(signal.SIGCONT)
        try:
            self.b.want_root()
            self.eventually(lambda: self.server.status()["server"]["recovered"] > 0, TIMEOUT,
                            "the lease of a is over")
            meanwhile()
        finally:
            self.a.signal(signal.SIGCONT)

    @harness.slow
    def test_calls_that_come_while_a_read_waits_go_on_under_the_next_lease(self):
        """The read holds up the drop of its file, under which these calls are answered."""
        self.pair()
        names = [f"f{number}" for number in range(24)]  # more than there are threads to invalidate
        for name in names:
            write_synced(self.b / name, b"o" * MAPPED)
        hands = self.hands()
        fds = [hands.do(os.open, self.a / name, os.O_RDWR) for name in names]
        for fd in fds:
            hands.do(os.posix_fadvise, fd, 0, 0, os.POSIX_FADV_RANDOM)
            hands.do(os.pread, fd, 1, 0)
        self.server.signal(signal.SIGSTOP)
        try:
            for fd in fds:
                hands.do(begin_in_thread, os.pread, fd, 1, 8 * PAGE)
            time.sleep(LEASE + 0.5)
            for fd in fds:
                hands.do(begin_in_thread, os.pread, fd, 1, 0)
                hands.do(begin_in_thread, size_of, fd)
            time.sleep(0.5)
            answered = hands.do(results_of_threads, 0)
        finally:
            self.lose_lease_of_a(
                lambda: [write_synced(self.b / name, b"n" * 2 * MAPPED) for name in names])
        self.assertEqual(answered, [], "answered without a lease")
        self.assertEqual(Counter(hands.do(results_of_threads, TIMEOUT + 10)),
                         {b"n": 2 * len(names), 2 * MAPPED: len(names)})

    def test_a_write_that_fails_is_not_seen(self):
        self.pair()
        write_synced(self.a / "f", b"o" * MAPPED)
        hands = self.hands()
        fd = hands.do(os.open, self.a / "f", os.O_RDWR)
        hands.do(os.pwrite, fd, b"o", 0)
        hands.do(fcntl.flock, fd, fcntl.LOCK_EX)
        with open(self.b / "f", "rb") as rival:  # It takes the lock, so that the handle fails.
            self.lose_lease_of_a(lambda: fcntl.flock(rival, fcntl.LOCK_EX))
        self.eventually(lambda: self.a.status()["mount"]["rejoins"] > 0, TIMEOUT, "joined again")
        self.assertErrno(errno.EIO, hands.do, os.pwrite, fd, b"n" * 2 * PAGE, PAGE)
        self.assertErrno(errno.EIO, hands.do, os.pread, fd, PAGE, PAGE)

    @harness.alone
    def test_a_mount_that_loses_changes_after_its_signal_says_so(self):
        self.pair()
        write_synced(self.a / "f", b"old")
        hands = self.hands()
        fd = hands.do(os.open, self.a / "f", os.O_RDWR)
        hands.do(os.pwrite, fd, b"new", 0)
        self.server.signal(signal.SIGSTOP)
        try:
            self.a.signal(signal.SIGTERM)
            self.eventually(lambda: "detached" in self.a.messages(), 3, "detached")
        finally:
            self.lose_lease_of_a(lambda: None)
        # On a slow machine the bytes may have left before.
        self.assertNotEqual((self.a.wait(), (self.b / "f").read_bytes()), (0, b"old"))

    @harness.slow
    def test_a_server_away_for_longer_than_a_lease(self):
        """Frozen, stopped, or killed and started again. On a pool a mount would replace one that
        has ended."""
        for way in ("frozen",) if harness.ON_A_POOL else ("frozen", "stopped", "killed"):
            self.pair()
            dirty = Dirty(self, self.a)
            if way == "frozen":
                self.server.signal(signal.SIGSTOP)
            elif way == "killed":
                self.server.kill()
            else:
                self.server.stop()
            waiting, writing = self.hands(), self.hands()
            waiting.begin(os.listdir, self.b / "directory")
            fd = writing.do(os.open, self.a / "data", os.O_RDWR) if way == "frozen" else None
            if fd is not None:
                writing.begin(os.fsync, fd)
            time.sleep(2.5 * LEASE)
            self.assertFalse(waiting.is_done(), f"{way}: who could tell?")
            if fd is not None:
                self.assertFalse(writing.is_done(), "an fsync into nowhere")
            if way == "frozen":
                self.server.signal(signal.SIGCONT)
            else:
                self.server = self.world.serve(self.server.store, lease=LEASE,
                                               port=self.server.port)
            self.assertIn("new", waiting.result(TIMEOUT + 10))
            if fd is not None:
                writing.result()
            dirty.check_all_kept(self.b)
            for mount in (self.a, self.b):
                status = mount.status()["mount"]
                self.assertEqual((status["rejoins"], status["files"]["lost"]), (0, 0), way)
            self.assertEqual(self.server.status()["server"]["expired"], 0)
            self.assertEqual(self.late_changes(), 0)
            self.hands_off(dirty)
            waiting.kill()
            writing.kill()
            self.finish()
            self.world.end_round()


if __name__ == "__main__":
    harness.main()
