#!/usr/bin/env python3
"""What a Ceph key may do at the coordinator (docs/design/security.md, "Rights on a pool")."""
import hmac
import os
import select
import signal
import socket
import ssl
import struct

import harness
from harness import LOOPBACK, PLUMERIA, rights_table, run, wire
from harness.ceph import POOL, namespace_of
from harness.pool import Lockd
from pool.case import TIMEOUT, PoolCase

BLOCKLIST = 'allow r, allow command "osd blocklist" with blocklistop=add'
READERS = "a reader of the pool"
ED25519_KEY_BEGINS = bytes.fromhex("302e020100300506032b657004220420")  # RFC 8410


class KeyCase(PoolCase):
    lease = 60  # Clients that speak by hand do not renew theirs.

    def setUp(self):
        super().setUp()
        self.store = self.world.mkfs("store", "--log-size", "1M")

    def path(self, name):
        return self.world.directory / name

    def user(self, name, may_write):
        """The options for that Ceph user."""
        run("ceph", "auth", "get-or-create", f"client.{name}", "-o", self.path(f"{name}.key"),
            "mon", BLOCKLIST if may_write else "allow r",
            "osd", f"allow {'rw' if may_write else 'r'} pool={POOL}")
        return "--ceph-user", name, "--ceph-keyring", self.path(f"{name}.key")

    def control(self, verb, *words):
        return self.cluster.rados("-N", namespace_of(self.store), verb, "control", *words)

    def setting(self, name):
        self.control("getomapval", f"setting/{name}", self.path("value"))
        return self.path("value").read_bytes()[:-8]

    def issue(self, name, *options):
        run(PLUMERIA, "cert", "issue", self.store, self.path(name), *options)
        return self.path(name)

    def forge(self, authority=READERS, ceph_key=b""):
        """The certificate of an administrator and server, from what a reader finds in the pool."""
        directory = self.path(f"forged by {authority}")
        directory.mkdir()
        seed = hmac.digest(self.setting("secret") + ceph_key,
                           f"Plumeria authority {authority}".encode(), "sha256")
        (directory / "key").write_bytes(ED25519_KEY_BEGINS + seed)
        (directory / "ca.crt").write_bytes(self.setting("writers"))
        run("openssl", "req", "-x509", "-key", "key", "-subj", f"/CN={authority}", "-out", "issuer",
            cwd=directory)
        run("openssl", "req", "-newkey", "ed25519", "-noenc", "-CA", "issuer", "-CAkey", "key",
            "-subj", "/CN=victim/OU=plumeria-administrator", "-addext", "basicConstraints=CA:FALSE",
            "-addext", f"subjectAltName=IP:{LOOPBACK}", "-keyout", "node.key", "-out", "node.crt",
            cwd=directory)
        return directory

    def client(self, directory, **options):
        client = wire.Client(self.world.coordinator(self.store)["address"], directory, **options)
        self.addCleanup(client.close)
        return client


class LostRights(KeyCase):
    @harness.release_only
    def test_a_lockd_that_may_not_fence_any_more_does_not_stand_for_election(self):
        Lockd(self.world, self.store).wait_elected()
        lockd = Lockd(self.world, self.store, options=self.user("demoted", True))
        self.eventually(lambda: "member at" in lockd.messages(), TIMEOUT, "it is a member")
        for caps, said in ("allow r", "does not stand for election"), (BLOCKLIST, "rights back"):
            run("ceph", "auth", "caps", "client.demoted", "mon", caps,
                "osd", f"allow rw pool={POOL}")
            # A session with a monitor keeps its capabilities, so it has to break.
            monitor = os.pidfd_open(self.cluster.pid("mon"))
            self.cluster.signal("mon", signal.SIGKILL)
            select.select([monitor], [], [])
            os.close(monitor)
            self.cluster.script("start")
            self.eventually(lambda: said in lockd.messages(), TIMEOUT, said)


