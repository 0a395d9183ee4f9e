#!/usr/bin/env python3
"""Machines are cut off, stop and die while others want their locks. No machine may work under a
lock that another one holds, and the survivors go on. The tests print how long they had to wait.

    network_test.py --client NAME HISTORY LOCK  one of the programs (PLUMERIA_STORE is the server)
"""
import bisect
import contextlib
import ctypes
import fcntl
import itertools
import os
import signal
import subprocess
import sys
import time

import harness
from harness import machines
from commands.lock_library_test import LIBRARY, Request
from crash.lockd_test import wait_for_shares

ROUNDS = 10 if harness.LONG else 1
FILES = 20


class History:
    """What was done, by whom, when, and more: an entry for each, in a file that many append to.
    All entries have one length, which divides a page, so none is ever there in half."""
    LENGTH = 64

    def __init__(self, path):
        self.path, self.all = path, []

    def append(self, *fields):
        line = " ".join(map(str, fields)).ljust(self.LENGTH - 1)
        assert len(line) < self.LENGTH, line
        with open(self.path, "ab", buffering=0) as file:
            file.write(f"{line}\n".encode())

    @contextlib.contextmanager
    def alone(self):
        """Nobody else is in here."""
        with open(self.path, "ab") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            yield

    def last(self):
        """Its fields; none if there is no entry."""
        with open(self.path, "ab+") as file:
            size = file.seek(0, os.SEEK_END)
            file.seek(max(0, size - self.LENGTH))
            return file.read().split()

    def read(self):
        """[[who, when, …]]"""
        with open(self.path, "ab+") as file:
            file.seek(len(self.all) * self.LENGTH)
            self.all += [line.split() for line in file.read().decode().splitlines()]
        return self.all

    def longest_wait(self, who, since):
        times = [float(when) for one, when, *_ in self.read() if one == who]
        times = [since, *(when for when in times if when > since), time.monotonic()]
        return max(b - a for a, b in itertools.pairwise(times))


class Counter:
    """What programs count up under a lock. It refuses those who had the lock before somebody else,
    and remembers them in a history of its own."""

    def __init__(self, path):
        self.history, self.refused = History(path), History(f"{path}.refused")

    def access(self, who, fence, held_at, known):
        """Returns the number (None: refused); before, the one that is `known` is counted up.
        `held_at`: a time at which the lock was held for certain, or soon after."""
        with self.history.alone():
            last = self.history.last()
            number, newest = map(int, last[2:4]) if last else (0, 0)
            if fence < newest:
                self.refused.append(who, held_at, fence)
                return None
            number = number if known is None else known + 1
            self.history.append(who, time.monotonic(), number, fence)
            return number


def be_client(who, path, name):
    library = ctypes.CDLL(str(LIBRARY))
    library.plumeria_lock_fence.restype = ctypes.c_uint64
    for function in ("fence", "check", "free"):
        getattr(library, f"plumeria_lock_{function}").argtypes = [ctypes.c_void_p]
    client, lock = ctypes.c_void_p(), ctypes.c_void_p()
    while library.plumeria_lock_open(ctypes.byref(client), None, None) != 0:
        pass  # It has waited for an answer.
    counter, request = Counter(path), Request(name=name.encode())
    while True:
        assert library.plumeria_lock_acquire(client, ctypes.byref(request), ctypes.byref(lock)) == 0
        number = None
        for pause in (0, 0.01):  # It looks, and a while later counts up what it has seen.
            time.sleep(pause)
            held_at = time.monotonic()
            if library.plumeria_lock_check(lock) != 0:
                break
            number = counter.access(who, library.plumeria_lock_fence(lock), held_at, number)
        library.plumeria_lock_free(lock)


def count_in_files(who, directory, path, end):
    """Each file has a number, which all count up, one at a time."""
    history = History(path)
    for i in itertools.count():
        if end.is_set():
            return
        with open(directory / f"f{i % FILES}", "r+b", buffering=0) as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            number = int(file.read())
            os.pwrite(file.fileno(), str(number + 1).encode(), 0)
        history.append(who, time.monotonic())


