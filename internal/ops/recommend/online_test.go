package recommend

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend/choice"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// newServingWorld has lost two stores an hour ago. PD and the last store still run.
func newServingWorld() *world {
	w := newWorld()
	now := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	end, lost := mvcc.FromTime(now, false), mvcc.FromTime(now.Add(-time.Hour), false)
	w.outage = &report.Outage{LagIsProven: true, Stopped: lost, ConsistentTS: lost - 1,
		Consistent: report.Tradeoff{Cures: 1, Others: 7000}, Newest: end}
	w.stores, w.pds = w.stores[:1], nil
	w.stores[0].Result.Running, w.Location.Kind = true, relocation.Same
	w.Nodes.Live = &Live{Running: []string{"/s1"}, PDRuns: true,
		PD: &pdstate.ClusterState{ClusterID: testCluster, ClusterVersion: "6.1.0", Given: 1,
			Voters: 1,
			Newest: pdstate.Member{ClientURLs: []string{"http://pd"}},
			Stores: []pdstate.Store{{ID: 1, Address: "h1"}, {ID: 2}, {ID: 3}}}}
	return w
}

func TestOnlineRecovery(t *testing.T) {
	next := newServingWorld().decide(t).Next
	if fallback := next.Choices[len(next.Choices)-1]; fallback.Advised {
		t.Errorf("--json recommends the fallback: %s", fallback.Command)
	}
	said := fmt.Sprint(next.Text(), next.Steps)
	for _, want := range []string{"recover --failed-stores 2,3 /s1", "cannot be undone",
		`http://pd/pd/api/v1/admin/unsafe/remove-failed-stores -d '{"stores":[2,3]}'`,
		"ADMIN CHECK TABLE `d`.`t`;", restart.IfCheckFails} {
		if next.Kind != RecoverOnline || !strings.Contains(said, want) {
			t.Errorf("want %q in the step %q: %s", want, next.Kind, said)
		}
	}
}

func TestCheckpointInRunningPDExtendsTheLoss(t *testing.T) {
	for _, mayMissCommits := range []bool{true, false} {
		w := newServingWorld()
		checkpoint, want := w.outage.Newest+1<<30, mvcc.TS(0)
		if mayMissCommits {
			w.outage.WorkedUntil, want = w.outage.Newest, checkpoint
		}
		w.Nodes.Live.PD.Tasks = []pdstate.ReplicationTask{{Program: pdstate.TiCDC,
			Checkpoint: checkpoint}}
		choices := w.decide(t).Next.Choices
		if got := choices[len(choices)-1].StaysWrong.Outage.WorkedUntil; got != want {
			t.Errorf("the cluster worked until %d, want %d", got, want)
		}
	}
}

var whyNotOnline = regexp.MustCompile(`do not use PD's online recovery: \w`)

// Each obstacle leads to recover, and only one to a rewind. A cluster that serves gets the reason.
func TestObstaclesToOnlineRecovery(t *testing.T) {
	const rewinds = "nothing was served"
	for name, change := range map[string]func(*world){
		rewinds:           func(w *world) { w.outage.Consistent.Others = 0 },
		"an old release":  func(w *world) { w.Nodes.Live.PD.ClusterVersion = "6.0.0" },
		"no release":      func(w *world) { w.Nodes.Live.PD.ClusterVersion = "0.0.0" },
		"a silent PD":     func(w *world) { w.Nodes.Live.PD = nil },
		"DR Auto-Sync":    func(w *world) { w.Nodes.Live.PD.Sites = new(pdstate.Sites) },
		"held servers":    func(w *world) { w.Nodes.Live.Holds = true },
		"a damaged store": events["damaged"],
		"a stopped store, too large for a dry run": func(w *world) {
			w.stores[0].Result.Running, w.repair = false, choice.UnknownOutcome()
		},
		"a region without a replica": func(w *world) {
			state := w.stores[0].Regions[10]
			state.Region.EndKey = []byte("k")
			w.stores[0].Regions[10] = state
		},
	} {
		w := newServingWorld()
		change(w)
		next := w.decide(t).Next
		serves := w.stores[0].Result.Running && w.Nodes.Live.PD != nil && !w.Nodes.Live.Holds
		if saysWhy := whyNotOnline.MatchString(next.Conditions.String()); saysWhy != serves {
			t.Errorf("%s: the conditions are %q", name, next.Conditions)
		}
		if next.Kind != Recover ||
			strings.Contains(next.Choices[len(next.Choices)-1].Command, "--to-ts") !=
				(name == rewinds) {
			t.Errorf("%s: %q, %s", name, next.Kind, next.Text())
		}
	}
}

