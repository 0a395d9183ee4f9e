#!/usr/bin/env python3
"""Reading updates access times as relatime does on ext4 (docs/design/access-times.md)."""
import contextlib
import mmap
import os
import shutil
import signal
import subprocess
import time

import harness
from harness import PLUMERIA, run, samples
from harness.host_disk import HostDisk

DAY = 86400
OLD_AGE = 5.2  # seconds after which the kernel caches a file's attributes for an hour
COPIES = ("000000000000000a", "000000000000000b")  # the segments of the table


def age(*paths):
    for path in paths:
        os.utime(path, ns=(time.time_ns() - 60 * DAY * 10**9, os.lstat(path).st_mtime_ns),
                 follow_symlinks=False)


def atime(path):
    return os.lstat(path).st_atime_ns


def is_fresh(path):
    return os.lstat(path).st_atime > time.time() - DAY


def make(top, *names):
    for name in names:
        (top / name).write_bytes(b"x" * 5000)
        age(top / name)


def read(path, flags=0):
    with open(os.open(path, os.O_RDONLY | flags), "rb", 0) as file:
        file.read(4096)


def read_mapped(path):
    with open(path, "rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as mapping:
        return mapping[0]


def read_and_restore(path):
    before = os.stat(path)  # The open of a cached file already counts as a read.
    with open(path, "rb") as file:
        file.read()
        os.utime(file.fileno(), ns=(before.st_atime_ns, before.st_mtime_ns))


def append(path):
    with open(path, "ab") as file:
        file.write(b"y")


def cache(path):
    """Has the kernel cache the contents, and leaves the times as they were."""
    before = os.lstat(path)
    os.readlink(path) if path.is_symlink() else read(path)
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns), follow_symlinks=False)


def make_file(path):
    path.write_bytes(b"x" * 5000)
    harness.make_quiet(path)


def make_program(path):
    shutil.copy("/bin/true", path)


def make_link(path):
    path.symlink_to("/")


def follow(path):
    os.stat(path)


def list_quietly(path):
    fd = os.open(path, os.O_RDONLY | os.O_NOATIME)
    os.listdir(fd)
    os.close(fd)


# name: how it is made, and what is then done with it
USES = {
    "unused": (make_file, os.stat),
    "read": (make_file, read),
    "cached": (make_file, cache, read),
    "direct": (make_file, lambda path: run("dd", f"if={path}", "iflag=direct", "of=/dev/null")),
    "mapped": (make_file, read_mapped),
    "mapped and cached": (make_file, cache, read_mapped),
    "empty": (os.mknod, read),
    "appended": (make_file, append),
    "saved": (make_file, lambda path: read(path, os.O_NOATIME)),
    "saved and cached": (make_file, cache, lambda path: read(path, os.O_NOATIME)),
    "restored": (make_file, read_and_restore),
    "read and set back": (make_file, read, age),
    "read and changed": (make_file, read, lambda path: path.chmod(0o600), append),
    "program": (make_program, run),
    "cached program": (make_program, cache, run),
    "link": (make_link, os.readlink),
    "cached link": (make_link, cache, os.readlink),
    "followed link": (make_link, follow),
    "unused link": (make_link, os.lstat),
    "listed": (os.mkdir, os.listdir),
    "listed quietly": (os.mkdir, list_quietly),
    "unused directory": (os.mkdir, os.stat),
}


def make_uses(top):
    top.mkdir()
    for name, (maker, *_) in USES.items():
        maker(top / name)
        age(top / name)


def use(top):
    for name, (_, *steps) in USES.items():
        for step in steps:
            step(top / name)


def fresh_in(top):
    return {name for name in USES if is_fresh(top / name)}


def changes_of_atime(path):
    """Which steps of a file's life change its access time."""
    path.write_bytes(b"x")
    said = []
    for step in (read, read, append, read, read, lambda one: one.chmod(0o600), read, read,
                 os.utime, read, age, os.stat, read, read):
        time.sleep(0.02)  # ext4's clock is coarse.
        before = atime(path)
        step(path)
        said.append(atime(path) != before)
    return said


