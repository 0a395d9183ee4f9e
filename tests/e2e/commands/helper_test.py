#!/usr/bin/env python3
"""Starting mounts and servers at boot: the mount(8) and umount(8) helpers for the type
fuse.plumeria (share/mount.fuse.plumeria), and the systemd unit of the server."""
import contextlib
import errno
import json
import os
import pathlib
import re
import shlex
import signal
import subprocess
import sys

import harness
from harness import PLUMERIA, TREE, run

HELPER = TREE / "share/mount.fuse.plumeria"
# mount(8) looks for its helpers in /sbin only, and takes notes in /run/mount. The tests run in a
# mount namespace of their own that has the helpers there; nobody else sees them, and they go with
# it.
NAMESPACE = """
set -e
mkdir -p /run/mount
mount -t tmpfs tmpfs /run/mount
mkdir /run/mount/upper /run/mount/work
mount -t overlay overlay \
  -o lowerdir=/usr/sbin,upperdir=/run/mount/upper,workdir=/run/mount/work /usr/sbin
for name in mount.fuse umount.fuse mount.fuseblk umount.fuseblk; do
  ln -s "$1" /usr/sbin/$name.plumeria
done
shift
exec "$@"
"""


def enter_namespace_with_helpers():
    """Starts the test program again in that namespace, unless it is there."""
    if os.environ.get("PLUMERIA_NAMESPACE") != "1":
        os.environ |= {"PLUMERIA_NAMESPACE": "1", "PLUMERIA": PLUMERIA}
        os.execvp("unshare", ["unshare", "-m", "sh", "-c", NAMESPACE, "sh", str(HELPER),
                              sys.executable, *sys.argv])


