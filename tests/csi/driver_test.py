#!/usr/bin/env python3
"""plumeria-csi on real mounts, called as kubelet and the sidecars would, and as they would not."""
import concurrent.futures
import contextlib
import errno
import fcntl
import itertools
import json
import os
import pathlib
import re
import signal
import socket
import unittest

import harness
from harness import PLUMERIA, TREE, csi, run
from harness.idmap import FIRST_MAPPED, idmapped

DRIVER = os.environ.get("PLUMERIA_CSI", pathlib.Path(PLUMERIA).with_name("plumeria-csi"))
MIB, OVERHEAD = 1 << 20, 8192
MARK = "user.plumeria.csi"
HAS_IDMAP = harness.KERNEL >= (6, 12)


class Driver(harness.Process):
    def __init__(self, world, root, wrapper=()):
        self.command = (*wrapper, DRIVER)
        self.socket = world.directory / "csi"
        super().__init__(world, "csi", "--root", root, "--socket", self.socket, "--controller",
                         "--node", "one")
        harness.wait_until(self.listens, 30, "the driver listens")

    def listens(self):
        with socket.socket(socket.AF_UNIX) as probe:
            return probe.connect_ex(str(self.socket)) == 0

    def kill(self):
        os.killpg(self.popen.pid, signal.SIGKILL)
        self.wait()
        harness.wait_until(lambda: not self.listens(), 30, "the driver ends")


class DriverCase(harness.Case):
    mount_options = ("-o", "nosyncfs,idmap" if HAS_IDMAP else "nosyncfs")

    def setUp(self):
        super().setUp()
        self.server = self.world.serve(self.world.mkfs(), lease=harness.short_lease(3))
        self.root = self.world.mount(self.server, "root")
        run("mount", "--make-shared", self.root.path)
        self.driver = Driver(self.world, self.root.path)
        self.client = self.connect()
        self.pods = self.world.directory / "pods"
        self.pods.mkdir()
        self.a, self.b = self.pods / "a", self.pods / "b"
        self.client.create("v", MIB)

    def connect(self, seconds=60):
        client = csi.Client(self.driver.socket, seconds)
        self.addCleanup(client.close)
        return client

    def assertRefused(self, code, call, *arguments, **options):
        with self.assertRaisesRegex(csi.Refused, f"^({code})", msg=f"{arguments} {options}"):
            call(*arguments, **options)

    def assertReadOnly(self, path):
        self.assertErrno(errno.EROFS, (path / "new").mkdir)

    def problem(self, path, name="v", client=None):
        condition = (client or self.client).stats(name, path)["volume_condition"]
        return condition["message"] if condition["abnormal"] else ""

    def wait_for_empty_trash(self):
        self.eventually(lambda: not os.listdir(self.root / "trash"), 50, "the trash is emptied")


def capacity(path):
    figures = os.statvfs(path)
    return figures.f_blocks * figures.f_frsize


