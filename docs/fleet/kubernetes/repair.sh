#!/usr/bin/env bash
# Repairs the TiKV pods of a cluster that tidb-operator runs. A Job holds the volumes of each pod, and
# tikv-repair reaches it through kubectl exec. Needs kubectl and jq.
here=$(dirname "$0")
. "$here/../steps.sh"
operator=${OPERATOR:-1} namespace=${NAMESPACE:-tidb} cluster=${CLUSTER:-basic}
case $operator in
  1)
    arguments 'stop | plan | apply | release | undo | end' "$@"
    servers="app.kubernetes.io/instance=$cluster,app.kubernetes.io/component in (pd,tikv)"
    makers=statefulset
    ;;
  2) # It starts PD and TiKV together. So TiKV stays fenced until PD is ready.
    arguments 'stop | plan | apply | undo | pd | release | end' "$@"
    servers="pingcap.com/cluster=$cluster,pingcap.com/component in (pd,tikv)" HOLD=1
    makers=pds.core.pingcap.com,tikvs.core.pingcap.com
    ;;
  *) refuse 16 "OPERATOR is $operator" "set it to 1 or 2" ;;
esac
ours=tikv-repair/cluster=$cluster record=tikv-repair-$cluster finalizer=tikv-repair/$cluster
kubectl="kubectl --namespace $namespace"
reach=(--rsh "$kubectl exec -i job/repair-%h -c repair --")

k() { kubectl --namespace "$namespace" "$@"; }
q() { jq -r -L "$here" --arg cluster "$cluster" "${@:2}" "include \"pods\"; $1"; }
of() { q "$1" <<< "$chosen"; }
suspend() {
  k patch cluster.core.pingcap.com "$cluster" --type merge \
    -p '{"spec":{"suspendAction":{"suspendCompute":'"$1"'}}}'
}

# The pods are gone after stop. So the cluster keeps a record of them, until end.
members=$(k get configmap "$record" --ignore-not-found -o 'jsonpath={.data.members}')
recorded=${members:+1}
if [[ ! $recorded ]]; then
  [[ $1 != end ]] || { k delete job -l "$ours"; exit; }
  [[ $1 == stop ]] || refuse 16 "$cluster in $namespace has no helper pods" "$0 stop"
  members=$({
    k get "pod,$makers" -l "$servers" -o json && k get configmap,pvc -o json
  } | q '{items: map(.items[])} | members($namespace; $names | words | map(., "\($cluster)-\(.)"))' \
    -s -c --arg namespace "$namespace" --arg names "$STORES $PD $LOST")
fi
chosen=$(q 'choose($cluster)' <<< "$members")
stores=($(of '.stores[] | "\(.name):\(.dir)"')) pds=($(of '.pds[] | "--pd=\(.name):\(.dir)"'))
lost=($(of '.lost[] | .id // .address'))
pods=($(of '(.stores + .pds)[].name'))

