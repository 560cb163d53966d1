package fleet

import "github.com/tikv-repair/tikv-repair/tests/kubesim"

// The store has a network volume in a zone without nodes.
func zoneHasNoNode(s *site) {
	const claim = "tikv-basic-tikv-4"
	s.suspend()
	s.kubectl("delete", "pvc", claim)
	kubesim.Kubectl(s.T, `
{apiVersion: v1, kind: PersistentVolume, metadata: {name: `+s.Namespace+`},
  spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], storageClassName: local,
    csi: {driver: ebs.csi.aws.com, volumeHandle: vol-4},
    nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [
      {key: topology.kubernetes.io/zone, operator: In, values: [east-b]}]}]}}}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: `+claim+`},
  spec: {volumeName: `+s.Namespace+`, accessModes: [ReadWriteOnce],
    resources: {requests: {storage: 1Gi}}}}`, "-n", s.Namespace, "create", "-f", "-")
	s.kubectl("patch", "tidbcluster", "basic", "--type=merge", "-p",
		`{"spec":{"suspendAction":null}}`)
	s.awaitRunning(keptPods...)
	s.kubectl("wait", "--timeout=3m", "--for=condition=PodScheduled=false", "pod/basic-tikv-4")
	s.givesNothingUp(s.Want(8, "check"+s.kube, "its zone has no living node",
		"add a node with topology.kubernetes.io/zone=east-b"))
}
