#!/usr/bin/env python3
"""What each kind of certificate may do at real servers, and how one is revoked."""
import errno
import fcntl
import json
import os
import re
import shutil
import signal
import socket
import ssl
import struct
import subprocess

import harness
from harness import NOBODY, PLUMERIA, TREE, rights_table, run, wire
from harness.command_list import commands

AS_NOBODY = ("setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups")
LONG_LEASE = 600  # Nothing here may wait for a lease to run out.


@harness.not_on_a_pool("Ceph decides who may do what")
class Certified(harness.Case):
    """A server with TLS, and one certificate of each kind."""

    def setUp(self):
        super().setUp()
        run(PLUMERIA, "cert", "init", self.path("ca"))
        self.issue("server", "127.0.0.1", "--rights", "administrator")
        self.issue("admin", "--rights", "administrator")
        self.issue("writer", "--rights", "read-write")
        self.issue("reader", "--rights", "read-only")
        self.store = self.world.mkfs("store", "--log-size", "1M")
        self.server = self.serve()

    def path(self, name):
        return self.world.directory / name

    def issue(self, name, *arguments):
        run(PLUMERIA, "cert", "issue", self.path("ca"), self.path(name), *arguments)

    def id_of(self, name):
        return json.loads(run(PLUMERIA, "cert", "list", self.path(name), "--json").stdout)[0]["id"]

    def serve(self, **options):
        return self.world.serve(self.store, lease=LONG_LEASE,
                                options=("--tls", self.path("server")), **options)

    def lockd(self):
        address = f"127.0.0.1:{harness.free_port()}"
        harness.Process(self.world, "lockd", "lockd", "--store", self.server.address, "--listen",
                        address, "--foreground", "--tls", self.path("server"))
        self.eventually(lambda: any(one["address"] == address and one["groups"]
                                    for one in self.status()["lock_servers"]), 30, "its share")
        return address

    def mount(self, name):
        return self.world.mount(self.server, f"mnt-{name}", "--tls", self.path(name))

    def status(self):
        return self.world.status(self.store)["server"]

    def command(self, name, *words, after=()):
        return run(PLUMERIA, *words, "--tls", self.path(name), *after, check=False, timeout=30)

    def assertRefused(self, done, words):
        self.assertEqual(done.returncode, 1, done.stderr)
        self.assertIn(words, done.stderr)

    def client(self, name, address=None, **options):
        client = wire.Client(address or self.server.address, self.path(name), **options)
        self.addCleanup(client.close)
        return client


