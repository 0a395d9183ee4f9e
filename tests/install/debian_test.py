#!/usr/bin/env python3
"""debian/ agrees with the files that say the same for other builds."""
import re
import unittest

from packages import TREE, run

# What ./run installs and a build of the packages does not need.
NOT_FOR_PACKAGES = {"ccache", "git", "ca-certificates", "fuse3", "procps",
                    "libbenchmark-dev", "libgmock-dev", "libgtest-dev"}


def changelog(field):
    return run("dpkg-parsechangelog", "--show-field", field, cwd=TREE).stdout.strip()


class Debian(unittest.TestCase):
    def test_the_changelog_has_the_version_of_the_programs(self):
        """Between releases it has a suffix, so that apt prefers it to the last release."""
        version, = re.findall(r"project\(plumeria VERSION (\S+)",
                              (TREE / "CMakeLists.txt").read_text())
        suffix = "+dev" if changelog("Distribution") == "UNRELEASED" else ""
        self.assertEqual(changelog("Version"), version + suffix)

    def test_the_packages_are_built_with_the_libraries_of_other_builds(self):
        field, = re.findall(r"(?m)^Build-Depends:((?:\n .*)+)",
                            (TREE / "debian/control").read_text())
        listed = run("bash", "-c", '. tools/packages.sh; echo "$packages_build $packages_csi"',
                     cwd=TREE).stdout.split()
        tools = {"cmake", "debhelper-compat", "g++"}
        self.assertEqual(set(re.findall(r"(?m)^ ([^ ,]+)", field)) - tools,
                         set(listed) - NOT_FOR_PACKAGES)


if __name__ == "__main__":
    unittest.main(verbosity=2)
