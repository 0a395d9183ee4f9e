"""Programs that live on while their mount is away (crash/absence_test.py).

Each is a process group of a user of its own. It takes numbered steps until it is told to end, and
notes in shared memory which of them were acknowledged, and whether any call has failed.
"""
import contextlib
import ctypes
import fcntl
import mmap
import os
import random
import sqlite3
import struct
import subprocess
import time

import harness
from harness import postgresql

STEPS_MAX = 20_000
RECORD_SIZE = 10


def record(step):
    return b"%010d" % step


def read(path):
    with contextlib.suppress(FileNotFoundError), open(path, "rb") as file:
        return file.read()
    return b""


class State(ctypes.Structure):
    _fields_ = [(name, ctypes.c_int) for name in (
        "has_begun", "must_rest", "is_resting", "must_end", "is_taken", "has_failed", "steps",
        "first_step_without_lock")]
    _fields_ += [("first_error", ctypes.c_char * 200), ("acknowledged", ctypes.c_bool * STEPS_MAX)]


class Program:
    """A service that holds a lock on one file for life, and writes records to another. A *careful*
    one syncs each step, and rests while the absence begins."""
    goes_on_after_error = True
    is_durable = False  # whether an acknowledged step must survive even if a later call fails
    can_be_careful = True

    def __init__(self, world, here, there, uid, seed):
        """`here` and `there` are its directory on the absent mount, and on another."""
        self.world, self.here, self.there, self.uid = world, here, there, uid
        self.choices = random.Random(seed)
        self.is_careful = self.can_be_careful and self.choices.random() < 0.5
        self.state = harness.fork.RawValue(State)
        self.lock = self.data = None
        self.prepare()
        self.process = harness.fork.Process(target=self.live, daemon=True)
        self.process.start()
        world.cleanups.append(self.process.kill)

    def prepare(self):
        self.here.mkdir()
        os.chown(self.here, self.uid, self.uid)

    def live(self):
        os.setsid()
        os.setuid(self.uid)
        state = self.state
        self.begin()
        state.has_begun = True
        last_steps = 3
        while last_steps and (self.goes_on_after_error or not state.has_failed):
            time.sleep(self.choices.uniform(0, self.choices.choice((0.005, 0.15))))
            state.is_resting = self.is_careful and state.must_rest
            if state.is_resting:
                continue
            last_steps -= state.must_end
            state.steps += 1
            if state.is_taken and not state.first_step_without_lock:
                state.first_step_without_lock = state.steps
            state.acknowledged[state.steps] = self.succeeds(self.step, state.steps)
        self.succeeds(self.end)

    def succeeds(self, call, *arguments):
        try:
            call(*arguments)
            return True
        except (OSError, sqlite3.Error, subprocess.CalledProcessError) as error:
            if not self.state.has_failed:
                self.state.first_error = f"{call.__name__}{arguments}: {error}".encode()[:200]
            self.state.has_failed = True
            return False

    def take(self, descriptor, is_rival=False):
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)

    def begin(self):
        self.lock, self.data = (os.open(self.here / name, os.O_RDWR | os.O_CREAT, 0o644)
                                for name in ("lock", "data"))
        os.pwrite(self.data, record(0), 0)
        os.fsync(self.data)
        self.take(self.lock)

    def step(self, number):
        os.pwrite(self.data, record(number), number * RECORD_SIZE)
        if self.is_careful:
            os.fsync(self.data)

    def end(self):
        os.close(self.data)
        os.close(self.lock)

    def compete(self):
        """What a process of the other mount does that wants the same lock."""
        with open(self.there / "lock", "r+b") as file, contextlib.suppress(BlockingIOError):
            self.take(file, is_rival=True)
            self.state.is_taken = True

    def steps_found(self):
        data = read(self.there / "data")
        return {step for step in range(1, self.state.steps + 1)
                if data[step * RECORD_SIZE:][:RECORD_SIZE] == record(step)}

    def steps_acknowledged(self):
        return {step for step in range(1, self.state.steps + 1) if self.state.acknowledged[step]}

    def steps_with_success(self):
        return self.steps_found() | self.steps_acknowledged()

    def has_gone_on_beside_rival(self):
        first = self.state.first_step_without_lock
        return bool(first) and max(self.steps_with_success(), default=0) >= first

    def has_failed(self):
        return bool(self.state.has_failed or self.process.exitcode)


class Flock(Program):
    pass


class Fcntl(Program):
    def take(self, descriptor, is_rival=False):
        fcntl.lockf(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB, 10, 5 * is_rival)


class OpenFileLock(Program):
    def take(self, descriptor, is_rival=False):
        whole_file = struct.pack("hhqqi4x", fcntl.F_WRLCK, 0, 0, 0, 0)
        fcntl.fcntl(descriptor, fcntl.F_OFD_SETLK, whole_file)


class Reader(Program):
    """It has a shared lock, and reads the locked file. A rival takes the lock exclusively."""

    def take(self, descriptor, is_rival=False):
        fcntl.flock(descriptor, (fcntl.LOCK_EX if is_rival else fcntl.LOCK_SH) | fcntl.LOCK_NB)

    def step(self, number):
        os.pread(self.lock, 1, 0)

    def steps_found(self):
        return self.steps_acknowledged()