class Rights(Certified):
    def test_a_read_only_certificate_mounts_read_only_and_sees_every_change(self):
        writer, reader = self.mount("writer"), self.mount("reader")
        self.assertIn("mounted read-only", reader.messages())
        for size in (1, 5000, 3 << 20, 10):
            data = os.urandom(size)
            (writer / "f").write_bytes(data)
            self.assertEqual((reader / "f").read_bytes(), data)
        self.assertErrno(errno.EROFS, os.mkdir, reader / "d")
        descriptor = self.open(reader / "f", os.O_RDONLY)
        self.assertErrno(errno.EROFS, fcntl.flock, descriptor, fcntl.LOCK_EX)
        fcntl.flock(descriptor, fcntl.LOCK_SH)
        self.assertErrno(errno.EAGAIN, fcntl.flock, self.open(writer / "f", os.O_RDWR),
                         fcntl.LOCK_EX | fcntl.LOCK_NB)
        lease, = [one for one in self.status()["leases"] if one.get("read_only")]
        self.assertNotIn("slot", lease)
        self.assertEqual(lease["certificate"], self.id_of("reader"))
        self.assertEqual(set(reader.status()["certificate"]),
                         {"id", "name", "rights", "expires", "directory"})
        self.assertIn("read-only", run(PLUMERIA, "status", reader.path).stdout)
        run(PLUMERIA, "snapshot", "create", writer.path, "monday")
        self.assertEqual((reader / ".snapshots/monday/f").read_bytes(), data)
        self.assertNotIn("refused", self.server.messages())

    def test_a_remount_does_not_make_it_writable(self):
        reader = self.mount("reader")
        done = run(PLUMERIA, "mount", self.server.address, reader.path, "-o", "remount,rw",
                   check=False)
        self.assertRefused(done, "read-only certificate")
        # Newer versions of mount(8) would use fsconfig(2), through which FUSE refuses a remount.
        run("env", "LIBMOUNT_FORCE_MOUNT2=always", "mount", "-i", "-o", "remount,rw", reader.path)
        self.assertErrno(errno.EROFS, os.mkdir, reader / "d")
        self.assertErrno(errno.EROFS, (reader / "f").touch)
        reader.umount()

    def test_snapshots_are_made_by_writers_and_deleted_by_administrators(self):
        at = self.server.address
        self.assertRefused(self.command("reader", "snapshot", "create", at, "a"), "read-only")
        self.assertEqual(self.command("writer", "snapshot", "create", at, "a").returncode, 0)
        self.assertRefused(self.command("reader", "snapshot", "delete", at, "a"), "read-only")
        self.assertRefused(self.command("writer", "snapshot", "delete", at, "a"), "administrator")
        self.assertIn(" a\n", self.command("reader", "snapshot", "list", at).stdout)
        run("bash", "-o", "pipefail", "-c",
            '"$0" snapshot send "$1" a --tls "$2" | "$0" snapshot receive "$3"',
            PLUMERIA, at, self.path("reader"), self.path("copy"))
        self.assertEqual(self.command("admin", "snapshot", "delete", at, "a").returncode, 0)
        run(PLUMERIA, "snapshot", "create", self.store, "b")
        for line in (r"audit: snapshot create a by writer \(read-write, certificate "
                     rf"{self.id_of('writer')}\) at 127.0.0.1:\d+: done",
                     r"refused to writer .*: deleting a snapshot",
                     r"audit: snapshot delete a by admin .*: done",
                     r"audit: snapshot create b by user 0 .* at process \d+: done"):
            self.assertRegex(self.server.messages(), line)

    def test_a_reader_gets_only_shared_locks_of_programs(self):
        def lock(mode, *options):
            return self.command("reader", "lock", mode, "n", "--store", self.server.address,
                                *options, after=("--", "true"))
        self.assertEqual(lock("shared").returncode, 0)
        self.assertRefused(lock("exclusive"), "read-only")
        self.assertRefused(lock("exclusive", "--range", "0-9"), "read-only")

    def test_a_member_checks_rights_too(self):
        exclusive = struct.pack("<BBQQB4x", 4, 3, 1, 1, 2)
        self.assertEqual(self.client("reader", self.lockd()).say(exclusive), wire.DENIED)

    def test_a_member_answers_nobody_before_it_knows_the_revocations(self):
        address, nobody = (f"127.0.0.1:{harness.free_port()}" for _ in range(2))
        harness.Process(self.world, "lockd", "lockd", "--store", nobody, "--listen", address,
                        "--foreground", "--tls", self.path("server"))

        def is_denied():
            done = run(PLUMERIA, "status", address, "--tls", self.path("reader"), check=False)
            self.assertNotEqual(done.returncode, 0)
            return "which certificates are revoked" in done.stdout + done.stderr
        self.eventually(is_denied, 30, "it says why")

    def test_a_client_cannot_forge_a_line_of_the_log(self):
        join = struct.pack("<BQq", 1, 5, 0) + wire.text(b"x\naudit: forged") + b"\0"
        self.client("reader", release=wire.RELEASE).say(join)
        self.eventually(lambda: r"x\x0aaudit: forged" in self.server.messages(), 30,
                        "it is logged")

    def issue_with_openssl(self, name, unit):
        directory = self.path(name)
        directory.mkdir()
        shutil.copy(self.path("ca/ca.crt"), directory)
        run("openssl", "req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc",
            "-subj", f"/CN={name}{unit}", "-CA", self.path("ca/ca.crt"), "-CAkey",
            self.path("ca/ca.key"), "-addext", "basicConstraints=CA:FALSE",
            "-addext", "subjectAltName=IP:127.0.0.1",
            "-keyout", directory / "node.key", "-out", directory / "node.crt")
        return directory

    def test_certificates_of_another_tool(self):
        for name, unit, rights in (("own", "/OU=plumeria-read-only", "read-only"),
                                   ("team", "/OU=Operations/OU=plumeria-administrator",
                                    "administrator")):
            directory = self.issue_with_openssl(name, unit)
            self.assertIn(rights, run(PLUMERIA, "cert", "list", directory).stdout)
            client = self.client(name)
            self.assertNotIn("denied", client.ask("status"))
            self.assertEqual("denied" in client.ask("cert revoke"), rights != "administrator")

    def test_a_certificate_without_a_role_has_no_rights(self):
        address, lockd, point = self.server.address, self.lockd(), self.path("point")
        point.mkdir()
        other = self.world.mkfs("other")
        for name, unit in (("old", ""), ("printer", "/OU=Printers"),
                           ("typo", "/OU=plumeria-readonly")):
            directory = self.issue_with_openssl(name, unit)
            self.assertIn("without rights", run(PLUMERIA, "cert", "list", directory).stdout)
            self.assertRaisesRegex(AssertionError, "names no role", run,
                                   PLUMERIA, "cert", "renew", self.path("ca"), directory)
            for words, after in ((("status", address), ()), (("status", lockd), ()),
                                 (("snapshot", "list", address), ()),
                                 (("mount", address, point, "-o", "ro"), ()),
                                 (("lock", "shared", "n", "--store", address), ("--", "true")),
                                 (("serve", other, "--listen", "127.0.0.1:0"), ())):
                with self.subTest(name=name, words=words):
                    done = self.command(name, *words, after=after)
                    self.assertNotEqual(done.returncode, 0)
                    self.assertRegex(done.stderr + done.stdout, "names no role.*cert issue")
        self.assertIn("the certificate of old names no role", self.server.messages())

    def test_a_command_uses_the_certificate_of_the_mount_that_it_is_given(self):
        point = self.mount("writer").path
        for environment in (os.environ, {**os.environ, "PLUMERIA_TLS": str(self.path("reader"))}):
            run(PLUMERIA, "snapshot", "create", point, "a", env=environment)
            run(PLUMERIA, "fsck", "--snapshot", "a", point, env=environment)
            run(PLUMERIA, "lock", "exclusive", "n", "--store", point, "--", "true", env=environment)
            run(PLUMERIA, "locks", "--store", point, env=environment)
            self.assertRefused(run(PLUMERIA, "snapshot", "delete", point, "a", env=environment,
                                   check=False), "read-write")
            self.assertEqual(self.command("admin", "snapshot", "delete", point, "a").returncode, 0)

    @harness.stops_daemons
    def test_only_administrators_evict_also_a_mount_that_hangs(self):
        reader, admin = self.mount("reader"), self.mount("admin")
        self.assertRefused(run(PLUMERIA, "evict", reader.path, check=False), "read-only")
        self.assertRefused(self.command("writer", "evict", reader.path), "read-write")
        self.assertIn(str(admin.path), self.command("reader", "top", self.server.address,
                                                    "--json", "--count", "1").stdout)
        lease = admin.status()["mount"]["lease"]["number"]
        admin.signal(signal.SIGSTOP)
        run(PLUMERIA, "evict", admin.path, "--now")
        self.assertRegex(self.server.messages(), f"audit: evict lease={lease} .*by admin .*: done")

    def test_a_key_that_others_can_read_is_refused(self):
        for mode in (0o640, 0o604):
            for key in ("reader/node.key", "ca/ca.key"):
                self.path(key).chmod(mode)
            for done in (self.command("reader", "status", self.server.address),
                         run(PLUMERIA, "cert", "issue", self.path("ca"), self.path("next"),
                             check=False)):
                self.assertEqual((done.returncode, done.stderr.count("chmod 600")), (2, 1))
        self.assertFalse(self.path("next").exists())

    def test_a_read_only_secret_may_have_a_group(self):
        """Kubernetes' fsGroup and systemd's credentials give a key the mode 440."""
        directory = self.path("reader")
        for mode, refusal in ((0o440, ""), (0o644, "defaultMode: 0400")):
            (directory / "node.key").chmod(mode)
            run("mount", "--bind", "-o", "ro", directory, directory)
            done = self.command("reader", "status", self.server.address)
            run("umount", directory)
            self.assertEqual(done.returncode, 2 if refusal else 0, done.stderr)
            self.assertIn(refusal, done.stderr)


