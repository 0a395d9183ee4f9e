#!/usr/bin/env python3
"""The rules about the source, on made-up trees: each notices what it is for, and nothing else."""
import contextlib
import pathlib
import subprocess
import sys
import tempfile
import unittest

import lint

TREE = pathlib.Path(__file__).resolve().parents[2]
PROGRAM = pathlib.Path(lint.__file__)
# (rule, file, text): one breach each. What is in the tree beside it is CLEAN.
BREACHES = [
    ("levels", "src/file_system/fs/a.cc", '#include "programs/cli/command.h"'),
    ("levels", "src/file_system/fs/a.cc", "#include <programs/cli/command.h>"),
    ("levels", "src/file_system/fs/a.cc", '# include  "node/mount/mount.h"'),
    ("levels", "src/lock_service/clerk/a.h", '#include "lock_service/lockd/table.h"'),  # sideways
    ("levels", "src/file_system/fs/alloc/a.cc", '#include "file_system/fs/calls/file_io.h"'),
    ("levels", "src/file_system/fs/a.cc", '#include "misc/a.h"'),
    ("levels", "src/file_system/fs/a.cc", '#include "../os/loop/real_world.h"'),
    ("levels", "src/file_system/fs/a.cc", '#include "inode.h"'),
    ("levels", "src/misc/a.cc", ""),
    ("levels", "src/fs/a.cc", ""),  # outside its group
    ("levels", "src/node/fs/a.cc", ""),
    ("levels", "src/node/mount/a.cc", '#include "fs/inode.h"'),
    # A later group, although the level is lower.
    ("levels", "src/node/fuse/a.cc", '#include "programs/admin/questions.h"'),
    ("levels", "src/lock_service/library/a.cc", '#include "file_system/wal/log.h"'),
    ("levels", "src/runtime/os/a.cc", '#include "schema/format/inode.h"'),
    ("levels", "src/file_system/wal/a.cc", '#include "runtime/os/loop/real_world.h"'),
    ("levels", "src/file_system/cache/a.cc", "#include <runtime/os/loop/real_world.h>"),
    ("levels", "src/file_system/recovery/a_test.cc", '#include "runtime/os/loop/real_world.h"'),
    ("levels", "src/file_system/fsck/scan/a.cc", '#include "runtime/os/loop/real_world.h"'),
    ("levels", "src/node/serve/a.cc", '#include "runtime/os/loop/real_world.h"'),
    ("levels", "sim/a.cc", '#include "runtime/os/loop/real_world.h"'),
    ("levels", "src/programs/daemon/b.cc", '#include "node/fuse/session.h"'),
    ("levels", "src/programs/daemon/b.cc", '#include "programs/daemon/shell/launch.h"'),
    ("levels", "src/programs/observe/a.cc", '#include "programs/access/store.h"'),
    ("levels", "src/programs/access/link.h", '#include "programs/access/store.h"'),
    ("seams", "src/programs/cli/a.cc", "#include <CLI/CLI.hpp>"),
    ("levels", "src/node/mount/a.cc", '#include "virtual_disk/store/directory/directory_store.h"'),
    ("levels", "src/runtime/os/net/a.cc", '#include "virtual_disk/store/directory/store.h"'),
    ("levels", "src/file_system/fs/data/a.h", '#include "virtual_disk/disk/test_contract.h"'),
    ("levels", "src/file_system/wal/a.cc", '#include "sim/world/world.h"'),
    ("levels", "src/file_system/wal/a_test.cc", '#include "sim/cluster/cluster.h"'),
    ("levels", "src/node/fuse/cache/policy/a.cc", '#include "node/fuse/connection/device.h"'),
    ("levels", "src/node/fuse/cache/policy/a.cc", '#include "runtime/os/loop/real_world.h"'),
    ("levels", "src/file_system/fs/a.cc", '#include "node/fuse/cache/policy/range.h"'),
    ("levels", "sim/a.cc", '#include "node/fuse/cache/page_cache.h"'),
    ("contracts", "src/file_system/fs/inode.h", "#pragma once"),
    ("names", "src/file_system/fs/real/inode_.h", ""),
    *(("seams", "src/file_system/fs/a.cc", text) for text in (
        "#include <asio.hpp>", "#include <thread>", "#include <iostream>", "#include <unistd.h>",
        "#include <sys/socket.h>", "#include <absl/synchronization/mutex.h>",
        "#include <absl/time/clock.h>", "#include <random>", "#include <print>",
        "int f = open(path, O_RDONLY);", "return openat(directory, path, flags);",
        "::connect(s, a, n);", "if (::send(s, p, n, 0) < 0) return;", "::unlink(path);",
        "::read(f, p, n);", "FILE* f = fopen(path, mode);", "std::remove(path.c_str());",
        "const auto t = clock();", "auto t = std::time(nullptr);", "sleep(1);",
        "const auto t = std::chrono::steady_clock::now();", "absl::SleepFor(x);",
        "std::thread worker(run);", "std::lock_guard<std::mutex> guard(m);",
        "std::this_thread::yield();", "std::ifstream file(path);",
        "absl::Mutex mutex;", "std::random_device rng;", "int x = rand();", "std::mt19937 r(1);",
    )),
    ("seams", "src/file_system/wal/a_test.cc", "::fsync(f);"),
    ("seams", "sim/a.cc", "usleep(5);"),
    *(("seams", "src/node/fuse/cache/policy/a.cc", text) for text in (
        "std::thread worker(run);", "auto t = std::chrono::steady_clock::now();",
        "long size = ::sysconf(name);",
    )),
    *(("seams", f"src/{directory}/a.cc", text) for directory in lint.PROGRAMS for text in (
        "::unlink(path);", "std::mutex mutex;", "#include <asio.hpp>", "#include <unistd.h>",
        "std::filesystem::status(path);", "std::ifstream file(path);", "auto t = absl::Now();",
    )),
    ("seams", "src/lock_service/library/a.cc", "#include <CLI/CLI.hpp>"),
    ("words", "README.md", "a to" + "ken"),
    ("words", "src/file_system/fs/a.cc", "// TO" + "DO: more"),
    ("words", "src/file_system/fs/a_test.cc", "TEST(A, DISABLED" + "_B) {}"),
    *(("words", "src/file_system/fs/a.cc", text) for text in (
        "int piece_of();", "class PinnedPiece;", "PATIENCE = 1", "// He waits.", "// two folders")),
    *(("citations", "docs/a.md", f"`{name}`") for name in (
        "UserTest.IsGone", "OtherTest.Reads", "Mounts.test_gone", "Others.test_reads")),
    *(("citations", "docs/a.md", text) for text in (
        "[a](gone.md)", "[a](locks.md)", "![a](gone.svg)", "[a](#gone)",
        "[a](design/locks.md#gone)", "[a](design/locks.md#code)", "[a](design/locks.md#try-2)",
        "`fs/gone.h`", "`src/gone`", "`wal/inode.h`", '`locks.md`, "Gone"')),
    *(("citations", "src/file_system/fs/a.cc", text) for text in (
        "// docs/locks.md", '// docs/design/locks.md, "Lock"', '// "Gone" in docs/design/locks.md',
        '// docs/design/locks.md,\n//   "Gone"', '// docs/design/locks.md, "Lock\n// gone"',
        '// docs/design/locks.md, "Try" and "Gone"', "int a;  // See fs/gone.h.", "/* gone.cc */")),
    *(("citations", "tests/a.py", text) for text in (
        "# tests/gone", '"""See\nfs/gone.h."""', 'read("docs/gone.md")')),
    ("width", "docs/a.md", "word " * 21),
    ("width", "src/file_system/fs/a.cc", "//" + "x" * 99),
    ("width", "tests/a.py", "a = 1 "),
    ("width", "src/file_system/fs/a.cc", "\tint a;"),
    ("layout", "src/file_system/fs/a.cc", "int  a;"),
    *(("shell", name, first_line + "\nrm $1") for name, first_line in (
        ("tools/a", "#!/bin/sh"), ("tools/a", "#!/usr/bin/env bash"), ("a.in", "#! /bin/dash -e"),
        ("tools/a", "#!/bin/busybox sh"), ("a.sh", "# shellcheck shell=sh"), ("a.bash", ""))),
    ("shell", "tools/a", "#!/bin/sh\n[[ -e a ]]"),
    ("shell", "tools/a", "#!/bin/sh\n# shellcheck disable=SC2086\nrm $1"),
    ("python", "tests/a.py", "import os"),
    ("python", "tests/a.py", "def f(:"),
    ("python", "tools/a", "#!/usr/bin/env python3\nprint(undefined)"),
    ("versions", "docs/a.md", "podman push example.org/plumeria:1.0.0"),
    ("versions", "docs/a.md", "apt install ./plumeria_1.1.10_amd64.deb"),
    ("versions", "share/a.yaml", "- {name: localhost/plumeria, newTag: 1.0.0}"),
    ("versions", "debian/changelog", "plumeria (1.0.0) stable\nplumeria (1.1.0) stable"),
    ("versions", "CHANGELOG.md", "## 1.1.0 (unreleased)\n## 1.0.0"),
    ("versions", "CHANGELOG.md", "## 1.2.0\n## 1.1.0\n## 1.0.0"),
    ("versions", "RELEASES", f"1.1.0 {'b' * 40}"),
    ("versions", "RELEASES", f"1.0.0 {'a' * 40}\n1.1.0 {'b' * 40}\n1.2.0 {'c' * 40}"),
    ("releases", "src/node/mount/a.cc", "// For programs of 1.0, which send no lease."),
    ("releases", "src/node/mount/a.cc", "// This branch is for\n  // programs of 1.0."),
    *(("releases", "src/runtime/base/release.h", text) for text in (
        "own_release = ReleaseNumber::v1_1; previous_release = ReleaseNumber::v1_1;",
        "own_release = ReleaseNumber::v1_2; previous_release = ReleaseNumber::v1_0;", "")),
]
CLEAN = {
    "src/runtime/base/release.h": "constexpr Release previous_release = ReleaseNumber::v1_1;\n"
                                  "constexpr Release own_release = ReleaseNumber::v1_2;\n",
    "src/node/mount/older.cc": "// For programs of 1.1.\n",
    "src/file_system/fs/inode.h": "// An inode.\n#pragma once\n",
    "src/file_system/fs/data/user.cc": '#include "file_system/fs/inode.h"\n',
    "src/file_system/fs/data/user_test.cc":
        '#include "sim/world/world.h"\n\nTEST_F(UserTest, Reads) {}\n',
    "tests/mounts_test.py": "class Mounts(object):\n    def test_reads(self):\n        pass\n",
    "CMakeLists.txt": "project(plumeria VERSION 1.1.0 LANGUAGES CXX)\n",
    "CHANGELOG.md": "## 1.2.0 (unreleased)\n## 1.1.0\n## 1.0.0\nNot plumeria:0.9.0.\n",
    "RELEASES": f"1.0.0 {'a' * 40}\n",
    "debian/changelog": "plumeria (1.1.0+dev) UNRELEASED\nplumeria (1.0.0) stable\n",
    "docs/image.md": "localhost/plumeria:1.1.0\n",
    "tools/library.bash": "export files=$1\n",
    "tools/remove": '#!/bin/bash\n. "$(dirname "$0")/library.bash"\n'
                    "# shellcheck disable=SC2086 # There are several.\nrm $files\n",
    "docs/tests.md": "`UserTest.Reads`, `Mounts.test_reads`, `README.md`, `SEGMENT.SPAN`\n",
    "src/node/fuse/cache/policy/table.cc":
        '#include "file_system/fs/inode.h"\n#include "node/fuse/timeouts.h"\n',
    "sim/cluster/model.cc": '#include "node/fuse/cache/policy/table.h"\n',
    "docs/design/locks.md": "# Lock `order`\n## Try\n## Try\n**Two phases.**\n```\n# code\n```\n",
    "docs/links.md": "# Top\n[a](#top) [a](design/locks.md#lock-order) [a](design/locks.md#try-1)\n"
                     "[a](../src/file_system/fs) [a](https://example.org/gone.md)\n"
                     "`src/file_system/fs/` `src/file_system/fs/*.h`\n",
    "src/file_system/fs/cites.cc":
        '// fs/inode.h, user.cc, <linux/fuse.h> (docs/design/locks.md, "Lock\n'
        '// order" and "Two phases").\nauto name = "rados://pool gone.h";\n',
    "docs/clean.md": "The history of this cache.\n\n| " + "cell " * 30 + "|\n",
    "src/file_system/fs/clean.cc": """#include <absl/strings/str_cat.h>
#include <fcntl.h>

#include <chrono>
#include <flat_map>
#include <format>
#include <generator>
#include <stacktrace>
#include <string>

#include "file_system/fs/inode.h"
#include "file_system/wal/log.h"
#include "runtime/base/result.h"

// A comment may say ::open(x), and "sleep(1)" a string.
Task<Status> FileSystem::open(Inode inode, int flags) {
  log_info("::open(x), sleep(1)");
  CO_TRY_STATUS(co_await disk_.open(inode, O_RDONLY));
  co_return co_await connect(inode.time());
}
""",
    "src/file_system/fs/clean_test.cc": "#include <random>\n\nstd::mt19937 rng(1);\n",
    "src/runtime/os/world.cc":
        "#include <sys/socket.h>\n\n#include <thread>\n\nint s = ::socket(1, 2);\n",
    "src/programs/cli/command.h": '// A command.\n#pragma once\n#include "node/fuse/session.h"\n'
                         '#include "runtime/os/loop/real_world.h"\n',
    "src/programs/daemon/a.cc": '#include "programs/access/link.h"\n',
    "src/programs/cli/parser.cc": '#include <CLI/CLI.hpp>\n\nint n = std::puts("done");\n',
    "src/programs/cli/report.cc": "#include <print>\n",
    "src/programs/cli/real_test.cc": "#include <thread>\n",
    "src/lock_service/library/client.cc": '#include "runtime/os/loop/real_world.h"\n',
    "src/runtime/os/loop/real_world.h": "// The real world.\n#pragma once\n",
    "sim/world/world.cc": '#include "sim/world/world.h"\n\n#include "node/mount/mount.h"\n',
    **{name: (TREE / name).read_text(encoding="utf-8")
       for name in (".clang-format", ".shellcheckrc")},
}

