#!/usr/bin/env bash
# Repairs a fixture on test hosts with a real sshd; see hosts.sh. Needs root.
#   run.sh PROGRAM UNPACK     tikv-repair, and tests/demo/unpack
set -euo pipefail
program=$(realpath "$1") unpack=$(realpath "$2")
cd "$(dirname "$0")/../.."
hosts=$PWD/tests/hosts/hosts.sh
work=$(mktemp -d)
trap '"$hosts" down "$work"; rm -rf "$work"' EXIT
"$unpack" -pd multi5-lost3 "$work/fixture"
"$unpack" bank-lost2-catching-up-1 "$work/fixture/bank"
"$unpack" single-encrypted "$work/fixture/encrypted"
"$hosts" up "$work" 4
cd "$work"
export TIUP_HOME=$work/tiup

on() { "$hosts" on "$work" "$@"; }
begin() { printf '%3d s  %s\n' $SECONDS "$*"; }
fail() { echo "tests/hosts: $*" >&2; cat out >&2; exit 1; }
says() { tr -s ' \n' ' ' < out | grep -qF -- "$1" || fail "the output lacks: $1"; }
# run STATUS ARGS… runs the program on the control host.
run() {
  local status=0
  on ctl "$program" --progress=none "${@:2}" &> out < /dev/null || status=$?
  ((status == $1)) || fail "${*:2}: status $status, want $1"
}
# put NAME PATH [UID] puts a directory of the fixture on a host. PATH starts with the host.
put() {
  rm -rf "$2"
  mkdir -p "${2%/*}"
  cp -a --sparse=always "fixture/$1" "$2"
  chown -R "${3:-2379}:${3:-2379}" "$2"
}
runs() { on "$1" pgrep -x tikv-repair > /dev/null; }
nothing_left() {
  for h in "$@"; do
    ! runs "$h" || fail "the program still runs on $h"
    [[ -z $(find "$h/tmp" "$h/var/tmp" "$h/home" -name 'tikv-repair[-.]*') ]] || fail "files are left on $h"
  done
}
# same_rows STORE… compares the repaired stores with those of the local run.
same_rows() {
  for i in 0 1; do
    "$program" -q scan --cf write "${@:i+1:1}" 2> /dev/null | cmp - "rows$i" || fail "store$i has other rows"
  done
}
repair=(--to-ts consistent --yes)

begin 'the local run'
for d in store0 store1 pd; do put $d local/$d; done
run 0 recover --failed-stores 1,5,9 "${repair[@]}" "$work"/local/store[01] --pd "$work/local/pd"
for i in 0 1; do "$program" -q scan --cf write local/store$i > rows$i 2> /dev/null; done

begin 'recover: a shell that prints, /tmp without exec, a store of another user'
put store0 h1/srv/kv
put store1 h2/srv/kv 2400
put pd h3/srv/pd
on h2 useradd -M -u 2400 kv
chmod 700 h2/srv/kv
echo 'printf Welcome' > h1/home/tidb/.bashrc
on h1 mount -o remount,bind,noexec /tmp
run 0 recover --failed-stores 1,5,9 "${repair[@]}" h1:/srv/kv tidb@10.0.1.2:/srv/kv --pd h3:/srv/pd
says 'undo h1:/srv/kv'
same_rows h1/srv/kv h2/srv/kv
[[ -z $(find h1/srv/kv ! -uid 2379; find h2/srv/kv ! -uid 2400) ]] || fail 'files of another owner'
nothing_left h1 h2 h3

begin 'no directory with exec; an unknown host key'
for d in /var/tmp /home; do on h1 mount -o remount,bind,noexec $d; done
on h1 mount -t tmpfs -o size=1m shm /dev/shm
run 8 region h1:/srv/kv
says '/var/tmp is mounted noexec'
says '/dev/shm is full'
cp "$program" h1/srv/
run 0 region --remote-path "/srv/${program##*/}" h1:/srv/kv
for d in /tmp /var/tmp /home; do on h1 mount -o remount,bind,exec $d; done
run 8 region --rsh 'ssh -o GlobalKnownHostsFile=/dev/null' h1:/srv/kv
says 'Host key verification failed'

