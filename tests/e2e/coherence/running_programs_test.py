#!/usr/bin/env python3
"""ETXTBSY holds between machines (docs/design/namespace.md, "Running programs")."""
import collections
import contextlib
import ctypes
import errno
import mmap
import os
import pathlib
import random
import shutil
import signal
import subprocess
import time

import harness
from harness.survival import SurvivingMount, needs_resend

# Both copy their input to their output, and so run until that ends.
PROGRAM = pathlib.Path(shutil.which("cat")).read_bytes()
SCRIPT = b"#!/bin/sh\nexec cat\n"
NAMES = ("program", "link", "script")

libc = ctypes.CDLL(None, use_errno=True)
libc.mmap.restype = ctypes.c_void_p


def install(path, content=PROGRAM, mode=0o755):
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, mode), "wb") as file:
        file.write(content)


def echoes(job):
    os.write(job.stdin.fileno(), b"x")
    return os.read(job.stdout.fileno(), 1) == b"x"


def start(path):
    job = subprocess.Popen(["cat"], executable=path, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    assert echoes(job)
    return job


def end(job):
    job.communicate()
    return job.returncode


def run_briefly(path):
    return subprocess.run(["cat"], executable=path, stdin=subprocess.DEVNULL,
                          check=False).returncode


def open_briefly(path, flags=os.O_WRONLY):
    os.close(os.open(path, flags))


def map_shared(path):
    """Leaves no descriptor open, unlike the module mmap. Returns what ends the mapping."""
    with open(path, "r+b") as file:
        address = ctypes.c_void_p(libc.mmap(None, 1, mmap.PROT_READ | mmap.PROT_WRITE,
                                            mmap.MAP_SHARED, file.fileno(), ctypes.c_long(0)))
        if os.fstat(file.fileno()).st_size > 0:
            ctypes.memmove(address, ctypes.string_at(address, 1), 1)
    return lambda: libc.munmap(address, 1)


def error_of(call, *arguments):
    try:
        call(*arguments)
    except OSError as error:
        return errno.errorcode[error.errno]
    return None


class Actor:
    """Makes the steps of a story on some directories, and keeps what they have left running."""

    def __init__(self, directories):
        self.directories, self.endings = directories, []
        install(directories[0] / "program")
        install(directories[0] / "script", SCRIPT)
        os.link(directories[0] / "program", directories[0] / "link")

    def step(self, side, name, what, number):
        path = self.directories[side] / name
        content = SCRIPT if name == "script" else PROGRAM
        if what in ("start", "start to kill"):
            job = start(path)
            self.endings.append(lambda: (what == "start" or job.kill(), end(job)))
        elif what == "run":
            assert run_briefly(path) == 0
        elif what in ("open", "open to read"):
            ways = (os.O_WRONLY, os.O_RDWR, os.O_WRONLY | os.O_APPEND, os.O_RDWR | os.O_CREAT)
            fd = os.open(path, ways[number % len(ways)] if what == "open" else os.O_RDONLY)
            self.endings.append(lambda: os.close(fd))
        elif what == "map":
            self.endings.append(map_shared(path))
        elif what == "end" and self.endings:
            self.endings.pop(number % len(self.endings))()
        elif what == "install":
            install(path, content)
        elif what == "empty":
            open_briefly(path, os.O_RDONLY | os.O_TRUNC)
            install(path, content)
        elif what == "truncate":
            os.truncate(path, len(content) + (number % 9000 if content == PROGRAM else 0))
        elif what == "replace":
            install(path.with_name("new"), content)
            os.rename(path.with_name("new"), path)
        elif what == "chmod":
            os.chmod(path, 0o755 if number % 4 else 0o644)
        elif what == "touch":
            os.utime(path)
        elif what == "read":
            assert path.read_bytes().startswith(content)

    def end_all(self):
        while self.endings:
            self.endings.pop()()


class AsOnALocalDisk(harness.SharedCase):
    mount_count = 3
    seconds = 300
    READING = ("start", "start to kill", "run", "run", "open to read", "read", *["end"] * 6)
    WRITING = ("open", "map", "install", "install", "empty", "truncate", "replace", "chmod",
               "touch")

    def test_random_steps(self):
        reader = self.world.mount(self.server, "reader", "-o", "ro")
        self.addCleanup(reader.umount)
        outcomes = collections.Counter()
        for seed in harness.seeds(4):
            local = self.world.directory / f"local-{seed}"
            for top in (local, self.a / str(seed)):
                top.mkdir()
            tops = [side / str(seed) for side in (*self.sides, reader / self.a.name)]
            with contextlib.ExitStack() as stack:
                tested, judge = Actor(tops), Actor([local] * len(tops))
                stack.callback(tested.end_all)
                stack.callback(judge.end_all)
                self.compare(seed, tested, judge, outcomes)
        for what in ("run", "open", "install", "empty", "truncate"):
            self.assertTrue(outcomes[what, None] and outcomes[what, "ETXTBSY"], outcomes)

    def compare(self, seed, tested, judge, outcomes):
        """The judge goes first, so that nothing delays the steps on the mounts."""
        draw, steps = random.Random(seed), []
        for _ in range(300):
            what = draw.choice(self.READING + self.WRITING)
            side = draw.randrange(len(tested.directories) - (what in self.WRITING))
            steps.append((side, draw.choice(NAMES), what, draw.randrange(1 << 20)))
        wanted = [error_of(judge.step, *step) for step in steps]
        for count, (step, error) in enumerate(zip(steps, wanted), 1):
            self.assertEqual(error_of(tested.step, *step), error, f"seed {seed}: {steps[:count]}")
            outcomes[step[2], error] += 1

    def test_what_has_just_ended_is_not_in_the_way(self):
        """The program is large, so that it can exit while read-ahead still uses its handle."""
        content = PROGRAM + bytes(1 << 20)
        for _ in range(40):
            install(self.a / "f", content)
            self.assertEqual(run_briefly(self.b / "f"), 0)
            job = start(self.b / "f")
            self.assertErrno(errno.ETXTBSY, open_briefly, self.a / "f")
            end(job)
            unmap = map_shared(self.a / "f")
            self.assertErrno(errno.ETXTBSY, run_briefly, self.b / "f")
            unmap()
            self.assertEqual(run_briefly(self.b / "f"), 0)

    def test_a_file_that_becomes_executable_while_appends_race(self):
        install(self.a / "f", mode=0o644)
        descriptors = [os.open(side / "f", os.O_WRONLY | os.O_APPEND) for side in (self.a, self.b)]
        for fd in descriptors * 10:
            os.write(fd, b"x")
        os.chmod(self.sides[2] / "f", 0o755)
        for fd in descriptors:
            self.assertErrno(errno.ETXTBSY, run_briefly, self.sides[2] / "f")
            os.close(fd)
        self.assertEqual(run_briefly(self.sides[2] / "f"), 0)

    def test_of_two_that_race_exactly_one_wins(self):
        install(self.a / "f")
        writer, draw = self.hands(), harness.seeded()
        for _ in range(100):
            writer.begin(open_after, draw.random() * 0.004, self.a / "f")
            time.sleep(draw.random() * 0.002)
            jobs = []
            refusal = error_of(lambda jobs=jobs: jobs.append(start(self.b / "f")))
            self.assertEqual({refusal, error_of(lambda: writer.do(os.close, writer.result()))},
                             {None, "ETXTBSY"})
            for job in jobs:
                self.assertEqual(end(job), 0)


def open_after(seconds, path):
    time.sleep(seconds)
    return os.open(path, os.O_WRONLY)


@harness.stops_daemons
class AfterFaults(harness.Case):
    """Mount B runs one file, and has another open for writing."""

    def begin(self, is_asked=True, kind=None):
        self.writer, self.asker = self.hands(), self.hands()  # Later ones would have job's pipes.
        self.server = self.world.serve(self.world.mkfs(), lease=harness.short_lease(3))
        self.a = self.world.mount(self.server, "a")
        self.b = kind(self.world, self.server, "b") if kind else self.world.mount(self.server, "b")
        for name in ("running", "written"):
            install(self.a / name)
        harness.run(harness.PLUMERIA, "sync", self.a.path)
        self.job = start(self.b / "running")
        self.addCleanup(self.job.kill)
        self.fd = self.writer.do(os.open, self.b / "written", os.O_WRONLY)
        if is_asked:
            self.both_are_refused()  # B has only the use locks from here on.

    def both_are_refused(self):
        self.assertErrno(errno.ETXTBSY, open_briefly, self.a / "running")
        self.assertErrno(errno.ETXTBSY, os.truncate, self.a / "running", 0)
        self.assertErrno(errno.ETXTBSY, run_briefly, self.a / "written")

    def both_succeed(self):
        install(self.a / "running")
        self.assertEqual(run_briefly(self.a / "written"), 0)

    def protection_lasts_to_the_end(self):
        self.both_are_refused()
        self.assertTrue(echoes(self.job))
        self.assertEqual(end(self.job), 0)
        error_of(self.writer.do, os.close, self.fd)  # A start during an absence can fail it.
        self.both_succeed()

    @contextlib.contextmanager
    def absence(self):
        self.b.signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.b.signal(signal.SIGCONT)

    def wait_for_new_lease(self):
        self.eventually(lambda: "joined again" in self.b.messages(), 30, "B has a new lease")

    def test_take_over(self):
        self.begin(is_asked=False)
        for mount in (self.b, self.b, self.a):
            mount.take_over()
            self.both_are_refused()
        self.protection_lasts_to_the_end()

    @needs_resend
    def test_death_of_the_daemon(self):
        self.begin(kind=SurvivingMount)
        dead = self.b.kill_daemon()
        self.both_are_refused()
        self.b.wait_for_successor(dead)
        self.protection_lasts_to_the_end()

    @harness.not_on_a_pool("it restarts the server")
    def test_restart_of_the_server_while_the_holder_is_slow(self):
        self.begin()
        for name in ("running", "written"):
            os.utime(self.a / name)  # So A alone can prove these locks.
        third, asker = self.world.mount(self.server, "c"), self.asker
        os.stat(third.path)
        with self.absence():
            self.server.kill()
            self.server = self.world.serve(self.server.store, lease=10, port=self.server.port)
            asker.begin(open_briefly, third / "running")
            self.assertFalse(asker.is_done(0.5))
        self.assertErrno(errno.ETXTBSY, asker.result)
        self.protection_lasts_to_the_end()

    def test_a_dead_machine_is_in_nobodys_way(self):
        self.begin()
        self.b.kill()
        self.both_succeed()

    def test_a_new_lease_protects_again(self):
        self.begin()
        with self.absence():
            self.a.want_root()
            self.assertEqual(run_briefly(self.a / "written"), 0)
        self.wait_for_new_lease()
        self.assertTrue(echoes(self.job))
        self.eventually(lambda: error_of(run_briefly, self.a / "written"), 30, "B is a writer")
        self.protection_lasts_to_the_end()

    def test_what_was_overtaken_in_an_absence_does_not_go_on(self):
        self.begin()
        with self.absence():
            install(self.a / "running")
            other = start(self.a / "written")
            self.addCleanup(other.kill)
        self.wait_for_new_lease()
        self.assertEqual(end(self.job), -signal.SIGBUS)
        self.assertEqual(run_briefly(self.b / "running"), 0)
        self.eventually(lambda: error_of(os.stat, self.b / "written"), 30, "the file is lost")
        self.assertErrno(errno.EIO, self.writer.do, os.write, self.fd, b"x")
        self.assertEqual(end(other), 0)


if __name__ == "__main__":
    harness.main()
