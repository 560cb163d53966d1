package export

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// This file tells the operator which rows of a dump may be missing or old. Each such range is a
// flaw. Incomplete.explain describes most kinds of flaws. Do not confuse these:
//   - cluster.Absent is the kind for keys that no given store has.
//   - cluster.Gaps is the kind for keys whose best replica is there, but may lack records.
//   - The type Gap is just a range of user keys. Flaws of any kind use it.

// Incomplete lists the flaws of the ranges that are read at T. Judge turns them into doubts.
type Incomplete struct {
	T     mvcc.TS
	Flaws []Flaw
}

// Flaw is a range whose rows may be missing or old, with the cause, its user keys and its table.
type Flaw struct {
	cluster.Flaw
	Keys Gap
	// Table is nil for the schema, and for keys that are read without tables.
	Table  *Table
	Schema bool

	keyspaces bool // the cluster has API V2
}

// Incomplete returns the flaws of the tables and of their schema. Without tables, they are those of
// all keys from Lower to Upper. Damaged blocks are among them after the rows have been read.
func (c *Cluster) Incomplete(tables []*Table) Incomplete {
	in, _ := c.selectRows(tables) // reading the rows fails with the same error
	if tables == nil {
		return c.IncompleteKeys(in.spans...)
	}
	out := Incomplete{T: c.T}
	for _, f := range c.Flaws(c.schemaSpans()...) {
		out.Flaws = append(out.Flaws, Flaw{Flaw: f, Keys: c.gap(f.Span), Schema: !c.schemaGiven})
	}
	for i, s := range in.spans {
		for _, f := range c.Flaws(s) {
			out.Flaws = append(out.Flaws, Flaw{Flaw: f, Keys: c.gap(f.Span), Table: in.tables[i]})
		}
	}
	return out
}

// Spans returns the keys that are read for some tables: their rows, and the schema.
func (c *Cluster) Spans(tables []*Table) []cluster.Span {
	in, _ := c.selectRows(tables) // reading the rows fails with the same error
	return append(c.schemaSpans(), in.spans...)
}

// schemaSpans returns the keys that tell which tables exist. If Given has missed the rows of a
// partition, they can be under any id.
func (c *Cluster) schemaSpans() []cluster.Span {
	if c.mayLackTables {
		return []cluster.Span{c.tableKeys()}
	}
	if c.schemaGiven {
		return nil
	}
	return []cluster.Span{c.span(tidb.DatabaseRange()), c.span(tidb.TableRange())}
}

// tableKeys returns the keys of all tables and indexes.
func (c *Cluster) tableKeys() cluster.Span { return c.span([]byte("t\x80"), []byte("t\x81")) }

// IncompleteKeys returns the flaws of keys that are read without tables.
func (c *Cluster) IncompleteKeys(spans ...cluster.Span) Incomplete {
	out := Incomplete{T: c.T}
	for _, f := range c.Flaws(spans...) {
		out.Flaws = append(out.Flaws, Flaw{Flaw: f, Keys: c.gap(f.Span),
			keyspaces: c.Raw == scan.RawV2})
	}
	return out
}

func (c *Cluster) gap(s cluster.Span) Gap { return Gap{c.UserKey(s.Start), c.UserKey(s.End)} }

// absentRanges returns the parts of the spans that no store has.
func (c *Cluster) absentRanges(spans ...cluster.Span) (out []Gap) {
	for _, f := range c.Flaws(spans...) {
		if f.Kind == cluster.Absent {
			out = append(out, c.gap(f.Span))
		}
	}
	return out
}

// hasAbsentKeys tells whether a part of the spans is on no store.
func (c *Cluster) hasAbsentKeys(spans ...cluster.Span) bool {
	return len(c.absentRanges(spans...)) > 0
}

// Has tells whether there is a flaw of one of the kinds.
func (in Incomplete) Has(kinds ...cluster.FlawKind) bool {
	return slices.ContainsFunc(in.Flaws,
		func(f Flaw) bool { return slices.Contains(kinds, f.Kind) })
}

// maxListed is how many ranges Lines names for one cause, or for one table.
const maxListed = 10

