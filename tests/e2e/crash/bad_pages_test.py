#!/usr/bin/env python3
"""A bit decays below Btrfs, so that one page of a store cannot be read. That costs only what was in
the page. sim/scenarios/damage/unreadable_test.cc tries the other places."""
import errno
import mmap
import os
import subprocess

import harness
from harness import PLUMERIA, run
from harness.loads import write_synced

KIB, PAGE = 1 << 10, 4096
REGIONS = "segments/regions"
INODES, FIRST_LOG = f"{REGIONS}/{2:016x}", f"{REGIONS}/{1 << 32:016x}"
SMALL_BLOCKS = f"{REGIONS}/{4:016x}"


@harness.not_on_a_pool("the host's file system")
class BadPages(harness.Case):
    seconds = 180

    def setUp(self):
        super().setUp()
        self.image, self.host = self.world.directory / "image", self.world.directory / "host"
        self.host.mkdir()
        run("truncate", "-s", "400M", self.image)
        run("mkfs.btrfs", "-q", self.image)
        run("mount", "-o", "loop", self.image, self.host)
        self.store = self.host / "store"
        run(PLUMERIA, "mkfs", self.store, "--log-size", "1M")
        self.mount = self.world.mount(self.store, "m")
        self.files = {}

    def write(self, name, size=9000):
        self.files[name] = os.urandom(size)
        write_synced(self.mount / name, self.files[name])

    def decay(self, *pages):
        """Changes a bit in each page of the device that begins like one of these, which are of one
        length. Needs no mount."""
        run("umount", self.host)
        changed = set()
        with open(self.image, "r+b") as file, mmap.mmap(file.fileno(), 0) as device:
            for at in range(0, len(device), PAGE):
                if (start := device[at:at + len(pages[0])]) in pages:
                    device[at] ^= 1
                    changed.add(start)
        self.assertEqual(changed, set(pages))
        run("mount", "-o", "loop", self.image, self.host)

    def decay_in(self, name, offset):
        """Makes the page at this offset of one of the store's files unreadable."""
        def read():
            with open(self.store / name, "rb", buffering=0) as file:
                return os.pread(file.fileno(), PAGE, offset)
        self.decay(read())
        self.assertErrno(errno.EIO, read)

    def read_ahead_of(self, name):
        """Reads one of the store's files in sequence up to its bad page. The host then caches it in
        folios as large as it has, and one of them holds that page."""
        with open(self.store / name, "rb", buffering=0) as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            self.assertErrno(errno.EIO, lambda: all(iter(lambda: file.read(PAGE), b"")))

    def assert_has_files(self, directory, *failing):
        for name, content in self.files.items():
            if name in failing:
                self.assertErrno(errno.EIO, (directory / name).read_bytes)
            else:
                self.assertEqual((directory / name).read_bytes(), content, name)

    def send(self, snapshot, *options):
        """Returns the sender's exit code and messages, and the mounted copy if there is one."""
        sent = subprocess.run([PLUMERIA, "snapshot", "send", self.store, snapshot, *options],
                              capture_output=True, check=False)
        name = snapshot + "".join(options)
        copy = self.world.directory / f"{name}.store"
        received = subprocess.run([PLUMERIA, "snapshot", "receive", copy], input=sent.stdout,
                                  capture_output=True, check=False)
        mounted = self.world.mount(copy, name).path if received.returncode == 0 else None
        return sent.returncode, sent.stderr.decode(), mounted

    def test_a_page_of_a_file_under_a_snapshot(self):
        for name in ("before", "victim", "after"):
            self.write(name)
        self.write("large", 300 * KIB)
        self.mount.umount()
        run(PLUMERIA, "snapshot", "create", self.store, "old")
        self.decay(self.files["victim"][PAGE:2 * PAGE])
        self.decay(self.files["large"][50 * PAGE:51 * PAGE])
        in_old = dict(self.files)

        self.mount = self.world.mount(self.store, "m")
        self.assert_has_files(self.mount.path, "victim", "large")
        for name in ("victim", "large"):
            (self.mount / name).unlink()
            del self.files[name]
        self.mount.umount()
        run(PLUMERIA, "snapshot", "create", self.store, "free")
        code, said, copy = self.send("free")
        self.assertEqual(code, 0, said)
        self.assert_has_files(copy)

        self.mount = self.world.mount(self.store, "m")
        for number in range(10):
            self.write(f"new{number}")
        self.mount.umount()
        # A snapshot has got the bad page: its data file shares it.
        self.assertErrno(errno.EIO,
                         lambda: [one.read_bytes() for one in self.store.glob("snapshots/*/data")])
        self.mount = self.world.mount(self.store, "m")
        self.assert_has_files(self.mount.path)
        run(PLUMERIA, "scrub", self.mount.path)

        self.files = in_old
        run(PLUMERIA, "snapshot", "delete", self.mount.path, "free")
        self.assert_has_files(self.mount / ".snapshots/old", "victim", "large")
        for options in ((), ("--force",)):
            code, said, copy = self.send("old", *options)
            self.assertEqual((code, copy is not None), (4, bool(options)), said)
            self.assertEqual([name for name in self.files if f"(/{name})" in said],
                             ["victim", "large"])
        self.assert_has_files(copy, "victim", "large")

        # Neither the overwrite nor the deletion has made the errors permanent.
        self.mount.umount()
        for name, at in ("victim", PAGE), ("large", 50 * PAGE):
            self.decay(bytes([in_old[name][at] ^ 1]) + in_old[name][at + 1:at + PAGE])
        self.assert_has_files(self.world.mount(self.store, "m") / ".snapshots/old")

    def test_a_spent_page_of_a_log_stops_neither_its_replay_nor_its_writer(self):
        for number in range(20):
            self.write(f"old{number}")
        self.mount.umount()
        self.decay_in(FIRST_LOG, 20 * PAGE)
        self.mount = self.world.mount(self.store, "m")
        self.write("logged")
        self.mount.kill()
        self.mount.detach()
        self.mount = self.world.mount(self.store, "m")
        # Small records, so that one ends inside the bad page.
        file = self.open(self.mount / "synced", os.O_WRONLY | os.O_CREAT | os.O_SYNC)
        for number in range(2500):
            os.pwrite(file, b"%8d" % number, 0)
        with open(self.store / FIRST_LOG, "rb") as log:
            log.read()
        self.assert_has_files(self.mount.path)

    def test_a_spent_page_near_the_end_of_a_log_costs_no_snapshot_and_no_lease(self):
        for number in range(20):
            self.write(f"old{number}")
        self.mount.umount()
        with open(self.store / FIRST_LOG, "rb") as log:
            end = len(log.read().rstrip(b"\0")) // PAGE
        self.decay_in(FIRST_LOG, (end - 3) * PAGE)
        self.read_ahead_of(FIRST_LOG)
        self.mount = self.world.mount(self.store, "m")
        run(PLUMERIA, "snapshot", "create", self.mount.path, "night")
        self.assert_has_files(self.mount / ".snapshots/night")
        for number in range(150):  # The log comes round twice.
            self.write(f"new{number}")
        self.assert_has_files(self.mount.path)
        self.mount.umount()
        code, said, _ = self.send("night")
        self.assertEqual(code, 0, said)

    def test_the_neighbours_of_a_page_are_read_and_changed(self):
        for number in range(100):
            self.write(f"file{number}", 2 * PAGE)
        self.mount.umount()
        self.decay(self.files["file50"][:PAGE])
        self.read_ahead_of(SMALL_BLOCKS)
        self.mount = self.world.mount(self.store, "m")
        self.assert_has_files(self.mount.path, "file50")
        self.mount.umount()
        self.read_ahead_of(SMALL_BLOCKS)
        self.mount = self.world.mount(self.store, "m")
        for name in ("file49", "file51"):
            file = os.open(self.mount / name, os.O_WRONLY | os.O_SYNC)
            os.pwrite(file, b"changed", 100)
            os.close(file)
            self.files[name] = self.files[name][:100] + b"changed" + self.files[name][107:]
        self.assert_has_files(self.mount.path, "file50")

    def test_a_file_is_cut_just_before_a_page(self):
        self.write("large", 700 * PAGE)
        self.mount.umount()
        self.decay(self.files["large"][300 * PAGE:301 * PAGE])
        self.read_ahead_of(f"segments/00/{1 << 63:016x}")
        self.mount = self.world.mount(self.store, "m")
        file = self.open(self.mount / "large", os.O_WRONLY)
        os.ftruncate(file, 298 * PAGE + 5)
        os.fsync(file)
        self.files["large"] = self.files["large"][:298 * PAGE + 5]
        self.assert_has_files(self.mount.path)

    def check_pages_are_replaced(self, has_snapshot):
        def overwrite(file, old, start, end, step=None):
            new = os.urandom(end - start)
            for at in range(0, len(new), step or len(new)):
                os.pwrite(file, new[at:at + (step or len(new))], start + at)
            return old[:start] + new + old[end:]

        def cut(file, old, size):
            os.ftruncate(file, size)
            os.fsync(file)
            return old[:size]

        def punch(file, old, start):
            length = min(PAGE, len(old) - start)
            run("fallocate", "--punch-hole", "-o", start, "-l", length,
                f"/proc/{os.getpid()}/fd/{file}")
            return old[:start] + bytes(length) + old[start + length:]

        ways = {
            "longer": lambda file, old, bad: overwrite(file, old, 0, len(old) + 5 * PAGE),
            "same": lambda file, old, bad: overwrite(file, old, 0, len(old)),
            "bits": lambda file, old, bad: overwrite(file, old, bad, len(old) + 50, step=700),
            "cut": cut,
            "into": lambda file, old, bad: overwrite(file, cut(file, old, bad + 9), bad, bad + 9),
            "hole": punch}
        # A small block is read before a part of it is changed, so only one write can replace it.
        cases = {f"{way}-{pages}-{bad}": (way, pages, bad)
                 for way in ways for pages in ((70,) if way in ("bits", "into") else (2, 70))
                 for bad in (pages - 1, pages)}
        for name, (_, pages, _) in cases.items():
            self.write(name, (pages + 1) * PAGE)
            with open(self.mount / name, "r+b") as file:  # The host's file stays longer.
                self.files[name] = cut(file.fileno(), self.files[name], pages * PAGE + 3000)
        self.mount.umount()
        if has_snapshot:
            run(PLUMERIA, "snapshot", "create", self.store, "old")
        self.decay(*(self.files[name][bad * PAGE:][:100] for name, (_, _, bad) in cases.items()))

        self.mount = self.world.mount(self.store, "m")
        self.assert_has_files(self.mount.path, *cases)
        for name, (way, _, bad) in cases.items():
            with self.subTest(name), open(self.mount / name, "r+b", buffering=0) as file:
                self.files[name] = ways[way](file.fileno(), self.files[name], bad * PAGE)
                os.fdatasync(file)
        self.mount.umount()
        self.mount = self.world.mount(self.store, "m")
        self.assert_has_files(self.mount.path)
        if has_snapshot:
            self.assert_has_files(self.mount / ".snapshots/old", *cases)

    def test_a_page_is_overwritten_cut_off_or_punched(self):
        self.check_pages_are_replaced(has_snapshot=False)

    def test_a_page_is_overwritten_cut_off_or_punched_under_a_snapshot(self):
        self.check_pages_are_replaced(has_snapshot=True)

    def test_a_repair_gives_up_an_inode(self):
        for name in ("before", "victim", "after"):
            self.write(name)
        inode = (self.mount / "victim").stat().st_ino
        self.mount.umount()
        run(PLUMERIA, "snapshot", "create", self.store, "old")
        self.decay_in(INODES, inode * PAGE)
        self.assertIn("(/victim)", run(PLUMERIA, "scrub", self.store, check=False).stdout)
        repaired = run(PLUMERIA, "fsck", "--repair", self.store, check=False)
        self.assertEqual(repaired.returncode, 6, repaired)
        self.assertRegex(repaired.stdout, "(?m)^lost: .*victim")
        run(PLUMERIA, "scrub", self.store)
        self.mount = self.world.mount(self.store, "m")
        self.assert_has_files(self.mount / ".snapshots/old", "victim")
        del self.files["victim"]
        self.write("new")
        self.assert_has_files(self.mount.path)
        self.assertFalse((self.mount / "victim").exists())


if __name__ == "__main__":
    harness.main()
