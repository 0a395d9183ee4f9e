#!/usr/bin/env python3
"""What unprivileged users can do to the stores, servers and mounts that root runs on their machine.
"""
import errno
import os
import pathlib
import shutil
import socket
import struct
import subprocess
import time
from unittest import mock

import harness
from harness import NOBODY, PLUMERIA, nobody, run, wire

AS_NOBODY = ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups"]


def race_for_a_name(side, directories, seconds):
    """User nobody moves its file to a name and back. Root creates a file of that name when it is
    free."""
    os.chdir(directories[side])
    end = time.monotonic() + seconds
    if side == 0:
        os.setuid(NOBODY)
        os.mknod("mine")
    while time.monotonic() < end:
        try:
            if side == 0:
                os.rename("mine", "name")
                os.rename("name", "mine")
            else:
                with open("name", "xb") as file:
                    time.sleep(0.005)
                    assert os.fstat(file.fileno()).st_nlink == 1, "root's file was replaced"
                os.unlink("name")
        except (PermissionError, FileExistsError):
            pass
        time.sleep(0.001)


def enter_while_root_changes(side, directories, has_entered):
    """A revoke can overtake the reply that tells the kernel the mode of the root."""
    if side == 0:
        os.setuid(NOBODY)
        try:
            os.chdir(directories[0])
        finally:
            has_entered.set()
    while not has_entered.is_set():
        os.utime(directories[1])


