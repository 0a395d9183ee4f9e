#!/bin/bash
# mount.sh DIR: the first process of the daemon's container. It mounts $STORE at DIR, or takes the
# mount over from the node's former pod, and ends after the daemon.
#
# On SIGTERM the daemon would unmount. So the signal is held back until the next pod has had time
# to take over, and for as long as a pod of this node has a volume.
set -u
directory=$1
pid_file=/tmp/daemon.pid
successor_seconds=30
watchdog_seconds=30
idle_seconds=20  # less, so that this container can be the successor of its successor

start_daemon() {
  plumeria mount "$@" "$STORE" "$directory" -o "nosyncfs,$MOUNT_OPTIONS" \
    --coordinator-listen "[$NODE_IP]:0" --pid-file $pid_file --log /proc/$$/fd/2
}
is_running() { kill -0 "$daemon" 2>/dev/null; }
has_volumes() { findmnt --task 1 --list --source "$STORE" | grep -q kubernetes.io~csi; }

deadline=
set_deadline() { deadline=$((SECONDS + successor_seconds)); }
trap set_deadline TERM

mkdir "$directory" 2>/dev/null
# A plain mount replaces a dead one, and refuses to cover a live one. Two pods that both wait for
# Ceph would each find the directory free, so they take turns.
(flock 9 && { start_daemon --take-over || start_daemon; }) 9>"$directory.lock" || exit
read -r daemon <$pid_file || exit
read -r watchdog _ <"/proc/$daemon/task/$daemon/children"
touch /tmp/mounted

while is_running; do
  if [ -n "$deadline" ] && ((SECONDS >= deadline)) && ! has_volumes; then
    kill "$daemon"
    exec tail --pid "$daemon" -f /dev/null
  fi
  sleep 1
done
if [ -e $pid_file ]; then
  echo "$directory: its daemon has died" >&2
  # The end of the container would kill the watchdog before it has emptied the kernel's caches.
  timeout $watchdog_seconds tail --pid "${watchdog:-$daemon}" -s 0.1 -f /dev/null
  exit 1
fi

# After a take-over this pod is about to be deleted. If it is not, as when the update is undone,
# kubelet starts the container again, and that takes the mount back.
for _ in $(seq $idle_seconds); do
  [ -n "$deadline" ] || sleep 1
done
