#!/bin/bash
# Plumeria for the benchmark harness: two mounts of a store on a pool of the cluster of ceph.sh. No
# server is started; the mounts provide the coordinator.
#   PLUMERIA=…/plumeria   the program (default: the release build of this tree)
#   PLUMERIA_MOUNT        further arguments of `mount`
#   PLUMERIA_COPIES       the size of the pool (default: 2)
. "$BENCH_LIB/lib.sh"
. "$here/on-ceph.bash"
plumeria=${PLUMERIA:-$here/../../build/release/plumeria}
copies=${PLUMERIA_COPIES:-2}
pool=plumeria-size$copies
store=rados://$pool/$(basename "$st")
mntone() {
  # shellcheck disable=SC2086
  spawn "mount-$2" "$plumeria" mount "$store" "$1" --foreground ${PLUMERIA_MOUNT:-}
  until_ok 60 mountpoint -q "$1"
}
unmount_both() {
  um "$B"
  um "$A"
  reap mount-b
  reap mount-a
}
case $verb in
  start)
    [ -x "$plumeria" ] || bail "$plumeria is not built (./run builds it)"
    use_cluster
    make_pool "$pool" "$copies"
    mkdir -p "$A" "$B"
    "$plumeria" mkfs "$store" >"$st/log/mkfs.out" 2>&1 || bail mkfs
    mntone "$A" a && mntone "$B" b || bail mount
    echo "$A"
    echo "$B"
    ;;
  mounts)
    echo "$A"
    echo "$B"
    ;;
  remount)
    use_cluster
    unmount_both
    mntone "$A" a && mntone "$B" b
    ;;
  stop)
    unmount_both
    leave_cluster
    finish
    ;;
  versions)
    "$plumeria" version
    ceph --version
    ;;
esac
