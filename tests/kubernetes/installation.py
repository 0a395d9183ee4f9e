"""Plumeria on a Node, installed by the examples of docs/guide/kubernetes.md, and claims there."""
import contextlib
import json
import re
import shutil
import textwrap

from harness import TREE, csi
from node import wait_until

STORE = "rados://plumeria/kubernetes"
MOUNT_POINT = "/var/lib/plumeria/mnt"
DRIVER = "csi.plumeria.example"
PLAIN, WITH_ROOK, CLAIM = map(textwrap.dedent, re.findall(
    r"```yaml\n(.*?) *```", (TREE / "docs/guide/kubernetes.md").read_text(), re.DOTALL))
VOLUME = """
apiVersion: v1
kind: PersistentVolume
metadata: {{name: {name}}}
spec:
  storageClassName: plumeria
  accessModes: [ReadWriteMany]
  capacity: {{storage: {size}}}
  claimRef: {{namespace: default, name: {name}}}
  csi: {{driver: {driver}, volumeHandle: {name}}}
"""


class Installation:
    """Without the images of the sidecars, this class makes their calls."""

    def __init__(self, node, namespace, has_sidecars):
        self.node, self.namespace, self.has_sidecars = node, namespace, has_sidecars
        self.directory = shutil.copytree(TREE / "share/kubernetes", node.directory / "plumeria")

    def apply(self, kustomization):
        pod = "/spec/template/spec"
        changes = [{"op": "add", "path": f"{pod}/hostNetwork", "value": True}]
        if not self.has_sidecars:
            changes += [{"op": "remove", "path": f"{pod}/containers/{index}"} for index in (2, 1)]
        patch = {"target": {"kind": "Deployment", "name": "plumeria-controller"},
                 "patch": json.dumps(changes)}
        (self.directory / "kustomization.yaml").write_text(
            kustomization.replace("registry.example.org", "localhost")
            + f"patches: [{json.dumps(patch)}]\n")
        self.node.kubectl("apply", "-k", self.directory)
        self.kubectl("rollout", "status", "daemonset,deployment")

    def kubectl(self, *words):
        return self.node.kubectl("--namespace", self.namespace, *words)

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

    def controller(self):
        pod = self.node.directory / "lib/kubelet/pods" / self.pod("controller")["metadata"]["uid"]
        link = self.node.directory / "csi"  # The real path is too long for a socket's address.
        link.unlink(missing_ok=True)
        link.symlink_to(pod / "volumes/kubernetes.io~empty-dir/csi/csi.sock")
        wait_until(link.exists, "the controller listens")
        return contextlib.closing(csi.Client(link))

    def claim(self, name, size):
        """Returns the name of the claim's volume."""
        if not self.has_sidecars:
            with self.controller() as controller:
                capacity = controller.create(name, size)
            self.node.create(VOLUME.format(name=name, size=capacity, driver=DRIVER))
        self.node.create(CLAIM.replace("shared", name).replace("10Gi", str(size)))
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
