#!/usr/bin/env python3
"""`plumeria quota`, and quotas on real mounts (docs/guide/quotas.md)."""
import errno
import json
import os
import pathlib
import shlex
import shutil
import signal
import subprocess
import time

import harness
from harness import NOBODY, PLUMERIA, run, web
from harness.loads import AppendLoad, FsyncLoad, ReplaceLoad, go_on
from harness.quotas import PAGE, counted, fill, quota, until_refused, usage
from harness.throwaway import blocks

MIB = 1 << 20
AS_NOBODY = ("setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups")


def df(path):
    found = os.statvfs(path)
    return (found.f_blocks * found.f_frsize, found.f_bavail * found.f_frsize,
            found.f_files, found.f_ffree)


class Embedded(harness.Case):
    def setUp(self):
        super().setUp()
        self.store, self.metrics = self.world.mkfs("store", "--log-size", "4M"), web.free_address()
        self.mount = self.world.mount(self.store, "m", "--metrics", self.metrics)
        self.tree = self.mount / "tree"
        os.makedirs(self.tree / "inner")

    def assertFails(self, code, reason, *words):
        done = run(PLUMERIA, "quota", *words, check=False)
        self.assertEqual((done.returncode, done.stdout), (code, ""), done.stderr)
        self.assertIn(reason, done.stderr)

    def test_from_set_to_remove(self):
        (self.tree / "inner/file").write_bytes(bytes(PAGE + 1))
        os.link(self.tree / "inner/file", self.tree / "link")
        self.assertEqual(quota("list", self.mount.path), [])
        made = quota("set", self.tree, "--bytes", "1M", "--inodes", "2k")
        self.assertEqual(made, {"id": 1, "inode": self.tree.stat().st_ino, "path": "/tree",
                                "bytes_used": 4 * PAGE, "bytes_limit": MIB,
                                "inodes_used": 3, "inodes_limit": 2000})
        self.assertEqual(quota("show", self.tree / "link"), made)
        self.assertEqual(df(self.tree / "inner"), (MIB, MIB - 4 * PAGE, 2000, 1997))
        self.assertRegex(run(PLUMERIA, "quota", "list", cwd=self.tree).stdout,
                         r"\n +16.0 KiB +1.0 MiB +2% +3 +2000 +0%  /tree\n$")
        self.assertEqual(quota("set", self.tree, "--inodes", "none"), made | {"inodes_limit": None})

        moved = self.tree.rename(self.mount / "moved\033")
        self.assertIn(" /moved\\x1b\n", run(PLUMERIA, "quota", "list", moved).stdout)
        self.assertErrno(errno.EDQUOT, os.truncate, moved / "link", MIB)
        self.assertEqual(quota("remove", moved), {"removed": str(moved)})
        os.truncate(moved / "link", MIB)
        quota("set", moved / "inner", "--inodes", 5)
        shutil.rmtree(moved)
        self.assertEqual(quota("list", self.mount.path), [])
        self.mount.umount()
        self.world.fsck(self.store)

    def test_a_full_tree_refuses_only_growth(self):
        quota("set", self.tree, "--bytes", 12 * PAGE)
        self.assertEqual(fill(self.tree / "file"), 10)
        (self.mount / "outside").touch()
        with open(self.tree / "file", "r+b", buffering=0) as file:
            for call in ((os.mkdir, self.tree / "new"), (os.symlink, "to", self.tree / "new"),
                         (os.rename, self.mount / "outside", self.tree / "new"),
                         (os.posix_fallocate, file.fileno(), 0, MIB)):
                self.assertErrno(errno.EDQUOT, *call)
            self.assertIn("above its limit",
                          run(PLUMERIA, "quota", "set", self.tree, "--bytes", 6 * PAGE).stderr)
            file.write(b"overwritten")
            os.fsync(file.fileno())
        self.assertErrno(errno.EXDEV, os.link, self.tree / "file", self.mount / "link")
        os.unlink(self.tree / "file")
        self.assertEqual(fill(self.tree / "second"), 4)
        quota("set", self.tree, "--bytes", "none", "--inodes", 8)
        self.assertEqual(until_refused(lambda number: os.mkdir(self.tree / str(number))), 5)

    def test_another_user_sees_the_usage(self):
        for directory in (self.world.directory.parent, self.world.directory):
            directory.chmod(0o755)
        quota("set", self.tree, "--bytes", "1M")
        shown = run(*AS_NOBODY, PLUMERIA, "quota", "show", self.tree, "--json").stdout
        self.assertEqual(json.loads(shown), {"bytes_used": 2 * PAGE, "bytes_limit": MIB,
                                             "inodes_used": 2, "inodes_limit": None})
        self.assertIn("no quota", run(*AS_NOBODY, PLUMERIA, "quota", "show", self.mount.path,
                                      check=False).stderr)

    def test_mistakes_are_named(self):
        (self.mount / "file").touch()
        run(PLUMERIA, "snapshot", "create", self.mount.path, "s")
        self.assertFails(2, "--bytes or --inodes", "set", self.tree)
        for option in ("--bytes", "--inodes"):
            for value in ("-1", "1X", "M", "9999999T"):
                why = "too large" if (option, value) == ("--bytes", "9999999T") else "not"
                self.assertFails(2, f'"{value}" is {why}', "set", self.tree, f"{option}={value}")
        for code, reason, path in ((1, "not a directory", self.mount / "file"),
                                   (1, "no such file", self.mount / "missing"),
                                   (2, "not in a Plumeria file system", self.world.directory),
                                   (2, "snapshot", self.mount / ".snapshots/s/tree")):
            self.assertFails(code, reason, "set", path, "--bytes", "1M")
        self.assertFails(1, "no quota", "show", self.tree)
        self.assertFails(2, "name a mount", "list", "127.0.0.1:7411")
        self.assertEqual(run(PLUMERIA, "quota", "set", self.tree, "--inodes", 9).stderr, "")
        self.assertFails(1, "quota", "remove", self.tree / "inner")
        run(PLUMERIA, "mount", self.store, self.mount.path, "-o", "remount,ro")
        self.assertFails(1, "read-only", "remove", self.tree)

    def test_the_commands_of_the_guide(self):
        text = (harness.TREE / "docs/guide/quotas.md").read_text()
        for line in "".join(blocks(text)).replace("/mnt", str(self.mount.path)).splitlines():
            run(*(PLUMERIA if word == "plumeria" else word for word in shlex.split(line)))

    @harness.slow
    def test_metrics_and_dashboard_follow_the_usage(self):
        quota("set", self.tree, "--bytes", "1G")
        (self.tree / "file").write_bytes(bytes(3 * PAGE))
        dashboard = web.Dashboard(self.world, self.mount.path)
        state = dashboard.wait_for(
            lambda now: [one["bytes_used"] for one in now["quotas"]] == [5 * PAGE], "the usage", 90)
        self.assertEqual(state["quotas"], quota("list", self.tree))
        sample = 'quota_used_bytes{id="1"}'
        self.eventually(lambda: web.metrics(self.metrics).get(sample) == 5 * PAGE, 60, sample)
        quota("remove", self.tree)
        dashboard.wait_for(lambda now: not now["quotas"], "the quota is gone", 60)


