# Starts this program with the arguments "$@". greet puts these variables in front:
#   stage    login: start the relay; store: start a far end; owner: the same, after sudo
#   program  the path of an installed tikv-repair, or nothing
#   kib      the room that a copy of the program needs
#   start    this script
# Lines for greet start with "tikv-repair:". It ignores all others.
say() { printf '\ntikv-repair: %s\n' "$*"; }

case $program in "~/"*) program=$HOME/${program#??} ;; esac
[ "$stage" != login ] || say home "$PWD"
if [ "$stage" = store ]; then
  dir=$2
  # The mount point may belong to root. The files of TiKV and PD name the owner.
  owner() { "$@" stat -L -c %u:%g -- "$dir/db" "$dir/member" "$dir" 2> /dev/null | head -n 1; }
  me=$(id -u)
  TIKV_REPAIR_OWNER=$(owner)
  [ -n "$TIKV_REPAIR_OWNER" ] || TIKV_REPAIR_OWNER=$(owner sudo -n)
  export TIKV_REPAIR_OWNER
  uid=${TIKV_REPAIR_OWNER%:*}
  # If a directory above the store is closed, and sudo has failed, the owner is unknown.
  [ -n "$uid" ] || case $(LC_ALL=C stat -- "$dir" 2>&1) in
    *"Permission denied") why=$(sudo -n sh -c : < /dev/null 2>&1) || say nosudo "$why" ;;
  esac
  # Only root can read lost+found. The far end opens what it needs there, and becomes the owner.
  closed() { [ -d "$1/lost+found" ] && [ ! -r "$1/lost+found" ]; }
  if [ "$me" != 0 ] && [ -n "$uid" ] &&
    { [ "$uid" != "$me" ] || closed "$dir" || closed "$(stat -L -c %m -- "$dir" 2> /dev/null)"; } &&
    sudo -n sh -c : < /dev/null > /dev/null 2>&1; then
    cd / && exec sudo -n -H sh -c \
      "stage=owner program=\$1 kib=\$2; export TIKV_REPAIR_OWNER=\$3; shift 3; $start" \
      sh "$program" "$kib" "$TIKV_REPAIR_OWNER" "$@"
  fi
  if [ "$me" != 0 ] && [ "${uid:-$me}" != "$me" ]; then
    if why=$(sudo -n -u "#$uid" sh -c : < /dev/null 2>&1); then
      cd / && exec sudo -n -H -u "#$uid" sh -c "stage=owner program=\$1 kib=\$2; shift 2; $start" \
        sh "$program" "$kib" "$@"
    fi
    say nosudo "$why"
  fi
  # The relay has left its copy open. Only sudo closes it.
  [ -n "$program" ] || exec /proc/self/fd/9 "$@"
fi

if [ -n "$program" ]; then
  command -v "$program" > /dev/null || { say missing; exit; }
  exec "$program" "$@"
fi

why= x=XX
for d in ${TMPDIR:+"$TMPDIR"} /tmp /var/tmp "$HOME" /dev/shm; do
  f=$(mktemp "$d/tikv-repair.$x$x$x$x" 2> /dev/null) || { why="$why, $d is not writable"; continue; }
  free=$(df -Pk "$d" 2> /dev/null | { read -r _; read -r _ _ _ n _; echo "$n"; })
  if [ "${free:-$kib}" -lt "$kib" ] || ! echo '#!/bin/sh' 2> /dev/null > "$f"; then
    why="$why, $d is full"
  elif chmod 700 "$f" && "$f" 2> /dev/null; then
    # The copy has no name from its first byte on, so that nothing can stay behind.
    exec 8> "$f" 9< "$f"
    rm -f "$f"
    say send "$(uname -s) $(uname -m)"
    read -r size hash || exit
    say ready
    head -c "$size" >&8 || exit
    exec 8>&-
    got=$(sha256sum <&9) || exit
    [ "${got%% *}" = "$hash" ] || { say damaged; exit; }
    exec /proc/self/fd/9 "$@"
  else
    why="$why, $d is mounted noexec"
  fi
  rm -f "$f"
done
say nowhere "${why#, }"
