#!/usr/bin/env python3
"""The scripts around the tests, with stand-ins for the programs that they start."""
import os
import re
import shutil

import harness
from harness import NOBODY, TREE, run

# What ./test starts; here they do nothing but tell what they were given.
PROGRAMS = {
    "cmake": "exit 0",
    "dpkg-query": "echo installed",
    "ctest": "env | grep ^PLUMERIA_ | sort; echo 100% tests passed",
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
    def told_to_the_tests(self, user, *arguments):
        """The variables that ctest gets from ./test when this user starts it."""
        tree = self.world.directory / f"of-{user}"
        install(tree / "bin", PROGRAMS)
        shutil.copy(TREE / "test", tree)
        shutil.copytree(TREE / "tools", tree / "tools")
        for directory in (tree, tree.parent, tree.parent.parent):
            directory.chmod(0o711)
        os.chown(tree, user, user)
        said = run(tree / "test", *arguments, user=user, group=user, extra_groups=[],
                   env={**os.environ, "PATH": f"{tree}/bin:{os.environ['PATH']}",
                        "PLUMERIA_SEED": "7"}).stdout
        return dict(re.findall(r"(?m)^(PLUMERIA_\w+)=(.*)$", said))

    def test_it_is_as_long_for_an_ordinary_user_as_for_root(self):
        for arguments in ([], ["--long"]):
            told = self.told_to_the_tests(0, *arguments)
            self.assertEqual(self.told_to_the_tests(NOBODY, *arguments), told)
            self.assertEqual(told["PLUMERIA_SEED"], "7")
            self.assertEqual("PLUMERIA_STRESS_SECONDS" in told, bool(arguments))
            self.world.end_round()


if __name__ == "__main__":
    harness.main()
