#!/bin/sh
# run.sh PROGRAM: fuzzes for a while, from nothing; what it finds is printed as base64.
set -eu
seconds=60 status=0
if [ "${PLUMERIA_LONG:-}" = 1 ]; then seconds=600; fi
directory=$(mktemp -d)
trap 'rm -r "$directory"' EXIT
mkdir "$directory/corpus"
"$1" -max_total_time=$seconds -max_len=9000 -timeout=10 -rss_limit_mb=2000 -use_value_profile=1 \
  -print_final_stats=1 -artifact_prefix="$directory/" "$directory/corpus" \
  >"$directory/log" 2>&1 || status=$?
tail -n 60 "$directory/log"
for found in "$directory"/crash-* "$directory"/timeout-* "$directory"/oom-* "$directory"/leak-*; do
  if [ -e "$found" ]; then
    echo "found $(basename "$found"):"
    base64 "$found"
    exit 1
  fi
done
grep -q 'stat::number_of_executed_units' "$directory/log"
exit "$status"
