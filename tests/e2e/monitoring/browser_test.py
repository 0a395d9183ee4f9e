#!/usr/bin/env python3
"""The dashboard's page in headless Chromium.

With PLUMERIA_SCREENSHOT=FILE the first test saves a picture of the page.
"""
import os
import pathlib
import time

import harness
from harness import PLUMERIA, run, web
from harness.browser import Browser

LEASE = 8  # seconds; long enough to look at a mount that is silent
# Names as they are made, and as the page is to show them.
HOSTILE = {
    b"<img src=x onerror=document.title=1>": "<img src=x onerror=document.title=1>",
    b"\"'&amp;{{state}}${x}<!--": "\"'&amp;{{state}}${x}<!--",
    b"</script><script>document.title=2</script>": "</script><script>document.title=2</script>",
    "new\nline\u202egpj.exe".encode() + b"\xff": r"new\x0aline\xe2\x80\xaegpj.exe\xff",
}


def append_for_ever(paths):
    while True:
        for path in paths:
            with open(path, "ab") as file:
                file.write(bytes(100))
        time.sleep(0.01)


class Page(harness.Case):
    seconds = 300

    def start(self, label, second_mount):
        self.server = self.world.serve(self.world.mkfs("store", "--lease", LEASE, "--label", label))
        self.a = self.world.mount(self.server, "a")
        self.b = self.world.mount(self.server, second_mount)
        # Given a mount point, it must not depend on that mount.
        self.dashboard = web.Dashboard(self.world, self.b.path)
        self.browser = Browser(self.world)

    def contend_for(self, names):
        """Returns the two processes that keep appending to these files."""
        workers = [self.hands(), self.hands()]
        for mount, worker in zip((self.a, self.b), workers):
            paths = [os.fsencode(mount.path) + b"/" + name for name in names]
            for path in paths:
                os.makedirs(os.path.dirname(path), exist_ok=True)
            worker.begin(append_for_ever, paths)
        return workers

    def wait_for(self, selector, *words):
        """Waits until one element that matches shows all these words."""
        def is_shown():
            time.sleep(0.2)
            return any(all(word in text for word in words) for text in self.browser.texts(selector))
        try:
            self.eventually(is_shown, 60, f"{selector} shows {words}")
        except harness.Hung:
            self.fail(f"{selector} does not show {words}:\n{self.browser.texts('body')[0]}")

    def test_it_follows_work_a_death_and_its_recovery_without_being_reloaded(self):
        self.start("builds", "b")
        self.browser.open(self.dashboard.url)
        self.assertEqual(len(self.browser.texts("#mounts tbody tr")), 2, "at once")
        self.assertEqual(self.browser.texts("h1"), ["Plumeria builds"])
        self.wait_for("#space", "in the pool" if harness.ON_A_POOL else "by the store", " % full")
        self.wait_for("#space .figure", "iB")
        version = run(PLUMERIA, "--version").stdout.split()[1].rstrip(",")
        space = self.dashboard.state()["space"]
        width = self.browser.evaluate("return document.querySelector('.bar div').style.width")
        self.assertAlmostEqual(float(width[:-1]), 100 - 100 * space["available"] / space["size"],
                               delta=5)
        self.wait_for("#mounts tbody tr", version)
        self.wait_for("#coordinator", f"version {version}")
        self.wait_for("#deaths", "No mount has died.")

        _, doomed = self.contend_for([b"logs/shared.log"])
        run(PLUMERIA, "snapshot", "create", self.a.path, "monday")
        run(PLUMERIA, "quota", "set", self.a / "logs", "--bytes", "1G")
        self.wait_for("#contended tbody tr", "/logs/shared.log")
        self.wait_for("#quotas tbody tr", "/logs", "1 GiB", "0 %", "none")
        self.wait_for("#snapshots tbody tr", "monday")
        self.wait_for("#scrub .note", "No scrub is known")
        self.wait_for("#latency .figure", "s")
        self.assertNotEqual(self.browser.texts("#operations .figure"), ["0 /s"])
        for graph in ("#operations-graph", "#latency-graph"):
            self.eventually(lambda: self.browser.evaluate(
                "return [...document.querySelectorAll(arguments[0] + ' .line')]"
                ".some((one) => one.getBBox().width > 0 && one.getBBox().height > 0)",
                graph), 30, f"{graph} has a curve")

        self.b.kill()
        doomed.kill()
        self.wait_for("#health.warning", str(self.b.path))
        self.wait_for("#mounts tbody tr", str(self.b.path), "silent")
        self.a.want_root()
        self.wait_for("#deaths tbody tr", str(self.b.path), "recovered in")
        self.eventually(lambda: len(self.browser.texts("#mounts tbody tr")) == 1, 10, "one is left")
        self.wait_for("#mounts tbody tr", str(self.a.path), "live")
        # The host's disk may really be nearly full.
        if not self.dashboard.state()["space"]["nearly_full"]:
            self.wait_for("#health.ok", "Healthy: 1 mount")
        if "PLUMERIA_SCREENSHOT" in os.environ:
            pathlib.Path(os.environ["PLUMERIA_SCREENSHOT"]).write_bytes(self.browser.screenshot())

        self.assertEqual(self.browser.messages(), [])
        loaded = self.browser.evaluate(
            "return performance.getEntriesByType('resource').map((one) => one.name)")
        self.assertEqual({url.rpartition("/")[0] + "/" for url in loaded}, {self.dashboard.url})
        self.dashboard.kill()
        self.wait_for("#health.critical", "dashboard does not answer")

    def test_names_from_the_store_are_only_text(self):
        self.start("<b>label", "<b>mount")
        self.browser.open(self.dashboard.url)
        self.contend_for(HOSTILE)
        # First the names arrive by a refresh, and then within the page itself.
        for _ in range(2):
            for shown in HOSTILE.values():
                self.wait_for("#contended td", "/" + shown)
            self.wait_for("#mounts td", "/<b>mount")
            self.assertEqual(self.browser.texts("main img, main script, b"), [])
            self.assertRegex(self.browser.evaluate("return document.title"), "<b>label – Plumeria$")
            self.assertEqual(self.browser.messages(), [])
            self.browser.open(self.dashboard.url)

        self.browser.open(self.dashboard.public_url)
        self.wait_for("#contended td", "inode ")
        self.wait_for("#nameless:not([hidden])", "Names of files")

        # Even a mistake in the page's script could not turn a string into markup.
        self.assertEqual(self.browser.evaluate(
            "try { document.body.innerHTML = '<b>'; } catch (error) { return error.name; }"),
            "TypeError")


if __name__ == "__main__":
    harness.main()
