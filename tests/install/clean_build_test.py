#!/usr/bin/env python3
"""The packages are built on a minimal Debian that gets nothing but the Build-Depends, and then pass
package_test.py there, with the lintian of that release.

    clean_build_test.py bookworm|trixie       needs root, and a mirror of Debian
"""
import pathlib
import subprocess
import sys
import tempfile

from packages import TREE

FOR_THE_TEST = ["fuse3", "lintian", "man-db", "python3", "systemd"]


def main(suite):
    with tempfile.TemporaryDirectory(prefix="plumeria-clean-build-", dir="/var/tmp") as work:
        root = pathlib.Path(work) / suite
        for command in (
                ["tools/debian_root", suite, root, "build-essential"],
                ["tools/in_root", root, "tools/deb", "-o", "/var/tmp/packages"],
                ["tools/debian_root", suite, root, *FOR_THE_TEST],
                ["tools/in_root", root, "python3", "-B", "tests/install/package_test.py",
                 "/var/tmp/packages"]):
            subprocess.run(command, cwd=TREE, check=True)


if __name__ == "__main__":
    main(sys.argv[1])
