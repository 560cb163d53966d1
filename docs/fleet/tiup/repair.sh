#!/usr/bin/env bash
# Repairs the stores of a cluster that tiup runs, step by step. In one command, that is:
#   tikv-repair recover --tiup CLUSTER --failed-stores HOSTS
. "$(dirname "$0")/../steps.sh"
arguments 'plan | apply | release | undo' "$@"

reach=(--tiup "${CLUSTER:?the name that tiup cluster list prints}")
: "${STORES:?the hosts whose TiKV is left, as in: 10.0.1.1 10.0.1.2}"
: "${PD?the hosts of PD that are left, as in: 10.0.1.7 10.0.1.8 10.0.1.9. If none is left: PD=}"
lost=($LOST) no_pd=(--without pd)

# find_dirs ARRAY ROLE NAME… appends HOST:DIR of the nodes with these names. Each has answered.
find_dirs() {
  local names=("${@:3}") dirs dir
  (($# > 2)) || return 0
  dirs=$(repair status --json "${names[@]/#/$2@}" | sed -n 's/^  "\(.*\)": .*/\1/p')
  while read -r dir; do eval "$1"'+=("$dir")'; done <<< "$dirs"
}
find_dirs stores tikv $STORES
[[ $1 != plan && $1 != apply ]] || find_dirs pds pd $PD

step "$@"
