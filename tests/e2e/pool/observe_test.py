#!/usr/bin/env python3
"""`top`, `who` and the dashboard on a pool whose coordinator dies, or whose OSD is silent."""
import fcntl
import json
import os
import subprocess

import harness
from harness import PLUMERIA, run, web
from harness.pool import Lockd
from pool.case import TIMEOUT, PoolCase

FILES = 16


def outage_of(mount):
    return mount.status().get("outage")


class Observe(PoolCase):
    def holders(self, path, kind):
        report = json.loads(run(PLUMERIA, "who", path, "--json").stdout)
        return [one for one in report["locks"][0]["holders"] if one["kind"] == kind]

    def test_figures_and_holders_go_on_after_a_change_of_coordinator(self):
        store = self.world.mkfs()
        first = Lockd(self.world, store).wait_elected()
        second = Lockd(self.world, store)
        a, b = (self.world.mount(store, name) for name in "ab")
        self.eventually(lambda: sum(one["groups"] > 0 for one in
                                    first.status()["server"]["lock_servers"]) == 2, TIMEOUT, "both")
        for number in range(FILES):
            (a / str(number)).touch()
            self.assertEqual(len(self.holders(b / str(number), "lock")), 1)
        fcntl.flock(self.open(a / "0"), fcntl.LOCK_EX)

        with subprocess.Popen([PLUMERIA, "top", store, "--json", "--count", "0"],
                              stdout=subprocess.PIPE) as top:
            try:
                def shows(lockd, creates):
                    report = json.loads(top.stdout.readline())
                    return (report["coordinator"].endswith(f":{lockd.port}") and
                            report["operations"]["create"]["total"] == creates)
                self.eventually(lambda: shows(first, FILES), TIMEOUT, "the first coordinator")
                first.kill()
                (b / "after").touch()
                self.eventually(lambda: shows(second, FILES + 1), TIMEOUT, "the second one")
            finally:
                top.kill()
        (held,) = self.holders(b / "0", "flock")
        self.assertEqual(held["process"]["pid"], os.getpid())
        self.assertGreater(held["duration_ms"], 500)

    @harness.stops_daemons
    def test_everything_says_that_ceph_is_down_though_the_coordinator_answers(self):
        store, metrics, down = self.world.mkfs(), web.free_address(), "Ceph is down for all"
        a = self.world.mount(store, "a", "--metrics", metrics)
        dashboard = web.Dashboard(self.world, store)
        self.assertIsNone(outage_of(a))
        with self.cluster.stopped("osd.0"):
            waited = run(PLUMERIA, "status", store, "--timeout", 6, check=False)
            self.assertRegex(waited.stderr, "(?i)no answer from .*osd.*; trying for another 3 s")
            self.eventually(lambda: down in a.messages(), TIMEOUT, "the log has the cause")
            self.assertEqual(outage_of(a)["cause"], "store-down")
            self.assertGreaterEqual(outage_of(a)["seconds"], 5)
            for command in ("status", "top", "who"):
                text = run(PLUMERIA, command, a.path).stdout
                self.assertRegex(text, f"OUTAGE:? +{down}.*osd.0")
                self.assertNotIn(", connected", text)
            self.assertEqual(web.metrics(metrics)['outage{cause="store-down"}'], 1)
            state = dashboard.wait_for(
                lambda state: f"The pool has not answered: {down}" in state["health"]["text"],
                "the outage")
            self.assertEqual(a.messages().count(down), 1)
        self.assertEqual(state["health"]["level"], "critical")
        dashboard.wait_for(lambda state: state["health"]["level"] == "ok", "its end", TIMEOUT)
        self.eventually(lambda: "the outage is over" in a.messages() and not outage_of(a), TIMEOUT,
                        "the mount has noticed the end")


if __name__ == "__main__":
    harness.main()
