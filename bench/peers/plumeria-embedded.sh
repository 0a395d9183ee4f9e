#!/bin/bash
# Plumeria: one mount that opens a directory store itself. Further clients are bind mounts of it.
. "$(dirname "$0")/peer.bash"

serve() {
  mount_disk
  "$plumeria" mkfs "$state/disk/store"
}

mount_client() {
  if [ "$1" = "$state/1" ]; then
    mount_plumeria "$state/disk/store" "$1"
  else
    mount --bind "$state/1" "$1"
  fi
}

main
