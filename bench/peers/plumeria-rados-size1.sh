#!/bin/bash
# plumeria-rados.sh on a pool with one copy of each object, to show what the second copy costs.
export PLUMERIA_COPIES=1
. "$(dirname "$0")/plumeria-rados.sh"
