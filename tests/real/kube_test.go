package real

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/tikv-repair/tikv-repair/tests/kubesim"
)

var operator1, operator2 = kubesim.TiDB{Operator: 1}, kubesim.TiDB{Operator: 2}

func TestKubeOnePodCrashes(t *testing.T)  { onKubernetes(t, operator1, 1, onePodCrashes) }
func TestKube2OnePodCrashes(t *testing.T) { onKubernetes(t, operator2, 1, onePodCrashes) }

func TestKubeMajorityIsLost(t *testing.T) {
	onKubernetes(t, kubesim.TiDB{Operator: 1, TLS: true}, 3, majorityIsLost)
}

func TestKube2MajorityIsLost(t *testing.T)    { onKubernetes(t, operator2, 3, majorityIsLost) }
func TestKubeToolIsKilled(t *testing.T)       { onKubernetes(t, operator1, 3, toolIsKilled) }
func TestKubeSuspended(t *testing.T)          { onKubernetes(t, operator1, 1, suspendedAndRewound) }
func TestKubeVolumesAreRestored(t *testing.T) { onKubernetes(t, operator1, 3, volumesAreRestored) }

// A copy in another Kubernetes cluster can have all the names of its original.
func TestKubeIsolatedWithTheSameNames(t *testing.T) {
	onKubernetes(t, operator1, 3, func(p *pods) {
		p.suspend()
		p.person.Answers = "yes\n"
		p.person.Want(0, "resume --isolate --yes --kube "+p.name(), "Isolate PD")
		if p.judge() > 0 {
			p.Error("acknowledged commits are lost")
		}
	})
}

func (p *pods) suspend() {
	p.bank.close()
	p.kubectl("patch", "tidbcluster", "basic", "--type=merge", "-p",
		`{"spec":{"suspendAction":{"suspendStatefulSet":true}}}`)
	p.kubectl("wait", "--for=delete", "--timeout=3m", "pod/"+p.members[0], "statefulset/basic-pd")
}

func TestKubePDHasNoMajority(t *testing.T) {
	onKubernetes(t, operator1, 3, func(p *pods) {
		p.bank.close()
		p.sim.KillNodes(p.T, p.Namespace, p.members[:2]...)
		p.reviveOnlyPD(8)
	})
}

// One of three members has a new volume, while the cluster serves.
func TestKubeMemberIsEmptied(t *testing.T) {
	onKubernetes(t, operator1, 3, func(p *pods) {
		p.bank.close()
		p.kubectl("delete", "pvc/pd-basic-pd-1", "pod/basic-pd-1")
		p.await("the member crashes", func() bool {
			time.Sleep(time.Second)
			return regexp.MustCompile(`basic-pd-1 .*CrashLoop`).MatchString(p.kubectl("get", "pods"))
		})
		checked := p.person.Want(10, "check basic-pd-1 --kube "+p.name())
		checked = p.person.Want(10, checked.Command("check"), "error pd-emptied")
		p.pasteLine(checked.Text, `kubectl .*`)
		p.judge()
	})
}

// The only member has got a new volume, and has begun a new cluster.
func TestKubePDIsWiped(t *testing.T) {
	onKubernetes(t, operator1, 1, func(p *pods) {
		p.bank.close()
		p.kubectl("delete", "pvc/pd-basic-pd-0", "pod/basic-pd-0")
		p.await("a new PD leads", func() bool { return p.get("leader", new(struct{})) == nil })
		var crashed []string
		p.await("all stores have crashed", func() bool {
			crashed = append(crashed, p.takeStarts()...)
			return len(without(p.kvs, crashed...)) == 0
		})
		p.reviveOnlyPD(10)
	})
}

// Two nodes are lost, and the third member is emptied. Ctrl-C hits resume after it has made a new
// PD on that member.
func TestKubeNewPDIsInterrupted(t *testing.T) {
	onKubernetes(t, operator1, 3, func(p *pods) {
		p.bank.close()
		p.sim.KillNodes(p.T, p.Namespace, "basic-pd-0", "basic-pd-2", p.kvs[1], p.kvs[2])
		p.kubectl("delete", "pvc/pd-basic-pd-1", "pod/basic-pd-1", "--grace-period=1")
		p.await("the emptied member runs", func() bool {
			time.Sleep(time.Second)
			return regexp.MustCompile(`basic-pd-1 .*(Running|Crash)`).MatchString(
				p.kubectl("get", "pods"))
		})
		repair := p.person.Type("check", "--kube", p.name()).Command("recover")
		resume := p.person.Want(0, repair+" --yes").Command("resume") + " --yes"
		p.person.Answers, p.person.Calls = "yes\n", nil
		p.person.Signal, p.person.At, p.person.Counted = syscall.SIGINT, 1, "patch .*"+p.kvs[0]
		stopped := p.person.Type(strings.Fields(resume)...)
		_, restore, _ := strings.Cut(stopped.Text, "\nerror")
		if !strings.Contains(restore, "-- curl") ||
			regexp.MustCompile(`(?m)^\W*curl `).MatchString(restore) {
			p.Error("the lines that restore PD's settings do not run in its pod")
		}
		p.person.At = 0
		p.person.Want(0, resume)
		p.person.Want(0, "status --kube "+p.name(), "in service")
	})
}