class Calls(DriverCase):
    def test_the_life_of_a_volume_with_each_call_repeated(self):
        for target in (self.a, self.b) * 2:
            self.assertEqual(self.client.create("v", MIB), MIB)
            self.client.publish("v", target)
        self.assertEqual(len(harness.mounts_below(self.pods)), 2)
        self.assertRefused("ALREADY_EXISTS", self.client.create, "v", 2 * MIB)
        (self.a / "full").write_bytes(bytes(MIB - OVERHEAD))
        self.assertErrno(errno.EDQUOT, (self.b / "more").write_text, "x")
        for size in (2 * MIB, 2 * MIB, MIB):
            self.assertEqual(self.client.expand("v", size), 2 * MIB)
        (self.b / "more").write_text("x")
        self.assertEqual((self.a / "more").read_text(), "x")

        run(PLUMERIA, "sync", self.a)
        space, inodes = self.client.stats("v", self.a)["usage"]
        self.assertEqual([int(space[name]) for name in ("total", "used", "available")],
                         [2 * MIB, MIB + 4096, MIB - 4096])
        self.assertEqual((inodes["unit"], inodes["used"]), ("INODES", "4"))
        self.assertEqual(self.problem(self.a), "")

        for target in (self.a, self.b) * 2:
            self.client.unpublish("v", target)
        for _ in range(2):
            self.client.delete("v")
        self.assertRefused("NOT_FOUND", self.client.publish, "v", self.a)
        self.assertRefused("NOT_FOUND", self.client.expand, "v", MIB)
        self.wait_for_empty_trash()
        self.assertEqual(os.listdir(self.pods) + os.listdir(self.root / "volumes"), [])

    def test_options_apply_to_one_target(self):
        for options in ({"readonly": True, "mount_flags": ["rw"]}, {"mount_flags": ["noatime,ro"]},
                        {"mode": "MULTI_NODE_READER_ONLY"}):
            self.client.unpublish("v", self.a)
            self.assertReadOnly(self.client.publish("v", self.a, volume_mount_group="7", **options))
        self.assertEqual(self.a.stat().st_gid, 0)
        self.assertRefused("ALREADY_EXISTS", self.client.publish, "v", self.a)
        self.client.publish("v", self.b, volume_mount_group="7", mount_flags=["noexec"])
        self.assertRefused("ALREADY_EXISTS", self.client.publish, "v", self.b, readonly=True)
        self.assertTrue(os.statvfs(self.b).f_flag & os.ST_NOEXEC)
        directory = self.open(self.b, os.O_RDONLY)
        with harness.nobody():
            os.mkdir("mine", dir_fd=directory)
        self.assertEqual((self.a / "mine").stat().st_gid, 7)

    def test_what_is_not_offered_is_refused(self):
        for capability in ({"block": {}, "access_mode": {"mode": 1}}, csi.capability("UNKNOWN"),
                           csi.capability(mount_flags=["subdir=/"])):
            wanted = {"volume_capabilities": [csi.capability(), capability]}
            self.assertRefused("INVALID_ARGUMENT", self.client.create, "w", MIB, **wanted)
            self.assertNotIn("confirmed", self.client.call("ValidateVolumeCapabilities",
                                                           volume_id="v", **wanted))
        for fields in ({"volume_content_source": {}}, {"parameters": {"pool": "x"}}):
            self.assertRefused("INVALID_ARGUMENT", self.client.create, "w", MIB, **fields)
        self.assertRefused("OUT_OF_RANGE", self.client.create, "w", 2**63 - 1)
        self.assertEqual(os.listdir(self.root / "volumes"), ["v"])

    def test_only_the_attributes_of_kubernetes_are_taken(self):
        def validate(**fields):
            return self.client.call("ValidateVolumeCapabilities", volume_id="v",
                                    volume_capabilities=[csi.capability()], **fields)

        known = {"csi.storage.k8s.io/pod.name": "x",
                 "storage.kubernetes.io/csiProvisionerIdentity": "y"}
        unknown = {**known, "subdir": "inner"}
        self.assertRefused("INVALID_ARGUMENT.*subdir", self.client.publish, "v", self.a,
                           attributes=unknown)
        self.assertEqual(os.listdir(self.pods), [])
        self.assertNotIn("confirmed", validate(volume_context=unknown))
        self.assertNotIn("confirmed", validate(parameters=unknown))
        self.assertIn("confirmed", validate(volume_context=known))
        self.client.publish("v", self.a, attributes=known)

    @unittest.skipUnless(HAS_IDMAP, "FUSE has idmapped mounts from Linux 6.12 on")
    def test_a_pod_with_a_user_namespace_writes(self):
        def as_a_user_of_the_pod(_):
            os.fchdir(idmapped(self.a))
            os.setgid(FIRST_MAPPED + 6)
            os.setuid(FIRST_MAPPED + 5)
            pathlib.Path("file").write_text("data")

        self.client.publish("v", self.a)
        harness.together(as_a_user_of_the_pod, count=1)
        written = (self.root / "volumes/v/data/file").stat()
        self.assertEqual((written.st_uid, written.st_gid, written.st_size), (5, 6, 4))

    def test_a_volume_that_was_deleted_can_be_unpublished(self):
        self.client.publish("v", self.a)
        self.client.delete("v")
        self.wait_for_empty_trash()
        self.assertIn("deleted", self.problem(self.a))
        self.client.unpublish("v", self.a)
        self.assertEqual(os.listdir(self.pods), [])

    def test_a_volume_that_another_node_has_deleted_can_be_unpublished(self):
        (self.client.publish("v", self.a) / "file").write_text("x")
        other = self.world.mount(self.server, "other")
        (other / "volumes/v").rename(other / "trash/1")
        run("rm", "-r", other / "trash/1")
        self.eventually(lambda: self.problem(self.a), 10, "the volume is abnormal")
        self.client.unpublish("v", self.a)
        self.assertEqual(os.listdir(self.pods), [])

    def test_the_command_line_and_the_socket(self):
        manual = (TREE / "man/plumeria-csi.8").read_text().replace("\\-", "-")
        self.assertEqual(*(set(re.findall(r"--\w+", text))
                           for text in (manual, run(DRIVER, "--help").stdout)))
        start = ("--root", self.root.path, "--controller", "--socket")
        for arguments, code, text in (((), 2, "--root"), (("--what",), 2, "--what"),
                                      (start, 2, "needs a value"),
                                      ((*start, "/missing/csi"), 1, "cannot listen"),
                                      ((*start, self.driver.socket), 1, "another process")):
            done = run(DRIVER, *arguments, check=False)
            self.assertEqual((done.returncode, text in done.stderr), (code, True), done.stderr)
            lines = run(DRIVER, "--json", *arguments, check=False).stderr.splitlines()
            *_, logged = map(json.loads, lines)
            self.assertEqual((logged["level"], text in logged["message"]), ("error", True))
        self.assertEqual(self.driver.socket.stat().st_mode & 0o77, 0)
        with socket.socket(socket.AF_UNIX) as stranger:
            stranger.connect(str(self.driver.socket))
            stranger.sendall(bytes(range(256)))
        self.assertEqual(self.client.call("GetInfo")["name"], "csi.plumeria")
        self.driver.signal(signal.SIGTERM)
        self.assertEqual((self.driver.wait(), self.driver.socket.exists()), (0, False))
        self.assertNotIn("grpc", run("ldd", PLUMERIA).stdout)


