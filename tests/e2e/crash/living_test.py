#!/usr/bin/env python3
"""A daemon is killed or loses its lease under real programs, while its machine A lives.

Three rules judge each round:
  1. If machine B has changed none of A's files and has taken none of its locks, nothing is missing,
     and nobody has had an error. Calls on a dead mount do fail, and so may a step that has a large
     file open or stores into a mapping. What was acknowledged before must be there even then.
  2. Otherwise B's work stands, by each program's own checker. A's files are whole, in place or in
     /lost+found with their owner and mode 600.
  3. Whoever has lost something has had an error, at the latest at its next change. `plumeria sync`
     then fails once, and names files.

Each round has its own seed, from which all its choices follow. PLUMERIA_ROUNDS sets the number of
rounds in each test, and PLUMERIA_SEED the seed of the first.
"""
import collections
import contextlib
import ctypes
import enum
import errno
import os
import random
import signal
import stat
import time
import traceback

import harness
from harness import quotas, run
from harness.host_disk import HostDisk
from harness.living import Fault, Machines
from harness.living_programs import READER, RIVALS, STRANGER, all_programs
from harness.loads import write_synced
from harness.random_calls import Missing, walk

TIMEOUT = 90  # seconds; it only catches hangs
FAULTS = tuple(filter(Fault.is_possible, Fault))
SMALL_DISK, FREE_BYTES = "200M", 48 << 20  # of a store that is nearly full


class Moment(enum.Enum):
    WORKING = "work"
    PAUSED = "pause with their files open"
    ENDED = "have ended"


class Company(enum.Enum):
    """What B does from the fault on. If A is stopped, B also reads, so that the lease ends."""
    NOTHING = "does nothing"
    READS = "reads"
    ALWAYS_READS = "reads, also before the fault"
    ELSEWHERE = "makes files elsewhere"
    CHANGES = "changes the same files"
    LOCKS = "takes the same locks"


RIVALRY = (Company.CHANGES, Company.LOCKS)
PEACE = tuple(one for one in Company if one not in RIVALRY)


class Plan:
    """The choices for one round. Consecutive seeds go through all of `faults`."""

    def __init__(self, seed, faults=FAULTS, companies=(*Company, *RIVALRY),
                 moments=(Moment.WORKING, *Moment), has_quota=False, is_nearly_full=False,
                 rest_seconds=0):
        self.choices = choices = random.Random(seed)
        self.seed, self.fault = seed, faults[seed % len(faults)]
        self.has_quota, self.is_nearly_full = has_quota, is_nearly_full
        self.rest_seconds = rest_seconds  # between the pause or end of the programs and the fault
        self.moment, self.company = choices.choice(moments), choices.choice(companies)
        if self.fault == Fault.EMBEDDED:
            self.company = Company.NOTHING
        known = [one for one in all_programs(seed, has_quota)
                 if not (one.has_large_files and is_nearly_full)]
        # The syncs of one program make the work of all durable, so most rounds have few.
        chosen = {known[0], *choices.sample(known, choices.choice((2, 3, 3, 6)))}
        if self.company == Company.CHANGES:
            chosen.add(RIVALS)
        if self.company == Company.LOCKS:
            chosen.add(choices.choice([one for one in known if one.takes_locks]))
        self.programs = [one for one in known if one in chosen]
        self.seconds = choices.uniform(0, 1.2)

    def programs_of_b(self):
        shared = [one for one in self.programs if one.workload.is_shared]
        reads = self.company in (Company.READS, Company.ALWAYS_READS) or self.fault.stops()
        return [READER] * reads + {
            Company.ELSEWHERE: [STRANGER],
            Company.CHANGES: [one for one in shared if not one.takes_locks],
            Company.LOCKS: [one for one in shared if one.takes_locks]}.get(self.company, [])

    def __str__(self):
        return (f"PLUMERIA_SEED={self.seed}: A is {self.fault.value}, while its programs "
                f"{self.moment.value}; B {self.company.value}; "
                f"{', '.join(one.name for one in self.programs)}")


WAIT, PAUSE, WORK, END, PROBE = range(5)


class Progress(ctypes.Structure):
    """Is in shared memory."""
    _fields_ = (("order", ctypes.c_int), ("obeyed", ctypes.c_int), ("steps", ctypes.c_int),
                ("has_ended", ctypes.c_bool), ("error", ctypes.c_char * 600))


