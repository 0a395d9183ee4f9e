#!/usr/bin/env python3
"""The server's disk stands still: strace(1) holds up one kind of system call at a time."""
import contextlib
import os
import subprocess

import harness
from harness import run

SIZE = 1 << 20
CALLS = ["pwrite64", "openat", "fallocate", "lseek", "statfs", "unlink", "fdatasync"]


def use_the_store(directory, name):
    """Causes each of CALLS in the server, and leaves a file of this name."""
    for path in directory / name, directory / "removed":
        with open(path, "wb", buffering=0) as file:
            file.write(b"x" * SIZE)
            os.fsync(file.fileno())
    with open(directory / "removed", "rb") as file:
        run("fallocate", "--punch-hole", "--offset", 8192, "--length", 8192, file.name)
        os.lseek(file.fileno(), 0, os.SEEK_HOLE)
    os.unlink(directory / "removed")
    os.statvfs(directory)


class SlowDisk(harness.Case):
    seconds = 300

    @contextlib.contextmanager
    def held_up(self, server, call):
        """Yields a function that tells whether the server has entered the call."""
        trace = self.world.directory / f"{call}.trace"
        command = ["strace", "-f", "-o", trace, "-p", str(server.popen.pid), "-e", f"trace={call}",
                   "-e", f"inject={call}:delay_enter={self.seconds}s"]
        with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as strace:
            try:
                self.assertIn("attached", strace.stderr.readline())
                yield lambda: f"{call}(" in trace.read_text()
            finally:
                strace.kill()

    def await_renewal(self, mount):
        """Only a renewal makes the rest of a lease longer."""
        rests = [mount.status()["mount"]["lease"]["left_ms"]]

        def has_grown():
            rests.append(mount.status()["mount"]["lease"]["left_ms"])
            return rests[-1] > rests[-2]
        self.eventually(has_grown, 30, f"a renewal for {mount.path}")

    def test_leases_are_renewed_while_a_call_of_the_store_blocks(self):
        server, writer, bystander = self.world.served_pair("--lease", 3)
        hands = self.hands()
        for call in CALLS:
            with self.held_up(server, call) as has_entered:
                hands.begin(use_the_store, writer.path, call)
                self.eventually(has_entered, 60, f"the server calls {call}")
                # The first renewal may have been answered before the call began.
                for mount in writer, writer, bystander:
                    self.await_renewal(mount)
                if call == "pwrite64":
                    self.assertEqual(server.status()["store"]["path"], str(server.store))
                    self.assertFalse(hands.is_done())
            hands.result(60)
            self.assertEqual((bystander / call).read_bytes(), b"x" * SIZE)
        for mount in writer, bystander:
            self.assertEqual(mount.status()["mount"]["rejoins"], 0)
            mount.umount()
        server.stop()
        self.world.fsck(server.store)


if __name__ == "__main__":
    harness.main()
