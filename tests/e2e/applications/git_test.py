#!/usr/bin/env python3
"""git on two mounts at once. It relies on O_EXCL, link and rename, and on exact attributes."""
import harness
from harness.git import git

COMMITS = 50 if harness.LONG else 6


class Git(harness.SharedCase):
    seconds = 600 if harness.LONG else 180

    def test_of_two_pushes_that_race_none_is_lost(self):
        git("init", "--bare", self.a / "origin")
        git("clone", self.a / "origin", self.a / "first")
        git("-C", self.a / "first", "commit", "--allow-empty", "-m", "first")
        git("-C", self.a / "first", "push", "origin", "main")

        def push(side):
            clone = self.sides[side] / f"clone-{side}"
            git("clone", self.sides[side] / "origin", clone)
            for number in range(COMMITS):
                (clone / f"{side}-{number}").write_text(f"{side} {number}\n")
                git("-C", clone, "add", ".")
                git("-C", clone, "commit", "-m", f"{side}-{number}")
                # A push may fail only because one of the other's has come first.
                for _ in range(2 * COMMITS):
                    if git("-C", clone, "push", check=False).returncode == 0:
                        break
                    git("-C", clone, "pull", "--rebase")
                else:
                    git("-C", clone, "push")

        harness.together(push, seconds=self.seconds - 30)
        wanted = [f"{side}-{number}" for side in (0, 1) for number in range(COMMITS)]
        for side in self.sides:
            git("-C", side / "origin", "fsck", "--strict")
            files = git("-C", side / "origin", "ls-tree", "--name-only", "main").stdout.split()
            self.assertCountEqual(files, wanted)

    def test_status_shows_at_once_what_the_other_has_changed(self):
        def status():
            return git("-C", self.a, "status", "--porcelain").stdout.splitlines()

        git("init", self.a)
        for name in ("changed", "removed", "renamed", "same"):
            (self.a / name).write_text("old\n")
        git("-C", self.a, "add", ".")
        git("-C", self.a, "commit", "-m", "first")
        self.assertEqual(status(), [])
        (self.b / "changed").write_text("new\n")
        (self.b / "removed").unlink()
        (self.b / "renamed").rename(self.b / "new")
        self.assertEqual(status(), [" M changed", " D removed", " D renamed", "?? new"])
        git("-C", self.b, "stash", "--include-untracked")
        self.assertEqual(status(), [])


if __name__ == "__main__":
    harness.main()
