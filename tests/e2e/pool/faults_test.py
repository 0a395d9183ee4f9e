#!/usr/bin/env python3
"""Mounts and coordinators of a store on a pool die or stop, under load. The survivors go on, every
fsynced byte is there, and fsck is clean. The tests print how long new locks had to wait."""
import fcntl
import os
import signal
import time

import harness
from harness.ceph import namespace_of
from harness.pool import DEFAULT_LEASE
from pool.case import LEASE, SUSPENDED, TIMEOUT, BusyCase

# Seconds for all but the lease itself: an election, a fence, a replay, and a machine that also runs
# the cluster.
REACTION = 4.0


class FileLocks:
    """A process that holds a lock of each kind, and one on another mount that tries to get them."""
    KINDS = (fcntl.flock, fcntl.lockf)

    def __init__(self, test, holding_mount, other_mount):
        self.test, self.holder, self.other = test, test.hands(), test.hands()
        self.held = self.holder.do(os.open, holding_mount / "locked", os.O_CREAT | os.O_RDWR)
        self.holder.do(os.fsync, self.held)
        for lock in self.KINDS:
            self.holder.do(lock, self.held, fcntl.LOCK_EX)
        self.wanted = self.other.do(os.open, other_mount / "locked", os.O_RDWR)

    def try_other(self, lock):
        self.other.do(lock, self.wanted, fcntl.LOCK_EX | fcntl.LOCK_NB)

    def check_held(self):
        for lock in self.KINDS:
            self.test.assertRaises(BlockingIOError, self.try_other, lock)
            self.holder.do(lock, self.held, fcntl.LOCK_UN)
            self.try_other(lock)
        self.close()

    def check_released(self):
        for lock in self.KINDS:
            self.other.do(lock, self.wanted, fcntl.LOCK_EX)
        self.close()

    def close(self):
        self.holder.kill()
        self.other.kill()


class Mounts(BusyCase):
    @harness.timed
    def test_kill_a_mount(self):
        """It is the one that has started the coordinator, which must outlive it."""
        a, b = self.start_workers("ab")
        locks, coordinator = FileLocks(self, a.mount, b.mount), self.coordinator_pid()
        blocklist = self.cluster.blocklist()
        self.kill(a)
        self.report_wait("a mount is killed", [b], LEASE + REACTION)
        locks.check_released()
        self.wait_recovered(mounts=1, survivor=b)
        self.assertTrue(self.cluster.blocklist() - blocklist)
        if not harness.QUICK:  # On a busy machine it can be deposed for being slow.
            self.assertEqual(self.coordinator_pid(), coordinator)
        for load in a.loads:
            load.check(b.mount / load.directory.name)
        self.finish()

    @harness.alone
    def test_stop_a_mount_past_its_lease(self):
        a, b = self.start_workers("ab")
        writer = self.hands()
        fd = writer.do(os.open, a.mount / "file", os.O_CREAT | os.O_RDWR)
        writer.do(os.pwrite, fd, b"o" * 200_000, 0)
        writer.do(os.fsync, fd)
        writer.do(os.pwrite, fd, b"d" * 100_000, 0)  # dirty in the memory of a
        self.stop(a)
        self.report_wait("a mount is stopped", [b], LEASE + REACTION)
        self.wait_recovered(mounts=1, survivor=b)
        (b.mount / "file").write_bytes(b"n" * 200_000)
        a.mount.signal(signal.SIGCONT)
        self.eventually(lambda: a.mount.status()["mount"]["rejoins"], TIMEOUT, "a joins again")
        writer.kill()
        for worker in (b, a):
            self.assertEqual((worker.mount / "file").read_bytes(), b"n" * 200_000)
        # The loads were in this process group, which may yet hear of their loss.
        self.hands().do((a.mount / "again").write_text, "works")
        self.assertEqual((b.mount / "again").read_text(), "works")
        self.finish()

    @harness.slow
    def test_clean_unmounts_leave_no_blocklist_entry(self):
        blocklist = self.cluster.blocklist()
        for number in range(100 if harness.LONG else 5):
            self.world.watch(self.seconds)
            mount = self.world.mount(self.store, "m")
            (mount / str(number)).write_bytes(bytes(100_000))
            mount.umount()
        self.world.fsck(self.store)
        self.assertEqual(self.cluster.blocklist(), blocklist)


