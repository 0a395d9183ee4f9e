"""Mounts whose daemon lacks privileges, and the tests of coherence that each kind has to pass."""
import json
import os
import random
import stat
import time

import harness
from harness import NOBODY, PLUMERIA, run

PAGE = os.sysconf("SC_PAGESIZE")
ROUNDS = 1000 if harness.LONG else 60
AS_NOBODY = ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups"]
DOCKERS_DEFAULT = ("audit_write chown dac_override fowner fsetid kill mknod net_bind_service "
                   "net_raw setfcap setgid setpcap setuid sys_chroot").split()
FURNISH = """
    mount -t sysfs -o ro sysfs /sys
    if [ -e /dev/loop-control ]; then mount --bind /dev/null /dev/loop-control; fi
    exec "$@"
"""


class ConfinedMount(harness.Mount):
    """A mount whose daemon is started by `command`, which ends with the program's path."""

    def __init__(self, command, *arguments):
        self.command = command
        super().__init__(*arguments)

    def wait_usable(self):
        """Root's statfs(2) of another user's mount does not reach the daemon, so the log tells."""
        def usable():
            assert self.alive(), self.messages()
            return "info mounted " in self.messages()
        harness.wait_until(usable, 60, f"mount at {self.path}")
        self.connection = harness.mount_table()[str(self.path)]


def container(*capabilities):
    """The command that runs plumeria as the first process of a container."""
    kept = ",".join(f"+{name}" for name in (*DOCKERS_DEFAULT, *capabilities))
    return ["unshare", "--mount", "--propagation=unchanged", "--pid", "--fork", "--kill-child",
            "--mount-proc", "sh", "-ec", FURNISH, "sh",
            "setpriv", f"--bounding-set=-all,{kept}", "--inh-caps=-all", PLUMERIA]


def mount_in_container(world, target, name):
    point = world.directory / name
    point.mkdir()
    run("mount", "--bind", "--make-shared", point, point)  # as Docker's option rshared
    return ConfinedMount(container("sys_admin"), world, target, name)


class UserMount(ConfinedMount):
    def status(self):
        return json.loads(run(*self.command, "status", self.path, "--json").stdout)


class UserCase(harness.Case):
    """The user nobody has a store in `home`, and may open /dev/fuse."""

    def setUp(self):
        super().setUp()
        self.addCleanup(os.umask, os.umask(0o022))
        self.home = self.world.directory
        self.home.parent.chmod(0o755)
        self.home.chmod(0o755)
        os.chown(self.home, NOBODY, NOBODY)
        for name in ("bin", "dev"):
            (self.home / name).mkdir()
        (self.home / "bin/plumeria").touch()
        run("mount", "--bind", PLUMERIA, self.home / "bin/plumeria")  # Its directory may be closed.
        run("mount", "-t", "tmpfs", "tmpfs", self.home / "dev")
        os.mknod(self.home / "dev/fuse", stat.S_IFCHR, os.stat("/dev/fuse").st_rdev)
        (self.home / "dev/fuse").chmod(0o666)
        self.cover("/dev/fuse", self.home / "dev/fuse")
        (self.home / "fuse.conf").touch()
        self.cover("/etc/fuse.conf", self.home / "fuse.conf")
        self.plumeria = [*AS_NOBODY, self.home / "bin/plumeria"]
        self.store = self.home / "store"
        run(*self.plumeria, "mkfs", self.store)

    def cover(self, path, source):
        run("mount", "--bind", source, path)
        self.addCleanup(run, "umount", "-l", path)

    def point(self, name):
        run(*AS_NOBODY, "mkdir", "-p", self.home / name)
        return self.home / name

    def mount(self, target, name, *options):
        self.point(name)
        return UserMount(self.plumeria, self.world, target, name, *options)

    def serve(self):
        """Returns the address."""
        address = f"unix:{self.home}/socket"
        server = type("UserServer", (harness.Process,), {"command": self.plumeria})
        server(self.world, "serve", "serve", self.store, "--foreground", "--listen", address)
        return address

    def pair(self, *options):
        address = self.serve()
        return self.mount(address, "a", *options), self.mount(address, "b", *options)


