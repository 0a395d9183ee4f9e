#!/usr/bin/env python3
"""A machine dies under real programs (harness/programs.py), and a survivor judges what is left.

It must be what killing the programs a moment earlier could have left. Nothing may be missing that
was acknowledged by a survivor, before a sync, or on a mount with -o syncclose.

Each death has its own seed, from which all its choices follow. PLUMERIA_DEATHS sets the number of
deaths in each test, and PLUMERIA_SEED the seed of the first.
"""
import collections
import contextlib
import dataclasses
import enum
import os
import random
import signal
import time

import harness
from harness import PLUMERIA, quotas, run
from harness.host_disk import HostDisk
from harness.programs import MACHINES, WORKLOADS
from harness.survival import SurvivingMount, has_ended

LEASE = harness.short_lease(2.0)  # seconds
TIMEOUT = 90  # seconds; it only catches hangs
STARVED_SECONDS = 15


@dataclasses.dataclass(frozen=True)
class Death:
    name: str
    mounts: int = 1  # how many die
    with_server: bool = False
    cuts_power: bool = False
    stops_first: bool = False
    has_successor: bool = False
    is_embedded: bool = False

    def is_possible(self):
        return not (self.cuts_power and harness.ON_A_POOL or
                    self.has_successor and harness.KERNEL < (6, 9))


A_MOUNT = Death("a mount is killed")
DEATHS = tuple(filter(Death.is_possible, (
    A_MOUNT,
    Death("two mounts are killed", mounts=2),
    Death("a mount and the server lose power", with_server=True, cuts_power=True),
    Death("a mount stops beyond its lease, and is killed", stops_first=True),
    Death("a daemon is killed under -o survive", has_successor=True),
    Death("a mount and the server are killed", with_server=True),
    Death("an embedded mount is killed", is_embedded=True),
    Death("an embedded mount loses power", is_embedded=True, cuts_power=True))))


class Company(enum.Enum):
    """What the survivors do with the shared workloads before the death. Afterwards they work."""
    BUSY = "work too"
    IDLE = "only keep the files open"
    LATE = "open the files when the others have paused"  # That recalls the delegations.
    ABSENT = "come after the death"


class Plan:
    """The choices for one death. Consecutive seeds go through all of `deaths`."""

    def __init__(self, seed, deaths):
        choices = random.Random(seed)
        self.seed, self.death = seed, deaths[seed % len(deaths)]
        self.dying = MACHINES[:self.death.mounts]
        self.surviving = MACHINES[self.death.mounts:choices.choice((self.death.mounts + 1, 3))]
        self.company = choices.choice((Company.BUSY, *Company))
        if self.death.is_embedded:
            self.surviving, self.company = self.surviving[:1], Company.ABSENT
        # The fsyncs and hand-overs of one workload can hide what another one would lose.
        self.workloads = choices.choice((WORKLOADS, WORKLOADS, choices.sample(WORKLOADS, 2)))
        self.has_quota = choices.random() < 0.3
        self.seconds = choices.uniform(0, 1.2)

    def __str__(self):
        names = "all" if self.workloads is WORKLOADS else [one.name for one in self.workloads]
        return (f"PLUMERIA_SEED={self.seed}: {self.death.name}; the survivors ({self.surviving}) "
                f"{self.company.value}; workloads: {names}; quota: {self.has_quota}")


class Worker:
    """Runs a workload for one machine, in a process group of its own. It acknowledges its steps in
    shared memory, which no death touches."""
    PAUSE, WORK, END = range(3)

    def __init__(self, workload, machine, tree, scratch):
        self.workload, self.machine = workload, machine
        self.order = harness.fork.RawValue("i", self.PAUSE)
        self.obeyed = harness.fork.RawValue("i", -1)  # the last order that it has read
        self.steps = harness.fork.RawValue("q", 0)
        self.error = harness.fork.RawArray("c", 1000)
        self.synced_steps = 0
        self.process = harness.fork.Process(target=self.run, args=(tree, scratch), daemon=True)
        self.process.start()
        os.setpgid(self.process.pid, 0)

    def run(self, tree, scratch):
        os.setpgid(0, 0)
        os.chdir(scratch)
        try:
            with contextlib.closing(self.workload.work(tree / self.workload.name,
                                                       self.machine)) as work:
                next(work)
                while self.obeyed.value != self.END:
                    # SQLite's locks have no queue, so without a pause one worker could keep them.
                    time.sleep(random.uniform(0, 0.03))
                    self.obeyed.value = self.order.value
                    if self.obeyed.value == self.WORK:
                        next(work)
                        self.steps.value += 1
        except Exception as error:  # pylint: disable=broad-except
            self.error.value = repr(error).encode()[:len(self.error)]
            os._exit(1)

    def failure(self):
        code = self.process.exitcode
        return code and f"{self.machine} ended with {code}: {self.error.value.decode()}"

    def kill(self):
        if self.process.is_alive():  # Otherwise the group's number may be somebody else's by now.
            os.killpg(self.process.pid, signal.SIGKILL)

    def is_gone(self):
        """Whether the programs that it has started have ended too."""
        def is_left(pid):
            with contextlib.suppress(ProcessLookupError):
                return os.getpgid(pid) == self.process.pid and not has_ended(pid)
            return False
        return not (self.process.is_alive() or
                    any(is_left(int(name)) for name in os.listdir("/proc") if name.isdigit()))


