#!/usr/bin/env python3
"""plumeria-coherence-stress over two real mounts of one served store: no stale byte, no stall,
nothing left asleep in the kernel, and the store is whole afterwards.

Environment, besides that of tests/e2e/harness: PLUMERIA_COHERENCE_STRESS (the program),
PLUMERIA_STRESS_SECONDS, PLUMERIA_SEED.
"""
import os
import pathlib
import signal
import subprocess
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e"))
import harness  # pylint: disable=wrong-import-position

STRESS = os.environ.get("PLUMERIA_COHERENCE_STRESS", str(
    harness.TREE / "build/release/tests/stress/plumeria-coherence-stress"))
THREADS_MAX = 50  # docs/design/kernel.md, "Threads", and those that read and write the disk
SECONDS = int(os.environ.get("PLUMERIA_STRESS_SECONDS", 10 if harness.QUICK else 15))


def asleep(session, daemons):
    """The threads that sleep in the kernel, of a session and of some processes."""
    found = []
    for pid in filter(str.isdigit, os.listdir("/proc")):
        try:
            for thread in os.listdir(f"/proc/{pid}/task"):
                line = pathlib.Path(f"/proc/{pid}/task/{thread}/stat").read_text(encoding="utf-8")
                state, _, _, its_session = line.rpartition(")")[2].split()[:4]
                if state == "D" and (int(its_session) == session or int(pid) in daemons):
                    found.append(line[:60])
        except OSError:
            pass  # It has ended.
    return found


def wait_until_awake(session, daemons, seconds=5):
    """A thread that is stuck shows in every sample. Others, as in umount(2), sleep only briefly."""
    harness.wait_until(lambda: not asleep(session, daemons), seconds,
                       f"nothing sleeps in the kernel: {asleep(session, daemons)}")


def served_pair(world, in_memory):
    """With the store in memory, locks change hands more often, and races are more frequent."""
    name = "store"
    if in_memory:
        harness.run("mount", "--mkdir", "-t", "tmpfs", "none", world.directory / "memory")
        name = "memory/store"
    server = world.serve(world.mkfs(name))
    return server, world.mount(server, "a"), world.mount(server, "b")


def run_stress(world, a, b, seconds, *options):
    """Returns its exit code, its session, and what it printed."""
    seed = harness.seeds()[0]
    print(f"PLUMERIA_SEED={seed}", flush=True)
    output = world.directory / "stress.log"
    if "--hangs-only" not in options:
        # What others have left unwritten would get in the way of the store's syncs.
        harness.run("sync", "-f", world.directory)
    with open(output, "wb") as log:
        stress = subprocess.Popen(
            [STRESS, a.path, b.path, "--seconds", str(seconds), "--seed", str(seed),
             "--disk", world.directory, *options],
            stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
    try:
        code = stress.wait(seconds + 60)
    except subprocess.TimeoutExpired:
        code = "none: it did not end"
    finally:
        if stress.poll() is None or stress.returncode != 0:
            a.abort()
            b.abort()
        try:
            os.killpg(stress.pid, signal.SIGKILL)
        except ProcessLookupError:
            pass
        stress.wait(20)
        print(output.read_text(errors="replace"), flush=True)
    return code, stress.pid, output.read_text(errors="replace")


class RealMounts(harness.Case):
    seconds = SECONDS + 200

    @harness.timed
    def test_nothing_is_stale_and_nothing_stalls(self):
        self.stress(*(["--hangs-only"] if harness.QUICK else []))

    @harness.alone
    @harness.not_on_a_pool("the store is in a tmpfs")
    def test_nothing_is_stale_when_locks_change_hands_quickly(self):
        self.stress(in_memory=True)

    def test_small_writes_without_a_pause_never_hang(self):
        self.stress("--only", "small", "--hangs-only")

    @harness.slow
    def test_writers_of_ranges_see_each_other(self):
        # Before Linux 6.6, O_RDWR handles are cached and need the whole lock.
        self.stress("--only", "ranges", "--hangs-only", uses_ranges=harness.KERNEL >= (6, 6),
                    seconds=SECONDS if harness.LONG else min(SECONDS, 10))

    def stress(self, *options, uses_ranges=False, seconds=SECONDS, in_memory=False):
        server, a, b = served_pair(self.world, in_memory)
        code, session, _ = run_stress(self.world, a, b, seconds, *options)
        self.assertEqual(code, 0, "exit code of the stress")
        wait_until_awake(session, {process.popen.pid for process in (server, a, b)})
        for mount in (a, b):
            self.assertEqual(mount.status()["mount"]["rejoins"], 0)
            if uses_ranges:
                self.assertGreater(mount.status()["mount"]["locks"]["range_grants"], 0)
            threads = f"/proc/{mount.popen.pid}/task"
            harness.wait_until(lambda t=threads: len(os.listdir(t)) < THREADS_MAX, 5,
                               "the threads that were started beyond the usual ones end")
            mount.umount()
        server.stop()
        print(self.world.fsck(server.store).stdout.strip().splitlines()[-1])


@harness.slow
class Sleepers(harness.Case):
    def start_sleeper(self):
        """Returns a process that is in state D, as the parent of vfork(2), and what wakes it."""
        fifo = self.world.directory / "fifo"
        os.mkfifo(fifo)
        sleeper = subprocess.Popen([sys.executable, "-c", f"""import os
os.posix_spawn("/bin/true", ["true"], {{}},
               file_actions=[(os.POSIX_SPAWN_OPEN, 0, "{fifo}", os.O_RDONLY, 0)])"""])
        self.addCleanup(sleeper.wait)
        harness.wait_until(lambda: harness.run("pgrep", "-P", sleeper.pid, check=False).stdout, 10,
                           "it has forked")
        return sleeper.pid, lambda: fifo.write_bytes(b"")

    @harness.timed
    def test_a_thread_that_stays_asleep_is_named(self):
        pid, wake = self.start_sleeper()
        try:
            with self.assertRaisesRegex(harness.Hung, str(pid)):
                wait_until_awake(None, {pid}, seconds=0.2)
        finally:
            wake()

    def test_one_that_sleeps_for_a_moment_as_in_umount_is_not(self):
        pid, wake = self.start_sleeper()
        threading.Timer(0.2, wake).start()
        wait_until_awake(None, {pid})


if __name__ == "__main__":
    harness.main()
