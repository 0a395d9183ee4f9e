#!/usr/bin/env python3
"""The Debian packages pass lintian, install, work and go again, on this machine's system as it is.

They are installed on a layer of memory, so that the machine itself does not change. Needs root.

    package_test.py DIRECTORY     the release build, whose programs are then packaged,
                                  or the packages that tools/deb has made
"""
import os
import pathlib
import re
import sys
import tempfile
import unittest

import packages
from packages import TREE, run

LIBRARIES = "/usr/lib/" + run("dpkg-architecture", "-qDEB_HOST_MULTIARCH").stdout.strip()
BINARIES = {"plumeria": "/usr/bin/plumeria", "plumeria-csi": "/usr/bin/plumeria-csi",
            "libplumeria-lock1": f"{LIBRARIES}/libplumeria-lock.so.1.0.0"}
# Its arguments are the names of the packages.
INSIDE = r"""
set -eu
step() { echo "== $1"; }
debs=$(for name; do ls /tmp/deb/"$name"_*.deb; done)
find /usr /etc | sort >/tmp/before
step install
dpkg -i $debs
dpkg -s plumeria | grep '^Status: install ok installed'
find /etc/systemd | grep plumeria && exit 1
step version
cd /
plumeria --version
plumeria --help >/dev/null
plumeria-csi --version
step manual
for page in plumeria plumeria_lock plumeria-cert plumeria-mount plumeria-umount plumeria-logdump \
    mount.fuse.plumeria umount.fuseblk.plumeria plumeria-csi; do
  man --warnings=w "$page" 2>&1 >/dev/null | sed "s/^/$page: /" >&2
done
step library
cd /tmp
cp /usr/share/doc/plumeria/examples/lock.* .
flags=$(pkg-config --cflags --libs plumeria-lock)
cc -Wall -Wextra -Werror -pedantic -std=gnu11 lock.c $flags -o lock-c
c++ -Wall -Wextra -Werror -pedantic -std=c++20 lock.cc $flags -o lock-cc
plumeria mkfs /tmp/locks
plumeria serve /tmp/locks --listen unix:/tmp/locks.socket --foreground 2>/tmp/serve.log &
server=$!
export PLUMERIA_STORE=unix:/tmp/locks.socket
plumeria lock exclusive started -- true
counters=
for i in 1 2 3 4 5; do
  ./lock-c counter >/dev/null &
  counters="$counters $!"
done
wait $counters
cut -d ' ' -f 1 counter
./lock-cc
kill $server
wait $server
nm -D --defined-only /usr/lib/*/libplumeria-lock.so | grep -v ' [TA] plumeria_lock_' && exit 1
cd /
step helper
mount.fuse.plumeria /srv/store /mnt -fv -o ro
plumeria mkfs /tmp/store
mount --mkdir -t fuse.plumeria /tmp/store /tmp/point
echo written >/tmp/point/file
umount /tmp/point
grep 'all is written' /var/log/plumeria.log
step unit
cp /etc/plumeria/example.conf /etc/plumeria/demo.conf
systemd-analyze verify $(dpkg -L plumeria | sed -n 's|.*/system/\(.*@\)|\1demo|p')
sed -n '/^    \[Unit\]/,/^$/s/^    //p' /usr/share/doc/plumeria/docs/guide/setup.md \
  >/tmp/mnt-b.mount
grep -q '^Type=fuse.plumeria' /tmp/mnt-b.mount
systemd-analyze verify /tmp/mnt-b.mount
step completion
bash -c 'source /usr/share/bash-completion/completions/plumeria && complete -p plumeria'
step again
echo '# edited' >>/etc/logrotate.d/plumeria
dpkg -i $debs
grep -q edited /etc/logrotate.d/plumeria
rm /etc/plumeria/demo.conf
step remove
dpkg -P "$@"
if dpkg -s plumeria 2>/dev/null; then exit 1; fi
find /usr /etc | sort >/tmp/after
diff /tmp/before /tmp/after
step end
"""


