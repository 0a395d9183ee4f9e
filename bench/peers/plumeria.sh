#!/bin/bash
# Plumeria: a directory store, served on loopback at PLUMERIA_PORT (19411).
. "$(dirname "$0")/peer.bash"
address=127.0.0.1:${PLUMERIA_PORT:-19411}
[ -z "${PLUMERIA_BENCH_TLS:-}" ] || export PLUMERIA_TLS=$state/tls

serve() {
  mount_disk
  if [ -n "${PLUMERIA_BENCH_TLS:-}" ]; then
    "$plumeria" cert init "$state/authority"
    "$plumeria" cert issue "$state/authority" "$state/tls" 127.0.0.1 --rights administrator
  fi
  "$plumeria" mkfs "$state/disk/store"
  start_server
}

start_server() { serve_plumeria serve "$state/disk/store" --listen "$address"; }

mount_client() { mount_plumeria "$address" "$1"; }

main
