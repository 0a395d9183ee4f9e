"""A Debian system with the package plumeria, which boots its own systemd under systemd-nspawn.

Its root is a layer of memory over one of tools/debian_root. Its only link leads to the test's
network namespace, and its control groups lie below one that is removed afterwards.
"""
import os
import pathlib
import re
import shutil
import signal
import subprocess

import harness
from harness import TREE, run

OUTSIDE, INSIDE = "192.0.2.1", "192.0.2.2"
LOG = "/var/log/plumeria.log"
PACKAGE = "/root/plumeria.deb"
INSTALL = f"dpkg --force-depends --install {PACKAGE}"
NETWORK = """
[Unit]
Wants=network.target
Before=network.target network-online.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=sh -c 'ip address add {address}/24 dev host0 && ip link set host0 up'
ExecStop=sh -c 'ip link set host0 down && echo the network is down >>{log}'
"""
# The container gets a unified hierarchy of control groups, whichever kind this machine has. Its
# copies of the test's Plumeria mounts are detached, because they would keep the daemons alive.
BOOT = """
echo $$ >"$1/cgroup.procs" && shift &&
exec unshare --cgroup --pid --kill-child --mount-proc sh -ec '
  umount --all --types fuse.plumeria,fuseblk.plumeria --lazy --internal-only --no-canonicalize
  umount --recursive /sys/fs/cgroup
  mount -t cgroup2 none /sys/fs/cgroup
  mount -t tmpfs none /run
  exec systemd-nspawn --boot --keep-unit --register=no --link-journal=no --console=passive \
    --network-bridge=br0 --bind=/dev/fuse "$@"' sh "$@"
"""


def make_root(suite, name=None, further=()):
    """Needs this machine's own network. `further` packages would start their services in every
    container of the root, so such a root needs a `name` of its own."""
    root = pathlib.Path(os.environ.get("PLUMERIA_ROOTS", TREE / "build/roots")) / (name or suite)
    run(TREE / "tools/debian_root", suite, root, "systemd", "systemd-sysv", "dbus", "fuse3",
        "iproute2", "logrotate", "procps", *further, timeout=1800)
    return root


def make_network():
    run("ip", "link", "add", "br0", "address", "02:00:00:00:00:01", "type", "bridge")
    run("ip", "address", "add", f"{OUTSIDE}/24", "dev", "br0")
    run("ip", "link", "set", "br0", "up")


class Container:
    def __init__(self, base, package, directory, address=INSIDE, options=()):
        """The container is named after `directory`. `options` are for systemd-nspawn."""
        self.name, self.options = directory.name, options
        self.link = f"vb-{self.name}"  # the bridge's end
        self.root = directory / "root"
        self.nspawn = self.init = None
        run("mount", "--mkdir", "-t", "tmpfs", "none", directory)
        for name in ("upper", "work", "root"):
            (directory / name).mkdir()
        run("mount", "-t", "overlay", "none", self.root, "-o",
            f"lowerdir={base},upperdir={directory}/upper,workdir={directory}/work")
        self.install_plumeria(package)
        self.write("/etc/hostname", f"{self.name}\n")
        self.add_service("network", NETWORK.format(address=address, log=LOG))
        hierarchy = run("findmnt", "-fnt", "cgroup2", "-o", "TARGET").stdout.strip()
        own, = re.findall(r"(?m)^0::(.*)", pathlib.Path("/proc/self/cgroup").read_text())
        self.cgroup = pathlib.Path(f"{hierarchy}{own}/plumeria-test-{os.getpid()}-{self.name}")

    def install_plumeria(self, package):
        """With the libraries that the root lacks, so that one build serves later releases too."""
        shutil.copy(package, self.path(PACKAGE))
        run("chroot", self.root, "sh", "-c", INSTALL)
        # What the installed program finds beside itself, or in a compiler's own directory, the
        # package has to bring along.
        loaded = run("ldd", self.path("/usr/bin/plumeria")).stdout
        for library in re.findall(r"=> ((?:/usr)?/lib/\S+)", loaded):
            if not os.path.lexists(self.path(library)):
                self.path(library).parent.mkdir(exist_ok=True)
                shutil.copy(library, self.path(library))

    def path(self, name):
        return self.root / name.lstrip("/")

    def write(self, name, text):
        self.path(name).parent.mkdir(parents=True, exist_ok=True)
        self.path(name).write_text(text)

    def add_service(self, name, text, wanted_by="multi-user.target"):
        self.write(f"/etc/systemd/system/{name}.service",
                   f"{text}\n[Install]\nWantedBy={wanted_by}\n")
        run("systemctl", "--root", self.root, "enable", name)

    def boot(self):
        """The container ends with the calling thread, which therefore must be the main one."""
        self.cgroup.mkdir()
        self.nspawn = subprocess.Popen(
            ["setpriv", "--pdeathsig=KILL", "sh", "-c", BOOT, "sh", self.cgroup,
             "--directory", self.root, "--machine", self.name, *self.options],
            stdin=subprocess.DEVNULL, env={**os.environ, "SYSTEMD_LOG_LEVEL": "warning"})

        def find_init():
            assert self.nspawn.poll() is None, "systemd-nspawn has failed"
            members = self.cgroup / "payload/init.scope/cgroup.procs"
            return members.exists() and members.read_text().partition("\n")[0]
        self.init = int(harness.wait_until(find_init, 60, "systemd starts")[0])
        self.wait_for("systemctl is-system-running | grep -E 'running|degraded'")

    def sh(self, script, check=True):
        return run("nsenter", "--all", "--target", self.init, "env", "-i",
                   "PATH=/usr/sbin:/usr/bin", "bash", "-ec", script, check=check,
                   timeout=120).stdout.strip()

    def wait_for(self, condition):
        self.sh(f"until {{ {condition}; }} >/dev/null; do [ $SECONDS -lt 90 ]; sleep 0.3; done")

    def begin_shutdown(self):
        os.kill(self.init, signal.SIGRTMIN + 4)

    def messages(self):
        return run("unshare", "--root", self.root, "--mount", "sh", "-c",
                   f"mount -t proc none /proc; journalctl -D /var/log/journal; cat {LOG}",
                   check=False).stdout

    def kill(self):
        """Ends all processes of the container, which can be booted again."""
        if not self.cgroup.exists():
            return
        run("ip", "link", "delete", self.link, check=False)  # Its peers are told nothing.
        (self.cgroup / "cgroup.kill").write_text("1")
        harness.wait_until(lambda: "populated 0" in (self.cgroup / "cgroup.events").read_text(), 60,
                           "the container ends")
        if self.nspawn:
            self.nspawn.wait()
        for directory, _, _ in os.walk(self.cgroup, topdown=False):
            os.rmdir(directory)

    def close(self):
        self.kill()
        run("umount", "--recursive", self.root.parent)
