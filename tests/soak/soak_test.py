#!/usr/bin/env python3
"""soak.py on campaigns of shell commands."""
import contextlib
import io
import pathlib
import re
import tempfile
import unittest

import soak
from campaigns import CAMPAIGNS, Campaign


def shell(name, script, weight=1, **options):
    return Campaign(name, weight, (), lambda _, seed: ["sh", "-c", script, str(seed)], **options)


class Soak(unittest.TestCase):
    def soak(self, *campaigns):
        """The exit code, what was printed, and the logs that are left."""
        out = io.StringIO()
        with tempfile.TemporaryDirectory() as logs, contextlib.redirect_stdout(out):
            code = soak.soak(campaigns, 0.5, len(campaigns), "build", pathlib.Path(logs))
            return code, out.getvalue(), [log.read_text() for log in pathlib.Path(logs).iterdir()]

    def test_a_run_that_outlasts_the_time_is_waited_for(self):
        code, said, logs = self.soak(shell("slow", "sleep 0.6", seeds=20))
        self.assertEqual((code, logs), (0, []))
        self.assertRegex(said, r"\nslow +1 +20 +0 +\d+\n1 passed, 0 failed\n$")

    def test_a_failure_is_told_with_its_replay_and_the_others_go_on(self):
        code, said, logs = self.soak(shell("bad", "echo $0; exit 3"), shell("good", "sleep 0.6"))
        self.assertEqual(code, 1)
        seeds = re.findall(r"FAILED bad: exit code 3\n +(\d+)\n.*\n  replay: sh -c '.*' \1\n", said)
        self.assertEqual(sorted(seeds), sorted(log.strip() for log in logs))
        self.assertRegex(said, rf"\n[12] passed, {len(seeds)} failed\n$")

    def test_a_run_that_hangs_is_a_failure_even_if_it_ends_well_when_told_to(self):
        code, said, _ = self.soak(shell("hung", "trap 'exit 0' TERM; sleep 600 & wait", timeout=1))
        self.assertEqual(code, 1)
        self.assertIn("FAILED hung: it has not ended within 1 s", said)

    def test_nothing_runs_beside_a_campaign_that_must_be_alone(self):
        with tempfile.NamedTemporaryFile() as lock:
            def locking(name, mode, **options):
                return shell(name, f"flock --nonblock {mode} {lock.name} sleep 0.1", **options)
            alone, beside = locking("alone", "-x", is_alone=True), locking("beside", "-s")
            for campaigns in ((alone, beside), (beside, alone)):
                code, said, _ = self.soak(*campaigns)
                self.assertEqual(code, 0, said)

    def test_the_time_is_shared_out_by_weight(self):
        light, heavy = soak.Tally(shell("light", "")), soak.Tally(shell("heavy", "", weight=3))
        for _ in range(40):
            soak.furthest_behind([light, heavy], []).seconds += 1
        self.assertEqual((light.seconds, heavy.seconds), (10, 30))

    def test_a_seed_always_gives_the_same_command(self):
        for campaign in CAMPAIGNS:
            self.assertEqual(campaign.command("build", 4711), campaign.command("build", 4711))
            self.assertIn("4711", " ".join(campaign.command("build", 4711)))

    def test_the_tests_that_campaigns_name_exist(self):
        commands = [campaign.command("build", seed) for campaign in CAMPAIGNS
                    for seed in range(100) if campaign.name.startswith("mounts.")]
        for script, *tests in {tuple(one[one.index("tests/e2e/run") + 1:]) for one in commands}:
            text = (soak.TREE / script).read_text()
            if tests[:1] == ["-k"]:
                self.assertRegex(text, rf"def test_\w*{tests[1]}")
            elif tests:
                for name in tests[0].split("."):
                    self.assertRegex(text, rf"(class|def) {name}\(")


if __name__ == "__main__":
    unittest.main()
