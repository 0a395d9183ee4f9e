"""A new store with its coordinator and its mounts, all on this machine, and what they count.

The coordinator is a process of its own also on a pool, so that it outlives the mounts.
"""
import contextlib
import json
import pathlib
import re
import socket
import struct
import typing

import harness
from harness.pool import PoolWorld

TIMEOUT_SECONDS = 1800  # for all that is measured on one store


class Setup(typing.NamedTuple):
    name: str
    is_pool: bool
    is_delayed: bool


SETUPS = (Setup("served", False, False), Setup("served+delay", False, True),
          Setup("pool", True, False), Setup("pool+delay", True, True))


def requests_of_osd(admin_socket):
    """How many requests of clients an OSD has had. Copies from other OSDs do not count."""
    with socket.socket(socket.AF_UNIX) as connection, connection.makefile("rb") as answer:
        connection.connect(str(admin_socket))
        connection.sendall(b'{"prefix": "perf dump"}\0')
        length, = struct.unpack("!I", answer.read(4))
        return json.loads(answer.read(length))["osd"]["op"]


class Store:
    def __init__(self, world, setup, mounts, lease_seconds):
        self.world, self.setup = world, setup
        self.coordinator = world.serve(world.mkfs("store", "--lease", lease_seconds))
        self.memory_without_mounts = self.coordinator_memory()
        self.mounts = [self._mount(number) for number in range(mounts)]

    def _mount(self, number):
        return self.world.mount(self.coordinator, f"m{number}", "--timeout", 60)

    def shared_directory(self, name):
        """Makes a directory, and returns its path on each mount."""
        (self.mounts[0] / name).mkdir()
        return [mount / name for mount in self.mounts]

    def own_directories(self, name):
        """Has each mount make a directory, and returns their paths."""
        paths = [mount / f"{name}-{number}" for number, mount in enumerate(self.mounts)]
        for path in paths:
            path.mkdir()
        return paths

    def sync(self):
        for mount in self.mounts:
            harness.run(harness.PLUMERIA, "sync", mount.path, timeout=TIMEOUT_SECONDS)

    def remount(self, number):
        """Replaces a mount by one with empty caches."""
        self.mounts[number].umount()
        self.mounts[number] = self._mount(number)

    def kill(self, count):
        """Kills the first `count` mounts at once, and starts a new mount in place of the first."""
        victims = self.mounts[:count]
        for mount in victims:
            mount.popen.kill()
        for mount in victims:
            mount.kill()
        for mount in victims:
            mount.detach()
        self.mounts[:count] = [self._mount(0)]

    def deaths(self):
        """The leases that have expired, oldest first, as plumeria-top(1) describes them."""
        top = harness.run(harness.PLUMERIA, "top", self.coordinator.address, "--json")
        return json.loads(top.stdout)["deaths"]

    def lock_messages(self):
        """How many messages the mounts have sent to the coordinator."""
        return sum(mount.status()["mount"]["locks"]["messages_sent"] for mount in self.mounts)

    def disk_requests(self):
        """How many requests the disk has had. On a pool these include the coordinator's."""
        if not self.setup.is_pool:
            return self.coordinator.status()["server"]["disk"]["requests"]
        cluster = self.world.cluster
        return sum(requests_of_osd(cluster.directory / f"log/osd.{number}.asok")
                   for number in range(cluster.osds))

    def coordinator_memory(self):
        """Its resident bytes, without those of programs and libraries."""
        status = pathlib.Path(f"/proc/{self.coordinator.popen.pid}/status")
        return int(re.search(r"RssAnon:\s*(\d+)", status.read_text(encoding="utf-8"))[1]) << 10


@contextlib.contextmanager
def new_world(setup, osds):
    """A harness.World for this kind of store. All that was started in it ends with the block."""
    world = (PoolWorld(TIMEOUT_SECONDS, osds=osds) if setup.is_pool
             else harness.World(TIMEOUT_SECONDS))
    try:
        yield world
    except Exception:
        world.show_messages()
        raise
    finally:
        world.close(keep=False)
