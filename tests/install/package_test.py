#!/usr/bin/env python3
"""The Debian package installs, works and goes again, on this machine's system as it is.

Everything happens in a mount namespace whose root is a layer of memory over the real one, so that
the machine itself does not change. Needs root.

    package_test.py BUILD_DIRECTORY       the release build, with the program in it
"""
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import unittest

TREE = pathlib.Path(__file__).resolve().parents[2]
# The layer is mounted at $1; the rest is a command for it, which finds the packages in /tmp/deb.
LAYER = """
set -e
layer=$1 packages=$2
shift 2
mount -t tmpfs tmpfs "$layer"
mkdir "$layer/upper" "$layer/work" "$layer/root"
mount -t overlay overlay \
  -o lowerdir=/,upperdir="$layer/upper",workdir="$layer/work" "$layer/root"
mount --rbind /dev "$layer/root/dev"
mount -t proc proc "$layer/root/proc"
mkdir "$layer/root/tmp/deb"
mount --bind "$packages" "$layer/root/tmp/deb"
exec chroot "$layer/root" "$@"
"""
INSIDE = r"""
set -eu
export DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8 PATH=/usr/sbin:/usr/bin
step() { echo "== $1"; }
find /usr /etc | sort >/tmp/before
step install
dpkg -i /tmp/deb/*.deb
dpkg -s plumeria | grep '^Status: install ok installed'
step version
cd /
plumeria --version
plumeria --help >/dev/null
step manual
for page in plumeria plumeria_lock plumeria-cert plumeria-mount plumeria-umount plumeria-logdump \
    mount.fuse.plumeria plumeria-csi; do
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
nm -D --defined-only /usr/lib/libplumeria-lock.so | grep -v ' [TA] plumeria_lock_' && exit 1
cd /
step helper
mount.fuse.plumeria /srv/store /mnt -fv -o ro
mkdir /tmp/store-parent
plumeria mkfs /tmp/store-parent/store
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
dpkg -i /tmp/deb/*.deb
grep -q edited /etc/logrotate.d/plumeria
rm /etc/plumeria/demo.conf
step remove
dpkg -P plumeria
if dpkg -s plumeria 2>/dev/null; then exit 1; fi
find /usr /etc | sort >/tmp/after
diff /tmp/before /tmp/after
step end
"""


def run(*command, **options):
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True,
                          check=False, timeout=240, **options)
    assert done.returncode == 0, f"{command[0]}: exit {done.returncode}\n{done.stdout}{done.stderr}"
    return done