class LocalUsers(harness.Case):
    def setUp(self):
        super().setUp()
        self.addCleanup(os.umask, os.umask(0o022))
        for directory in (self.world.directory.parent, self.world.directory):
            directory.chmod(0o755)
        self.user_plumeria = [*AS_NOBODY, shutil.copy(PLUMERIA, self.world.directory)]

    @harness.slow
    def test_the_first_call_at_a_new_mount_of_a_busy_store_is_not_refused(self):
        server = self.world.serve(self.world.mkfs())
        busy = self.world.mount(server, "busy")
        for number in range(20):
            new = self.world.mount(server, f"new{number}")
            harness.together(enter_while_root_changes, (new.path, busy.path), harness.fork.Event())
            new.umount()

    def test_a_user_can_open_no_file_of_a_store(self):
        (self.world.directory / "store").mkdir()
        store = self.world.mkfs()
        mount = self.world.mount(store, "m")
        (mount / "f").write_bytes(bytes(100_000))
        run(PLUMERIA, "snapshot", "create", mount.path, "monday")
        mount.umount()
        self.assertNotIn("other users", mount.messages())
        paths = list(store.rglob("*"))
        with nobody():
            for path in paths:
                self.assertErrno(errno.EACCES, os.open, path, os.O_RDONLY)
        run("chmod", "-R", "a+rX", store)
        self.assertIn("now closed to them", self.world.mount(store, "m").messages())
        with nobody():
            for path in paths:
                self.assertErrno(errno.EACCES, os.open, path, os.O_RDONLY)

    def test_of_a_server_on_loopback_a_user_gets_locks_and_not_the_disk(self):
        server = self.world.serve(self.world.mkfs())
        run(PLUMERIA, "snapshot", "create", server.address, "monday")
        for command in (["snapshot", "delete", server.address, "monday"],
                        ["fsck", "--snapshot", "monday", server.address]):
            done = run(*self.user_plumeria, *command, check=False)
            self.assertNotEqual(done.returncode, 0)
            self.assertIn("for root and the server's user", done.stderr)
            self.assertIn("not permitted", done.stderr)
        done = run(*self.user_plumeria, "locks", "--store", server.store, check=False,
                   env={"PATH": os.environ["PATH"]})
        self.assertIn("HOST:PORT", done.stderr)
        run(*self.user_plumeria, "lock", "exclusive", "n", "--store", server.address, "--", "true")
        run(*self.user_plumeria, "status", server.address)
        done = run(*self.user_plumeria, "lockd", "--store", server.address, "--foreground",
                   "--listen", "127.0.0.1:0", "--timeout", 1, check=False, timeout=20)
        self.assertNotEqual(done.returncode, 0)
        self.assertIn("may only take locks of programs", server.messages())

    def test_a_user_who_may_not_ask_is_told_so(self):
        server = self.world.serve(self.world.mkfs())
        mount = self.world.mount(server, "m")
        (mount / "f").touch()
        commands = [[*words, target] for target in (mount.path, mount / "f", server.store)
                    for words in (["top"], ["locks"], ["snapshot", "list"], ["dashboard", "-f"])]
        commands += [["who", mount.path], ["who", mount / "f"], ["evict", mount.path],
                     ["status", server.store], ["status", server.store / "registers/closed"]]
        for command in commands:
            done = run(*self.user_plumeria, *command, check=False, env={"PATH": os.environ["PATH"]})
            self.assertRegex(done.stderr, "not permitted|permission denied", command)
            self.assertEqual(done.returncode, 1, command)

    def test_a_user_is_told_from_root_over_ipv6_too(self):
        address = f"[::1]:{harness.free_port()}"
        harness.Process(self.world, "serve", "serve", self.world.mkfs(), "--foreground",
                        "--listen", address)
        run(PLUMERIA, "snapshot", "list", address)  # It waits for the server.
        done = run(*self.user_plumeria, "snapshot", "list", address, check=False)
        self.assertIn("for root and the server's user", done.stderr)

    def test_unless_it_is_told_to_be_insecure(self):
        server = self.world.serve(self.world.mkfs(), options=["--insecure"])
        run(*self.user_plumeria, "snapshot", "create", server.address, "monday")

    def test_a_user_cannot_take_the_place_of_a_server_that_is_away(self):
        server = self.world.serve(self.world.mkfs())
        mount = self.world.mount(server, "m")
        server.stop()
        run("chown", "-R", NOBODY, server.store)
        impostor = subprocess.Popen([*self.user_plumeria, "serve", server.store, "--foreground",
                                     "--listen", server.address], stderr=subprocess.DEVNULL)
        self.addCleanup(impostor.wait, 20)
        self.addCleanup(impostor.kill)
        self.eventually(lambda: "belongs to another user" in mount.messages(), 20, "it refuses")
        run(*self.user_plumeria, "snapshot", "list", server.address)  # The user's server allows it.

    def serve_as_user(self, home, listen, *options):
        """Returns the path of a store that the user nobody serves at this address."""
        run("install", "-d", "-o", NOBODY, home)
        environment = {**os.environ, "PLUMERIA_RUN": str(home / "run")}
        run(*self.user_plumeria, "mkfs", home / "store", "--log-size", "1M", env=environment)
        server = subprocess.Popen([*self.user_plumeria, "serve", home / "store", "--foreground",
                                   "--listen", listen, *options],
                                  stderr=subprocess.DEVNULL, env=environment)
        self.addCleanup(server.wait, 20)
        self.addCleanup(server.kill)
        run(*self.user_plumeria, "snapshot", "list", listen, env=environment)  # It waits.
        return home / "store"

    def test_root_uses_the_server_of_a_user_only_if_it_names_that_user(self):
        point, port = self.world.directory / "point", harness.free_port()
        point.mkdir()
        run("ip", "address", "add", "192.0.2.7/32", "dev", "lo")  # in this program's namespace
        self.addCleanup(run, "ip", "address", "delete", "192.0.2.7/32", "dev", "lo")
        homes = [self.world.directory / f"home{number}" for number in range(4)]
        for home, address in zip(homes, (f"127.0.0.1:{port}", f"[::1]:{port}",
                                         f"unix:{homes[2]}/socket", f"192.0.2.7:{port}")):
            is_remote = address.startswith("192")
            if is_remote:
                self.enterContext(mock.patch.dict(os.environ, PLUMERIA_INSECURE="1"))
            self.serve_as_user(home, address, *["--insecure"] * is_remote)
            for command in (["mount", address, point, "-f"], ["status", address],
                            ["snapshot", "create", address, "s"],
                            ["lock", "exclusive", "n", "--store", address, "--", "true"],
                            ["mount", address, point, "-f", "-o", "server-user=1"]):
                done = run(PLUMERIA, *command, check=False, timeout=20)
                self.assertNotEqual(done.returncode, 0, command)
                self.assertIn(f"--server-user {NOBODY}", done.stderr, command)
            run(PLUMERIA, "status", address, env={**os.environ, "PLUMERIA_SERVER_USER": "nobody"})
            mount = self.world.mount(address, f"{home.name}.m", "-o", "server-user=nobody")
            (mount / "f").write_text("trusted")
            mount.take_over()
            run(PLUMERIA, "snapshot", "create", mount.path, "s")
            self.assertEqual((mount / ".snapshots/s/f").read_text(), "trusted")
            mount.umount()
        done = run(PLUMERIA, "status", address, "--server-user", "no such", check=False)
        self.assertIn('no user "no such"', done.stderr)

    def test_a_user_does_not_hide_its_server_by_binding_it_to_a_device(self):
        hello = struct.pack("<8sIIQQQ", b"PLUMERIA", wire.PROTOCOL_VERSION, 0, wire.RELEASE, 0, 0)
        with nobody():
            ear = self.enterContext(socket.socket())
            ear.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"lo")
        ear.bind(("127.0.0.1", 0))
        ear.listen()
        ear.settimeout(20)
        with subprocess.Popen([PLUMERIA, "status", f"127.0.0.1:{ear.getsockname()[1]}"],
                              stderr=subprocess.PIPE, text=True) as command:
            with nobody():
                peer = self.enterContext(ear.accept()[0])
            peer.sendall(hello + struct.pack("<Q", wire.checksum(hello)))
            self.assertIn(f"another user ({NOBODY})", command.communicate(timeout=20)[1])

    def test_root_asks_the_daemons_in_the_directory_of_a_user_that_it_names(self):
        home = self.world.directory / "home"
        store = self.serve_as_user(home, f"unix:{home}/socket")
        told = run(PLUMERIA, "status", store, env={**os.environ, "PLUMERIA_RUN": str(home / "run")})
        self.assertIn(f"unix:{home}/socket", told.stdout)

    def test_the_sticky_bit_protects_a_file_that_another_mount_has_just_made(self):
        _, a, b = self.world.served_pair()
        a.path.chmod(0o1777)
        harness.together(race_for_a_name, (a.path, b.path), 3)
        (b / "of_root").touch()
        run(*AS_NOBODY, "--inh-caps=+fowner", "--ambient-caps=+fowner", "unlink", a / "of_root")

    def test_a_descriptor_does_not_keep_the_rights_of_an_owner(self):
        _, a, b = self.world.served_pair()
        a.path.chmod(0o777)
        with nobody():
            taken, shared, given = (self.open(a / name, os.O_CREAT)
                                    for name in ("taken", "shared", "given"))
        os.fchown(shared, -1, 5)
        os.chown(b / "taken", 0, -1)
        os.chown(b / "shared", -1, 0)
        os.chown(b / "given", -1, 0)
        for_all = struct.pack("<I" + 3 * "HHi", 2, 1, 7, -1, 4, 7, -1, 32, 7, -1)
        with nobody():
            self.assertErrno(errno.EPERM, os.fchmod, taken, 0o4755)
            self.assertErrno(errno.EPERM, os.fchown, taken, NOBODY, -1)
            self.assertErrno(errno.EPERM, os.setxattr, taken, "system.posix_acl_access", for_all)
            self.assertErrno(errno.EPERM, os.removexattr, taken, "system.posix_acl_access")
            self.assertErrno(errno.EPERM, os.fchown, shared, -1, 5)
            os.fchmod(given, 0o2755)
        self.assertEqual(os.stat(b / "given").st_mode & 0o7777, 0o755)

    def test_the_root_of_a_container_has_the_privileges_of_its_user(self):
        mount = self.world.mount(self.world.serve(self.world.mkfs()), "m")
        mount.path.chmod(0o1777)
        script = "echo; read _; setpriv --reuid=0 --regid=0 --clear-groups sh -ec '%s'" % (
            "touch f; chown 5:5 f; chown 6:6 f; chmod 2755 f; stat -c %a f; rm f")
        with subprocess.Popen(["unshare", "-U", "--keep-caps", "sh", "-c", script], cwd=mount.path,
                              stdin=subprocess.PIPE, stdout=subprocess.PIPE) as container:
            container.stdout.readline()
            for ids in ("uid_map", "gid_map"):
                pathlib.Path(f"/proc/{container.pid}/{ids}").write_text("0 100000 1000")
            self.assertEqual(container.communicate(b"\n", 20)[0], b"2755\n")
        self.assertEqual(container.returncode, 0)

    def test_old_programs_of_a_snapshot_give_a_user_no_privileges(self):
        mount = self.world.mount(self.world.mkfs(), "m")
        run(PLUMERIA, "snapshot", "create", mount.path, "monday")
        both = os.ST_NOSUID | os.ST_NODEV
        for options, flags in (("", both), (",suid", os.ST_NODEV)):
            past = self.world.mount(mount.path, "past", "-o", f"snapshot=monday{options}")
            self.assertEqual(os.statvfs(past.path).f_flag & both, flags)
            past.umount()


if __name__ == "__main__":
    harness.main()
