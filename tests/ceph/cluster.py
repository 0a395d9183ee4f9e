"""A Ceph cluster at one address, all in one directory: what `start`, `osd` and `stop` share.

    ceph.conf, keyring               all that a client needs; the user is client.admin
    mon.pid, mgr.pid, osd.N.pid      the daemons; further monitors are mon.b and mon.c
    log/                             what they say
    data/                            what they store, and their keys

The cluster uses nothing of the machine's own Ceph: no file in /etc/ceph or /var, and no service.
Commands go to the monitor over one connection, because each call of `ceph` costs half a second.
"""
import configparser
import json
import os
import pathlib
import random
import re
import shutil
import signal
import socket
import subprocess
import sys
import time
import uuid

POOL, DATA_POOL = "plumeria", "plumeria-data"
DEFAULT_ADDRESS = "127.0.0.1"
MONITORS = {"a": "mon", "b": "mon.b", "c": "mon.c"}  # Ceph's name of each, and that of its files
TIMEOUT_S = 300  # for each step; a busy machine needs many times the usual seconds
PORTS = 100  # of one cluster; an OSD takes four

CONFIGURATION = """\
[global]
fsid = {fsid}
mon_host = {monitors}
keyring = {root}/keyring
run_dir = {root}/log
crash_dir = {root}/log
ms_bind_msgr1 = false
auth_allow_insecure_global_id_reclaim = false
osd_crush_chooseleaf_type = 0
osd_pool_default_size = {size}
osd_pool_default_min_size = 1
osd_pool_default_pg_autoscale_mode = off
{settings}
[mon]
{daemon}
mon_data = {root}/data/mon
mon_cluster_log_file = {root}/log/cluster.log
mon_allow_pool_delete = true
mon_allow_pool_size_one = true
mon_warn_on_pool_no_redundancy = false
mon_data_avail_warn = 1
mon_data_avail_crit = 0
# All OSDs are on one host, and one of them may be the only one left to report another.
mon_osd_reporter_subtree_level = osd
mon_osd_min_down_reporters = 1
# Changes of the maps, and a pool that exceeds its quota, take effect sooner than by default.
paxos_propose_interval = 0.1
paxos_min_wait = 0.01
mon_tick_interval = 1
mgr_tick_period = 1

[mgr]
{daemon}
mgr_data = {root}/data/mgr
# Statistics need none of the modules in Python, which take seconds to load.
mgr_module_path = {root}/data/mgr
mgr_tick_period = 1
mgr_stats_period = 1

[osd]
{daemon}
cluster_addr = {address}
osd_data = {root}/data/osd.$id
osd_objectstore = {backend}
osd_open_classes_on_start = false
osd_class_update_on_start = false
osd_mon_report_interval = 1
osd_memory_target = 1G
memstore_device_bytes = {osd_bytes}
# Memstore's own count of used bytes drifts. Once it is below zero, the OSD takes itself for full.
fake_statfs_for_testing = {counted_bytes}
bluestore_block_size = {osd_bytes}
bluestore_fsck_on_mkfs = false
"""
# Each cluster has its own ports. The port of a killed OSD then stays closed, which is how the
# others learn of its death at once. Debugging output costs CPU even if it is only kept in memory.
DAEMON = """\
public_addr = {address}
keyring = {root}/data/keyring
ms_bind_port_min = {first_port}
ms_bind_port_max = {last_port}
log_file = {root}/log/$name.log
admin_socket = {root}/log/$name.asok
osd_erasure_code_plugins =
""" + "\n".join(f"debug_{part} = 0/0" for part in (
    "auth", "bdev", "bluefs", "bluestore", "mgr", "mgrc", "monc", "ms", "optracker", "osd", "paxos",
    "rocksdb"))


class Failure(Exception):
    """Ends the script with its message."""


def run(main):
    # The daemons would take these for their own.
    for name in ("CEPH_ARGS", "CEPH_CONF", "CEPH_KEYRING"):
        os.environ.pop(name, None)
    try:
        main()
    except (Failure, OSError) as failure:
        sys.exit(f"{sys.argv[0]}: {failure}")


