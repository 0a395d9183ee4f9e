#!/usr/bin/env python3
"""`plumeria lockd`: lock servers that come, go, stop and die while two mounts and programs work."""
import mmap
import os
import signal
import subprocess
import time

import harness
from harness import PLUMERIA, run

LEASE = 10.0  # seconds
FILES = 20


def shares(server):
    """{address: groups} of all lock servers that have any; that of the store's server is empty."""
    return {one["address"]: one["groups"]
            for one in server.status()["server"]["lock_servers"] if one["groups"]}


def wait_for_shares(server, *others):
    wanted = {"", *(one.address for one in others)}
    harness.wait_until(lambda: set(shares(server)) == wanted, 30, f"lock servers {wanted}")


def count_up(side, directories, rounds):
    """Each file has a number, which both sides count up under a file of that name with .lock."""
    for i in range(rounds):
        path = directories[side] / f"f{i % FILES}"
        while True:
            try:
                made = os.open(f"{path}.lock", os.O_CREAT | os.O_EXCL)
                break
            except FileExistsError:
                continue
        number = int(path.read_text())
        path.write_text(str(number + 1))
        os.close(made)
        os.unlink(f"{path}.lock")


class Lockd(harness.Case):
    def setUp(self):
        super().setUp()
        self.server, self.a, self.b = self.world.served_pair(lease=LEASE)
        for i in range(FILES):
            (self.a / f"f{i}").write_text("0")

    def start(self, name):
        return harness.LockServer(self.world, self.server, name)

    def groups(self):
        return shares(self.server)

    def has_share(self, *servers):
        wait_for_shares(self.server, *servers)

    def work(self, rounds=200):
        before = self.total()
        harness.together(count_up, [self.a.path, self.b.path], rounds)
        self.assertEqual(self.total(), before + 2 * rounds)

    def total(self):
        return sum(int((self.b / f"f{i}").read_text()) for i in range(FILES))

    def nobody_was_lost(self):
        self.assertEqual(self.server.status()["server"]["expired"], 0)

    @harness.stops_daemons
    def test_a_page_that_goes_with_its_lock_while_lseek_asks_the_disk_is_no_hole(self):
        """Only with another lock server can a lock go while the disk's server is stopped."""
        self.has_share(self.start("other"))
        stored, far = 1 << 20, 2 << 20
        names = [f"f{i}" for i in range(6)]  # Some have their lock at either server.
        here = [self.open(self.a / name) for name in names]
        there = [self.open(self.b / name, os.O_RDONLY) for name in names]
        seeker, onlooker = self.hands(), self.hands()
        for fd, other in zip(here, there):
            os.pwrite(fd, b"x", far)
            os.fsync(fd)
            with mmap.mmap(fd, far) as mapping:
                mapping[stored] = 1
                self.server.signal(signal.SIGSTOP)
                seeker.begin(os.lseek, fd, stored, os.SEEK_DATA)
                time.sleep(0.03)
                onlooker.begin(os.fstat, other)
                time.sleep(0.3)  # The lock waits 200 ms for writers, who stand behind lseek.
                self.server.signal(signal.SIGCONT)
                self.assertEqual(seeker.result(), stored)
                onlooker.result()

    def test_locks_are_listed_by_the_store_s_server_also_just_after_another_has_died(self):
        other = self.start("other")
        self.has_share(other)
        done = run(PLUMERIA, "locks", other.address, check=False)
        self.assertEqual(done.returncode, 2)
        self.assertIn(self.server.address, done.stderr)
        other.signal(signal.SIGKILL)
        other.wait()
        self.assertIn("nobody holds it",
                      run(PLUMERIA, "who", "n", "--store", self.server.address).stdout)

    def test_locks_are_shared_out_and_given_back(self):
        first, second = self.start("first"), self.start("second")
        self.has_share(first, second)
        self.assertEqual(sum(self.groups().values()), 256)
        self.assertGreaterEqual(min(self.groups().values()), 85)
        self.work()
        self.assertGreater(self.world.status(first.address)["member"]["grants"], 0)
        first.signal(signal.SIGTERM)
        self.assertEqual(first.wait(), 0, first.messages())
        self.has_share(second)
        self.work()
        self.nobody_was_lost()

    @harness.stops_daemons
    def test_one_that_is_killed_or_stopped_takes_nothing_with_it(self):
        first, second = self.start("first"), self.start("second")
        self.has_share(first, second)
        for _ in range(3):
            first.kill()
            self.work(50)
            self.has_share(second)
            second.signal(signal.SIGSTOP)
            self.work(50)
            self.has_share()
            second.signal(signal.SIGCONT)
            first = self.start("first")
            self.work(50)
            self.has_share(first, second)
        self.nobody_was_lost()

    def test_the_stores_server_restarts(self):
        first = self.start("first")
        self.has_share(first)
        self.server.kill()
        self.server = self.world.serve(self.server.store, lease=LEASE, port=self.server.port)
        self.work(50)
        self.has_share(first)
        self.nobody_was_lost()

    def test_locks_of_programs_go_on(self):
        first = self.start("first")
        self.has_share(first)
        counter = self.world.directory / "counter"
        counter.write_text("0")
        command = [PLUMERIA, "lock", "exclusive", "n", "--store", self.server.address, "--", "sh",
                   "-c", f"echo $(($(cat {counter}) + 1)) >{counter}"]
        run(*command)
        first.kill()
        run(*command)
        self.has_share()
        run(*command)
        self.assertEqual(counter.read_text().strip(), "3")

    def test_the_store_by_its_directory_and_a_unix_socket(self):
        address = f"unix:{self.world.directory}/lockd"
        lockd = subprocess.Popen([PLUMERIA, "lockd", "--store", self.server.store, "--listen",
                                  address, "--foreground"], stderr=subprocess.DEVNULL)
        self.addCleanup(lockd.wait, 20)
        self.addCleanup(lockd.terminate)
        harness.wait_until(lambda: address in self.groups(), 30, "its share")
        self.work(20)

    def test_what_cannot_be(self):
        listen = ["--foreground", "--listen", f"0.0.0.0:{harness.free_port()}"]
        done = run(PLUMERIA, "lockd", "--store", self.server.address, *listen, check=False)
        self.assertNotEqual(done.returncode, 0)
        self.assertIn("--insecure", done.stderr)
        listen.append("--insecure")
        done = run(PLUMERIA, "lockd", "--store", self.server.address, *listen, check=False)
        self.assertNotEqual(done.returncode, 0)
        self.assertIn("--address", done.stderr)
        done = run(PLUMERIA, "lockd", "--store", self.world.mkfs("idle"), "--foreground",
                   check=False)
        self.assertNotEqual(done.returncode, 0)
        self.assertIn("is not served", done.stderr)


if __name__ == "__main__":
    harness.main()
