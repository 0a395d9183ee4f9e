#!/usr/bin/env python3
"""plumeria scrub: on every kind of store, beside others, and on a host that has lost data."""
import errno
import json
import mmap
import os
import re
import subprocess
import time

import harness
from harness import PLUMERIA, run, web
from harness.loads import start_loads, write_synced
from harness.throwaway import Machine, blocks, section

MIB, PAGE = 1 << 20, 4096
MKFS = ("--log-size", "1M", "--lease", harness.short_lease(3))


class ScrubCase(harness.Case):
    def scrub(self, target, *options, code=0):
        done = run(PLUMERIA, "scrub", target, "--json", "--data", *options, check=False)
        self.assertEqual(done.returncode, code, done)
        return json.loads(done.stdout)

    def snapshots(self, target):
        listed = run(PLUMERIA, "snapshot", "list", target, "--json").stdout
        return [one["name"] for one in json.loads(listed)]

    def start_slow(self, mount):
        """Returns a scrub of 15 seconds once it shows its bar. `said` is its terminal, and `words`
        is what it has said so far."""
        write_synced(mount / "large", b"x" * 60 * MIB, os.O_CREAT)
        screen, terminal = os.openpty()
        self.addCleanup(os.close, screen)
        scrub = subprocess.Popen([PLUMERIA, "scrub", mount.path, "--data", "--rate", "4M"],
                                 stderr=terminal)
        os.close(terminal)
        self.addCleanup(scrub.wait)
        self.addCleanup(scrub.kill)
        scrub.said = screen
        scrub.words = self.await_words(scrub, "% of 60.0 MiB")
        return scrub

    def await_words(self, scrub, words):
        said = ""
        try:
            while words not in said:
                said += os.read(scrub.said, PAGE).decode()
        except OSError:
            self.fail(f"it has ended without '{words}': {said}")
        return said


class Scrub(ScrubCase):
    seconds = 900 if harness.LONG else 120

    def check_by_each_name(self, *names):
        for name in names:
            result = self.scrub(name)
            self.assertEqual(result.pop("findings"),
                             {"unreadable": [], "damaged": []})
            self.assertEqual((result["files"], result["bytes"]), (2, 3 * MIB + 2 * PAGE))
        self.assertEqual(self.snapshots(names[0]), ["scrub-mine"])
        for name in names:
            self.eventually(lambda: self.world.status(name).get("scrub") == result, 10, name)
        return result

    def test_by_every_name_and_the_result_outlasts_the_daemons(self):
        store, address = self.world.mkfs("store", *MKFS), web.free_address()
        mount = self.world.mount(store, "m")
        (mount / "large").write_bytes(b"x" * 3 * MIB)
        (mount / "small").write_bytes(b"x" * 2 * PAGE)
        run(PLUMERIA, "snapshot", "create", mount.path, "scrub-mine")
        self.assertNotIn("scrub", mount.status())
        self.check_by_each_name(mount.path, store)
        mount.umount()
        finished = self.check_by_each_name(store)["finished_ms"] / 1000
        verifies = "://" in str(store) or run("stat", "-fc%T", store).stdout in ("btrfs\n", "zfs\n")
        verdict = "clean" if verifies else "readable, not verified"
        self.assertRegex(run(PLUMERIA, "status", store).stdout, rf"(?m)^scrub .* UTC: {verdict}$")
        server = self.world.serve(store, options=["--metrics", address])
        mount = self.world.mount(server, "m")
        self.assertAlmostEqual(web.metrics(address)["last_scrub_timestamp_seconds"], finished, 1)
        self.check_by_each_name(server.address, mount.path, store)
        self.assertRegex(run(PLUMERIA, "scrub", server.address, "--data").stdout, f": {verdict}$")

    def test_no_user_gets_a_snapshot_that_a_scrub_would_delete(self):
        mount = self.world.mount(self.world.mkfs("store", *MKFS), "m")
        scrub = self.start_slow(mount)
        [name] = self.snapshots(mount.path)
        scrub.kill()
        series, date = name[:-18], "-2001-02-03-040506"
        for verb, *words in (("send", name), ("create", series + date),
                             ("create", series, "--keep", 1)):
            done = run(PLUMERIA, "snapshot", verb, mount.path, *words, check=False)
            self.assertEqual((done.returncode, "plumeria scrub" in done.stderr), (2, True), done)

    @harness.slow
    def test_one_runs_at_a_time_and_the_next_cleans_up_after_a_killed_one(self):
        store = self.world.mkfs("store", *MKFS)
        for is_served in (False, True):
            mount = self.world.mount(self.world.serve(store) if is_served else store, "m")
            first = self.start_slow(mount)
            self.assertEqual(run(PLUMERIA, "scrub", store, check=False).returncode, 3)
            first.kill()
            first.wait()
            self.assertEqual(len(self.snapshots(store)), 1)
            self.scrub(store)
            self.assertEqual(self.snapshots(store), [])
            mount.umount()

    @harness.slow
    def test_a_signal_or_the_loss_of_its_snapshot_leaves_nothing(self):
        server = self.world.serve(self.world.mkfs("store", *MKFS))
        mount = self.world.mount(server, "m")
        scrub = self.start_slow(mount)
        run(PLUMERIA, "snapshot", "delete", mount.path, *self.snapshots(mount.path))
        self.await_words(scrub, "snapshot was deleted")
        self.assertEqual(scrub.wait(30), 1)
        scrub = self.start_slow(mount)
        scrub.terminate()
        self.assertNotEqual(scrub.wait(30), 0)
        self.assertEqual(self.snapshots(mount.path), [])
        self.assertEqual(server.status()["scrub"]["finished_ms"], 0)

    @harness.slow
    def test_one_that_was_stopped_goes_on_where_it_was(self):
        store = self.world.mkfs("store", *MKFS)
        server = self.world.serve(store)
        mount = self.world.mount(server, "m")

        def position():
            return self.world.status(store).get("scrub", {}).get("unfinished", {}).get("bytes", 0)

        def first_percent():
            scrub = self.start_slow(mount)
            return scrub, int(re.search(r"(\d+)% of", scrub.words)[1])

        scrub, _ = first_percent()
        self.eventually(lambda: position() > 12 * MIB, 30, "the position is recorded")
        scrub.kill()
        self.assertRegex(run(PLUMERIA, "status", store).stdout, r"unfinished, .* of 60.0 MiB read")
        scrub, percent = first_percent()
        self.assertGreaterEqual(percent, 20)
        self.await_words(scrub, "[##########")
        scrub.terminate()
        scrub.wait(30)
        self.eventually(lambda: position() >= 29 * MIB, 30, "the signal has recorded it")
        if harness.ON_A_POOL:  # There this scrub reads no data, and leaves the position alone.
            self.assertIn("unfinished", json.loads(run(PLUMERIA, "scrub", store, "--json").stdout))
        result = self.scrub(store)
        self.assertEqual((result["files"], "unfinished" in result), (1, False))
        self.assertGreaterEqual(result["bytes"], 60 * MIB)
        self.eventually(lambda: position() == 0, 30, "a finished scrub leaves no position")

    @harness.slow
    def test_writers_and_a_killed_mount_are_no_damage(self):
        server, a, b = self.world.served_pair(*MKFS)
        loads = start_loads(a, "a", 0.01) + start_loads(b, "b", 0.01)
        for load in loads:
            self.addCleanup(load.stop)
        self.eventually(lambda: all(load.done.value for load in loads), 30, "all write")
        for turn in range(100 if harness.LONG else 6):
            if turn == 3:
                b.kill()
            self.scrub(server.address)
        self.assertEqual([load.error.value for load in loads[:3]], [0, 0, 0])