def enter_chosen_root(directory, *more_arguments):
    """If PLUMERIA_CEPH_ROOT is set, the script starts over in that system."""
    if root := os.environ.pop("PLUMERIA_CEPH_ROOT", None):
        script, directory = pathlib.Path(sys.argv[0]).resolve(), pathlib.Path(directory)
        if directory != directory.resolve():
            raise Failure(f"with PLUMERIA_CEPH_ROOT, write {directory} as {directory.resolve()}")
        directory.mkdir(parents=True, exist_ok=True)
        in_root = script.parents[2] / "tools/in_root"
        os.execl(in_root, in_root, "--share-pids", "--bind", directory, root, script, *sys.argv[1:],
                 *more_arguments)


def new_key(*options):
    """By default it has the type that a new cluster of this release demands."""
    return subprocess.check_output(["ceph-authtool", "--gen-print-key", *options],
                                   text=True).strip()


def knows_only_aes():
    return new_key().startswith("AQ")  # type 1, in Base64


def keyring_entry(name, key, **capabilities):
    lines = [f'caps {service} = "{rule}"\n' for service, rule in capabilities.items()]
    return f"[{name}]\nkey = {key}\n" + "".join(lines)


def free_ports(address):
    """The first of PORTS ports, below those that the kernel hands out by itself."""
    for port in random.sample(range(10000, 32000, PORTS), 50):
        with socket.socket() as probe:
            try:
                probe.bind((address, port))
                return port
            except OSError:
                continue
    raise Failure(f"cannot listen on {address}; in a new network namespace, `ip link set lo up`")


def listens(address, port):
    with socket.socket() as probe:
        return probe.connect_ex((address, int(port))) == 0


