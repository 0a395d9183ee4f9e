#!/usr/bin/env python3
"""Why does this hang? `who PATH`, `top`, slow calls, `evict`, and the paths of losses."""
import concurrent.futures
import fcntl
import json
import os
import pty
import select
import signal
import socket
import subprocess
import termios
import threading
import time

import harness
from harness import NOBODY, PLUMERIA, run

LONG_LEASE = 120  # seconds; it does not run out during a test


def label_of(mount):
    return f"{socket.gethostname()}:{mount.path}"


def who(path, *options, **keywords):
    return json.loads(run(PLUMERIA, "who", path, "--json", *options, **keywords).stdout)


def top(target):
    return json.loads(run(PLUMERIA, "top", target, "--json").stdout)


def parties(report, side, kind):
    return [one for one in report["locks"][0][side] if one["kind"] == kind]


def write_and_keep_open(path, data):
    fd = os.open(path, os.O_CREAT | os.O_WRONLY)
    os.write(fd, data)
    return fd


def read_all(path):
    with open(path, "rb") as file:
        return file.read()


class Observed(harness.Case):
    def pair(self, lease=LONG_LEASE):
        self.server, self.a, self.b = self.world.served_pair(lease=lease)

    def start(self, *command, **options):
        process = subprocess.Popen([*map(str, command)], start_new_session=True, **options)

        def end():
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
            process.wait(20)
        self.addCleanup(end)
        return process

    def who_when(self, path, side, kind, count=1):
        """The report on `path`, once it has so many such parties with all their details."""
        def report():
            found = who(path)
            known = [one for one in parties(found, side, kind) if one["duration_ms"] is not None]
            return len(known) >= count and found
        return self.eventually(report, 20, f"{kind} {side} of {path}")[0]

    def flock(self, path, side, *command, **options):
        """Starts flock(1), and returns when it is among the holders or the waiters."""
        process = self.start("flock", path, *(command or ("sleep", 600)), **options)
        self.who_when(path, side, "flock")
        return process


