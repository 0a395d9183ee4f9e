"""Machines that can be partitioned: network namespaces, each with a link to a switch.

    network = Network()
    server = network.machine()
    with server:                  # What is started, or connects, in here does so on that machine.
        world.serve(store, host=server.address)
    server.cut()

They are gone when nothing runs on them any more and this process has closed them, or ended.
"""
import ctypes
import os
import socket
import struct

from harness import run

CLONE_NEWNET = 0x40000000
NOBODYS = "02:00:00:00:00:00"  # a link address
EVERYBODYS = b"\xff" * 6
ETH_P_ARP, ETH_P_IP = 0x0806, 0x0800
libc = ctypes.CDLL(None, use_errno=True)


def check(result):
    if result != 0:
        raise OSError(ctypes.get_errno(), "network namespaces: " + os.strerror(ctypes.get_errno()))


def current():
    return os.open("/proc/thread-self/ns/net", os.O_RDONLY)


class Namespace:
    """Of the thread that enters it, and of the processes that it starts there."""

    def __init__(self):
        self.before = [current()]
        check(libc.unshare(CLONE_NEWNET))
        self.descriptor = current()
        self.__exit__()

    def __enter__(self):
        self.before.append(current())
        check(libc.setns(self.descriptor, CLONE_NEWNET))
        return self

    def __exit__(self, *_):
        before = self.before.pop()
        check(libc.setns(before, CLONE_NEWNET))
        os.close(before)

    def close(self):
        os.close(self.descriptor)


def ip(*words):
    run("ip", *words)


class Machine(Namespace):
    def __init__(self, switch, number):
        super().__init__()
        self.switch, self.port = switch, f"port{number}"
        self.address = f"10.0.0.{number}"
        with switch:
            ip("link", "add", self.port, "type", "veth", "peer", "name", "eth0", "netns",
               f"/proc/{os.getpid()}/fd/{self.descriptor}")
            ip("link", "set", self.port, "master", "switch", "up")
        with self:
            ip("link", "set", "lo", "up")
            ip("address", "add", f"{self.address}/24", "dev", "eth0")
            ip("link", "set", "eth0", "up")

    def cut(self):
        """From everybody. Nobody is told: connections just hear nothing more."""
        with self.switch:
            ip("link", "set", self.port, "down")

    def join(self):
        with self.switch:
            ip("link", "set", self.port, "up")

    def take_address(self, address):
        """Adds a floating address, and announces it by a gratuitous ARP request, as a cluster
        manager does."""
        with self, socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as link:
            ip("address", "add", f"{address}/24", "dev", "eth0")
            link.bind(("eth0", 0))
            own, claimed = link.getsockname()[4], socket.inet_aton(address)
            link.send(struct.pack("!6s6sHHHBBH6s4s6s4s", EVERYBODYS, own, ETH_P_ARP, 1, ETH_P_IP,
                                  6, 4, 1, own, claimed, bytes(6), claimed))

    def cut_from(self, other):
        """What it sends there is lost."""
        with self:
            ip("neighbour", "replace", other.address, "lladdr", NOBODYS, "dev", "eth0")

    def join_with(self, other):
        with self:
            ip("neighbour", "delete", other.address, "dev", "eth0")


class Network:
    """While it exists, mounts and commands may use servers on it without TLS."""

    def __init__(self):
        os.environ["PLUMERIA_INSECURE"] = "1"
        self.switch = Namespace()
        self.machines = []
        with self.switch:
            ip("link", "add", "switch", "type", "bridge")
            ip("link", "set", "switch", "up")

    def machine(self):
        self.machines.append(Machine(self.switch, len(self.machines) + 1))
        return self.machines[-1]

    def close(self):
        os.environ.pop("PLUMERIA_INSECURE", None)
        for namespace in (*self.machines, self.switch):
            namespace.close()
