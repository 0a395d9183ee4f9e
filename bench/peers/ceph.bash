# Sourced instead of peer.bash by the file systems on Ceph. They share the cluster of tests/ceph in
# the directory PLUMERIA_BENCH_CLUSTER. Without that variable, each starts ceph.sh for itself.
. "$(dirname "$0")/peer.bash"
cluster=${PLUMERIA_BENCH_CLUSTER:-$state/ceph/disk/cluster}
export CEPH_CONF=$cluster/ceph.conf

need_cluster() { [ -n "${PLUMERIA_BENCH_CLUSTER:-}" ] || "$here/ceph.sh" serve "$state/ceph"; }

stop_servers() {
  end server
  [ ! -d "$state/ceph" ] || "$here/ceph.sh" stop "$state/ceph"
}

monitor() { sed -n 's/^mon_host = v2://p' "$CEPH_CONF"; }

is_mds_active() { [[ $(ceph mds stat) = *'up:active}'* ]]; }

# CephFS with one MDS. Sessions last long, because the clock of a virtual machine falls behind.
serve_cephfs() {
  need_cluster
  ceph <<END
osd pool create cephfs-meta 8
osd pool create cephfs-data 16
fs new bench cephfs-meta cephfs-data
fs set bench session_timeout 3600
fs set bench session_autoclose 3600
END
  ceph auth get-or-create mds.m mon 'allow profile mds' osd 'allow *' mds 'allow *' \
    mgr 'allow profile mds' -o "$state/keyring"
  spawn server ceph-mds -f -i m --keyring "$state/keyring" --mds_data "$state" --log_file= \
    --public_addr "$(monitor | cut -d: -f1)" --admin_socket= --debug_mds 0/0 --debug_ms 0/0
  await server is_mds_active
}
