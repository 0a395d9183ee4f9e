#!/usr/bin/env python3
"""Certificates between real processes: which peers may connect, and what error the others get."""
import errno
import os
import pathlib
import shutil
import socket
import ssl
import subprocess
import sys

import harness
from crash import lockd_test
from harness import PLUMERIA, run


class Security(harness.Case):
    def setUp(self):
        super().setUp()
        for authority in ("ca", "foreign"):
            run(PLUMERIA, "cert", "init", self.directory(authority))
        self.issue("ca", "server", "127.0.0.1", "localhost")
        self.issue("ca", "client")
        self.issue("foreign", "stranger")

    def directory(self, name):
        return self.world.directory / name

    def issue(self, authority, name, *names):
        run(PLUMERIA, "cert", "issue", self.directory(authority), self.directory(name), *names,
            "--rights", "administrator")

    def serve(self, **options):
        os.environ["PLUMERIA_TLS"] = str(self.directory("server"))
        self.addCleanup(os.environ.pop, "PLUMERIA_TLS")
        return self.world.serve(self.world.mkfs(), **options)

    def lock(self, address, identity, **options):
        environment = {**os.environ, "PLUMERIA_STORE": address}
        del environment["PLUMERIA_TLS"]
        if identity:
            environment["PLUMERIA_TLS"] = str(self.directory(identity))
        return run(PLUMERIA, "lock", "exclusive", "n", "--", "true", env=environment, check=False,
                   **options)

    def test_only_machines_of_one_authority_get_in(self):
        server = self.serve()
        self.assertEqual(self.lock(server.address, "client").returncode, 0)
        for identity, reason in (("stranger", "TLS: "), (None, "TLS: wrong version number")):
            before = server.messages().count(reason)
            done = self.lock(server.address, identity)
            self.assertEqual(done.returncode, 5, done.stderr)
            self.assertGreater(server.messages().count(reason), before)
        self.assertEqual(self.lock(server.address, "client").returncode, 0)

    def test_a_snapshot_is_checked_through_its_server(self):
        server = self.serve()
        run(PLUMERIA, "snapshot", "create", server.address, "monday")
        run(PLUMERIA, "fsck", "--snapshot", "monday", server.address)

    def test_who_speaks_tls_needs_a_certificate_all_the_same(self):
        server = self.serve()
        before = server.messages().count("TLS: ")
        host, port = server.address.rsplit(":", 1)
        context = ssl.create_default_context(cafile=str(self.directory("ca") / "ca.crt"))
        with socket.create_connection((host, int(port)), timeout=10) as plain:
            # The client's half of the handshake may end before it is refused.
            with self.assertRaises((ssl.SSLError, ConnectionError)):
                with context.wrap_socket(plain, server_hostname=host) as encrypted:
                    if not encrypted.recv(1):
                        raise ConnectionError("closed")
        harness.wait_until(lambda: server.messages().count("TLS: ") > before, 10, "a line about it")

    @harness.timed
    def test_a_certificate_that_is_missing_is_told(self):
        """At once, by every command, on whichever side it is missing."""
        clear = self.world.serve(self.world.mkfs("clear"))
        without = dict(os.environ)
        encrypted = self.serve()
        point = self.directory("m")
        point.mkdir()
        for server, identity, words in (
                (encrypted, [], ("speaks TLS", "no certificate", "--tls")),
                (encrypted, ["--tls", self.directory("stranger")], ("TLS: ",)),
                (clear, ["--tls", self.directory("client")], ("without TLS", "leave out --tls"))):
            for command in (["status", server.address], ["mount", server.address, point],
                            ["lock", "shared", "n", "--store", server.address]):
                rest = ["--", "true"] if command[0] == "lock" else []
                done = run(PLUMERIA, *command, *identity, *rest, env=without, check=False,
                           timeout=harness.limit(8))
                self.assertEqual(done.returncode, 5, done.stderr)
                for word in (server.address, *words):
                    self.assertIn(word, done.stderr, command)

    def test_the_library_tells_a_missing_certificate_from_a_missing_server(self):
        server = self.serve()
        library = pathlib.Path(PLUMERIA).parent / "libplumeria-lock.so"
        program = ("import ctypes, sys; client = ctypes.byref(ctypes.c_void_p()); "
                   "library = ctypes.CDLL(sys.argv[1]); "
                   "sys.exit(library.plumeria_lock_open(client, sys.argv[2].encode(), None))")
        done = run(sys.executable, "-c", program, library, server.address, env={}, check=False)
        self.assertEqual(done.returncode, errno.EPROTO, done.stderr)

    def test_a_file_system(self):
        server = self.serve()
        os.environ["PLUMERIA_TLS"] = str(self.directory("client"))
        one, other = self.world.mount(server.address, "a"), self.world.mount(server.address, "b")
        data = os.urandom(9 << 20)
        (one.path / "file").write_bytes(data)
        self.assertEqual((other.path / "file").read_bytes(), data)
        self.assertEqual(server.status()["server"]["expired"], 0)

    def test_a_mount_that_is_refused_reads_its_certificate_again(self):
        server, point = self.serve(lease=60), self.directory("m")
        point.mkdir()
        run(PLUMERIA, "mount", server.address, point, "--tls", "client", "--log", "log",
            cwd=self.world.directory)
        self.world.cleanups.append(lambda: harness.clean_up_after_death(self.directory("run")))
        server.stop()
        for name in ("server", "client"):
            shutil.rmtree(self.directory(name))
        self.issue("foreign", "server", "127.0.0.1")
        server = self.world.serve(server.store, port=server.port, lease=60)
        self.eventually(lambda: server.messages().count("TLS: ") > 1, 20, "it keeps the old one")
        self.issue("foreign", "client")
        run(PLUMERIA, "umount", point, "--timeout", "30")

    def test_a_server_does_not_ask_a_mount_of_its_own_for_its_certificate(self):
        self.directory("a").mkdir()
        self.issue("ca", "a/tls", "127.0.0.1")
        server = self.world.serve(self.world.mkfs(), options=("--tls", self.directory("a/tls")))
        os.environ["PLUMERIA_TLS"] = str(self.directory("client"))
        self.addCleanup(os.environ.pop, "PLUMERIA_TLS")
        mount = self.world.mount(server.address, "a", "-o", "nonempty")
        (self.world.mount(server.address, "b") / "takes the lock").touch()
        run(PLUMERIA, "status", server.address, env={}, check=False)
        server.status()
        self.assertEqual(os.listdir(mount.path), ["takes the lock"])
        self.assertIn("lies on a Plumeria mount", server.messages())

    def test_a_certificate_near_its_end_is_told(self):
        self.assertNotIn("expire", self.serve().messages())
        self.issue("ca", "brief", "127.0.0.1", "--days", "29")
        server = self.world.serve(self.world.mkfs("other"),
                                  options=("--tls", self.directory("brief")))
        self.assertIn("expires within 30 days", server.messages())

    def test_another_lock_server(self):
        server = self.serve()
        other = harness.LockServer(self.world, server, "lockd")
        os.environ["PLUMERIA_TLS"] = str(self.directory("client"))
        one, another = self.world.mount(server.address, "a"), self.world.mount(server.address, "b")
        lockd_test.wait_for_shares(server, other)
        for i in range(20):
            (one.path / f"f{i}").write_text("one")
            self.assertEqual((another.path / f"f{i}").read_text(), "one")
        self.assertGreater(self.world.status(other.address)["member"]["grants"], 0)

    def test_no_server_begins_with_a_certificate_that_nobody_would_believe(self):
        server = self.serve()
        self.issue("ca", "elsewhere", "192.0.2.9")
        lockd = ["lockd", "--store", server.address]
        for command, identity in ((lockd, "client"), (lockd, "elsewhere"),
                                  (["serve", self.world.mkfs("other")], "client")):
            done = run(PLUMERIA, *command, "--listen", "127.0.0.1:0", "--foreground", "--tls",
                       self.directory(identity), check=False, timeout=20)
            self.assertEqual(done.returncode, 2, done.stderr)
            self.assertIn("cert issue", done.stderr)

    def test_nothing_listens_in_the_clear_by_mistake(self):
        store = self.world.mkfs()
        port = harness.free_port()
        done = run(PLUMERIA, "serve", store, "--listen", f"0.0.0.0:{port}", "--foreground",
                   check=False)
        self.assertEqual(done.returncode, 1)
        self.assertIn("--insecure", done.stderr)
        server = subprocess.Popen([PLUMERIA, "serve", store, "--listen", f"0.0.0.0:{port}",
                                   "--foreground", "--insecure"], stderr=subprocess.DEVNULL)
        self.addCleanup(server.wait, 20)
        self.addCleanup(server.terminate)
        harness.wait_until(lambda: run(PLUMERIA, "status", f"127.0.0.1:{port}",
                                       check=False).returncode == 0, 20, "it serves")

    def test_host_names_may_be_long_but_are_ascii(self):
        self.issue("ca", "long", "a" * 60 + ".example")
        done = run(PLUMERIA, "cert", "issue", self.directory("ca"), self.directory("odd"),
                   "a" * 63 + "é", "--rights", "administrator", check=False)
        self.assertIn("host name", done.stderr)

    def test_mistakes(self):
        done = run(PLUMERIA, "status", "127.0.0.1:1", "--tls", "/none", check=False)
        self.assertEqual(done.returncode, 2)
        self.assertIn("/none/ca.crt", done.stderr)
        done = run(PLUMERIA, "cert", "init", self.directory("ca"), check=False)
        self.assertEqual(done.returncode, 1)


if __name__ == "__main__":
    harness.main()
