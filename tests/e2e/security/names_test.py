#!/usr/bin/env python3
"""Who gets the names of files from logs, the dashboard and the metrics, and how they are shown."""
import json
import os
import pathlib
import random
import re
import signal
import stat
import subprocess
import unicodedata

import harness
from harness import NOBODY, PLUMERIA, run, web

PARTS = [b"a", b"\\", b"x", b"ff", b"\\xff", b"\n", b"\x1b[2J", b"\xff", b"\xfe", b"\x9b", b"%v",
         *(one.encode() for one in "\x9b\u202e\u200b\u2028\ufeff\ufffd\xa0\xe9\U000e0041")]


def mode_of(path):
    return stat.S_IMODE(path.stat().st_mode)


def output_of(*words):
    return subprocess.run([PLUMERIA, *words], stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          timeout=120, check=False).stdout.decode()


def from_text(shown):
    return re.sub(rb"\\(?:\\|x(..))", lambda one: bytes([int(one[1], 16)]) if one[1] else b"\\",
                  shown.encode())


def from_json(string):
    return re.sub("\ufffdx(..)".encode(), lambda one: bytes([int(one[1], 16)]), string.encode())


class Names(harness.Case):
    def assert_plain(self, text):
        self.assertEqual({one for one in text if unicodedata.category(one)[0] in "CZ"} - set(" \n"),
                         set(), text)

    def serve_with_log(self, store, log):
        pid_file = self.world.directory / "pid"
        run(PLUMERIA, "serve", store, "--listen", web.free_address(), "--log", log,
            "--pid-file", pid_file, errors="replace")
        pid = int(pid_file.read_text())
        self.addCleanup(lambda: pid_file.exists() and os.kill(pid, signal.SIGKILL))
        return pid

    def test_a_log_is_closed_to_others_whoever_has_made_it(self):
        self.addCleanup(os.umask, os.umask(0o022))
        log = self.world.directory / "log"
        pid = self.serve_with_log(self.world.mkfs(), log)
        self.assertEqual(mode_of(log), 0o640)
        for group, before, after in (0, 0o644, 0o640), (NOBODY, 0o644, 0o600), (4, 0o640, 0o640):
            log.unlink()
            log.touch(before)
            os.chown(log, 0, group)
            os.kill(pid, signal.SIGHUP)
            self.eventually(log.read_text, 30, "the rotated log is used")
            self.assertEqual(mode_of(log), after)
        self.assertEqual(mode_of(self.world.mount(self.world.mkfs("other"), "m").log), 0o640)

    def test_the_prefix_of_a_log_is_escaped_and_no_pattern(self):
        store, log = self.world.directory / "a\n%v\x9b", self.world.directory / "log"
        run(PLUMERIA, "mkfs", store)
        self.serve_with_log(store, log)
        lines = log.read_text().splitlines()
        self.assertEqual({r"a\x0a%v\xc2\x9b " in line for line in lines}, {True}, lines)

    def test_the_dashboard_and_the_metrics_name_no_file_by_default(self):
        server, (closed, wanted) = self.world.serve(self.world.mkfs()), ("a", "b")
        ports = {name: web.free_address() for name in (closed, wanted)}
        a = self.world.mount(server, closed, "--metrics", ports[closed])
        b = self.world.mount(server, wanted, "--metrics", ports[wanted], "-o", "metrics-paths")
        b.take_over()
        (a / "private").mkdir(0o700)
        run(PLUMERIA, "quota", "set", a / "private", "--bytes", "1G")
        dashboard = web.Dashboard(self.world, server.address)

        def is_all_shown():
            for mount in a, b:
                (mount / "private/file").write_text("text")
            state = dashboard.state()
            return (all("private" in str(state[part]) for part in ("contended", "quotas")) and
                    all("quota_used" in web.metrics_text(port) for port in ports.values()))
        self.eventually(is_all_shown, 60, "the names are known")
        self.assertIn('{id="1",path="/private"}', web.metrics_text(ports[wanted]))
        self.assertNotIn("private", web.metrics_text(ports[closed]))
        for page in "", "state.json":
            text = web.request(dashboard.public_url + page)[2]
            self.assertIn('"inode ', text)
            self.assertNotIn("private", text)
        secret = dashboard.url.split("/")[-2]
        self.assertNotIn(secret, pathlib.Path(f"/proc/{dashboard.popen.pid}/cmdline").read_text())
        self.assertNotIn(secret, web.Dashboard(self.world, server.address).url.split("/"))

    def test_every_report_gives_each_name_back(self):
        choices = random.Random(1)
        names = {b"[%s]" % b"".join(choices.choices(PARTS, k=3)) for _ in range(40)}
        store = self.world.mkfs()
        mount = self.world.mount(store, "m")
        for name in names:
            directory = mount / os.fsdecode(name)
            directory.mkdir()
            (directory / "file").write_bytes(os.urandom(100_000))
            self.assertIn("none", output_of("quota", "set", directory, "--bytes", "1G"))

        def check(*words, has_json=True):
            for option, inverse in [((), from_text), (("--json",), from_json)][:1 + has_json]:
                text = output_of(*words, *option)
                self.assert_plain(text)
                strings = re.findall(r'"path": (".*")', text) if option else []
                shown = "\n".join(map(json.loads, strings)) if option else text
                self.assertEqual({name for name in names if b"/" + name not in inverse(shown)},
                                 set(), text)
        check("quota", "list", mount.path)
        check("fsck", b"/nowhere/" + b"/".join(names), has_json=False)
        run(PLUMERIA, "snapshot", "create", mount.path, "one")
        mount.umount()
        for path in store.glob("segments/*/*"):
            if path.stat().st_size in range(100_000, 110_000):
                os.truncate(path, 0)
        check("fsck", store)
        check("scrub", store)


if __name__ == "__main__":
    harness.main()
