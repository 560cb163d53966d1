# The names and labels of a TidbMonitor "basic", with one idle pod for each of three nodes.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: basic-monitor}
spec:
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels: &labels {app.kubernetes.io/instance: basic, app.kubernetes.io/component: monitor}
  template:
    metadata: {labels: *labels}
    spec:
      affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [
        {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: *labels}}]}}
      securityContext: {runAsUser: 1000, runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: prometheus
          image: lab.invalid/pause:v8.5.7
          imagePullPolicy: Never
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
