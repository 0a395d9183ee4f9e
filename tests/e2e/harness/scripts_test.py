#!/usr/bin/env python3
"""The scripts around the tests, with stand-ins for the programs that they start."""
import os
import re
import shutil

import harness
from harness import NOBODY, TREE, run

# What ./test starts; here they do nothing but tell what they were given.
PROGRAMS = {
    "c++": "echo 16",
    "cmake": 'echo "cmake $*"; [ "$1" != --version ] || echo 4.4.0',
    "dpkg-query": 'echo installed; echo "$4" >>"${0%/bin/*}/asked"',
    "ctest": 'env | grep ^PLUMERIA_ | sort; echo "ctest $*"; echo 100% tests passed',
    # As sudo does without leave to keep everything (but it gives no rights).
    "sudo": """
kept=
case $1 in
  --preserve-env=*)
    for name in $(echo "${1#*=}" | tr , " "); do kept="$kept $name=$(printenv "$name")"; done
    shift ;;
esac
exec env -i PATH="$PATH" $kept "$@"
""",
}


def install(directory, programs):
    directory.mkdir(parents=True)
    for name, text in programs.items():
        (directory / name).write_text(f"#!/bin/sh\n{text}\n")
        (directory / name).chmod(0o755)


class Test(harness.Case):
    def start(self, *arguments, user=0, check=True):
        """Runs ./test as this user, in a tree that has only the scripts."""
        self.world.end_round()
        self.tree = tree = self.world.directory / "tree"
        install(tree / "bin", PROGRAMS)
        shutil.copy(TREE / "test", tree)
        shutil.copytree(TREE / "tools", tree / "tools")
        install(tree / "tests/lint", {"new_code.py": ""})
        shutil.copy(TREE / "tests/release_parts", tree / "tests")
        for directory in (tree, tree.parent, tree.parent.parent):
            directory.chmod(0o711)
        os.chown(tree, user, user)
        inherited = {name: value for name, value in os.environ.items() if name != "PLUMERIA_QUICK"}
        return run(tree / "test", *arguments, user=user, group=user, extra_groups=[], check=check,
                   env={**inherited, "PATH": f"{tree}/bin:{os.environ['PATH']}",
                        "PLUMERIA_SEED": "7"})

    def told_to_the_tests(self, user, *arguments):
        """The variables that ctest gets from ./test when this user starts it."""
        said = self.start(*arguments, user=user).stdout
        return dict(re.findall(r"(?m)^(PLUMERIA_\w+)=(.*)$", said))

    def test_it_is_as_long_for_an_ordinary_user_as_for_root(self):
        for arguments in ([], ["--full"]):
            told = self.told_to_the_tests(0, *arguments)
            self.assertEqual(self.told_to_the_tests(NOBODY, *arguments), told)
            self.assertEqual(told["PLUMERIA_SEED"], "7")
            self.assertEqual("PLUMERIA_QUICK" in told, not arguments)

    def test_a_part_installs_builds_and_runs_only_its_own(self):
        said = self.start("--release", "models", "fuzzers").stdout
        self.assertEqual(re.findall(r"(?m)^cmake --build .*", said), [
            "cmake --build --preset release --target part_models_programs part_fuzzers_programs"])
        self.assertIn(" -L ^(part_models|part_fuzzers)$", said)
        asked = (self.tree / "asked").read_text().split()
        self.assertIn("spin", asked)
        self.assertNotIn("ceph-osd", asked)

    def test_the_part_of_the_sanitizers_has_their_builds(self):
        said = self.start("--release", "sanitizers").stdout
        self.assertEqual(re.findall(r"(?m)^cmake --build --preset (\w+)", said),
                         ["release", "asan", "tsan"])

    def test_a_release_has_all_parts_and_their_lists_of_packages_exist(self):
        parts = [line.split()[0] for line in self.start("--parts").stdout.splitlines()]
        self.assertIn("arm64", parts)
        labels = "|".join(f"part_{part}" for part in parts)
        self.assertIn(f" -L ^({labels})$", self.start("--release").stdout)

    def test_wrong_arguments_are_named(self):
        for arguments, complaint in (
                ("--release nothing", "there is no part nothing"), ("models", "argument models"),
                ("--soak", "number of minutes"), ("--soak -R sim", "number of minutes"),
                ("--full --release", "two tiers"), ("-R", "regular expression")):
            done = self.start(*arguments.split(), check=False)
            self.assertEqual((done.returncode, done.stdout), (2, ""))
            self.assertIn(complaint, done.stderr)


if __name__ == "__main__":
    harness.main()