class Package(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.directory = tempfile.TemporaryDirectory(prefix="plumeria-package-")
        cls.deb_directory = pathlib.Path(cls.directory.name) / "deb"
        # Like tools/deb, but leaving the build directory as it is.
        run("cpack", "-G", "DEB", "-B", cls.deb_directory, cwd=BUILD)
        cls.debs = list(cls.deb_directory.glob("*.deb"))

    @classmethod
    def tearDownClass(cls):
        cls.directory.cleanup()

    def test_what_it_says_of_itself(self):
        self.assertEqual(len(self.debs), 1)
        version = run(BUILD / "plumeria", "version").stdout.split()[1].rstrip(",")
        architecture = run("dpkg", "--print-architecture").stdout.strip()
        self.assertEqual(self.debs[0].name, f"plumeria_{version}_{architecture}.deb")
        fields = run("dpkg-deb", "-f", self.debs[0]).stdout
        for line in ("Package: plumeria", f"Version: {version}", "Section: admin",
                     "Maintainer: .+ <.+@.+>", "Description: POSIX file system .+",
                     "Depends: .*fuse3", r"Depends: .*libc6 \(>= .*libstdc\+\+6"):
            self.assertRegex(fields, f"(?m)^{line}")

    def test_only_the_package_of_the_driver_needs_grpc(self):
        directory = pathlib.Path(self.directory.name) / "csi"
        run("cpack", "--config", "CPackCsi.cmake", "-B", directory, cwd=BUILD)
        (driver,) = directory.glob("plumeria-csi_*.deb")
        self.assertCountEqual(re.findall(r"(?m)^-.* \.(/.+)", run("dpkg-deb", "-c", driver).stdout),
                              ["/usr/bin/plumeria-csi", "/usr/share/doc/plumeria-csi/copyright"])
        self.assertIn("grpc", run("dpkg-deb", "-f", driver, "Depends").stdout)
        self.assertNotIn("grpc", run("dpkg-deb", "-f", self.debs[0], "Depends").stdout)

    def test_it_has_everything(self):
        listing = run("dpkg-deb", "-c", self.debs[0]).stdout
        files = {line.split()[5].removeprefix("."): line.split() for line in listing.splitlines()}
        wanted = {"/usr/bin/plumeria": "-rwxr-xr-x", "/usr/sbin/mount.fuse.plumeria": "-rwxr-xr-x",
                  "/usr/sbin/umount.fuse.plumeria": "-rwxr-xr-x",
                  "/usr/sbin/mount.fuseblk.plumeria": "-rwxr-xr-x",
                  "/usr/sbin/umount.fuseblk.plumeria": "-rwxr-xr-x",
                  "/usr/lib/systemd/system/plumeria-serve@.service": "-rw-r--r--",
                  "/usr/lib/systemd/system/plumeria-lockd@.service": "-rw-r--r--",
                  "/usr/lib/systemd/system/plumeria-snapshot@.service": "-rw-r--r--",
                  "/usr/lib/systemd/system/plumeria-snapshot@.timer": "-rw-r--r--",
                  "/usr/lib/systemd/system/plumeria-dashboard@.service": "-rw-r--r--",
                  "/etc/plumeria/example.conf": "-rw-r--r--",
                  "/etc/logrotate.d/plumeria": "-rw-r--r--",
                  "/usr/share/bash-completion/completions/plumeria": "-rw-r--r--",
                  "/usr/share/doc/plumeria/examples/ganesha.conf": "-rw-r--r--",
                  "/usr/share/plumeria/plumeria-alerts.yml": "-rw-r--r--",
                  "/usr/share/doc/plumeria/copyright": "-rw-r--r--",
                  "/usr/lib/pkgconfig/plumeria-lock.pc": "-rw-r--r--",
                  "/usr/include/plumeria/lock.h": "-rw-r--r--",
                  "/usr/include/plumeria/lock.hpp": "-rw-r--r--",
                  "/usr/lib/libplumeria-lock.so": "lrwxrwxrwx",
                  "/usr/lib/libplumeria-lock.so.1": "lrwxrwxrwx"}
        for document in (TREE / "README.md", *TREE.glob("docs/**/*.md")):
            wanted[f"/usr/share/doc/plumeria/{document.relative_to(TREE)}"] = "-rw-r--r--"
        for page in (TREE / "man").iterdir():
            wanted[f"/usr/share/man/man{page.suffix[1:]}/{page.name}"] = "-rw-r--r--"
        for path, mode in wanted.items():
            self.assertIn(path, files)
            self.assertEqual((files[path][0], files[path][1]), (mode, "root/root"), path)

    def test_its_links_lead_to_its_own_files(self):
        root = pathlib.Path(self.directory.name) / "unpacked"
        run("dpkg-deb", "-x", self.debs[0], root)
        targets = list(root.rglob("*"))  # Some are symbolic links.
        for document in root.rglob("*.md"):
            links = re.findall(r"\]\((?!\w+:)([^)#]+)", document.read_text())
            targets += [document.parent / link for link in links]
        self.assertEqual([target for target in targets if not target.exists()], [])

    def test_it_installs_works_and_goes(self):
        layer = pathlib.Path(self.directory.name) / "layer"
        layer.mkdir()
        done = run("unshare", "-m", "sh", "-c", LAYER, "sh", layer, self.deb_directory, "sh", "-c",
                   INSIDE)
        self.assertIn("== end", done.stdout)
        self.assertIn("\n5\nthe first reader has it\n", done.stdout)
        self.assertIn("the writer still holds it; the first reader does not\n", done.stdout)
        self.assertRegex(done.stdout, r"(?m)^plumeria \d+\.\d+\.\d+, store format \d+")
        self.assertIn("plumeria mount -o ro /srv/store /mnt", done.stdout)
        messages = [line for line in done.stderr.splitlines() if re.match("plumeria|mount.fuse|man",
                                                                          line)]
        self.assertEqual(messages, [], done.stderr)


if __name__ == "__main__":
    if os.geteuid() != 0:
        sys.exit("this test installs a package (in a namespace of its own): it needs root")
    BUILD = pathlib.Path(sys.argv.pop(1)).resolve()
    unittest.main(verbosity=2)
