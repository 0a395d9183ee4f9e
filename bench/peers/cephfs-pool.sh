#!/bin/bash
# CephFS for the benchmark harness, on the cluster of ceph.sh, and so on the same OSDs as
# plumeria-rados.sh. It has one MDS and two ceph-fuse mounts. As in the harness's own cephfs-strict,
# the kernel's page cache is off, without which the mounts are not coherent.
. "$BENCH_LIB/lib.sh"
. "$here/on-ceph.bash"
mntone() {
  spawn "fuse-$2" ceph-fuse -f --fuse_disable_pagecache=true --log_file= --admin_socket= "$1"
  until_ok 60 mountpoint -q "$1"
}
unmount_both() {
  um "$B"
  um "$A"
  reap fuse-b
  reap fuse-a
}
is_active() { ceph mds stat | grep -q 'up:active}'; }
case $verb in
  start)
    use_cluster
    if ! ceph fs get bench >/dev/null 2>&1; then
      make_pool cephfs-meta 2
      make_pool cephfs-data 2
      ceph_logged fs new bench cephfs-meta cephfs-data
    fi
    mkdir -p "$A" "$B" "$st/mds"
    ceph_logged auth get-or-create mds.m mon 'allow profile mds' osd 'allow *' mds 'allow *' \
      mgr 'allow profile mds' -o "$st/mds/keyring"
    spawn mds ceph-mds -f -i m --keyring "$st/mds/keyring" --mds_data "$st/mds" \
      --public_addr 127.0.0.1 --log_file "$st/log/mds.log" --admin_socket=
    until_ok 60 is_active || bail "the MDS is not active"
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
    reap mds
    leave_cluster
    finish
    ;;
  versions) ceph --version ;;
esac
