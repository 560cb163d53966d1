package guard

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/cluster"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
)

// finding is a problem, as far as it is known.
type finding struct {
	rows  []loss
	ids   map[uint64]bool // regions of a loss; stores that could not be read
	empty bool
}

func (f *finding) add(rows []loss, ids ...uint64) {
	f.rows = append(f.rows, rows...)
	if f.ids == nil {
		f.ids = map[uint64]bool{}
	}
	for _, id := range ids {
		f.ids[id] = true
	}
}

// held returns the rows that are disputed, or the others.
func (f *finding) held(disputed bool) (out []plan.Held) {
	for _, l := range f.rows {
		if l.disputed == disputed {
			out = append(out, plan.Held{Span: l.keys, Table: l.table, Rows: l.Rows, Last: l.Newest})
		}
	}
	return out
}

// ranges returns where the rows are.
func (f *finding) ranges() []problem.KeyRows {
	out := cluster.RangesOf(f.held(false))
	for _, r := range cluster.RangesOf(f.held(true)) {
		r.Disputed = true
		out = append(out, r)
	}
	return out
}

// firstRows names the rows with the lowest keys.
func (f *finding) firstRows() (out []problem.NamedRow) {
	var all missed
	for _, l := range f.rows {
		all.add(l.missed)
	}
	for _, k := range all.first {
		user, err := mvcc.UserKey(append([]byte{mvcc.DataPrefix}, k.key...))
		if k.plain || err != nil {
			user = k.key
		}
		out = append(out,
			problem.NamedRow{Key: text.Hex(user), Name: mvcc.DescribeUserKey(user).String()})
	}
	return out
}

// problems turns the findings into the problems of each store.
func (g *guard) problems(ctx context.Context) (map[uint64][]problem.Problem, error) {
	var names plan.Input
	var err error
	rows := func(f *finding) problem.Rows {
		if names.Tables == nil {
			names.Tables = map[int64]plan.TableName{}
			for _, s := range g.members {
				tables, bad := g.schema(ctx, s)
				err = cmp.Or(err, bad)
				maps.Copy(names.Tables, tables)
			}
		}
		return cluster.RowsOf(names, append(f.held(false), f.held(true)...))
	}
	out := map[uint64][]problem.Problem{}
	for id, s := range g.stores {
		for _, named := range []bool{false, true} {
			if f := s.deleted[named]; f.rows != nil {
				out[id] = append(out[id], &problem.RowsDeleted{Store: id, Dir: s.Dir,
					Regions: slices.Sorted(maps.Keys(f.ids)), Rows: rows(f), Empty: f.empty,
					Named: named, Ranges: f.ranges(), First: f.firstRows()})
			}
		}
		if f := &s.unseen; f.rows != nil {
			out[id] = append(out[id], &problem.RowsNotCompared{Store: id, Rows: rows(f),
				Others: slices.Sorted(maps.Keys(f.ids))})
		}
	}
	return out, err
}
