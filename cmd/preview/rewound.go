package preview

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// This file describes the versions newer than T, which a rewind deletes on purpose.

// Rewound says in one line what the rewind of a plan deletes; "" if nothing. l is nil if the stores
// have not counted it.
func Rewound(p *plan.Plan, l *repair.Loss) string {
	counts := logicalCounts(l)
	switch {
	case p.ToTS == 0: // no rewind
		return ""
	case counts == nil && p.Consistent: // the planner has chosen T
		return consistent.Price(p.Consistency)
	case counts == nil:
		return "all commits after T"
	case counts.Versions+counts.RawEntries == 0:
		return ""
	}
	var what []string
	if counts.Versions > 0 {
		what = append(what, describeVersions(counts))
	}
	if counts.RawEntries > 0 {
		what = append(what, text.Count(counts.RawEntries, "raw entry", "raw entries"))
	}
	newest := l.Newest
	if p.Consistent { // as in the price, which includes commits that have only locks yet
		newest = p.Consistency.Newest
	}
	return strings.Join(what, " and ") + ", the last " + text.Between(p.ToTS, newest)
}

// describeVersions counts the deleted versions and their rows. If users' tables have any, it counts
// only those.
func describeVersions(c *repair.Counts) string {
	all := rewrite.TableLoss{Versions: c.Versions, Rows: c.Rows}
	var users rewrite.TableLoss
	hasOthers := false
	for _, t := range RewoundTables(c) {
		all.IndexEntries += t.IndexEntries
		if plan.OwnerOf(t.Name) < plan.OwnerSystem {
			users.Add(t)
		} else {
			hasOthers = true
		}
	}
	sum, where := all, ""
	if users.Versions > 0 && hasOthers {
		sum, where = users, " in your tables"
	}
	return text.Count(sum.Versions, "version", "versions") + " of " +
		countKeys(sum.TableRows(), sum.IndexEntries) + where
}

// RewoundTables returns the tables that lose versions, those of users first.
func RewoundTables(c *repair.Counts) []*rewrite.TableLoss {
	tables := slices.Clone(c.Tables)
	// Other clients of TiKV have keys that begin with "m", too. Only TiDB's tables have names.
	hasTiDB := slices.ContainsFunc(tables,
		func(t *rewrite.TableLoss) bool { return plan.OwnerOf(t.Name) != plan.OwnerUnknown })
	for i, t := range tables {
		if hasTiDB && t.Name == mvcc.KeyMeta {
			tables[i] = new(*t)
			tables[i].Name = plan.SchemaName
		}
	}
	slices.SortStableFunc(tables, func(a, b *rewrite.TableLoss) int {
		return cmp.Compare(plan.OwnerOf(a.Name), plan.OwnerOf(b.Name))
	})
	return tables
}

// sumUpFrom returns the tables before i, and one entry with a name for the others. A single other
// table stays: its sum would take the same line.
func sumUpFrom(tables []*rewrite.TableLoss, i int, name string) []*rewrite.TableLoss {
	if i < 0 || len(tables) <= i+1 {
		return tables
	}
	sum := &rewrite.TableLoss{Name: name}
	for _, t := range tables[i:] {
		sum.Add(t)
	}
	return append(tables[:i:i], sum)
}

// countRows words a number of keys of c, without its index entries if all of these are known.
func countRows(c *repair.Counts, keys, indexEntries int64) string {
	switch {
	case !c.Estimated:
		return text.Count(keys-indexEntries, "row", "rows")
	case c.IndexNow > 0:
		return "about " + countMixed(keys)
	}
	return "about " + text.Count(keys, "row", "rows")
}

// addJobsTakenBack names the DDL and the imports that a rewind takes back. Statements that have
// deleted data come first: their tables return.
func (s *screen) addJobsTakenBack(d *console.Doc, jobs []tidb.Job) {
	var deleting, others []string
	for _, j := range jobs {
		statement := cmp.Or(j.Action, "DDL")
		if j.Kind == tidb.JobImport {
			statement = "IMPORT INTO"
		}
		statement = strings.TrimSpace(statement + " " + j.Table)
		if strings.HasPrefix(statement, "DROP") || strings.HasPrefix(statement, "TRUNCATE") {
			deleting = append(deleting, statement)
		} else {
			others = append(others, statement)
		}
	}
	if all := append(deleting, others...); len(all) > 0 {
		d.Brief().Line("Taken back: %s", joinFirst(all, s.listLimit+3))
		d.Verbose().Line("Taken back: %s", joinFirst(all, verboseLimit))
	}
}

// logicalCounts returns the loss as a client sees it, not once for each replica; nil without l.
func logicalCounts(l *repair.Loss) *repair.Counts {
	if l == nil {
		return nil
	}
	return &l.Logical
}

// addRewoundVersions adds the versions that a rewind deletes, by table and by time.
func (s *screen) addRewoundVersions(d *console.Doc, c *repair.Counts) {
	table := func(d *console.Doc, all []*rewrite.TableLoss, maxTables int) {
		t := d.Table("TABLE", "ROWS CHANGED", "VERSIONS").Right(1, 2)
		for _, l := range sumUpFrom(all, maxTables, text.Number(len(all)-maxTables)+" more") {
			t.Add(l.Name, text.Number(l.TableRows()), text.Number(l.Versions))
		}
	}
	all := RewoundTables(c)
	firstHousekeeping := slices.IndexFunc(all,
		func(t *rewrite.TableLoss) bool { return plan.OwnerOf(t.Name) == plan.OwnerHousekeeping })
	brief := sumUpFrom(all, firstHousekeeping, plan.HousekeepingName)
	table(d.Brief(), brief, min(s.listLimit+2, 5))
	table(d.Verbose(), all, verboseLimit)
	if bars := c.Times.Buckets(32); len(bars) > 1 {
		s.ifRoomy(d).Verbatim(chart(bars))
	}
	today := text.Number(c.RowsNow - c.IndexNow)
	if c.Estimated {
		today = "about " + text.Number(c.RowsNow)
	}
	d.Line("Clients find %s afterwards, and %s today.", countRows(c, c.RowsAtT, c.IndexAtT), today)
}

// chart draws the versions over time in one line.
func chart(bars []rewrite.Bucket) string {
	blocks := []rune("▁▂▃▄▅▆▇█")
	tallest := slices.Max(mapSlice(bars, func(b rewrite.Bucket) int64 { return b.Versions }))
	line := mapSlice(bars, func(b rewrite.Bucket) rune {
		if b.Versions == 0 {
			return '·'
		}
		return blocks[(b.Versions*int64(len(blocks))-1)/tallest]
	})
	return "T " + string(line) + " newest commit"
}
