package real

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/tests/kubesim"
)

// These scenarios run a bank in SQL on three nodes with real kubelets, under tidb-operator 1. Each
// node takes only one PD and one TiKV. The operator pastes printed lines, and agrees to questions.

func TestNodesFirstStoreSurvives(t *testing.T) {
	onNodes(t, false, func(n *nodes) {
		const survivor = "basic-tikv-0"
		closingSteps := n.loseAllNodesBut(survivor)
		n.growBack(closingSteps)
		n.mendUnderLoad(survivor)
	})
}

func TestNodesSecondStoreSurvives(t *testing.T) {
	onNodes(t, false, func(n *nodes) {
		const survivor = "basic-tikv-1"
		n.silenceAllKubeletsBut(survivor)
		n.loseAllNodesBut(survivor)
	})
}

func TestNodesThirdStoreSurvivesWithTLSAndRole(t *testing.T) {
	onNodes(t, true, func(n *nodes) {
		kubesim.GrantRole(t, checkout, "tidb", kubesim.EntireRole)
		n.person.Env = append(n.person.Env, "KUBECONFIG="+n.path("repair.conf"))
		n.loseAllNodesBut("basic-tikv-2")
	})
}

// Each node has a pod with the labels that the operator gives to a TidbMonitor named "basic".
func TestNodesSuspendedBesideMonitors(t *testing.T) {
	onNodes(t, false, func(n *nodes) {
		n.closeBank()
		n.runMonitors()
		n.kubectl("patch", "tidbcluster", "basic", "--type=merge", "-p",
			`{"spec":{"suspendAction":{"suspendStatefulSet":true}}}`)
		n.awaitSlowly("the cluster is suspended", func() bool {
			return !regexp.MustCompile(`basic-(pd|tikv|tidb)-`).MatchString(n.kubectl("get", "pods"))
		})
		checked := n.person.Want(0, "check"+kubeFlag, "Check 6 directories", "nothing to repair")
		if checked.Says("missing") {
			n.Error("check takes intact stores for missing")
		}

		// Only a taint keeps the helpers from the first node, and then that node dies.
		n.kubectl("taint", "node", "n1", "maintenance:NoSchedule")
		checked = n.person.Want(8, "check"+kubeFlag, "the scheduler refuses", "untolerated taint")
		if checked.Says("missing") || checked.Says("--failed-stores") ||
			checked.Says("delete pvc") {
			n.Error("check takes a tainted node for lost")
		}
		n.kubectl("taint", "node", "n1", "maintenance-")
		n.script("cut", "1")
		n.awaitNotReady(1)
		kubesim.GrantRole(t, checkout, "tidb", kubesim.RoleToLook)
		n.person.Env = append(n.person.Env, "KUBECONFIG="+n.path("repair.conf"))
		n.person.Want(8, "check"+kubeFlag, "which may be intact", "get persistentvolumes")
		n.kubectl("create", "clusterrole", "volumes", "--verb=get", "--resource=persistentvolumes")
		n.kubectl("create", "clusterrolebinding", "volumes", "--clusterrole=volumes",
			"--user=repair")
		n.person.Want(8, "check"+kubeFlag, "no living node has its volume", "missing")
	})
}

// nodes is a bank on the Kubernetes of nodes/nodes.sh.
type nodes struct {
	*sqlBank
	person *kubesim.Person
}

const (
	kubeFlag   = " --kube tidb/basic"
	sqlService = "10.96.0.40:4000" // see nodes/cluster.yaml
)

func onNodes(t *testing.T, withTLS bool, scenario func(*nodes)) {
	bin := needKubernetes(t)
	need(t, "tidb-server", installed.tidb)
	need(t, "OPERATOR_1", os.Getenv("OPERATOR_1"))
	for _, program := range []string{bin + "/kubelet", "containerd", "runc", "iptables",
		"busybox"} {
		path, _ := exec.LookPath(program)
		need(t, filepath.Base(program), path)
	}
	if !kubesim.Isolate(t) {
		return
	}
	n := &nodes{sqlBank: &sqlBank{cluster: configureCluster(t, layout{})}}
	n.bank = &clients{stop: func() {}}
	n.person = &kubesim.Person{T: t, Tool: *tool, Env: n.env, Answers: "yes\nyes\n"}
	n.env = append(slices.Clip(n.env), "LAB="+n.dir, "KUBE_BIN="+bin,
		"SERVERS="+strings.Join([]string{installed.pd, installed.tikv, installed.tidb}, " "))
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	t.Setenv("KUBECONFIG", n.path("admin.conf"))
	t.Setenv("KUBECACHEDIR", n.path("cache"))
	defer n.script("down")
	n.script("up")
	defer func() {
		if t.Failed() {
			t.Log(n.kubectl("get", "pods,pvc", "-o=wide"))
		}
	}()
	n.script("boot", "1", "2", "3")
	n.script("operator")
	kubesim.AwaitCRDs(t)
	n.deploy(withTLS)
	n.createBooks(200)
	n.loadLightly()
	scenario(n)
}

