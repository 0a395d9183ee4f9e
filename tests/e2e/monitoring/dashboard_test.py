#!/usr/bin/env python3
"""plumeria dashboard as a command and as an HTTP server. browser_test.py looks at its page."""
import contextlib
import json
import os
import re
import signal
import socket
import time

import harness
from harness import PLUMERIA, TREE, run, web


def members_of(value):
    """The names of the members of all objects in a JSON value."""
    if isinstance(value, dict):
        return set(value).union(*map(members_of, value.values()))
    return set().union(*map(members_of, value)) if isinstance(value, list) else set()


def written(state):
    return state["activity"]["written_per_second"]


class DashboardCommand(harness.Case):
    def test_it_prints_its_address_and_serves_only_its_page_and_only_by_its_name(self):
        mount = self.world.mount(self.world.mkfs(), "a")
        run(PLUMERIA, "snapshot", "create", mount.path, "monday")
        pid_file = self.world.directory / "pid"
        said = json.loads(run(PLUMERIA, "dashboard", mount.path, "--json", "--pid-file", pid_file,
                              "--log", self.world.directory / "log").stdout)
        self.addCleanup(lambda: pid_file.exists() and os.kill(said["pid"], signal.SIGKILL))
        url = said["url"]
        self.assertRegex(url, r"^http://127\.0\.0\.1:7480/[0-9a-f]{32}/$")

        status, headers, page = web.request(url)
        self.assertEqual(status, 200)
        self.assertRegex(headers["Content-Security-Policy"], "^default-src 'none'; ")
        self.assertNotIn("unsafe", headers["Content-Security-Policy"])
        for name in re.findall(r'(?:src|href)="(.*?)"', page):
            self.assertEqual(web.request(url + name)[0], 200, name)
        state = json.loads(web.request(url + "state.json")[2])
        self.assertEqual([one["label"] for one in state["mounts"]],
                         [f"{socket.gethostname()}:{mount.path}"])
        self.assertEqual([one["name"] for one in state["snapshots"]], ["monday"])
        self.assertGreater(state["space"]["available"], 0)
        manual = (TREE / "man/plumeria-dashboard.1").read_text()
        self.assertEqual(members_of(state) - set(re.findall(r"\w+", manual)), set())

        self.assertEqual(web.request(url, method="POST")[0], 405)
        self.assertEqual(web.request(url, headers={"Host": "rebound.example:7480"})[0], 403)
        self.assertEqual(web.request(url + "../../etc/passwd")[0], 404)
        os.kill(said["pid"], signal.SIGTERM)
        self.eventually(lambda: not pid_file.exists() and not web.answers(url), 10, "it ends")

    @harness.not_on_a_pool("only a directory store is measured")
    def test_the_space_of_the_store_is_what_du_finds_and_not_that_of_its_host(self):
        store = self.world.mkfs()
        server = self.world.serve(store)
        mount = self.world.mount(server, "a")
        dashboard = web.Dashboard(self.world, server.address)
        # The first contents are copied for the second snapshot, and stay there for the first.
        for snapshots in (("monday", "deleted"), ("tuesday",)):
            (mount / "file").write_bytes(os.urandom(8 << 20))
            for snapshot in snapshots:
                run(PLUMERIA, "snapshot", "create", mount.path, snapshot)
        run(PLUMERIA, "snapshot", "delete", mount.path, "deleted")

        def agrees(state):
            found = run("du", "-scB1", store / "segments", store / "snapshots", check=False).stdout
            used = state["space"]["used_by_store"] or 0
            return used > 16 << 20 and abs(used - int(found.split()[-2])) < 2 << 20
        dashboard.wait_for(agrees, "the figure is that of du", 90)

    @harness.not_on_a_pool("serve")
    def test_it_does_not_start_without_a_store_or_a_port(self):
        store, log = self.world.mkfs(), ["--log", self.world.directory / "log"]

        def fails(code, words, *arguments):
            done = run(PLUMERIA, "dashboard", *arguments, *log, check=False)
            self.assertEqual((done.returncode, done.stdout), (code, ""), done)
            self.assertIn(str(words), done.stderr)
        fails(5, store, store)
        fails(5, "127.0.0.1:1", "127.0.0.1:1", "--timeout", "1s")
        server = self.world.serve(store)
        fails(2, "ADDR:PORT", store, "--listen", "8080")
        fails(1, "--insecure", store, "--listen", "0.0.0.0:0")
        fails(3, server.address, store, "--listen", server.address)

    @harness.not_on_a_pool("Ceph decides who may do what")
    def test_a_read_only_certificate_is_enough(self):
        ca, servers, readers = (self.world.directory / name for name in ("ca", "server", "reader"))
        run(PLUMERIA, "cert", "init", ca)
        run(PLUMERIA, "cert", "issue", ca, servers, harness.LOOPBACK, "--rights", "administrator")
        run(PLUMERIA, "cert", "issue", ca, readers, "--rights", "read-only")
        server = self.world.serve(self.world.mkfs("store", "--label", "home"),
                                  options=("--tls", servers))
        mount = self.world.mount(server, "a", "--tls", readers)
        for arguments in ([server.address, "--tls", readers], [mount.path]):
            state = web.Dashboard(self.world, *arguments).state()
            self.assertEqual((state["label"], len(state["mounts"]), state["snapshots"]),
                             ("home", 1, []))
            self.assertGreater(state["space"]["size"], 0)

    @harness.stops_daemons
    @harness.not_on_a_pool("the server keeps its address")
    def test_it_follows_a_store_that_is_restored_or_replaced(self):
        stores = {name: self.world.mkfs(name) for name in ("first", "other")}
        stores["copy"] = self.world.directory / "copy"
        run("cp", "-a", stores["first"], stores["copy"])
        port, dashboard = harness.free_port(), None
        for name in "first", "copy", "other":
            server = self.world.serve(stores[name], port=port)
            run(PLUMERIA, "snapshot", "create", server.address, name)
            dashboard = dashboard or web.Dashboard(self.world, server.address)

            def shows_its_snapshot():
                with contextlib.suppress(OSError):  # The page is away while the dashboard restarts.
                    return [one["name"] for one in dashboard.state()["snapshots"] or ()] == [name]
            self.eventually(shows_its_snapshot, 60, f"the dashboard shows {name}")
            server.stop()

    def test_it_shows_an_outage_and_goes_on_with_the_next_coordinator(self):
        server = self.world.serve(self.world.mkfs())
        mount = self.world.mount(server, "a")
        dashboard = web.Dashboard(self.world, server.address)
        server.signal(signal.SIGSTOP)  # On a pool that stops the OSDs too.
        state = dashboard.wait_for(lambda state: state["stale"], "the outage is shown")
        self.assertEqual(state["health"]["level"], "critical")
        server.kill()
        server.signal(signal.SIGCONT)
        if not harness.ON_A_POOL:  # There the mount starts a coordinator.
            server = self.world.serve(server.store, port=server.port)

        def shows_a_write():
            (mount / "file").write_bytes(bytes(1000))
            state = dashboard.state()
            return not state["stale"] and written(state) > 0
        self.eventually(shows_a_write, 60, "the figures go on")
        run(PLUMERIA, "snapshot", "create", mount.path, "after")
        dashboard.wait_for(lambda state: state["snapshots"], "the disk is asked again", 90)

        server.signal(signal.SIGSTOP)
        time.sleep(1.5)  # By then it waits for an answer.
        dashboard.signal(signal.SIGINT)
        self.assertEqual(dashboard.wait(), 0)


if __name__ == "__main__":
    harness.main()