begin 'logins that fail; options of ssh'
on h1 useradd -M -s /usr/sbin/nologin -p '*' closed
run 8 region closed@h1:/srv/kv
says 'This account is currently not available'
run 8 region unknown@h1:/srv/kv
says 'the host refuses the key'
run 8 region --rsh 'ssh -o RemoteCommand=true' h1:/srv/kv
says 'ssh_config has a RemoteCommand'
ln -s "/srv/${program##*/}" h1/home/tidb/tr
run 8 region --rsh 'ssh -tt' --remote-path '~/tr' h1:/srv/kv
says 'the login has a terminal'
run 0 region --remote-path '~/tr' h1:/srv/kv
run 16 check --quick --remote-path '~/tr' h1:/srv/kv 10.0.1.1:/srv/kv
says 'two names of one directory'
on h2 useradd -M -p '*' guest
run 8 region guest@h2:/srv/kv
says 'sudo: a password is required'
run 16 check --master-key-file /dev/stdin h1:/srv/kv
says 'looked for on the host'
put encrypted/data h1/srv/encrypted
run 8 region --master-key-file "$work/fixture/encrypted/master.key" h1:/srv/encrypted
says 'looked for on the host'

begin 'one password and one copy for two directories; Ctrl-C at the prompt'
for h in h2 h3; do
  on $h useradd -M -o -u 2379 pw
  echo pw:secret | on $h chpasswd -c SHA512
done
put store4 h3/srv/kv
echo 'UserKnownHostsFile /dev/null' > config
echo 'GlobalKnownHostsFile /etc/ssh/ssh_known_hosts' >> config
mkfifo answer
# typing ARGS runs the program on a terminal, whose keyboard is descriptor 3.
typing() {
  : > out
  on ctl script -qefc "trap : INT; $program --progress=none --rsh 'ssh -F $work/config' $1; \
    echo status \$?; stty -a" /dev/null < answer &> out &
  exec 3> answer
}
shown() { for _ in {1..300}; do (($(grep -c "$1" out) >= ${2:-1})) && return || sleep 0.1; done; fail "no $1"; }
typing 'status pw@h3:/srv/kv pw@h3:/srv/pd'
shown password:
echo secret >&3
shown 'status 0'
wait $!
(($(grep -c password: out) == 1)) || fail 'more than one prompt'
typing 'status pw@h2:/srv/kv pw@h3:/srv/kv'
shown password:
printf '\3' >&3
wait $!
exec 3>&-
says 'status 130'
says ' echo '

begin 'files that only root can read'
put bank/store0 h3/srv/kv
mkdir -m 700 h3/srv/lost+found h3/srv/saved
mv h3/srv/kv/db/000032.sst 'h3/srv/lost+found/#1234'
run 0 recover --failed-stores 1,2 --dry-run h3:/srv/kv # through sudo
says '#1234'
on h3 mv /etc/sudoers.d/tidb /etc/sudoers.off
run 2 recover --failed-stores 1,2 --dry-run h3:/srv/kv
says 'log in as root@HOST'
on h3 mv /etc/sudoers.off /etc/sudoers.d/tidb
run 0 recover --failed-stores 1,2 --dry-run root@h3:/srv/kv
says '#1234'
mv 'h3/srv/lost+found/#1234' h3/srv/saved/
run 0 recover --failed-stores 1,2 --to-ts consistent --yes --look-in /srv/saved root@h3:/srv/kv
[[ -z $(find h3/srv/kv ! -uid 2379) ]] || fail 'files of another owner'
nothing_left h1 h2 h3

begin 'a cable is cut while the store is locked'
put store0 h4/srv/kv
on ctl script -qefc "$program --progress=none clean h4:/srv/kv; $program --progress=none tombstone \
  --regions 6 --force=last-replica,multi-store h4:/srv/kv" /dev/null < answer &> out &
exec 3> answer
shown 'Type yes'
echo yes >&3
shown 'Type yes' 2
! flock -n h4/srv/kv/LOCK true || fail 'the store is not locked'
"$hosts" drop "$work" h4
cut=$SECONDS status=0
echo yes >&3
cut_run=$!