class Packages(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.work = pathlib.Path(cls.enterClassContext(
            tempfile.TemporaryDirectory(prefix="plumeria-package-")))
        cls.directory = GIVEN
        if (GIVEN / "CMakeCache.txt").exists():
            cls.directory = cls.work / "deb"
            packages.make(GIVEN, cls.directory)
        cls.unpacked = cls.work / "unpacked"
        for package in cls.directory.glob("*.deb"):
            run("dpkg-deb", "-x", package, cls.unpacked)

    def field(self, name, field):
        return run("dpkg-deb", "-f", packages.find(self.directory, name), field).stdout.strip()

    def files(self, name):
        """The mode and the owner of each path."""
        listing = run("dpkg-deb", "-c", packages.find(self.directory, name)).stdout
        return {words[5].removeprefix("."): tuple(words[:2])
                for words in map(str.split, listing.splitlines())}

    def test_lintian_has_no_error_and_no_warning(self):
        changes, = self.directory.glob("*.changes")
        run("lintian", "--no-cfg", "--allow-root", "--fail-on", "error,warning", changes)

    def test_what_they_say_of_themselves(self):
        self.assertCountEqual([path.name.split("_")[0] for path in self.directory.glob("*.deb")],
                              packages.NAMES + [f"{name}-dbgsym" for name in BINARIES])
        version = run(self.unpacked / "usr/bin/plumeria", "version").stdout.split()[1].rstrip(",")
        self.assertEqual(self.field("plumeria", "Version").removesuffix("+dev"), version)
        for needed in "fuse3", "libc6 (>= ", "librados2":
            self.assertIn(needed, self.field("plumeria", "Depends"))
        self.assertNotEqual("libstdc++6" in self.field("plumeria", "Depends"),
                            (self.unpacked / "usr/lib/plumeria/libstdc++.so.6").exists())

    def test_only_the_package_of_the_driver_needs_grpc(self):
        self.assertEqual([name for name in packages.NAMES if "grpc" in self.field(name, "Depends")],
                         ["plumeria-csi"])

    def test_the_debug_symbols_are_apart_and_name_the_sources(self):
        for name, path in BINARIES.items():
            with self.subTest(name):
                shown = run("readelf", "--wide", "--sections", "--notes",
                            f"{self.unpacked}{path}").stdout
                self.assertNotRegex(shown, r" \.(symtab|debug_\w+) ")
                build_id, = re.findall(r"Build ID: (\w+)", shown)
                symbols = f"/usr/lib/debug/.build-id/{build_id[:2]}/{build_id[2:]}.debug"
                self.assertIn(symbols, self.files(f"{name}-dbgsym"))
                # addr2line would take minutes for so large a program.
                shown = run("readelf", "--wide", "--sections", "--decompress",
                            "--string-dump=.debug_line_str", f"{self.unpacked}{symbols}").stdout
                for part in r" \.symtab ", r" \.debug_line ", r"\b(main|c_api)\.cc\b":
                    self.assertTrue(re.search(part, shown), part)

    def test_their_scripts_only_make_systemd_read_the_units(self):
        """systemd_test.py shows the effect under a real systemd, but in a part of its own."""
        commands = []
        for name in packages.NAMES:
            run("dpkg-deb", "--control", packages.find(self.directory, name), self.work / name)
            for script in (self.work / name).glob("p*"):
                commands += re.findall(r"(?:systemctl|deb-systemd-\w+|\w+-rc\.d) [\w-]+",
                                       script.read_text())
        self.assertEqual(set(commands), {"systemctl daemon-reload"})

    def test_they_have_everything(self):
        program, text, link = "-rwxr-xr-x", "-rw-r--r--", "lrwxrwxrwx"
        wanted = {
            "plumeria": {"/usr/bin/plumeria": program,
                         "/usr/sbin/plumeria-supervise": program,
                         "/usr/sbin/mount.fuse.plumeria": program,
                         "/usr/sbin/umount.fuse.plumeria": program,
                         "/usr/sbin/mount.fuseblk.plumeria": program,
                         "/usr/sbin/umount.fuseblk.plumeria": program,
                         "/etc/plumeria/example.conf": text,
                         "/etc/logrotate.d/plumeria": text,
                         "/usr/share/bash-completion/completions/plumeria": text,
                         "/usr/share/doc/plumeria/examples/ganesha.conf": text,
                         "/usr/share/plumeria/plumeria-alerts.yml": text,
                         "/usr/share/plumeria/kubernetes/base/kustomization.yaml": text},
            "plumeria-csi": {"/usr/bin/plumeria-csi": program},
            "libplumeria-lock1": {f"{LIBRARIES}/libplumeria-lock.so.1": link},
            "libplumeria-lock-dev": {f"{LIBRARIES}/libplumeria-lock.so": link,
                                     f"{LIBRARIES}/pkgconfig/plumeria-lock.pc": text,
                                     "/usr/include/plumeria/lock.h": text,
                                     "/usr/include/plumeria/lock.hpp": text}}
        for unit in (*TREE.glob("share/*.service"), *TREE.glob("share/*.timer")):
            wanted["plumeria"][f"/usr/lib/systemd/system/{unit.name}"] = text
        for name in ("corosync.conf", "home.conf", "pacemaker.crm"):
            wanted["plumeria"][f"/usr/share/doc/plumeria/examples/pair/{name}"] = text
        for document in (TREE / "README.md", *TREE.glob("docs/**/*.md")):
            wanted["plumeria"][f"/usr/share/doc/plumeria/{document.relative_to(TREE)}"] = text
        owners = {"plumeria-csi.8": "plumeria-csi", "plumeria_lock.3": "libplumeria-lock-dev"}
        for page in (TREE / "man").iterdir():
            path = f"/usr/share/man/man{page.suffix[1:]}/{page.name}.gz"
            is_alias = page.read_text().startswith(".so ")
            wanted[owners.get(page.name, "plumeria")][path] = link if is_alias else text
        for name, modes in wanted.items():
            files = self.files(name)
            for path, mode in {**modes, f"/usr/share/doc/{name}/copyright": text}.items():
                self.assertEqual(files.get(path), (mode, "root/root"), f"{name}: {path}")

    def test_their_links_lead_to_their_own_files(self):
        """Or to the licence that every Debian system has."""
        (self.unpacked / "usr/share/common-licenses").symlink_to("/usr/share/common-licenses")
        targets = list(self.unpacked.rglob("*"))  # Some are symbolic links.
        for document in self.unpacked.rglob("*.md"):
            links = re.findall(r"\]\((?!\w+:)([^)#]+)", document.read_text())
            targets += [document.parent / link for link in links]
        self.assertEqual([target for target in targets if not target.exists()], [])

    def test_they_install_work_and_go(self):
        done = run(TREE / "tests/install/layer", self.directory, "sh", "-c", INSIDE, "sh",
                   *packages.NAMES)
        self.assertIn("== end", done.stdout)
        self.assertIn("\n5\nthe first reader has it\n", done.stdout)
        self.assertIn("the writer still holds it; the first reader does not\n", done.stdout)
        self.assertRegex(done.stdout, r"(?m)^plumeria \d+\.\d+\.\d+, store format \d+")
        self.assertIn("plumeria mount -o ro /srv/store /mnt", done.stdout)
        messages = [line for line in done.stderr.splitlines()
                    if re.match("plumeria|u?mount.fuse|man", line)]
        self.assertEqual(messages, [], done.stderr)


if __name__ == "__main__":
    if os.geteuid() != 0:
        sys.exit("this test installs packages (in a namespace of its own): it needs root")
    GIVEN = pathlib.Path(sys.argv.pop(1)).resolve()
    unittest.main(verbosity=2)