class ExistingDirectories(DriverCase):
    def setUp(self):
        super().setUp()
        self.directory = self.root / "projects/web"
        self.directory.mkdir(0o750, parents=True)
        (self.directory / "file").write_text("old")

    def test_it_is_shown_and_never_changed_by_the_driver(self):
        before = self.directory.stat()
        for _ in range(2):
            self.client.publish("/projects/web", self.a, volume_mount_group="7")
        self.assertEqual(len(harness.mounts_below(self.pods)), 1)
        self.assertEqual((self.a / "file").read_text(), "old")
        (self.a / "file").write_text("new")
        self.assertEqual(self.problem(self.a, "/projects/web"), "")
        self.assertRefused("ALREADY_EXISTS", self.client.publish, "/projects", self.a)
        self.assertRefused("INVALID_ARGUMENT", self.client.expand, "/projects/web", MIB)
        self.client.unpublish("/projects/web", self.a)
        self.client.delete("/projects/web")
        after = self.directory.stat()
        self.assertEqual((after.st_mode, after.st_gid, (self.directory / "file").read_text()),
                         (before.st_mode, before.st_gid, "new"))
        self.assertEqual((os.listdir(self.root / "trash"), os.listdir(self.pods)), ([], []))

    def test_a_handle_leads_nowhere_else(self):
        (self.root / "link").symlink_to("projects")
        (self.root / "foreign").mkdir()
        run("mount", "-t", "tmpfs", "tmpfs", self.root / "foreign")
        self.addCleanup(run, "umount", self.root / "foreign")
        for handle, code in (("/missing", "NOT_FOUND"), ("/link/web", "FAILED_PRECONDITION"),
                             ("/projects/web/file", "FAILED_PRECONDITION"), ("/", "INVALID"),
                             ("/projects/../..", "INVALID"), ("/volumes/v/data", "INVALID"),
                             ("/foreign", "INVALID")):
            self.assertRefused(code, self.client.publish, handle, self.a)
        self.assertEqual((os.listdir(self.pods), (self.root / "missing").exists()), ([], False))

    def test_a_pod_can_leave_after_it_was_moved_or_removed(self):
        other = self.world.mount(self.server, "other")
        for mount, is_removed in itertools.product((self.root, other), (False, True)):
            (self.root / "brief").mkdir()
            self.client.publish("/brief", self.a)
            (mount / "brief").rename(mount / "moved")
            if is_removed:
                (mount / "moved").rmdir()
            self.assertEqual((self.root / "moved").exists(), not is_removed)
            if mount is self.root:
                self.assertIn("moved", self.problem(self.a, "/brief"))
            self.client.unpublish("/brief", self.a)
            self.assertEqual(os.listdir(self.pods), [])
            if not is_removed:
                (mount / "moved").rmdir()


