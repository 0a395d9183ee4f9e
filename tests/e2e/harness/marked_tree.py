"""A tree of marked files that changes at random, and the judge of what a stranger may learn of it.

Each name, attribute, link and part of a file has a mark of its own, so any bytes can be searched
for what they give away. The judge knows only its model, acl(5), and "Who may read" in
docs/guide/backup.md.
"""
import copy
import dataclasses
import itertools
import os
import random
import re
import shutil
import struct
from collections.abc import Iterator

ALICE, STRANGER, THIRD = 1001, 1002, 1003
STAFF = 2000  # a supplementary group of the stranger
READ, SEARCH = 4, 1
XATTR = "user.note"
MARKUP, NEW_LINE = b"<img src=x onerror=alert(1)>", b"\nforged"
HOSTILE = (b"\x1b[2J", b"\r", b"\x7f", "\x9b1m".encode(), "\u202e".encode(), "\u2066".encode(),
           b"\xff", b"\x9b", b"\xe2\x80", b"\"'\\&", MARKUP, NEW_LINE)


def marks_in(data: bytes) -> set[bytes]:
    return set(re.findall(rb"mArK\d{6}", data))


@dataclasses.dataclass
class Node:
    kind: str  # "directory", "file" or "link"
    parent: int | None
    name: bytes
    mode: int
    uid: int = ALICE
    gid: int = ALICE
    granted: int | None = None  # what an ACL entry gives to the stranger, or to STAFF
    parts: list[bytes] = dataclasses.field(default_factory=list)  # of its content or target
    note: bytes = b""

    def permits(self, wanted: int) -> bool:
        if self.uid == STRANGER:
            bits = self.mode >> 6
        elif self.granted is not None and self.mode & 0o070:
            bits = self.granted & self.mode >> 3
        else:
            bits = self.mode >> 3 if self.gid == STAFF else self.mode
        return bits & wanted == wanted


class State(dict[int, Node]):
    """The tree at one time. A node keeps its number for life; that of the top is 0."""

    def above(self, number: int) -> Iterator[int]:
        while (parent := self[number].parent) is not None:
            yield parent
            number = parent

    def path(self, number: int) -> bytes:
        return b"/".join(self[one].name for one in reversed([number, *self.above(number)]))

    def children(self, number: int) -> list[int]:
        return [one for one, node in self.items() if node.parent == number]

    def marks(self) -> set[bytes]:
        return marks_in(b" ".join(b" ".join([node.name, node.note, *node.parts])
                                  for node in self.values()))

    def shown(self, number: int) -> dict[str, object]:
        """What each look at the node gives to somebody who may."""
        node = self[number]
        if node.kind == "link":
            return {"stat": (node.mode, node.uid), "content": node.parts[0]}
        names = sorted(self[one].name for one in self.children(number))
        return {"stat": (node.mode, node.uid), "note": node.note,
                "content": b"".join(node.parts) if node.kind == "file" else names}

    def grants(self, number: int, wanted: int) -> bool:
        """Whether a local disk lets the stranger reach the node, and use it in that way."""
        return self[number].permits(wanted) and all(
            self[one].permits(SEARCH) for one in self.above(number))

    def in_place_of(self, then: "State", number: int) -> int | None:
        """The node itself, or the one that has its name if it has been removed."""
        if number in self:
            return number
        place = self.in_place_of(then, then[number].parent), then[number].name
        return next((one for one, node in self.items() if (node.parent, node.name) == place), None)


def verdict(then: State, now: State, number: int, look: str) -> bool | None:
    """Whether the stranger must get that look at a node of `then`. None: either is right."""
    wanted = 0 if look == "stat" else READ
    if not then.grants(number, wanted):
        return False
    if then is now:
        return True
    if then[number].uid == STRANGER:
        return None
    way = [number, *then.above(number)]
    if number in now:
        is_open = now.grants(number, wanted)
    else:
        is_open = now.grants(next(one for one in way if one in now), SEARCH)
        if (successor := now.in_place_of(then, number)) is not None:
            is_open = is_open and now.grants(successor, wanted)
    if not is_open:
        return False
    has_left = number in now and now[number].parent != then[number].parent
    if has_left and then[number].kind != "directory":
        return None
    if any(one not in now and now.in_place_of(then, one) is not None for one in way):
        return None
    return all(now.grants(one, SEARCH) for one in way[1:] if one in now) or None