class Who(Observed):
    def test_it_names_the_holder_of_a_flock_and_the_waiter(self):
        self.pair()
        (self.a / "file").touch()
        os.chmod(self.world.directory.parent, 0o755)
        os.chmod(self.world.directory, 0o755)
        holder = self.flock(self.a / "file", "holders", user=NOBODY)
        waiter = self.flock(self.b / "file", "waiters")
        report = who(self.b / "file", "--store", self.server.address)
        (held,), (waits,) = parties(report, "holders", "flock"), parties(report, "waiters", "flock")
        self.assertEqual((held["mount"], held["process"]["pid"], held["process"]["user"]),
                         (label_of(self.a), holder.pid, "nobody"))
        self.assertEqual((waits["mount"], waits["process"]["pid"], waits["process"]["uid"]),
                         (label_of(self.b), waiter.pid, 0))
        self.assertGreater(held["duration_ms"], waits["duration_ms"])
        self.assertEqual(report["in_the_way"], [held])
        self.assertIn(f"In the way: process {holder.pid} (flock) of nobody on {label_of(self.a)}",
                      run(PLUMERIA, "who", self.b / "file").stdout)

    def test_it_follows_a_chain_of_fcntl_locks_and_flocks(self):
        self.pair()
        for name in ("first", "second"):
            (self.a / name).touch()
        last = self.flock(self.b / "second", "holders")
        middle, waiter = self.hands(), self.hands()
        first = middle.do(os.open, self.a / "first", os.O_RDWR)
        middle.do(fcntl.lockf, first, fcntl.LOCK_EX, 10, 5)
        middle.begin(fcntl.flock, middle.do(os.open, self.a / "second", os.O_RDWR), fcntl.LOCK_EX)
        self.who_when(self.a / "second", "waiters", "flock")
        waiter.begin(fcntl.lockf, waiter.do(os.open, self.b / "first", os.O_RDWR), fcntl.LOCK_SH)
        report = self.who_when(self.b / "first", "waiters", "fcntl")
        (held,) = parties(report, "holders", "fcntl")
        self.assertEqual((held["process"]["pid"], held["range"]), (middle.process.pid, "5-14"))
        self.assertEqual([lock["path"] for lock in report["locks"]], ["/first", "/second"])
        self.assertEqual([one["process"]["pid"] for one in report["in_the_way"]], [last.pid])

    @harness.stops_daemons
    def test_neither_it_nor_top_waits_for_a_mount_that_hangs(self):
        self.pair()
        os.makedirs(self.a / "mine/below")
        (self.a / "file").touch()
        os.symlink("file", self.a / "link")
        os.readlink(self.b / "link")
        writer, reader = self.hands(), self.hands()
        writer.do(write_and_keep_open, self.a / "file", b"new")
        (held,) = parties(who(self.b / "file"), "holders", "lock")
        self.assertEqual((held["mount"], held["mode"], held["process"]["pid"]),
                         (label_of(self.a), "exclusive", writer.process.pid))
        self.a.signal(signal.SIGSTOP)
        reader.begin(read_all, self.b / "file")
        report = self.who_when(self.b / "link", "waiters", "lock")
        self.assertEqual([(one["mount"], one["state"]) for one in report["in_the_way"]],
                         [(label_of(self.a), "silent")])
        self.assertEqual(report["locks"][0]["waiters"][0]["process"]["pid"], reader.process.pid)
        on_the_way = who(self.b / "mine/below")
        self.assertEqual(on_the_way["blocked_at"], str(self.b / "mine"))
        self.assertEqual(on_the_way["in_the_way"][0]["mount"], label_of(self.a))
        self.assertEqual([call["path"] for call in top(self.server.address)["waiting"]], ["/file"])
        self.a.signal(signal.SIGCONT)
        self.assertEqual(reader.result(), b"new")

    def test_what_is_no_file_of_a_mount_is_a_lock_of_programs(self):
        self.pair()
        (self.a / "job").touch()
        store = ("--store", self.server.address)
        self.start(PLUMERIA, "lock", "exclusive", "job", *store, "--", "sleep", 600)
        self.eventually(lambda: who("job", *store)["locks"], 20, "the lock is taken")
        self.assertEqual(who("job", *store, cwd=self.a.path)["locks"][0]["path"], "/job")
        self.assertEqual(who("--name=job", *store, cwd=self.a.path)["locks"][0]["name"], "job")
        self.assertEqual(who("missing", *store, cwd=self.a.path), {"locks": []})

    def test_it_walks_through_links_bind_mounts_and_mounts_of_a_subdirectory(self):
        self.pair()
        os.makedirs(self.a / "dir/below")
        (self.a / "dir/below/file").touch()
        name = f"inode:{os.stat(self.a / 'dir/below/file').st_ino}"
        part = self.world.mount(self.server, "part", "-o", "subdir=/dir")
        bound, link = self.world.directory / "bound", self.world.directory / "link"
        bound.mkdir()
        run("mount", "--bind", self.b / "dir/below", bound)
        os.symlink("b/dir/below", link)
        for path in (part / "below/file", bound / "file", link / "../below/./file"):
            self.assertEqual(who(path)["locks"][0]["name"], name, path)
        run(PLUMERIA, "snapshot", "create", self.a.path, "s")
        done = run(PLUMERIA, "who", self.b / ".snapshots/s/dir", check=False)
        self.assertEqual((done.returncode, "is part of a snapshot" in done.stderr), (2, True))

    @harness.not_on_a_pool("its lock servers are tested in pool/observe_test.py")
    def test_it_finds_locks_at_every_lock_server(self):
        self.pair()
        self.eventually(harness.LockServer(self.world, self.server, "lockd").has_share, 30, "share")
        for number in range(16):
            (self.a / str(number)).touch()
            holders = parties(who(self.b / str(number)), "holders", "lock")
            self.assertEqual([one["mount"] for one in holders], [label_of(self.a)])

    @harness.not_on_a_pool("no mount of a pool is alone")
    def test_it_finds_the_locks_of_an_embedded_mount_and_those_that_the_kernel_keeps(self):
        mount, waiter = self.world.mount(self.world.mkfs(), "a"), self.hands()
        (mount / "directory").mkdir()
        for name, flags in (("file", os.O_CREAT), ("directory", os.O_RDONLY)):
            fcntl.flock(self.open(mount / name, flags), fcntl.LOCK_SH)
            (held,) = parties(who(mount / name), "holders", "flock")
            self.assertEqual((held["mode"], held["process"]["pid"]), ("shared", os.getpid()))
        waiter.begin(fcntl.flock, waiter.do(os.open, mount / "file", os.O_RDONLY), fcntl.LOCK_EX)
        self.eventually(lambda: parties(who(mount / "file"), "waiters", "call"), 10, "it waits")
        report = who(mount / "file")
        (waiting,) = parties(report, "waiters", "call")
        (held,) = parties(report, "holders", "flock")
        self.assertEqual((waiting["process"]["pid"], held["blocks"]), (waiter.process.pid, True))
        self.assertEqual(top(mount.path)["operations"]["create"]["total"], 1)

    @harness.slow
    @harness.not_on_a_pool("another process would become the coordinator")
    @harness.stops_daemons
    def test_it_and_top_say_that_the_server_does_not_answer(self):
        self.pair()
        (self.a / "file").touch()
        self.server.signal(signal.SIGSTOP)
        done = run(PLUMERIA, "who", self.a / "file", check=False)
        self.assertEqual(done.returncode, 5)
        self.assertIn(f"In the way: the lock server at {self.server.address}", done.stdout)
        report = top(self.a.path)
        self.assertIn(self.server.address, report["trouble"])
        self.assertEqual(report["operations"]["create"]["total"], 1)
        self.eventually(lambda: "outage" in self.a.status(), 30, "status has the cause")
        self.assertIn(f"cannot reach its server at {self.server.address}",
                      self.a.status()["outage"]["text"])


