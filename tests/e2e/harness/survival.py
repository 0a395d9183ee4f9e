"""Mounts whose daemons a test kills, while their machine lives."""
import contextlib
import os
import resource
import signal
import time
import unittest

import harness

needs_resend = unittest.skipIf(harness.KERNEL < (6, 9), "-o survive needs Linux 6.9")


def has_ended(pid):
    """A zombie counts as ended, unless it still has other threads."""
    try:
        with open(f"/proc/{pid}/stat", encoding="ascii") as status:
            state = status.read().rpartition(") ")[2][0]
        return state in "ZX" and len(os.listdir(f"/proc/{pid}/task")) == 1
    except OSError:
        return True


def name_of(pid):
    with contextlib.suppress(OSError), open(f"/proc/{pid}/comm", encoding="ascii") as name:
        return name.read().strip()
    return None


class SurvivingMount(harness.Mount):
    """Only its first daemon is `popen`. The later ones run in the background, write to the same
    log, and are found by the pid file."""

    def __init__(self, world, target, name, *options):
        self.pid_file = world.directory / f"{name}.pid"
        world.cleanups.append(self.kill_all)
        super().__init__(world, getattr(target, "address", target), name,
                         "--pid-file", self.pid_file, *options)

    def pid(self):
        """That of the daemon, or of the last one. None while the file is being written."""
        with contextlib.suppress(OSError, ValueError):
            return int(self.pid_file.read_text())
        return None

    def processes(self):
        """The IDs of its daemons and watchdogs that have not ended."""
        def names_it(pid):
            with contextlib.suppress(OSError), open(f"/proc/{pid}/cmdline", "rb") as words:
                return {b"mount", bytes(self.path)} <= set(words.read().split(b"\0"))
            return False
        return list(filter(names_it, harness.processes_of(self.world.directory)))

    def watchdogs_alive(self):
        return [pid for pid in self.processes() if name_of(pid) == "plumeria-guard"]

    def kill_all(self):
        for pid in self.processes():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)

    def kill_daemon(self, how=signal.SIGKILL):
        """Returns the daemon's ID once the signal is sent."""
        pid, _ = harness.wait_until(self.pid, 10, "the pid file is written")
        if how in (signal.SIGABRT, signal.SIGSEGV):
            resource.prlimit(pid, resource.RLIMIT_CORE, (0, 0))
        os.kill(pid, how)
        return pid

    def wait_for_successor(self, dead):
        harness.wait_until(lambda: self.pid() not in (dead, None), 60, "a successor has the mount")
        self.wait_until_settled()
        harness.wait_until(lambda: has_ended(dead), 30, "the dead daemon has ended")

    def wait_until_settled(self):
        """Waits until one daemon and its watchdog are left, and the daemon is ready."""
        def is_settled():
            pid, processes = self.pid(), self.processes()
            ready = f" {pid} mount {self.path} info mounted "
            return len(processes) == 2 and pid in processes and ready in self.messages()
        harness.wait_until(is_settled, 60, "one daemon serves the mount")

    def crash(self, how=signal.SIGKILL):
        """Kills the daemon, and returns when its successor serves."""
        self.wait_for_successor(self.kill_daemon(how))

    def make_safe(self):
        """After this, a death of the daemon loses no change."""
        harness.run(harness.PLUMERIA, "sync", self.path)
        time.sleep(0.6)  # two of the daemon's reports to its watchdog

    def take_over(self, *options):
        dead = self.pid()
        harness.run(harness.PLUMERIA, "mount", "--take-over", self.path, *options)
        self.wait_for_successor(dead)

    def umount(self, timeout=60):
        done = harness.run(harness.PLUMERIA, "umount", self.path, timeout=timeout)
        self.wait_until_gone()
        return done.stderr

    def wait_until_gone(self):
        harness.wait_until(lambda: not self.processes(), 30, "its daemon and watchdog have ended")
