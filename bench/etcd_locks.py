#!/usr/bin/env python3
"""Locks a second: `plumeria bench lock` beside etcd, in turns on the same machine.

    bench/etcd_locks.py [--rounds N] [--seconds S]        needs the package etcd-server

Both servers are started here, each as it is by default, with their data below TMPDIR, and are gone
at the end. etcd is asked through the lock API of its gRPC gateway, with leases that exist, over
connections that are kept. PLUMERIA names the program, else it is the release build's.
"""
import argparse
import base64
import contextlib
import json
import os
import pathlib
import selectors
import socket
import statistics
import subprocess
import tempfile
import time

TREE = pathlib.Path(__file__).resolve().parents[1]
PLUMERIA = os.environ.get("PLUMERIA", str(TREE / "build/release/plumeria"))
TOGETHER = (16, 64, 256)  # numbers of concurrent etcd clients; the best result counts
WANTING = (2, 4, 8)  # numbers of etcd clients that want one lock; the best result counts
ONE, MANY = "free locks, one at a time", "free locks, many at a time"
HANDED_OVER = "one lock, handed over"
# For each part: its name in `plumeria bench lock`, and a factor for its rate. That command counts
# a contended lock once when it comes back, by which time it has changed hands twice.
PARTS = {ONE: ("a free lock, one at a time", 1), MANY: ("free locks, 256 requests at a time", 1),
         HANDED_OVER: ("one lock, wanted by two processes", 2)}


def free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


@contextlib.contextmanager
def running(port, *command):
    """Starts a server, waits until it answers at the port, and stops it afterwards."""
    with subprocess.Popen(list(map(str, command)), stdout=subprocess.DEVNULL,
                          stderr=subprocess.DEVNULL) as server:
        try:
            for _ in range(500):
                with contextlib.suppress(OSError):
                    socket.create_connection(("127.0.0.1", port), 1).close()
                    break
                if server.poll() is not None:
                    raise SystemExit(f"{command[0]} ended with {server.returncode}")
                time.sleep(0.02)
            yield
        finally:
            server.terminate()


class Etcd:
    """Clients are generators: they yield (call, fields) and get the answer."""

    def __init__(self, port):
        self.port = port
        self.names = 0

    def connect(self):
        connection = socket.create_connection(("127.0.0.1", self.port), 10)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return connection

    @staticmethod
    def send(connection, call, fields):
        body = json.dumps(fields)
        connection.sendall(f"POST /v3/{call} HTTP/1.1\r\nHost: etcd\r\nContent-Length: {len(body)}"
                           f"\r\n\r\n{body}".encode())

    @staticmethod
    def receive(connection):
        """Answers are small: they come whole, or nearly so."""
        answer = b""
        while True:
            got = connection.recv(65536)
            if not got:
                raise SystemExit(f"etcd has closed a connection: {answer}")
            answer += got
            head, end, body = answer.partition(b"\r\n\r\n")
            if end and len(body) == int(head.partition(b"Content-Length: ")[2].split()[0]):
                break
        if not head.startswith(b"HTTP/1.1 200"):
            raise SystemExit(f"etcd: {body.decode()}")
        return json.loads(body)

    def drive(self, clients):
        """Runs all clients at once, each over a connection of its own, until all have ended."""
        with selectors.DefaultSelector() as selector, contextlib.ExitStack() as connections:
            for client in clients:
                connection = connections.enter_context(self.connect())
                selector.register(connection, selectors.EVENT_READ, client)
                self.send(connection, *next(client))
            while selector.get_map():
                for key, _ in selector.select():
                    try:
                        self.send(key.fileobj, *key.data.send(self.receive(key.fileobj)))
                    except StopIteration:
                        selector.unregister(key.fileobj)

    def fresh_name(self):
        self.names += 1
        return base64.b64encode(b"free-%d" % self.names).decode()

    def per_second(self, client, count, seconds):
        """The locks a second that `count` clients take, timed from the first lock to the last."""
        taken = []  # the time of each grant
        until = time.monotonic() + seconds
        self.drive([client(taken, until) for _ in range(count)])
        return (len(taken) - 1) / (taken[-1] - taken[0])

    def free_locks(self, taken, until):
        lease = (yield "lease/grant", {"TTL": 600})["ID"]
        while time.monotonic() < until:
            yield "lock/lock", {"name": self.fresh_name(), "lease": lease}
            taken.append(time.monotonic())

    def wanted_lock(self, taken, until):
        lease = (yield "lease/grant", {"TTL": 600})["ID"]
        name = base64.b64encode(b"wanted").decode()
        while time.monotonic() < until:
            key = (yield "lock/lock", {"name": name, "lease": lease})["key"]
            taken.append(time.monotonic())
            yield "lock/unlock", {"key": key}

    def measure(self, seconds):
        return {ONE: self.per_second(self.free_locks, 1, seconds),
                MANY: max(self.per_second(self.free_locks, n, seconds) for n in TOGETHER),
                HANDED_OVER: max(self.per_second(self.wanted_lock, n, seconds) for n in WANTING)}


def measure_plumeria(address):
    done = subprocess.run([PLUMERIA, "bench", "lock", address, "--json"], check=True,
                          stdout=subprocess.PIPE)
    rates = {part["name"]: part["per_second"] for part in json.loads(done.stdout)["parts"]}
    return {part: rates[name] * times for part, (name, times) in PARTS.items()}


def etcd_command(directory, port):
    url, peer_url = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{free_port()}"
    return ["etcd", "--data-dir", directory, "--logger", "zap", "--log-outputs", "/dev/null",
            "--listen-client-urls", url, "--advertise-client-urls", url,
            "--listen-peer-urls", peer_url, "--initial-advertise-peer-urls", peer_url,
            "--initial-cluster", f"default={peer_url}"]


def measure(directory, rounds, seconds):
    ours, theirs = free_port(), free_port()
    address, etcd, found = f"127.0.0.1:{ours}", Etcd(theirs), []
    subprocess.run([PLUMERIA, "mkfs", f"{directory}/store"], check=True, stdout=subprocess.DEVNULL)
    serve = [PLUMERIA, "serve", f"{directory}/store", "--listen", address, "--foreground"]
    with running(ours, *serve), running(theirs, *etcd_command(f"{directory}/etcd", theirs)):
        time.sleep(2)  # It elects itself.
        for _ in range(rounds):
            found.append((measure_plumeria(address), etcd.measure(seconds)))
    return found


def main():
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=2, help="for each part of etcd's")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        found = measure(directory, arguments.rounds, arguments.seconds)
    print(f"{'locks a second, medians':32}{'plumeria':>10}{'etcd':>10}{'ratio':>8}")
    for part in PARTS:
        ours, theirs = (statistics.median(one[side][part] for one in found) for side in (0, 1))
        print(f"{part:32}{ours:10.0f}{theirs:10.0f}{ours / theirs:8.1f}")


if __name__ == "__main__":
    main()
