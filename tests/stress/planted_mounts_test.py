#!/usr/bin/env python3
"""A rule of the kernel protocol that is left out on purpose in two real mounts is noticed by
plumeria-coherence-stress, which finds nothing in a run of the same length without the fault.

Environment, besides that of real_mounts_test.py: PLUMERIA_STRESS_FAULT (a name in TRIALS; PLUMERIA
is plumeria-planted).
"""
import os
import re
import signal
import threading
import time
import typing
import unittest.mock

import real_mounts_test
from real_mounts_test import harness

WRONG_ANSWER, STALL = 1, 3  # exit codes of the stress
SECONDS_MAX = 120
DAEMON_NICE = -10


class Trial(typing.NamedTuple):
    """How a fault is looked for."""
    symptom: int = WRONG_ANSWER
    part: str = ""  # of the stress; by default the usual ones
    cached_writers: bool = False  # The rule is for the O_RDWR handles of kernels before 6.6.


# The names are those of src/runtime/base/testing/fault.h, except busy_daemon.
TRIALS = {
    "kernel_invalidation_left_out": Trial(part="pages"),
    "fuse_pages_under_shared_with_writer": Trial(),
    "fuse_parked_request_blocks_revoke": Trial(STALL),
    "fuse_no_repeat": Trial(),
    "fuse_dentries_not_checked": Trial(),
    "fuse_attributes_uncovered": Trial(),
    "fuse_unknown_not_told_again": Trial(part="late"),
    "fuse_append_not_invalidated": Trial(part="append", cached_writers=True),
    "fuse_write_range_not_invalidated": Trial(part="halves", cached_writers=True),
    "fuse_size_told_once": Trial(),
    "busy_daemon": Trial(STALL),
}


def be_busy_instead_of(mount):
    """The daemon does not answer, and one CPU spins at its priority, for longer than a call may
    take. The stress must not take that for a machine that stands still."""
    os.setpriority(os.PRIO_PROCESS, threading.get_native_id(), DAEMON_NICE)
    mount.signal(signal.SIGSTOP)
    end = time.monotonic() + 1.5
    while time.monotonic() < end:
        pass
    mount.signal(signal.SIGCONT)


@harness.stops_daemons
class PlantedMounts(harness.Case):
    seconds = 4 * SECONDS_MAX

    def run_with(self, fault, trial, seconds):
        planted = "none" if fault in (None, "busy_daemon") else fault
        planted += ",fuse_readers_cached"
        if trial.cached_writers:
            planted += ",fuse_writers_cached"
        with unittest.mock.patch.dict(os.environ, PLUMERIA_FAULT=planted):
            _, a, b = real_mounts_test.served_pair(self.world, in_memory=True)
        if fault == "busy_daemon":
            threading.Timer(3, be_busy_instead_of, [a]).start()
        options = ["--first"] if fault else []
        if trial.part:
            options += ["--only", trial.part]
        if trial.symptom != STALL:
            options += ["--hangs-only"]
        code, _, output = real_mounts_test.run_stress(self.world, a, b, seconds, *options)
        for mount in (a, b):
            self.assertGreaterEqual(mount.popen.poll() or 0, 0, "a mount has crashed")
        self.world.end_round()
        return code, output

    def test_it_is_noticed(self):
        fault = os.environ["PLUMERIA_STRESS_FAULT"]
        trial = TRIALS[fault]
        code, output = self.run_with(fault, trial, SECONDS_MAX)
        self.assertEqual(code, trial.symptom, "with the fault")
        after = int(re.search(r"^seen after (\d+)", output, re.MULTILINE).group(1))
        code, _ = self.run_with(None, trial, max(10 if harness.LONG else 3, after + 1))
        self.assertEqual(code, 0, "without the fault")


if __name__ == "__main__":
    harness.main()