class Session:
    """A user's session, in which one program runs. When that has ended, the session can be told to
    make one more change. Its exit code is the error of that change."""

    def __init__(self, program, machine, mount, scratch):
        self.program, self.machine, self.mount = program, machine, mount
        self.state = harness.fork.RawValue(Progress)
        self.process = harness.fork.Process(target=self.lead, args=(scratch,), daemon=True)
        self.process.start()

    def become_the_user(self):
        os.setgid(self.program.user)
        os.setuid(self.program.user)
        ctypes.CDLL(None).prctl(harness.PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)  # It was reset.

    def await_order(self, condition):
        while not condition(self.state.order):
            time.sleep(0.005)

    def lead(self, scratch):
        os.setsid()
        os.chdir(scratch)
        self.become_the_user()
        if not (child := os.fork()):
            try:
                self.work()
            except Exception as error:  # noqa: BLE001
                self.state.error = repr(error).encode()[:500]
            finally:
                os._exit(0)
        if code := os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]):
            self.state.error = f"it has ended with {code}".encode()
        self.state.has_ended = True
        self.await_order(lambda order: order == PROBE)
        try:
            (self.mount / "probes" / self.program.name).mkdir()
        except OSError as error:
            os._exit(error.errno)

    def work(self):
        state, directory = self.state, self.mount / "tree" / self.program.name
        self.await_order(lambda order: order != WAIT)
        with contextlib.closing(self.program.workload.work(directory, self.machine)) as work:
            next(work)
            while state.obeyed != END:
                state.obeyed = state.order
                if state.obeyed == WORK:
                    next(work)
                    state.steps += 1
                # SQLite's locks have no queue, so without a pause one machine could keep them.
                time.sleep(random.uniform(0, 0.01))

    def error(self):
        return self.state.error.decode(errors="replace")

    def probe(self):
        """The error of one more change, or 0."""
        self.state.order = PROBE
        harness.wait_until(lambda: self.process.exitcode is not None, TIMEOUT, "a change returns")
        return self.process.exitcode

    def kill(self):
        if self.process.is_alive():  # Otherwise the group's number may be somebody else's by now.
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal.SIGKILL)
            self.process.kill()


def give_order(sessions, order):
    for session in sessions:
        session.state.order = order


def wait_for(sessions, condition, what):
    """Waits until the program of each session meets the condition or has ended."""
    for session in sessions:
        harness.wait_until(lambda one=session: condition(one) or one.state.has_ended, TIMEOUT,
                           f"{session.program.name} on {session.machine} {what}")


def pause(sessions):
    give_order(sessions, PAUSE)
    wait_for(sessions, lambda one: one.state.obeyed == PAUSE, "pauses")


def let_work(sessions, steps):
    """Returns when each program has acknowledged so many more steps. They go on working."""
    goals = {one: one.state.steps + steps for one in sessions}
    give_order(sessions, WORK)
    wait_for(sessions, lambda one: one.state.steps >= goals[one], "goes on")


def end(sessions):
    give_order(sessions, END)
    wait_for(sessions, lambda _: False, "ends")


def contents_below(top):
    """[(contents, status)] of the regular files."""
    return [(path.read_bytes(), found) for _, path, found in walk(top)
            if stat.S_ISREG(found.st_mode)] if top.exists() else []


