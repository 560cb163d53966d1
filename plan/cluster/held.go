package cluster

import (
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

// RowsOf sums up rows by table. in has the names of the tables.
func RowsOf(in plan.Input, held []plan.Held) (out problem.Rows) {
	rows := map[int64]int64{}
	for _, h := range held {
		if out.Newest = max(out.Newest, h.Last); h.Rows > 0 {
			rows[h.Table] += h.Rows
		}
	}
	for _, id := range slices.Sorted(maps.Keys(rows)) {
		t := problem.TableRows{ID: id, Rows: rows[id]}
		if id != 0 {
			t.Name = in.TableName(id)
		}
		out.Tables = append(out.Tables, t)
	}
	return out
}
