#!/usr/bin/env python3
"""The archive of tools/image is an OCI image whose program mounts, and reads the keys of Ceph 20.

    image_test.py BUILD_DIRECTORY     needs root, and a mirror of Debian
"""
import base64
import json
import os
import pathlib
import struct
import subprocess
import sys
import tempfile
import unittest

TREE = pathlib.Path(__file__).resolve().parents[2]
KEY_TYPE_AES256K = 2


def run(*command, **options):
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                          check=False, **options)
    assert done.returncode == 0, f"{command}: exit {done.returncode}\n{done.stdout}"
    return done.stdout


class Image(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        work = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory(dir="/var/tmp")))
        run("cpack", "-G", "DEB", "-B", work, cwd=BUILD)
        package, = work.glob("plumeria_*.deb")
        cls.version = package.name.split("_")[1]
        run(TREE / "tools/image", "-o", work / "image.tar", package)
        run("tar", "xf", "image.tar", "--one-top-level=layout", cwd=work)
        # This also verifies every digest.
        run("umoci", "unpack", "--image", f"layout:{cls.version}", "bundle", cwd=work)
        cls.bundle = work / "bundle"

    def inside(self, *command):
        return run(TREE / "tools/in_root", self.bundle / "rootfs", *command, timeout=120)

    def test_it_starts_the_program(self):
        process = json.loads((self.bundle / "config.json").read_text())["process"]
        said = self.inside("env", "-i", *process["env"], *process["args"])
        self.assertIn("Usage: plumeria", said)
        self.assertIn(self.version, self.inside("plumeria", "--version"))

    def test_it_mounts(self):
        said = self.inside("sh", "-ec", """
            plumeria mkfs /srv/store; plumeria mount /srv/store /mnt; echo hello >/mnt/file
            plumeria umount /mnt; [ ! -e /mnt/file ]
            plumeria mount /srv/store /mnt; cat /mnt/file; plumeria umount /mnt""")
        self.assertIn("hello\n", said)

    def test_its_librados_reads_a_key_of_ceph_20(self):
        key = base64.b64encode(struct.pack("<HQH", KEY_TYPE_AES256K, 0, 32) + os.urandom(32))
        (self.bundle / "rootfs/tmp/keyring").write_bytes(b"[client.admin]\nkey = %s\n" % key)
        (self.bundle / "rootfs/tmp/conf").write_text("[global]\nmon_host = v2:127.0.0.1:1\n")
        said = self.inside("sh", "-c", "! plumeria mount rados://pool/name /mnt --timeout 3 "
                           "--ceph-conf /tmp/conf --ceph-keyring /tmp/keyring")
        self.assertIn("no answer from the monitors", said)


if __name__ == "__main__":
    BUILD = sys.argv.pop(1)
    unittest.main(verbosity=2)