class NetworkCase(harness.Case):
    seconds = 900 if harness.LONG else 240
    lease = None

    def setUp(self):
        super().setUp()
        self.network = machines.Network()
        self.world.cleanups.append(self.network.close)
        self.history = History(self.world.directory / "history")
        self.waits = {}  # what had happened: [seconds]
        self.server_machine = self.network.machine()
        with self.server_machine:
            self.server = self.world.serve(self.world.mkfs(), lease=self.lease,
                                           host=self.server_machine.address)

    def start_member(self, place):
        with place:
            return harness.LockServer(self.world, self.server, f"lockd-{place.address}",
                                      place.address)

    def wait_for_shares(self, *members):
        with self.server_machine:
            wait_for_shares(self.server, *members)

    def go_on(self, workers):
        """Each of them does something from now on."""
        before = len(self.history.read())
        self.eventually(lambda: set(workers) <= {who for who, *_ in self.history.read()[before:]},
                        60, f"{', '.join(workers)} go on")

    @contextlib.contextmanager
    def recovery(self, what, workers):
        """From something that happens in here. All these go on; notes who had to wait longest."""
        began = time.monotonic()
        yield
        self.go_on(workers)
        wait = max(self.history.longest_wait(who, began) for who in workers)
        self.waits.setdefault(what, []).append(wait)

    def show_waits(self):
        bounds = (0.1, 0.3, 1, 2, 3, 5, 10, 20)  # seconds
        heads = [*(f"<{bound}" for bound in bounds), "more"]
        self.show_row("longest wait of those left, s", heads)
        for what, waits in sorted(self.waits.items()):
            counts = [0] * len(heads)
            for wait in waits:
                counts[bisect.bisect_right(bounds, wait)] += 1
            self.show_row(what, (count or "" for count in counts))

    @staticmethod
    def show_row(what, cells):
        print(f"figure: {what:40}" + "".join(f"{cell:>5}" for cell in cells), flush=True)


class ProgramsCase(NetworkCase):
    """They all want one lock."""
    lease = 1.0
    names = (f"client{number}" for number in itertools.count())

    def start_clients(self, lock_name):
        self.lock_name = lock_name
        self.clients = {}  # name: (machine, process); who is not killed by us is to live
        self.addCleanup(self.end_clients)
        for _ in range(4):
            self.start_client(self.network.machine())
        self.go_on(self.clients)

    def start_client(self, machine):
        name = next(self.names)
        environment = {**os.environ, "PLUMERIA_STORE": self.server.address}
        with machine:
            process = subprocess.Popen([sys.executable, __file__, "--client", name,
                                        self.history.path, self.lock_name], env=environment)
        self.clients[name] = machine, process

    def kill_client(self, name):
        _, process = self.clients.pop(name)
        process.kill()
        process.wait(20)

    def end_clients(self):
        for name in list(self.clients):
            self.kill_client(name)

    def finish(self):
        self.end_clients()
        self.show_waits()
        self.check_history()

    def check_history(self):
        entries = [(float(when), int(number), int(fence))
                   for _, when, number, fence in self.history.read()]
        for (_, number, fence), (_, next_number, next_fence) in itertools.pairwise(entries):
            self.assertIn(next_number, (number, number + 1))
            self.assertLessEqual(fence, next_fence)
        # A client that was refused had lost the lock after it last checked, not before.
        fences = [fence for *_, fence in entries]
        for who, held_at, fence in Counter(self.history.path).refused.read():
            taken_at, *_ = entries[bisect.bisect_right(fences, int(fence))]
            self.assertLess(float(held_at), taken_at, f"{who} held a lock that others had")
        print(f"counted to {entries[-1][1]}")


class Programs(ProgramsCase):
    """The server of the store has their lock."""

    def setUp(self):
        super().setUp()
        self.start_clients("counter")

    def lose_a_client(self, how):
        victim, *_ = self.history.read()[-1]  # It has the lock.
        machine, process = self.clients[victim]
        fault, repair = {
            "is killed": (lambda: self.kill_client(victim), lambda: self.start_client(machine)),
            "stands still": (lambda: self.stop(process),
                             lambda: process.send_signal(signal.SIGCONT)),
            "is cut off": (machine.cut, machine.join)}[how]
        with self.recovery(f"a program {how}", self.clients.keys() - {victim}):
            fault()
            time.sleep(1.5 * self.lease)
        repair()
        self.go_on(self.clients)

    def stop(self, process):
        """Not in the middle of an access, which would keep all others from theirs."""
        with self.history.alone():
            process.send_signal(signal.SIGSTOP)
            os.waitid(os.P_PID, process.pid, os.WSTOPPED)

    def lose_the_server(self, how):
        fault, repair = {
            "was killed": (self.server.kill, self.restart_server),
            "stood still": (lambda: self.server.signal(signal.SIGSTOP),
                            lambda: self.server.signal(signal.SIGCONT)),
            "was cut off": (self.server_machine.cut, self.server_machine.join)}[how]
        fault()
        time.sleep(1.5 * self.lease)
        with self.recovery(f"the server is back, it {how}", self.clients):
            repair()

    def restart_server(self):
        with self.server_machine:
            self.server = self.world.serve(self.server.store, lease=self.lease,
                                           port=self.server.port, host=self.server.host)

    def test_one_at_a_time(self):
        faults = [*itertools.product([self.lose_a_client],
                                     ["is killed", "stands still", "is cut off"]),
                  *itertools.product([self.lose_the_server],
                                     ["was killed", "stood still", "was cut off"])]
        rng = harness.seeded()
        for _ in range(2 * ROUNDS):
            for lose, how in rng.sample(faults, len(faults)):
                lose(how)
        self.finish()


