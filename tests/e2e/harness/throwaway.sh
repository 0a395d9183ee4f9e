#!/bin/sh
# throwaway.sh FOLDER TREE: makes this process the first of a machine that can be spoiled; see
# throwaway.py. To be run in namespaces of its own (mounts, network, processes).
#
# FOLDER/root is the machine's root: this machine's, and the source tree, each with a layer of
# memory over it. What has changed is in FOLDER/upper and FOLDER/tree. Says "ready", and ends with
# its input.
set -eu
folder=$1 tree=$2
mount -t tmpfs tmpfs "$folder"
mkdir "$folder/root" "$folder/upper" "$folder/upper.work" "$folder/tree" "$folder/tree.work"
mount -t overlay overlay "$folder/root" \
  -o "lowerdir=/,upperdir=$folder/upper,workdir=$folder/upper.work"
# What somebody may have there is not in the way.
for empty in mnt run srv var/tmp; do
  mount -t tmpfs tmpfs "$folder/root/$empty"
done
mkdir -p "$folder/root$tree"
mount -t overlay overlay "$folder/root$tree" \
  -o "lowerdir=$tree,upperdir=$folder/tree,workdir=$folder/tree.work"
mount --rbind /dev "$folder/root/dev"
mount --rbind /sys "$folder/root/sys"
mount -t proc proc "$folder/root/proc"
ip link set lo up
# Those that the manuals name.
ip address add 192.0.2.1/32 dev lo
ip address add 192.0.2.2/32 dev lo
echo ready
cat >/dev/null
