#!/bin/bash
# Plumeria: a store on a pool, with a `plumeria lockd` as its coordinator. PLUMERIA_COPIES asks for
# a pool of another size than two, PLUMERIA_DATA_POOL for a data pool, and PLUMERIA_BENCH_LEASE for
# another lease.
. "$(dirname "$0")/ceph.bash"
pool=plumeria${PLUMERIA_COPIES:-}
name=${state##*/}
store=rados://$pool/${name//[^a-z0-9]/-}

serve() {
  need_cluster
  if [ -n "${PLUMERIA_COPIES:-}" ]; then
    ceph osd pool create "$pool" 16
    ceph osd pool set "$pool" size "$PLUMERIA_COPIES" --yes-i-really-mean-it
  fi
  "$plumeria" mkfs "$store" ${PLUMERIA_BENCH_LEASE:+--lease "$PLUMERIA_BENCH_LEASE"} \
    ${PLUMERIA_DATA_POOL:+--data-pool "$PLUMERIA_DATA_POOL"}
  start_server
}

start_server() { serve_plumeria lockd "$store"; }

mount_client() { mount_plumeria "$store" "$1"; }

main
