"""The hardware of a trial: hosts, a Ceph cluster, and a switch that drops packets silently."""
import contextlib
import os
import pathlib
import re
import shutil
import signal
import subprocess
import tempfile
import threading

import harness
import harness.ceph
from harness.machines import Network

COMMAND_SECONDS = 90


class Host:
    """A network namespace with a host name and an environment."""

    def __init__(self, machine, name):
        self.machine, self.name = machine, name
        self.address = machine.address
        self.environment = {name: value for name, value in os.environ.items()
                            if not name.startswith("CEPH_")}

    def start(self, *command, output):
        named = ("unshare", "--uts", "sh", "-c", 'hostname "$0" && exec "$@"', self.name)
        with self.machine:
            return subprocess.Popen([*named, *map(str, command)], env=self.environment,
                                    stdin=subprocess.DEVNULL, stdout=output, stderr=output)

    def run(self, *command, seconds=COMMAND_SECONDS, check=True):
        """Returns what the command has printed. Unlike harness.run(), it does not wait for the end
        of a command that hangs, because a call into a mount may be beyond the reach of SIGKILL."""
        with tempfile.TemporaryFile("w+") as output:
            process = self.start(*command, output=output)
            try:
                problem = process.wait(seconds) and f"exit {process.returncode}"
            except subprocess.TimeoutExpired:
                process.kill()
                problem = f"no end within {seconds} s"
            output.seek(0)
            printed = output.read()
        if problem and check:
            raise AssertionError(
                f"{self.name}$ {' '.join(map(str, command))}: {problem}\n{printed[-2000:]}")
        return printed

    def plumeria(self, *arguments, **options):
        return self.run(harness.PLUMERIA, *arguments, **options)

    def processes(self, verb=None):
        """The IDs of all processes of the host, or of those that run `plumeria VERB`."""
        namespace, found = os.fstat(self.machine.descriptor), []
        for process in pathlib.Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if os.path.samestat((process / "ns/net").stat(), namespace) and (
                        not verb or (process / "cmdline").read_text().split("\0")[1:2] == [verb]):
                    found.append(int(process.name))
        return found

    def signal(self, number, verb=None):
        for pid in self.processes(verb):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)

    def kill_all(self):
        """The machine dies, and its mounts' journals with it."""
        notes = [note for pid in self.processes("mount") for note in harness.notes_of(pid)]

        def is_empty():
            self.signal(signal.SIGKILL)
            return not self.processes()
        harness.wait_until(is_empty, COMMAND_SECONDS, f"the processes of {self.name} end")
        for note in notes:
            note.unlink(missing_ok=True)


class Ceph(harness.ceph.Cluster):
    """A cluster on a host of its own. Its commands run there, so no partition hinders them."""

    def __init__(self, host, directory):  # pylint: disable=super-init-not-called
        self.host, self.address = host, host.address
        self.directory, self.conf = directory, directory / "ceph.conf"
        host.environment["CEPH_CONF"] = str(self.conf)

    def script(self, name, *arguments):
        with self.host.machine:
            super().script(name, *arguments)

    def ceph(self, *words):
        with self.host.machine:
            return super().ceph(*words)

    def command(self, line):
        self.host.run("ceph", *line.split())

    def monitor_ports(self):
        return re.findall(r"v2:[\d.]+:(\d+)", self.conf.read_text())

    def osd_ports(self):
        """{daemon: the port for its clients}"""
        return {f"osd.{osd['osd']}": osd["public_addrs"]["addrvec"][0]["addr"].rpartition(":")[2]
                for osd in self.ceph("osd", "dump")["osds"]}


class Rack:
    """A switch with a Ceph cluster, for one trial or for several threads with one each."""

    def __init__(self, directory, ceph_options, ceph_logs):
        self.network, self._lock = Network(), threading.Lock()
        self.ceph = Ceph(self.add_host("ceph"), directory)
        self._options, self._logs = ceph_options.split(), ceph_logs

    def __enter__(self):
        self.ceph.directory.mkdir()
        # A busy disk would stall the monitor. BlueStore needs O_DIRECT, which tmpfs may lack.
        if "--bluestore" not in self._options:
            harness.run("mount", "-t", "tmpfs", "ceph", self.ceph.directory)
        self._logs.mkdir(parents=True, exist_ok=True)
        (self.ceph.directory / "log").symlink_to(self._logs)
        self.ceph.script("start", "--address", self.ceph.address, "--pgs", 8, *self._options)
        return self

    def __exit__(self, *_):
        self.ceph.host.kill_all()
        harness.run("umount", "-l", self.ceph.directory, check=False)
        shutil.rmtree(self.ceph.directory)
        self.network.close()

    def add_host(self, name):
        with self._lock:
            return Host(self.network.machine(), name)


class Switch:
    """One trial's table of rules on the switch. A `match` is an expression of nftables."""

    def __init__(self, rack, name):
        self._namespace, self._chain = rack.network.switch, f"bridge trial-{name} faults"
        self._nft(f"add table bridge trial-{name}",
                  f"add chain {self._chain} {{ type filter hook forward priority 0; }}")

    def drop(self, source, *targets, match=""):
        """One way only."""
        self._add(f"ip saddr {source.address} ip daddr {target.address} {match}"
                  for target in targets)

    def cut(self, host, *others):
        self._add(f"ip saddr {source.address} ip daddr {target.address}" for other in others
                  for source, target in ((host, other), (other, host)))

    def cut_port(self, client, server, port):
        self.drop(client, server, match=f"tcp dport {port}")
        self.drop(server, client, match=f"tcp sport {port}")

    def isolate(self, *hosts, match=""):
        self._add(f"{way} {host.machine.port} {match}"
                  for host in hosts for way in ("iifname", "oifname"))

    def admit_no_connections(self, server, *clients):
        for client in clients:
            self.drop(client, server, match="tcp flags & (syn | ack) == syn")

    def clear(self):
        self._nft(f"flush chain {self._chain}")

    def _add(self, matches):
        self._nft(*(f"add rule {self._chain} {match} drop" for match in matches))

    def _nft(self, *commands):
        with self._namespace:
            harness.run("nft", "; ".join(commands))
