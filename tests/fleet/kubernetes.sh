# kubernetes/repair.sh against a real kube-apiserver, with the controllers of StatefulSets, Jobs and
# claims. No operator and no kubelet runs: cluster.jq and kubectl.sh stand in for them.
. tests/fleet/lib.sh || exit
PATH=$t/bin:$KUBE_BIN:$PATH
export KUBECONFIG=$t/kubeconfig KUBECACHEDIR=$t/cache TIKV_REPAIR_REMOTE_PATH=$TOOL
repair=$FLEET/kubernetes/repair.sh
program kubectl < tests/fleet/kubectl.sh
mkdir "$t/pods" "$t/claims"

# eventually COMMAND… repeats a command until it succeeds.
eventually() {
  for _ in {1..400}; do "$@" &> /dev/null && return || sleep 0.3; done
  tail -n 5 "$t"/*.log
  fail "never: $*"
}
k() { "$KUBE_BIN/kubectl" ${NAMESPACE:+--namespace "$NAMESPACE"} "$@"; }
create() { jq -n -f tests/fleet/cluster.jq --arg what "$1" | k create -f -; }
volume() { echo "$d/$2 ${3-}" > "$t/claims/$1"; }
holds() { k get "${@:2}" -o json | jq -e "$1" > /dev/null || fail "not true of ${*:2}: $1"; }
on_dead_node() {
  jq -n --arg name "$1" '{apiVersion: "v1", kind: "Binding", metadata: {$name},
    target: {name: "dead"}}' | k create -f -
}

ip link set lo up
openssl genrsa -out "$t/sa.key" 2048 2> /dev/null
echo 'token,admin,1,system:masters' > "$t/tokens"
jq -n --arg ca "$t/certs/apiserver.crt" '{apiVersion: "v1", kind: "Config", "current-context": "t",
  clusters: [{name: "t", cluster: {server: "https://127.0.0.1:6443", "certificate-authority": $ca}}],
  users: [{name: "t", user: {token: "token"}}],
  contexts: [{name: "t", context: {cluster: "t", user: "t"}}]}' > "$KUBECONFIG"
etcd --data-dir "$t/etcd" --unsafe-no-fsync &> "$t/etcd.log" &
# The API server refuses to advertise a loopback address. Nothing calls the one that it gets here.
kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1 --cert-dir "$t/certs" \
  --advertise-address 192.0.2.1 --endpoint-reconciler-type none --token-auth-file "$t/tokens" \
  --service-cluster-ip-range 10.96.0.0/24 --service-account-issuer test \
  --service-account-key-file "$t/sa.key" --service-account-signing-key-file "$t/sa.key" \
  &> "$t/apiserver.log" &
fixture multi5-lost3
remember
eventually grep -q 'Serving securely' "$t/apiserver.log"
eventually k get --raw /readyz
kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 \
  --controllers statefulset,job,garbagecollector,pvc-protection &> "$t/controllers.log" &
create base
k wait --for=condition=established crd --all

export NAMESPACE=one
create one
volume tikv-basic-tikv-0 store0 data
volume tikv-basic-tikv-1 store1 data
volume pd-basic-pd-0 pd
eventually k get pod basic-pd-0 basic-tikv-{0..4}
on_dead_node basic-tikv-2
k label pod basic-tikv-2 tidb.pingcap.com/store-id=1
k label pod basic-tikv-3 tidb.pingcap.com/store-id=5

title 'operator 1: no store counts as lost by default, and nothing stops for a wrong name'
ends 1 "$repair" stop
says 'not ready: basic-tikv-2$'
LOST=tikv-2 STORES='tikv-0 tikv-2' ends 16 "$repair" stop
says 'in STORES and in LOST'
LOST=tikv2 ends 16 "$repair" stop
says 'LOST has tikv2'
LOST=tikv-2 STORES='tikv-0 tikv-7' ends 16 "$repair" stop
says 'the claim .*tikv-7 is missing'
holds '[.items[].spec.replicas] == [1, 5]' statefulset

title 'operator 1: stop does not wait for a dead node, and the helpers are like the pods'
export LOST='tikv-2 tikv-3 basic-tikv-4'
ends 0 "$repair" stop
holds .spec.paused tidbcluster basic
holds .metadata.deletionTimestamp pod basic-tikv-2
holds '.items[0] | (.metadata.labels | has("app.kubernetes.io/component") | not) and (.spec
  | .serviceAccountName == "kms" and .imagePullSecrets == [{name: "registry"}]
  and .securityContext.runAsUser == 2379 and .tolerations[0].value == "tikv"
  and any(.volumes[]; .secret.secretName == "key")
  and [.volumes[].persistentVolumeClaim.claimName // empty]
    == ["tikv-basic-tikv-1", "tikv-raft-basic-tikv-1"]
  and (.containers | length == 1 and (.[0] | .image == "registry.invalid/tikv:v8.5.7"
    and .securityContext.readOnlyRootFilesystem and .readinessProbe == null
    and any(.volumeMounts[]; .mountPath == "/keys"))))' pod -l job-name=repair-basic-tikv-1

title 'operator 1: stop can be repeated; a lost pod without a store id has its address'
ends 0 "$repair" stop
ends 16 "$repair" plan
says '"basic-tikv-4.basic-tikv-peer.one.svc.east.test:20160"'

title 'operator 1: plan, apply, undo'
export LOST='tikv-2 tikv-3 9' STORES='tikv-0 tikv-1' PD=pd-0
ends 0 "$repair" plan
ends 0 "$repair" apply
released store0 store1 pd
tidy
TIKV_REPAIR_REMOTE_PATH='' ends 0 "$repair" undo # the program copies itself through exec
unchanged store0 store1 pd

title 'operator 1: end names the real claims and replicas'
ends 0 "$repair" end
says 'scale statefulset basic-tikv --replicas=5'
says 'delete pvc --wait=false (tikv(-raft)?-basic-tikv-[234] ?){6}$'
holds '.items == []' job,pod -l app=tikv-repair

title 'operator 1: StatefulSets without pods'
ends 0 "$repair" stop
says 'basic-tikv-1:/var/lib/tikv/data'

title 'operator 2: apply keeps the fences'
export NAMESPACE=two OPERATOR=2 LOST='kv-tikv-2 5 kv-tikv-4.kv-tikv-peer.two'
unset STORES PD
create two
volume disk-kv-tikv-0 store0
volume disk-kv-tikv-1 store1
volume disk-pd-pd-x pd
on_dead_node kv-tikv-3
ends 0 "$repair" stop
ends 0 "$repair" plan
ends 0 "$repair" apply
fenced store0 store1

title 'operator 2: PD starts only when no lost store can'
ends 1 "$repair" pd
says 'delete pvc --wait=false disk-kv-tikv-2 disk-kv-tikv-3 disk-kv-tikv-4$'
holds .spec.suspendAction.suspendCompute cluster basic
k delete pvc --wait=false disk-kv-tikv-{2..4}
ends 0 "$repair" pd
holds '.spec.suspendAction.suspendCompute == false' cluster basic
holds .metadata.deletionTimestamp pvc disk-kv-tikv-2 # the operator cannot make it anew yet
fenced store0 store1

title 'operator 2: release'
ends 0 "$repair" release
released store0 store1

title 'operator 2: undo needs no PD; a store without a fence is held, too'
ends 0 "$repair" undo
says 'pd-pd-x:/var/lib/disk keeps its old region-meta'
unchanged store0 store1
ends 0 "$repair" pd
fenced store0 store1
ends 0 "$repair" undo
unchanged store0 store1

title 'operator 2: end lets the lost claims go'
ends 0 "$repair" end
k wait --for=delete pvc/disk-kv-tikv-2
holds '.items | length == 3' pvc disk-kv-tikv-0 disk-kv-tikv-1 disk-pd-pd-x

title 'operator 2: a cluster that is suspended already gets its Jobs, and no default for LOST'
export NAMESPACE=suspended LOST='' WORK=$t/work-suspended
create suspended
volume data-my-kv-tikv-0 store0
volume data-my-kv-tikv-1 store1
volume data-my-kv-pd-x pd
STORES='my-kv-tikv-0 my-kv-tikv-1' ends 0 "$repair" stop
holds '.items[0].spec | .serviceAccountName == "kms" and .nodeSelector.zone == "a"
  and any(.volumes[]; .secret.secretName == "key")
  and any(.volumes[]; .persistentVolumeClaim.claimName == "raft-my-kv-tikv-1")
  and (.containers[0] | .image == "registry.invalid:5000/tikv:v8.5.7"
    and [.volumeMounts[].mountPath][:5] == ["/etc/tikv", "/keys", "/raft", "/repair", "/var/lib/tikv"])' \
  pod -l job-name=repair-my-kv-tikv-1
STORES='my-kv-tikv-0 my-kv-tikv-1' ends 1 "$repair" plan
says 'missing: 1, 5, 9'
LOST='my-kv-tikv-2 5 9' ends 0 "$repair" plan
says 'lost: 1, 5, 9'