@harness.slow
@harness.not_on_a_pool("the host's file system")
class Host(ScrubCase):
    def setUp(self):
        super().setUp()
        self.host = self.world.directory / "host"
        self.host.mkdir()

    def unreadable(self, target):
        return sorted((one["path"], *((at["offset"], at["length"]) for at in one["ranges"]))
                      for one in self.scrub(target, code=4)["findings"]["unreadable"])

    def test_bits_that_change_below_btrfs_cost_just_their_files(self):
        image, store = self.world.directory / "image", self.host / "store"
        run("truncate", "-s", "400M", image)
        run("mkfs.btrfs", "-q", image)
        run("mount", "-o", "loop", image, self.host)
        self.assertNotIn("checksums", run(PLUMERIA, "mkfs", store, *MKFS).stdout)
        mount, mark = self.world.mount(store, "m"), os.urandom(16)
        (mount / "d").mkdir()
        run("fallocate", "-l", 2 * MIB, mount / "d/preallocated")
        places = {"inline": 0, "large": 3 * MIB, "preallocated": MIB, "small": PAGE}
        for name, offset in places.items():
            write_synced(mount / "d" / name, b"x" * offset + mark, os.O_CREAT)
            for number in range(10):
                (mount / f"{name}{number}").write_bytes(b"y" * 9000)
        mount.umount()
        run("umount", self.host)
        with mmap.mmap(self.open(image), 0) as device:
            at = 0
            while (at := device.find(mark, at)) >= 0:
                # The logs have copies, which begin neither a page nor the data of an inode.
                device[at] ^= at % PAGE in (0, 320)
                at += 1
        run("mount", "-o", "loop", image, self.host)

        expected = [("/d/inline",), ("/d/large", (3 * MIB, 16)), ("/d/preallocated", (MIB, PAGE)),
                    ("/d/small", (PAGE, 16))]
        self.assertEqual(self.unreadable(store), expected)
        address = web.free_address()
        mount = self.world.mount(self.world.serve(store, options=["--metrics", address]), "m")
        self.assertEqual(self.unreadable(mount.path), expected)
        self.assertEqual(web.metrics(address)['last_scrub_findings{kind="unreadable"}'], 4)
        self.assertIn("(/d/small): bytes 4096-4111",
                      run(PLUMERIA, "scrub", store, check=False).stdout)
        for name in places:
            self.assertErrno(errno.EIO, (mount / "d" / name).read_bytes)
            for number in range(10):
                self.assertEqual((mount / f"{name}{number}").read_bytes(), b"y" * 9000)
        write_synced(mount / "later", b"the store is writable")

    def test_what_a_stopped_scrub_has_found_is_reported_by_the_next(self):
        store = self.world.mkfs("store", *MKFS)
        mount = self.world.mount(store, "m")
        (mount / "lost").write_bytes(b"x" * MIB)
        mount.umount()
        segment, = store.glob("segments/*/8*")
        segment.unlink()
        mount = self.world.mount(store, "m")
        (mount / "lost later").write_bytes(b"x" * MIB)
        run(PLUMERIA, "sync", mount.path)
        segment, = store.glob("segments/*/8*")
        write_synced(mount / "large", b"x" * 60 * MIB, os.O_CREAT)
        with subprocess.Popen([PLUMERIA, "scrub", store, "--rate", "4M"]) as scrub:
            self.eventually(
                lambda: mount.status().get("scrub", {}).get("unfinished", {}).get("offset"),
                60, "it has reached the large file")
            scrub.terminate()
        self.assertIn("1 unreadable", run(PLUMERIA, "status", store).stdout)
        mount.umount()
        segment.unlink()
        self.assertEqual(self.unreadable(store), [("/lost", (0, MIB)), ("/lost later", (0, MIB))])

    def test_host_files_that_are_missing_or_cannot_be_opened(self):
        store = self.world.mkfs("store", *MKFS)
        mount = self.world.mount(store, "m")
        (mount / "large").write_bytes(b"x" * MIB)
        mount.umount()
        segment, = store.glob("segments/*/8*")
        segment.unlink()
        self.assertEqual(self.unreadable(store), [("/large", (0, MIB))])
        segment.symlink_to(segment.name)
        (store / "registers/scrub").write_bytes(b"The last result is lost too.")
        mount = self.world.mount(store, "m")
        self.assertEqual(self.unreadable(mount.path), [("/large", (0, MIB))])
        self.assertEqual(mount.status()["scrub"]["unreadable"], 1)
        state = web.Dashboard(self.world, mount.path).state()
        self.assertEqual((state["health"]["level"], state["scrub"]),
                         ("critical", mount.status()["scrub"]))
        run(PLUMERIA, "snapshot", "create", mount.path, "night")
        copy = self.world.directory / "copy.store"
        pipe = '"$0" snapshot send "$1" night --force | "$0" snapshot receive "$2"'
        self.assertIn("(/large)", run("bash", "-c", pipe, PLUMERIA, mount.path, copy).stderr)
        self.assertErrno(errno.EIO, (self.world.mount(copy, "copy") / "large").read_bytes)

    def test_the_server_writes_its_damaged_control_files_again(self):
        store = self.world.mkfs("store", *MKFS)
        server = self.world.serve(store)
        mount = self.world.mount(server, "m")
        (mount / "file").write_text("kept")
        mount.umount()
        for name in ("store", "state", "registers/server"):
            with open(store / name, "r+b") as file:
                file.write(os.urandom((store / name).stat().st_size))
        for name in ("leases", "registers/view"):
            (store / name).unlink()
        self.scrub(server.address)
        server.kill()
        self.assertEqual((self.world.mount(store, "m") / "file").read_text(), "kept")

    def test_it_gives_way_before_a_writer_fails(self):
        run("mount", "-t", "tmpfs", "-o", "size=130m", "none", self.host)
        self.assertIn("no checksums", run(PLUMERIA, "mkfs", self.host / "store", *MKFS).stdout)
        mount = self.world.mount(self.world.serve(self.host / "store"), "m")
        scrub = self.start_slow(mount)
        file = self.open(mount / "large", os.O_WRONLY | os.O_SYNC)
        for _ in range(60):
            os.write(file, b"y" * MIB)
            time.sleep(0.03)
        self.await_words(scrub, "gives way")
        self.assertEqual((scrub.wait(30), self.snapshots(mount.path)), (1, []))

    def test_the_guide_encrypts_a_backup(self):
        said = Machine(self.world).sh("\n".join((
            "plumeria mkfs /srv/store; plumeria mount /srv/store /mnt; echo secret >/mnt/file",
            "plumeria snapshot create /mnt monday",
            *blocks(section("docs/guide/integrity.md", "Encrypted backups")),
            "plumeria umount /mnt; plumeria mount /srv/copy /mnt",
            "grep -ah secret monday.age /mnt/*")))
        self.assertEqual(said.count("secret"), 1, said)


if __name__ == "__main__":
    harness.main()
