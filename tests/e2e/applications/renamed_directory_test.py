#!/usr/bin/env python3
"""Programs work in a directory that the other mount renames, and whose old name it gives to another
directory. git and SQLite turn relative paths into absolute ones by getcwd(3). If that still gave
the old name, they would change the wrong repository or database."""
import contextlib
import os
import pathlib
import sqlite3

import harness
from harness.git import git

# The last of these renames moves an ancestor of the working directory to another parent.
RENAMES = (("home/work", "home/renamed"), ("home/renamed", "home/again"), ("home", "attic/home"))


def commit(message):
    pathlib.Path("file").write_text(message, encoding="ascii")
    git("add", "file")
    git("commit", "-m", message)


def commits(directory):
    return git("-C", directory, "log", "--all", "--reverse", "--format=%s").stdout.split()


def insert(text):
    with contextlib.closing(sqlite3.connect("notes.db")) as connection, connection:
        connection.execute("insert into notes values (?)", (text,))


def create_database(directory):
    with contextlib.closing(sqlite3.connect(directory / "notes.db")) as connection:
        connection.execute("pragma journal_mode=wal")
        connection.execute("create table notes (text)")


def rows(directory):
    with contextlib.closing(sqlite3.connect(directory / "notes.db")) as connection:
        return [text for text, in connection.execute("select text from notes order by rowid")]


@harness.timed
class RenamedDirectory(harness.SharedCase):
    def work_between_renames(self, create, add, contents):
        """`add` works in the current directory; the other two are given one."""
        path, added, decoys = "home/work", ["first"], []
        (self.b / "attic").mkdir()
        (self.b / path).mkdir(parents=True)
        create(self.b / path)
        worker = self.hands()
        worker.do(os.chdir, self.a / path)
        worker.do(add, "first")
        for number, (old, new) in enumerate(RENAMES):
            (self.b / "decoy").mkdir()
            create(self.b / "decoy")
            (self.b / old).rename(self.b / new)
            (self.b / path).parent.mkdir(exist_ok=True)
            (self.b / "decoy").rename(self.b / path)
            decoys.append(self.open(self.b / path, os.O_RDONLY))
            path = path.replace(old, new)
            if harness.QUICK:  # On a busy machine the rename may not wait until it is followed.
                harness.wait_until(lambda p=path: worker.do(os.getcwd) == str(self.a / p), 0,
                                   "the working directory follows")
            added.append(f"after-{number}")
            worker.do(add, added[-1])
            self.assertEqual(contents(self.b / path), added)
        for decoy in decoys:
            self.assertEqual(contents(pathlib.Path(os.readlink(f"/proc/self/fd/{decoy}"))), [])

    def test_git(self):
        self.work_between_renames(lambda directory: git("init", directory), commit, commits)

    def test_sqlite(self):
        self.work_between_renames(create_database, insert, rows)


if __name__ == "__main__":
    harness.main()
