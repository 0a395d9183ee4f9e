#!/usr/bin/env python3
"""Measures the replay at the next mount, after a mount has died with a log that is full of changes
that were not yet written back."""
import os
import time

import harness

REPLAY_MAX = 5.0  # seconds; far more than it takes, so that only what is wrong takes longer
MEBIBYTE = 1 << 20
# A log is trimmed when half of it is used; so this is twice the default, to hold what fills that.
LOG = 128 * MEBIBYTE


class Replay(harness.Case):
    seconds = 600

    def fill(self, mount, wanted, make):
        """`make(path)`s files on two CPUs until `wanted` bytes of the log are used; the
        number."""
        go_on = harness.fork.RawValue("b", 1)
        made = harness.fork.RawArray("q", 2)

        def create(side):
            directory = mount / f"d{side}"
            os.mkdir(directory)
            while go_on.value:
                make(directory / f"f{made[side]}")
                made[side] += 1
            whole = os.open(directory, os.O_RDONLY)
            os.fsync(whole)

        workers = [harness.fork.Process(target=create, args=(side,), daemon=True)
                   for side in range(2)]
        for worker in workers:
            worker.start()
        used = 0
        while used < wanted:
            now = mount.status()["mount"]["log"]["used"]
            self.assertGreaterEqual(now, used, "the log was trimmed: too late")
            used = now
            time.sleep(0.05)
        go_on.value = 0
        for worker in workers:
            worker.join(60)
            self.assertEqual(worker.exitcode, 0)
        return list(made), mount.status()["mount"]["log"]["used"]

    def replay_after(self, make, content, share, served=False):
        """A mount that `make(path)`s files with that content dies when this share of its log is
        used; the next one must have them."""
        store = self.world.mkfs("store", "--log-size", f"{LOG // MEBIBYTE}M")
        # With a usual cache its dirty blocks would be written back first.
        server = self.world.serve(store) if served else None
        mount = self.world.mount(server or store, "m", "--cache-size", "4G")
        made, used = self.fill(mount, int(LOG * share), make)
        if server:
            server.kill()
        mount.kill()
        mount.detach()
        start = time.monotonic()
        replayer = self.world.serve(store) if served else self.world.mount(store, "m")
        replay = replayer.status()["server"]["first_replay"]
        took = time.monotonic() - start
        print(f"figure: {'served' if served else 'embedded'}, "
              f"{used >> 20} MiB of log, {sum(made)} files: usable after {took:.2f} s, "
              f"the replay took {replay['took_ms'] / 1000:.2f} s ({replay['records']} records, "
              f"{replay['blocks_written']} blocks)", flush=True)
        self.assertGreater(replay["records"], sum(made) / 2, "the log was not full")
        self.assertLess(took, REPLAY_MAX)
        mount = self.world.mount(replayer, "m") if served else replayer
        for side in range(2):
            directory = mount / f"d{side}"
            self.assertEqual(len(os.listdir(directory)), made[side])
            self.assertEqual((directory / f"f{made[side] - 1}").read_bytes(), content)
        mount.umount()
        if served:
            replayer.stop()
        self.world.fsck(store)

    @harness.release_only
    def test_replay_of_a_log_full_of_names(self):
        self.replay_after(os.mknod, b"", 0.46)  # a regular file, with one request

    def test_replay_by_a_server_that_died_with_the_mount(self):
        self.replay_after(os.mknod, b"", 0.46, served=True)

    def test_replay_of_a_log_full_of_data(self):
        content = os.urandom(16 << 10)

        def make(path):
            with open(path, "wb", buffering=0) as file:
                file.write(content)
                os.fsync(file.fileno())

        self.replay_after(make, content, 0.36)  # it fills fast


if __name__ == "__main__":
    harness.main()
