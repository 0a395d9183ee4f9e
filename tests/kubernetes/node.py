"""A Kubernetes of one node (tests/kubernetes/node), and kubectl for it."""
import json
import os
import subprocess
import sys
import time

import harness
from harness import TREE, run

TIMEOUT = 300  # seconds, for any step


def wait_until(condition, what):
    """Polls slowly, because each call of kubectl costs a tenth of a second of CPU."""
    return harness.wait_until(lambda: condition() or time.sleep(1), TIMEOUT, what)[0]


class Node:
    def __init__(self, directory, programs, images):
        directory.mkdir()
        self.directory = directory
        # Without PLUMERIA_RUN nobody kills the script, so it can remove its cgroups.
        self.environment = {"PATH": f"{programs}:{os.environ['PATH']}", "HOME": str(directory),
                            "KUBECONFIG": str(directory / "kubeconfig"), "PLUMERIA_ISOLATED": "1"}
        self.process = subprocess.Popen(
            [TREE / "tests/kubernetes/node", directory, *images], env=self.environment,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True)
        if self.process.stdout.readline() != b"ready\n":
            self.show_logs("*")
            raise AssertionError("Kubernetes has not started")

    def stop(self):
        self.process.communicate(timeout=TIMEOUT)

    def kubectl(self, *words, check=True):
        return run("kubectl", *words, env=self.environment, timeout=TIMEOUT, check=check).stdout

    def get(self, *words):
        return json.loads(self.kubectl("get", "--output=json", *words))

    def create(self, manifest):
        path = self.directory / "manifest.yaml"
        path.write_text(manifest)
        self.kubectl("create", "--filename", path)

    def shell(self, pod, script):
        """What the script prints in the pod. It must succeed."""
        return self.kubectl("exec", pod, "--", "bash", "-ec", script)

    def mount_table(self):
        unshare = run("pgrep", "--parent", self.process.pid).stdout.strip()
        return run("findmnt", "--list", "--task", unshare).stdout

    def volume_metric(self, name, claim):
        """What kubelet last learned from the plugin, or None."""
        for line in self.kubectl("get", "--raw", "/api/v1/nodes/node/proxy/metrics").splitlines():
            if line.startswith(f"kubelet_volume_stats_{name}{{") and f'claim="{claim}"' in line:
                return float(line.split()[-1])
        return None

    def show_logs(self, pattern="pods/*/*/*.log"):
        print(self.kubectl("get", "--all-namespaces", "events,pods", check=False), file=sys.stderr)
        for log in sorted(self.directory.glob(f"log/{pattern}")):
            if log.is_file():
                print(f"--- {log}\n{log.read_text(errors='replace')[-2000:]}", file=sys.stderr)
