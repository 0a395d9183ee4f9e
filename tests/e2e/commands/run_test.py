#!/usr/bin/env python3
"""Runs ./run, the commands of README.md and docs/guide/tour.md on a throwaway machine."""
import re

import harness
from harness import TREE
from harness.throwaway import Machine, blocks, section

DEMO = "/var/tmp/plumeria-demo"
# The build, what plumeria(1) names under FILES, and what mount(8) has for itself.
STAYS = (f"{TREE}/build/", "/run/plumeria", "/var/log/plumeria.log", "/run/mount")


class Run(harness.Case):
    seconds = 600

    def setUp(self):
        super().setUp()
        self.machine = Machine(self.world)

    def run_it(self, *arguments, place=""):
        """The repository's own ./run; what is built already is not built again."""
        return self.machine.sh(f"cd {TREE} && {place} ./run {' '.join(arguments)}", timeout=400)

    def mounts(self):
        return re.findall(rf"(?m)^\S+ {DEMO}/(\S+) fuse(?:blk)?\.plumeria ",
                          self.machine.sh("cat /proc/mounts"))

    def dashboard_in(self, said):
        """The page at the address that ./run has printed."""
        port, page = re.search(r"dashboard is at http://127\.0\.0\.1:(\d+)(/\w+/)\n", said).groups()
        return self.machine.sh(f"exec 3<>/dev/tcp/127.0.0.1/{port}\n"
                               rf"printf 'GET {page} HTTP/1.0\r\n\r\n' >&3; cat <&3")

    def test_the_commands_of_the_readme(self):
        """All but those that run these tests and build the packages (tests/install)."""
        script = "".join(blocks((TREE / "README.md").read_text(encoding="utf-8")))
        script, left_out = re.subn(r"(?m)^(\./test|tools/deb) .*\n", "", script)
        self.assertEqual(left_out, 2)
        said = self.machine.sh(f"cd {TREE}\n{script}", timeout=400)
        self.assertRegex(said, r"(?m)^hello$")
        self.assertNotIn(".plumeria ", self.machine.sh("cat /proc/mounts"))
        self.assertIn("clean", self.machine.sh("plumeria fsck ~/store"))

    def test_run_the_tour_stop_clean(self):
        said = self.run_it()
        for words in (f"{DEMO}/a\n", f"{DEMO}/b\n", "./run --stop", "./run --clean"):
            self.assertIn(words, said)
        self.assertEqual(self.mounts(), ["a", "b"])
        self.assertIn(f"{DEMO}/b", self.dashboard_in(said))
        daemons = self.machine.sh("pgrep -a plumeria")
        self.run_it()
        self.assertEqual(self.machine.sh("pgrep -a plumeria"), daemons, "left alone")

        self.take_the_tour()
        self.assertEqual(sorted(self.mounts()), ["a", "b"])
        self.machine.sh(f"""
            cd {DEMO}; plumeria umount a; plumeria umount b; kill $(cat dashboard.pid serve.pid)
            while pgrep plumeria; do sleep 1; done""")
        self.assertEqual((self.mounts(), self.machine.processes()), ([], []))

        self.run_it()
        self.assertEqual(self.machine.sh(f"cat {DEMO}/b/saved"), "safe\n")
        said = self.run_it("--stop")
        self.assertIn(f"{DEMO}/store", said)
        self.assertEqual((self.mounts(), self.machine.processes()), ([], []))
        self.assertIn("clean", self.machine.sh(f"plumeria fsck {DEMO}/store"))
        self.run_it("--stop")  # does no harm

        self.run_it()
        self.run_another()
        self.run_it("--clean")
        self.assertEqual((self.mounts(), self.machine.processes()), ([], []))
        self.assertEqual([path for path in self.machine.changes() if not path.startswith(STAYS)],
                         [])

    @harness.slow
    def test_on_ceph_it_goes_on_after_each_kill_that_it_suggests(self):
        self.run_it()
        said = self.run_it("--ceph")
        self.assertEqual(self.mounts(), ["a", "b"])
        self.assertIn("rados://plumeria/demo", self.dashboard_in(said))
        self.assertNotIn(" serve ", " ".join(self.machine.processes()))
        lines = []
        for victim in ("the coordinator", "an OSD", "the monitor", "mount a"):
            lines.append(f"{victim}\n")
            self.machine.sh(f"echo {victim} >>{DEMO}/a/file; sync {DEMO}/a/file")
            self.machine.sh(re.search(rf"(kill -9 \d+) +# {victim}:", said)[1])
            self.assertEqual(self.machine.sh(f"cat {DEMO}/b/file", timeout=120), "".join(lines))
            said = self.run_it("--ceph")
            self.assertEqual(sorted(self.mounts()), ["a", "b"])

        self.machine.sh(f"kill -9 $(cat {DEMO}/ceph/osd.[01].pid {DEMO}/mount-b.pid)")
        self.assertIn(f"{DEMO}/ceph", self.run_it("--stop"))
        self.assertEqual((self.mounts(), self.machine.processes()), ([], []))
        self.run_it("--ceph")
        self.assertEqual(self.machine.sh(f"cat {DEMO}/a/file", timeout=120), "".join(lines))
        self.run_it("--clean")
        self.assertEqual((self.mounts(), self.machine.processes()), ([], []))
        self.assertEqual([path for path in self.machine.changes() if not path.startswith(STAYS)],
                         [])

    def test_a_user_needs_no_sudo(self):
        """The program is built already, by another user, so cmake does nothing here."""
        self.machine.sh(f"""
            mknod -m 666 /run/fuse c 10 229; mount --bind /run/fuse /dev/fuse
            rm -f $(which -a sudo) /usr/local/bin/{{cmake,c++}}; cd /usr/local/bin
            echo 'echo 99' >cmake; chmod +x cmake; ln cmake c++
            mkdir -p /srv/tree/build/release; cd /srv/tree; cp -r {TREE}/run {TREE}/tools .
            cp {TREE}/build/release/plumeria build/release; chown -R nobody .
            cat >script <<'END'
            ./run; echo hello >{DEMO}/a/file; grep hello {DEMO}/b/file
            ./run; ./run --stop; ./run; grep hello {DEMO}/b/file; ./run --clean; [ ! -e {DEMO} ]
END
            HOME=/srv/tree setpriv --reuid=nobody --regid=nogroup --clear-groups sh -e script""")
        self.assertEqual((self.mounts(), self.machine.processes()), ([], []))

    def test_installing_ceph_starts_and_enables_no_service(self):
        """Its apt-get does what the scripts of a package with a service do."""
        self.machine.sh("""
            cat >/usr/local/bin/apt-get <<'END'
#!/bin/sh
/usr/sbin/policy-rc.d new start || echo "policy says $?"
ln -s /lib/systemd/system/new.service /etc/systemd/system/new.service
ln -s ../init.d/new /etc/rc2.d/S01new
exit 100
END
            chmod +x /usr/local/bin/apt-get; mkdir -p /etc/rc2.d /etc/systemd/system
            ln -s /lib/systemd/system/old.service /etc/systemd/system/old.service""")
        look = ("find /usr/sbin -name 'policy-rc.d*' -print -exec cat {} ';'; "
                "find /etc/systemd/system /etc/rc2.d ! -name K01new | sort")
        for policy in ("rm -f /usr/sbin/policy-rc.d", "echo 'exit 0' >/usr/sbin/policy-rc.d"):
            self.machine.sh(f"{policy}; rm -f /etc/rc2.d/K01new")
            before = self.machine.sh(look)
            said = self.machine.sh(f"{TREE}/tools/install_without_services new || echo failed $?")
            self.assertEqual(said, "policy says 101\nfailed 100\n")
            self.assertEqual(self.machine.sh(look), before)

    def test_it_does_not_believe_what_another_user_has_put_there(self):
        self.machine.sh("mkdir /srv/precious")
        for planting in (f"ln -s /srv/precious {DEMO}", f"install -d -o nobody {DEMO}"):
            self.machine.sh(planting)
            for argument in ("--clean", ""):
                said = self.machine.sh(f"cd {TREE} && ! ./run {argument} 2>&1", timeout=400)
                self.assertIn("set PLUMERIA_DEMO", said)
            self.assertEqual(self.machine.sh(f"ls {DEMO}/ && rm -d {DEMO}"), "")

    def test_it_removes_and_ends_only_what_it_has_made(self):
        self.machine.sh(f"mkdir {DEMO}; touch {DEMO}/precious")
        self.assertIn("set PLUMERIA_DEMO", self.machine.sh(f"! {TREE}/run --clean 2>&1"))
        self.assertEqual(self.machine.sh(f"""
            cd {DEMO}; mv precious mount-a.log; echo $$ | tee serve.pid >dashboard.pid
            {TREE}/run --stop; echo alive"""), "stopped\nalive\n")

    def test_it_needs_nothing_that_only_tests_do(self):
        self.machine.sh("rm -f $(which -a clang++-22 python3)")
        self.machine.sh("! which clang++-22 python3")
        self.machine.sh(f"cd {TREE}; . tools/packages.sh; use_toolchain\n"
                        "cmake --preset release -B /var/tmp/fresh\n"
                        "ninja -C /var/tmp/fresh -n plumeria", timeout=400)

    def test_on_another_distribution_it_says_what_to_install(self):
        self.machine.sh("echo ID=fedora >/etc/os-release; rm -f $(which -a apt-get dpkg-query)")
        self.assertIn("GCC 16, CMake 4.4", self.run_it())
        self.assertEqual(self.mounts(), ["a", "b"])
        self.run_it("--clean")
        said = self.machine.sh(f"cd {TREE}; rm /usr/include/asio.hpp build/release/CMakeCache.txt\n"
                               "! ./run")
        self.assertRegex(said, r"(?s)Asio \(standalone\).*asio\.hpp.*install what is missing")

    def run_another(self):
        """Beside it, where its help says."""
        self.assertIn("PLUMERIA_DEMO", self.run_it("--help"))
        daemons = self.machine.sh("pgrep -a plumeria")
        place = "PLUMERIA_DEMO=/srv/another PLUMERIA_ADDRESS=127.0.0.1:7500"
        self.assertIn("/srv/another/b", self.dashboard_in(self.run_it(place=place)))
        self.assertEqual(len(self.machine.sh("pgrep -a plumeria").splitlines()),
                         2 * len(daemons.splitlines()))
        self.assertEqual(self.machine.sh("ls /srv/another/a"), "")
        self.run_it("--clean", place=place)
        self.assertEqual(self.machine.sh("pgrep -a plumeria"), daemons)

    def take_the_tour(self):
        tour = section("docs/guide/tour.md", "Two mounts")
        path = re.search(r"`(PATH=.*?)`", tour)[1]
        said = self.machine.sh("".join((f"cd {TREE}; {path}\n", *blocks(tour))), timeout=120)
        self.assertRegex(said, r"(?ms)\Ahello\nhello\nagain\nb waited for the lock\n"
                               r".*^hello\nagain\n.*^safe$.*^b/ CREATE new$")


if __name__ == "__main__":
    harness.main()
