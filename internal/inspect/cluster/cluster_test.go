package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// described is a store without rows, locks and logs.
type described struct {
	dir  string
	info Info
}

func (d *described) Dir() string  { return d.dir }
func (d *described) Host() string { return "" }

func (d *described) Ask(_ context.Context, c rpc.Call) error {
	switch a := c.Answer.(type) {
	case **Info:
		*a = &d.info
	case *[]Log:
		*a = make([]Log, len(c.Arg.([]LogRange)))
	case *[]CaughtUp:
		for range c.Arg.([]Goal) {
			*a = append(*a, CaughtUp{Replica: d.info.Replicas[0],
				Shortfall: Shortfall{Short: "no log"}})
		}
	}
	return nil
}

func region(id uint64, start, end string, version uint64) raftstate.Region {
	return raftstate.Region{ID: id, StartKey: []byte(start), EndKey: []byte(end),
		Epoch: raftstate.Epoch{Version: version, ConfVer: 5},
		Peers: []raftstate.Peer{{ID: 11, StoreID: 1}, {ID: 12, StoreID: 2}, {ID: 13, StoreID: 3}}}
}

var kindNames = []string{"absent", "gaps", "stray", "unreadable", "destroyed", "lagging",
	"unreached", "spare"}

// Store n has the n-th replica. All stores have their newest commit at 100.
func TestBestReplicaAndFlaws(t *testing.T) {
	all := region(7, "", "", 5)
	continued := region(7, "", "", 5)
	continued.Epoch.ConfVer += raftstate.EpochMargin
	for _, c := range []struct {
		name     string
		replicas []Replica
		at       mvcc.TS
		want     string
	}{
		{"the longer log", []Replica{{Region: all, Index: 10}, {Region: all, Index: 11}}, 100,
			"-:2"},
		{"the later term", []Replica{{Region: all, Term: 5, Index: 10},
			{Region: all, Term: 6, Index: 9}}, 100, "-:2"},
		{"a split is newer than its source", []Replica{{Region: all, Index: 99},
			{Region: region(8, "", "m", 6), Index: 7}}, 100, "-m:2 m-:1"},
		{"an unapplied split keeps both halves", []Replica{{Region: all, Index: 9},
			{Region: region(7, "m", "", 6), Index: 10,
				Children: []raftstate.Region{region(8, "", "m", 6)}}}, 100, "-:2"},
		{"the child itself is newer than an unapplied split", []Replica{
			{Region: region(7, "m", "", 6), Index: 10,
				Children: []raftstate.Region{region(8, "", "m", 6)}},
			{Region: region(8, "", "m", 6), Index: 6}}, 100, "-m:2 m-:1"},
		{"a split in a log that has lost", []Replica{{Region: all, Term: 7, Index: 10},
			{Region: region(7, "m", "", 6), Term: 6, Index: 10,
				Children: []raftstate.Region{region(8, "", "m", 6)}}}, 100, "-:1"},
		{"a recreated region with rows", []Replica{{Region: all},
			{Region: region(9, "c", "f", 1)}}, 100, "-c:1 c-f:2 f-:1"},
		{"a recreated region without rows", []Replica{{Region: all},
			{Region: region(9, "c", "f", 1), Blank: true}}, 100, "-:1"},
		{"a repair has gone on without a store", []Replica{{Region: all, Term: 9, Index: 99},
			{Region: continued, Index: 10}}, 100, "-:2"},
		{"a witness has no rows", []Replica{{Region: all, Index: 10, Witness: true},
			{Region: all, Index: 10}}, 100, "-:2"},
		{"only a witness", []Replica{{Region: all, Witness: true}}, 100, "absent -"},
		{"a part is absent", []Replica{{Region: region(7, "c", "f", 5)}}, 100,
			"c-f:1 absent -c absent f-"},
		{"intact before gaps", []Replica{{Region: all, Index: 10, Gaps: "mend"},
			{Region: all, Index: 10}}, 100, "-:2"},
		{"intact, and cannot catch up", []Replica{{Region: all, Index: 12, Gaps: "mend"},
			{Region: all, Index: 10}}, 100, "-:2 lagging -"},
		{"only gaps", []Replica{{Region: all, Gaps: "mend"}}, 100, "-:1 gaps -"},
		{"a snapshot is newer", []Replica{{Region: all, Index: 10},
			{Region: all, Index: 50, Committed: 50, State: raftstate.Applying}}, 100,
			"-:1 lagging -"},
		{"only a snapshot", []Replica{{Region: all, State: raftstate.Applying}}, 100, "-:1 gaps -"},
		{"an entry cannot be applied", []Replica{{Region: all, Stopped: "why"}}, 100,
			"-:1 lagging -"},
		{"a minority that has reached T", []Replica{{Region: all}}, 100, "-:1"},
		{"a minority before T", []Replica{{Region: all}}, 101, "-:1 unreached -"},
		{"a minority, and the newest rows", []Replica{{Region: all}}, mvcc.MaxTS, "-:1"},
		{"a majority before T", []Replica{{Region: all}, {Region: all}}, 101, "-:1"},
	} {
		for _, reversed := range []bool{false, true} {
			var stores []rpc.Client
			for i, r := range c.replicas {
				stores = append(stores, &described{info: Info{StoreID: uint64(i + 1), Newest: 100,
					Replicas: []Replica{r}}})
			}
			if reversed {
				slices.Reverse(stores)
			}
			s := snapshot(t, c.at, stores...)
			var got []string
			for _, k := range s.chunks(0, s.Span(nil, nil)) {
				got = append(got, fmt.Sprintf("%s-%s:%d", string(k.Start[1:]), string(k.End[1:]),
					k.on.StoreID))
			}
			for _, f := range s.Flaws(s.Span(nil, nil)) {
				got = append(got, fmt.Sprintf("%s %s-%s", kindNames[f.Kind], string(f.Start[1:]),
					string(f.End[1:])))
			}
			if text := strings.Join(got, " "); text != c.want {
				t.Errorf("%s: %s, want %s", c.name, text, c.want)
			}
		}
	}
}

