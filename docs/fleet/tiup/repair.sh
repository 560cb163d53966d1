#!/usr/bin/env bash
# Repairs the stores of a cluster that tiup runs, one TiKV on each host: repair.sh plan | apply | undo
set -euo pipefail
if (($# > 1)) && [[ $1 != plan ]]; then
  printf '%s\n' "cannot begin: $1 takes no arguments, and got: ${*:2}" \
    "  next: $0 plan shows what would change, and takes the flags" >&2
  exit 16
fi

cluster=${CLUSTER:?the name that tiup cluster list prints}
stores=${STORES:?the hosts whose TiKV is left, as in: 10.0.1.1 10.0.1.2}
pds=$(printf 'pd@%s ' ${PD:?the hosts of PD that are left, as in: 10.0.1.7 10.0.1.8 10.0.1.9})
lost=${LOST-} # hosts whose TiKV is lost for ever
export TIUP_CLUSTER_EXECUTE_DEFAULT_TIMEOUT=24h # tiup would end a command after a minute
files=/var/tmp/tikv-repair data='{{.DataDir}}' pddata=$data # tiup fills in the directory

# where NAME sets the flags that choose one machine.
where() { if [[ $1 == pd@* ]]; then at=(-R pd -N "${1#pd@}"); else at=(-R tikv -N "$1"); fi; }
on() { where "$1"; tiup cluster exec "$cluster" "${at[@]}" --sudo --command "${*:2}"; }
put() {
  on "$1" install -d -m 1777 "$files"
  tiup cluster push "$cluster" "$2" "$3" "${at[@]}"
}
get() { where "$1"; tiup cluster pull "$cluster" "$2" "$3" "${at[@]}"; }

. "$(dirname "$0")/../steps.sh"
