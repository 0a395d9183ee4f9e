#!/usr/bin/env python3
"""Rules about the source that no compiler checks. Prints one line for each breach; exits 1 if any.

    lint.py [--root DIR] [RULE...]       (default: all rules)

levels     no include points to a later group, or to a directory of the same or a higher level
           (ARCHITECTURE.md has the map), and the product includes no helper of the tests
seams      no clock, randomness, sleep, thread, mutex, socket or file call outside os, store, fuse,
           bench, csi; nor in fuse/cache/policy, which counts as a directory of its own
contracts  a header that another directory includes opens with a comment
names      no two files of a layer have names that differ only by underscores
words      no retired word, and nothing that is left for later
citations  what is cited exists: the target and anchor of a link, a document and the title quoted
           beside it, a source path in a document or comment, a test named as `Suite.Name`
layout     clang-format would change nothing
width      no line of code or prose over 100 columns, no trailing space, no tab
shell      shellcheck finds nothing in any shell script, and each suppression gives its reason
python     pyflakes finds nothing in any Python file
versions   the changelogs, RELEASES and every tag of the image agree with CMakeLists.txt's version
releases   code for other releases' programs is only for the previous one, which release.h names
"""
import argparse
import pathlib
import re
import subprocess
import sys

import citations
import releases
import scripts
import versions

# The groups of src/ in their order, each with its directories. The product's code in one group
# includes no later group. A unit test may, to run against a real server, for example.
GROUPS = {
    "runtime": ["base", "json", "net", "os"],
    "schema": ["format", "lock", "stats"],
    "virtual_disk": ["disk", "diskd", "store"],
    "lock_service": ["clerk", "lockd", "library"],
    "file_system": ["wal", "cache", "recovery", "fs", "fsck", "backup"],
    "node": ["mount", "serve", "snapdir", "fuse"],
    "programs": ["admin", "access", "observe", "bench", "csi", "daemon", "cli"],
}
GROUP_OF = {directory: group for group, directories in GROUPS.items() for directory in directories}
# The levels of ARCHITECTURE.md. A directory includes only directories of lower levels, and itself.
LEVELS = {
    "base": 0,
    "format": 1, "json": 1, "net": 1, "lock": 1,
    "disk": 2, "os": 2, "stats": 2,
    "store": 3, "diskd": 3, "lockd": 3, "clerk": 3,
    "wal": 4,
    "cache": 5, "recovery": 5,
    "fs": 6, "fsck": 6,
    "mount": 7, "serve": 7, "backup": 7, "policy": 7,
    "snapdir": 8, "admin": 8,
    "fuse": 9, "library": 9,
    "access": 10,
    "observe": 11, "bench": 11, "csi": 11,
    "daemon": 12,
    "shell": 13, "sim": 13,
    "cli": 14,
    "tests": 15,
}
# The levels within fs, from the lowest on (fs/file_system.h). Other files are below them all.
FS_LEVELS = ["quota/", "data/file/", "alloc/", "xattr/", "directory/", "orphans/", "data/blocks/",
             "data/ranges/", "data/commit/", "space/", "data/sharing/", "calls/", "namespace/",
             "redo/", "file_system."]
