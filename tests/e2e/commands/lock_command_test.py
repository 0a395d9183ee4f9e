#!/usr/bin/env python3
"""`plumeria lock`, `locks` and `who`: locks of programs, between real processes."""
import json
import os
import signal
import subprocess
import time

import harness
from harness import PLUMERIA, run

LEASE = 2.0  # seconds


class Locks(harness.Case):
    def setUp(self):
        super().setUp()
        self.server = self.world.serve(self.world.mkfs(), lease=LEASE)
        self.environment = {**os.environ, "PLUMERIA_STORE": self.server.address}
        self.started = []
        self.addCleanup(self.end_started)

    def end_started(self):
        for process in self.started:
            if process.poll() is None:
                process.send_signal(signal.SIGCONT)
                process.kill()
            process.wait(20)
            for pipe in filter(None, (process.stdout, process.stderr)):
                pipe.close()

    def start(self, *words):
        process = subprocess.Popen([PLUMERIA, "lock", *words], env=self.environment, text=True,
                                   stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                   stderr=subprocess.PIPE, start_new_session=True)
        self.started.append(process)
        return process

    def holder(self, mode, name, command="sleep 100", *options):
        """One that has the lock."""
        process = self.start(mode, name, *options, "--", "sh", "-c",
                             f"echo $PLUMERIA_FENCE; exec {command}")
        process.fence = int(process.stdout.readline())
        return process

    def waiter(self, mode, name, command="sleep 100", *options):
        """One that waits for it."""
        before = self.waiting(name)
        process = self.start(mode, name, *options, "--", "sh", "-c",
                             f"echo $PLUMERIA_FENCE; exec {command}")
        self.eventually(lambda: self.waiting(name) > before, 20, f"{mode} waits for {name}")
        return process

    def eventually(self, condition, seconds, what):
        return harness.wait_until(condition, seconds, what)

    def locks(self, *options):
        return json.loads(run(PLUMERIA, "locks", self.server.address, "--json", *options).stdout)[
            "locks"]

    def lock(self, name):
        found = [lock for lock in self.locks() if lock["name"] == name]
        return found[0] if found else {"holders": [], "waiters": []}

    def waiting(self, name):
        return len(self.lock(name)["waiters"])

    def who(self, name, *options):
        return run(PLUMERIA, "who", name, *options, env=self.environment).stdout

    def run_lock(self, *words, timeout=60):
        return run(PLUMERIA, "lock", *words, env=self.environment, timeout=timeout, check=False)

    def test_one_at_a_time_with_growing_fences(self):
        counter, fences = self.world.directory / "counter", self.world.directory / "fences"
        counter.write_text("0")
        script = (f'i=0; while [ $i -lt 5 ]; do {PLUMERIA} lock exclusive counter -- sh -c '
                  f"'n=$(cat {counter}); sleep 0.01; echo $((n + 1)) >{counter}; "
                  f"echo $PLUMERIA_FENCE >>{fences}' || exit 1; i=$((i + 1)); done")
        loops = [subprocess.Popen(["sh", "-c", script], env=self.environment) for _ in range(5)]
        self.started += loops
        for loop in loops:
            self.assertEqual(loop.wait(120), 0)
        self.assertEqual(counter.read_text().strip(), "25")
        numbers = [int(line) for line in fences.read_text().split()]
        self.assertEqual(numbers, sorted(set(numbers)))
        self.assertEqual(self.locks(), [])

    def test_the_command_gets_its_arguments_as_they_are(self):
        words = ["[abc]", "[]", "[1, 2]", "", "--", "++", "--try", "-h", "locks", "a=b"]
        done = self.run_lock("shared", "[n]", "--", "printf", "<%s>", *words)
        self.assertEqual(done.stdout, "".join(f"<{word}>" for word in words))
        for wrong in (["--", "echo", "hi"], ["n", "true"], ["n", "--"], ["n", "echo", "--", "hi"]):
            self.assertEqual(self.run_lock("shared", *wrong).returncode, 2, wrong)

    def test_readers_and_writers(self):
        """Reader, writer, reader on one name: each is asked, served in turn, and nobody is lost."""
        first = self.holder("shared", "n")
        beside = self.holder("shared", "n")
        self.assertEqual(self.run_lock("exclusive", "n", "--try", "--", "true").returncode, 3)
        writer = self.waiter("exclusive", "n")
        self.assertEqual([h["asked"] for h in self.lock("n")["holders"]], [True, True])
        second = self.waiter("shared", "n", "true")
        self.assertEqual([w["mode"] for w in self.lock("n")["waiters"]], ["exclusive", "shared"])
        for reader in (first, beside):
            reader.terminate()
            self.assertEqual(reader.wait(30), 128 + signal.SIGTERM)
        fence = int(writer.stdout.readline())
        held = self.lock("n")
        self.assertEqual([h["mode"] for h in held["holders"]], ["exclusive"])
        self.assertTrue(held["holders"][0]["asked"])
        writer.terminate()
        self.assertEqual(writer.wait(30), 128 + signal.SIGTERM)
        self.assertEqual(second.wait(30), 0)
        self.assertLess(max(first.fence, beside.fence), fence)
        self.assertLess(fence, int(second.stdout.readline()))
        self.assertEqual(self.server.status()["server"]["expired"], 0)

    def test_ranges(self):
        front = self.holder("exclusive", "n", "sleep 100", "--range", "0-99")
        self.assertEqual([h["range"] for h in self.lock("n")["holders"]], ["0-"])
        back = self.holder("exclusive", "n", "sleep 100", "--range", "100-199")
        self.assertEqual([h["range"] for h in self.lock("n")["holders"]], ["0-99", "100-"])
        for options, code in ([], 3), (["--range", "199-"], 3), (["--range", "200-"], 0):
            done = self.run_lock("shared", "n", *options, "--try", "--", "true")
            self.assertEqual(done.returncode, code, options)
        for wrong in "", "5", "5-4", "1-2-3", "a-", f"0-{2 ** 64}":
            done = self.run_lock("shared", "n", "--range", wrong, "--", "true")
            self.assertEqual(done.returncode, 2, wrong)
        waiter = self.waiter("shared", "n", "true", "--range", "50-59")
        self.assertIn("waits shared bytes 50-59 ", self.who("n"))
        front.terminate()
        self.assertGreater(int(waiter.stdout.readline()), back.fence)
        self.assertIsNone(back.poll())

    def test_timeout(self):
        holder = self.holder("exclusive", "n")
        began = time.monotonic()
        done = self.run_lock("shared", "n", "--timeout", "0.5", "--", "true")
        self.assertEqual(done.returncode, 8)
        self.assertIn("default/n was not free before the time ran out\n", done.stderr)
        self.assertGreater(time.monotonic() - began, 0.5)
        self.assertEqual(self.waiting("n"), 0)
        self.assertFalse(self.lock("n")["holders"][0]["asked"])
        self.assertEqual(self.run_lock("shared", "n", "--timeout", "0", "--", "true").returncode, 3)
        for number in (signal.SIGINT, signal.SIGTERM):
            waiter = self.waiter("exclusive", "n")
            waiter.send_signal(number)
            self.assertEqual(waiter.wait(10), 128 + number)
            self.assertEqual(self.waiting("n"), 0)
        self.assertEqual(self.run_lock("exclusive", "n", "--table", "other", "--", "true")
                         .returncode, 0)
        holder.terminate()
        self.assertEqual(holder.wait(10), 128 + signal.SIGTERM)
        self.assertEqual(self.run_lock("exclusive", "n", "--try", "--", "true").returncode, 0)

    def test_exit_codes(self):
        for words, code in ((("sh", "-c", "exit 42"), 42), (("sh", "-c", "kill -9 $$"), 137),
                            (("/none",), 127), (("/etc/passwd",), 126)):
            self.assertEqual(self.run_lock("shared", "n", "--", *words).returncode, code, words)
        self.environment["PLUMERIA_STORE"] = f"127.0.0.1:{harness.free_port()}"
        self.assertEqual(self.run_lock("shared", "n", "--", "true").returncode, 5)
        del self.environment["PLUMERIA_STORE"]
        done = self.run_lock("shared", "n", "--", "true")
        self.assertEqual(done.returncode, 2)
        self.assertIn("PLUMERIA_STORE", done.stderr)
        self.assertEqual(self.run_lock("shared", "x" * 4097, "--", "true").returncode, 2)

    @harness.timed
    def test_the_store_by_its_directory(self):
        del self.environment["PLUMERIA_STORE"]
        done = self.run_lock("exclusive", "n", "--store", self.server.store, "--", "true")
        self.assertEqual((done.returncode, done.stderr), (0, ""))
        alone = self.world.mkfs("alone")
        mount = self.world.mount(alone, "alone-mounted")
        for name in (alone, mount.path, self.world.mkfs("unused")):
            begun = time.monotonic()
            done = self.run_lock("exclusive", "n", "--store", name, "--", "true")
            self.assertEqual(done.returncode, 2, name)
            self.assertIn("plumeria serve", done.stderr)
            self.assertLess(time.monotonic() - begun, harness.limit(5))
        mount.umount()

    def test_names(self):
        long, odd = "x" * 4096, "two\nlines \t\x01 \u00e9"
        for name in (long, odd):
            self.holder("exclusive", name, "sleep 100", "--table", "names")
        self.holder("shared", os.fsdecode(b"\xff"), "sleep 100", "--table", "bytes")
        self.assertEqual({lock["name"] for lock in self.locks("--table", "names")}, {long, odd})
        self.assertEqual([lock["name"] for lock in self.locks("--table", "bytes")], ["\ufffdxff"])
        self.assertIn("bytes/", run(PLUMERIA, "locks", "--store", self.server.address).stdout)

    @harness.slow
    def test_a_killed_holder(self):
        mark = self.world.directory / "mark"
        holder = self.holder("exclusive", "n", f"sh -c 'echo $$ >{mark}; exec sleep 100'")
        self.eventually(lambda: mark.exists() and mark.read_text().strip(), 10, "it runs")
        waiter = self.waiter("exclusive", "n", "true")
        self.assertIn("waits exclusive", self.who("n"))
        self.assertIn("asked to release it", self.who("n"))
        holder.kill()
        began = time.monotonic()
        fence = int(waiter.stdout.readline())
        took = time.monotonic() - began
        self.assertGreater(fence, holder.fence)
        self.assertGreater(took, LEASE / 2)  # Nobody knows better than the lease.
        self.assertLess(took, LEASE + 20)
        self.assertFalse(os.path.exists(f"/proc/{int(mark.read_text())}/exe"))
        self.assertEqual(waiter.wait(20), 0)
        self.assertIn("nobody holds it", self.who("n"))

    @harness.slow
    def test_a_revoke_deadline(self):
        server = self.world.serve(self.world.mkfs("strict"), lease=LEASE,
                                  options=("--revoke-deadline", "1"))
        self.environment["PLUMERIA_STORE"] = server.address
        holder, unasked = self.holder("exclusive", "n"), self.holder("exclusive", "other")
        self.assertGreater(self.holder("exclusive", "n", "true").fence, holder.fence)
        self.assertEqual(holder.wait(20), 7)
        for told in (server.messages(), holder.stderr.read()):
            self.assertIn("has not released default/n within the revoke deadline", told)
        self.assertIsNone(unasked.poll())

    def test_a_lost_lease_ends_the_command(self):
        ended = self.world.directory / "ended"
        holder = self.holder("exclusive", "n", f"sh -c 'trap \"touch {ended}; exit 0\" TERM; "
                                               "while :; do sleep 0.1; done'")
        holder.send_signal(signal.SIGSTOP)
        self.addCleanup(holder.send_signal, signal.SIGCONT)
        other = self.holder("exclusive", "n", "true")
        self.assertGreater(other.fence, holder.fence)
        holder.send_signal(signal.SIGCONT)
        self.assertEqual(holder.wait(30), 7)
        self.assertIn("is lost", holder.stderr.read())
        self.assertTrue(ended.exists())

    def test_a_lost_lease_ends_all_that_was_started(self):
        mark = self.world.directory / "marks"
        deaf = f"(trap '' TERM; setsid sh -c 'echo $$ >>{mark}; exec sleep 100')"
        holder = self.holder("exclusive", "n", f"sh -c \"{deaf} & {deaf} & wait\"")
        self.eventually(lambda: mark.exists() and len(mark.read_text().split()) == 2, 10,
                        "they run")
        holder.send_signal(signal.SIGSTOP)
        self.holder("exclusive", "n", "true")
        holder.send_signal(signal.SIGCONT)
        self.assertEqual(holder.wait(30), 7)
        for pid in mark.read_text().split():
            self.assertFalse(os.path.exists(f"/proc/{pid}/fd/0"))

    def holder_with_family(self, name):
        """Returns it, and the IDs of the command, of a child, and of an orphan that has a session
        of its own. They ignore all signals that can be ignored."""
        holder = self.start("exclusive", name, "--", "sh", "-c", """
            trap '' TERM HUP; echo $$; sleep 100 & echo $!
            (setsid sh -c 'echo $$; exec sleep 100' &); wait""")
        return holder, [int(holder.stdout.readline()) for _ in range(3)]

    def assert_next_holder_is_alone(self, name, family):
        done = self.run_lock("exclusive", name, "--", "ps", "-o", "state=", *map(str, family))
        self.assertEqual((done.stdout.replace("Z", "").strip(), done.stderr), ("", ""))

    def test_a_killed_holder_takes_all_that_was_started_with_it(self):
        def kill_guard(holder, _):
            os.kill(int(run("ps", "-o", "pid=", "--ppid", holder).stdout), signal.SIGKILL)
        for kill in os.kill, os.killpg, kill_guard:
            with self.subTest(kill.__name__):
                holder, family = self.holder_with_family(kill.__name__)
                kill(holder.pid, signal.SIGKILL)
                self.assert_next_holder_is_alone(kill.__name__, family)

    def test_a_holder_that_is_killed_while_its_lease_is_in_doubt(self):
        holder, family = self.holder_with_family("n")
        self.server.signal(signal.SIGSTOP)
        try:
            self.eventually(lambda: all(self.state_of(pid) == "T" for pid in family), 30,
                            "all are stopped")
            holder.kill()
        finally:
            self.server.signal(signal.SIGCONT)
        self.assert_next_holder_is_alone("n", family)

    def test_a_holder_that_is_killed_after_its_lost_lease_has_ended_the_command(self):
        holder = self.start("exclusive", "n", "--", "sh", "-c", """
            echo $$; setsid sh -c 'trap "" TERM; echo $$; exec sleep 100' & wait""")
        command, deaf = (int(holder.stdout.readline()) for _ in range(2))
        holder.send_signal(signal.SIGSTOP)
        self.holder("exclusive", "n", "true")
        holder.send_signal(signal.SIGCONT)
        self.eventually(lambda: self.state_of(command) in "Z", 30, "the command has ended")
        holder.kill()
        self.eventually(lambda: self.state_of(deaf) in "Z", 30, "its child has ended")

    def state_of(self, pid):
        """As ps(1) tells it; empty if there is no such process."""
        return run("ps", "-o", "state=", "-p", pid, check=False).stdout.strip()

    def test_a_command_that_ended_after_its_lease_has_not_succeeded(self):
        go = self.world.directory / "go"
        holder = self.holder("exclusive", "n",
                             f"sh -c 'echo $$; until [ -e {go} ]; do sleep 0.05; done'")
        command = int(holder.stdout.readline())
        holder.send_signal(signal.SIGSTOP)
        self.server.kill()  # So that no word about its lease waits for it.
        self.server = self.world.serve(self.server.store, lease=LEASE, port=self.server.port)
        self.holder("exclusive", "n", "true")
        go.touch()
        self.eventually(lambda: self.state_of(command) == "Z", 10, "the command has ended")
        holder.send_signal(signal.SIGCONT)
        self.assertEqual(holder.wait(30), 7)

    def test_a_signal_ends_a_command_that_is_stopped(self):
        holder = self.holder("exclusive", "n", "sh -c 'echo $$; exec sleep 100'")
        command = int(holder.stdout.readline())
        self.server.kill()
        self.eventually(lambda: self.state_of(command) == "T", 2 * LEASE, "the command is stopped")
        holder.terminate()
        self.assertEqual(holder.wait(10), 128 + signal.SIGTERM)
        self.assertEqual(self.state_of(command), "")

    def test_what_a_command_leaves_running_is_not_left_stopped(self):
        go = self.world.directory / "go"
        holder = self.holder("exclusive", "n", "sh -c 'sleep 100 >/dev/null 2>&1 & echo $!; "
                                               f"until [ -e {go} ]; do sleep 0.01; done'")
        left = int(holder.stdout.readline())
        self.addCleanup(os.kill, left, signal.SIGKILL)
        self.server.kill()
        go.touch()
        self.assertEqual(holder.wait(LEASE + 10), 0)
        self.assertEqual(self.state_of(left), "S")

    @harness.timed
    def test_a_command_stands_still_while_its_lease_is_not_renewed(self):
        holder = self.holder("exclusive", "n", "sh -c 'echo $$; exec sleep 100'")
        command = int(holder.stdout.readline())
        self.server.signal(signal.SIGSTOP)
        self.eventually(lambda: self.state_of(command) == "T", 2 * LEASE, "the command is stopped")
        self.server.signal(signal.SIGCONT)
        self.eventually(lambda: self.state_of(command) == "S", 2 * LEASE, "the command goes on")
        self.assertEqual(self.run_lock("exclusive", "n", "--try", "--", "true").returncode, 3)

    @harness.slow
    def test_bench(self):
        parts = json.loads(run(PLUMERIA, "bench", "lock", self.server.address, "--count", 200,
                               "--json").stdout)["parts"]
        self.assertEqual(len(parts), 5)
        for part in parts:
            self.assertGreater(part["per_second"], 0, part)
            self.assertLessEqual(part.get("p50_us", 0), part.get("p99_us", 0), part)
        self.eventually(lambda: not self.locks(), 3 * LEASE + 20, "its locks have gone")

    def test_a_server_that_comes_back(self):
        holder = self.holder("exclusive", "n", "sleep 8")
        waiter = self.waiter("shared", "n", "true")
        self.server.kill()
        time.sleep(LEASE)  # It is suspended meanwhile.
        self.server = self.world.serve(self.server.store, lease=LEASE, port=self.server.port)
        self.eventually(lambda: self.lock("n")["holders"], 30, "the holder has reported")
        self.assertEqual(self.lock("n")["name"], "n")
        self.assertEqual(holder.wait(60), 0)
        self.assertGreater(int(waiter.stdout.readline()), holder.fence)
        self.assertEqual(waiter.wait(30), 0)


if __name__ == "__main__":
    harness.main()
