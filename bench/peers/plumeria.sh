#!/bin/bash
# Plumeria: a directory store, served on loopback at PLUMERIA_PORT (19411).
. "$(dirname "$0")/peer.bash"
address=127.0.0.1:${PLUMERIA_PORT:-19411}

serve() {
  mount_disk
  "$plumeria" mkfs "$state/disk/store"
  serve_plumeria serve "$state/disk/store" --listen "$address"
}

mount_client() { mount_plumeria "$address" "$1"; }

main
