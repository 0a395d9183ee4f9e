#!/usr/bin/env python3
"""`snapshot send`, `receive` and `rollback` on directory stores; pool/backup_test.py has pools."""
import errno
import json
import os
import pty
import re
import signal
import subprocess

import harness
from commands import snapshot_test
from commands.snapshot_test import (KIB, MIB, change_everything, create, describe, make_tree, names,
                                    snapshot)
from harness import PLUMERIA, run
from harness.host_disk import HostDisk


def command(*words):
    return [PLUMERIA, "snapshot", *map(str, words)]


def send(store, name, since=None):
    older = ["--since", since] if since else []
    return subprocess.run(command("send", store, name, *older), check=True, stdout=subprocess.PIPE,
                          timeout=120).stdout


def receive(store, stream, *options, **more):
    return subprocess.run(command("receive", store, *options), input=stream, check=False,
                          capture_output=True, timeout=120, **more)


class Backups:
    """The checks that both kinds of store use, and an original with two snapshots."""

    def make_original(self, store):
        """Returns its mount."""
        rng = harness.seeded()
        mount = self.world.mount(store, "original")
        make_tree(mount.path, rng)
        self.monday = describe(mount.path)
        create(mount.path, "monday")
        change_everything(mount.path, rng)
        self.tuesday = describe(mount.path)
        create(mount.path, "tuesday")
        return mount

    def receives(self, store, stream):
        done = receive(store, stream, "--json")
        self.assertEqual((done.returncode, done.stderr), (0, b""))
        return json.loads(done.stdout)

    def refuses(self, store, stream, code, text):
        done = receive(store, stream)
        self.assertEqual(done.returncode, code, done.stderr)
        self.assertIn(text, done.stderr.decode())

    def assert_holds(self, store, tree):
        self.assertNotIn("unused:", self.world.fsck(store).stdout)
        mount = self.world.mount(store, "look")
        self.assertEqual(describe(mount.path), tree)
        mount.umount()

    def assert_half_restored(self, store, advice, daemon):
        point = self.world.directory / "refused"
        point.mkdir(exist_ok=True)
        for words in (["mount", store, point, "--foreground"],
                      [daemon, store, "--foreground", "--listen", "127.0.0.1:0"],
                      ["fsck", store], ["fsck", "--repair", store],
                      ["snapshot", "create", store, "broken"]):
            done = run(PLUMERIA, *words, check=False)
            self.assertEqual(done.returncode, 4, f"{words}: {done.stderr}")
            self.assertIn(advice, done.stderr)

    def check_only_files_travel(self, store, copy):
        mount = self.world.mount(store, "marked")
        since = None
        for name in ("monday", "tuesday"):
            top = mount / name
            top.mkdir()
            for size in (100, 9000, 300_000):
                for kind in ("secret", "open", "cut"):
                    kept = b"kept" * (size // 8) if kind == "cut" else b""
                    (top / f"{kind}{size}").write_bytes(kept + b"secret" * (size // 6))
                    os.setxattr(top / f"{kind}{size}", "user.secret", b"secret" * 1000)
            os.symlink("secret" * 680, top / "link")
            run(PLUMERIA, "sync", mount.path)
            held = [os.open(path, os.O_PATH | os.O_NOFOLLOW)
                    for path in (*top.glob("open*"), top / "link")]
            for path in list(top.iterdir()):
                if path.name.startswith("cut"):
                    os.truncate(path, int(path.name[3:]) // 8 * 4)
                    os.removexattr(path, "user.secret")
                else:
                    path.unlink()
            create(mount.path, name)
            for fd in held:
                os.close(fd)
            stream = send(mount.path, name, since)
            self.assertIn(b"kept" * 1000, stream)
            self.assertEqual(stream.count(b"secret"), 0)
            self.receives(copy, stream)
            since = name
        self.assert_holds(copy, describe(mount.path))

    def assert_needed(self, store, name):
        refused = snapshot("delete", store, name, check=False)
        self.assertEqual(refused.returncode, 3, refused.stderr)
        self.assertIn("is still needed", refused.stderr)

    def interrupt_receive(self, store, stream, number=signal.SIGKILL):
        """Most of the stream is more than a pipe holds, so the receiver has begun to write."""
        self.assertGreater(len(stream), 2 * MIB)
        with subprocess.Popen(command("receive", store), stdin=subprocess.PIPE) as receiver:
            receiver.stdin.write(stream[:-100])
            receiver.stdin.flush()
            receiver.send_signal(number)
            self.assertEqual(receiver.wait(30), -number)


class Commands(Backups, harness.Case):
    def setUp(self):
        super().setUp()
        self.store = self.world.mkfs("store", "--log-size", "1M")
        self.copy = self.world.directory / "copy"
        self.mount = self.make_original(self.store)
        self.full = send(self.mount.path, "monday")
        self.incremental = send(self.store, "tuesday", "monday")

    def test_a_copy_is_made_and_advanced(self):
        self.assertEqual(self.receives(self.copy, self.full),
                         {"name": "monday", "since": None, "bytes": len(self.full)})
        self.assert_holds(self.copy, self.monday)
        self.assertEqual(self.receives(self.copy, self.incremental)["since"], "monday")
        self.assert_holds(self.copy, self.tuesday)
        self.assertEqual(names(self.copy), ["monday", "tuesday"])
        past = self.world.mount(self.copy, "past", "-o", "snapshot=monday")
        self.assertEqual(describe(past.path), self.monday)
        identities = {(store / "store").read_text().splitlines()[2]
                      for store in (self.store, self.copy)}
        self.assertEqual(len(identities), 2)

    def test_a_stream_has_nothing_that_was_removed(self):
        self.check_only_files_travel(self.world.mkfs("other", "--log-size", "1M"), self.copy)

    def test_a_copy_that_has_lost_data_refuses_to_build_on_them(self):
        self.receives(self.copy, self.full)
        self.receives(self.copy, self.incremental)
        for path in self.copy.glob("segments/??/*"):
            os.truncate(path, 0)
        with open(self.mount / "large", "ab") as file:
            file.write(b"more")
        create(self.mount.path, "wednesday")
        self.refuses(self.copy, send(self.mount.path, "wednesday", "tuesday"), 4,
                     "send a full stream to a new store")
        self.assertEqual(names(self.copy), ["monday", "tuesday"])

    def test_the_stream_is_the_same_however_the_store_is_reached(self):
        self.mount.umount()
        self.assertEqual(send(self.store, "tuesday", "monday"), self.incremental)
        server = self.world.serve(self.store)
        mount = self.world.mount(server, "served")
        for target in (server.address, self.store, mount.path):
            self.assertEqual(send(target, "monday"), self.full)
            self.assertEqual(send(target, "tuesday", "monday"), self.incremental)

    def test_an_incremental_stream_has_and_reads_only_what_has_changed(self):
        with open(self.mount / "large", "r+b") as file:
            file.seek(3 * MIB)
            file.write(b"changed")
        create(self.mount.path, "wednesday")
        before = snapshot_test.bytes_moved_by(self.mount)
        self.assertLess(len(send(self.mount.path, "wednesday", "tuesday")), 64 * KIB)
        self.assertLess(snapshot_test.bytes_moved_by(self.mount) - before, 4 * MIB)

    def test_sparse_and_preallocated_files(self):
        places = (0, 1 << 44, (1 << 63) - 2)

        def write(content):
            fd = os.open(self.mount / "sparse", os.O_WRONLY | os.O_CREAT)
            for place in places:
                os.pwrite(fd, content, place)
            os.close(fd)

        def read(store):
            mount = self.world.mount(store, "look")
            with open(mount / "sparse", "rb", buffering=0) as file:
                found = [os.pread(file.fileno(), 1, place) for place in places]
            mount.umount()
            return found

        write(b"a")
        create(self.mount.path, "a")
        write(b"b")
        create(self.mount.path, "b")
        run("fallocate", "-l", "10M", self.mount / "reserved")
        self.receives(self.copy, send(self.store, "a"))
        self.receives(self.copy, send(self.store, "b", "a"))
        self.assertEqual(read(self.copy), [b"b"] * 3)
        self.mount.umount()
        snapshot("rollback", self.store, "a")
        self.assertEqual(read(self.store), [b"a"] * 3)
        self.assertNotIn("unused:", self.world.fsck(self.store).stdout)

    def test_bad_streams_leave_the_last_snapshot(self):
        self.refuses(self.copy, b"", 4, "the stream is empty")
        self.refuses(self.copy, b"noise" * 100, 4, "not a stream")
        self.refuses(self.copy, self.incremental, 1, "only a full one makes a new store")
        self.assertFalse(self.copy.exists())
        self.refuses(self.copy, self.full[:-1], 4, "cut off")
        self.assertEqual(list(self.copy.iterdir()), [])
        self.receives(self.copy, self.full)
        damaged = bytearray(self.incremental)
        damaged[-MIB] ^= 1
        self.refuses(self.copy, damaged, 4, "damaged at byte")
        self.refuses(self.copy, self.incremental[:-MIB], 4, "cut off")
        self.refuses(self.copy, send(self.store, "tuesday"), 1, "exists already")
        self.assertEqual(names(self.copy), ["monday"])
        self.assert_holds(self.copy, self.monday)

    def test_a_receiver_that_is_in_use_or_was_written_to(self):
        self.receives(self.copy, self.full)
        mount = self.world.mount(self.copy, "of-copy")
        (mount / "mine").write_text("mine")
        self.refuses(self.copy, self.incremental, 3, "unmount")
        self.refuses(mount.path, self.incremental, 3, "is a mount point")
        self.refuses("127.0.0.1:7411", self.full, 2, "is an address")
        written = describe(mount.path)
        mount.umount()
        self.refuses(self.copy, self.incremental, 1, f"snapshot rollback {self.copy} monday")
        self.assert_holds(self.copy, written)
        snapshot("rollback", self.copy, "monday")
        self.receives(self.copy, self.incremental)
        self.assert_holds(self.copy, self.tuesday)

    def test_an_interrupted_receive_keeps_everybody_out(self):
        self.interrupt_receive(self.copy, self.full, signal.SIGTERM)
        self.assert_half_restored(self.copy, "receive the full stream again", "serve")
        self.receives(self.copy, self.full)
        self.interrupt_receive(self.copy, self.incremental)
        self.assert_half_restored(self.copy, "snapshot rollback STORE monday", "serve")
        self.assert_needed(self.copy, "monday")
        self.assertEqual(names(self.copy), ["monday"])
        snapshot("rollback", self.copy, "monday")
        self.assert_holds(self.copy, self.monday)

    def test_snapshots_outlast_the_records_of_the_present(self):
        self.mount.umount()
        for name in ("registers/view", "leases", "state"):
            (self.store / name).write_bytes(b"x" * 4096)
        self.assertEqual(names(self.store), ["monday", "tuesday"])
        self.assertEqual(send(self.store, "monday"), self.full)
        past = self.world.mount(self.store, "past", "-o", "snapshot=monday")
        self.assertEqual(describe(past.path), self.monday)

    def test_snapshots_outlast_the_superblocks_of_the_present(self):
        self.mount.umount()
        for segment in (0, 5):  # This is what a discard by any writer does.
            (self.store / f"segments/regions/{segment:016x}").rename(
                self.store / f"snapshots/{2:016x}/segments/{segment:016x}")
        self.assertEqual(send(self.store, "tuesday", "monday"), self.incremental)
        snapshot("delete", self.store, "monday")
        self.assertEqual(names(self.store), ["tuesday"])
        snapshot("rollback", self.store, "tuesday")
        self.assert_holds(self.store, self.tuesday)

    def test_tar_of_mounted_snapshots_is_incremental(self):
        def saved_of(name):
            create(self.mount.path, name)
            past = self.world.mount(self.store, "past", "-o", f"snapshot={name}")
            listed = run("tar", "-C", past.path, "-g", self.world.directory / "state",
                         "--no-check-device", "-cvf", "/dev/null", "home").stdout.split()
            past.umount()
            return [path for path in listed if not path.endswith("/")]

        (self.mount / "home").mkdir()
        for name in ("changes", "stays"):
            (self.mount / "home" / name).write_text("old")
        self.assertEqual(saved_of("first"), ["home/changes", "home/stays"])
        (self.mount / "home/changes").write_text("new")
        self.assertEqual(saved_of("second"), ["home/changes"])

    def test_rollback_keeps_newer_snapshots(self):
        for target in (self.store, self.mount.path):
            self.assertEqual(snapshot("rollback", target, "monday", check=False).returncode, 3)
        (self.mount / "unsaved").write_bytes(b"x" * MIB)
        run(PLUMERIA, "sync", self.mount.path)
        self.mount.kill()
        self.mount.detach()
        missing = snapshot("rollback", self.store, "friday", check=False)
        self.assertIn("no snapshot friday", missing.stderr)
        said = json.loads(snapshot("rollback", self.store, "monday", "--json").stdout)
        self.assertEqual(said["name"], "monday")
        self.assert_holds(self.store, self.monday)
        snapshot("rollback", self.store, "tuesday")
        self.assert_holds(self.store, self.tuesday)

    @harness.stops_daemons
    def test_a_mount_that_waits_for_its_server_through_a_rollback(self):
        self.mount.umount()
        server = self.world.serve(self.store)
        waiting = self.world.mount(server, "waiting")
        (waiting / "large").write_bytes(b"stale" * MIB)
        server.kill()
        self.assertIn("is ended", snapshot("rollback", self.store, "monday").stderr)
        server = self.world.serve(self.store, port=server.port)
        self.eventually(lambda: waiting.status()["mount"]["rolled_back"], 30, "it notices")
        self.assertErrno(errno.EIO, (waiting / "late").write_text, "late")
        self.assertEqual(describe(self.world.mount(server, "fresh").path), self.monday)

    def test_terminals_get_progress_but_no_stream(self):
        ours, theirs = pty.openpty()
        self.addCleanup(os.close, ours)
        self.addCleanup(os.close, theirs)
        with subprocess.Popen(command("send", self.store, "monday"), stdout=subprocess.PIPE,
                              stderr=theirs) as sender:
            subprocess.run(command("receive", self.copy), stdin=sender.stdout, stderr=theirs,
                           stdout=subprocess.DEVNULL, check=True, timeout=60)
        shown = b""
        while b"sending monday: 8." not in shown or b"receiving monday: 8." not in shown:
            shown += os.read(ours, 4096)
        for words, streams in ((("send", self.store, "monday"), {"stdout": theirs}),
                               (("receive", self.copy), {"stdin": theirs})):
            done = subprocess.run(command(*words), stderr=subprocess.PIPE, check=False, timeout=60,
                                  **streams)
            self.assertEqual(done.returncode, 2)
            self.assertIn(b"terminal", done.stderr)

    def test_a_sender_whose_output_fails(self):
        with open("/dev/full", "wb") as full:
            done = subprocess.run(command("send", self.store, "monday"), stdout=full, check=False,
                                  stderr=subprocess.PIPE, timeout=60)
        self.assertEqual(done.returncode, 1)
        self.assertIn(b"standard output", done.stderr)


def repair_on_a_full_disk(disk, store):
    """Does what a half-restored store advises, after others have taken the last block."""
    advice = re.search(r"rollback STORE (\w+)", run(PLUMERIA, "fsck", store, check=False).stderr)
    if advice:
        run("dd", "if=/dev/zero", f"of={disk}/filler", "bs=4k", check=False)
        snapshot("rollback", store, advice[1])


class Room(Backups, harness.Case):
    """Monday has a file that takes more than half of the copy's disk. Tuesday has not."""

    def setUp(self):
        super().setUp()
        store = self.world.mkfs("store", "--log-size", "6M")
        mount = self.world.mount(store, "original")
        (mount / "large").write_bytes(b"l" * 32 * MIB)
        self.monday = describe(mount.path)
        create(mount.path, "monday")
        (mount / "large").unlink()
        (mount / "new").write_bytes(b"n" * 3 * MIB)
        self.tuesday = describe(mount.path)
        mount.umount()
        create(store, "tuesday")
        self.incremental = send(store, "tuesday", "monday")
        self.disk = self.world.directory / "disk"
        self.disk.mkdir()
        run("mount", "-t", "tmpfs", "-o", "size=60m", "none", self.disk)
        self.copy = self.disk / "copy"
        self.receives(self.copy, send(store, "monday"))

    def test_a_rollback_is_refused_until_there_is_room(self):
        self.receives(self.copy, self.incremental)
        refused = snapshot("rollback", self.copy, "monday", check=False)
        self.assertIn("nothing was changed", refused.stderr)
        self.assert_holds(self.copy, self.tuesday)
        run("mount", "-o", "remount,size=96m", self.disk)
        snapshot("rollback", self.copy, "monday")
        self.assert_holds(self.copy, self.monday)

    def test_a_receive_is_undone_without_room(self):
        self.refuses(self.copy, self.incremental[:-1], 4, "cut off")
        self.assert_holds(self.copy, self.monday)
        self.interrupt_receive(self.copy, self.incremental)
        repair_on_a_full_disk(self.disk, self.copy)
        self.assert_holds(self.copy, self.monday)


@harness.slow
class HostFaults(Backups, harness.Case):
    """The receiver lies on a file system of its own."""
    seconds = 900
    to_crash = snapshot_test.Snapshots.to_crash

    def setUp(self):
        super().setUp()
        self.store = self.world.mkfs("store", "--log-size", "1M")
        self.mount = self.make_original(self.store)
        self.disk = HostDisk(self.world, "64M")
        self.copy = self.disk.path / "copy"
        self.receives(self.copy, send(self.store, "monday"))

    def test_a_full_disk(self):
        (self.mount / "huge").write_bytes(b"x" * 80 * MIB)
        create(self.mount.path, "huge")
        self.refuses(self.copy, send(self.store, "huge", "monday"), 1, "no space")
        self.world.fsck(self.copy)
        self.receives(self.copy, send(self.store, "tuesday", "monday"))
        self.assert_holds(self.copy, self.tuesday)

    def test_a_power_cut_during_a_receive(self):
        stream = send(self.store, "tuesday", "monday")
        for _ in self.power_cuts(command("receive", self.copy), stream):
            has_advanced = "tuesday" in names(self.copy)
            self.assert_holds(self.copy, self.tuesday if has_advanced else self.monday)

    def test_a_power_cut_during_a_rollback(self):
        self.receives(self.copy, send(self.store, "tuesday", "monday"))
        for _ in self.power_cuts(command("rollback", self.copy, "monday")):
            self.world.fsck(self.copy)
            mount = self.world.mount(self.copy, "look")
            self.assertIn(describe(mount.path), (self.monday, self.tuesday))
            mount.umount()

    def power_cuts(self, words, stream=b""):
        """Yields after each cut of the command and the repair, while the disk is still full."""
        pristine = self.world.directory / "pristine"
        run("cp", "-a", self.copy, pristine)
        cuts = 0
        for when in range(1, 10_000, 1 if harness.LONG else 37):
            run("rm", "-rf", self.copy, self.disk.path / "filler")
            run("cp", "-a", pristine, self.copy)
            run("sync", "-f", self.copy)
            (self.world.directory / "crash_at").write_text(str(when))
            done = subprocess.run(words, input=stream, check=False, capture_output=True,
                                  timeout=120, env=os.environ | self.to_crash())
            if done.returncode == 0:
                break
            self.assertEqual(done.returncode, -signal.SIGKILL, done.stderr)
            cuts += 1
            self.disk.power_on()
            repair_on_a_full_disk(self.disk.path, self.copy)
            self.world.mount(self.copy, "look").umount()  # It drops a reserve that is left.
            yield
        self.assertGreater(cuts, 3)


if __name__ == "__main__":
    harness.main()