class Helper(harness.Case):
    def setUp(self):
        super().setUp()
        self.store = self.world.mkfs()
        self.point = self.world.directory / "mnt"
        self.point.mkdir()
        self.log = self.world.directory / "log"
        self.world.cleanups.append(self.end_daemons)

    def end_daemons(self):
        """Those that a test has left."""
        for pid in harness.processes_of(self.world.directory):
            with contextlib.suppress(ProcessLookupError):  # A watchdog ends with its daemon.
                os.kill(pid, signal.SIGKILL)

    def helper(self, *arguments, code=0, name="mount.fuse.plumeria", **environment):
        done = run(f"/usr/sbin/{name}", *arguments, check=False,
                   env={**os.environ, **environment})
        self.assertEqual(done.returncode, code, done.stderr)
        return done

    def options(self):
        with open("/proc/self/mounts", encoding="utf-8") as table:
            for line in table:
                source, point, kind, options, *_ = line.split()
                if point == str(self.point):
                    self.assertEqual(source, str(self.store))
                    self.assertIn(kind, harness.MOUNT_TYPES)
                    return options.split(",")
        return None

    def test_mount_and_umount(self):
        pid_file = self.world.directory / "pid"
        self.helper(self.store, self.point, "-n", "-o",
                    f"rw,noexec,_netdev,nofail,x-systemd.automount,relatime,user=u,log={self.log},"
                    f"cache-size=16M,nice=3,pid-file={pid_file}")
        self.assertTrue({"rw", "noexec", "relatime"} <= set(self.options()))
        self.assertFalse({"nosuid", "nodev"} & set(self.options()))
        self.assertEqual(os.getpriority(os.PRIO_PROCESS, int(pid_file.read_text())), 3)
        (self.point / "f").write_text("x")
        self.helper(self.point, name="umount.fuse.plumeria")
        # It returns when the daemon has written everything: nobody holds the store.
        self.assertIsNone(self.options())
        self.world.fsck(self.store)
        self.helper(self.store, self.point, "-o", f"ro,nosuid,dev,log={self.log}", "-t",
                    "fuse.plumeria", "-N", "/proc/self/ns/mnt")
        self.assertIn("ro", self.options())
        self.assertIn("nosuid", self.options())
        self.assertEqual((self.point / "f").read_text(), "x")
        self.helper(self.point, "-l", name="umount.fuse.plumeria")

    def test_what_is_refused(self):
        store, point = self.store, self.point
        self.assertIn("usage", self.helper(store, code=1).stderr)
        self.assertIn("bogus", self.helper(store, point, "-o", "rw,bogus", code=1).stderr)
        self.assertIn("mounted here", self.helper(store, point, "-o", "remount", code=32).stderr)
        self.assertIn("-q", self.helper(store, point, "-q", code=1).stderr)
        self.assertIn("extra", self.helper(store, point, "extra", code=1).stderr)
        self.assertIn("cache-size", self.helper(store, point, "-o", "cache-size=1", code=1).stderr)
        self.assertIn("missing", self.helper(store, f"{point}/missing", code=32).stderr)
        self.assertIn("/none", self.helper(store, point, code=2, PLUMERIA="/none").stderr)
        done = self.helper(point, code=32, name="umount.fuse.plumeria")
        self.assertIn("no Plumeria", done.stderr)
        self.assertIsNone(self.options())

    def test_sloppy_fake_and_verbose(self):
        done = self.helper(self.store, self.point, "-sfv", "-o", "bogus,ro")
        self.assertIn(f"mount -o ro {self.store} {self.point}", done.stdout)
        self.assertIsNone(self.options())

    def test_files_in_the_mount_point_are_hidden_with_a_warning(self):
        (self.point / "stray").touch()
        self.assertIn("hides", self.helper(self.store, self.point, "-o", f"log={self.log}").stderr)
        self.assertEqual(os.listdir(self.point), [])
        self.assertIn("relatime", self.options())

    def test_every_long_option_works_after_o(self):
        names = set(re.findall(r"(?m)^  (?:-\w, )?--([a-z-]+)",
                               run(PLUMERIA, "mount", "--help").stdout))
        self.assertLess({"foreground", "metrics"}, names)
        for name in names - {"help"}:
            done = run(PLUMERIA, "mount", "--fake", self.store, self.point, "-o", name, check=False)
            self.assertRegex(done.stderr, f"^$|--{name} needs a value")
        for options, message in (("nice=99", "not between -20 and 19"),
                                 ("no-transfer=1", "takes no value"),
                                 ("log=x,foreground", "excludes"), ("help", "unknown"),
                                 ("ro=1", "unknown"), ('context="a,ro', "security context")):
            self.assertIn(message,
                          self.helper(self.store, self.point, "-f", "-o", options, code=1).stderr)
        self.assertIn("/none", self.helper(self.store, self.point, "-s", "-otls=/none",
                                           code=1).stderr)

    def test_the_variable_gives_options_to_every_mount(self):
        def plumeria(variable, *words):
            return run(PLUMERIA, *words, check=False,
                       env={**os.environ, "PLUMERIA_OPTIONS": variable})
        unused, pid_file = self.world.directory / "unused", self.world.directory / "p id"
        variable = f' ro,noexec\n nodev, log={unused}\tpid_file={unused} pid-file="{pid_file}" '
        done = plumeria(variable, "mount", self.store, self.point, "-o", "rw", "--log", self.log)
        self.assertEqual((done.returncode, done.stderr), (0, ""))
        self.assertLess({"rw", "noexec", "nodev"}, set(self.options()))
        self.assertEqual([path.exists() for path in (self.log, pid_file, unused)],
                         [True, True, False])
        plumeria("nosuid", "mount", self.store, self.point, "-o", "remount,exec")
        self.assertFalse({"nosuid", "noexec"} & set(self.options()))
        run(PLUMERIA, "umount", self.point)

        checking = ("mount", "--fake", self.store, self.point)
        of_snapshot = ("snapshot", "mount", "--fake", self.store, "name", self.point)
        for variable, words in (("", checking), (" ,\t", checking), ("log=x", (*checking, "-f")),
                                ("no-transfer,metrics=127.0.0.1:1", of_snapshot)):
            done = plumeria(variable, *words)
            self.assertEqual((done.returncode, done.stderr), (0, ""), variable)
        for wrong in "nonsense", "onloss=x", "nice=99", "remount", "take_over", "snapshot=x":
            for words in checking, of_snapshot:
                done = plumeria(wrong, *words)
                self.assertEqual(done.returncode, 2, wrong)
                self.assertIn("PLUMERIA_OPTIONS: ", done.stderr)
        self.assertIn("-o: unknown", plumeria("ro", *checking, "-o", "nonsense").stderr)

    def test_a_context_goes_to_the_kernel_only_with_selinux(self):
        context = "system_u:object_r:container_file_t:s0:c1,c2"
        mounting = (self.store, self.point, "-o", f'context="{context}",noexec,log={self.log}')
        pretend = 'mount -t tmpfs none /sys/fs && mkdir -p /sys/fs/selinux/enforce && exec "$@"'
        calls = run("unshare", "-m", "sh", "-c", pretend, "sh", "strace", "-f", "-s999",
                    "-etrace=fsconfig,fsmount,mount", "-einject=fsmount,mount:error=EINVAL",
                    PLUMERIA, "mount", *mounting, check=False).stderr
        self.assertIn(f'FSCONFIG_SET_STRING, "context", "{context}"', calls)
        self.assertIn(f',context=\\"{context}\\"', calls)
        self.helper(*mounting)
        self.assertIn("noexec", self.options())

    def test_mount_8_and_umount_8(self):
        run("mount", "-t", "fuse.plumeria", self.store, self.point, "-o", f"noexec,log={self.log}")
        self.assertIn("noexec", self.options())
        for i in range(100):
            (self.point / f"f{i}").write_text("x" * 10000)
        run("umount", self.point)
        # It has waited for the end of the daemon: nobody holds the store.
        self.world.fsck(self.store)
        run("mount", "-t", "fuse.plumeria", self.store, self.point, "-r", "-o", f"log={self.log}")
        self.assertIn("ro", self.options())
        self.assertEqual((self.point / "f7").read_text(), "x" * 10000)
        run("mount", "-o", "remount,rw", self.point)  # without a line in fstab
        self.assertIn("rw", self.options())
        with open(self.point / "f7", "rb"):
            busy = run("umount", self.point, check=False)
            self.assertEqual(busy.returncode, 32)
            self.assertIn("files of it are open", busy.stderr)
            run("umount", "-r", self.point)
            self.assertIn("ro", self.options())
            run("umount", "-l", self.point)
            self.assertIsNone(self.options())
        notes = pathlib.Path("/run/mount/utab")
        self.assertNotIn(str(self.point), notes.read_text())

    def namespace(self, *options, prepare=":"):
        """Returns the pid of a process in a new mount namespace."""
        process = self.enterContext(subprocess.Popen(
            ["unshare", "-m", *options, "sh", "-ec", f"{prepare}; echo ready; read -r line"],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        self.assertEqual(process.stdout.readline(), b"ready\n")
        return process.pid

    def test_mount_8_and_umount_8_in_another_namespace(self):
        pid = self.namespace()
        inside = pathlib.Path(f"/proc/{pid}/root{self.point}")
        run("mount", "-N", pid, "-t", "fuse.plumeria", self.store, self.point, "-o",
            f"log={self.log}")
        self.assertIsNone(self.options())
        (inside / "f").write_text("x")
        run("mount", "-N", pid, "-o", "remount,ro", self.point)
        self.assertErrno(errno.EROFS, (inside / "d").mkdir)
        run("umount", "-N", pid, self.point)
        self.assertEqual(os.listdir(inside), [])
        self.world.fsck(self.store)
        self.helper(self.store, self.point, "-o", f"log={self.log}")
        self.helper(self.point, "-N", pid, name="umount.fuse.plumeria", code=32)
        self.assertEqual((self.point / "f").read_text(), "x")

    def test_a_namespace_with_its_own_root_or_users_is_refused(self):
        root = self.world.directory / "root"
        root.mkdir()
        pivot = f"mount -t tmpfs root {root}; cd {root}; mkdir old; pivot_root . old"
        for pid in (self.namespace("-Ur"), self.namespace(prepare=pivot)):
            self.assertIn("bind mount",
                          self.helper(self.store, self.point, "-N", pid, code=1).stderr)
        self.assertIn("/none", self.helper(self.store, self.point, "-N/none", code=1).stderr)
        self.assertIsNone(self.options())

    def test_nosymfollow(self):
        run("mount", "-t", "fuse.plumeria", self.store, self.point, "-o",
            f"nosymfollow,log={self.log}")
        (self.point / "f").write_text("x")
        (self.point / "link").symlink_to("f")
        self.assertErrno(errno.ELOOP, (self.point / "link").read_text)
        run("mount", "-o", "remount,ro", self.point)
        self.assertErrno(errno.ELOOP, (self.point / "link").read_text)
        run("mount", "-o", "remount,symfollow", self.point)
        self.assertEqual((self.point / "link").read_text(), "x")

    def test_fstab(self):
        self.use_fstab("defaults")

    def test_fstab_with_the_plain_type(self):
        self.use_fstab("nosyncfs")

    def test_fstab_with_a_plain_root(self):
        self.use_fstab("defaults", harness.TREE / "tests/e2e/harness/without_open_tree.py")

    def use_fstab(self, option, *launcher):
        fstab = self.world.directory / "fstab"
        fstab.write_text(f"{self.store} {self.point} fuse.plumeria nofail,noexec,log={self.log},"
                         f"{option},x-systemd.requires=network.target 0 0\n")
        environment = {"env": {**os.environ, "LIBMOUNT_FSTAB": str(fstab)}}
        for _ in range(2):  # The second time everything is mounted already.
            run(*launcher, "mount", "-a", **environment)
            self.assertIn("noexec", self.options())
        self.assertEqual(len(harness.mounts_below(self.world.directory)), 1)
        if option == "nosyncfs":
            self.assertFalse(self.world.status(self.point)["syncfs"])
        (self.point / "f").write_text("x")
        run("umount", self.point, **environment)
        self.world.fsck(self.store)
        run("mount", self.point, **environment)
        self.assertEqual((self.point / "f").read_text(), "x")
        run("mount", "-o", "remount,ro", self.point, **environment)
        self.assertTrue({"ro", "noexec"} <= set(self.options()))
        run("mount", "-o", "remount,rw,exec", self.point, **environment)
        self.assertTrue({"rw"} <= set(self.options()))
        self.assertNotIn("noexec", self.options())
        (self.point / "f").write_text("y")
        run("umount", self.point, **environment)
        self.world.fsck(self.store)

    def test_two_lines_of_one_store(self):
        address, second = self.world.serve(self.store).address, self.world.directory / "second"
        second.mkdir()
        fstab = self.world.directory / "fstab"
        fstab.write_text(f"{address} {self.point} fuse.plumeria log={self.log} 0 0\n"
                         f"{address.replace('127.0.0.1', 'localhost')} {second} fuse.plumeria "
                         f"ro,log={self.log} 0 0\n")
        environment = {**os.environ, "LIBMOUNT_FSTAB": str(fstab)}
        for _ in range(2):
            self.assertNotIn("warning", run("mount", "-a", env=environment).stderr)
        (self.point / "f").write_text("x")
        self.assertTrue((self.point / "f").samefile(second / "f"))
        self.assertTrue(os.statvfs(second).f_flag & os.ST_RDONLY)
        for point in self.point, second:
            self.assertIn("uhelper=fuse.plumeria,_netdev", run("findmnt", "-m", point).stdout)
            run("umount", point, env=environment)

    def mount_by_fstab(self, source, options):
        """Returns the environment in which the line counts."""
        fstab = self.world.directory / "fstab"
        fstab.write_text(f"{source} {self.point} fuse.plumeria {options},log={self.log} 0 0\n")
        environment = {**os.environ, "LIBMOUNT_FSTAB": str(fstab)}
        run("mount", "-a", env=environment)
        return environment

    def test_a_remounted_snapshot_stays_without_suid_and_dev(self):
        run(PLUMERIA, "snapshot", "create", self.store, "monday")
        environment = self.mount_by_fstab(self.store, "snapshot=monday")
        run("mount", "-o", "remount,ro", self.point, env=environment)
        self.assertIn("ro,nosuid,nodev", run("findmnt", "-no", "OPTIONS", self.point).stdout)

    def test_mount_a_passes_over_a_snapshot_that_is_mounted(self):
        present = self.world.mount(self.store, "present")
        run(PLUMERIA, "snapshot", "create", self.store, "monday")
        for source in (self.store, self.store, f"{self.store}/", present.path):
            self.mount_by_fstab(source, "snapshot=monday")
        self.helper(self.store, self.point, "-o", "snapshot=tuesday", code=32)

    def test_the_note_has_what_systemd_looks_for(self):
        address = self.world.serve(self.world.mkfs("served")).address
        for source, options, noted in ((self.store, "defaults", ""),
                                       (self.store, "x-a=b,_netdev,x-c", ",_netdev,x-a=b,x-c"),
                                       (address, "defaults", ",_netdev")):
            self.mount_by_fstab(source, options)
            self.mount_by_fstab(source, options)  # `mount -a` finds it mounted.
            self.assertIn(f"{self.point} ROOT=/.plumeria OPTS=uhelper=fuse.plumeria{noted}\n",
                          pathlib.Path("/run/mount/utab").read_text())
            self.assertIn(f"uhelper=fuse.plumeria{noted}\n",
                          run("findmnt", "-mno", "OPTIONS", self.point).stdout)
            run("umount", self.point)
            self.assertNotIn(str(self.point), pathlib.Path("/run/mount/utab").read_text())

    def test_only_mount_a_passes_over_a_store_that_is_mounted(self):
        for source in (self.store, f"{self.store}/"):
            self.mount_by_fstab(source, "defaults")
        again = run("mount", "-t", "fuse.plumeria", "-onoatime", self.store, self.point,
                    check=False)
        self.assertIn("mounted here already", again.stderr)
        self.assertEqual(len(harness.mounts_below(self.world.directory)), 1)

    def test_what_the_unit_of_the_server_runs(self):
        """As systemd would, with a configuration as the example is."""
        unit = (TREE / "share/plumeria-serve@.service").read_text()
        command, = re.findall(r"(?m)^ExecStart=plumeria (.*)$", unit)
        pid_file, = re.findall(r"(?m)^PIDFile=(.*)$", unit)
        address = f"127.0.0.1:{harness.free_port()}"
        example = (TREE / "share/example.conf").read_text()
        conf = self.world.directory / "home.conf"
        authority, tls = self.world.directory / "ca", self.world.directory / "tls"
        run(PLUMERIA, "cert", "init", authority)
        run(PLUMERIA, "cert", "issue", authority, tls, "127.0.0.1", "--rights", "administrator")
        conf.write_text(example.replace("/srv/store", str(self.store))
                        .replace("192.0.2.1:7411", address)
                        .replace("/etc/plumeria/tls", str(tls)))

        def placed(text):
            return text.replace("%i", "home").replace("/run/", f"{self.world.directory}/")

        words = shlex.split(placed(command))
        values = dict(line.split("=", 1) for line in conf.read_text().splitlines()
                      if line and not line.startswith("#"))
        at = words.index("$OPTIONS")
        words[at:] = [*values["OPTIONS"].split(), values["STORE"]]
        self.assertIn("${STORE}", command)
        run(PLUMERIA, *words)
        known = run(PLUMERIA, "status", address, "--json", "--tls", tls).stdout
        self.assertIn(str(self.store), json.loads(known)["what"])
        pid = int(pathlib.Path(placed(pid_file)).read_text())
        self.helper(address, self.point, "-o",
                    f"_netdev,log={self.log},tls={tls}")
        (self.point / "f").write_text("x")
        self.helper(self.point, name="umount.fuse.plumeria")
        os.kill(pid, signal.SIGTERM)
        self.eventually(lambda: not pathlib.Path(placed(pid_file)).exists(), 10, "it stops")
        self.world.fsck(self.store)


if __name__ == "__main__":
    enter_namespace_with_helpers()
    harness.main()
