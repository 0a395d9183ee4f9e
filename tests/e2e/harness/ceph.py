"""A Ceph cluster for the tests, started by tests/ceph/start in the program's network namespace."""
import contextlib
import json
import os
import pathlib
import shutil
import signal
import tempfile

import harness
from harness import TREE, run

POOL, DATA_POOL = "plumeria", "plumeria-data"
SCRIPTS = TREE / "tests/ceph"
START_SECONDS = 600


class Cluster:
    """Starting one takes seconds, so the tests of a program share it: see shared()."""
    running = None

    @classmethod
    def shared(cls, osds):
        if has_data_pool():
            osds = max(osds, 3)
        if cls.running and cls.running.osds != osds:
            cls.running.stop()
        if not cls.running:
            cls.running = cls(osds)
        return cls.running

    def __init__(self, osds):
        self.osds = osds
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="ceph-", dir=harness.base_directory))
        self.conf = self.directory / "ceph.conf"
        harness.final_cleanups.append(self.stop)
        self.script("start", "--osds", osds, f"--{harness.POOL_BACKEND or 'memstore'}")
        os.environ.pop("CEPH_ARGS", None)
        os.environ["CEPH_CONF"] = str(self.conf)

    def script(self, name, *arguments):
        # By PLUMERIA_RUN the janitor finds the daemons, and the end of a test does not.
        run(SCRIPTS / name, self.directory, *arguments, timeout=START_SECONDS,
            env={**os.environ, "PLUMERIA_RUN": str(self.directory)})

    def stop(self):
        """The next test gets a new cluster."""
        Cluster.running = None
        harness.final_cleanups.remove(self.stop)
        self.script("stop")
        shutil.rmtree(self.directory)

    def pid(self, daemon):
        """`daemon` is mon, mgr or osd.N."""
        return int((self.directory / f"{daemon}.pid").read_text())

    def signal(self, daemon, number):
        os.kill(self.pid(daemon), number)

    def set_nice(self, daemon, nice):
        """Linux has a priority for each thread."""
        for thread in os.listdir(f"/proc/{self.pid(daemon)}/task"):
            os.setpriority(os.PRIO_PROCESS, int(thread), nice)

    def signal_osds(self, number):
        for osd in range(self.osds):
            self.signal(f"osd.{osd}", number)

    @contextlib.contextmanager
    def stopped(self, *daemons):
        for daemon in daemons:
            self.signal(daemon, signal.SIGSTOP)
        try:
            yield
        finally:
            for daemon in daemons:
                self.signal(daemon, signal.SIGCONT)

    def ceph(self, *words):
        """The answer of a `ceph` command, if it has one."""
        answer = run("ceph", "--conf", self.conf, "--format", "json", *words, timeout=120).stdout
        return json.loads(answer) if answer.strip() else None

    def rados(self, *words, pool=POOL):
        return run("rados", "--conf", self.conf, "--pool", pool, *words, timeout=120).stdout

    def objects(self, pool=POOL):
        """{(namespace, name)}"""
        lines = self.rados("ls", "--all", pool=pool).splitlines()
        return {tuple(line.split("\t")) for line in lines}

    def purge(self):
        for pool in (POOL, DATA_POOL) if has_data_pool() else (POOL,):
            self.rados("purge", pool, "--yes-i-really-really-mean-it", pool=pool)

    def blocklist(self):
        return set(self.ceph("osd", "dump")["blocklist"])

    def osds_of(self, store, name):
        """The daemons that have an object of a store, the primary first."""
        placed = self.ceph("osd", "map", POOL, name, namespace_of(store))
        return [f"osd.{number}" for number in placed["acting"]]


def has_data_pool():
    return harness.POOL_BACKEND == "erasure"


def namespace_of(store):
    return store.rpartition("/")[2]