// All pods restart under BR's marker, and PD has two of the three stores as tombstones.
func TestKubePDRefusesStores(t *testing.T) {
	onKubernetes(t, operator1, 1, func(p *pods) {
		p.bank.close()
		check(p.T, p.post(restoreMarker, nil))
		check(p.T, p.setStoreStates(metapb.StoreState_Tombstone, 1, 2))
		kubesim.DeletePods(p.T, p.Namespace, slices.Concat(p.members, p.kvs)...)
		p.await("PD leads, and two stores crash", func() bool {
			time.Sleep(time.Second)
			return p.get("stores", new(object)) == nil &&
				strings.Count(p.kubectl("get", "pods"), "CrashLoop") == 2
		})
		checked := p.person.Want(1, "check --kube "+p.name(), "pd-recovering", "removed-store")
		p.pasteLine(checked.Text, `kubectl .*`)
		if p.judge() > 0 {
			p.Error("acknowledged commits are lost")
		}
		p.person.Want(0, checked.Command("check"))
	})
}

func (p *pods) reviveOnlyPD(statusOfCheck int) {
	checked := p.person.Want(statusOfCheck, "check --kube "+p.name(), "restore PD's quorum")
	p.person.Answers = "yes\n"
	p.person.Want(0, checked.Command("resume")+" --yes")
	if p.judge() > 0 {
		p.Error("acknowledged commits are lost")
	}
}

// One store loses an SST, and the bank stays open.
func onePodCrashes(p *pods) {
	pod := p.kvs[1]
	p.compact(1)
	check(p.T, os.Symlink(p.dataDir(pod), p.path(pod)))
	p.stores[1].dir = pod
	p.remove(anSST, 1)
	check(p.T, p.sim.Process(p.Namespace, pod).Kill())
	p.await("the other stores lead", func() bool {
		return !slices.ContainsFunc(p.regions(), func(r region) bool {
			return r.Leader.Store == p.stores[1].id
		})
	})
	p.quietly(func() {
		_, err := p.bank.GC(p.Context(), uint64(p.now())) // resolves the locks of the crash
		check(p.T, err)
		p.bank.failures, p.bank.inTurn = nil, new(sync.Mutex)
	})
	commits := len(p.bank.ledger())

	checked := p.person.Want(1, "check --kube "+p.name(), "can be repaired alone")
	checked = p.person.Want(1, checked.Command("check"))
	mended := p.person.Want(0, checked.Command("mend")+" --yes")
	if others := without(p.takeStarts(), pod); len(others) > 0 {
		p.Error("other pods have restarted:", others)
	}
	p.staysDown()
	p.tell("resume begins")
	p.person.Want(0, mended.Command("resume")+" --yes")
	p.closeBank()
	p.Logf("during the repair: %d transfers, %d failures", len(p.bank.ledger())-commits,
		len(p.bank.failures))
	if started := p.takeStarts(); len(p.bank.failures) > 0 ||
		!slices.Equal(started, []string{pod}) {
		p.Error("started:", started, "failures:", p.bank.failures)
	}
	if p.judge() > 0 {
		p.Error("acknowledged commits are lost")
	}
}

// loseMajority powers the nodes of two stores and two members of PD off. It returns the command of
// check, with the rewind that check only offers if no transaction is known to be partial.
func (p *pods) loseMajority() string {
	p.sim.KillNodes(p.T, p.Namespace, p.kvs[1:]...)
	p.bank.close() // it would wait for a PD
	p.sim.KillNodes(p.T, p.Namespace, p.members[1:]...)
	checked := p.person.Want(8, "check --kube "+p.name(), "ONLY if they are permanently lost")
	if now := p.Describe(p.T); now != p.before || len(p.takeStarts()) > 0 {
		p.Fatal("check has changed the cluster:", now)
	}
	return withRewind(checked.Command("recover"))
}

