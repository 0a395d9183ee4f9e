#!/usr/bin/env python3
"""One compiler cache and one source tree, used through two mounts."""
import os

import harness

SOURCES = 12


class Ccache(harness.SharedCase):
    seconds = 240

    def setUp(self):
        super().setUp()
        (self.a / "answer.h").write_text("#define ANSWER 1000\n")
        for number in range(SOURCES):
            (self.a / f"{number}.c").write_text(
                f'#include "answer.h"\nint f(void) {{ return ANSWER + {number}; }}\n')

    def ccache(self, side, *arguments):
        # By default ccache does not trust a header that was changed in this second.
        environment = {"PATH": os.environ["PATH"], "PLUMERIA_RUN": os.environ["PLUMERIA_RUN"],
                       "CCACHE_DIR": str(side / "cache"), "CCACHE_TEMPDIR": str(side / "temporary"),
                       "CCACHE_SLOPPINESS": "include_file_ctime,include_file_mtime"}
        return harness.run("ccache", *arguments, cwd=side, env=environment).stdout

    def compile_all(self, side, answer):
        for number in range(SOURCES):
            output = f"{number}.{os.getpid()}.s"
            self.ccache(side, "gcc", "-O", "-S", f"{number}.c", "-o", output)
            self.assertIn(str(answer + number), (side / output).read_text())

    def hits_and_misses(self, side):
        counts = dict(line.split() for line in self.ccache(side, "--print-stats").splitlines())
        return (int(counts["direct_cache_hit"]) + int(counts["preprocessed_cache_hit"]),
                int(counts["cache_miss"]))

    def test_what_one_has_compiled_the_other_finds_until_a_header_changes(self):
        self.compile_all(self.a, 1000)
        self.compile_all(self.b, 1000)
        self.assertEqual(self.hits_and_misses(self.a), (SOURCES, SOURCES))
        (self.a / "answer.h").write_text("#define ANSWER 2000\n")
        self.compile_all(self.b, 2000)
        self.compile_all(self.a, 2000)
        self.assertEqual(self.hits_and_misses(self.b), (2 * SOURCES, 2 * SOURCES))

    def test_both_fill_the_cache_at_once_and_every_call_is_counted(self):
        harness.together(lambda worker: self.compile_all(self.sides[worker % 2], 1000), count=4,
                         seconds=200)
        hits, misses = self.hits_and_misses(self.a)
        self.assertEqual(hits + misses, 4 * SOURCES)
        self.compile_all(self.b, 1000)
        self.assertEqual(self.hits_and_misses(self.a), (hits + SOURCES, misses))


if __name__ == "__main__":
    harness.main()
