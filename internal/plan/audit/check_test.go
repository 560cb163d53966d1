package audit

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/lossranges"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// scene is a cluster that has lost the stores 4 and 5, and a plan for it. All logs have the entries
// 11 to 20 of term 6.
//
//	region  keys     voters on   the plan
//	10      up to b  1, 2, 3     leaves it alone
//	20      b to d   1, 4, 5     makes store 1 the only voter
//	30      d to f   1, 2, 4, 5  makes store 1 the only voter, and store 2 a learner
//	40      from f   none        creates it on store 3
type scene struct {
	in report.Input
	p  *plan.Plan
}

func region(id uint64, start, end string, stores ...uint64) raftstate.Region {
	r := raftstate.Region{ID: id, StartKey: raftstate.Key(start), EndKey: raftstate.Key(end),
		Epoch: raftstate.Epoch{ConfVer: 5, Version: 5}}
	for _, s := range stores {
		r.Peers = append(r.Peers, raftstate.Peer{ID: id + s, StoreID: s})
	}
	return r
}

func newScene() *scene {
	s := &scene{p: &plan.Plan{Stores: []plan.StorePlan{{StoreID: 1}, {StoreID: 2}, {StoreID: 3}}}}
	s.replicas(region(10, "", "b", 1, 2, 3), 1, 2, 3)
	s.replicas(region(20, "b", "d", 1, 4, 5), 1)
	s.replicas(region(30, "d", "f", 1, 2, 4, 5), 1, 2)
	s.rewrite(region(20, "b", "d", 1), 1)
	both := region(30, "d", "f", 1, 2)
	both.Peers[1].Role = raftstate.Learner
	s.rewrite(both, 1, 2)
	s.create(region(40, "f", "", 3), 3)
	return s
}

func (s *scene) replicas(r raftstate.Region, stores ...uint64) {
	for _, store := range stores {
		p := &report.PeerReport{StoreID: store,
			Fingerprint: replicastate.Fingerprint{byte(r.ID), byte(store)},
			PeerRecords: &report.PeerRecords{RegionID: r.ID, Region: &r, Usable: true}}
		p.Truncated = raftstate.TruncatedState{Index: 10, Term: 6}
		p.AppliedTerm, p.LastTerm, p.CommitTerm, p.HardTerm = 6, 6, 6, 6
		logUpTo(p, 20)
		s.in.Peers = append(s.in.Peers, p)
	}
}

// logUpTo lets a replica have, and apply, the entries up to last. They commit at timestamp 100.
func logUpTo(p *report.PeerReport, last uint64) {
	p.Applied, p.Last, p.Commit, p.HardCommit = last, last, last, last
	p.Log = []report.LogGroup{{First: 11, Last: last, Term: 6, Kind: report.GroupWrite,
		Write: &raftstate.WriteSum{MinCommitTS: 100, MaxCommitTS: 100}}}
}

func (s *scene) replica(region, store uint64) *report.PeerReport {
	return s.in.Peers[slices.IndexFunc(s.in.Peers, func(p *report.PeerReport) bool {
		return p.RegionID == region && p.StoreID == store
	})]
}

func (s *scene) olderEpoch(region, store uint64) {
	p := s.replica(region, store)
	p.Region = new(*p.Region)
	p.Region.Epoch.ConfVer--
}

func (s *scene) add(store uint64, a plan.Action) {
	s.p.Stores[store-1].Actions = append(s.p.Stores[store-1].Actions, a)
}

func (s *scene) action(region, store uint64) *plan.Action {
	all := s.p.Stores[store-1].Actions
	return &all[slices.IndexFunc(all, func(a plan.Action) bool { return a.RegionID == region })]
}

func (s *scene) drop(region uint64, stores ...uint64) {
	for _, store := range stores {
		s.p.Stores[store-1].Actions = slices.DeleteFunc(s.p.Stores[store-1].Actions,
			func(a plan.Action) bool { return a.RegionID == region })
	}
}