class ProgramsOfLockd(ProgramsCase):
    """Their lock is at one of two further servers, which is lost."""

    def setUp(self):
        super().setUp()
        self.members = {}  # address: (machine, lock server)
        for place in (self.network.machine() for _ in range(2)):
            member = self.start_member(place)
            self.members[member.address] = place, member
        self.wait_for_shares(*(member for _, member in self.members.values()))
        for number in itertools.count():
            self.start_clients(f"counter{number}")
            address = self.eventually(self.servers_with_locks, 20, "a server has the lock")[0][0]
            if address in self.members:
                break
            self.end_clients()
            self.eventually(lambda: not self.servers_with_locks(), 20, "their leases have ended")
        self.place, self.member = self.members.pop(address)

    def servers_with_locks(self):
        with self.server_machine:
            servers = self.server.status()["server"]["lock_servers"]
        return [one["address"] for one in servers if one["locks"]]

    def lose_it(self, what, fault, repair):
        (_, other), = self.members.values()
        with self.recovery(f"their lock server {what}", self.clients):
            fault()
            self.wait_for_shares(other)
        repair()
        self.wait_for_shares(other, self.member)
        self.go_on(self.clients)
        self.finish()

    def test_it_is_killed(self):
        def replace():
            self.member = self.start_member(self.place)
        self.lose_it("is killed", self.member.kill, replace)

    def test_it_stands_still(self):
        self.lose_it("stands still", lambda: self.member.signal(signal.SIGSTOP),
                     lambda: self.member.signal(signal.SIGCONT))

    def test_it_is_cut_off(self):
        self.lose_it("is cut off", self.place.cut, self.place.join)


@harness.stops_daemons
class Mounts(NetworkCase):
    """The locks of two mounts are spread over three servers."""
    lease = 10.0

    def setUp(self):
        super().setUp()
        self.places = [self.network.machine() for _ in range(2)]  # of the other lock servers
        self.members = [self.start_member(place) for place in self.places]
        self.mounts = {}  # name: (machine, mount)
        for name in "ab":
            machine = self.network.machine()
            with machine:
                self.mounts[name] = machine, self.world.mount(self.server, name)
        _, self.mount = self.mounts["a"]
        for i in range(FILES):
            (self.mount / f"f{i}").write_text("0")
        self.wait_for_shares(*self.members)

    def lose_a_member(self, what, fault, repair):
        """The first one."""
        with self.recovery(f"a lock server {what}", self.mounts):
            fault()
            self.wait_for_shares(self.members[1])
        repair()
        self.wait_for_shares(*self.members)

    def replace_member(self):
        self.members[0] = self.start_member(self.places[0])

    def lose_members(self):
        place, (machine, _) = self.places[0], self.mounts["b"]
        self.lose_a_member("is killed", self.members[0].kill, self.replace_member)
        self.lose_a_member("stands still", lambda: self.members[0].signal(signal.SIGSTOP),
                           lambda: self.members[0].signal(signal.SIGCONT))
        self.lose_a_member("is cut off", place.cut, place.join)
        self.lose_a_member("is cut off from one mount", lambda: machine.cut_from(place),
                           lambda: machine.join_with(place))

    def test_lock_servers_are_lost_and_no_mount(self):
        end = harness.fork.Event()
        workers = [harness.fork.Process(target=count_in_files, daemon=True,
                                        args=(name, mount.path, self.history.path, end))
                   for name, (_, mount) in self.mounts.items()]
        for worker in workers:
            worker.start()
            self.addCleanup(worker.kill)
        self.go_on(self.mounts)
        for _ in range(ROUNDS):
            self.lose_members()
        end.set()
        for worker in workers:
            worker.join(60)
            self.assertEqual(worker.exitcode, 0)
        self.show_waits()
        total = sum(int((self.mount / f"f{i}").read_text()) for i in range(FILES))
        self.assertEqual(total, len(self.history.read()))
        with self.server_machine:
            self.assertEqual(self.server.status()["server"]["expired"], 0)


if __name__ == "__main__":
    if sys.argv[1:2] == ["--client"]:
        be_client(*sys.argv[2:])
    else:
        harness.main()
