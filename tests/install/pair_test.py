#!/usr/bin/env python3
"""Two servers under the real Pacemaker and Corosync, set up by the steps of docs/guide/pair.md.

    tests/e2e/run tests/install/pair_test.py bookworm|trixie [CLASS[.TEST]...]

Each server is a container with a loop device of its own over one image, so that the two share no
cache of the file system. The mounts and the management controllers are in the test's namespace.
"""
import contextlib
import os
import pathlib
import shutil
import sys
import tempfile
import threading
import time
from unittest import mock

import container
import harness
import packages
import redfish
from harness import PLUMERIA, host_disk, run
from harness.loads import FsyncLoad, go_on, start_loads
from harness.throwaway import blocks, section

# These are the examples of share/pair.
FLOATING, DEVICE, DIRECTORY = "192.0.2.10", "/dev/disk/by-id/SHARED-DISK", "/srv/home"
SERVERS = {"one": ("192.0.2.11", "192.0.2.21"), "two": ("192.0.2.12", "192.0.2.22")}
ADDRESS, UNIT = f"{FLOATING}:7411", "plumeria-serve@home"
PAUSE_SECONDS_MAX = 20
ROUNDS = 4 if harness.LONG else 1


def steps(title):
    return blocks(section("docs/guide/pair.md", title))


class Server(container.Container):
    def __init__(self, directory, address, image):
        self.loop = pathlib.Path(run("losetup", "--find", "--show", image).stdout.strip())
        # Detaching an open device takes effect at its last close, however the test ends.
        self.held = os.open(self.loop, os.O_RDONLY)
        run("losetup", "--detach", self.loop)
        super().__init__(ROOT, PACKAGE, directory, address, [f"--bind={self.loop}:{DEVICE}"])
        self.has_power, self.crashing = False, threading.Lock()

    def follow(self, commands):
        self.sh("editor() { :; }; scp() { :; }\n" + commands)

    def has_disk(self):
        return os.path.exists(f"/sys/fs/ext4/{self.loop.name}")

    def is_disk_free(self):
        with contextlib.suppress(OSError):
            os.close(os.open(self.loop, os.O_RDONLY | os.O_EXCL))
            return True
        return False

    def switch_on(self):
        self.has_power = True
        self.boot()

    def cut(self):
        run("ip", "link", "set", self.link, "down", check=False)  # It may be gone already.

    def crash(self):
        """No connection is closed, and what its kernel had not written is lost."""
        with self.crashing:
            self.cut()
            if self.has_disk():
                host_disk.shut_down(f"/proc/{self.init}/root{DIRECTORY}", self.loop.stat().st_rdev)
            self.kill()
            harness.wait_until(self.is_disk_free, 30, f"{self.name} releases the disk")

    def switch_off(self):
        self.crash()
        self.has_power = False

    def close(self):
        super().close()
        os.close(self.held)


