#!/usr/bin/env python3
"""Runs fresh seeds of the campaigns in campaigns.py on all CPUs, until the time is over.

A failure prints the command that repeats it, and the soak goes on. No run begins after the time is
over, and none is cut off: one that exceeds its campaign's timeout has hung, and is a failure. The
campaigns on real mounts need root. Exits with 1 if a run has failed, or if none has ended.
"""
import argparse
import dataclasses
import os
import pathlib
import random
import re
import select
import shlex
import signal
import subprocess
import sys
import time

sys.dont_write_bytecode = True
from campaigns import CAMPAIGNS, Campaign  # pylint: disable=wrong-import-position

TREE = pathlib.Path(__file__).resolve().parents[2]
LINES_OF_A_FAILURE = 30
SECONDS_TO_END = 10  # In this time a run that was told to end can say where it is, and clean up.
SECONDS_BETWEEN_REPORTS = 300


@dataclasses.dataclass
class Tally:
    """What the runs of one campaign have come to."""
    campaign: Campaign
    passed: int = 0
    failed: int = 0
    seconds: float = 0


class Run:
    """One command of a campaign, in a process group of its own."""

    def __init__(self, tally, build, logs):
        self.tally = tally
        seed = random.SystemRandom().randrange(10**6, 10**9)  # The other tiers have small seeds.
        self.command = tally.campaign.command(build, seed)
        self.log = logs / f"{tally.campaign.name}.{seed}.log"
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=log,
                                            stderr=log, start_new_session=True)
        self.began = time.monotonic()
        self.descriptor = os.pidfd_open(self.process.pid)

    def fileno(self):
        return self.descriptor

    def seconds(self):
        return time.monotonic() - self.began

    def is_hung(self):
        return self.process.poll() is None and self.seconds() > self.tally.campaign.timeout

    def end(self):
        for number in (signal.SIGTERM, signal.SIGKILL):
            if self.process.poll() is None:
                os.killpg(self.process.pid, number)
                select.select([self], [], [], SECONDS_TO_END)
        os.close(self.descriptor)

    def report_failure(self, what):
        lines = self.log.read_text(errors="replace").splitlines()[-LINES_OF_A_FAILURE:]
        print(f"FAILED {self.tally.campaign.name}: {what}", *(f"    {line}" for line in lines),
              f"  output: {self.log}", f"  replay: {shlex.join(self.command)}",
              sep="\n", flush=True)

    def finish(self):
        """Counts a run that has ended or hangs. Only a failure's output is kept."""
        is_hung = self.is_hung()
        self.end()
        self.tally.seconds += self.seconds()
        if not is_hung and self.process.poll() == 0:
            self.tally.passed += 1
            self.log.unlink()
            return
        self.tally.failed += 1
        self.report_failure(f"it has not ended within {self.tally.campaign.timeout} s" if is_hung
                            else f"exit code {self.process.returncode}")


def furthest_behind(tallies, runs):
    """The campaign that has had the least time for its weight. A run counts as at least a second,
    so that all CPUs do not begin the same campaign at once."""
    def share(tally):
        under_way = sum(max(run.seconds(), 1) for run in runs if run.tally is tally)
        return (tally.seconds + under_way) / tally.campaign.weight
    return min(tallies, key=share)


def totals(tallies):
    return (f"{sum(tally.passed for tally in tallies)} passed, "
            f"{sum(tally.failed for tally in tallies)} failed")


def keep_busy(tallies, seconds, jobs, build, logs):
    began, runs, reports = time.monotonic(), [], 0
    try:
        while True:
            elapsed = time.monotonic() - began
            while len(runs) < jobs and elapsed < seconds:
                tally = furthest_behind(tallies, runs)
                if runs and (tally.campaign.is_alone or runs[0].tally.campaign.is_alone):
                    break
                runs.append(Run(tally, build, logs))
            if not runs:
                return
            if elapsed // SECONDS_BETWEEN_REPORTS > reports:
                reports += 1
                print(f"after {elapsed / 60:.0f} minutes: {totals(tallies)}", flush=True)
            ended, _, _ = select.select(runs, [], [], 1)
            for run in [run for run in runs if run in ended or run.is_hung()]:
                runs.remove(run)
                run.finish()
    finally:
        for run in runs:
            run.end()
            print(f"interrupted after {run.seconds():.0f} s: {shlex.join(run.command)}")


def soak(campaigns, seconds, jobs, build, logs):
    """Returns the exit code."""
    logs.mkdir(parents=True, exist_ok=True)
    tallies = [Tally(campaign) for campaign in campaigns]
    is_complete = True
    try:
        keep_busy(tallies, seconds, jobs, build, logs)
    except KeyboardInterrupt:
        is_complete = False
    print(f"{'campaign':34}{'runs':>8}{'seeds':>8}{'failed':>8}{'seconds':>9}")
    for tally in tallies:
        runs = tally.passed + tally.failed
        print(f"{tally.campaign.name:34}{runs:8}{runs * tally.campaign.seeds:8}{tally.failed:8}"
              f"{tally.seconds:9.0f}")
    print(totals(tallies))
    is_fine = any(tally.passed for tally in tallies) and not any(tally.failed for tally in tallies)
    return 0 if is_complete and is_fine else 1


def positive(text):
    if not 0 < float(text) < float("inf"):
        raise ValueError
    return float(text)


def main():
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("minutes", type=positive)
    parser.add_argument("-R", dest="pattern", metavar="REGEX", default="",
                        help="only the campaigns whose name matches")
    parser.add_argument("-j", dest="jobs", type=positive, default=len(os.sched_getaffinity(0)),
                        help="how many runs at once; default: one for each CPU")
    parser.add_argument("--build", type=os.path.abspath, default=TREE / "build/release",
                        help="the directory of the programs; default: build/release")
    parser.add_argument("--targets", action="store_true",
                        help="only print the targets that the campaigns need")
    arguments = parser.parse_args()
    try:
        campaigns = [one for one in CAMPAIGNS if re.search(arguments.pattern, one.name)]
    except re.error as error:
        parser.error(f"{arguments.pattern} is no regular expression: {error}")
    if not campaigns:
        parser.error(f"no campaign matches {arguments.pattern}; there are "
                     + ", ".join(one.name for one in CAMPAIGNS))
    programs = sorted({program for campaign in campaigns for program in campaign.programs})
    if arguments.targets:
        print(*map(os.path.basename, programs), sep="\n")
        return 0
    os.chdir(TREE)
    build = os.path.relpath(arguments.build)
    for program in programs:
        if not os.access(f"{build}/{program}", os.X_OK):
            parser.error(f"{build}/{program} is missing; ./test --soak builds it")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    return soak(campaigns, 60 * arguments.minutes, arguments.jobs, build,
                pathlib.Path("build/soak"))


if __name__ == "__main__":
    sys.exit(main())
