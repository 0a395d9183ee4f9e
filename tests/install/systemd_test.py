#!/usr/bin/env python3
"""The package, its units and mounts under the real systemd and util-linux of a Debian release.

    tests/e2e/run tests/install/systemd_test.py bookworm|trixie [CLASS[.TEST]...]
"""
import json
import pathlib
import signal
import sys
import tempfile
import time

import container
import harness
import packages
from container import LOG, OUTSIDE
from harness import PLUMERIA, TREE, run
from harness.survival import needs_resend

POINT = "/mnt/my-files"  # The hyphen is escaped in the names of units.
UNIT, WATCH = r"mnt-my\x2dfiles.mount", r"'plumeria-watch@mnt-my\x2dfiles'"
# It writes at the last moment.
WRITER = f"""
[Unit]
BindsTo={UNIT}
After={UNIT}
[Service]
ExecStart=sleep infinity
ExecStop=-sh -c 'seq 1000000 >{POINT}/last'
"""
# It ends at the first failure to read a file through its descriptor or its working directory.
READER = f"""[Unit]
After={UNIT}
[Service]
WorkingDirectory={POINT}
ExecStart=sh -ec 'until [ -s file ]; do sleep 0.1; done; exec 3<file; \
  while :; do grep -q kept /dev/fd/3; grep -q kept file; echo yes >/run/read; sleep 0.1; done'
"""
# Each file that appears in the inbox is moved out.
INBOX = f"""[Unit]
DefaultDependencies=no
After={UNIT}
[Path]
DirectoryNotEmpty={POINT}/inbox
MakeDirectory=yes
"""
EMPTIER = f"[Service]\nType=oneshot\nExecStart=sh -c 'mv {POINT}/inbox/* /run'\n"


class Case(harness.Case):
    seconds = 400

    def setUp(self):
        super().setUp()
        self.machine = container.Container(ROOT, PACKAGE, self.world.directory / "machine")
        self.addCleanup(self.machine.close)
        self.addCleanup(lambda: harness.has_failed(self) and print(self.machine.messages()))
        self.sh, self.wait_for = self.machine.sh, self.machine.wait_for

    def boot(self, source, options):
        self.machine.write("/etc/fstab", f"{source} {POINT} fuse.plumeria {options} 0 0\n")
        self.machine.boot()

    def wait_until_mounted(self):
        self.wait_for(f"systemctl is-active {WATCH} && systemctl is-active {POINT}")

    def daemon(self):
        return json.loads(self.sh(f"plumeria status --json {POINT}"))["pid"]

    def check_recovery_from_a_kill(self):
        self.wait_until_mounted()
        self.sh(f"echo kept >{POINT}/file; plumeria sync {POINT}; kill -9 {self.daemon()}")
        self.wait_for(f"systemctl is-failed {WATCH}")
        self.wait_until_mounted()
        self.assertEqual(self.sh(f"cat {POINT}/file"), "kept")

    def check_that_nothing_is_left(self, but_just_signalled=None):
        self.wait_for("! pgrep plum && ! systemctl --state=active | grep '^ *plumeria-'")
        self.sh(f"! findmnt -t fuse.plumeria {POINT}")
        journal = self.sh("journalctl").replace(f"({but_just_signalled}) remains running", "")
        self.assertNotRegex(journal, "remains running|left-over|ordering cycle")

    def check_services(self, daemon):
        """They need nothing but home.conf, and work in their sandboxes."""
        units = [f"plumeria-{name}@home" for name in (daemon, "dashboard", "snapshot", "scrub")]
        for unit in units:
            self.sh(f"systemctl start {unit}; systemd-analyze security --threshold=50 {unit}")
        self.wait_for(f"ls {POINT}/.snapshots | grep hourly")
        self.assertIn("200 OK", self.sh(r"""exec <>/dev/tcp/127.0.0.1/7480
            printf 'GET / HTTP/1.0\r\nHost: localhost\r\n\r\n' >&0; head -n 1"""))
        self.sh(f"systemctl stop {POINT}; systemctl stop {' '.join(units)}")
        self.assertNotIn("plumeria", self.sh("systemctl --failed"))
        self.check_that_nothing_is_left()


