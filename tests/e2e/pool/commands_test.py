#!/usr/bin/env python3
"""Every command on rados://, the ways to name cluster and user, and the coordinator's TLS."""
import json
import os
import re
import signal
import socket
import ssl
import subprocess

import harness
from commands.examples_test import BEFORE, examples_of, help_of
from commands.helper_test import enter_namespace_with_helpers
from harness import PLUMERIA, TREE, run
from harness.ceph import namespace_of
from harness.loads import write_synced
from harness.pool import Lockd
from pool.case import TIMEOUT, PoolCase

IN_USE, DAMAGED, REPAIRED = 3, 4, 6  # exit codes


def without(name):
    return {key: value for key, value in os.environ.items() if key != name}


class StoreCase(PoolCase):
    def setUp(self):
        super().setUp()
        self.store = self.world.mkfs("store", "--label", "home")
        self.point, self.log = self.world.directory / "mnt", self.world.directory / "log"
        self.point.mkdir()

    def exits(self, code, *command, **options):
        done = run(PLUMERIA, *command, check=False, **options)
        self.assertEqual(done.returncode, code, f"{command}: {done.stdout}{done.stderr}")
        return done.stdout + done.stderr

    def wait_idle(self):
        self.eventually(lambda: not harness.processes_of(self.world.directory), TIMEOUT,
                        "no process of ours is left")


