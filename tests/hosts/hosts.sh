#!/usr/bin/env bash
# Test hosts with a real sshd, in namespaces of this machine. No packet can leave them.
#
#   hosts.sh up DIR [N]              makes the control host ctl, and h1 … hN (default 5)
#   hosts.sh on DIR HOST COMMAND…    runs a command as root on a host; from ctl, `ssh h1` works
#   hosts.sh drop DIR HOST           the host drops all packets, as after a cut cable
#   hosts.sh back DIR HOST           it answers again
#   hosts.sh down DIR                ends all processes of the hosts; the files stay in DIR
#
# hI has the address 10.0.1.I, and the user tidb (uid 2379), who may use sudo without a password.
# It sees DIR/hI/srv as /srv, and nothing else of DIR: put its stores there. Its /etc, /home, /run,
# /tmp and /var/tmp are its own. DIR/key opens all hosts, for all users. Only the user pw, if you add
# it, has to give a password instead.
# Needs root, iproute2, util-linux, openssh-server, openssh-client, sudo and nftables.
set -euo pipefail

usage() { sed -n '2,14s/^# \?//p' "$0" >&2; exit 2; }
(($# >= 2)) || usage
self=$(realpath "$0") dir=$(realpath -m "$2")

born() { awk '{ print $22 }' "/proc/$1/stat" 2> /dev/null; }

# pid prints the first process of a host. It fails if the number is that of another process by now.
pid() {
  local p since
  [[ -e $dir/$1/pid ]] && read -r p since < "$dir/$1/pid" && [[ $(born "$p") == "$since" ]] && echo "$p"
}

on() {
  local p
  p=$(pid "$1") || { echo "$1 is not up" >&2; return 1; }
  nsenter --target "$p" --net --mount --uts --pid -- "${@:2}"
}

# boot is the first process of a host. When it ends, the kernel ends all others.
boot() {
  cd "$dir/$1"
  hostname "$1"
  ip link set lo up
  mount -t tmpfs -o mode=755 run /run
  mkdir /run/sshd /run/etc /run/etc.work
  mount -t overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/etc.work etc /etc
  cp --remove-destination ../hosts /etc/hosts
  sed -i 's/^hosts:.*/hosts: files/' /etc/nsswitch.conf
  if [[ $1 == ctl ]]; then
    echo "* $(< ../hostkey.pub)" > /etc/ssh/ssh_known_hosts
    printf 'User tidb\nIdentityFile "%s"\nBatchMode yes\nUserKnownHostsFile /dev/null\n' \
      "$dir/key" > /etc/ssh/ssh_config
    # Each login copies the program. Processors have instructions for this cipher.
    echo 'Ciphers aes128-gcm@openssh.com' >> /etc/ssh/ssh_config
  else
    printf 'tidb:x:2379:2379::/%s:/bin/bash\n' home/tidb >> /etc/passwd
    echo 'tidb:*:20000::::::' >> /etc/shadow
    echo 'tidb:x:2379:' >> /etc/group
    echo 'tidb ALL=(ALL) NOPASSWD:ALL' > /etc/sudoers.d/tidb
    install -d -o 2379 -g 2379 srv home/tidb
    install -d -m 1777 tmp var/tmp
    sed -i 's|^root:.*|root:x:0:0::/run:/bin/sh|' /etc/passwd
    sed -i 's|^root:[^:]*|root:*|' /etc/shadow
    install -m 644 ../key.pub /run/keys
    install -m 600 ../hostkey /run/hostkey
    printf '%s\n' 'HostKey /run/hostkey' 'PasswordAuthentication no' 'AuthorizedKeysFile /run/keys' \
      'Subsystem sftp internal-sftp' 'Match User pw' 'PasswordAuthentication yes' \
      'PubkeyAuthentication no' > /etc/ssh/sshd_config
    mount -t tmpfs hidden "$dir"
    for d in srv home var/tmp tmp; do mount --no-canonicalize --bind "$d" "/$d"; done
    "$(command -v sshd)" -E /run/sshd.log
  fi
  touch ready
  while :; do sleep 3600 & wait; done
}

start() {
  local p
  mkdir -p "$dir/$1"
  rm -f "$dir/$1/ready"
  setsid unshare --net --mount --uts --pid --fork --kill-child --mount-proc \
    bash "$self" boot "$dir" "$1" < /dev/null &> "$dir/$1/log" &
  for _ in {1..200}; do [[ -e $dir/$1/ready ]] && break || sleep 0.1; done
  [[ -e $dir/$1/ready ]] || { cat "$dir/$1/log" >&2; kill -9 $! 2> /dev/null; return 1; }
  read -r p < <(ps -o pid= --ppid $!)
  echo "$p $(born "$p")" > "$dir/$1/pid"
}

down() {
  local f p
  for f in "$dir"/*/pid; do
    if p=$(pid "$(basename "${f%/pid}")"); then kill -9 "$p"; fi
    rm -f "$f"
  done
}

up() {
  ! pid ctl > /dev/null || { echo "the hosts of $dir are up already" >&2; exit 1; }
  trap down EXIT
  mkdir -p "$dir"
  for k in key hostkey; do [[ -e $dir/$k ]] || ssh-keygen -q -t ed25519 -N '' -C test -f "$dir/$k"; done
  { echo '127.0.0.1 localhost'; echo '10.0.1.254 ctl'; seq "$1" | sed 's/.*/10.0.1.& h&/'; } > "$dir/hosts"
  start ctl
  on ctl sh -ec 'ip link add br0 type bridge; ip addr add 10.0.1.254/24 dev br0; ip link set br0 up'
  for i in $(seq "$1"); do
    start "h$i"
    nsenter --target "$(pid ctl)" --net ip link add "v$i" type veth peer name eth0 netns "$(pid "h$i")"
    on ctl ip link set "v$i" master br0 up
    on "h$i" sh -ec "ip addr add 10.0.1.$i/24 dev eth0; ip link set eth0 up"
  done
  trap - EXIT
}

case $1 in
  up) up "${3:-5}" ;;
  on) on "${@:3}" ;;
  drop)
    on "$3" nft -f - <<< 'table inet lost {
      chain i { type filter hook input priority 0; policy drop; }
      chain o { type filter hook output priority 0; policy drop; }
    }'
    ;;
  back) on "$3" nft flush ruleset ;;
  down) down ;;
  boot) (($$ == 1)) || usage; boot "$3" ;;
  *) usage ;;
esac
