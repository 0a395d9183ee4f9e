"""The scenarios of the campaign. Each gets a Trial, and its docstring names it in the table.

If a host is sick, it is a. The rules that hold in all scenarios are in trial.py.
"""
import collections
import os
import pathlib
import re
import shutil
import signal
import struct
import subprocess
import time

import harness
from trial import Mount

Scenario = collections.namedtuple("Scenario", "run ceph is_outage is_random")
SCENARIOS = {}

SMALL_CEPH = "--no-manager"
TWO_OSDS = f"{SMALL_CEPH} --osds 2"
DURABLE_CEPH = f"{SMALL_CEPH} --bluestore"
TICKET_SECONDS = 20

STORE_UNREACHABLE = "store-unreachable"
STORE_DOWN = "store-down"
COORDINATOR_UNREACHABLE = "coordinator-unreachable"

# The elections that one failover may take: the first winner may turn out to be sick too.
FAILOVER = 2


def scenario(ceph=None, is_outage=False, is_random=False):
    """ceph       options of tests/ceph/start, for a scenario that needs a cluster of its own
    is_outage  nobody can work while the fault lasts
    is_random  the scenario also gets `dice`, and has no row in the table"""
    def register(run):
        SCENARIOS[run.__name__.replace("_", "-")] = Scenario(run, ceph, is_outage, is_random)
        return run
    return register


@scenario()
def nothing(t):
    """none, for comparison"""
    t.start(coordinator=t.a)
    with t.fault():
        pass
    t.expect_progress(elections=0)


# ---- Random partitions (early in the list, because they take longest) ----

def break_random_links(t, dice, seconds):
    """Links come and go. Then one host stays sick, and the others must work beside it."""
    t.start(coordinator=t.a)
    hosts, ways = [t.a, t.b, t.c], (t.switch.cut, t.switch.drop)
    while seconds > 0:
        links = [dice.sample([*hosts, t.ceph.host], 2) for _ in range(dice.randint(1, 3))]
        faults = [(dice.choice(ways), link) for link in links]
        if dice.random() < 0.3:
            faults.append((t.switch.isolate, [dice.choice(hosts)]))
        for fault, ends in faults:
            t.note(f"{fault.__name__} {' '.join(host.name for host in ends)}")
            fault(*ends)
        broken, whole = dice.uniform(0.2, 2) * t.lease_seconds, dice.uniform(3, 8)
        time.sleep(broken)
        t.switch.clear()
        t.note("repaired")
        time.sleep(whole)
        seconds -= broken + whole

    sick, *healthy = dice.sample(hosts, 3)
    for other in dice.choice((healthy, [t.ceph.host], [*healthy, t.ceph.host])):
        t.note(f"{sick.name} loses {other.name} for good")
        dice.choice(ways)(*dice.sample([sick, other], 2))
    time.sleep(2 * t.lease_seconds)  # The earlier faults may still cost a lease.
    t.expect_work(healthy)
    t.declare_healthy(healthy)
    t.expect_progress(FAILOVER)
    t.heal()


@scenario(SMALL_CEPH, is_random=True)
def random_partitions(t, dice):
    """random links fail, one way or both, for up to two leases"""
    break_random_links(t, dice, seconds=120)


@scenario(SMALL_CEPH, is_random=True)
def random_short_leases(t, dice):
    """random links fail, with a lease of 3 s"""
    t.lease_seconds = 3
    break_random_links(t, dice, seconds=120)


# ---- A machine without the coordinator ----

def port_of_other_osd(t):
    """That of the OSD which leases and elections do not need."""
    return t.ceph.osd_ports()[t.ceph.osds_of(t.store, "control")[1]]


@scenario()
def mount_killed(t):
    """a mount's daemon is killed"""
    t.mount_options = ("-o", "nosurvive")
    t.start(coordinator=t.b)
    with t.fault(sick=t.a):
        os.kill(int(t.mounts["a"].pid_file.read_text()), signal.SIGKILL)
        t.result.lost_leases.add(t.retire(t.a).name)
    t.expect_progress(elections=0)


@scenario()
def mount_isolated(t):
    """a machine reaches nobody"""
    t.start(coordinator=t.b)
    with t.fault(sick=t.a):
        t.switch.isolate(t.a)
    t.expect_progress(elections=0)
    t.expect_cause(t.a, STORE_UNREACHABLE)
    t.heal()