class MarkedTree:
    """Makes each change in the model, and as root on one of the mounts."""

    def __init__(self, mounts: list[bytes], rng: random.Random) -> None:
        self.mounts, self.rng, self.numbers = mounts, rng, itertools.count(1)
        self.now = State({0: Node("directory", None, b"home", 0o755)})
        self.removed_but_open: list[int] = []
        self.make(0)
        for _ in range(24):
            self.create()

    def mark(self) -> bytes:
        return b"mArK%06d" % next(self.numbers)

    def name(self, hostile: int = 2) -> bytes:
        return self.mark() + b"".join(self.rng.sample(HOSTILE, hostile))

    def part(self) -> bytes:
        """The sizes are those of files in their inode, in small blocks, and in a segment."""
        return self.mark() * self.rng.choice((3, 3, 100, 500, 2000, 12000))

    def snapshot(self) -> State:
        return copy.deepcopy(self.now)

    def at(self, number: int) -> bytes:
        return self.rng.choice(self.mounts) + b"/" + self.now.path(number)

    def pick(self, *kinds: str) -> int:
        """Any node of those kinds, except the top."""
        while not (found := [n for n, node in self.now.items() if n and node.kind in kinds]):
            self.create()
        return self.rng.choice(found)

    def directories(self) -> list[int]:
        return [number for number, node in self.now.items() if node.kind == "directory"]

    def make(self, number: int) -> None:
        node, path = self.now[number], self.at(number)
        if node.kind == "link":
            node.parts = [self.mark() * self.rng.choice((1, 100))]
            os.symlink(node.parts[0], path)
        else:
            if node.kind == "directory":
                os.mkdir(path)
            else:
                node.parts = [self.part() for _ in range(self.rng.randint(1, 3))]
                with open(path, "xb") as file:
                    file.write(b"".join(node.parts))
            node.note = self.mark()
            os.setxattr(path, XATTR, node.note)
            os.chmod(path, node.mode)
        os.lchown(path, node.uid, node.gid)

    def create(self) -> None:
        kind, mode = self.rng.choice(
            2 * [("directory", 0o755)] + 3 * [("file", 0o644)] + [("link", 0o777)])
        number = next(self.numbers)
        self.now[number] = Node(kind, self.rng.choice(self.directories()), self.name(), mode)
        self.make(number)

    def chmod(self) -> None:
        node = self.now[number := self.pick("directory", "file")]
        node.mode = self.rng.choice((0o700, 0o750, 0o705, 0o711, 0o744, 0o755, 0o755))
        os.chmod(self.at(number), node.mode)

    def set_acl(self) -> None:
        node = self.now[number := self.pick("directory", "file")]
        node.granted, node.mode = self.rng.choice((0, 1, 4, 5)), node.mode | 0o050
        named = self.rng.choice(((2, node.granted, STRANGER), (8, node.granted, STAFF)))
        entries = sorted([(1, node.mode >> 6, -1), named, (4, 0, -1), (16, node.mode >> 3 & 7, -1),
                          (32, node.mode & 7, -1)])
        value = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *one) for one in entries)
        os.setxattr(self.at(number), "system.posix_acl_access", value)

    def chown(self) -> None:
        node = self.now[number := self.pick("directory", "file")]
        node.uid = self.rng.choice((ALICE, ALICE, THIRD, STRANGER))
        node.gid = STAFF if node.gid == ALICE else ALICE
        os.chown(self.at(number), node.uid, node.gid)

    def relocate(self, number: int, parent: int | None) -> None:
        node, old = self.now[number], self.now.path(number)
        mount = self.rng.choice(self.mounts) + b"/"
        node.parent, node.name = parent, self.name()
        os.rename(mount + old, mount + self.now.path(number))

    def rename(self) -> None:
        number = self.pick("directory", "file", "link")
        self.relocate(number, self.now[number].parent)

    def move(self) -> None:
        number = self.pick("directory", "file", "link")
        self.relocate(number, self.rng.choice(
            [one for one in self.directories() if number not in (one, *self.now.above(one))]))

    def hide(self) -> None:
        number, private = self.pick("directory", "file", "link"), next(self.numbers)
        self.now[private] = Node("directory", 0, self.name(), 0o700)
        self.make(private)
        self.relocate(number, private)

    def replace(self) -> None:
        """Makes a file or a tree anew under its names, and closes some of it."""
        top = self.pick("directory", "file")
        before = self.snapshot()
        self.remove_tree(top)
        pending = [(top, before[top].parent)]
        for old, parent in pending:
            kind, number = before[old].kind, next(self.numbers)
            mode = 0o777 if kind == "link" else self.rng.choice((0o700, 0o755, 0o755))
            self.now[number] = Node(kind, parent, before[old].name, mode)
            self.make(number)
            pending += [(child, number) for child in before.children(old)]

    def cut(self) -> None:
        node = self.now[number := self.pick("file")]
        del node.parts[self.rng.randrange(len(node.parts) or 1):]
        os.truncate(self.at(number), sum(map(len, node.parts)))

    def append(self) -> None:
        node = self.now[number := self.pick("file")]
        node.parts.append(self.part())
        with open(self.at(number), "ab") as file:
            file.write(node.parts[-1])

    def change_note(self) -> None:
        node = self.now[number := self.pick("directory", "file")]
        node.note = self.mark() * self.rng.choice((1, 50))
        os.setxattr(self.at(number), XATTR, node.note)

    def remove(self) -> None:
        self.remove_tree(self.pick("directory", "file", "link"))

    def remove_tree(self, number: int) -> None:
        (shutil.rmtree if self.now[number].kind == "directory" else os.unlink)(self.at(number))
        for one in [one for one in self.now if number in (one, *self.now.above(one))]:
            del self.now[one]

    def remove_while_open(self) -> None:
        number = self.pick("file")
        self.removed_but_open.append(os.open(self.at(number), os.O_RDONLY))
        os.unlink(self.at(number))
        del self.now[number]

    def close(self) -> None:
        while self.removed_but_open:
            os.close(self.removed_but_open.pop())

    def change(self) -> None:
        """Makes changes of every kind, in a random order."""
        changes = [*6 * [self.create], *3 * [self.chmod], *2 * [self.set_acl, self.chown, self.cut],
                   self.rename, self.move, self.hide, self.replace, self.replace, self.append,
                   self.change_note, self.remove, self.remove_while_open]
        self.close()
        for one in self.rng.sample(changes, len(changes)):
            one()
