package render

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file puts the loss summary of a repair into words. All screens print the same short
// form, such as:
//
//	Data loss
//	  certain   shop.orders, 52 of TiDB's own tables: rows of any age; no replica survives
//	  possible  5 tables (shop.a, shop.b, shop.c and 2 more): the last writes
//	  deleted   486 commits with 566 rows of your tables, the last 18.2s, in shop.a, shop.b
//	  period    commits may be missing from 2026-12-17T12:07:54.567Z on, for at most 21s
//	  copies    lost commits may be in changefeed "orders". Keep its data
//	  accepted  empty-region

// LabeledLine is one line of the short form, or of the details.
type LabeledLine struct {
	Label Label
	Text  string
	// Verbose: only --verbose and the page have the line.
	Verbose bool
}

// Label says what a line is about.
type Label string

// The labels, in the order of their lines.
const (
	Unchecked Label = "unchecked"
	Certain         = Label(loss.Certain)
	Possible        = Label(loss.Possible)
	Unlikely        = Label(loss.Unlikely)
	Deleted   Label = "deleted"
	Period    Label = "period"
	Copies    Label = "copies"
	Accepted  Label = "accepted"
)

// LossHeading stands above the short form.
const LossHeading = "Data loss"

// AddLoss adds the short form under a heading. It returns that section, for details.
func AddLoss(d *term.Doc, heading string, s *loss.Summary) *term.Doc {
	lines := ShortLoss(s)
	isUnlikely := !s.IsEmpty() && !slices.ContainsFunc(lines,
		func(l LabeledLine) bool { return !l.Verbose && l.Label != Accepted })
	switch {
	case s.ForbidsTiDB(): // a lost schema outlasts the rest of its summary
	case s.IsEmpty():
		heading += ": none"
	case isUnlikely:
		heading += ": unlikely (see --verbose)"
	}
	section := d.Section("%s", heading)
	AddLines(section, lines)
	return section
}

// AddLines adds lines with their labels in one column.
func AddLines(d *term.Doc, lines []LabeledLine) {
	for _, l := range lines {
		to := d
		if l.Verbose {
			to = d.Verbose()
		}
		to.Field(string(l.Label), "%s", l.Text)
	}
}

// ShortLoss returns the lines of the short form.
func ShortLoss(s *loss.Summary) (lines []LabeledLine) {
	if s == nil {
		return nil
	}
	add := func(label Label, texts ...string) {
		for _, text := range texts {
			if text != "" {
				lines = append(lines, LabeledLine{Label: label, Text: text})
			}
		}
	}
	addVerbose := func(label Label, text string) {
		lines = append(lines, LabeledLine{Label: label, Text: text, Verbose: true})
	}
	of := func(c loss.Certainty) []loss.Table {
		return s.Select(func(t loss.Table) bool { return t.Certainty == c && t.CanHaveRows() })
	}
	for _, check := range s.Unchecked {
		add(Unchecked, plan.Check(check).String())
	}
	certain, possible := describeLoss(of(loss.Certain)), describeLoss(of(loss.Possible))
	// Partial transactions get a line only if no table has a loss of that certainty. The verdict on
	// transactions has their details.
	if s.PartialTxns > 0 && certain == nil {
		certain = []string{"parts of committed transactions"}
	} else if s.MayBePartial && certain == nil && possible == nil {
		possible = []string{"parts of transactions"}
	}
	add(Certain, certain...)
	add(Possible, possible...)
	if s.MayBeCollected {
		add(Possible, "any row that was changed or dropped between T and the GC safe point")
	}
	if idle := of(loss.Unlikely); len(idle) > 0 {
		addVerbose(Unlikely, listTables(idle)+": no recent write was found")
	}
	if unused := s.Select(func(t loss.Table) bool { return !t.CanHaveRows() }); len(unused) > 0 {
		addVerbose(Unlikely, joinFirst(mapSlice(unused, loss.Table.Label), namesShown)+
			": TiDB stores no rows there")
	}
	if r := s.Deleted; r != nil && len(r.Tables) > 0 {
		add(Deleted, describeRewind(r)+", in "+listTables(r.Tables))
	} else if r != nil {
		add(Deleted, describeRewind(r))
	}
	add(Period, describePeriod(s.Missing))
	add(Copies, describeTasks(s.Tasks))
	for _, f := range s.Tasks {
		addVerbose(Copies, nameTask(f)+": checkpoint "+describeLead(s, f))
	}
	add(Accepted, describeAccepted(s))
	return lines
}

// describeLoss returns a line for the tables that lose rows of any age, and one for the others.
func describeLoss(tables []loss.Table) (lines []string) {
	for _, anyAge := range []bool{true, false} {
		group := keep(tables, func(t loss.Table) bool { return t.AnyAge == anyAge })
		if len(group) > 0 {
			lines = append(lines, describeGroup(group, anyAge))
		}
	}
	return lines
}

// describeGroup names some tables, the rows that they lose, and the cause.
func describeGroup(tables []loss.Table, anyAge bool) string {
	var sum loss.Table
	areCounted, cause := true, tables[0].Cause
	for _, t := range tables {
		sum.Rows, sum.IndexEntries = sum.Rows+t.Rows, sum.IndexEntries+t.IndexEntries
		sum.Mixed = sum.Mixed || t.Mixed
		areCounted = areCounted && t.Rows > 0
		if t.Cause != cause {
			cause = ""
		}
	}
	rows := "the last writes"
	if areCounted {
		rows = describeKeyCount(sum.Rows, sum.IndexEntries, sum.Mixed)
	} else if anyAge {
		rows = "rows of any age"
	}
	return listTables(tables) + ": " + withCause(rows, replicastate.LossCause(cause))
}

