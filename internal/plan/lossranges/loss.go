// Package lossranges makes the loss statement of a repair from single findings, which may overlap.
package lossranges

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// The loss statement (plan.Losses) tells the operator which data a repair cannot save. It gives
// each key range a fate: lost, possibly lost, idle or complete. Idle means that the keys show no
// recent write, but only a lost replica could prove that there was none.
//
// Catalog.Of makes the statement in four steps. It cuts the findings at the borders of SQL tables,
// merges those of one fate, lets the worse fate win where they overlap, and sums up each table.
//
// For example, one finding says that the keys [a, k) are possibly lost, and another that [c, e) are
// lost. The statement has three ranges: [a, c) possibly lost, [c, e) lost, and [e, k) possibly
// lost.

// Finding says that some keys are not proven to be complete.
type Finding struct {
	keyrange.Span
	// MissingWrites has the fate, its cause, the estimated rows, and the period of the missing
	// commits.
	plan.MissingWrites
	// Shared: the loss is somewhere in the span, and nobody knows in which of its tables. Such a
	// finding is not cut at their borders.
	Shared bool
	// Naming is that of the span's table, if the Catalog may not know it: it was dropped after T.
	loss.Naming

	table int64 // 0: the span is outside of all tables, or Shared
}

// Catalog has the known tables of a cluster. If there are none, the cluster does not serve TiDB.
type Catalog struct {
	report.Layout
	// OtherData is a Union of spans in which clients other than TiDB are known to have written.
	OtherData []keyrange.Span
	// ids are the ids of all known tables, sorted. Of adds the tables that only a finding shows.
	ids []int64
	// tables has the names from TiDB's schema, by table id.
	tables map[int64]report.TableName
	// names has the names that come with findings, by table id. They win over those in tables.
	names map[int64]loss.Naming
	// schema: the names come from TiDB's schema, so that no other table exists.
	schema bool
}

// NewCatalog returns the tables of TiDB's schema, and more of which only the ids are known.
func NewCatalog(schema map[int64]report.TableName, more ...int64) *Catalog {
	ids := slices.AppendSeq(slices.Clone(more), maps.Keys(schema))
	slices.Sort(ids)
	ids = slices.DeleteFunc(slices.Compact(ids), func(id int64) bool { return id == 0 })
	return &Catalog{ids: ids, tables: schema, names: map[int64]loss.Naming{},
		schema: len(schema) > 0}
}

// name returns the naming of a table; zero if the table is not known.
func (c *Catalog) name(id int64) loss.Naming {
	name, ok := c.names[id]
	if _, known := slices.BinarySearch(c.ids, id); known && !ok {
		return loss.NameOf(c.tables, id)
	}
	return name
}

// TablesIn returns those of some sorted tables that have keys in a span.
func TablesIn(ids []int64, s keyrange.Span) []int64 {
	i := sort.Search(len(ids), func(i int) bool {
		return keyrange.StartBeforeEnd(s.Start, keyrange.TableSpan(ids[i]).End)
	})
	j := i
	for j < len(ids) && keyrange.StartBeforeEnd(keyrange.TableSpan(ids[j]).Start, s.End) {
		j++
	}
	return ids[i:j]
}

// Parts cuts s at the borders of the known tables and of TiDB's schema keys, and calls fn for each
// part in key order. table is 0 for the schema, and for keys outside of all tables.
func (c *Catalog) Parts(s keyrange.Span, fn func(part keyrange.Span, table int64)) {
	if len(c.ids) == 0 {
		fn(s, 0)
		return
	}
	done := false
	// cut passes on the keys of s before an area and those in it, and then removes both from s.
	cut := func(area keyrange.Span, table int64) {
		part, ok := area.Cut(s.Start, s.End)
		if !ok || done {
			return
		}
		if !bytes.Equal(s.Start, part.Start) {
			fn(keyrange.Span{Start: s.Start, End: part.Start}, 0)
		}
		fn(part, table)
		s.Start, done = part.End, bytes.Equal(part.End, s.End)
	}
	if !c.NoTiDB {
		cut(keyrange.SchemaSpan, 0)
	}
	for _, id := range TablesIn(c.ids, s) {
		cut(keyrange.TableSpan(id), id)
	}
	if !done {
		fn(s, 0)
	}
}

