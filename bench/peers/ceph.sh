#!/bin/bash
# The Ceph cluster under the peers plumeria-rados and cephfs-pool: two OSDs on BlueStore, with two
# copies of each object. It is no file system, and prints its directory instead of mount points.
# While it runs, those peers share it; otherwise each starts and stops one of its own.
. "$BENCH_LIB/lib.sh"
scripts=$here/../../tests/ceph
case $verb in
  start)
    BENCH_SIZE=${BENCH_SIZE:-32G} backing
    "$scripts/start" "$K/ceph" --osds 2 --bluestore --osd-gib 12 >&2 || bail "tests/ceph/start"
    echo "$K/ceph"
    ;;
  mounts) echo "$K/ceph" ;;
  remount) ;;
  stop)
    "$scripts/stop" "$K/ceph"
    unback
    finish
    ;;
  versions) ceph --version ;;
esac