def fill_in_any_way(side, trees):
    """Appends, creates, truncates or writes byte ranges, until a single page is refused."""
    tree, page = trees[side], b"x" * PAGE
    own, log, ranged = (os.open(tree / name, os.O_WRONLY | flags) for name, flags in
                        ((f"own{side}", 0), ("log", os.O_APPEND), ("ranged", 0)))
    until_refused((lambda _: os.write(log, page),
                   lambda step: (tree / f"new{side}.{step}").write_bytes(3 * page),
                   lambda step: os.ftruncate(own, step * 2 * PAGE),
                   lambda step: os.pwrite(ranged, page, (8 * step + side) * PAGE))[side % 4])
    fill(tree / f"own{side}")
    for fd in (own, log, ranged):
        os.fsync(fd)


class Shared(harness.Case):
    seconds = 600

    def start(self, count, lease=30):
        """Returns the directory "tree" as each mount sees it."""
        self.server = self.world.serve(
            self.world.mkfs("store", "--log-size", "4M", "--lease", lease))
        self.mounts = [self.world.mount(self.server, str(number)) for number in range(count)]
        os.mkdir(self.mounts[0] / "tree")
        return [mount / "tree" for mount in self.mounts]

    def stop_and_check(self):
        for mount in self.mounts:
            mount.umount()
        self.server.stop()
        self.world.fsck(self.server.store)

    def crash_and_mount_again(self):
        self.mounts[0].kill()
        self.mounts[0].detach()
        self.mounts[0] = self.world.mount(self.server, "0")

    def start_loads(self, directory):
        loads = [kind(directory / kind.__name__, pause=0.002)
                 for kind in (FsyncLoad, ReplaceLoad, AppendLoad)]
        for load in loads:
            self.addCleanup(load.stop)
        go_on(*loads)
        return loads

    def test_eight_mounts_fill_a_tree_to_its_last_page(self):
        trees, limit = self.start(8), (128 if harness.LONG else 4) * MIB
        quota("set", trees[0], "--bytes", limit)
        for name in ("log", "ranged", *(f"own{side}" for side in range(8))):
            (trees[0] / name).touch()
        harness.together(fill_in_any_way, trees, count=8, seconds=500)
        self.assertEqual(counted(trees[1])[0], limit)
        self.assertEqual(usage(trees[2]), counted(trees[1]))
        self.stop_and_check()

    def test_what_one_mount_frees_or_allows_another_can_use_at_once(self):
        a, b = self.start(2)
        quota("set", a, "--bytes", 11 * PAGE)
        self.assertEqual(fill(a / "first"), 10)
        self.assertErrno(errno.EDQUOT, os.mkdir, b / "new")
        os.unlink(a / "first")
        self.assertEqual(fill(b / "second"), 10)
        self.mounts[1].take_over()
        self.mounts.append(self.world.mount(self.server, "part", "-o", "subdir=/tree"))
        self.assertEqual(quota("set", self.mounts[2].path, "--bytes", 14 * PAGE)["path"], "/tree")
        self.assertEqual(df(self.mounts[2].path)[:2], (14 * PAGE, 3 * PAGE))
        self.assertEqual(fill(b / "second"), 3)
        self.stop_and_check()

    def test_a_removed_file_that_is_only_cached_takes_no_room(self):
        """The creation locks the directory in which its kernel has to drop that file."""
        a, b = self.start(2)
        quota("set", a, "--inodes", 2)
        os.mknod(b / "0")
        for number in range(20):
            with open(a / str(number)):
                os.unlink(a / str(number))
                self.assertFalse((b / str(number + 1)).exists())
            (os.mknod, pathlib.Path.touch)[number % 2](b / str(number + 1))
        self.stop_and_check()

    @harness.slow
    def test_a_tree_in_use_is_counted_although_the_walker_dies(self):
        a, b = self.start(2, harness.short_lease(3))
        loads = self.start_loads(b)
        # If the walk ends before the kill, the next attempt has a larger tree.
        for size in (500 << attempt for attempt in range(7)):
            for number in range(size):
                os.makedirs(b / f"old{size}/{number % 20}/{number}")
            with subprocess.Popen([PLUMERIA, "quota", "set", a, "--bytes", "1G"]):
                self.eventually(lambda: run(PLUMERIA, "quota", "show", b, check=False).stdout, 60,
                                "the walk has begun")
                self.crash_and_mount_again()
            if quota("show", b).get("unfinished"):
                break
            quota("remove", b)
        else:
            self.fail("no walk was interrupted")
        self.assertNotIn("unfinished", quota("set", a, "--bytes", "1G"))
        go_on(*loads)
        for load in loads:
            load.stop()
        self.eventually(lambda: usage(a) == counted(b), 10, "the replaced files are freed")
        self.stop_and_check()

    @harness.slow
    def test_a_walk_shows_its_progress_and_stops_at_a_signal(self):
        a, b = self.start(2)
        for number in range(1000):
            (a / str(number)).touch()
        # The walk will have to wait in its middle, for the lock of this file.
        os.link(a / os.listdir(a)[500], a.parent / "link")
        (b.parent / "link").chmod(0o600)
        screen, terminal = os.openpty()
        self.addCleanup(os.close, screen)
        self.mounts[1].signal(signal.SIGSTOP)
        with subprocess.Popen([PLUMERIA, "quota", "set", a, "--bytes", "1G"],
                              stderr=terminal) as command:
            os.close(terminal)
            said = os.read(screen, PAGE)
            command.terminate()
        self.mounts[1].signal(signal.SIGCONT)
        self.assertIn(b"files visited", said)
        self.assertNotEqual(command.returncode, 0)
        time.sleep(2)  # A walk that went on would end in this time.
        self.assertTrue(quota("show", a)["unfinished"])
        self.assertEqual(quota("set", a, "--bytes", "1G")["inodes_used"], 1001)

    @harness.slow
    def test_the_share_of_a_dead_mount_comes_back(self):
        (a, b), choices = self.start(2, harness.short_lease(3)), harness.seeded()
        for number in range(10 if harness.LONG else 1):
            quota("set", b, "--bytes", "1G")
            loads = self.start_loads(a / str(number))
            time.sleep(choices.uniform(0.1, 1.5))
            self.mounts[0].kill()
            for load in loads:
                load.stop()
            if number % 2:
                self.server.kill()
                self.server = self.world.serve(self.server.store, port=self.server.port)
            used = usage(b)
            self.assertEqual(used, counted(b))
            quota("set", b, "--bytes", used[0] + 5 * PAGE)
            self.assertEqual(fill(b / f"rest{number}"), 5)
            self.crash_and_mount_again()
        self.stop_and_check()


if __name__ == "__main__":
    harness.main()