def wait_for(workers, condition, what):
    """Waits until each worker meets the condition or has failed."""
    for worker in workers:
        harness.wait_until(lambda one=worker: condition(one) or one.failure(), TIMEOUT,
                           f"{worker.workload.name} on {worker.machine} {what}")


def give_order(workers, order):
    for worker in workers:
        worker.order.value = order
    wait_for(workers, lambda worker: worker.obeyed.value == order, "obeys")


def let_work(workers, steps, others=()):
    """Returns when each worker has acknowledged so many more steps. `others` may be working too."""
    goals = {worker: worker.steps.value + steps for worker in workers}
    for worker in workers:
        worker.order.value = Worker.WORK
    for worker in workers:
        wait_for_goal(worker, goals[worker], {*workers, *others})


def wait_for_goal(worker, goal, everybody):
    """SQLite polls for its locks, so on a slow machine two workers can keep a third out for ever.
    Its rivals are therefore paused if it has to wait long. A worker that hangs still fails."""
    rivals = {one: one.steps.value for one in everybody
              if one.workload is worker.workload and one is not worker
              and one.order.value == Worker.WORK}
    with contextlib.suppress(harness.Hung):
        harness.wait_until(lambda: worker.steps.value >= goal or worker.failure(),
                           STARVED_SECONDS, "it goes on beside its rivals")
        return
    print(f"{worker.workload.name} on {worker.machine} has waited while its rivals took",
          sum(one.steps.value - before for one, before in rivals.items()), "steps")
    for one in rivals:
        one.order.value = Worker.PAUSE
    wait_for([worker], lambda _: worker.steps.value >= goal, "goes on")
    for one in rivals:
        one.order.value = Worker.WORK


class LocalMachines:
    """The control: all machines use one local directory, and a death kills only the programs."""

    def __init__(self, world, _plan, _options):
        self.directory = world.directory / "local"
        self.directory.mkdir()

    def tree(self, _machine):
        return self.directory

    def sync(self):
        pass

    def die(self, kill_programs):
        kill_programs()

    def recover(self):
        pass

    def finish(self):
        pass