// withRewind adds the rewind to a recover that keeps all commits.
func withRewind(command string) string {
	if strings.HasPrefix(command, "recover") && !strings.Contains(command, "--to-ts") {
		command += " --to-ts consistent"
	}
	return command
}

func majorityIsLost(p *pods) {
	resume := p.person.Want(0, p.loseMajority()+" --yes").Command("resume")
	p.believeBackup(p.kvs[0])
	p.sim.ReviveNode(p.T, p.Namespace, p.kvs[1])
	p.staysDown()
	p.person.Want(1, resume+" --yes", "living-store", p.kvs[1])
	resume += " --force=living-store"
	p.person.Want(declined, resume+" --yes", "--yes does not delete a claim")
	p.person.Answers = "yes\nyes\n"
	resumed := p.person.Want(0, resume+" --verbose", "Delete these claims?")
	if resumed.Says("has not joined PD") {
		p.Error("the new members of PD have not joined one at a time")
	}
	p.findServers()
	p.replicate(nil)
	p.person.Want(16, resume+" --yes", "no repair has stopped a server")
	if resumed.Says("Save the deleted rows") { // a rewind of encrypted stores writes no file
		p.person.Want(1, resumed.Command("discard")+" --yes", "rows-not-saved")
		p.person.Want(0, resumed.Command("deleted-rows"))
	}
	p.person.Want(0, resumed.Command("discard")+" --yes")
	p.judge()
}

// declined is the exit status of a question without a yes.
const declined = 32

// Each run makes a few changes of the cluster, and is then killed.
func toolIsKilled(p *pods) {
	command := p.loseMajority()
	for round := 0; ; round++ {
		doomed := kubesim.Person{T: p.T, Tool: *tool, Env: p.person.Env, Answers: "yes\n",
			Signal:  syscall.SIGKILL,
			Counted: " (patch|delete|scale|replace) ", At: 2 + round/4}
		s := doomed.Type(strings.Fields(command + " --yes")...)
		if s.Status > 0 || round > 50 {
			p.Fatalf("round %d: status %d", round, s.Status)
		}
		if s.Status == 0 && strings.HasPrefix(command, "resume") {
			p.Log("runs:", round+1)
			break
		}
		command = withRewind(p.person.AskStatus(p.name()))
	}
	p.believeBackup(p.kvs[0])
	p.judge()
}

func suspendedAndRewound(p *pods) {
	good := p.releaseBug()
	p.work(30)
	p.suspend()
	reset := p.person.Want(0, fmt.Sprintf("reset --yes --to-ts %s --kube %s", good, p.name()))
	p.claims.T = good
	p.staysDown()
	p.person.Want(0, reset.Command("resume")+" --yes", "end the suspension")
	p.judge()
}

// Snapshots of different moments become a paused cluster in another namespace.
func volumesAreRestored(p *pods) {
	const restored = "restored"
	order := slices.Concat(p.kvs[:1], p.members, p.kvs[1:])
	for _, pod := range order {
		claims := []string{"pd-" + pod}
		if slices.Contains(p.kvs, pod) {
			claims = []string{"tikv-" + pod, "tikv-raft-" + pod}
			p.split(row(100, 1+p.rand.Int63n(perTable-1)))
			p.work(30)
		}
		server := p.sim.Process(p.Namespace, pod)
		check(p.T, server.Signal(syscall.SIGSTOP))
		time.Sleep(50 * time.Millisecond)
		for _, claim := range claims {
			check(p.T, os.CopyFS(p.sim.Volume(restored, claim),
				os.DirFS(p.sim.Volume(p.Namespace, claim))))
		}
		check(p.T, server.Signal(syscall.SIGCONT))
	}
	p.bank.close()
	p.sim.KillNodes(p.T, p.Namespace, order...)
	p.Namespace, p.Paused = restored, true
	p.deploy()

	recover := p.person.Type("check", "--kube", p.name()).Command("recover") + " --yes"
	done := p.person.Want(0, recover, "COPY", "basic-tikv-peer.tidb.svc")
	p.believeBackup(p.kvs[0])
	p.staysDown()
	p.person.Want(0, done.Command("resume")+" --yes", "Isolate PD", "was already paused")
	p.kubectl("patch", "tidbcluster", "basic", "--type=merge", "-p", `{"spec":{"paused":null}}`)
	p.judge()
}
