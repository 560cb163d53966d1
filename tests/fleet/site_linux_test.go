package fleet

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/kubesim"
)

// site is multi5-lost3 in a namespace of its own: one PD, five stores and a TiDB. The recorded PD
// knows the stores by other addresses, so the pods have their ids as labels.
type site struct {
	*kubesim.Person
	kubesim.TiDB
	sim *kubesim.Cluster
	// kube is the flag for the cluster, with a space before it.
	kube string
	// before describes the objects before the repair.
	before string
}

var (
	storeIDs = []int{4, 8, 1, 5, 9}
	keptPods = []string{"basic-tikv-0", "basic-tikv-1"}
	lostPods = []string{"basic-tikv-2", "basic-tikv-3", "basic-tikv-4"}
)

var namespaces atomic.Int32

// newSite returns when all pods have started.
func newSite(t *testing.T, sim *kubesim.Cluster, d kubesim.TiDB) *site {
	d.Namespace = fmt.Sprint("n", namespaces.Add(1))
	d.Components = append(d.Components, kubesim.Component{Name: "pd", Replicas: 1},
		kubesim.Component{Name: "tikv", Replicas: 5}, kubesim.Component{Name: "tidb", Replicas: 1})
	s := &site{Person: &kubesim.Person{T: t, Tool: *tool, Env: []string{installedTool}}, TiDB: d,
		sim: sim, kube: " --kube " + d.Namespace + "/basic"}
	from := fixtures.Dir(t, "multi5-lost3", fixtures.WithPD())
	s.must(os.CopyFS(sim.Volume(d.Namespace, "pd-basic-pd-0"), os.DirFS(from+"/pd")))
	for i := range storeIDs {
		s.must(os.CopyFS(s.store(i), os.DirFS(fmt.Sprint(from, "/store", i))))
		if !d.Paused { // that one is restored from other paths
			s.must(os.Remove(s.store(i) + "/last_tikv.toml"))
		}
	}
	secrets := d.TLSSecrets(t)
	secrets["key"] = nil
	sim.Deploy(t, d, secrets)
	t.Cleanup(func() { sim.Remove(t, d.Namespace) })
	if !d.Paused {
		s.awaitRunning(slices.Concat(keptPods, lostPods, []string{"basic-pd-0", "basic-tidb-0"})...)
		s.labelLostPods()
	}
	s.before = s.Describe(t)
	s.takeStarts()
	return s
}

func (s *site) labelLostPods() {
	for i, pod := range lostPods {
		s.kubectl("wait", "--for=create", "pod/"+pod)
		s.kubectl("label", "pod", pod, fmt.Sprint("tidb.pingcap.com/store-id=", storeIDs[2+i]))
	}
}

// installedTool saves the time for copying the program into each pod.
const installedTool = "TIKV_REPAIR_REMOTE_PATH=/tools/tikv-repair"

func (s *site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// store returns a data directory on this machine.
func (s *site) store(i int) string {
	dir := s.sim.Volume(s.Namespace, fmt.Sprint("tikv-basic-tikv-", i))
	if s.Operator == 1 {
		return dir + "/data"
	}
	return dir
}

func (s *site) kubectl(args ...string) string {
	s.Helper()
	return kubesim.Kubectl(s.T, "", append([]string{"-n", s.Namespace}, args...)...)
}

func (s *site) runs(pod string) bool { return s.sim.Process(s.Namespace, pod) != nil }

func (s *site) awaitRunning(pods ...string) {
	s.Helper()
	for _, pod := range pods {
		kubesim.Await(s.T, pod, func() bool { return s.runs(pod) })
	}
}

// takeStarts returns the servers that have started since the last call, each once, in their order.
func (s *site) takeStarts() (pods []string) {
	for _, pod := range s.sim.TakeStarts(s.Namespace) {
		if !strings.HasPrefix(pod, "repair-") && !slices.Contains(pods, pod) {
			pods = append(pods, pod)
		}
	}
	return pods
}

// isAsBefore demands the objects from before the repair.
func (s *site) isAsBefore() {
	s.Helper()
	if now := s.Describe(s.T); now != s.before {
		s.Fatalf("the objects are\n%s\nand were\n%s", now, s.before)
	}
}

// isUntouched also demands that no server has restarted, except those that crash.
func (s *site) isUntouched(crashing ...string) {
	s.Helper()
	s.isAsBefore()
	for _, pod := range s.takeStarts() {
		if !slices.Contains(crashing, pod) {
			s.Fatal(pod, "has restarted")
		}
	}
}

// staysDown demands that no server runs or starts for some rounds of the controllers.
func (s *site) staysDown() {
	s.Helper()
	s.takeStarts()
	time.Sleep(3 * time.Second)
	all := slices.Concat(keptPods, lostPods, []string{"basic-pd-0", "basic-tidb-0"})
	if started := s.takeStarts(); len(started) > 0 || slices.ContainsFunc(all, s.runs) {
		s.Fatal("servers run before resume:", started)
	}
}

// hasResumed demands that PD, TiKV and TiDB have started in this order, on repaired stores.
func (s *site) hasResumed() {
	s.Helper()
	s.awaitRunning(append([]string{"basic-tidb-0"}, keptPods...)...)
	order := s.takeStarts()
	if order[0] != "basic-pd-0" || !strings.Contains(order[1], "tikv") {
		s.Error("the pods have started in this order:", order)
	}
	for i := range keptPods {
		if results, _ := filepath.Glob(
			s.store(i) + "/tikv-repair/re*/result.json"); results == nil {
			s.Errorf("store %d is not repaired", i)
		}
	}
}

func (s *site) loseNodes() { s.sim.KillNodes(s.T, s.Namespace, lostPods...) }

// claimIDs changes if a claim is deleted.
func (s *site) claimIDs() string {
	return s.kubectl("get", "pvc", "-o=jsonpath={..metadata.uid}{..metadata.deletionTimestamp}")
}

func (s *site) grantRole(until string) { kubesim.GrantRole(s.T, "../..", s.Namespace, until) }

// script runs a step of repair.sh.
func (s *site) script(status int, variables []string, step string, texts ...string) {
	s.Helper()
	file, err := filepath.Abs("../../docs/fleet/kubernetes/repair.sh")
	s.must(err)
	p := kubesim.Person{T: s.T, Tool: file, Env: append([]string{installedTool, "TOOL=" + *tool,
		"NAMESPACE=" + s.Namespace, fmt.Sprint("OPERATOR=", s.Operator),
		"WORK=" + s.sim.Volume(s.Namespace, "work")}, variables...)}
	p.Want(status, step, texts...)
}
