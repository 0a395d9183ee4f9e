#!/usr/bin/env python3
"""A program that tells its commit (cmake/commit.cmake) tells that of its last build."""
import os
import pathlib
import subprocess
import tempfile
import unittest

SCRIPT = pathlib.Path(__file__).resolve().parents[1] / "cmake/commit.cmake"
FILES = {
    "CMakeLists.txt": f"""cmake_minimum_required(VERSION 4.4)
project(told LANGUAGES CXX)
include({SCRIPT})
add_library(large STATIC large.cc)
add_commit(large)
add_executable(told main.cc)
target_link_libraries(told PRIVATE large)
""",
    "large.cc": "",
    "main.cc": """#include <cstdio>
extern const char* const plumeria_commit;
int main() { std::puts(plumeria_commit); }
""",
    ".gitignore": "/build/\n",
}


class Commit(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory(prefix="plumeria-commit-")
        self.addCleanup(directory.cleanup)
        self.tree = pathlib.Path(directory.name) / "tree"
        self.tree.mkdir()
        for name, text in FILES.items():
            (self.tree / name).write_text(text, encoding="utf-8")

    def run_in_tree(self, *command):
        return subprocess.run(command, cwd=self.tree, check=True, capture_output=True, text=True,
                              timeout=120, env=os.environ | {"HOME": str(self.tree)}).stdout

    def commit(self):
        self.run_in_tree("git", "add", ".")
        self.run_in_tree("git", "-c", "user.name=a", "-c", "user.email=a@example", "commit",
                         "--allow-empty", "-qm", "more")
        return self.run_in_tree("git", "rev-parse", "--short", "HEAD").strip()

    def build(self):
        """What the program tells then, and what was compiled for it."""
        said = self.run_in_tree("cmake", "--build", "build")
        compiled = [name for name in ("large", "main", "commit") if f"{name}.cc.o" in said]
        return self.run_in_tree("build/told").strip(), compiled

    def test_it_is_that_of_the_last_build(self):
        self.run_in_tree("cmake", "-G", "Ninja", "-B", "build")
        self.assertEqual(self.build(), ("unknown", ["large", "main", "commit"]))
        self.run_in_tree("git", "init", "-q")
        for _ in range(2):
            commit = self.commit()
            self.assertEqual(self.build(), (commit, ["commit"]))
        self.assertEqual(self.build(), (commit, []))
        with open(self.tree / "main.cc", "a", encoding="utf-8") as file:
            file.write("// changed\n")
        self.assertEqual(self.build(), (f"{commit}-dirty", ["main", "commit"]))


if __name__ == "__main__":
    unittest.main()
