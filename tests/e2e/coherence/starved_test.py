#!/usr/bin/env python3
"""A caller gets no CPU just after the daemon's reply, and another mount changes its file meanwhile
(docs/design/kernel.md, "Replies in flight" and "Sizes").

Linux gives no CPU to a SCHED_DEADLINE thread that wakes after its deadline, until its next period
begins or it gets another policy (sched(7)).
"""
import contextlib
import ctypes
import errno
import itertools
import mmap
import os
import pathlib
import signal
import struct
import sys
import time
import unittest

import harness

SCHED_DEADLINE, SCHED_SETATTR = 6, {"x86_64": 314, "aarch64": 274}[os.uname().machine]
RUNTIME, PERIOD = 3_000_000, 4_000_000_000  # nanoseconds
OLD = b"old line\n" * 5000

# The calls that are starved, each with what tells another mount that the daemon has made it.
CALLS = {
    "append": (lambda fd, _: os.write(fd, b"later\n"), lambda now: now.st_size == len(OLD) + 6),
    "overwrite": (lambda fd, _: os.pwrite(fd, b"later", 40_000), lambda now: now.st_mtime > 1),
    "shorten": (lambda fd, _: os.ftruncate(fd, 30_000), lambda now: now.st_size == 30_000),
    "lengthen": (lambda fd, _: os.ftruncate(fd, 60_000), lambda now: now.st_size == 60_000),
    "chmod": (lambda fd, _: os.fchmod(fd, 0o666), lambda now: now.st_mode & 0o777 == 0o666),
    "link": (lambda _, path: os.link(path, f"{path}.2"), lambda now: now.st_nlink == 2),
}
CONTENTS = {"shorter": b"anew\n", "longer": b"anew\n" * 20_000}


def is_running(pid):
    with contextlib.suppress(FileNotFoundError):
        return "\nState:\tR" in pathlib.Path(f"/proc/{pid}/status").read_text(encoding="ascii")
    return False


def call_with_deadline(call, fd, path, has_returned):
    policy = struct.pack("IIQiIQQQ", 48, SCHED_DEADLINE, 0, 0, 0, RUNTIME, RUNTIME, PERIOD)
    if ctypes.CDLL(None).syscall(SCHED_SETATTR, 0, policy, 0) != 0:
        sys.exit("this test needs SCHED_DEADLINE")
    call(fd, path)
    has_returned.value = True


