#!/usr/bin/env bash
# Repairs the TiKV pods of a cluster that tidb-operator runs: repair.sh stop | plan | apply | undo | end
# With tidb-operator 2: stop | plan | apply | undo | pd | release | end
set -euo pipefail
if (($# > 1)) && [[ $1 != plan ]]; then
  printf '%s\n' "cannot begin: $1 takes no arguments, and got: ${*:2}" \
    "  next: $0 plan shows what would change, and takes the flags" >&2
  exit 16
fi
here=$(dirname "$0")

namespace=${NAMESPACE:-tidb}
cluster=${CLUSTER:-basic}
stores=${STORES:-tikv-0 tikv-1}        # pods that are left, without the name of the cluster
lost=${LOST-tikv-2 tikv-3 tikv-4}      # pods that are lost for ever
pds=${PD:-pd-0}                        # pods of all PD members that are left
files=/repair data=/var/lib/tikv pddata=/var/lib/pd # with dataSubDir: /var/lib/tikv/SUBDIR

# tidb-operator 2 starts PD and TiKV together. So TiKV stays fenced until PD is ready.
if [[ ${OPERATOR:-1} == 2 ]]; then export HOLD=1; fi

k() { kubectl --namespace "$namespace" "$@"; }
on() { k exec -i "job/repair-$1" -- "${@:2}"; }
put() { on "$1" sh -c "cat > $3" < "$2"; }
get() { on "$1" cat "$2" > "$3"; }

case ${1:-} in
  stop) # the operator first: it would start the pods again
    if [[ ${OPERATOR:-1} == 2 ]]; then
      k patch cluster "$cluster" --type merge -p '{"spec":{"suspendAction":{"suspendCompute":true}}}'
    else
      k patch tidbcluster "$cluster" --type merge -p '{"spec":{"paused":true}}'
      k scale statefulset "$cluster-tikv" "$cluster-pd" --replicas=0
    fi
    labels="app.kubernetes.io/instance=$cluster,app.kubernetes.io/component"
    [[ ${OPERATOR:-1} != 2 ]] || labels="pingcap.com/cluster=$cluster,pingcap.com/component"
    k wait --for=delete pod --timeout=10m -l "$labels in (pd,tikv)"
    for name in $stores $pds; do
      kind=tikv pod=$cluster-$name
      [[ " $pds " != *" $name "* ]] || kind=pd
      claim=$kind-$pod
      [[ ${OPERATOR:-1} != 2 ]] || pod=$name claim=data-$name
      sed "s/$kind-basic-$kind-0/$claim/; s/basic-$kind-0/$pod/; s/repair-$kind-0/repair-$name/" \
        "$here/$kind.yaml" | k apply -f -
    done
    k wait --for=condition=ready pod -l app=tikv-repair --timeout=10m
    ;;
  pd) # tidb-operator 2: starts PD. The fence keeps TiKV from starting
    for name in $pds; do k delete job "repair-$name"; done
    k patch cluster "$cluster" --type merge -p '{"spec":{"suspendAction":{"suspendCompute":false}}}'
    ;;
  end) # gives the volumes back
    k delete job -l app=tikv-repair
    ;;
  *)
    # PD knows a pod by its name in the cluster's network. With tidb-operator 2, LOST are ids or addresses.
    [[ ${OPERATOR:-1} == 2 ]] ||
      lost=$(for name in $lost; do echo "$cluster-$name.$cluster-tikv-peer.$namespace.svc"; done | paste -sd ' ')
    . "$here/../steps.sh"
    ;;
esac