func snapshot(t testing.TB, at mvcc.TS, stores ...rpc.Client) *Snapshot {
	t.Helper()
	c, err := Open(t.Context(), stores, Options{})
	must(t, err)
	s, err := c.At(t.Context(), at)
	must(t, err)
	return s
}

func TestStoresOfTwoClusters(t *testing.T) {
	_, err := Open(t.Context(), []rpc.Client{&described{"/a", Info{ClusterID: 1}},
		&described{dir: "/unknown"}, &described{"/b", Info{ClusterID: 2}}}, Options{})
	if err == nil || !strings.Contains(err.Error(), "/a and /b belong to different clusters") {
		t.Error(err)
	}
}

// The store has its newest commit at 100, and is a minority.
func TestOnlySuspectedRangesAreUnreached(t *testing.T) {
	lags := &plan.Losses{Ranges: []plan.LossRange{{MissingWrites: plan.MissingWrites{Since: 50},
		Span: keyrange.Span{Start: []byte("c"), End: []byte("f")}}}}
	all := scan.SpanOf(nil, nil)
	for name, c := range map[string]struct {
		lags        *plan.Losses
		at, rewound mvcc.TS
		read        Span
		want        string
	}{
		"before the lag":       {lags, 50, 0, all, ""},
		"after the lag":        {lags, 51, 0, all, "c-f since 50"},
		"after the store":      {lags, 101, 0, all, "c-f since 50"},
		"a part of the range":  {lags, 51, 0, scan.SpanOf([]byte("e"), nil), "e-f since 50"},
		"other keys":           {lags, 51, 0, scan.SpanOf([]byte("f"), nil), ""},
		"the newest rows":      {lags, mvcc.MaxTS, 0, all, "c-f since 50"},
		"the time of a rewind": {lags, 60, 60, all, ""},
		"nothing is suspected": {new(plan.Losses), 101, 0, all, ""},
	} {
		store := &described{info: Info{StoreID: 1, Newest: 100,
			Rewinds:  []scan.Rewind{{T: c.rewound}},
			Replicas: []Replica{{Region: region(7, "", "", 5)}}}}
		opened, err := Open(t.Context(), []rpc.Client{store}, Options{Lags: c.lags})
		must(t, err)
		s, err := opened.Avoiding([]report.RegionStore{{Region: 8}}).At(t.Context(), c.at)
		must(t, err)
		got := ""
		for _, f := range s.Flaws(c.read) {
			got += fmt.Sprintf("%s-%s since %d", string(f.Start[1:]), string(f.End[1:]),
				f.Reached)
			if f.Kind != Unreached {
				t.Errorf("%s: %+v", name, f)
			}
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