class Confinement(DriverCase):
    def setUp(self):
        super().setUp()
        self.outside = self.world.directory / "outside"
        (self.outside / "data").mkdir(parents=True)

    def tearDown(self):
        self.assertEqual(os.listdir(self.outside), ["data"])

    def test_an_id_leads_nowhere_else(self):
        (self.root / "volumes/link").symlink_to(self.outside)
        (self.root / "volumes/inner").mkdir()
        (self.root / "volumes/inner/data").symlink_to(self.outside)
        malformed = (".", "..", "../../outside", self.outside, "v/", "v/data", "v\0x", "v" * 99999)
        for name in (*malformed, "link", "inner"):
            code = "INVALID_ARGUMENT" if name in malformed else "FAILED_PRECONDITION"
            self.assertRefused(code, self.client.create, name, MIB)
            self.assertRefused(code, self.client.expand, name, 2 * MIB)
            # For a node, an absolute path names a directory of the store.
            self.assertRefused("NOT_FOUND" if name == self.outside else code, self.client.publish,
                               name, self.a)
        os.setxattr(self.root / "volumes/inner", MARK, b"")
        for name in (*malformed, "inner"):
            self.client.delete(name)
        self.wait_for_empty_trash()
        self.assertEqual((capacity(self.root / "volumes/v/data"), os.listdir(self.pods)), (MIB, []))

    def test_a_path_leads_nowhere_else(self):
        other = "an other\\ü"
        self.client.create(other, MIB)
        self.client.publish(other, self.a)
        (self.a / "out").symlink_to(self.outside)
        self.b.symlink_to(self.outside / "data")
        (self.pods / "up").symlink_to(self.outside)
        before = harness.mounts_below("/")
        for path in ("relative", "/", self.a, self.b, self.outside, self.root.path, self.a / "in",
                     self.a / "out/data", self.pods / "up/data", self.pods / "../outside/data",
                     self.root / "volumes/v/data", f"{self.outside}/data\0x"):
            self.assertRefused("INVALID|ALREADY_EXISTS", self.client.publish, "v", path)
            self.assertRefused("INVALID|FAILED_PRECONDITION", self.client.unpublish, "v", path)
            self.assertRefused("NOT_FOUND", self.client.stats, "v", path)
        self.assertEqual(harness.mounts_below("/"), before)
        self.assertFalse((self.a / ".snapshots").exists())
        self.client.unpublish(other, self.a)

    def make_by_hand(self, path, mode, has_quota, entries):
        path.mkdir(mode)
        for entry in entries:
            (path / entry).mkdir()
        if has_quota:
            run(PLUMERIA, "quota", "set", path, "--bytes", MIB)
        return path

    def test_only_what_the_driver_has_made_is_deleted(self):
        trash, volumes = self.root / "trash", self.root / "volumes"
        self.client.create("rescued", MIB)
        (volumes / "rescued").rename(trash / "1")
        (trash / "2").write_text("a file")
        (trash / "3").symlink_to(self.outside)
        (trash / "thesis/draft").mkdir(parents=True)
        # Each lacks one trait of a volume that is older than the mark.
        for shape in ((0o755, True, ["data"]), (0o700, False, ["data"]), (0o700, True, ["photos"]),
                      (0o700, True, ["data", "photos"])):
            foreign = self.make_by_hand(volumes / "foreign", *shape)
            self.assertRefused("FAILED_PRECONDITION", self.client.create, "foreign", MIB)
            self.assertRefused("FAILED_PRECONDITION", self.client.delete, "foreign")
            self.assertCountEqual(os.listdir(foreign), shape[2])
            foreign.rename(trash / str(foreign.stat().st_ino))
        before = sorted(trash.rglob("*"))

        self.make_by_hand(volumes / "old", 0o700, True, ["data"])
        (volumes / "v").chmod(0o755)
        run(PLUMERIA, "quota", "remove", volumes / "v")
        # The second deletion is carried out only after the first pass through the trash has ended.
        for name in "old", "v":
            deleted = trash / str((volumes / name).stat().st_ino)
            self.client.delete(name)
            self.eventually(lambda: not deleted.exists(), 50, f"{name} is removed")
        self.assertEqual((sorted(trash.rglob("*")), os.listdir(volumes)), (before, []))

    def test_a_deep_tree_with_links_is_deleted(self):
        self.client.expand("v", 10 * MIB)
        directory = self.open(self.root / "volumes/v/data", os.O_RDONLY)
        for _ in range(100):
            os.symlink(self.outside, "link", dir_fd=directory)
            os.mkdir("d" * 200, dir_fd=directory)
            directory = self.open(f"/proc/self/fd/{directory}/{'d' * 200}", os.O_RDONLY)
        self.client.delete("v")
        self.wait_for_empty_trash()