class MountedMachines:
    """Each machine has a mount of a new store."""

    def __init__(self, world, plan, options):
        self.world, self.plan, self.death = world, plan, plan.death
        # Any sync(2) on the host would wait for a stopped daemon otherwise.
        self.options = (*options, "-o", "nosyncfs") if self.death.stops_first else options
        self.disk = HostDisk(world, "4G") if self.death.cuts_power else None
        self.store = world.mkfs("disk/store" if self.disk else "store", "--lease", LEASE)
        self.server = None if self.death.is_embedded else world.serve(self.store)
        self.mounts = {}
        self.mount(plan.dying, SurvivingMount if self.death.has_successor else harness.Mount)
        if self.server:
            self.mount(plan.surviving)
        self.tree(plan.dying[0]).mkdir()
        if plan.has_quota:
            quotas.quota("set", self.tree(plan.dying[0]), "--bytes", "8G")

    def mount(self, machines, kind=harness.Mount):
        target = self.server.address if self.server else self.store
        for machine in machines:
            self.mounts[machine] = kind(self.world, target, machine, *self.options)

    def tree(self, machine):
        return self.mounts[machine] / "tree"

    def sync(self):
        for machine in self.plan.dying:
            run(PLUMERIA, "sync", self.mounts[machine].path)

    def die(self, kill_programs):
        """The daemons stop first, so that they do not see the programs close their files."""
        daemons = [self.mounts[machine] for machine in self.plan.dying]
        if self.death.with_server:
            daemons.append(self.server)
        for daemon in daemons:
            assert daemon.alive(), "a daemon has ended before its death"
            daemon.popen.send_signal(signal.SIGSTOP)
        kill_programs()
        if self.disk:
            self.disk.cut_power()
        if self.death.stops_first:
            def has_run_out():
                status = self.server.status()["server"]
                return status["expired"] or any(one["left_ms"] == 0 for one in status["leases"])
            harness.wait_until(has_run_out, TIMEOUT, "the lease runs out")
        for daemon in daemons:
            if self.death.has_successor:
                daemon.crash()
            else:
                daemon.kill()

    def recover(self):
        """Requires: the programs of the dead machines are gone."""
        if not self.death.has_successor:
            for machine in self.plan.dying:
                self.mounts.pop(machine).detach()
        if self.disk:
            self.disk.power_on()
            self.disk.image.unlink()  # The next death makes a new one.
        if self.death.with_server:
            self.server = self.world.serve(self.store, port=self.server.port)
        if self.death.is_embedded:
            self.mount(self.plan.surviving)

    def finish(self):
        for machine in self.plan.surviving:
            rejoins = self.mounts[machine].status()["mount"]["rejoins"]
            assert rejoins == 0, f"the survivor {machine} has lost its lease"
        if self.plan.has_quota:
            _, inodes = quotas.usage(self.tree(self.plan.surviving[0]))
            assert inodes > 1, "the quota has counted nothing"
        for mount in self.mounts.values():
            # What a mount has lost to the others' programs is in lost+found.
            if mount.status()["mount"]["files"]["changes_lost"]:
                mount.acknowledge()
            mount.umount()
        if self.server:
            self.server.stop()
        self.world.fsck(self.store)


def prepare(workloads, tree):
    for workload in workloads:
        (tree / workload.name).mkdir()
        workload.prepare(tree / workload.name)


def judge(workload, tree, records):
    """Returns how many acknowledged steps are lost. `records` has for each machine the number of
    steps that must be there, and the number that it has acknowledged."""
    workload.check(tree / workload.name)
    lost = 0
    for machine, (promised, acknowledged) in records.items():
        left = workload.steps_left(tree / workload.name, machine)
        assert promised <= left <= acknowledged + 1, (
            f"{machine} has acknowledged {acknowledged} steps, of which {promised} must be there, "
            f"but {left} are")
        lost += max(acknowledged - left, 0)
    return lost


