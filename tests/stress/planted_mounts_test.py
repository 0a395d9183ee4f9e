#!/usr/bin/env python3
"""A rule of the kernel protocol that is left out on purpose in two real mounts is noticed by
plumeria-coherence-stress, which finds nothing in a run of the same length without the fault.

Environment, besides that of real_mounts_test.py: PLUMERIA_STRESS_FAULT (its name in
src/base/testing/fault.h; PLUMERIA is plumeria-planted).
"""
import os
import re

import real_mounts_test
from real_mounts_test import harness

FAULT = os.environ["PLUMERIA_STRESS_FAULT"]
SECONDS_MAX = 60


class PlantedMounts(harness.Case):
    seconds = 4 * SECONDS_MAX

    def run_with(self, fault, seconds):
        if fault:
            os.environ["PLUMERIA_FAULT"] = fault  # The daemons inherit it.
        try:
            _, a, b = self.world.served_pair()
        finally:
            os.environ.pop("PLUMERIA_FAULT", None)
        code, _, output = real_mounts_test.run_stress(self.world, a, b, seconds,
                                                      *(["--first"] if fault else []))
        for mount in (a, b):
            self.assertGreaterEqual(mount.popen.poll() or 0, 0, "a mount has crashed")
        self.world.end_round()
        return code, output

    def test_it_is_noticed(self):
        code, output = self.run_with(FAULT, SECONDS_MAX)
        self.assertIn(code, (1, 3), "wrong bytes or a stall")
        after = int(re.search(r"^seen after (\d+)", output, re.MULTILINE).group(1))
        code, _ = self.run_with(None, max(10, after + 1))
        self.assertEqual(code, 0, "without the fault")


if __name__ == "__main__":
    harness.main()