// rewrite gives replicas a new descriptor, in place of any other action.
func (s *scene) rewrite(r raftstate.Region, stores ...uint64) {
	r.Epoch.ConfVer += 100
	s.drop(r.ID, stores...)
	for _, store := range stores {
		p := s.replica(r.ID, store)
		s.add(store, plan.Action{Kind: plan.ActionRewrite, RegionID: r.ID, Old: p.Fingerprint,
			Strategy: plan.KeepWrites,
			New: plan.NewState{Region: r, Applied: p.Applied, AppliedTerm: 6, Last: p.Last,
				LastTerm: 6, Truncated: p.Truncated, Commit: p.Commit, Term: 6}})
	}
}

// emptyLog deletes the log of a replica, and keeps its descriptor.
func (s *scene) emptyLog(region, store uint64) {
	r := *s.replica(region, store).Region
	s.rewrite(r, store)
	a := s.action(region, store)
	a.Strategy, a.New.Region, a.New.Truncated.Index = plan.DropUnapplied, r, a.New.Applied
}

func (s *scene) create(r raftstate.Region, store uint64) {
	s.add(store, plan.Action{Kind: plan.ActionCreate, RegionID: r.ID,
		New: plan.NewState{Region: r, Applied: 5, AppliedTerm: 5, Last: 5, LastTerm: 5, Commit: 5,
			Term: 5, Truncated: raftstate.TruncatedState{Index: 5, Term: 5}}})
}

func (s *scene) tombstone(region uint64, stores ...uint64) {
	s.drop(region, stores...)
	for _, store := range stores {
		p := s.replica(region, store)
		s.add(store, plan.Action{Kind: plan.ActionTombstone, RegionID: region, Old: p.Fingerprint,
			New: plan.NewState{State: raftstate.Tombstone, Region: *p.Region}})
	}
}

// weaken destroys replicas of region 10, and leaves the others to serve it.
func (s *scene) weaken(stores ...uint64) {
	s.tombstone(10, stores...)
	s.p.Regions = []plan.RegionPlan{{ID: 10, New: *s.replica(10, 1).Region}}
}

// ahead lets a replica of region 30 apply five entries that the voter lacks, and destroys it.
func (s *scene) ahead() {
	logUpTo(s.replica(30, 2), 25)
	s.tombstone(30, 2)
}

func (s *scene) nameLoss(last uint64) {
	s.p.Regions = []plan.RegionPlan{{ID: 30,
		Loss: plan.RegionLoss{Entries: []plan.LostEntries{{StoreID: 2, First: 21, Last: last}}}}}
}

func (s *scene) rewind(ts mvcc.TS) { s.ahead(); s.p.ToTS = ts }

// state adds a loss statement: the keys from start to end are possibly lost, and the empty region
// has a fate. All other keys are complete.
func (s *scene) state(start, end string, empty plan.Fate) {
	for id := range uint64(3) {
		s.in.Stores = append(s.in.Stores, &report.StoreReport{StoreID: id + 1})
	}
	s.action(40, 3).DeleteData = true
	violation := func(start, end string, fate plan.Fate) lossranges.Finding {
		return lossranges.Finding{Span: keyrange.Span{Start: []byte(start), End: []byte(end)},
			MissingWrites: plan.MissingWrites{Fate: fate}}
	}
	s.p.Losses = lossranges.NewCatalog(nil).OfCluster([]lossranges.Finding{
		violation(start, end, plan.FatePossible), violation("f", "", empty)})
}

// change makes another plan of the good one. want is the start of its only violation; "": none.
type change struct {
	name   string
	change func(*scene)
	want   string
}

