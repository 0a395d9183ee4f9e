"""The shipped manifests and image on a real Kubernetes, over a real pool.

    sudo tests/e2e/run tests/kubernetes/cluster_test.py [CLASS[.TEST]...]

Environment:
  PLUMERIA_IMAGE      An archive of tools/image. By default one is made of the program's build.
  PLUMERIA_SIDECARS   A directory with archives of the images of the provisioner, the resizer and
                      the attacher, as `podman save` writes them. By default the tests do their
                      work.
"""
import errno
import json
import os
import pathlib
import re
import tempfile
import time

import harness
from harness import PLUMERIA, TREE, run
from harness.pool import PoolWorld
from installation import (DRIVER, EXISTING, PLAIN, STORE, TWO_LOCKDS_ON_ONE_NODE, WITH_ROOK,
                          Installation, patch)
from node import Node, wait_until

MIB = 1 << 20
ROOK_POOL = TREE / "share/kubernetes/rook/pool.yaml"
# It holds a descriptor, a file lock and its working directory, and ends at its first error.
WRITER = """
exec 3>>log
flock 3
for ((line = 0; ; line++)); do
  echo $line >&3
  echo $line >new; sync new; mv new last
  [ ! -e stop ] || exit 0
  sleep 0.05
done
"""
# It reads through a descriptor and through its working directory, and ends at its first error.
READER = """
exec 3<numbers
for ((expected = 0; ; expected++)); do
  read -r number <&3
  [ $number = $expected ]
  cat message
  sleep 0.1
done
"""
OTHER_NODE = """
apiVersion: v1
kind: Node
metadata:
  name: other
  annotations: {volumes.kubernetes.io/controller-managed-attach-detach: "true"}
"""


class ClusterCase(harness.AnyCase):
    """The tests of a class share a cluster, and a mount of its store outside."""
    seconds = 1200
    namespace = "plumeria"

    @classmethod
    def setUpClass(cls):
        cls.world = PoolWorld(cls.seconds, ("-o", "nosyncfs"))
        cls.addClassCleanup(cls.world.close, keep=False)
        cls.node = Node(cls.world.directory / "node", PROGRAMS, [IMAGE, *SIDECARS])
        cls.addClassCleanup(cls.node.stop)
        cls.plumeria = Installation(cls.node, cls.namespace, bool(SIDECARS))
        ceph = cls.world.cluster
        caps = re.findall(r"(mon|osd): (.*)", ROOK_POOL.read_text())
        user, = ceph.ceph("auth", "get-or-create", "client.plumeria", *caps[0], *caps[1])
        try:
            cls.install(re.search(r"mon_host = (.*)", ceph.conf.read_text())[1], user["key"])
            wait_until(lambda: any(cls.plumeria.restarts("lockd")), "lockd fails without a store")
            assert run(PLUMERIA, "status", STORE, check=False).returncode != 0, "it made a store"
            cls.plumeria.create_store()
        except Exception:
            cls.node.show_logs()
            raise
        cls.image = cls.plumeria.pod("mount")["spec"]["containers"][0]["image"]
        cls.outside = cls.world.mount(STORE, "outside")

    @classmethod
    def install(cls, monitors, key):
        directory = cls.plumeria.directory
        (directory / "ceph.conf").write_text(f"[global]\nmon_host = {monitors}\n")
        (directory / "ceph.client.plumeria.keyring").write_text(f"[client.plumeria]\nkey = {key}\n")
        cls.apply()

    @classmethod
    def apply(cls):
        cls.plumeria.apply(PLAIN, TWO_LOCKDS_ON_ONE_NODE)

    @classmethod
    def tearDownClass(cls):
        """Uninstalling leaves no mount, not even a dead one, and a sound store."""
        cls.outside.umount()
        cls.node.kubectl("delete", "--wait=false", "-k", cls.plumeria.directory)
        wait_until(lambda: not cls.node.get("pods", "--all-namespaces")["items"], "all pods end")
        assert STORE not in cls.node.mount_table()
        cls.world.fsck(STORE)

    def setUp(self):
        self.world.watch(self.seconds)
        self.addCleanup(self.node.kubectl, "delete", "pods", "--all")
        self.addCleanup(lambda: harness.has_failed(self) and self.node.show_logs())

    def claim(self, name, size=64 * MIB, mode="ReadWriteMany"):
        """Returns the volume's directory in the mount outside."""
        return self.outside / "volumes" / self.plumeria.claim(name, size, mode) / "data"

    def create_pod(self, name, claim, script="sleep infinity", is_read_only=False, **more):
        container = {"name": "main", "image": self.image, "command": ["bash", "-ec", script],
                     "workingDir": "/data",
                     "volumeMounts": [{"name": "data", "mountPath": "/data"}]}
        source = {"claimName": claim, "readOnly": is_read_only}
        spec = {"hostNetwork": True, "restartPolicy": "Never", "terminationGracePeriodSeconds": 1,
                "securityContext": {"runAsUser": 1000, "fsGroup": 2000}, "containers": [container],
                "volumes": [{"name": "data", "persistentVolumeClaim": source}], **more}
        self.node.create(json.dumps(
            {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}))

    def start_pod(self, name, *arguments, **options):
        def has_started():
            self.plumeria.attach()
            return self.phase(name) != "Pending"
        self.create_pod(name, *arguments, **options)
        wait_until(has_started, f"the pod {name} starts")

    def phase(self, pod):
        return self.node.get("pod", pod)["status"]["phase"]

    def assertFailsIn(self, pod, command, code):
        self.assertIn(os.strerror(code), self.node.shell(pod, f"! {command} 2>&1"))

    def wait_for_metric(self, name, claim, value):
        wait_until(lambda: self.node.volume_metric(name, claim) == value, f"{name} is {value}")

    def check_goes_on(self, log):
        def has_written():
            self.assertEqual(self.phase("writer"), "Running")
            return log.stat().st_size > size + 20
        wait_until(log.exists, "the writer begins")
        size = log.stat().st_size
        wait_until(has_written, "the writer goes on")
        self.assertEqual(run("flock", "--nonblock", log, "true", check=False).returncode, 1)


