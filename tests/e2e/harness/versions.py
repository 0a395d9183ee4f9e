"""Stand-ins for programs and stores of other versions."""
import os
import pathlib
import struct
from unittest import mock

from harness import PLUMERIA, run, wire

JOINED = 65


def join_by_hand(case, address, label, has_log=True):
    """Joins as a program without feature bits. Returns the number of the item that answers."""
    client = wire.Client(address, None)
    case.addCleanup(client.close)
    head = struct.pack("<BQQ", 1, wire.checksum(label.encode()), 0)
    return client.say(head + wire.text(label.encode()) + bytes([has_log]))


def other_protocol(directory):
    """A context whose new processes speak, over TLS, only with each other."""
    library = directory / "other_protocol.so"
    run("gcc", "-shared", "-fPIC", "-o", library,
        pathlib.Path(__file__).with_name("other_protocol.c"))
    return mock.patch.dict(os.environ, LD_PRELOAD=str(library))


def with_later_feature(view):
    """The bytes of an upgraded view, as a later version would upgrade it further."""
    body = view[:39] + b"\x40" + view[40:-8]
    return body + struct.pack("<Q", wire.checksum(body, *struct.unpack_from("<I", body)))


def check_all_refuse(case, store, stream, daemon):
    """The store has a later feature, and the snapshot "s" that `stream` was made of."""
    point = case.world.directory / "point"
    point.mkdir()
    for command in (f"{daemon} {store} -f", f"mount {store} {point} -f", f"fsck {store}",
                    f"fsck {store} --repair", f"snapshot rollback {store} s",
                    f"snapshot receive {store}", f"snapshot create {store} t", f"logdump {store}",
                    f"upgrade {store}", f"status {store}"):
        done = run("sh", "-c", f'exec "$0" {command} <"$1"', PLUMERIA, stream, check=False)
        case.assertEqual(done.returncode, 4, f"{command}: {done.stderr}")
        case.assertIn("a later version has upgraded the store", done.stderr)
        case.assertIn(str(store), done.stderr)
