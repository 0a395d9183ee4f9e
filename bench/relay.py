"""Delays every packet between the processes of this network namespace, as if each had a machine.

A routing rule sends what is addressed to 127.0.0.1 into a TUN device. The relay reads each packet
there, and writes it back half a round trip later, and then the kernel delivers it:

    sender ─► rule ─► TUN ─► relay: waits ─► TUN ─► receiver

So no program needs another address, the connections that Ceph finds by itself are delayed too, and
connections outlast the start and the end of a delay. The kernel needs no netem.

Requires   root, and a network namespace that is not the machine's own.
Limits     Bandwidth is not limited, but the relay copies each packet twice.
"""
import collections
import contextlib
import fcntl
import os
import pathlib
import select
import signal
import struct
import time

from workloads.trial import fork, run

LOOPBACK = "127.0.0.1"
DEVICE = "relay"
PACKET_MAX = 65535
QUEUE_PACKETS = 10_000
ROUTING_TABLE = 100
# From <linux/if_tun.h>. With the header of virtio, a packet can pass without a checksum.
TUNSETIFF, TUNSETOFFLOAD = 0x400454CA, 0x400454D0
IFF_TUN, IFF_NO_PI, IFF_VNET_HDR, TUN_F_CSUM = 0x1, 0x1000, 0x4000, 0x1
VIRTIO_HEADER_SIZE = 10


def open_device():
    """Returns the descriptor of a new TUN device, which exists until that is closed."""
    device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    flags = IFF_TUN | IFF_NO_PI | IFF_VNET_HDR
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), flags))
    fcntl.ioctl(device, TUNSETOFFLOAD, TUN_F_CSUM)
    # By default, loopback addresses and the machine's own are refused on a real device.
    for setting, value in ((f"{DEVICE}/route_localnet", 1), (f"{DEVICE}/accept_local", 1),
                           (f"{DEVICE}/rp_filter", 0), ("all/rp_filter", 0)):
        pathlib.Path("/proc/sys/net/ipv4/conf", setting).write_text(str(value), encoding="ascii")
    run("ip", "link", "set", DEVICE, "mtu", PACKET_MAX, "txqueuelen", QUEUE_PACKETS, "up")
    run("ip", "route", "add", LOOPBACK, "dev", DEVICE, "src", LOOPBACK, "table", ROUTING_TABLE)
    return device


def pass_on(device, delay):
    """Writes each packet back to the device `delay` seconds after it has come."""
    # A network does not wait for a CPU. Where this is refused, the delay is longer under load.
    with contextlib.suppress(PermissionError):
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
    waiting = collections.deque()  # (when it is due, packet)
    while True:
        timeout = max(0, waiting[0][0] - time.monotonic()) if waiting else None
        if select.select([device], [], [], timeout)[0]:
            packet = os.read(device, VIRTIO_HEADER_SIZE + PACKET_MAX)
            waiting.append((time.monotonic() + delay, packet))
        while waiting and waiting[0][0] <= time.monotonic():
            os.write(device, waiting.popleft()[1])


@contextlib.contextmanager
def delayed(round_trip):
    """Adds `round_trip` seconds to each round trip on loopback while the block runs."""
    with contextlib.ExitStack() as undo:
        def add_rule(*rule):
            run("ip", "rule", "add", *rule)
            undo.callback(run, "ip", "rule", "delete", *rule)

        device = open_device()
        undo.callback(os.close, device)
        relay = fork(lambda: pass_on(device, round_trip / 2))
        undo.callback(os.waitpid, relay, 0)
        undo.callback(os.kill, relay, signal.SIGKILL)
        # The kernel's first rule delivers to local addresses, so it has to move behind ours.
        # "iif lo" selects what a process sends, and not what the relay has written.
        add_rule("priority", 2, "table", "local")
        add_rule("priority", 1, "iif", "lo", "to", LOOPBACK, "table", ROUTING_TABLE)
        run("ip", "rule", "delete", "priority", 0)
        undo.callback(run, "ip", "rule", "add", "priority", 0, "table", "local")
        yield
