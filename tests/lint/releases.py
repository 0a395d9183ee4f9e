"""The rule `releases` of lint.py: only the previous release's programs are catered for.

A program works beside those of its own release and of the one before. The changelog's first heading
names its own, so beginning the next release's heading makes this rule fail until the code for the
older programs is gone (CONTRIBUTING.md, "Make a release"). A release is MAJOR.MINOR here.
"""
import re

HEADER = "src/runtime/base/release.h"
# The comment may be wrapped between any two words.
BRANCH = re.compile(r"[Ff]or[\s/#]+programs[\s/#]+of[\s/#]+(\d+\.\d+)")
CODE = {".cc", ".h", ".py"}
EXEMPT = {"tests/lint/lint_test.py"}


def own_and_previous(root):
    headings = re.findall(r"(?m)^## (.*)", (root / "CHANGELOG.md").read_text())
    releases = list(dict.fromkeys(re.findall(r"(?m)^\d+\.\d+", "\n".join(headings))))
    listed = re.findall(r"(?m)^\d+\.\d+\.\d+", (root / "RELEASES").read_text())
    version = headings[0].split()[0]
    # Work on the next release has begun, but its heading has no number of its own yet.
    if "(unreleased)" in headings[0] and (version in listed or not version[0].isdigit()):
        return "the release after " + releases[0], releases[0]
    return releases[0], releases[1]


def check(root, files):
    own, previous = own_and_previous(root)
    header = (root / HEADER).read_text() if (root / HEADER).exists() else ""
    for name, release in (("own_release", own), ("previous_release", previous)):
        found = re.search(rf"\b{name}\s*=\s*ReleaseNumber::v(\d+)_(\d+)", header)
        if not found or ".".join(found.groups()) != release:
            yield f"{HEADER}:1: {name} must be {release}, as CHANGELOG.md and RELEASES say"
    for path in files:
        where = str(path.relative_to(root))
        text = path.read_text() if path.suffix in CODE and where not in EXEMPT else ""
        for found in BRANCH.finditer(text):
            if found[1] != previous:
                line = text.count("\n", 0, found.start()) + 1
                yield (f"{where}:{line}: remove the code for programs of {found[1]}: "
                       f"the previous release is {previous}")
