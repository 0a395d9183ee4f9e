"""What must hold for a sample of an earlier program (samples.py), in a directory or on a pool."""
import errno
import json
import os
import shutil

import harness
from harness import PLUMERIA, run
from harness.quotas import quota, usage
from harness.samples import SNAPSHOTS, change, fill, pipe, put, quotas, tree


def needs_offline_upgrade(manifest):
    return tuple(map(int, manifest["version"].split("."))) < (1, 3)


def upgrade(store):
    return json.loads(run(PLUMERIA, "upgrade", store, "--json").stdout)


class SampleCase(harness.Case):
    maxDiff = 4000
    mount_options = ("-o", "noatime")  # tree() has the access times, and reads every file.

    def check_sample(self, store, streams, manifest):
        """Returns the report of the store's upgrade."""
        if needs_offline_upgrade(manifest):
            self.check_before_upgrade(store, manifest)
        else:  # It needs no upgrade, and gets none until the lease of its dead mount has ended.
            self.check_unused(store, manifest["tree"], manifest["snapshots"])
        copy = self.receive(store, streams, manifest)
        report = upgrade(store)
        self.assertTrue(report["changed"])
        self.assertFalse(upgrade(store)["changed"])
        self.world.fsck(store)
        self.check_lost_data_are_noticed(store)

        mount = self.world.mount(store, "new")
        self.check_trees(mount, manifest["tree"], manifest["snapshots"])
        self.check_quotas(mount, manifest["quotas"])
        change(mount / "tree", 4)
        fill(mount / "fresh")
        shutil.rmtree(mount / "tree/shared")
        run(PLUMERIA, "snapshot", "create", mount.path, "wednesday")
        snapshots = manifest["snapshots"] | {"wednesday": tree(mount.path)}
        run(PLUMERIA, "scrub", mount.path, "--data")
        mount.umount()
        self.world.fsck(store)

        # The stream has what the earlier program has changed since its last snapshot, too.
        pipe('"$0" snapshot send "$1" wednesday --since tuesday | "$0" snapshot receive "$2"',
             store, copy)
        self.check_unused(copy, snapshots["wednesday"], snapshots)

        run(PLUMERIA, "snapshot", "rollback", store, "monday")
        self.check_unused(store, snapshots["monday"], snapshots)
        upgrade(store)
        self.check_lost_data_are_noticed(store)
        return report

    def check_before_upgrade(self, store, manifest):
        """Commands that only read work, the others tell what to do, and none changes a byte."""
        def files():
            return {} if harness.ON_A_POOL else tree_of_host(store)

        before, point = files(), self.world.directory / "refused"
        point.mkdir()
        daemon = "lockd" if harness.ON_A_POOL else "serve"
        for words in (("mount", store, point, "--foreground"), (daemon, store, "--foreground"),
                      ("snapshot", "create", store, "refused")):
            done = run(PLUMERIA, *words, check=False)
            self.assertEqual(done.returncode, 4, done.stderr)
            self.assertIn(f"`plumeria upgrade {store}`", done.stderr)
        self.assertRegex(self.world.fsck(store).stdout, r"which change [1-9]\d* blocks")
        self.assertRegex(run(PLUMERIA, "snapshot", "list", store).stdout, "(?s)monday.*tuesday")
        if not harness.ON_A_POOL:
            mount = self.world.mount(store, "read-only", "-o", "ro")
            self.check_trees(mount, manifest["tree"], manifest["snapshots"])
            mount.umount()
        self.assertEqual(files(), before)

    def receive(self, store, streams, manifest):
        """This program sends the streams if the earlier one could not."""
        copy = f"{store}-copy"
        for name, since in zip(SNAPSHOTS, ("", "--since monday"), strict=True):
            stream = streams / f"{name}.stream"
            if not manifest["has_streams"]:
                pipe(f'"$0" snapshot send "$1" {name} {since} >"$2"', store, stream)
            pipe('"$0" snapshot receive "$1" <"$2"', copy, stream)
            self.check_unused(copy, manifest["snapshots"][name], {})
        upgrade(copy)  # It must not count as a change, which would keep further streams out.
        self.check_lost_data_are_noticed(copy)
        return copy

    def check_trees(self, mount, present, snapshots):
        self.assertEqual(tree(mount.path), present)
        for name, expected in snapshots.items():
            self.assertEqual(tree(mount / ".snapshots" / name), expected, name)
        if snapshots:
            self.assertCountEqual(os.listdir(mount / ".snapshots"), snapshots)

    def check_unused(self, store, present, snapshots):
        self.world.fsck(store)
        mount = self.world.mount(store, "checked")
        self.check_trees(mount, present, snapshots)
        mount.umount()

    def check_quotas(self, mount, before):
        def without_bytes(found):
            return {path: one | {"bytes_used": 0} for path, one in found.items()}

        self.eventually(lambda: without_bytes(quotas(mount.path)) == without_bytes(before), 30,
                        "the quotas are as they were, and the file that was open is freed")
        for path, one in before.items():
            top = mount / path.lstrip("/")
            charged = usage(top)
            if one["bytes_used"] == one["bytes_limit"]:  # It may be above its limit now.
                self.assertErrno(errno.EDQUOT, put, top / "more", 1)
                (top / "doomed").unlink()
                self.eventually(lambda top=top, n=charged[1]: usage(top)[1] < n, 30, "it is freed")
                charged = usage(top)
            quota("remove", top)
            quota("set", top, "--bytes", "1G")
            self.assertEqual(charged, usage(top), "this program counts otherwise")

    def check_lost_data_are_noticed(self, store):
        if harness.ON_A_POOL:
            return
        damaged = self.world.directory / "damaged"
        run("cp", "--archive", store, damaged)
        small_blocks = damaged / "segments/regions/0000000000000004"
        for path in (small_blocks, *damaged.glob("segments/??/*")):
            os.truncate(path, 0)
        mount = self.world.mount(damaged, "checked")
        for name in ("small", "large", "sparse", "ends in a hole"):
            self.assertErrno(errno.EIO, (mount / "tree" / name).read_bytes)
        mount.umount()
        shutil.rmtree(damaged)


def tree_of_host(store):
    return {path: path.read_bytes() for path in store.rglob("*") if path.is_file()}
