#!/usr/bin/env python3
"""Nobody talks without TLS where strangers could join in, unless it was told to."""
import errno
import json
import os
import pathlib
import sys
from unittest import mock

import harness
from harness import PLUMERIA, run
from harness.machines import Network

# Its library call fails as it does in a unit without AF_NETLINK.
WITHOUT_NETLINK = """
#include <errno.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>
int socket(int family, int type, int protocol) {
  if (family != AF_NETLINK) return syscall(SYS_socket, family, type, protocol);
  errno = EAFNOSUPPORT;
  return -1;
}
"""


@harness.not_on_a_pool("a pool's coordinator always uses TLS")
class Cleartext(harness.Case):
    def serve_remotely(self):
        network = Network()
        self.addCleanup(network.close)
        del os.environ["PLUMERIA_INSECURE"]
        self.disk1, self.node7 = network.machine(), network.machine()
        with self.disk1:
            return self.world.serve(self.world.mkfs(), host="0.0.0.0")

    def test_a_server_on_the_network_needs_insecure(self):
        server = self.serve_remotely()
        address = f"{self.disk1.address}:{server.port}"
        point = self.world.directory / "point"
        point.mkdir()
        with self.node7:
            done = run(PLUMERIA, "mount", address, point, "-f", check=False, timeout=20)
            self.assertRegex(done.stderr, "--tls.*--insecure")
            for words in (["status", address], ["snapshot", "list", address], ["locks", address],
                          ["top", address, "--json"],
                          ["lock", "shared", "n", "--store", address, "--", "true"]):
                done = run(PLUMERIA, *words, check=False, timeout=20)
                self.assertNotEqual(done.returncode, 0, words)
                self.assertRegex(done.stderr, "--tls.*--insecure", words)
                run(PLUMERIA, words[0], "--insecure", *words[1:])
            mount = self.world.mount(address, "m", "-o", "insecure")
            mount.take_over()
            (mount / "f").write_text("x")
            run(PLUMERIA, "snapshot", "create", mount.path, "monday")
            # The mount vouches for its own server only.
            done = run(PLUMERIA, "lock", "shared", "n", "--store", mount.path, "--",
                       PLUMERIA, "status", f"{self.node7.address}:1", check=False)
            self.assertIn("--insecure", done.stderr)

    def test_the_library_needs_the_variable(self):
        server = self.serve_remotely()
        program = ("import ctypes, sys; client = ctypes.byref(ctypes.c_void_p()); "
                   "library = ctypes.CDLL(sys.argv[1]); "
                   "sys.exit(library.plumeria_lock_open(client, sys.argv[2].encode(), None))")
        library = pathlib.Path(PLUMERIA).resolve().parent / "libplumeria-lock.so"
        for variables, code in (({}, errno.EPROTO), ({"PLUMERIA_INSECURE": "0"}, errno.EPROTO),
                                ({"PLUMERIA_INSECURE": "1"}, 0)):
            with self.node7:
                done = run(sys.executable, "-c", program, library,
                           f"{self.disk1.address}:{server.port}", env=variables, check=False)
            self.assertEqual(done.returncode, code, done.stderr)

    def test_a_mount_on_loopback_follows_its_server_to_further_lock_servers(self):
        server = self.serve_remotely()
        with self.node7:
            member = f"{self.node7.address}:7412"
            harness.Process(self.world, "lockd", "lockd", f"{self.disk1.address}:{server.port}",
                            "--foreground", *harness.listen_at(member))
        with self.disk1:
            def share():
                done = run(PLUMERIA, "status", member, "--insecure", "--json", check=False)
                return json.loads(done.stdout)["member"] if done.returncode == 0 else {}

            self.eventually(lambda: share().get("groups"), 30, "it gets a share")
            mount = self.world.mount(f"{harness.LOOPBACK}:{server.port}", "m")
            for number in range(100):
                (mount / str(number)).mkdir()
            self.assertGreater(share()["grants"], 0)

    def test_a_server_that_cannot_tell_users_apart_does_not_start(self):
        source, library = self.world.directory / "socket.c", self.world.directory / "socket.so"
        source.write_text(WITHOUT_NETLINK)
        run("cc", "-shared", "-fPIC", "-o", library, source)
        address = f"{harness.LOOPBACK}:{harness.free_port()}"
        store = self.world.mkfs()
        with mock.patch.dict(os.environ, LD_PRELOAD=str(library)):
            done = run(PLUMERIA, "serve", store, "-f", "--listen", address, check=False, timeout=20)
            self.assertEqual(done.returncode, 1)
            self.assertRegex(done.stderr, "tcp_diag.*unix:PATH.*--tls and --insecure")
            harness.Process(self.world, "serve", "serve", store, "-f", "--listen", address,
                            "--insecure")
            run(PLUMERIA, "snapshot", "list", address, "--insecure")


if __name__ == "__main__":
    harness.main()
