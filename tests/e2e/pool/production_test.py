#!/usr/bin/env python3
"""Types every command of docs/guide/production.md into a shell on a throwaway machine, once for
each kind of store.

That machine has no systemd, so `systemctl` there runs the command of the shipped unit itself.
tests/install/systemd_test.py runs the same units under the real one.
"""
import re

import harness
from harness import PLUMERIA, TREE
from harness.throwaway import Machine, blocks

PAGE = "docs/guide/production.md"
SERVED, POOL = "A served store", "A store on a pool"
INSTALLED = f"""
set -o pipefail
rm -rf /etc/plumeria; mkdir -p /etc/plumeria /etc/ceph /backup
for name in mount.fuse umount.fuse mount.fuseblk umount.fuseblk; do
  install {TREE}/share/mount.fuse.plumeria /usr/sbin/$name.plumeria
done
ln -sf {PLUMERIA} /usr/bin/plumeria
systemctl() {{
  for unit; do
    [[ $unit = *@* ]] || continue
    [ -e {TREE}/share/${{unit/@home/@}} ] && continue  # a timer
    (unset CEPH_ARGS
     file={TREE}/share/${{unit%@*}}@.service
     export $(sed -n 's/^Environment=//p' $file) >/dev/null
     while read -r setting; do export "$setting"; done </etc/plumeria/${{unit#*@}}.conf
     eval "$(sed -n "s/%i/${{unit#*@}}/g; s/^ExecStart=//p" $file)")
  done
}}
"""
# What steps 1 to 3 of docs/guide/pool.md leave.
CEPH = f"""
{TREE}/tests/ceph/start /srv/ceph
grep -v keyring /srv/ceph/ceph.conf >/etc/ceph/ceph.conf
ceph -c /srv/ceph/ceph.conf auth get-or-create client.plumeria \\
    mon 'allow r, allow command "osd blocklist" with blocklistop=add' \\
    osd 'allow rw pool=plumeria namespace=home' -o /etc/ceph/ceph.client.plumeria.keyring
"""


class Production(harness.Case):
    seconds = 400

    def follow(self, before, left_out):
        _, *parts = re.split(r"(?m)^## (.*)\n", (TREE / PAGE).read_text(encoding="utf-8"))
        sections = dict(zip(parts[::2], parts[1::2]))
        del sections[left_out]
        script = "".join(block for text in sections.values() for block in blocks(text))
        said = Machine(self.world).sh(f"{INSTALLED}{before}{script}\nss -Hltn; umount /mnt/home",
                                      timeout=300)
        for pattern in (r"^hourly-", r"/backup/home: clean$", r"^alice$", r":9411 ", r":9412 "):
            self.assertRegex(said, f"(?m){pattern}")
        return said

    def test_a_served_store(self):
        self.assertIn("192.0.2.1:7411 ", self.follow("", POOL))

    def test_a_store_on_a_pool(self):
        self.assertIn("0.0.0.0:7412 ", self.follow(CEPH, SERVED))


if __name__ == "__main__":
    harness.main()
