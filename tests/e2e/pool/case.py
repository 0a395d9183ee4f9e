"""What the tests of stores on a pool share: a store, and mounts under load."""
import os
import signal
import time

import harness
from harness.loads import FsyncLoad, start_loads
from harness.pool import Lockd, PoolWorld

LEASE = harness.POOL_LEASE
TIMEOUT = 90  # seconds; for what has no time of its own
PAUSE = 0.01  # seconds between the steps of a load; it leaves some CPU for Ceph
SUSPENDED = "the lease cannot be renewed"  # in the log of a mount


def figure(text):
    print(f"figure: {text}", flush=True)


class PoolCase(harness.Case):
    seconds = 600
    osds = 1
    lease = LEASE

    def new_world(self, seconds, mount_options):
        return PoolWorld(seconds, mount_options, self.osds, self.lease)

    def setUp(self):
        super().setUp()
        self.cluster = self.world.cluster


class Worker:
    """A mount, and loads on it: files in the inode, in small blocks and in segments of their own,
    replaced and appended to. One load shares its directory with all other workers, so it needs a
    new lock at nearly every step."""

    def __init__(self, mount):
        self.mount, name = mount, mount.path.name
        self.sharer = FsyncLoad(mount / "shared", 512, prefix=name, pause=PAUSE)
        self.loads = [self.sharer, *start_loads(mount, name, PAUSE),
                      FsyncLoad(mount / f"{name}-large", 200_000, pause=20 * PAUSE)]
        self.is_working = True  # whether all its loads have to go on without an error

    def kill_loads(self):
        """Does not wait for them, because a call to a stopped mount cannot be interrupted."""
        self.is_working = False
        for load in self.loads:
            load.process.kill()

    def stop_loads(self):
        self.kill_loads()
        for load in self.loads:
            load.stop()


@harness.stops_daemons
class BusyCase(PoolCase):
    """Two copies on three OSDs. A test starts workers, causes a fault, and calls finish()."""
    osds = 3

    def setUp(self):
        super().setUp()
        self.rng = harness.seeded()
        self.store = self.world.mkfs()
        self.workers, self.lockds = [], []

    def start_lockd(self):
        self.lockds.append(Lockd(self.world, self.store))
        return self.lockds[-1]

    def start_workers(self, names, *options):
        """Returns them when they have been at work for a random while."""
        workers = [Worker(self.world.mount(self.store, name, *options)) for name in names]
        for worker in workers:
            self.addCleanup(worker.kill_loads)
        self.workers += workers
        self.go_on(*workers)
        time.sleep(self.rng.random())
        for worker in self.workers:
            worker.sharer.longest.value = 0
        return workers

    def go_on(self, *workers):
        """Each of their loads finishes some steps that it begins from now on."""
        wanted = [(load, load.done.value + 3) for worker in workers for load in worker.loads]

        def have_worked():
            for load, _ in wanted:
                self.assertEqual(load.error.value, 0, f"errno of the load in {load.directory}")
            return all(load.done.value >= steps for load, steps in wanted)
        self.eventually(have_worked, TIMEOUT, "the loads go on")

    def report_wait(self, what, workers, seconds_max):
        """The workers go on, and have not waited too long for any lock."""
        self.go_on(*workers)
        waited = max(worker.sharer.longest.value for worker in workers)
        figure(f"{what}: new locks waited {waited:.1f} s (lease {self.lease:.0f} s)")
        self.assertLess(waited, harness.limit(seconds_max))

    def coordinator_pid(self):
        pid = self.eventually(lambda: self.world.coordinator(self.store), TIMEOUT,
                              "there is a coordinator")[0]["pid"]
        self.assertIn(pid, harness.processes_of(self.world.directory))
        return pid

    def kill(self, *workers, pids=()):
        """Kills the machines of their mounts, and the other processes, all at once."""
        victims = [*pids, *(worker.mount for worker in workers)]
        for victim in self.rng.sample(victims, len(victims)):
            if victim in pids:
                os.kill(victim, signal.SIGKILL)
            else:
                victim.kill(waits=False)
        for worker in workers:
            worker.mount.kill()
        for worker in workers:
            worker.stop_loads()
            worker.mount.detach()

    def stop(self, *workers, pids=()):
        """Like kill(), but with SIGSTOP. Returns the processes."""
        victims = [*pids, *(worker.mount.popen.pid for worker in workers)]
        for pid in victims:
            os.kill(pid, signal.SIGSTOP)
        for worker in workers:
            worker.kill_loads()
        return victims

    def wait_recovered(self, mounts, survivor=None):
        """Waits until only so many mounts have a lease. The survivor wants a lock of the others."""
        if survivor:
            survivor.mount.want_root()

        def states():
            leases = self.world.status(self.store)["leases"]
            return [lease["state"] for lease in leases if "slot" in lease]
        self.eventually(lambda: states() == ["live"] * mounts, TIMEOUT, "the dead are recovered")

    def check_fsynced(self, mount):
        steps = sum(load.check(mount / load.directory.name)
                    for worker in self.workers for load in worker.loads)
        print(f"{steps} durable steps are there on {mount.path.name}")

    def end_work(self):
        """Stops all loads. The workers that were to go on have done so, and have lost nothing."""
        survivors = [worker for worker in self.workers if worker.is_working]
        self.go_on(*survivors)
        for worker in self.workers:
            worker.stop_loads()
        for worker in survivors:
            self.assertEqual([load.error.value for load in worker.loads], [0] * len(worker.loads))
            status = worker.mount.status()["mount"]
            self.assertEqual((status["rejoins"], status["files"]["lost"]), (0, 0))

    def finish(self):
        """A mount with empty caches finds every fsynced byte, and fsck finds no damage."""
        self.end_work()
        checker = self.world.mount(self.store, "checker")
        self.check_fsynced(checker)
        for daemon in (*(worker.mount for worker in self.workers), checker):
            if daemon.alive():
                daemon.umount()
        for lockd in self.lockds:
            if lockd.alive():
                lockd.stop()
        self.world.fsck(self.store)
