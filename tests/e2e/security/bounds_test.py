#!/usr/bin/env python3
"""A peer past a bound is told so, and the server and its mounts go on (docs/guide/limits.md).

The server has a cap on its memory. This process plays a runaway client on the mount's own machine.
"""
import contextlib
import errno
import fcntl
import itertools
import os
import pathlib
import resource
import socket
import struct
import sys
import unittest

import harness
from harness import LOOPBACK, NOBODY, PLUMERIA, run, wire

MEMORY_CAP = 2 << 30
INODE, PROGRAM, SHARED = 3, 7, 1
JOINED, LEFT, GRANT, ANSWER, EXCEEDED = 65, 70, 71, 76, 111
OK, TOO_MANY = 1, 6  # results of calls for file locks
LOCKS_OF_USER, LOCKS_OF_WRITER, FILE_LOCKS_OF_WRITER = 1 << 18, 1 << 23, 1 << 20
UNUSED_INODE = 1 << 40
numbers = itertools.count(UNUSED_INODE + 1)

# Takes and frees 2,000 locks, of which the library would keep all, and then holds what it can get.
CYCLE = """
import ctypes, os, sys
class Request(ctypes.Structure):
    _fields_ = [("name", ctypes.c_char_p), ("rest", ctypes.c_uint64 * 6),
                ("offset", ctypes.c_uint64), ("length", ctypes.c_uint64)]
library, client, lock = ctypes.CDLL(sys.argv[1]), ctypes.c_void_p(), ctypes.c_void_p()
os.setuid(int(sys.argv[3]))
assert library.plumeria_lock_open(ctypes.byref(client), sys.argv[2].encode(), None) == 0
def acquire(number):
    request = Request(name=b"%d" % number, length=number % 2)
    return library.plumeria_lock_acquire(client, ctypes.byref(request), ctypes.byref(lock))
for number in range(2000):
    assert acquire(number) == 0, number
    library.plumeria_lock_free(lock)
while not (error := acquire(number := number + 1)):
    pass
print(number - 2000, error)
"""


def file_lock(inode, byte=0, last=None):
    return struct.pack("<QBQQQBI", inode, 0, 1, byte, last or byte, SHARED, 0)


class Lease(wire.Client):
    def __init__(self, address):
        super().__init__(address, None)
        self.epoch = self.lease = self.calls = 0
        self.send_items(struct.pack("<BQQH?", 1, next(numbers), 0, 0, False))
        while (answer := self.receive())[64] == wire.STORE_RELEASE:
            pass
        assert answer[64] == JOINED, answer
        self.epoch, self.lease = struct.unpack_from("<QQ", answer, 8)

    def send_items(self, items):
        header = struct.pack("<4sHHQQ40x", b"PLK1", wire.LOCK_VERSION, 1, self.epoch, self.lease)
        self.send(wire.LOCK, header + items)

    def ask_for(self, items):
        """Returns the items of the next message."""
        self.send_items(items)
        return self.receive()[64:]

    def request(self, kind, count=1):
        return self.ask_for(b"".join(struct.pack("<BBQQB4x", 4, kind, next(numbers), 1, SHARED)
                                     for _ in range(count)))

    def take(self, kind, count):
        for done in range(0, count, 2000):
            batch = min(2000, count - done)
            assert self.request(kind, batch)[::30] == bytes([GRANT]) * batch, done

    def call(self, item, fields):
        """Makes a call for file locks, and returns its result."""
        self.calls += 1
        answer = self.ask_for(struct.pack("<BQQ", item, self.calls, self.calls) + fields)
        assert answer[0] == ANSWER, answer
        return answer[9]

    def lock_file(self, lock):
        return self.call(8, b"\1\0" + lock)

    def leave(self):
        assert self.ask_for(b"\3")[0] == LEFT


