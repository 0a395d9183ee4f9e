"""Stand-ins for programs and stores of other versions."""
import os
import pathlib
import struct
from unittest import mock

from harness import PLUMERIA, run, wire

JOINED = 65
LATER = "a later version has upgraded the store"
EARLIER = "run `plumeria upgrade` of version 1.2"
FEATURES_OF_1_1, FEATURES_OF_1_2 = 31, 223  # that their mkfs writes into the superblock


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


def with_features(superblock, features):
    """The bytes of a superblock that has no other features than these."""
    block = bytearray(superblock[:4096])
    block[40] &= features
    head = wire.checksum(bytes(block[:16]), wire.checksum(bytes(16)))
    struct.pack_into("<Q", block, 16, wire.checksum(bytes(block[24:]), head))
    return block


def sealed_view(body):
    return body + struct.pack("<Q", wire.checksum(body, *struct.unpack_from("<I", body)))


def without_features(view):
    """The bytes of a view, as if its store had never been upgraded."""
    return sealed_view(view[:32] + bytes(8) + view[40:-8])


def with_later_feature(view):
    """The bytes of an upgraded view, as a later version would upgrade it further."""
    return sealed_view(view[:39] + b"\x40" + view[40:-8])


def check_all_refuse(case, store, stream, daemon, reason=LATER, more=()):
    """The store is of another version, and has the snapshot "s" that `stream` was made of."""
    point = case.world.directory / "point"
    point.mkdir()
    for command in (f"{daemon} {store} -f", f"mount {store} {point} -f", f"fsck {store}",
                    f"fsck {store} --repair", f"snapshot rollback {store} s",
                    f"snapshot receive {store}", f"snapshot create {store} t", f"logdump {store}",
                    f"upgrade {store}", f"status {store}", *more):
        done = run("sh", "-c", f'exec "$0" {command} <"$1"', PLUMERIA, stream, check=False)
        case.assertEqual(done.returncode, 4, f"{command}: {done.stderr}")
        case.assertIn(reason, done.stderr)
        case.assertIn(str(store), done.stderr)
