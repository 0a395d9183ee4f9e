#!/usr/bin/env python3
"""Deep queues, more writes than the daemon has memory for, and large mappings
(docs/guide/limits.md, "Bounds for users and peers")."""
import ctypes
import mmap
import os
import pathlib
import re
import signal
import subprocess
import threading
import time
import unittest

import harness
from harness.aio import QueuedWrites, address_of
from harness.survival import SurvivingMount, needs_resend

MIB = 1 << 20
RECORD, WORKERS = 1000 << 10, 400  # They exceed the 256 MiB that a user may have in memory.


def spilled_bytes(pid):
    """The length of the process's files in /var/tmp that have no name."""
    sizes = [0]
    for link in pathlib.Path(f"/proc/{pid}/fd").iterdir():
        try:
            if re.fullmatch(r"/var/tmp/[^/]+ \(deleted\)", os.readlink(link)):
                sizes.append(link.stat().st_size)
        except FileNotFoundError:
            pass
    return max(sizes)


@harness.stops_daemons
class Overload(harness.Case):
    seconds = 240

    def start(self, survives=False, lease=60):
        self.server = self.world.serve(self.world.mkfs("store", "--lease", lease))
        self.a = (SurvivingMount(self.world, self.server, "a", "-o", "asyncdio") if survives
                  else self.world.mount(self.server, "a", "-o", "asyncdio"))
        self.b = self.world.mount(self.server, "b")

    def stop(self, process):
        process.signal(signal.SIGSTOP)
        self.addCleanup(lambda: process.alive() and process.signal(signal.SIGCONT))

    def test_one_thread_keeps_its_reads_in_flight(self):
        self.start()
        (self.b / "f").write_bytes(bytes(64 * MIB))
        waiting = harness.control_directory(self.a.connection) / "waiting"
        for engine in ("libaio", "io_uring"):
            with self.subTest(engine), subprocess.Popen(
                    ["timeout", "60", "fio", "--name=f", f"--filename={self.a / 'f'}", "--direct=1",
                     "--rw=randread", f"--ioengine={engine}", "--iodepth=32", "--time_based",
                     "--runtime=50"], stdout=subprocess.DEVNULL) as fio:
                try:
                    self.eventually(lambda: int(waiting.read_text()) >= 24, 30, "24 reads wait")
                finally:
                    fio.terminate()

    def append_while(self, hold_up, go_on):
        """Each worker appends a record to a file of its own, between the two calls."""
        files = [self.open(self.a / str(number), os.O_WRONLY | os.O_CREAT | os.O_APPEND)
                 for number in range(WORKERS)]
        noise, counts = memoryview(os.urandom(RECORD + WORKERS)), {}
        for number in range(WORKERS):  # So each write needs a lock from the server.
            os.stat(self.b / str(number))

        def work(number):
            counts[number] = os.write(files[number], noise[number:number + RECORD])

        workers = [threading.Thread(target=work, args=(number,), daemon=True)
                   for number in range(WORKERS)]
        hold_up()
        for worker in workers:
            worker.start()
        go_on()
        for worker in workers:
            worker.join()
        self.assertEqual(list(counts.values()), [RECORD] * WORKERS)
        for number in range(WORKERS):
            self.assertTrue((self.b / str(number)).read_bytes() == noise[number:number + RECORD])

    def wait_for_spill(self):
        self.eventually(lambda: spilled_bytes(self.a.popen.pid) > 130 * MIB, 30, "data are spilled")
        status = pathlib.Path(f"/proc/{self.a.popen.pid}/status").read_text(encoding="ascii")
        self.assertLess(int(re.search(r"VmRSS:\s*(\d+)", status)[1]) << 10, 350 * MIB)

    def test_appends_beyond_the_bound_wait_and_stay_whole(self):
        self.start()
        self.append_while(lambda: self.stop(self.server),
                          lambda: (self.wait_for_spill(), self.server.signal(signal.SIGCONT)))
        self.eventually(lambda: spilled_bytes(self.a.popen.pid) == 0, 30, "the file is closed")

    def test_the_parts_of_an_asynchronous_append_keep_their_order(self):
        """The kernel sends all of them at once, and the last is short because of the offset."""
        self.start()
        for size in (MIB, 8 * MIB, 400 * MIB):
            file = self.open(self.a / "f", os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_APPEND |
                             os.O_DIRECT)
            noise = memoryview(mmap.mmap(-1, size + 16))[16:]
            noise[:] = os.urandom(size)
            os.stat(self.b / "f")
            self.stop(self.server)
            threading.Timer(2, self.server.signal, [signal.SIGCONT]).start()
            self.assertEqual(QueuedWrites(file, noise, 1).results(), {size})
            self.assertTrue((self.b / "f").read_bytes() == noise, size)

    def test_a_stat_during_an_asynchronous_write_does_not_outlast_it(self):
        """The write waits for memory, which writes to a file of the stopped mount hold. Linux 6.12
        keeps the attributes that it has got meanwhile, whereas 7.3 does not."""
        self.start()
        blocked, file = (self.open(self.a / name, os.O_WRONLY | os.O_CREAT | os.O_DIRECT)
                         for name in "fg")
        os.ftruncate(file, MIB)
        os.ftruncate(blocked, MIB)
        os.chmod(self.b / "f", 0o600)
        os.fstat(blocked)
        self.stop(self.b)
        many, one = (QueuedWrites(to, mmap.mmap(-1, MIB), count)
                     for to, count in ((blocked, 256), (file, 1)))
        self.eventually(lambda: spilled_bytes(self.a.popen.pid) > 0, 30, "the write is spilled")
        before = os.fstat(file).st_mtime_ns
        self.b.signal(signal.SIGCONT)
        self.assertEqual(one.results(), {MIB})
        self.assertGreater(os.fstat(file).st_mtime_ns, before)
        self.assertEqual(many.results(), {MIB})

    @harness.alone
    def test_a_revoke_behind_a_flood_of_writes_does_not_cost_the_lease(self):
        self.start(lease=2)
        (self.a / "shared").write_bytes(b"old")
        shared = self.open(self.a / "shared", os.O_RDWR)
        file = self.open(self.a / "f", os.O_WRONLY | os.O_CREAT | os.O_DIRECT)
        os.ftruncate(file, MIB)
        self.assertEqual(os.pread(shared, 3, 0), b"old")
        writes = QueuedWrites(file, mmap.mmap(-1, MIB), 8000)
        began = time.monotonic()
        (self.b / "shared").write_bytes(b"new")
        print(f"figure: a revoke behind 8,000 MiB of writes: {time.monotonic() - began:.1f} s")
        self.assertEqual(writes.results(), {MIB})
        os.fsync(file)
        self.assertEqual(os.pread(shared, 3, 0), b"new")
        self.assertNotIn("lost", self.a.messages())

    @harness.alone
    def test_a_successor_inherits_the_appends_that_wait(self):
        """The successor has to take 400 MB within the time limit of a take-over."""
        self.start()

        def take_over():
            self.wait_for_spill()
            self.a.take_over()
            self.wait_for_spill()
            self.b.signal(signal.SIGCONT)

        self.append_while(lambda: self.stop(self.b), take_over)

    @harness.slow
    @needs_resend
    def test_so_does_the_successor_of_a_dead_daemon(self):
        self.start(survives=True)
        watchdog, = self.a.watchdogs_alive()

        def kill():
            harness.run(harness.PLUMERIA, "sync", self.a.path)
            self.stop(self.server)
            self.a.kill_daemon()
            self.eventually(lambda: "calls wait" in self.a.messages(), 60, "the watchdog stands in")

        def go_on():
            self.eventually(lambda: spilled_bytes(watchdog) > 130 * MIB, 30, "the watchdog spills")
            self.server.signal(signal.SIGCONT)

        self.append_while(kill, go_on)

    @unittest.skipIf(harness.KERNEL < (6, 16), "older kernels write page by page")
    def test_a_revoke_writes_a_mapping_back_in_batches(self):
        self.start()
        file = self.open(self.a / "f", os.O_RDWR | os.O_CREAT)
        os.ftruncate(file, 16 * MIB)
        os.fchown(file, harness.NOBODY, harness.NOBODY)
        with mmap.mmap(file, 0) as pages:
            for value in (1, 2):
                ctypes.memset(address_of(pages), value, len(pages))
                before = self.a.replies()
                self.assertTrue((self.b / "f").read_bytes() == bytes([value]) * len(pages))
                self.assertLess(self.a.replies() - before, len(pages) // mmap.PAGESIZE // 10)


if __name__ == "__main__":
    harness.main()
