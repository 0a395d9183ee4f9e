#!/usr/bin/env python3
"""The packages replace the single package of 1.1.0, which had the library and its headers too.

    upgrade_test.py BUILD_DIRECTORY       needs root, and the history of the repository

The old package is made by the CPack rules of that release, so it has the real files, conffiles and
scripts. Only its binaries are today's, because dpkg does not look into them.
"""
import pathlib
import re
import sys
import tempfile
import unittest

import packages
from packages import TREE, run

PREPARE = """
dpkg -i /tmp/deb/old/plumeria_*.deb
echo '# edited' >>/etc/logrotate.d/plumeria
cc /usr/share/doc/plumeria/examples/lock.c $(pkg-config --cflags --libs plumeria-lock) -o /tmp/lock
cd /tmp/deb/new
"""
CHECK = """
[ -z "$(dpkg --audit)" ]
dpkg --compare-versions "$(dpkg-query -W -f '${Version}' plumeria)" gt 1.1.0
grep -q edited /etc/logrotate.d/plumeria
[ -z "$(dpkg --verify libplumeria-lock1 libplumeria-lock-dev plumeria-csi)" ]
[ ! -e /usr/lib/libplumeria-lock.so.1 ]
ldd /tmp/lock | grep 'libplumeria-lock.so.1 => /'
plumeria --version
"""
NEW = " ".join(f"./{name}_*.deb" for name in packages.NAMES)


def make_old_package(work):
    commit, = re.findall(r"(?m)^1\.1\.0 (\w+)", (TREE / "RELEASES").read_text())
    run("git", "-c", f"safe.directory={TREE}", "archive", "--prefix=tree/", "-o", work / "tree.tar",
        commit, cwd=TREE)
    run("tar", "xf", "tree.tar", cwd=work)
    run("cmake", "-G", "Ninja", "-S", work / "tree", "-B", work / "build")
    run("cp", "-a", BUILD / "plumeria", *BUILD.glob("libplumeria-lock.so*"), work / "build")
    run("cpack", "-B", work / "old", cwd=work / "build")


class Upgrade(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.work = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        make_old_package(cls.work)
        packages.make(BUILD, cls.work / "new")

    def check(self, upgrade):
        run(TREE / "tests/install/layer", self.work, "sh", "-exc", PREPARE + upgrade + CHECK)

    def test_by_apt(self):
        self.check(f"apt-get install -y --no-install-recommends {NEW}")

    def test_by_dpkg_with_the_library_first(self):
        self.check("dpkg --auto-deconfigure -i libplumeria-lock1_*.deb libplumeria-lock-dev_*.deb "
                   "plumeria-csi_*.deb plumeria_*.deb")


if __name__ == "__main__":
    BUILD = pathlib.Path(sys.argv.pop(1)).resolve()
    unittest.main(verbosity=2)
