#!/usr/bin/env python3
"""A damaged store must give either the right answer or an error that names the damage.

The simulator checks this hundreds of times for each kind of block
(sim/scenarios/damage/damage_test.cc). Here it goes through a real directory, fsck, a mount and the
kernel, and the store's own files are damaged too.
"""
import errno
import os
import random
import shutil
import signal
import struct
import subprocess
import time

import harness
from harness import PLUMERIA, run

MAGIC = b"PLMB"  # docs/reference/format.md, "Block header"
KINDS = {1: "superblock", 2: "allocation group", 3: "inode", 4: "directory leaf",
         5: "directory inner block", 6: "orphan list", 7: "log header", 8: "extended attributes"}
BLOCK = 4096
OWN_FILES = ("store", "state", "leases", "registers/view", "registers/server")
NAMES = 300  # of 200 bytes: more than one leaf, so there is an inner block
ROUNDS = 30 if harness.LONG else 2


def blocks_by_kind(store):
    """{kind: [(file, offset)]} of all blocks that hold something but file data."""
    found = {}
    regions = os.path.join(store, "segments/regions")
    for name in sorted(os.listdir(regions)):
        path = os.path.join(regions, name)
        is_log = 1 << 32 <= int(name, 16) < 2 << 32
        with open(path, "rb") as file:
            content = file.read()
        for offset in range(0, len(content), BLOCK):
            block = content[offset:offset + BLOCK]
            if is_log and offset >= 2 * BLOCK and any(block):
                kind = "log chunk"  # even if the image of a block happens to begin here
            elif block[:4] == MAGIC and int(name, 16) != 4:
                kind = KINDS[struct.unpack_from("<H", block, 4)[0]]
            else:
                continue
            found.setdefault(kind, []).append((path, offset))
    return found


