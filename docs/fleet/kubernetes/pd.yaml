# The Job that holds the volumes of a pod of PD during the repair. repair.sh fills it from that pod.
# What you set here wins over the pod's value, such as an image or annotations.
apiVersion: batch/v1
kind: Job
metadata:
  name: repair-pd
  labels: { app: tikv-repair }
spec:
  template:
    metadata:
      labels: { app: tikv-repair }
    spec:
      restartPolicy: OnFailure
      terminationGracePeriodSeconds: 5
      containers:
        - name: repair
          command: [tail, -f, /dev/null]
          env: [{ name: TMPDIR, value: /repair }] # the root file system may be read-only
          volumeMounts: [{ name: repair-files, mountPath: /repair }]
      volumes: [{ name: repair-files, emptyDir: {} }]
