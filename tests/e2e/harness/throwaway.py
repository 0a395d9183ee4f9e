"""A machine to be thrown away: what a manual tells to do can be done on it to the letter.

    machine = Machine(world)
    machine.sh("plumeria mkfs /srv/store; plumeria mount /srv/store /mnt")

It is this machine with a layer of memory over its disk, and with processes, mounts, addresses and
ports of its own; `plumeria` is on its PATH. Nothing that is done there is seen outside, and all of
it is gone with the world.
"""
import os
import pathlib
import re
import subprocess

from harness import PLUMERIA, TREE

PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
# What it runs is no argument: some commands end processes by what their command lines say.
SHELL = ["bash", "-ec", """trap 'echo "failed: $BASH_COMMAND"' ERR; cd; eval "$(cat)" """]
EMPTY = ("/mnt", "/run", "/srv", "/var/tmp")  # at first
SETUP = pathlib.Path(__file__).with_suffix(".sh")


def section(document, title):
    """The text below a "## " heading of a document in the tree, up to the next such heading."""
    text = (TREE / document).read_text(encoding="utf-8")
    return re.search(rf"(?ms)^## {title}\n(.*?)(^## |\Z)", text)[1]


def blocks(text):
    """The indented blocks of a text: the commands that a reader types."""
    return [re.sub("(?m)^    ", "", block) for block in re.findall(r"(?m)(?:^    .*\n)+", text)]


class Machine:
    def __init__(self, world, name="machine"):
        self.directory = world.directory / name
        self.directory.mkdir()
        self.first = subprocess.Popen(
            ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", SETUP,
             self.directory, TREE],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True)
        world.cleanups.append(self.close)
        assert self.first.stdout.readline() == b"ready\n"
        children = f"/proc/{self.first.pid}/task/{self.first.pid}/children"
        self.pid = pathlib.Path(children).read_text(encoding="utf-8").strip()
        self.variables = {"PATH": f"{PATH}:{os.path.dirname(PLUMERIA)}", "HOME": "/root",
                          "LC_ALL": "C.UTF-8"}

    def sh(self, script, timeout=60, check=True):
        """Runs lines of bash on it until a command fails; returns what they print, errors too."""
        with subprocess.Popen(
                ["nsenter", "--target", self.pid, "--mount", "--net", "--pid", "chroot",
                 self.directory / "root", *SHELL], env=self.variables, text=True,
                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as shell:
            try:
                said = shell.communicate(script, timeout)[0]
            except subprocess.TimeoutExpired:
                self.close()
                raise AssertionError(f"not within {timeout} s: {script}\n"
                                     f"{shell.communicate()[0]}") from None
        if check and shell.returncode != 0:
            raise AssertionError(f"{script}\nexit {shell.returncode}\n{said}")
        return said

    def processes(self):
        """The command lines of all that run on it."""
        lines = self.sh("ps -e -o args=").splitlines()
        return [line for line in lines if not line.startswith(("/bin/sh " + str(SETUP), "cat",
                                                               "bash -ec", "ps -e"))]

    def changes(self):
        """Files that are there but not outside, or are not what they are outside."""
        roots = {str(self.directory / "upper"): pathlib.Path("/"),
                 str(self.directory / "tree"): TREE}
        roots |= {f"{self.directory}/root{path}": pathlib.Path(path) for path in EMPTY}
        listed = subprocess.run(
            ["nsenter", "--target", self.pid, "--mount", "find", *roots, "-xdev", "-mindepth", "1",
             "-printf", "%y %H %P\\0"],
            stdout=subprocess.PIPE, check=True, timeout=60).stdout.decode().split("\0")
        found = []
        for line in filter(None, listed):
            kind, directory, name = line.split(" ", 2)
            path = roots[directory] / name
            if path in (TREE, *TREE.parents):  # It may lie below one of those that are empty.
                continue
            # A directory has a layer, too, when something in it has changed.
            if kind != "d" or str(roots[directory]) in EMPTY or not path.is_dir():
                found.append(str(path))
        return sorted(found)

    def close(self):
        """Ends all that runs on it; its mounts go with the last process."""
        self.first.kill()
        self.first.communicate()
