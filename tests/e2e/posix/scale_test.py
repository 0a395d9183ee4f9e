#!/usr/bin/env python3
"""Many entries in one directory, and many files that come and go: what each costs, and that neither
the store nor the daemon grows.

With PLUMERIA_LONG=1 ten million entries and a million files, else some ten thousand;
PLUMERIA_ENTRIES and PLUMERIA_FILES say other numbers.
"""
import os
import pathlib
import random
import re
import subprocess
import time

import harness

FEW = 10_000 if harness.LONG else 2000
ENTRIES = int(os.environ.get("PLUMERIA_ENTRIES", 10_000_000 if harness.LONG else 20_000))
FILES = int(os.environ.get("PLUMERIA_FILES", 1_000_000 if harness.LONG else 30_000))
LOOKUPS = 5000
CACHE = 256  # MiB, the default
# MiB: 150 MB beside the cache at a million files, whose locks are kept and which the kernel knows.
MEMORY_MAX = CACHE + 50 + FILES * 93 // 1_000_000
# An operation in the large directory may cost so many times one in the small, which is in memory
# after some hundred; a scan would cost a thousand times.
WORSE_MAX = 50


def resident(process):
    """MiB."""
    text = pathlib.Path(f"/proc/{process.popen.pid}/status").read_text(encoding="utf-8")
    kibibytes, = [line.split()[1] for line in text.splitlines() if line.startswith("VmRSS:")]
    return int(kibibytes) >> 10


def spread(count, work):
    """work(i) for each i < count, by two processes; the seconds that it took."""
    start = time.monotonic()
    harness.together(lambda side: [work(i) for i in range(side, count, 2)], seconds=7200)
    return time.monotonic() - start


def used_by(store):
    """Bytes of the host's disk."""
    done = subprocess.run(["du", "-s", "--block-size=1", store], check=True, text=True,
                          stdout=subprocess.PIPE)
    return int(done.stdout.split()[0])


