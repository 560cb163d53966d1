package render

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Without --verbose, inspect prints this much about several stores.
const (
	inspectedShown  = 16
	exceptionsShown = 4
)

// InspectDoc is the output of inspect. It has all details of a single store, or of PD alone. For
// several stores, or a store with PD, it has an overview, which --verbose replaces by the details.
func InspectDoc(stores []*describe.Inspection, pds []*describe.PD, running *RunningPD) *term.Doc {
	d := new(term.Doc)
	full := d
	hasStoreAndPD := len(stores) > 0 && (len(pds) > 0 || running != nil)
	if len(stores) > 1 || hasStoreAndPD {
		addOverview(d.Brief(), stores, pds)
		full = d.Verbose()
	}
	for _, s := range stores {
		full.Gap()
		addStoreFields(full, s)
	}
	for _, p := range pds {
		for _, facts := range p.Facts() {
			full.Gap()
			full.Fit(func(d *term.Doc, room int) { addPDFields(d, facts, room) })
		}
	}
	if running != nil {
		d.Gap()
		running.addTo(d, len(stores) > 0)
	}
	return d
}

// addPDFields adds the facts of PD. room is a level of detail, which Doc.Fit lowers from
// term.Roomy until the output fits on the screen. Below Roomy, the minor facts are only named in
// a last line, and the list of stores may be shortened.
func addPDFields(d *term.Doc, facts []describe.Fact, room int) {
	var omitted []string
	for len(facts) > 0 {
		n := firstPartLen(facts)
		part := facts[:n]
		facts = facts[n:]
		field := func(d *term.Doc, i int) {
			d.Field(part[i].Name, "%s", part[i].Value)
			if part[i].Source != "" {
				d.Verbose().Field("", "from %s", part[i].Source)
			}
		}
		switch {
		case room < term.Roomy && part[0].Minor:
			omitted = append(omitted, part[0].Name)
		case part[0].Store:
			d.List(n, term.Lines, field)
		default:
			for i := range part {
				field(d, i)
			}
		}
	}
	if len(omitted) > 0 {
		d.Line("--verbose adds: %s", strings.Join(slices.Compact(omitted), ", "))
	}
}

// firstPartLen counts the first facts that belong together: one fact with its further lines, or all
// stores. facts must not be empty.
func firstPartLen(facts []describe.Fact) int {
	for n := 1; n < len(facts); n++ {
		isFurtherLine := facts[n].Name == ""
		isFurtherStore := facts[0].Store && facts[n].Store
		if !isFurtherLine && !isFurtherStore {
			return n
		}
	}
	return len(facts)
}

// These constants tell the function exceptions how to show the problems of write-ahead logs.
const countWALProblems, listWALProblems = false, true

// addOverview adds the first problems and warnings of all directories, and a table with one row for
// each store.
func addOverview(d *term.Doc, stores []*describe.Inspection, pds []*describe.PD) {
	var clusters []uint64
	var urgent, warnings []string
	for _, s := range stores {
		clusters = append(clusters, s.ClusterID)
		for _, f := range exceptions(s, countWALProblems) {
			urgent = append(urgent, fmt.Sprintf("store %d, %s: %s", s.StoreID, f.Name, f.Value))
		}
		for _, w := range s.Warnings {
			warnings = append(warnings, "warning: "+w)
		}
	}
	for _, p := range pds {
		clusters = append(clusters, p.Evidence.ClusterID)
		for _, w := range p.Warnings() {
			urgent = append(urgent, "PD, warning: "+w)
		}
	}
	clusters = slices.Compact(slices.Sorted(slices.Values(clusters)))
	of := "cluster"
	if len(clusters) > 1 {
		of = "different clusters:"
	}
	d.Title("%s of %s %s", humanize.Plural(len(stores), "store", "stores"), of,
		humanize.IDs(clusters))
	d.Gap()
	SomeLines(d, exceptionsShown, append(urgent, warnings...))
	d.Gap()
	t := d.Table("directory", "store", "regions", "SSTs", "size", "locks", "newest commit").
		Right(1, 2, 3, 4, 5)
	t.Limit = inspectedShown
	for _, s := range stores {
		files, bytes := 0, uint64(s.KV.WAL.Bytes)
		for _, cf := range s.KV.CFs {
			files, bytes = files+cf.Files, bytes+cf.Bytes
		}
		if s.Titan != nil {
			bytes += s.Titan.Bytes
		}
		t.Add(s.Dir, s.StoreID, s.Regions.Total-s.Regions.ByState["Tombstone"], files,
			size(bytes), s.Locks.Keys, cmp.Or(s.NewestTime, "none"))
	}
	d.Gap()
	for _, p := range pds {
		d.Line("PD knows %s. For its details: `inspect %D`",
			humanize.Plural(len(p.Evidence.Stores), "store", "stores"), p.Evidence.Dirs)
	}
	d.Line("--verbose prints all about each directory.")
}

// exceptions returns the facts that keep a store from starting, or make the output incomplete.
func exceptions(s *describe.Inspection, verbose bool) (out []describe.Fact) {
	add := func(name, format string, args ...any) {
		out = append(out, describe.Fact{Name: name, Value: fmt.Sprintf(format, args...)})
	}
	for _, u := range s.Unreadable {
		add("unreadable", "%s", u)
	}
	for _, db := range []*describe.Database{&s.KV, s.Raft.DB} {
		switch {
		case db == nil || len(db.WAL.Problems) == 0:
		case verbose:
			for _, p := range db.WAL.Problems {
				add("WAL problem", "%s", p)
			}
		default:
			add("WAL problem", "%s: the store may be missing recent writes; --verbose lists all",
				humanize.Plural(len(db.WAL.Problems), "damaged place", "damaged places"))
		}
	}
	if m := s.PanicMark; m != nil && m.PlanID != "" {
		add("fenced", "by plan %s: TiKV does not start", m.PlanID)
	} else if m != nil {
		add("panic mark", "%q: TiKV does not start while panic_mark_file exists", m.Text)
	}
	if s.Migrating != "" {
		add("migrating", "between raft stores: %q", s.Migrating)
	}
	return out
}