class Coordinators(BusyCase):
    lease = DEFAULT_LEASE  # A shorter one leaves a new process less than a second to start.

    def check_unnoticed(self, what, workers, locks):
        """Only new locks have waited, and for less than half a lease."""
        self.report_wait(what, workers, self.lease / 2)
        locks.check_held()
        if not harness.QUICK:  # On a busy machine an election can take too long for that.
            for worker in workers:
                self.assertNotIn(SUSPENDED, worker.mount.messages())

    @harness.timed
    def test_kill_the_coordinator(self):
        a, b = self.start_workers("ab")
        locks, first = FileLocks(self, a.mount, b.mount), self.coordinator_pid()
        self.kill(pids=[first])
        self.check_unnoticed("the coordinator is killed", [a, b], locks)
        self.assertNotEqual(self.coordinator_pid(), first)
        self.finish()

    @harness.alone
    def test_stop_the_coordinator(self):
        """When it wakes, all leases seem to have run out. It must end none of them."""
        a, b = self.start_workers("ab")
        locks, first = FileLocks(self, a.mount, b.mount), self.coordinator_pid()
        os.kill(first, signal.SIGSTOP)
        time.sleep(1.1 * self.lease)
        second = self.coordinator_pid()
        self.assertNotEqual(second, first)
        os.kill(first, signal.SIGCONT)
        self.eventually(lambda: first not in harness.processes_of(self.world.directory), TIMEOUT,
                        "the deposed coordinator ends")
        self.check_unnoticed("the coordinator is stopped", [a, b], locks)
        self.assertEqual(self.coordinator_pid(), second)
        self.finish()

    @harness.alone
    def test_a_lockd_takes_over_from_a_mount_and_a_second_from_the_first(self):
        a, b = self.start_workers("ab")
        locks, provisional = FileLocks(self, a.mount, b.mount), self.coordinator_pid()
        self.assertTrue(self.world.coordinator(self.store)["provisional"])
        first = self.start_lockd().wait_elected()
        self.assertFalse(self.world.coordinator(self.store)["provisional"])
        self.eventually(lambda: provisional not in harness.processes_of(self.world.directory),
                        TIMEOUT, "the provisional coordinator ends")
        second = self.start_lockd()
        self.eventually(lambda: len(first.status()["server"]["lock_servers"]) == 2, TIMEOUT,
                        "the second lockd is a member")
        self.go_on(a, b)
        self.assertEqual(self.coordinator_pid(), first.popen.pid)
        first.kill()
        second.wait_elected()
        self.check_unnoticed("a lockd is killed, beside a second", [a, b], locks)
        second.stop()
        self.go_on(a, b)
        self.assertTrue(self.world.coordinator(self.store)["provisional"])
        self.finish()