@harness.stops_daemons
class Starved(harness.Case):
    seconds = 300

    def start(self):
        for directory in (self.world.directory, self.world.directory.parent):
            directory.chmod(0o755)
        _, self.a, self.b = self.world.served_pair(lease=30)

    def release(self):
        with contextlib.suppress(ProcessLookupError):
            os.sched_setscheduler(self.caller.pid, os.SCHED_OTHER, os.sched_param(0))
        self.caller.join(harness.limit(30))
        self.assertEqual(self.caller.exitcode, 0)

    def is_starved(self):
        return not self.has_returned.value and is_running(self.caller.pid)

    def try_to_starve(self, name):
        """Returns False if the call has ended all the same."""
        file = os.urandom(8).hex()
        self.here, self.there = self.b / file, self.a / file
        self.here.write_bytes(OLD[:-1])
        self.cached = self.open(self.here, os.O_RDONLY)  # Only its creator has written the file.
        before = self.b.replies()
        for _ in range(200):
            os.pread(self.cached, 1, 0)
        self.assertLess(self.b.replies() - before, 200, "the handle is not cached")
        fd = self.open(self.here, os.O_WRONLY | (os.O_APPEND if name == "append" else 0))
        os.pwrite(fd, OLD[-1:], len(OLD) - 1)  # After it the kernel asks for no capabilities.
        os.utime(self.there, (1, 1))
        self.reader, self.has_returned = self.hands(), harness.fork.RawValue("b")
        self.caller = harness.fork.Process(target=call_with_deadline, daemon=True,
                                           args=(CALLS[name][0], fd, self.here, self.has_returned))
        # Each request of the call misses its deadline, so the call sends one in each period.
        while not self.has_returned.value:
            self.b.signal(signal.SIGSTOP)
            try:
                if self.caller.pid is None:
                    self.caller.start()
                    self.addCleanup(self.caller.kill)
                time.sleep(0.05)
                harness.wait_until(lambda: not is_running(self.caller.pid), 30, "it asks again")
                time.sleep(0.02)
            finally:
                self.b.signal(signal.SIGCONT)
            time.sleep(0.1)
            self.assertIn(self.caller.exitcode, (None, 0))
            if CALLS[name][1](os.stat(self.there)):
                break
        return self.is_starved()

    def starve_during(self, name, change):
        """Makes `change` on the other mount while the call `name` is starved behind its reply."""
        for _ in range(5):
            if self.try_to_starve(name):
                time.sleep(1.1)  # It outlasts the time for which most replies count as in flight.
                change()
                if self.is_starved():
                    return
            self.release()
        self.fail(f"{name} could not be starved")

    def check_size(self, name, contents):
        self.start()
        self.starve_during(name, lambda: self.there.write_bytes(contents))
        self.reader.begin(harness.read_once, self.cached, mmap.PAGESIZE, 0)
        self.reader.is_done(0.3)
        self.release()
        with contextlib.suppress(InterruptedError):  # docs/reference/linux.md, K5
            first = self.reader.result()
            self.assertTrue(first and contents.startswith(first), "the first read is wrong")
        for size in (mmap.PAGESIZE, 1 << 20):  # Only a read beyond its size makes the kernel ask.
            self.assertTrue(harness.read_once(self.cached, size, 0) == contents[:size], size)
        self.assertEqual(os.fstat(self.cached).st_size, len(contents))

    @unittest.skipIf(harness.CONTAINED, "the daemon cannot see that the writer is starved")
    def test_a_page_fault_waits_for_a_starved_writer(self):
        self.start()

        def map_and_cut():
            self.reader.do(keep_mapped, self.cached)
            self.there.write_bytes(b"anew\n")

        self.starve_during("append", map_and_cut)
        self.reader.begin(load_start)
        self.reader.is_done(0.3)
        self.release()
        self.assertEqual(self.reader.result(), b"anew\n")

    def test_a_starved_change_of_mode_does_not_undo_a_later_one(self):
        self.start()
        self.starve_during("chmod", lambda: self.there.chmod(0o600))
        self.reader.do(os.setuid, harness.NOBODY)
        self.reader.begin(os.access, self.here, os.R_OK)
        self.reader.is_done(0.3)
        self.release()
        self.assertFalse(self.reader.result())
        self.assertFalse(self.reader.do(os.access, self.here, os.R_OK))
        self.assertEqual(self.here.stat().st_mode & 0o777, 0o600)

    @harness.slow
    @unittest.skipIf(harness.CONTAINED, "the daemon cannot see that the caller is starved")
    def test_a_starved_lookup_brings_no_former_name_back(self):
        self.start()
        for attempt in range(5):
            here, there = self.b / str(attempt), self.a / str(attempt)
            there.mkdir()
            job = self.open(there / "job", os.O_WRONLY | os.O_CREAT)
            directory = self.open(here, os.O_RDONLY)
            look_up(directory, "job")
            time.sleep(2.3)  # The name times out, and the file must not become old.
            os.write(job, b"x")
            os.stat(".", dir_fd=directory)
            self.has_returned = harness.fork.RawValue("b")
            self.caller = harness.fork.Process(target=call_with_deadline, daemon=True,
                                               args=(look_up, directory, "job", self.has_returned))
            self.b.signal(signal.SIGSTOP)
            self.caller.start()
            self.addCleanup(self.caller.kill)
            time.sleep(0.1)
            self.b.signal(signal.SIGCONT)
            time.sleep(0.1)
            (there / "job").rename(there / "taken")
            time.sleep(2.5)
            was_starved = self.is_starved()
            self.release()
            self.assertErrno(errno.ENOENT, look_up, directory, "job")
            if was_starved:
                return
        self.fail("the lookup could not be starved")


def look_up(directory, name):
    os.close(os.open(name, os.O_PATH, dir_fd=directory))


mappings = []  # of the process that keep_mapped() has run in


def keep_mapped(fd):
    mappings.append(mmap.mmap(fd, mmap.PAGESIZE, prot=mmap.PROT_READ))


def load_start():
    return mappings[-1][:5]


def add_test(name, how):
    def test(self):
        self.check_size(name, CONTENTS[how])
    setattr(Starved, f"test_{name}_and_the_file_is_made_{how}",
            test if (name, how) == ("append", "shorter") else harness.slow(test))


for pair in itertools.product(CALLS, CONTENTS):
    add_test(*pair)

if __name__ == "__main__":
    harness.main()
