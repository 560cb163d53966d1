package fleet

import (
	"fmt"
	"strings"

	"github.com/tikv-repair/tikv-repair/tests/kubesim"
)

// In these cases, a helper needs the scheduler, because no pod shows the node of its volume.

// suspend returns when the cluster has no pods.
func (s *site) suspend() {
	resource, action := "tidbcluster", "suspendStatefulSet"
	if s.Operator == 2 {
		resource, action = "cluster", "suspendCompute"
	}
	s.kubectl("patch", resource, "basic", "--type=merge", "-p",
		fmt.Sprintf(`{"spec":{"suspendAction":{%q:true}}}`, action))
	kubesim.Await(s.T, "the suspension", func() bool { return s.kubectl("get", "pods") == "" })
}

// runBeside puts a pod with all labels of the cluster on the node of a server. more has further
// fields of its spec.
func (s *site) runBeside(server, component, more string) {
	node := kubesim.NodeOf(s.Namespace, server)
	s.kubectl("wait", "--for=create", "node/"+node)
	kubesim.Kubectl(s.T, fmt.Sprintf(`
apiVersion: v1
kind: Pod
metadata: {name: basic-%[1]s-0, labels: {
  app.kubernetes.io/instance: basic, app.kubernetes.io/component: %[1]s,
  pingcap.com/cluster: basic, pingcap.com/component: %[1]s,
  statefulset.kubernetes.io/pod-name: basic-%[1]s-0, pingcap.com/instance: %[1]s-0}}
spec: {nodeName: %s, %s
  securityContext: {runAsNonRoot: true, runAsUser: 2379, seccompProfile: {type: RuntimeDefault}},
  containers: [{name: %[1]s, image: registry.invalid/other, command: [sleep, infinity],
    securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}}]}`,
		component, node, more), "-n", s.Namespace, "create", "-f", "-")
}

// givesNothingUp demands that a screen advises no loss.
func (s *site) givesNothingUp(screen kubesim.Screen) {
	s.Helper()
	for _, words := range []string{"--failed-stores", "--without", "missing:", "delete pvc"} {
		if screen.Says(words) {
			s.Errorf("the screen says %q", words)
		}
	}
}

func monitorsShareNodes(s *site) {
	if !s.Paused {
		s.suspend()
	}
	s.runBeside("basic-tikv-0", "monitor", "")
	s.runBeside("basic-tikv-1", "tidb-dashboard", "")
	s.runBeside("basic-pd-0", "tiproxy", "")
	// The recorded PD is of a newer release than the stores, which is an error.
	s.givesNothingUp(s.Want(1, "check"+s.kube, "Check 6 directories", "the stores need no repair"))
}

// One node has a taint, and one has a pod that repels helpers. Then another one dies, and a fourth
// is deleted. The scheduler has almost the same message for all four.
func schedulerRefusesHelpers(s *site) {
	node := func(i int) string { return kubesim.NodeOf(s.Namespace, fmt.Sprint("basic-tikv-", i)) }
	s.suspend()
	s.grantRole(kubesim.EntireRole)
	asUser := s.kube + "@" + kubesim.User
	s.kubectl("taint", "node", node(0), "maintenance:NoSchedule")
	s.runBeside("basic-tikv-2", "hermit", `affinity: {podAntiAffinity: {
  requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: kubernetes.io/hostname,
    labelSelector: {matchLabels: {app: tikv-repair}}}]}},`)
	s.givesNothingUp(s.Want(8, "check"+asUser, "the scheduler refuses", "untolerated taint",
		"anti-affinity"))
	s.givesNothingUp(s.Want(8, "recover --yes"+s.kube, "the scheduler refuses"))

	s.kubectl("taint", "node", node(3), "node.kubernetes.io/unreachable:NoSchedule")
	s.kubectl("delete", "node", node(4))
	s.Want(8, "check"+asUser, "left out: basic-tikv-3, basic-tikv-4 (no answer)",
		"the scheduler refuses")
	if left := s.kubectl("get", "pods", "-o=name"); strings.Contains(left, "repair-") {
		s.Error("check has left", left)
	}
}

// The user declares three stores lost. Two nodes are dead, and one of them has another taint, too.
// The third node only has a taint.
func taintedStoreIsDeclaredLost(s *site) {
	tainted := lostPods[0]
	s.sim.KillNodes(s.T, s.Namespace, lostPods[1:]...)
	for _, pod := range lostPods[:2] {
		s.kubectl("taint", "node", kubesim.NodeOf(s.Namespace, pod), "maintenance:NoSchedule")
	}
	kubesim.DeletePods(s.T, s.Namespace, tainted)
	s.kubectl("delete", "pod", "--force", "--wait=false", lostPods[1])
	s.labelLostPods()
	if s.Want(1, recoverLost+s.kube, tainted+" would be declared lost").Says(
		lostPods[1] + " would be") {
		s.Error("recover takes a dead node for living")
	}
	s.Want(0, recoverLost+" --force=living-store"+s.kube)
	s.Answers = "yes\n"
	if s.Operator == 2 { // it would delete the claims
		s.givesNothingUp(s.Want(8, "resume --yes"+s.kube, tainted, "untolerated taint"))
		s.staysDown()
		return
	}
	uid := func(pod string) string {
		return s.kubectl("get", "pvc", "tikv-"+pod, "--ignore-not-found",
			"-o=jsonpath={.metadata.uid}{.metadata.deletionTimestamp}")
	}
	kept, deleted := uid(tainted), uid(lostPods[1])
	resumed := s.Want(0, "resume --yes"+s.kube, "the claims of "+tainted+" stay",
		"untolerated taint")
	if resumed.Says("tikv-"+tainted) || uid(tainted) != kept || uid(lostPods[1]) == deleted {
		s.Error("resume must delete the claims on dead nodes, and only these")
	}
	s.hasResumed()
}
