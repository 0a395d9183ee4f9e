#!/usr/bin/env python3
"""The lints of new code, on a made-up repository: what is new, and that each linter objects."""
import contextlib
import io
import json
import pathlib
import shutil
import subprocess
import tempfile
import unittest
import unittest.mock

import added
import new_code

# Two findings of clang-tidy. Only new files are held to the check that finds the second.
NULL = "inline int* nothing() { return 0; }\n"
ATOI = 'extern "C" int atoi(const char*);\nint parse(const char* text) { return atoi(text); }\n'
OLDER = {
    "src/old.h": NULL, "src/moves.cc": "int moves;\n", "src/changes.cc": "int changes;\n",
    "tools/old.py": "import os\ndef untyped(a): return a\nLIMIT = 3\n",
    "tests/lint/baseline.txt": "# Old.\nsrc/\n  old.h moves.cc\n  changes.cc\ntools/\n  old.py\n",
    ".gitignore": "/build/\n",
}


class NewCode(unittest.TestCase):
    def setUp(self):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        for name in (".clang-tidy", "ruff.toml"):
            shutil.copy(new_code.TREE / name, self.root)
        self.write(OLDER | {"build/compile_commands.json": json.dumps([
            {"file": f"{self.root}/src/changes.cc", "command": "c++ -std=c++23 -Isrc -o a.o"}])})

    def write(self, files):
        for name, text in files.items():
            (self.root / name).parent.mkdir(parents=True, exist_ok=True)
            (self.root / name).write_text(text)

    def git(self, *arguments):
        subprocess.run(["git", "-c", "user.name=A", "-c", "user.email=a@example.org", *arguments],
                       cwd=self.root, check=True, capture_output=True)

    def tidy(self, *names):
        return "".join(new_code.check_tidy(self.root, names, self.root / "build"))

    def test_what_is_new_with_and_without_the_history(self):
        self.git("init")
        self.git("add", ".")
        self.git("commit", "--message=baseline")
        self.write({"src/committed.h": "int committed;\n", "src/changes.cc": NULL + ATOI})
        self.git("mv", "src/moves.cc", "src/moved.cc")
        self.git("add", ".")
        self.git("commit", "--message=later")
        self.write({"src/untracked_test.cc": "", "build/ignored.cc": "", "tests/new.py": "",
                    "tools/script": "#!/usr/bin/env python3\n", "tools/shell": "#!/bin/sh\n"})
        python = ["tests/new.py", "tools/script"]
        self.assertEqual(added.sources(self.root, "HEAD~"),
                         (["src/committed.h", "src/untracked_test.cc"], python))
        shutil.rmtree(self.root / ".git")
        with contextlib.redirect_stderr(io.StringIO()) as said:
            self.assertEqual(added.sources(self.root, "HEAD~"),
                             (["src/committed.h", "src/moved.cc", "src/untracked_test.cc"], python))
        self.assertIn("counts as new", said.getvalue())

    def test_clang_tidy_objects_to_new_files_only(self):
        self.write({"src/a.cc": '#include "old.h"\n', "src/b.cc": ATOI, "src/c.h": NULL,
                    "src/d.cc": '#include "missing.h"\n'})
        self.assertEqual(self.tidy("src/a.cc"), "")
        self.assertIn("bugprone-unchecked-string-to-number-conversion", self.tidy("src/b.cc"))
        self.assertIn("modernize-use-nullptr", self.tidy("src/c.h"))
        self.assertIn("cannot check src/d.cc", self.tidy("src/d.cc"))

    def test_a_result_lasts_until_an_included_file_or_the_configuration_changes(self):
        self.write({"src/a.cc": '#include "old.h"\nNumber a = 0;\n',
                    "src/old.h": "using Number = int;\n"})
        self.assertEqual(self.tidy("src/a.cc"), "")
        with unittest.mock.patch.object(new_code, "run", side_effect=AssertionError):
            self.assertEqual(self.tidy("src/a.cc"), "")
        self.write({"src/old.h": "using Number = int*;\n"})
        for _ in range(2):
            self.assertIn("modernize-use-nullptr", self.tidy("src/a.cc"))
        self.write({".clang-tidy": "Checks: -*,bugprone-*\n"})
        self.assertEqual(self.tidy("src/a.cc"), "")

    def test_ruff_objects_also_to_a_script_without_a_suffix(self):
        self.write({"tools/a.py": "import old\n\nprint(old.LIMIT)\n", "tools/b": "import os\n"})
        self.assertEqual(new_code.check_ruff(self.root, ["tools/a.py"]), [])
        self.assertIn("F401", "".join(new_code.check_ruff(self.root, ["tools/b"])))

    def test_mypy_is_strict_with_new_files_only(self):
        self.write({"tools/a.py": "import old\n\nlimit: int = old.LIMIT\n",
                    "tools/b": "def untyped(a):\n    return a\n"})
        self.assertEqual(new_code.check_mypy(self.root, ["tools/a.py"]), [])
        self.assertIn("no-untyped-def", "".join(new_code.check_mypy(self.root, ["tools/b"])))
        self.assertEqual([added.is_test(name) for name in ("tests/a.py", "sim/a_test.py", "a.py")],
                         [True, True, False])


if __name__ == "__main__":
    unittest.main()