@scenario()
def mount_without_peers(t):
    """a machine reaches only Ceph"""
    t.start(coordinator=t.b)
    with t.fault(sick=t.a):
        t.switch.cut(t.a, t.b, t.c)
    t.expect_progress(elections=0)
    t.expect_cause(t.a, COORDINATOR_UNREACHABLE)
    t.heal()


@scenario()
def many_mounts_without_peers(t):
    """a machine with three of the five mounts reaches only Ceph"""
    t.start(coordinator=t.b)
    t.mount(t.a, "a2")
    t.mount(t.a, "a3")
    with t.fault(sick=t.a):
        t.switch.cut(t.a, t.b, t.c)
    t.hold(t.lease_seconds)  # Its mounts then also ask as ones that want to join.
    t.expect_progress(elections=0)
    t.heal()


@scenario()
def mount_without_ceph(t):
    """a machine cannot reach Ceph"""
    t.start(coordinator=t.b)
    with t.fault(sick=t.a):
        t.switch.cut(t.a, t.ceph)
    t.expect_progress(elections=0)
    t.expect_cause(t.a, STORE_UNREACHABLE)
    t.heal()


@scenario(TWO_OSDS)
def mount_without_one_osd(t):
    """a machine cannot reach one OSD"""
    t.start(coordinator=t.b)
    port = port_of_other_osd(t)
    with t.fault(sick=t.a):
        t.switch.cut_port(t.a, t.ceph, port)
    t.expect_progress(elections=0)
    t.expect_cause(t.a, STORE_UNREACHABLE)
    t.heal()


@scenario()
def slow_link(t):
    """a machine writes 24 MiB at 8 Mbit/s, and another waits for them"""
    t.start(coordinator=t.b)
    data = os.urandom(24 << 20)
    with t.fault():
        t.a.run(*"tc qdisc add dev eth0 root tbf rate 8mbit burst 32k latency 200ms".split())
        (t.mounts["a"].path / "large").write_bytes(data)
    t.check((t.mounts["b"].path / "large").read_bytes() == data, "the large file is lost")


@scenario()
def very_slow_link(t):
    """a machine syncs 4 MiB at 1.5 Mbit/s, which takes longer than Ceph's idle timeout"""
    t.start(coordinator=t.b)
    with t.fault():
        t.mounts["a"].stop_load()
        t.a.run(*"tc qdisc add dev eth0 root tbf rate 1500kbit burst 32k latency 200ms".split())
    t.a.run("timeout", "100", "dd", "if=/dev/urandom", f"of={t.mounts['a'].path}/large", "bs=1M",
            "count=4", "conv=fsync")


@scenario()
def served_mount_without_disk(t):
    """a mount of a served store loses its disk connection, but not that for locks"""
    server = t.start_served()
    t.expect_work()
    # Both go to the same port, but the disk's connection has carried the data.
    connections = re.findall(rf"{t.a.address}:(\d+) .*? bytes_sent:(\d+)", t.a.run("ss", "-tniO"))
    (lock_port, _), _ = sorted(connections, key=lambda connection: int(connection[1]))
    with t.fault(sick=t.a):
        t.switch.drop(t.a, server, match=f"tcp sport != {lock_port}")
    t.expect_progress(elections=0)
    t.expect_cause(t.a, STORE_UNREACHABLE)
    t.heal()


@scenario()
def served_mtu_black_hole(t):
    """a mount of a served store loses its large packets"""
    server = t.start_served()
    with t.fault(sick=t.a):
        t.switch.drop(t.a, server, match="meta length > 1000")
    t.expect_progress(elections=0)
    t.heal()


# ---- The coordinator leaves or dies ----

@scenario()
def coordinator_moved(t):
    """`plumeria coordinator move`"""
    t.start(coordinator=t.a)
    with t.fault():
        for host in (t.c, t.b):
            t.note(t.a.plumeria("coordinator", "move", t.store, "--to", host.name))
            t.wait(lambda: t.coordinator() is host, f"the coordinator is on {host.name}")
            t.expect_work()
    t.expect_progress(elections=2)