@harness.not_on_a_pool("the client speaks without TLS")
class Bounds(harness.Case):
    seconds = 900 if os.environ.get("PLUMERIA_LONG") else 240

    def setUp(self):
        super().setUp()
        self.server = self.world.serve(self.world.mkfs(), lease=600)
        resource.prlimit(self.server.popen.pid, resource.RLIMIT_DATA, (MEMORY_CAP, MEMORY_CAP))
        self.mount = self.world.mount(self.server, "a")

    def connect(self, kind=Lease, *arguments):
        client = kind(self.server.address, *arguments)
        self.addCleanup(client.close)
        return client

    def assert_goes_on(self, cause):
        path = self.mount / str(next(numbers))
        with open(path, "wb") as file:
            file.write(bytes(1 << 20))
            os.fsync(file.fileno())
        self.assertEqual(self.server.status()["server"]["expired"], 0)
        self.assertIn(cause, self.server.messages())

    def test_a_local_user_is_refused_further_locks(self):
        with harness.nobody():
            greedy = self.connect()
        greedy.take(PROGRAM, LOCKS_OF_USER - 500)
        library = pathlib.Path(PLUMERIA).parent / "libplumeria-lock.so"
        done = run(sys.executable, "-c", CYCLE, library, self.server.address, NOBODY)
        self.assertEqual(done.stdout.split(), ["500", str(errno.ENOLCK)])
        answer = greedy.request(PROGRAM)
        self.assertEqual(answer[0], EXCEEDED)
        self.assertIn(b"too many locks", answer)
        done = run(PLUMERIA, "lock", "shared", "n", "--store", self.server.address, "--", "true",
                   user=NOBODY, check=False)
        self.assertIn("too many locks", done.stderr)
        self.assert_goes_on("too many locks")

    @unittest.skipUnless(os.environ.get("PLUMERIA_LONG"), "it takes ten million locks")
    def test_a_mount_sheds_its_locks_when_its_machine_has_too_many(self):
        for number in range(3000):
            (self.mount / f"old{number}").touch()
        greedy, other = self.connect(), self.connect()
        greedy.take(INODE, LOCKS_OF_WRITER - 20_000)
        other.take(INODE, LOCKS_OF_WRITER // 4)
        self.assertEqual(greedy.request(INODE)[0], EXCEEDED)
        third = self.connect()
        while third.request(INODE, 100)[0] == GRANT:
            pass
        for number in range(6000):
            (self.mount / f"new{number}").touch()
        self.assertEqual(sum(one.stat().st_nlink for one in self.mount.path.glob("old*")), 3000)
        self.assert_goes_on("too many locks")

    def test_a_writer_is_refused_further_file_locks(self):
        holder, greedy = self.connect(), self.connect()
        self.assertEqual(holder.lock_file(file_lock(UNUSED_INODE, last=1 << 40)), OK)
        places = itertools.count(0, 2)

        def copy(count):
            for _ in range(count // 1000 + 1):
                locks = b"".join(file_lock(UNUSED_INODE, next(places)) for _ in range(1000))
                fields = struct.pack("<QH", holder.lease, 1000) + locks
                self.assertEqual(greedy.call(29, fields), OK)

        first, second = (self.open(self.mount / name, os.O_RDWR | os.O_CREAT) for name in "xy")
        copy(FILE_LOCKS_OF_WRITER)
        self.assertEqual(greedy.lock_file(file_lock(next(numbers))), TOO_MANY)
        fcntl.flock(first, fcntl.LOCK_EX)
        copy(FILE_LOCKS_OF_WRITER // 4)
        self.assertErrno(errno.ENOLCK, fcntl.flock, second, fcntl.LOCK_EX)
        self.assertErrno(errno.ENOLCK, fcntl.lockf, second, fcntl.LOCK_EX | fcntl.LOCK_NB)
        fcntl.flock(first, fcntl.LOCK_SH)
        fcntl.flock(first, fcntl.LOCK_UN)
        self.assert_goes_on("too many file locks")
        self.assertIn("too many file locks", self.mount.messages())
        self.assertEqual(greedy.call(8, b"\3\0" + file_lock(UNUSED_INODE)), OK)
        fcntl.flock(second, fcntl.LOCK_EX)

    def test_unread_replies_of_many_connections_do_not_fill_the_memory(self):
        length = 4 << 20
        for _ in range(24):
            client = self.connect(wire.Client, None)
            session = client.exchange(wire.DISK, struct.pack("<BQ48x", 1, next(numbers)))[9:25]
            with contextlib.suppress(OSError):
                for number in range(1, 51):
                    client.send(wire.DISK, struct.pack("<B16sQQBQQQQBQ8x", 3, session, number, 0, 1,
                                                       0, 0, length, 0, 0, 0))
        self.eventually(lambda: "its machine has too many" in self.server.messages(), 60, "a line")
        self.assert_goes_on("its machine has too many")

    def test_ending_many_leases_costs_no_other_its_file_locks(self):
        away = self.connect()
        self.assertEqual(away.lock_file(file_lock(UNUSED_INODE)), OK)
        away.leave()
        for _ in range(400):
            with contextlib.closing(Lease(self.server.address)) as brief:
                self.assertEqual(brief.lock_file(file_lock(next(numbers))), OK)
                brief.leave()
        reclaim = struct.pack("<QH", away.lease, 1) + file_lock(UNUSED_INODE)
        self.assertEqual(self.connect().call(34, reclaim), OK)


class IdleConnections(harness.Case):
    """The server, or the pool's coordinator, may open 256 files."""

    def setUp(self):
        super().setUp()
        store = self.world.mkfs()
        usual = harness.Process.command
        harness.Process.command = ("prlimit", "--nofile=256", *usual)
        try:
            self.server = self.world.serve(store)
        finally:
            harness.Process.command = usual

    def test_strangers_give_way(self):
        idle = [socket.create_connection((LOOPBACK, self.server.port), 30) for _ in range(600)]
        for one in idle:
            self.addCleanup(one.close)
        (self.world.mount(self.server, "a") / "file").write_text("in")
        self.assertIn("gave way", self.server.messages())
        self.assertNotIn("cannot accept", self.server.messages())

    @harness.not_on_a_pool("the client speaks without TLS")
    def test_so_do_the_idle_clients_of_the_same_machine(self):
        with self.assertRaises(OSError):
            for _ in range(256):
                client = wire.Client(self.server.address, None)
                self.addCleanup(client.close)
                client.ask("status")
        (self.world.mount(self.server, "a") / "file").write_text("in")
        self.assertIn("too many connections", self.server.messages())


if __name__ == "__main__":
    harness.main()
