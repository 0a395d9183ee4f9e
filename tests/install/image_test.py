#!/usr/bin/env python3
"""The Containerfile builds, and the program in the image mounts, and reads the keys of Ceph 20.

Needs root, and a mirror of Debian.

Environment:
  PLUMERIA_IMAGE    An archive of tools/image. By default one is made, which compiles the programs.
"""
import base64
import json
import os
import pathlib
import re
import struct
import tempfile
import unittest

from packages import TREE, run

KEY_TYPE_AES256K = 2


class Image(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        work = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory(dir="/var/tmp")))
        cls.archive = os.environ.get("PLUMERIA_IMAGE")
        if not cls.archive:
            cls.archive = work / "image.tar"
            run(TREE / "tools/image", "-o", cls.archive, timeout=None)

        def buildah(*arguments):
            return run("buildah", "--root", work / "storage", "--runroot", work / "run",
                       "--storage-driver", "vfs", *arguments).stdout.strip()
        container = buildah("from", f"docker-archive:{cls.archive}")
        cls.root = pathlib.Path(buildah("mount", container))
        cls.config = json.loads(buildah("inspect", container))["OCIv1"]["config"]

    def inside(self, *command):
        done = run(TREE / "tools/in_root", self.root, *command, timeout=120)
        return done.stdout + done.stderr

    def test_it_starts_the_program(self):
        said = self.inside("env", "-i", *self.config["Env"], *self.config["Entrypoint"],
                           *self.config["Cmd"])
        self.assertIn("Usage: plumeria", said)

    def test_it_has_the_name_that_the_manifests_use_and_the_driver(self):
        version, = re.findall(r"newTag: ([\d.]+)",
                              (TREE / "share/kubernetes/base/kustomization.yaml").read_text())
        manifest, = json.loads(run("tar", "xOf", self.archive, "manifest.json").stdout)
        self.assertEqual(manifest["RepoTags"], [f"localhost/plumeria:{version}"])
        for program in "plumeria", "plumeria-csi":
            self.assertIn(version, self.inside(program, "--version"))

    def test_it_mounts(self):
        said = self.inside("sh", "-ec", """
            plumeria mkfs /srv/store; plumeria mount /srv/store /mnt; echo hello >/mnt/file
            plumeria umount /mnt; [ ! -e /mnt/file ]
            plumeria mount /srv/store /mnt; cat /mnt/file; plumeria umount /mnt""")
        self.assertIn("hello\n", said)

    def test_its_librados_reads_a_key_of_ceph_20(self):
        key = base64.b64encode(struct.pack("<HQH", KEY_TYPE_AES256K, 0, 32) + os.urandom(32))
        (self.root / "tmp/keyring").write_bytes(b"[client.admin]\nkey = %s\n" % key)
        (self.root / "tmp/conf").write_text("[global]\nmon_host = v2:127.0.0.1:1\n")
        said = self.inside("sh", "-c", "! plumeria mount rados://pool/name /mnt --timeout 3 "
                           "--ceph-conf /tmp/conf --ceph-keyring /tmp/keyring")
        self.assertIn("no answer from the monitors", said)


if __name__ == "__main__":
    unittest.main(verbosity=2)
