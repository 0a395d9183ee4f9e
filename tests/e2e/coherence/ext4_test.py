#!/usr/bin/env python3
"""Several users on several mounts get the same results as on ext4 (harness/comparison.py).

PLUMERIA_CALLS sets the number of calls in each test.
"""
import os
import signal
import time
import unittest

import harness
from harness import NOBODY, run
from harness.comparison import CACHE_TIMEOUT, OLD_AGE, Comparison, User
from harness.confined import UserCase, mount_in_container
from harness.host_disk import HostDisk

CALLS = int(os.environ.get("PLUMERIA_CALLS", 0)) or (
    2000 if harness.QUICK else 100_000 if harness.LONG else 4000)
SECONDS = 300 + CALLS // 5
PAUSES = (CACHE_TIMEOUT, OLD_AGE) * max(1, CALLS // 5000)
# A read shows on other mounts only a second later. atime_test.py compares access times.
NOATIME = ("-o", "noatime")


def compare(world, mounts, local_options="noatime", **options):
    disk = HostDisk(world, "64M")
    run("mount", "-o", f"remount,{local_options}", disk.path)
    (disk.path / "top").mkdir()
    for directory in world.directory, world.directory.parent:
        directory.chmod(0o755)
    options.setdefault("identifies", not any(mount.must_survive for mount in mounts))  # -o idmap
    comparison = Comparison([mount.path for mount in mounts], disk.path / "top",
                            harness.seeds()[0], **options)
    if comparison.is_busy:  # Each call is slower then, and no file grows old.
        comparison.run(max(CALLS // 4, 1500), seconds=SECONDS)
    else:
        comparison.run(CALLS, PAUSES, SECONDS)


def touch_on(cpu, path):
    os.sched_setaffinity(0, [cpu])
    os.utime(path)


def occupy(cpu, seconds):
    os.sched_setaffinity(0, [cpu])
    os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        pass
    os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))


class RootsDaemons(harness.Case):
    seconds = SECONDS
    mount_options = NOATIME

    def mounts(self, names, *options):
        server = self.world.serve(self.world.mkfs())
        return [self.world.mount(server, name, *options) for name in names]

    def test_quiet(self):
        compare(self.world, self.mounts("abc"))

    def test_busy(self):
        compare(self.world, self.mounts("ab"), is_busy=True)

    @harness.stops_daemons
    @harness.not_on_a_pool("it stops the server")
    def test_a_stalled_caller_keeps_no_file_open_to_others(self):
        """The reply to its SETATTR has the new mode, but the kernel has not taken that reply."""
        server, a, b = self.world.served_pair()
        for directory in self.world.directory, self.world.directory.parent:
            directory.chmod(0o755)
        *_, cpu = cpus = sorted(os.sched_getaffinity(0))
        self.addCleanup(os.sched_setaffinity, 0, cpus)
        os.sched_setaffinity(0, cpus[:1])
        toucher, spinner = self.hands(), self.hands()
        for name in "01234":
            (b / name).write_text("public")
            file = self.open(a / name, os.O_RDONLY)
            (b / name).chmod(0o600)
            server.signal(signal.SIGSTOP)
            toucher.begin(touch_on, cpu, f"/proc/{os.getpid()}/fd/{file}")
            time.sleep(0.05)
            spinner.begin(occupy, cpu, 0.3)
            time.sleep(0.02)
            server.signal(signal.SIGCONT)
            time.sleep(0.02)
            with open(b / name, "a") as grown:
                grown.write("secret")
            with harness.nobody():
                self.assertRaises(PermissionError, (a / name).read_text)
            self.eventually(lambda: toucher.is_done() and spinner.is_done(), 30, "both have ended")
            toucher.result(), spinner.result()

    @harness.slow
    def test_a_subdirectory_as_the_root(self):
        server = self.world.serve(self.world.mkfs())
        (self.world.mount(server, "whole") / "part").mkdir()
        compare(self.world, [self.world.mount(server, name, "-o", "subdir=part") for name in "ab"])

    @harness.slow
    @unittest.skipIf(harness.KERNEL < (6, 12), "FUSE has idmapped mounts from Linux 6.12 on")
    def test_requests_without_ids(self):
        compare(self.world, self.mounts("ab", "-o", "idmap"), identifies=False)


@harness.not_on_a_pool("the kind of store makes no difference to a daemon's privileges")
class DaemonsInContainers(harness.Case):
    seconds = SECONDS
    mount_options = NOATIME

    def compare(self, **options):
        server = self.world.serve(self.world.mkfs())
        mounts = [mount_in_container(self.world, server.address, name) for name in "ab"]
        compare(self.world, mounts, identifies=False, **options)

    @harness.slow
    def test_quiet(self):
        self.compare()

    def test_busy(self):
        self.compare(is_busy=True)


@harness.not_on_a_pool("the kind of store makes no difference to a daemon's privileges")
class DaemonsOfAUser(UserCase):
    seconds = SECONDS
    mount_options = NOATIME

    def compare(self, **options):
        (self.home / "fuse.conf").write_text("user_allow_other\n")
        compare(self.world, self.pair("-o", "allow_other"), "noatime,nosuid",
                daemon=User(NOBODY, NOBODY, ()), **options)

    def test_quiet(self):
        self.compare()

    @harness.slow
    def test_busy(self):
        self.compare(is_busy=True)


if __name__ == "__main__":
    harness.main()