class AgainstExt4(harness.Case):
    def setUp(self):
        super().setUp()
        self.local = HostDisk(self.world, "64M").path / "top"
        make_uses(self.local)
        use(self.local)

    def test_the_reader_sees_what_ext4_shows_at_once(self):
        server = self.world.serve(self.world.mkfs())
        for mount in (self.world.mount(server, "served"),
                      self.world.mount(self.world.mkfs("own"), "alone")):
            make_uses(mount / "top")
            use(mount / "top")
            self.assertEqual(fresh_in(mount / "top"), fresh_in(self.local), mount.path)
            self.assertEqual(changes_of_atime(mount / "f"),
                             changes_of_atime(self.local / mount.path.name), mount.path)

    def clean_after_use(self, *cleaner):
        """The cleaner's machine has the attributes cached. The mounts have two lock servers."""
        server, a, b = self.world.served_pair()
        if not harness.ON_A_POOL:
            self.eventually(harness.LockServer(self.world, server, "lockd").has_share, 30, "share")
        make_uses(a / "top")
        time.sleep(OLD_AGE)
        self.assertEqual(fresh_in(a / "top"), set())
        use(b / "top")
        self.eventually(lambda: fresh_in(a / "top") == fresh_in(self.local), 5, "a sees the reads")
        for top in (a / "top", self.local):
            run(*cleaner, top)
        self.assertCountEqual(os.listdir(a / "top"), os.listdir(self.local))
        self.assertNotIn("unused", os.listdir(self.local))
        self.assertIn("cached", os.listdir(self.local))

    @harness.slow
    def test_find_deletes_the_same_files(self):
        self.clean_after_use("sh", "-c", 'find "$0" -mindepth 1 ! -type d -atime +30 -delete')

    @harness.slow
    def test_systemd_tmpfiles_deletes_the_same_files(self):
        self.clean_after_use("sh", "-c", 'echo "e $0 - - - aA:30d" | systemd-tmpfiles --clean -')


@harness.slow
class Options(harness.Case):
    def test_the_flags_of_the_mount_decide(self):
        _, a, b = self.world.served_pair()
        for option, expected in (("noatime", [False, False]), ("atime,nodiratime", [True, False]),
                                 ("ro,relatime,diratime", [True, True])):
            make(a, option)
            (a / f"{option}.d").mkdir()
            age(a / f"{option}.d")
            run(PLUMERIA, "mount", "none", b.path, "-o", f"remount,{option}")
            self.assertFalse(is_fresh(b / option))
            read(b / option)
            os.listdir(b / f"{option}.d")
            self.assertEqual([is_fresh(b / option), is_fresh(b / f"{option}.d")], expected, option)

    def test_strictatime_is_refused(self):
        done = run(PLUMERIA, "mount", self.world.mkfs(), self.world.directory, "-o", "strictatime",
                   "--fake", check=False)
        self.assertNotEqual(done.returncode, 0)
        self.assertIn("strictatime cannot be kept", done.stderr)

    @harness.not_on_a_pool("Ceph decides who may do what")
    def test_a_machine_with_a_read_only_certificate_keeps_files_in_use(self):
        at = self.world.directory
        run(PLUMERIA, "cert", "init", at / "ca")
        run(PLUMERIA, "cert", "issue", at / "ca", at / "server", harness.LOOPBACK, "--rights",
            "administrator")
        run(PLUMERIA, "cert", "issue", at / "ca", at / "reader", "--rights", "read-only")
        server = self.world.serve(self.world.mkfs("store", "--inode-size", "512"),
                                  options=("--tls", at / "server"))
        a = self.world.mount(server, "a", "--tls", at / "server")
        b = self.world.mount(server, "b", "--tls", at / "reader")
        make(a, "used", "unused")
        read(b / "used")
        self.assertTrue(is_fresh(b / "used"))
        self.eventually(lambda: is_fresh(a / "used"), 5, "a sees the read")
        self.assertFalse(is_fresh(a / "unused"))


