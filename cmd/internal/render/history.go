package render

import (
	"cmp"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

const (
	largestShown = 4 // without --verbose
	ddlShown     = 8
	barSize      = 40
	whereWidth   = 80
)

// HistoryDoc prints the DDL, when rows were written, and the largest transactions. tables is nil if
// the stores have no schema. flags and dirs are those of the command.
func HistoryDoc(h HistoryOutput, tables []*export.Table, flags *pflag.FlagSet,
	dirs []string) *term.Doc {
	d := new(term.Doc)
	// A full screen must still have the changes that have removed rows, so these come first.
	isHarmless := func(c export.DDL) bool { return c.Dump == nil }
	ddl := slices.DeleteFunc(slices.Clone(h.DDL), isHarmless)
	removals := len(ddl)
	if len(h.DDL) > 0 {
		ddl = append(ddl, slices.DeleteFunc(slices.Clone(h.DDL),
			func(c export.DDL) bool { return !isHarmless(c) })...)
		d.Section("Schema changes").List(len(ddl), ddlShown,
			func(d *term.Doc, i int) { addDDL(d, ddl[i]) })
	}
	if w := h.Wave(); w != nil {
		s := d.Section("When most rows were deleted")
		s.Field("first delete", "%s = %s, %s", w.Commit, w.Commit.RFC3339(),
			describeKey(w.Key, tables...))
		s.Field("the moment before", "%s", w.Commit-1)
	}
	var total cluster.Writes
	for _, b := range h.Buckets {
		total = total.Plus(b.Writes)
	}
	if len(h.Transactions) > 0 {
		addPeriod(d.Section("Transactions by time"), h, tables)
	}
	if total.Rows() > 0 {
		addWrites(d, h, tables, dirs)
	}
	d.Gap()
	written := humanize.Plural(total.Puts, "row", "rows") + " written"
	changes := func(n int) string { return humanize.Plural(n, "schema change", "schema changes") }
	switch {
	case removals > 0:
		d.Verdict(term.Warning, "Result: %s removed rows or values. Transactions changed %s.",
			changes(removals), humanize.Plural(total.Rows(), "row", "rows"))
	case len(ddl) > 0:
		d.Verdict(term.Note, "Result: %s, %d deleted, %s.", written, total.Deletes,
			changes(len(ddl)))
	case total.Rows() > 0:
		d.Verdict(term.Note, "Result: %s, %d deleted.", written, total.Deletes)
	case len(h.Transactions) > 0:
		d.Verdict(term.Note, "Result: only the related tables have commits of this time.")
	default:
		d.Verdict(term.Note, "Result: %s have no commit of this time.",
			nameSelection(tables, flags))
	}
	return d
}

func addDDL(d *term.Doc, c export.DDL) {
	line := strings.TrimSuffix(c.Commit.RFC3339()+"  "+c.Action+" "+c.Table+": "+
		term.Shorten(c.Detail, whereWidth), ": ")
	if c.Dump == nil {
		d.Line("%s", line)
		return
	}
	d.Line("%s. To export the old rows:", line)
	d.Command("%s", c.Dump)
}

// addWrites prints the writes by time, by table and by transaction.
func addWrites(d *term.Doc, h HistoryOutput, tables []*export.Table, dirs []string) {
	d.IfRoom(1).Section("Rows by time").Fit(func(d *term.Doc, room int) {
		bucketsPerBar := 1 + (term.Roomy-room+1)/2 // from 1 to 3, as the screen gets fuller
		addHistogram(d, mergeBuckets(h.Buckets, bucketsPerBar))
	})
	if len(tables) > 0 {
		t := d.Section("Rows by table").Table("table", "written", "deleted", "size").Right(1, 2, 3)
		t.Limit = largestShown
		for _, sum := range h.Totals {
			t.Add(cmp.Or(sum.Table, otherKeys), sum.Puts, sum.Deletes, size(sum.Bytes))
		}
	}
	if len(h.Largest) > 0 {
		sorted := slices.SortedStableFunc(slices.Values(h.Largest), largerFirst)
		addTransactionTable(d.Section("Transactions with the most rows"), sorted, tables)
		back := " (to revert it, add --format sql)"
		if tables == nil || hasOnlyOtherKeys(sorted[0]) {
			back = ""
		}
		Steps(d.Section("Next"), hint.Say("see what the largest transaction changed%s: %s", back,
			hint.Say("`diff %s --transaction %s %D`", h.DiffFlags, sorted[0].Commit, dirs)))
	}
}

// nameSelection says in which keys history has looked.
func nameSelection(tables []*export.Table, flags *pflag.FlagSet) string {
	switch {
	case flags.Changed("table") || flags.Changed("schema"):
		return "these tables"
	case tables != nil:
		return "your tables and the keys of other applications"
	case slices.ContainsFunc([]string{"key-from", "key-to", "keyspace"}, flags.Changed):
		return "these keys"
	}
	return "the stores"
}

// otherKeysID stands for the keys outside of all tables, among the tables of a transaction.
const (
	otherKeysID = 0
	otherKeys   = "other keys"
)

func hasOnlyOtherKeys(t cluster.Transaction) bool {
	return slices.Equal(t.Tables, []int64{otherKeysID})
}

// addPeriod lists all transactions. tables includes the related ones.
func addPeriod(d *term.Doc, p HistoryOutput, tables []*export.Table) {
	if len(p.Related) > 0 {
		names := mapSlice(p.Related, (*export.Table).Name)
		d.Line("The list includes the tables that share transactions with those of --table: %s",
			strings.Join(names, ", "))
	}
	addTransactionTable(d, p.Transactions, tables)
	if p.UnlistedRows > 0 {
		d.Verdict(term.Warning, "The list omits the smallest transactions, with %s. To list "+
			"them, choose a shorter period.", humanize.Count(p.UnlistedRows, "row", "rows"))
	}
}

func largerFirst(a, b cluster.Transaction) int {
	return cmp.Or(cmp.Compare(b.Rows(), a.Rows()), cmp.Compare(b.Bytes, a.Bytes))
}

// mergeBuckets sums up each n buckets in one.
func mergeBuckets(buckets []cluster.Bucket, n int) (out []cluster.Bucket) {
	for part := range slices.Chunk(buckets, n) {
		sum := cluster.Bucket{From: part[0].From}
		for _, b := range part {
			sum.Writes = sum.Plus(b.Writes)
		}
		out = append(out, sum)
	}
	return out
}

// addHistogram prints a bar for each bucket with rows. Empty buckets between two bars share one
// row.
func addHistogram(d *term.Doc, buckets []cluster.Bucket) {
	top := int64(1)
	for _, b := range buckets {
		top = max(top, b.Rows())
	}
	t := d.Table("from", "written", "deleted", "size", "").Right(1, 2, 3)
	last := -1 // the last bucket with rows
	for i, b := range buckets {
		rows := b.Rows()
		if rows == 0 {
			continue
		}
		if last >= 0 && last < i-1 {
			t.Add(buckets[last+1].From.RFC3339(), 0, 0, "-")
		}
		last = i
		t.Add(b.From.RFC3339(), b.Puts, b.Deletes, size(b.Bytes),
			strings.Repeat("#", int(max(rows*barSize/top, 1))))
	}
	if last < len(buckets)-1 { // says where the last bar ends
		t.Add(buckets[last+1].From.RFC3339(), 0, 0, "-")
	}
}

func addTransactionTable(d *term.Doc, txns []cluster.Transaction, tables []*export.Table) {
	names := map[int64]string{otherKeysID: otherKeys}
	for _, t := range tables {
		for _, id := range t.Info.RowIDs() {
			names[id] = t.Name()
		}
	}
	of := "tables"
	if tables == nil {
		of = "keys"
	}
	brief := d.Brief().Table("time", "commit", "written", "deleted", "size", of).Right(2, 3, 4)
	brief.Limit = largestShown
	full := d.Verbose().Table("time", "start", "commit", "written", "deleted", "size", of).
		Right(3, 4, 5)
	for _, t := range txns {
		in := mapSlice(t.Tables, func(id int64) string { return names[id] })
		where := strings.Join(slices.Compact(in), ", ")
		if tables == nil || hasOnlyOtherKeys(t) {
			ends := []string{describeKey(t.FirstKey), describeKey(t.LastKey)}
			where = strings.Join(slices.Compact(ends), " to ")
		}
		at, bytes := t.Commit.RFC3339(), size(t.Bytes)
		brief.Add(at, t.Commit, t.Puts, t.Deletes, bytes, term.Shorten(where, whereWidth))
		full.Add(at, t.Start, t.Commit, t.Puts, t.Deletes, bytes, where)
	}
}

// describeKey says in words what a key in hex is.
func describeKey(key string, tables ...*export.Table) string {
	b, _ := hex.DecodeString(key)
	k := mvcc.DescribeUserKey(b)
	for _, t := range tables {
		if slices.Contains(t.Info.RowIDs(), k.TableID) {
			k = t.Info.DescribeKey(b)
		}
	}
	return k.String()
}

// HistoryOutput is the result of history, and its form in JSON.
type HistoryOutput struct {
	*cluster.History
	Totals []export.Total `json:"tables"`
	DDL    []export.DDL   `json:"ddl"`
	// Only --verbose sets the fields of explain.Period.
	Transactions []cluster.Transaction `json:"transactions,omitzero"`
	UnlistedRows int64                 `json:"unlisted_rows,omitempty"`
	Related      []*export.Table       `json:"-"`
	export.Completeness
	// DiffFlags are the typed flags that the suggested diff repeats.
	DiffFlags []hint.Arg `json:"-"`
}

// CompleteDumps gives each dump some flags, and the directories.
func (h HistoryOutput) CompleteDumps(spell hint.Speller, flags []hint.Arg, dirs []string) {
	for i, c := range h.DDL {
		if c.Dump != nil {
			h.DDL[i].Dump = c.Dump.InCluster(dirs, nil).With(flags)
			h.DDL[i].Command = spell(h.DDL[i].Dump).String()
		}
	}
}