class Trial:
    """One death. It leaves its processes and mounts to `cleanups` and to the world."""

    def __init__(self, world, plan, machines, loses_nothing, cleanups):
        self.plan, self.machines, self.loses_nothing = plan, machines, loses_nothing
        self.cleanups = cleanups
        self.scratch = world.directory / "scratch"
        self.scratch.mkdir()
        run("mount", "-t", "tmpfs", "scratch", self.scratch)
        self.victims, self.survivors = [], []

    def in_a_child(self, function, *arguments):
        """This process must have no file of a mount open, because its children would inherit it."""
        hands = harness.Hands()
        self.cleanups.callback(hands.kill)
        hands.begin(function, *arguments)
        return hands

    def start(self, machines, workloads):
        workers = []
        for machine in machines:
            for workload in workloads:
                workers.append(Worker(workload, machine, self.machines.tree(machine), self.scratch))
                self.cleanups.callback(workers[-1].kill)
        give_order(workers, Worker.PAUSE)
        return workers

    def start_survivors(self):
        self.survivors = self.start(self.plan.surviving,
                                    [one for one in self.plan.workloads if one.is_shared])

    def work_until_the_death(self):
        plan = self.plan
        self.in_a_child(prepare, plan.workloads, self.machines.tree(plan.dying[0])).result(TIMEOUT)
        self.victims = self.start(plan.dying, plan.workloads)
        if plan.company in (Company.BUSY, Company.IDLE):
            self.start_survivors()
        let_work(self.victims + (self.survivors if plan.company == Company.BUSY else []), 1)
        for worker in self.victims:
            worker.synced_steps = worker.steps.value
        self.machines.sync()
        # So every workload has a step that the sync has not covered.
        let_work(self.victims, 1, self.survivors)
        time.sleep(plan.seconds)
        if plan.company == Company.LATE:
            give_order(self.victims, Worker.PAUSE)
            self.start_survivors()
        for worker in self.victims + self.survivors:
            assert not worker.failure(), f"{worker.workload.name} too early: {worker.failure()}"

    def die(self):
        self.machines.die(lambda: [worker.kill() for worker in self.victims])
        for worker in self.victims:
            harness.wait_until(worker.is_gone, TIMEOUT, f"{worker.workload.name} is gone")
        self.machines.recover()

    def go_on(self):
        if self.plan.company == Company.ABSENT:
            self.start_survivors()
        let_work(self.survivors, 2)  # The first step may have begun before the death.
        give_order(self.survivors, Worker.END)
        wait_for(self.survivors, Worker.is_gone, "ends")

    def promised_steps(self, worker):
        if self.loses_nothing or worker in self.survivors:
            return worker.steps.value
        losable = worker.workload.may_lose(has_company=self.plan.company != Company.ABSENT)
        return max(worker.synced_steps, worker.steps.value - losable)

    def verdicts(self):
        """Yields for each workload its name, a text on what is broken, and its lost steps."""
        judges = {workload: self.in_a_child(
            judge, workload, self.machines.tree(self.plan.surviving[-1]),
            {worker.machine: (self.promised_steps(worker), worker.steps.value)
             for worker in self.victims + self.survivors if worker.workload is workload})
            for workload in self.plan.workloads}
        for workload, hands in judges.items():
            broken = [worker.failure() for worker in self.survivors
                      if worker.workload is workload and worker.failure()]
            lost = 0
            try:
                lost = hands.result(TIMEOUT)
            except harness.Hung:
                raise
            except Exception as error:  # pylint: disable=broad-except
                broken.append(repr(error))
            yield workload.name, "; ".join(broken), lost


class Programs(harness.Case):
    seconds = 300  # for each death

    def plans(self, count, deaths=DEATHS):
        first = harness.seeds()[0]
        count = int(os.environ.get("PLUMERIA_DEATHS", count))
        return [Plan(seed, deaths) for seed in range(first, first + count)]

    def try_deaths(self, plans, kind=MountedMachines, options=(), loses_nothing=False):
        counts = collections.defaultdict(collections.Counter)
        for plan in plans:
            if counts:
                self.world.end_round()
            self.world.watch(self.seconds)
            print(plan, flush=True)
            machines = kind(self.world, plan, options)
            with contextlib.ExitStack() as cleanups:
                trial = Trial(self.world, plan, machines, loses_nothing, cleanups)
                trial.work_until_the_death()
                trial.die()
                trial.go_on()
                for name, broken, lost in trial.verdicts():
                    counts[name].update(deaths=1, broken=bool(broken), shortened=bool(lost))
                    if broken:
                        said = broken.replace(f"{self.world.directory}/", "")
                        print(f"  BROKEN {name}: {said[:600]}", flush=True)
                for worker in trial.victims:
                    counts[worker.workload.name].update(steps=worker.steps.value)
            machines.finish()
        print(f"{'workload':20}deaths  broken  whole but shorter  steps of the dead")
        for name, count in sorted(counts.items()):
            print(f"{name:20}{count['deaths']:6}{count['broken']:8}{count['shortened']:19}"
                  f"{count['steps']:19}")
        self.assertEqual([name for name, count in counts.items() if count["broken"]], [], "broken")

    @harness.slow
    def test_killing_only_the_programs_breaks_nothing(self):
        plans = self.plans(1, [Death("the programs of a machine are killed"),
                               Death("the programs of two machines are killed", mounts=2)])
        for plan in plans:
            plan.workloads, plan.has_quota = WORKLOADS, False
        self.try_deaths(plans, LocalMachines, loses_nothing=True)

    def test_a_mount_dies_under_all_programs(self):
        plans = self.plans(1, [A_MOUNT])
        for plan in plans:
            plan.workloads, plan.company = WORKLOADS, Company.IDLE
        self.try_deaths(plans)

    @harness.slow
    def test_deaths_of_every_kind(self):
        self.try_deaths(self.plans(len(DEATHS)))

    @harness.slow
    def test_with_syncclose_no_acknowledged_work_is_lost(self):
        self.try_deaths(self.plans(3), options=("-o", "syncclose"), loses_nothing=True)


if __name__ == "__main__":
    harness.main()
