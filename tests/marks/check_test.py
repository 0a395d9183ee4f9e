#!/usr/bin/env python3
"""check.py finds what it should."""
import unittest

import check


class Findings(unittest.TestCase):
    def findings(self, records, exempt):
        return "".join(check.findings({"a path": "a.cc"}, check.times_reached(records), exempt))

    def test_one_test_or_one_reason_is_enough(self):
        self.assertEqual(self.findings(["2 a path\n", "0 a path\n"], {}), "")
        self.assertEqual(self.findings([], {"a path": "It needs a kernel."}), "")

    def test_a_mark_that_nothing_reaches_is_named(self):
        for records, exempt in (["0 a path\n5 another\n"], {}), ([], {}), ([], {"a path": ""}):
            self.assertIn('a.cc: no test reaches "a path"', self.findings(records, exempt))

    def test_an_exemption_goes_with_its_mark(self):
        self.assertIn('no mark "gone"', self.findings(["1 a path\n"], {"gone": "A reason."}))

    def test_the_marks_of_the_sources_are_found(self):
        self.assertLessEqual({"test: walked", *check.exemptions()}, check.marks_in_sources().keys())


if __name__ == "__main__":
    unittest.main()