# From here on, paths in src/ are written without their group.
# Parts of a directory that have a level of their own: what decides in the kernel layer, and what
# puts the daemons into real processes.
PARTS = {"policy": "fuse/cache/policy/", "shell": "daemon/shell/"}
# Headers that know no operating system, although the rest of their directory does.
PORTS = {"access/link.h", "fuse/timeouts.h"}
# The headers with values that the policy shares with the rest of the kernel layer.
FUSE_VALUES = {"fuse/page_size.h", "fuse/timeouts.h", "fuse/connection/thread_state.h"}
# The simulated time, network and disk, which the unit tests of every level may use.
WORLD = "sim/world/"
# Tests that are kept as text files, which their players read.
TRANSCRIPTS = "sim/transcripts"
# Directories whose business is the operating system.
WORLDLY = {"os", "store", "fuse", "bench", "csi", "tests"}
# Directories that put parts together for a real process. They may include those, but make no
# system call themselves. Their unit tests run in the real world.
PROGRAMS = {"access", "shell", "cli", "library"}
# Headers from outside that only some files of src/ may include, by the beginning of their paths.
# The first two take long to compile. Only the command line prints, and a CHECK that fails.
CONFINED = {
    "CLI/CLI.hpp": "cli/parser.cc",
    "nlohmann/json.hpp": ("json/json.cc", "observe/dashboard/overview_test.cc"),
    "nlohmann/json_fwd.hpp": "json/",
    "prometheus/metric_family.h": "observe/metrics/",
    "prometheus/text_serializer.h": "observe/metrics/",
    "unistd.h": "base/check.cc",  # for the alarm that ends a stack trace which hangs
    "absl/time/time.h": ("access/", "cli/"),
    "plumeria/lock.h": "library/",
    "print": ("cli/", "base/check.cc"),
}

# What the others may include from outside: headers that only compute, or have constants that they
# need. Some of them can do more: SEAMS has what.
HARMLESS = re.compile(
    r"algorithm|array|atomic|bit|bitset|charconv|chrono|compare|concepts|coroutine|deque|exception|"
    r"expected|functional|initializer_list|iterator|limits|list|map|memory|memory_resource|new|"
    r"numeric|optional|ranges|queue|random|regex|set|source_location|span|stdexcept|string|"
    r"string_view|tuple|type_traits|unordered_map|unordered_set|utility|variant|vector|version|"
    r"any|flat_map|flat_set|format|generator|mdspan|numbers|ratio|stack|stacktrace|stdfloat|"
    r"c(assert|errno|inttypes|limits|math|signal|stdarg|stddef|stdint|stdio|stdlib|string)|"
    r"(errno|fcntl|malloc|xxhash|linux/falloc|linux/fs|linux/fuse|sys/stat|sys/xattr)\.h|"
    r"g(test|mock)/.*|absl/(?!synchronization/|time/|random/).*")
SEAMS = [
    (r"\bstd::(this_thread|thread|jthread|mutex|\w+_mutex|condition_variable\w*|async|"
     r"(basic_)?[io]?fstream|filesystem|(counting_|binary_)semaphore|latch|barrier|stop_token)\b",
     "thread or file"),
    (r"\b(system_clock|steady_clock|high_resolution_clock|utc_clock|file_clock)\b", "clock"),
    (r"(?<![\w.>])(clock_gettime|gettimeofday|timespec_get|nanosleep|usleep|sleep|time|absl::Now|"
     r"absl::SleepFor)\s*\(|(?<![\w.>])clock\s*\(\s*\)", "clock or sleep"),
    # Whatever is called with a leading :: is the C library's. Without it only those names are known
    # here that the project has no functions of its own for.
    (r"(?<![\w>])::[a-z]\w*\s*\(", "system call"),
    (r"(?<![\w.>])(open\s*\([^;]*\bO_[A-Z]+\b|(openat|creat|ioctl|fopen|freopen|fdopen|popen|"
     r"system|tmpfile|fcntl|epoll_\w+|pthread_\w+|syscall|fork|opendir|getaddrinfo)\s*\()",
     "system call"),
    (r"\bstd::(remove|rename|tmpnam)\s*\(\s*(\"|[^,()]*c_str)", "system call"),
    (r"\babsl::(Mutex|Notification)\b", "mutex"),
    (r"\bstd::random_device\b|(?<![\w.>])(rand|srand|getrandom)\s*\(", "chance"),
]
# Generators that are seeded by hand may serve in unit tests, where nothing else is to be had.
GENERATORS = (r"#\s*include\s*<random>|\bstd::mt19937\w*|\babsl::(Insecure)?BitGen\b", "chance")