class Commands(StoreCase):
    def test_mount_status_umount_fsck(self):
        status = self.world.status(self.store)
        self.assertEqual((status["store"]["label"], status["coordinator"], status["leases"]),
                         ("home", None, []))
        run(PLUMERIA, "mount", self.store, self.point, "--log", self.log)
        (self.point / "f").write_bytes(b"x" * 5_000_000)
        self.assertEqual(run("findmnt", "-nvo", "SOURCE", self.point).stdout.strip(), self.store)
        status = self.world.status(self.store)
        self.assertEqual([lease["state"] for lease in status["leases"]], ["live"])
        self.assertTrue(status["coordinator"]["provisional"])
        self.assertLessEqual({"address", "host", "pid", "epoch"}, set(status["coordinator"]))
        self.assertLessEqual({"lease", "state", "label", "slot"}, set(status["leases"][0]))
        space = {"total", "available"}
        self.eventually(lambda: space <= set(self.world.status(self.store)["store"]), TIMEOUT,
                        "status has the pool's figures")
        self.assertIn(status["coordinator"]["address"], self.exits(0, "status", self.store))
        self.assertEqual(self.world.status(self.point)["coordinator"], status["coordinator"])
        for command in (["fsck"], ["fsck", "--repair"], ["logdump"], ["destroy", "--yes"]):
            self.assertIn("in use", self.exits(IN_USE, *command, self.store))
        run(PLUMERIA, "umount", self.point)
        self.world.fsck(self.store)
        self.wait_idle()
        self.assertEqual((self.world.mount(self.store, "m") / "f").read_bytes(), b"x" * 5_000_000)

    @harness.slow
    def test_logdump_and_fsck_after_a_crash(self):
        mount = self.world.mount(self.store, "m")
        write_synced(mount / "f", b"durable")
        inode = os.stat(mount / "f").st_ino
        os.kill(self.world.coordinator(self.store)["pid"], signal.SIGKILL)
        mount.kill()
        self.assertRegex(self.exits(0, "logdump", self.store), rf"inode.{inode}\b")
        self.world.fsck(self.store)
        self.assertIn("lost: lease", self.exits(REPAIRED, "fsck", "--repair", self.store))
        self.assertEqual(self.world.status(self.store)["leases"], [])
        self.assertEqual((self.world.mount(self.store, "again") / "f").read_bytes(), b"durable")

    @harness.slow
    def test_fsck_finds_and_repairs_a_damaged_inode(self):
        mount = self.world.mount(self.store, "m")
        for name in ("damaged", "intact"):
            (mount / name).write_text(name)
        inode = os.stat(mount / "damaged").st_ino
        mount.umount()
        self.world.fsck(self.store)
        number, offset = divmod(inode * 4096, 4 << 20)
        inodes, = (name for _, name in self.cluster.objects()
                   if re.fullmatch(rf"0*2\.0*{number:x}", name))
        garbage = self.world.directory / "garbage"
        garbage.write_bytes(b"garbage" * 10)
        self.cluster.rados("-N", namespace_of(self.store), "put", inodes, garbage,
                           "--offset", offset + 100)
        self.assertIn("damaged", self.exits(DAMAGED, "fsck", self.store))
        self.exits(REPAIRED, "fsck", "--repair", self.store)
        self.world.fsck(self.store)
        self.assertEqual((self.world.mount(self.store, "m") / "intact").read_text(), "intact")

    def test_lock_locks_and_who(self):
        """No mount is needed. The lock stays with its holder when the coordinator dies."""
        held = self.world.directory / "held"
        holder = harness.Process(self.world, "lock", "lock", "exclusive", "backup", "--store",
                                 self.store, "--", "sh", "-c",
                                 f"touch {held}; while [ -e {held} ]; do sleep 0.1; done")
        self.eventually(held.exists, TIMEOUT, "the command runs")
        trial = ("lock", "shared", "backup", "--store", self.store, "--try", "--", "true")
        self.exits(IN_USE, *trial)
        lock, = json.loads(run(PLUMERIA, "locks", self.store, "--json").stdout)["locks"]
        self.assertEqual((lock["name"], len(lock["holders"])), ("backup", 1))
        self.assertIn(f":{holder.popen.pid}", self.exits(
            0, "who", "backup", env={**os.environ, "PLUMERIA_STORE": self.store}))
        os.kill(self.world.coordinator(self.store)["pid"], signal.SIGKILL)
        self.exits(IN_USE, *trial)
        held.unlink()
        self.assertEqual(holder.wait(), 0, holder.messages())
        self.exits(0, *trial)
        self.wait_idle()

    def test_examples_of_the_help(self):
        """They run with this cluster's pool, and with a mount point of the test."""
        for command in BEFORE:
            examples = [line for line in examples_of(help_of(command)) if "rados://" in line]
            if not examples:
                continue
            store = self.world.new_url() if " mkfs " in examples[0] else self.world.mkfs()
            for example in examples:
                words = [store if "rados://" in word else self.point if word[0] == "/" else word
                         for word in example.split("#")[0].split()[1:]]
                logs = ["--log", self.log] if words[0] in ("mount", "lockd", "dashboard") else []
                if words[0] == "coordinator":
                    self.world.mount(store, command.split()[-1])
                    words[-1] = os.uname().nodename
                subprocess.run([PLUMERIA, *words, *logs], input="yes\n", text=True, check=True,
                               stdout=subprocess.DEVNULL, timeout=TIMEOUT)
                if words[0] == "mount":
                    run(PLUMERIA, "umount", self.point)

    def test_stores_in_one_pool_are_separate_and_destroy_removes_only_one(self):
        other = self.world.mkfs()
        mounts = [self.world.mount(self.store, "doomed"), self.world.mount(other, "other")]
        for mount in mounts:
            self.assertEqual(os.listdir(mount.path), [])
            write_synced(mount / "f", mount.path.name.encode() * 1_000_000)
            run(PLUMERIA, "snapshot", "create", mount.path, "monday")
            write_synced(mount / "f", b"changed", 0)
        mounts[0].umount()

        def destroy(answer):
            return subprocess.run([PLUMERIA, "destroy", self.store], input=answer, text=True,
                                  capture_output=True, timeout=TIMEOUT, check=False).returncode
        self.assertEqual([destroy(""), destroy("no\n")], [1, 1])
        self.world.fsck(self.store)
        self.assertEqual(destroy("yes\n"), 0)
        # An object is listed until Ceph has trimmed its last clone.
        self.eventually(lambda: namespace_of(self.store) not in dict(self.cluster.objects()),
                        TIMEOUT, "its objects are gone")
        self.exits(DAMAGED, "destroy", "--yes", self.store)
        past = self.world.mount(other, "past", "-o", "snapshot=monday")
        self.assertEqual((past / "f").read_bytes(), b"other" * 1_000_000)
        run(PLUMERIA, "mkfs", self.store)
        self.assertEqual(os.listdir(self.world.mount(self.store, "new").path), [])

    def test_what_the_unit_of_lockd_runs(self):
        unit = (TREE / "share/plumeria-lockd@.service").read_text()
        command, pid_file = (re.search(rf"(?m)^{key}(.*)$", unit)[1].replace("%i", "home")
                             .replace("/run/", f"{self.world.directory}/")
                             for key in ("ExecStart=plumeria ", "PIDFile="))
        run(PLUMERIA, *command.replace("$OPTIONS", "").replace("${STORE}", self.store).split())
        with open(pid_file, encoding="ascii") as file:
            pid = int(file.read())
        self.assertEqual(self.world.coordinator(self.store)["pid"], pid)
        os.kill(pid, signal.SIGTERM)
        self.wait_idle()
        self.assertEqual(self.world.coordinator(self.store), {})