class Scale(harness.Case):
    seconds = 14400 if harness.LONG else 300

    def entries(self, store, directory, count):
        """Makes a directory of hard links to some files, and looks at it. {what: microseconds}"""
        mount = self.world.mount(store, "m")
        targets = [mount / f"target{i}" for i in range(100)]
        for target in targets:
            target.touch()
        whole = mount / directory
        whole.mkdir()
        costs = {}
        taken = spread(count, lambda i: os.link(targets[i % 100], whole / f"name-{i}"))
        costs["create"] = taken / count
        mount.umount()
        mount = self.world.mount(store, "m")  # with nothing in any cache
        whole = mount / directory
        start = time.monotonic()
        with os.scandir(whole) as listed:
            found = sum(1 for _ in listed)
        costs["list"] = (time.monotonic() - start) / count
        self.assertEqual(found, count)
        rng = random.Random(1)
        names = [whole / f"name-{rng.randrange(count)}" for _ in range(LOOKUPS)]
        mount.umount()
        mount = self.world.mount(store, "m")
        start = time.monotonic()
        for name in names:
            os.stat(name)
        costs["look up"] = (time.monotonic() - start) / LOOKUPS
        self.assertFalse((whole / "name-none").exists())
        start = time.monotonic()
        for name in set(names):
            os.unlink(name)
        costs["unlink"] = (time.monotonic() - start) / len(set(names))
        with os.scandir(whole) as listed:
            self.assertEqual(sum(1 for _ in listed), count - len(set(names)))
        print(f"figure: {count} entries: " + ", ".join(f"{what} {cost * 1e6:.1f} us"
                                                       for what, cost in costs.items()) +
              f"; {resident(mount)} MiB resident", flush=True)
        mount.umount()
        return costs

    def test_entries_of_one_directory(self):
        store = self.world.mkfs()
        few = self.entries(store, "few", FEW)
        many = self.entries(store, "many", ENTRIES)
        for what, cost in many.items():
            self.assertLess(cost, WORSE_MAX * few[what] + 20e-6, what)
        self.world.fsck(store)

    @harness.release_only
    def test_files_that_come_and_go_leave_nothing(self):
        store = self.world.mkfs()
        self.come_and_go(store, self.world.mount(store, "m"))
        self.world.fsck(store)

    def test_files_that_come_and_go_through_a_server(self):
        server = self.world.serve(self.world.mkfs())
        self.come_and_go(server.store, self.world.mount(server, "m"))
        print(f"the server has {resident(server)} MiB resident", flush=True)
        self.assertLess(resident(server), MEMORY_MAX - CACHE)
        server.stop()
        self.world.fsck(server.store)

    def come_and_go(self, store, mount):
        rounds = []
        for number in range(3):
            directories = [mount / f"round{number}-{i}" for i in range(100)]
            for directory in directories:
                directory.mkdir()
            made = spread(FILES, lambda i: os.mknod(directories[i % 100] / f"file-{i}"))
            memory = resident(mount)
            gone = spread(FILES, lambda i: os.unlink(directories[i % 100] / f"file-{i}"))
            for directory in directories:
                directory.rmdir()
            harness.run("sync", "-f", self.world.directory, timeout=600)
            whole = os.open(mount.path, os.O_RDONLY)
            os.fsync(whole)
            os.close(whole)
            status = os.statvfs(mount.path)
            rounds.append((used_by(store), status.f_ffree, status.f_bfree, resident(mount)))
            print(f"round {number}: {FILES} files made in {made:.1f} s, removed in {gone:.1f} s, "
                  f"{memory} MiB resident with them, {rounds[-1][3]} without; the store has "
                  f"{rounds[-1][0] >> 20} MiB", flush=True)
            self.assertLess(memory, MEMORY_MAX)
        # What the first round has taken, the others take again. One may find that the kernel has
        # not forgotten some removed files yet, so both are counted together. Free blocks go back to
        # the host in the background, and the last round may have got less far with that.
        used_max = rounds[0][0] + 2 * ((16 << 20) + rounds[0][0] // 10)
        self.eventually(lambda: used_by(store) < used_max, 120, "the store has not grown")
        self.assertLess(rounds[2][3] - rounds[0][3], 2 * 30)
        mount.umount()

    def test_a_heap_that_grows_asks_for_huge_pages_where_there_are_any(self):
        mount = self.world.mount(self.world.mkfs(), "m")
        for i in range(5000):
            os.mknod(mount / f"file-{i}")
        maps = pathlib.Path(f"/proc/{mount.popen.pid}/smaps").read_text(encoding="utf-8")
        flags = " ".join(re.findall(r"\[heap\].*?VmFlags:(.*?)\n", maps, re.DOTALL)).split()
        self.assertEqual("hg" in flags, os.path.exists("/sys/kernel/mm/transparent_hugepage"))

    def test_the_cache_keeps_to_its_size(self):
        """Metadata and data that are several times as large as --cache-size go through it."""
        size, files = 16, 12_000  # MiB
        mount = self.world.mount(self.world.mkfs(), "m", "--cache-size", f"{size}M")
        idle = resident(mount)
        most = {"used": 0, "resident": 0}
        for first in range(0, files, 500):
            for i in range(first, first + 500):
                (mount / f"file-{i}").write_bytes(b"x" * 5000)
                os.setxattr(mount / f"file-{i}", "user.a", b"x" * 3000)  # Inodes alone would fit.
            most["used"] = max(most["used"], mount.status()["mount"]["cache"]["used"] >> 20)
            most["resident"] = max(most["resident"], resident(mount))
        print(f"{files} files through a cache of {size} MiB: at most {most['used']} MiB in it, "
              f"{most['resident']} MiB resident (idle: {idle})", flush=True)
        self.assertGreater(most["used"], size / 2)
        self.assertLessEqual(most["used"], size * 5 / 4)
        self.assertLess(most["resident"], idle + size + 50)
        for i in range(0, files, 100):
            self.assertEqual((mount / f"file-{i}").read_bytes(), b"x" * 5000)
        mount.umount()


if __name__ == "__main__":
    harness.main()
