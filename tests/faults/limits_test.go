package faults

import (
	"errors"
	"regexp"
	"slices"
	"testing"
)

// The ways in which a case misses the goal.
var (
	errRefuses   = errors.New("recover refuses") // with a next step, before it writes
	errNamesLoss = errors.New("recover names a loss")
	errUnnoticed = errors.New("recover ends well")
)

// limits are the cases that miss the goal, and the ways in which they may. docs/faults.md has each
// of them under "Limits".
var limits = []struct {
	cases string
	ways  []error
	why   string
}{
	{`/key\.dict/`, []error{errRefuses},
		"nothing of the store can be read: the operator gives it up with --failed-stores"},
	{`multi4-dr-learner/as-written/.*/newest-wal/(missing|emptied)`, []error{errRefuses},
		"this log is the whole database, so the directory looks like a store that never started"},
	{`/newest-raftlog/missing`, []error{errRefuses},
		"this file is the whole raft store, which may only not be mounted: --raft-lost"},
	{`/identity/wrong-`, []error{errRefuses},
		"the directory looks like another store, or one of another cluster"},
	{`/apply-state/ahead`, []error{errRefuses, errNamesLoss},
		"an applied index that is a little too high looks as if the others had lost synced writes"},
	{`/write/wrong`, []error{errRefuses},
		"a start_ts after the commit_ts is the problem timestamp-order, also on an odd replica"},
	{`/unapplied-entry/wrong-(value|epoch)`, []error{errRefuses},
		"if only two replicas have the entry, no majority shows which one is right: --winner"},
	{`multi3-ingest/.*/store2/ingest/`, []error{errUnnoticed},
		"the log of this store does not have the entries that ingest its files yet"},
}

// beyondLimit fails a case that has missed the goal, unless limits lists it.
func beyondLimit(t *testing.T, err error) {
	for _, l := range limits {
		if regexp.MustCompile(l.cases).MatchString(t.Name()) &&
			slices.ContainsFunc(l.ways, func(way error) bool { return errors.Is(err, way) }) {
			t.Skipf("known limit: %s\n%v", l.why, err)
		}
	}
	t.Fatal(err)
}
