#!/usr/bin/env python3
"""The commands, options and metrics in the manual pages are those of the program."""
import shutil

import harness
from harness import PLUMERIA, TREE, run


class Manuals(harness.Case):
    seconds = 180

    def setUp(self):
        super().setUp()
        self.pages = shutil.copytree(TREE / "man", self.world.directory / "man")

    def update(self, exit_code, *options):
        done = run(TREE / "tools/update_manuals", "--program", PLUMERIA, "--pages", self.pages,
                   *options, timeout=150, check=False)
        self.assertEqual(done.returncode, exit_code, done.stderr)
        return done.stderr

    def spoil(self, name, old, new):
        page = self.pages / name
        page.write_text(page.read_text().replace(old, new))

    def test_they_are_up_to_date(self):
        self.update(0, "--check")

    @harness.slow
    def test_stale_entries_are_found_and_rewritten_with_their_notes(self):
        self.spoil("plumeria-mkfs.1", "The default is 64M", "The default is 1G")
        self.spoil("plumeria-metrics.7", "plumeria_open_files", "plumeria_closed_files")
        self.assertRegex(self.update(1, "--check"), "(?s)is 1G.*plumeria_closed_files")
        self.update(0)
        run("diff", "-r", self.pages, TREE / "man")

    @harness.slow
    def test_the_notes_of_a_renamed_option_are_not_dropped(self):
        self.spoil("plumeria-mkfs.1", r"inode\-size", "former")
        self.assertIn("former", self.update(1))


if __name__ == "__main__":
    harness.main()
