# Sourced, after the harness's lib.sh, by the peers that keep their data in the cluster of ceph.sh.

# Starts the cluster unless it runs, and points CEPH_CONF at it.
use_cluster() {
  local cluster
  if ! cluster=$("$here/ceph.sh" mounts 2>/dev/null); then
    touch "$st/owns-cluster"
    cluster=$("$here/ceph.sh" start) || bail "the cluster"
  fi
  export CEPH_CONF=$cluster/ceph.conf
}

# Stops the cluster if use_cluster started it.
leave_cluster() { [ ! -e "$st/owns-cluster" ] || "$here/ceph.sh" stop; }

ceph_logged() { timeout 120 ceph "$@" >>"$st/log/ceph.out" 2>&1 || bail "ceph $*"; }

# make_pool NAME COPIES: creates the pool unless it exists. Pools stay until the cluster ends,
# because the OSDs would delete one while the next peer is measured.
make_pool() {
  ceph_logged osd pool create "$1" 16
  ceph_logged osd pool set "$1" size "$2" --yes-i-really-mean-it
  # A listing waits until every placement group is active.
  timeout 120 rados --pool "$1" ls >/dev/null || bail "the pool $1"
}
