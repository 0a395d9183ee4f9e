#!/bin/bash
# What FUSE itself costs (bench/ceiling.cc), for the benchmark harness: one mount, all in memory, so
# nothing is ever cold or durable.
#   CEILING=…/plumeria-ceiling   the program (default: the release build of this tree)
. "$BENCH_LIB/lib.sh"
ceiling=${CEILING:-$here/../../build/release/bench/plumeria-ceiling}
case $verb in
  start)
    [ -x "$ceiling" ] || bail "$ceiling is not built (./test builds it)"
    mkdir -p "$A"
    spawn ceiling "$ceiling" "$A"
    until_ok 30 mountpoint -q "$A" || bail mount
    echo "$A"
    ;;
  mounts) echo "$A" ;;
  remount) ;;
  stop)
    um "$A"
    reap ceiling
    finish
    ;;
  versions) uname -r ;;
esac
