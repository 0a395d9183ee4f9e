"""Clients of the daemons' HTTP servers, and the dashboard as a process of a test."""
import json
import re
import urllib.error
import urllib.request

import harness
from harness import LOOPBACK

# A proxy of the environment cannot be reached from the tests' network.
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def free_address():
    return f"{LOOPBACK}:{harness.free_port()}"


def request(url, seconds=10, **options):
    """Returns the status, the headers and the body, also of an error."""
    try:
        response = opener.open(urllib.request.Request(url, **options),
                               timeout=harness.limit(seconds))
    except urllib.error.HTTPError as error:
        response = error
    with response:
        return response.status, response.headers, response.read().decode()


def answers(url):
    try:
        return request(url)[0] == 200
    except OSError:
        return False


def metrics_text(address):
    status, _, text = request(f"http://{address}/metrics")
    assert status == 200, text
    return text


def metrics(address):
    """{sample: value}, where a sample is written as in the text, without "plumeria_"."""
    samples = re.findall(r"(?m)^plumeria_(.*) (\S+)$", metrics_text(address))
    assert len(dict(samples)) == len(samples), "a sample is there twice"
    return {sample: float(value) for sample, value in samples}


def wait_for_metrics(address):
    harness.wait_until(lambda: answers(f"http://{address}/metrics"), 60, f"metrics at {address}")


class Daemons:
    """A coordinator, a further lock server and the mount `a`, all with metrics, and the mount `b`.
    `addresses` has where the metrics are, by "coordinator", "member" and "mount"."""

    def __init__(self, world, lease):
        self.addresses = {name: free_address() for name in ("coordinator", "member", "mount")}
        self.store = world.mkfs("store", "--lease", lease, "--label", "tested")
        self.server = world.serve(self.store, options=["--metrics", self.addresses["coordinator"]])
        self.member = harness.Process(world, "member", "lockd", self.server.address, "--foreground",
                                      "--metrics", self.addresses["member"])
        self.a = world.mount(self.server, "a", "--metrics", self.addresses["mount"])
        self.b = world.mount(self.server, "b")
        for address in self.addresses.values():
            wait_for_metrics(address)
        harness.wait_until(lambda: self.metrics("coordinator")["lock_servers"] == 2, 60,
                           "the further lock server has its share")

    def metrics(self, name):
        return metrics(self.addresses[name])


class Dashboard(harness.Process):
    def __init__(self, world, store, *options):
        address = free_address()
        self.public_url = f"http://{address}/"
        super().__init__(world, "dashboard", "dashboard", store, "--foreground",
                         "--listen", address, *options)

        def serves():
            assert self.alive(), self.messages()
            found = re.search(re.escape(self.public_url) + r"\w*/?(?=\s)", self.messages())
            self.url = found and found[0]
            return found and answers(self.url)
        harness.wait_until(serves, 60, "the dashboard serves its page")

    def state(self):
        return json.loads(request(self.url + "state.json")[2])

    def wait_for(self, condition, what, seconds=30):
        """Returns the first state for which `condition` is true."""
        def matching():
            state = self.state()
            return condition(state) and state
        try:
            return harness.wait_until(matching, seconds, what)[0]
        except harness.Hung as hung:
            raise harness.Hung(f"{hung}\n{self.state() | {'history': '…'}}") from None