class Remote:
    """For a store outside of the container: `source`, which this side reaches with `access`."""

    def test_a_killed_daemon_fails_and_is_replaced(self):
        self.boot(self.source, "_netdev,nosurvive")
        self.check_recovery_from_a_kill()
        self.sh(f"umount {POINT}; mount {POINT}")
        self.check_recovery_from_a_kill()
        self.sh(f"systemctl stop {POINT}")
        self.check_that_nothing_is_left()

    @needs_resend
    def test_a_mount_outlives_its_daemons(self):
        self.machine.add_service("reader", READER, wanted_by=UNIT)
        self.boot(self.source, "_netdev")
        self.wait_until_mounted()
        self.sh(f"echo kept >{POINT}/file; plumeria sync {POINT}")
        self.wait_for("sleep 0.6; [ -s /run/read ]")  # A busy daemon may report the sync late.
        for _ in range(2):
            dead = self.daemon()
            self.sh(f"kill -9 {dead}; sleep 0.5; rm /run/read")
            self.wait_for("[ -s /run/read ]")
            self.wait_for(f"plumeria status {POINT}")
            self.assertNotEqual(self.daemon(), dead)
            self.assertIn("/plumeria-mount-", self.sh(f"cat /proc/{self.daemon()}/cgroup"))
        self.assertNotIn("plumeria", self.sh("systemctl --failed"))
        self.sh(f"systemctl is-active reader && systemctl is-active {WATCH}")
        self.assertNotEqual(self.sh("systemctl show -P OOMPolicy 'plumeria-mount-*'"), "stop")
        self.sh(f"systemctl stop reader; systemctl stop {POINT}")
        self.check_that_nothing_is_left()

    def test_a_path_unit_hears_of_the_files_of_another_machine(self):
        self.machine.options = ["--system-call-filter=open_by_handle_at"]
        self.machine.write("/etc/systemd/system/inbox.path", INBOX)
        self.machine.write("/etc/systemd/system/inbox.service", EMPTIER)
        self.boot(self.source, "_netdev,events")
        self.wait_until_mounted()
        self.sh("systemctl start inbox.path")
        other = self.world.mount(self.source, "outside", *self.access)
        for name in ("first", "second"):
            (other / "draft").write_text(name)
            (other / "draft").rename(other / "inbox" / name)
            self.wait_for(f"grep {name} /run/{name} && ! systemctl is-active inbox.service")
        other.umount()
        self.sh(f"systemctl stop inbox.path; systemctl stop {POINT}")
        self.check_that_nothing_is_left()

    def test_an_absent_store_is_tried_until_it_is_there(self):
        self.machine.write(f"{POINT}/stray", "")
        self.machine.add_service("writer", WRITER, wanted_by=UNIT)
        self.signal_store(signal.SIGSTOP)
        self.boot(self.source, "_netdev,nofail,timeout=3")
        self.wait_for(f"[ $(journalctl -u '{UNIT}' | grep -c 'Failed to mount') -ge 2 ]")
        self.signal_store(signal.SIGCONT)
        self.wait_until_mounted()
        self.wait_for("systemctl is-active writer")

    def test_shutdown_writes_back_before_the_network_goes(self):
        self.check_shutdown("true")

    def test_shutdown_writes_back_a_mount_that_is_still_in_use(self):
        self.check_shutdown("systemd-run -p DefaultDependencies=no -p Type=exec "
                            f"sh -c 'cd {POINT}; exec sleep infinity'")
        self.assertIn("detached", self.machine.path(LOG).read_text())

    def check_shutdown(self, preparation, options="_netdev"):
        self.machine.add_service("writer", WRITER, wanted_by=UNIT)
        self.boot(self.source, options)
        self.wait_for("systemctl is-active writer")
        self.sh(f"{preparation}; echo first >{POINT}/last")
        self.signal_store(signal.SIGSTOP)  # A slow store gives the network time to go first.
        self.machine.begin_shutdown()
        time.sleep(2)
        self.signal_store(signal.SIGCONT)
        self.machine.nspawn.wait(60)
        self.assertRegex(self.machine.path(LOG).read_text(),
                         "(?s)all is written.*the network is down\n$")
        mount = self.world.mount(self.source, "outside", *self.access)
        self.assertEqual(len((mount / "last").read_text().split()), 1000000)
        mount.umount()


