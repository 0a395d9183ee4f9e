#!/bin/bash
# plumeria-rados.sh with three copies of each object, on three OSDs of its own.
export PLUMERIA_BENCH_CLUSTER='' PLUMERIA_BENCH_CEPH='--erasure --size 3'
. "$(dirname "$0")/plumeria-rados.sh"
