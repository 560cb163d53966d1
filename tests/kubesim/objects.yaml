# Templates for the objects of a cluster. "cluster1" and "cluster2" are what a user writes, and the
# real operators accept them. "made1" and "made2" are what the stand-in for an operator makes.

{{define "crd"}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: {{.Plural}}.{{.Group}}}
spec:
  group: {{.Group}}
  scope: Namespaced
  names: {kind: {{.Kind}}, plural: {{.Plural}}}
  versions:
    - {name: v1alpha1, served: true, storage: true,
       schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
{{end}}

{{define "namespace"}}
apiVersion: v1
kind: Namespace
metadata: {name: {{.Namespace}}, labels: {pod-security.kubernetes.io/enforce: restricted}}
{{end}}

{{define "user"}}{runAsNonRoot: true, runAsUser: 2379, seccompProfile: {type: RuntimeDefault}}{{end}}

{{define "locked" -}}
{allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}, readOnlyRootFilesystem: {{.ReadOnlyRoot}}}
{{- end}}

{{define "size"}}{accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}{{end}}

{{define "claims"}}{{range .Parts}}{{if .HasData}}{{range .Servers}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: {{.Name}}-{{.Pod}}}, spec: {{template "size"}}}
{{- if eq .Name "tikv"}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: tikv-raft-{{.Pod}}}, spec: {{template "size"}}}
{{- end}}
{{- end}}{{end}}{{end}}{{end}}

{{define "cluster1"}}
---
apiVersion: pingcap.com/v1alpha1
kind: TidbCluster
metadata: {name: basic}
spec:
  version: v8.5.7
  {{if .Paused}}paused: true{{end}}
  tlsCluster: {enabled: {{.TLS}}}
  podSecurityContext: {{template "user"}}
  discovery: {securityContext: {{template "locked" .}}, nodeSelector: {kubernetes.io/hostname: spare}}
  {{- range .Parts}}
  {{.Name}}:
    baseImage: registry.invalid/{{.Name}}
    replicas: {{.Replicas}}
    requests: {storage: 1Gi}
    securityContext: {{template "locked" .}}
    config: {{printf "%q" .Config}}
    {{- if eq .Name "tikv"}}
    dataSubDir: data
    storageVolumes: [{name: raft, storageSize: 1Gi, mountPath: /var/lib/raft}]
    additionalVolumes: [{name: key, secret: {secretName: key}}]
    additionalVolumeMounts: [{name: key, mountPath: /keys}]
    {{- end}}
  {{- end}}
{{end}}

{{define "labels"}}{app.kubernetes.io/instance: basic, app.kubernetes.io/component: {{.Name}}, pingcap.com/cluster: basic, pingcap.com/component: {{.Name}}}{{end}}

{{define "instance"}}
      version: v8.5.7
      config: {{printf "%q" .Config}}
      volumes:
        - {name: {{if .Real}}data{{else}}{{.Name}}{{end}}, storage: 1Gi, mounts: [{type: data}]}
        {{- if eq .Name "tikv"}}
        - {name: tikv-raft, storage: 1Gi, mounts: [{type: raft, mountPath: /var/lib/raft}]}
        {{- end}}
      overlay:
        pod:
          spec:
            securityContext: {{template "user"}}
            volumes: [{name: key, secret: {secretName: key}}]
            {{- if eq .Name "tikv"}}
            initContainers: [{name: ti-prestop-checker, securityContext: {{template "locked" .}}}]
            {{- end}}
            containers:
              - name: {{.Name}}
                securityContext: {{template "locked" .}}
                volumeMounts: [{name: key, mountPath: /keys}]
{{end}}

{{define "cluster2"}}
---
apiVersion: core.pingcap.com/v1alpha1
kind: Cluster
metadata: {name: basic}
spec:
  {{if .Paused}}paused: true{{end}}
  {{if .TLS}}tlsCluster: {enabled: true}{{else}}revisionHistoryLimit: 10{{end}}
{{- range .Parts}}{{if .Real}}
---
apiVersion: core.pingcap.com/v1alpha1
kind: {{.Kind}}Group
metadata: {name: basic}
spec:
  cluster: {name: basic}
  replicas: {{.Replicas}}
  template:
    spec: {{template "instance" .}}
{{- else}}{{range .Servers}}
---
apiVersion: core.pingcap.com/v1alpha1
kind: {{.Kind}}
metadata: {name: basic-{{.Ordinal}}, labels: {{template "labels" .}}}
spec:
      subdomain: basic-{{.Name}}-peer
      {{- template "instance" .}}
{{- end}}{{end}}{{end}}
{{end}}

