"""Real programs as workloads, each with the checker that judges it after a machine's death.

A workload has one directory, in which every machine takes numbered steps. No workload is broken by
SIGKILL at any moment, so whatever a checker finds is the fault of the file system.
"""
import contextlib
import fcntl
import hashlib
import itertools
import math
import mmap
import os
import random
import sqlite3
import struct
import time

from harness import run
from harness.git import git

MACHINES = "abc"  # The first one always dies.
# In the inode, in a record of the log, just too large for that, and in segments.
SMALL_SIZES = (0, 300, 3000, 20_000, 100_000, 140_000)
ALL_SIZES = SMALL_SIZES * 2 + (500_000, 1_200_000, 5_000_000)


def content(machine, step, sizes=ALL_SIZES):
    """The bytes that a machine writes in a step. Their first line names both."""
    choices = random.Random(f"{machine} {step}")
    return f"{machine} {step}\n".encode() + choices.randbytes(choices.choice(sizes))


def step_of(data):
    return int(data.split(maxsplit=2)[1])


def expect(path, data):
    found = path.read_bytes()
    assert found == data, f"{path} is wrong, and has {len(found)} of {len(data)} bytes"


def count_without_gaps(steps):
    steps = sorted(steps)
    missing = sorted(set(range(len(steps))) - set(steps))
    assert not missing, f"step {missing[0]} is missing, but step {steps[-1]} is there"
    return len(steps)


class Workload:
    """The methods run in child processes, and raise an exception for whatever is wrong."""
    is_shared = False  # whether the machines that survive take steps too

    def __init__(self, name):
        self.name = name

    def prepare(self, directory):
        """Makes what all machines share."""

    def work(self, directory, machine):
        """A generator. It yields once when it is ready, and then to acknowledge each step."""
        raise NotImplementedError

    def check(self, directory):
        """Checks what all machines share."""

    def steps_left(self, directory, machine):
        """Checks the work of a machine, and returns how many of its steps are there."""
        raise NotImplementedError

    def may_lose(self, has_company):
        """How many of its last steps a dead machine may lose without -o syncclose. `has_company`
        tells whether a survivor had the workload's files open at the death."""
        return math.inf


class Git(Workload):
    """Each machine commits in its own repository, and pushes to its branch of a shared one."""
    is_shared = True

    def prepare(self, directory):
        git("init", "--bare", "--template=", directory / "shared")
        git("-C", directory / "shared", "config", "receive.autogc", "false")

    def work(self, directory, machine):
        own = directory / machine
        git("init", "--template=", own)
        git("-C", own, "config", "maintenance.auto", "false")  # It would leave the process group.
        for step in itertools.count():
            yield
            (own / f"file{step % 3}").write_bytes(content(machine, step, SMALL_SIZES))
            git("-C", own, "add", ".")
            git("-C", own, "commit", "-m", f"step {step}")
            git("-C", own, "push", "../shared", f"main:{machine}")
            if step % 2:
                git("-C", own, "gc")

    def check(self, directory):
        git("-C", directory / "shared", "fsck", "--full", "--no-dangling")

    def steps_left(self, directory, machine):
        git("-C", directory / machine, "fsck", "--full", "--no-dangling")
        committed, pushed = (int(git("-C", directory / name, "rev-list", "--count", ref).stdout)
                             for name, ref in ((machine, "refs/heads/main"),
                                               ("shared", f"refs/heads/{machine}")))
        assert committed - pushed in (0, 1), f"{pushed} of {committed} commits are pushed"
        return pushed


# make would trust the output of a killed compiler, so that gets its name only when it is whole.
MAKEFILE = """\
product: 0.o 1.o 2.o 3.o ; cat $^ >$@.new && mv $@.new $@
%.o: ../%.c ; tr a-z A-Z <$< >$@.new && mv $@.new $@
"""
# ninja knows from its log which commands have ended, so they write in place. Outside the console
# pool each command would get a process group of its own.
NINJA_FILE = """\
rule compile
  command = tr a-z A-Z <$in >$out
  pool = console
rule link
  command = cat $in >$out
  pool = console
build 0.o: compile ../0.c
build 1.o: compile ../1.c
build 2.o: compile ../2.c
build 3.o: compile ../3.c
build product: link 0.o 1.o 2.o 3.o
"""


