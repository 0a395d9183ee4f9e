# What the scripts of this directory share. Each runs one file system on this machine, as root:
#
#   NAME.sh VERB [STATE]
#
#   start     `serve` and `mount`; prints the mount points, one on a line
#   serve     makes the file system and starts its servers
#   mount     mounts PLUMERIA_BENCH_MOUNTS (2) clients, at STATE/1, STATE/2 and so on
#   unmount   ends the clients, by force if they hang
#   remount   `unmount` and `mount`, which empties the clients' caches
#   succeed   Plumeria only: gives each client a new daemon, without unmounting
#   upgrade   Plumeria only: restarts the server with `start_server`, and then `succeed`
#   snapshot  Plumeria only: makes a snapshot, and mounts it at STATE/snapshot
#   discard   Plumeria only: unmounts and deletes that snapshot
#   stop      ends everything, and removes STATE
#
# STATE is a directory for data and logs, by default below TMPDIR. A script sources this file,
# defines `serve` and `mount_client DIRECTORY`, perhaps `stop_servers`, and then calls `main`.
#
# PLUMERIA names the program, and PLUMERIA_SERVE and PLUMERIA_MOUNT have further arguments for it.
set -euo pipefail
here=$(realpath "$(dirname "$0")")
verb=${1:-}
state=$(realpath -m "${2:-${TMPDIR:-/tmp}/bench-${0##*/}}")
plumeria=${PLUMERIA:-$here/../../build/release/plumeria}
clients=${PLUMERIA_BENCH_MOUNTS:-2}

fail() {
  echo "${0##*/}: $*" >&2
  exit 1
}

# Does not ask the file system, which may hang.
is_mounted() { [[ $(</proc/self/mounts) = *" $1 "* ]]; }

runs() { kill -0 "$(<"$state/$1.pid")" 2>/dev/null; }

# spawn NAME COMMAND...: runs a daemon that does not detach by itself.
spawn() {
  setsid "${@:2}" </dev/null >>"$state/$1.log" 2>&1 &
  echo $! >"$state/$1.pid"
}

# await NAME COMMAND...: repeats the command until it succeeds, as long as that daemon runs.
await() {
  local deadline=$((SECONDS + 120))
  until "${@:2}" >/dev/null 2>&1; do
    if ! runs "$1" || ((SECONDS >= deadline)); then
      fail "$1 did not start: $(tail "$state/$1.log")"
    fi
    sleep 0.1
  done
}

# end NAME: ends a daemon, if it runs.
end() {
  local deadline=$((SECONDS + 10))
  [ -e "$state/$1.pid" ] || return 0
  kill "$(<"$state/$1.pid")" 2>/dev/null || :
  while runs "$1" && ((SECONDS < deadline)); do sleep 0.05; done
  if runs "$1"; then kill -9 "$(<"$state/$1.pid")" || :; fi
  rm "$state/$1.pid"
}

# mount_fuse DIRECTORY COMMAND...: runs the daemon of a client.
mount_fuse() {
  spawn "client${1##*/}" "${@:2}"
  await "client${1##*/}" is_mounted "$1"
}

# serve_plumeria serve|lockd ARGUMENT...
serve_plumeria() {
  # shellcheck disable=SC2086 # The variable has several arguments.
  "$plumeria" "$@" --log "$state/server.log" --pid-file "$state/pid" ${PLUMERIA_SERVE:-}
  cp "$state/pid" "$state/server.pid" # The server removes its own file before it has ended.
}

# mount_plumeria TARGET DIRECTORY
mount_plumeria() {
  local separate=() # Each client stands for a machine. Earlier releases lack the option.
  local both=separate,locallocks
  if "$plumeria" mount --fake none none -o $both 2>/dev/null; then separate=(-o "$both"); fi
  # shellcheck disable=SC2086 # The variable has several arguments.
  mount_fuse "$2" "$plumeria" mount "$1" "$2" --foreground "${separate[@]}" ${PLUMERIA_MOUNT:-}
}

# Mounts an ext4 of the peer's own at STATE/disk, so that no peer shares a journal with the rest of
# the machine. With direct I/O the host does not cache the image a second time.
mount_disk() {
  mkdir -p "$state/disk"
  if [ -n "${PLUMERIA_BENCH_IN_VM:-}" ]; then # which has a drive for itself
    mount --bind "$state/disk" "$state/disk"
    return
  fi
  if [ ! -e "$state/image" ]; then
    truncate -s 64G "$state/image"
    mkfs.ext4 -q -E assume_storage_prezeroed=1 "$state/image"
  fi
  mount -o loop "$state/image" "$state/disk"
  losetup --direct-io=on "$(findmnt -no SOURCE "$state/disk")"
}

detach() {
  if is_mounted "$1"; then timeout -s KILL 10 umount -ci "$1" || umount -cilf "$1" || :; fi
}

mount_clients() {
  for ((client = 1; client <= clients; ++client)); do
    mkdir -p "$state/$client"
    mount_client "$state/$client"
  done
}

unmount_snapshot() {
  detach "$state/snapshot"
  end clientsnapshot
}

unmount_clients() {
  unmount_snapshot
  for ((client = clients; client >= 1; --client)); do
    detach "$state/$client"
    end "client$client"
  done
}

succeed_clients() {
  for ((client = 1; client <= clients; ++client)); do
    # shellcheck disable=SC2086 # The variable has several arguments.
    "$plumeria" mount --take-over "$state/$client" --log "$state/client$client.log" \
      --pid-file "$state/pid$client" ${PLUMERIA_MOUNT:-}
    cp "$state/pid$client" "$state/client$client.pid"
  done
}

stop_servers() { end server; }

main() {
  case $verb in
    start)
      "$0" serve "$state" >&2
      mount_clients >&2
      for ((client = 1; client <= clients; ++client)); do echo "$state/$client"; done
      ;;
    serve)
      mkdir "$state" || fail "stop it first, or name a new directory"
      touch "$state/is-a-peer"
      serve
      ;;
    mount) mount_clients ;;
    unmount) unmount_clients ;;
    remount)
      unmount_clients
      mount_clients
      ;;
    succeed) succeed_clients ;;
    upgrade)
      end server
      start_server
      succeed_clients
      ;;
    snapshot)
      "$plumeria" snapshot create "$state/1" bench
      mkdir -p "$state/snapshot"
      mount_fuse "$state/snapshot" "$plumeria" snapshot mount "$state/1" bench "$state/snapshot" \
        --foreground
      ;;
    discard)
      unmount_snapshot
      "$plumeria" snapshot delete "$state/1" bench
      ;;
    stop)
      [ -e "$state/is-a-peer" ] || fail "nothing was started in $state"
      unmount_clients
      stop_servers
      detach "$state/disk"
      rm -rf --one-file-system "$state"
      ;;
    *)
      fail "usage: $0" \
        "start|serve|mount|unmount|remount|succeed|upgrade|snapshot|discard|stop [STATE]"
      ;;
  esac
}