class Volumes(ClusterCase):
    def test_two_pods_and_a_mount_outside_share_one(self):
        outside = self.claim("shared")
        count = """
            until [ -e go ]; do sleep 0.1; done
            for _ in {1..200}; do
              flock count sh -ec 'read n <count; echo $((n + 1)) >count'
              echo line >>log
            done"""
        for name in "count", "log":
            (outside / name).write_text("0\n")
            (outside / name).chmod(0o666)
        for pod in "ab":
            self.start_pod(pod, "shared", count)
        (outside / "go").touch()
        run("bash", "-ec", count, cwd=outside, timeout=self.seconds)
        wait_until(lambda: self.phase("a") == self.phase("b") == "Succeeded", "the pods end")
        self.assertEqual((outside / "count").read_text(), "600\n")
        self.assertEqual((outside / "log").read_text(), "0\n" + "line\n" * 600)

    def test_a_reader_sees_changes_and_makes_none(self):
        outside = self.claim("read")
        self.start_pod("reader", "read", is_read_only=True)
        for text in "first", "other":
            (outside / "file").write_text(text)
            self.assertEqual(self.node.shell("reader", "cat file"), text)
        self.assertFailsIn("reader", "touch new", errno.EROFS)

    def test_a_full_one_takes_more_once_it_is_expanded(self):
        outside = self.claim("small", 8 * MIB)
        self.start_pod("filler", "small")
        fill = "dd if=/dev/urandom of=file bs=64K count=192 conv=notrunc,fsync"
        self.assertFailsIn("filler", fill, errno.EDQUOT)
        self.assertIn((outside / "file").stat().st_size, range(7 * MIB, 8 * MIB))
        self.wait_for_metric("capacity_bytes", "small", 8 * MIB)
        self.plumeria.expand("small", 16 * MIB)
        self.wait_for_metric("capacity_bytes", "small", 16 * MIB)
        self.node.shell("filler", fill)
        self.assertEqual((outside / "file").stat().st_size, 12 * MIB)

    def test_an_existing_directory_outlives_its_claim_and_its_volume(self):
        directory = self.outside / "datasets/images"
        directory.mkdir(parents=True)
        (directory / "file").write_text("old")
        self.node.create(EXISTING)
        self.start_pod("user", "images")
        self.assertEqual(self.node.shell("user", "cat file"), "old")
        self.assertFailsIn("user", "touch new", errno.EACCES)  # fsGroup has not been applied.
        for kind, name in ("pod", "user"), ("pvc", "images"), ("pv", "images"):
            self.node.kubectl("delete", kind, name)
        self.assertEqual((directory / "file").read_text(), "old")

    def test_a_second_node_waits_only_for_read_write_once(self):
        def nodes_of(claim):
            volume = self.node.get("pvc", claim)["spec"]["volumeName"]
            return {one["spec"]["nodeName"] for one in self.plumeria.attach()
                    if one["spec"]["source"]["persistentVolumeName"] == volume}
        self.node.create(OTHER_NODE)  # It has no kubelet, so its pods need force.
        self.addCleanup(self.node.kubectl, "delete", "node", "other")
        for name, mode in ("once", "ReadWriteOnce"), ("many", "ReadWriteMany"):
            self.claim(name, mode=mode)
            self.start_pod(name, name)
            self.create_pod(f"{name}-other", name, nodeName="other")
            self.addCleanup(self.node.kubectl, "delete", "pod", "--force", f"{name}-other")
        wait_until(lambda: nodes_of("many") == {"node", "other"}, "both nodes have the shared one")
        wait_until(lambda: "Multi-Attach" in self.node.kubectl("get", "events"), "a pod waits")
        self.assertEqual(nodes_of("once"), {"node"})
        self.node.kubectl("delete", "pod", "once")
        wait_until(lambda: nodes_of("once") == {"other"}, "the volume moves to the other node")

    def test_it_is_deleted_with_its_claim(self):
        outside = self.claim("brief")
        (outside / "file").write_text("data")
        self.plumeria.release("brief")
        wait_until(lambda: not outside.exists() and not os.listdir(self.outside / "trash"),
                   "its files are removed")

    def test_sync_reaches_the_daemon(self):
        status = self.plumeria.kubectl("exec", "daemonset/plumeria-mount", "--", "plumeria",
                                       "status", "/var/lib/plumeria/mnt", "--json")
        self.assertTrue(json.loads(status)["syncfs"])


