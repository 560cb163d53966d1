#!/usr/bin/env bash
# Repairs the stores of a cluster that tiup runs, step by step. In one command, that is:
#   tikv-repair recover --tiup CLUSTER --failed-stores HOSTS
. "$(dirname "$0")/../steps.sh"
arguments 'plan | apply | release | undo' "$@"
reach=(--tiup "${CLUSTER:?the name that tiup cluster list prints}") lost=($LOST)
stores=(${STORES:?the hosts whose TiKV is left, as in: 10.0.1.1 10.0.1.2})
pds=(${PD?the hosts of PD that are left, as in: 10.0.1.7 10.0.1.8. If none is left: PD=})
stores=("${stores[@]/#/tikv@}") pds=("${pds[@]/#/pd@}")
((${#pds[@]})) || reach+=(--without pd)
step "$@"
