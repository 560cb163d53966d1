package losscheck

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan/clusterinfo"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file turns the rows that the loss check has found into problems for the operator:
//   - rows-deleted: the plan deletes rows from a store, and no kept replica has them.
//   - rows-not-compared: the plan deletes rows, and the loss check cannot read the stores that
//     should keep them.

// problemDraft collects the rows for one problem of a store: rows-deleted, or rows-not-compared.
// Check fills it, and makeProblems turns it into the problem.
type problemDraft struct {
	// rows sums up the missing rows. Each element has a count and a key span within one table or
	// index. It is nil if the store does not have the problem.
	rows []loss
	// ids are the regions that lose the rows. For rows-not-compared, they are the stores that the
	// loss check cannot read.
	ids map[uint64]bool
	// empty means that a new, empty region takes some of the keys. recordLosses sets it.
	empty bool
}

func (f *problemDraft) add(rows []loss, ids ...uint64) {
	f.rows = append(f.rows, rows...)
	if f.ids == nil {
		f.ids = map[uint64]bool{}
	}
	for _, id := range ids {
		f.ids[id] = true
	}
}

// held returns the rows with one of some doubts as report.Held, the form from which package cluster
// builds its descriptions.
func (f *problemDraft) held(doubts ...doubt) (out []report.Held) {
	for _, l := range f.rows {
		if slices.Contains(doubts, l.doubt) {
			out = append(out, report.Held{Span: l.keys, Table: l.table, Rows: l.Rows,
				Last: l.Newest})
		}
	}
	return out
}

var allDoubts = []doubt{noDoubt, otherRecord, mayBeDeleted}

// ranges returns where the rows are.
func (f *problemDraft) ranges() (out []problem.KeyRows) {
	for _, d := range allDoubts {
		for _, r := range clusterinfo.RangesOf(f.held(d)) {
			r.Disputed, r.MayBeDeleted = d == otherRecord, d == mayBeDeleted
			out = append(out, r)
		}
	}
	return out
}

// firstRows names the rows with the lowest keys.
func (f *problemDraft) firstRows() (out []problem.NamedRow) {
	var all missingRows
	for _, l := range f.rows {
		all.add(l.missingRows)
	}
	for _, k := range all.first {
		user, err := mvcc.UserKey(append([]byte{mvcc.DataPrefix}, k.key...))
		// A plain key is a RawKV key of API V1, which is not encoded.
		if k.plain || err != nil {
			user = k.key
		}
		out = append(out,
			problem.NamedRow{Key: humanize.Hex(user), Name: mvcc.DescribeUserKey(user).String()})
	}
	return out
}

// makeProblems turns the drafts into problems with table names, by store id. If it cannot fetch all
// names, it returns the problems together with that error.
func (g *checker) makeProblems(ctx context.Context) (map[uint64][]problem.Problem, error) {
	var namesErr error
	rows := func(f *problemDraft) problem.Rows {
		err := g.fetchSchema(ctx)
		namesErr = cmp.Or(namesErr, err)
		return clusterinfo.RowsOf(g.names, f.held(allDoubts...))
	}
	out := map[uint64][]problem.Problem{}
	for id, s := range g.memberByID {
		// A store can have rows-deleted twice. A loss that the operator knows of is reported apart,
		// as a mere warning.
		for _, known := range []bool{false, true} {
			if f := s.lossDraft(known); f.rows != nil {
				out[id] = append(out[id], &problem.RowsDeleted{Store: id, Dir: s.Dir,
					Regions: slices.Sorted(maps.Keys(f.ids)), Rows: rows(f), Empty: f.empty,
					Named: known, Ranges: f.ranges(), First: f.firstRows()})
			}
		}
		if f := &s.notCompared; f.rows != nil {
			p := &problem.RowsNotCompared{Store: id, Rows: rows(f), Asked: g.OthersAsked,
				Others: slices.Sorted(maps.Keys(f.ids)), Planned: !g.isForOneStore()}
			if !p.Planned {
				p.Ranges = f.ranges()
			}
			out[id] = append(out[id], p)
		}
	}
	return out, namesErr
}