@harness.slow
class Deadlines(DriverCase):
    """The volume `w` is made on another mount, so that this node has nothing of it in its cache."""

    def setUp(self):
        super().setUp()
        self.impatient = self.connect(seconds=3)
        self.client.publish("v", self.b)
        (self.world.mount(self.server, "other") / "volumes/w/data").mkdir(parents=True)

    def stop(self, process):
        process.signal(signal.SIGSTOP)
        self.addCleanup(process.signal, signal.SIGCONT)

    def resume(self, process):
        """Returns when the abandoned publish has ended. A malformed one is refused as a repetition
        until then, and changes nothing."""
        def has_ended():
            with self.assertRaises(csi.Refused) as refusal:
                self.client.publish("w", self.a, mode="UNKNOWN")
            return refusal.exception.code == "INVALID_ARGUMENT"

        self.assertFalse(has_ended())
        process.signal(signal.SIGCONT)
        self.eventually(has_ended, 60, "the abandoned call ends")
        self.assertFalse(self.a.exists())

    def check_pods_leave_while_stopped(self, process):
        self.stop(process)
        self.eventually(lambda: self.problem(self.b, client=self.impatient), 30,
                        "the volume is abnormal, and each answer comes in time")
        self.assertEqual(self.impatient.health("v", self.b), ["INACCESSIBLE"])
        self.assertRefused("DEADLINE_EXCEEDED", self.impatient.publish, "w", self.a)
        self.impatient.unpublish("w", self.a)
        self.impatient.unpublish("v", self.b)
        self.assertEqual(self.impatient.health("v", self.b), ["INACCESSIBLE"])
        self.resume(process)
        self.assertEqual(os.listdir(self.pods), [])
        self.assertTrue(self.client.publish("w", self.a).is_mount())

    @harness.not_on_a_pool("it stops the server")
    def test_pods_leave_while_the_server_is_stopped(self):
        self.check_pods_leave_while_stopped(self.server)

    def test_pods_leave_while_the_daemon_is_stopped(self):
        self.check_pods_leave_while_stopped(self.root)

    def test_a_publish_mounts_nothing_after_its_deadline(self):
        self.stop(self.root)
        self.assertRefused("DEADLINE_EXCEEDED", self.impatient.publish, "w", self.a)
        self.resume(self.root)