class Cluster:
    def __init__(self, directory):
        self.root = pathlib.Path(directory).resolve()
        self.conf = self.root / "ceph.conf"
        self.data = self.root / "data"
        self._client = None
        self._children = {}

    def exists(self):
        """Whether a start has succeeded here."""
        return (self.data / "complete").exists()

    def osds(self):
        return sorted(int(path.suffix[1:]) for path in self.data.glob("osd.*"))

    def has_lost_its_data(self):
        settings = configparser.ConfigParser(strict=False, interpolation=None)
        settings.read(self.conf)
        return (settings["osd"]["osd_objectstore"] == "memstore"
                and not any(self._pid(f"osd.{number}") for number in self.osds()))

    def create(self, options):
        """Makes a cluster and starts it. `options` are those of `start`."""
        self._configure(options)
        self._start_monitors()
        if options.manager:
            (self.data / "mgr").mkdir()
            self._start_manager()
        self._start_osds(range(options.osds))
        self._command("osd pool create", pool=POOL, pg_num=options.pgs, pgp_num=options.pgs)
        self._command("osd pool application enable", pool=POOL, app="plumeria")
        if options.erasure:
            self._make_data_pool(options.pgs)
        # The manager's modules are missing on purpose.
        self._command("health mute", code="MGR_MODULE_ERROR", sticky=True)
        self._wait_for_pool(POOL)
        (self.data / "complete").touch()

    def resume(self):
        """Starts the daemons that have ended, and continues those that are stopped."""
        self._start_monitors()
        if (self.data / "mgr").exists():
            self._start_manager()
        self._start_osds(self.osds())
        self._wait_for_pool(POOL)

    def start_osd(self, number):
        self._start_osds([number])

    def stop(self):
        """Kills every daemon. Monitor and BlueStore lose nothing by that."""
        names = [path.stem for path in self.root.glob("*.pid")
                 if re.fullmatch(r"mon(\.[a-z])?|mgr|osd\.\d+", path.stem)]
        pids = [pid for pid in map(self._pid, names) if pid]
        for pid in pids:
            os.kill(pid, signal.SIGKILL)
        self._children.clear()
        self._wait("the daemons to end", lambda: all(map(has_ended, pids)))
        for name in names:
            (self.root / f"{name}.pid").unlink()

    def _configure(self, options):
        if re.search(r"""[\s#;,$"'\\]""", str(self.root)):
            raise Failure(f"ceph.conf cannot name {self.root}; choose a plainer path")
        if not all(map(shutil.which, ("ceph-mon", "ceph-osd", "ceph-mgr", "rados"))):
            raise Failure("Ceph is not installed; ./test and ./run --ceph install it")
        if self.data.exists():
            if not (self.data / "monmap").exists():
                raise Failure(f"{self.data} is not a cluster's; choose another directory")
            self.stop()
            shutil.rmtree(self.data)
        self.data.mkdir(parents=True)
        (self.root / "log").mkdir(exist_ok=True)
        fsid, port = uuid.uuid4(), free_ports(options.address)
        monitors = [f"v2:{options.address}:{port + n}" for n in range(options.monitors)]
        self.conf.write_text(CONFIGURATION.format(
            root=self.root, fsid=fsid, address=options.address, monitors=",".join(monitors),
            size=options.size, backend=options.backend,
            counted_bytes=options.osd_gib << 30 if options.backend == "memstore" else 0,
            osd_bytes=options.osd_gib << 30, settings="".join(f"{s}\n" for s in options.set),
            daemon=DAEMON.format(root=self.root, address=options.address,
                                 first_port=port + len(monitors), last_port=port + PORTS - 1)))
        everything = dict.fromkeys(("mon", "osd", "mgr", "mds"), "allow *")
        key_type = ciphers = ()
        if options.aes_clients and not knows_only_aes():
            key_type = "--key-type", "aes"
            ciphers = "--auth-allowed-ciphers", "aes,aes256k", "--auth-preferred-cipher", "aes"
        admin = keyring_entry("client.admin", new_key(*key_type), **everything)
        daemons = (keyring_entry("mon.", new_key(), mon="allow *")
                   + keyring_entry("mgr.x", new_key(), **everything))
        # Ceph's tools reject a whole keyring for one key of a type that they do not know.
        keyring = self.data / "keyring"
        for path, entries in (self.root / "keyring", admin), (keyring, admin + daemons):
            path.touch(mode=0o600)
            path.write_text(entries)
        monmap = self.data / "monmap"
        members = dict(zip(MONITORS, monitors))
        additions = [word for name in members for word in ("--addv", name, f"[{members[name]}]")]
        self._call("monmaptool", "--create", "--fsid", fsid, *ciphers, *additions, monmap)
        for name in members:
            self._call(*self._monitor(name), "--mkfs", "--monmap", monmap, "--keyring", keyring)

    def _monitor(self, name):
        return "ceph-mon", "-i", name, "--mon-data", self.data / MONITORS[name]

    def _start_monitors(self):
        line = re.search(r"mon_host = .*", self.conf.read_text())[0]
        addresses = re.findall(r"v2:\[?([^],]+)\]?:(\d+)", line)
        for name in list(MONITORS)[:len(addresses)]:
            self._spawn(MONITORS[name], *self._monitor(name))
        # A client that finds the port closed waits for seconds before it tries again.
        self._wait("the monitors", lambda: all(listens(*address) for address in addresses))

    def _start_manager(self):
        self._spawn("mgr", "ceph-mgr", "-i", "x")

    def _start_osds(self, numbers):
        # The map may still show a killed OSD as up, so only a later start counts.
        epoch = self._command("osd dump")["epoch"]
        started = {number for number in numbers if not self._pid(f"osd.{number}")}
        for number in numbers:
            if number not in self.osds():
                self._make_osd(number)
            self._spawn(f"osd.{number}", "ceph-osd", "-i", number)
        self._wait("the OSDs", lambda: started <= {
            osd["osd"] for osd in self._command("osd dump")["osds"]
            if osd["up"] and osd["up_from"] > epoch})

    def _make_osd(self, number):
        key, identity = new_key(), str(uuid.uuid4())
        self._command("osd new", json.dumps({"cephx_secret": key}), uuid=identity, id=number)
        with open(self.data / "keyring", "a") as keyring:
            keyring.write(keyring_entry(f"osd.{number}", key))
        (self.data / f"osd.{number}").mkdir()
        self._call("ceph-osd", "-i", number, "--mkfs", "--osd-uuid", identity, "--no-mon-config")

    def _make_data_pool(self, groups):
        self._command("osd erasure-code-profile set", name=DATA_POOL,
                      profile=["k=2", "m=1", "crush-failure-domain=osd"])
        self._command("osd pool create", pool=DATA_POOL, pg_num=groups, pgp_num=groups,
                      pool_type="erasure", erasure_code_profile=DATA_POOL)
        self._command("osd pool set", pool=DATA_POOL, var="allow_ec_overwrites", val="true")
        self._command("osd pool application enable", pool=DATA_POOL, app="plumeria")
        self._wait_for_pool(DATA_POOL)

    def _wait_for_pool(self, name):
        # A listing asks every placement group, and waits for those that are not active yet.
        self._call("rados", "--pool", name, "ls")
        if (self.data / "mgr").exists():
            self._wait("the manager's figures", lambda: any(
                pool["name"] == name and pool["stats"]["max_avail"] > 0
                for pool in self._command("df")["pools"]))

    def _command(self, prefix, data="", **arguments):
        import rados  # Of Ceph's packages. `stop` works without them.
        try:
            if not self._client:
                limits = {"client_mount_timeout": str(TIMEOUT_S),
                          "rados_mon_op_timeout": str(TIMEOUT_S)}
                self._client = rados.Rados(conffile=str(self.conf), conf=limits)
                self._client.connect()
            request = json.dumps({"prefix": prefix, "format": "json", **arguments})
            code, answer, remark = self._client.mon_command(request, data.encode())
        except rados.Error as error:
            raise Failure(f"the monitor does not answer: {error}") from error
        if code != 0:
            raise Failure(f"ceph {prefix}: {remark or os.strerror(-code)}")
        return json.loads(answer) if answer.strip() else None

    def _words(self, program, arguments):
        return [program, "--conf", str(self.conf), *map(str, arguments)]

    def _call(self, program, *arguments):
        try:
            done = subprocess.run(self._words(program, arguments), stdin=subprocess.DEVNULL,
                                  capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
        except subprocess.TimeoutExpired as error:
            raise Failure(f"{program} does not end; see {self.root}/log") from error
        if done.returncode != 0:
            raise Failure(f"{program} failed:\n{done.stdout}{done.stderr}")

    def _spawn(self, name, program, *arguments):
        if pid := self._pid(name):
            os.kill(pid, signal.SIGCONT)
            return
        with open(self.root / "log" / f"{name}.out", "a") as output:
            child = subprocess.Popen(self._words(program, [*arguments, "--foreground"]), cwd="/",
                                     stdin=subprocess.DEVNULL, stdout=output, stderr=output,
                                     process_group=0)
        (self.root / f"{name}.pid").write_text(f"{child.pid}\n")
        self._children[name] = child

    def _pid(self, name):
        """That of a daemon which runs, and not of a process that has got its number since."""
        try:
            pid = int((self.root / f"{name}.pid").read_text())
            words = pathlib.Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
        except (OSError, ValueError):
            return None
        return pid if bytes(self.conf) in words else None

    def _wait(self, what, condition):
        deadline = time.monotonic() + TIMEOUT_S
        while not condition():
            for name, child in self._children.items():
                if child.poll() is not None:
                    said = (self.root / "log" / f"{name}.out").read_text(errors="replace")
                    raise Failure(f"{name} has ended:\n{said[-2000:]}")
            if time.monotonic() > deadline:
                raise Failure(f"waited {TIMEOUT_S} s for {what}; see {self.root}/log")
            time.sleep(0.1)


def has_ended(pid):
    """Whether no thread of the process is left, so that its files and ports are free."""
    try:
        status = pathlib.Path(f"/proc/{pid}/status").read_text()
    except OSError:
        return True
    return "State:\tZ" in status and "Threads:\t1\n" in status