class Served(Remote, Case):
    def setUp(self):
        super().setUp()
        authority, tls = self.world.directory / "ca", self.machine.path("/etc/plumeria/tls")
        run(PLUMERIA, "cert", "init", authority)
        run(PLUMERIA, "cert", "issue", authority, tls, OUTSIDE, "--rights", "administrator")
        self.source, self.access = f"{OUTSIDE}:7411", ("--tls", tls)
        self.signal_store = harness.Process(
            self.world, "serve", "serve", self.world.mkfs(), "--foreground", "--listen",
            self.source, *self.access).signal
        self.machine.write("/etc/plumeria/home.conf",
                           f"STORE={self.source}\nPLUMERIA_TLS=/etc/plumeria/tls\n")

    def test_shutdown_writes_back_a_mount_without_netdev(self):
        self.check_shutdown("true", options="nofail")

    def test_shutdown_keeps_the_daemon_for_a_mount_that_shares_it(self):
        self.machine.add_service("writer", WRITER.replace("seq", "sleep 8; seq"), wanted_by=UNIT)
        self.machine.write("/etc/fstab", f"{self.source} /mnt/all fuse.plumeria _netdev 0 0\n"
                           f"{self.source} {POINT} fuse.plumeria _netdev,noauto 0 0\n")
        self.machine.boot()
        self.wait_for("systemctl is-active /mnt/all")
        self.sh(f"systemctl start {POINT}; [ /mnt/all -ef {POINT} ]")
        self.wait_for("systemctl is-active writer")
        self.machine.begin_shutdown()
        self.machine.nspawn.wait(60)
        mount = self.world.mount(self.source, "outside", *self.access)
        self.assertEqual(len((mount / "last").read_text().split()), 1000000)
        mount.umount()

    def test_retries_outlast_the_timeout_of_the_unit_but_not_its_stop(self):
        self.signal_store(signal.SIGSTOP)
        self.boot(self.source, "_netdev,nofail,timeout=1h,x-systemd.mount-timeout=3")
        self.wait_for(f"[ $(journalctl -u '{UNIT}' | grep -c 'timed out') -ge 2 ]")
        self.sh(f"systemctl stop {POINT}")
        # At its timeout a mount unit signals all its processes, but waits only for mount(8).
        self.check_that_nothing_is_left(but_just_signalled="mount.fuse.plum")

    def test_a_retry_and_a_mount_by_hand_make_one_mount(self):
        self.signal_store(signal.SIGSTOP)
        self.boot(self.source, "_netdev,noauto")
        self.sh(f"systemctl start --no-block {POINT}; mount {POINT} &>/dev/null & sleep 5")
        self.signal_store(signal.SIGCONT)
        self.wait_for("! pgrep -x mount")
        self.wait_until_mounted()
        self.assertEqual(self.sh(f"grep -c {POINT} /proc/mounts"), "1")

    def test_a_dead_mount_that_is_unmounted_stays_so(self):
        self.boot(self.source, "_netdev,nosurvive")
        self.sh(f"kill -9 {self.daemon()}")
        self.wait_for(f"systemctl is-failed {WATCH} && umount {POINT}")
        self.check_that_nothing_is_left()

    def test_a_successor_is_looked_after_too(self):
        self.boot(self.source, "_netdev,nosurvive")
        for command in ("mount -o take-over", "plumeria mount --take-over"):
            before = self.daemon()
            self.sh(f"{command} {POINT}")
            self.assertNotEqual(self.daemon(), before)
            self.assertIn("/plumeria-mount-", self.sh(f"cat /proc/{self.daemon()}/cgroup"))
        self.assertNotIn("has died", self.sh("sleep 2; journalctl"))
        self.check_recovery_from_a_kill()