@harness.slow
class LostFiles(DriverCase):
    def setUp(self):
        super().setUp()
        self.client.create("neighbour", MIB)
        self.client.publish("v", self.a)
        self.client.publish("neighbour", self.b)
        self.open(self.b / "file", os.O_RDWR | os.O_CREAT)
        self.locked = open(self.a / "database", "wb", buffering=0)
        self.addCleanup(self.close_locked)
        fcntl.flock(self.locked, fcntl.LOCK_EX)
        run(PLUMERIA, "sync", self.a)

    def close_locked(self):
        with contextlib.suppress(OSError):
            self.locked.close()

    def check_only_the_volume_of_the_lost_file_is_abnormal(self):
        self.eventually(lambda: "an open file has lost" in self.problem(self.a), 60,
                        "the volume is abnormal")
        self.assertErrno(errno.EIO, self.locked.write, b"x")
        self.assertEqual(int(self.client.stats("v", self.a)["usage"][0]["total"]), MIB)
        self.assertEqual(self.problem(self.b, "neighbour"), "")
        self.assertEqual(self.client.health("v", self.a), ["DEGRADED"])
        self.assertEqual(self.client.health("neighbour", self.b), [])
        self.assertEqual(self.client.health("neighbour"), [])
        self.assertRefused("NOT_FOUND", self.client.health, "missing")
        self.close_locked()
        self.eventually(lambda: not self.problem(self.a), 10, "the volume is healthy again")

    def test_after_a_lost_lease(self):
        other = self.world.mount(self.server, "other")
        self.root.signal(signal.SIGSTOP)
        try:
            with open(other / "volumes/v/data/database", "rb") as file:
                fcntl.flock(file, fcntl.LOCK_EX)
        finally:
            self.root.signal(signal.SIGCONT)
        self.check_only_the_volume_of_the_lost_file_is_abnormal()

    @harness.not_on_a_pool("it stops the server")
    @unittest.skipIf(harness.KERNEL < (6, 9), "-o survive needs Linux 6.9")
    def test_none_after_a_death_of_the_daemon_while_the_store_was_away(self):
        self.locked.write(b"unsynced")
        self.server.signal(signal.SIGSTOP)
        try:
            os.kill(self.root.popen.pid, signal.SIGKILL)
            self.root.wait()
            self.assertIn("died", self.problem(self.a, client=self.connect(seconds=10)))
        finally:
            self.server.signal(signal.SIGCONT)
        self.eventually(lambda: self.client.call("Probe")["ready"], 60, "a new daemon serves")
        self.end_with_the_world(self.root.status()["pid"])
        self.locked.write(b", and more")
        os.fsync(self.locked.fileno())
        self.assertEqual((self.a / "database").read_bytes(), b"unsynced, and more")
        self.eventually(lambda: not self.problem(self.a), 10, "the volume is healthy again")
        self.assertEqual(len(harness.mounts_below(self.pods)), 2)

    def end_with_the_world(self, daemon):
        def end():
            with contextlib.suppress(ProcessLookupError):
                signal.pidfd_send_signal(pidfd, signal.SIGKILL)
            os.close(pidfd)
        pidfd = os.pidfd_open(daemon)
        self.root.find_survivors(daemon)
        self.world.cleanups.append(end)


