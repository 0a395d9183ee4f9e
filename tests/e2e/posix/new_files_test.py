#!/usr/bin/env python3
"""Writes to a new file bypass the kernel's page cache, which is filled when the file is closed
(docs/design/kernel.md, "Direct handles"). No reader may see stale bytes."""
import contextlib
import mmap
import os
import random
import signal

import harness

CONTENT = bytes(range(250)) * 40


@harness.stops_daemons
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

    def test_libraries_are_told_to_write_much_at_once(self):
        with self.being_made() as fd:
            self.assertEqual(os.fstat(fd).st_blksize, 64 << 10)
        self.assertEqual((self.b / "f").stat().st_blksize, 64 << 10)
        self.assertEqual(os.statvfs(self.b).f_frsize, 4096)

    def test_another_mount_changes_it_afterwards(self):
        (self.a / "f").write_bytes(b"old")
        os.pwrite(self.open(self.b / "f"), b"new", 0)
        self.both_show(b"new")

    def test_another_mount_changes_it_before_it_is_closed(self):
        with self.being_made():
            os.pwrite(self.open(self.b / "f"), b"new", len(CONTENT) - 3)
        self.both_show(CONTENT[:-3] + b"new")

    def test_appends_to_its_cached_last_page_are_seen(self):
        (self.a / "f").write_bytes(CONTENT)
        content = CONTENT
        reader = self.open(self.a / "f", os.O_RDONLY)
        with mmap.mmap(reader, 0, prot=mmap.PROT_READ) as mapping:
            for directory in (self.a, self.a, self.b, self.a):
                self.assertEqual(mapping[:], CONTENT)
                with open(directory / "f", "ab", buffering=0) as file:
                    for part in (b"first", b"second"):
                        file.write(part)
                        content += part
                        self.assertEqual(os.pread(reader, 2 * len(CONTENT), 0), content)

    def test_another_handle_changes_it_before_it_is_closed(self):
        with self.being_made():
            os.pwrite(self.open(self.a / "f"), b"new", len(CONTENT) - 3)
        self.both_show(CONTENT[:-3] + b"new")

    def test_it_is_cut_and_made_longer_before_it_is_closed(self):
        with self.being_made() as fd:
            os.truncate(self.a / "f", 9000)
            os.ftruncate(fd, len(CONTENT))
        self.both_show(CONTENT[:9000] + bytes(1000))

    def test_others_follow_while_it_is_written(self):
        rng = random.Random(1)
        wanted = bytearray(CONTENT)
        with self.being_made() as made:
            others = [self.open(side / "f") for side in self.sides]
            mapping = mmap.mmap(others[0], len(CONTENT))
            for _ in range(300):
                at = rng.randrange(len(wanted) + 3000)
                data = rng.randbytes(rng.randrange(1, 6000))
                if rng.random() < 0.2 and at + len(data) <= len(CONTENT):
                    mapping[at:at + len(data)] = data
                else:
                    os.pwrite(rng.choice([made, made, made, others[1]]), data, at)
                wanted.extend(bytes(max(0, at - len(wanted))))
                wanted[at:at + len(data)] = data
                self.assertEqual(mapping[:], wanted[:len(CONTENT)])
                self.assertEqual(os.pread(rng.choice(others), 1 << 20, 0), wanted)
            mapping.close()
        self.both_show(wanted)

    def test_what_was_read_ahead_through_its_handle_is_not_kept_past_a_write(self):
        with self.being_made() as fd:
            os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_WILLNEED)
            os.write(fd, b"more")
        self.both_show(CONTENT + b"more")

    def test_one_too_long_to_be_given_is_read_back(self):
        content = CONTENT * 300
        (self.a / "f").write_bytes(content)
        self.both_show(content)

    def test_a_write_by_its_maker_takes_the_set_user_id_bit(self):
        os.chmod(self.a, 0o777)
        directory = self.open(self.a, os.O_RDONLY)
        with harness.nobody():
            fd = os.open("f", os.O_WRONLY | os.O_CREAT, 0o4700, dir_fd=directory)
            self.assertEqual(os.fstat(fd).st_mode & 0o7777, 0o4700)
            os.write(fd, b"x")
            os.close(fd)
        for side in self.sides:
            self.assertEqual(os.stat(side / "f").st_mode & 0o7777, 0o700)

    def test_it_is_appended_to_afterwards(self):
        with self.being_made():
            pass
        os.write(self.open(self.a / "f", os.O_WRONLY | os.O_APPEND), b"more")
        self.both_show(CONTENT + b"more")


if __name__ == "__main__":
    harness.main()
