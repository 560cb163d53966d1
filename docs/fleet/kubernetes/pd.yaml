# repair.sh lays spec.template over the helper pod of each PD, which copies the pod of that server.
# What you set here wins, such as an image, annotations or a sidecar. The other fields do not count.
apiVersion: batch/v1
kind: Job
metadata:
  name: repair-pd
spec:
  template:
    metadata:
      labels: { app: tikv-repair }
    spec:
      containers:
        - name: repair
