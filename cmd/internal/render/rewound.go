package render

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/internal/repair/summarize"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// This file describes the versions newer than T, which a rewind deletes on purpose.

// describeRewound says in one line what the rewind of a plan deletes; "" if nothing. l may be nil.
// It counts only if the plan has no DeletedCommits.
func describeRewound(p *plan.Plan, l *repair.RewindEffect) string {
	deleted := summarize.Plan(p).Deleted
	if p.DeletedCommits == nil && l != nil {
		deleted = summarize.Rewind(p.ToTS, l.DeletedCommits(), l.Newest)
	}
	if deleted == nil {
		return ""
	}
	return describeRewind(deleted)
}

// addRowsFile says where the rows that a rewind deletes are saved, or why they are not. r may be
// nil. dirs are those of the stores, if they are known.
func addRowsFile(d *term.Doc, p *plan.Plan, r *deletedrows.FileStatus, dirs []string) {
	addRawWarning(d, p)
	switch {
	case r == nil:
	case r.Saved:
		d.Line("The deleted rows are saved in %s", r.File)
	case r.File != "":
		d.Line("The deleted rows will be saved in %s", r.File)
		if e := r.Estimate; e.Takes > time.Minute {
			d.Line("Saving them takes %s, for a file of about %s. To skip that, pass "+
				"--deleted-rows none.", humanize.RoughDuration(e.Takes), size(e.Bytes))
		}
	case r.IsLater():
		then := " resume saves them."
		if r.NotSaved == deletedrows.Encrypted {
			then = ""
		}
		d.Line("The deleted rows stay in the undo files, because %s.%s", r.Why(), then)
		AddSaveRows(d, dirs)
	default:
		d.Line("The deleted rows are not saved: %s.", r.Why())
	}
}

func addRawWarning(d *term.Doc, p *plan.Plan) {
	if p.DeletedRawEntries() > 0 {
		d.Line("The deleted RawKV entries are not saved: only undo restores them.")
	}
}

// AddSaveRows adds the command that saves the deleted rows from the undo files of some stores.
func AddSaveRows(d *term.Doc, dirs []string) {
	command := hint.Say("`deleted-rows %D`", dirs)
	if len(dirs) == 0 {
		command = hint.Say("`deleted-rows DIR…`")
	}
	d.Line("To save them yourself, also while TiKV runs: %s", command)
}

// RewoundTables returns the tables that lose versions: those of users first, and then by their
// rows. A table has one entry for all its partitions.
func RewoundTables(c *repair.Counts) (tables []*rewrite.TableTally) {
	nameOf := func(t *rewrite.TableTally) string {
		if t.Owner == loss.Schema {
			return loss.SchemaName
		}
		return cmp.Or(t.PartitionOf, t.Name)
	}
	for _, parts := range groupBy(c.Tables, nameOf) {
		sum := &rewrite.TableTally{Name: nameOf(parts[0]), ID: parts[0].ID, Owner: parts[0].Owner}
		for _, part := range parts {
			sum.Add(part)
		}
		tables = append(tables, sum)
	}
	slices.SortStableFunc(tables, func(a, b *rewrite.TableTally) int {
		return cmp.Or(a.Owner.Compare(b.Owner), cmp.Compare(b.TableRows(), a.TableRows()))
	})
	return tables
}

// sumUpFrom returns the tables before i, and one entry with a name for the others. A single other
// table stays: its sum would take the same line.
func sumUpFrom(tables []*rewrite.TableTally, i int, name string) []*rewrite.TableTally {
	if i < 0 || len(tables) <= i+1 {
		return tables
	}
	sum := &rewrite.TableTally{Name: name}
	for _, t := range tables[i:] {
		sum.Add(t)
	}
	return append(tables[:i:i], sum)
}

// countRows words a number of keys of c, without its index entries if all of these are known.
func countRows(c *repair.Counts, keys, indexEntries int64) string {
	switch {
	case !c.Estimated:
		return humanize.Count(keys-indexEntries, "row", "rows")
	case c.IndexNow > 0:
		return "about " + humanize.Count(keys, "row or index entry", "rows and index entries")
	}
	return "about " + humanize.Count(keys, "row", "rows")
}