class Top(Observed):
    def test_a_store_has_the_sums_and_a_mount_its_own_figures(self):
        self.pair()
        for mount, count in ((self.a, 30), (self.b, 12)):
            for number in range(count):
                (mount / f"{mount.path.name}{number}").write_bytes(b"x" * 1000)
        for _ in range(20):
            for mount in (self.a, self.b):
                os.utime(mount / "a0")
        report = top(self.server.address)
        self.assertEqual((report["operations"]["create"]["total"], report["bytes_written"]),
                         (42, 42_000))
        self.assertEqual({one["label"]: one["bytes_written"] for one in report["mounts"]},
                         {label_of(self.a): 30_000, label_of(self.b): 12_000})
        self.assertEqual(max(report["contended"], key=lambda one: one["conflicts"])["path"], "/a0")
        self.assertEqual(top(self.b / "b0")["operations"]["create"]["total"], 12)
        text = run(PLUMERIA, "top", self.server.address).stdout
        self.assertRegex(text, r"\ncreate .* 42 +0\n")
        self.assertNotIn("\x1b", text)

    def test_rates_rise_with_a_load_and_an_idle_mount_falls_silent(self):
        self.pair()
        load = self.start("sh", "-c", f"while echo data >>{self.a / 'file'}; do sleep 0.05; done")

        def writes():
            one = top(self.server.address)["operations"]["write"]
            return one["per_second"] > 0 and one
        self.assertGreater(self.eventually(writes, 20, "writes are seen")[0]["p99_ms"], 0)
        os.killpg(load.pid, signal.SIGKILL)
        watcher = self.start(PLUMERIA, "top", self.server.address, "--json", "--count", 0,
                             "--interval", "200ms", stdout=subprocess.PIPE)

        def is_idle():
            report = json.loads(watcher.stdout.readline())
            return (report["all"]["per_second"] == 0 and
                    all(one["figures_age_ms"] > 2000 for one in report["mounts"]))
        self.eventually(is_idle, 60, "no mount reports any more")
        watcher.stdout.close()

    @harness.not_on_a_pool("pool/observe_test.py changes its coordinator")
    def test_the_figures_outlast_the_server(self):
        self.pair()
        (self.a / "file").touch()
        self.server.stop()
        self.world.serve(self.server.store, port=self.server.port, lease=LONG_LEASE)
        self.eventually(lambda: top(self.server.address)["operations"]["create"]["total"] == 1, 20,
                        "the mounts report to the new server")

    def test_on_a_terminal_it_redraws_and_restores_the_modes(self):
        self.pair()
        for key, code in ((b"q", 0), (b"\x03", -signal.SIGINT)):
            ours, theirs = pty.openpty()
            self.addCleanup(os.close, ours)
            self.addCleanup(os.close, theirs)
            modes, shown = termios.tcgetattr(theirs), bytearray()
            process = self.start(PLUMERIA, "top", self.a.path, "--interval", "100ms", stdin=theirs,
                                 stdout=theirs,
                                 preexec_fn=lambda: fcntl.ioctl(0, termios.TIOCSCTTY, 0))

            def has_redrawn(terminal=ours, text=shown):
                if select.select([terminal], [], [], 0.1)[0]:
                    text += os.read(terminal, 65536)
                return text.count(b"\x1b[H") >= 3 and label_of(self.b).encode() in text
            self.eventually(has_redrawn, 20, "three screens")
            os.write(ours, key)
            self.eventually(lambda one=process: has_redrawn() and one.poll() is not None, 20, "end")
            self.assertEqual((process.returncode, termios.tcgetattr(theirs)), (code, modes))


