#!/bin/bash
# A local ext4. Its clients are bind mounts, and share one cache.
. "$(dirname "$0")/peer.bash"

serve() { mount_disk; }

mount_client() {
  if [ "$1" = "$state/1" ]; then # The cache goes only with the last mount.
    umount "$state/disk"
    mount_disk
  fi
  mount --bind "$state/disk" "$1"
}

main
