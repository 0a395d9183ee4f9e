#!/usr/bin/env python3
"""What all commands have in common: help, durations, signals, and errors with one reason. The
commands are taken from the program's help, so a new one cannot be forgotten."""
import collections
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import time

import harness
from harness import NOBODY, PLUMERIA, run
from harness.command_list import commands, help_of

AS_NOBODY = ("setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups")
# How to make each command wait for a server that is stopped. {mount} is a mount of it with unsynced
# changes, and {point} is an empty directory.
WAITING = {
    "bench": "{mount} --quick",
    "bench lock": "{server} --count 10",
    "cert revoke": "{server} 0123456789abcdef",
    "dashboard": "{server} --listen 127.0.0.1:0 --foreground",
    "evict": "1 --store {server}",
    "fsck": "{server} --snapshot monday",
    "lock": "exclusive name --store {server} -- true",
    "lockd": "{server} --foreground",
    "locks": "{server}",
    "mount": "{server} {point} --log {point}.log",
    "quota list": "{mount}",
    "quota remove": "{mount}",
    "quota set": "{mount} --bytes 1G",
    "quota show": "{mount}",
    "scrub": "{server}",
    "snapshot create": "{mount} tuesday",
    "snapshot delete": "{server} monday",
    "snapshot list": "{mount}",
    "snapshot mount": "{server} monday {point} --foreground",
    "snapshot send": "{server} monday",
    "status": "{server}",
    "sync": "{mount}",
    "top": "{server}",
    "upgrade": "{server}",
    "who": "name --store {server}",
}
# These talk to no server of a store; `umount` has a test of its own below.
NOT_WAITING = {"cert", "cert init", "cert issue", "cert list", "destroy", "discover", "help",
               "logdump", "mkfs", "serve", "snapshot", "snapshot receive", "snapshot rollback",
               "umount", "version", "coordinator", "coordinator move", "cert renew", "quota"}


