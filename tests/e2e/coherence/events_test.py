#!/usr/bin/env python3
"""With -o events, inotify watchers hear of other mounts' changes (docs/guide/events.md)."""
import collections
import concurrent.futures
import contextlib
import ctypes
import errno
import fcntl
import itertools
import os
import pathlib
import random
import shutil
import resource
import signal
import stat
import subprocess
import threading
import time
import unittest

import harness
from harness import PLUMERIA, run
from harness.idmap import idmapped
from harness.inotify import Watcher
from harness.survival import SurvivingMount, needs_resend

AT_FDCWD, RENAME_EXCHANGE, MNT_EXPIRE = -100, 2, 4
libc = ctypes.CDLL(None, use_errno=True)


def exchange(one, other):
    if libc.renameat2(AT_FDCWD, bytes(one), AT_FDCWD, bytes(other), RENAME_EXCHANGE) != 0:
        raise OSError(ctypes.get_errno(), "renameat2")


def append(path):
    with open(path, "ab") as file:
        file.write(b"x")


def duplicate_descriptors():
    resource.setrlimit(resource.RLIMIT_NOFILE, (20_000, 20_000))
    instance = libc.inotify_init()
    for _ in range(19_000):
        os.dup(instance)


# Each gets two random paths, and may fail.
CHANGES = {
    "append": lambda one, _: append(one),
    "truncate": lambda one, _: os.truncate(one, 3),
    "chmod": lambda one, _: os.path.isdir(one) or os.chmod(one, 0o640),
    "touch": lambda one, _: os.utime(one),
    "setxattr": lambda one, _: os.setxattr(one, "user.x", b"x"),
    "mkdir": lambda one, _: os.mkdir(one),
    "rmdir": lambda one, _: os.rmdir(one),
    "unlink": lambda one, _: os.unlink(one),
    "rename": os.rename,
    "exchange": lambda one, other: one == other or exchange(one, other),
}


def summary(events):
    """Leaves out the values of cookies, but not which events have the same."""
    cookies = collections.defaultdict(itertools.count().__next__)
    return [(one.kind, one.path, cookies[one.cookie]) for one in events]


def status_of(path):
    """All that an echo would change if it took effect."""
    status = os.lstat(path)
    return status.st_ino, status.st_mode, status.st_size, status.st_mtime_ns, status.st_ctime_ns


def state_of(directory):
    return {path.name: status_of(path) for path in directory.iterdir()}


class Base(harness.Case):
    def start(self, *options, lease=10):
        """Mount a writes, and b raises events."""
        self.server = self.world.serve(self.world.mkfs("store", "--lease", lease))
        self.a = self.world.mount(self.server, "a")
        os.mkdir(self.a / "w")
        self.b = self.mount_watched(*options)

    def mount_watched(self, *options):
        return self.world.mount(self.server, "b", "-o", "events", *options)

    def watch(self, base, *paths):
        watcher = Watcher(base, *paths)
        self.addCleanup(watcher.close)
        return watcher

    def drain(self, watcher, directory="w"):
        """Returns when a mark has come through, and the gaps of the start have been listed."""
        for _ in range(2):
            os.mknod(self.a / directory / "mark")
            os.unlink(self.a / directory / "mark")
            watcher.until_event("DELETE", "w/mark")
            while watcher.read(0.3):
                pass

    @contextlib.contextmanager
    def churning(self, files=50):
        """Meanwhile mount a keeps making, changing and removing files in "w". It never looks at
        mount b. In the end it compares each file with what it has left there."""
        is_over, left = threading.Event(), {}

        def churn():
            for number in itertools.count():
                path = self.a / f"w/{number % files}"
                if number >= files:
                    assert status_of(path) == left[path.name], path
                    os.unlink(path)
                (self.a / "w/new").write_text(str(number))
                os.rename(self.a / "w/new", path)
                os.utime(path, (number, number))
                left[path.name] = status_of(path)
                if is_over.wait(0.002):
                    return

        with concurrent.futures.ThreadPoolExecutor() as threads:
            churned = threads.submit(churn)
            try:
                yield
            finally:
                is_over.set()
            churned.result()
        time.sleep(1)
        self.assertEqual(state_of(self.a / "w"), left)


