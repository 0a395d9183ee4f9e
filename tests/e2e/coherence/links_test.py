#!/usr/bin/env python3
"""Hard links stay true while other mounts link the same file, and change the links' directories."""
import os
import random
import signal
import time

import harness
from harness import run

SECONDS = 60 if harness.LONG else 4


def keep_linking(top, directories):
    while True:
        for directory in directories:
            os.link(top / "0/file", top / directory / "another")
            os.unlink(top / directory / "another")
            time.sleep(0.001)


def keep_moving(here, there):
    while True:
        first, second = (f"{random.randrange(3)}/{here.name}{step}" for step in (1, 2))
        os.link(here / f"{random.randrange(2)}/file", here / first)
        os.stat(there / first)
        os.rename(here / first, here / second)
        assert not os.path.exists(there / first)
        os.stat(there / second)
        os.unlink(here / second)
        assert not os.path.exists(there / second)


def keep_creating(directory):
    while True:
        os.mknod(directory / "unrelated")
        os.unlink(directory / "unrelated")
        time.sleep(0.002)


def count_links(path):
    fd = os.open(path, os.O_PATH)
    try:
        os.listxattr(f"/proc/self/fd/{fd}")  # A placeholder would give ESTALE.
        return os.stat(fd).st_nlink
    finally:
        os.close(fd)


class Links(harness.Case):
    def linked_file(self, mount, count):
        """Makes the links 0/file, 1/file and so on, and returns those names."""
        names = [f"{number}/file" for number in range(count)]
        for name in names:
            (mount / name).parent.mkdir()
        (mount / names[0]).write_text("below")
        for name in names[1:]:
            os.link(mount / names[0], mount / name)
        return names

    def test_no_link_gets_a_placeholder_or_loses_its_mount(self):
        _, a, b = self.world.served_pair()
        covered, *others = reversed(self.linked_file(b, 5))
        (cover := self.world.directory / "cover").write_text("above")
        run("mount", "--bind", cover, a / covered)
        jobs = [self.hands() for _ in range(4)]
        jobs[0].begin(keep_linking, b.path, "04")
        for job, name in zip(jobs[1:], others):
            job.begin(keep_creating, (b / name).parent)

        def look(_):
            counts, end = set(), time.monotonic() + SECONDS
            while len(counts) < 2 or time.monotonic() < end:
                counts |= {count_links(a / name) for name in others}
                self.assertEqual((a / covered).read_text(), "above")

        harness.together(look, count=2)
        self.assertFalse(any(job.is_done() for job in jobs))

    def test_a_link_keeps_its_mount_while_both_machines_move_other_links(self):
        _, a, b = self.world.served_pair()
        *others, covered = self.linked_file(b, 3)
        for name in others:  # Thus only the links that move are younger than the covered one.
            os.stat(a / name)
        (cover := self.world.directory / "cover").write_text("above")
        run("mount", "--bind", cover, a / covered)
        jobs = [self.hands() for _ in range(2)]
        for job, here, there in zip(jobs, (a, b), (b, a)):
            job.begin(keep_moving, here.path, there.path)
        end = time.monotonic() + 1.5 * SECONDS
        while time.monotonic() < end:
            self.assertEqual((a / covered).read_text(), "above")
            time.sleep(0.001)
        self.assertFalse(any(job.is_done() for job in jobs))

    @harness.stops_daemons
    def test_a_link_does_not_wait_for_the_mount_that_has_another_directory(self):
        server, a, b = self.world.served_pair(lease=100)
        hung = self.world.mount(server, "hung")
        first, second = self.linked_file(b, 2)
        for name in first, second:
            os.stat(a / name)
        os.mknod(hung / "1/unrelated")
        hung.signal(signal.SIGSTOP)
        (b / first).write_text("changed")
        time.sleep(1.1)  # The name times out, so that it is surely looked up.
        self.assertEqual(self.hands().do((a / first).read_text), "changed")

    def test_a_file_can_be_linked_while_its_mode_changes_and_callers_stall(self):
        """The kernel refuses a link with ENOENT if its count of links has reached 0."""
        _, a, b = self.world.served_pair()
        file, = self.linked_file(b, 1)
        end = time.monotonic() + 2 * SECONDS

        def work(who):
            if who > 2:
                os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
            while time.monotonic() < end:
                if who == 0:
                    os.chmod(b / file, random.choice((0o600, 0o644)))
                elif who <= 2:
                    os.close(os.open(a / file, os.O_RDONLY))
                    continue
                else:
                    os.link(a / file, a / str(who))
                    os.unlink(a / str(who))
                time.sleep(0.001)

        harness.together(work, count=6, seconds=self.seconds)

    def test_an_open_file_keeps_the_links_that_another_mount_has_added(self):
        _, a, b = self.world.served_pair()
        self.open(a / "0", os.O_CREAT | os.O_RDONLY)
        for number in range(0, 20, 2):
            os.truncate(b / str(number), number + 1)
            os.link(b / str(number), b / str(number + 1))
            os.close(os.open(a / str(number + 1), os.O_PATH))
            os.unlink(a / str(number))
            os.link(a / str(number + 1), a / str(number + 2))
            os.unlink(a / str(number + 1))
        self.assertEqual(os.listdir(b.path), ["20"])


if __name__ == "__main__":
    harness.main()