class Together(BusyCase):
    def kill_with_the_coordinator(self, what, names):
        *victims, survivor = self.start_workers(names)
        self.kill(*victims, pids=[self.coordinator_pid()])
        self.report_wait(what, [survivor], 1.5 * LEASE + REACTION)
        self.wait_recovered(mounts=1, survivor=survivor)
        self.finish()

    @harness.timed
    def test_kill_the_coordinator_and_a_mount(self):
        self.kill_with_the_coordinator("the coordinator and a mount are killed", "ab")

    @harness.release_only
    def test_kill_the_coordinator_and_two_mounts(self):
        self.kill_with_the_coordinator("the coordinator and two mounts are killed", "abc")

    def stop_with_the_coordinator(self, what, names):
        """They all wake when the survivor has recovered them."""
        *victims, survivor = self.start_workers(names)
        pids = self.stop(*victims, pids=[self.coordinator_pid()])
        self.report_wait(what, [survivor], 1.5 * LEASE + REACTION)
        self.wait_recovered(mounts=1, survivor=survivor)
        for pid in pids:
            os.kill(pid, signal.SIGCONT)
        self.wait_recovered(mounts=len(names))
        self.finish()

    @harness.alone
    def test_stop_the_coordinator_and_a_mount(self):
        self.stop_with_the_coordinator("the coordinator and a mount are stopped", "ab")

    @harness.release_only
    def test_stop_the_coordinator_and_two_mounts(self):
        self.stop_with_the_coordinator("the coordinator and two mounts are stopped", "abc")

    @harness.slow
    def test_kill_everything_of_ours(self):
        workers = self.start_workers("ab")
        self.kill(*workers, pids=[self.coordinator_pid()])
        self.wait_recovered(mounts=1, survivor=self.start_workers("c")[0])
        self.finish()

    @harness.slow
    def test_stop_everything_of_ours(self):
        """Nobody is left to end a lease, so nothing is lost."""
        workers = self.start_workers("ab")
        pids = [self.coordinator_pid(), *(worker.mount.popen.pid for worker in workers)]
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
        time.sleep(2 * LEASE)
        for pid in self.rng.sample(pids, len(pids)):
            os.kill(pid, signal.SIGCONT)
        self.finish()


@harness.alone
class Replayers(BusyCase):
    """On a busy machine a replay can be over before the test has seen it begin."""

    FILES = 4000  # so many that their replay takes a while

    def writers(self):
        """The leases that have begun to write (docs/reference/format.md)."""
        keys = self.cluster.rados("-N", namespace_of(self.store), "listomapkeys", "control")
        return {key for key in keys.split() if key.startswith("writer/")}

    def stop_in_a_replay(self, name):
        """Kills a new mount that has made many files, and stops the coordinator once it writes.
        Returns the coordinator and the files' directory, or None if the replay had ended."""
        victim, = self.start_workers([name], "--cache-size", "1G")
        directory = victim.mount / f"{name}-many"
        directory.mkdir()
        for number in range(self.FILES):
            os.mknod(directory / str(number))
        harness.run("sync", directory)
        coordinator, before = self.coordinator_pid(), self.writers()
        self.kill(victim)
        deadline = time.monotonic() + LEASE + 5 * REACTION
        while not self.writers() - before and time.monotonic() < deadline:
            pass
        os.kill(coordinator, signal.SIGSTOP)
        if self.writers() - before:
            return coordinator, directory.name
        os.kill(coordinator, signal.SIGCONT)
        return None

    def interrupt_a_replay(self, is_killed):
        survivor, = self.start_workers("a")
        blocklist = self.cluster.blocklist()
        caught = next(filter(None, map(self.stop_in_a_replay, "bcd")), None)
        self.assertIsNotNone(caught, "each replay had ended too soon")
        replayer, directory = caught
        if is_killed:
            self.kill(pids=[replayer])
        self.wait_recovered(mounts=1)
        self.assertEqual(len(self.cluster.blocklist() - blocklist), len(self.workers),
                         "an entry for each dead mount, and one for the replayer")
        # Whatever the first replayer might still write would undo this change.
        changed = [str(number) for number in range(0, self.FILES, 20)]
        for name in changed:
            os.chmod(survivor.mount / directory / name, 0o751)
        self.end_work()
        survivor.mount.umount()
        if not is_killed:
            os.kill(replayer, signal.SIGCONT)
            self.eventually(lambda: replayer not in harness.processes_of(self.world.directory),
                            TIMEOUT, "the deposed coordinator ends")
        later, = self.start_workers("z")
        many = later.mount / directory
        self.assertEqual(len(os.listdir(many)), self.FILES)
        self.assertEqual({os.stat(many / name).st_mode & 0o777 for name in changed}, {0o751})
        self.finish()

    @harness.release_only
    def test_kill_whoever_replays_a_log(self):
        self.interrupt_a_replay(is_killed=True)

    def test_stop_whoever_replays_a_log(self):
        self.interrupt_a_replay(is_killed=False)


if __name__ == "__main__":
    harness.main()
