"""Who may run which command and send which message, on either kind of store.

Each row has the letters of those who may: (u)nprivileged, (r)ead-only, read-(w)rite and
(a)dministrator. Everybody else must be refused, and for lack of the right.
"""
import os
import signal
import struct

import harness
from harness import PLUMERIA, run, wire

SERIES = "hourly-2001-01-01-000000"
DAEMON = "--log {new}.log --pid-file {new}.pid"
# (command, arguments, at a server, on a pool). {at} is a store in use with the snapshot "s", and
# {new} is an empty directory.
COMMANDS = [
    ("lockd", "{at} --listen 127.0.0.1:0 " + DAEMON, "a", "a"),
    ("status", "{at}", "urwa", "ra"),
    ("locks", "{at}", "urwa", "ra"),
    ("who", "name --store {at}", "urwa", "ra"),
    ("top", "{at} --json --count 1", "rwa", "ra"),
    ("dashboard", "{at} --listen 127.0.0.1:0 " + DAEMON, "rwa", "ra"),
    ("lock", "shared name --store {at} -- true", "urwa", "a"),
    ("lock", "exclusive name --store {at} -- true", "uwa", "a"),
    ("bench lock", "{at} --count 10", "uwa", None),
    ("mount", "{at} {new} -o separate " + DAEMON, "rwa", "a"),
    ("fsck", "{at} --snapshot s", "rwa", "ra"),
    ("scrub", "{at}", "a", "a"),
    ("snapshot list", "{at}", "rwa", "ra"),
    ("snapshot send", "{at} s", "rwa", "ra"),
    ("snapshot mount", "{at} s {new} " + DAEMON, "rwa", "ra"),
    ("snapshot create", "{at} by-{role}", "wa", "a"),
    ("snapshot create", "{at} " + SERIES, "a", "a"),
    ("snapshot create", "{at} hourly --keep 1", "a", "a"),
    ("snapshot delete", "{at} s", "a", "a"),
    ("upgrade", "{at}", "a", "a"),
    ("coordinator move", "{at}", None, "a"),
    ("evict", "{lease} --store {at} --now", "a", "a"),
    ("cert revoke", "{at} {revoked}", "a", "a"),
]
# These open the store or the authority themselves. In a directory the host's permissions decide,
# and no certificate counts. {at} is unused and has the snapshot "s", whose stream is their input.
DIRECT_COMMANDS = [
    ("cert issue", "{authority} {new}/tls", "a", "a"),
    ("scrub", "{at} --data", "a", "a"),
    ("cert renew", "{authority} {new}/../../issue-0-a/new/tls", "a", "a"),
    ("logdump", "{at}", "a", "ra"),
    ("fsck", "{at}", "a", "ra"),
    ("fsck", "{at} --repair", "a", "a"),
    ("upgrade", "{at}", "a", "a"),
    ("snapshot rollback", "{at} s", "a", "a"),
    ("snapshot receive", "{at}-copy", "a", "a"),
    ("mkfs", "{at}-new", "a", "a"),
    ("serve", "{at} --listen 127.0.0.1:0 " + DAEMON, "a", None),
    ("destroy", "{at} --yes", None, "a"),
]
# These ask the daemon of a mount, and have its rights. {by}-{role} is a directory with a quota, in
# a mount of that role. The unprivileged user comes through the mount of another.
MOUNT_COMMANDS = [
    ("quota set", "{by}-{role} --bytes 2G", "wa", "a"),
    ("quota show", "{by}-{role}", "urwa", "ua"),
    ("quota list", "{by}-{role}", "rwa", "a"),
    ("quota remove", "{by}-{role}", "wa", "a"),
]
# These ask nothing of a store.
LOCAL_COMMANDS = {"bench", "cert", "cert init", "cert list", "discover", "help", "snapshot", "sync",
                  "umount", "version", "coordinator", "quota"}
REFUSAL = "(?i)not permitted|permission denied|lacks the cap|read-only|administrator's|is for root"

INODE, PROGRAM, SHARED, EXCLUSIVE = 3, 7, 1, 2
QUOTA_SHARE, QUOTA_ACCOUNT = 10, 11
DELTA = bytes(59)


def hold(lock_class, mode):
    return struct.pack("<BQQB", lock_class, 7, 1, mode)


def file_lock(mode):
    return bytes(33) + struct.pack("<BI", mode, 0)


def report(*lists):
    """Of one hold, one file lock and one delta; each may be empty."""
    return bytes(5) + b"".join(struct.pack("<H", bool(one)) + one for one in lists)


