#!/bin/bash
# Measures a store on a pool beside CephFS and `rados bench`, all on the same OSDs. Needs root.
#
#   bench/pool.sh [-q] [-r ROUNDS] [-w WORKLOADS] HARNESS OUT.jsonl [FURTHER_PEER...]
#   bench/targets.py --pool OUT.jsonl
#
# HARNESS is the directory of the benchmark harness, and -q and -w are the options of its `runall`.
# The file systems take turns in each round, so that a slow minute of the machine hits them alike.
set -euo pipefail
usage() {
  sed -n '2,8s/^# \?//p' "$0" >&2
  exit 2
}
quick=() rounds=1 workloads=meta,meta4k,metafsync,seq,andrew,pingpong,stale,lock,samedir
rados_mib=1024 # as much as the workload `seq` writes
while getopts qr:w: option; do
  case $option in
    q) quick=(-q) rados_mib=256 ;;
    r) rounds=$OPTARG ;;
    w) workloads=$OPTARG ;;
    *) usage ;;
  esac
done
shift $((OPTIND - 1))
[[ $# -ge 2 && -x $1/runall ]] || usage
harness=$(realpath "$1") out=$2
shift 2
BENCH_PEERS=$(realpath "$(dirname "$0")/peers")
export BENCH_PEERS BENCH_LIB=$harness/peers

# rados_bench METRIC ARGUMENT...: records the bandwidth under the name of Plumeria's like figure.
# `rados bench` has 16 objects of 4 MiB in flight, and calls a MiB an MB.
rados_bench() {
  local metric=$1
  shift
  rados --conf "$cluster/ceph.conf" --pool plumeria bench 60 "$@" |
    awk '/^Bandwidth \(MB\/sec\)/ { print $NF }' |
    jq -c --arg metric "$metric" \
      '{fs: "rados-bench", workload: "seq", $metric, value: (. * 1.048576 | round), unit: "MB/s"}' \
      >>"$out"
}

cluster=$("$BENCH_PEERS/ceph.sh" start)
trap '"$BENCH_PEERS/ceph.sh" stop' EXIT
for _ in $(seq "$rounds"); do
  "$harness/runall" "${quick[@]}" -w "$workloads" -o "$out" plumeria-rados cephfs-pool "$@"
  "$harness/runall" "${quick[@]}" -w metafsync,seq -o "$out" plumeria-rados-size1
  rados_bench write_1M_fsync write --max-objects $((rados_mib / 4)) --no-cleanup
  rados_bench read_cold seq
  rados --conf "$cluster/ceph.conf" --pool plumeria cleanup >/dev/null
done