class Events(Base):
    def test_random_changes_of_two_mounts_raise_the_events_of_a_local_disk(self):
        self.start()
        writers = [self.a, self.world.mount(self.server, "c")]
        local = self.world.directory / "local"
        for directory in (local, local / "w", local / "v", local / "u", self.a / "v", self.a / "u"):
            os.mkdir(directory)
        judge, watcher = self.watch(local, "w", "v"), self.watch(self.b.path, "w", "v")
        self.drain(watcher)
        dice = random.Random(harness.seeds()[0])
        seen = set()
        for _ in range(2000 if harness.LONG else 300):
            name = dice.choice(["append", "append", *CHANGES])
            paths = [f"{dice.choice('wwvu')}/{dice.choice('abc')}" for _ in range(2)]
            try:
                CHANGES[name](*(local / path for path in paths))
            except OSError:
                continue
            writer = dice.choice(writers)
            CHANGES[name](*(writer / path for path in paths))
            expected = judge.read()
            heard = watcher.until(lambda events, count=len(expected): len(events) >= count, 10)
            self.assertEqual(summary(heard), summary(expected), f"{name} {paths}")
            seen |= {one.kind for one in heard}
        self.assertEqual(watcher.read(0.3), [])
        self.assertEqual(len(seen), 7, seen)
        self.assertEqual(self.b.status()["events"]["weakened"], 0)

    def test_a_watch_of_the_file_itself(self):
        self.start()
        (self.a / "w/f").write_text("x")
        os.mkdir(self.a / "d")
        time.sleep(1.5)
        watcher = self.watch(self.b.path, "w/f", "d")
        append(self.a / "w/f")
        watcher.until_event("CLOSE_WRITE", "w/f")
        os.link(self.a / "w/f", self.a / "w/g")
        watcher.until_event("ATTRIB", "w/f")
        os.unlink(self.a / "w/f")
        os.unlink(self.a / "w/g")
        watcher.until_event("DELETE_SELF", "w/f")
        os.rmdir(self.a / "d")
        watcher.until(lambda events: any(one.kind == "DELETE_SELF" for one in events))

    def test_a_renamed_directory_keeps_its_working_directories(self):
        self.start()
        os.makedirs(self.a / "v/d")
        inside = self.open(self.b / "v/d", os.O_RDONLY)
        watcher = self.watch(self.b.path, "w", "v", "v/d")
        self.drain(watcher)
        for old, new in itertools.pairwise(["v/d", "v/e", "w/e", "v/d"]):
            os.rename(self.a / old, self.a / new)
            heard = watcher.until_event("MOVED_TO", new + "/") + watcher.read(0.2)
            self.assertEqual(summary(heard),
                             [("MOVED_FROM", old + "/", 0), ("MOVED_TO", new + "/", 0)])
            self.assertEqual(os.readlink(f"/proc/self/fd/{inside}"), str(self.b / new))

    def test_the_root_of_a_subdirectory(self):
        self.start("-o", "subdir=w")
        watcher = self.watch(self.b.path, ".")
        (self.a / "outside").write_text("x")
        os.rename(self.a / "outside", self.a / "w/inside")
        watcher.until_event("MOVED_TO", "./inside")
        os.rename(self.a / "w/inside", self.a / "outside")
        heard = watcher.until_event("MOVED_FROM", "./inside")
        self.assertNotIn("./outside", [one.path for one in heard])

    def test_a_watcher_in_a_container_with_a_read_only_bind_mount(self):
        self.start()
        volume = self.world.directory / "volume"
        volume.mkdir()
        script = f"mount --bind -o ro {self.b / 'w'} {volume}; inotifywait -e close_write {volume}"
        with subprocess.Popen(["timeout", "30", "unshare", "--mount", "--pid", "--fork",
                               "--kill-child", "sh", "-ec", script], text=True,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as watcher:
            self.assertTrue(any("established" in line for line in watcher.stdout))
            append(self.a / "w/f")
            self.assertRegex(watcher.stdout.read(), "CLOSE_WRITE,CLOSE f")

    def test_a_watcher_whose_first_thread_has_ended(self):
        self.start()
        is_ready, has_heard = harness.fork.Event(), harness.fork.Event()

        def listen():
            harness.wait_until(lambda: not os.listdir("/proc/self/fd"), 10, "the thread has ended")
            watcher = Watcher(self.b.path, "w")
            is_ready.set()
            watcher.until_event("CREATE", "w/f")
            has_heard.set()

        def begin():
            threading.Thread(target=listen).start()
            libc.pthread_exit(None)

        child = harness.fork.Process(target=begin)
        child.start()
        self.addCleanup(child.join)
        self.addCleanup(child.kill)
        self.assertTrue(is_ready.wait(20))
        os.mknod(self.a / "w/f")
        self.assertTrue(has_heard.wait(20))

    @unittest.skipIf(harness.KERNEL < (6, 12), "FUSE has idmapped mounts from Linux 6.12 on")
    def test_a_watcher_of_an_idmapped_mount(self):
        self.start("-o", "idmap")
        tree = idmapped(self.b.path)
        self.addCleanup(os.close, tree)
        watcher = self.watch(pathlib.Path(f"/proc/self/fd/{tree}"), "w")
        self.drain(watcher)
        append(self.a / "w/f")
        os.chown(self.a / "w/f", 5, 6)
        os.rename(self.a / "w/f", self.a / "w/g")
        self.assertEqual([one.kind for one in watcher.until_event("MOVED_TO", "w/g")],
                         ["CREATE", "MODIFY", "CLOSE_WRITE", "ATTRIB", "MOVED_FROM", "MOVED_TO"])

    @harness.not_on_a_pool("a pool has no further lock servers")
    def test_with_a_further_lock_server(self):
        self.start()
        member = harness.LockServer(self.world, self.server, "member")
        self.eventually(member.has_share, 30, "the member has locks")
        names = [f"w/{number}" for number in range(20)]
        for name in names:
            os.mkdir(self.a / name)
        watcher = self.watch(self.b.path, *names)
        for name in names:
            append(self.a / name / "f")
            watcher.until_event("CLOSE_WRITE", name + "/f")

    def test_the_option_is_refused_where_it_cannot_work(self):
        self.start()
        point = self.world.directory / "c"
        point.mkdir()
        without = ("setpriv", "--bounding-set=-sys_ptrace", "--inh-caps=-sys_ptrace")
        for launcher, options, reason in (((), "events,ro", "not read-only"),
                                          (without, "events", "CAP_SYS_PTRACE")):
            done = run(*launcher, PLUMERIA, "mount", self.server.address, point, "-o", options,
                       check=False)
            self.assertNotEqual(done.returncode, 0)
            self.assertIn(reason, done.stderr)
            self.assertNotIn(str(point), harness.mount_table())


class NoEffect(Base):
    def test_echoes_change_no_file_and_do_not_keep_the_mount_busy(self):
        self.start()
        watcher = self.watch(self.b.path, "w")
        with self.churning():
            for _ in range(10):
                watcher.until(bool)
                for name in os.listdir(self.b / "w"):
                    with contextlib.suppress(FileNotFoundError):
                        self.assertTrue(stat.S_ISREG(os.stat(self.b / "w" / name).st_mode))
                        self.assertLess(os.stat(self.b / "w" / name).st_ino, 1 << 63)
                time.sleep(0.03)
            # An unmount with MNT_EXPIRE only marks a mount that is not busy, and stat(2) takes that
            # mark away again.
            raised = self.b.status()["events"]["raised"]
            end = time.monotonic() + 2
            while time.monotonic() < end:
                os.stat(self.b.path)
                libc.umount2(bytes(self.b.path), MNT_EXPIRE)
                self.assertEqual(ctypes.get_errno(), errno.EAGAIN)
            self.assertGreater(self.b.status()["events"]["raised"], raised)
            run("umount", self.b.path)
            self.assertEqual(self.b.wait(), 0)

    def test_an_echo_makes_no_lookup_wait_behind_one_that_waits_for_a_stopped_mount(self):
        self.start(lease=60)
        stopped = self.world.mount(self.server, "c")
        os.mknod(self.a / "f")
        os.mkdir(self.a / "later")  # Its lock is not kept while that of an older file is awaited.
        os.link(self.a / "f", self.a / "later/g")
        os.chmod(stopped / "f", 0o600)
        time.sleep(1.5)  # The listing with which a mount begins would wait for the file too.
        watcher = self.watch(self.b.path, "later")
        stopped.signal(signal.SIGSTOP)
        waiter, other = self.hands(), self.hands()
        waiter.begin(os.stat, self.b / "later/g")
        self.assertFalse(waiter.is_done(0.2))
        os.mknod(self.a / "later/new")
        self.assertEqual(watcher.read(0.5), [])
        other.begin(os.stat, self.b / "later/new")
        self.assertTrue(other.is_done(20))
        self.assertFalse(waiter.is_done(0))
        stopped.signal(signal.SIGCONT)
        watcher.until(lambda _: "later/new" in watcher.heard)  # The lookup may weaken the event.

    def test_links_and_mounts_lead_no_echo_to_another_file_system(self):
        self.start()
        foreign = self.world.directory / "foreign"
        (foreign / "directory").mkdir(parents=True)
        (foreign / "file").write_text("x")
        (foreign / "directory/f").write_text("x")
        before = state_of(foreign), state_of(foreign / "directory")
        spy = self.watch(foreign, ".", "directory")
        os.mkdir(self.a / "w/d")
        append(self.a / "w/d/f")
        append(self.a / "w/covered")
        watcher = self.watch(self.b.path, "w", "w/d")
        run("mount", "--bind", foreign / "directory", self.b / "w/d")
        run("mount", "--bind", foreign / "file", self.b / "w/covered")
        for _ in range(30):
            append(self.a / "w/covered")
            os.unlink(self.a / "w/d/f")
            append(self.a / "w/d/f")
            append(self.a / "w/link")
            os.unlink(self.a / "w/link")
            os.symlink(foreign / "file", self.a / "w/link")
            os.utime(self.a / "w/link", follow_symlinks=False)
            os.lstat(self.b / "w/link")
            os.unlink(self.a / "w/link")
        os.mknod(self.a / "w/end")
        heard = watcher.until_event("CREATE", "w/end")
        self.assertLessEqual({"w/covered", "w/d/f", "w/link"}, {one.path for one in heard})
        self.assertEqual(spy.read(), [])
        self.assertEqual((state_of(foreign), state_of(foreign / "directory")), before)
        for name in ("w/d", "w/covered"):
            run("umount", self.b / name)

    def test_a_program_runs_while_its_close_is_raised(self):
        self.start()
        shutil.copy("/bin/true", self.a / "w/program")
        watcher = self.watch(self.b.path, "w", "w/program")
        heard = []
        for _ in range(40):
            for _ in range(30):
                os.close(os.open(self.a / "w/program", os.O_WRONLY))
            for _ in range(5):
                subprocess.run([self.b / "w/program"], check=True)
            heard += watcher.read()
        self.assertIn("CLOSE_WRITE", {one.kind for one in heard})

    def test_a_late_close_breaks_no_lease(self):
        self.start("-o", "locallocks")
        append(self.a / "w/f")
        watcher = self.watch(self.b.path, "w", "w/f")
        self.drain(watcher)
        leased = self.open(self.b / "w/f", os.O_RDONLY)
        fcntl.fcntl(leased, fcntl.F_SETSIG, signal.SIGURG)  # which is ignored
        fcntl.fcntl(leased, fcntl.F_SETLEASE, fcntl.F_RDLCK)
        append(self.a / "w/f")
        self.drain(watcher)
        self.assertEqual(fcntl.fcntl(leased, fcntl.F_GETLEASE), fcntl.F_RDLCK)
        fcntl.fcntl(leased, fcntl.F_SETLEASE, fcntl.F_UNLCK)
        append(self.a / "w/f")
        watcher.until_event("CLOSE_WRITE", "w/f")

    def rename_beside(self, *calls):
        """Mount a moves a directory to and fro. Each call is repeated on b with its descriptor, in
        a process of its own, and must never fail. What is mounted inside has to stay."""
        self.start()
        os.makedirs(self.a / "v/d/inner")
        run("mount", "-t", "tmpfs", "none", self.b / "v/d/inner")
        inside = self.open(self.b / "v/d", os.O_RDONLY)
        watcher = self.watch(self.b.path, "w", "v")
        is_over = harness.fork.Event()

        def work(number):
            while number < len(calls) and not is_over.wait(random.random() * 0.003):
                calls[number](inside)
            if number == len(calls):
                for old, new in [("v/d", "w/d"), ("w/d", "v/d")] * (1000 if harness.LONG else 200):
                    os.rename(self.a / old, self.a / new)
                    time.sleep(0.002)
                is_over.set()

        harness.together(work, count=len(calls) + 1)
        self.assertTrue(os.path.ismount(self.b / "v/d/inner"))
        run("umount", self.b / "v/d/inner")
        watcher.until(lambda events: any(one.kind == "MOVED_TO" for one in events))

    @harness.slow
    def test_calls_that_lock_a_moving_directory_succeed(self):
        self.rename_beside(lambda fd: os.setxattr(fd, "user.x", b"x"))

    @harness.slow
    def test_readers_of_its_parents_detach_nothing_from_a_moving_directory(self):
        self.rename_beside(lambda _: os.listdir(self.b / "v"), lambda _: os.listdir(self.b / "w"))

    @harness.slow
    def test_late_events_of_its_former_names_detach_nothing_from_a_directory(self):
        self.start()
        os.makedirs(self.a / "w/d/inner")
        run("mount", "-t", "tmpfs", "none", self.b / "w/d/inner")
        watcher = self.watch(self.b.path, "w")
        for _ in range(5000 if harness.LONG else 500):
            os.rename(self.a / "w/d", self.a / "w/e")
            os.rename(self.a / "w/e", self.a / "w/d")
            watcher.read()
        self.drain(watcher)
        run("umount", self.b / "w/d/inner")

    def test_a_write_tells_no_name_that_its_file_has_lost(self):
        self.start()
        renamed, kept = (self.open(self.a / "w" / name, os.O_WRONLY | os.O_CREAT)
                         for name in ("secret", "kept"))
        os.rename(self.b / "w/secret", self.b / "elsewhere")
        append(self.b / "w/kept")
        time.sleep(1.5)
        watcher = self.watch(self.b.path, "w")
        self.drain(watcher)
        os.write(renamed, b"x")
        os.write(kept, b"x")
        watcher.until_event("MODIFY", "w/kept")
        self.assertNotIn("w/secret", watcher.heard)

    def test_a_renamed_directory_tells_a_new_watcher_no_name_from_before(self):
        """Its former name may have been a secret. Many descriptors make the events late."""
        self.start()
        self.hands().do(duplicate_descriptors)
        for number in range(5):
            hidden = self.a / f"w/hidden{number}"
            os.mkdir(hidden)
            os.stat(self.b / "w" / hidden.name)
            for _ in range(6):
                os.mknod(hidden / "secret")
                os.unlink(hidden / "secret")
                time.sleep(0.06)
            os.rename(hidden, self.a / f"w/{number}")
            watcher = self.watch(self.b.path, f"w/{number}")
            time.sleep(0.5)
            os.mknod(self.a / f"w/{number}/later")
            watcher.until(lambda _: f"w/{number}/later" in watcher.heard)
            self.assertNotIn(f"w/{number}/secret", watcher.heard)

    def test_take_overs_keep_the_option_and_carry_out_no_echo(self):
        self.start()
        watcher = self.watch(self.b.path, "w")
        with self.churning(files=10_000):
            for _ in range(3):
                watcher.until(bool)
                self.b.take_over()
        names = {f"w/{name}" for name in os.listdir(self.a / "w")}
        self.assertGreater(self.b.status()["events"]["gaps"], 0)
        append(self.a / "w/end")
        watcher.until_event("CLOSE_WRITE", "w/end")
        self.assertEqual(names - watcher.heard, set())


@needs_resend
class Deaths(Base):
    def mount_watched(self, *options):
        return SurvivingMount(self.world, self.server, "b", "-o", "events", *options)

    def test_a_successor_carries_out_no_echo_and_lists_what_was_missed(self):
        self.start()
        watcher = self.watch(self.b.path, "w")
        with self.churning(files=10_000):
            for _ in range(8 if harness.LONG else 3):
                watcher.read()
                watcher.until(bool)
                self.b.wait_for_successor(self.b.kill_daemon())
        names = {f"w/{name}" for name in os.listdir(self.a / "w")}
        watcher.until(lambda _: names <= watcher.heard)
        said = self.b.messages().replace("; 0 open files lost changes", "")
        self.assertNotRegex(said, "(?i)changes .*lost|lost .*changes")
        os.fsync(self.open(self.b / "w", os.O_RDONLY))

    @harness.slow
    def test_a_successor_refuses_an_echo_that_the_dead_daemon_had_left_unanswered(self):
        """The echo of a write is a utimensat(2). Here it waits for the lock of a stopped writer,
        and the kernel sends its request again."""
        self.start(lease=30)
        writer = self.open(self.a / "w/f", os.O_WRONLY | os.O_CREAT)
        watcher = self.watch(self.b.path, "w/f")
        os.write(writer, b"x")
        watcher.until_event("MODIFY", "w/f")
        while watcher.read(1.5):  # The listing with which a mount begins takes the lock too.
            pass
        run("touch", "-ah", self.a / "w/f")  # This takes the lock back, and makes no record.
        os.kill(self.b.pid(), signal.SIGSTOP)
        os.write(writer, b"x")
        before = status_of(self.a / "w/f")
        time.sleep(0.5)
        self.a.signal(signal.SIGSTOP)
        os.kill(self.b.pid(), signal.SIGCONT)
        self.eventually(lambda: "slow call: setattr" in self.b.messages(), 20, "the echo waits")
        dead = self.b.kill_daemon()
        time.sleep(0.1)
        self.a.signal(signal.SIGCONT)
        self.b.wait_for_successor(dead)
        watcher.until_event("MODIFY", "w/f")
        self.assertEqual([status_of(mount / "w/f") for mount in (self.a, self.b)], [before] * 2)

    def test_the_files_of_a_writer_that_dies_are_heard_of(self):
        self.start(lease=2)
        watcher = self.watch(self.b.path, "w")
        self.drain(watcher)
        for number in range(20):
            fd = os.open(self.a / f"w/{number}", os.O_WRONLY | os.O_CREAT)
            os.fsync(fd)
            os.close(fd)
        gaps = self.b.status()["events"]["gaps"]
        self.a.kill()
        self.b.want_root()  # The gap comes with the end of the writer's lease.
        watcher.until(lambda _: {f"w/{number}" for number in range(20)} <= watcher.heard)
        self.eventually(lambda: self.b.status()["events"]["gaps"] > gaps, 30, "the gap is counted")


if __name__ == "__main__":
    harness.main()
