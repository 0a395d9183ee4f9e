"""Which sources are new: those that have been added since the baseline, and not by a rename.

A shallow clone or a tarball cannot ask git what the baseline had, so baseline.txt lists it. Only
renames are left to git. Without the history a renamed file counts as new, and so is checked.
"""
import pathlib
import subprocess
import sys

import lint
import scripts

BASELINE = "17507fa3a68191d8379ebc4ca329434e367c9d7d"
CXX = (".cc", ".h", ".hpp", ".cpp")


def listed(root):
    """The paths in baseline.txt, where a directory is followed by the names of its files."""
    paths, directory = set(), ""
    for line in (root / "tests/lint/baseline.txt").read_text().splitlines():
        if line.startswith(" "):
            paths |= {directory + name for name in line.split()}
        elif not line.startswith("#"):
            directory = line
    return paths


def renamed(root, baseline):
    """The paths to which files have moved since the baseline, by a commit or by `git mv`."""
    done = subprocess.run(
        ["git", "-C", root, "diff", "--find-renames", "-l0", "--diff-filter=R", "--name-only",
         "--relative", "-z", baseline, "--"], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        print(f"git cannot compare with {baseline:.8}, so a file that was renamed counts as new",
              file=sys.stderr)
    return set(done.stdout.split("\0"))


def is_test(name):
    return name.startswith("tests/") or lint.is_for_tests(pathlib.Path(name))


def sources(root, baseline=BASELINE):
    """The paths of the new C++ files and of the new Python files, relative to the root."""
    files, older = lint.tree(root), listed(root) | renamed(root, baseline)
    if root / "tests/lint/baseline.txt" not in files:
        sys.exit(f"{root} lies in another git repository, which ignores its files")
    new = [path for path in files if str(path.relative_to(root)) not in older]
    return ([str(path.relative_to(root)) for path in new if path.suffix in CXX],
            list(scripts.scripts(root, new, *scripts.PYTHON)))