@scenario()
def umount_then_power_off(t):
    """the coordinator's machine unmounts, and is switched off"""
    t.start(coordinator=t.a)
    with t.fault(sick=t.a):
        t.a.plumeria("umount", t.retire(t.a).path)
        t.power_off(t.a)
    t.expect_progress(FAILOVER)


@scenario()
def umount_hands_over(t):
    """the coordinator's machine unmounts, and stays on"""
    t.start(coordinator=t.a)
    with t.fault(sick=t.a):
        t.a.plumeria("umount", t.retire(t.a).path)
    t.expect_progress(FAILOVER)
    t.check(not t.a.processes(), "the coordinator stays on a machine without mounts")


@scenario()
def sigterm_to_all(t):
    """the coordinator's machine shuts down, with SIGTERM to all processes"""
    t.start(coordinator=t.a)
    with t.fault(sick=t.a):
        t.retire(t.a)
        t.a.signal(signal.SIGTERM)
        t.wait(lambda: not t.a.processes("mount"), "the mount of a has ended")
        t.power_off(t.a)
    t.expect_progress(FAILOVER)


@scenario()
def coordinator_killed(t):
    """the coordinator is killed"""
    t.start(coordinator=t.a)
    with t.fault():
        t.kill_coordinator()
    t.expect_progress(FAILOVER)


@scenario()
def machine_dies(t):
    """the coordinator's machine loses power"""
    t.start(coordinator=t.a)
    with t.fault(sick=t.a):
        t.power_off(t.a)
    t.expect_progress(FAILOVER)


@scenario()
def machine_reboots(t):
    """the coordinator's machine crashes, and mounts again after 2 s"""
    t.mount_options = ("--coordinator-listen", "0.0.0.0:7413")
    t.start(coordinator=t.a)
    with t.fault(sick=t.a):
        t.power_off(t.a)
    t.hold(2)
    t.switch.clear()
    t.mount(t.a)
    t.expect_progress(FAILOVER)


@scenario()
def machine_sleeps(t):
    """the coordinator's machine is suspended"""
    t.start(coordinator=t.a)
    with t.fault(sick=t.a):
        t.switch.isolate(t.a)
        t.a.signal(signal.SIGSTOP)
    try:
        t.expect_progress(FAILOVER)
    finally:
        t.a.signal(signal.SIGCONT)
    t.heal()


@scenario(f"{SMALL_CEPH} --osds 3")
def machine_with_osd_dies(t):
    """the coordinator's machine loses power, with the OSD that keeps the leases"""
    t.start(coordinator=t.a)
    osd = t.ceph.osds_of(t.store, "control")[0]
    t.longest_stall_seconds += 30  # until Ceph marks the OSD down
    with t.fault(sick=t.a):
        t.ceph.signal(osd, signal.SIGSTOP)
        t.power_off(t.a)
    t.expect_progress(FAILOVER)


@scenario(f"{SMALL_CEPH} --monitors 3")
def machine_with_monitor_dies(t):
    """the coordinator's machine loses power, with the leader of three monitors"""
    t.start(coordinator=t.a)
    t.wait(lambda: len(t.ceph.ceph("quorum_status")["quorum"]) == 3, "all monitors take part")
    t.longest_stall_seconds += 30  # until the monitors have a new leader
    with t.fault(sick=t.a):
        t.ceph.signal("mon", signal.SIGSTOP)
        t.power_off(t.a)
    t.expect_progress(FAILOVER)


# ---- The coordinator half works ----

@scenario()
def coordinator_isolated(t):
    """the coordinator's machine reaches nobody"""
    t.start(coordinator=t.a)
    with t.fault(sick=t.a):
        t.switch.isolate(t.a)
    t.expect_progress(FAILOVER)
    t.expect_cause(t.a, STORE_UNREACHABLE)
    t.heal()


@scenario()
def coordinator_without_peers(t):
    """the coordinator's machine reaches only Ceph"""
    t.start(coordinator=t.a)
    with t.fault(sick=t.a):
        t.switch.cut(t.a, t.b, t.c)
    t.expect_progress(FAILOVER)
    t.expect_cause(t.a, COORDINATOR_UNREACHABLE)
    t.heal()


@scenario()
def coordinator_mute(t):
    """the coordinator's machine hears the others, but they do not hear it"""
    t.start(coordinator=t.a)
    with t.fault(sick=t.a):
        t.switch.drop(t.a, t.b, t.c)
    t.expect_progress(FAILOVER)
    t.expect_cause(t.a, COORDINATOR_UNREACHABLE)
    t.heal()