// isSchema tells whether a span lies in TiDB's schema.
func (c *Catalog) isSchema(s keyrange.Span) bool {
	return len(c.ids) > 0 && !c.NoTiDB &&
		keyrange.Covers(keyrange.SchemaSpan.Start, keyrange.SchemaSpan.End, s.Start, s.End)
}

// fates lists the fates of findings, the worst first.
var fates = []plan.Fate{plan.FateLost, plan.FatePossible, plan.FateIdle}

// OfCluster returns the statement in which all keys outside of the findings are proven complete.
func (c *Catalog) OfCluster(found []Finding) *plan.Losses {
	l := c.Of(found)
	var all []plan.LossRange
	complete := func(start, end []byte) {
		all = append(all, plan.LossRange{Start: start, End: end, Fate: plan.FateComplete})
	}
	var at []byte
	for _, r := range l.Ranges {
		if !bytes.Equal(at, r.Start) {
			complete(at, r.Start)
		}
		all, at = append(all, r), r.End
	}
	if len(all) == 0 || len(at) > 0 {
		complete(at, nil)
	}
	l.Ranges, l.CompleteTables = all, len(c.ids)-len(tablesOf(all))
	return l
}

// tablesOf returns the tables that are not complete, with their names if a range has one.
func tablesOf(ranges []plan.LossRange) map[int64]loss.Naming {
	out := map[int64]loss.Naming{}
	for _, r := range ranges {
		for _, id := range r.Tables {
			out[id] = cmp.Or(out[id], loss.NameOf(nil, id))
		}
		if r.Table != 0 {
			out[r.Table] = loss.Naming{Name: r.Name, Owner: r.Owner, PartitionOf: r.PartitionOf}
		}
	}
	return out
}

// Of returns the statement of the findings alone. If findings overlap, the worst fate counts.
func (c *Catalog) Of(found []Finding) *plan.Losses {
	// A finding with rows or a name shows that its table has existed, even if the schema lacks it.
	// Add such tables to the catalog.
	for _, f := range found {
		if id := keyrange.TableOf(f.Start); id != 0 && (f.Rows > 0 || f.Name != "") {
			if i, known := slices.BinarySearch(c.ids, id); !known {
				c.ids = slices.Insert(c.ids, i, id)
			}
			c.names[id] = cmp.Or(f.Naming, c.name(id))
		}
	}
	// Cut the findings at the borders of tables. Only the first part counts the rows.
	counts, byFate := map[plan.Fate]int{}, map[plan.Fate][]Finding{}
	for _, f := range found {
		counts[f.Fate]++
	}
	for fate, n := range counts { // there can be one for each region
		byFate[fate] = make([]Finding, 0, n)
	}
	for _, f := range found {
		if f.Shared {
			byFate[f.Fate] = append(byFate[f.Fate], f)
			continue
		}
		c.Parts(f.Span, func(part keyrange.Span, table int64) {
			byFate[f.Fate] = append(byFate[f.Fate],
				Finding{Span: part, MissingWrites: f.MissingWrites,
					table: table})
			f.Rows = 0
		})
	}
	// fates begins with the worst. Each milder fate gets only the keys that are left.
	var all []Finding
	for _, fate := range fates {
		all = addMilder(all, c.merge(byFate[fate]))
	}
	l := &plan.Losses{Ranges: make([]plan.LossRange, len(all)), Layout: c.Layout}
	for i, f := range all {
		l.Ranges[i] = c.describe(f)
	}
	l.Tables = c.sumByTable(l.Ranges)
	return l
}

func byStart(a, b Finding) int {
	return cmp.Or(bytes.Compare(a.Start, b.Start), keyrange.CompareEnds(b.End, a.End),
		cmp.Compare(b.Rows, a.Rows), cmp.Compare(a.Cause, b.Cause))
}

