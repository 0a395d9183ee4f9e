#!/usr/bin/env python3
"""--metrics of mount, serve and lockd: the figures are right, and are there when all else fails."""
import errno
import os
import re
import signal
import socket
import time
from unittest import mock

import harness
from harness import PLUMERIA, TREE, run, web

LEASE = harness.short_lease(3)


class Metrics(harness.Case):
    def test_they_count_what_happens_and_are_documented(self):
        ca, tls = self.world.directory / "ca", self.world.directory / "tls"
        run(PLUMERIA, "cert", "init", ca)
        run(PLUMERIA, "cert", "issue", ca, tls, harness.LOOPBACK, "127.0.0.1",
            "--rights", "administrator")
        self.enterContext(mock.patch.dict(os.environ, PLUMERIA_TLS=str(tls)))
        daemons = web.Daemons(self.world, lease=30)
        before = daemons.metrics("mount")
        for number in range(20):
            (daemons.a / f"file{number}").write_bytes(bytes(1000))
        self.assertErrno(errno.ENODATA, os.removexattr, daemons.a / "file0", "user.none")
        (daemons.b / "file0").write_bytes(b"revokes the lock")
        after = daemons.metrics("mount")
        grown = {sample: after[sample] - value for sample, value in before.items()}

        for sample in ('operations_total{operation="create"}',
                       'operation_duration_seconds_count{operation="create"}',
                       'operation_duration_seconds_bucket{operation="create",le="+Inf"}'):
            self.assertEqual(grown[sample], 20, sample)
        self.assertEqual(grown["written_bytes_total"], 20_000)
        for sample in ('operation_duration_seconds_sum{operation="create"}', "lock_revokes_total",
                       'operation_errors_total{operation="xattr"}', "log_records_total",
                       'locks_held{mode="exclusive"}', "cache_used_bytes"):
            self.assertGreater(grown[sample], 0, sample)
        self.assertEqual(after['lease_state{state="live"}'], 1)
        self.assertEqual(after['errors_total{error="io"}'], 0)

        reported = f'cluster_written_bytes_total{{mount="{socket.gethostname()}:{daemons.a.path}"}}'
        self.eventually(lambda: daemons.metrics("coordinator").get(reported) == 20_000, 10,
                        "the coordinator has the mount's report")
        coordinator, member = daemons.metrics("coordinator"), daemons.metrics("member")
        self.assertEqual((coordinator["coordinator"], member["coordinator"]), (1, 0))
        self.assertEqual(coordinator['leases{holder="mount",state="live"}'], 2)
        self.assertGreater(
            coordinator["server_lock_revokes_total"] + member["server_lock_revokes_total"], 0)
        run(PLUMERIA, "cert", "renew", ca, tls, "--days", 100)
        for name, address in daemons.addresses.items():
            self.assertAlmostEqual(daemons.metrics(name)["certificate_expiry_timestamp_seconds"],
                                   time.time() + 100 * 86400, delta=600)
            self.assertEqual(web.request(f"http://{address}/healthz")[::2], (200, "ok\n"))
        self.check_versions(daemons)
        df = os.statvfs(daemons.a.path)  # before it shows the quota
        run(PLUMERIA, "quota", "set", daemons.b.path, "--bytes", "1G", "--inodes", 50)
        self.check_snapshot_age(daemons)
        self.check_quota(daemons)
        if not harness.ON_A_POOL:  # whose size follows the free space of its OSDs
            for samples in (coordinator, daemons.metrics("mount")):
                self.assertEqual(samples["space_size_bytes"], df.f_blocks * df.f_frsize)
            self.check_documents(daemons)

    def check_versions(self, daemons):
        version = re.search(r"[\d.]+", run(PLUMERIA, "--version").stdout)[0]
        server = self.world.status(daemons.store)["server"]
        reports = (daemons.a.status(), *server["leases"], *server["lock_servers"])
        self.assertEqual([one["version"] for one in reports], 5 * [version])
        for name, count in (("mount", 1), ("member", 1), ("coordinator", 5)):
            self.assertEqual(str(daemons.metrics(name)).count(f'version="{version}"'), count, name)

    def check_snapshot_age(self, daemons):
        age, began = "last_snapshot_age_seconds", time.monotonic()
        self.assertNotIn(age, daemons.metrics("coordinator"))
        run(PLUMERIA, "snapshot", "create", daemons.a.path, "monday")
        for name in ("coordinator", "mount"):
            self.eventually(lambda one=name: daemons.metrics(one).get(age), 90, "the snapshot")
            self.assertLess(daemons.metrics(name)[age], time.monotonic() - began + 1)

    def check_quota(self, daemons):
        wanted = {f'quota_{name}{{id="1"}}': value for name, value in (
            ("used_bytes", 21 * 4096), ("limit_bytes", 1 << 30), ("used_inodes", 21),
            ("limit_inodes", 50))}
        for name in ("coordinator", "mount"):
            self.eventually(lambda one=name: wanted.items() <= daemons.metrics(one).items(), 90,
                            "the quota")

    def check_documents(self, daemons):
        text = "".join(map(web.metrics_text, daemons.addresses.values()))
        offered = set(re.findall(r"(?m)^# TYPE (\S+)", text))
        manual = (TREE / "man/plumeria-metrics.7").read_text()
        self.assertEqual(set(re.findall(r"(?m)^\\fB(plumeria_\w+)", manual)), offered)
        for document in ("share/plumeria-alerts.yml", "docs/guide/monitoring.md"):
            used = re.findall(r"\b(plumeria_(?!lock\b)\w+?)(?:_bucket)?\b",
                              (TREE / document).read_text())
            self.assertEqual(set(used) - offered, set(), document)

    def test_a_death_is_counted(self):
        address = web.free_address()
        server = self.world.serve(self.world.mkfs("store", "--lease", LEASE),
                                  options=["--metrics", address])
        survivor = self.world.mount(server, "b")
        self.world.mount(server, "a").kill()
        survivor.want_root()
        self.eventually(lambda: web.metrics(address)["recoveries_total"] >= 1, 30, "the recovery")
        samples = web.metrics(address)
        self.assertGreaterEqual(samples["leases_expired_total"], 1)
        self.assertEqual(samples["recovery_errors_total"], 0)

    @harness.stops_daemons
    def test_a_mount_answers_while_its_store_does_not(self):
        address = web.free_address()
        server = self.world.serve(self.world.mkfs("store", "--lease", LEASE))
        mount = self.world.mount(server, "a", "--metrics", address)
        server.signal(signal.SIGSTOP)
        self.addCleanup(server.signal, signal.SIGCONT)
        self.eventually(lambda: web.metrics(address)['lease_state{state="suspended"}'], 30,
                        "the lease is suspended")
        self.assertEqual(web.request(f"http://{address}/healthz")[0], 503)
        self.hands().begin(os.mkdir, mount / "waits")
        self.eventually(lambda: web.metrics(address)["waiting_calls"], 10, "a call waits")

    def test_strangers_neither_keep_a_scrape_out_nor_reach_the_log(self):
        address = web.free_address()
        mount = self.world.mount(self.world.mkfs(), "a", "--metrics", address)
        web.wait_for_metrics(address)
        (mount / "before").write_text("text")
        logged = mount.messages()
        host, port = address.split(":")
        for words in [b"", b"GET /metrics HTTP/1.1\r\nHalf: ", b"\0\xff\r\n\r\n"] * 130:
            stranger = socket.create_connection((host, port))
            self.addCleanup(stranger.close)
            stranger.sendall(words)
        self.assertEqual(web.metrics(address)['operations_total{operation="create"}'], 1)
        self.assertLess(len(os.listdir(f"/proc/{mount.popen.pid}/fd")), 250)
        self.assertEqual(web.request(f"http://{address}/metrics", method="DELETE")[0], 405)
        self.assertEqual(mount.messages(), logged)
        mount.umount()

    def test_a_daemon_in_the_background_has_them_and_frees_its_port(self):
        store, address, point = self.world.mkfs(), web.free_address(), self.world.directory / "a"
        point.mkdir()
        for _ in range(2):
            run(PLUMERIA, "mount", store, point, "--metrics", address,
                "--log", self.world.directory / "log")
            self.assertEqual(web.metrics(address)['lease_state{state="live"}'], 1)
            run(PLUMERIA, "umount", point)

    @harness.not_on_a_pool("serve")
    def test_a_wrong_address_stops_the_daemon(self):
        store, log = self.world.mkfs(), ["--log", self.world.directory / "log"]
        point = self.world.directory / "a"
        point.mkdir()
        with socket.create_server((harness.LOOPBACK, 0)) as other:
            taken = "{}:{}".format(*other.getsockname())
            for command in (["mount", store, point], ["serve", store], ["lockd", "127.0.0.1:1"]):
                for address, code in ((taken, 3), ("9411", 2), ("192.0.2.1:9411", 2)):
                    done = run(PLUMERIA, *command, *log, "--metrics", address, check=False)
                    self.assertEqual(done.returncode, code, done)
                    self.assertRegex(done.stderr, f"--metrics: .*{address}")
        self.assertNotIn(str(point), harness.mount_table())


if __name__ == "__main__":
    harness.main()
