#!/bin/bash
# The cluster under the file systems on Ceph, in STATE/disk/cluster: two OSDs on BlueStore, with two
# copies of each object. PLUMERIA_BENCH_CEPH has other options of tests/ceph/start instead. It has
# no clients.
. "$(dirname "$0")/peer.bash"
clients=0

serve() {
  mount_disk
  # shellcheck disable=SC2086 # The variable has several arguments.
  "$here/../../tests/ceph/start" "$state/disk/cluster" --osd-gib 28 \
    ${PLUMERIA_BENCH_CEPH:---osds 2 --bluestore}
}

stop_servers() { "$here/../../tests/ceph/stop" "$state/disk/cluster"; }

main
