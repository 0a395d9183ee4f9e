# Completion of plumeria's commands, options and their values for bash(1).

# The commands and their options; tests/install/completion_test.py compares them with --help.
_plumeria_options() {
  local daemon="--foreground -f --log --pid-file --nice"
  local ceph="--ceph-conf --ceph-user --ceph-keyring --timeout"
  local trust="--tls --server-user --insecure"
  case $1 in
    "") echo "mkfs destroy mount umount sync serve lockd snapshot status lock locks who cert" \
      "top dashboard evict coordinator fsck logdump bench scrub discover upgrade version help" \
      "quota --version" ;;
    mkfs) echo "--label --log-size --inode-size --lease --data-pool --json $ceph" ;;
    discover) echo "--json --timeout" ;;
    upgrade) echo "$trust --json $ceph" ;;
    destroy) echo "--yes -y $ceph" ;;
    mount) echo "$trust -o --fake --cache-size --no-transfer --coordinator-listen --metrics" \
      "--metrics-paths --take-over $ceph $daemon" ;;
    dashboard) echo "$trust --listen --json $ceph $daemon" ;;
    umount) echo "--lazy -l --timeout" ;;
    serve) echo "--tls --insecure --no-announce --listen --lease --revoke-deadline --metrics" \
      "--metrics-paths --silence-limit $daemon" ;;
    lockd) echo "$trust --store --listen --address --revoke-deadline --metrics" \
      "--metrics-paths --silence-limit $ceph $daemon" ;;
    snapshot) echo "$trust" ;;
    cert | coordinator | quota | sync) ;;
    "quota set") echo "--bytes --inodes --detach --json" ;;
    "quota show" | "quota list" | "quota remove") echo "--json" ;;
    "coordinator move") echo "--to --json $ceph" ;;
    "cert init") echo "--days" ;;
    "cert issue") echo "--rights --name --days --json $ceph" ;;
    "cert renew") echo "--days --json $ceph" ;;
    "cert list") echo "--store $trust --json" ;;
    "cert revoke") echo "--authority $trust --json $ceph" ;;
    "snapshot create") echo "$trust --keep --json $ceph" ;;
    "snapshot send") echo "$trust --since --force $ceph" ;;
    "snapshot receive") echo "$trust --json --data-pool $ceph" ;;
    "snapshot list" | "snapshot rollback") echo "$trust --json $ceph" ;;
    "snapshot delete") echo "$trust $ceph" ;;
    "snapshot mount") echo "$trust -o --fake --cache-size $ceph $daemon" ;;
    status) echo "$trust --json $ceph" ;;
    lock) echo "$trust --store --table --range --try $ceph" ;;
    locks) echo "$trust --store --table --json $ceph" ;;
    who) echo "$trust --store --table --name --json $ceph" ;;
    top) echo "$trust --json --interval --count -n $ceph" ;;
    evict) echo "$trust --store --now --json $ceph" ;;
    fsck) echo "$trust --findings --repair --snapshot --json $ceph" ;;
    scrub) echo "$trust --rate --data --restart --json $ceph" ;;
    logdump) echo "--slot --block --verbose -v --json $ceph" ;;
    bench) echo "--files --size --threads --quick --json" ;;
    "bench lock") echo "$trust --count --json" ;;
  esac
  echo "--help -h"
}

