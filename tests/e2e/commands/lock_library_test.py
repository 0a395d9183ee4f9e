#!/usr/bin/env python3
"""libplumeria-lock in real processes that are stopped, and with a server that dies."""
import ctypes
import errno
import json
import os
import pathlib
import signal
import subprocess
import sys
import time

import harness

LEASE = 2.0  # seconds
LIBRARY = pathlib.Path(harness.PLUMERIA).parent / "libplumeria-lock.so"
REVOKE, DOWNGRADE, SUSPENDED, RESUMED, LOST = range(1, 6)
HANDLER = ctypes.CFUNCTYPE(None, ctypes.c_void_p, ctypes.c_void_p, ctypes.c_int)


class Request(ctypes.Structure):
    _fields_ = [("name", ctypes.c_char_p), ("table", ctypes.c_char_p), ("mode", ctypes.c_int),
                ("timeout_ms", ctypes.c_int), ("stop", ctypes.c_void_p), ("handler", HANDLER),
                ("context", ctypes.c_void_p), ("forget", ctypes.c_void_p),
                ("offset", ctypes.c_uint64), ("length", ctypes.c_uint64)]


def say(*words):
    """One write: print() would mix the lines of the two threads that speak."""
    os.write(1, (" ".join(map(str, words)) + "\n").encode())


def be_program():
    """Obeys lines: "acquire NAME" or "share NAME" prints its fence, "check NAME" whether it is
    held; "oblige NAME" makes room from now on when asked. Events are printed as they come."""
    library = ctypes.CDLL(str(LIBRARY))
    library.plumeria_lock_fence.restype = ctypes.c_uint64
    library.plumeria_lock_release.argtypes = [ctypes.c_void_p]
    library.plumeria_lock_downgrade.argtypes = [ctypes.c_void_p]
    client, locks, handlers, obliging = ctypes.c_void_p(), {}, [], set()
    assert library.plumeria_lock_open(ctypes.byref(client), None, None) == 0
    for line in sys.stdin:
        what, name = line.split()
        if what in ("acquire", "share"):
            def told(_context, lock, event, name=name):
                say(name, "event", event)
                if name in obliging and event == REVOKE:
                    library.plumeria_lock_release(lock)
                elif name in obliging and event == DOWNGRADE:
                    library.plumeria_lock_downgrade(lock)
            handlers.append(HANDLER(told))
            lock = ctypes.c_void_p()
            request = Request(name=name.encode(), mode=int(what == "share"), handler=handlers[-1])
            error = library.plumeria_lock_acquire(client, ctypes.byref(request), ctypes.byref(lock))
            locks[name] = lock
            say(name, "fence", -error if error else library.plumeria_lock_fence(lock))
        elif what == "chdir":
            os.chdir(name)
        elif what == "oblige":
            obliging.add(name)
        elif what == "check":
            say(name, "check", library.plumeria_lock_check(locks[name]))
        elif what == "free":
            library.plumeria_lock_free(locks.pop(name))