WORDS = [
    (r"\btokens?\b", "say lock"),
    (r"\b" + "TO" + r"DO\b|\bFIX" + r"ME\b|\bXX" + r"X\b|\bHA" + r"CK\b", "finish it"),
    (r"\bDISABLED" + r"_|\bGTEST" + r"_SKIP\b", "no disabled tests"),
    (r"\b(RULES|DESIGN)\s*(§|\d)", "cite a section of docs/ by its title"),
]
# Only Kubernetes has volumes, so of the product and the simulator only its driver names them.
VOLUME = (r"\bvolumes?\b", "say virtual disk")
# Words that the project once used in a sense of its own, and what to say instead. They are found in
# any case, and as parts of identifiers.
RETIRED = {
    "pieces?": "allocation group", "patience": "timeout", "errands?": "task context",
    "census": "inode scan", "inventory": "salvage table", "condemn(s|ed)?": "evict",
    "excused": "grace period", "guardians?": "watchdog", "guests?": "unprivileged client",
    "habits?": "access history", "witness(es|ed)?": "durable-LSN marker",
    "dismiss(es|ed|al)?": "remove", "folders?": "directory", "processors?": "CPU",
    "chances?": "random", "untaken": "in flight", "listers?": "caller of readdir",
    "he|him|his|himself": "it, or the caller",
}
ANY_RETIRED = re.compile(rf"\b({'|'.join(RETIRED)})\b")
# These names are those of ctest, CMake and the C library.
OTHERS_WORDS = re.compile(r"\bPROCESSORS\b|CMAKE_SYSTEM_PROCESSOR|_SC_NPROCESSORS_ONLN")
# These files have to name the retired words.
NAMES_RETIRED_WORDS = ("CHANGELOG.md", "tests/lint/lint_test.py")
SOURCE = {".cc", ".h"}
TEXT = {".c", ".cc", ".h", ".hpp", ".py", ".sh", ".md", ".cmake", ".txt", ".1", ".3", ".8", ".json",
        ".pml", ".bash", ""}

def tree(root):
    """The files under version control, and those that could be: everything but build/ and .git/."""
    listed = subprocess.run(
        ["git", "-C", str(root), "ls-files", "-co", "--exclude-standard"],
        capture_output=True, text=True, check=False)
    if listed.returncode == 0:
        names = listed.stdout.splitlines()
        return sorted(root / name for name in set(names) if (root / name).is_file())
    return sorted(p for p in root.rglob("*") if p.is_file()
                  and not {"build", ".git"} & set(p.relative_to(root).parts))

def without_group(name):
    """wal/log.h for file_system/wal/log.h. A path that is not in its own group stays whole."""
    group, _, rest = name.partition("/")
    return rest if GROUP_OF.get(rest.split("/")[0]) == group else name

def name_in_src(root, path):
    return without_group(str(path.relative_to(root)).removeprefix("src/"))

def directory_in_src(name):
    return next((part for part, at in PARTS.items() if name.startswith(at)), name.split("/")[0])

def directory_of(root, path):
    parts = path.relative_to(root).parts
    if parts[0] == "src" and len(parts) > 2:
        return directory_in_src(name_in_src(root, path))
    return parts[0] if parts[0] in ("sim", "tests") else None

def code_lines(text):
    """Yields (number, line) with comments and the contents of strings taken out."""
    in_block = False
    for number, line in enumerate(text.splitlines(), 1):
        if re.match(r"\s*#\s*include\b", line):
            yield number, line
            continue
        line = re.sub(r'"(\\.|[^"\\])*"', '""', line)
        if in_block:
            if "*/" not in line:
                continue
            line, in_block = line.split("*/", 1)[1], False
        line = re.sub(r"/\*.*?\*/", "", line)
        if "/*" in line:
            line, in_block = line.split("/*", 1)[0], True
        yield number, line.split("//", 1)[0]

