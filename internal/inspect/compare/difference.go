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
		Region: g.RegionID, Stores: slices.Clone(g.StoreIDs),
		Record: g.Record, Keys: g.Keys, Dirs: dirs}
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
			row.Copies = append(row.Copies, rowCopy(c, r.Copies))
		}
		d.Rows = append(d.Rows, row)
	}
	return d
}

// rowCopy shortens the record that some replicas have of a row, for the text of a problem. all are
// the records of all replicas.
func rowCopy(c Copy, all []Copy) problem.RowCopy {
	out := problem.RowCopy{Stores: c.StoreIDs}
	switch {
	case len(c.Lock) > 0:
		out.Type, out.TS = "lock", c.Lock[0].StartTS
	case c.Version != nil:
		out.Type, out.TS = c.Version.Type, c.Version.CommitTS
	case c.Value != nil:
		out.Type, out.ExpireUnix = "value", c.Value.ExpireUnix
	}
	out.Value = shortenValue(c, all)
	return out
}

// A problem has valueShown characters of a value, and compare shows more. They include the first
// difference from the most similar other value, and up to contextShown characters after it.
const valueShown, contextShown = 40, 20

func shortenValue(c Copy, all []Copy) string {
	value, begin := []rune(cmp.Or(c.Columns, c.Hex())), 0
	for _, other := range all {
		same, text := 0, []rune(cmp.Or(other.Columns, other.Hex()))
		for same < min(len(value), len(text)) && value[same] == text[same] {
			same++
		}
		if same >= valueShown && !slices.Equal(value, text) {
			begin = max(begin, same+contextShown-valueShown) &^ 1 // hex has two digits a byte
		}
	}
	shown := string(value[begin:min(begin+valueShown, len(value))])
	if begin > 0 {
		shown = "…" + shown
	}
	if begin+valueShown < len(value) {
		shown += "…"
	}
	return shown
}
