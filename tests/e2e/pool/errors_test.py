#!/usr/bin/env python3
"""Bad input for a store on a pool: a non-zero exit within the timeout, a message that says what to
do, and nothing written."""
import base64
import os
import re
import struct
import time

import harness
from harness import PLUMERIA, run
from harness.ceph import POOL, namespace_of
from pool.case import PoolCase

TIMEOUT = 20  # seconds; given to commands that are answered
BLOCKLIST = 'allow r, allow command "osd blocklist" with blocklistop=add'
# No release of Ceph knows this type. tests/ceph/keys_test.py has real keys of the type aes256k.
FUTURE_KEY = base64.b64encode(struct.pack("<H8xH32x", 99, 32)).decode()
UNREADABLE = "has the type 99, which this librados cannot read.*--key-type aes"


class Errors(PoolCase):
    def commands(self, store):
        """Every command that takes a store. The first tier tries only the first three."""
        point = self.world.directory / "mnt"
        point.mkdir(exist_ok=True)
        every = (["mkfs", store], ["mount", store, point, "--log", self.world.directory / "log"],
                 ["status", store], ["fsck", store], ["fsck", "--repair", store],
                 ["logdump", store], ["destroy", "--yes", store], ["snapshot", "list", store],
                 ["snapshot", "create", store, "s"], ["lockd", store, "--foreground"],
                 ["locks", store], ["who", "n", "--store", store], ["top", store],
                 ["evict", "7", "--store", store], ["scrub", store],
                 ["lock", "shared", "n", "--store", store, "--", "true"])
        return every[:3] if harness.QUICK else every

    def content(self, pool):
        """Every object of a pool, with its data and keys."""
        exported = self.world.directory / "exported"
        self.cluster.rados("--all", "export", exported, pool=pool)
        return exported.read_bytes()

    def refused(self, commands, pattern, *options, pool=POOL, timeout=TIMEOUT):
        before = self.content(pool)
        for command in commands:
            with self.subTest(command=command):
                at = command.index("--") if "--" in command else len(command)
                began = time.monotonic()
                done = run(PLUMERIA, *command[:at], "--timeout", timeout, *options, *command[at:],
                           check=False)
                self.assertLess(time.monotonic() - began, harness.limit(timeout + 3))
                self.assertIn(done.returncode, range(1, 6), done.stderr)
                self.assertRegex(done.stderr, pattern)
        self.assertTrue(self.content(pool) == before, "something was written")
        self.assertEqual(harness.mounts_below(self.world.directory), [])
        self.eventually(lambda: not harness.processes_of(self.world.directory), 10, "all has ended")

    def make_pool(self, name, *options):
        self.cluster.ceph("osd", "pool", "create", name, 1, 1, *options)
        return f"rados://{name}/store"

    def user(self, name, mon, osd):
        """The options for a new user."""
        keyring = self.world.directory / name
        run("ceph", "auth", "get-or-create", f"client.{name}", "mon", mon, "osd", osd,
            "-o", keyring)
        return "--ceph-user", name, "--ceph-keyring", keyring

    @harness.timed
    def test_no_monitor(self):
        conf = self.world.directory / "ceph.conf"
        address = f"127.0.0.1:{harness.free_port()}"
        conf.write_text(re.sub(r"(?m)^mon_host = .*$", f"mon_host = v2:{address}",
                               self.cluster.conf.read_text()))
        self.refused(self.commands(self.world.new_url()), "monitor", "--ceph-conf", conf, timeout=1)

    def test_no_configuration(self):
        self.refused(self.commands(self.world.new_url()), "/none.conf", "--ceph-conf", "/none.conf")

    def test_a_wrong_key(self):
        keyring = self.world.directory / "keyring"
        run("ceph-authtool", "--create-keyring", keyring, "--gen-key", "--name", "client.admin")
        self.refused(self.commands(self.world.new_url()), "client.admin.*key|key.*client.admin",
                     "--ceph-keyring", keyring)

    def test_a_key_of_an_unknown_type(self):
        store, keyring = self.world.new_url(), self.world.directory / "keyring"
        keyring.write_text(f"[client.admin]\nkey = {FUTURE_KEY}\n")
        more = (["upgrade", store], ["dashboard", store], ["coordinator", "move", store],
                ["snapshot", "send", store, "s"], ["snapshot", "rollback", store, "s"],
                ["snapshot", "delete", store, "s"], ["cert", "revoke", store, "client.other"])
        self.refused(self.commands(store) + (() if harness.QUICK else more),
                     f"{keyring} {UNREADABLE}", "--ceph-keyring", keyring)

    @harness.slow
    def test_each_way_to_give_a_key_of_an_unknown_type(self):
        keyring, keyfile, conf = (self.world.directory / name for name in ("ring", "key", "conf"))
        keyring.write_text(f"[client.admin]\nkey = {FUTURE_KEY}\n")
        keyfile.write_text(f"{FUTURE_KEY}\n")
        monitors = re.search("mon_host = (.*)", self.cluster.conf.read_text())[1]

        def check(**variables):
            others = {name: value for name, value in os.environ.items() if name != "CEPH_CONF"}
            said = run(PLUMERIA, "mkfs", self.world.new_url(), env=others | variables,
                       check=False).stderr
            self.assertRegex(said, UNREADABLE, variables)
            self.assertNotIn(FUTURE_KEY, said, variables)
        check(CEPH_CONF=self.cluster.conf, CEPH_KEYRING=keyring)
        for option, value in ("keyring", keyring), ("keyfile", keyfile), ("key", FUTURE_KEY):
            conf.write_text(f"[global]\nmon_host = {monitors}\n{option} = {value}\n")
            check(CEPH_CONF=conf)
            check(CEPH_ARGS=f"--mon-host {monitors} --{option} {value}")

    def test_no_such_pool(self):
        self.refused(self.commands("rados://missing/store"), "ceph osd pool create")

    def test_an_erasure_coded_pool(self):
        self.cluster.ceph("osd", "erasure-code-profile", "set", "wide", "k=2", "m=1")
        # One OSD cannot activate it, so it has no objects that could be compared.
        store = self.make_pool("coded", "erasure", "wide")
        self.refused(self.commands(store), "erasure-coded.*replicated")

    def test_a_pool_of_cephfs(self):
        stores = [self.make_pool(name) for name in ("metadata", "data")]
        self.cluster.ceph("fs", "new", "cephfs", "metadata", "data")
        for pool, store in zip(("metadata", "data"), stores):
            self.refused(self.commands(store), "CephFS", pool=pool)

    @harness.slow
    def test_a_pool_with_pool_snapshots(self):
        store = self.make_pool("snapped")
        self.cluster.ceph("osd", "pool", "mksnap", "snapped", "monday")
        self.refused(self.commands(store), "pool snapshots", pool="snapped")

    def test_a_name_that_is_taken(self):
        store = self.world.mkfs()
        self.refused([["mkfs", store]], "already")

    def test_a_name_that_is_no_store(self):
        empty, foreign = self.world.new_url(), self.world.new_url()
        self.cluster.rados("-N", namespace_of(foreign), "put", "control", __file__)
        self.refused(self.commands(empty)[1:], "mkfs")
        self.refused(self.commands(foreign), re.escape(foreign))

    def test_a_malformed_url(self):
        for url in ("rados://", f"rados://{POOL}", f"rados://{POOL}/", "rados:///name", "rados:x"):
            self.refused(self.commands(url)[:3], "rados://POOL/NAME")

    def test_a_missing_capability(self):
        store = self.world.mkfs()
        writers = [self.commands(self.world.new_url())[0], self.commands(store)[1],
                   ["lockd", store, "--foreground"]]
        for name, mon, osd, pattern in (
                ("cannot-fence", "allow r", f"allow rw pool={POOL}", "osd blocklist"),
                ("cannot-write", BLOCKLIST, f"allow r pool={POOL}", "allow rw"),
                ("elsewhere", BLOCKLIST, f"allow rw pool={POOL} namespace=other", "allow rw")):
            self.refused(writers, f"(?s)ceph auth.*{pattern}", *self.user(name, mon, osd))

    @harness.slow
    def test_destroy_harms_nothing_unless_it_may_do_everything(self):
        self.make_pool("bulk")
        store = self.world.mkfs("store", "--data-pool", "bulk")
        run(PLUMERIA, "snapshot", "create", store, "monday")
        self.eventually(lambda: not harness.processes_of(self.world.directory), 60, "it is unused")
        main, data, only = f"allow rw pool={POOL}", "pool=bulk", f"namespace={namespace_of(store)}"
        for name, mon, osd in (("no-fence", "allow r", f"{main}, allow rw {data}"),
                               ("no-data", BLOCKLIST, main),
                               ("reads-data", BLOCKLIST, f"{main}, allow r {data}"),
                               ("writes-data", BLOCKLIST, f"{main}, allow w {data}"),
                               ("no-snapshots", BLOCKLIST, f"allow rw {only}")):
            with self.subTest(user=name):
                self.refused([["destroy", "--yes", store]], "ceph auth", *self.user(name, mon, osd))
        self.world.fsck(store)
        run(PLUMERIA, "destroy", "--yes", store,
            *self.user("enough", BLOCKLIST, f"{main}, allow rw {data}"))


if __name__ == "__main__":
    harness.main()
