"""The rule `versions` of lint.py: all places that name the program's version agree.

The version is that of the latest release, until the next one is made (CONTRIBUTING.md, "Make a
release"). CMakeLists.txt decides it.
"""
import re

NUMBER = r"(\d+\.\d+\.\d+)"
# The tag of an image, and the name of a package's file.
IN_ANY_FILE = rf"(?:\bplumeria[:_]|\bnewTag: ){NUMBER}"
# These have to name other versions.
EXEMPT = {"CHANGELOG.md", "tests/lint/lint_test.py"}


def check(root, files):
    def find(name, pattern):
        return re.findall(pattern, (root / name).read_text(), re.MULTILINE)

    version, = find("CMakeLists.txt", rf"^project\(plumeria VERSION {NUMBER}")
    for path in files:
        where, text = str(path.relative_to(root)), path.read_text(errors="replace")
        if where == "debian/changelog" and re.findall(NUMBER, text)[:1] != [version]:
            yield f"{where}:1: the first entry is not of version {version}"
        for found in re.finditer(IN_ANY_FILE, text) if where not in EXEMPT else ():
            if found[1] != version:
                line = text.count("\n", 0, found.start()) + 1
                yield f"{where}:{line}: version {found[1]}, but CMakeLists.txt has {version}"

    released = find("CHANGELOG.md", rf"^## {NUMBER}$")[::-1]
    listed = find("RELEASES", rf"^{NUMBER} [0-9a-f]{{40}}$")
    if released[-1:] != [version]:
        yield f"CHANGELOG.md:1: the latest release is not {version}, which CMakeLists.txt has"
    # A commit cannot name itself, so that of a release lacks its own line.
    elif listed not in (released, released[:-1]):
        yield f"RELEASES:1: does not list the releases of CHANGELOG.md: {', '.join(released)}"
