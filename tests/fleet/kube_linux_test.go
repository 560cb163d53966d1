package fleet

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/kubesim"
	"github.com/tikv-repair/tikv-repair/tests/screens"
)

var (
	kubeBin = flag.String("kube-bin", "", "directory with the programs of Kubernetes")
	tool    = flag.String("tool", "", "the binary to judge")
	kills   = flag.Int("kills", 3, "at how many calls of kubectl the tool is killed; 0: at each")
	sample  = flag.Uint64("sample", 0, "chooses these calls")
)

// declined is the exit status of a question without a yes.
const declined = 32

func TestKubernetes(t *testing.T) {
	if *kubeBin == "" {
		t.Skip("needs Kubernetes: make fleet")
	}
	if !kubesim.Isolate(t) {
		return
	}
	self, err := os.Executable()
	answers, other := filepath.Abs("../../cmd/tikv-repair/testdata/pd-8.5.7.jsonl")
	if err := errors.Join(err, other); err != nil {
		t.Fatal(err)
	}
	sim := kubesim.Start(t, *kubeBin, map[string]string{"/tikv-server": self, "/pd-server": self,
		recording: answers, "/tools/tikv-repair": *tool})
	t.Cleanup(func() {
		if t.Failed() {
			sim.KeepLogs("../../.cache/fleet/pods")
		}
	})
	kubesim.InstallCRDs(t)
	one, two := kubesim.TiDB{Operator: 1}, kubesim.TiDB{Operator: 2}
	spread := kubesim.TiDB{Operator: 1, Spread: true}
	withCDC := []kubesim.Component{{Name: "ticdc", Replicas: 1}}
	for _, c := range []struct {
		name string
		kubesim.TiDB
		play func(*site)
	}{
		{"refusals", one, refusalsChangeNothing},
		{"one pod", one, onePodCrashes},
		{"rejected start", one, holdOutlastsARejectedStart},
		{"tombstone", one, tombstoneReadsRunningPods},
		{"lost stores", kubesim.TiDB{Operator: 1, TLS: true}, storesAreLost},
		{"operator 2", kubesim.TiDB{Operator: 2, ReadOnlyRoot: true, Components: withCDC},
			underOperator2},
		{"suspended", two, suspendedAndUndone},
		{"no data", two, allVolumesAreLost},
		{"restored", kubesim.TiDB{Operator: 1, Paused: true}, restoredAtOtherPaths},
		{"unlocated", kubesim.TiDB{Operator: 1, Paused: true}, copyIsNotRecognized},
		{"script 1", one, scriptUnderOperator1},
		{"script 2", two, scriptUnderOperator2},
		{"back", one, podsComeBack},
		{"one node", one, oneNodeIsLost},
		{"dead disks", one, disksAreDead},
		{"upgrade", one, upgradeIsHalted},
		{"quota", one, quotaIsFull},
		{"no spare node", spread, noNodeIsSpare},
		{"rival", spread, rivalWaitsDuringMend},
		{"cordon", one, nodeIsCordoned},
		{"monitor 1", one, monitorsShareNodes},
		{"monitor 2", two, monitorsShareNodes},
		{"monitor restored", kubesim.TiDB{Operator: 1, Paused: true}, monitorsShareNodes},
		{"obstacles", one, schedulerRefusesHelpers},
		{"zone", one, zoneHasNoNode},
		{"tainted and lost 1", one, taintedStoreIsDeclaredLost},
		{"tainted and lost 2", two, taintedStoreIsDeclaredLost},
		{"log backup", one, logBackupHasAnObject},
		{"rows saved", one, resumeSavesTheRows},
		{"rows unsaved", one, rowsAreSavedAfterResume},
		{"lost TiDB", spread, onlyTiDBIsLost},
		{"silent kubelet", one, kubeletIsSilent},
		{"listener", one, lostStoreListens},
		{"lost schema", one, schemaIsLost},
		{"killed", one, killedAtEachCall},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.play(newSite(t, sim, c.TiDB))
		})
	}
	for _, lost := range screens.LostSites {
		t.Run("screen of "+lost.Fixture, func(t *testing.T) {
			t.Parallel()
			resultFitsASmallTerminal(t, sim, lost)
		})
	}
}

