#!/usr/bin/env python3
"""Real programs across two mounts: tar, cmake, ninja and the compiler, git, SQLite."""
import filecmp
import mmap
import multiprocessing
import os
import shutil
import sqlite3
import time

import harness
from harness.git import git

fork = multiprocessing.get_context("fork")
# Whoever runs this test can build this project; what was made here is left out.
SOURCE_TREE = harness.TREE
NOT_SOURCE = ("build", ".git")
BUILT = "base_test"  # a library and its test: enough for a minute at most


def same_tree(one, two):
    compared = filecmp.dircmp(one, two, ignore=[])
    pending = [compared]
    files = 0
    while pending:
        level = pending.pop()
        assert not level.left_only and not level.right_only and not level.funny_files, level.left
        equal, different, wrong = filecmp.cmpfiles(level.left, level.right, level.common_files,
                                                   shallow=False)
        assert not different and not wrong, (level.left, different, wrong)
        files += len(equal)
        pending.extend(level.subdirs.values())
    return files


mappings = []  # of the process that store_and_keep() has run in


def store_and_keep(path, contents):
    mappings.append(mmap.mmap(os.open(path, os.O_RDWR), 0))
    mappings[-1][:] = contents


class Tools(harness.Case):
    seconds = 240

    def setUp(self):
        super().setUp()
        self.server, self.a, self.b = self.world.served_pair()

    def test_tar_keeps_a_sparse_file_whose_data_are_only_in_a_mapping(self):
        contents = b"results " * 50_000
        for name in ("new", "read before"):
            with open(self.a / name, "wb") as file:
                file.truncate(len(contents))
            if name == "read before":  # The kernel then has its pages, and that it has no blocks.
                (self.a / name).read_bytes()
                self.assertEqual((self.a / name).stat().st_blocks, 0)
            storer = self.hands()
            storer.do(store_and_keep, self.a / name, contents)
            self.assertGreater((self.a / name).stat().st_blocks, 0)
            archive = self.world.directory / "archive"
            harness.run("tar", "-C", self.a.path, "--sparse", "-cf", archive, name)
            self.assertTrue(harness.run("tar", "-xOf", archive).stdout == contents.decode())

    @harness.slow
    def test_untar_through_one_build_through_the_other(self):
        self.world.watch(900)  # A busy machine compiles slowly.
        archive = self.world.directory / "tree.tar"
        harness.run("tar", "cf", archive, "-C", SOURCE_TREE,
                    *(f"--exclude=./{name}" for name in NOT_SOURCE), ".")
        os.mkdir(self.a / "tree")
        harness.run("tar", "xf", archive, "-C", self.a / "tree")
        # Contents, modes, owners and times.
        harness.run("tar", "df", archive, "-C", self.b / "tree")

        # What ccache knows would not be read from the file system.
        environment = {**os.environ, "CCACHE_DISABLE": "1"}

        def build(mount):
            return harness.run("ninja", "-C", mount / "tree/build/release", BUILT,
                               env=environment, timeout=600).stdout

        start = time.monotonic()
        harness.run("cmake", "--preset", "release", cwd=self.b / "tree", env=environment,
                    timeout=300)
        build(self.b)
        print(f"built in {time.monotonic() - start:.1f} s")
        [program] = (self.a / "tree/build/release").rglob(BUILT)
        self.assertIn("PASSED", harness.run(program).stdout)
        # ninja trusts time stamps: nothing is to be done again through the other mount, until
        # something has changed.
        self.assertIn("no work to do", build(self.a))
        changed = self.a / "tree/src/runtime/base/check.cc"
        changed.write_text(changed.read_text() + "// changed\n")
        self.assertIn("Building CXX object src/runtime/base/CMakeFiles/base.dir/", build(self.b))

        shutil.rmtree(self.b / "tree/build")
        shutil.copytree(self.b / "tree", self.b / "copy", symlinks=True)
        self.assertGreater(same_tree(self.a / "tree", self.a / "copy"), 300)
        shutil.rmtree(self.a / "copy")
        self.assertFalse((self.b / "copy").exists())

    def test_git_on_both(self):
        repository = self.a / "repository"
        git("init", "-q", "-b", "main", repository)
        for commit in range(5):
            for i in range(40):
                (repository / f"f{i}").write_text(f"{commit} {i}\n" * (i + 1))
            # Both mounts commit in turn.
            path = (self.a if commit % 2 == 0 else self.b) / "repository"
            git("-C", path, "add", "-A")
            git("-C", path, "commit", "-q", "-m", f"commit {commit}")
        git("clone", "-q", "--no-local", self.b / "repository", self.b / "clone")
        git("-C", self.a / "clone", "fsck", "--strict")
        self.assertEqual(git("-C", self.a / "clone", "status", "--porcelain").stdout, "")
        self.assertEqual(git("-C", self.a / "clone", "rev-list", "--count", "HEAD").stdout, "5\n")
        git("-C", self.a / "repository", "gc", "-q")
        git("-C", self.b / "repository", "fsck", "--strict")
        self.assertGreaterEqual(same_tree(self.a / "clone", self.b / "clone"), 40)

    @harness.slow
    def test_sqlite_with_a_process_on_each_mount(self):
        seconds = 10 if harness.LONG else 3
        for mode in ("delete", "wal"):
            name = f"{mode}.db"
            with sqlite3.connect(self.a / name) as base:
                self.assertEqual(base.execute(f"pragma journal_mode={mode}").fetchone()[0], mode)
                base.execute("create table t (side int, n int, text)")
                base.execute("create table total (n int)")
                base.execute("insert into total values (0)")
            base.close()
            committed = fork.RawArray("q", 2)

            def work(side, file=name, made=committed):
                mount = (self.a, self.b)[side]
                connection = sqlite3.connect(mount / file, timeout=60, isolation_level=None)
                end = time.monotonic() + seconds
                while time.monotonic() < end:
                    connection.execute("begin immediate")
                    connection.execute("insert into t values (?, ?, ?)",
                                       (side, made[side], "x" * (made[side] % 2000)))
                    connection.execute("update total set n = n + 1")
                    connection.execute("commit")
                    made[side] += 1
                connection.close()

            children = [fork.Process(target=work, args=(side,)) for side in (0, 1)]
            for child in children:
                child.start()
            for child in children:
                child.join(seconds + 90)
                self.assertEqual(child.exitcode, 0, mode)
            for mount in (self.a, self.b):
                base = sqlite3.connect(mount / name)
                self.assertEqual(base.execute("pragma integrity_check").fetchone()[0], "ok")
                self.assertEqual(base.execute("select n from total").fetchone()[0], sum(committed))
                counts = dict(base.execute("select side, count(*) from t group by side"))
                self.assertEqual([counts.get(side, 0) for side in (0, 1)], list(committed))
                base.close()
            self.assertGreater(min(committed), 0, "both got their turn")


if __name__ == "__main__":
    harness.main()