def own_include(root, line):
    """What a line includes of the project, however it is quoted; or None."""
    found = re.match(r'\s*#\s*include\s*(["<])([^">]+)[">]', line)
    if not found:
        return None
    quote, name = found.groups()
    is_own = quote == '"' or (root / "src" / name).exists() or (root / name).exists()
    return name if is_own else None

def is_for_tests(path):
    return path.name.startswith("test_") or path.stem.endswith("_test")


def fs_level(name):
    return next((n for n, part in enumerate(FS_LEVELS) if f"fs/{part}" in name), -1)


def check_levels(root, files):
    for path in files:
        directory = directory_of(root, path)
        if path.suffix not in SOURCE or directory is None:
            continue
        where = path.relative_to(root)
        name = name_in_src(root, path)
        is_product = where.parts[0] == "src" and not is_for_tests(path)
        group = GROUP_OF.get(name.split("/")[0])
        if directory not in LEVELS or (where.parts[0] == "src" and where.parts[1] != group):
            yield f"{where}:1: the directory has no group and level in tests/lint/lint.py"
            continue
        for number, line in code_lines(path.read_text()):
            included = own_include(root, line)
            if included is None:
                continue
            if "/" not in included or included.split("/")[0] in GROUP_OF:
                if directory != "tests":
                    yield f"{where}:{number}: include by its path from src/"
                continue
            to_group, included = included.split("/")[0], without_group(included)
            if included in FUSE_VALUES and directory in ("policy", "sim"):
                continue
            if included.startswith(WORLD) and is_for_tests(path):
                continue
            to = directory_in_src(included)
            if is_product and is_for_tests(pathlib.Path(included)):
                yield f"{where}:{number}: the product includes {included}, which is for tests"
            elif to not in LEVELS:
                yield f"{where}:{number}: includes unknown directory {to}"
            elif to != directory and LEVELS[to] >= LEVELS[directory]:
                yield (f"{where}:{number}: {directory} (level {LEVELS[directory]}) includes "
                       f"{to} (level {LEVELS[to]})")
            elif is_product and list(GROUPS).index(to_group) > list(GROUPS).index(group):
                yield f"{where}:{number}: the group {group} includes {to_group}, which comes later"
            elif to == directory == "fs" and fs_level(included) > fs_level(name):
                yield f"{where}:{number}: includes {included}, which is higher within fs"
            elif to in WORLDLY | PROGRAMS and included not in PORTS and \
                    (directory not in WORLDLY | PROGRAMS or name in PORTS):
                yield f"{where}:{number}: {directory} must not know the operating system"

def check_seams(root, files):
    for path in files:
        directory = directory_of(root, path)
        if path.suffix not in SOURCE or directory is None or directory in WORLDLY:
            continue
        is_test = path.name.endswith("_test.cc")
        if (is_test and directory in PROGRAMS) or path.is_relative_to(root / TRANSCRIPTS):
            continue
        rules = SEAMS if is_test else [*SEAMS, GENERATORS]
        name = name_in_src(root, path)
        for number, line in code_lines(path.read_text()):
            header = re.match(r"\s*#\s*include\s*<([^>]+)>", line)
            if header and name.startswith(CONFINED.get(header[1], ())):
                continue
            if header and header[1] == "print" and directory == "sim":  # It prints its reports.
                continue
            if header and not HARMLESS.fullmatch(header[1]) and own_include(root, line) is None:
                yield (f"{path.relative_to(root)}:{number}: header in {directory}: "
                       f"<{header[1]}>, which tests/lint/lint.py does not know as harmless")
            for pattern, what in rules:
                found = re.search(pattern, line)
                if found:
                    yield (f"{path.relative_to(root)}:{number}: {what} in {directory}: "
                           f"{found.group(0).strip()}")