const recoverLost = "recover --yes --failed-stores basic-tikv-2,basic-tikv-3,basic-tikv-4"

func refusalsChangeNothing(s *site) {
	s.Want(0, "check"+s.kube, "context admin, cluster", "nothing to repair")
	if slices.ContainsFunc(s.Calls, changing.MatchString) {
		s.Error("check has changed a cluster that serves:", s.Calls)
	}
	s.Want(0, "check --checksums"+s.kube)
	s.Want(0, "compare"+s.kube)
	s.Want(16, "check --kube basic", "NAMESPACE/CLUSTER")
	s.Want(16, "check"+s.kube+"x", "there is no such cluster")
	s.Want(8, "check"+s.kube+"@other", "other")
	s.Want(16, "check tikv-9"+s.kube, "has no node tikv-9")
	s.Want(16, "resume --yes"+s.kube, "no repair has stopped a server")
	s.Want(12, "undo --yes"+s.kube, "nothing was stopped")
	s.Want(11, "recover --dry-run"+s.kube, "stops no pod")
	s.Want(16, "reset --yes --to-ts noon"+s.kube, "noon")
	s.Want(16, "tombstone --yes basic-tikv-0"+s.kube, "missing flag")
	s.Want(1, "reset --yes --to-ts 2020-01-01T00:00:00Z --safe-point 2021-01-01T00:00:00Z"+s.kube,
		"no server was stopped")
	s.Want(1, "reset --yes --to-ts 2026-11-21T04:58:35Z"+s.kube, "most-rows-lost",
		"no server was stopped")
	s.Want(16, "tombstone --yes --regions 123456 basic-tikv-0"+s.kube, "no server was stopped")
	s.Want(16, "recover --yes basic-tikv-0"+s.kube, "it would stop basic-pd-0")
	s.Want(declined, "recover"+s.kube, "pause the operator", "scale these StatefulSets to 0")

	asUser := s.kube + "@" + kubesim.User
	s.Want(8, "check"+asUser, "cannot list resource", "the Role")
	s.grantRole(kubesim.RoleToLook)
	s.Want(8, "recover --yes"+asUser, "you may not: patch pods")
	s.loseNodes()
	s.Want(8, "recover --yes"+s.kube, "is not ready", "--failed-stores basic-tikv-2,")
	kubesim.Kubectl(s.T, `{"apiVersion": "pingcap.com/v1alpha1", "kind": "TidbCluster",
		"metadata": {"name": "more"}, "spec": {"cluster": {"name": "basic"}}}`,
		"--namespace", s.Namespace, "create", "-f", "-")
	joined := "TidbCluster " + s.Namespace + "/more"
	if s.Want(8, "check"+s.kube, joined).Says("--failed-stores") {
		s.Error("check offers to give up stores that another TidbCluster may run")
	}
	s.Want(16, recoverLost+asUser, joined)
	s.kubectl("delete", "tidbclusters.pingcap.com", "more")
	s.Env = []string{"PATH=/nowhere"}
	s.Want(8, "check"+s.kube, "kubectl", "not in PATH")
	s.isUntouched()
}

// changing matches the calls of kubectl that may change an object.
var changing = regexp.MustCompile(` (create|replace|patch|scale|delete) `)

// crash makes the TiKV of a pod crash.
func (s *site) crash(pod string) {
	s.must(s.sim.Process(s.Namespace, pod).Kill())
	s.kubectl("wait", "--timeout=3m", "--for=condition=ready=false", "pod/"+pod)
}

