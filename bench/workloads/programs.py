"""Real programs. Their inputs are generated from fixed seeds, or come from Debian's packages."""
import contextlib
import glob
import math
import os
import random
import re
import shutil
import sqlite3
import subprocess
import sys

from workloads.trial import get, put, run, together

GIT = ("git", "-c", "gc.auto=0")
IMPORTS = "import argparse, asyncio, decimal, http.server, json, logging.handlers, pydoc, unittest"
SQLITE_MODES = {  # The last is what docs/guide/tuning.md advises.
    "journal": ("journal_mode = delete",),
    "WAL": ("journal_mode = wal",),
    "tuned": ("locking_mode = exclusive", "journal_mode = wal", "cache_size = -1048576"),
}


def source_names(files):
    """Sixteen files in a directory, about as in Linux."""
    return [f"d{i // 2048}/e{i // 256 % 8}/f{i // 16 % 16}/source{i}.c" for i in range(files)]


def repository(path, files):
    """Its branch `other` changes a tenth of the files."""
    sizes, stream, names = random.Random(1), [], source_names(files)
    for branch, changed in (("main", names), ("other", names[::10])):
        stream.append(f"commit refs/heads/{branch}\ncommitter b <b> 1 +0000\ndata 0\n")
        if branch != "main":
            stream.append("from refs/heads/main\n")
        for name in changed:
            text = f"/* {branch} {name} */\n" * (1 + int(sizes.lognormvariate(4.4, 1.2)))
            stream.append(f"M 644 inline {name}\ndata {len(text)}\n{text}\n")
    run(*GIT, "init", "-q", "--bare", "--template=", "-b", "main", path)
    run(*GIT, "-C", path, "-c", "fastimport.unpackLimit=0", "fast-import", "--quiet",
        input="".join(stream).encode())


def source_archive(path, files):
    repository(f"{path}.git", files)
    run(*GIT, "-C", f"{path}.git", "archive", "--format=tar", "-o", path, "main")


def git(trial):
    source = trial.input(repository, trial.count(50_000))
    with trial.timed("git clone"):
        run(*GIT, "clone", "-q", "--no-hardlinks", "--template=", source, trial.a)
    trial.sync()
    trial.let_files_age()
    run(*GIT, "-C", trial.a, "status")  # The first one reads the files as young as the index.
    trial.pause()
    with trial.timed("git status"):
        assert not run(*GIT, "-C", trial.a, "status", "--porcelain")
    with trial.timed("git checkout"):
        run(*GIT, "-C", trial.a, "checkout", "-q", "other")


def make(trial):
    files = trial.count(25_000)
    run("tar", "xf", trial.input(source_archive, files), "-C", trial.a)
    sources = " ".join(source_names(files))
    put(trial.a / "Makefile", f"out: {sources}\n\tfalse\n".encode())
    put(trial.a / "build.ninja",
        f"rule r\n  command = touch out\nbuild out: r {sources}\n".encode())
    trial.sync()
    trial.let_files_age()
    run("ninja", "-C", trial.a)
    trial.pause()
    with trial.timed("make, nothing to do"):
        run("make", "-r", "-C", trial.a)
    trial.pause()
    with trial.timed("ninja, nothing to do"):
        assert b"no work" in run("ninja", "-C", trial.a)


def python_library(path):
    run("tar", "cf", path, "--exclude=test", "--exclude=config-*", "-C", sys.base_prefix,
        f"lib/python3.{sys.version_info.minor}")


def python(trial):
    """Imports from a standard library that is on the file system."""
    def start(home):
        run(sys.executable, "-SBc", IMPORTS, env={"PYTHONHOME": home})

    run("tar", "xf", trial.input(python_library), "-C", trial.a)
    trial.empty_caches()
    with trial.timed("Python imports, cold"):
        start(trial.b)
    trial.pause()
    with trial.timed("Python imports, again"):
        start(trial.b)


def sqlite_database(path, rows):
    with contextlib.closing(sqlite3.connect(path)) as database, database:
        database.execute("create table t(k integer primary key, v)")
        database.executemany("insert into t values(?, ?)", ((k, f"{k:200}") for k in range(rows)))


def sqlite(trial):
    """Each lookup and each insertion is a transaction."""
    rows, keys = trial.count(500_000), random.Random(2)

    def look_up(_):
        key = keys.randrange(rows)
        assert int(database.execute("select v from t where k = ?", (key,)).fetchall()[0][0]) == key

    def insert(_):
        database.execute("insert into t(v) values(zeroblob(200))")

    for name, pragmas in SQLITE_MODES.items():
        path = shutil.copyfile(trial.input(sqlite_database, rows), trial.a / name)
        put(path, is_durable=True)
        with contextlib.closing(sqlite3.connect(path, isolation_level=None)) as database:
            for pragma in pragmas:
                database.execute(f"pragma {pragma}").fetchall()
            database.execute("select sum(length(v)) from t").fetchall()
            trial.rate(f"SQLite lookups, {name}", look_up, trial.steps(50_000))
            trial.rate(f"SQLite commits, {name}", insert, trial.steps(5000))


