"""Stand-ins for programs and stores of other versions."""
import struct

from harness import PLUMERIA, run, wire

JOINED = 65
LATER = "a later version has upgraded the store"


def join_by_hand(case, address, label, has_log=True):
    """Joins as a program of the previous release. Returns the number of the item that answers."""
    client = wire.Client(address, None, release=wire.PREVIOUS_RELEASE)
    case.addCleanup(client.close)
    head = struct.pack("<BQQ", 1, wire.checksum(label.encode()), 0)
    return client.say(head + wire.text(label.encode()) + bytes([has_log]))


def sealed_view(body):
    return body + struct.pack("<Q", wire.checksum(body, *struct.unpack_from("<I", body)))


def of_previous_release(view):
    """The bytes of a view, as if the previous release had made its store."""
    return sealed_view(view[:32] + struct.pack("<Q", 0x1036) + view[40:-8])


def of_next_release(view):
    """The bytes of a view, as the next release would upgrade it."""
    return sealed_view(view[:32] + struct.pack("<Q", wire.RELEASE + (1 << 16)) + view[40:-8])


def check_all_refuse(case, store, stream, daemon):
    """The store is of a later version, and has the snapshot "s" that `stream` was made of."""
    point = case.world.directory / "point"
    point.mkdir()
    for command in (f"{daemon} {store} -f", f"mount {store} {point} -f", f"fsck {store}",
                    f"fsck {store} --repair", f"snapshot rollback {store} s",
                    f"snapshot receive {store}", f"snapshot create {store} t", f"logdump {store}",
                    f"upgrade {store}", f"status {store}"):
        done = run("sh", "-c", f'exec "$0" {command} <"$1"', PLUMERIA, stream, check=False)
        case.assertEqual(done.returncode, 4, f"{command}: {done.stderr}")
        case.assertIn(LATER, done.stderr)
        case.assertIn(str(store), done.stderr)