class Mapping(Fcntl):
    """It stores its records into a mapping. A store cannot fail, so only the file counts."""

    def begin(self):
        super().begin()
        os.ftruncate(self.data, STEPS_MAX * RECORD_SIZE)
        os.fsync(self.data)
        self.pages = mmap.mmap(self.data, 0)

    def step(self, number):
        self.pages[number * RECORD_SIZE:(number + 1) * RECORD_SIZE] = record(number)
        if self.is_careful:
            self.pages.flush()

    def end(self):
        os.close(self.lock)  # What it has stored without the lock must not count now either.
        self.pages.close()
        os.close(self.data)

    steps_with_success = Program.steps_found


class LockedCommands(Program):
    """As `flock FILE SCRIPT`: the writers are children of the holder."""
    wrapper = ()

    def step(self, number):
        sync = ["conv=fsync"] if self.is_careful else []
        subprocess.run([*self.wrapper, "dd", f"of={self.here / str(number)}", "status=none", *sync],
                       input=record(number), check=True, stderr=subprocess.DEVNULL)

    def steps_found(self):
        return {step for step in range(1, self.state.steps + 1)
                if read(self.there / str(step)) == record(step)}


class TimedCommands(LockedCommands):
    """Each writer has a process group of its own, so it has to sync to hear of a loss."""
    wrapper = ("timeout", "100")

    def prepare(self):
        super().prepare()
        self.is_careful = True


class Daemon(Program):
    """It locks its data, and leaves the writing to children in sessions of their own."""

    def begin(self):
        super().begin()
        self.take(self.data)

    def step(self, number):
        sync = ["conv=fsync"] if self.is_careful else []
        os.lseek(self.data, number * RECORD_SIZE, os.SEEK_SET)
        subprocess.run(["dd", "status=none", *sync], input=record(number), stdout=self.data,
                       check=True, stderr=subprocess.DEVNULL, start_new_session=True)

    def compete(self):
        with open(self.there / "data", "r+b") as file, contextlib.suppress(BlockingIOError):
            self.take(file)
            self.state.is_taken = True


class Script(LockedCommands):
    """As `sh -e`: it has no lock, and ends at the first command that fails."""
    goes_on_after_error = False

    def take(self, descriptor, is_rival=False):
        pass

    def compete(self):
        pass


class Sqlite(Program):
    """Each step is a commit with synchronous=FULL. A rival commits too."""
    is_durable = True
    journal_mode = "delete"

    def connect(self, directory):
        return sqlite3.connect(directory / "db", isolation_level=None, timeout=60)

    def prepare(self):
        super().prepare()
        self.rival_rows = []

    def begin(self):
        self.database = self.connect(self.here)
        self.database.execute(f"pragma journal_mode = {self.journal_mode}")
        self.database.execute("pragma synchronous = full")
        self.database.execute("create table steps(number)")

    def step(self, number):
        self.database.execute("insert into steps values(?)", (number,))

    def end(self):
        self.database.close()

    def compete(self):
        if self.state.must_end:
            return
        self.state.is_taken = True
        row = -1 - len(self.rival_rows)
        # It finds the database locked, or damaged by a holder that has yet to hear of its loss.
        with contextlib.closing(self.connect(self.there)) as database:
            with contextlib.suppress(sqlite3.OperationalError):
                database.execute("pragma busy_timeout = 100")
                database.execute("insert into steps values(?)", (row,))
                self.rival_rows.append(row)

    def steps_found(self):
        with contextlib.closing(self.connect(self.there)) as database:
            if database.execute("pragma integrity_check").fetchall() != [("ok",)]:
                return set()
            return {row for row, in database.execute("select number from steps")}

    def has_gone_on_beside_rival(self):
        return not set(self.rival_rows) <= self.steps_found()


class SqliteWal(Sqlite):
    journal_mode = "wal"


class Postgresql(Program):
    """A client of a server that has its data on the absent mount. The server always has something
    unsynced, and takes no file lock."""
    is_durable = True
    can_be_careful = False

    def prepare(self):
        postgresql.initdb(self.world, self.here)
        self.server = postgresql.Server(self.world, self.here, "restart_after_crash=off")
        self.server.query("create table steps(number int)")
        self.uid = 0  # The client does not use the mount.
        self.found = None

    def begin(self):
        pass

    def step(self, number):
        subprocess.run(self.server.psql("-c", f"insert into steps values({number})"), check=True,
                       capture_output=True)

    end = compete = begin

    def steps_found(self):
        if self.found is None:
            self.server.kill()
            successor = postgresql.Server(self.world, self.there)
            self.found = set(map(int, successor.query("select number from steps")))
            successor.stop()
        return self.found


LIGHT = (Flock, Fcntl, OpenFileLock, Reader, Mapping, LockedCommands, TimedCommands, Daemon,
         Script, Sqlite, SqliteWal)
