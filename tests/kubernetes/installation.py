"""Plumeria on a Node, installed by the examples of docs/guide/kubernetes.md, and claims there."""
import contextlib
import json
import re
import shutil
import textwrap
import time

from harness import TREE, csi, run
from node import TIMEOUT, wait_until

STORE = "rados://plumeria/kubernetes"
MOUNT_POINT = "/var/lib/plumeria/mnt"
DRIVER = "csi.plumeria"
PLAIN, WITH_ROOK, CLAIM, EXISTING = map(textwrap.dedent, re.findall(
    r"```yaml\n(.*?) *```", (TREE / "docs/guide/kubernetes.md").read_text(), re.DOTALL))
VOLUME = """
apiVersion: v1
kind: PersistentVolume
metadata: {{name: {name}}}
spec:
  storageClassName: plumeria
  accessModes: [{mode}]
  capacity: {{storage: {size}}}
  claimRef: {{namespace: default, name: {name}}}
  csi:
    driver: {driver}
    volumeHandle: {name}
    volumeAttributes: {{storage.kubernetes.io/csiProvisionerIdentity: test}}
"""
POD = "/spec/template/spec"


def patch(kind, name, *changes):
    """An entry of a kustomization's `patches`. A change is (path, value), or a path to remove."""
    steps = [{"op": "remove", "path": one} if isinstance(one, str)
             else {"op": "add", "path": one[0], "value": one[1]} for one in changes]
    return {"target": {"kind": kind, "name": name}, "patch": json.dumps(steps)}


# The one node may have only two CPUs.
SMALL_REQUEST = (f"{POD}/containers/0/resources/requests/cpu", "100m")
TWO_LOCKDS_ON_ONE_NODE = patch(
    "Deployment", "plumeria-lockd", f"{POD}/affinity", f"{POD}/containers/0/ports", SMALL_REQUEST,
    (f"{POD}/containers/0/env/-", {"name": "LOCKD_PORT", "value": "0"}))


class Installation:
    """Without the images of the sidecars, this class makes their calls."""

    def __init__(self, node, namespace, has_sidecars):
        self.node, self.namespace, self.has_sidecars = node, namespace, has_sidecars
        self.driver = DRIVER
        self.directory = shutil.copytree(TREE / "share/kubernetes", node.directory / "plumeria")

    def apply(self, kustomization, *patches):
        sidecars = [] if self.has_sidecars else [f"{POD}/containers/{at}" for at in (3, 2, 1)]
        patches = [
            patch("Deployment", "plumeria-controller", (f"{POD}/hostNetwork", True), *sidecars),
            patch("DaemonSet", "plumeria-mount", SMALL_REQUEST, ("/spec/minReadySeconds", 5)),
            *patches]
        (self.directory / "kustomization.yaml").write_text(
            kustomization.replace("registry.example.org", "localhost")
            + f"patches: {json.dumps(patches)}\n")
        self.node.kubectl("apply", "-k", self.directory)

    def create_store(self):
        for change in f"CREATE_STORE={STORE}", "CREATE_STORE-":
            self.kubectl("set", "env", "deployment/plumeria-lockd", change)
            self.wait_for_rollout("daemonset,deployment")

    def kubectl(self, *words, **options):
        return self.node.kubectl("--namespace", self.namespace, *words, **options)

    def wait_for_rollout(self, what):
        """Kubernetes keeps one timer for a DaemonSet, so it can miss the end of minReadySeconds if
        two pods become ready soon after each other. Any change makes it look again."""
        def is_done():
            self.kubectl("annotate", "--overwrite", "daemonset/plumeria-mount",
                         f"reminder={time.time()}")
            return run("kubectl", "--namespace", self.namespace, "rollout", "status", what,
                       "--timeout=15s", env=self.node.environment, timeout=TIMEOUT,
                       check=False).returncode == 0
        wait_until(is_done, f"the update of {what} ends")

    def pods(self, part):
        return self.node.get("pods", "-n", self.namespace, "-l", f"app=plumeria-{part}")["items"]

    def pod(self, part):
        """Waits until the part has only one pod, and that is ready."""
        def settled():
            pods = self.pods(part)
            containers = len(pods) == 1 and pods[0]["status"].get("containerStatuses")
            return containers and all(one["ready"] for one in containers) and pods[0]
        return wait_until(settled, f"plumeria-{part} has one ready pod")

    def beside_daemon(self, *command):
        return self.kubectl("exec", self.pod("mount")["metadata"]["name"], "--", *command)

    def daemon_pid(self):
        return json.loads(self.beside_daemon("plumeria", "status", "--json", MOUNT_POINT))["pid"]

    def restarts(self, part):
        """Of the first container of each of the part's pods."""
        return [one["restartCount"] for pod in self.pods(part)
                for one in pod["status"].get("containerStatuses", ())[:1]]

    def attach(self):
        """Does the attacher's work, and returns the attachments."""
        attachments = self.node.get("volumeattachments")["items"]
        for one in attachments:
            if not self.has_sidecars and not one["status"]["attached"]:
                self.node.kubectl("patch", "volumeattachment", one["metadata"]["name"],
                                  "--subresource=status", "--type=merge",
                                  '--patch={"status": {"attached": true}}', check=False)
        return attachments

    def controller(self):
        pod = self.node.directory / "lib/kubelet/pods" / self.pod("controller")["metadata"]["uid"]
        link = self.node.directory / "csi"  # The real path is too long for a socket's address.
        link.unlink(missing_ok=True)
        link.symlink_to(pod / "volumes/kubernetes.io~empty-dir/csi/csi.sock")
        wait_until(link.exists, "the controller listens")
        return contextlib.closing(csi.Client(link))

    def claim(self, name, size, mode):
        """Returns the name of the claim's volume."""
        if not self.has_sidecars:
            with self.controller() as controller:
                capacity = controller.create(name, size)
            self.node.create(VOLUME.format(name=name, size=capacity, driver=self.driver, mode=mode))
        self.node.create(
            CLAIM.replace("shared", name).replace("10Gi", str(size)).replace("ReadWriteMany", mode))
        return wait_until(lambda: self.node.get("pvc", name)["spec"].get("volumeName"),
                          f"the claim {name} is bound")

    def expand(self, name, size):
        """With sidecars it returns before the volume has grown."""
        change = {"spec": {"resources": {"requests": {"storage": size}}}}
        self.node.kubectl("patch", "pvc", name, "--patch", json.dumps(change))
        if not self.has_sidecars:
            with self.controller() as controller:
                controller.expand(name, size)

    def release(self, name):
        self.node.kubectl("delete", "pvc", name)
        if not self.has_sidecars:
            with self.controller() as controller:
                controller.delete(name)