@scenario()
def coordinator_without_ceph(t):
    """the coordinator's machine cannot reach Ceph"""
    t.start(coordinator=t.a)
    with t.fault(sick=t.a):
        t.switch.cut(t.a, t.ceph)
    t.expect_progress(FAILOVER)
    t.expect_cause(t.a, STORE_UNREACHABLE)
    t.heal()


@scenario(TWO_OSDS)
def coordinator_without_one_osd(t):
    """the coordinator's machine cannot reach one OSD"""
    t.start(coordinator=t.a)
    port = port_of_other_osd(t)
    with t.fault(sick=t.a):
        t.switch.cut_port(t.a, t.ceph, port)
    t.expect_progress(FAILOVER)
    t.expect_cause(t.a, STORE_UNREACHABLE)
    t.heal()


@scenario()
def coordinator_flaps(t):
    """the coordinator's machine is cut off for 4 s of every 10"""
    t.start(coordinator=t.a)
    with t.fault(sick=t.a):
        t.switch.isolate(t.a)
    for began in range(0, 40, 10):
        t.hold(began)
        t.switch.isolate(t.a)
        t.hold(began + 4)
        t.switch.clear()
    t.heal()
    t.expect_progress(FAILOVER)


@scenario()
def mtu_black_hole(t):
    """the coordinator's machine loses all large packets"""
    t.start(coordinator=t.a)
    with t.fault(sick=t.a):
        t.switch.isolate(t.a, match="meta length > 1400")
    t.expect_progress(FAILOVER)
    t.heal()


@scenario(SMALL_CEPH)
def address_blocklisted(t):
    """the address of the coordinator's machine is put on Ceph's blocklist"""
    t.start(coordinator=t.a)
    with t.fault(sick=t.a):
        t.ceph.command(f"osd blocklist add {t.a.address}")
    t.expect_progress(FAILOVER)
    t.ceph.command(f"osd blocklist rm {t.a.address}")
    t.heal()


@scenario()
def newcomer_without_coordinator(t):
    """the coordinator's firewall does not admit a machine that wants to mount"""
    t.start(coordinator=t.a)
    newcomer = t.add_host("d")
    with t.fault():
        t.switch.admit_no_connections(t.a, newcomer)
    t.mount(newcomer)
    t.expect_progress(FAILOVER)
    t.expect_work([newcomer])


@scenario()
def firewalled_winner(t):
    """the coordinator is killed three times, and one candidate admits no connections"""
    t.start(coordinator=t.b)
    with t.fault():
        t.switch.admit_no_connections(t.a, t.b, t.c)
    for _ in range(3):
        t.kill_coordinator()
        t.expect_work()
    t.expect_progress(3 * FAILOVER)


@scenario()
def lockd_without_peers(t):
    """the elected one of two `lockd` reaches only Ceph"""
    elected, other = t.start_with_lockds()
    with t.fault():
        t.switch.cut(elected, other, t.a, t.b, t.c)
    t.expect_progress(FAILOVER)
    t.heal()


@scenario()
def lockd_without_monitor(t):
    """a machine reaches nobody, and the elected `lockd` cannot reach the monitors"""
    elected, _ = t.start_with_lockds()
    with t.fault(sick=t.a):
        t.switch.cut_port(elected, t.ceph, *t.ceph.monitor_ports())
        t.switch.isolate(t.a)
    t.expect_progress(FAILOVER)
    t.heal()


# ---- Outages for all ----

def end_outage(t):
    t.heal()
    t.expect_progress(t.elections() + FAILOVER)


@scenario(is_outage=True)
def ceph_unreachable(t):
    """nobody reaches Ceph for 30 s"""
    t.start(coordinator=t.a)
    with t.fault():
        t.switch.cut(t.ceph, *t.hosts)
    t.hold(28)
    t.expect_cause(t.b, STORE_DOWN)
    t.hold(30)
    end_outage(t)


@scenario(is_outage=True)
def switch_restarts(t):
    """nobody reaches anybody for 15 s"""
    t.start(coordinator=t.a)
    with t.fault():
        t.switch.isolate(*t.hosts)
    t.hold(15)
    end_outage(t)


