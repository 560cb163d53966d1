package tsbounds

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

func TestLimitsOfTransactions(t *testing.T) {
	at := func(start mvcc.TS) mvcc.TxnKey { return mvcc.TxnKey{StartTS: start} }
	l := newLimits([]*survey{{Cut: 40}, {}, {Cut: 30}}, nil)
	l.LogFloor = 3
	l.setTxns([]report.UnfinishedTxn{{Txn: at(10), State: report.TxnPartial, CommitTS: 12},
		{Txn: at(18), State: report.TxnIncomplete, Locks: 1},
		{Txn: at(19), State: report.TxnPending, Locks: 1}, {Txn: at(5), State: report.TxnBehind}})
	l.addConclusions(nil, 0)
	if l.OldestLock == nil || l.OldestLock.Txn.StartTS != 18 || l.PartialAt != 12 {
		t.Errorf("oldest %+v, partial at %d", l.OldestLock, l.PartialAt)
	}
	words := strings.Join(l.Words, "\n")
	for _, w := range []string{"T at or above 12", "1 transaction is committed in one region and " +
		"missing in another", "garbage collection may have removed",
		"1 transaction is locked in one region",
		"began before 3", "started before 30", "without PD's directory"} {
		if !strings.Contains(words, w) {
			t.Errorf("no %q in\n%s", w, words)
		}
	}
}

// replica is a store with applied indexes by region, and one answer about its logs.
type replica struct {
	store   uint64
	applied map[uint64]uint64
	newest  mvcc.TS
	whole   bool
}

var both = map[uint64]uint64{1: 9, 2: 9}

func differences(t *testing.T, replicas ...*replica) *Limits {
	var surveys []*survey
	var stores []rpc.Client
	for _, r := range replicas {
		s := &survey{StoreLimits: StoreLimits{StoreID: r.store}}
		for id, a := range r.applied {
			s.Regions = append(s.Regions, RegionLimits{RegionID: id, Applied: a})
		}
		surveys = append(surveys, s)
		stores = append(stores, &rpc.Recorded{Find: func(string, any) (json.RawMessage, error) {
			return json.Marshal([]logAnswer{{r.newest, r.whole}})
		}})
	}
	l := newLimits(surveys, nil)
	if err := l.readDifferences(t.Context(), stores); err != nil {
		t.Fatal(err)
	}
	l.addConclusions(nil, 0)
	return l
}

// Replicas that have not applied the same, and how much of the difference the logs still tell.
func TestLimitsDiffer(t *testing.T) {
	same := &replica{store: 1, applied: both, newest: 50, whole: true}
	for _, c := range []struct {
		what  string
		other *replica
		want  string
	}{
		{"they have applied the same", &replica{store: 2, applied: both}, ""},
		{"one is behind", &replica{store: 2, applied: map[uint64]uint64{1: 7, 2: 9}, newest: 70},
			"1: [{1 9} {2 7}] 2 50 false"},
		{"one is ahead, and its log has been compacted",
			&replica{store: 2, applied: map[uint64]uint64{1: 11, 2: 9}, newest: 40},
			"1: [{2 11} {1 9}] 2 50 false"},
		{"other regions", &replica{store: 2, applied: map[uint64]uint64{3: 11}}, ""},
	} {
		l := differences(t, same, c.other)
		var got []string
		for _, g := range l.Differ {
			got = append(got, fmt.Sprintf("%d: %v %d %d %v", g.RegionID, g.Replicas, g.Entries,
				g.Newest, g.Partial))
		}
		if strings.Join(got, "; ") != c.want {
			t.Errorf("%s: %v, want %s", c.what, got, c.want)
		}
		if (c.want != "") != strings.Contains(strings.Join(l.Words, "\n"),
			"the replicas of 1 region differ") {
			t.Errorf("%s: %v", c.what, l.Words)
		}
	}
	same.whole = false
	l := differences(t, same, &replica{store: 2, applied: map[uint64]uint64{1: 7}})
	if len(l.Differ) != 1 || !l.Differ[0].Partial || l.Differ[0].Newest != 50 {
		t.Errorf("%+v", l.Differ)
	}
}

// What PD knew decides what may be said of a T, and never more than that.
func TestLimitsOfPD(t *testing.T) {
	one := &survey{StoreLimits: StoreLimits{StoreID: 1}, PeerStores: []uint64{1, 2, 9}}
	for _, c := range []struct {
		what string
		pd   report.PDReport
		says []string
	}{
		{"async", report.PDReport{ConsistentTS: 7, ConsistentWhy: "why", DRState: "async"},
			[]string{"DR Auto-Sync was async", "cannot be proven consistent above " +
				"min-resolved-ts = 7 (1970-01-01T00:00:00.000Z): why"}},
		{"catching up, and not for sure", report.PDReport{ConsistentTS: 7, DRState: "sync_recover",
			DRReserve: "one of three"}, []string{"DR Auto-Sync was sync_recover; one of three",
			"above min-resolved-ts = 7"}},
		{"nothing is proven", report.PDReport{ConsistentWhy: "why", DRState: "async"},
			[]string{"no T is proven to be consistent: why"}},
		{"in step", report.PDReport{ConsistentTS: 7, DRState: "sync"},
			[]string{"a surviving site is complete"}},
		{"in step, as far as is known", report.PDReport{ConsistentTS: 7, DRState: "sync",
			DRReserve: "one of three"}, []string{"sync; one of three",
			"cannot be proven consistent above min-resolved-ts = 7"}},
		{"one site", report.PDReport{ConsistentTS: 7},
			[]string{"resolved up to min-resolved-ts = 7",
				"nothing proves that a later T is consistent"}},
	} {
		c.pd.Stores = []pdstate.Store{{ID: 9, Labels: map[string]string{"engine": "tiflash"}}}
		l := newLimits([]*survey{one}, &c.pd)
		l.addConclusions(&c.pd, 0)
		words := strings.Join(l.Words, "\n")
		for _, w := range append(c.says, "stores that were not specified: 2;") {
			if !strings.Contains(words, w) {
				t.Errorf("%s: no %q in\n%s", c.what, w, words)
			}
		}
	}
}