class Build(Workload):
    """A step edits one source and builds. Every third one begins a new build directory."""
    SOURCES = 4

    def __init__(self, program, rules):
        super().__init__(program)
        self.rules = rules

    def source(self, own, step):
        return own / f"{step % self.SOURCES}.c"

    def build(self, output):
        run(self.name, "-j2", "-C", output, "-f", "../rules")

    def work(self, directory, machine):
        own = directory / machine
        own.mkdir()
        (own / "rules").write_text(self.rules)
        for step in range(-self.SOURCES, 0):
            self.source(own, step).write_bytes(content(machine, step, SMALL_SIZES))
        for step in itertools.count():
            yield
            time.sleep(0.02)  # The edit must get a later time stamp than the last build.
            (own / "edited").write_bytes(content(machine, step, SMALL_SIZES))
            (own / "edited").rename(self.source(own, step))
            output = own / f"build{step // 3}"
            output.mkdir(exist_ok=True)
            self.build(output)

    def steps_left(self, directory, machine):
        own = directory / machine
        edits = 1 + max(step_of(path.read_bytes()) for path in own.glob("*.c"))
        for step in range(edits - self.SOURCES, edits):
            expect(self.source(own, step), content(machine, step, SMALL_SIZES))
        product = b"".join(path.read_bytes() for path in sorted(own.glob("*.c"))).upper()
        for output in own.glob("build*"):
            self.build(output)
            expect(output / "product", product)
        return edits


class Sqlite(Workload):
    """A step is a transaction that moves money between two accounts, and records itself."""
    is_shared = True
    ACCOUNTS = 50

    def __init__(self, journal_mode, synchronous, losable_commits):
        super().__init__(f"sqlite-{journal_mode}-{synchronous}")
        self.journal_mode, self.synchronous = journal_mode, synchronous
        self.losable_commits = losable_commits

    def connect(self, directory):
        # The test decides when a wait is too long.
        base = sqlite3.connect(directory / "bank.db", timeout=3600, isolation_level=None)
        base.execute(f"pragma synchronous={self.synchronous}")
        base.execute("pragma wal_autocheckpoint=40")  # so that the log often starts anew
        return contextlib.closing(base)

    def prepare(self, directory):
        with self.connect(directory) as base:
            base.executescript(f"""
                pragma journal_mode={self.journal_mode};
                begin;
                create table accounts (id integer primary key, balance, filler);
                create table transfers (machine, step, primary key (machine, step));""")
            base.executemany("insert into accounts values (?, 0, zeroblob(500))",
                             [(account,) for account in range(self.ACCOUNTS)])
            base.execute("commit")

    def work(self, directory, machine):
        choices = random.Random(machine)
        with self.connect(directory) as base:
            base.execute("select count(*) from transfers").fetchall()  # This maps the WAL's index.
            for step in itertools.count():
                yield
                base.execute("begin immediate")
                for change in (-1 - step, 1 + step):
                    base.execute("update accounts set balance = balance + ?, "
                                 "filler = randomblob(?) where id = ?",
                                 (change, choices.randrange(6000),
                                  choices.randrange(self.ACCOUNTS)))
                base.execute("insert into transfers values (?, ?)", (machine, step))
                base.execute("commit")

    def check(self, directory):
        with self.connect(directory) as base:
            verdict = base.execute("pragma integrity_check").fetchall()
            assert verdict == [("ok",)], verdict
            total, = base.execute("select sum(balance) from accounts").fetchone()
            assert total == 0, f"the balances add up to {total}"

    def steps_left(self, directory, machine):
        with self.connect(directory) as base:
            rows = base.execute("select step from transfers where machine = ?", (machine,))
            return count_without_gaps(step for step, in rows)

    def may_lose(self, has_company):
        return self.losable_commits


SLOT = struct.Struct("q")


def slot_of(machine):
    """Where a machine keeps its count in a file that has one for each."""
    return MACHINES.index(machine) * SLOT.size


class Counter(Workload):
    """Machines count in one page of a shared mapping, under a write lock. Like SQLite, each holds a
    read lock on another byte for as long as it has the mapping."""
    is_shared = True
    ATTACHED_BYTE = 100

    def prepare(self, directory):
        (directory / "counts").write_bytes(bytes(SLOT.size * len(MACHINES)))

    def work(self, directory, machine):
        fd = os.open(directory / "counts", os.O_RDWR)
        counts = memoryview(mmap.mmap(fd, 0)).cast(SLOT.format)
        own = MACHINES.index(machine)
        fcntl.lockf(fd, fcntl.LOCK_SH, 1, self.ATTACHED_BYTE)
        for step in itertools.count():
            yield
            fcntl.lockf(fd, fcntl.LOCK_EX, 1)
            assert counts[own] == step, f"the count has gone from {step} to {counts[own]}"
            counts[own] += 1
            if machine == MACHINES[0] and step % 3 == 2:
                os.close(os.dup(fd))  # This drops both locks, so no survivor does it.
                fcntl.lockf(fd, fcntl.LOCK_SH, 1, self.ATTACHED_BYTE)
            else:
                fcntl.lockf(fd, fcntl.LOCK_UN, 1)

    def steps_left(self, directory, machine):
        return SLOT.unpack_from((directory / "counts").read_bytes(), slot_of(machine))[0]

    def may_lose(self, has_company):
        return 0 if has_company else math.inf