begin 'meanwhile, another link stalls for a minute'
put store0 h3/srv/stalled
mkfifo stalled
on ctl script -qefc "$program --progress=none clean h3:/srv/stalled" /dev/null < stalled &> out.stalled &
exec 4> stalled
for _ in {1..300}; do grep -q 'Type yes' out.stalled && break || sleep 0.1; done
"$hosts" drop "$work" h3
echo yes >&4
sleep 60
"$hosts" back "$work" h3
wait $! || fail "the run has not survived: $(cat out.stalled)"
exec 4>&-
wait $cut_run || status=$?
exec 3>&-
# The link is cut before the fence, so nothing was written.
((status == 8 && SECONDS - cut <= 135)) || fail "status $status after $((SECONDS - cut)) s"
flock -w $((cut + 136 - SECONDS)) h4/srv/kv/LOCK true || fail 'the far end keeps the lock'
while runs h4 && ((SECONDS - cut <= 136)); do sleep 0.1; done
nothing_left h4
on h4 ip addr flush dev eth0 # from now on, ssh gives up at once
on ctl ip route add unreachable 10.0.1.4

begin 'a silent host in status; PD that is not named; log entries of another host'
run 8 status h1:/srv/kv h4:/srv/kv
says 'Not reached: h4:/srv/kv'
run 0 undo --yes h1:/srv/kv h2:/srv/kv
says 'region-meta) is restored: h3:/srv/pd'
put store4 h3/srv/kv
run 0 apply-tail --regions 61 --from h3:/srv/kv --yes h2:/srv/kv
says 'region 61: apply 1 log entry'
nothing_left h1 h2 h3

begin 'tiup: two stores on one host, relative directories, manage_host, user units, no sudo'
mkdir -p tiup/storage/cluster/clusters/prod/ssh
mv key tiup/storage/cluster/clusters/prod/ssh/id_rsa
cat > tiup/storage/cluster/clusters/prod/meta.yaml << EOF
user: tidb
topology:
  global: {systemd_mode: user}
  pd_servers: [{host: h3}]
  tidb_servers: [{host: h2}]
  tikv_servers:
  - {host: kv.internal, manage_host: h1}
  - {host: kv.internal, manage_host: h1, port: 20161, data_dir: /srv/kv}
$(for port in 3 4 5; do echo "  - {host: h4, port: $port, advertise_addr: '127.0.0.1:240${port}0'}"; done)
EOF
first=h1/home/tidb/deploy/tikv-20160/data pd=h3/home/tidb/deploy/pd-2379/data
fresh() { put store0 $first; put store1 h1/srv/kv; put pd $pd; }
fresh
echo 'umask 027; PATH=/srv/bin:$PATH' > h1/home/tidb/.bashrc
on h1 rm /etc/sudoers.d/tidb
mkdir h1/srv/bin
printf '#!/bin/sh\n[ "$4" = --user ] && cat /srv/unit\n' > h1/srv/bin/systemctl
chmod -R 755 h1/srv/bin
echo ActiveState=activating > h1/srv/unit
run 8 recover --tiup prod "${repair[@]}"
says '--failed-stores h4:3,h4:4,h4:5'
run 11 recover --tiup prod --failed-stores h4 "${repair[@]}"
says "tidb@h1 'set -- tikv-20160 tikv-20161; systemctl --user disable --now"
echo ActiveState=inactive > h1/srv/unit
run 0 recover --tiup prod --failed-stores h4 "${repair[@]}"
says 'tikv-repair resume --tiup prod'
same_rows $first h1/srv/kv
[[ ! -e $pd/region-meta ]] || fail 'PD keeps its regions'
run 0 undo --tiup prod --yes
diff -r --exclude=tikv-repair --exclude=LOCK fixture/store0 $first > out || fail 'undo'
[[ -e $pd/region-meta ]] || fail 'undo has left out PD'

begin 'tiup: six other keys in the agent'
for i in {1..6}; do ssh-keygen -q -t ed25519 -N '' -f other$i; done
on ctl ssh-agent sh -c "ssh-add -q $work/other? && $program status --tiup prod --without h4" &> out ||
  fail 'no login'

begin 'tiup: all of PD is lost'
fresh
run 0 recover --tiup prod --without pd --failed-stores h4,1,5,9 "${repair[@]}"
same_rows $first h1/srv/kv
nothing_left h1 h2 h3
begin 'all passed'
