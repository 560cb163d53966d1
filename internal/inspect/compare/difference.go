package compare

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
)

// differenceOf turns the result of a region whose replicas differ into the form that the planner
// takes. dirs are the directories of all stores.
func differenceOf(g *Region, dirs []string) plan.Difference {
	d := plan.Difference{NoMajority: g.NoMajority, Rivals: g.Rivals, Unsplit: g.Unsplit,
		Disputed: keyrange.Union(g.Disputed), Unconfirmed: g.Unconfirmed,
		Faults: map[uint64]plan.ReplicaFault{},
		Replicas: problem.Replicas{Region: g.RegionID, Stores: slices.Clone(g.StoreIDs),
			Record: g.Record, Keys: g.Keys, Dirs: dirs}}
	// d.Stores names all compared replicas. So add those at an earlier log index (Apart), unless
	// their rows were not compared at all (NoData).
	for _, p := range g.Apart {
		if !p.NoData {
			d.Stores = append(d.Stores, p.StoreID)
		}
	}
	slices.Sort(d.Stores)
	// g.Odd has all replicas that contradict the majority. The planner gets them in two lists:
	// d.Damaged if known damage or GC explains the difference, and d.Odd if nothing does.
	for _, o := range g.Odd {
		d.Faults[o.StoreID] = plan.ReplicaFault{Wrong: o.Wrong, Lacks: keyrange.Union(o.Lacks),
			Alone: o.Alone}
		if o.Damaged {
			d.Damaged = append(d.Damaged, o.StoreID)
		} else {
			d.Odd = append(d.Odd, o.StoreID)
		}
	}
	for _, r := range g.Rows {
		row := problem.DifferentRow{Key: r.Key, Name: r.Name()}
		for _, c := range r.Copies {
			row.Copies = append(row.Copies, rowCopy(c))
		}
		d.Rows = append(d.Rows, row)
	}
	return d
}

// valueShown is how many characters of a value a problem has. compare shows more.
const valueShown = 40

// rowCopy shortens the record that some replicas have of a row, for the text of a problem.
func rowCopy(c Copy) problem.RowCopy {
	out := problem.RowCopy{Stores: c.StoreIDs}
	switch {
	case len(c.Lock) > 0:
		out.Type, out.TS = "lock", c.Lock[0].StartTS
	case c.Version != nil:
		out.Type, out.TS = c.Version.Type, c.Version.CommitTS
	case c.Value != nil:
		out.Type, out.ExpireUnix = "value", c.Value.ExpireUnix
	}
	value := []rune(cmp.Or(c.Columns, c.Hex()))
	out.Value = string(value)
	if len(value) > valueShown {
		out.Value = string(value[:valueShown]) + "…"
	}
	return out
}