class Restarts(ClusterCase):
    def test_a_writer_sees_no_error_when_pods_are_replaced(self):
        outside = self.claim("busy")
        self.start_pod("writer", "busy", WRITER)
        self.check_goes_on(outside / "log")
        daemons = {self.plumeria.daemon_pid()}
        for command in ("delete pod -l app=plumeria-plugin", "delete pod -l app=plumeria-mount",
                        "rollout restart daemonset,deployment"):
            self.plumeria.kubectl(*command.split())
            self.plumeria.wait_for_rollout("daemonset,deployment")
            daemons.add(self.plumeria.daemon_pid())
            self.check_goes_on(outside / "log")
        self.assertEqual(len(daemons), 3)
        self.start_pod("stopper", "busy", "touch stop")
        wait_until(lambda: self.phase("writer") == "Succeeded", "the writer ends")
        lines = list(map(int, (outside / "log").read_text().split()))
        self.assertEqual(lines, list(range(int((outside / "last").read_text()) + 1)))

    def test_an_update_that_fails_leaves_the_old_daemon(self):
        def has_failed():
            return any(container["restartCount"] for pod in self.plumeria.pods("mount")
                       if pod["metadata"]["uid"] != old["metadata"]["uid"]
                       for container in pod["status"].get("containerStatuses", ()))
        old, daemon = self.plumeria.pod("mount"), self.plumeria.daemon_pid()
        self.plumeria.kubectl("set", "env", "daemonset/plumeria-mount", "MOUNT_OPTIONS=nosnapdir")
        wait_until(has_failed, "the new pod fails")
        self.plumeria.kubectl("rollout", "undo", "daemonset/plumeria-mount")
        self.assertEqual(self.plumeria.daemon_pid(), daemon)

    def test_the_old_pod_takes_the_mount_back_only_if_the_update_is_undone(self):
        def set_min_ready(seconds):
            self.plumeria.kubectl("patch", "daemonset/plumeria-mount", "--patch",
                                  json.dumps({"spec": {"minReadySeconds": seconds}}))

        def has_daemon():
            return self.plumeria.kubectl("exec", old, "--", "ls", "/tmp", check=False).count(".pid")
        log = self.claim("undone") / "log"
        self.start_pod("writer", "undone", WRITER)
        old = self.plumeria.pod("mount")["metadata"]["name"]
        restarts = self.plumeria.restarts("mount")
        set_min_ready(90)
        self.addCleanup(set_min_ready, 5)
        self.plumeria.wait_for_rollout("daemonset/plumeria-mount")
        self.plumeria.kubectl("rollout", "restart", "daemonset/plumeria-mount")
        wait_until(lambda: not has_daemon(), "the new pod takes over")
        time.sleep(35)  # Without the new pod's lock, the old container would have ended by now.
        self.assertCountEqual(self.plumeria.restarts("mount"), [*restarts, 0])
        self.assertFalse(has_daemon())
        self.plumeria.kubectl("rollout", "undo", "daemonset/plumeria-mount")
        wait_until(has_daemon, "the old pod takes the mount back")
        self.assertEqual(self.plumeria.pod("mount")["metadata"]["name"], old)
        self.check_goes_on(log)

    def test_a_deleted_pod_serves_until_a_late_successor_comes(self):
        log = self.claim("late") / "log"
        self.start_pod("writer", "late", WRITER)
        daemon = self.plumeria.daemon_pid()
        self.plumeria.kubectl("set", "image", "daemonset/plumeria-mount", "*=localhost/missing")
        self.plumeria.kubectl("delete", "pod", "-l", "app=plumeria-mount", "--wait=false")
        time.sleep(45)  # Without volumes, the daemon would have ended by now.
        self.plumeria.kubectl("rollout", "undo", "daemonset/plumeria-mount")
        self.plumeria.wait_for_rollout("daemonset/plumeria-mount")
        self.assertNotEqual(self.plumeria.daemon_pid(), daemon)
        self.check_goes_on(log)

    def test_a_pod_reads_on_after_its_daemon_is_killed(self):
        def beside_daemon(*command):  # This one does not wait until the pod is ready.
            return self.plumeria.kubectl("exec", pod, "--", *command).strip()

        def check_reads(message):
            def has_read():
                self.assertEqual(self.phase("reader"), "Running")
                return message in self.node.kubectl("logs", "--tail=3", "reader")
            (outside / "message").write_text(message + "\n")
            wait_until(has_read, f"the reader sees: {message}")

        def is_ready():
            return self.plumeria.pods("mount")[0]["status"]["containerStatuses"][0]["ready"]
        outside, locked = self.claim("survivor"), self.claim("locked") / "locked"
        (outside / "numbers").write_text("".join(f"{number}\n" for number in range(100_000)))
        (outside / "message").touch()
        self.start_pod("reader", "survivor", READER)
        self.start_pod("locker", "locked", "exec 3>file; flock 3; touch locked; sleep infinity")
        wait_until(locked.exists, "the locker has its lock")
        check_reads("before")
        pod = self.plumeria.pod("mount")["metadata"]["name"]
        restarts = self.plumeria.restarts("mount")
        for count in range(3):
            daemon = beside_daemon("cat", "/tmp/daemon.pid")
            beside_daemon("sh", "-c", f"kill -9 {daemon}")
            wait_until(lambda: beside_daemon("cat", "/tmp/daemon.pid") not in ("", daemon),
                       "there is a new daemon")
            check_reads(f"after death {count}")
        self.assertEqual(self.plumeria.restarts("mount"), restarts)
        wait_until(lambda: not is_ready(), "the daemon's pod is not ready")
        rival = run("flock", "--nonblock", locked.with_name("file"), "true", check=False)
        self.assertEqual(rival.returncode, 1)
        self.wait_for_metric("health_status_abnormal", "locked", 0)
        self.wait_for_metric("health_status_abnormal", "survivor", 0)

        wait_until(is_ready, "the daemon's pod is ready again")
        self.plumeria.kubectl("rollout", "restart", "daemonset/plumeria-mount")
        self.plumeria.wait_for_rollout("daemonset/plumeria-mount")
        self.assertNotEqual(self.plumeria.pod("mount")["metadata"]["name"], pod)
        check_reads("after the update")

    def test_a_pod_that_has_lost_its_lock_cannot_write_on_and_another_can(self):
        script = "{}; touch $0; sync . $0; until [ -e go ]; do sleep 0.1; done; echo >$0.later"
        outside = self.claim("contested")
        for pod, first in ("loser", "exec 3>lock; flock 3"), ("neighbour", "true"):
            self.start_pod(pod, "contested", script.format(first).replace("$0", pod))
            wait_until((outside / pod).exists, f"the pod {pod} has begun")
        time.sleep(3)  # All is durable by now.
        daemon, pod = self.plumeria.daemon_pid(), self.plumeria.pod("mount")["metadata"]["name"]
        self.plumeria.kubectl("exec", pod, "--", "sh", "-c", f"kill -STOP {daemon}")
        try:
            run("flock", outside / "lock", "true", timeout=120)
        finally:
            self.plumeria.kubectl("exec", pod, "--", "sh", "-c", f"kill -CONT {daemon}")
        self.wait_for_metric("health_status_abnormal", "contested", 1)
        (outside / "go").touch()
        wait_until(lambda: self.phase("loser") == "Failed", "the loser fails")
        wait_until(lambda: self.phase("neighbour") == "Succeeded", "the neighbour ends")
        self.assertEqual([path.name for path in outside.glob("*.later")], ["neighbour.later"])

    def test_after_a_crash_of_the_container_the_volume_is_abnormal_and_new_pods_work(self):
        def restarts():
            return self.plumeria.pod("mount")["status"]["containerStatuses"][0]["restartCount"]
        outside = self.claim("crashed")
        self.start_pod("old", "crashed", "echo before >file; sync file .; touch done; sleep 1d")
        wait_until((outside / "done").exists, "the pod has written")
        self.wait_for_metric("health_status_abnormal", "crashed", 0)
        before = restarts()
        daemon = self.plumeria.daemon_pid()
        both = f"{daemon} $(cat /proc/{daemon}/task/{daemon}/children)"  # with its watchdog
        self.plumeria.beside_daemon("sh", "-c", f"(sleep 1; kill -9 {both}) >/dev/null 2>&1 &")
        wait_until(lambda: restarts() > before, "the daemon is started again")
        self.wait_for_metric("health_status_abnormal", "crashed", 1)

        self.start_pod("new", "crashed")
        self.node.shell("new", "echo after >>file")
        self.assertEqual((outside / "file").read_text(), "before\nafter\n")
        self.node.kubectl("delete", "pod", "old")
        self.wait_for_metric("health_status_abnormal", "crashed", 0)