func (n *nodes) script(args ...string) {
	n.Helper()
	file, err := filepath.Abs("nodes/nodes.sh")
	check(n.T, err)
	if _, stderr, status := n.execute(file, args...); status != 0 {
		n.Fatalf("nodes.sh %s: %s", args, stderr)
	}
	n.tell("nodes.sh %s", args)
}

func (n *nodes) kubectl(args ...string) string {
	n.Helper()
	return kubesim.Kubectl(n.T, "", append([]string{"-n", "tidb"}, args...)...)
}

// awaitSlowly is await for Kubernetes, which needs minutes.
func (n *nodes) awaitSlowly(what string, done func() bool) {
	n.Helper()
	if !n.within(3*patience, func() bool { time.Sleep(3 * time.Second); return done() }) {
		n.Fatal("waited in vain until", what)
	}
	n.Logf("%.0f s: %s", time.Since(n.began).Seconds(), what)
}

func (n *nodes) deploy(withTLS bool) {
	objects, err := os.ReadFile("nodes/cluster.yaml")
	check(n.T, err)
	objects = fmt.Appendf(objects, "  tlsCluster: {enabled: %t}\n", withTLS)
	secrets := kubesim.RenderSecrets(n.T, kubesim.TiDB{Namespace: "tidb"}.TLSSecrets(n.T))
	kubesim.Kubectl(n.T, string(objects)+secrets, "-n", "tidb", "create", "--validate=false", "-f",
		"-")
	n.awaitAllPods()
	n.login("tcp", sqlService)
	n.awaitThreeReplicas()
}

// runMonitors starts a StatefulSet with one idle pod on each node.
func (n *nodes) runMonitors() {
	n.kubectl("create", "-f", "nodes/monitor.yaml")
	n.kubectl("rollout", "status", "--timeout=5m", "statefulset/basic-monitor")
}

func (n *nodes) awaitAllPods() {
	const pods = 8 // with one TiDB, and the discovery
	ready := regexp.MustCompile(`(?m)^basic-\S+ +1/1 +Running`)
	n.awaitSlowly("all pods are ready", func() bool {
		return len(ready.FindAllString(n.kubectl("get", "pods"), -1)) == pods
	})
}

func (n *nodes) awaitThreeReplicas() {
	n.awaitSlowly("each region has three voters", func() bool {
		var fewest int
		err := n.db.QueryRow(`SELECT MIN(n) FROM (SELECT SUM(status = 'NORMAL' AND NOT is_learner) n
			FROM information_schema.tikv_region_peers GROUP BY region_id) voters`).Scan(&fewest)
		return err == nil && fewest == 3
	})
}

// findOtherNodes returns the node of a pod, and the numbers of the two others.
func (n *nodes) findOtherNodes(pod string) (own string, others []string) {
	own = n.kubectl("get", "pod", pod, "-o=jsonpath={.spec.nodeName}")
	return own, without([]string{"1", "2", "3"}, strings.TrimPrefix(own, "n"))
}

func (n *nodes) awaitNotReady(count int) {
	n.awaitSlowly(fmt.Sprint(count, " nodes are not ready"), func() bool {
		return strings.Count(n.kubectl("get", "nodes"), "NotReady") == count
	})
}

