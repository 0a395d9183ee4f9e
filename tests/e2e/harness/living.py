"""Two machines, and the faults that strike the daemon of the first one while its machine lives."""
import contextlib
import enum
import os
import signal
import time

import harness
from harness import PLUMERIA, run
from harness.survival import SurvivingMount, has_ended, name_of

CAN_SURVIVE = harness.KERNEL >= (6, 9)


class Fault(enum.Enum):
    KILLED = "killed"
    STOPPED = "stopped beyond its lease"
    MOUNTED_AGAIN = "killed, and mounted again"
    KILLED_TWICE = "killed, and its successor too"
    EMBEDDED = "embedded, killed, and mounted again"
    TAKE_OVER = "killed in a take-over"
    STOPPED_AND_KILLED = "stopped, and killed as it returns"

    def stops(self):
        return self in (Fault.STOPPED, Fault.STOPPED_AND_KILLED)

    def kills_the_mount(self):
        return self in (Fault.MOUNTED_AGAIN, Fault.EMBEDDED)

    def is_possible(self):
        return CAN_SURVIVE or self.kills_the_mount() or self == Fault.STOPPED


class Machines:
    """`a` is the mount that the fault strikes, and `b` the other one. An embedded mount has no `b`
    and no `server`. The mounts need harness.stops_daemons()."""

    def __init__(self, world, fault, options=(), place="store", mkfs_options=()):
        self.world, self.fault, self.options = world, fault, options
        self.dead = None  # the ID of the daemon that was killed under -o survive
        lease = harness.short_lease(2.0 if fault.stops() else 30)
        self.store = world.mkfs(place, "--lease", lease, *mkfs_options)
        self.server = None if fault == Fault.EMBEDDED else world.serve(self.store)
        world.mount_options = (*world.mount_options, "-o", "noatime")  # Access times are compared.
        self.mount_a()
        self.b = self.server and world.mount(self.server, "b")

    def mount_a(self):
        target = self.server or self.store
        if CAN_SURVIVE and not self.fault.kills_the_mount():
            self.a = SurvivingMount(self.world, target, "a", *self.options)
        else:
            self.a = self.world.mount(target, "a", "-o", "nosurvive", *self.options)

    def judged(self):
        """The mount through which the result is judged."""
        return self.b or self.a

    def ended_leases(self):
        """The lease of an embedded mount ends with its daemon."""
        return self.server.messages().count(" is ended: ") if self.server else 1

    def strike(self, choices, at_once=lambda: None):
        """Calls at_once() right after the first signal. A stopped daemon loses its lease only if
        the caller has `b` want one of its locks before recover()."""
        if self.fault == Fault.TAKE_OVER:
            self.kill_in_a_take_over(choices)
        elif self.fault.stops():
            self.a.signal(signal.SIGSTOP)
        elif self.fault.kills_the_mount():
            self.a.signal(signal.SIGKILL)
            self.a.wait()
        else:
            self.dead = self.a.kill_daemon()
        at_once()
        if self.fault == Fault.KILLED_TWICE:
            self.kill_the_successor(choices)

    def kill_in_a_take_over(self, choices):
        old, new = self.a.pid(), self.a.start_successor()
        harness.wait_until(lambda: "begins to take over" in self.a.messages(), 60, "it has begun")
        time.sleep(choices.uniform(0, 0.15) * choices.random())
        self.dead = choices.choice((old, old, new.popen.pid))
        # Neither has been waited for, so the number is still theirs.
        os.kill(self.dead, signal.SIGKILL)

    def kill_the_successor(self, choices):
        """The redo follows the end of the dead lease, so most kills are aimed at that."""
        def successors():
            return [pid for pid in self.a.processes()
                    if pid != self.dead and name_of(pid) != "plumeria-guard"]

        harness.wait_until(successors, 60, "a successor has started")
        if choices.random() < 0.3:
            time.sleep(choices.uniform(0, 0.8))
        else:
            harness.wait_until(self.ended_leases, 60, "the dead lease is ended")
            time.sleep(choices.uniform(0, 0.2) * choices.random())
        for pid in successors():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
            harness.wait_until(lambda one=pid: has_ended(one), 60, "the successor has ended")

    def recover(self, choices):
        """Returns when `a` serves again. Requires: nobody uses a mount that has died."""
        if self.fault.kills_the_mount():
            self.mount_a()
        elif self.fault.stops():
            self.a.signal(signal.SIGCONT)
            if self.fault == Fault.STOPPED_AND_KILLED:
                time.sleep(choices.uniform(0, 0.3) * choices.random())
                self.a.crash()
        else:
            harness.wait_until(lambda: has_ended(self.dead), 60, "the victim has ended")
            self.a.wait_until_settled()
        run("ls", self.a.path)

    def sync(self):
        return run(PLUMERIA, "sync", self.a.path, check=False)

    def finish(self):
        """Requires: every loss is acknowledged."""
        self.a.umount()
        if self.server:
            self.b.umount()
            self.server.stop()
        self.world.fsck(self.store)

    def end(self):
        """Kills the daemons in the background, which World.end_round() does not know."""
        if isinstance(self.a, SurvivingMount):
            self.a.abort()
            self.a.kill_all()
