package verify_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/internal/repair/verify"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/resets"
)

const fixture = "single-clean-stop"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, fs fsys.FS) *scan.Store {
	t.Helper()
	s, err := scan.Open(fs, "/data", scan.Options{})
	must(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

func TestRewind(t *testing.T) {
	fs, facts := fixtures.Disk(fixtures.Mem(t, fixture)), fixtures.Facts(t, fixture)
	check := func(at uint64, want ...string) {
		t.Helper()
		s := open(t, fs)
		defer s.Close()
		found, err := verify.Rewind(t.Context(), s, verify.Options{T: mvcc.TS(at), Full: true})
		must(t, err)
		var got []string
		for _, v := range found {
			got = append(got, v.Truth)
		}
		if got = slices.Compact(got); !slices.Equal(got, want) {
			t.Errorf("at %d: %s, want %s", at, got, want)
		}
	}
	check(facts.T2, "no-locks", "nothing-above-t")
	_, err := resets.Run(t.Context(), fs, "/data", scan.Options{}, resets.Options{
		SafePoint: new(mvcc.TS(1)), Options: rewrite.Options{T: mvcc.TS(facts.T2)}})
	must(t, err)
	check(facts.T2)
	check(facts.T1, "no-fence-above-t", "nothing-above-t")
}

// Part finds each field in which a replica differs from its action.
func TestPart(t *testing.T) {
	s := open(t, fixtures.Disk(fixtures.Mem(t, fixture)))
	r := s.Regions[0]
	raft, err := s.RaftStateOf(r.ID)
	must(t, err)
	d, done := raftstate.Derive(raft, r.Apply), plan.Action{RegionID: r.ID}
	n := &done.New
	n.State, n.Region = r.State.State, r.State.Region
	n.Applied, n.Truncated, n.Last = d.Applied, d.Truncated, d.Last
	n.Commit, n.Term, n.Vote = raft.HardState.Commit, raft.HardState.Term, raft.HardState.Vote
	for says, change := range map[string]func(*plan.Action){
		"":                  func(*plan.Action) {},
		"no record":         func(a *plan.Action) { a.RegionID = 1 << 40 },
		"its state is":      func(a *plan.Action) { a.New.State = raftstate.Tombstone },
		"descriptor":        func(a *plan.Action) { a.New.Region.Epoch.ConfVer++ },
		"applied is":        func(a *plan.Action) { a.New.Applied++ },
		"truncated index":   func(a *plan.Action) { a.New.Truncated.Index++ },
		"truncated term":    func(a *plan.Action) { a.New.Truncated.Term++ },
		"last is":           func(a *plan.Action) { a.New.Last++ },
		"hard_state.commit": func(a *plan.Action) { a.New.Commit++ },
		"hard_state.term":   func(a *plan.Action) { a.New.Term++ },
		"vote is":           func(a *plan.Action) { a.New.Vote++ },
		"log is not empty":  func(a *plan.Action) { a.Strategy = plan.DropUnapplied },
	} {
		part := &plan.StorePlan{Actions: []plan.Action{done}}
		change(&part.Actions[0])
		found, err := verify.Part(t.Context(), s, &plan.Plan{}, part, nil, nil, 1)
		must(t, err)
		if len(found) != replicastate.Btoi(says != "") ||
			says != "" && !strings.Contains(found[0].What, says) {
			t.Errorf("want %q: %v", says, found)
		}
	}
}

func TestCompare(t *testing.T) {
	p := &plan.Plan{ToTS: 1, Regions: []plan.RegionPlan{{ID: 7, KeptStores: []uint64{1, 2}},
		{ID: 8, KeptStores: []uint64{1}}}}
	type hashes = map[uint64]scan.RegionHash
	for name, c := range map[string]struct {
		second                    hashes
		differ, compared, missing int
	}{
		"equal":      {hashes{7: {Rows: 3}}, 0, 1, 0},
		"other rows": {hashes{7: {Rows: 4}}, 1, 1, 0},
		"no replica": {hashes{}, 1, 1, 0},
		"not hashed": {nil, 0, 0, 1},
	} {
		differ, compared, missing := verify.Compare(p, []*verify.Proof{
			{StoreID: 1, Hashes: hashes{7: {Rows: 3}}}, {StoreID: 2, Hashes: c.second}})
		if len(differ) != c.differ || compared != c.compared || missing != c.missing {
			t.Errorf("%s: %v, %d compared, %d missing", name, differ, compared, missing)
		}
	}
}