class Library(harness.Case):
    def setUp(self):
        super().setUp()
        self.server = self.world.serve(self.world.mkfs(), lease=LEASE)

    def program(self, address=None):
        environment = {**os.environ, "PLUMERIA_STORE": address or self.server.address}
        process = subprocess.Popen([sys.executable, __file__, "--program"], env=environment,
                                   text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                   cwd=self.world.directory)

        def end():
            process.send_signal(signal.SIGCONT)
            process.kill()
            process.communicate(timeout=20)
        self.addCleanup(end)
        return process

    def tell(self, process, line):
        process.stdin.write(line + "\n")
        process.stdin.flush()

    def hear(self, process, *wanted):
        """The last word of the next line, which begins so."""
        words = process.stdout.readline().split()
        self.assertEqual(tuple(words[:len(wanted)]), wanted)
        return int(words[-1])

    def acquire(self, process, name, how="acquire"):
        self.tell(process, f"{how} {name}")
        return self.hear(process, name, "fence")

    def check(self, process, name):
        self.tell(process, f"check {name}")
        return self.hear(process, name, "check")

    @harness.not_on_a_pool("a Unix socket")
    def test_a_relative_socket_is_found_again_after_the_program_has_changed_its_directory(self):
        store, socket = self.world.mkfs("other"), self.world.directory / "socket"

        def serve(name):
            server = harness.Process(self.world, name, "serve", store, "--foreground",
                                     "--listen", f"unix:{socket}")
            self.eventually(socket.exists, 30, "it listens")
            return server
        first, program = serve("first"), self.program("unix:socket")
        self.tell(program, "chdir /")
        self.assertGreater(self.acquire(program, "before"), 0)
        first.signal(signal.SIGTERM)
        first.wait()
        serve("second")
        self.tell(program, "acquire after")
        lines = iter(program.stdout.readline, "")  # Events of the first lock may come before.
        self.assertRegex(next(one for one in lines if one.startswith("after")), r"fence [1-9]")

    @harness.slow
    def test_many_locks_of_two_servers_are_listed(self):
        other = harness.LockServer(self.world, self.server, "other")
        program, names = self.program(), sorted(f"n{i}" for i in range(10000))
        for name in names:
            self.acquire(program, name)
        self.assertGreater(json.loads(self.ask("status", other.address, "--json"))
                           ["member"]["locks"], 4000)
        listed = json.loads(self.ask("locks", self.server.address, "--json"))["locks"]
        self.assertEqual([lock["name"] for lock in listed], names)
        for name in names[-6:]:
            self.assertIn(f":{program.pid} ", self.ask("who", name, "--store", self.server.address))

    def ask(self, *words):
        return harness.run(harness.PLUMERIA, *words).stdout

    def test_reader_writer_reader(self):
        """Whoever is in the way is asked, makes room and goes on; nobody is started again."""
        first, writer, second = self.program(), self.program(), self.program()
        for process in (first, writer, second):
            self.tell(process, "oblige x")
        for _ in range(3):
            self.acquire(first, "x", "share")
            self.acquire(second, "x", "share")
            self.acquire(writer, "x")
            for reader in (first, second):  # All readers are revoked by the writer,
                self.assertEqual(self.hear(reader, "x", "event"), REVOKE)
                self.assertEqual(self.check(reader, "x"), errno.ESTALE)
            self.acquire(second, "x", "share")  # and the writer is downgraded by a reader.
            self.assertEqual(self.hear(writer, "x", "event"), DOWNGRADE)
            self.assertEqual((self.check(writer, "x"), self.check(second, "x")), (0, 0))
            for process in (first, writer, second):
                self.tell(process, "free x")
        self.assertEqual(self.server.status()["server"]["expired"], 0)

    def test_a_program_that_stood_still(self):
        first, second = self.program(), self.program()
        fence = self.acquire(first, "x")
        first.send_signal(signal.SIGSTOP)
        self.assertGreater(self.acquire(second, "x"), fence)
        self.tell(first, "check x")
        first.send_signal(signal.SIGCONT)
        heard = []  # The check may come before the news, but never finds it held.
        while ["x", "event", str(LOST)] not in heard or "check" not in [w[1] for w in heard]:
            heard.append(first.stdout.readline().split())
        self.assertNotIn(["x", "check", "0"], heard)
        # It goes on with a new lease by itself.
        self.tell(first, "acquire x")
        self.assertEqual(self.hear(second, "x", "event"), REVOKE)
        self.tell(second, "free x")
        self.assertGreater(self.hear(first, "x", "fence"), fence + 1)

    def test_a_server_that_comes_back(self):
        holder, waiter = self.program(), self.program()
        fence = self.acquire(holder, "x")
        self.tell(waiter, "acquire x")
        self.assertEqual(self.hear(holder, "x", "event"), REVOKE)
        self.server.kill()
        self.assertEqual(self.hear(holder, "x", "event"), SUSPENDED)
        self.assertNotEqual(self.check(holder, "x"), 0)
        time.sleep(LEASE)  # An outage may be longer than a lease.
        self.server = self.world.serve(self.server.store, lease=LEASE, port=self.server.port)
        self.assertEqual(self.hear(holder, "x", "event"), RESUMED)
        self.assertEqual(self.check(holder, "x"), 0)
        self.tell(holder, "free x")
        self.assertGreater(self.hear(waiter, "x", "fence"), fence)

    def test_an_older_copy_of_the_store_ends_its_locks_and_it_joins_anew(self):
        store, copy = self.server.store, self.world.directory / "copy"
        self.server.stop()
        harness.run("cp", "-a", store, copy)
        self.server = self.world.serve(store, lease=60, port=self.server.port)
        holder = self.program()
        self.acquire(holder, "x")
        self.server.kill()
        self.server = self.world.serve(copy, lease=60, port=self.server.port)
        self.assertEqual(self.hear(holder, "x", "event"), LOST)
        self.assertEqual(self.check(holder, "x"), errno.ESTALE)
        self.acquire(holder, "y")


if __name__ == "__main__":
    if sys.argv[1:] == ["--program"]:
        be_program()
    else:
        harness.main()
