#!/bin/bash
# The cluster under the file systems on Ceph, in STATE/disk/cluster: two OSDs on BlueStore, with two
# copies of each object. It has no clients.
. "$(dirname "$0")/peer.bash"
clients=0

serve() {
  mount_disk
  "$here/../../tests/ceph/start" "$state/disk/cluster" --osds 2 --bluestore --osd-gib 28
}

stop_servers() { "$here/../../tests/ceph/stop" "$state/disk/cluster"; }

main