// withCause joins the description of some missing rows and their cause, which may be "".
func withCause(rows string, cause replicastate.LossCause) string {
	switch cause {
	case "":
		return rows
	case replicastate.LossDefinition: // the rows are still there
		return cause.String()
	}
	return rows + "; " + cause.String()
}

// describeKeyCount words an estimate of keys, of which some are known to be index entries. mixed:
// the others may include index entries, too.
func describeKeyCount(keys, indexEntries int64, mixed bool) string {
	rows := humanize.Count(keys-indexEntries, "row", "rows")
	entries := humanize.Count(indexEntries, "index entry", "index entries")
	switch {
	case mixed:
		return "about " + humanize.Count(keys, "row or index entry", "rows and index entries")
	case indexEntries == 0:
		return "about " + rows
	case indexEntries == keys:
		return "about " + entries
	}
	return "about " + rows + " and " + entries
}

// namesShown is how many tables of users a line names.
const namesShown = 3

// listTables names the first tables of users, and counts all others by their kind. The numbers add
// up to all tables.
func listTables(tables []loss.Table) string {
	if len(tables) == 1 {
		return tables[0].Label()
	}
	var ofUsers, ranges, ofTiDB []string
	hasSchema := false
	for _, t := range tables {
		switch {
		case t.Owner == loss.KeyRange:
			ranges = append(ranges, t.Keys)
		case t.Owner == loss.Schema:
			hasSchema = true
		case t.Owner.IsTiDB():
			ofTiDB = append(ofTiDB, t.Name)
		default:
			ofUsers = append(ofUsers, t.Name)
		}
	}
	parts := slices.Concat(shorten(ofUsers, namesShown, "tables"), shorten(ranges, 1, "key ranges"))
	if hasSchema {
		parts = append(parts, loss.SchemaName)
	}
	if len(ofTiDB) > 1 {
		ofTiDB = []string{humanize.Number(len(ofTiDB)) + " of TiDB's own tables"}
	}
	return strings.Join(append(parts, ofTiDB...), ", ")
}

// shorten returns names, or one text with their number and the first ones: "7 tables (a, b, c and 4
// more)". It never hides just one name.
func shorten(names []string, most int, plural string) []string {
	if len(names) <= most+1 {
		return names
	}
	return []string{fmt.Sprintf("%s %s (%s)", humanize.Number(len(names)), plural,
		joinFirst(names, most))}
}

// describeRewind counts the commits that a rewind deletes.
func describeRewind(r *loss.Rewind) string {
	if !r.IsCounted() {
		return "all commits after " + r.ToTime
	}
	return recoverypoint.DescribeDeleted(&r.DeletedCommits, r.T, r.Newest)
}

func describePeriod(p *loss.Period) string {
	if p == nil {
		return ""
	}
	if p.Since == 0 {
		return "commits that reached only the lost stores may be missing. Their time is unknown"
	}
	if isMoment(p.Since, p.Until) && !p.OnLostStores {
		return "commits at " + p.UntilTime + " may be missing"
	}
	const worthASentence = 5000 // ms
	begin := p.LikelyBegin()
	if begin.Physical()-p.Since.Physical() < worthASentence {
		begin = p.Since
	}
	words := "commits may be missing from " + begin.RFC3339() + " on"
	hasLength := p.Until.Physical() > begin.Physical()
	switch length := humanize.Between(begin, p.Until); {
	case hasLength && p.Latest != 0:
		words += ", for " + length + " to " + humanize.Between(begin, p.Latest)
	case p.Latest != 0:
		words += ", for at most " + humanize.Between(begin, p.Latest)
	case hasLength && p.OnLostStores:
		words += ", for " + length + " or longer"
	case hasLength:
		words += ", for at most " + length
	}
	if p.OnLostStores {
		words += ". Those that reached only the lost stores are not counted"
	}
	if begin != p.Since {
		words += ". In quiet regions, it may begin " + humanize.Between(p.Since, begin) + " earlier"
	}
	return words
}

// isMoment tells whether all commits in (since, until] have the same time on a screen.
func isMoment(since, until mvcc.TS) bool { return (since + 1).Physical() == until.Physical() }

// describeTasks names all replication tasks that may have lost commits; "" if there are none.
func describeTasks(tasks []loss.ReplicationTask) string {
	var names []string
	for _, g := range groupBy(tasks, func(f loss.ReplicationTask) string { return f.Program }) {
		names = append(names, nameTask(g[0]))
		for _, f := range g[1:] {
			names = append(names, strconv.Quote(f.Name))
		}
	}
	switch len(names) {
	case 0:
		return ""
	case 1:
		return "lost commits may be in " + names[0] + ". Keep its data"
	}
	return "lost commits may be in " + strings.Join(names, ", ") + ". Keep their data"
}

func nameTask(f loss.ReplicationTask) string {
	return pdstate.ReplicationTask{Program: pdstate.TaskProgram(f.Program), Name: f.Name}.String()
}

// describeLead says how far the checkpoint of a replication task reaches into the loss.
func describeLead(s *loss.Summary, f loss.ReplicationTask) string {
	if begin := s.Begin(); begin != 0 && f.Checkpoint > begin {
		return humanize.Between(begin, f.Checkpoint) + " after the loss begins"
	}
	return f.CheckpointTime // it can only have older rows
}

func describeAccepted(s *loss.Summary) string {
	names := strings.Join(s.Accepted, ", ")
	if s.ForbidsTiDB() {
		return names + ". Never start TiDB on this cluster"
	}
	return names
}
