#!/usr/bin/env python3
"""This program opens the stores and the streams that each earlier release has made."""
import hashlib
import os
import shutil
import stat

import harness
from harness import PLUMERIA, earlier, run
from harness.loads import write_synced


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


class EarlierVersion:
    """To be mixed into a harness.Case that has a `version`."""
    seconds = 600

    @classmethod
    def setUpClass(cls):
        cls.earlier = earlier.program(cls.version)

    def setUp(self):
        super().setUp()
        with earlier.running(self.earlier):
            self.store = self.world.mkfs("store", "--log-size", "8M")
            self.server = self.world.serve(self.store)
            self.old = self.world.mount(self.server, "old")
        self.assertEqual(self.old.status()["version"], self.version)
        fill(self.old / "d")

    def make_snapshots_and_stop(self):
        """Returns the tree of each. The second is also that of the store."""
        trees = {}
        for name in ("monday", "tuesday"):
            if trees:
                change(self.old / "d")
            run(self.earlier, "snapshot", "create", self.old.path, name)
            trees[name] = tree(self.old.path)
        with earlier.running(self.earlier):
            self.old.umount()
        self.server.stop()
        return trees

    def check_and_use(self, store, present, snapshots=None):
        server = self.world.serve(store)
        mount = self.world.mount(server, "new")
        self.assertEqual(tree(mount.path), present)
        run(PLUMERIA, "scrub", mount.path, "--data")
        fill(mount / "e")
        shutil.rmtree(mount / "d")
        for name, expected in (snapshots or {}).items():
            self.assertEqual(tree(mount / ".snapshots" / name), expected, name)
        mount.umount()
        server.stop()
        self.world.fsck(store)

    def test_a_store_with_an_unreplayed_log(self):
        change(self.old / "d")
        run(self.earlier, "sync", self.old.path)
        expected = tree(self.old.path)
        self.old.kill()
        self.server.kill()
        self.assertRegex(self.world.fsck(self.store).stdout, r"which change [1-9]\d* blocks")
        self.check_and_use(self.store, expected)

    def test_a_store_with_snapshots_before_and_after_its_upgrade(self):
        trees = self.make_snapshots_and_stop()
        self.check_and_use(self.store, trees["tuesday"], trees)
        run(PLUMERIA, "upgrade", self.store)
        run(PLUMERIA, "snapshot", "rollback", self.store, "monday")
        self.check_and_use(self.store, trees["monday"], trees)

    def test_a_full_and_an_incremental_stream(self):
        trees, copy = self.make_snapshots_and_stop(), f"{self.store}-copy"
        for which in ("monday", "tuesday --since monday"):
            run("bash", "-o", "pipefail", "-c",
                f'"$0" snapshot send "$1" {which} | "$2" snapshot receive "$3"',
                self.earlier, self.store, PLUMERIA, copy)
        self.check_and_use(copy, trees["tuesday"], trees)


for release in earlier.COMMITS:
    case = "Version" + release.replace(".", "_")
    globals()[case] = type(case, (EarlierVersion, harness.Case), {"version": release})

if __name__ == "__main__":
    harness.main()
