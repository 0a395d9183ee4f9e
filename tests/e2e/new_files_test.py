#!/usr/bin/env python3
"""The kernel is given the end of a new file when that is closed (docs/kernel.md, "New files"), and
never one that is out of date."""
import contextlib
import os
import signal

import harness

CONTENT = bytes(range(250)) * 40


class NewFiles(harness.SharedCase):
    @contextlib.contextmanager
    def being_made(self):
        with open(self.a / "f", "xb", buffering=0) as file:
            file.write(CONTENT[:5000])
            file.write(CONTENT[5000:])
            yield file.fileno()

    def both_show(self, content):
        self.assertEqual((self.a / "f").read_bytes(), content)
        self.assertEqual((self.b / "f").read_bytes(), content)

    def test_it_is_read_without_the_daemon(self):
        with self.being_made():
            pass
        fd = self.open(self.a / "f", os.O_RDONLY)
        hands = self.hands()
        self.mounts[0].signal(signal.SIGSTOP)
        try:
            hands.begin(os.pread, fd, len(CONTENT), 0)
            self.assertEqual(hands.result(5), CONTENT)
        finally:
            self.mounts[0].signal(signal.SIGCONT)

    def test_another_mount_changes_it_afterwards(self):
        (self.a / "f").write_bytes(b"old")
        os.pwrite(self.open(self.b / "f"), b"new", 0)
        self.both_show(b"new")

    def test_another_mount_changes_it_before_it_is_closed(self):
        with self.being_made():
            os.pwrite(self.open(self.b / "f"), b"new", len(CONTENT) - 3)
        self.both_show(CONTENT[:-3] + b"new")

    def test_another_handle_changes_it_before_it_is_closed(self):
        with self.being_made():
            os.pwrite(self.open(self.a / "f"), b"new", len(CONTENT) - 3)
        self.both_show(CONTENT[:-3] + b"new")

    def test_it_is_cut_and_made_longer_before_it_is_closed(self):
        with self.being_made() as fd:
            os.truncate(self.a / "f", 9000)
            os.ftruncate(fd, len(CONTENT))
        self.both_show(CONTENT[:9000] + bytes(1000))

    def test_it_is_appended_to_afterwards(self):
        with self.being_made():
            pass
        os.write(self.open(self.a / "f", os.O_WRONLY | os.O_APPEND), b"more")
        self.both_show(CONTENT + b"more")


if __name__ == "__main__":
    harness.main()
