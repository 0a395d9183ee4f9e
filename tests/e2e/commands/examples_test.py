#!/usr/bin/env python3
"""Runs the examples of --help and the manual pages on throwaway machines.
Those that name a pool are run by pool/commands_test.py."""
import re

import harness
from harness import PLUMERIA, TREE, run
from harness.throwaway import Machine, blocks, section

CERTIFICATES = """
rm -rf /etc/plumeria; mkdir /etc/plumeria; plumeria cert init /root/ca
plumeria cert issue /root/ca /etc/plumeria/tls 192.0.2.1 192.0.2.2 --rights administrator
"""
STORE = "plumeria mkfs /srv/store\n"
MOUNTED = STORE + "plumeria mount /srv/store /mnt\n"
PROJECT = MOUNTED + "mkdir /mnt/project\n"
LIMITED = PROJECT + "plumeria quota set /mnt/project --bytes 1G"
TWO_SNAPSHOTS = MOUNTED + """
plumeria snapshot create /mnt monday
plumeria snapshot create /mnt tuesday
"""
SERVED = CERTIFICATES + STORE + """
export PLUMERIA_TLS=/etc/plumeria/tls
plumeria serve /srv/store --listen 192.0.2.1:7411
"""
AVAHI = """
mkdir /run/dbus; export DBUS_SYSTEM_BUS_ADDRESS=unix:path=/run/dbus/system_bus_socket
dbus-daemon --system --nosyslog 2>/dev/null; avahi-daemon --daemonize --no-chroot --no-rlimits
"""
# What must have been done before the examples of a command: before the first, the second, ….
BEFORE = {
    "": ["", "", "", "mkdir /mnt/a /mnt/b"],
    "help": [],
    "mkfs": [],
    "destroy": [],
    "upgrade": [MOUNTED],
    "coordinator": [],
    "coordinator move": [],
    "mount": [STORE, "plumeria umount /mnt\nrm -r /srv/store" + SERVED],
    "umount": [MOUNTED],
    "sync": [MOUNTED],
    "serve": [CERTIFICATES + STORE],
    "discover": [AVAHI],
    "lockd": [SERVED],
    "fsck": [STORE],
    "scrub": [MOUNTED],
    "status": [SERVED + "plumeria mount 192.0.2.1:7411 /mnt"],
    "lock": [SERVED + "ln -s /bin/ls /usr/local/bin/backup"],
    "locks": [SERVED],
    "who": [SERVED + "plumeria mount 192.0.2.1:7411 /mnt; touch /mnt/report"],
    "top": [SERVED + "plumeria mount 192.0.2.1:7411 /mnt"],
    "dashboard": [SERVED],
    "evict": [SERVED + "plumeria mount 192.0.2.1:7411 /mnt"],
    "logdump": [STORE],
    "bench": [MOUNTED],
    "bench lock": [STORE + "plumeria serve /srv/store"],
    "snapshot": [MOUNTED + "mkdir /mnt.monday", "", "plumeria umount /mnt.monday"],
    "snapshot create": [MOUNTED],
    "snapshot list": [MOUNTED],
    "snapshot mount": [MOUNTED + "plumeria snapshot create /mnt monday; mkdir /mnt.monday"],
    "snapshot delete": [MOUNTED + "plumeria snapshot create /mnt monday"],
    "snapshot send": [TWO_SNAPSHOTS],
    "snapshot receive": [TWO_SNAPSHOTS,
                         "plumeria snapshot send /mnt tuesday --since monday >tuesday.stream"],
    "snapshot rollback": [TWO_SNAPSHOTS + "plumeria umount /mnt"],
    "quota": [PROJECT],
    "quota set": [PROJECT],
    "quota show": [LIMITED],
    "quota list": [LIMITED],
    "quota remove": [LIMITED],
    "cert": [],
    "cert init": [],
    "cert issue": ["plumeria cert init ca"],
    "cert renew": ["plumeria cert init ca; plumeria cert issue ca node7.tls"],
    "cert list": ["plumeria cert init ca"],
    "cert revoke": [SERVED + "plumeria cert issue /root/ca node7.tls"],
}


def help_of(command):
    return run(PLUMERIA, *command.split(), "--help").stdout


def commands(command=""):
    """All that the help of a command names, and what these name."""
    names = re.findall(r"(?m)^  ([a-z]+) {2,}[A-Z]", help_of(command))
    found = [f"{command} {name}".strip() for name in names]
    return found + [below for one in found for below in commands(one)]


def examples_of(text):
    return re.findall(r"(?m)^  ((?:plumeria|cp) .*)$", re.sub(r"\\\n +", "", text))


class Examples(harness.Case):
    seconds = 600

    def test_of_every_help(self):
        self.assertEqual(set(commands()) - set(BEFORE), {"version"}, "they have an example")
        for command, before in BEFORE.items():
            examples = examples_of(help_of(command))
            self.assertTrue(examples, command)
            examples = [example for example in examples if "rados://" not in example]
            steps = before + [""] * (len(examples) - len(before))
            with self.subTest(command=command):
                machine = Machine(self.world, f"machine {command}")
                machine.sh("\n".join(line for step in zip(steps, examples) for line in step),
                           timeout=300)
                machine.close()

    def test_of_every_manual(self):
        """It has those of the help."""
        for command in BEFORE:
            page = "-".join(["plumeria", *command.split()[:1]])
            manual = (TREE / f"man/{page}.1").read_text(encoding="utf-8").replace("\\-", "-")
            if manual.startswith(".so man1/"):
                manual = (TREE / "man" / manual.split("/")[1].strip()).read_text(encoding="utf-8")
            shown = manual[manual.index("\n.SH EXAMPLE"):]
            for example in examples_of(help_of(command)):
                self.assertIn(re.split(" +#", example)[0], shown, page)

    def test_of_the_setup_guide(self):
        one, several = ("".join(blocks(section("docs/guide/setup.md", title)))
                        for title in ("One machine", "Several machines"))
        said = Machine(self.world).sh("\n".join((
            one, "echo kept >/mnt/file; plumeria umount /mnt", CERTIFICATES, several,
            "cat /mnt/file")))
        self.assertRegex(said, "(?m)^kept$")


if __name__ == "__main__":
    harness.main()