func TestOnlineRecoveryRenewsBackupsAndSinks(t *testing.T) {
	w := newServingWorld()
	w.Nodes.Live.PD.Tasks = []pdstate.ReplicationTask{{Program: pdstate.BR, Name: "nightly"},
		{Program: pdstate.TiCDC, Name: "to-kafka"}}
	steps := w.decide(t).Next.Steps
	request := slices.IndexFunc(steps, func(s restart.Step) bool {
		return strings.Contains(fmt.Sprint(s.Commands), onlineRecoveryPath)
	})
	var stopped []pdstate.ReplicationTask
	for _, s := range steps[:request] {
		stopped = append(stopped, s.Tasks...)
	}
	if len(stopped) != 2 {
		t.Errorf("both feeds must stop before the request: %+v", steps[:request])
	}
	for _, want := range []string{"Unsafe recovery Failed", "full backup", "to-kafka"} {
		if !strings.Contains(fmt.Sprint(steps[request:]), want) {
			t.Errorf("want %q after the request: %+v", want, steps[request:])
		}
	}
}

// The planner does not read a running PD, so check adds its replication tasks to the loss summary.
func TestLossNamesTheTasksOfARunningPD(t *testing.T) {
	w := newServingWorld()
	w.outage.WorkedUntil = w.outage.Newest
	w.Nodes.Live.PD.Tasks = []pdstate.ReplicationTask{
		{Program: pdstate.TiCDC, Name: "ahead", Start: 1, Checkpoint: w.outage.Newest},
		{Program: pdstate.TiCDC, Name: "new", Start: w.outage.Newest, Checkpoint: w.outage.Newest}}
	loss := w.decide(t).Loss.Summary
	if loss == nil || len(loss.Tasks) != 1 || loss.Tasks[0].Name != "ahead" {
		t.Errorf("the loss summary is %+v", loss)
	}
}

func TestReleasesThatBlockOnlineRecovery(t *testing.T) {
	const tiflash = 9
	withIdleTiFlash := func(w *world) {
		w.Nodes.Live.PD.Stores = append(w.Nodes.Live.PD.Stores,
			pdstate.Store{ID: tiflash, Labels: map[string]string{"engine": "tiflash"}})
	}
	for _, c := range []struct {
		change          func(*world, *raftstate.RegionLocalState)
		issue           string
		blocked, online string
	}{
		{func(w *world, r *raftstate.RegionLocalState) {
			withIdleTiFlash(w)
			r.Region.Peers = append(slices.Clip(r.Region.Peers),
				raftstate.Peer{ID: 19, StoreID: tiflash, Role: raftstate.Learner})
		}, "tikv#18197", "6.1.7 6.5.12 7.1.6 7.5.6 8.1.2 8.5.1", "7.5.7 8.5.2 9.0.0-beta.1"},
		{func(_ *world, r *raftstate.RegionLocalState) { r.State = raftstate.Merging },
			"tikv#15580", "6.1.7 6.5.5 6.6.0 7.1.1 7.4.0", "6.5.6 7.1.2 7.5.0 8.1.0"},
		{func(w *world, _ *raftstate.RegionLocalState) { withIdleTiFlash(w) }, "", "", "6.1.0"},
	} {
		for version := range strings.FieldsSeq(c.blocked + " " + c.online) {
			w := newServingWorld()
			region := w.stores[0].Regions[10]
			c.change(w, &region)
			w.stores[0].Regions[10], w.Nodes.Live.PD.ClusterVersion = region, version
			next, want := w.decide(t).Next, RecoverOnline
			if slices.Contains(strings.Fields(c.blocked), version) {
				want = Recover
			}
			saysWhy := strings.Contains(next.Text().String(), c.issue)
			if next.Kind != want || want == Recover && !saysWhy {
				t.Errorf("%s in %s: %q, %s", c.issue, version, next.Kind, next.Text())
			}
		}
	}
}

// PD makes the stores tombstones at the request, also if the recovery fails afterwards.
func TestFailedOnlineRecoveryStillNeedsRepair(t *testing.T) {
	w := newServingWorld()
	for i := range w.Nodes.Live.PD.Stores[1:] {
		w.Nodes.Live.PD.Stores[1+i].State = pdstate.StoreTombstone
	}
	next := w.decide(t).Next
	if n := len(next.Choices); n == 0 ||
		!strings.Contains(next.Choices[n-1].Command, "--failed-stores 2,3") {
		t.Errorf("%q: %s", next.Kind, next.Text())
	}
}