func onePodCrashes(s *site) {
	const pod = "basic-tikv-1"
	s.must(os.WriteFile(s.store(1)+"/"+crashMark, nil, 0o644))
	s.must(os.Truncate(s.store(1)+"/db/CURRENT", 0))
	s.crash(pod)
	for _, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGKILL} {
		hit := kubesim.Person{T: s.T, Tool: *tool, Signal: signal, At: 1, Counted: " exec "}
		hit.Type(strings.Fields("check " + pod + s.kube)...)
		if isLeft := s.runs("repair-" + pod); isLeft != (signal == syscall.SIGKILL) {
			s.Errorf("after %s, the helper is left: %t", signal, isLeft)
		}
	}
	checked := s.Want(1, "check"+s.kube, "can be repaired alone")
	s.isUntouched(pod)
	s.Env = nil // the program copies itself
	checked = s.Want(1, checked.Command("check"), "They are removed afterwards")
	mended := s.Want(0, checked.Command("mend")+" --yes",
		"which then stay Terminating: "+pod+" mount")
	if s.runs(pod) || s.AskStatus(s.Namespace+"/basic") != mended.Command("resume") {
		s.Error("the pod is not held until resume")
	}
	s.Want(0, mended.Command("resume")+" --yes")
	s.awaitRunning(pod)
	s.isUntouched(pod)
}

// The other pods are outside of the hold, and show their rows while they run.
func tombstoneReadsRunningPods(s *site) {
	const pod, line = "basic-tikv-1", "tombstone --yes --regions 61 basic-tikv-1"
	s.Want(1, line+" --without basic-tikv-3,basic-tikv-4"+s.kube, "rows-not-compared")
	s.Want(0, line+s.kube, "Done and verified")
	if s.runs(pod) || !s.runs("basic-tikv-3") {
		s.Error("tombstone must stop its own pod, and no other")
	}
}

// One node is dead, one is deleted, and one claim is new. The user has only the least Role.
func storesAreLost(s *site) {
	s.sim.KillNodes(s.T, s.Namespace, lostPods[:2]...)
	s.kubectl("delete", "node", kubesim.NodeOf(s.Namespace, lostPods[1]))
	s.kubectl("delete", "pod", lostPods[1], "--force")
	s.kubectl("delete", "--wait=false", "pod/"+lostPods[0], "pvc/tikv-"+lostPods[2],
		"pvc/tikv-raft-"+lostPods[2], "pod/"+lostPods[2])
	kubesim.Await(s.T, "a new pod", func() bool { return len(s.takeStarts()) > 0 })
	s.grantRole(kubesim.EntireRole)
	claims := s.claimIDs()

	checked := s.Want(8, "check"+s.kube+"@"+kubesim.User, "(basic-tikv-2)",
		"basic-tikv-3 (no answer), basic-tikv-4 (no data)")
	s.isUntouched(lostPods[2])
	resume := s.Want(0,
		checked.Command("recover")+" --yes --force=most-rows-lost").Command("resume")
	s.sim.ReviveNode(s.T, s.Namespace, lostPods[0])
	s.staysDown()
	for _, line := range []string{"check" + s.kube, "status" + s.kube, resume + " --yes"} {
		s.Want(1, line, "living-store", "basic-tikv-2 (store 1) has its data", "tikv-repair undo")
	}
	s.staysDown()
	resumed := s.Want(0, resume+" --yes --verbose --force=living-store", "context "+kubesim.User,
		"the claims stay", "delete pvc", "STILL HAS ITS DATA on basic-tikv-2 (store 1)",
		"MAY DESTROY")
	s.hasResumed()
	s.isAsBefore()
	if s.claimIDs() != claims {
		s.Error("--yes has deleted a claim")
	}
	if exec.Command("grep", "-rq", "BEGIN", resumed.Home).Run() == nil {
		s.Error("a key or a certificate is left on the control host")
	}
}

func underOperator2(s *site) {
	s.loseNodes()
	s.grantRole(kubesim.EntireRole)
	resume := s.Want(0, recoverLost+s.kube+"@"+kubesim.User).Command("resume")
	// Not even an operator that runs can start a server.
	s.kubectl("patch", "cluster", "basic", "--type=merge", "-p", `{"spec":{"paused":false}}`)
	s.staysDown()
	refused := s.Want(declined, resume+" --yes --without basic-tikv-1", "would delete the claims")
	if refused.Says("tikv-basic-tikv-1") {
		s.Error("resume asks for the claim of a repaired store")
	}
	s.Answers = "yes\n"
	resumed := s.Want(0, resume+" --yes", "Delete these claims?", "start the other clients")
	s.hasResumed()
	if s.runs("basic-ticdc-0") {
		s.Error("TiCDC has not waited")
	}
	s.Want(0, resumed.Command("resume"), "Do the steps above")
	s.awaitRunning("basic-ticdc-0")
	s.isAsBefore()
}