// merge joins findings of one fate, and returns them sorted. Findings that overlap always become
// one. Adjacent findings do so only if they have the same cause and the same table.
func (c *Catalog) merge(found []Finding) (out []Finding) {
	slices.SortFunc(found, byStart)
	for _, f := range found {
		if len(out) == 0 {
			out = append(out, f)
			continue
		}
		prev := &out[len(out)-1]
		overlap := keyrange.StartBeforeEnd(f.Start, prev.End)
		if !overlap && !c.continues(*prev, f) {
			out = append(out, f)
			continue
		}
		// Two SSTs hold different records. All other findings may count the same rows.
		rows := prev.Rows + f.Rows
		if overlap && (f.Cause != replicastate.LossSST || prev.Cause != replicastate.LossSST) {
			rows = max(prev.Rows, f.Rows)
		}
		widenPeriod(&prev.MissingWrites, f.MissingWrites)
		if prev.Cause == replicastate.LossOutcome { // it only follows from another cause
			prev.Cause = f.Cause
		}
		prev.Rows = rows
		prev.Shared = prev.Shared || f.Shared
		if prev.Shared {
			prev.table = 0
		}
		if keyrange.CompareEnds(f.End, prev.End) > 0 {
			prev.End = f.End
		}
	}
	return out
}

// continues tells whether next begins where f ends, with the same cause and in the same table.
func (c *Catalog) continues(f, next Finding) bool {
	if !bytes.Equal(next.Start, f.End) || next.Cause != f.Cause || next.Shared != f.Shared ||
		next.table != f.table {
		return false
	}
	// The schema and the keys beside it both have the table 0.
	return next.Shared || c.isSchema(next.Span) == c.isSchema(f.Span)
}

// widenPeriod extends the period in which m lacks writes, so that it covers the period of o.
//
// A period is (Since, Until]. An Until of 0 means that it lasts until the cluster stopped.
func widenPeriod(m *plan.MissingWrites, o plan.MissingWrites) {
	if o.Since < m.Since {
		m.Since, m.SinceTime = o.Since, o.SinceTime
	}
	if m.Until != 0 && (o.Until == 0 || o.Until > m.Until) {
		m.Until, m.UntilTime = o.Until, o.UntilTime
	}
}

// addMilder returns the worse findings, and the parts of the milder ones that lie outside of them.
// If a worse finding hides a possible loss, its period grows to cover that loss, too. Both
// arguments and the result are sorted, and do not overlap.
func addMilder(worse, milder []Finding) []Finding {
	var parts []Finding
	first := 0
	for _, f := range milder {
		for first < len(worse) && !keyrange.StartBeforeEnd(f.Start, worse[first].End) {
			first++
		}
		// Cut each worse finding out of f, from left to right. Only the first part counts the rows.
		hasRest := true
		for i := first; hasRest && i < len(worse) &&
			keyrange.StartBeforeEnd(worse[i].Start, f.End); i++ {
			w := &worse[i]
			if f.Fate == plan.FatePossible {
				widenPeriod(&w.MissingWrites, f.MissingWrites)
			}
			if bytes.Compare(f.Start, w.Start) < 0 {
				part := f
				part.End, f.Rows = w.Start, 0
				parts = append(parts, part)
			}
			f.Start, hasRest = w.End, keyrange.CompareEnds(w.End, f.End) < 0
		}
		if hasRest {
			parts = append(parts, f)
		}
	}
	worse = append(worse, parts...)
	slices.SortFunc(worse, byStart)
	return worse
}

