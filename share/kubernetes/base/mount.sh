#!/bin/bash
# mount.sh DIR: the first process of the daemon's container. It mounts $STORE at DIR, or takes the
# mount over from the node's former pod. It lives while the container has a daemon or a watchdog.
#
# On SIGTERM the daemon would unmount. So the signal is held back until the next pod has had time
# to take over, and for as long as a pod of this node has a volume.
#
# MOUNT_OPTIONS      for every daemon
# NEW_MOUNT_OPTIONS  only for a new mount, because a take-over cannot add them, such as idmap
# COORDINATOR_PORT   of a provisional coordinator; by default 7413
set -u
directory=$1
pid_file=/tmp/daemon.pid
death_note=/tmp/died  # The pod is not ready while this exists, which stops an update.
death_note_seconds=60
successor_seconds=30
idle_seconds=20  # less, so that this container can be the successor of its successor

# The daemon ends with its pod, so no mount of the node's own may share it.
start_daemon() {
  plumeria mount "$@" "$STORE" "$directory" -o "separate${MOUNT_OPTIONS:+,$MOUNT_OPTIONS}" \
    --coordinator-listen "[$NODE_IP]:${COORDINATOR_PORT:-7413}" \
    --pid-file $pid_file --log /proc/$$/fd/2 8>&-
}
has_volumes() { findmnt --task 1 --list --source "$STORE" | grep -q kubernetes.io~csi; }

# The container sees all processes of the node, also those of the other pod in an update.
is_in_container() { [ "/proc/$1/ns/mnt" -ef /proc/$$/ns/mnt ]; }
watchdogs() {
  local process
  for process in /proc/[0-9]*; do
    is_in_container "${process#/proc/}" && grep -qsx plumeria-guard "$process/comm" &&
      echo "${process#/proc/}"
  done
}
# A daemon that dies leaves its pid file. Its watchdog starts a successor, which writes it anew.
daemon=0
has_daemon() {
  local latest
  read -r latest 2>/dev/null <$pid_file && daemon=$latest
  is_in_container "$daemon"
}
# The second look finds a successor that has relieved the watchdog during the first.
is_running() { has_daemon || [ -n "$(watchdogs)" ] || { sleep 1 && has_daemon; }; }
await_daemon() {
  until has_daemon; do
    is_running || return
    sleep 1
  done
}

# Each container that wants to keep the mount has a shared lock on this file.
wanted=$directory.wanted
exec 8>"$wanted"
flock --shared 8
is_wanted_by_another() { ! flock --nonblock "$wanted" true; }

deadline=
# shellcheck disable=SC2317 # The trap calls it.
begin_to_leave() {
  deadline=$((SECONDS + successor_seconds))
  flock --unlock 8
}
trap begin_to_leave TERM

mkdir "$directory" 2>/dev/null
# A plain mount replaces a dead one, and refuses to cover a live one. Two pods that both wait for
# Ceph would each find the directory free, so they take turns. A daemon that dies at the end of its
# take-over leaves the mount with its watchdog in this container.
(
  flock 9 || exit
  start_daemon --take-over || await_daemon ||
    start_daemon ${NEW_MOUNT_OPTIONS:+-o "$NEW_MOUNT_OPTIONS"}
) 9>"$directory.lock" || exit
has_daemon
last_seen=$daemon
touch /tmp/mounted

died_at=0
stopped=
while is_running; do
  if [ "$daemon" != "$last_seen" ] || { ! has_daemon && [ -e $pid_file ]; }; then
    last_seen=$daemon
    died_at=$SECONDS
    touch $death_note
  elif [ -e $death_note ] && ((SECONDS >= died_at + death_note_seconds)); then
    rm $death_note
  fi
  if [ -n "$deadline" ] && ((SECONDS >= deadline)) && ! has_volumes; then
    if has_daemon; then
      [ "$stopped" = "$daemon" ] || kill "$daemon"
    elif [ -e $pid_file ]; then
      for watchdog in $(watchdogs); do kill "$watchdog"; done
    fi
    stopped=$daemon
  fi
  sleep 1
done
flock --unlock 8

code=0
if [ -e $pid_file ] && [ -z "$stopped" ]; then
  echo "$directory: its daemon has died" >&2
  touch $death_note
  code=1
  idle_seconds=0
else
  rm -f $death_note
fi
# When this script ends, kubelet starts the container again, and that takes the mount back. That is
# right only if no other pod wants it any more, as when an update is undone. A container that is
# starting has no lock yet, so the script waits for a while in any case.
while [ -z "$deadline" ] && { ((idle_seconds-- > 0)) || is_wanted_by_another; }; do
  sleep 1
done
exit $code