// The first and the third store have no replica of the schema. No run of resume starts TiDB, or
// advises that.
func schemaIsLost(s *site) {
	s.sim.KillNodes(s.T, s.Namespace, "basic-tikv-1", "basic-tikv-3", "basic-tikv-4")
	s.must(os.WriteFile(s.sim.Volume(s.Namespace, "pd-basic-pd-0")+"/"+swapMark, nil, 0o644))
	// The PD that runs already still shows the heartbeats of store 8.
	resume := s.Want(0, "recover --yes --force=living-store,empty-region,lost-schema "+
		"--failed-stores 5,8,9"+s.kube).Command("resume") + " --yes"
	s.Answers = "yes\n"
	s.takeStarts()
	for _, line := range []string{resume, resume, "status" + s.kube} {
		if s.Want(0, line, "Never start TiDB", "dump").Says("Start TiDB") {
			s.Error(line, "advises the start of TiDB")
		}
		s.awaitRunning("basic-tikv-0", "basic-tikv-2")
		if s.runs("basic-tidb-0") || slices.Contains(s.takeStarts(), "basic-tidb-0") {
			s.Fatal("TiDB has started after", line)
		}
	}
}

func suspendedAndUndone(s *site) {
	s.kubectl("patch", "cluster", "basic", "--type=merge", "-p",
		`{"spec":{"suspendAction":{"suspendCompute":true}}}`)
	s.kubectl("wait", "--timeout=3m", "--for=delete", "pod", "--all")
	s.kubectl("delete", "pvc", "tikv-"+lostPods[0], "tikv-"+lostPods[1], "tikv-"+lostPods[2])
	s.before = s.Describe(s.T)
	files := fixtures.Tree(s.T, fsys.NewOS(), s.store(0), "tikv-repair")
	checked := s.Want(10, "check"+s.kube, "(no data)")
	s.isUntouched()
	s.Want(0, checked.Command("recover")+" --yes --force=most-rows-lost", "create placeholders")
	undone := s.Want(0, "undo --yes"+s.kube)
	s.Want(0, undone.Command("resume")+" --yes", "There is no repair to finish")
	s.staysDown()
	s.isAsBefore()
	fixtures.SameTree(s.T, "store 0", fixtures.Tree(s.T, fsys.NewOS(), s.store(0), "tikv-repair"),
		files)
}

func allVolumesAreLost(s *site) {
	s.kubectl("patch", "cluster", "basic", "--type=merge", "-p",
		`{"spec":{"suspendAction":{"suspendCompute":true}}}`)
	s.kubectl("wait", "--timeout=3m", "--for=delete", "pod", "--all")
	for i := range 5 {
		s.kubectl("delete", "pvc", fmt.Sprint("tikv-basic-tikv-", i))
	}
	checked := s.Want(10, "check"+s.kube, "Result: no store has data.", "restore a backup")
	if checked.Says("--without") || checked.Says("--failed-stores") {
		s.Error("check offers to leave out all stores")
	}
	s.Want(10, "check --json"+s.kube, `"no-data"`)
	s.Want(1, "check --without tikv"+s.kube, "no store was checked")
}

// The cluster has never run: it has no StatefulSet, and no ConfigMap.
func restoredAtOtherPaths(s *site) {
	recovered := s.Want(0, "recover --yes --failed-stores 1,5,9 --force=living-store"+s.kube)
	s.staysDown()
	s.Want(0, recovered.Command("resume")+" --yes", "last_tikv.toml", "was already paused")
	s.hasResumed()
	s.before += "basic-pd: 1\nbasic-tidb: 1\nbasic-tikv: 5\n"
	s.isAsBefore()
}

