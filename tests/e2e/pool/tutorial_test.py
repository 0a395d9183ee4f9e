#!/usr/bin/env python3
"""Types every command of docs/guide/tutorial.md, unchanged, into a shell on a throwaway machine."""
import re

import harness
from harness import TREE
from harness.throwaway import Machine, blocks

LEASE, REPLAY = 10, 10  # seconds; REPLAY allows for a busy machine
# What the commands below each heading must print.
PRINTED = {
    "Tutorial": r"\A\Z",
    "Serve a store": r"127\.0\.0\.1:7411",
    "Share files": r"\Ahello\nhello\nmore\n/var/tmp/tutorial/b/moved\na has the lock\n\Z",
    "Watch the mounts": r"CONTENDED PATH.*/busy.*flock held exclusive[^\n]*tutorial/a ",
    "Kill a mount": r"^([0-9a-f]{64})  a/precious\n\1  b/precious$",
    "Lock a job": r"^mine, fence \d+$",
    "Get a file back": r"^hello\nmore\n.*this certificate is read-write.*^refused$",
    "Make a backup": r"copy: clean$",
    "Move to a Ceph pool": r"provisional.*^hello\nmore\nlast words\nstill here\n\Z",
    "Clean up": r"store: clean$",
    "Next": r"\A\Z",
}


def by_heading(text):
    _, *parts = re.split(r"(?m)^#+ (.*)\n", text)
    return dict(zip(parts[::2], parts[1::2]))


class Tutorial(harness.Case):
    seconds = 600

    def test_its_commands_do_what_it_says(self):
        sections = by_heading((TREE / "docs/guide/tutorial.md").read_text(encoding="utf-8"))
        script = "".join(f"echo '# {title}'\n{''.join(blocks(text))}"
                         for title, text in sections.items())
        machine = Machine(self.world)
        said = by_heading(machine.sh(f"set -o pipefail; cd {TREE}\n{script}", timeout=500))

        self.assertEqual(list(said), list(PRINTED))
        for title, pattern in PRINTED.items():
            self.assertRegex(said[title], f"(?ms){pattern}", title)
        minutes, seconds = re.search(r"real\s+(\d+)m([\d.]+)s", said["Kill a mount"]).groups()
        self.assertLess(int(minutes) * 60 + float(seconds), harness.limit(LEASE + REPLAY))
        self.eventually(lambda: not machine.processes(), 30, "all daemons have ended")


if __name__ == "__main__":
    harness.main()
