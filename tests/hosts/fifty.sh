#!/usr/bin/env bash
# Measures a repair on many test hosts with a real sshd and a slow link; see hosts.sh. Needs root.
#   fifty.sh PROGRAM [REGIONS…]     HOSTS=50 DELAY=50ms MEMORY=256 (MiB) change the defaults
# With INSTALLED=1, the hosts have the program already, and nothing is copied.
# Two more stores are lost, and all others are rewound. It fails if the program needs more than
# MEMORY on the control host, or more round trips than for the first number of regions.
set -euo pipefail
program=$(realpath "$1")
shift
cd "$(dirname "$0")/../.."
n=${HOSTS:-50} memory=${MEMORY:-256} hosts=$PWD/tests/hosts/hosts.sh
work=$(mktemp -d)
trap '"$hosts" down "$work"; rm -rf "$work"' EXIT
go build -o "$work/" ./tests/hosts/delay ./tests/hosts/spread
"$hosts" up "$work" "$n"
on() { "$hosts" on "$work" "$@"; }
on ctl sh -c "echo 'ProxyCommand $work/delay ${DELAY:-50ms} %h:%p' >> /etc/ssh/ssh_config"
dirs=() stores=()
for i in $(seq "$n"); do dirs+=("$work/h$i/srv/kv") stores+=("h$i:/srv/kv"); done
if [[ -n ${INSTALLED-} ]]; then
  cp "$program" "$work/program"
  for i in $(seq "$n"); do ln "$work/program" "$work/h$i/srv/tikv-repair"; done
  export TIKV_REPAIR_REMOTE_PATH=/srv/tikv-repair
fi

for regions in "${@:-1000}"; do
  rm -rf "${dirs[@]}" "$work"/lost[12]
  "$work/spread" "$regions" "$work"/lost{1,2} "${dirs[@]}"
  chown -R 2379:2379 "${dirs[@]}"
  # time reports the largest process: that is the program, and no ssh.
  on ctl /usr/bin/time -o "$work/time" -f '%e %M' "$program" recover --progress=none --yes \
    --memory "${memory}MiB" --failed-stores 1,2 --to-ts 470610466663301130 --safe-point 1 \
    --log-file "$work/log$regions" "${stores[@]}" \
    &> "$work/out" || { tail -n 30 "$work/out" >&2; exit 1; }
  read -r seconds kib < "$work/time"
  grep -E '^(Recover|Plan:|Done)' "$work/out"
  grep -q "^Plan: change $n stores" "$work/out"
  calls=$(grep -oP 'calls\W+\K\d+' "$work/log$regions" | sort -n | tail -n 1)
  echo "$n hosts, $regions regions: $seconds s, $((kib / 1024)) MiB on the control host," \
    "at most $calls calls to a host"
  ((kib <= memory * 1024 && calls <= ${first:=$calls}))
done