class SlowCalls(Observed):
    @harness.stops_daemons
    def test_each_is_logged_once_with_its_path_and_the_holder(self):
        self.pair()
        hung = self.world.mount(self.server, "c")
        os.mkdir(self.a / "dir")
        for name in ("locked", "written"):
            (self.a / "dir" / name).touch()
        holder = self.flock(self.a / "dir/locked", "holders")
        (hung / "dir/written").write_bytes(b"new")
        hung.signal(signal.SIGSTOP)
        self.flock(self.b / "dir/locked", "waiters")
        self.hands().begin(read_all, self.b / "dir/written")

        def lines():
            return sorted(line.split("slow call: ")[1] for line in self.b.messages().splitlines()
                          if "slow call: " in line)
        self.eventually(lambda: len(lines()) >= 2, 20, "both are logged")
        time.sleep(2.5)  # The daemon looks every second.
        locked, written = lines()
        self.assertRegex(locked, f"^lock of {label_of(self.b)}/dir/locked .* held by process "
                                 rf"{holder.pid} \(flock\) of user 0 on {label_of(self.a)}")
        self.assertRegex(written,
                         f" of {label_of(self.b)}/dir/written .* for the lock of /dir/written, "
                         f"held by .*{label_of(hung)}")
        self.assertIn("queues in the kernel", run(PLUMERIA, "who", self.b / "dir").stdout)
        self.assertNotIn("slow call", self.a.messages())


