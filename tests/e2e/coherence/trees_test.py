#!/usr/bin/env python3
"""The standard tools work on another mount's tree in batches (docs/design/namespace.md,
"Prefetching for tree walks"), and the other mount sees the result.
sim/scenarios/names/foreign_tree_test.cc counts more exactly; this shows that the real programs and
the real kernel behave as that assumes."""
import os

import harness

PATHS = [f"t/{branch}/{leaf}/{file}" for branch in range(6) for leaf in range(5)
         for file in range(100)]


def content_of(path):
    return path.encode().ljust(6000, b".")


class Trees(harness.SharedCase):
    def setUp(self):
        super().setUp()
        for path in PATHS:
            os.makedirs((self.a / path).parent, exist_ok=True)
            (self.a / path).write_bytes(content_of(path))

    def messages(self):
        return self.mounts[1].status()["mount"]["locks"]["messages_sent"]

    def run_on_b(self, *command):
        """One file at a time, each would take at least one message."""
        before = self.messages()
        output = harness.run(*command, cwd=self.b).stdout
        # With watchers, the echoes on the other mount keep taking the locks of directories away.
        self.assertLess(self.messages() - before, len(PATHS) // (1 if harness.WATCHED else 2))
        return output

    def test_rm(self):
        self.run_on_b("rm", "-rf", "t")
        self.assertEqual(os.listdir(self.a), [])

    def test_chown_and_then_chmod_of_what_was_read(self):
        self.run_on_b("chown", "-R", "77:78", "t")
        self.assertEqual({os.stat(self.a / path).st_uid for path in PATHS}, {77})
        self.run_on_b("chmod", "-R", "700", "t")
        self.assertEqual({os.stat(self.a / path).st_mode & 0o777 for path in PATHS}, {0o700})

    def test_ls(self):
        self.assertEqual(self.run_on_b("ls", "-lR", "t").count(" 6000 "), len(PATHS))

    def test_cp(self):
        os.mkdir(self.b / "copy")
        self.run_on_b("cp", "-a", "t", "copy")
        for path in PATHS:
            self.assertTrue((self.a / "copy" / path).read_bytes() == content_of(path), path)


if __name__ == "__main__":
    harness.main()
