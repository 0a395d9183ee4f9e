"""The programs of crash/living_test.py: some workloads of programs.py, and further ones.

The working directory of their methods is on another disk, which no fault touches.
"""
import collections
import dataclasses
import errno
import itertools
import os
import pathlib
import random
import stat
import time
from collections.abc import Callable

from harness import programs, run
from harness.programs import SMALL_SIZES, Workload, content, count_without_gaps
from harness.random_calls import Missing, RandomCalls, describe, expect_same, walk

USER = 5000
JOURNALED_MAX = 1 << 20  # A file with more new bytes may be lost while it is open.


class Copy(Workload):
    """A step copies a small tree with a script, which gets the source and the target."""

    def __init__(self, name, script):
        super().__init__(name)
        self.script = script

    def source(self, step):
        return pathlib.Path(f"{self.name}.{step}")

    def make_source(self, step):
        top, choices = self.source(step), random.Random(step)
        (top / "inner/empty").mkdir(parents=True)
        for name in "one", "two", "inner/three", "inner/sparse":
            (top / name).write_bytes(content(f"{self.name}/{name}", step, SMALL_SIZES))
        os.truncate(top / "inner/sparse", 300_000)
        os.link(top / "one", top / "inner/link")
        os.symlink("../two", top / "inner/symlink")
        os.mkfifo(top / "fifo")
        for name in "two", "inner":
            os.setxattr(top / name, "user.note", choices.randbytes(40))
        for _, path, found in list(walk(top)):
            os.lchown(path, choices.choice((0, USER, USER + 1)), choices.choice((0, USER)))
            if not stat.S_ISLNK(found.st_mode):
                path.chmod(choices.choice((0o755, 0o700, 0o2750, 0o444)))
            os.utime(path, ns=(1, choices.randrange(10**18)), follow_symlinks=False)

    def work(self, directory, machine):
        for step in itertools.count():
            yield
            self.make_source(step)
            done = run("bash", "-ec", f"set -o pipefail; {self.script}", "-", self.source(step),
                       directory / str(step))
            assert not done.stderr, done.stderr  # mv only warns if it cannot set an attribute.
            pathlib.Path(f"{self.source(step)}.done").touch()

    def steps_left(self, directory, machine):
        step = 0
        while os.path.exists(f"{self.source(step)}.done"):
            try:
                expect_same(describe(directory / str(step)), describe(self.source(step)))
            except Missing as missing:
                raise Missing(f"in copy {step}, {missing}") from None
            step += 1
        return step

    def results(self, steps):
        return [(f"{step}/{name}", path.read_bytes(), found.st_uid) for step in range(steps)
                for name, path, found in walk(self.source(step)) if stat.S_ISREG(found.st_mode)]


class Logger(Workload):
    """A step appends a record through a descriptor that stays open."""

    @staticmethod
    def record(step):
        return content("log", step, (0, 60, 900))

    def work(self, directory, machine):
        with open(directory / "log", "ab", buffering=0) as log:
            for step in itertools.count():
                yield
                assert log.write(self.record(step)) == len(self.record(step)), "a short write"

    def steps_left(self, directory, machine):
        data, step = (directory / "log").read_bytes(), 0
        while data.startswith(self.record(step)):
            data, step = data.removeprefix(self.record(step)), step + 1
        assert not data, f"after {step} records comes {data[:20]}"
        return step

    def results(self, steps):
        return [("log", b"".join(map(self.record, range(steps))), 0)]


class Tickets(Workload):
    """Under flock(1), a script takes the next number from a ledger, and then writes a receipt."""
    is_shared = True
    SCRIPT = """cd "$1"; exec 9<lock; flock 9
        number=$(wc -l <ledger); echo "$number $2 $3" >>ledger
        echo "the receipt of $2 for step $3." >"$2/$3" """

    def prepare(self, directory):
        for name in "lock", "ledger":
            (directory / name).touch()

    def work(self, directory, machine):
        (directory / machine).mkdir()
        for step in itertools.count():
            yield
            run("bash", "-ec", self.SCRIPT, "-", directory, machine, step)

    @staticmethod
    def lines(directory):
        return [line.split() for line in (directory / "ledger").read_text().splitlines()]

    @staticmethod
    def receipt(machine, step):
        return f"the receipt of {machine} for step {step}.\n".encode()

    def check(self, directory):
        numbers = [int(line[0]) for line in self.lines(directory)]
        assert numbers == list(range(len(numbers))), f"the tickets are {numbers}"

    def steps_left(self, directory, machine):
        taken = count_without_gaps(int(step) for _, who, step in self.lines(directory)
                                   if who == machine)
        receipts = count_without_gaps(int(path.name) for path in (directory / machine).iterdir()
                                      if path.read_bytes() == self.receipt(machine, path.name))
        assert receipts <= taken <= receipts + 1, f"{taken} tickets have {receipts} receipts"
        return receipts

    def results(self, steps):
        return [(f"a/{step}", self.receipt("a", step), 0) for step in range(steps)]


