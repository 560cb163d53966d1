package fleet

import (
	"os"
	"strings"

	"github.com/tikv-repair/tikv-repair/tests/kubesim"
)

// In these cases, a repair could harm what has survived, or wait for what has not.

// Three pods wait for their dead nodes during check. They run again before its command is pasted.
func podsComeBack(s *site) {
	const taint = "node.kubernetes.io/unreachable"
	for _, pod := range lostPods {
		s.kubectl("taint", "node", kubesim.NodeOf(s.Namespace, pod), taint+":NoSchedule")
		kubesim.DeletePods(s.T, s.Namespace, pod)
	}
	s.labelLostPods()
	checked := s.Want(8, "check"+s.kube, "a network volume outlives its node")
	for _, pod := range lostPods {
		s.kubectl("taint", "node", kubesim.NodeOf(s.Namespace, pod), taint+"-")
	}
	s.awaitRunning(lostPods...)
	refused := s.Want(1, checked.Command("recover")+" --yes", "living-store",
		"basic-tikv-4 (store 9)")
	s.isUntouched(lostPods...)
	s.Want(0, refused.Command("check"), "nothing to repair")
}

// Each region keeps its quorum, so the pod only needs a new volume.
func oneNodeIsLost(s *site) {
	const pod = "basic-tikv-4"
	s.sim.KillNodes(s.T, s.Namespace, pod)
	checked := s.Want(8, "check"+s.kube, "ONLY if the volumes", "/store/9?force", "delete pvc",
		"tikv-"+pod, "the data stays on the volumes", "delete pod --wait=false --force "+pod)
	if checked.Says("--failed-stores") {
		s.Error("check advises to stop a cluster that serves")
	}
	s.isUntouched()
}

func disksAreDead(s *site) {
	for _, pod := range lostPods {
		s.sim.KillDisk(s.T, s.Namespace, "tikv-"+pod)
		kubesim.DeletePods(s.T, s.Namespace, pod)
	}
	s.labelLostPods()
	s.grantRole(kubesim.EntireRole)
	s.kubectl("patch", "tidbcluster", "basic", "--type=merge", "-p",
		`{"spec":{"pvReclaimPolicy":"Delete"}}`)
	s.before = s.Describe(s.T)
	checked := s.Want(8, "check"+s.kube+"@"+kubesim.User, "cannot read superblock",
		"(basic-tikv-4, cannot be mounted)")
	repaired := s.Want(0, checked.Command("recover")+" --yes --force=most-rows-lost")
	s.Answers = "yes\n"
	resumed := s.Want(0, repaired.Command("resume")+" --yes", "cannot be read now", "DESTROYS")
	if resumed.Says("still waiting for the pod") {
		s.Error("resume has waited for a store that was given up")
	}
	s.hasResumed()
	s.isAsBefore()
}

// The StatefulSet has a new image, and its partition lets no pod take it.
func upgradeIsHalted(s *site) {
	s.kubectl("patch", "sts", "basic-tikv", "-p",
		`{"spec":{"updateStrategy":{"rollingUpdate":{"partition":5}}}}`)
	s.kubectl("set", "image", "sts/basic-tikv", "tikv=registry.invalid/tikv:NEXT")
	s.loseNodes()
	s.Want(0, recoverLost+s.kube, "an upgrade of basic-tikv is unfinished")
	helper := s.kubectl("get", "pod", "repair-basic-tikv-0", "-o=json")
	if !strings.Contains(helper, "do-not-disrupt") {
		s.Error("Karpenter may remove the node of a survivor")
	}
	s.Answers = "yes\n"
	s.Want(0, "resume --yes"+s.kube, "the data stays on the volumes")
	s.hasResumed()
	images := s.kubectl("get", "pods", "-o=jsonpath={..image}")
	if strings.Contains(images, "NEXT") {
		s.Error("resume has completed the upgrade:", images)
	}
	// The helper of a survivor is made before its pod is deleted, and deleted after its release.
	calls := strings.Join(s.Calls, "")
	_, held, _ := strings.Cut(calls, " delete pods basic-tikv-0")
	_, released, _ := strings.Cut(held, "--replicas=5")
	if strings.Contains(held, " create ") ||
		!strings.Contains(released, "pods repair-basic-tikv-0") {
		s.Error("the node of a survivor was without a pod:", calls)
	}
}

// A pod crashes, and its namespace has room for only 1 GiB more.
func quotaIsFull(s *site) {
	const pod = "basic-tikv-1"
	s.kubectl("patch", "sts", "basic-tikv", "-p",
		`{"spec":{"updateStrategy":{"type":"OnDelete","rollingUpdate":null}}}`)
	s.kubectl("set", "resources", "sts/basic-tikv", "-c", "tikv", "--limits=memory=32Gi")
	s.must(os.WriteFile(s.store(1)+"/"+crashMark, nil, 0o644))
	s.must(os.Truncate(s.store(1)+"/db/CURRENT", 0))
	kubesim.DeletePods(s.T, s.Namespace, pod)
	kubesim.Await(s.T, "a crash", func() bool {
		return strings.Contains(s.kubectl("get", "pods"), "CrashLoopBackOff")
	})
	s.kubectl("create", "quota", "team", "--hard=limits.memory=161Gi")
	s.kubectl("patch", "quota", "team", "--subresource=status", "-p", // its controller does not run
		`{"status":{"hard":{"limits.memory":"161Gi"},"used":{"limits.memory":"160Gi"}}}`)
	s.Want(1, "check "+pod+s.kube, "tikv-repair mend")
}