@harness.slow
class Failures(DriverCase):
    seconds = 300

    def kill_at_each(self, system_calls, call):
        """Kills the driver as `call` enters one of these system calls, each time at the next one,
        and yields with a new driver. It also yields when the call has got through."""
        for name in system_calls:
            for count in itertools.count(1):
                self.driver.kill()
                self.driver = Driver(self.world, self.root.path, (
                    "strace", "-f", "-o/dev/null", f"--inject={name}:signal=KILL:when={count}"))
                try:
                    call()
                    break
                except csi.Refused:
                    self.assertEqual(self.driver.wait(), -signal.SIGKILL)
                self.driver = Driver(self.world, self.root.path)
                yield
            self.assertGreater(count, 1, f"{name} was never called")
            self.driver.kill()
            self.driver = Driver(self.world, self.root.path)
            yield

    def test_a_killed_creation_leaves_a_whole_volume_or_none(self):
        data = self.root / "volumes/w/data"
        for _ in self.kill_at_each(("mkdirat", "fsetxattr", "fchmod", "renameat2", "fsync"),
                                   lambda: self.client.create("w", MIB)):
            if not data.exists():
                self.assertRefused("NOT_FOUND", self.client.publish, "w", self.a)
            self.assertEqual(self.client.create("w", MIB), MIB)
            self.assertEqual((capacity(data), data.stat().st_mode & 0o777, os.listdir(data.parent)),
                             (MIB, 0o777, ["data"]))
            self.client.delete("w")

    def test_a_killed_deletion_is_finished(self):
        for _ in self.kill_at_each(("renameat2", "fsync"), lambda: self.client.delete("v")):
            self.wait_for_empty_trash()
            self.client.delete("v")
            self.assertEqual(os.listdir(self.root / "volumes"), [])
            self.client.create("v", MIB)

    def test_killed_calls_of_a_node_leave_one_read_only_mount_or_none(self):
        def publish_and_unpublish():
            self.assertReadOnly(self.client.publish("v", self.a, readonly=True))
            self.assertEqual(len(harness.mounts_below(self.pods)), 1)
            self.client.unpublish("v", self.a)
            self.assertEqual(os.listdir(self.pods), [])

        for _ in self.kill_at_each(("mount_setattr", "move_mount", "umount2", "rmdir"),
                                   publish_and_unpublish):
            publish_and_unpublish()

    def test_a_daemon_that_hangs_and_an_expansion_that_is_killed(self):
        self.client.publish("v", self.a)
        self.root.signal(signal.SIGSTOP)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            calls = concurrent.futures.as_completed(
                [pool.submit(self.connect().expand, "v", 2 * MIB) for _ in range(2)])
            self.assertRefused("ABORTED", next(calls).result)
            self.assertIn("does not answer", self.problem(self.a))
            self.driver.signal(signal.SIGKILL)
            self.root.signal(signal.SIGCONT)
        self.driver.wait()
        self.driver = Driver(self.world, self.root.path)
        self.assertEqual((self.client.expand("v", 2 * MIB), capacity(self.a)), (2 * MIB, 2 * MIB))
        self.eventually(lambda: not self.problem(self.a), 30, "the volume is healthy")

    @harness.not_on_a_pool("it kills the server")
    def test_a_pod_can_leave_while_the_store_is_away(self):
        (self.client.publish("v", self.a) / "file").write_text("x")
        self.server.kill()
        self.eventually(lambda: self.problem(self.a), 30, "the volume is abnormal")
        self.client.unpublish("v", self.a)
        self.assertEqual(os.listdir(self.pods), [])

    def test_a_daemon_that_is_replaced_and_then_dies(self):
        self.client.publish("v", self.a)
        self.client.publish("v", self.b, readonly=True)
        leaving = self.client.publish("v", self.pods / "leaving")
        self.root.take_over()
        self.assertEqual(self.problem(self.a), "")
        (self.client.publish("v", self.pods / "writer") / "file").write_text("kept")
        self.client.unpublish("v", self.pods / "writer")
        self.client.create("w", MIB)
        for step in (self.root.kill, self.root.detach):
            step()
            self.assertIn("died", self.problem(self.a))
            self.assertFalse(self.client.call("Probe")["ready"])
            self.assertRefused("UNAVAILABLE", self.client.create, "x", MIB)
            self.assertRefused("UNAVAILABLE", self.client.delete, "v")
            self.assertRefused("UNAVAILABLE", self.client.publish, "v", self.a)
        self.assertEqual(os.listdir(self.root.path), [])
        self.client.unpublish("v", leaving)

        self.root = self.world.mount(self.server, "root")
        self.assertTrue(self.client.call("Probe")["ready"])
        self.assertEqual(capacity(self.root / "volumes/w/data"), MIB)
        for target in (self.a, self.b) * 2:
            self.assertIn("died", self.problem(target))
            self.assertEqual((target / "file").read_text(), "kept")
        self.assertReadOnly(self.b)
        self.client.unpublish("v", self.a)
        self.assertEqual(self.problem(self.client.publish("v", self.a)), "")


if __name__ == "__main__":
    harness.main()