def check_contracts(root, files):
    shared = set()
    for path in files:
        if path.suffix in SOURCE:
            for line in path.read_text().splitlines():
                included = own_include(root, line)
                headers = [root / "src" / included, root / included] if included else []
                shared |= {h for h in headers if h.is_file() and h.parent != path.parent}
    for header in sorted(shared):
        if not header.read_text().startswith(("//", "/*")):
            yield f"{header.relative_to(root)}:1: begin with its contract: others include it"

def check_names(root, files):
    seen = {}
    for path in files:
        other = seen.setdefault((directory_of(root, path), path.name.replace("_", "")), path)
        if other.name != path.name:
            yield f"{path.relative_to(root)}:1: too much like {other.relative_to(root)}"

def retired_words(line):
    """Yields (word, what to say instead)."""
    words = re.findall(r"[A-Z]+(?![a-z])|[A-Z]?[a-z]+", OTHERS_WORDS.sub("", line))
    text = " ".join(words).lower()
    if ANY_RETIRED.search(text):
        for pattern, instead in RETIRED.items():
            if found := re.search(rf"\b({pattern})\b", text):
                yield found[0], instead

def check_words(root, files):
    for path in files:
        where = path.relative_to(root)
        if path.suffix not in TEXT or where.parts[0] == "LICENSE" or where.name == "lint.py":
            continue
        words = WORDS if directory_of(root, path) in ("csi", "tests", None) else [*WORDS, VOLUME]
        for number, line in enumerate(path.read_text(errors="replace").splitlines(), 1):
            for pattern, what in words:
                found = re.search(pattern, line)
                if found:
                    yield f"{where}:{number}: '{found.group(0)}': {what}"
            if not str(where).startswith(NAMES_RETIRED_WORDS):
                for word, instead in retired_words(line):
                    yield f"{where}:{number}: '{word}': say {instead}"

def prose_lines(text):
    """Yields (number, line) of Markdown, but for what cannot be wrapped: tables, code and links."""
    in_code = False
    for number, line in enumerate(text.splitlines(), 1):
        in_code ^= line.lstrip().startswith("```")
        if not in_code and not line.startswith(("|", "    ", "![")) and "://" not in line:
            yield number, line

def check_width(root, files):
    for path in files:
        if path.suffix == ".md":
            for number, line in prose_lines(path.read_text()):
                if len(line) > 100:
                    yield f"{path.relative_to(root)}:{number}: {len(line)} columns"
        if path.suffix not in SOURCE | {".py", ".sh", ".cmake"}:
            continue
        for number, line in enumerate(path.read_text(errors="replace").splitlines(), 1):
            if len(line) > 100:
                yield f"{path.relative_to(root)}:{number}: {len(line)} columns"
            if line != line.rstrip() or "\t" in line:
                yield f"{path.relative_to(root)}:{number}: trailing space or tab"

def check_layout(root, files):
    sources = [str(p) for p in files if p.suffix in SOURCE]
    run = subprocess.run(["clang-format-19", "--dry-run", "--ferror-limit=1", *sources],
                         capture_output=True, text=True, check=False)
    for line in run.stderr.splitlines():
        if "-Wclang-format-violations" in line:
            yield line.replace(str(root) + "/", "").split(": ")[0] + ": clang-format -i this file"

RULES = {"levels": check_levels, "seams": check_seams, "contracts": check_contracts,
         "names": check_names, "words": check_words, "citations": citations.check,
         "width": check_width, "layout": check_layout,
         "shell": scripts.check_shell, "python": scripts.check_python, "versions": versions.check,
         "releases": releases.check}

def main():
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--root", type=pathlib.Path,
                        default=pathlib.Path(__file__).resolve().parents[2])
    parser.add_argument("rules", nargs="*", choices=[*RULES, []], metavar="RULE")
    arguments = parser.parse_args()
    files = tree(arguments.root)
    breaches = [line for name in arguments.rules or RULES for line in
                RULES[name](arguments.root, files)]
    print("\n".join(breaches) if breaches else f"{len(files)} files: no breach")
    return 1 if breaches else 0

if __name__ == "__main__":
    sys.exit(main())
