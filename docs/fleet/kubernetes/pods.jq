# What repair.sh derives from the objects of a cluster.

def kind($k): .items[] | select(.kind == $k);
def component: .metadata.labels | .["pingcap.com/component"] // .["app.kubernetes.io/component"];
def only($keys): with_entries(select(.key | IN($keys[])));

# The pods that a StatefulSet would make: those of its replicas, and those among $names.
def pods_of_set($names):
  . as $set | .metadata.name as $name
  | ("\($name)-\(range(.spec.replicas))", ($names[] | select(test("^\($name)-[0-9]+$")))) as $pod
  | .spec.template | .metadata.name = $pod
  | .spec.volumes += [$set.spec.volumeClaimTemplates[]?.metadata.name
      | {name: ., persistentVolumeClaim: {claimName: "\(.)-\($pod)"}}];

# The pod that operator 2 would make for a TiKV or a PD, without its certificates.
def pod_of_instance:
  (.kind | ascii_downcase) as $c | (.metadata.name | sub("-(?<id>[^-]*)$"; "-\($c)-\(.id)")) as $pod
  | .status.id as $id | .spec | (.overlay.pod.spec // {}) as $over
  | ([$over.containers[]? | select(.name == $c)][0] // {}) as $server
  | {metadata: {name: $pod,
       labels: {"pingcap.com/component": $c, "tidb.pingcap.com/store-id": $id}},
     spec: ($over + {
       nodeSelector: ($over.nodeSelector + .topology),
       volumes: ([{name: "ti-config", configMap: {name: $pod}}, (.volumes[]?.name
         | {name: "ti-vol-\(.)", persistentVolumeClaim: {claimName: "\(.)-\($pod)"}})] + $over.volumes),
       containers: [{name: $c, resources: {requests: .resources, limits: .resources},
           image: (.version as $v | .image // "pingcap/\($c)" | if test("[:@][^/]*$") then . else "\(.):\($v)" end)}
         * $server + {volumeMounts: ([{name: "ti-config", mountPath: "/etc/\($c)"},
           (.volumes[]? | "ti-vol-\(.name)" as $name | .mounts[]
             | {$name, subPath, mountPath: (.mountPath // "/var/lib/\($c)")})] + $server.volumeMounts)}]})};

# A setting of the server: from its start script (operator 1), or its configuration (operator 2).
def setting($name):
  first((.["startup-script"] // "" | capture("--\($name)=(?<v>[^\\s\"]+)")),
    (.["config.toml"] // "" | capture("(^|\\n)\\s*\($name) *= *['\"](?<v>[^'\"]+)")), {}).v;

# members turns pods, their makers, ConfigMaps and claims into one record for each server.
def members($namespace; $names):
  . as $all
  | [kind("Pod")] as $pods
  | $pods + [(kind("StatefulSet") | pods_of_set($names)), (kind("TiKV", "PD") | pod_of_instance)
      | select(.metadata.name | IN($pods[].metadata.name) | not)]
  | unique_by(.metadata.name) | map(
    .metadata.name as $pod | component as $component | .spec as $spec
    | (.spec.containers[] | select(.name == $component)) as $server
    | [.spec.volumes[] | select(.name | IN($server.volumeMounts[].name))] as $volumes
    | ([$all | kind("ConfigMap") | select(.metadata.name | IN($volumes[].configMap.name)).data
        | select(setting("data-dir"))][0] // {}) as $config
    | (reduce ($server.env[]? | select(.value)) as $e ({}; .[$e.name] = $e.value)
        + {NAMESPACE: $namespace, POD_NAME: $pod, TIKV_POD_NAME: $pod}) as $env
    | {name: $pod, component: $component, node: .spec.nodeName,
       id: .metadata.labels["tidb.pingcap.com/store-id"],
       dir: ($config | setting("data-dir")),
       address: ($config | setting("advertise-addr") // ""
         | gsub("\\$\\{(?<v>\\w+)\\}"; $env[.v] // "")),
       claims: [$volumes[].persistentVolumeClaim.claimName // empty | . as $claim
         | {name: ., uid: [$all | kind("PersistentVolumeClaim").metadata
             | select(.name == $claim).uid][0]}],
       set: [$all | kind("StatefulSet") | select(component == $component)
         | {name: .metadata.name, replicas: .spec.replicas}][0],
       # No labels, so that neither services nor the operator take the helper for a server. No init
       # containers or sidecars: they may write to the store.
       spec: (($spec | only(["securityContext", "imagePullSecrets", "serviceAccountName",
           "automountServiceAccountToken", "nodeSelector", "tolerations", "priorityClassName",
           "runtimeClassName", "hostNetwork", "hostUsers", "hostAliases", "dnsPolicy", "dnsConfig"]
           + if any($volumes[]; .hostPath) then ["nodeName"] else [] end))
         + {affinity: ($spec.affinity // {} | only(["nodeAffinity"])), volumes: $volumes,
            containers: [$server | only(["image", "imagePullPolicy", "securityContext", "env",
              "envFrom", "resources", "volumeMounts"])
              # subPathExpr may hold the name of the pod.
              | .env = [.env[]? | if .valueFrom.fieldRef.fieldPath == "metadata.name"
                  then {name, value: $pod} else . end]]})});

# job fills the Job of tikv.yaml or pd.yaml from a member.
def job($member; $cluster):
  .metadata.name = "repair-\($member.name)"
  | (.metadata, .spec.template.metadata).labels["tikv-repair/cluster"] = $cluster
  | .spec.template.spec |= (
    . as $own | .containers[0] as $c | $member.spec.containers[0] as $server
    | $member.spec * .
    | .volumes = ($own.volumes + $member.spec.volumes | unique_by(.name))
    | .containers[0] = ($server * $c
      | .env = [$server.env[] | select(.name | IN($c.env[]?.name) | not)] + $c.env
      | .volumeMounts = ($c.volumeMounts + $server.volumeMounts | unique_by(.mountPath))));

def words: [splits("\\s+") | select(. != "")];
def refuse($reason; $next): "cannot begin: \($reason)\n  next: \($next)\n" | halt_error(16);

# A member is named by its pod, with or without the cluster. A store also by its id or address.
def is($word; $cluster):
  IN(.name; $word, "\($cluster)-\($word)") or IN(.id, .address, (.address | sub(":[0-9]+$"; "")); $word);

# choose divides the members by STORES, PD and LOST. Only LOST makes a store count as lost.
def choose($cluster):
  . as $all
  | def all_of($component): [$all[] | select(.component == $component)];
    def named($variable; $component): . as $word
      | first((all_of($component)[] | select(is($word; $cluster))),
          refuse("\($variable) has \($word), which is no pod of \($component) in \($cluster)";
            "name one of: \(all_of($component) | map(.name) | join(" "))"));
    def lost: . as $word # an id or an address needs no pod
      | if test("^[0-9]+$|[.:]") and all(all_of("tikv")[]; is($word; $cluster) | not)
        then {id: .} else named("LOST"; "tikv") end;
  [env.LOST // "" | words[] | lost] as $lost
  | {lost: $lost,
     stores: (if env.STORES // "" != "" then [env.STORES | words[] | named("STORES"; "tikv")]
       else all_of("tikv") - $lost end),
     pds: (if env.PD then [env.PD | words[] | named("PD"; "pd")] else all_of("pd") end)}
  | .others = all_of("tikv") - .stores
  | (.stores - (.stores - $lost))[0] as $both
  | if $both then refuse("\($both.name) is in STORES and in LOST"; "take it out of one")
    elif .stores == [] then refuse("\($cluster) has no pod of TiKV that is left";
      "check NAMESPACE, CLUSTER and OPERATOR. If the StatefulSet has no replicas, set STORES and PD")
    else . end
  | first(((.stores + .pds)[] as $m
      | ($m | select(.dir == null) | refuse("no ConfigMap of \(.name) names its data-dir";
          "make a pod on its volumes yourself, and use tikv-repair with --rsh")),
        ($m.claims[] | select(.uid == null) | refuse("the claim \(.name) of \($m.name) is missing";
          "if the volume is lost for ever, name a store in LOST, or leave a member out of PD"))), .);
