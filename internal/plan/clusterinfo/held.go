package clusterinfo

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// A report.Held counts the rows of one table that a store has in a span, such as rows without a
// replica. Its Table is 0 for keys outside of all tables. This file turns these counts into the
// forms that problems show to the operator.

// RowsOf returns the number of rows of each table, sorted by table id, and the newest timestamp in
// held. in is only used for the names of the tables.
func RowsOf(in report.Input, held []report.Held) (out problem.Rows) {
	rows := map[int64]int64{}
	for _, h := range held {
		out.Newest = max(out.Newest, h.Last)
		if h.Rows > 0 {
			rows[h.Table] += h.Rows
		}
	}
	for _, id := range slices.Sorted(maps.Keys(rows)) {
		t := problem.TableRows{ID: id, Rows: rows[id]}
		if id != 0 {
			n := loss.NameOf(in.Tables, id)
			t.Name, t.Owner, t.PartitionOf = n.Name, string(n.Owner), n.PartitionOf
		}
		out.Tables = append(out.Tables, t)
	}
	return out
}

// RangesOf returns the key ranges in which a store holds rows, with the number of rows in each.
// They are sorted by start key and table.
func RangesOf(held []report.Held) (out []problem.KeyRows) {
	byStartAndTable := func(a, b report.Held) int {
		return cmp.Or(bytes.Compare(a.Start, b.Start), cmp.Compare(a.Table, b.Table))
	}
	for _, h := range slices.SortedFunc(slices.Values(held), byStartAndTable) {
		last := len(out) - 1
		if last >= 0 && out[last].Table == h.Table && bytes.Equal(out[last].Start, h.Start) {
			out[last].Rows += h.Rows // another index of the table
		} else if h.Rows > 0 {
			out = append(out,
				problem.KeyRows{Start: h.Start, End: h.End, Table: h.Table, Rows: h.Rows})
		}
	}
	return out
}