def run_postgresql(program, *arguments):
    return run(max(glob.glob(f"/usr/lib/postgresql/*/bin/{program}")), *arguments, text=True,
               stderr=subprocess.STDOUT)


@contextlib.contextmanager
def postgresql_server(data):
    """Yields a function that runs a client. The server's own cache is smaller than the data."""
    socket = f"@bench-{os.getpid()}"
    run_postgresql("pg_ctl", "start", "-D", data, "-l", "/dev/null", "-o",
                   f"-k {socket} -c listen_addresses= -c shared_buffers=8MB -c autovacuum=off")
    try:
        yield lambda *command: run_postgresql(*command, "-h", socket, "postgres")
    finally:
        run_postgresql("pg_ctl", "stop", "-D", data)


def postgresql_data(path):
    run_postgresql("initdb", "--no-sync", "--no-locale", "--auth=peer", path)
    with postgresql_server(path) as client:
        client("pgbench", "--initialize", "--quiet", "--scale", 2)


def postgresql(trial):
    seconds = math.ceil(trial.size.seconds)
    run("cp", "-a", trial.input(postgresql_data), trial.a / "data")
    trial.sync()
    with postgresql_server(trial.a / "data") as client:
        # Reads table and index once, or a short run would measure how the caches fill.
        client("psql", "-c", "set enable_seqscan = off", "-c",
               "select sum(abalance) from pgbench_accounts where aid > 0")
        for name, script, clients in (
                ("read-only", "select-only", 1), ("TPC-B", "tpcb-like", 1),
                ("read-only, 8 clients", "select-only", 8), ("TPC-B, 8 clients", "tpcb-like", 8)):
            before = trial.requests()
            said = client("pgbench", "-n", "-M", "prepared", "-b", script, "-T", seconds,
                          "-c", clients)
            done = int(re.search(r"transactions actually processed: (\d+)", said)[1])
            trial.report(f"pgbench, {name}", float(re.search(r"tps = (\S+)", said)[1]), "1/s",
                         requests=trial.requests_since(before, done))


def dataset(trial):
    """Training data: one client writes files of 100 kB, and the other reads them shuffled."""
    files, body = trial.count(10_000), random.Random(3).randbytes(100_000)
    with trial.timed("dataset, write"):
        for number in range(files):
            if number % 50 == 0:
                os.mkdir(f"{trial.a}/{number // 50}")
            put(f"{trial.a}/{number // 50}/{number}.jpg", body)
        trial.sync()
    trial.empty_caches()
    paths = sorted(f"{top}/{name}" for top, _, names in os.walk(trial.b) for name in names)
    assert len(paths) == files

    def epoch(name):
        random.Random(name).shuffle(paths)
        with trial.timed(f"dataset, {name} epoch"):
            assert all(get(path, len(body)) == body for path in paths)

    epoch("first")
    trial.pause()
    epoch("second")
    trial.empty_caches()
    with trial.timed("dataset, first epoch, 8 loaders"):
        are_right, _ = together(lambda _, some: all(get(path, len(body)) == body for path in some),
                                [paths[loader::8] for loader in range(8)])
    assert all(are_right)


def tree(trial):
    files = trial.count(25_000)
    archive = trial.input(source_archive, files)
    with trial.timed("tar x and sync"):
        run("tar", "xf", archive, "-C", trial.a)
        trial.sync()
    for command, mark in (("find", b".c\n"), ("ls -lR", b".c\n"), ("tar c", b".c\0")):
        trial.empty_caches()
        with trial.timed(f"{command}, cold"):
            output = run(*command.split(), ".", cwd=trial.b)
        assert output.count(mark) == files
    with trial.timed("rm -r of what the other read"):
        run("rm", "-r", *trial.a.iterdir())


def reading_again(trial):
    """Walks through a tree of old files that the kernel has cached."""
    def again(metric, command, directory):
        for _ in range(2):
            run(*command.split(), cwd=directory)
        trial.pause()
        with trial.timed(f"{metric}, again"):
            output = run(*command.split(), cwd=directory)
        assert output.count(b"/source") == files

    files = trial.count(25_000)
    run("tar", "xf", trial.input(source_archive, files), "-C", trial.a)
    trial.sync()
    trial.let_files_age()
    again("find", "find .", trial.a)
    again("grep -r", "grep -rc main .", trial.a)
    with trial.snapshot() as directory:
        again("grep -r in a snapshot", "grep -rc main .", directory)
