#!/bin/bash
# plumeria.sh with TLS between the mounts and the server.
export PLUMERIA_BENCH_TLS=1
. "$(dirname "$0")/plumeria.sh"
