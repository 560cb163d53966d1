// Package kubesim runs Kubernetes on one machine, for the tests of --kube. The API server, etcd,
// the scheduler, the controllers and kubectl are real. This package stands in for the kubelets, the
// network, DNS and a provisioner of local volumes, and if need be for tidb-operator.
//
// A container is a process in Linux namespaces, with the /usr of this machine. There are no images,
// cgroups, probes, hooks, init containers or sidecars.
package kubesim
