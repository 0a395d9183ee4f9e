#!/bin/bash
# CephFS through the kernel's client, with its defaults. `noshare` makes each mount a client.
. "$(dirname "$0")/ceph.bash"

serve() { serve_cephfs; }

mount_client() {
  local key
  key=$(sed -n '/client.admin/{n;s/key = //p}' "$cluster/keyring")
  mount -i -t ceph "$(monitor):/" "$1" -o "name=admin,secret=$key,ms_mode=crc,noshare"
}

main
