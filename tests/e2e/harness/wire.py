"""A client that speaks Plumeria's protocols by hand (docs/reference/wire.md). It shares no code
with the program, and so none of its restraint."""
import ctypes
import json
import socket
import ssl
import struct

LOCK, DISK, ADMIN = 1, 2, 3
PROTOCOL_VERSION, LOCK_VERSION = 12, 9
LIST_CHANGES, WRITE_BATCH, WRITE_IN_ORDER, NOT_PERMITTED = 22, 23, 25, 11  # of the disk
PREVIOUS_RELEASE, RELEASE = 0x1fff, 0x01041fff  # By default this client claims none.
DENIED, STORE_RELEASE = 85, 99  # of the lock service
XXHASH = ctypes.CDLL("libxxhash.so.0")
XXHASH.XXH3_64bits_withSeed.restype = ctypes.c_uint64


def checksum(data, seed=0):
    return XXHASH.XXH3_64bits_withSeed(data, ctypes.c_size_t(len(data)), ctypes.c_uint64(seed))


def text(value):
    """A text of the lock protocol."""
    return struct.pack("<H", len(value)) + value


def blob(value):
    return struct.pack("<I", len(value)) + value


class Client:
    """Raises OSError when the server refuses it, or has closed the connection."""

    def __init__(self, address, directory, version=PROTOCOL_VERSION, release=0):
        host, port = address.rsplit(":", 1)
        if host == "unix":
            self.socket = socket.socket(socket.AF_UNIX)
            self.socket.settimeout(30)
            if code := self.socket.connect_ex(port):
                self.close()
                raise OSError(code, f"cannot connect to {port}")
        else:
            self.socket = socket.create_connection((host, int(port)), timeout=30)
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if directory:
            context = ssl.create_default_context(cafile=str(directory / "ca.crt"))
            context.load_cert_chain(directory / "node.crt", directory / "node.key")
            self.socket = context.wrap_socket(self.socket, server_hostname=host)
        self.session, self.requests = None, 0
        try:
            handshake = struct.pack("<8sIIQQQ", b"PLUMERIA", version, 0, release, 0, 0)
            self.socket.sendall(handshake + struct.pack("<Q", checksum(handshake)))
            self.read(48)
        except OSError:
            self.close()
            raise

    def close(self):
        self.socket.close()

    def read(self, size):
        data = b""
        while len(data) < size:
            part = self.socket.recv(size - len(data))
            if not part:
                raise ConnectionError("closed")
            data += part
        return data

    def send(self, channel, body):
        head = struct.pack("<IIB7x", len(body), len(body), channel)
        sums = struct.pack("<II", checksum(head) & 0xffffffff, checksum(body) & 0xffffffff)
        self.socket.sendall(head + sums + body)

    def exchange(self, channel, body):
        """Sends a message, and returns the next one that arrives."""
        self.send(channel, body)
        return self.receive()

    def receive(self):
        return self.read(struct.unpack_from("<I", self.read(24))[0])

    def ask(self, question, **arguments):
        return json.loads(self.exchange(ADMIN, json.dumps({"ask": question, **arguments}).encode()))

    def say(self, item, lease=0):
        """Sends one encoded item to a lock server. Returns the number of the item that answers."""
        header = struct.pack("<4sHHQQQ32x", b"PLK1", LOCK_VERSION, 1, 0, lease, 0)
        answer = self.exchange(LOCK, header + item)[64]
        return self.receive()[64] if answer == STORE_RELEASE else answer

    def disk(self, operation, lease=0, length=0, snapshot=0, payload=b"", name=b""):
        """Asks for an operation at the start of the disk. Returns the error's number, or 0."""
        if self.session is None:
            self.session = self.exchange(DISK, struct.pack("<BQ48x", 1, 7))[9:25]
        self.requests += 1
        request = struct.pack("<B16sQQBQQQQBQ", 3, self.session, self.requests, 0, operation, 0,
                              0, length, lease, 0, snapshot)
        request += bytes({LIST_CHANGES: 8, WRITE_BATCH: 1, WRITE_IN_ORDER: 4}.get(operation, 0))
        request += blob(name) + blob(b"")
        return self.exchange(DISK, request + payload)[25]
