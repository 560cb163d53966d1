#!/usr/bin/env bash
# Repairs a cluster of tidb-operator in steps. Each step is a command of tikv-repair --kube.
here=$(dirname "$0")
. "$here/../steps.sh"
operator=${OPERATOR:-1} namespace=${NAMESPACE:-tidb} cluster=${CLUSTER:-basic}
case $operator in
  1) arguments 'stop | plan | apply | release | undo | end' "$@" ;;
  2) arguments 'stop | plan | apply | undo | pd | release | end' "$@" && HOLD=1 ;;
  *) refuse 16 "OPERATOR is $operator" "set it to 1 or 2" ;;
esac
export TIKV_REPAIR_POD_TEMPLATES=$here
k() { kubectl --namespace "$namespace" "$@"; }

# pods NAME… gives names such as tikv-2 their cluster.
pods() { printf '%s\n' "$@" | sed -E "s/^(tikv|pd)-[0-9]+$/$cluster-&/"; }
reach=(--kube "$namespace/$cluster")
stores=($(pods $STORES)) pds=($(pods $PD)) lost=($(pods $LOST))
for pod in "${lost[@]}"; do
  [[ " ${stores[*]} " != *" $pod "* ]] || refuse 16 "$pod is in STORES and in LOST" "take it out of one"
done
# The names tikv and pd mean all pods of that kind.
if [[ $PD ]]; then
  [[ $STORES ]] || stores=(tikv)
elif [[ ${PD+empty} ]]; then
  [[ $1 == end ]] || reach+=(--without pd) # resume looks for a volume for a new PD
elif [[ $STORES && $1 != stop ]]; then
  pds=(pd)
fi

# remove_jobs takes back what the script of 0.4.0 has made: Jobs, their marks in the stores, and
# finalizers on claims.
remove_jobs() {
  local object jobs
  jobs=$(k get jobs -l "tikv-repair/cluster=$cluster" -o name 2> /dev/null) || return 0
  [[ $jobs ]] || return 0
  for object in $jobs; do
    k exec "$object" -c repair -- find / -path /proc -prune -o -name panic_mark_file \
      -exec grep -q '^PD is not ready yet' {} \; -exec rm {} \; 2> /dev/null || true
  done
  k patch $(k get pvc -o name) > /dev/null \
    -p '{"metadata":{"$deleteFromPrimitiveList/finalizers":["tikv-repair/'"$cluster"'"]}}'
  k delete --cascade=foreground $jobs
}

record=$(k get configmap "tikv-repair-$cluster" --ignore-not-found -o name)
[[ $record || $1 == stop || $1 == end ]] || refuse 16 "$cluster in $namespace is not stopped" "$0 stop"
case $1 in
  stop)
    TIKV_REPAIR_SCRIPT_STEP=stop repair recover --yes "${lost[@]/#/--failed-stores=}" \
      "${stores[@]}" "${pds[@]}"
    printf '\nNext: %s plan. Any command of tikv-repair works with: %s\n' "$0" "${reach[*]}"
    ;;
  pd) TIKV_REPAIR_SCRIPT_STEP=pd repair resume --yes ;;
  end)
    remove_jobs
    [[ ! $record ]] || repair resume --yes
    ;;
  *) step "$@" ;;
esac
