package losscheck_test

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/losscheck"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// stores opens the stores of a cluster that have died last and first.
func stores(t testing.TB) (ahead, behind *scan.Store) {
	fs := fixtures.Disk(fixtures.Mem(t, "multi3-lost2"))
	open := func(dir string) *scan.Store {
		s, err := scan.Open(fs, dir, scan.Options{})
		must(t, err)
		t.Cleanup(func() { s.Close() })
		return s
	}
	return open("/store0"), open("/store2")
}

// rowsIn returns the rows that a store has in a region, by key.
func rowsIn(t testing.TB, r raftstate.Region, s *scan.Store) map[string]string {
	var bounds [2][]byte
	for i, k := range []raftstate.Key{r.StartKey, r.EndKey} {
		if len(k) > 0 {
			user, _, err := mvcc.DecodeBytes(k)
			must(t, err)
			bounds[i] = user
		}
	}
	v, err := s.NewPlainView(mvcc.MaxTS)
	must(t, err)
	rows, err := v.Rows(bounds[0], bounds[1])
	must(t, err)
	out := map[string]string{}
	for rows.Next() {
		value, err := rows.Value()
		must(t, err)
		out[string(rows.UserKey())] = string(value)
	}
	must(t, rows.Err())
	must(t, rows.Close())
	return out
}

// judge runs the loss check on a plan for opened stores. It returns the rows that are deleted, and
// those that it could not compare.
func judge(t testing.TB, p *plan.Plan, safePoint mvcc.TS, stores ...*scan.Store) (deleted,
	unseen int64) {
	t.Helper()
	return judgeRepair(t, losscheck.Repair{Plan: p, SafePoint: safePoint}, stores...)
}

func judgeRepair(t testing.TB, r losscheck.Repair, stores ...*scan.Store) (deleted, unseen int64) {
	t.Helper()
	noSchema := func(context.Context) (losscheck.Schema, error) { return losscheck.Schema{}, nil }
	for _, s := range stores {
		r.Stores = append(r.Stores,
			losscheck.Member{Store: rpc.NewLocal("", losscheck.Local{Store: s, Schema: noSchema}),
				Actions: r.Plan.Store(s.Ident.StoreID).Actions})
	}
	found, err := losscheck.Check(t.Context(), r)
	must(t, err)
	for _, ps := range found {
		for _, p := range ps {
			switch p := p.(type) {
			case *problem.RowsDeleted:
				deleted += p.Rows.Total()
			case *problem.RowsNotCompared:
				unseen += p.Rows.Total()
			}
		}
	}
	return deleted, unseen
}

// The loss check catches plans that a faulty planner could make.
func TestFaultyPlans(t *testing.T) {
	t.Parallel()
	ahead, behind := stores(t)
	a, b := ahead.Ident.StoreID, behind.Ident.StoreID
	var r, lagging scan.Region // the region that has changed most in between
	differ, rows := 0, 0
	for _, x := range ahead.LiveRegions() {
		y, ok := behind.Region(x.ID)
		if !ok || y.State.Region.Epoch != x.State.Region.Epoch {
			continue
		}
		if n := int(x.Apply.AppliedIndex - y.Apply.AppliedIndex); n > differ {
			r, lagging, differ = x, y, n
		}
	}
	now, then := rowsIn(t, r.State.Region, ahead), rowsIn(t, r.State.Region, behind)
	rows, differ = len(now), 0
	for k, v := range now {
		differ += replicastate.Btoi(then[k] != v)
	}
	if differ < 5 {
		t.Fatalf("%d of %d rows differ", differ, rows)
	}
	keep := func(x scan.Region, change func(*raftstate.Region),
		peers ...raftstate.Peer) plan.Action {
		n := x.State.Region
		n.Peers, n.Epoch.ConfVer = peers, n.Epoch.ConfVer+raftstate.EpochMargin
		if change != nil {
			change(&n)
		}
		return plan.Action{Kind: plan.ActionRewrite, RegionID: x.ID, New: plan.NewState{Region: n,
			Applied: x.Apply.AppliedIndex, Last: x.Apply.AppliedIndex}}
	}
	onA, onB := raftstate.Peer{ID: 901, StoreID: a}, raftstate.Peer{ID: 902, StoreID: b}
	learnerA := raftstate.Peer{ID: 901, StoreID: a, Role: raftstate.Learner}
	drop := plan.Action{Kind: plan.ActionTombstone, RegionID: r.ID}
	empty := keep(r, func(n *raftstate.Region) { n.ID = 900 }, onB)
	empty.Kind, empty.RegionID, empty.DeleteData = plan.ActionCreate, 900, true
	keys := slices.Sorted(maps.Keys(now))
	cut := func(n *raftstate.Region) { n.EndKey = mvcc.EncodeBytes(nil, []byte(keys[rows-3])) }
	type actions = []plan.Action
	for _, c := range []struct {
		name     string
		onA, onB actions
		least    int
	}{
		{"no fault", actions{keep(r, nil, onA)}, actions{drop}, 0},
		{"no fault: the lagging replica is deleted", nil, actions{drop}, 0},
		{"wrong winner", actions{drop}, actions{keep(lagging, nil, onB)}, differ - 1},
		{"wrong winner, and TiKV deletes the other", nil, actions{keep(lagging, nil, onB)},
			differ - 1},
		{"the better replica is a learner", actions{keep(r, nil, learnerA, onB)},
			actions{keep(lagging, nil, learnerA, onB)}, differ - 1},
		{"the only intact replica is deleted", actions{drop}, nil, differ - 1},
		{"all replicas are deleted", actions{drop}, actions{drop}, rows},
		{"an empty region over rows", actions{drop}, actions{drop, empty}, rows},
		{"an empty region beside live replicas", nil, actions{drop, empty}, rows},
		{"the range is cut", actions{keep(r, cut, onA)}, actions{drop}, 3},
	} {
		p := &plan.Plan{Stores: []plan.StorePlan{{StoreID: a, Actions: c.onA},
			{StoreID: b, Actions: c.onB}}}
		// No safe point excuses a fault, nor --quick, nor that the replicas would be equal if the
		// lagging one caught up.
		equal := map[uint64]plan.EqualReplicas{r.ID: {Index: r.Apply.AppliedIndex,
			Version: r.State.Region.Epoch.Version, Stores: []uint64{a, b}}}
		for i, repair := range []losscheck.Repair{{}, {SafePoint: mvcc.MaxTS}, {Quick: true},
			{Equal: equal}} {
			repair.Plan = p
			deleted, unseen := judgeRepair(t, repair, ahead, behind)
			if deleted < int64(c.least) || c.least == 0 && deleted > 0 || unseen > 0 {
				t.Errorf("%s, variant %d: %d rows deleted, %d not compared; want %d", c.name,
					i, deleted, unseen, c.least)
			}
		}
	}
	// One store alone cannot tell a wrong winner, and says so.
	p := &plan.Plan{Stores: []plan.StorePlan{{StoreID: a, Actions: actions{drop}},
		{StoreID: b, Actions: actions{keep(lagging, nil, onB)}}}}
	if deleted, unseen := judge(t, p, 0, ahead); deleted != 0 || unseen != int64(rows) {
		t.Errorf("one store: %d rows deleted, %d not compared; want %d", deleted, unseen, rows)
	}
	// A rewind was asked to delete the later versions.
	p.ToTS = mvcc.TS(fixtures.Facts(t, "multi3-lost2").T2)
	if deleted, _ := judge(t, p, 0, ahead, behind); deleted != 0 {
		t.Errorf("rewind: %d rows deleted", deleted)
	}
}

