package planner

import (
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// beforeOutage returns the timestamp some time before the outage of lastStore.
func beforeOutage(d time.Duration) mvcc.TS {
	return mvcc.FromTime(time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC).Add(-d), false)
}

// writtenTable is "database.table" or "database.table.partition", with the age of its last write,
// and its longest pause. Without a pause, it was busy.
type writtenTable struct {
	name       string
	age, pause time.Duration
}

// lastStore returns the verdict for the last of three stores, after a rewind of two seconds. Each
// table has a region.
func lastStore(t *testing.T, safePoint time.Duration, tables ...writtenTable) *report.Consistency {
	o := plan.Options{FailedStores: []uint64{2, 3}, SafePoint: beforeOutage(safePoint),
		ToTS: beforeOutage(2 * time.Second)}
	in := report.Input{Tables: map[int64]report.TableName{},
		Stores: []*report.StoreReport{{Format: report.ReportFormat, ClusterID: 1, StoreID: 1,
			Engine: report.EngineV1, APIVersion: "V1", NewestCommit: beforeOutage(0),
			MaxTS: beforeOutage(0), ToTS: o.ToTS}}}
	for i, table := range tables {
		id, name := int64(100+i), strings.Split(table.name+".", ".")
		in.Tables[id] = report.TableName{ID: id, DB: name[0], Name: name[1], Partition: name[2]}
		r := &raftstate.Region{ID: uint64(id), Epoch: raftstate.Epoch{ConfVer: 3, Version: 3}}
		if i > 0 {
			r.StartKey = keyrange.TableSpan(id).Start
		}
		if i < len(tables)-1 {
			r.EndKey = keyrange.TableSpan(id + 1).Start
		}
		for store := uint64(1); store <= 3; store++ {
			r.Peers = append(r.Peers, raftstate.Peer{ID: 10*r.ID + store, StoreID: store})
		}
		in.Peers = append(in.Peers, &report.PeerReport{StoreID: 1, PeerRecords: &report.PeerRecords{
			RegionID: r.ID, Region: r, Usable: true, RaftNumbers: report.RaftNumbers{
				Truncated: raftstate.TruncatedState{Index: 9, Term: 6}, Applied: 9, AppliedTerm: 6,
				Last: 9, LastTerm: 6, Commit: 9, CommitTerm: 6, HardTerm: 6, HardCommit: 9}}})
		last := beforeOutage(table.age)
		in.Activity = append(in.Activity, &report.Activity{StoreID: 1, RegionID: r.ID, Mark: last,
			Bound: last, Busy: table.pause == 0, Tables: []report.TableActivity{
				{Table: id, Last: last, PauseMS: table.pause.Milliseconds()}}})
	}
	p, problems := Make(in, o)
	if p == nil {
		t.Fatal(problems)
	}
	return p.Consistency
}

func TestLikeliestSuspicionIsOffered(t *testing.T) {
	const s, h = time.Second, time.Hour
	for name, c := range map[string]struct {
		ages              [3]time.Duration // of the last writes to a, b and c
		safePoint, offers time.Duration
		silent, unproven  string
	}{
		"the largest group": {[...]time.Duration{40 * s, 41 * s, 6 * h}, 24 * h, 41 * s,
			"d.a, d.b", "d.c"},
		"also if it is older": {[...]time.Duration{40 * s, h, h}, 24 * h, h, "d.a, d.b, d.c", ""},
		"but not below the safe point": {[...]time.Duration{40 * s, h, h}, h / 2, 40 * s,
			"d.a", "d.b, d.c"},
		"the cheapest of equal ones": {[...]time.Duration{h, 40 * s, 2 * h}, 24 * h, 40 * s,
			"d.b", "d.a, d.c"},
		"GC has passed all": {[...]time.Duration{h, h, h}, h / 2, 0, "d.a, d.b, d.c", ""},
	} {
		got := lastStore(t, c.safePoint, writtenTable{name: "d.busy"},
			writtenTable{"d.a", c.ages[0], 0}, writtenTable{"d.b", c.ages[1], 0},
			writtenTable{"d.c", c.ages[2], 0})
		var want mvcc.TS
		if c.offers != 0 {
			want = beforeOutage(c.offers + s/2)
		}
		said := strings.Join(recoverypoint.Verdict(got), "; ")
		if got.SilentSince != want || got.Silent.Names != c.silent || got.Holds() ||
			got.Unproven.Names != c.unproven || !strings.Contains(said, c.unproven) {
			t.Errorf("%s: %s", name, said)
		}
	}
}

func TestBusyTableIsNotCalledIdle(t *testing.T) {
	for idle, want := range map[int]string{1: "any global index of d.t", 2: "parts of d.t",
		3: "d.t"} {
		tables := []writtenTable{{name: "d.busy"}, {name: "d.t"}, {name: "d.t.p0"},
			{name: "d.t.p1"}}
		for i := 1; i <= idle; i++ {
			tables[i].age, tables[i].pause = time.Hour, time.Minute
		}
		if got := lastStore(t, time.Hour, tables...); got.Idle.Names != want || !got.Verified() {
			t.Errorf("%s; want %q", recoverypoint.Verdict(got), want)
		}
	}
}

// The time between two CREATE USER does not tell when the third one comes.
func TestAccountsHaveNoRhythm(t *testing.T) {
	for table, verified := range map[writtenTable]bool{
		{"mysql.user", 30 * time.Second, time.Minute}:  true,
		{"mysql.user", 5 * time.Second, time.Minute}:   false,
		{"shop.orders", 30 * time.Second, time.Minute}: false,
	} {
		got := lastStore(t, time.Hour, writtenTable{name: "d.busy"}, table)
		said := strings.Join(recoverypoint.Verdict(got), "; ")
		if got.Verified() != verified || !strings.Contains(said, table.name) {
			t.Errorf("%v: %s", table, said)
		}
	}
}