@scenario(SMALL_CEPH, is_outage=True)
def osd_pause(t):
    """`ceph osd pause` for 75 s"""
    t.start(coordinator=t.a)
    with t.fault():
        t.ceph.command("osd pause")
    t.hold(30)
    t.expect_cause(t.b, STORE_DOWN)
    t.hold(75)
    t.ceph.command("osd unpause")
    end_outage(t)


@scenario(DURABLE_CEPH, is_outage=True)
def ceph_restarts(t):
    """all of Ceph's daemons end for 40 s"""
    t.start(coordinator=t.a)
    with t.fault():
        t.ceph.script("stop")
    t.hold(30)
    t.expect_cause(t.b, STORE_DOWN)
    t.hold(40)
    t.ceph.script("start")
    end_outage(t)


def repeat_outage(t, begin, end):
    """Idle mounts notice the end of an outage later than busy ones, so there are two of them."""
    t.start(coordinator=t.a)
    for name in "de":
        t.mounts[name] = Mount(t, t.add_host(name), name)
    t.declare_healthy(t.hosts)
    for seconds in (11, 27, 16, 34):
        time.sleep(5)
        begin()
        time.sleep(seconds)
        end()
        t.heal()
    t.expect_progress(t.elections() + FAILOVER)


@scenario(is_outage=True)
def ceph_unreachable_often(t):
    """nobody reaches Ceph, four times for 11 to 34 s"""
    repeat_outage(t, lambda: t.switch.cut(t.ceph, *t.hosts), t.switch.clear)


@scenario(DURABLE_CEPH, is_outage=True)
def ceph_restarts_often(t):
    """all of Ceph's daemons end, four times for 11 to 34 s"""
    repeat_outage(t, lambda: t.ceph.script("stop"), lambda: t.ceph.script("start"))


@scenario(SMALL_CEPH, is_outage=True)
def umount_while_paused(t):
    """idle mounts are ended during `ceph osd pause`"""
    t.start(coordinator=t.a)
    t.mount(t.add_host("d"))
    t.expect_work()
    a, b, c = leaving = [t.retire(host) for host in (t.a, t.b, t.c)]
    for mount in leaving:
        mount.host.plumeria("sync", mount.path)
    t.declare_healthy(t.hosts)
    t.ceph.command("osd pause")
    try:
        t.hold(15)
        c.host.signal(signal.SIGTERM, "mount")
        # Otherwise umount(8) would stat the mount point first, and wait like any other call.
        b.host.run("umount", "--no-canonicalize", "--internal-only", b.path)
        t.note(a.host.plumeria("umount", "--timeout", 10, a.path, check=False))
        t.wait(lambda: not any(str(mount.path) in harness.mount_table() for mount in leaving),
               "the mount points are free")
    finally:
        t.ceph.command("osd unpause")
    end_outage(t)


# ---- Changes under running mounts ----

@scenario(SMALL_CEPH)
def address_changes(t):
    """a machine gets another address"""
    t.start(coordinator=t.b)
    with t.fault():
        t.a.run("ip", "address", "flush", "dev", "eth0")
        t.a.machine.take_address("10.0.0.200")
    t.expect_progress(elections=0)


def adjustable_clock(t, host):
    """Returns a function that shifts the wall clock of the host's future processes, by hours."""
    library, shift = t.directory / "clock.so", t.directory / "clock"
    harness.run("cc", "-shared", "-fPIC", "-o", library, pathlib.Path(__file__).parent / "clock.c")
    shift.write_bytes(bytes(8))
    host.environment.update(LD_PRELOAD=str(library), CLOCK_FILE=str(shift))

    def set_shift(hours):
        with open(shift, "r+b") as file:
            file.write(struct.pack("q", hours * 3600))
        t.note(f"the clock of {host.name} says {host.run('date', '+%T').strip()}")
    return set_shift


@scenario()
def clock_jumps(t):
    """the coordinator's clock jumps by hours, forward and back"""
    set_shift = adjustable_clock(t, t.a)
    t.start(coordinator=t.a)
    with t.fault():
        set_shift(2)
    for hours in (-2, 0):
        time.sleep(1.2 * t.lease_seconds)
        t.expect_work()
        set_shift(hours)
    t.expect_progress(elections=0)


