"""A client of plumeria-csi. Messages are dictionaries in protobuf's JSON form."""
import json
import subprocess

from harness import TREE


class Refused(Exception):
    """A call has failed. `code` is gRPC's name for the reason, such as NOT_FOUND."""

    def __init__(self, code, message):
        super().__init__(f"{code}: {message}")
        self.code = code


def capability(mode="MULTI_NODE_MULTI_WRITER", **mount):
    return {"mount": mount, "access_mode": {"mode": mode}}


class Client:
    """gRPC runs in a process of its own, because it does not survive the forks of a test."""

    def __init__(self, socket, seconds=60):
        """Each call has a deadline of `seconds`."""
        self.seconds = seconds
        self.process = subprocess.Popen([TREE / "tests/csi/protocol.py", socket], text=True,
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def close(self):
        self.process.kill()
        self.process.communicate()

    def call(self, method, **fields):
        line = json.dumps([method, fields, self.seconds], default=str)
        print(line, file=self.process.stdin, flush=True)
        code, reply = json.loads(self.process.stdout.readline())
        if code != "OK":
            raise Refused(code, reply)
        return reply

    def create(self, name, size, **fields):
        reply = self.call("CreateVolume", name=name, capacity_range={"required_bytes": size},
                          **{"volume_capabilities": [capability()], **fields})
        return int(reply["volume"]["capacity_bytes"])

    def expand(self, name, size):
        return int(self.call("ControllerExpandVolume", volume_id=name,
                             capacity_range={"required_bytes": size})["capacity_bytes"])

    def delete(self, name):
        self.call("DeleteVolume", volume_id=name)

    def publish(self, name, path, readonly=False, attributes=None, **options):
        self.call("NodePublishVolume", volume_id=name, target_path=path, readonly=readonly,
                  volume_capability=capability(**options), volume_context=attributes or {})
        return path

    def unpublish(self, name, path):
        self.call("NodeUnpublishVolume", volume_id=name, target_path=path)

    def health(self, name, path=""):
        """The status of each problem."""
        reply = self.call("NodeGetVolumeHealth", volume_id=name, volume_publish_path=path)
        assert reply["volume_health"]["volume_id"] == name, reply
        return [entry["status"] for entry in reply["volume_health"]["health_statuses"]]

    def stats(self, name, path):
        return self.call("NodeGetVolumeStats", volume_id=name, volume_path=path)
