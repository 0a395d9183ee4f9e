#!/usr/bin/env python3
"""Sparse files of random shapes, written by two mounts, lose host files or objects, or their ends.
No lost byte may read as zero or pass for a hole, in the store, a snapshot or a received copy, and
nothing else may fail. The judge is a dictionary of the pages that were written."""
import errno
import json
import os
import random

import harness
from crash.sound_files_test import KEEP_SIZE, PUNCH_HOLE, fallocate
from harness import PLUMERIA, run
from harness.ceph import DATA_POOL, POOL, has_data_pool, namespace_of

PAGE, UNIT, TABLE_BIT = 4096, 4 << 20, 1 << 38
LEAK = "no file has it"
ISLANDS = (12, 40, 3000) if harness.LONG else (12, 80)


class Shape:
    """A file, and what it must hold: `pages` by their offsets, and holes elsewhere."""

    def __init__(self, rng, name, islands):
        self.rng, self.name, self.pages, self.size, self.lost = rng, name, {}, 0, []
        self.units = rng.sample(range(islands * rng.choice([2, 50, 1000])), islands)

    def write(self, fd, unit):
        at = unit * UNIT + self.rng.choice([16, 255, 1022, 1023]) * PAGE
        for page in range(at, at + self.rng.randint(1, 3) * PAGE, PAGE):
            self.pages[page] = self.rng.choice([self.rng.randbytes(PAGE)] * 5 + [bytes(PAGE)])
            os.pwrite(fd, self.pages[page], page)
            self.size = max(self.size, page + PAGE)

    def clear(self, begin, end):
        self.pages = {at: page for at, page in self.pages.items() if not begin <= at < end}

    def change(self, fd):
        rng = self.rng
        kind = rng.choice(["write", "write", "punch", "punch", "cut", "grow", "fsync"])
        at = rng.choice(sorted(self.units)[len(self.units) * 3 // 4:] if kind == "cut"
                        else self.units) * UNIT + rng.choice([0, 17, 256, 1023]) * PAGE
        if kind == "write":
            self.write(fd, rng.choice(self.units))
        elif kind == "punch":
            length = rng.choice([PAGE, UNIT - PAGE, UNIT, 3 * UNIT])
            fallocate(fd, PUNCH_HOLE | KEEP_SIZE, at, length)
            self.clear(at, at + length)
        elif kind == "fsync":
            os.fsync(fd)
        else:
            self.size = at if kind == "cut" else self.size + rng.choice([PAGE, 5 * UNIT])
            os.ftruncate(fd, self.size)
            self.clear(self.size, 1 << 63)

    def data(self):
        return sorted(at for at, page in self.pages.items() if any(page))

    def is_lost(self, at):
        return any(begin < at + PAGE and at < end for begin, end in self.lost)


class Islands(harness.Case):
    seconds = 900

    def make(self, rng, mounts):
        shapes = [Shape(rng, f"file{count}", count) for count in ISLANDS]
        for shape in shapes:
            fds = [os.open(mount / shape.name, os.O_RDWR | os.O_CREAT) for mount in mounts]
            for unit in shape.units:
                shape.write(fds[rng.random() < 0.2], unit)
            for _ in range(25):
                shape.change(rng.choice(fds))
            for fd in fds:
                os.close(fd)
        return shapes

    def places(self, store):
        """{data segment: {unit: the name of its object}}, or {data segment: its host file}"""
        if "://" not in str(store):
            return {int(path.name, 16): path for path in store.glob("segments/??/8*")}
        found = {}
        for space, name in self.world.cluster.objects(DATA_POOL if has_data_pool() else POOL):
            if space == namespace_of(store) and name.startswith("8"):
                segment, unit = (int(part, 16) for part in name.split("."))
                found.setdefault(segment, {})[unit] = name
        return found

    def place_of(self, store, shape):
        """Finds the file's segment by its contents."""
        last = shape.data()[-1]
        for segment, place in self.places(store).items():
            if isinstance(place, dict):
                if not segment & TABLE_BIT and all(at // UNIT in place for at in shape.data()):
                    return place
                continue
            with open(place, "rb") as file:
                if os.pread(file.fileno(), PAGE, last) == shape.pages[last]:
                    return place
        return self.fail(f"no segment has {shape.name}")

    def harm(self, rng, store, shape):
        place = self.place_of(store, shape)
        for at in rng.sample(shape.data(), 3 if isinstance(place, dict) else 1):
            if shape.is_lost(at):
                continue
            cut = rng.choice([None, at, at + 100, at // UNIT * UNIT])
            if isinstance(place, dict):
                start, name = at // UNIT * UNIT, place[at // UNIT]
                words = ("rm", name) if cut is None else ("truncate", name, cut - start)
                self.world.cluster.rados("-N", namespace_of(store), *words,
                                         pool=DATA_POOL if has_data_pool() else POOL)
                shape.lost.append((cut or start, start + UNIT))
            else:
                _ = place.unlink() if cut is None else os.truncate(place, cut)
                shape.lost.append((cut or 0, 1 << 63))

    def check(self, directory, shape):
        fd = os.open(directory / shape.name, os.O_RDONLY | os.O_DIRECT)
        self.assertEqual(os.fstat(fd).st_size, shape.size)
        used = {unit + more for unit in shape.units for more in (0, 1)}
        beside = {unit * UNIT + page * PAGE for unit in shape.units for page in (17, 1023, 2100)}
        for at in sorted(at for at in beside | set(shape.pages) if at < shape.size):
            wanted, where = shape.pages.get(at, bytes(PAGE)), f"{directory / shape.name} at {at}"
            try:
                self.assertTrue(os.pread(fd, PAGE, at) == wanted, f"wrong bytes: {where}")
            except OSError as error:
                self.assertEqual(error.errno, errno.EIO)
                self.assertTrue(shape.is_lost(at) and at // UNIT in used, f"false EIO: {where}")
        for at in shape.data():
            self.assertEqual(os.lseek(fd, at, os.SEEK_DATA), at, "data pass for a hole")
            self.assertGreater(os.lseek(fd, at, os.SEEK_HOLE), at, "data pass for a hole")
        os.close(fd)

    def check_all(self, store, name, shapes, has_snapshot=True):
        mount = self.world.mount(store, name)
        for shape in shapes:
            self.check(mount.path, shape)
            if has_snapshot:
                self.check(mount / ".snapshots/made", shape)
        done = run(PLUMERIA, "scrub", mount.path, "--json", check=False, timeout=300)
        findings = json.loads(done.stdout)["findings"]
        self.assertEqual(({one["path"] for one in findings["unreadable"]}, findings["damaged"]),
                         ({f"/{shape.name}" for shape in shapes if shape.lost}, []))
        return mount

    def send(self, source, copy, name="made", *options):
        return run("bash", "-c", 'set -o pipefail; "$0" snapshot send "$1" "${@:3}" | "$0" '
                   'snapshot receive "$2"', PLUMERIA, source, copy, name, *options, check=False,
                   timeout=300)

    def lose_and_check(self, rng, store, name, shapes):
        for shape in shapes:
            shape.lost = []
        self.check_all(store, f"{name}.sound", shapes).umount()
        for shape in shapes:
            self.harm(rng, store, shape)
        mount = self.check_all(store, f"{name}.harmed", shapes)
        refusal = self.send(mount.path, self.world.directory / "refused")
        self.assertNotEqual(refusal.returncode, 0)
        for shape in shapes:
            self.assertIn(f"/{shape.name}", refusal.stderr + refusal.stdout)
            # A write behind a loss must not turn it into a hole.
            at = max(at for at in shape.data() if shape.is_lost(at))
            if at % UNIT < UNIT - PAGE:
                with open(mount / shape.name, "r+b", buffering=0) as file:
                    self.assertErrno(errno.EIO, os.pwrite, file.fileno(), b"x", at + PAGE)
            (mount / shape.name).unlink()
        run(PLUMERIA, "snapshot", "delete", mount.path, "made")
        mount.umount()
        self.assertNotIn(LEAK, self.world.fsck(store).stdout)
        if "://" not in str(store):  # A pool lists a removed object until its clones are gone.
            self.assertEqual(self.places(store), {})

    def test_random_shapes_and_losses(self):
        for seed in harness.seeds(4 if harness.LONG else 1):
            print(f"PLUMERIA_SEED={seed}", flush=True)
            rng = random.Random(seed)
            store = self.world.mkfs(f"store{seed}", "--log-size", "4M")
            server = self.world.serve(store)
            mounts = [self.world.mount(server, f"{name}{seed}") for name in "ab"]
            shapes = self.make(rng, mounts)
            run(PLUMERIA, "snapshot", "create", mounts[0].path, "made")
            copy = self.world.directory / f"copy{seed}"
            sent = self.send(mounts[0].path, copy)
            self.assertEqual(sent.returncode, 0, sent.stderr)
            for mount in mounts:
                mount.umount()
            server.stop()
            self.assertNotIn(LEAK, self.world.fsck(store).stdout)
            self.lose_and_check(rng, copy, f"copy{seed}", shapes)
            self.lose_and_check(rng, store, f"store{seed}", shapes)

    def test_writers_side_by_side_an_increment_a_rollback_and_a_repair(self):
        rng, store = harness.seeded(), self.world.mkfs("store", "--log-size", "4M")
        server = self.world.serve(store)
        mounts = [self.world.mount(server, name) for name in "ab"]
        shape, copy = Shape(rng, "file", 1500 if harness.LONG else 100), self.world.directory / "c"
        fds = [os.open(mount / "file", os.O_RDWR | os.O_CREAT) for mount in mounts]
        shape.write(fds[0], max(shape.units))
        for number, unit in enumerate(shape.units):  # In turns, so that they lock ranges.
            shape.write(fds[number % 2], unit)
        for name, options in ("first", ()), ("made", ("--since", "first")), ("later", None):
            run(PLUMERIA, "snapshot", "create", mounts[0].path, name)
            if options is not None:
                sent = self.send(mounts[0].path, copy, name, *options)
                self.assertEqual(sent.returncode, 0, sent.stderr)
                made = (dict(shape.pages), shape.size)
            for _ in range(20):
                shape.change(fds[0])
        for fd, mount in zip(fds, mounts):
            os.close(fd)
            mount.umount()
        server.stop()
        run(PLUMERIA, "snapshot", "delete", store, "later")
        run(PLUMERIA, "snapshot", "rollback", store, "made")
        shape.pages, shape.size = made
        for name, one in ("copy", copy), ("original", store):
            run(PLUMERIA, "fsck", "--repair", one)
            shape.lost = []
            self.check_all(one, name, [shape]).umount()
            self.harm(rng, one, shape)
            self.check_all(one, name, [shape], has_snapshot=False).umount()

    @harness.not_on_a_pool("the host's files")
    def test_a_snapshot_that_has_lost_the_host_file_of_a_removed_file(self):
        store = self.world.mkfs("store", "--log-size", "4M")
        mount = self.world.mount(store, "m")
        (mount / "file").write_bytes(b"x" * UNIT)
        run(PLUMERIA, "snapshot", "create", mount.path, "made")
        (mount / "file").unlink()
        mount.umount()
        [place] = store.glob("snapshots/*/segments/8*")
        place.unlink()
        self.assertNotEqual(self.send(store, self.world.directory / "copy").returncode, 0)
        self.assertErrno(errno.EIO,
                         (self.world.mount(store, "m") / ".snapshots/made/file").read_bytes)

    @harness.not_on_a_pool("the host's files")
    def test_a_loss_beyond_the_longest_file_of_the_host(self):
        store, far = self.world.mkfs("store", "--log-size", "4M"), 100 << 40
        mount = self.world.mount(store, "m")
        with open(mount / "file", "wb", buffering=0) as file:
            os.pwrite(file.fileno(), b"x" * 2 * PAGE, far)
        mount.umount()
        [place] = store.glob("segments/??/*")
        os.truncate(place, place.stat().st_size - PAGE)
        fd = self.open(self.world.mount(store, "m") / "file")
        self.assertEqual(os.pread(fd, PAGE, far), b"x" * PAGE)
        self.assertErrno(errno.EIO, os.pread, fd, PAGE, far + PAGE)

    @harness.not_on_a_pool("the host's files")
    def test_a_mount_that_has_written_before_a_cut_does_not_hide_it(self):
        store = self.world.mkfs("store", "--log-size", "4M")
        mount = self.world.mount(store, "m")
        fd = self.open(mount / "file", os.O_RDWR | os.O_CREAT)
        os.write(fd, b"x" * 2 * UNIT)
        run(PLUMERIA, "sync", mount.path)
        [place] = self.places(store).values()
        os.truncate(place, UNIT)
        self.assertErrno(errno.EIO, os.write, fd, b"more")


if __name__ == "__main__":
    harness.main()
