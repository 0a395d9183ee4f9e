"""The rule `citations` of lint.py: whatever a document or a comment refers to exists.

A section is cited as ARCHITECTURE.md, "The map" or as "The map" in ARCHITECTURE.md, also across a
line break. Its title is a heading, or the bold words that open a paragraph. A path may leave out
its first directories, as an include does.
"""
import collections
import re

# These have to name documents and sources that are gone, or never were.
EXEMPT = {"CHANGELOG.md", "tests/lint/lint_test.py"}

GAP = r"(?:[ ]*\n[ ]*(?://|\#|\*)?[ ]*|[ ])"  # a space, or a line break within a comment
TITLE = r'"[A-Za-z`.][^"\n]*(?:\n[^"\n]*)?"'
CITATION = re.compile(rf"""(?:(?P<before>{TITLE}){GAP}(?:in|of){GAP}`?)?
                           (?<![\w/.-])(?P<document>\w[\w/-]*\.md)\b`?
                           (?P<after>,{GAP}{TITLE}(?:(?:,|{GAP}and|{GAP}to){GAP}{TITLE})*)?""",
                      re.VERBOSE)
LINK = re.compile(r"\]\((?!\w+:)([^)#\s]*)(?:#([^)\s]+))?\)")
TEST = re.compile(r"`([A-Z][a-z]\w*\.(?:[A-Z]|test_)\w+)`")
SOURCE_PATH = re.compile(r"""(?<![\w/.<*}$-])(?!linux/|sys/)
                             (?:[a-z][\w/-]*\.(?:h|cc|py|pml|cmake)
                               |(?:src|sim|tests|tools|bench)/[\w/.-]*\w)
                             (?![\w*{-]|\.[\w{*])""", re.VERBOSE)
C_COMMENT = re.compile(r'"(?:\\.|[^"\\\n])*"|(//.*|/\*[\s\S]*?\*/)')
SCRIPT_COMMENT = re.compile(r'((?:^| )# .*|^ *"""[\s\S]*?""")|"""[\s\S]*?"""', re.MULTILINE)
FENCED = re.compile(r"^ *```[\s\S]*?^ *```", re.MULTILINE)

def defined_tests(files):
    """The names Suite.Name of GoogleTest's tests and of the Python ones."""
    names = set()
    for path in files:
        if path.name.endswith("_test.cc"):
            found = re.findall(r"^TEST(?:_F|_P)?\((\w+),\s+(\w+)\)", path.read_text(), re.MULTILINE)
            names |= {f"{suite}.{name}" for suite, name in found}
        elif path.name.endswith("_test.py"):
            for text in re.split(r"^class ", path.read_text(), flags=re.MULTILINE)[1:]:
                suite = re.match(r"\w+", text)[0]
                names |= {f"{suite}.{name}" for name in re.findall(r"def (test_\w+)", text)}
    return names

def headings(text):
    return re.findall(r"^#+ (.*)", FENCED.sub("", text), re.MULTILINE)

def anchors(text):
    """As GitHub makes them, which numbers a repeated heading."""
    counts = collections.Counter(re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")
                                 for heading in headings(text))
    return {f"{name}-{n}" if n else name for name, count in counts.items() for n in range(count)}

def plain(title):
    return re.sub(GAP, " ", title).replace("`", "").rstrip(".,:")

def titles(text):
    bold = re.findall(r"^(?:- |\d+\. )?\*\*([^*]+)\*\*", text, re.MULTILINE)
    return {plain(title) for title in headings(text) + bold}

def paths_by_name(root, files):
    """Every file and directory, under each name that ends its path."""
    paths = collections.defaultdict(set)
    for path in files:
        parts = path.relative_to(root).parts
        for end in range(1, len(parts) + 1):
            for start in range(end):
                paths["/".join(parts[start:end])].add(root.joinpath(*parts[:end]))
    return dict(paths)

def prose(path, text):
    """The spans (start, end) of a file that are written for people."""
    if path.suffix == ".md":
        return [(0, len(text))]
    comment = C_COMMENT if path.suffix in (".c", ".cc", ".h", ".pml") else SCRIPT_COMMENT
    return [found.span() for found in comment.finditer(text) if found[1]]

# Each of the next three yields (offset, what is missing).
def missing_targets(path, text):
    for link in LINK.finditer(FENCED.sub(lambda code: " " * len(code[0]), text)):
        target = path.parent / link[1] if link[1] else path
        if not target.exists():
            yield link.start(), f"file {link[1]}"
        elif link[2] and target.suffix == ".md" and link[2] not in anchors(target.read_text()):
            yield link.start(), f"anchor #{link[2]} in {target.name}"

def missing_sections(text, paths):
    for found in CITATION.finditer(text) if ".md" in text else ():
        name = found["document"]
        cited = re.findall(TITLE, (found["before"] or "") + (found["after"] or ""))
        if name in paths:
            for title in cited:
                if not any(plain(title[1:-1]) in titles(one.read_text()) for one in paths[name]):
                    yield found.start(), f"section {plain(title)} in {name}"
        elif cited or name.startswith("docs/"):  # Any other may be a file that a program writes.
            yield found.start(), f"document {name}"

def missing_sources(path, text, paths):
    for start, end in prose(path, text):
        for found in SOURCE_PATH.finditer(text, start, end):
            if found[0] not in paths:
                yield found.start(), f"path {found[0]}"

def check(root, files):
    tests, paths = defined_tests(files), paths_by_name(root, files)
    for path in files:
        where, text = str(path.relative_to(root)), path.read_text(errors="replace")
        missing = []
        if path.suffix == ".md":
            missing += missing_targets(path, text)
            missing += [(found.start(), f"test {found[1]}")
                        for found in TEST.finditer(text) if found[1] not in tests]
        if where not in EXEMPT and "\0" not in text:
            missing += [*missing_sections(text, paths), *missing_sources(path, text, paths)]
        for offset, what in sorted(missing):
            line = text.count("\n", 0, offset) + 1
            yield f"{where}:{line}: there is no {what}"