// addJobsTakenBack names the DDL and the imports that a rewind takes back. Statements that have
// deleted data come first: their tables return.
func (s *screen) addJobsTakenBack(d *term.Doc, p *plan.Plan) {
	var deleting, others []string
	for _, statement := range listReverted(p) {
		if strings.HasPrefix(statement, "DROP") || strings.HasPrefix(statement, "TRUNCATE") {
			deleting = append(deleting, statement)
		} else {
			others = append(others, statement)
		}
	}
	if all := append(deleting, others...); len(all) > 0 {
		d.Brief().Line("The rewind reverts this DDL: %s", joinFirst(all, s.listLimit+3))
		d.Verbose().Line("The rewind reverts this DDL: %s", joinFirst(all, verboseLimit))
	}
}

// listReverted returns the jobs that a plan reverts, and the schema changes that no job explains.
func listReverted(p *plan.Plan) (statements []string) {
	// Each job explains one change of its kind. A TRUNCATE gives its table a new id.
	explained := map[report.SchemaChange]int{}
	for _, j := range p.JobsTakenBack {
		action := cmp.Or(j.Action, "DDL")
		if j.Kind == tidb.JobImport {
			action = "IMPORT INTO"
		}
		statements = append(statements, strings.TrimSpace(action+" "+j.Table))
		effects := []string{action, report.OtherAlteration}
		if action == "TRUNCATE TABLE" {
			effects = []string{"DROP TABLE", "CREATE TABLE"}
		}
		for _, effect := range effects {
			explained[report.SchemaChange{Action: effect, Table: j.Table}]++
		}
	}
	for _, c := range p.SchemaChanges {
		kind := report.SchemaChange{Action: c.Action, Table: c.Table}
		if explained[kind]--; explained[kind] < 0 {
			statements = append(statements,
				strings.TrimSuffix(c.Action+" "+c.Table+"."+c.Name, "."))
		}
	}
	return statements
}

// logicalCounts returns the loss as a client sees it, not once for each replica; nil without l.
func logicalCounts(l *repair.RewindEffect) *repair.Counts {
	if l == nil {
		return nil
	}
	return &l.Logical
}

// rewoundTablesShown is how many tables a preview lists without --verbose. A full screen has half.
const rewoundTablesShown = 10

// addRewoundVersions adds the versions that a rewind deletes, by table and by time. The numbers are
// without index entries, and so are those of the deleted-rows file.
func (s *screen) addRewoundVersions(d *term.Doc, deleted *repair.RewindEffect) {
	c, about := &deleted.Logical, ""
	if deleted.Inexact {
		about = "about "
	}
	table := func(d *term.Doc, all []*rewrite.TableTally, maxTables int) {
		t := d.Table("TABLE", "ROWS CHANGED", "VERSIONS").Right(1, 2)
		for _, l := range sumUpFrom(all, maxTables, humanize.Number(len(all)-maxTables)+" more") {
			t.Add(l.Name, about+humanize.Number(l.TableRows()),
				about+humanize.Number(l.RowVersions()))
		}
	}
	all := RewoundTables(c)
	summed, name := loss.Housekeeping, loss.HousekeepingName
	if !s.isRoomy() {
		summed, name = loss.System, "TiDB's own tables"
	}
	firstSummed := slices.IndexFunc(all,
		func(t *rewrite.TableTally) bool { return t.Owner.Compare(summed) >= 0 })
	if !s.showsOnlyRefusal() { // the loss summary has named the first tables
		d.Brief().Fit(func(d *term.Doc, room int) {
			shown := rewoundTablesShown
			if room == 0 {
				shown /= 2
			}
			table(d, sumUpFrom(all, firstSummed, name), shown)
		})
	}
	table(d.Verbose(), all, verboseLimit)
	if bars := c.Times.Buckets(32); len(bars) > 1 {
		s.ifRoomy(d).Verbatim(chart(bars))
	}
	today := about + humanize.Number(c.RowsNow-c.IndexNow)
	if c.Estimated {
		today = "about " + humanize.Number(c.RowsNow)
	}
	d.Line("Updates are reverted. The cluster will have %s, and has %s now.",
		countRows(c, c.RowsAtT, c.IndexAtT), today)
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
