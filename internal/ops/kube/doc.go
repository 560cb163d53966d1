// Package kube is the deploy.Deployment of a cluster that tidb-operator 1.5, 1.6 or 2 runs. It
// talks to Kubernetes only through the user's kubectl.
//
// # Reaching a volume
//
// A server that runs is reached in its own container. For any other, a helper pod mounts the same
// volumes at the same paths (helper.go).
//
// # Holding servers
//
// A repair holds a server by giving its pod a finalizer, and deleting that pod (stop.go). The
// kubelet ends the containers, and never starts them again. But the object stays, so neither a
// StatefulSet nor the operator can make another pod of that name. A server without a pod gets a
// placeholder, which is held in the same way. That works for one pod as for all, and lets PD start
// before TiKV even under tidb-operator v2, which would start them together (start.go).
//
// A repair of the entire cluster also pauses the operator, whose failover would delete claims, and
// scales the StatefulSets to 0, because a pod that is being deleted accepts no finalizer.
//
// A ConfigMap records the hold before its first change, and is deleted after its last one
// (record.go). Each step looks at the objects first, so any machine can repeat it.
package kube
