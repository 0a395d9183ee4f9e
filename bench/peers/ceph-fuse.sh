#!/bin/bash
# CephFS through ceph-fuse. The page cache is off, because with it two clients are not coherent.
. "$(dirname "$0")/ceph.bash"

serve() { serve_cephfs; }

mount_client() {
  mount_fuse "$1" ceph-fuse -f --fuse_disable_pagecache=true --log_file= --admin_socket= "$1"
}

main
