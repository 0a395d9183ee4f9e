#!/usr/bin/env python3
"""Only a pool needs librados, and it says what is wrong with the one that is there."""
import os
import pathlib

import harness
from harness import PLUMERIA, run

NAME = "librados.so.2"


def installed():
    listed = run("/sbin/ldconfig", "-p").stdout.splitlines()
    return next(pathlib.Path(line.split()[-1]).resolve() for line in listed if NAME + " " in line)


class Librados(harness.Case):
    def beside(self, library, *arguments):
        """Runs the program where librados has these bytes."""
        (self.world.directory / NAME).write_bytes(library)
        return run(PLUMERIA, *arguments, check=False,
                   env={**os.environ, "LD_LIBRARY_PATH": str(self.world.directory)})

    def open_pool(self, library):
        return self.beside(library, "fsck", "rados://pool/name", "--ceph-conf", "/none").stderr

    def test_the_program_is_not_linked_with_it(self):
        self.assertNotRegex(run("ldd", PLUMERIA).stdout, "librados|libceph")

    def test_a_broken_one_stops_only_a_pool(self):
        whole = installed().read_bytes()
        for number, (library, cause) in enumerate((
                (b"", "too short"),
                (whole.replace(b"libceph-common.so", b"libceph-absent.so"), "libceph-absent"),
                (whole.replace(b"6mapext", b"6mapold"), "undefined symbol: .*mapext"))):
            with self.subTest(cause):
                made = self.beside(library, "mkfs", self.world.directory / str(number))
                self.assertEqual(made.returncode, 0, made.stderr)
                self.assertRegex(self.open_pool(library), f"needs librados.*{cause}.*librados2")

    def test_a_pool_does_without_the_method_that_ceph_21_has_changed(self):
        library = installed().read_bytes().replace(b"5Rados11mon_command", b"5Rados11old_command")
        self.assertIn("the Ceph configuration /none", self.open_pool(library))


if __name__ == "__main__":
    harness.main()