@scenario()
def clock_set_back(t):
    """the coordinator is killed while one clock is two hours behind"""
    set_shift = adjustable_clock(t, t.a)
    t.start(coordinator=t.b)
    with t.fault():
        set_shift(-2)
    t.hold(5)
    t.kill_coordinator()
    t.expect_progress(FAILOVER)


def copy_configuration(t):
    """Gives a, b and c a ceph.conf and a keyring of their own, and returns their directory."""
    directory, keyring = t.directory / "etc", t.ceph.directory / "keyring"
    directory.mkdir()
    copy = shutil.copy(keyring, directory)
    (directory / "ceph.conf").write_text(t.ceph.conf.read_text().replace(str(keyring), copy))
    for host in t.hosts:
        host.environment["CEPH_CONF"] = str(directory / "ceph.conf")
    return directory


@scenario()
def configuration_removed(t):
    """the coordinator is killed after `ceph.conf` and the keyring were removed"""
    directory = copy_configuration(t)
    t.start(coordinator=t.a)
    with t.fault():
        shutil.rmtree(directory)
        t.kill_coordinator()
    t.expect_progress(FAILOVER)


@scenario(SMALL_CEPH)
def monitor_moves(t):
    """the coordinator is killed after the monitors have moved, unknown to `ceph.conf`"""
    copy_configuration(t)
    t.start(coordinator=t.a)
    ceph, monmap, address = t.ceph, t.directory / "monmap", f"v2:{t.ceph.address}:3300"
    monitor = ("ceph-mon", "-i", "b", "--mon-data", ceph.directory / "data/mon.b")
    with t.fault():
        ceph.command(f"mon getmap -o {monmap}")
        ceph.host.run("monmaptool", "--addv", "b", f"[{address}]", monmap)
        ceph.host.run(*monitor, "--mkfs", "--monmap", monmap)
        ceph.host.run(*monitor, "--public-addr", address)
        t.wait(lambda: len(ceph.ceph("quorum_status")["quorum"]) == 2, "the new monitor takes part")
        ceph.conf.write_text(re.sub("mon_host.*", f"mon_host = {address}", ceph.conf.read_text()))
        ceph.command("mon remove a")
    time.sleep(t.lease_seconds)
    t.kill_coordinator()
    t.expect_progress(FAILOVER)


@scenario(f"{SMALL_CEPH} --set auth_mon_ticket_ttl={TICKET_SECONDS} "
          f"--set auth_service_ticket_ttl={TICKET_SECONDS}")
def key_rotated(t):
    """the key is replaced; later an OSD restarts, and the coordinator is killed"""
    keyring, draft = t.directory / "keyring", t.directory / "keyring.new"

    def replace_key():
        harness.run("ceph-authtool", "-C", draft, "-n", "client.user", "--gen-key",
                    "--cap", "mon", 'allow r, allow command "osd blocklist" with blocklistop=add',
                    "--cap", "osd", "allow rw pool=plumeria")
        t.ceph.command(f"auth import -i {draft}")
        draft.rename(keyring)

    replace_key()
    t.mount_options = ("--ceph-user", "user", "--ceph-keyring", keyring)
    t.start(coordinator=t.b)
    with t.fault():
        replace_key()
    t.hold(3 * TICKET_SECONDS)
    t.ceph.command("osd down 0")  # It is up again at once, but all must connect anew.
    t.expect_work()
    t.kill_coordinator()
    t.expect_progress(2 * FAILOVER)


@scenario(SMALL_CEPH)
def blocklist_cleared(t):
    """a machine reaches nobody, and Ceph's blocklist is cleared before it is back"""
    t.start(coordinator=t.b)
    with t.fault(sick=t.a):
        t.switch.isolate(t.a)
    t.expect_progress(elections=0)
    entries, known = t.ceph.blocklist(), len(t.messages(t.b))
    t.check(entries, "a is not on the blocklist")
    t.ceph.command("osd blocklist clear")
    t.wait(lambda: entries <= t.ceph.blocklist(), "the blocklist is restored", pause=4)
    t.wait(lambda: "blocklist" in t.messages(t.b)[known:], "the coordinator reports it")
    t.heal()