{{define "common"}}
---
apiVersion: v1
kind: Service
metadata: {name: basic-pd}
spec: {selector: {pingcap.com/component: pd}, ports: [{port: 2379}]}
{{- range .Parts}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: basic-{{.Name}}}
data:
  config-file: {{printf "%q" .Config}}
  startup-script: |
    host=$HOSTNAME.basic-{{.Name}}-peer.{{.Namespace}}.svc
    {{- if eq .Name "tikv"}}
    exec /tikv-server --data-dir=/var/lib/tikv{{if eq .Operator 1}}/data{{end}} --pd=basic-pd:2379 \
      --addr=0.0.0.0:20160 --advertise-addr=$host:20160 --config=/etc/tikv/config-file
    {{- else if eq .Name "pd"}}
    [ -e /var/lib/pd/member ] || sleep $((10 * ${HOSTNAME##*-})) # members join one at a time
    join=--join=http://basic-pd:2379
    [ $HOSTNAME != basic-pd-0 ] || [ -e /etc/pd/bootstrapped ] || join=
    exec /pd-server --data-dir=/var/lib/pd --name={{if eq .Operator 1}}$HOSTNAME{{else}}basic-${HOSTNAME##*-}{{end}} \
      --config=/etc/pd/config-file $join \
      --client-urls=http://0.0.0.0:2379 --advertise-client-urls=http://$host:2379 \
      --peer-urls=http://0.0.0.0:2380 --advertise-peer-urls=http://$host:2380
    {{- else}}
    trap exit TERM; sleep infinity & wait
    {{- end}}
  {{if .Paused}}bootstrapped: ""{{end}}
{{- end}}
{{- end}}

{{define "pod"}}
      securityContext: {{template "user"}}
      {{- if and .Spread .HasData}}
      affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [
        {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {{template "labels" .}}}}]}}
      {{- else if .Spread}}
      affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [
        {key: kubernetes.io/hostname, operator: In, values: [{{.Namespace}}-client-0, {{.Namespace}}-client-1]}]}]}}}
      {{- else if not .HasData}}
      nodeSelector: {kubernetes.io/hostname: spare}
      {{- end}}
      containers:
        - {name: log, image: registry.invalid/sidecar, securityContext: {{template "locked" .}}}
        - name: {{.Name}}
          image: registry.invalid/{{.Name}}:v8.5.7
          command: [sh, /etc/{{.Name}}/startup-script]
          securityContext: {{template "locked" .}}
          volumeMounts:
            - {name: config, mountPath: /etc/{{.Name}}}
            - {name: key, mountPath: /keys}
            {{if .HasData}}- {name: {{.Name}}, mountPath: /var/lib/{{.Name}}}{{end}}
            {{if eq .Name "tikv"}}- {name: tikv-raft, mountPath: /var/lib/raft}{{end}}
            {{if .TLS}}- {name: tls, mountPath: /var/lib/{{.Name}}-tls}{{end}}
      volumes:
        - {name: config, configMap: {name: basic-{{.Name}}}}
        - {name: key, secret: {secretName: key}}
        {{if .TLS}}- {name: tls, secret: {secretName: basic-pd-cluster-secret}}{{end}}
{{- end}}

{{define "made1"}}{{template "common" .}}{{range .Parts}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: basic-{{.Name}}}
spec:
  replicas: {{.Replicas}}
  serviceName: basic-{{.Name}}-peer
  podManagementPolicy: Parallel
  selector: {matchLabels: {{template "labels" .}}}
  volumeClaimTemplates:
    {{if .HasData}}- {metadata: {name: {{.Name}}}, spec: {{template "size"}}}{{end}}
    {{if eq .Name "tikv"}}- {metadata: {name: tikv-raft}, spec: {{template "size"}}}{{end}}
  template:
    metadata: {labels: {{template "labels" .}}}
    spec: {{template "pod" .}}
{{- end}}{{end}}

{{define "made2"}}{{template "common" .}}{{template "claims" .}}{{range .Parts}}{{range .Servers}}
---
apiVersion: v1
kind: Pod
metadata: {name: {{.Pod}}, labels: {{template "labels" .}}}
spec:
      subdomain: basic-{{.Name}}-peer
      {{- template "pod" .}}
        {{if .HasData}}- {name: {{.Name}}, persistentVolumeClaim: {claimName: {{.Name}}-{{.Pod}}}}{{end}}
        {{if eq .Name "tikv"}}- {name: tikv-raft, persistentVolumeClaim: {claimName: tikv-raft-{{.Pod}}}}{{end}}
{{- end}}{{end}}{{end}}
