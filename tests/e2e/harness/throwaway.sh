#!/bin/sh
# throwaway.sh DIRECTORY TREE: makes this process the first of a machine that can be spoiled; see
# throwaway.py. To be run in namespaces of its own (mounts, network, processes).
#
# DIRECTORY/root is the new root: the host's root and the source tree, each under a tmpfs overlay.
# Changes are in DIRECTORY/upper and DIRECTORY/tree. Prints "ready", and exits when its input ends.
set -eu
directory=$1 tree=$2
mount -t tmpfs tmpfs "$directory"
mkdir "$directory/root" "$directory/upper" "$directory/upper.work" \
  "$directory/tree" "$directory/tree.work"
mount -t overlay overlay "$directory/root" \
  -o "lowerdir=/,upperdir=$directory/upper,workdir=$directory/upper.work"
# What somebody may have there is not in the way.
for empty in mnt run srv var/tmp; do
  mount -t tmpfs tmpfs "$directory/root/$empty"
done
mkdir -p "$directory/root$tree"
mount -t overlay overlay "$directory/root$tree" \
  -o "lowerdir=$tree,upperdir=$directory/tree,workdir=$directory/tree.work"
mount --rbind /dev "$directory/root/dev"
mount --rbind /sys "$directory/root/sys"
mount -t proc proc "$directory/root/proc"
ip link set lo up
# Those that the manuals name.
ip address add 192.0.2.1/32 dev lo
ip address add 192.0.2.2/32 dev lo
echo ready
cat >/dev/null