// changes has, for each invariant, plans that break only it, and similar plans that are good.
var changes = map[string][]change{
	"actionsFit": {
		{"twice", func(s *scene) {
			s.tombstone(10, 3)
			s.add(3, *s.action(10, 3))
		}, "store 3, region 10: the plan changes this replica twice"},
		{"another state", func(s *scene) { s.action(20, 1).Old[0]++ },
			"store 1, region 20: the plan was made from another state"},
		{"exists", func(s *scene) { s.replicas(region(40, "f", "", 3), 3) },
			"store 3, region 40: the plan creates this replica, but it exists"},
		{"exists without a range", func(s *scene) { s.replicas(raftstate.Region{ID: 40}, 3) }, ""},
		{"does not exist", func(s *scene) { s.add(3, *s.action(20, 1)) },
			"store 3, region 20: the plan rewrites this replica, but the store has no data"},
		{"has no range", func(s *scene) {
			s.replicas(raftstate.Region{ID: 20}, 3)
			s.add(3, *s.action(20, 1))
		}, "store 3, region 20: the plan rewrites this replica, but the store has no data"},
		{"a tombstone blocks a region", func(s *scene) {
			s.add(3, plan.Action{Kind: plan.ActionTombstone, RegionID: 20,
				New: plan.NewState{State: raftstate.Tombstone, Region: region(20, "b", "d", 1)}})
		}, ""},
		{"another descriptor", func(s *scene) { s.action(20, 1).New.Region.ID = 21 },
			"store 1, region 20: the plan gives it the descriptor of region 21"},
	},
	"noOverlap": {
		{"two changed", func(s *scene) { s.rewrite(region(20, "b", "e", 1), 1) },
			"store 1, region 30: it overlaps region 20"},
		{"the older one is refused", func(s *scene) {
			s.rewrite(region(20, "b", "e", 1), 1)
			s.action(20, 1).New.Region.Epoch.Version--
		}, "store 1, region 20: it overlaps region 30"},
		{"begins in an unchanged one", func(s *scene) { s.rewrite(region(20, "a", "d", 1), 1) },
			"store 1, region 20: it overlaps region 10"},
		{"ends in an unchanged one", func(s *scene) { s.replicas(region(50, "x", "y", 3), 3) },
			"store 3, region 40: it overlaps region 50"},
		{"two unchanged ones", func(s *scene) { s.replicas(region(50, "a", "ab", 2), 2) },
			"store 2, region 50: it overlaps region 10"},
		{"on another store", func(s *scene) { s.replicas(region(50, "x", "y", 2), 2) }, ""},
		{"with a destroyed one", func(s *scene) {
			s.replicas(region(50, "x", "y", 3), 3)
			s.tombstone(50, 3)
		}, ""},
	},
	"sameEpochs": {
		{"a conf change is lost", func(s *scene) { s.olderEpoch(10, 2) },
			"store 2, region 10: it has an older epoch"},
		{"the replica lags", func(s *scene) {
			s.olderEpoch(10, 2)
			s.replica(10, 2).Applied--
		}, ""},
	},
	"starts": {
		{"commit after the log", func(s *scene) { s.action(20, 1).New.Commit = 21 },
			"store 1, region 20: TiKV would not start with it: max(commit index"},
		{"old term", func(s *scene) { s.action(40, 3).New.Term = 4 },
			"store 3, region 40: TiKV would not start with it: term of raft state"},
		{"not its own peer", func(s *scene) { s.rewrite(region(30, "d", "f", 1), 1, 2) },
			"store 2, region 30: TiKV would not start with it: find no peer"},
		{"the last entry is missing", func(s *scene) {
			s.action(20, 1).New.Last = 21
		}, "store 1, region 20: TiKV would not start with it: entry at 21 doesn't exist"},
		{"the missing entries are dropped", func(s *scene) {
			s.replica(20, 1).Log[0].Kind = report.GroupMissing
			a := s.action(20, 1)
			a.Strategy, a.New.Truncated.Index = plan.DropUnapplied, 20
		}, ""},
		{"applies from another index", func(s *scene) {
			s.action(20, 1).Apply = &replicastate.ApplyLog{From: 15, To: 20}
		}, "store 1, region 20: the plan applies its log from 15 to 20"},
	},
	"electsLeader": {
		{"lost voters stay", func(s *scene) { s.rewrite(region(20, "b", "d", 1, 4), 1) },
			"store 1, region 20: it would have no leader: 1 of 2 voters"},
		{"a lost voter of three", func(s *scene) { s.rewrite(region(30, "d", "f", 1, 2, 4), 1, 2) },
			""},
		{"a voter has another peer id", func(s *scene) {
			r := region(30, "d", "f", 1, 2)
			r.Peers[1].ID = 99
			s.rewrite(r, 1)
			s.drop(30, 2)
		}, "store 1, region 30: it would have no leader: 1 of 2 voters"},
		{"joint", func(s *scene) {
			r := region(20, "b", "d", 1, 4)
			r.Peers[1].Role = raftstate.DemotingVoter
			s.rewrite(r, 1)
		}, "store 1, region 20: it would have no leader: 1 of 2 voters of the outgoing"},
		{"one voter of three is destroyed", func(s *scene) { s.weaken(3) }, ""},
		{"two are destroyed", func(s *scene) { s.weaken(2, 3) },
			"store 2, region 10: it would have no leader: 1 of 3 voters"},
		{"one is destroyed, and a split will create another", func(s *scene) {
			s.in.Peers = slices.Delete(s.in.Peers, 1, 2)
			s.weaken(3)
		}, ""},
	},
	"wholeDecides": {
		{"a voter has gaps", func(s *scene) { s.replica(30, 1).Gaps = "an SST is damaged" },
			"store 1, region 30: it may be missing records that store 2 has: an SST is damaged"},
		{"in an unchanged region", func(s *scene) { s.replica(10, 2).Gaps = "damage" },
			"store 2, region 10: it may be missing records that store 1 has"},
		{"a learner has gaps", func(s *scene) { s.replica(30, 2).Gaps = "damage" }, ""},
		{"all have gaps", func(s *scene) {
			s.replica(30, 1).Gaps, s.replica(30, 2).Gaps = "damage", "damage"
		}, ""},
	},
	"sharesRows": {
		{"joined rows", func(s *scene) { s.action(30, 1).Join = &report.JoinRows{} },
			"store 2, region 30: it would be missing the rows that store 1 takes"},
		{"committed locks", func(s *scene) {
			s.action(30, 1).Commits = make([]report.LockCommit,
				1)
		},
			"store 2, region 30: it would be missing the rows that store 1 takes"},
		{"the learner gets a snapshot", func(s *scene) {
			a := s.action(30, 1)
			a.Join, a.Strategy = &report.JoinRows{}, plan.DropUnapplied
			a.New.Applied, a.New.Last, a.New.Commit, a.New.Truncated.Index = 21, 21, 21, 21
		}, ""},
		{"no other replica", func(s *scene) { s.action(20, 1).Join = &report.JoinRows{} }, ""},
	},
	"forgetsSafely": {
		{"equal logs", func(s *scene) { s.emptyLog(10, 1) }, ""},
		{"it would not elect the one that lags", func(s *scene) {
			s.emptyLog(10, 1)
			logUpTo(s.replica(10, 2), 19)
		}, ""},
		{"it may have had entry 21", func(s *scene) {
			s.emptyLog(10, 1)
			logUpTo(s.replica(10, 3), 21)
		}, "store 1, region 10: without its log, it could elect a leader with store 2, and both " +
			"are missing entry 21"},
		{"the one that lags could elect it", func(s *scene) {
			s.emptyLog(10, 1)
			logUpTo(s.replica(10, 2), 19)
			logUpTo(s.replica(10, 3), 21)
		}, "store 1, region 10: without its log, it could elect a leader with store 2, and both " +
			"are missing entry 21"},
	},
	"servesAllKeys": {
		{"first", func(s *scene) { s.tombstone(10, 1, 2, 3) },
			"store 0, region 0: no region serves the keys  to 62"},
		{"middle", func(s *scene) { s.rewrite(region(20, "b", "c", 1), 1) },
			"store 0, region 0: no region serves the keys 63 to 64"},
		{"last", func(s *scene) { s.drop(40, 3) },
			"store 0, region 0: no region serves the keys from 66 on"},
		{"one store alone", func(s *scene) { s.drop(40, 3); s.p.Alone = true }, ""},
	},
	"namesLosses": {
		{"unnamed", (*scene).ahead, "store 2, region 30: it has log entries up to 25"},
		{"named in part", func(s *scene) { s.ahead(); s.nameLoss(24) },
			"store 2, region 30: it has log entries up to 25"},
		{"named", func(s *scene) { s.ahead(); s.nameLoss(25) }, ""},
		{"committed, not applied", func(s *scene) { s.ahead(); s.replica(30, 2).Applied = 20 },
			"store 2, region 30: it has log entries up to 25"},
		{"not committed", func(s *scene) {
			s.ahead()
			s.replica(30, 2).Applied, s.replica(30, 2).Commit = 20, 20
		}, ""},
		{"another entry at the same index", func(s *scene) {
			s.tombstone(30, 2)
			s.replica(30, 2).Log[0].Term = 7
		}, "store 2, region 30: it has log entries up to 20"},
		{"a rewind keeps them", func(s *scene) { s.rewind(100) },
			"store 2, region 30: it has log entries up to 25"},
		{"a rewind deletes them", func(s *scene) { s.rewind(99) }, ""},
		{"a true statement", func(s *scene) { s.state("b", "f", plan.FateLost) }, ""},
		{"complete without a majority", func(s *scene) { s.state("d", "f", plan.FateLost) },
			"store 1, region 20: the loss statement leaves out keys of it, but a majority"},
		{"complete without entries", func(s *scene) {
			s.ahead()
			s.nameLoss(25)
			s.state("b", "d", plan.FateLost)
		}, "store 1, region 30: the loss statement leaves out keys of it, but store 2 has"},
		{"an empty region replaces deleted replicas", func(s *scene) {
			s.state("b", "f", plan.FateLost)
			s.tombstone(10, 1, 2, 3)
			s.create(region(50, "", "b", 1), 1)
			s.action(50, 1).DeleteData = true
		}, "store 1, region 50: the loss statement leaves out keys of it, but it begins empty"},
		{"an empty region is possibly lost", func(s *scene) {
			s.state("b", "f", plan.FatePossible)
		}, "store 3, region 40: the loss statement leaves out keys of it, but it begins empty"},
		{"keys without a fate", func(s *scene) {
			s.state("b", "f", plan.FateLost)
			s.p.Losses.Ranges = s.p.Losses.Ranges[1:]
		}, "store 0, region 0: the loss statement does not have each key once"},
	},
}