class Table(Certified):
    """harness/rights_table.py at a server. pool/rights_test.py has the other kind of store."""
    certificates = {"r": "reader", "w": "writer", "a": "server"}

    def serve_in_the_clear(self):
        """Returns the address, and the lease of a mount."""
        for directory in (self.world.directory.parent, self.world.directory):
            directory.chmod(0o755)
        server = self.world.serve(self.world.mkfs("clear", "--log-size", "1M"))
        run(PLUMERIA, "snapshot", "create", server.address, "s")
        return server.address, self.world.mount(server, "m").status()["mount"]["lease"]["number"]

    def test_it_is_complete(self):
        def numbers(pattern, source):
            return set(map(int, re.findall(pattern, (TREE / "src" / source).read_text())))

        def first_column(rows):
            return {row[0] for row in rows}

        self.assertEqual(first_column(rights_table.COMMANDS + rights_table.DIRECT_COMMANDS
                                      + rights_table.MOUNT_COMMANDS),
                         set(commands()) - rights_table.LOCAL_COMMANDS)
        self.assertEqual(first_column(rights_table.LOCK_ITEMS),
                         numbers(r"ItemType type\{(\d+),", "schema/lock/messages.h")
                         & set(range(65)))
        self.assertEqual(first_column(rights_table.DISK_OPERATIONS),
                         numbers(r"(?m)^  \w+ = (\d+),", "virtual_disk/disk/wire.h"))

    def test_messages(self):
        mount = self.mount("admin")
        lease = mount.status()["mount"]["lease"]["number"]
        for role, name in self.certificates.items():
            rights_table.check_messages(self, self.client(name), role, lease)
        (mount / "f").touch()
        self.assertEqual(mount.status()["mount"]["rejoins"], 0)

        address, lease = self.serve_in_the_clear()
        os.seteuid(NOBODY)
        try:
            client = wire.Client(address, None)
        finally:
            os.seteuid(0)
        self.addCleanup(client.close)
        rights_table.check_messages(self, client, "u", lease)

    def test_commands_of_mounts(self):
        mounts = {role: self.mount(name) for role, name in self.certificates.items()}
        (mounts["w"] / "first").mkdir()  # The store's first quota needs no administrator.
        run(PLUMERIA, "quota", "set", mounts["w"] / "first", "--bytes", "1G")
        rights_table.check_mount_commands(self, self.server.address, mounts)

    @harness.slow
    def test_commands(self):
        stream, revoked = rights_table.make_stream(self, self.store), "0123456789abcdef"
        launchers = {role: ("env", f"PLUMERIA_TLS={self.path(name)}")
                     for role, name in self.certificates.items()}
        lease = self.mount("admin").status()["mount"]["lease"]["number"]
        rights_table.check_commands(self, rights_table.COMMANDS, launchers, at=self.server.address,
                                    lease=lease, revoked=revoked)
        address, lease = self.serve_in_the_clear()
        rights_table.check_commands(self, rights_table.COMMANDS, {"u": AS_NOBODY}, at=address,
                                    lease=lease, revoked=revoked)
        unused = self.world.mkfs("unused", "--log-size", "1M")
        run(PLUMERIA, "snapshot", "create", unused, "s")
        rights_table.check_commands(self, rights_table.DIRECT_COMMANDS, {"u": AS_NOBODY, "a": ()},
                                    stream, at=unused, authority=self.path("ca"))