class Rivals(Workload):
    """In each step the first machine changes, replaces, removes or makes one file, and never uses
    it again. The other one appends a mark to such a file. So its mark must end the file, whichever
    version it has found, and it destroys nothing."""
    is_shared = True
    OLD_FILES, OLD, MARK = 30, b"old\n", b"<the mark of the other machine>"
    APPEND, REWRITE, REPLACE, REMOVE, MAKE = WAYS = range(5)

    def way(self, step):
        return step % len(self.WAYS) if step < self.OLD_FILES else self.MAKE

    def version(self, step):
        if self.way(step) == self.REMOVE:
            return b""
        return self.OLD * (self.way(step) == self.APPEND) + content(self.name, step, SMALL_SIZES)

    def prepare(self, directory):
        for step in range(self.OLD_FILES):
            if self.way(step) != self.MAKE:
                (directory / str(step)).write_bytes(self.OLD)

    def history(self, machine):
        """The numbers of the files that the machine is done with."""
        return list(map(int, pathlib.Path(f"{self.name}.{machine}").read_text().split()))

    def change(self, path, step):
        time.sleep(0.02)  # So the old files last until the fault.
        if self.way(step) == self.REMOVE:
            path.unlink()
        elif self.way(step) == self.REPLACE:
            path.with_name("new").write_bytes(self.version(step))
            path.with_name("new").rename(path)
        else:
            with open(path, "ab" if self.way(step) == self.APPEND else "wb") as file:
                file.write(self.version(step).removeprefix(self.OLD))

    def work(self, directory, machine):
        with open(f"{self.name}.{machine}", "w", buffering=1, encoding="ascii") as history:
            for step in itertools.count():
                yield
                number = step if machine == "a" else random.Random(step).choice(
                    self.history("a")[-8:])
                if machine == "a":
                    self.change(directory / str(number), step)
                else:
                    with open(directory / str(number), "ab") as file:
                        file.write(self.MARK)
                print(number, file=history)

    def steps_left(self, directory, machine):
        for number, times in collections.Counter(self.history(machine)).items():
            path = directory / str(number)
            data = path.read_bytes() if path.exists() else b""
            if machine != "a":
                assert data.endswith(self.MARK * times), f"file {number} has lost a mark"
            elif data.replace(self.MARK, b"") != self.version(number):
                raise Missing(f"file {number} has {len(data)} bytes of another version")
        return len(self.history(machine))

    def results(self, steps):
        return [(str(step), self.version(step), 0) for step in range(steps)]


class Reader(Workload):
    """A step lists and reads the directories of all programs."""
    RACES = (errno.ENOENT, errno.ENOTDIR, errno.EISDIR, errno.ELOOP, errno.ESTALE)

    def read(self, path):
        try:
            mode = path.lstat().st_mode
            if stat.S_ISDIR(mode):
                for name in os.listdir(path):
                    self.read(path / name)
            elif stat.S_ISREG(mode):
                # The name may be that of a fifo by now.
                with open(os.open(path, os.O_RDONLY | os.O_NONBLOCK), "rb", buffering=0) as file:
                    file.read(100_000)
        except OSError as error:
            if error.errno not in self.RACES:
                raise

    def work(self, directory, machine):
        while True:
            yield
            self.read(directory.parent)


@dataclasses.dataclass(eq=False)
class Program:
    """A workload, and what the judge must know of its work on the first machine.

    results:     of a number of steps, the files that they leave: [(name, contents, owner)]. A file
                 that both machines change, or whose bytes only the program knows, is left out.
    is_exposed:  whether a step has a large file open or stores into a mapping. The fault may fail
                 such a step, but no earlier one may be lost.
    """
    workload: Workload
    results: Callable = None
    is_exposed: Callable = None
    user: int = 0
    takes_locks: bool = False
    has_large_files: bool = False
    keeps_a_mapping: bool = False  # Then it is exposed until it ends.

    def __post_init__(self):
        self.name = self.workload.name
        self.results = self.results or getattr(self.workload, "results", lambda steps: [])
        self.is_exposed = self.is_exposed or getattr(self.workload, "is_exposed", lambda _: False)


def with_large_files(workload, user=0, maps=lambda step: False):
    return Program(
        workload, lambda steps: [(f"step {n}", content("a", n), user) for n in range(steps)],
        lambda step: len(content("a", step)) > JOURNALED_MAX or maps(step), user,
        has_large_files=True)


def last_edit(steps):
    return [(f"edit {steps - 1}", content("a", steps - 1, SMALL_SIZES), 0)]


def unsynced_sqlite():
    """With a second machine it would need the order that its syncs give."""
    workload = programs.Sqlite("delete", "off", losable_commits=0)
    workload.is_shared = False
    return workload


COPY = 'cp -a "$1" "$2"'
RIVALS = Program(Rivals("rivals"))
READER, STRANGER = Program(Reader("reader")), Program(Copy("elsewhere", COPY))


def all_programs(seed, has_quota):
    ways = programs.Jobs.WAYS
    return [
        Program(RandomCalls("calls", seed, has_quota)),
        Program(Copy("tar", 'mkdir "$2"; tar -C "$1" -c --format=posix --xattrs . | '
                            'tar -C "$2" -x --xattrs --numeric-owner')),
        Program(Copy("cp", COPY)),
        Program(Copy("mv-tree", 'cp -a "$1" "$1.moved"; mv "$1.moved" "$2"')),
        Program(Logger("logger")),
        Program(programs.Git("git"), last_edit),
        Program(programs.Build("make", programs.MAKEFILE), last_edit),
        Program(unsynced_sqlite()),
        Program(programs.Sqlite("delete", "full", losable_commits=0), takes_locks=True),
        Program(programs.Sqlite("wal", "full", losable_commits=0), takes_locks=True,
                keeps_a_mapping=True),
        Program(Tickets("tickets"), takes_locks=True),
        Program(programs.Queue("queue"), takes_locks=True),
        with_large_files(programs.Cache("cache")),
        with_large_files(programs.Move("mv"), USER),
        with_large_files(programs.Jobs("jobs"), USER + 1,
                         lambda step: ways[step % len(ways)] is programs.store_in_mapping),
        RIVALS]