class Damage(harness.Case):
    seconds = 3000 if harness.LONG else 400

    def make_tree(self, mount):
        os.mkdir(mount / "d")
        for i in range(NAMES):
            (mount / "d" / f"{'n' * 190}{i:05d}").touch()
        (mount / "inline").write_text("inline")
        (mount / "small").write_bytes(b"s" * 20_000)
        (mount / "large").write_bytes(b"l" * 300_000)
        os.symlink("target", mount / "link")
        for name in ("inline", "d"):
            os.setxattr(mount / name, "user.x", b"described" * 50)
        for name in ("inline", "small", "large"):
            with open(mount / name, "rb") as file:
                os.fsync(file.fileno())

    def look_at(self, mount):
        """Reads everything; each answer is right, or EIO. The number of errors."""
        errors = 0

        def expect(what, wanted, call, *arguments):
            nonlocal errors
            try:
                got = call(*arguments)
            except OSError as error:
                self.assertEqual(error.errno, errno.EIO, f"{what}: {error}")
                errors += 1
            else:
                self.assertEqual(got, wanted, what)

        wanted = {"inline": b"inline", "small": b"s" * 20_000, "large": b"l" * 300_000}
        for name, content in wanted.items():
            expect(name, content, (mount / name).read_bytes)
        expect("link", "target", os.readlink, mount / "link")
        for name in ("inline", "d"):
            expect("xattr", b"described" * 50, os.getxattr, mount / name, "user.x")
        expect("d", NAMES, lambda: len(set(os.listdir(mount / "d"))))
        for i in range(0, NAMES, 17):
            expect(i, 0, lambda k=i: os.stat(mount / "d" / f"{'n' * 190}{k:05d}").st_size)
        expect("new", 1, lambda: (mount / "new").write_text("x"))
        return errors

    def stores(self):
        """(name, store): one whose mount was killed, with a file open that has no name; and one
        that was left in peace."""
        store = self.world.mkfs("store", "--log-size", "1M")
        mount = self.world.mount(store, "m")
        self.make_tree(mount)
        mount.umount()  # Everything is in place, and the next log is short.
        mount = self.world.mount(store, "m")
        orphan = os.open(mount / "orphan", os.O_CREAT | os.O_RDWR)
        os.write(orphan, b"o" * 5000)
        os.unlink(mount / "orphan")
        (mount / "last").touch()
        with open(mount / "last", "rb") as last:
            os.fsync(last.fileno())
        mount.kill()
        with self.assertRaises(OSError):
            os.close(orphan)
        mount.detach()
        self.assertIn("1 deleted but not reclaimed", self.world.fsck(store).stdout)
        yield "killed", store
        # After the replay the list of orphans is in place, and cleared when they are reclaimed.
        mount = self.world.mount(store, "m")
        mount.umount()
        self.world.fsck(store)
        yield "left in peace", store

    def test_damaged_blocks(self):
        rng = harness.seeded()
        seen = set()
        for name, store in self.stores():
            for kind, blocks in sorted(blocks_by_kind(store).items()):
                seen.add(kind)
                for i in range(ROUNDS):
                    self.damage_once(name, store, kind, blocks, rng, is_served=i % 2 == 1)
        self.assertEqual(seen, {*KINDS.values(), "log chunk"})

    def damage_once(self, name, store, kind, blocks, rng, is_served):
        copy = self.world.directory / "copy"
        run("cp", "-a", "--sparse=always", store, copy)
        path, offset = rng.choice(blocks)
        damaged = copy / os.path.relpath(path, store)
        way = rng.choice(("bit", "bit", "bit", "zeros", "noise"))
        with open(damaged, "r+b") as file:
            file.seek(offset)
            block = bytearray(file.read(BLOCK))
            if way == "bit":
                at = rng.randrange(BLOCK)
                block[at] ^= 1 << rng.randrange(8)
            else:
                block[:] = bytes(BLOCK) if way == "zeros" else rng.randbytes(BLOCK)
            file.seek(offset)
            file.write(block)
        with self.subTest(store=name, kind=kind, file=str(damaged), offset=offset, way=way,
                          is_served=is_served):
            self.check_damaged(copy, kind, name == "killed", is_served)
        self.world.end_processes()
        shutil.rmtree(copy)

    def check_damaged(self, store, kind, has_log, is_served):
        checked = run(PLUMERIA, "fsck", store, check=False)
        self.assertIn(checked.returncode, (0, 4), checked.stderr)
        is_found = checked.returncode == 4
        if is_found:
            self.assertRegex(checked.stdout + checked.stderr, "damaged|not a Plumeria store")
        try:
            mount = self.world.mount(self.world.serve(store) if is_served else store, "m")
        except AssertionError as refused:
            self.assertTrue(is_found)
            self.assertRegex(str(refused), "damaged|not a Plumeria store")
            self.assertNotIn("CHECK", str(refused))
            return
        errors = self.look_at(mount)
        self.assertTrue(mount.alive(), mount.messages()[-2000:])
        if errors:
            self.assertTrue(is_found)
            self.assertIn("damaged", mount.messages())
        elif not has_log and kind not in ("orphan list", "log chunk"):
            # (A list of zeros is an empty list, and what was in a log does not count any more.)
            self.assertTrue(is_found, "fsck has not found it")
        print(f"{kind}: {'found' if is_found else 'healed'}, {errors} operations failed")
        mount.kill()
        mount.detach()

    def test_damaged_root(self):
        store = self.world.mkfs("store")
        path, offset = blocks_by_kind(store)["inode"][0]
        with open(path, "r+b") as file:
            file.seek(offset + 100)
            file.write(b"damage")
        with self.assertRaisesRegex(AssertionError, "(?s)ended with 4\n.*inode 1.*damaged"):
            self.world.mount(store, "m")

    def test_the_file_of_a_superblock_is_gone(self):
        store = self.world.mkfs("store", "--label", "kept")
        mount = self.world.mount(store, "m")
        (mount / "file").write_text("content")
        run(PLUMERIA, "snapshot", "create", mount.path, "before")
        mount.umount()
        (used, _), (spare, _) = blocks_by_kind(store)["superblock"]
        for path in (used, spare):
            os.unlink(path)
            mount = self.world.mount(store, "m")
            self.assertEqual((mount / "file").read_text(), "content")
            mount.umount()
            if path == used:
                self.assertIn("the superblock is damaged", mount.messages())
            checked = run(PLUMERIA, "fsck", store, check=False)
            self.assertEqual(checked.returncode, 4)
            self.assertIn("superblock: damaged", checked.stdout)
            self.assertEqual(run(PLUMERIA, "fsck", "--repair", store, check=False).returncode, 6)
            self.world.fsck(store)
            if path == used:
                past = self.world.mount(store, "past", "-o", "snapshot=before")
                self.assertEqual((past / "file").read_text(), "content")
                past.umount()
        shutil.copy(self.world.mkfs("other") / os.path.relpath(spare, store), spare)
        self.assertIn("spare superblock", run(PLUMERIA, "fsck", store, check=False).stdout)
        self.assertEqual(self.world.mount(store, "m").status()["store"]["label"], "kept")

    def store_left_in_peace(self):
        store = self.world.mkfs("store", "--log-size", "1M")
        mount = self.world.mount(store, "m")
        self.make_tree(mount)
        numbers = {name: os.stat(mount / name).st_ino for name in ("small", "large")}
        mount.umount()
        return store, numbers

    def repaired(self, store):
        """What the repair says, and a mount."""
        done = run(PLUMERIA, "fsck", "--repair", store, check=False)
        self.assertEqual(done.returncode, 6, done.stdout + done.stderr)
        return done.stdout, self.world.mount(store, "m")

    def test_a_copy_without_the_empty_directories(self):
        store, _ = self.store_left_in_peace()
        run(PLUMERIA, "snapshot", "create", store, "kept")
        run("find", store, "-type", "d", "-empty", "-delete")
        self.assertIn("fsck --repair", run(PLUMERIA, "fsck", store, check=False).stderr)
        self.assertEqual(self.look_at(self.repaired(store)[1]), 0)
        past = self.world.mount(store, "past", "-o", "snapshot=kept")
        self.assertEqual((past / "large").read_bytes(), b"l" * 300_000)

    def mount_without_small_blocks(self, store, inode):
        """No repair can help, so the file is named, and fails."""
        (store / f"segments/regions/{4:016x}").unlink()
        for options in (), ("--repair",):
            done = run(PLUMERIA, "fsck", *options, store, check=False)
            self.assertEqual(done.returncode, 8)
            self.assertIn(f"unreadable: inode {inode} (/small)", done.stdout)
        mount = self.world.mount(store, "m")
        self.assertErrno(errno.EIO, (mount / "small").read_bytes)
        return mount

    def test_the_file_of_the_small_blocks_is_gone(self):
        store, numbers = self.store_left_in_peace()
        self.mount_without_small_blocks(store, numbers["small"])

    def test_a_log_does_not_hide_that(self):
        store, numbers = self.store_left_in_peace()
        mount = self.world.mount(store, "m")
        with open(mount / "logged", "wb", buffering=0) as file:
            file.write(b"g" * 20_000)
            os.fsync(file.fileno())
        mount.kill()
        mount.detach()
        mount = self.mount_without_small_blocks(store, numbers["small"])
        self.assertEqual((mount / "logged").read_bytes(), b"g" * 20_000)

    def test_the_content_of_a_large_file_outlives_its_inode(self):
        store, numbers = self.store_left_in_peace()
        with open(store / f"segments/regions/{2:016x}", "r+b") as inodes:
            os.pwrite(inodes.fileno(), b"xx", numbers["large"] * BLOCK + 3000)
        said, mount = self.repaired(store)
        self.assertIn("is lost (/large)", said)
        found, = (mount / "lost+found").iterdir()
        self.assertEqual(found.read_bytes().rstrip(b"\0"), b"l" * 300_000)

    def test_repair(self):
        rng = harness.seeded()
        for name, store in self.stores():
            for kind, blocks in sorted(blocks_by_kind(store).items()):
                for _ in range(ROUNDS):
                    with self.subTest(store=name, kind=kind):
                        self.repair_once(store, kind, blocks, rng)

    def repair_once(self, store, kind, blocks, rng):
        copy = self.world.directory / "copy"
        run("cp", "-a", "--sparse=always", store, copy)
        path, offset = rng.choice(blocks)
        with open(copy / os.path.relpath(path, store), "r+b") as file:
            file.seek(offset)
            file.write(rng.choice((bytes(BLOCK), rng.randbytes(BLOCK))))
        repair = [PLUMERIA, "fsck", "--repair", copy]
        # Killed or stopped somewhere, it is begun again.
        for end in (signal.SIGINT, signal.SIGKILL):
            stopped = subprocess.Popen(repair, stdout=subprocess.DEVNULL,
                                       stderr=subprocess.PIPE, text=True)
            time.sleep(rng.random() * 0.05)
            stopped.send_signal(end)
            said = stopped.communicate(timeout=60)[1]
            self.assertIn(stopped.returncode, (0, 1, 6, -end), said)
            if stopped.returncode == 1:
                self.assertIn("stopped", said)
        done = run(*repair, check=False, timeout=300)
        self.assertIn(done.returncode, (0, 6), done.stderr)
        self.assertTrue(done.stdout.endswith(f"{copy}: clean\n"), done.stdout)
        self.assertEqual(run(*repair).returncode, 0)
        self.world.fsck(copy)
        mount = self.world.mount(copy, "m")
        self.assertEqual(run(*repair, check=False).returncode, 3)
        # What is there is right.
        names = set(os.listdir(mount.path)) - {"lost+found"}
        for name, content in {"inline": b"inline", "small": b"s" * 20_000,
                              "large": b"l" * 300_000}.items():
            if name in names:
                self.assertEqual((mount / name).read_bytes(), content)
        if kind not in ("inode", "directory leaf"):
            self.assertGreaterEqual(names, {"d", "inline", "small", "large", "link"})
            self.assertEqual(len(os.listdir(mount / "d")), NAMES)
        (mount / "new").write_text("x")
        for directory, _, files in os.walk(mount.path):
            for name in files:
                os.lstat(os.path.join(directory, name))
        mount.umount()
        self.world.fsck(copy)
        print(f"{kind}: {done.stdout.splitlines()[-2]}")
        shutil.rmtree(copy)

    def test_lost_write_of_an_allocation_group_harms_no_file(self):
        store = self.world.mkfs("store", "--log-size", "1M")
        groups = store / "segments/regions" / f"{1:016x}"
        older = groups.read_bytes()
        mount = self.world.mount(store, "m")
        self.make_tree(mount)
        (mount / "doomed").touch()
        mount.umount()
        groups.write_bytes(older)
        mount = self.world.mount(store, "m")
        (mount / "doomed").unlink()
        for size in (100, 20_000, 300_000):
            with open(mount / "new", "wb", buffering=0) as file:
                file.write(b"n" * size)
                os.fsync(file.fileno())
            (mount / "new").unlink()
        self.assertEqual(self.look_at(mount), 0)
        mount.umount()
        self.assertIn("allocation group 0 (a write was lost",
                      run(PLUMERIA, "fsck", store, check=False).stdout)
        self.assertEqual(run(PLUMERIA, "fsck", "--repair", store, check=False).returncode, 6)

    def test_missing_host_file_is_named_but_holes_are_not(self):
        store = self.world.mkfs("store", "--log-size", "1M")
        mount = self.world.mount(store, "m")
        self.make_tree(mount)
        run("fallocate", "-l", "9M", mount / "preallocated")
        for name in ("filled", "removed"):
            run("fallocate", "-l", "200K", mount / name)
        with open(mount / "sparse", "wb") as file:
            os.pwrite(file.fileno(), b"x", 20 << 20)
        run(PLUMERIA, "snapshot", "create", mount.path, "night")
        for name in ("filled", "removed"):
            run("dd", "if=/dev/urandom", f"of={mount / name}", "bs=200K", "count=1",
                "conv=notrunc,fsync")
        (mount / "removed").unlink()
        (mount / "preallocated").write_bytes(b"changed")
        mount.umount()
        copy = store.with_name("copy")
        run("bash", "-ec", '"$0" snapshot send "$1" night | "$0" snapshot receive "$2"; '
            '"$0" fsck "$2"; "$0" fsck "$2" --snapshot night; '
            '"$0" snapshot send "$2" night >/dev/null', PLUMERIA, store, copy)
        for one in (store, copy):
            self.lose_host_file(one)

    def lose_host_file(self, store):
        commands = (["fsck", store], ["fsck", store, "--snapshot", "night"],
                    ["snapshot", "send", store, "night"])
        for code in (0, 8):
            for words in commands:
                done = subprocess.run([PLUMERIA, *words], capture_output=True, check=False)
                self.assertEqual(done.returncode, code if words[0] == "fsck" else code and 4, words)
                if words[0] == "fsck":
                    self.assertEqual(b"(/large)" in done.stdout, code == 8)
            (store / "segments/00/8000000000000000").unlink(missing_ok=True)
            run(PLUMERIA, "snapshot", "rollback", store, "night")
        shutil.rmtree(store / "segments/00")
        self.assertIn("night", run(PLUMERIA, "snapshot", "list", store).stdout)
        for flag in ("", "--force"):
            done = run("bash", "-c",
                       '"$0" snapshot send "$1" night $3 | "$0" snapshot receive "$2"',
                       PLUMERIA, store, f"{store}.rest", flag, check=False)
            self.assertEqual(done.returncode == 0, flag == "--force")

    def test_damaged_files_of_the_store_itself(self):
        rng = random.Random(5)
        store = self.world.mkfs("store", "--log-size", "1M")
        mount = self.world.mount(store, "m")
        self.make_tree(mount)
        mount.umount()
        for name in OWN_FILES:
            whole = (store / name).read_bytes()
            places = range(len(whole))
            # The bytes that mean something (docs/reference/format.md, "Slot file").
            if name != "store":
                slots = (0, len(whole) // 2)
                places = [at for slot in slots for at in
                          range(slot, slot + 32 + struct.unpack_from("<Q", whole, slot + 16)[0])]
            for _ in range(4 * ROUNDS):
                damaged = bytearray(whole)
                at = rng.choice(places)
                damaged[at] ^= 1 << rng.randrange(8)
                (store / name).write_bytes(damaged)
                with self.subTest(file=name, at=at):
                    checked = run(PLUMERIA, "fsck", store, check=False)
                    if checked.returncode == 0:
                        self.assertEqual(name, "state")  # Of its two slots one is enough.
                        self.assertIn(f"torn or damaged: {store}/state", checked.stdout)
                    else:
                        self.assertEqual(checked.returncode, 4)
                        self.assertIn(f"{store}/{name}" if name != "store" else str(store),
                                      checked.stderr)
                        done = run(PLUMERIA, "mount", store, mount.path, check=False)
                        self.assertEqual(done.returncode, 4, done.stderr)
                (store / name).write_bytes(whole)
        mount = self.world.mount(store, "m")
        self.assertEqual(self.look_at(mount), 0)
        mount.umount()
        self.world.fsck(store)


if __name__ == "__main__":
    harness.main()