@harness.slow
class Costs(harness.Case):
    seconds = 600

    def test_many_mounts_read_one_data_set(self):
        """Against mounts with noatime, which do the same with a set of their own."""
        files = 1000
        server = self.world.serve(self.world.mkfs())
        writer = self.world.mount(server, "writer")
        names = [f"{number}" for number in range(files)]
        for option in ("noatime", "relatime"):
            (writer / option).mkdir()
            make(writer / option, *names)
        writer.umount()
        readers = {option: [self.world.mount(server, option + n, "-o", option) for n in "0123"]
                   for option in ("noatime", "relatime")}
        first = readers["noatime"][0]
        run(PLUMERIA, "snapshot", "create", first.path, "monday")

        def counts(mounts):
            locks = [mount.status()["mount"]["locks"] for mount in mounts]
            disk = 0 if harness.ON_A_POOL else server.status()["server"]["disk"]["requests"]
            return [sum(one[kind] for one in locks) for kind in ("revokes", "requests")] + [disk]

        costs = {}
        for option, mounts in readers.items():
            before = counts(mounts)
            for mount in mounts * 2:
                for name in names:
                    read(mount / option / name)
            for mount in mounts:
                run(PLUMERIA, "sync", mount.path)
            costs[option] = [now - then for now, then in zip(counts(mounts), before, strict=True)]
        self.eventually(lambda: all(is_fresh(first / "relatime" / name) for name in names), 5,
                        "all reads show")
        self.assertFalse(any(is_fresh(first / "noatime" / name) for name in names))
        run(PLUMERIA, "snapshot", "create", first.path, "tuesday")
        stream = subprocess.run([PLUMERIA, "snapshot", "send", first.path, "tuesday", "--since",
                                 "monday"], check=True, stdout=subprocess.PIPE).stdout
        print(f"revokes, lock requests, disk requests: {costs}; a stream of {len(stream)} bytes")
        self.assertEqual(costs["relatime"][0], 0)
        for kind in (1, 2):
            self.assertLessEqual(costs["relatime"][kind], costs["noatime"][kind] * 1.03)
        self.assertLess(len(stream), 100 * files)

    @harness.stops_daemons
    @harness.not_on_a_pool("it stops the server")
    def test_a_read_needs_no_round_trip(self):
        server, a, b = self.world.served_pair(lease=60)
        make(a, "f")
        read(b / "f", os.O_NOATIME)
        server.signal(signal.SIGSTOP)
        self.hands().do(read, b / "f")
        self.assertTrue(self.hands().do(is_fresh, b / "f"))
        server.signal(signal.SIGCONT)
        self.eventually(lambda: is_fresh(a / "f"), 5, "a sees the read")


