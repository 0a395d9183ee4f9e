#!/bin/bash
# plumeria-rados-size3.sh with the data of large files on an erasure-coded pool (2+1).
export PLUMERIA_DATA_POOL=plumeria-data
. "$(dirname "$0")/plumeria-rados-size3.sh"