class Users(StoreCase):
    def make_user(self):
        """Runs the command of docs/guide/pool.md. Returns the user's name and keyring."""
        name, keyring = namespace_of(self.store), self.world.directory / "keyring"
        command, = re.findall(r"(?s)ceph auth get-or-create client.plumeria .*?-o ",
                              (TREE / "docs/guide/pool.md").read_text())
        command = command.replace("client.plumeria", f"client.{name}").replace("=home", f"={name}")
        run("sh", "-c", f"{command}{keyring}")
        return name, keyring

    def test_the_documented_capabilities_suffice(self):
        self.store = self.world.new_url()
        user, keyring = self.make_user()
        os.environ["CEPH_ARGS"] = f"--id {user} --keyring {keyring}"
        self.addCleanup(os.environ.pop, "CEPH_ARGS")
        self.assertIn(f"client.{user}", self.exits(1, "mkfs", self.world.new_url()))
        run(PLUMERIA, "mkfs", self.store, "--lease", harness.POOL_LEASE)
        a, b = (self.world.mount(self.store, name) for name in "ab")
        write_synced(a / "f", b"x" * 5_000_000)
        self.assertGreater(self.world.status(self.store)["store"]["available"], 0)
        run(PLUMERIA, "snapshot", "create", self.store, "monday")
        write_synced(a / "f", b"y" * 5_000_000, 0)
        a.kill()
        self.assertEqual((b / "f").read_bytes(), b"y" * 5_000_000)
        run(PLUMERIA, "fsck", self.store, "--snapshot", "monday")
        run(PLUMERIA, "snapshot", "delete", self.store, "monday")
        b.umount()
        self.world.fsck(self.store)
        run(PLUMERIA, "destroy", "--yes", self.store)

    @harness.slow
    def test_the_documented_read_only_user_reads_snapshots_and_changes_nothing(self):
        name, keyring = namespace_of(self.store), self.world.directory / "keyring"
        command, = re.findall(r"ceph auth get-or-create client.backup .*",
                              (TREE / "docs/guide/security.md").read_text())
        run("sh", "-c", f"{command.replace('=home', f'={name}')} -o {keyring}")
        write_synced(self.world.mount(self.store, "m") / "f", b"x")
        run(PLUMERIA, "snapshot", "create", self.store, "monday")
        reader = ("--ceph-user", "backup", "--ceph-keyring", keyring)
        past = self.world.mount(self.store, "past", "-o", "snapshot=monday", *reader)
        self.assertEqual((past / "f").read_bytes(), b"x")
        self.exits(1, "snapshot", "delete", self.store, "monday", *reader)
        self.assertIn("monday", run(PLUMERIA, "snapshot", "list", self.store, *reader).stdout)

    def test_fstab_and_options_name_the_cluster_and_the_user(self):
        user, keyring = self.make_user()
        fstab = self.world.directory / "fstab"
        fstab.write_text(f"{self.store} {self.point} fuse.plumeria ceph_conf={self.cluster.conf},"
                         f"ceph_user={user},ceph_keyring={keyring},log={self.log} 0 0\n")
        environment = {**without("CEPH_CONF"), "LIBMOUNT_FSTAB": str(fstab)}
        for _ in range(2):  # The second time it is mounted already.
            run("mount", "-a", env=environment)
        self.assertEqual(len(harness.mounts_below(self.world.directory)), 1)
        self.assertIn("_netdev", run("findmnt", "-mno", "OPTIONS", self.point).stdout)
        (self.point / "f").write_text("x")
        self.exits(0, "lock", "shared", "n", "--store", self.point, "--", "true", env=environment)
        run("umount", self.point, env=environment)
        self.exits(0, "fsck", self.store, "--ceph-conf", self.cluster.conf, "--ceph-user", user,
                   "--ceph-keyring", keyring, env=environment)
        self.assertEqual((self.world.mount(self.store, "m") / "f").read_text(), "x")


class Tls(StoreCase):
    def issue(self, authority, name):
        run(PLUMERIA, "cert", "issue", authority, self.world.directory / name)
        return self.world.directory / name

    def is_admitted(self, address, identity):
        """Whether the coordinator keeps the connection of a peer that trusts anybody."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        if identity:
            context.load_cert_chain(identity / "node.crt", identity / "node.key")
        host, port = address.rsplit(":", 1)
        with socket.create_connection((host, int(port)), TIMEOUT) as plain:
            try:
                with context.wrap_socket(plain) as encrypted:
                    return bool(encrypted.recv(1))
            except (ssl.SSLError, ConnectionError):
                return False

    def check_port(self):
        address = self.world.coordinator(self.store)["address"]
        own = self.issue(self.store, "own")
        foreign = self.issue(self.world.mkfs(), "foreign")
        self.assertEqual([self.is_admitted(address, one) for one in (own, foreign, None)],
                         [True, False, False])
        lock = ("lock", "shared", "n", "--store", address)
        self.exits(0, *lock, "--tls", own, "--", "true")
        self.assertIn("speaks TLS", self.exits(5, *lock, "--", "true"))

    def test_the_coordinator_of_a_mount_admits_only_certificates_of_its_store(self):
        self.world.mount(self.store, "m")
        self.check_port()

    @harness.slow
    def test_a_lockd_admits_only_certificates_of_its_store(self):
        Lockd(self.world, self.store).wait_elected()
        self.check_port()


if __name__ == "__main__":
    enter_namespace_with_helpers()
    harness.main()
