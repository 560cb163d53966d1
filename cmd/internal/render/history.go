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
	"github.com/tikv-repair/tikv-repair/internal/inspect/explain"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/internal/ops/kinds"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

const (
	largestShown = 4 // without --verbose
	barSize      = 40
	whereWidth   = 80
)

// HistoryDoc prints when rows were written, and the largest transactions. tables is nil if the
// stores have no schema. flags and dirs are those of the command.
func HistoryDoc(h HistoryOutput, tables []*export.Table, flags *pflag.FlagSet,
	dirs []string) *term.Doc {
	d := new(term.Doc)
	if w := h.Wave(); w != nil {
		s := d.Section("When most rows were deleted")
		s.Field("first delete", "%s = %s, %s", w.Commit, w.Commit.RFC3339(),
			describeKey(w.Key, tables...))
		s.Field("the moment before", "%s", w.Commit-1)
	}
	var total cluster.Bucket
	for _, b := range h.Buckets {
		total.Puts, total.Deletes = total.Puts+b.Puts, total.Deletes+b.Deletes
	}
	if h.Period != nil && len(h.Transactions) > 0 {
		addPeriod(d.Section("Transactions by time"), h.Period, tables)
	}
	if total.Puts+total.Deletes == 0 {
		result := nameSelection(tables, flags) + " have no commit of this time"
		if h.Period != nil && len(h.Transactions) > 0 {
			result = "only the related tables have commits of this time"
		}
		d.Verdict(term.Note, "Result: %s.", result)
		return d
	}
	d.IfRoom(1).Section("Rows by time").Fit(func(d *term.Doc, room int) {
		bucketsPerBar := 1 + (term.Roomy-room+1)/2 // from 1 to 3, as the screen gets fuller
		addHistogram(d, mergeBuckets(h.Buckets, bucketsPerBar))
	})
	if len(h.Largest) > 0 {
		sorted := slices.SortedStableFunc(slices.Values(h.Largest), largerFirst)
		addTransactionTable(d.Section("Transactions with the most rows"), sorted, tables)
		back := " (to revert it, add --format sql)"
		if tables == nil || hasOnlyOtherKeys(sorted[0]) {
			back = ""
		}
		Steps(d.Section("Next"), hint.Say("see what the largest transaction changed%s: %s", back,
			withFlags(hint.Say("`diff --transaction %s %D`", sorted[0].Commit, dirs),
				flagsForDiff(flags))))
	}
	d.Gap()
	d.Verdict(term.Note, "Result: %s written, %d deleted.",
		humanize.Plural(total.Puts, "row", "rows"), total.Deletes)
	return d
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
const otherKeysID = 0

func hasOnlyOtherKeys(t cluster.Transaction) bool {
	return slices.Equal(t.Tables, []int64{otherKeysID})
}

// addPeriod lists all transactions. tables includes the related ones.
func addPeriod(d *term.Doc, p *explain.Period, tables []*export.Table) {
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
	return cmp.Or(cmp.Compare(b.Puts+b.Deletes, a.Puts+a.Deletes), cmp.Compare(b.Bytes, a.Bytes))
}

// mergeBuckets sums up each n buckets in one.
func mergeBuckets(buckets []cluster.Bucket, n int) (out []cluster.Bucket) {
	for part := range slices.Chunk(buckets, n) {
		sum := cluster.Bucket{From: part[0].From}
		for _, b := range part {
			sum.Puts, sum.Deletes = sum.Puts+b.Puts, sum.Deletes+b.Deletes
			sum.Bytes += b.Bytes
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
		top = max(top, b.Puts+b.Deletes)
	}
	t := d.Table("from", "written", "deleted", "size", "").Right(1, 2, 3)
	last := -1 // the last bucket with rows
	for i, b := range buckets {
		rows := b.Puts + b.Deletes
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
	names := map[int64]string{otherKeysID: "other keys"}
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

// notForDiff are the flags of history that the suggested diff does not need, or gets from Spell.
var notForDiff = append(kinds.Flags(), "without", "rsh", "remote-path",
	"since", "until", "table", "quiet", "verbose", "json", "progress", "log-file")

// flagsForDiff returns the other flags that the operator has typed. It hides the command that
// prints the master key, because people share the output.
func flagsForDiff(flags *pflag.FlagSet) (out []hint.Arg) {
	flags.Visit(func(f *pflag.Flag) {
		values := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		switch {
		case slices.Contains(notForDiff, f.Name):
			return
		case f.Name == "master-key-command":
			values = []string{"…"}
		}
		for _, v := range values {
			out = append(out, hint.Arg{Text: "--" + f.Name + "=" + v, Kind: hint.Value})
		}
	})
	return out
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

// withFlags puts flags after the name of a command. The text has that command only.
func withFlags(command hint.Message, flags []hint.Arg) hint.Message {
	return hint.Message{{Command: slices.Insert(command[0].Command, 1, flags...)}}
}

// HistoryOutput is the result of history, and its form in JSON.
type HistoryOutput struct {
	*cluster.History
	*explain.Period // nil without --verbose
	export.Completeness
}
