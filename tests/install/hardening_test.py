#!/usr/bin/env python3
"""Every binary that is installed has the protections of cmake/hardening.cmake.

    hardening_test.py BUILD_DIRECTORY
"""
import json
import os
import pathlib
import platform
import re
import subprocess
import sys
import tempfile
import unittest

BUILD = pathlib.Path(sys.argv.pop(1))
# What readelf shows of each protection.
SIGNS = {
    "position independence": r"Type: +DYN",
    "stack protector": r"UND __stack_chk_fail",
    "fortified functions": r"UND __\w+_chk@",
    "read-only relocations": r"GNU_RELRO",
    "immediate binding": r"\(FLAGS\).*BIND_NOW",
    "stack without code": r"GNU_STACK.* RW +0",
}
BRANCH_FLAGS = {"x86_64": ["-fcf-protection"], "aarch64": ["-mbranch-protection=standard"]}
FLAGS = ["-fstack-protector-strong", "-fstack-clash-protection",
         *BRANCH_FLAGS.get(platform.machine(), [])]


def output(*command, **options):
    return subprocess.check_output(command, text=True, env=os.environ | {"LC_ALL": "C"}, **options)


def missing_in(binary):
    shown = output("readelf", "--wide", "--headers", "--dynamic", "--dyn-syms", binary)
    return [name for name, sign in SIGNS.items() if not re.search(sign, shown)]


class Hardening(unittest.TestCase):
    def setUp(self):
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

    def test_every_installed_binary(self):
        for component in "Unspecified", "csi":
            output("cmake", "--install", BUILD, "--prefix", self.directory,
                   "--component", component)
        (self.directory / "lib/plumeria/libstdc++.so.6").unlink(missing_ok=True)  # the compiler's
        missing = {path.name.split(".")[0]: missing_in(path) for path in self.directory.rglob("*")
                   if path.is_file() and path.read_bytes().startswith(b"\x7fELF")}
        self.assertLessEqual({"plumeria", "plumeria-csi", "libplumeria-lock"}, missing.keys())
        self.assertEqual(missing, dict.fromkeys(missing, []))

    def test_no_program_looks_for_libraries_where_others_may_write(self):
        """An empty entry stands for the working directory."""
        def search_path(program):
            found = re.search(r"r(?:un)?path: \[(.*)\]", output("readelf", "--dynamic", program))
            return found[1].split(":") if found else []

        output("cmake", "--install", BUILD, "--prefix", self.directory)
        self.assertIn(search_path(self.directory / "bin/plumeria"),
                      ([], ["$ORIGIN/../lib/plumeria"]))
        self.assertEqual([entry for entry in search_path(BUILD / "plumeria")
                          if not entry.startswith("/")], [])

    def test_every_source_of_the_product(self):
        """One hardened object gives a binary all the signs, and some flags leave none."""
        entries = json.loads((BUILD / "compile_commands.json").read_text(encoding="utf-8"))
        commands = [entry["command"] for entry in entries
                    if re.search(r" -o src/(?!\S*_test\.dir/)", entry["command"])]
        self.assertTrue(commands)
        for command in commands:
            self.assertLessEqual(set(FLAGS), set(command.split()), command)
            self.assertEqual(re.findall(r"-([DU])_FORTIFY_SOURCE", command)[-1], "D", command)

    def test_a_plain_binary_is_noticed(self):
        plain = self.directory / "plain"
        output("gcc", "-xc", "-", "-o", plain, "-no-pie", "-fno-stack-protector",
               "-Wl,-z,norelro,-z,lazy,-z,execstack", input="int main() { return 0; }")
        self.assertEqual(missing_in(plain), list(SIGNS))


if __name__ == "__main__":
    unittest.main()
