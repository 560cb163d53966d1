package fleet

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"

	"github.com/tikv-repair/tikv-repair/tests/kubesim"
)

// These cases need what real nodes add: anti-affinity, a TiDB that can be lost, kubelets that are
// only silent, and nodes that are full.

// The new volumes of the lost stores are on the node of a survivor. TiDB is lost, too, and was not
// ready before. The user may not read nodes.
func noNodeIsSpare(s *site) {
	const tidb = "basic-tidb-0"
	s.loseNodes()
	s.sim.KillNodes(s.T, s.Namespace, tidb)
	s.kubectl("patch", "pod", tidb, "--subresource=status", "-p",
		`{"status":{"conditions":[{"type":"ContainersReady","status":"False"}]}}`)
	s.sim.PutNewVolumesBeside(s.Namespace, keptPods[1])
	s.grantRole(kubesim.EntireRole)
	repaired := s.Want(0, recoverLost+s.kube+"@"+kubesim.User)
	s.Answers = "yes\n"
	s.Want(0, repaired.Command("resume")+" --yes", "Delete these claims and pods?")
	s.hasResumed()
	s.isAsBefore()
}

// A sixth pod waits for the node of the one that is mended, which has no room for requests.
func rivalWaitsDuringMend(s *site) {
	const pod, rival = "basic-tikv-1", "basic-tikv-5"
	s.sim.PutNewVolumesBeside(s.Namespace, pod)
	s.sim.FillNode(s.Namespace, pod)
	s.kubectl("scale", "sts", "basic-tikv", "--replicas=6")
	s.must(os.WriteFile(s.store(1)+"/"+crashMark, nil, 0o644))
	s.must(os.Truncate(s.store(1)+"/db/CURRENT", 0))
	s.crash(pod)
	mended := s.Want(0, s.Want(1, "check "+pod+s.kube).Command("mend")+" --yes")
	s.Want(0, mended.Command("resume")+" --yes")
	s.awaitRunning(pod)
	if node := s.kubectl("get", "pod", rival, "-o=jsonpath={.spec.nodeName}"); node != "" {
		s.Error("the empty pod has got the node", node)
	}
}

func nodeIsCordoned(s *site) {
	const pod = "basic-tikv-1"
	s.kubectl("cordon", kubesim.NodeOf(s.Namespace, pod))
	kubesim.DeletePods(s.T, s.Namespace, pod)
	kubesim.Await(s.T, "the scheduler", func() bool {
		return strings.Contains(s.kubectl("get", "pods", "-o=json"), "were unschedulable")
	})
	checked := s.Want(1, "check"+s.kube, "error pending-pod", "were unschedulable")
	if checked.Says("missing") || checked.Says("delete pvc") {
		s.Error("check takes a cordoned node for lost")
	}
	s.pasteKubectl(checked)
	s.awaitRunning(pod)
}

func onlyTiDBIsLost(s *site) {
	s.sim.KillNodes(s.T, s.Namespace, "basic-tidb-0")
	s.pasteKubectl(s.Want(1, "check"+s.kube, "SQL is NOT available"))
	s.awaitRunning("basic-tidb-0")
	s.kubectl("wait", "--for=condition=ready", "pod/basic-tidb-0")
	s.Want(0, "check"+s.kube, "nothing to repair")
}

func kubeletIsSilent(s *site) {
	const pod = "basic-tikv-1"
	s.kubectl("label", "pod", pod, fmt.Sprint("tidb.pingcap.com/store-id=", storeIDs[1]))
	s.sim.SilenceKubelets(s.T, s.Namespace, pod)
	if s.Want(8, "check"+s.kube, "living-store", pod+" (store 8)").Says("delete pvc") {
		s.Error("check offers to delete the claim of a living store")
	}
	s.Want(1, "recover --yes --failed-stores "+pod+s.kube, "living-store")
	s.isUntouched()
}

// PD has not heard from a store on a silent node, but that store still runs.
func lostStoreListens(s *site) {
	pod, claims := lostPods[0], s.claimIDs()
	s.sim.SilenceKubelets(s.T, s.Namespace, pod)
	s.sim.KillNodes(s.T, s.Namespace, lostPods[1:]...)
	s.Want(0, recoverLost+s.kube)
	s.Answers = "yes\n"
	s.Want(1, "resume --yes"+s.kube, "still accept connections: "+pod)
	if s.claimIDs() != claims {
		s.Error("resume has deleted the claim of a living store")
	}
}

// pasteKubectl pastes the first step of a screen.
func (s *site) pasteKubectl(screen kubesim.Screen) {
	s.Helper()
	line := regexp.MustCompile(`\$ (kubectl .*)`).FindStringSubmatch(screen.Text)
	if line == nil {
		s.Fatal("there is no line to paste")
	}
	s.must(exec.Command("sh", "-c", line[1]).Run())
}