class Pool(Remote, Case):
    @classmethod
    def setUpClass(cls):
        cls.ceph = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory())) / "ceph"
        run(TREE / "tests/ceph/start", cls.ceph, "--address", OUTSIDE, "--no-manager", timeout=200)
        cls.addClassCleanup(run, TREE / "tests/ceph/stop", cls.ceph)

    def setUp(self):
        super().setUp()
        self.addCleanup(self.signal_store, signal.SIGCONT)
        self.source = f"rados://plumeria/{self._testMethodName}"
        self.access = ("--ceph-conf", self.ceph / "ceph.conf")
        run(PLUMERIA, "mkfs", self.source, *self.access)
        ceph = ("ceph", "-c", self.ceph / "ceph.conf")
        self.machine.write("/etc/cluster", run(*ceph, "config", "generate-minimal-conf").stdout)
        self.machine.write("/etc/key", run(*ceph, "auth", "get-or-create", "client.home",
                                           "mon", "allow *", "osd", "allow rw").stdout)
        self.machine.write("/etc/plumeria/home.conf",
                           f"STORE={self.source}\nCEPH_CONF=/etc/cluster\n"
                           'CEPH_ARGS="--id home --keyring /etc/key"\n')

    def signal_store(self, number):
        run("kill", f"-{number.name}", int((self.ceph / "osd.0.pid").read_text()))

    def test_services(self):
        self.boot(self.source, "_netdev")
        self.check_services("lockd")


class Local(Case):
    def setUp(self):
        super().setUp()
        run(PLUMERIA, "mkfs", self.machine.path("/srv/store"))

    def test_services(self):
        self.machine.write("/etc/plumeria/home.conf", "STORE=/srv/store\n")
        self.boot("127.0.0.1:7411", "_netdev,x-systemd.requires=plumeria-serve@home.service")
        self.check_services("serve")

    def test_the_package_starts_restarts_and_stops_nothing(self):
        self.machine.write("/etc/plumeria/home.conf", "STORE=/srv/store\n")
        self.boot("127.0.0.1:7411", "_netdev,x-systemd.requires=plumeria-serve@home.service")
        self.wait_until_mounted()
        state = (f"systemctl show -p Id,ActiveState,InvocationID '{UNIT}' {WATCH} "
                 "plumeria-{serve,lockd,dashboard}@home plumeria-{scrub,snapshot}@home.timer")
        before = self.sh(state)
        for command in container.INSTALL, "dpkg --remove plumeria", container.INSTALL:
            self.sh(f"{command}; echo written >{POINT}/file; sync {POINT}/file")
            self.assertEqual(self.sh(state), before, command)

    def test_an_embedded_mount_and_its_log(self):
        self.boot("/srv/store", "defaults")
        self.check_recovery_from_a_kill()
        self.sh(f"logrotate --force /etc/logrotate.d/plumeria; systemctl stop {POINT}")
        self.sh(f"zgrep 'mounted /srv/store' {LOG}.1.gz; plumeria fsck /srv/store")
        self.check_that_nothing_is_left()
        self.assertRegex(self.sh(f"cat {LOG}"), r"^\d.* unmounted; ")


def setUpModule():
    container.make_network()


if __name__ == "__main__":
    ROOT = container.make_root(sys.argv.pop(1))
    with tempfile.TemporaryDirectory() as directory:
        packages.make(pathlib.Path(PLUMERIA).parent, directory)
        PACKAGE = packages.find(directory, "plumeria")
        harness.main()