// describe names the tables and the keys of a finding.
func (c *Catalog) describe(f Finding) plan.LossRange {
	r := plan.LossRange{Span: f.Span, Table: f.table, MissingWrites: f.MissingWrites}
	r.SinceTime, r.UntilTime = r.Since.RFC3339(), r.Until.RFC3339()
	if id := keyrange.TableOf(f.Start); f.Shared && c.name(id).Name != "" && !f.ManyTables() {
		r.Table = id
	}
	switch {
	case r.Table != 0:
		n := c.name(r.Table)
		r.Name, r.Owner, r.PartitionOf = n.Name, n.Owner, n.PartitionOf
		r.Keys = c.describeInTable(r.Table, r.Span)
	case c.isSchema(r.Span):
		r.Name, r.Owner = loss.SchemaName, loss.Schema
	case f.Shared && len(TablesIn(c.ids, r.Span)) > 0:
		r.Tables = slices.Clone(TablesIn(c.ids, r.Span))
		r.Name, r.Owner = c.listNames(r.Span, r.Tables), loss.KeyRange
	default:
		r.Keys = Keys(c.Layout, r.Span)
	}
	return r
}

// listNames names the first tables of a span, and counts the others.
func (c *Catalog) listNames(s keyrange.Span, ids []int64) string {
	const most = 4
	var names []string
	if _, ok := keyrange.SchemaSpan.Cut(s.Start, s.End); ok && !c.NoTiDB {
		names = append(names, loss.SchemaName)
	}
	for _, id := range ids[:min(most, len(ids))] {
		names = append(names, c.name(id).Name)
	}
	if len(ids) > most {
		names = append(names, humanize.Plural(len(ids)-most, "more table", "more tables"))
	}
	return strings.Join(names, ", ")
}

// hasNothingToName tells whether the summary by table omits a range, because it most likely had no
// data. An example is the unused keys between two tables.
//
// A range is never omitted if it has a table, counted rows or OtherData, or if the cluster has no
// known tables.
func (c *Catalog) hasNothingToName(r plan.LossRange) bool {
	switch {
	case len(c.ids) == 0 || r.Table != 0 || len(r.Tables) > 0 || r.Rows > 0,
		keyrange.Touches(c.OtherData, r.Span):
		return false
	case r.Owner == loss.Schema:
		// Omit the keys of the schema only if no schema was found, and nothing was written there.
		return !c.schema && r.Fate == plan.FateIdle
	case r.Fate == plan.FateIdle, keyrange.CompareEnds(r.End, keyrange.SchemaSpan.Start) <= 0 &&
		!c.NoTiDB:
		// The keys show no recent write, or lie before the schema, where TiDB stores no rows.
		return true
	}
	// A known schema lists all tables, so the keys between them are unused. That holds only below
	// "u", because the keys of tables begin with "t". It does not hold for the raw keys of API V2,
	// which begin with "r".
	return c.schema && keyrange.CompareEnds(r.End, []byte("u")) <= 0 &&
		!(c.Keyspaces && bytes.HasPrefix(r.Start, []byte("r")))
}

// sumByTable sums up the ranges of each table and fate. A table with a loss is not listed as idle.
func (c *Catalog) sumByTable(ranges []plan.LossRange) []plan.TableFate {
	type key struct {
		fate  plan.Fate
		table int64
		name  string
	}
	var groups [][]plan.LossRange
	groupOf := map[key]int{}
	// Each group becomes one line of the summary. Ranges without a name are described by their
	// keys, so they share a group only if they are adjacent. nextStart has, for each fate, the key
	// at which a range must begin to continue the group. A lost range does not interrupt a milder
	// group: possibly lost [a, c) and [e, k) stay together if [c, e) is lost.
	nextStart := map[plan.Fate][]byte{}
	for _, r := range ranges {
		k := key{r.Fate, r.Table, r.Name}
		if r.Name == "" && c.hasNothingToName(r) {
			continue
		}
		// Ranges with the same name form one group. Those without a name must also be adjacent.
		if i, ok := groupOf[k]; ok && (r.Name != "" || bytes.Equal(nextStart[r.Fate], r.Start)) {
			groups[i] = append(groups[i], r)
		} else if !c.hasNothingToName(r) {
			groupOf[k] = len(groups)
			groups = append(groups, []plan.LossRange{r})
		}
		// Advance nextStart for the fate of r, and for the milder groups that a lost r bridges.
		for _, f := range fates[slices.Index(fates, r.Fate):] {
			bridges := r.Fate == plan.FateLost && bytes.Equal(nextStart[f], r.Start)
			if r.Name == "" && (f == r.Fate || bridges) {
				nextStart[f] = r.End
			}
		}
	}
	out := []plan.TableFate{}
	for _, g := range groups {
		_, lost := groupOf[key{plan.FateLost, g[0].Table, g[0].Name}]
		_, possible := groupOf[key{plan.FatePossible, g[0].Table, g[0].Name}]
		idleBesideLoss := g[0].Fate == plan.FateIdle && g[0].Name != "" && (lost || possible)
		if !idleBesideLoss {
			out = append(out, c.sum(g))
		}
	}
	c.markGlobalIndexes(out)
	slices.SortStableFunc(out, func(a, b plan.TableFate) int {
		return cmp.Or(cmp.Compare(slices.Index(fates, a.Fate), slices.Index(fates, b.Fate)),
			cmp.Compare(b.Rows, a.Rows))
	})
	return out
}

