#!/usr/bin/env python3
"""A user's marked files change at random, among snapshots, waits, losses and backups, while a
stranger looks for the marks everywhere. harness/marked_tree.py is the judge.

Root makes the same searches, and must find something in each place. What root is shown must be
text. PLUMERIA_ROUNDS is the number of snapshots.
"""
import collections
import contextlib
import fcntl
import json
import os
import re
import signal
import stat
import subprocess
import unicodedata
import urllib.error
import urllib.parse

import harness
from harness import PLUMERIA, run, web, wire
from harness.marked_tree import (
    ALICE,
    HOSTILE,
    MARKUP,
    NEW_LINE,
    STAFF,
    STRANGER,
    XATTR,
    MarkedTree,
    marks_in,
    verdict,
)

ROUNDS = int(os.environ.get("PLUMERIA_ROUNDS", "3"))
entered = {}  # In a user's process: a descriptor of each directory that it has once reached.


def become(uid, *groups):
    "".encode("idna")  # Sockets need this codec, and Python may lie where the user cannot load it.
    os.setgroups(groups)
    os.setgid(uid)
    os.setuid(uid)
    for name in set(os.environ) - {"PATH", "PLUMERIA_RUN"}:
        del os.environ[name]


def look_at(path, kind):
    """{look: what it gives}, without the looks that are refused."""
    def content():
        if kind == "file":
            with open(path, "rb") as file:
                return file.read()
        return os.readlink(path) if kind == "link" else sorted(os.listdir(path))

    def status():
        found = os.lstat(path)
        return stat.S_IMODE(found.st_mode), found.st_uid

    looks = {"stat": status, "content": content}
    if kind != "link":
        looks["note"] = lambda: os.getxattr(path, XATTR)
    seen = {}
    for name, look in looks.items():
        with contextlib.suppress(PermissionError):
            seen[name] = look()
    return seen


def look_at_tree(root, state):
    return {number: look_at(root + b"/" + state.path(number), node.kind)
            for number, node in state.items()}


def look_from_inside(root, state):
    """Like look_at_tree(), from the directories that this process has entered at any time."""
    seen = {}
    for number, node in state.items():
        if node.kind == "directory" and (root, number) not in entered:
            with contextlib.suppress(PermissionError):
                path = root + b"/" + state.path(number) + b"/."
                entered[root, number] = os.open(path, os.O_PATH)
        if (root, node.parent) in entered:
            os.fchdir(entered[root, node.parent])
            seen[number] = look_at(node.name, node.kind)
    os.chdir("/")
    return seen


def command(program, *words, stream=b""):
    """`program` is a descriptor, because its directory may be closed to the user."""
    return subprocess.run([f"/proc/self/fd/{program}", *words], pass_fds=[program], input=stream,
                          capture_output=True, timeout=60, check=False)


def fetch(url):
    """The type of the answer, and its body."""
    try:
        response = web.opener.open(url, timeout=30)
    except urllib.error.HTTPError as error:
        response = error
    with response:
        return f"HTTP {response.headers.get_content_type()}\n".encode() + response.read()


def search(program, commands, files, sockets, urls, mounts):
    """{(place, source): all that this process gets from it}."""
    found = {}
    for words in commands:
        done = command(program, *words)
        found["commands", repr(words)] = done.stdout + done.stderr
    for place, path in files:
        with contextlib.suppress(PermissionError, FileNotFoundError), open(path, "rb") as file:
            found[place, str(path)] = file.read()
    for address in sockets:
        for question in "status", "locks", "cluster", "losses":
            with contextlib.suppress(OSError), contextlib.closing(wire.Client(address, None)) as to:
                asked = {"ask": question, "refresh": True, "quotas": True, "acknowledge": False}
                found["sockets", f"{question} at {address}"] = to.exchange(
                    wire.ADMIN, json.dumps(asked).encode())
    for place, url in urls:
        found[place, url] = fetch(url)
    for mount in mounts:
        found["status attribute", str(mount)] = os.getxattr(mount, "system.plumeria.status")
    return found


def lock(path):
    fd = os.open(path, os.O_RDONLY)
    fcntl.flock(fd, fcntl.LOCK_EX)
    return fd