// The addresses in PD are on loopback, so they say nothing about pods. check fails because the
// release of the fixture is newer than that of the pods.
func copyIsNotRecognized(s *site) {
	resume := s.Want(1, "check"+s.kube, "cannot tell whether this cluster is a copy",
		"IF IT IS THE ORIGINAL").Command("resume")
	s.Want(0, resume+" --dry-run", "Because of --isolate", "Isolate PD")
	s.staysDown()
}

func scriptUnderOperator1(s *site) {
	one := []string{"STORES=tikv-1", "PD="}
	s.script(16, one, "plan", "is not stopped")
	s.script(16, one[:1], "stop", "it would stop basic-pd-0")
	s.script(0, one, "stop")
	s.script(0, one, "end")
	s.awaitRunning("basic-tikv-1")
	s.isUntouched("basic-tikv-1")

	s.script(16, []string{"LOST=tikv2"}, "stop", "has no node tikv2")
	s.script(16, []string{"LOST=tikv-2", "STORES=tikv-0 tikv-2"}, "stop", "in STORES and in LOST")
	s.loseNodes()
	all := []string{"LOST=tikv-2 basic-tikv-3 9", "STORES=tikv-0 tikv-1", "PD=pd-0"}
	for _, step := range strings.Fields("stop stop plan apply undo plan apply end end") {
		s.script(0, all, step)
	}
	s.hasResumed()
	s.isAsBefore()
}

func scriptUnderOperator2(s *site) {
	s.loseNodes()
	lost := []string{"LOST=" + strings.Join(lostPods, " ")}
	for _, step := range strings.Fields("stop plan apply") {
		s.script(0, lost, step)
	}
	s.script(declined, lost, "pd", "delete pvc")
	for _, pod := range lostPods {
		s.kubectl("delete", "pvc", "--wait=false", "tikv-"+pod, "tikv-raft-"+pod)
	}
	s.script(0, lost, "pd")
	s.awaitRunning("basic-pd-0")
	s.script(12, lost, "end")
	s.script(0, lost, "release")
	s.script(0, lost, "end")
	s.hasResumed()
	s.isAsBefore()
}

// acting matches all calls but those that read objects. To be killed at one of these leaves the
// same objects as to be killed at the next call that acts.
const acting = " (create|replace|patch|scale|delete|exec|port-forward) "

// repairAndFollow types recover and resume. After a kill, it does what status says.
func (s *site) repairAndFollow() {
	s.loseNodes()
	s.Answers = "yes\n"
	command := recoverLost + s.kube
	for range 4 {
		if strings.HasPrefix(command, "recover") {
			command += " --force=most-rows-lost"
		}
		screen := s.Type(strings.Fields(command + " --yes")...)
		switch {
		case screen.Status > 0:
			s.Fatal("the command has failed")
		case screen.Status < 0:
			wasResume := strings.HasPrefix(command, "resume")
			command = s.AskStatus(s.Namespace + "/basic")
			// playTiKV writes nothing, so only the hold shows status that resume has started it.
			if !wasResume || s.isHeld() {
				continue
			}
		case strings.HasPrefix(command, "recover"):
			command = screen.Command("resume")
			continue
		}
		s.hasResumed()
		s.isAsBefore()
		return
	}
	s.Fatal("the commands reach no end")
}

// isHeld tells whether the record of a hold exists.
func (s *site) isHeld() bool {
	return s.kubectl("get", "configmap", "tikv-repair-basic", "--ignore-not-found", "-o=name") != ""
}

func killedAtEachCall(first *site) {
	first.repairAndFollow()
	calls := len(regexp.MustCompile(acting).FindAllString(strings.Join(first.Calls, ""), -1))
	order := rand.New(rand.NewPCG(*sample, 0)).Perm(calls)
	for _, i := range order[:min(cmp.Or(*kills, calls), calls)] {
		first.Run(fmt.Sprint("call ", i+1), func(t *testing.T) {
			t.Parallel()
			s := newSite(t, first.sim, kubesim.TiDB{Operator: 1})
			s.Signal, s.At, s.Counted = syscall.SIGKILL, i+1, acting
			s.repairAndFollow()
		})
	}
}
