#!/usr/bin/env python3
"""Mounts and servers die, stop or restart. Fsynced data survives, and the other mounts go on."""
import io
import os
import pathlib
import random
import signal
import subprocess
import tarfile
import time

import harness
from harness.loads import FsyncLoad, read_all, start_loads, write_synced

UNTAR_SOURCE = pathlib.Path("/usr/include")
LEASE = harness.short_lease(2.0)  # seconds
DEFAULT_LEASE = 10.0
ROUNDS = 50 if harness.LONG else 1 if harness.QUICK or harness.ALONE else 3
# What the others may wait is the lease of the dead from its death on, the replay of its log, and
# this for everything else: finding out, locks, their own work.
REACTION = 1.0
TIMEOUT = 60  # for what has no time of its own


class Crash(harness.Case):
    seconds = 3600 if harness.LONG else 240

    def pair(self, lease=LEASE):
        """`lease`: None for the default."""
        self.lease = lease or DEFAULT_LEASE
        self.server, self.a, self.b = self.world.served_pair(lease=lease)

    def finish(self, *mounts):
        """All ends well, and the store is whole."""
        for mount in mounts:
            mount.umount()
        self.server.stop()
        print(self.world.fsck(self.server.store).stdout.strip().splitlines()[-1])

    def kill(self, mount):
        self.died = time.monotonic()
        mount.kill()

    def check_wait(self, what, took, replay="last_replay"):
        """Others have waited for so long since `died`; which replay the server tells of it."""
        replay = self.server.status()["server"][replay]["took_ms"] / 1000
        print(f"{what}: the other mount went on after {took:.2f} s, of which the lease was "
              f"{self.lease} s, the replay {replay:.3f} s")
        self.assertLess(took, harness.limit(self.lease + replay + REACTION))

    def go_on(self, mount, what, replay="last_replay"):
        """The survivor can work with everything of the dead one, in time."""
        for name in os.listdir(mount.path):
            if (mount / name).is_dir():
                (mount / name / "after").write_text("alive")
                (mount / name / "after").unlink()
        (mount / "after").write_text("alive")
        os.rename(mount / "after", mount / "after2")
        self.check_wait(what, time.monotonic() - self.died, replay)

    def let_work(self, *loads, steps=30):
        self.eventually(lambda: min(load.done.value for load in loads) >= steps, 60, "all work")

    def check_all(self, loads, mount):
        """What the loads have made durable is there on `mount`."""
        kept = [load.check(mount / load.directory.name) for load in loads]
        print(f"{kept} durable steps are there")

    def go_on_alone(self, what):
        """After the death of mount a: b goes on in time, and the log of a is replayed."""
        self.go_on(self.b, what)
        self.a.detach()

        def recovered():
            status = self.server.status()["server"]
            self.assertEqual(status["replay_errors"], 0)
            # On a pool, b's provisional coordinator may have done it, and handed over since.
            told = "\n".join(line for line in self.b.messages().splitlines()
                             if f" lockd {self.server.store} " in line)
            return (1, 1) in ((status["expired"], status["recovered"]),
                              (told.count(") is ended: "), told.count(") is recovered")))
        self.eventually(recovered, TIMEOUT, "the log of the dead mount is replayed")

    def rounds(self, one_round, served=True):
        """one_round(rng) a few times, or many with PLUMERIA_LONG, each with a seed and a new
        store."""
        for number, seed in enumerate(harness.seeds(ROUNDS)):
            print(f"round {number}, PLUMERIA_SEED={seed}", flush=True)
            if served:
                self.pair()
            one_round(random.Random(seed))
            self.world.end_round()

    def make_archive(self):
        """A tar of some thousand files, enough for seconds: what is older than a second is durable
        when a mount dies in the middle, what is younger is not. (Its path, {name: bytes})"""
        members = {}
        archive = self.world.directory / "tree.tar"
        with tarfile.open(archive, "w") as out:
            for path in sorted(UNTAR_SOURCE.rglob("*")):
                if path.is_file() and not path.is_symlink() and len(members) < 6000:
                    name = f"tree/{path.relative_to(UNTAR_SOURCE)}"
                    members[name] = path.read_bytes()
                    info = tarfile.TarInfo(name)
                    info.size = len(members[name])
                    out.addfile(info, io.BytesIO(members[name]))
        return archive, members

    def kill_in_untar(self, mount, archive, members, rng):
        """Kills a mount somewhere in the middle of an untar, with a load beside it (the result)."""
        untar = subprocess.Popen(["tar", "xvf", archive, "-C", mount.path],
                                 stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        load = FsyncLoad(mount / "beside")
        last = rng.randrange(len(members) // 20, len(members) * 19 // 20)
        start = time.monotonic()
        for _ in range(last):
            untar.stdout.readline()
        time.sleep(rng.random() * 0.01)
        self.kill(mount)
        load.stop()
        print(f"killed after {last} of {len(members)} files in {time.monotonic() - start:.1f} s")
        mount.detach()
        untar.stdout.close()
        self.assertNotEqual(untar.wait(20), 0, "tar was done already")
        return load

    def check_untarred(self, mount, members):
        """Each file that is there has bytes of its own. How many they are."""
        there = 0
        for path, _, names in os.walk(mount / "tree"):
            for name in names:
                file = os.path.join(path, name)
                with open(file, "rb") as opened:
                    wanted = members[os.path.relpath(file, mount.path)]
                    self.assertTrue(wanted.startswith(opened.read()), file)
                there += 1
        print(f"{there} files are there, each with bytes of its own")
        return there

    @harness.alone
    def test_kill_a_mount_in_the_middle_of_an_untar(self):
        archive, members = self.make_archive()
        kept = []

        def one_round(rng):
            (self.b / "of-b").write_text("b")
            load = self.kill_in_untar(self.a, archive, members, rng)
            self.go_on_alone("an untar")
            kept.append(self.check_untarred(self.b, members))
            self.check_all([load], self.b)
            self.assertEqual((self.b / "of-b").read_text(), "b")
            self.finish(self.b)

        self.rounds(one_round)
        self.assertGreater(max(kept), 0, "nothing was ever durable: killed too early")

    @harness.slow
    def test_kill_the_embedded_mount_in_the_middle_of_an_untar(self):
        archive, members = self.make_archive()
        kept = []

        def one_round(rng):
            store = self.world.mkfs()
            mount = self.world.mount(store, "m")
            load = self.kill_in_untar(mount, archive, members, rng)
            start = time.monotonic()
            mount = self.world.mount(store, "m")
            print(f"usable again after {time.monotonic() - start:.2f} s")
            kept.append(self.check_untarred(mount, members))
            self.check_all([load], mount)
            mount.umount()
            self.world.fsck(store)

        self.rounds(one_round, served=False)
        self.assertGreater(max(kept), 0, "nothing was ever durable: killed too early")

    @harness.timed
    def test_kill_a_mount_under_fsyncs(self):
        def one_round(rng):
            ours, others = start_loads(self.a, "a"), start_loads(self.b, "b")
            self.let_work(*ours, *others, steps=rng.randrange(1, 100))
            time.sleep(rng.random() * 0.05)
            self.kill(self.a)
            self.go_on_alone("loads on both")
            for load in ours:
                load.stop()
            self.loads_go_on(*others)
            self.check_all(ours, self.b)
            self.check_all(others, self.b)
            a = self.world.mount(self.server, "a2")
            self.check_all(ours, a)
            self.check_all(others, a)
            self.finish(self.b, a)

        self.rounds(one_round)

    @harness.alone
    def test_kill_a_mount_with_the_default_lease(self):
        self.pair(lease=None)
        self.assertEqual(self.a.status()["mount"]["lease"]["duration_ms"], DEFAULT_LEASE * 1000)
        ours, others = start_loads(self.a, "a"), start_loads(self.b, "b")
        self.let_work(*ours, *others)
        self.kill(self.a)
        self.go_on_alone("the default lease")
        for load in ours:
            load.stop()
        self.loads_go_on(*others)
        self.check_all(ours, self.b)
        self.check_all(others, self.b)
        self.finish(self.b)

    def test_kill_the_embedded_mount(self):
        def one_round(rng):
            store = self.world.mkfs()
            for life in range(3):
                mount = self.world.mount(store, "m")
                loads = start_loads(mount, f"life{life}")
                self.let_work(*loads, steps=rng.randrange(1, 150))
                time.sleep(rng.random() * 0.05)
                mount.kill()
                for load in loads:
                    load.stop()
                mount.detach()
                start = time.monotonic()
                mount = self.world.mount(store, "m")
                print(f"usable again after {time.monotonic() - start:.2f} s")
                self.check_all(loads, mount)
                read_all(mount.path)
                mount.umount()
                self.world.fsck(store)

        self.rounds(one_round, served=False)

    def restart_server(self, pause=0.0):
        time.sleep(pause)
        self.server = self.world.serve(self.server.store, lease=LEASE, port=self.server.port)

    def loads_go_on(self, *loads):
        before = [load.done.value for load in loads]
        for load, done in zip(loads, before):
            self.eventually(lambda l=load, d=done: l.done.value > d + 20, 30, "the load goes on")
        for load in loads:
            load.stop()
            self.assertEqual(load.error.value, 0)
        print(f"longest pause {max(load.longest.value for load in loads):.2f} s")

    def nothing_lost(self, *mounts):
        for mount in mounts:
            status = mount.status()["mount"]
            self.assertEqual((status["rejoins"], status["files"]["lost"]), (0, 0))

    def test_kill_the_server(self):
        def one_round(rng):
            loads = start_loads(self.a, "a") + start_loads(self.b, "b")
            for _ in range(3):
                self.let_work(*loads, steps=min(l.done.value for l in loads) +
                              rng.randrange(1, 50))
                dirty = os.urandom(rng.randrange(1, 200_000))
                (self.a / "dirty").write_bytes(dirty)
                time.sleep(rng.random() * 0.05)
                self.server.kill()
                self.restart_server(rng.choice((0, 0, LEASE * 1.5)))
                if not harness.ON_A_POOL:  # There the end of a coordinator loses no write.
                    self.assertFalse(self.server.status()["server"]["was_clean"])
                self.assertEqual((self.b / "dirty").read_bytes(), dirty)  # not fsynced, not lost
            self.loads_go_on(*loads)
            self.check_all(loads[:3], self.b)
            self.check_all(loads[3:], self.a)
            self.nothing_lost(self.a, self.b)
            self.assertEqual(self.server.status()["server"]["expired"], 0)
            self.finish(self.a, self.b)

        self.rounds(one_round)

    @harness.timed
    def test_kill_the_server_and_a_mount_together(self):
        def one_round(rng):
            ours, others = start_loads(self.a, "a"), start_loads(self.b, "b")
            self.let_work(*ours, *others, steps=rng.randrange(1, 60))
            dirty = os.urandom(rng.randrange(1, 200_000))
            (self.b / "dirty").write_bytes(dirty)
            victims = [self.a, self.server]
            rng.shuffle(victims)
            for victim in victims:
                victim.kill(waits=False)
            for victim in victims:
                victim.kill()
            self.restart_server()
            # The dead one's lease may have been live: the new server gives it a whole one.
            self.died = time.monotonic()
            self.go_on_alone("server and mount")
            for load in ours:
                load.stop()
            self.loads_go_on(*others)
            self.check_all(ours, self.b)
            self.check_all(others, self.b)
            self.assertEqual((self.b / "dirty").read_bytes(), dirty)
            self.nothing_lost(self.b)
            a = self.world.mount(self.server, "a")
            self.check_all(ours + others, a)
            self.finish(a, self.b)

        self.rounds(one_round)

    @harness.timed
    def test_kill_everything_together(self):
        def one_round(rng):
            loads = start_loads(self.a, "a") + start_loads(self.b, "b")
            self.let_work(*loads, steps=rng.randrange(1, 60))
            victims = [self.a, self.b, self.server]
            rng.shuffle(victims)
            for victim in victims:
                victim.kill(waits=False)
            for victim in victims:
                victim.kill()
            for load in loads:
                load.stop()
            self.a.detach()
            self.b.detach()
            self.restart_server()
            self.died = start = time.monotonic()
            a = self.world.mount(self.server, "a")
            self.go_on(a, "all killed", "first_replay")
            b = self.world.mount(self.server, "b")
            print(f"usable again after {time.monotonic() - start:.2f} s")
            self.check_all(loads, a)
            self.check_all(loads, b)
            self.finish(a, b)

        self.rounds(one_round)

    def test_stop_the_server_for_longer_than_a_lease(self):
        self.pair()
        loads = [FsyncLoad(self.a / "la"), FsyncLoad(self.b / "lb")]
        self.eventually(lambda: min(l.done.value for l in loads) > 50, 60, "both write")
        (self.a / "dirty").write_text("not fsynced, and not lost")
        self.server.stop()
        self.restart_server(pause=2 * LEASE)
        self.assertTrue(self.server.status()["server"]["was_clean"])
        self.loads_go_on(*loads)
        loads[0].check(self.b / "la")
        loads[1].check(self.a / "lb")
        self.nothing_lost(self.a, self.b)
        self.assertEqual(self.server.status()["server"]["expired"], 0)
        self.assertEqual((self.b / "dirty").read_text(), "not fsynced, and not lost")
        self.finish(self.a, self.b)

    @harness.stops_daemons
    def test_freeze_the_server_for_longer_than_a_lease(self):
        self.pair()
        loads = [FsyncLoad(self.a / "la"), FsyncLoad(self.b / "lb")]
        self.eventually(lambda: min(l.done.value for l in loads) > 50, 60, "both write")
        (self.a / "dirty").write_text("not fsynced, and not lost")
        self.server.signal(signal.SIGSTOP)
        time.sleep(3 * LEASE)
        self.server.signal(signal.SIGCONT)
        self.loads_go_on(*loads)
        loads[0].check(self.b / "la")
        loads[1].check(self.a / "lb")
        self.nothing_lost(self.a, self.b)
        self.assertEqual(self.server.status()["server"]["expired"], 0)
        self.assertEqual((self.b / "dirty").read_text(), "not fsynced, and not lost")
        self.finish(self.a, self.b)

    def late_changes(self):
        """How many changes mount a has tried after its lease was over. Each was refused."""
        if harness.ON_A_POOL:  # Ceph keeps no count.
            return self.a.status()["mount"]["refused_writes"]
        late = self.server.status()["store"]["late_changes"]
        tried, refused = (sum(one[key] for one in late) for key in ("tried", "refused"))
        print(f"after the thaw: {tried} changes tried, {refused} refused")
        self.assertEqual(tried, refused)
        if late:
            self.assertIn("refused",
                          harness.run(harness.PLUMERIA, "status", self.server.address).stdout)
        return tried

    @harness.alone
    @harness.stops_daemons
    def test_a_mount_frozen_past_its_lease_writes_nothing_afterwards(self):
        tried = []

        def one_round(rng):
            (self.a / "f").write_bytes(b"o" * 200_000)
            write_synced(self.a / "clean", b"clean")
            fd = os.open(self.a / "f", os.O_RDWR)
            os.fsync(fd)
            loads = start_loads(self.a, "a") + [FsyncLoad(self.a / f"large{i}", 1_000_000)
                                                for i in range(3)]
            self.let_work(*loads, steps=rng.randrange(1, 20))
            time.sleep(rng.random() * 0.05)
            os.pwrite(fd, b"d" * 100_000, 0)  # dirty in the memory of a
            self.died = time.monotonic()
            self.a.signal(signal.SIGSTOP)
            seen = (self.b / "f").read_bytes()
            took = time.monotonic() - self.died
            self.assertIn(seen, (b"o" * 200_000, b"d" * 100_000 + b"o" * 100_000))
            self.check_all(loads, self.b)
            (self.b / "f").write_bytes(b"n" * 200_000)
            for load in loads:
                load.process.kill()  # The call in which it is may still be made, under a new lease.

            self.a.signal(signal.SIGCONT)
            self.eventually(lambda: self.a.status()["mount"]["rejoins"] >= 1, 30, "a joins again")
            # Not before: a command that begins closes our files, which waits for a frozen mount.
            self.check_wait("frozen mount", took)
            for load in loads:
                load.stop()
            tried.append(self.late_changes())
            # What was dirty is lost, and it is said; the rest goes on.
            with self.assertRaises(OSError):
                os.fsync(fd)
            self.assertRaises(OSError, os.close, fd)
            self.assertIn("lost", self.a.messages())
            synced = harness.run(harness.PLUMERIA, "sync", self.a.path, check=False)
            self.assertIn("/f", synced.stderr)
            for mount in (self.b, self.a):
                self.assertEqual((mount / "f").read_bytes(), b"n" * 200_000)
                self.check_all(loads, mount)
            self.assertEqual((self.a / "clean").read_text(), "clean")
            (self.a / "again").write_text("works")
            self.assertEqual((self.b / "again").read_text(), "works")
            self.finish(self.a, self.b)

        self.rounds(one_round)
        self.assertGreater(sum(tried), 0, "no mount had anything to refuse")


if __name__ == "__main__":
    harness.main()