def clear_blocklist_for_good(t):
    """Also removes the records from which the coordinator would restore the entries."""
    rados = ("rados", "--pool", "plumeria", "--namespace", t.store.rpartition("/")[2])
    for key in t.ceph.host.run(*rados, "listomapkeys", "control").split():
        if key.startswith("was-writer/"):
            t.ceph.host.run(*rados, "rmomapkey", "control", key)
    t.ceph.command("osd blocklist clear")


@scenario(SMALL_CEPH)
def late_write(t):
    """the last write of an idle machine arrives after newer data and a cleared blocklist"""
    def overwrite(mount, source):
        return ("dd", f"if={t.directory / source}", f"of={mount.path / 'contested'}", "bs=2M",
                "conv=notrunc,fdatasync")

    for source in ("first", "late", "newer"):
        (t.directory / source).write_bytes(os.urandom(2 << 20))
    t.start(coordinator=t.b)
    # If a created the file, all others might have to wait for its lock of the directory.
    t.b.run(*overwrite(t.mounts["b"], "first"))
    t.b.plumeria("snapshot", "create", t.mounts["b"].path, "before")
    victim = t.retire(t.a)
    t.a.run(*overwrite(victim, "first"))
    t.a.plumeria("sync", victim.path)
    t.declare_healthy((t.b, t.c))
    # Small requests still pass, so that the mount gets as far as sending the data.
    t.switch.drop(t.a, t.ceph, match="meta length > 1200")
    late = t.a.start(*overwrite(victim, "late"), output=subprocess.DEVNULL)
    t.wait(lambda: any(int(line.split()[2]) > 10_000
                       for line in t.a.run("ss", "-Htn", "dst", t.ceph.address).splitlines()),
           "the late write is on its way")
    t.switch.isolate(t.a)
    t.c.run(*overwrite(t.mounts["c"], "newer"))
    clear_blocklist_for_good(t)
    t.heal()
    t.wait(lambda: late.poll() is not None, "the late write has ended")
    t.check(late.returncode != 0, "the late write has passed for a success")
    t.wait(lambda: victim.lease() not in (None, 0, victim.first_lease), "a has a new lease")
    t.result.lost_leases.add("a")
    t.a.plumeria("umount", victim.path, check=False)  # It may report the loss.
    t.b.run("cmp", t.directory / "newer", t.mounts["b"].path / "contested")


@scenario("--osds 2 --set target_max_misplaced_ratio=1")
def split_and_merge(t):
    """a machine reaches nobody while placement groups split, and while they merge"""
    def groups():
        return t.ceph.ceph("osd", "pool", "get", "plumeria", "pg_num")["pg_num"]

    t.start(coordinator=t.b)
    before = groups()
    with t.fault(sick=t.a):
        t.switch.isolate(t.a)
    for wanted in (before + 2, before):
        t.switch.isolate(t.a)
        time.sleep(0.7 * t.lease_seconds)  # so that the change meets the fence
        t.ceph.command(f"osd pool set plumeria pg_num {wanted}")
        t.expect_progress(FAILOVER)
        t.wait(lambda: groups() == wanted, f"the pool has {wanted} groups", pause=4)
        t.heal()


@scenario("--bluestore --osd-gib 2")
def osds_full(t):
    """the coordinator's machine reaches nobody while the OSDs are full (ENOSPC)"""
    def set_full_ratio(ratio):
        t.ceph.command(f"osd set-full-ratio {ratio}")

    t.start(coordinator=t.a)
    t.b.run("dd", "if=/dev/urandom", f"of={t.mounts['b'].path}/large", "bs=1M", "count=8",
            "conv=fsync")
    t.allowed_outcomes.add("ENOSPC")
    with t.fault(sick=t.a):
        for warning in ("nearfull", "backfillfull"):
            t.ceph.command(f"osd set-{warning}-ratio 0.001")
        set_full_ratio(0.001)
        t.wait(lambda: "OSD_FULL" in t.ceph.ceph("health")["checks"], "the OSD is full", pause=3)
        t.switch.isolate(t.a)
    try:
        t.expect_progress(FAILOVER)
        t.c.run("rm", t.mounts["c"].path / "large")
        t.mounts["d"] = Mount(t, t.add_host("d"), "d")
    finally:
        set_full_ratio(0.95)
    t.heal()
    t.wait(lambda: all(write.outcome == "ok" for write in t.journal.writes()[-50:]),
           "writes find space again")
