#!/usr/bin/env python3
"""This program and earlier releases use each other's stores, logs and streams."""
import hashlib
import os
import shutil
import stat

import harness
from harness import PLUMERIA, earlier, run
from harness.loads import write_synced
from harness.quotas import counted, usage


def fill(top):
    """One of everything that has a form of its own on the disk."""
    (top / "many").mkdir(parents=True)
    for number in range(150):
        (top / f"many/a rather long name {number}").touch()
    for name, size in (("inline", 100), ("small", 30_000), ("large", 5_000_000)):
        write_synced(top / name, os.urandom(size))
    with open(top / "sparse", "wb") as file:
        file.seek(20_000_000)
        file.write(b"end")
    os.link(top / "small", top / "many/link")
    os.symlink("many/link", top / "symlink")
    os.symlink("x" * 4095, top / "long symlink")
    os.mkfifo(top / "fifo")
    os.chown(top / "inline", 12, 34)
    os.setxattr(top / "large", "user.long", os.urandom(3000))
    os.setxattr(top / "small", "user.chain", os.urandom(20_000))


def change(top):
    write_synced(top / "large", os.urandom(5000), 0)
    write_synced(top / "small", os.urandom(5000), os.O_APPEND)
    os.truncate(top / "sparse", 100_000)
    os.rename(top / "inline", top / "many/moved")
    os.unlink(top / "fifo")


def tree(top):
    def describe(path):
        found, content = path.lstat(), None
        if stat.S_ISREG(found.st_mode):
            content = (hashlib.md5(path.read_bytes()).hexdigest(),
                       {name: os.getxattr(path, name) for name in os.listxattr(path)})
        elif stat.S_ISLNK(found.st_mode):
            content = os.readlink(path)
        return found.st_mode, found.st_nlink, found.st_uid, found.st_gid, found.st_mtime_ns, content
    return {str(path.relative_to(top)): describe(path) for path in top.rglob("*")}


class LastRelease(harness.Case):
    seconds = 600
    version = earlier.LAST

    @classmethod
    def setUpClass(cls):
        cls.previous = earlier.program(cls.version)

    def start(self, program):
        """The earlier release makes a store, and `program` serves, mounts and fills it."""
        self.maker = program
        with earlier.running(self.previous):
            self.store = self.world.mkfs("store", "--log-size", "8M")
        with earlier.running(program):
            self.server = self.world.serve(self.store)
            self.first = self.world.mount(self.server, "first")
        fill(self.first / "d")

    def make_snapshots_and_stop(self):
        """Returns the tree of each. The second is also that of the store."""
        trees = {}
        for name in ("monday", "tuesday"):
            if trees:
                change(self.first / "d")
            run(self.maker, "snapshot", "create", self.first.path, name)
            trees[name] = tree(self.first.path)
        with earlier.running(self.maker):
            self.first.umount()
        self.server.stop()
        return trees

    def check_and_use(self, store, present, snapshots=None):
        server = self.world.serve(store)
        mount = self.world.mount(server, "second")
        self.assertEqual(tree(mount.path), present)
        run(harness.PLUMERIA, "scrub", mount.path, "--data")
        fill(mount / "e")
        run(harness.PLUMERIA, "quota", "set", mount / "e", "--bytes", "1G")
        shutil.rmtree(mount / "d")
        for name, expected in (snapshots or {}).items():
            self.assertEqual(tree(mount / ".snapshots" / name), expected, name)
        mount.umount()
        server.stop()
        self.world.fsck(store)

    def check_unreplayed_log(self, writer, reader):
        self.start(writer)
        change(self.first / "d")
        run(writer, "sync", self.first.path)
        expected = tree(self.first.path)
        self.first.kill()
        self.server.kill()
        with earlier.running(reader):
            self.assertRegex(self.world.fsck(self.store).stdout, r"which change [1-9]\d* blocks")
            self.check_and_use(self.store, expected)

    def check_streams(self, sender, receiver):
        self.start(self.previous)
        trees, copy = self.make_snapshots_and_stop(), f"{self.store}-copy"
        for which in ("monday", "tuesday --since monday"):
            run("bash", "-o", "pipefail", "-c",
                f'"$0" snapshot send "$1" {which} | "$2" snapshot receive "$3"',
                sender, self.store, receiver, copy)
        self.check_and_use(copy, trees["tuesday"], trees)

    def test_its_store_with_an_unreplayed_log(self):
        self.check_unreplayed_log(self.previous, PLUMERIA)

    def test_it_takes_its_store_back_with_an_unreplayed_log_of_this_program(self):
        self.check_unreplayed_log(PLUMERIA, self.previous)

    def test_its_store_with_snapshots_before_and_after_an_upgrade(self):
        self.start(self.previous)
        trees = self.make_snapshots_and_stop()
        self.check_and_use(self.store, trees["tuesday"], trees)
        run(PLUMERIA, "upgrade", self.store)
        run(PLUMERIA, "snapshot", "rollback", self.store, "monday")
        self.check_and_use(self.store, trees["monday"], trees)

    def test_its_store_with_a_quota(self):
        self.start(self.previous)
        run(self.previous, "quota", "set", self.first / "d", "--bytes", "1G")
        before = usage(self.first / "d")
        self.first.umount()
        self.server.stop()
        mount = self.world.mount(self.store, "second")
        self.assertEqual(usage(mount / "d"), before)
        change(mount / "d")
        for name in ("large", "small", "many/link"):  # counted() knows no extended attributes.
            os.unlink(mount / "d" / name)
        self.assertEqual(usage(mount / "d"), counted(mount / "d"))
        mount.umount()
        self.world.fsck(self.store)

    def test_its_streams(self):
        self.check_streams(self.previous, PLUMERIA)

    def test_a_copy_that_it_has_received(self):
        self.check_streams(PLUMERIA, self.previous)


class OldestRelease(LastRelease):
    version = earlier.OLDEST

    def test_it_refuses_a_new_store(self):
        store = self.world.mkfs()
        done = run(self.previous, "fsck", store, check=False)
        self.assertNotEqual(done.returncode, 0)
        self.assertIn("upgrade this program", done.stdout + done.stderr)
        self.world.fsck(store)


if __name__ == "__main__":
    harness.main()