class Words(harness.Case):
    def test_help_explains_every_command(self):
        for command in ["", *commands()]:
            self.assertEqual(run(PLUMERIA, "help", *command.split()).stdout, help_of(command))
        for words in (["nonsense"], ["snapshot", "nonsense"]):
            done = run(PLUMERIA, "help", *words, check=False)
            self.assertEqual((done.returncode, done.stdout), (2, ""))
            self.assertIn("unknown command nonsense", done.stderr)

    @harness.not_on_a_pool("an address")
    def test_commands_work_in_a_deleted_directory(self):
        at, gone = self.world.serve(self.world.mkfs()).address, self.world.directory / "gone"
        gone.mkdir()
        done = run("sh", "-ec", 'rmdir "$PWD"; "$0" status $1; "$0" snapshot list $1; "$0" top $1;'
                   '"$0" who name --store $1; ! "$0" lockd $1 --log log', PLUMERIA, at, cwd=gone)
        self.assertIn("deleted-working-directory/log", done.stderr)

    def test_an_argument_may_be_named_like_a_command(self):
        store, names = self.world.mkfs(), ["upgrade", "version", "list"]
        for name in names:
            run(PLUMERIA, "snapshot", "create", store, name)
        listed = run(PLUMERIA, "snapshot", "list", store).stdout.splitlines()
        self.assertEqual([line.split()[-1] for line in listed], names)

    @harness.slow
    @harness.not_on_a_pool("a directory")
    def test_the_loser_of_two_mkfs_leaves_the_store_alone(self):
        """The loser is stopped when it has found the directory empty."""
        store, trace = self.world.directory / "store", self.world.directory / "trace"
        trace.touch()
        with subprocess.Popen(["strace", "-o", trace, "-P", store, "-e", "trace=close",
                               "--inject=close:signal=STOP:when=1", PLUMERIA, "mkfs", store],
                              stderr=subprocess.PIPE, text=True, start_new_session=True) as loser:
            try:
                self.eventually(lambda: "stopped by" in trace.read_text(), 30, "it is stopped")
                self.world.mkfs()
            finally:
                os.killpg(loser.pid, signal.SIGCONT)
            self.assertIn("segments", loser.communicate()[1])
        self.world.fsck(store)

    def mistake(self, *words):
        """The message for wrong arguments, which are given in the test's directory."""
        done = run(PLUMERIA, *words, cwd=self.world.directory, check=False)
        self.assertEqual((done.returncode, done.stdout), (2, ""), done)
        return done.stderr

    def test_every_help_fits_a_terminal_and_has_no_notation_of_the_parser(self):
        for command in ["", *commands()]:
            text = help_of(command)
            self.assertEqual([line for line in text.splitlines() if len(line) > 80], [], command)
            self.assertNotRegex(text, r"Excludes:|Needs:|INT\b|REQUIRED|:\{|Positionals", command)
        groups = re.findall(r"(?m)^(.*):\n  [a-z]+ {2,}[A-Z]", help_of(""))
        self.assertGreater(len(groups), 4)
        self.assertEqual(len(groups), len(set(groups)))

    def test_an_unknown_command_is_named_and_the_known_ones_are_listed(self):
        below = collections.defaultdict(set)
        for command in commands():
            *above, name = command.split()
            below[tuple(above)].add(name)
            self.assertRegex(self.mistake(*above, name.title()),
                             rf"unknown command {name.title()}.*; did you mean {name}\?")
        del below["bench",]  # Its first word can also be a directory.
        for group, names in below.items():
            for words in ([], ["nonsense"], ["nonsense", "--help"], ["nonsense", "--json", "x"]):
                message = self.mistake(*group, *words)
                self.assertIn("unknown command nonsense\n" if words else "is required", message)
                self.assertLessEqual(names, set(re.findall(r"\w+", message)), group)
        self.assertIn("unknown command ls; did you mean list?", self.mistake("snapshot", "ls"))
        self.assertIn("unknown command stauts; did you mean status?", self.mistake("stauts"))

    def test_an_unknown_option_is_named_before_what_is_missing(self):
        for command in ["", *commands()]:
            message = self.mistake(*command.split(), "--hlep")
            self.assertRegex(message, r"unknown option --hlep.*; did you mean --help\?")
            self.assertIn(" ".join(["see plumeria", *command.split(), "--help"]), message)

    def test_an_address_does_not_become_a_directory(self):
        here = self.world.directory
        run(PLUMERIA, "cert", "init", here / "ca")
        store = self.world.mkfs()
        run(PLUMERIA, "snapshot", "create", store, "monday")
        before = set(os.listdir(here))
        for address in ("disk1:7411", "[::1]:7411", "192.0.2.1", "disk1:/srv/store", "unix:socket",
                        "unix:/run/socket", "nfs://disk1/store"):
            for command in ("mkfs", "cert init", "cert issue ca"):
                self.assertIn(f"./{address}", self.mistake(*command.split(), address))
            for command in ("serve", "fsck", "logdump"):
                self.assertIn("is an address", self.mistake(command, address))
            done = run("sh", "-c", '"$0" snapshot send "$1" monday | "$0" snapshot receive "$2"',
                       PLUMERIA, store, address, cwd=here, check=False)
            self.assertIn("is an address", done.stderr)
        self.assertEqual(set(os.listdir(here)), before)
        run(PLUMERIA, "mkfs", "./disk1:7411", cwd=here)

    def test_a_certificate_is_an_administrators_only_on_request(self):
        here = self.world.directory
        run(PLUMERIA, "cert", "init", here / "ca")
        made = run(PLUMERIA, "cert", "issue", here / "ca", here / "node", "--json").stdout
        self.assertEqual(json.loads(made)["rights"], "read-write")
        self.assertIn("--rights read-only", self.mistake("cert", "issue", "ca", "tls", "read-only"))
        for name, options, rights in (("server", (), "administrator"),
                                      ("named", ("--rights", "read-write"), "read-write")):
            done = run(PLUMERIA, "cert", "issue", here / "ca", here / name, "disk1", "--json",
                       *options)
            self.assertEqual(json.loads(done.stdout)["rights"], rights)
            self.assertEqual("a server's certificate" in done.stderr, not options)

    def test_every_size_takes_fractions_and_large_units(self):
        options = 0
        for command in commands():
            for option in re.findall(r"(?m)^  (--\S+) (?:SIZE|BYTES)", help_of(command)):
                options += 1
                good, large, bad = (self.mistake(*command.split(), option, value, "--nonsense")
                                    for value in ("0.5K" if "inode" in option else "1.5G",
                                                  "99999P", "1,5G"))
                self.assertNotIn(option, good, command)
                self.assertIn("is too large", large, command)
                self.assertIn("is not a size", bad, command)
        self.assertGreater(options, 6)

    def test_a_size_means_what_it_says(self):
        mount = self.world.mount(self.world.mkfs(), "m", "-o", "cache-size=12.5M")
        self.assertIn("of 12.5 MiB used", run(PLUMERIA, "status", mount.path).stdout)
        os.mkdir(mount / "d")
        for limits, expected in ((("1P", "1.5k"), (2**50, 1500)), (("1.5G", "010"), (3 << 29, 10))):
            quota = json.loads(run(PLUMERIA, "quota", "set", mount / "d", "--bytes", limits[0],
                                   "--inodes", limits[1], "--json").stdout)
            self.assertEqual((quota["bytes_limit"], quota["inodes_limit"]), expected)

    def test_a_leading_zero_does_not_make_a_number_octal(self):
        run(PLUMERIA, "mount", "--fake", "store", "point", "--nice", "09")
        self.assertIn("not between", self.mistake("mount", "store", "point", "--nice", "020"))

    @harness.not_on_a_pool("a server")
    def test_the_path_of_a_socket_may_be_relative(self):
        """The daemons go into the background, and so leave their working directory."""
        here, store = self.world.directory, self.world.mkfs()
        (here / "point").mkdir()

        def start(name, *words, cwd=here):
            pid_file = here / f"{name}.pid"
            run(PLUMERIA, name, *words, "--pid-file", pid_file, "--log", here / "log", cwd=cwd)
            self.addCleanup(self.eventually, lambda: not pid_file.exists(), 60, f"{name} ends")
            self.addCleanup(os.kill, int(pid_file.read_text()), signal.SIGTERM)
        start("serve", store, "--listen", "unix:server")
        start("lockd", "unix:../server", "--listen", "unix:../member", cwd=here / "point")
        start("mount", "unix:./server", "point")
        start("dashboard", "unix:server", "--listen", "127.0.0.1:0")
        self.assertTrue((here / "server").is_socket() and (here / "member").is_socket())
        self.assertIn(f"unix:{here}/server ", pathlib.Path("/proc/self/mounts").read_text())
        (here / "point/file").write_text("x")
        run(PLUMERIA, "status", "unix:../server", cwd=here / "point")
        run(PLUMERIA, "lock", "shared", "name", "--store", "unix:server", "--", "true", cwd=here)
        for command in (("serve", store, "--listen"), ("status",)):
            self.assertRegex(self.mistake(*command, "unix:" + "s" * 100), f"{here}/s+ .* 107")

    def test_every_duration_takes_units(self):
        options = 0
        for command in commands():
            text = help_of(command)
            self.assertNotRegex(text, r"(?m)^  --\S+ (SECONDS|FLOAT)")
            for option in re.findall(r"(?m)^  (--\S+) DURATION", text):
                options += 1
                # The value is converted before anything else is checked, and nothing runs.
                good, bad = (run(PLUMERIA, *command.split(), option, value, "--nonsense",
                                 check=False).stderr for value in ("2s", "2x"))
                self.assertNotIn(option, good, command)
                self.assertIn("is not a duration", bad, command)
        self.assertGreater(options, 20)

    @harness.not_on_a_pool("a server")
    def test_a_duration_means_what_it_says(self):
        store = self.world.mkfs("store", "--lease", "1m30s")
        self.assertEqual(self.world.status(store)["store"]["lease_ms"], 90_000)
        mount = self.world.mount(self.world.serve(store, lease="20500ms"), "m")
        self.assertEqual(mount.status()["mount"]["lease"]["duration_ms"], 20_500)

    @harness.not_on_a_pool("certificates")
    def test_an_error_has_one_reason(self):
        here = self.world.directory
        for authority, machine in (("ca", "server"), ("other", "stranger")):
            run(PLUMERIA, "cert", "init", here / authority)
            run(PLUMERIA, "cert", "issue", here / authority, here / machine, "127.0.0.1",
                "--rights", "administrator")
        store = self.world.mkfs()
        server = self.world.serve(store, options=("--tls", here / "server"))
        (here / "point").mkdir()
        for reason, *command in (
                ("TLS", "status", server.address, "--tls", here / "stranger"),
                ("TLS", "mount", server.address, here / "point", "--log", here / "log"),
                ("TLS", "snapshot", "list", server.address),
                ("Connection refused", "locks", f"127.0.0.1:{harness.free_port()}"),
                ("inside one another", "mount", store, store),
                ("not in a Plumeria file system", "sync", here)):
            message = run(PLUMERIA, *command, check=False).stderr
            self.assertIn(reason, message)
            self.assertNotRegex(message, "not reachable|invalid argument|input/output error")