def write_and_keep_open(path):
    os.write(os.open(path, os.O_WRONLY), b"lost")


def why_no_text(data):
    text = data.decode(errors="surrogateescape")
    odd = {one for one in text if unicodedata.category(one) in ("Cc", "Cf", "Cs")} - {"\n"}
    if odd:
        return f"it has {sorted(odd)}"
    if NEW_LINE in data:
        return "a name begins a line"
    return "a name is markup" if b"text/html" in data and MARKUP in data else None


class Leaks(harness.Case):
    seconds = 120 + 60 * ROUNDS

    def setUp(self):
        super().setUp()
        self.addCleanup(os.umask, os.umask(0o022))
        self.top = self.world.directory
        for directory in self.top.parent, self.top:
            directory.chmod(0o755)
        self.program = self.open(PLUMERIA, os.O_RDONLY)
        self.rng = harness.seeded()
        self.findings = collections.defaultdict(list)  # by kind
        self.verdicts = collections.Counter()
        self.snapshots = {}
        self.start_daemons()
        self.stranger, self.alice = self.user(STRANGER, STAFF), self.user(ALICE)
        self.tree = MarkedTree([bytes(self.a), bytes(self.b)], self.rng)
        self.addCleanup(self.tree.close)
        self.make_vault()

    def start(self, name, *words):
        """Only a daemon in the background makes a log of its own. Returns what it prints."""
        self.logs[name] = self.top / f"{name}.log"
        return run(PLUMERIA, *words, "--log", self.logs[name], "--pid-file",
                   self.top / f"{name}.pid").stdout

    def start_daemons(self):
        self.world.cleanups.append(lambda: harness.clean_up_after_death(self.top))
        self.logs, self.metrics = {}, [web.free_address() for _ in range(3)]
        store, self.address = self.world.mkfs("store", "--log-size", "1M"), web.free_address()
        self.start("server", "lockd" if harness.ON_A_POOL else "serve", store,
                   "--listen", self.address, "--metrics", self.metrics[0])
        self.store = store if harness.ON_A_POOL else self.address
        self.a, self.b = self.top / "a", self.top / "b"
        options = "separate,nosyncfs" + ",idmap" * harness.SURVIVE  # See harness.stops_daemons().
        for mount, metrics in zip((self.a, self.b), self.metrics[1:]):
            mount.mkdir()
            self.start(mount.name, "mount", self.store, mount, "-o", options, "--metrics", metrics)
        self.daemon_of_a = int((self.top / "a.pid").read_text())
        said = self.start("dashboard", "dashboard", self.store, "--listen", web.free_address())
        self.dashboard = urllib.parse.urlsplit(re.search(r"http://\S+", said)[0])

    def user(self, uid, *groups):
        hands = self.hands()
        hands.do(become, uid, *groups)
        return hands

    def make_vault(self):
        """Files that are never open to the stranger, for waits, losses and a quota."""
        def name():
            return os.fsdecode(self.tree.name(len(HOSTILE)))

        directory = f"vault/{name()}"
        (self.a / "vault").mkdir(0o700)
        (self.a / directory).mkdir()
        self.awaited, self.lost, self.large = (f"{directory}/{name()}" for _ in range(3))
        for path, size in (self.awaited, 9), (self.lost, 9), (self.large, 1 << 20):
            (self.a / path).write_bytes(b"x" * size)
        run("chown", "-R", f"{ALICE}:{ALICE}", self.a / "vault")
        self.vault_marks = marks_in(os.fsencode(self.awaited + self.lost + self.large))
        self.expect_text("quota set", self.command("quota", "set", self.a / directory,
                                                   "--bytes", "1G").stdout)

    def command(self, *words, stream=b""):
        done = command(self.program, *words, stream=stream)
        self.assertEqual(done.returncode, 0, (words, done.stderr))
        return done

    def expect_text(self, source, data, place="commands"):
        if reason := why_no_text(data):
            self.findings[f"no text in {place}"].append(f"{source}: {reason}")

    def judge(self, where, then, seen, must_see):
        for number, looks in seen.items():
            for look, value in then.shown(number).items():
                must = verdict(then, self.tree.now, number, look)
                if then is not self.tree.now and verdict(then, then, number, look):
                    self.verdicts[must] += 1
                what = f"{look} of {then[number].kind} {then.path(number)}"
                if look in looks and must is False:
                    self.findings[f"leak in {where}"].append(what)
                elif looks.get(look) != value and must and must_see:
                    self.findings[f"refused or wrong in {where}"].append(what)

    def search_trees(self):
        """Root goes first, and so fills the kernel's caches for the stranger."""
        mount = bytes(self.rng.choice((self.a, self.b)))
        now = self.tree.now
        for name, then in [(None, now), *self.snapshots.items()]:
            root = mount + f"/.snapshots/{name}".encode() if name else mount
            self.assertEqual(look_at_tree(root, then), {one: then.shown(one) for one in then})
            self.judge(".snapshots" if name else "the tree", then,
                       self.stranger.do(look_at_tree, root, then), must_see=True)
            if name:
                self.judge("working directories in .snapshots", then,
                           self.stranger.do(look_from_inside, root, then), must_see=False)
            for number, looks in self.alice.do(look_at_tree, root, then).items():
                if all(then[one].uid == ALICE for one in (number, *then.above(number))):
                    self.assertEqual(looks, then.shown(number), "the owner gets it back")

    def back_up(self, name, base):
        state, copy = self.snapshots[name], self.top / "copy"
        for since in {None, base}:
            kind = "incremental" if since else "full"
            stream = self.command("snapshot", "send", self.a, name,
                                  *(("--since", since) if since else ())).stdout
            sent = marks_in(stream)
            new = state.marks() - (self.snapshots[since].marks() if since else set())
            self.assertTrue(new and new <= sent, f"the {kind} stream can be searched")
            self.findings[f"leak in {kind} streams"] += [
                f"{mark} in {name}" for mark in sorted(sent - state.marks() - self.vault_marks)]
            target = copy if since == base else self.top / f"copy-of-{name}"
            self.command("snapshot", "receive", target, stream=stream)
            mount = harness.Mount(self.world, target, "received", "-o", f"snapshot={name}")
            self.assertEqual(look_at_tree(bytes(mount.path), state),
                             {one: state.shown(one) for one in state}, f"after the {kind} stream")
            mount.umount()

    def lose_a_write(self):
        """The mount may write it back before it is stopped. Then the loss is tried again."""
        self.tree.close()  # Each new process would wait for the stopped mount to close them.
        for _ in range(10):
            for mount in self.a, self.b:
                self.command("sync", mount)
            lease = self.world.status(self.a)["mount"]["lease"]["number"]
            joins = self.logs["a"].read_bytes().count(b"joined again")
            writer = self.user(ALICE)
            writer.do(write_and_keep_open, self.a / self.lost)
            os.kill(self.daemon_of_a, signal.SIGSTOP)
            run(PLUMERIA, "evict", "--now", lease, "--store", self.store)
            was_written = (self.b / self.lost).read_bytes().startswith(b"lost")
            (self.b / self.lost).write_bytes(b"overruled")
            os.kill(self.daemon_of_a, signal.SIGCONT)
            self.eventually(lambda n=joins: self.logs["a"].read_bytes().count(b"joined again") > n,
                            60, "the mount has noticed")
            writer.kill()
            if not was_written:
                return
        self.fail("no write was lost")

    @contextlib.contextmanager
    def a_long_wait(self):
        def reports():
            return sum(log.read_bytes().count(mark) for log in self.logs.values())

        mark = max(marks_in(os.fsencode(self.awaited)))
        holder, waiter, before = self.user(ALICE), self.user(ALICE), reports()
        holder.do(lock, self.a / self.awaited)
        waiter.begin(lock, self.b / self.awaited)
        self.eventually(lambda: reports() > before, 60, "the wait is logged")
        yield
        holder.kill()
        waiter.result()
        waiter.kill()

    def places(self, dashboard):
        """The arguments of search()."""
        mounts = self.a, self.b
        targets = (*mounts, self.store)
        questions = [(*words, target) for target in targets for words in (
            ("status",), ("locks",), ("who", "--store"), ("snapshot", "list"),
            ("top", "--count", "1", "--interval", "100ms"))]
        questions += [(*words, self.a) for words in (("quota", "list"), ("who",))]
        commands = [(*words, *form) for words in questions for form in ((), ("--json",))]
        files = [("logs", log) for log in self.logs.values()]
        sockets = [self.address]
        for directory, below, names in os.walk(self.top):
            below[:] = [one for one in below if self.top / one not in mounts and "copy" not in one]
            for path in (os.path.join(directory, name) for name in names):
                status = os.lstat(path)
                if stat.S_ISSOCK(status.st_mode):
                    sockets.append(f"unix:{path}")
                elif status.st_size < 8 << 20 and not path.endswith(".log"):
                    files.append(("host files", path))
        files += [("host files", note) for note in harness.notes_of(self.daemon_of_a)]
        urls = [("metrics", f"http://{one}/metrics") for one in self.metrics]
        urls += [("dashboard", dashboard._replace(path=dashboard.path + page).geturl())
                 for page in ("", "state.json")]
        return self.program, [*commands, ("sync", self.a)], files, sockets, urls, mounts

    def search_everything_else(self):
        def has_a_mark():
            return marks_in(fetch(self.dashboard.geturl()))

        self.eventually(has_a_mark, 60, "the dashboard shows the wait")
        self.eventually(lambda: "plumeria_quota" in web.metrics_text(self.metrics[0]), 60,
                        "the metrics have the quota")
        secrets = re.findall(rb"\w{16,}", self.dashboard.geturl().encode())
        self.stranger.begin(search, *self.places(self.dashboard._replace(path="/", query="")))
        found = self.stranger.result(120)
        for (place, source), data in found.items():
            if marks_in(data) or any(one in data for one in secrets):
                self.findings[f"leak in {place}"].append(source)
        for place, sign in (("commands", b"lease"), ("sockets", b"lease"), ("dashboard", b"HTTP"),
                            ("metrics", b"plumeria_quota"), ("status attribute", b"lease")):
            if place == "sockets" and harness.ON_A_POOL:
                continue  # Its coordinator answers nobody who lacks the store's keys.
            self.assertTrue(any(sign in data for (at, _), data in found.items() if at == place),
                            f"the stranger has reached the {place}")
        found = search(*self.places(self.dashboard))
        self.assertLessEqual({"commands", "logs", "host files", "sockets", "dashboard"},
                             {place for (place, _), data in found.items() if marks_in(data)})
        self.assertIn(max(marks_in(os.fsencode(self.lost))),
                      found["commands", repr(("sync", self.a))])
        for (place, source), data in found.items():
            if place not in ("host files", "sockets"):
                self.expect_text(source, data, place)

    def report_damage(self, name):
        copy = self.top / "copy"
        for segment in copy.glob("segments/*/8*"):
            os.truncate(segment, 0)
        for words in (("scrub", copy), ("scrub", copy, "--json"),
                      ("snapshot", "send", copy, name, "--force")):
            done = command(self.program, *words)
            said = done.stderr + (b"" if "send" in words else done.stdout)
            self.assertIn(max(marks_in(os.fsencode(self.large))), said, words)
            self.expect_text(words, said)

    def test_a_stranger_finds_no_mark_and_names_stay_text(self):
        base, troubled = None, self.rng.randrange(ROUNDS)
        for number in range(ROUNDS):
            name = f"s{number}"
            self.command("snapshot", "create", self.rng.choice((self.a, self.b)), name)
            self.snapshots[name] = self.tree.snapshot()
            self.search_trees()
            self.tree.change()
            self.search_trees()
            self.back_up(name, base)
            base = name
            if number == troubled:
                self.lose_a_write()
                with self.a_long_wait():
                    self.search_everything_else()
        self.report_damage(base)
        self.assertTrue(self.verdicts[True] and self.verdicts[False], "files were open and closed")
        report = [f"{kind}, {len(found)} times: {found[:4]}"
                  for kind, found in sorted(self.findings.items()) if found]
        if report:
            self.fail("\n" + "\n".join(report))


if __name__ == "__main__":
    harness.main()
