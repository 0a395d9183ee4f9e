#!/usr/bin/env python3
"""A librados that knows only keys of the type aes meets a new cluster of the Ceph in
PLUMERIA_CEPH_ROOT, and its administrator follows the guide. tests/ceph/release runs this."""
import os
import re

import harness
from harness import PLUMERIA, TREE, run

STORE = "rados://plumeria/home"
UNREADABLE = "has the type aes256k, which this librados cannot read"


class Keys(harness.Case):
    seconds = 600

    def setUp(self):
        super().setUp()
        self.root, self.cluster = os.environ.pop("PLUMERIA_CEPH_ROOT"), self.world.directory
        self.keyring = self.cluster / "ceph.client.plumeria.keyring"
        os.environ["CEPH_CONF"] = str(self.cluster / "ceph.conf")
        self.addCleanup(run, TREE / "tests/ceph/stop", self.cluster)
        self.at_cluster(f"tests/ceph/start {self.cluster} --no-manager --pgs 4")

    def at_cluster(self, script):
        run(TREE / "tools/in_root", "--share-pids", "--bind", self.cluster, self.root, "sh", "-ec",
            script, timeout=300)

    def follow_guide(self, beginning):
        block, = re.findall(rf"(?s)\n\n +({beginning}.*?)\n\n",
                            (TREE / "docs/guide/pool.md").read_text())
        self.at_cluster(block.replace("/etc/ceph", str(self.cluster)))

    def test_from_the_first_command_to_a_rotation(self):
        def logs(pattern):
            self.eventually(lambda: re.search(pattern, mount.messages()), 90, pattern)
        self.assertIn(UNREADABLE, run(PLUMERIA, "mkfs", STORE, check=False).stderr)
        self.follow_guide("ceph mon set auth_allowed_ciphers")
        # The keys of other users do not matter.
        self.at_cluster(f"cat {self.cluster}/keyring >>{self.keyring}")
        user = "--ceph-user", "plumeria", "--ceph-keyring", self.keyring
        run(PLUMERIA, "mkfs", STORE, *user)
        mount = self.world.mount(STORE, "a", *user)
        (mount / "before").write_text("1")

        self.at_cluster(f"ceph-authtool -C {self.keyring} --gen-key --name client.plumeria")
        logs(f"{UNREADABLE}.*the former key stays in use")
        self.at_cluster(f"ceph auth rotate client.plumeria -o {self.keyring}")
        logs(rf"{UNREADABLE}.*\)\n")
        self.follow_guide("ceph auth rotate")
        logs("connected to Ceph anew, because the key has changed")
        (mount / "after").write_text("2")
        other = self.world.mount(STORE, "b", *user)
        self.assertEqual([(other / name).read_text() for name in ("before", "after")], ["1", "2"])
        other.umount()
        mount.umount()
        run(PLUMERIA, "fsck", STORE, *user)

        self.at_cluster("ceph mon set auth_allowed_ciphers aes256k")
        self.assertRegex(run(PLUMERIA, "status", STORE, *user, check=False).stderr,
                         "refuse the key.*auth_allowed_ciphers")


if __name__ == "__main__":
    harness.main()