class Pair(harness.Case):
    seconds = 300 + 200 * ROUNDS

    def setUp(self):
        super().setUp()
        self.image = self.world.directory / "image"
        run("truncate", "--size", "4G", self.image)
        self.authority, client = self.world.directory / "ca", self.world.directory / "client"
        run(PLUMERIA, "cert", "init", self.authority)
        run(PLUMERIA, "cert", "issue", self.authority, client, "--rights", "administrator")
        self.enterContext(mock.patch.dict(os.environ, PLUMERIA_TLS=str(client)))
        self.servers = [self.make_server(name, *addresses) for name, addresses in SERVERS.items()]
        self.follow_the_guide()
        self.a, self.b = (self.world.mount(ADDRESS, name, "-o", "nosyncfs") for name in "ab")
        self.loads = {}  # each with the other mount, on which it is checked
        for name, mount, other in (("a", self.a, self.b), ("b", self.b, self.a)):
            # In the shared directory, each mount keeps wanting the other's locks.
            for load in (*start_loads(mount, name, pause=0.02),
                         FsyncLoad(mount / "shared", prefix=name, pause=0.02)):
                self.addCleanup(load.process.kill)
                self.loads[load] = other

    def make_server(self, name, address, controller):
        server = Server(self.world.directory / name, address, self.image)
        self.addCleanup(server.close)
        self.addCleanup(lambda: harness.has_failed(self) and print(server.messages()))
        run(PLUMERIA, "cert", "issue", self.authority, server.path("/etc/plumeria/tls"), FLOATING,
            "--rights", "administrator")
        answering = redfish.Controller(controller, server, *CONTROLLERS_TLS)
        self.addCleanup(answering.server_close)
        self.addCleanup(answering.shutdown)
        server.write("/etc/ssl/certs/ca-certificates.crt", CONTROLLERS_TLS[0].read_text())
        return server

    def follow_the_guide(self):
        one, two = self.servers
        for server in self.servers:
            server.switch_on()
        for server in self.servers:
            # Pacemaker loses a request to stop that comes before its controller answers.
            server.wait_for("crm_node --quorum | grep -x 1")
            server.follow(*steps("Preparing both servers"))
        one.follow(*steps("The store and the key"))
        shutil.copy(one.path("/etc/corosync/authkey"), two.path("/etc/corosync"))
        for server in self.servers:
            server.follow(*steps("Starting the cluster"))
        one.wait_for("crm_mon -1 | grep -F 'Online: [ one two ]'")
        one.follow(*steps("Configuring Pacemaker"))
        self.wait_until_whole()

    def active(self):
        """The server that has mounted the disk, if any."""
        having = [server for server in self.servers if server.has_disk()]
        self.assertLess(len(having), 2, "both servers have mounted the disk")
        return having[0] if having else None

    def wait_until_whole(self):
        for server in self.servers:
            server.wait_for("crm_mon -1 | grep -F 'Online: [ one two ]' && "
                            "[ $(crm_mon -1 | grep -c Started) = 5 ] && crm_resource --wait")

    @contextlib.contextmanager
    def fault(self, what, seconds=PAUSE_SECONDS_MAX):
        """Yields the active server and the standby. After the block, all loads must go on and an
        unsynced file must be there. Then the pair is made whole again."""
        active = self.active()
        standby, = (server for server in self.servers if server is not active)
        go_on(*self.loads)
        for load in self.loads:
            load.longest.value = 0
        unsynced = os.urandom(100_000)
        (self.a / "unsynced").write_bytes(unsynced)
        yield active, standby
        go_on(*self.loads)
        self.assertEqual((self.b / "unsynced").read_bytes(), unsynced)
        pause = max(load.longest.value for load in self.loads)
        print(f"figure: calls paused for {pause:.1f} s when {what}", flush=True)
        self.assertLess(pause, harness.limit(seconds))
        self.assertEqual(self.world.status(ADDRESS)["server"]["expired"], 0)
        serving = self.active()
        for server in self.servers:
            if not server.has_power:
                server.switch_on()
        self.wait_until_whole()
        self.assertIs(self.active(), serving, "the store has moved back")

    def wait_until_active(self, server):
        self.eventually(lambda: self.active() is server, 90, f"{server.name} mounts the disk")

    def check_that_nothing_is_lost(self):
        go_on(*self.loads)
        for load in self.loads:
            load.stop()
        for load, other in self.loads.items():
            self.assertEqual(load.error.value, 0)
            load.check(other / load.directory.name)
        for mount in (self.a, self.b):
            status = mount.status()["mount"]
            self.assertEqual((status["rejoins"], status["files"]["lost"]), (0, 0))
            mount.umount()
        active = self.active()
        active.sh("crm resource stop home-server; crm_resource --wait\n"
                  f"plumeria fsck {DIRECTORY}/store; crm resource stop home; crm_resource --wait")
        self.assertIsNone(self.active())
        run("e2fsck", "-fn", self.image)

    def test_the_active_server_crashes(self):
        for _ in range(ROUNDS):
            with self.fault("the active server crashed") as (active, standby):
                active.crash()
                self.wait_until_active(standby)
                self.assertFalse(active.has_power)
        self.check_that_nothing_is_lost()

    def test_the_active_server_is_cut_off_but_keeps_the_disk(self):
        for _ in range(ROUNDS):
            with self.fault("the active server was cut off") as (active, standby):
                active.cut()
                self.wait_until_active(standby)
                self.assertFalse(active.has_power)
        self.check_that_nothing_is_lost()

    def test_the_active_server_wins_if_they_lose_only_each_other(self):
        with self.fault("the servers lost each other") as (active, standby):
            for server in self.servers:
                run("ip", "link", "set", server.link, "type", "bridge_slave", "isolated", "on")
            self.eventually(lambda: not standby.has_power, 60, "the standby is fenced")
            self.assertIs(self.active(), active)
        self.check_that_nothing_is_lost()

    def test_nothing_is_taken_over_without_fencing(self):
        confirm, clean_up = steps("If fencing fails")
        with self.fault("fencing failed for 40 s", seconds=120) as (active, standby):
            controller = f"{SERVERS[active.name][1]}/32"
            run("ip", "address", "delete", controller, "dev", "br0")
            try:
                active.crash()
                for _ in range(400):
                    self.assertIsNone(self.active())
                    time.sleep(0.1)
                active.switch_off()
                standby.follow(confirm.replace(" one", f" {active.name}"))
                self.wait_until_active(standby)
            finally:
                run("ip", "address", "add", controller, "dev", "br0")
            standby.follow(clean_up)
        self.check_that_nothing_is_lost()

    def test_a_killed_daemon_is_restarted(self):
        with self.fault("the daemon was killed") as (active, _):
            active.sh(f"systemctl kill --signal=KILL {UNIT}")
        self.assertIs(self.active(), active)
        self.assertFalse(self.world.status(ADDRESS)["server"]["was_clean"])
        self.check_that_nothing_is_lost()

    def test_a_planned_move(self):
        with self.fault("the store was moved") as (active, standby):
            away, back = (step.replace(" one", f" {active.name}")
                          for step in steps("Moving the store"))
            standby.follow(away)
            self.wait_until_active(standby)
            standby.wait_for(f"systemctl is-active {UNIT}")
            standby.follow(back)
        self.assertTrue(self.world.status(ADDRESS)["server"]["was_clean"])
        self.check_that_nothing_is_lost()


def setUpModule():
    container.make_network()
    for _, controller in SERVERS.values():
        run("ip", "address", "add", f"{controller}/32", "dev", "br0")


def make_certificate(directory):
    """One for both controllers. Returns its file and that of its key."""
    files = directory / "controllers.crt", directory / "controllers.key"
    names = ",".join(f"IP:{controller}" for _, controller in SERVERS.values())
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=controllers",
        "-addext", f"subjectAltName={names}", "-out", files[0], "-keyout", files[1])
    return files


if __name__ == "__main__":
    suite = sys.argv.pop(1)
    ROOT = container.make_root(suite, f"{suite}-pair", steps("Packages")[0].split()[2:])
    with tempfile.TemporaryDirectory() as directory:
        packages.make(pathlib.Path(PLUMERIA).parent, directory)
        PACKAGE = packages.find(directory, "plumeria")
        CONTROLLERS_TLS = make_certificate(pathlib.Path(directory))
        harness.main()