class Evict(Observed):
    def lease_of(self, mount):
        return mount.status()["mount"]["lease"]["number"]

    def test_a_mount_that_answers_loses_its_locks_and_none_of_its_data(self):
        self.pair()
        (self.a / "locked").touch()
        self.flock(self.a / "locked", "holders")
        waiter = self.flock(self.b / "locked", "waiters", "true")
        lease = self.lease_of(self.a)
        (self.a / "unsynced").write_bytes(b"kept")
        done = run(PLUMERIA, "evict", self.a.path, "--json")
        self.assertEqual(json.loads(done.stdout), {"lease": lease, "label": label_of(self.a)})
        self.assertEqual(waiter.wait(harness.limit(10)), 0)
        for mount in (self.b, self.a):
            self.assertEqual((mount / "unsynced").read_bytes(), b"kept")
        self.assertGreater(self.lease_of(self.a), lease)
        self.assertEqual(self.a.status()["mount"]["files"]["lost_paths"], [])
        (death,) = top(self.server.address)["deaths"]
        self.assertEqual((death["lease"], death["why"]), (lease, "evicted by an administrator"))
        self.assertRegex(self.server.messages(), f"audit: evict lease={lease} .* by ")

    def test_a_busy_mount_loses_no_call_that_has_returned(self):
        self.pair()
        made, must_stop = [], threading.Event()

        def make_directories():
            while not must_stop.is_set():
                os.mkdir(self.a / str(len(made)))
                made.append(str(len(made)))

        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            making = pool.submit(make_directories)
            try:
                run(PLUMERIA, "evict", self.a.path)
            finally:
                must_stop.set()
            making.result()
        self.assertEqual(set(os.listdir(self.b.path)), set(made))

    @harness.stops_daemons
    def test_what_a_mount_that_hangs_loses_is_reported_by_path(self):
        self.pair()
        os.mkdir(self.a / "dir")
        writer = self.hands()
        fd = writer.do(write_and_keep_open, self.a / "dir/my file", b"synced")
        writer.do(os.fsync, fd)
        writer.do(os.write, fd, b", and not")
        self.a.signal(signal.SIGSTOP)
        run(PLUMERIA, "evict", label_of(self.a), "--now", "--store", self.server.address)
        kept = (self.b / "dir/my file").read_bytes()
        (self.b / "dir/my file").write_bytes(b"other")
        self.a.signal(signal.SIGCONT)
        self.eventually(lambda: self.a.status()["mount"]["rejoins"] == 1, 30, "it joins again")
        os.listdir(self.a.path)
        self.assertEqual((self.b / "dir/my file").read_bytes(), b"other")
        if kept == b"synced":  # On a very slow machine the write-back may have come first.
            self.assertRegex(self.a.messages(), rf"{self.a.path}/dir/my file lost .*/lost\+found/")
            self.assertRegex(run(PLUMERIA, "status", self.a.path).stdout, "\nlost +/dir/my file\n")

    @harness.slow
    @harness.stops_daemons
    def test_without_now_a_mount_that_hangs_keeps_its_lease_until_it_runs_out(self):
        self.pair(lease=10)
        self.a.signal(signal.SIGSTOP)
        began = time.monotonic()
        run(PLUMERIA, "evict", self.a.path)
        self.assertGreater(time.monotonic() - began, 7)
        self.assertEqual([one["label"] for one in top(self.server.address)["mounts"]],
                         [label_of(self.b)])

    def test_a_mount_that_has_died_is_named_by_its_mount_point(self):
        self.pair()
        (self.a / "file").touch()
        self.a.kill()
        self.assertIn("has died", run(PLUMERIA, "who", self.a / "file", check=False).stderr)
        run(PLUMERIA, "evict", self.a.path, "--now")
        self.hands().do(os.listdir, self.b.path)

    def test_it_tells_apart_mounts_with_long_paths_and_with_the_same_path(self):
        server = self.world.serve(self.world.mkfs(), lease=600)
        gone, moved = (self.world.mount(server, f"{'x' * 50}{name}{'x' * 50}") for name in "ab")
        lease = moved.status()["mount"]["lease"]["number"]

        def evict(path):
            return run(PLUMERIA, "evict", path, "--now", "--store", server.address, check=False)

        gone.umount()
        self.assertIn("the store has no lease", evict(gone.path).stderr)
        run("mount", "--move", moved.path, gone.path)
        self.assertIn("still answers", evict(moved.path).stderr)
        self.world.mount(server, moved.path.name).kill()
        self.assertEqual(evict(moved.path).returncode, 0)
        self.assertIn("the store has no lease", evict(moved.path).stderr)
        self.assertIn(f"lease {lease} has ended", evict(gone.path).stdout)

    def test_it_evicts_nobody_by_mistake(self):
        self.pair()
        for whom in ("999", "1", "nowhere:/mnt", self.world.directory):
            done = run(PLUMERIA, "evict", whom, "--store", self.server.address, check=False)
            self.assertEqual((done.returncode, "the store has no lease" in done.stderr), (1, True))
        self.assertEqual(top(self.server.address)["deaths"], [])


if __name__ == "__main__":
    harness.main()
