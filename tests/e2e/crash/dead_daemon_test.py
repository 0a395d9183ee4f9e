#!/usr/bin/env python3
"""A daemon that dies on a living machine frees its locks long before its lease has run out."""
import os
import shutil
import signal
import time

import harness
from harness import PLUMERIA, run

LONG_LEASE = 600


class DeadDaemon(harness.Case):
    mount_options = ("-o", "nosyncfs,nosurvive")

    def start(self, lease=LONG_LEASE, serve=(), mount=()):
        store = self.world.mkfs("store", "--lease", lease, "--log-size", "1M")
        self.server = self.world.serve(store, options=serve)
        self.a, self.b = (self.world.mount(self.server, name, *mount) for name in "ab")
        with open(self.a / "file", "wb", buffering=0) as file:
            file.write(b"old")
            os.fsync(file.fileno())

    def assert_b_goes_on(self):
        run("sh", "-c", f"printf er >>{self.b.path}/file", timeout=harness.HANG_SECONDS)
        self.assertEqual((self.b / "file").read_bytes(), b"older")

    def assert_no_lease_ends(self):
        time.sleep(2.5)
        self.assertNotIn("is ended", self.server.messages())

    def test_the_others_go_on_when_the_dead_mount_shows_nothing_stale(self):
        self.start()
        os.stat(self.a / "file")
        self.a.signal(signal.SIGKILL)
        self.assert_b_goes_on()
        self.assertRaises(OSError, os.stat, self.a / "file")
        self.assertIn("its daemon has died", self.server.messages())

    def test_the_next_daemon_stands_in_for_a_watchdog_that_has_died_too(self):
        self.start()
        self.a.kill_watchdog()
        harness.Process.kill(self.a)
        self.world.mount(self.server, "a")
        self.assert_b_goes_on()

    @harness.slow
    @harness.not_on_a_pool("it has certificates of its own")
    def test_a_certificate_that_may_not_evict_is_enough(self):
        authority, server, writer = (self.world.directory / name for name in ("ca", "s", "w"))
        run(PLUMERIA, "cert", "init", authority)
        run(PLUMERIA, "cert", "issue", authority, server, harness.LOOPBACK,
            "--rights", "administrator")
        run(PLUMERIA, "cert", "issue", authority, writer, "--rights", "read-write")
        self.start(serve=("--tls", server), mount=("--tls", writer))
        self.a.signal(signal.SIGKILL)
        self.assert_b_goes_on()

    @harness.slow
    def test_the_coordinator_dies_with_it(self):
        self.start(lease=16)
        self.a.signal(signal.SIGKILL)
        self.server.kill()
        time.sleep(1.5)
        server = self.world.serve(self.server.store, port=self.server.port)
        self.assert_b_goes_on()
        self.assertIn("its daemon has died", server.messages() + self.b.messages())

    @harness.slow
    def test_a_stopped_daemon_keeps_its_lease_also_if_its_note_is_copied(self):
        self.start()
        os.listdir(self.b.path)  # A new mount needs the root's lock shared.
        self.a.signal(signal.SIGSTOP)
        run("umount", "-cil", self.a.path)
        second = self.world.mount(self.server, "a")
        self.assert_no_lease_ends()
        second.kill()
        second.detach()
        note, = (one for one in self.a.notes if one.suffix == ".life")
        os.rename(shutil.copy(note, f"{note}.copy"), note)
        self.world.mount(self.server, "a")
        self.assert_no_lease_ends()

    @harness.slow
    @harness.not_on_a_pool("it needs a server's address")
    def test_the_same_lease_number_of_another_store_stays(self):
        self.start()
        self.server.kill()
        self.a.signal(signal.SIGKILL)
        self.a.detach()
        self.server = self.world.serve(self.world.mkfs("other"), port=self.server.port)
        self.world.mount(self.server, "a")
        self.assert_no_lease_ends()


if __name__ == "__main__":
    harness.main()