class Revocation(Certified):
    def assertShutOut(self, name, address):
        done = self.command(name, "status", address)
        self.assertNotEqual(done.returncode, 0)
        self.assertIn("revoked", done.stderr)

    def test_a_machine_is_out_at_once_everywhere_and_for_good(self):
        member = self.lockd()
        revoked, other = self.mount("writer"), self.mount("admin")
        (revoked / "f").write_text("synced")
        run(PLUMERIA, "sync", revoked.path)
        lease = revoked.status()["mount"]["lease"]["number"]
        connections = [self.client("writer"), self.client("writer", member)]
        done = self.command("admin", "cert", "revoke", self.server.address, self.path("writer"),
                            "--json")
        self.assertEqual(json.loads(done.stdout)["ended_leases"], [lease])
        self.assertEqual((other / "f").read_text(), "synced")
        self.assertErrno(errno.EIO, os.mkdir, revoked / "d")
        for connection in connections:
            self.assertRaises(ConnectionError, connection.read, 1)
        self.assertShutOut("writer", self.server.address)
        self.assertShutOut("writer", member)
        self.assertIn(f"audit: cert revoke {self.id_of('writer')} by admin", self.server.messages())
        run(PLUMERIA, "umount", revoked.path, check=False, timeout=30)
        revoked.wait()

        self.server.kill()
        self.server = self.serve(port=self.server.port)
        self.assertShutOut("writer", self.server.address)
        self.assertShutOut("writer", self.lockd())
        self.assertEqual(self.status()["revoked_certificates"], [self.id_of("writer")])
        (other / "g").touch()

    def test_the_command_under_a_lock_is_ended(self):
        holder = subprocess.Popen(
            [PLUMERIA, "lock", "shared", "n", "--store", self.server.address, "--tls",
             self.path("reader"), "--", "sh", "-c", "echo; exec sleep 600"],
            stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        with holder:
            self.addCleanup(holder.kill)
            holder.stdout.readline()
            run(PLUMERIA, "cert", "revoke", self.store, self.path("reader/node.crt"))
            self.assertEqual(holder.wait(30), 7)

    def test_a_mount_goes_on_with_a_new_certificate(self):
        mount = self.mount("writer")
        run(PLUMERIA, "cert", "revoke", self.store, self.path("writer"))
        self.assertErrno(errno.EIO, os.mkdir, mount / "d")
        self.assertEqual(mount.status()["mount"]["lease"]["state"], "lost")
        shutil.rmtree(self.path("writer"))
        self.issue("writer", "--rights", "read-write")
        self.eventually(lambda: mount.status()["mount"]["rejoins"] == 1, 60, "it joins again")
        os.mkdir(mount / "d")

    def test_a_lost_certificate_is_revoked_by_its_id_while_the_store_is_not_served(self):
        run(PLUMERIA, "snapshot", "create", self.store, "before")
        self.server.stop()
        shutil.move(self.path("reader"), self.path("stolen"))
        issued = json.loads(run(PLUMERIA, "cert", "list", self.path("ca"), "--json").stdout)
        run(PLUMERIA, "cert", "revoke", self.store,
            *(one["id"] for one in issued if one["name"] == "reader"))
        run(PLUMERIA, "fsck", "--repair", self.store)
        run(PLUMERIA, "snapshot", "rollback", self.store, "before")
        self.assertShutOut("stolen", self.serve().address)

    def test_revocations_travel_with_streams_and_none_is_undone(self):
        original, copy = self.store, self.path("copy")

        def back_up(name, *since):
            run("bash", "-o", "pipefail", "-c",
                'p=$0 copy=$1; shift; "$p" snapshot send "$@" | "$p" snapshot receive "$copy"',
                PLUMERIA, copy, original, name, *since)

        for name in ("early", "late", "of_copy"):
            self.issue(name)
        run(PLUMERIA, "cert", "revoke", original, self.path("early"))
        run(PLUMERIA, "snapshot", "create", original, "monday")
        back_up("monday")
        run(PLUMERIA, "cert", "revoke", copy, self.path("of_copy"))
        run(PLUMERIA, "cert", "revoke", original, self.path("late"))
        run(PLUMERIA, "snapshot", "create", original, "tuesday")
        back_up("tuesday", "--since", "monday")
        run(PLUMERIA, "snapshot", "rollback", copy, "monday")
        self.store = copy
        address = self.serve().address
        for name in ("early", "late", "of_copy"):
            self.assertShutOut(name, address)
        self.assertEqual(self.command("reader", "status", address).returncode, 0)

    def test_a_name_will_do_and_the_list_marks_it(self):
        def cert(*words):
            return run(PLUMERIA, "cert", *words, cwd=self.world.directory, check=False)

        def marked(*options):
            listed = json.loads(cert("list", "ca", "--json", *options).stdout)
            return [one["name"] for one in listed if one["revoked"]]

        mount = self.mount("writer")
        run(PLUMERIA, "cert", "revoke", self.store, "writer")
        self.assertErrno(errno.EIO, os.mkdir, mount / "d")
        self.assertEqual(marked("--store", self.store), ["writer"])
        self.issue("laptop.old")
        self.issue("laptop.new")
        self.assertIn(self.id_of("laptop.new"), cert("revoke", self.store, "laptop").stderr)
        for whom in ("laptop.old", "laptop"):
            self.assertEqual(cert("revoke", self.store, whom).returncode, 0)
        self.assertShutOut("laptop.new", self.server.address)
        self.assertEqual(cert("list", "ca").stdout.count("laptop  (revoked)"), 2)
        self.assertIn("is revoked", cert("renew", "ca", "laptop").stderr)
        mount.kill()
        self.server.stop()
        self.assertIn("server's own", cert("revoke", self.store, "server").stderr)
        self.assertEqual(marked("--store", self.store), ["laptop", "laptop", "writer"])

    def test_a_name_is_not_taken_for_the_directory_of_a_replacement(self):
        self.path("writer").rename(self.path("stolen"))
        self.issue("writer")
        done = run(PLUMERIA, "cert", "revoke", self.store, "writer", cwd=self.world.directory,
                   check=False)
        self.assertIn(self.id_of("stolen"), done.stderr)
        self.assertEqual(self.status()["revoked_certificates"], [])

    def test_a_take_over_with_a_target_changes_to_the_certificate_of_the_environment(self):
        mount = self.mount("writer")
        for target, shown in (([], "writer"), ([self.server.address], "admin")):
            run("env", f"PLUMERIA_TLS={self.path('admin')}", PLUMERIA, "mount", "--take-over",
                *target, mount.path)
            self.assertEqual(mount.status()["certificate"]["id"], self.id_of(shown))
        run(PLUMERIA, "umount", mount.path)

    def test_a_server_that_has_a_new_certificate_gives_the_old_one_up(self):
        self.path("server").rename(self.path("former"))
        self.issue("server", "127.0.0.1", "--rights", "administrator")
        run(PLUMERIA, "cert", "revoke", self.store, self.path("former"))
        self.lockd()

    def test_mistakes(self):
        at = self.server.address
        self.assertRefused(self.command("writer", "cert", "revoke", at, self.path("admin")),
                           "read-write")
        for store, certificate, words in ((at, self.path("admin"), "itself uses"),
                                          (at, "node7", "cert list"),
                                          (at, self.path("server"), "server's own"),
                                          (at, "127.0.0.1", "server's own"),
                                          (self.store, self.id_of("server"), "server's own"),
                                          (at, self.path("ca/ca.crt"), "an authority"),
                                          (self.path("ca"), self.path("reader"), "name the store")):
            done = self.command("admin", "cert", "revoke", store, certificate)
            self.assertEqual(done.returncode, 2, done.stderr)
            self.assertIn(words, done.stderr)
        self.assertEqual(self.status()["revoked_certificates"], [])


class Renewal(Certified):
    def renew(self, whom):
        return json.loads(run(PLUMERIA, "cert", "renew", self.path("ca"), whom, "--days", 20_000,
                              "--json", umask=0o077).stdout)

    def test_running_daemons_take_it(self):
        mount = self.mount("writer")
        before = mount.status()["certificate"]
        renewed = self.renew("writer")
        shutil.copy(renewed["file"], self.path("writer/node.crt"))
        self.assertGreater(renewed["expires"], before["expires"])
        self.assertEqual(mount.status()["certificate"],
                         before | {key: renewed[key] for key in ("expires", "authority_expires")})

        self.renew(self.path("server"))
        file = self.path("server/node.crt")
        self.assertEqual(file.stat().st_mode & 0o777, 0o644)
        self.eventually(lambda: ssl.get_server_certificate(("127.0.0.1", self.server.port))
                        == file.read_text(), 10, "shown")
        self.server.stop()
        self.serve(port=self.server.port)
        (mount / "f").touch()
        self.assertEqual(mount.status()["mount"]["rejoins"], 0)

    def test_a_foreign_certificate_is_neither_renewed_nor_taken_while_the_old_one_works(self):
        own = self.id_of("server")
        shutil.rmtree(self.path("server"))
        run(PLUMERIA, "cert", "init", self.path("other"))
        run(PLUMERIA, "cert", "issue", self.path("other"), self.path("server"), "127.0.0.1",
            "--rights", "administrator")
        self.assertRaisesRegex(AssertionError, "another authority", self.renew, self.path("server"))
        self.assertEqual(self.world.status(self.store)["certificate"]["id"], own)


class Strangers(Certified):
    def connect(self):
        return socket.create_connection((self.server.host, self.server.port), timeout=30)

    def test_they_cannot_fill_the_log(self):
        for _ in range(1000):
            with self.connect() as stranger:
                stranger.sendall(b"garbage garbage\n")
        self.assertEqual(self.command("admin", "status", self.server.address).returncode, 0)
        self.assertLess(self.server.messages().count("\n"), 100)

    def test_they_cannot_keep_a_mount_out(self):
        self.server.stop()
        limit = ("prlimit", "--nofile=256", PLUMERIA)
        self.server = type("Limited", (harness.Server,), {"command": limit})(
            self.world, self.store, options=("--tls", self.path("server")))
        for _ in range(500):
            self.addCleanup(self.connect().close)
        # Unlike a mount, this command does not try again, so it cannot just outwait them.
        self.assertEqual(self.command("admin", "status", self.server.address).returncode, 0)
        (self.mount("writer") / "f").touch()


if __name__ == "__main__":
    harness.main()