class OldName(ClusterCase):
    """An installation whose PersistentVolumes have the driver's former name."""
    kustomization = PLAIN + "components: [old-name]\n"

    @classmethod
    def apply(cls):
        cls.plumeria.driver = f"{DRIVER}.example"
        cls.plumeria.apply(cls.kustomization, TWO_LOCKDS_ON_ONE_NODE)

    def test_pods_start_and_write(self):
        log = self.claim("old") / "log"
        self.start_pod("writer", "old", WRITER)
        self.assertEqual(len(self.plumeria.attach()), 1)
        self.check_goes_on(log)


class RookOverlay(ClusterCase):
    """Rook does not run. Its two Secrets are made by hand."""
    namespace = "rook-ceph"

    @classmethod
    def install(cls, monitors, key):
        cls.node.kubectl("create", "namespace", cls.namespace)
        for name, entry in (("rook-ceph-config", f"mon_host=[{monitors}]"),
                            ("rook-ceph-client-plumeria", f"plumeria={key}")):
            cls.plumeria.kubectl("create", "secret", "generic", name, "--from-literal", entry)
        cls.plumeria.apply(WITH_ROOK, patch("Deployment", "plumeria-lockd", ("/spec/replicas", 1)))

    def test_a_pod_writes(self):
        outside = self.claim("first")
        self.start_pod("writer", "first")
        self.node.shell("writer", "echo hello >file")
        self.assertEqual((outside / "file").read_text(), "hello\n")

    def test_uninstalling_would_leave_the_namespace_and_the_pool(self):
        self.assertNotRegex(self.node.kubectl("kustomize", self.plumeria.directory),
                            "kind: (Namespace|Ceph)")


def make_image(build):
    archive = build / "plumeria-image.tar"
    with tempfile.TemporaryDirectory() as packages:
        run(TREE / "tools/deb", "--from", build, "-o", packages, timeout=1800)
        run(TREE / "tools/image", "--packages", packages, "-o", archive, timeout=3600)
    return archive


if __name__ == "__main__":
    # This comes first, because the tests have no way to the network.
    PROGRAMS = run(TREE / "tests/kubernetes/fetch", timeout=3600).stdout.strip()
    IMAGE = os.path.abspath(os.environ.get("PLUMERIA_IMAGE")
                            or make_image(pathlib.Path(harness.PLUMERIA).parent))
    SIDECARS = []
    if "PLUMERIA_SIDECARS" in os.environ:
        SIDECARS = list(pathlib.Path(os.environ["PLUMERIA_SIDECARS"]).resolve().iterdir())
    harness.main()
