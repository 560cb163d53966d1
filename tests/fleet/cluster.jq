# The objects that tidb-operator makes for the cluster "basic", as far as they concern a repair.
# Operator 1: pkg/manager/member. Operator 2: pkg/controllers/{tikv,pd}/tasks.

def object($api; $kind; $name): {apiVersion: $api, kind: $kind, metadata: {name: $name}};
def claim($name): object("v1"; "PersistentVolumeClaim"; $name)
  + {spec: {accessModes: ["ReadWriteOnce"], resources: {requests: {storage: "1Gi"}}}};

# A pod that passes the Pod Security level "restricted".
def spec($component; $config; $mounts):
  {allowPrivilegeEscalation: false, capabilities: {drop: ["ALL"]}, readOnlyRootFilesystem: true} as $locked
  | {serviceAccountName: "kms", imagePullSecrets: [{name: "registry"}],
     securityContext: {runAsNonRoot: true, runAsUser: 2379, fsGroup: 2379,
       seccompProfile: {type: "RuntimeDefault"}},
     tolerations: [{key: "dedicated", value: $component}],
     containers: [
       {name: "log", image: "busybox", securityContext: $locked},
       {name: $component, image: "registry.invalid/\($component):v8.5.7", securityContext: $locked,
        env: [{name: "HEADLESS_SERVICE_NAME", value: "basic-\($component)-peer"},
          {name: "NAMESPACE", valueFrom: {fieldRef: {fieldPath: "metadata.namespace"}}}],
        readinessProbe: {tcpSocket: {port: 20160}},
        volumeMounts: ($mounts + [{name: "config", mountPath: "/etc/\($component)"},
          {name: "key", mountPath: "/keys"}])}],
     volumes: [{name: "config", configMap: {name: $config}}, {name: "key", secret: {secretName: "key"}}]};

# With clusterDomain, dataSubDir, and a volume for the raft log.
def operator1:
  object("pingcap.com/v1alpha1"; "TidbCluster"; "basic"),
  ({c: "tikv", n: 5, dir: "/var/lib/tikv/data", more: ["tikv-raft"]}, {c: "pd", n: 1, dir: "/var/lib/pd"}
  | {"app.kubernetes.io/instance": "basic", "app.kubernetes.io/component": .c} as $labels
  | [.c, .more[]?] as $volumes
  | object("v1"; "ConfigMap"; "basic-\(.c)-6162") + {data: {"startup-script":
      "ARGS=\"--advertise-addr=${POD_NAME}.${HEADLESS_SERVICE_NAME}.${NAMESPACE}.svc.east.test:20160 \\\n--data-dir=\(.dir) \\\n\""}},
    object("apps/v1"; "StatefulSet"; "basic-\(.c)") * {metadata: {labels: $labels}, spec: {
      replicas: .n, podManagementPolicy: "Parallel", selector: {matchLabels: $labels},
      volumeClaimTemplates: [claim($volumes[])],
      template: {metadata: {labels: $labels},
        spec: spec(.c; "basic-\(.c)-6162"; [$volumes[] | {name: ., mountPath: "/var/lib/\(.)"}])}}});

# With volumes and paths of its own choice.
def operator2:
  object("core.pingcap.com/v1alpha1"; "Cluster"; "basic"),
  ({c: "pd", pod: "pd-pd-x"}, (["3", "2", "1", "5", "9"] | to_entries[] | {c: "tikv", pod: "kv-tikv-\(.key)", id: .value})
  | "disk-\(.pod)" as $claim
  | claim($claim),
    object("v1"; "ConfigMap"; .pod) + {data: {"config.toml":
      "[server]\nadvertise-addr = '\(.pod).kv-tikv-peer.two:20160'\n[storage]\ndata-dir = '/var/lib/disk'\n"}},
    object("v1"; "Pod"; .pod) * {
      metadata: {labels: ({"pingcap.com/cluster": "basic", "pingcap.com/component": .c}
        + if .id then {"tidb.pingcap.com/store-id": .id} else {} end)},
      spec: (spec(.c; .pod; [{name: "disk", mountPath: "/var/lib/disk"}])
        | .volumes += [{name: "disk", persistentVolumeClaim: {claimName: $claim}}])});

# A cluster that is suspended: it has no pods. The overlay of each instance has the pod's settings.
def suspended:
  object("core.pingcap.com/v1alpha1"; "Cluster"; "basic") + {spec: {suspendAction: {suspendCompute: true}}},
  ({kind: "PD", c: "pd", n: "x"}, (["3", "2", "1", "5", "9"] | to_entries[] | {kind: "TiKV", c: "tikv", n: .key, id: .value})
  | "my-kv-\(.c)-\(.n)" as $pod
  | claim("data-\($pod)"), claim("raft-\($pod)"),
    object("v1"; "ConfigMap"; $pod) + {data: {"config.toml": "data-dir = '/var/lib/\(.c)'\n"}},
    object("core.pingcap.com/v1alpha1"; .kind; "my-kv-\(.n)") * {
      metadata: {labels: {"pingcap.com/cluster": "basic", "pingcap.com/component": .c}},
      status: {id},
      spec: {image: "registry.invalid:5000/\(.c)", version: "v8.5.7", topology: {zone: "a"},
        volumes: [{name: "data", mounts: [{type: "data"}]}, {name: "raft", mounts: [{mountPath: "/raft"}]}],
        overlay: {pod: {spec: (spec(.c; ""; []) | del(.volumes[0], .containers[1].image,
          .containers[1].volumeMounts[0]))}}}});

def crd($group; $kind; $plural):
  object("apiextensions.k8s.io/v1"; "CustomResourceDefinition"; "\($plural).\($group)") + {spec: {
    group: $group, scope: "Namespaced", names: {kind: $kind, plural: $plural},
    versions: [{name: "v1alpha1", served: true, storage: true,
      schema: {openAPIV3Schema: {type: "object", "x-kubernetes-preserve-unknown-fields": true}}}]}};

def base:
  crd("pingcap.com"; "TidbCluster"; "tidbclusters"), crd("core.pingcap.com"; "Cluster"; "clusters"),
  crd("core.pingcap.com"; "PD"; "pds"), crd("core.pingcap.com"; "TiKV"; "tikvs"),
  object("v1"; "Node"; "dead") + {status: {conditions: [{type: "Ready", status: "Unknown"}]}},
  ("one", "two", "suspended"
  | object("v1"; "Namespace"; .) * {metadata: {labels: {"pod-security.kubernetes.io/enforce": "restricted"}}},
    object("v1"; "ServiceAccount"; "kms") * {metadata: {namespace: .}});

{base: [base], one: [operator1], two: [operator2], suspended: [suspended]}[$what][]