// A row of a lagging replica is missing on the others. That is GC's work only below the safe point,
// and only if their logs do not show all that was deleted since. A missing value never is.
func TestGC(t *testing.T) {
	t.Parallel()
	ahead, behind := stores(t)
	var r scan.Region
	var key []byte // of a row that has not changed in between, with a long value
	for _, x := range behind.LiveRegions() {
		y, _ := ahead.Region(x.ID)
		now, then := rowsIn(t, x.State.Region, ahead), rowsIn(t, x.State.Region, behind)
		for _, k := range slices.Sorted(maps.Keys(then)) {
			if len(then[k]) > 255 && now[k] == then[k] &&
				y.Apply.AppliedIndex > x.Apply.AppliedIndex {
				r, key = x, mvcc.LockKey([]byte(k))
			}
		}
	}
	want := func(what string, safePoint mvcc.TS, rows int64) {
		p := &plan.Plan{Stores: []plan.StorePlan{{StoreID: ahead.Ident.StoreID},
			{StoreID: behind.Ident.StoreID,
				Actions: []plan.Action{{Kind: plan.ActionTombstone, RegionID: r.ID}}}}}
		if deleted, _ := judge(t, p, safePoint, ahead, behind); deleted != rows {
			t.Errorf("%s: %d rows deleted, want %d", what, deleted, rows)
		}
	}
	erase(t, ahead, scan.CFDefault, key)
	want("no value", mvcc.MaxTS, 1)
	erase(t, ahead, scan.CFWrite, key)
	want("above the safe point", 1, 1)
	want("below the safe point, and the log has no deletion", mvcc.MaxTS, 1)
	log := ahead.Raft
	ahead.Raft = compacted{log}
	defer func() { ahead.Raft = log }()
	want("below the safe point, and the log is compacted", mvcc.MaxTS, 0)
}

// erase deletes the records of a row from a column family, in the view of a store.
func erase(t testing.TB, s *scan.Store, cf string, row []byte) {
	v, err := s.DB.CF(cf).NewStream(row, append(bytes.Clone(row), 0xFF), nil)
	must(t, err)
	var keys [][]byte
	for ok := v.First(); ok; ok = v.Next() {
		keys = append(keys, bytes.Clone(v.User()))
	}
	must(t, v.Close())
	ov := s.DB.NewOverlay()
	defer ov.Close()
	for _, k := range keys {
		must(t, ov.Add(cf, ikey.KindDelete, k, nil))
	}
}

// compacted is a raft store that has lost the first entry of each range.
type compacted struct{ raftlog.Store }

func (c compacted) Entries(region, lo, hi uint64, fn func(raftstate.Entry) error) error {
	return c.Store.Entries(region, lo, hi, func(e raftstate.Entry) error {
		if e.Index == lo {
			return nil
		}
		return fn(e)
	})
}