func addStoreFields(d *term.Doc, s *describe.Inspection) {
	d.Field("directory", "%s", s.Dir)
	d.Field("cluster, store", "%d, %d", s.ClusterID, s.StoreID)
	for _, f := range exceptions(s, countWALProblems) {
		d.Brief().Field(f.Name, "%s", f.Value)
	}
	for _, f := range exceptions(s, listWALProblems) {
		d.Verbose().Field(f.Name, "%s", f.Value)
	}
	for _, w := range s.Warnings {
		d.Field("warning", "%s", w)
	}
	api := s.APIVersion
	if s.RawData != scan.RawNone {
		api += ", raw data " + s.RawData.String()
	}
	d.Field("API version", "%s", api)
	d.Field("RocksDB", "%s (TiKV %s; %s)", cmp.Or(s.Line.Version, s.Line.Dialect, "unknown"),
		cmp.Or(s.Line.TiKV, "unknown"), s.Line.Evidence)
	addDatabaseFields(d, "key-value db", s.KV)
	d.Field("raft store", "%s in %s: %s, %s", s.Raft.Kind, s.Raft.Dir,
		humanize.Plural(s.Raft.Regions, "region", "regions"),
		humanize.Plural(s.Raft.Entries, "entry", "entries"))
	if m := s.Raft.RecoveryMode; m != "" {
		d.Field("recovery mode", "%s (raft-engine.recovery-mode)", m)
	}
	if s.Raft.DB != nil {
		addDatabaseFields(d, "raft db", *s.Raft.DB)
	}
	if t := s.Titan; t != nil {
		d.Field("Titan", "%s, %s in %s", humanize.Plural(t.Files, "blob file", "blob files"),
			size(t.Bytes), t.Dir)
	}
	d.Field("regions", "%s", regionCounts(s.Regions))
	d.Field("newest commit", "%s", stampText(s.Newest, s.NewestTime))
	addLockFields(d, s.Locks)
	for _, k := range s.UndoFiles {
		d.Field("repair", "%s, %s, begun %s, undo files of %s", k.PlanID, k.State, k.Started,
			size(k.Bytes))
	}
}

func addDatabaseFields(d *term.Doc, name string, db describe.Database) {
	log := "the WAL"
	if db.Tablets > 0 {
		log = "the raft log only"
		d.Field(name, "%s in %s", humanize.Plural(db.Tablets, "tablet", "tablets"), db.Dir)
	} else {
		d.Field(name, "%s, last sequence %d", db.Manifest, db.LastSeq)
	}
	for _, cf := range db.CFs {
		ssts := "no SST"
		if cf.Files > 0 {
			var levels []string
			for _, l := range cf.Levels {
				levels = append(levels, fmt.Sprintf("%d on L%d", l.Files, l.Level))
			}
			ssts = fmt.Sprintf("%s, %s (%s)", humanize.Plural(cf.Files, "SST", "SSTs"),
				size(cf.Bytes), strings.Join(levels, ", "))
		}
		d.Field("  "+cf.Name, "%s; %s in %s", ssts,
			humanize.Plural(cf.LogRecords, "record", "records"), log)
	}
	if db.Tablets > 0 {
		return
	}
	w, more := db.WAL, ""
	if w.Skipped > 0 {
		more += ", " + humanize.Plural(w.Skipped, "file", "files") + " obsolete"
	}
	if w.TornTail {
		more += ", incomplete end (normal after a kill)"
	}
	d.Field("  WAL", "%s, %s, %s to replay%s", humanize.Plural(w.Files, "file", "files"),
		size(w.Bytes), humanize.Plural(w.Records, "record", "records"), more)
}

// regionCounts returns the number of regions by state, and of those with unusual properties.
func regionCounts(r describe.RegionSummary) string {
	s := cmp.Or(formatCounts(r.ByState), "none")
	for _, x := range []struct {
		n    int
		what string
	}{{r.Joint, "in a joint configuration"}, {r.Learners, "with a learner here"},
		{r.Witnesses, "with a witness here"}, {r.Flashback, "in flashback"},
		{r.NoPeer, "without a peer on this store"}} {
		if x.n > 0 {
			s += fmt.Sprintf("; %d %s", x.n, x.what)
		}
	}
	return s
}

func addLockFields(d *term.Doc, l describe.LockSummary) {
	if l.Keys == 0 {
		d.Field("locks", "none")
		return
	}
	async := ""
	if l.AsyncCommit > 0 {
		async = fmt.Sprintf(" (%d async commit)", l.AsyncCommit)
	}
	d.Field("locks", "%s of %s: %s%s", humanize.Plural(l.Keys, "key", "keys"),
		humanize.Plural(l.Transactions, "transaction", "transactions"), formatCounts(l.ByType),
		async)
	d.Field("  oldest start", "%s = %s", l.Oldest, l.OldestTime)
	d.Field("  newest start", "%s = %s", l.Newest, l.NewestTime)
}

// formatCounts returns "3 a, 1 b", sorted by name.
func formatCounts[N int | uint64](m map[string]N) string {
	var parts []string
	for _, k := range slices.Sorted(maps.Keys(m)) {
		parts = append(parts, fmt.Sprintf("%d %s", m[k], k))
	}
	return strings.Join(parts, ", ")
}
