#!/usr/bin/env python3
"""`plumeria upgrade` brings the quotas of version 1.1 to the present counting."""
import os

import harness
from harness import PLUMERIA, earlier, run
from harness.quotas import counted, quota, until_refused, usage

LIMIT = 1 << 20


class EarlierQuotas(harness.Case):
    seconds = 300

    @classmethod
    def setUpClass(cls):
        cls.earlier = earlier.program("1.1.0")

    def test_links_that_were_not_charged_count_after_the_upgrade(self):
        with earlier.running(self.earlier):
            store = self.world.mkfs("store", "--log-size", "8M")
            server = self.world.serve(store)
            old = self.world.mount(server, "old")
            (old / "tree/deep").mkdir(parents=True)
            run(self.earlier, "quota", "set", old / "tree", "--bytes", LIMIT)
            (old / "tree/file").touch()
            for number in range(5000):
                os.link(old / "tree/file", old / f"tree/deep/{number:0255}")
            (old / "reserved").touch()
            run("fallocate", "--keep-size", "--length", "50M", old / "reserved")
            os.rename(old / "reserved", old / "tree/reserved")
            old.umount()
        server.stop()

        server = self.world.serve(store)
        mount = self.world.mount(server, "new")
        tree = mount / "tree"
        os.link(tree / "file", tree / "deep/before")
        self.assertEqual(usage(tree), (4 * 4096, 4))
        run(PLUMERIA, "upgrade", mount.path)
        self.assertEqual(usage(tree), counted(tree))
        self.assertGreater(usage(tree)[0], LIMIT)
        self.assertLess((tree / "reserved").stat().st_blocks * 512, LIMIT)
        self.assertNotIn("unfinished", quota("show", tree))
        self.assertLess(until_refused(lambda n: os.link(tree / "file", tree / f"{n:0255}")), 20)
        mount.umount()
        server.stop()
        self.world.fsck(store)


if __name__ == "__main__":
    harness.main()
