#!/usr/bin/env python3
"""plumeria discover, and mounts by label, between machines that each run an Avahi of their own."""
import json
import os
import signal

import harness
from harness import PLUMERIA, run
from harness.avahi import Avahi
from harness.machines import Network


@harness.not_on_a_pool("only served stores are announced")
class Discovery(harness.Case):
    def setUp(self):
        super().setUp()
        network = Network()
        self.addCleanup(network.close)
        self.disk, self.node = (Avahi(self.world, network.machine(), name)
                                for name in ("disk1", "node7"))
        for avahi in (self.disk, self.node):
            avahi.wait_usable()
        self.host = self.disk.machine.address
        self.point = self.world.directory / "point"
        self.point.mkdir()

    def serve(self, name, label, *options, host=None, on=None):
        store = self.world.mkfs(name, "--label", label)
        with on or self.disk:
            return self.world.serve(store, host=host or self.host, options=options)

    def listed(self):
        with self.node:
            return json.loads(run(PLUMERIA, "discover", "--json").stdout)

    def wait_for_labels(self, *labels):
        self.eventually(lambda: [one["label"] for one in self.listed()] == list(labels), 30, labels)

    def refusal(self, label, *options):
        with self.node:
            done = run(PLUMERIA, "mount", label, self.point, *options, check=False)
        self.assertNotEqual(done.returncode, 0)
        self.assertNotIn(str(self.point), harness.mount_table())
        return done.stderr

    def certificate(self, authority, name, *hosts):
        authority, directory = self.world.directory / authority, self.world.directory / name
        if not authority.exists():
            run(PLUMERIA, "cert", "init", authority)
        run(PLUMERIA, "cert", "issue", authority, directory, *hosts, "--rights", "administrator")
        return "--tls", directory

    def test_a_store_is_found_and_mounted_for_as_long_as_it_is_served(self):
        self.serve("local", "local", host="127.0.0.1")
        self.serve("quiet", "quiet", "--no-announce")
        home = self.serve("home", "home", host="0.0.0.0")
        self.serve("odd", "m\u00fc\033[2J")
        self.wait_for_labels("home", "m\u00fc\033[2J")
        with self.node:
            text = run(PLUMERIA, "discover").stdout
            self.assertRegex(text, rf"(?m)^home +{self.host}:{home.port} +insecure +disk1.local$")
            self.assertNotIn("\033", text)
            mount = self.world.mount("home", "m")
        self.assertEqual(mount.status()["source"], f"{self.host}:{home.port}")
        (mount / "f").write_text("x")
        mount.umount()
        self.assertIn("no store of this label is announced", self.refusal("local"))
        home.kill()
        self.wait_for_labels("m\u00fc\033[2J")

    def test_two_stores_of_one_label_are_an_error_that_lists_both(self):
        servers = [self.serve("one", "home"), self.serve("two", "home"),
                   self.serve("three", "home", host=self.node.machine.address, on=self.node)]
        self.wait_for_labels("home", "home", "home")
        message = self.refusal("home")
        for server in servers:
            self.assertIn(server.address, message)

    def test_trust_comes_from_certificates_alone(self):
        ours = self.certificate("ca", "node7")
        genuine = self.serve("home", "home", *self.certificate("ca", "disk1", self.host))
        self.serve("foreign", "foreign", *self.certificate("other ca", "stranger", self.host))
        self.serve("plain", "plain")
        self.wait_for_labels("foreign", "home", "plain")
        for label in ("foreign", "plain"):
            self.assertIn("TLS", self.refusal(label, *ours))
        self.assertIn("TLS", self.refusal("home"))
        del os.environ["PLUMERIA_INSECURE"]
        self.assertRegex(self.refusal("plain"), "can claim to be plain.*--tls.*--insecure")
        with self.node:
            mount = self.world.mount("home", "m", *ours)
        self.assertEqual(mount.status()["source"], genuine.address)
        with self.node:
            self.world.mount("plain", "n", "-o", "insecure")

    def test_an_announcement_cannot_lead_to_another_store(self):
        scratch = self.serve("scratch", "scratch", "--no-announce")
        services = f"/proc/{self.disk.daemon.popen.pid}/root/etc/avahi/services"
        os.mkdir(services)
        with open(f"{services}/false.service", "w", encoding="ascii") as file:
            file.write(f"<service-group><name>false</name><service><type>_plumeria._tcp</type>"
                       f"<port>{scratch.port}</port><txt-record>label=home</txt-record>"
                       f"<txt-record>protocol=1</txt-record></service></service-group>")
        self.disk.daemon.signal(signal.SIGHUP)
        self.wait_for_labels("home")
        self.assertIn("serves no store of that label", self.refusal("home"))

    def test_avahi_may_come_and_go(self):
        self.disk.stop()
        server = self.serve("home", "home")
        self.eventually(lambda: "not announced" in server.messages(), 20, "the server says so")
        for _ in range(2):
            self.disk.start()
            self.wait_for_labels("home")
            self.disk.stop()
            self.wait_for_labels()
        self.node.stop()
        self.assertIn("avahi-daemon does not run", self.refusal("home"))
        with self.node:
            done = run(PLUMERIA, "discover", check=False)
            self.assertEqual(done.returncode, 5)
            self.assertIn("avahi-daemon does not run", done.stderr)
            self.world.mount(server, "m").umount()
        server.stop()

    def test_a_server_does_not_wait_for_an_avahi_that_hangs(self):
        self.disk.daemon.signal(signal.SIGSTOP)
        server = self.serve("home", "home")
        with self.node:
            self.world.mount(server, "m").umount()
        server.signal(signal.SIGTERM)
        self.assertEqual(server.wait(15), 0)  # D-Bus would give up after 25 s.


if __name__ == "__main__":
    harness.main()
