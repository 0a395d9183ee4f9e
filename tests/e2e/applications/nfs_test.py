#!/usr/bin/env python3
"""Two nfs-ganesha gateways with share/ganesha.conf, each on a mount of its own, and libnfs."""
import errno
import fcntl
import os
import stat

import harness
from harness.machines import Network
from harness.nfs import Client, Gateway

USER = 1000
F_TLOCK, F_ULOCK = 1, 2  # enum nfs4_lock_op of libnfs


class Gateways(harness.Case):
    mount_options = ("-o", "nosyncfs")  # as docs/guide/nfs.md has it

    def setUp(self):
        super().setUp()
        self.network = Network()
        self.addCleanup(self.network.close)
        self.server, *self.mounts = self.world.served_pair()
        self.home = self.mounts[0] / "home"
        os.mkdir(self.home)
        os.chown(self.home, USER, USER)
        self.client_machine = self.network.machine()
        self.gateways = [self.start(self.network.machine(), mount) for mount in self.mounts]

    def start(self, machine, mount):
        return Gateway(self.world, machine, mount, self.client_machine.address)

    def client(self, gateway, user=USER, machine=None):
        with machine or self.client_machine:
            return Client(gateway, user)

    def test_each_shows_the_changes_of_the_other_at_once(self):
        clients = [self.client(gateway) for gateway in self.gateways]
        for number in range(10):
            changing, watching = clients[number % 2], clients[1 - number % 2]
            self.assertEqual(watching.listdir("/home"), [])
            self.assertErrno(errno.ENOENT, watching.stat, "/home/f")
            changing.write("/home/f", b"first %d" % number, os.O_CREAT)
            self.assertEqual(watching.listdir("/home"), ["f"])
            self.assertEqual(watching.read("/home/f"), b"first %d" % number)
            changing.write("/home/f", b"second and longer")
            self.assertEqual(watching.stat("/home/f").size, len(b"second and longer"))
            self.assertEqual(watching.read("/home/f"), b"second and longer")
            changing.call("chmod", "/home/f", 0o600)
            self.assertEqual(stat.S_IMODE(watching.stat("/home/f").mode), 0o600)
            changing.call("rename", "/home/f", "/home/g")
            self.assertErrno(errno.ENOENT, watching.stat, "/home/f")
            self.assertEqual(watching.listdir("/home"), ["g"])
            self.assertEqual((self.home / "g").stat().st_uid, USER)
            changing.call("unlink", "/home/g")

    def test_a_handle_survives_its_gateway_and_works_at_the_other(self):
        (self.home / "f").write_bytes(b"12345")
        number = (self.home / "f").stat().st_ino
        first, second = self.gateways
        handle = self.client(first).open("/home/f")

        def assert_found_at(gateway):
            attributes = self.client(gateway).attributes_of(handle)
            self.assertEqual((attributes.ino, attributes.size), (number, 5))

        assert_found_at(second)
        first.kill()
        os.rename(self.home / "f", self.home / "renamed")
        first = self.start(first.machine, self.mounts[0])
        assert_found_at(first)

        # The gateway's machine restarts, and its mount gets another device number.
        for gateway in (first, second):  # Each has a copy of all mounts in its namespace.
            gateway.kill()
        device = os.stat(self.mounts[0].path).st_dev
        again = self.world.mount(self.server, "again")
        self.assertNotEqual(os.stat(again.path).st_dev, device)
        first = self.start(first.machine, again)
        assert_found_at(first)
        os.unlink(again / "home/renamed")
        self.eventually(lambda: self.is_stale(self.client(first), handle), 10, "it is stale")

    def test_a_user_works_in_the_root_directory(self):
        self.mounts[0].path.chmod(0o1777)
        first, second = (self.client(gateway) for gateway in self.gateways)
        first.write("/f", b"x", os.O_CREAT)
        self.assertCountEqual(second.listdir("/"), ["f", "home"])
        second.call("rename", "/f", "/home/f")
        self.assertEqual(first.listdir("/"), ["home"])

    @staticmethod
    def is_stale(client, handle):
        try:
            client.attributes_of(handle)
            return False
        except OSError as error:
            return "STALE" in str(error)

    def test_a_lock_holds_at_the_other_gateway_and_on_mounts(self):
        clients = [self.client(gateway) for gateway in self.gateways]
        clients[0].write("/home/f", b"x", os.O_CREAT)
        handles = [client.open("/home/f", os.O_RDWR) for client in clients]
        clients[0].lock(handles[0], F_TLOCK)
        with self.assertRaisesRegex(OSError, "DENIED"):
            clients[1].lock(handles[1], F_TLOCK)
        with open(self.mounts[1] / "home/f", "r+b") as file:
            self.assertRaises(BlockingIOError, fcntl.lockf, file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            clients[0].lock(handles[0], F_ULOCK)
            fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)

    def test_it_has_no_grace_period_in_which_locks_could_be_reclaimed(self):
        self.assertIn("skipping GRACE", self.gateways[0].messages())  # libnfs never reclaims.

    def test_neither_root_nor_a_stranger_gets_at_private_files(self):
        (self.home / "private").write_bytes(b"secret")
        os.chown(self.home / "private", USER, USER)
        os.chmod(self.home / "private", 0o600)
        gateway = self.gateways[0]
        self.assertEqual(self.client(gateway).read("/home/private"), b"secret")
        for user in (0, USER + 1):
            self.assertErrno(errno.EACCES, self.client(gateway, user).read, "/home/private")
        self.assertErrno(errno.ENOENT, self.client, gateway, USER, self.network.machine())


if __name__ == "__main__":
    harness.main()
