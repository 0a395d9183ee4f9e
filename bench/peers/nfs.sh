#!/bin/bash
# The kernel's NFSv4.2, with a `sync` export and the clients' defaults.
. "$(dirname "$0")/peer.bash"
[ -n "${PLUMERIA_BENCH_IN_VM:-}" ] ||
  fail "this takes over the machine's NFS server, so only the suite 'kernel' runs it"

serve() {
  mount_disk
  modprobe -a nfsd nfsv4
  mount -t nfsd nfsd /proc/fs/nfsd
  mkdir "$state/pipes" "$state/clients"
  mount -t rpc_pipefs sunrpc "$state/pipes"
  # From this daemon the server learns that it has had no clients, and needs no grace period.
  spawn nfsdcld nfsdcld --foreground -p "$state/pipes" -s "$state/clients"
  await nfsdcld test -s "$state/clients/main.sqlite"
  exportfs -i -o rw,sync,no_subtree_check,no_root_squash,fsid=0 "127.0.0.0/8:$state/disk"
  spawn mountd rpc.mountd --foreground -N 3
  rpc.nfsd -N 3 --grace-time 10 8
}

# With a host name and an address of its own, each mount is another client to the server, which then
# recalls delegations between them.
mount_client() {
  local number=${1##*/}
  # shellcheck disable=SC2016 # The inner shell expands these.
  unshare --uts sh -c 'hostname "$0" && exec "$@"' "client$number" \
    mount -t nfs -o vers=4.2,nosharecache "127.0.0.$number:/" "$1"
  : >"$1/client$number" # An open waits for the end of a grace period.
  [ "$(grep -h ^name: /proc/fs/nfsd/clients/*/info | sort -u | wc -l)" = "$number" ] ||
    fail "the server takes several mounts for one client"
}

stop_servers() {
  rpc.nfsd 0
  exportfs -ua
  end mountd
  end nfsdcld # Without a server it spins, which would slow down every later peer.
  umount -l "$state/pipes"
}

main