class Coherence:
    """To be mixed into a harness.Case that has pair(), which returns two mounts of one store."""

    def become_caller(self):
        """Runs in each process that is going to use the mounts."""

    def restart_container(self, mount):
        """Follows the death of a daemon, if it has a container."""

    @harness.slow
    def test_a_killed_daemon_gives_its_lease_up(self):
        self.world.mount_options = (*self.world.mount_options, "-o", "nosurvive")
        a, _ = self.pair()
        harness.Process.kill(a)
        self.restart_container(a)
        self.eventually(lambda: any("its daemon has died" in process.messages()
                                    for process in self.world.processes), 30, "the lease ends")

    def as_callers(self, work, count=1):
        """Runs work(side, a, b) in `count` processes. No invalidation may fail meanwhile."""
        mounts = self.pair()

        def one(side):
            self.become_caller()
            work(side, *(mount.path for mount in mounts))

        harness.together(one, count=count)
        for mount in mounts:
            self.assertEqual(mount.status()["kernel"]["failed_invalidations"], 0)

    def test_a_size_follows_a_truncation_by_the_other_mount(self):
        def work(_, a, b):
            (b / "f").write_bytes(b"x" * 20 * PAGE)
            fd = os.open(a / "f", os.O_RDONLY)
            for size in range(20 * PAGE, 0, -PAGE - 100):
                os.truncate(b / "f", size)
                self.assertEqual(os.pread(fd, 20 * PAGE, 0), b"x" * size)
                self.assertEqual(os.lseek(fd, 0, os.SEEK_END), size)
        self.as_callers(work)

    def test_a_working_directory_follows_a_rename_by_the_other_mount(self):
        def work(_, a, b):
            os.makedirs(a / "old/inner")
            os.mkdir(a / "parent")
            os.chdir(a / "old/inner")
            os.rename(b / "old", b / "parent/new")
            harness.wait_until(lambda: os.getcwd() == str(a / "parent/new/inner"), 1, "it follows")
        self.as_callers(work)

    def test_names_are_seen_at_once(self):
        def work(_, *mounts):
            for number in range(ROUNDS):
                changing, watching = mounts[number % 2], mounts[1 - number % 2]

                def seen(directory=watching):
                    return [name for name in "xy" if (directory / name).exists()]

                self.assertEqual(seen(), [])
                (changing / "x").write_text(str(number))
                self.assertEqual((seen(), (watching / "x").read_text()), (["x"], str(number)))
                os.rename(changing / "x", changing / "y")
                self.assertEqual(seen(), ["y"])
                os.unlink(changing / "y")
        self.as_callers(work)

    def test_appends_stay_whole(self):
        finished = harness.fork.Barrier(2)

        def record(side, number):
            return f"{side} {number} {'x' * 1500}\n"

        def work(side, *mounts):
            fd = os.open(mounts[side] / "log", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
            for number in range(ROUNDS):
                os.write(fd, record(side, number).encode())
                time.sleep(random.random() / 500)
            finished.wait(60)
            self.assertEqual(sorted((mounts[side] / "log").read_text().splitlines(keepends=True)),
                             sorted(record(one, n) for one in (0, 1) for n in range(ROUNDS)))
        self.as_callers(work, count=2)

    def test_one_rename_wins_each_claim(self):
        barrier, wins = harness.fork.Barrier(2), harness.fork.Array("i", 2)

        def work(side, *mounts):
            os.chdir(mounts[side])
            for number in range(ROUNDS):
                job, taken = f"job{number}", f"taken{number}"
                if side == number % 2:
                    os.mknod(job)
                barrier.wait(30)
                for name in (job, taken)[:number % 3]:  # Some rounds begin with cached dentries.
                    os.path.exists(name)
                barrier.wait(30)
                time.sleep(random.random() / 1000)
                try:
                    os.rename(job, taken)
                    wins[side] += 1
                except FileNotFoundError:
                    pass
        self.as_callers(work, count=2)
        self.assertEqual(sum(wins), ROUNDS)