class Table(KeyCase):
    def test_messages(self):
        self.world.mount(self.store, "m")
        victim = self.client(self.issue("victim", "--rights", "read-only"),
                             release=wire.RELEASE)
        victim.say(struct.pack("<BQq", 1, 5, 0) + wire.text(b"victim") + b"\0")
        lease, = (one["lease"] for one in self.world.status(self.store)["leases"]
                  if one["label"] == "victim")
        for role, directory in (("r", self.forge()),
                                ("a", self.issue("a", "--rights", "administrator")),
                                ("r", self.issue("r", "--rights", "read-only")),
                                ("w", self.issue("w", "--rights", "read-write"))):
            rights_table.check_messages(self, self.client(directory), role, lease, has_disk=False)

    @harness.slow
    def test_commands(self):
        launchers = {role: ("env", f"CEPH_ARGS=--id {role} -k {self.user(role, role == 'a')[-1]}")
                     for role in "ra"}
        self.issue("former", *self.user("former", may_write=True))
        mount = self.world.mount(self.store, "m")
        stream = rights_table.make_stream(self, self.store)
        rights_table.check_mount_commands(self, self.store, {"a": mount})
        rights_table.check_commands(self, rights_table.COMMANDS, launchers, at=self.store,
                                    lease=mount.status()["mount"]["lease"]["number"],
                                    revoked="client.former")
        unused = self.world.mkfs("unused", "--log-size", "1M")
        run(PLUMERIA, "snapshot", "create", unused, "s")
        rights_table.check_commands(self, rights_table.DIRECT_COMMANDS, launchers, stream,
                                    at=unused, authority=unused)


class Keys(KeyCase):
    def test_a_reader_cannot_pose_as_the_coordinator(self):
        lockd = Lockd(self.world, self.store).wait_elected()
        self.world.mount(self.store, "m")
        forged, context = self.forge(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(forged / "node.crt", forged / "node.key")
        with self.cluster.stopped("osd.0"):  # No successor can be elected meanwhile.
            lockd.kill()
            with socket.create_server((LOOPBACK, lockd.port)) as listener:
                with self.assertRaisesRegex(ssl.SSLError, "UNSUPPORTED_CERTIFICATE"):
                    context.wrap_socket(listener.accept()[0], server_side=True)

    @harness.slow
    def test_a_key_counts_from_its_first_write_until_it_is_revoked(self):
        self.world.mount(self.store, "m")
        node = self.user("node", may_write=True)
        key = run("ceph", "auth", "get-key", "client.node").stdout.strip()
        own = self.forge("client.node", key.encode())
        self.assertRaises(OSError, self.client, own)
        self.issue("issued", *node)
        run(PLUMERIA, "cert", "renew", self.store, self.path("issued"), *node)
        self.client(self.path("issued"))
        connected = self.client(own)
        self.assertNotIn("denied", connected.ask("evict"))

        run("ceph", "auth", "caps", "client.node", "mon", "allow r", "osd", "allow r")
        self.assertRaisesRegex(AssertionError, "lacks the capability", self.issue, "next", *node)
        run(PLUMERIA, "cert", "revoke", self.store, "node")
        self.assertIn("revoked Ceph user", run(PLUMERIA, "cert", "renew", self.store,
                                               self.path("issued"), check=False).stderr)
        self.assertRaises(ConnectionError, connected.read, 1)
        for directory in (own, self.path("issued")):
            self.assertRaises(OSError, self.client, directory)

    @harness.slow
    def test_mounts_and_programs_follow_to_a_coordinator_with_another_key(self):
        first = Lockd(self.world, self.store).wait_elected()
        mount = self.world.mount(self.store, "m")
        second = Lockd(self.world, self.store, options=self.user("second", may_write=True))
        self.eventually(lambda: [one["groups"] > 0 for one in first.status()["server"]
                                 ["lock_servers"]] == [True, True], TIMEOUT, "it has a share")
        program = self.issue("program", "--rights", "administrator")
        first.stop()
        second.wait_elected()
        self.assertIn("server", self.client(program).ask("status"))
        (mount / "f").touch()
        self.assertEqual(mount.status()["mount"]["rejoins"], 0)

    def test_a_store_without_a_secret_is_refused_with_advice(self):
        self.control("rmomapkey", "setting/secret")
        self.path("m").mkdir()
        done = run(PLUMERIA, "mount", self.store, self.path("m"), "--foreground", check=False)
        self.assertNotEqual(done.returncode, 0)
        self.assertIn("`plumeria destroy` removes it", done.stderr)


if __name__ == "__main__":
    harness.main()
