package rewrite

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// RowLoss returns a problem if a rewind to t leaves no rows, or less than half of them. Such a T is
// probably a mistake. e has the counts of the rewind, and newest is the newest commit before it.
func RowLoss(e *Tally, store uint64, t, newest mvcc.TS) []problem.Problem {
	l := problem.RowLoss{Store: store, T: t, Newest: newest, Rows: e.RowsNow, Left: e.RowsLeft(),
		WithIndexes: e.IndexNow > 0}
	// Below is false if no row has a version at or before t. The oldest deleted version (Oldest) is
	// then the first of all data, and the problem names its time.
	if !e.Below {
		l.First = e.Oldest
	}
	switch {
	case l.Left*2 >= l.Rows:
		return nil
	case l.Left == 0:
		return []problem.Problem{&problem.NothingLeft{RowLoss: l}}
	}
	return []problem.Problem{&problem.MostRowsLost{RowLoss: l}}
}

// LosesMostRecords tells whether a rewind leaves less than half of the rows that have write
// records, even if each committed lock adds a row. Only then is RowLoss a reason to refuse: scripts
// rely on this threshold. t must come from the rewind's own pass.
func (t *Tally) LosesMostRecords() bool {
	return 2*(t.RowsAtT+t.LocksCommitted) < t.RowsNow-t.RowsOfLocks
}

// Unreadable returns one problem for all rows in l, whose values at T are missing or damaged; nil
// if there are none. As examples, the problem has the first key of each of at most ten regions.
func Unreadable(l LostValues, store uint64, dir string) []problem.Problem {
	if len(l) == 0 {
		return nil
	}
	const most = 10
	p := &problem.UnreadableRows{Store: store, Dir: dir}
	for _, region := range slices.Sorted(maps.Keys(l)) {
		r := l[region]
		p.Rows += r.Rows
		if len(p.Keys) < most {
			p.Keys = append(p.Keys, fmt.Sprintf("%X", r.Key))
		}
		p.Reason = cmp.Or(p.Reason, r.Reason)
	}
	return []problem.Problem{p}
}