stop() {
  local dead jobs kind
  # A pod on a dead node never ends. Without the right to list nodes, the wait below finds that out.
  dead=$({ k get pod -l "$servers" -o json; k get node -o json 2> /dev/null || true; } |
    q '[.[1].items[]? | select(any(.status.conditions[]?; .type == "Ready" and .status != "True"))
        .metadata.name] as $dead
      | [.[0].items[] | select(IN(.spec.nodeName; $dead[])).metadata.name
        | select(IN(($pods | words)[]))] | join(" ")' -s --arg pods "${pods[*]}")
  [[ ! $dead ]] || refuse 1 "the nodes of these pods are not ready: $dead" \
    "if their volumes are lost for ever, name stores in LOST, and the PD members that are left in PD.
        If the volumes can move: power the nodes off, and delete the pods with --force"

  # annotate --local only turns YAML into JSON.
  jobs=$(k annotate --local -o json -f "$here/tikv.yaml" -f "$here/pd.yaml" unused- |
    q '{tikv: .[0], pd: .[1]} as $job | ($chosen[0] | .stores + .pds)[] as $m
      | $job[$m.component] | job($m; $cluster)' -s --slurpfile chosen <(echo "$chosen"))
  # The API server judges the helper pods while the cluster still runs.
  q '{apiVersion: "v1", kind: "Pod", metadata: (.spec.template.metadata + {name: .metadata.name}),
      spec: .spec.template.spec}' <<< "$jobs" | k create --dry-run=server -f - > /dev/null
  [[ $recorded ]] || k create configmap "$record" --from-file=members=/dev/stdin <<< "$members"

  if [[ $operator == 2 ]]; then
    suspend true
  else # the operator first: it would start the pods again
    k patch tidbcluster "$cluster" --type merge -p '{"spec":{"paused":true}}'
    # Without a StatefulSet, the cluster has the feature AdvancedStatefulSet.
    kind=$(q 'if any(.set) then "statefulset" else "asts" end' <<< "$members")
    k scale "$kind" -l "$servers" --replicas=0
  fi
  k wait --for=delete --timeout=10m "${pods[@]/#/pod/}"
  k apply -f - <<< "$jobs"
  k wait '--for=jsonpath={.status.ready}=1' --timeout=10m "${pods[@]/#/job/repair-}"
  printf '\nNext: %s plan. These pods hold the volumes, for any command of tikv-repair:\n' "$0"
  printf "  --rsh '%s'\n  %s\n" "${reach[1]}" "${pds[*]} ${stores[*]}"
}

# old_claims prints the claims with old data: those of stores that the repair has left out.
old_claims() {
  k get pvc -o json | q '[.items[].metadata | select(IN(.uid; $chosen[0].others[].claims[].uid))
    | select(.deletionTimestamp | not).name] | join(" ")' --slurpfile chosen <(echo "$chosen")
}

# in_stores SCRIPT runs a script beside each store. $1 is the file that keeps TiKV from starting.
in_stores() {
  local s
  for s in "${stores[@]}"; do
    k exec "job/repair-${s%%:*}" -c repair -- sh -c "$1" sh "${s#*:}/panic_mark_file" < /dev/null
  done
}
mark='PD is not ready yet: see repair.sh release'
unmark() { in_stores "if grep -qsx '$mark' \"\$1\"; then rm \"\$1\"; fi"; }

# No pod starts on a claim that is being deleted, and the operator cannot make a new one while the
# finalizer keeps it. So neither old data nor an empty store meets PD before it is ready.
start_pd() {
  local claim old
  old=$(old_claims)
  for claim in $old; do
    k patch pvc "$claim" -p '{"metadata":{"finalizers":["'"$finalizer"'"]}}'
  done
  [[ ! $old ]] || refuse 1 "a node that returns would start a lost store with its old data" \
    "$kubectl delete pvc --wait=false $old
        Then repeat this step. To keep the data, first set the reclaim policy of the volumes to Retain"
  # If the plan changes only one store, apply leaves no fence.
  in_stores "[ -e \"\$1\" ] || echo '$mark' > \"\$1\""
  ((${#pds[@]} == 0)) || k delete --ignore-not-found $(of '"job/repair-" + .pds[].name')
  suspend false
}

end() {
  local claim held old
  held=$(k get pvc -o json | q '.items[].metadata | select(IN(.finalizers[]?; $finalizer)).name' \
    --arg finalizer "$finalizer")
  old=$(old_claims)
  k delete job -l "$ours" --cascade=foreground
  for claim in $held; do
    k patch pvc "$claim" -p '{"metadata":{"$deleteFromPrimitiveList/finalizers":["'"$finalizer"'"]}}'
  done
  k delete configmap "$record"
  [[ $operator == 1 ]] || return 0
  scale() { q "map(select(.component == \"$1\").set // empty)[:1][]
    | \"  $kubectl scale statefulset \(.name) --replicas=\(.replicas)\"" <<< "$members"; }
  printf '\nStart PD, and run resume:\n%s\nWhen resume says to start TiKV:\n' "$(scale pd)"
  [[ ! $old ]] || echo "  $kubectl delete pvc --wait=false $old"
  scale tikv
}

case $1 in
  stop | end) "$1" ;;
  pd) start_pd ;;
  *)
    step "$@"
    [[ $operator$1 != 2release && $operator$1 != 2undo ]] || unmark
    ;;
esac
