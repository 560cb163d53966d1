package rewrite

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

// RowLoss returns a problem if a rewind to t leaves no rows, or less than half of them.
func RowLoss(e *Tally, store uint64, t, newest mvcc.TS) []problem.Problem {
	l := problem.RowLoss{Store: store, T: t, Newest: newest, Rows: e.RowsNow, Left: e.RowsLeft()}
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

// Unreadable returns a problem if a reader at T misses a value.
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