# Sets COMPREPLY to the possible values of an option. Fails if the option takes no value.
_plumeria_value() {
  local option=$1 current=$2 before=""
  case $option in
    -o)
      [[ $current == *,* ]] && before=${current%,*},
      compopt -o nospace
      mapfile -t COMPREPLY < <(compgen -P "$before" \
        -W "ro rw suid nosuid dev nodev exec noexec nosymfollow noatime relatime nodiratime
          remount nonempty nosyncfs snapshot= dirsync
          syncclose nosnapdir idmap asyncdio noasyncdio allow_other onloss= subdir= ceph_conf=
          ceph_user= ceph_keyring= context= cache-size= timeout= tls= log= pid-file= nice= metrics=
          server-user= insecure coordinator-listen= no-transfer survive nosurvive events noevents trash
          nosyncclose separate locallocks nolocallocks metrics-paths" \
        -- "${current##*,}")
      ;;
    --log)
      compopt -o filenames
      mapfile -t COMPREPLY < <(compgen -W "syslog" -- "$current"; compgen -f -- "$current")
      ;;
    --pid-file | --tls | --ceph-conf | --ceph-keyring)
      compopt -o filenames
      mapfile -t COMPREPLY < <(compgen -f -- "$current")
      ;;
    --server-user) mapfile -t COMPREPLY < <(compgen -u -- "$current") ;;
    --block)
      compopt -o nospace
      mapfile -t COMPREPLY < <(compgen -W "inode: alloc-group: directory: orphans:" -- "$current")
      ;;
    --keep | --metrics | --rate | --since | --to) ;;
    --bytes | --inodes) mapfile -t COMPREPLY < <(compgen -W "none" -- "$current") ;;
    --rights)
      mapfile -t COMPREPLY < <(compgen -W "read-only read-write administrator" -- "$current")
      ;;
    --data-pool | --name | --interval | -n) ;;
    --listen) mapfile -t COMPREPLY < <(compgen -W "127.0.0.1:7411" -- "$current") ;;
    --label | --log-size | --inode-size | --lease | --cache-size | --timeout | --nice | --store | \
      --address | --table | --findings | --snapshot | --slot | --files | --size | --threads | \
      --count | --days | --range | --revoke-deadline | --silence-limit | --ceph-user | \
      --coordinator-listen) ;;
    *) return 1 ;;
  esac
}

_plumeria() {
  local current=${COMP_WORDS[COMP_CWORD]} previous=${COMP_WORDS[COMP_CWORD - 1]} command="" i
  local IFS=$' \t\n'
  COMPREPLY=()
  # --option=value is three words.
  if [[ $current == "=" ]]; then
    current=""
  elif [[ $previous == "=" ]]; then
    previous=${COMP_WORDS[COMP_CWORD - 2]}
  fi
  for ((i = 1; i < COMP_CWORD; ++i)); do
    if [[ ${COMP_WORDS[i]} != -* ]]; then
      command=${COMP_WORDS[i]}
      break
    fi
  done
  # Some commands are two words.
  if [[ $command == @(snapshot|cert|coordinator|quota) && $COMP_CWORD -gt $((i + 1)) ]]; then
    command+=" ${COMP_WORDS[i + 1]}"
  elif [[ $command == bench && $COMP_CWORD -gt $((i + 1)) && ${COMP_WORDS[i + 1]} == lock ]]; then
    command="bench lock"
  fi
  if [[ -n $command ]] && _plumeria_value "$previous" "$current"; then return; fi
  if [[ -z $command || $current == -* ]]; then
    mapfile -t COMPREPLY < <(compgen -W "$(_plumeria_options "$command")" -- "$current")
  elif [[ $command == help ]]; then
    mapfile -t COMPREPLY < <(compgen -W "$(_plumeria_options "")" -X "-*" -- "$current")
  elif [[ $command == snapshot ]]; then
    mapfile -t COMPREPLY < <(compgen -W "create list delete mount send receive rollback" \
      -- "$current")
  elif [[ $command == coordinator ]]; then
    mapfile -t COMPREPLY < <(compgen -W "move" -- "$current")
  elif [[ $command == quota ]]; then
    mapfile -t COMPREPLY < <(compgen -W "set show list remove" -- "$current")
  elif [[ $command == cert ]]; then
    mapfile -t COMPREPLY < <(compgen -W "init issue renew list revoke" -- "$current")
  elif [[ $command == @(umount|evict) ]]; then
    compopt -o filenames
    IFS=$'\n'
    mapfile -t COMPREPLY < <(compgen -W \
      "$(awk '$3 ~ /^fuse(blk)?[.]plumeria$/ { gsub(/\\040/, " ", $2); print $2 }' \
        /proc/self/mounts)" -- "$current")
  elif [[ $command == who ]]; then
    compopt -o filenames
    mapfile -t COMPREPLY < <(compgen -f -- "$current")
  elif [[ $command == lock && ${COMP_WORDS[COMP_CWORD - 1]} == lock ]]; then
    mapfile -t COMPREPLY < <(compgen -W "exclusive shared" -- "$current")
  elif [[ $command == lock && " ${COMP_WORDS[*]:0:COMP_CWORD} " == *" -- "* ]]; then
    mapfile -t COMPREPLY < <(compgen -c -- "$current")
  elif [[ $command != @(version|discover|destroy|lockd|lock|locks|"bench lock") ]]; then
    compopt -o filenames
    mapfile -t COMPREPLY < <(compgen -d -- "$current")
  fi
}
complete -F _plumeria plumeria