# (number, what, fields, who) as in docs/reference/wire.md, "Lock messages".
LOCK_ITEMS = [
    (1, "join", bytes(18) + b"\0", "urwa"),
    (1, "join with a log", bytes(18) + b"\1", "wa"),
    (2, "renew", bytes(8), "urwa"),
    (3, "leave", b"", "urwa"),
    (4, "shared lock of programs", hold(PROGRAM, SHARED) + bytes(4), "urwa"),
    (4, "exclusive lock of programs", hold(PROGRAM, EXCLUSIVE) + bytes(4), "uwa"),
    (4, "lock of scrubs",
     struct.pack("<BQQB", PROGRAM, wire.checksum(b"plumeria\0scrub"), 1, SHARED) + bytes(4), "wa"),
    (4, "shared lock", hold(INODE, SHARED) + bytes(4), "rwa"),
    (4, "exclusive lock", hold(INODE, EXCLUSIVE) + bytes(4), "wa"),
    (4, "share of a quota", hold(QUOTA_SHARE, SHARED) + bytes(4), "wa"),
    (4, "look at an account", hold(QUOTA_ACCOUNT, SHARED) + bytes(4), "rwa"),
    (4, "change of an account", hold(QUOTA_ACCOUNT, EXCLUSIVE) + bytes(4), "wa"),
    (4, "range", hold(INODE, SHARED) + b"\0\0\0\1" + bytes(16), "wa"),
    (4, "request that takes a delta", hold(INODE, SHARED) + b"\0\1\0\0", "wa"),
    (4, "request with a delta", hold(INODE, SHARED) + b"\0\0\1" + DELTA + b"\0", "wa"),
    (5, "release", hold(INODE, 0) + bytes(11), "rwa"),
    (5, "release with a delta", hold(INODE, 0) + b"\1" + DELTA + bytes(10), "wa"),
    (5, "release that voids a delta", hold(INODE, 0) + b"\0\1" + bytes(9), "wa"),
    (5, "release with an inode", hold(INODE, 0) + bytes(9) + b"\1\1" + bytes(13), "wa"),
    (6, "keep", hold(INODE, 0) + bytes(8), "rwa"),
    (27, "unchanged by a reader", hold(INODE, SHARED) + bytes(9), "rwa"),
    (27, "unchanged by a writer", hold(INODE, EXCLUSIVE) + bytes(9), "wa"),
    (7, "empty report", report(b"", b"", b""), "urwa"),
    (7, "report of a shared lock", report(hold(INODE, SHARED) + b"\0", b"", b""), "rwa"),
    (7, "report of an exclusive lock", report(hold(INODE, EXCLUSIVE) + b"\0", b"", b""), "wa"),
    (7, "report of an exclusive file lock", report(b"", file_lock(EXCLUSIVE), b""), "wa"),
    (7, "report of a delta", report(b"", b"", struct.pack("<BQ", INODE, 7) + DELTA), "wa"),
    (8, "shared file lock", bytes(16) + b"\1\0" + file_lock(SHARED), "rwa"),
    (8, "exclusive file lock", bytes(16) + b"\1\0" + file_lock(EXCLUSIVE), "wa"),
    (9, "named", struct.pack("<BQ", PROGRAM, wire.checksum(b"t\0n"))
     + wire.text(b"t") + wire.text(b"n"), "urwa"),
    (10, "abandon", wire.text(b"why"), "urwa"),
    (11, "ping", b"", "urwa"),
    (12, "unreachable", bytes(8), "urwa"),
    (13, "serve", struct.pack("<Q", 5) + wire.text(b"127.0.0.1:1") + bytes(26), "a"),
    (14, "evict", bytes(18), "a"),
    (15, "working", b"", "wa"),
    (30, "waiting", b"", "wa"),
    (16, "figures", bytes(2), "rwa"),
    (31, "count inodes", bytes(10), "rwa"),
    (32, "changes made", bytes(19), "wa"),
    (33, "subscribe", b"", "rwa"),
    (17, "store time", bytes(8), "wa"),
    (18, "stalled", bytes(9), "rwa"),
    (19, "delegation request", bytes(24), "wa"),
    (20, "delegation return", bytes(42), "wa"),
    (29, "copy of a shared file lock", bytes(24) + b"\1\0" + file_lock(SHARED), "rwa"),
    (29, "copy of an exclusive file lock", bytes(24) + b"\1\0" + file_lock(EXCLUSIVE), "wa"),
    (34, "reclaim of a shared file lock", bytes(24) + b"\1\0" + file_lock(SHARED), "rwa"),
    (34, "reclaim of an exclusive file lock", bytes(24) + b"\1\0" + file_lock(EXCLUSIVE), "wa"),
    (35, "end silent leases", b"", "wa"),
    (36, "notice", struct.pack("<QBQQ", 7, 2, 100, 1), "wa"),
    (37, "notice taken", struct.pack("<QQQ", 7, 1, 1), "rwa"),
    (64, "question for writers", struct.pack("<BQQQ", 4, 1 << 60 | 7, 0, 1), "rwa"),
    (64, "question for runners", struct.pack("<BQQQ", 4, 1 << 61 | 7, 0, 1), "wa"),
    (63, "use claim", struct.pack("<BQQQQ", 4, 1 << 61 | 7, 0, 1, 1), "rwa"),
    (4, "runner lock", struct.pack("<BQQB", 4, 1 << 61 | 7, 1, SHARED) + bytes(4), "rwa"),
    (4, "writer lock", struct.pack("<BQQB", 4, 1 << 60 | 7, 1, SHARED) + bytes(4), "wa"),
    (38, "file lock inquiry", bytes(24), "wa"),
    (39, "accesses made", struct.pack("<QHQqI", 1, 1, 7, 1, 0), "rwa"),
    (40, "access page wanted", struct.pack("<QQ", 1, 0), "rwa"),
    (23, "release images", struct.pack("<BQQH", INODE, 7, 1, 0), "wa"),
    (24, "images wanted", b"", "rwa"),
]
# (number in disk/wire.h, arguments, who). On a pool Ceph has the disk.
DISK_OPERATIONS = [
    *((number, {}, "rwa") for number in (1, 6, 7, 8, 9, 13, 17, 18, 19, 20, 21, 22, 24)),
    *((number, {"payload": b"x"}, "wa") for number in (2, 14)),
    *((number, {}, "wa") for number in (3, 4, 5, 15, 23, 25)),
    (15, {"name": SERIES.encode()}, "a"),
    *((number, {}, "a") for number in (10, 16)),
    *((number, {}, "") for number in (11, 12)),
]
# What lock servers answer. Any other question is only for administrators.
QUESTIONS = {"status": "urwa", "locks": "urwa", "cluster": "rwa", "parties": "rwa", "evict": "a",
             "end": "a", "upgrade": "a"}