// sum sums up the sorted ranges of one table and fate.
func (c *Catalog) sum(ranges []plan.LossRange) plan.TableFate {
	r := ranges[0]
	t := plan.TableFate{Table: r.Table, Name: r.Name, Owner: r.Owner, PartitionOf: r.PartitionOf,
		Keys: r.Keys, Ranges: len(ranges), MissingWrites: r.MissingWrites}
	// The range with the most rows gives the cause. LossOutcome only follows from another cause.
	most := r.Rows
	for _, r := range ranges[1:] {
		widenPeriod(&t.MissingWrites, r.MissingWrites)
		if r.Rows > most || t.Cause == replicastate.LossOutcome {
			most, t.Cause = r.Rows, r.Cause
		}
		t.Rows += r.Rows
	}
	c.countIndexEntries(&t, ranges)
	all := keyrange.Span{Start: r.Start, End: ranges[len(ranges)-1].End}
	if t.Name == "" {
		t.Keys = Keys(c.Layout, all)
		t.Unused = c.schema && !c.Keyspaces && t.Rows == 0 &&
			t.Cause == replicastate.LossNoReplica && !keyrange.Touches(c.OtherData, all)
	} else if len(ranges) > 1 && t.Table != 0 {
		t.Keys = c.describeInTable(t.Table, all)
		isOfRows := borderOf(all.Start, false).Handle != nil &&
			borderOf(all.End, true).Handle != nil
		if t.Fate == plan.FateLost && isOfRows {
			t.Keys = fmt.Sprintf("%d ranges in %s", len(ranges), t.Keys)
		} else if t.Fate == plan.FateLost {
			t.Keys = fmt.Sprintf("%d ranges", len(ranges))
		}
	}
	return t
}

// countIndexEntries sets IndexEntries and Mixed. The indexes of a table lie before its rows.
func (c *Catalog) countIndexEntries(t *plan.TableFate, ranges []plan.LossRange) {
	hasIndex := func(id int64) bool { return len(c.tables[id].Indexes) > 0 }
	firstRow := keyrange.RowSpan(t.Table).Start
	for _, r := range ranges {
		switch {
		case r.Rows == 0:
		case t.Table == 0:
			t.Mixed = t.Mixed || slices.ContainsFunc(r.Tables, hasIndex)
		case keyrange.CompareEnds(r.End, firstRow) <= 0:
			t.IndexEntries += r.Rows
		case bytes.Compare(r.Start, firstRow) < 0:
			t.Mixed = t.Mixed || hasIndex(t.Table) || keyrange.IsIndexKey(r.Start)
		}
	}
}

// OfDamage returns the finding for keys that a damaged file had. They are lost if the damage is
// Certain, and otherwise possibly lost.
func OfDamage(d replicastate.Damage) Finding {
	f := Finding{Span: d.Span, Fate: plan.FatePossible, Cause: d.Cause}
	if d.Certain {
		f.Fate, f.Rows, f.Shared = plan.FateLost, d.Rows, d.Shared
	}
	return f
}