// Lines describes the flaws for people. Absent ranges come first, each in a line of its own. Other
// flaws with the same cause share one line.
func (in Incomplete) Lines() (lines []string) {
	type cause struct {
		kind   cluster.FlawKind
		store  uint64
		reason string
		table  *Table // only for Absent
	}
	var causes []cause
	flaws := map[cause][]Flaw{}
	for _, f := range in.Flaws {
		c := cause{kind: f.Kind, store: f.Store, reason: f.Reason}
		if f.Kind == cluster.Absent {
			c.table = f.Table
		}
		if flaws[c] == nil {
			causes = append(causes, c)
		}
		flaws[c] = append(flaws[c], f)
	}
	slices.SortStableFunc(causes, func(a, b cause) int { return cmp.Compare(a.kind, b.kind) })
	for _, c := range causes {
		if c.kind == cluster.Absent {
			lines = append(lines, absentLines(flaws[c])...)
		} else {
			lines = append(lines, namesOf(flaws[c])+": "+in.explain(flaws[c]))
		}
	}
	return slices.Compact(lines)
}

// absentLines names the absent ranges of one table.
func absentLines(flaws []Flaw) (lines []string) {
	prefix := "no directory has "
	if t := flaws[0].Table; t != nil {
		prefix = t.Name() + ": " + prefix
	}
	for _, f := range flaws[:min(len(flaws), maxListed)] {
		lines = append(lines, prefix+f.describeRange())
	}
	if more := len(flaws) - maxListed; more > 0 {
		lines = append(lines, prefix+humanize.Plural(more, "more range", "more ranges"))
	}
	return lines
}

// explain says what some flaws with one cause mean.
func (in Incomplete) explain(flaws []Flaw) string {
	switch f := flaws[0]; f.Kind {
	case cluster.Gaps:
		return fmt.Sprintf("the best replica, on store %d, may be missing rows: %s",
			f.Store, f.Reason)
	case cluster.Stray:
		return fmt.Sprintf("store %d has lost the region record, so the rows may be old", f.Store)
	case cluster.Unreadable:
		return fmt.Sprintf("store %d has damaged blocks there, and no other replica is specified",
			f.Store)
	case cluster.Destroyed:
		return fmt.Sprintf("rows of that time may be missing: store %d has deleted entire SSTs "+
			"or rows there, as GC does after DROP or TRUNCATE", f.Store)
	case cluster.Lagging:
		return fmt.Sprintf("the best replica, on store %d, is missing the last writes: %s", f.Store,
			f.Reason)
	case cluster.Unconfirmed:
		return "the replicas have different values, and the raft logs do not confirm this one"
	case cluster.Spare:
		return fmt.Sprintf("the best replica is damaged, so some rows are from store %d, which may "+
			"be older", f.Store)
	}
	// Two kinds remain, in which the replicas may end before T.
	writes := "writes of any age"
	earliest := slices.MinFunc(flaws, func(a, b Flaw) int {
		return cmp.Compare(a.Reached, b.Reached)
	})
	if t := earliest.Reached; t > 0 {
		writes = fmt.Sprintf("the writes after %s = %s", t, t.RFC3339())
	}
	if earliest.Kind == cluster.Unproven {
		return "no sign of lag, but too few intact replicas to rule out that they are missing " +
			writes
	}
	at := "the newest commit"
	if in.T != mvcc.MaxTS {
		at = in.T.RFC3339()
	}
	return fmt.Sprintf("not known to have reached %s. The replicas may be missing %s", at, writes)
}

// namesOf lists the tables, the schema, or the keys of some flaws.
func namesOf(flaws []Flaw) string {
	var all []string
	for _, f := range flaws {
		switch _, allRows := f.Keys.coversAllRows(); {
		case f.Table == nil:
			all = append(all, f.describeRange())
		case allRows:
			all = append(all, f.Table.Name())
		default:
			all = append(all, f.Table.Name()+" ("+f.describeRange()+")")
		}
	}
	return humanize.List(slices.Compact(all), maxListed)
}

func (f Flaw) describeRange() string {
	switch {
	case f.Schema:
		return "the schema"
	case f.Table != nil:
		return f.Keys.describeRows(f.Table.Info.DescribeKey)
	case f.Keys.Lower == nil && f.Keys.Upper == nil:
		return "all keys"
	case f.Keys.Lower == nil:
		return "the keys before " + f.describeKey(f.Keys.Upper)
	case f.Keys.Upper == nil:
		return "the keys from " + f.describeKey(f.Keys.Lower) + " on"
	}
	return "the keys from " + f.describeKey(f.Keys.Lower) + " to " + f.describeKey(f.Keys.Upper)
}

func (f Flaw) describeKey(user []byte) string {
	return mvcc.DescribeKey(user, f.keyspaces).String()
}
