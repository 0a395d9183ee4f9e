#!/usr/bin/env python3
"""The server's machine loses power, and a standby takes over its disk and its floating address
(docs/guide/pair.md). The mounts wait, keep their leases, and lose nothing."""
import os
import time
from unittest import mock

import harness
from harness import PLUMERIA, machines, run
from harness.host_disk import HostDisk
from harness.loads import FsyncLoad, start_loads

FLOATING = "10.0.0.100"
PORT = 7411
LEASE = 2.0  # seconds
TAKEOVERS = 20 if harness.LONG else 2


class Standby(harness.Case):
    seconds = 120 * TAKEOVERS

    def setUp(self):
        super().setUp()
        self.network = machines.Network()
        self.world.cleanups.append(self.network.close)
        self.disk = HostDisk(self.world, "4G")  # shared by all servers
        self.store = self.world.mkfs("disk/store")
        authority, client = self.world.directory / "ca", self.world.directory / "client"
        self.certificate = self.world.directory / "server"
        run(PLUMERIA, "cert", "init", authority)
        run(PLUMERIA, "cert", "issue", authority, self.certificate, FLOATING,
            "--rights", "administrator")
        run(PLUMERIA, "cert", "issue", authority, client, "--rights", "administrator")
        self.enterContext(mock.patch.dict(os.environ, PLUMERIA_TLS=str(client)))

    def start_server(self):
        """On a new machine."""
        self.machine = self.network.machine()
        self.machine.take_address(FLOATING)
        with self.machine:
            self.server = self.world.serve(self.store, lease=LEASE, host=FLOATING, port=PORT,
                                           options=("--tls", self.certificate))

    def cut_power(self):
        """No connection is closed, and what the server's kernel had not written is lost."""
        self.machine.cut()
        self.disk.cut_power()
        self.server.kill()

    def mount(self, name):
        with self.network.machine():
            return self.world.mount(self.server, name, "-o", "nosyncfs")

    def let_work(self, loads):
        wanted = [load.done.value + 10 for load in loads]
        self.eventually(lambda: all(load.done.value >= steps or load.error.value
                                    for load, steps in zip(loads, wanted)), 60, "all work")
        self.assertEqual([load.error.value for load in loads], [0] * len(loads))

    @harness.alone
    def test_a_mount_does_not_wait_for_a_retransmission(self):
        """After 14 s of silence, TCP's next retransmission is 12 s away."""
        self.start_server()
        a, b = self.mount("a"), self.mount("b")
        load = FsyncLoad(a / "files")
        self.addCleanup(load.process.kill)
        self.let_work([load])
        self.cut_power()
        time.sleep(14)
        self.disk.power_on()
        self.start_server()
        began = time.monotonic()
        os.listdir(b / "files")  # B was idle, and wants a lock of A.
        self.let_work([load])
        self.assertLess(time.monotonic() - began, harness.limit(5))
        self.assertEqual(a.status()["mount"]["rejoins"], 0)

    def test_a_second_server_takes_over_the_store_and_the_address(self):
        self.start_server()
        a, b = self.mount("a"), self.mount("b")
        of_a, of_b = start_loads(a, "a"), start_loads(b, "b")
        for load in of_a + of_b:
            self.addCleanup(load.process.kill)
        for number in range(TAKEOVERS):
            self.let_work(of_a + of_b)
            dirty = os.urandom(100_000)
            (a / "dirty").write_bytes(dirty)
            self.cut_power()
            time.sleep(number % 2 * 1.5 * LEASE)  # Every second outage outlasts the leases.
            self.disk.power_on()
            self.start_server()
            began = time.monotonic()
            self.assertEqual((b / "dirty").read_bytes(), dirty)  # not fsynced, and not lost
            print(f"figure: the mounts went on {time.monotonic() - began:.1f} s after the standby "
                  "had started", flush=True)
        self.let_work(of_a + of_b)
        for load in of_a + of_b:
            load.stop()
        with self.machine:
            status = self.server.status()["server"]
        self.assertEqual((status["was_clean"], status["expired"]), (False, 0))
        for mount, loads in ((a, of_b), (b, of_a)):
            for load in loads:
                load.check(mount / load.directory.name)
        for mount in (a, b):
            status = mount.status()["mount"]
            self.assertEqual((status["rejoins"], status["files"]["lost"]), (0, 0))
            mount.umount()
        self.server.stop()
        self.world.fsck(self.store)


if __name__ == "__main__":
    harness.main()