@contextlib.contextmanager
def tree(files):
    with tempfile.TemporaryDirectory(prefix="plumeria-lint-") as directory:
        root = pathlib.Path(directory)
        for name, text in files.items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text(text, encoding="utf-8")
        yield root

def build_libraries(root, text):
    """One for each directory, all empty but that of fs."""
    for name in set(lint.LEVELS) - lint.WORLDLY:
        path = lint.PARTS.get(name, name)
        group = lint.GROUP_OF.get(path.split("/")[0])
        directory = root / ("sim" if name == "sim" else f"src/{group}/{path}")
        directory.mkdir(parents=True, exist_ok=True)
        subprocess.run(["ar", "rc", directory / f"lib{name}.a"], check=True)
    source = "#include <fcntl.h>\n#include <chrono>\n#include <iostream>\n" + text
    subprocess.run(["c++", "-std=c++23", "-c", "-x", "c++", "-", "-o", root / "a.o"], input=source,
                   text=True, check=True)
    subprocess.run(["ar", "rc", root / "src/file_system/fs/libfs.a", root / "a.o"], check=True)

class Lint(unittest.TestCase):
    def test_each_breach_is_seen(self):
        for rule, name, text in BREACHES:
            with self.subTest(rule=rule, name=name, text=text), \
                    tree(CLEAN | {name: text + "\n"}) as root:
                said = list(lint.RULES[rule](root, lint.tree(root)))
                self.assertEqual({line.split(":")[0] for line in said}, {name}, said)

    def test_code_for_the_previous_release_lasts_until_work_on_the_next_one_begins(self):
        listed = {"RELEASES": f"1.1.0 {'b' * 40}\n1.2.0 {'c' * 40}\n"}
        for headings, has_moved_on in (
                ("## 1.2.0", False), ("## 1.2.1 (unreleased)\n## 1.2.0", False),
                ("## 1.3.0 (unreleased)\n## 1.2.0", True), ("## (unreleased)\n## 1.2.0", True),
                ("## 1.2.0 (unreleased)", True)):
            with self.subTest(headings=headings), \
                    tree(CLEAN | listed | {"CHANGELOG.md": f"{headings}\n## 1.1.0\n"}) as root:
                said = lint.RULES["releases"](root, lint.tree(root))
                self.assertEqual([line.split(":")[0] for line in said], has_moved_on * [
                    *2 * ["src/runtime/base/release.h"], "src/node/mount/older.cc"])

    def test_the_formatter_leaves_the_table_of_a_contract_alone(self):
        table = f"// Threads   {'word ' * 20}end\n// Errors    None.\n"
        formatted = subprocess.run(["clang-format-19", f"--assume-filename={TREE}/a.h"],
                                   input=table, capture_output=True, text=True, check=True).stdout
        self.assertEqual(formatted, table)

    def test_the_exit_code_tells(self):
        for files, code in ((CLEAN, 0), (CLEAN | {"src/file_system/fs/a.cc": "::fsync(f);\n"}, 1)):
            with tree(files) as root:
                done = subprocess.run([sys.executable, PROGRAM, "--root", root], check=False,
                                      capture_output=True, text=True, timeout=60)
            self.assertEqual((done.returncode, done.stderr), (code, ""), done.stdout)

    def test_calls_that_the_text_does_not_show_are_seen_when_compiled(self):
        for text, breach in (
                ("", None),
                ('#include <format>\nauto f(int i) { return std::format("{}", i); }', None),
                ('#include <print>\nvoid f(int i) { std::println("{}", i); }', "stdout"),
                ("int f(const char* p) { return open(p, 0); }", "open"),
                ("int f(const char* p) { return remove(p); }", "remove"),
                ("using namespace std::chrono; auto f() { return steady_clock::now(); }",
                 "std::chrono::_V2::steady_clock::now()"),
                ("void f(std::string* s) { std::cin >> *s; }", "std::cin")):
            with self.subTest(text=text), tree({}) as root:
                build_libraries(root, text)
                done = subprocess.run([sys.executable, PROGRAM.with_name("symbols.py"), root],
                                      check=False, capture_output=True, text=True, timeout=60)
                self.assertEqual(done.returncode, int(breach is not None), done)
                if breach:
                    self.assertIn(f"fs/a: uses {breach}\n", done.stdout)

    def test_programs_may_print_but_not_open(self):
        with tree({}) as root:
            build_libraries(root, "int f(const char* p) { return puts(p) + open(p, 0); }")
            subprocess.run(["ar", "rc", root / "src/programs/cli/libcli.a", root / "a.o"],
                           check=True)
            for name in ("src/programs/cli/CMakeFiles/plumeria.dir/main.cc.o",
                         "src/lock_service/library/CMakeFiles/plumeria-lock.dir/client.cc.o"):
                (root / name).parent.mkdir(parents=True)
                (root / name).hardlink_to(root / "a.o")
            done = subprocess.run([sys.executable, PROGRAM.with_name("symbols.py"), root],
                                  check=False, capture_output=True, text=True, timeout=60)
        self.assertCountEqual(done.stdout.splitlines(), [
            "cli/a: uses open", "cli/main.cc: uses open", "fs/a: uses open", "fs/a: uses puts",
            "library/client.cc: uses open", "library/client.cc: uses puts"])

if __name__ == "__main__":
    unittest.main()