OTHER_QUESTIONS = ("cert revoke", "ceph", "hand over", "scrub result", "snapshot delete",
                   "quota set", "quota remove", "one of a later version")
NO_SUCH_LEASE = 1 << 40  # Rights are checked first, so what is allowed has no effect.


def check_messages(case, client, role, others_lease, has_disk=True):
    def check(what, is_refused, allowed):
        case.assertEqual(not is_refused, role in allowed, f"whether {role} may: {what}")

    for number, what, fields, allowed in LOCK_ITEMS:
        check(what, client.say(bytes([number]) + fields, NO_SUCH_LEASE) == wire.DENIED, allowed)
        if role != "a":
            answer = client.say(bytes([number]) + fields, others_lease)
            check(f"{what} in another's name", answer == wire.DENIED, "a")
    for number, arguments, allowed in DISK_OPERATIONS if has_disk else ():
        error = client.disk(number, NO_SUCH_LEASE, **{"length": 1, "name": b"x", **arguments})
        check(f"disk operation {number} {arguments}", error == wire.NOT_PERMITTED, allowed)
    for question in (*QUESTIONS, *(OTHER_QUESTIONS if role != "a" else ())):
        check(question, "denied" in client.ask(question), QUESTIONS.get(question, "a"))


def check_commands(case, rows, launchers, stream=os.devnull, **values):
    """`launchers` has the words that run a program in each role, the administrator last."""
    for number, (command, arguments, served, on_pool) in enumerate(rows):
        allowed = on_pool if str(values["at"]).startswith("rados:") else served
        for role, launcher in launchers.items() if allowed else ():
            home = case.world.directory / f"{command.split()[-1]}-{number}-{role}"
            new = home / "new"
            new.mkdir(parents=True)
            for directory in (home, new):
                directory.chmod(0o777)
            words = f"{command} {arguments}".format(new=new, role=role, **values).split()
            done = run("sh", "-c", 'exec "$@" <"$0" >/dev/null', stream, *launcher, PLUMERIA,
                       *words, check=False)
            if done.returncode == 0 and DAEMON in arguments:
                end_daemon(new.with_suffix(".pid"))
            with case.subTest(role=role, command=" ".join(words)):
                case.assertEqual(done.returncode == 0, role in allowed, done.stderr)
                if role not in allowed:
                    case.assertRegex(done.stderr, REFUSAL)


def check_mount_commands(case, at, mounts):
    """`mounts` has a mount of the store `at` for each role that can have one."""
    by = case.world.directory / "by"
    for directory in by.parents[:2]:
        directory.chmod(0o755)
    launchers = {"u": ("setpriv", f"--reuid={harness.NOBODY}"), **dict.fromkeys(mounts, ())}
    for role in launchers:
        os.mkdir(mounts["a"] / role)
        run(PLUMERIA, "quota", "set", mounts["a"] / role, "--bytes", "1G")
        os.symlink(mounts.get(role, mounts["a"]) / role, f"{by}-{role}")
    check_commands(case, MOUNT_COMMANDS, launchers, at=at, by=by)


def end_daemon(pid_file):
    os.kill(int(pid_file.read_text()), signal.SIGTERM)
    harness.wait_until(lambda: not pid_file.exists(), 60, f"the daemon of {pid_file} ends")


def make_stream(case, store):
    """Makes the snapshot "s", and returns the file with its stream."""
    stream = case.world.directory / "stream"
    run(PLUMERIA, "snapshot", "create", store, "s")
    run("sh", "-c", '"$@" >"$0"', stream, PLUMERIA, "snapshot", "send", store, "s")
    return stream
