#!/usr/bin/env python3
"""A certificate or an authority that ends is announced before, and named after."""
import json
import re
import shutil
import ssl
import subprocess
import time

import harness
from harness import PLUMERIA, run


@harness.not_on_a_pool("the authorities of a pool never expire")
class Expiry(harness.Case):
    def setUp(self):
        super().setUp()
        self.ca, self.disk1, self.node7 = (self.world.directory / name
                                           for name in ("ca", "disk1", "node7"))
        run(PLUMERIA, "cert", "init", self.ca)
        run(PLUMERIA, "cert", "issue", self.ca, self.disk1, harness.LOOPBACK, "--name", "disk1")
        run(PLUMERIA, "cert", "issue", self.ca, self.node7)
        self.store, self.server = self.world.mkfs(), None

    def end_in(self, seconds, path):
        """Has OpenSSL sign the certificate again, with another end. Returns that day."""
        end = time.gmtime(time.time() + seconds)
        code = ssl.PEM_cert_to_DER_cert(path.read_text())
        old = re.findall(rb"\x17\x0d(\d{12}Z)", code)[1]
        code = code.replace(old, time.strftime("%y%m%d%H%M%SZ", end).encode())
        signed = code[4:8 + int.from_bytes(code[6:8])]
        signature = subprocess.check_output(
            ["openssl", "dgst", "-sha256", "-sign", self.ca / "ca.key"], input=signed)
        # In DER: what is signed, the 12 bytes that name the algorithm, and a string of bits.
        body = code[4:4 + len(signed) + 12] + bytes([3, len(signature) + 1, 0]) + signature
        path.write_text(ssl.DER_cert_to_PEM_cert(code[:2] + len(body).to_bytes(2) + body))
        return time.strftime("%Y-%m-%d", end)

    def hand_out_authority(self, *machines):
        for machine in machines or (self.disk1, self.node7):
            shutil.copy(self.ca / "ca.crt", machine)

    def serve(self):
        port = self.server and self.server.port
        if self.server:
            self.server.stop()
        self.server = self.world.serve(self.store, lease=60, port=port,
                                       options=("--tls", self.disk1))

    def command(self, *words, machine=None):
        return run(PLUMERIA, *words, self.server.address, "--tls", machine or self.node7,
                   check=False)

    def test_an_authority_near_its_end_is_announced(self):
        day = self.end_in(2 * 86400, self.ca / "ca.crt")
        self.hand_out_authority()
        self.serve()
        mount = self.world.mount(self.server, "m", "--tls", self.node7)
        texts = [self.server.messages(), mount.messages(), self.command("status").stderr,
                 self.command("status").stdout, run(PLUMERIA, "status", mount.path).stdout]
        for words in (["list", self.ca], ["list", self.node7], ["renew", self.ca, self.node7],
                      ["issue", self.ca, self.world.directory / "node8"]):
            texts.append(run(PLUMERIA, "cert", *words).stderr)
        for text in texts:
            self.assertRegex(text, f"authority.* expires .*{day}.*cert renew")
        self.assertEqual(mount.status()["certificate"]["authority_expires"], day)
        run(PLUMERIA, "cert", "renew", self.ca)
        run(PLUMERIA, "cert", "renew", self.ca, self.node7)  # It brings the authority along.
        self.assertEqual(mount.status()["certificate"].keys() & {"warning", "authority_expires"},
                         set())

    def test_each_command_and_the_server_name_what_has_expired(self):
        for path, at_client, at_server in (
                (self.node7 / "node.crt", "TLS: this machine's certificate has expired",
                 "TLS: the client's certificate (node7) has expired"),
                (self.disk1 / "node.crt", "TLS: the server's certificate (disk1) has expired",
                 "TLS: this machine's certificate has expired"),
                (self.node7 / "ca.crt",
                 "TLS: the authority of the server's certificate (disk1) has expired",
                 "give it the authority's renewed ca.crt"),
                (self.disk1 / "ca.crt", "give it the authority's renewed ca.crt",
                 "TLS: the authority of the client's certificate (node7) has expired")):
            valid = path.read_text()
            self.end_in(-60, path)
            self.serve()
            for words in (["status"], ["snapshot", "list"], ["locks"], ["top", "--json"]):
                done = self.command(*words)
                self.assertEqual(done.returncode, 5, done.stderr)
                self.assertIn(at_client, done.stderr, words)
                self.assertNotIn("running there", done.stderr)
            self.eventually(lambda text=at_server: text in self.server.messages(), 20, at_server)
            path.write_text(valid)
            self.eventually(lambda: self.command("status").returncode == 0, 20, "it heals")

    def test_a_mount_names_the_cause_and_heals(self):
        self.end_in(15, self.ca / "ca.crt")
        self.hand_out_authority()
        self.serve()
        mount = self.world.mount(self.server, "m", "--tls", self.node7)
        other = self.world.mount(self.server, "other", "--tls", self.node7)
        (other / "unsynced").write_text("kept")
        expired = "the authority of this machine's certificate has expired"
        self.eventually(lambda: expired in mount.messages(), 40, "the log tells of the end")
        self.serve()
        cause = re.compile("outage: .*authority.* has expired")
        self.eventually(lambda: cause.search(mount.messages()) and cause.search(other.messages()),
                        20, "the logs have the cause")
        self.assertRegex(mount.status()["outage"]["text"], "authority.* has expired")
        self.assertNotIn("network", mount.status()["outage"]["text"])
        done = run(PLUMERIA, "umount", other.path, "--timeout", 1, check=False)
        self.assertRegex(done.stderr, "still writing back.*authority.* has expired")
        refused = run(PLUMERIA, "cert", "renew", self.ca, self.node7, check=False)
        self.assertIn(f"first run `plumeria cert renew {self.ca}`", refused.stderr)
        run(PLUMERIA, "cert", "renew", self.ca)
        self.hand_out_authority()
        self.assertEqual(other.wait(), 0)
        self.assertEqual((mount / "unsynced").read_text(), "kept")
        mount.umount()

    def test_a_renewed_authority_keeps_its_certificates_and_revocations(self):
        retired = self.world.directory / "retired"
        run(PLUMERIA, "cert", "issue", self.ca, retired)
        run(PLUMERIA, "cert", "revoke", self.store, retired, "--authority", self.ca)
        self.end_in(-60, self.ca / "ca.crt")
        for names in ([], [self.ca], [self.ca / "ca.crt"]):
            run(PLUMERIA, "cert", "renew", self.ca, *names)
        done = run(PLUMERIA, "cert", "renew", self.ca, "--days", 30, check=False)
        self.assertIn("would be shortened", done.stderr)
        run("openssl", "verify", "-x509_strict", "-check_ss_sig", "-attime",
            int(time.time()) + 800 * 86400, "-CAfile", self.ca / "ca.crt", self.node7 / "node.crt")
        self.hand_out_authority(self.disk1, retired)  # node7 still has the first copy.
        self.serve()
        self.assertEqual(self.command("status").returncode, 0)
        self.assertIn("revoked", self.command("status", machine=retired).stderr)
        listed = json.loads(run(PLUMERIA, "cert", "list", self.ca, "--json").stdout)
        self.assertEqual([one["name"] for one in listed if one["revoked"]], ["retired"])


if __name__ == "__main__":
    harness.main()
