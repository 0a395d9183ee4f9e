#!/usr/bin/env python3
"""The document and the plots show what bench/results has, and the tables say what was measured."""
import json
import re
import unittest
import xml.etree.ElementTree

import report
import results
from results import FAILED, Figure, Origin, Results
from suites import SUITES
from workloads import scaling


class Document(unittest.TestCase):
    everything = results.load(report.RESULTS)

    def test_it_agrees_with_the_results(self):
        for path, text in report.files(self.everything).items():
            self.assertEqual(path.read_text(encoding="utf-8"), text, "run bench/run --draw")
        xml.etree.ElementTree.parse(report.PLOT)
        xml.etree.ElementTree.parse(report.SCALING_PLOT)

    def test_it_shows_every_suite_at_one_commit(self):
        self.assertCountEqual(report.GENERATED.findall(report.DOCUMENT.read_text(encoding="utf-8")),
                              [*SUITES.keys() - {"size"}, "origin", "before"])
        self.assertCountEqual(self.everything, SUITES)
        self.assertEqual(len(report.commits(self.everything)), 1)

    def test_no_figure_is_written_by_hand(self):
        prose = report.GENERATED.sub("", report.DOCUMENT.read_text(encoding="utf-8"))
        self.assertEqual(re.findall(r"\d\s*(?:×|%|(?:times|[mµu]?s|MB/s|a second)\b)", prose), [])


class ScalingPlot(unittest.TestCase):
    def test_it_plots_only_what_is_simulated(self):
        simulated = {title for _, _, titles in scaling.SIMULATIONS for title in titles.values()}
        for _, metric, limit in report.PANELS:
            self.assertLessEqual({metric, limit} - {None}, simulated)

    def test_a_limit_is_dashed_and_lies_above_a_lower_rate(self):
        _, metric, limit = report.PANELS[-1]
        figures = [Figure("simulator", name, value, "MB/s", mounts=mounts)
                   for name, mounts, value in ((metric, 1, 100), (metric, 10, 100),
                                               (limit, 1, 100), (limit, 10, 1000))]
        image = xml.etree.ElementTree.fromstring(report.scaling_image(
            {"simulated": Results(Origin("c", "m", "full", 1, 1), figures)}))
        (dashed,) = image.findall("{*}polyline[@stroke-dasharray]")
        first, last = (tuple(map(float, one.split(","))) for one in dashed.get("points").split())
        dots = [(float(one.get("cx")), float(one.get("cy"))) for one in image.findall("{*}circle")]
        self.assertEqual(dots, [first, (last[0], first[1])])
        self.assertLess(last[1], first[1])


def table(*figures):
    return report.table("share", Results(Origin("c", "m", "full", 3, 1),
                                         [Figure(*fields) for fields in figures]))


class Tables(unittest.TestCase):
    def test_a_cell_is_the_median(self):
        self.assertIn("|x|ms|2|", table(*(("pool", "x", value, "ms") for value in (9, 1, 2))))

    def test_a_ratio_above_one_means_faster(self):
        for unit, ratio in (("ms", "4"), ("1/s", "0.25")):
            self.assertIn(f"|2|8|{ratio} ×|",
                          table(("pool", "x", 2, unit), ("cephfs", "x", 8, unit)))

    def test_one_wrong_round_hides_the_speed(self):
        self.assertIn("|2|wrong|-|", table(("served", "x", 2, "ms"), ("nfs", "x", 1, "ms"),
                                           ("nfs", "x", 1, "ms", 1)))

    def test_requests_follow_the_time_where_they_were_counted(self):
        rounds = [Figure("served", "x", 2, "ms", requests=count) for count in (0, 0, 7)]
        text = table(*rounds, ("served", "y", 3, "ms"), ("pool", "x", 4, "ms"))
        self.assertIn("|served|requests|pool|\n", text)
        self.assertIn("|x|ms|2|0|4|\n|y|ms|3|-|-|", text)
        self.assertEqual(Figure(**json.loads(rounds[0].line())), rounds[0])

    def test_a_failure_is_named(self):
        self.assertIn("Failed on pool: git.", table(("pool", "git", 1, FAILED)))

    def test_ceph_fuse_comes_with_a_warning(self):
        self.assertIn("the kernel's client", table(("ceph-fuse", "x", 1, "ms")))


if __name__ == "__main__":
    unittest.main()
