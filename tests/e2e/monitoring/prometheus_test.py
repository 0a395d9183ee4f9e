#!/usr/bin/env python3
"""What Prometheus itself and its promtool say about the metrics and the alerting rules."""
import json
import pathlib
import re
import subprocess
import urllib.parse

import harness
from harness import TREE, run, web

RULES = TREE / "share/plumeria-alerts.yml"
RULE_TESTS = pathlib.Path(__file__).with_name("alerts_test.yml")


class Prometheus(harness.Process):
    command = ("prometheus",)

    def __init__(self, world, targets):
        self.address = web.free_address()
        configuration = world.directory / "prometheus.yml"
        configuration.write_text(json.dumps({  # JSON is YAML too.
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": [str(RULES)],
            "scrape_configs": [{"job_name": "plumeria", "static_configs": [{"targets": targets}]}],
        }))
        super().__init__(world, "prometheus", f"--config.file={configuration}",
                         f"--storage.tsdb.path={world.directory / 'series'}",
                         f"--web.listen-address={self.address}")
        harness.wait_until(lambda: web.answers(f"http://{self.address}/-/ready"), 60,
                           "Prometheus is ready")

    def query(self, expression):
        """[(labels, value)]"""
        url = f"http://{self.address}/api/v1/query?query={urllib.parse.quote(expression)}"
        results = json.loads(web.request(url)[2])["data"]["result"]
        return [(one["metric"], float(one["value"][1])) for one in results]

    def wait_for(self, expression):
        """Returns the first result that is not empty."""
        return harness.wait_until(lambda: self.query(expression), 60, expression)[0]


class WithPrometheus(harness.Case):
    seconds = 300

    def test_each_rule_fires_when_it_should(self):
        run("promtool", "check", "rules", "--lint-fatal", RULES)
        self.assertEqual(re.findall(r"alertname: (\w+)", RULE_TESTS.read_text()),
                         re.findall(r"alert: (\w+)", RULES.read_text()))
        run("promtool", "test", "rules", RULE_TESTS)

    def test_it_scrapes_every_daemon_and_raises_the_alarm_at_a_death(self):
        daemons = web.Daemons(self.world, lease=4)
        prometheus = Prometheus(self.world, list(daemons.addresses.values()))
        for number in range(50):
            (daemons.a / f"file{number}").write_text("text")
        prometheus.wait_for('count(up{job="plumeria"} == 1) == 3')
        prometheus.wait_for('plumeria_operations_total{operation="create"} == 50')
        prometheus.wait_for("count(plumeria_cluster_operations_total) == 2")
        (_, median), = prometheus.query("histogram_quantile(0.5, "
                                        'plumeria_operation_duration_seconds_bucket'
                                        '{operation="create"})')
        self.assertTrue(1e-6 < median < 1, median)

        for name, address in daemons.addresses.items():
            done = subprocess.run(["promtool", "check", "metrics"], input=web.metrics_text(address),
                                  capture_output=True, text=True, timeout=60, check=False)
            self.assertEqual((done.returncode, done.stdout + done.stderr), (0, ""), name)

        # The host's disk may really be nearly full.
        self.assertEqual(prometheus.query('ALERTS{alertname!~".*Nearly(Full|Used)"}'), [])
        daemons.a.kill()
        daemons.b.want_root()
        for alert, state, name in (("PlumeriaDaemonDown", "pending", "mount"),
                                   ("PlumeriaMountDied", "firing", "coordinator")):
            (labels, _), = prometheus.wait_for(
                f'ALERTS{{alertname="{alert}", alertstate="{state}"}}')
            self.assertEqual(labels["instance"], daemons.addresses[name])


if __name__ == "__main__":
    harness.main()