// loseAllNodesBut also loses TiDB and the discovery. It returns the screen of resume.
func (n *nodes) loseAllNodesBut(survivor string) kubesim.Screen {
	own, others := n.findOtherNodes(survivor)
	n.kubectl("cordon", own)
	n.kubectl("delete", "pods", "--grace-period=5", "--field-selector=spec.nodeName="+own,
		"--selector=app.kubernetes.io/component in (tidb,discovery)")
	n.awaitAllPods()
	n.kubectl("uncordon", own)
	n.work(30)
	cut := time.Now()
	n.script(append([]string{"cut"}, others...)...)
	n.bank.stop()
	n.awaitNotReady(2)
	// Leave the old clients behind: a connection to a dead node takes minutes to fail.
	n.bank = &clients{stop: func() {}, acked: n.bank.ledger()}

	began := time.Now()
	checked := n.person.Want(8, "check"+kubeFlag)
	repaired := n.person.Want(0, checked.Command("recover"))
	resumed := n.person.Want(0, repaired.Command("resume")+" --verbose")
	n.login("tcp", sqlService)
	n.Logf("SQL answers %.0f s after the first command", time.Since(began).Seconds())
	n.booksHold(cut.Add(-10 * time.Second))
	n.person.Want(0, "status"+kubeFlag, "in service")
	n.person.Want(0, "check"+kubeFlag, "nothing to repair")
	return resumed
}

func (n *nodes) booksHold(until time.Time) {
	for _, rule := range n.unbalanced(until) {
		n.Error("the books break the rule", rule)
	}
	for _, table := range column[string](n.sqlBank, "SHOW TABLES") {
		n.exec("ADMIN CHECK TABLE " + table)
	}
}

// growBack adds two nodes, and does the steps that resume has left.
func (n *nodes) growBack(resumed kubesim.Screen) {
	n.script("boot", "4", "5")
	n.awaitAllPods()
	n.awaitThreeReplicas()
	n.person.Want(0, resumed.Command("discard"))
}

// mendUnderLoad damages all SSTs of a store, while a fourth TiKV waits for a node.
func (n *nodes) mendUnderLoad(pod string) {
	n.kubectl("patch", "tidbcluster", "basic", "--type=merge", "-p",
		`{"spec":{"tikv":{"replicas":4}}}`)
	n.kubectl("wait", "--for=create", "--timeout=3m", "pod/basic-tikv-3")
	own, _ := n.findOtherNodes(pod)
	n.kubectl("exec", pod, "--", "sh", "-c", "truncate -s 100 /var/lib/tikv/db/*.sst")
	n.script("signal", "KILL", "tikv-server", strings.TrimPrefix(own, "n"))
	n.awaitSlowly("the other stores lead", func() bool {
		return n.try("ADMIN CHECK TABLE accounts") == nil
	})
	n.bank = &clients{stop: func() {}}
	n.loadLightly()
	listOthers := func() string {
		return n.kubectl("get", "pods", "--field-selector=metadata.name!="+pod,
			"-o=jsonpath={.items[*].metadata.uid} {..nodeName}")
	}
	before, commits := listOthers(), len(n.bank.ledger())

	checked := n.person.Want(1, "check "+pod+kubeFlag)
	mended := n.person.Want(0, checked.Command("mend"))
	n.person.Want(0, mended.Command("resume"))
	n.awaitThreeReplicas()
	failures := n.bank.countFailures()
	n.closeBank()
	n.Logf("during the repair: %d transfers, %d failures", len(n.bank.ledger())-commits, failures)
	if checked.Says("lost at") || listOthers() != before || failures > 0 {
		n.Error("the repair of one pod has affected others")
	}
	n.booksHold(time.Now())
}

// silenceAllKubeletsBut freezes two kubelets. Their servers keep serving.
func (n *nodes) silenceAllKubeletsBut(pod string) {
	_, others := n.findOtherNodes(pod)
	n.script(append([]string{"signal", "STOP", "kubelet"}, others...)...)
	n.awaitNotReady(2)
	checked := n.person.Want(8, "check"+kubeFlag, "living-store")
	if checked.Command("recover", "resume") != "" || checked.Says("delete pvc") {
		n.Error("check takes living servers for lost")
	}
	silent := without([]string{"basic-tikv-0", "basic-tikv-1", "basic-tikv-2"}, pod)
	n.person.Want(1, "recover --failed-stores "+strings.Join(silent, ",")+kubeFlag, "living-store")
	n.work(10)
	n.script(append([]string{"signal", "CONT", "kubelet"}, others...)...)
	n.awaitNotReady(0)
}