func TestGoodPlan(t *testing.T) {
	s := newScene()
	if all := Check(s.in, s.p); len(all) > 0 {
		t.Error(all)
	}
}

// Each invariant finds the plans that break it, and no other invariant objects to them.
func TestInvariants(t *testing.T) {
	names := []string{"actionsFit", "noOverlap", "sameEpochs", "starts", "electsLeader",
		"wholeDecides", "sharesRows", "forgetsSafely", "servesAllKeys", "namesLosses"}
	if len(names) != len(invariants) {
		t.Fatalf("%d names for %d invariants", len(names), len(invariants))
	}
	for i, check := range invariants {
		t.Run(names[i], func(t *testing.T) {
			mine := changes[names[i]]
			if !slices.ContainsFunc(mine, func(c change) bool { return c.want != "" }) {
				t.Error("no plan breaks it")
			}
			for _, c := range mine {
				s := newScene()
				c.change(s)
				all, alone := Check(s.in, s.p), simulate(s.in.Sorted(), s.p)
				check(alone)
				if n := replicastate.Btoi(c.want != ""); len(all) != n ||
					len(alone.violations) != n ||
					n > 0 && !strings.HasPrefix(describe(all[0]), c.want) {
					t.Errorf("%s: want %q\n got %v\n of it %v", c.name, c.want, all,
						alone.violations)
				}
			}
		})
	}
}

// The planner adds the entries of a violation to the losses of the plan.
func TestLostEntries(t *testing.T) {
	s := newScene()
	s.ahead()
	want := plan.LostEntries{StoreID: 2, First: 21, Last: 25, Applied: true,
		Why: "the kept copy is missing them"}
	if all := Check(s.in, s.p); len(all) != 1 || all[0].Lost == nil || *all[0].Lost != want {
		t.Errorf("%+v", all)
	}
}

func describe(v Violation) string {
	return fmt.Sprintf("store %d, region %d: %s", v.Store, v.Region, v.What)
}