@harness.stops_daemons
@harness.not_on_a_pool("a server that is stopped")
class Outage(harness.Case):
    def setUp(self):
        super().setUp()
        self.server = self.world.serve(self.world.mkfs(), lease=2)
        self.mount = self.world.mount(self.server, "m")
        os.makedirs(self.mount / "d/e")

    def stop_server(self):
        self.server.signal(signal.SIGSTOP)
        self.eventually(lambda: self.mount.status()["mount"]["lease"]["state"] == "suspended", 10,
                        "the mount notices")

    def start(self, *command, **options):
        process = subprocess.Popen([PLUMERIA, *map(str, command)], stdin=subprocess.DEVNULL,
                                   stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True,
                                   **options)
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        return process

    @harness.timed
    def test_every_command_ends_on_a_signal(self):
        self.assertEqual(set(commands()) - NOT_WAITING, set(WAITING))
        (self.mount / "unsynced").write_text("x")
        self.stop_server()
        point = self.world.directory / "point"
        point.mkdir()
        places = {"server": self.server.address, "mount": self.mount.path, "point": point}
        for number in (signal.SIGINT, signal.SIGTERM):
            waiting = {command: self.start(*command.split(), *arguments.format(**places).split())
                       for command, arguments in WAITING.items()}
            time.sleep(1.5)
            for process in waiting.values():
                process.send_signal(number)
            for command, process in waiting.items():
                with self.subTest(command=command, signal=number):
                    message = process.communicate(timeout=harness.limit(5))[1]
                    # Those that run until they are ended take that for a success.
                    codes = (0,) if command in ("dashboard", "top") else ()
                    if "signal" in message or "stopped" in message:
                        codes += (1,)
                    self.assertIn(process.returncode, (-number, 128 + number, *codes), message)

    @harness.timed
    def test_a_background_job_of_a_script_ends_on_sigint(self):
        self.stop_server()
        waiting = self.start("snapshot", "list", self.server.address, "--timeout", "1h",
                             preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_IGN))
        self.assertIn("trying for", waiting.stderr.readline())
        waiting.send_signal(signal.SIGINT)
        self.assertEqual(waiting.wait(harness.limit(2)), -signal.SIGINT)

    @harness.timed
    def test_a_lock_is_not_kept_for_want_of_a_server(self):
        self.server.stop()
        self.server = self.world.serve(self.server.store, lease=600, port=self.server.port)
        started = self.world.directory / "started"
        holder = self.start("lock", "exclusive", "name", "--store", self.server.address, "--",
                            "sh", "-c", f"touch {started}; exec sleep 600")
        self.eventually(started.exists, 30, "it has the lock")
        self.server.signal(signal.SIGSTOP)
        holder.terminate()
        self.assertEqual(holder.wait(harness.limit(5)), -signal.SIGTERM)

    @harness.timed
    def test_a_mount_ends_unless_that_would_lose_changes(self):
        clean = self.world.mount(self.server, "clean")
        (clean / "synced").write_text("synced")
        run(PLUMERIA, "sync", clean.path)
        with open(self.mount / "unsynced", "wb", buffering=0) as file:
            file.write(b"un")
            self.server.signal(signal.SIGSTOP)
            file.write(b"synced")
        umount = self.start("umount", self.mount.path)
        self.eventually(lambda: str(self.mount.path) not in harness.mount_table(), 10, "unmounted")
        for process in (umount, clean.popen, self.mount.popen):
            process.terminate()
        self.assertEqual(umount.wait(harness.limit(2)), -signal.SIGTERM)
        self.assertEqual(clean.wait(harness.limit(5)), 5)
        self.assertTrue(self.mount.alive())
        self.server.kill()
        self.server = self.world.serve(self.server.store, lease=2, port=self.server.port)
        self.assertEqual(self.mount.wait(), 0)
        again = self.world.mount(self.server, "again")
        for name in ("synced", "unsynced"):
            self.assertEqual((again / name).read_text(), name)

    def test_status_answers_any_user_by_any_path_and_tells_the_truth(self):
        here = self.world.directory
        for directory in (here, here.parent):
            os.chmod(directory, 0o755)
        program = shutil.copy(PLUMERIA, here / "plumeria")
        os.symlink("m/d", here / "link")
        (self.mount / "d/f").touch()
        # A process can stay in a directory that it could not look up any more.
        inside = self.hands()
        inside.do(os.chdir, self.mount / "d")

        def connections():
            found = set()
            for user in ((), AS_NOBODY):
                texts = [run(*user, program, "status", path, "--json").stdout
                         for path in (self.mount.path, here / "link/e")]
                texts.append(inside.do(run, *user, program, "status", "f", "--json").stdout)
                found |= {json.loads(text)["connection"].split(": ")[0] for text in texts}
            return found

        self.assertEqual(connections(), {f"{self.server.address}, connected"})
        self.assertIn("no such file", run(PLUMERIA, "status", self.mount / "x", check=False).stderr)
        self.stop_server()
        self.assertEqual(connections(), {f"{self.server.address}, not connected"})
        self.assertFalse(self.mount.status()["disk"]["connected"])
        self.server.signal(signal.SIGCONT)
        self.eventually(lambda: self.mount.status()["disk"]["connected"], 20, "it is back")


if __name__ == "__main__":
    harness.main()