class Cache(Workload):
    """A step writes a file, and renames or links it to the hash of its contents."""
    is_shared = True

    def prepare(self, directory):
        (directory / "objects").mkdir()

    def work(self, directory, machine):
        (directory / machine).mkdir()
        new = directory / machine / "new"
        for step in itertools.count():
            yield
            data = content(machine, step)
            new.write_bytes(data)
            final = directory / "objects" / hashlib.sha256(data).hexdigest()
            if step % 2:
                new.rename(final)
            else:
                os.link(new, final)
                new.unlink()

    def steps_left(self, directory, machine):
        steps = []
        for path in (directory / "objects").iterdir():
            data = path.read_bytes()
            assert hashlib.sha256(data).hexdigest() == path.name, f"{path} has {len(data)} bytes"
            if data.startswith(machine.encode()):
                steps.append(step_of(data))
        return count_without_gaps(steps)


class Queue(Workload):
    """Under flock, a step appends an item to one file, and overwrites its machine's count in
    another, which stays open. After the unlock it makes a receipt."""
    is_shared = True
    ITEM_BYTES = 256  # No item crosses a page, where SIGKILL could cut its write short.

    def item(self, machine, step):
        return f"{machine} {step}".encode().ljust(self.ITEM_BYTES)

    def prepare(self, directory):
        (directory / "counts").write_bytes(bytes(SLOT.size * len(MACHINES)))

    def work(self, directory, machine):
        (directory / machine).mkdir()
        counts = os.open(directory / "counts", os.O_RDWR)
        for step in itertools.count():
            yield
            fcntl.flock(counts, fcntl.LOCK_EX)
            with open(directory / "items", "ab") as items:
                items.write(self.item(machine, step))
            os.pwrite(counts, SLOT.pack(step + 1), slot_of(machine))
            fcntl.flock(counts, fcntl.LOCK_UN)
            (directory / machine / str(step)).touch()

    def steps_left(self, directory, machine):
        data = (directory / "items").read_bytes()
        items = [data[at:at + self.ITEM_BYTES] for at in range(0, len(data), self.ITEM_BYTES)]
        for item in items:
            assert item == self.item(chr(item[0]), step_of(item)), f"an item is {item}"
        queued = count_without_gaps(step_of(item) for item in items if chr(item[0]) == machine)
        counted, = SLOT.unpack_from((directory / "counts").read_bytes(), slot_of(machine))
        receipts = count_without_gaps(map(int, os.listdir(directory / machine)))
        assert receipts <= counted <= queued <= receipts + 1, (
            f"{machine} has {queued} items, a count of {counted}, and {receipts} receipts")
        return receipts


def append_in_halves(path, data):
    for half in (data[:len(data) // 2], data[len(data) // 2:]):
        with open(path, "ab") as file:
            file.write(half)


def overwrite(path, data):
    path.write_bytes(b"-" * len(data))
    with open(path, "r+b") as file:
        file.write(data)


def store_in_mapping(path, data):
    with open(path, "w+b") as file:
        file.truncate(len(data))
        with mmap.mmap(file.fileno(), 0) as mapping:
            mapping[:] = data


class Jobs(Workload):
    """A step writes its result in one of several ways, closes it, and makes the file `done`."""
    WAYS = (lambda path, data: path.write_bytes(data), append_in_halves, overwrite,
            store_in_mapping)

    def work(self, directory, machine):
        for step in itertools.count():
            yield
            job = directory / machine / str(step)
            job.mkdir(parents=True)
            self.WAYS[step % len(self.WAYS)](job / "result", content(machine, step))
            (job / "done").touch()

    def steps_left(self, directory, machine):
        done = count_without_gaps(int(marker.parent.name)
                                  for marker in (directory / machine).glob("*/done"))
        for step in range(done):
            expect(directory / machine / str(step) / "result", content(machine, step))
        return done


class Move(Workload):
    """A step moves a file here from the working directory, which must be on another file system.
    So a lost step is a lost file."""

    def work(self, directory, machine):
        (directory / machine).mkdir()
        for step in itertools.count():
            yield
            with open(machine, "wb") as source:
                source.write(content(machine, step))
            run("mv", machine, directory / machine / str(step))

    def steps_left(self, directory, machine):
        own = directory / machine
        last = count_without_gaps(map(int, os.listdir(own))) - 1
        for step in range(last):
            expect(own / str(step), content(machine, step))
        # A killed mv leaves a part of its file.
        return last + ((own / str(last)).read_bytes() == content(machine, last))


WORKLOADS = (
    Git("git"), Build("make", MAKEFILE), Build("ninja", NINJA_FILE),
    # SQLite does not sync the removal of its journal, so the last commit can be rolled back.
    Sqlite("delete", "full", losable_commits=1),
    Sqlite("wal", "full", losable_commits=0),
    Sqlite("wal", "normal", losable_commits=math.inf),
    Counter("counter"), Cache("cache"), Queue("queue"), Jobs("jobs"), Move("mv"))