class Round:
    """One fault. It leaves its processes and mounts to `cleanups` and to the world."""

    def __init__(self, world, plan, options, cleanups):
        self.plan, self.cleanups = plan, cleanups
        self.broken = collections.defaultdict(list)  # texts, by the number of the rule
        self.losers, self.exposed, self.has_saved = [], [], False
        for directory in world.directory, world.directory.parent:
            directory.chmod(0o711)
        disk = HostDisk(world)
        disk.image.unlink()  # The next round makes a new one.
        self.scratch = disk.path
        self.scratch.chmod(0o1777)
        store = {}
        if plan.is_nearly_full:
            (world.directory / "small").mkdir()
            run("mount", "-t", "tmpfs", "-o", f"size={SMALL_DISK}", "small",
                world.directory / "small")
            store = {"place": "small/store", "mkfs_options": ("--log-size", "4M")}
        self.machines = Machines(world, plan.fault, options, **store)
        cleanups.callback(self.machines.end)
        self.prepare(self.machines.a.path)
        self.ours = self.start(plan.programs, "a", self.machines.a)
        self.theirs = self.start(plan.programs_of_b(), "b", self.machines.b)

    def prepare(self, top):
        (top / "probes").mkdir()
        (top / "probes").chmod(0o777)
        (top / "tree").mkdir()
        if self.plan.has_quota:
            quotas.quota("set", top / "tree", "--bytes", "1G")
        for program in (*self.plan.programs, STRANGER):
            (top / "tree" / program.name).mkdir()
            os.chown(top / "tree" / program.name, program.user, program.user)
            program.workload.prepare(top / "tree" / program.name)
        if self.plan.is_nearly_full:
            space = os.statvfs(top)
            write_synced(top / "ballast", b"x" * (space.f_bavail * space.f_frsize - FREE_BYTES))

    def start(self, programs, machine, mount):
        sessions = [Session(program, machine, mount.path, self.scratch) for program in programs]
        for session in sessions:
            self.cleanups.callback(session.kill)
        return sessions

    def work_until_the_fault(self):
        let_work(self.ours, 1)  # The checkers need a first step.
        pause(self.ours)
        self.machines.sync().check_returncode()
        if self.plan.company == Company.ALWAYS_READS:
            give_order(self.theirs, WORK)
        let_work(self.ours, 1)
        time.sleep(self.plan.seconds)
        if self.plan.moment != Moment.WORKING:
            (pause if self.plan.moment == Moment.PAUSED else end)(self.ours)
            time.sleep(self.plan.rest_seconds)
        for session in self.ours + self.theirs:
            assert not session.error(), f"{session.program.name} too early: {session.error()}"

    def suffer(self):
        self.machines.strike(self.plan.choices, at_once=lambda: give_order(self.theirs, WORK))
        if self.plan.fault.kills_the_mount():
            end(self.ours)
        elif self.plan.moment == Moment.WORKING:
            give_order(self.ours, PAUSE)  # A step that has begun still ends.
        let_work(self.theirs, 2)  # The first step may have begun before the fault.
        if self.plan.company in RIVALRY:
            pause(self.theirs)
        self.machines.recover(self.plan.choices)
        # Half of the rounds change nothing more, so that only the probe can meet an error.
        if self.plan.choices.random() < 0.5:
            let_work(self.ours + self.theirs, 1)
        end(self.ours + self.theirs)

    def judge_b(self, session, directory):
        rule = 2 if self.plan.company in RIVALRY else 1
        if session.error():
            self.broken[rule].append(f"{session.program.name} on B has failed: {session.error()}")
        elif session.program is not READER:
            with self.breaking(rule, f"{session.program.name} on B"):
                left = session.program.workload.steps_left(directory, "b")
                assert left == session.state.steps, f"{left} of {session.state.steps} steps"

    def loss_of(self, session, directory):
        """What is missing of the program's acknowledged work, or None."""
        workload, steps = session.program.workload, session.state.steps
        workload.check(directory)
        try:
            left = workload.steps_left(directory, "a")
        except Missing as missing:
            return str(missing)
        assert left <= steps + bool(session.error()), f"{steps} steps have left {left}"
        return f"{left} of {steps} steps are there" if left < steps else None

    def judge_a(self, session, directory, probed, saved):
        program, error = session.program, session.error()
        is_dead, is_alone = self.plan.fault.kills_the_mount(), self.plan.company not in RIVALRY
        # A checker may change files, so these are read first.
        in_place = [] if is_alone else contents_below(directory)
        loss = "its checker fails"
        with self.breaking(1 if is_alone else 2, program.name):
            loss = self.loss_of(session, directory)
            assert not (loss and is_alone), loss
        if loss:
            self.losers.append(program.name)
            if probed != errno.EIO and (is_dead or not error):
                self.broken[3].append(f"{program.name} has had no error, but: {loss}")
        if not is_alone:
            for name, data, owner in program.results(session.state.steps):
                if data and not any(found.startswith(data) for found, _ in in_place) and not any(
                        found.startswith(data) and its.st_uid == owner for found, its in saved):
                    self.broken[2].append(f"{program.name}: {name} is not kept with its owner")
                    break
        elif self.plan.moment != Moment.ENDED and (
                program.keeps_a_mapping or error and program.is_exposed(session.state.steps)):
            self.exposed.append(program.name)
        elif probed or error and not is_dead:
            self.broken[1].append(f"{program.name} has failed: {error or os.strerror(probed)}")

    @contextlib.contextmanager
    def breaking(self, rule, who):
        try:
            yield
        except Exception as error:  # noqa: BLE001
            self.broken[rule].append(f"{who}: {error!r}")

    def judge_the_sync(self, first, second, saved):
        if self.losers or saved:
            if first.returncode == 0:
                self.broken[3].append("plumeria sync succeeds after a loss")
            elif not any(f"{place}/" in first.stdout + first.stderr
                         for place in ("tree", "lost+found")):
                self.broken[3].append(f"plumeria sync names no file: {first.stderr}")
        elif first.returncode and not self.exposed and self.plan.company not in RIVALRY:
            self.broken[1].append(f"plumeria sync fails: {first.stderr}")
        if second.returncode:
            self.broken[3].append(f"plumeria sync fails twice: {second.stderr}")

    def judge(self):
        top = self.machines.judged().path
        probes = [session.probe() for session in self.ours]
        syncs = self.machines.sync(), self.machines.sync()
        saved = contents_below(top / "lost+found")
        self.has_saved = bool(saved)
        if saved and self.plan.company not in RIVALRY:
            self.broken[1].append(f"lost+found has {len(saved)} files")
        if modes := {oct(found.st_mode) for _, found in saved} - {oct(stat.S_IFREG | 0o600)}:
            self.broken[2].append(f"files in lost+found have the modes {modes}")
        with contextlib.chdir(self.scratch):
            for session, probed in zip(self.ours, probes):
                self.judge_a(session, top / "tree" / session.program.name, probed, saved)
            for session in self.theirs:
                self.judge_b(session, top / "tree" / session.program.name)
        self.judge_the_sync(*syncs, saved)

    def play(self):
        """Returns the columns of the table in which the round counts."""
        self.work_until_the_fault()
        self.suffer()
        self.judge()
        has_lease_ended = self.machines.ended_leases() > 0
        for rule, texts in sorted(self.broken.items()):
            for text in texts:
                print(f"  BROKEN rule {rule}: {text.strip()[:500]}", flush=True)
        for session in self.theirs:
            session.kill()
        self.machines.finish()
        return {"lease ended": has_lease_ended, "rivalry": self.plan.company in RIVALRY,
                "exposed": bool(self.exposed), "missing": bool(self.losers),
                "lost+found": self.has_saved, "right": not self.broken,
                **{f"rule {rule}": True for rule in self.broken}}