@harness.slow
class Lasting(harness.Case):
    def store_with_a_read(self):
        store = self.world.mkfs()
        mount = self.world.mount(store, "first")
        make(mount, "used", "unused")
        read(mount / "used")
        times = self.times_in(mount)
        mount.umount()
        return store, times

    @staticmethod
    def times_in(top):
        return atime(top / "used"), atime(top / "unused")

    @contextlib.contextmanager
    def mounted(self, store, *options):
        mount = self.world.mount(store, "again", *options)
        yield mount
        mount.umount()

    def test_times_outlast_an_unmount_and_a_take_over(self):
        store, times = self.store_with_a_read()
        mount = self.world.mount(self.world.serve(store), "a")
        self.assertEqual(self.times_in(mount), times)
        read(mount / "unused")
        times = self.times_in(mount)
        mount.take_over()
        self.assertEqual(self.times_in(mount), times)

    def test_a_new_file_does_not_inherit_the_read_of_an_old_one(self):
        mount = self.world.mount(self.world.mkfs(), "a")
        for _ in range(300):
            make(mount, "f")
            self.assertFalse(is_fresh(mount / "f"))
            read(mount / "f")
            (mount / "f").unlink()

    @harness.not_on_a_pool("it cuts the power of the server's disk")
    def test_a_reported_read_outlasts_a_power_cut(self):
        disk = HostDisk(self.world)
        server = self.world.serve(self.world.mkfs(disk.path / "store", "--lease", 2))
        a = self.world.mount(server, "a")
        make(a, "used", "unused")
        read(a / "used")
        times = self.times_in(a)
        run(PLUMERIA, "sync", a.path)
        a.kill()
        server.kill()
        disk.cut_power()
        disk.power_on()
        b = self.world.mount(self.world.serve(server.store), "b")
        self.assertEqual(self.times_in(b), times)

    @harness.not_on_a_pool("it restarts the server")
    def test_mounts_follow_a_new_server(self):
        server, a, b = self.world.served_pair(lease=60)
        make(a, "before", "after")
        time.sleep(OLD_AGE)
        read(b / "before", os.O_NOATIME)
        self.assertFalse(is_fresh(a / "before") or is_fresh(a / "after"))
        server.kill()
        read(b / "before")
        self.world.serve(server.store, lease=60, port=server.port)
        read(b / "after")
        self.eventually(lambda: is_fresh(a / "before") and is_fresh(a / "after"), 10, "a sees both")

    def test_a_redo_keeps_reads_and_settings(self):
        store, times = self.store_with_a_read()
        mount = self.world.mount(store, "a", "-o", "nosurvive")
        (mount / "used").chmod(0o600)
        read(mount / "unused")
        run(PLUMERIA, "sync", mount.path)
        (mount / "used").chmod(0o640)
        os.utime(mount / "unused", ns=(5, 5))
        mount.signal(signal.SIGKILL)
        mount.wait()
        mount.abort()
        mount.detach()
        self.assertEqual(self.times_in(self.world.mount(store, "a")), (times[0], 5))

    def test_snapshots_streams_and_rollbacks_have_the_times_of_their_moment(self):
        store, _ = self.store_with_a_read()
        copy, times = f"{store}-copy", {}
        with self.mounted(store) as mount:
            for name in ("monday", "tuesday"):
                times[name] = self.times_in(mount)
                run(PLUMERIA, "snapshot", "create", mount.path, name)
                read(mount / ".snapshots" / name / "unused")
                read(mount / "unused")
            self.assertNotEqual(*times.values())
            for name, expected in times.items():
                self.assertEqual(self.times_in(mount / ".snapshots" / name), expected)
        for name, since in (("monday", ""), ("tuesday", "--since monday")):
            samples.pipe(f'"$0" snapshot send "$1" {name} {since} | "$0" snapshot receive "$2"',
                         store, copy)
            with self.mounted(copy) as mount:
                self.assertEqual(self.times_in(mount), times[name])
                read(mount / "unused")  # It must not keep the next stream out.
            self.world.fsck(copy)
        run(PLUMERIA, "snapshot", "rollback", store, "monday")
        with self.mounted(store) as mount:
            self.assertEqual(self.times_in(mount), times["monday"])

    @harness.not_on_a_pool("it damages the store's files")
    def test_damage_makes_no_file_look_older(self):
        sound, times = self.store_with_a_read()
        noise, gone = b"\xa5" * 4096, b""
        for number, contents in enumerate(((noise, None), (None, noise), (gone, None),
                                           (noise, gone), (noise, noise))):
            store = self.world.directory / f"damaged{number}"
            run("cp", "--archive", sound, store)
            for name, content in zip(COPIES, contents, strict=True):
                if content is not None:
                    (store / "segments/regions" / name).write_bytes(content)
            checked = run(PLUMERIA, "fsck", store, check=False)
            self.assertEqual("access times" in checked.stdout, noise in contents, checked.stdout)
            for is_repaired in (False, True):
                if is_repaired:
                    run(PLUMERIA, "fsck", store, "--repair", check=False)
                    self.world.fsck(store)
                with self.mounted(store, "-o", "noatime") as mount:
                    if None in contents:
                        self.assertEqual(self.times_in(mount), times, contents)
                    else:
                        self.assertGreaterEqual(min(self.times_in(mount)), times[0])

    @harness.not_on_a_pool("the sample is a directory")
    def test_a_store_of_the_last_release_keeps_times_from_its_upgrade_on(self):
        archive = next(one for one in samples.ARCHIVES if one.name.startswith("1.3."))
        run("tar", "--extract", "--file", archive, "--directory", self.world.directory)
        store = self.world.directory / "store"
        with self.mounted(store) as mount:
            make(mount, "used")
            read(mount / "used")
        self.assertFalse((store / "segments/regions" / COPIES[0]).exists())
        server = self.world.serve(store)
        a, b = (self.world.mount(server, name) for name in "ab")
        self.assertFalse(is_fresh(a / "used"))
        self.eventually(lambda: run(PLUMERIA, "upgrade", a.path, check=False).returncode == 0, 60,
                        "the lease of the sample's dead mount has ended")
        self.eventually(lambda: read(b / "used") or is_fresh(a / "used"), 10, "a sees the read")


if __name__ == "__main__":
    harness.main()
