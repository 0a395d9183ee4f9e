#!/usr/bin/env python3
"""bench/run with tiny loads. Needs root. PLUMERIA and PLUMERIA_SCALE name the programs."""
import os
import pathlib
import subprocess
import tempfile
import unittest
import xml.etree.ElementTree

import results
from report import TREE
from suites import SUITES

PLUMERIA = os.path.realpath(os.environ.get("PLUMERIA", TREE / "build/release/plumeria"))
SIMULATOR = os.environ.get("PLUMERIA_SCALE", TREE / "build/release/sim/plumeria-scale")


class Case(unittest.TestCase):
    def setUp(self):
        self.out = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

    def measure(self, arguments, code=0):
        ended = subprocess.run([TREE / "bench/run", "--smoke", "--out", self.out, "--program",
                                PLUMERIA, "--simulator", SIMULATOR, *arguments.split()],
                               capture_output=True, text=True, check=False)
        self.assertEqual(ended.returncode, code, ended.stdout + ended.stderr)
        return results.load(self.out)

    def stand_in(self, text):
        """A build of plumeria that is a shell script."""
        path = self.out / "stand-in"
        path.write_text(f'#!/bin/sh\n{text}\nexec {PLUMERIA} "$@"\n')
        path.chmod(0o755)
        return path


class Run(Case):
    def test_all_workloads_give_figures_and_the_document_has_them(self):
        self.measure("--peers served programs meta seq share locks size simulated")
        everything = self.measure("mounts")  # on a pool
        self.assertCountEqual([*everything, "kernel"], SUITES)
        document = "".join((self.out / name).read_text(encoding="utf-8")
                           for name in ("benchmarks.md", "sizing.md"))
        for found in everything.values():
            for figure in found.figures:
                self.assertGreater(figure.value, 0, figure)
                self.assertIn(f"|{figure.metric}|{figure.unit}|", document)
        self.assertGreater(everything["programs"].median("served", "git status").requests, 0)
        self.assertTrue(xml.etree.ElementTree.parse(self.out / "benchmarks.svg").findall("{*}rect"))

    def test_the_relay_delays_a_round_trip(self):
        found = self.measure("--peers served+delay --delay-ms 50 --workloads fsyncs meta")["meta"]
        self.assertGreater(min(figure.value for figure in found.figures), 50)

    def test_the_build_before_runs_its_own_daemons_in_each_round(self):
        before = self.stand_in(f"echo $1 >>{self.out}/calls")
        self.measure(f"--peers served --before {before} --rounds 2 --workloads appends share")
        commands = (self.out / "calls").read_text().split()
        self.assertEqual((commands.count("serve"), commands.count("mount")), (2, 4))
        self.assertIn("|share|both append (served)|", (self.out / "benchmarks.md").read_text())

    def test_a_peer_that_fails_or_hangs_costs_only_its_own_figures(self):
        hang = '[ $1 != sync ] || { kill -STOP $(cat $2/../client1.pid); mkdir $2/x; }'
        for text, failure in (("[ $1 != mount ] || exit 1", "start or stop"),
                              (hang, "fsyncs hangs")):
            found = self.measure(f"--peers served,ext4 --program {self.stand_in(text)} --limit 10 "
                                 "--workloads fsyncs meta", code=1)["meta"]
            self.assertEqual([one[:2] for one in found.failures()], [("served", failure)])
            self.assertIn("ext4", found.distinct("peer"))


class Peers(Case):
    def test_those_of_no_suite(self):
        found = self.measure("--peers embedded,one-copy,erasure,ceph-fuse seq")["seq"]
        self.assertEqual(len(found.figures), 4 * len(found.distinct("metric")) - 1)  # no scrub

    def test_the_checks_see_the_stale_reads_of_nfs(self):
        found = self.measure("kernel")["kernel"]
        self.assertCountEqual(found.distinct("peer"), SUITES["kernel"].peers)
        self.assertTrue(found.median("nfs", "write → read, kept open").wrong)
        self.assertFalse(found.median("nfs", "close → open").wrong)


if __name__ == "__main__":
    unittest.main()