COLUMNS = ("rounds", "lease ended", "rivalry", "exposed", "missing", "lost+found", "right",
           "rule 1", "rule 2", "rule 3", "unfinished")


@harness.stops_daemons
class Living(harness.Case):
    seconds = 300  # for each round

    def plans(self, count, **choices):
        first = harness.seeds()[0]
        count = int(os.environ.get("PLUMERIA_ROUNDS", count))
        return [Plan(seed, **choices) for seed in range(first, first + count)]

    def play(self, plan, options):
        self.world.watch(self.seconds)
        print(plan, flush=True)
        with contextlib.ExitStack() as cleanups:
            try:
                columns = Round(self.world, plan, options, cleanups).play()
            except Exception:  # noqa: BLE001
                print(f"  UNFINISHED: {traceback.format_exc()}", flush=True)
                columns = {"unfinished": True}
            if not columns.get("right"):
                self.world.show_messages()
        self.world.end_round()
        for log in self.world.directory.glob("*.log"):
            log.unlink()
        return collections.Counter(rounds=1, **columns)

    def play_all(self, plans, options=()):
        counts = collections.defaultdict(collections.Counter)
        for plan in plans:
            counts[plan.fault.value] += self.play(plan, options)
        counts["all"] = total = sum(counts.values(), collections.Counter())
        print(f"{'the daemon is':36}", *COLUMNS, sep="  ")
        for name, count in counts.items():
            print(f"{name:36}", *(f"{count[one]:{len(one)}}" for one in COLUMNS), sep="  ")
        self.assertEqual(total["right"], total["rounds"], "rounds that were right")
        # A kill in a take-over may end no lease, and a steady reader may need none of its locks.
        certain = [plan for plan in plans
                   if plan.fault != Fault.TAKE_OVER and plan.company != Company.ALWAYS_READS]
        self.assertGreaterEqual(total["lease ended"], len(certain), "rounds that met the subject")

    def test_a_sample(self):
        first = harness.seeds()[0]
        sample = ((Fault.KILLED, Company.ELSEWHERE), (Fault.STOPPED, Company.READS),
                  (Fault.MOUNTED_AGAIN, Company.NOTHING), (Fault.STOPPED, Company.CHANGES))
        self.play_all([Plan(seed, [fault], [company])
                       for seed, (fault, company) in enumerate(sample, first)
                       if fault.is_possible()])

    @harness.slow
    def test_faults_of_every_kind(self):
        self.play_all(self.plans(2 * len(FAULTS)))

    @harness.slow
    def test_under_a_quota(self):
        self.play_all(self.plans(3, has_quota=True))

    @harness.slow
    @harness.not_on_a_pool("the store is on a small file system")
    def test_on_a_nearly_full_store(self):
        self.play_all(self.plans(3, is_nearly_full=True))

    @harness.slow
    def test_with_syncclose_the_work_of_ended_programs_needs_no_redo(self):
        """The control: it holds without a journal, once the watchdog has had a report."""
        self.play_all(self.plans(2, companies=PEACE, moments=[Moment.ENDED], rest_seconds=0.8),
                      ("-o", "syncclose"))


if __name__ == "__main__":
    harness.main()
