#!/usr/bin/env python3
"""A quota bounds the space that its tree takes in the store (docs/guide/quotas.md). The judge is
the host's file system."""
import contextlib
import ctypes
import errno
import os
import random
import subprocess
import time

import harness
from harness import PLUMERIA, run
from harness.quotas import quota

MIB = 1 << 20
LIMIT = 4 * MIB
MULTIPLE_MAX = 4  # as the guide states
KEEP_SIZE = 1


def random_calls(top, seed):
    """Until it is killed. Each process prefers some kinds, so that those reach their extremes."""
    choose, libc = random.Random(seed), ctypes.CDLL(None, use_errno=True)
    tree = top / "tree"

    def some_file():
        return tree / str(choose.randrange(40))

    def with_file(path, work):
        file = os.open(path, os.O_RDWR | os.O_CREAT)
        try:
            work(file)
        finally:
            os.close(file)

    def reserve(file, mode):
        libc.fallocate(file, mode, ctypes.c_long(0), ctypes.c_long(choose.randrange(1, LIMIT)))

    def move_in():
        with_file(top / f"outside{seed}", lambda file: reserve(file, KEEP_SIZE))
        try:
            os.rename(top / f"outside{seed}", some_file())
        finally:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(top / f"outside{seed}")

    def cut(file):
        reserve(file, 0)
        os.ftruncate(file, choose.randrange(1, 70_000))

    def link():
        source = some_file()
        for _ in range(100):
            os.link(source, tree / f"{choose.getrandbits(64):0255}")

    calls = (lambda: with_file(some_file(), lambda file: reserve(file, 0)),
             lambda: with_file(some_file(), lambda file: reserve(file, KEEP_SIZE)),
             lambda: with_file(some_file(), cut),
             lambda: with_file(some_file(), lambda file: os.pwrite(
                 file, b"x" * choose.randrange(MIB), choose.randrange(MIB))),
             lambda: with_file(some_file(), os.fsync),
             lambda: os.truncate(some_file(), choose.choice((0, 1, 70_000))),
             lambda: os.setxattr(some_file(), choose.choice(("user.a", "user.b")), b"x" * 60_000),
             lambda: os.symlink("t" * 4000, tree / f"link{choose.randrange(100)}"),
             lambda: os.mkdir(tree / f"directory{choose.randrange(100)}"),
             lambda: os.rename(some_file(), some_file()),
             lambda: os.unlink(some_file()), move_in, link)
    weights = [choose.choice((1, 10)) for _ in calls]
    while True:
        try:
            choose.choices(calls, weights)[0]()
        except OSError as error:
            if error.errno not in (errno.EDQUOT, errno.ENOENT, errno.EEXIST, errno.ESTALE):
                return  # Its mount has been killed.


@harness.not_on_a_pool("the host's file system measures the store")
class QuotaSpace(harness.Case):
    seconds = 1200 if harness.LONG else 200

    def space(self):
        """Without the logs, which are the segments from 2^32 on. There can be more logs than
        mounts, because a mount may join before its dead predecessor's log has been replayed."""
        taken = run("du", "-s", "--block-size=1", "--exclude=00000001????????", self.store,
                    check=False).stdout
        return int(taken.split()[0])

    def test_random_calls_and_crashes(self):
        self.store = self.world.mkfs("store", "--log-size", "4M")
        server = self.world.serve(self.store, lease=2)
        mounts = [self.world.mount(server, name) for name in "ab"]
        choose, most = harness.seeded(), 0
        for _ in range(10 if harness.LONG else 2):
            os.mkdir(mounts[0] / "tree")
            quota("set", mounts[0] / "tree", "--bytes", LIMIT)
            for victim in (0, 1, 0):
                workers = [harness.fork.Process(target=random_calls, daemon=True,
                                                args=(mount.path, choose.randrange(10**9)))
                           for mount in mounts]
                for worker in workers:
                    worker.start()
                time.sleep(choose.uniform(0.5, 2))
                mounts[victim].kill()
                for worker in workers:
                    worker.kill()
                mounts[victim].detach()
                mounts[victim] = self.world.mount(server, "ab"[victim])
                for worker in workers:
                    worker.join(30)
                for name in set(os.listdir(mounts[0].path)) - {"tree"}:
                    os.unlink(mounts[0] / name)
                self.assertLessEqual(quota("show", mounts[0] / "tree")["bytes_used"], LIMIT)
                self.eventually(lambda: self.space() <= MULTIPLE_MAX * LIMIT, 20,
                                "the store takes no more than the bound")
                most = max(most, self.space())
            run("rm", "-r", mounts[0] / "tree")
        print(f"figure: a tree has taken at most {most / LIMIT:.1f} times its limit")
        for mount in mounts:
            mount.umount()
        server.stop()
        self.world.fsck(self.store)

    def test_a_take_over_does_not_end_a_walk(self):
        _, a, b = self.world.served_pair()
        for number in range(20_000):
            if number % 500 == 0:
                directory = b / f"tree/{number}"
                directory.mkdir(parents=True)
            os.mknod(directory / str(number))
        for words in (("set", "--bytes", "1G"), ("remove",)):
            with subprocess.Popen([PLUMERIA, "quota", *words, a / "tree"]) as command:
                self.eventually(lambda: any(one.get("unfinished") for one in quota("list", b.path))
                                or command.poll() is not None, 60, "the walk has begun")
                a.take_over()
            self.assertEqual(command.returncode, 0)
            listed = [(one["inodes_used"], "unfinished" in one) for one in quota("list", b.path)]
            self.assertEqual(listed, [(20_041, False)] if words[0] == "set" else [])


if __name__ == "__main__":
    harness.main()
