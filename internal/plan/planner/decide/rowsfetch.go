package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file gets the rows with which a kept replica fills its gaps. That takes two rounds of
// questions. First, the store of the kept replica sends checksums ("sums") of its rows. Then each
// source replica gets these sums, and sends its rows where they differ. A join that takes rows only
// from raft logs (onlyLogs) skips the first round.
//
// A source that lags has a backlog: the log entries that it lacks. The planner gets them from
// another store, and sends them with the question. The source answers as if it had applied them.
//
// The result also says where each replica is intact: it has no gap there, and all log entries. A
// record that an intact replica lacks was deleted, and not lost. A report.Intact says this for one
// span, with one flag for the write column family and one for the locks.

// rowFetch is the state of one call of joinRows.
type rowFetch struct {
	*rowJoin
	planner *changePlanner
	query   report.DiffQuery // the part of the second question that all sources share
	// name is part of each question's id. It has a hash of the query, so an answer to another query
	// never counts.
	name string

	// These say where each replica is intact by itself. sourceIntact has the order of sources.
	keptIntact   intactSpans
	sourceIntact []intactSpans
}

// joinRows returns the rows that a kept replica takes from others; nil if there are none. If
// answers are missing, it sets join.awaitsAnswers, and the result is incomplete.
func (cp *changePlanner) joinRows(region uint64, join *rowJoin) *report.JoinRows {
	if join == nil {
		return nil
	}
	safePoint := mvcc.MaxTS // if it is unknown, GC may have deleted versions of any time
	if ts, _, known := cp.SafePoint(); known {
		safePoint = ts
	}
	// Up to the time resolved, the stores send only the newest version of each row. Above it, they
	// send all. An open lock may need any commit record, a reader any version above the safe point,
	// and a rewind the version at T (LastTS).
	resolved := min(cp.locksResolved(), safePoint, cp.LastTS())
	fetch := startRowFetch(cp, region, join, resolved)
	if !join.onlyLogs {
		answer := fetch.askSums()
		if answer == nil || fetch.sourceAwaitsEntries() {
			join.awaitsAnswers = true
			return nil
		}
		fetch.query.Spans, fetch.query.Sums = nil, answer.Sums // each sum has its span
		fetch.query.Runs = answer.Runs
	}
	rows := slices.DeleteFunc(fetch.collectRows(), rowsChangeNothing)
	if len(rows) == 0 {
		return nil
	}
	slices.SortStableFunc(rows, func(a, b report.Rows) int {
		return cmp.Or(cmp.Compare(string(a.Start), string(b.Start)),
			cmp.Compare(a.StoreID, b.StoreID))
	})
	if !join.onlyLogs && !join.awaitsAnswers {
		cp.effects.OutdatedRows = append(cp.effects.OutdatedRows, fetch.findOutdatedRows(rows)...)
	}
	return &report.JoinRows{SafePoint: safePoint, Resolved: resolved, Rows: rows}
}

// startRowFetch finds where each replica is intact, and cuts the spans of the query at the borders.
func startRowFetch(cp *changePlanner, region uint64, join *rowJoin, resolved mvcc.TS) *rowFetch {
	f := &rowFetch{rowJoin: join, planner: cp, query: report.DiffQuery{Resolved: resolved}}
	if join.onlyLogs {
		f.sourceIntact = make([]intactSpans, len(join.sources))
		f.query.Spans = join.spans
	} else {
		f.keptIntact, f.sourceIntact = cp.findIntactSpans(join)
		f.query.Spans = cutAtBorders(join.spans,
			append([]intactSpans{f.keptIntact}, f.sourceIntact...))
	}
	hash := replicastate.FingerprintOf(fmt.Appendf(nil, "%t %d %x", join.onlyLogs, resolved,
		f.query.Spans))
	f.name = fmt.Sprintf("%d-%d-%s", region, join.kept.StoreID, hash)
	return f
}

// askSums returns the sums of the kept replica. If its store has not answered yet, it adds the
// question to the plan, and returns nil.
func (f *rowFetch) askSums() *report.RowSums {
	q := report.AskSums.Pose("sums-"+f.name, []uint64{f.kept.StoreID},
		"which rows the kept copy has",
		report.SumsQuery{RegionID: f.kept.RegionID, Spans: f.query.Spans,
			Resolved: f.query.Resolved})
	answer := report.AskSums.Value(f.planner.Answer(q.ID, f.kept.StoreID))
	if answer == nil {
		f.planner.notes.Questions[q.ID] = q
	}
	return answer
}

// sourceAwaitsEntries tells whether a source needs log entries that another store has yet to send.
func (f *rowFetch) sourceAwaitsEntries() bool {
	return slices.ContainsFunc(f.sourceIntact,
		func(s intactSpans) bool { return s.backlog.awaitsEntries })
}

// collectRows asks each source for the rows that differ, and returns those that have come. Each
// span of rows says whether its source and the kept replica are intact there.
func (f *rowFetch) collectRows() (rows []report.Rows) {
	var answered []sourceDiff
	for i, source := range f.sources {
		intact := f.sourceIntact[i]
		answer := f.askRows(source, intact.backlog.entries)
		if answer == nil {
			f.awaitsAnswers = true
			continue
		}
		diff := sourceDiff{intact: intact, differsAt: map[string]bool{}}
		for _, r := range answer.Rows {
			diff.differsAt[string(r.Start)] = true
			r.IntactIn = intact.at(r.Span)
			r.Intact = r.IntactIn.All() // in both column families
			rows = append(rows, r)
			f.planner.noteRowsFromLagging(f.rowJoin, i, r)
		}
		answered = append(answered, diff)
	}
	confirmed := f.confirmKept(answered)
	for i := range rows {
		rows[i].KeptIntactIn = confirmed[string(rows[i].Start)]
	}
	return rows
}

// sourceDiff says where one source is intact, and where it differs from the kept replica.
type sourceDiff struct {
	intact    intactSpans
	differsAt map[string]bool // by the start key of a sum
}

// confirmKept returns, by the start key of each sum, in which column families the kept replica is
// intact. It is so by itself, or because it has the same sum as a source that is intact.
func (f *rowFetch) confirmKept(sources []sourceDiff) map[string]report.Intact {
	confirmed := map[string]report.Intact{}
	for _, sum := range f.query.Sums {
		confirmed[string(sum.Start)] = f.keptIntact.at(sum.Span)
	}
	for _, source := range sources {
		for _, sum := range f.query.Sums {
			if start := string(sum.Start); !source.differsAt[start] {
				confirmed[start] = confirmed[start].Or(source.intact.at(sum.Span))
			}
		}
	}
	return confirmed
}

// askRows returns the differing rows of a source, once it has caught up with missingEntries. If its
// store has not answered yet, it adds the question to the plan, and returns nil.
func (f *rowFetch) askRows(source *report.PeerReport,
	missingEntries [][]byte) *report.DifferingRows {
	q := f.query
	q.RegionID, q.Entries = source.RegionID, missingEntries
	q.Void = f.planner.replicas.voidEntries(source) // log entries that never took effect
	kind := report.AskRows
	if len(q.Entries) > 0 {
		kind = report.AskRowsAfter
	}
	id := fmt.Sprintf("rows-%s-%d-%d", f.name, source.StoreID, source.RegionID)
	if len(q.Void)+len(q.Entries) > 0 {
		id += "-" + replicastate.FingerprintOf(fmt.Append(nil, q.Void, len(q.Entries))).String()
	}
	answer := kind.Value(f.planner.Answer(id, source.StoreID))
	if answer == nil {
		f.planner.notes.Questions[id] = kind.Pose(id, []uint64{source.StoreID},
			"rows that the kept copy may be missing", q)
	}
	return answer
}

// noteRowsFromLagging notes the rows of source i if that replica lacks log entries, and GC may have
// thinned it (thinned.go). The missing entries may have deleted these rows. After GC, nothing shows
// that, so checkGC reports the keys as a possible loss.
func (cp *changePlanner) noteRowsFromLagging(join *rowJoin, i int, rows report.Rows) {
	if len(rows.Records) == 0 || !isThinned(join.sources[i]) {
		return
	}
	if join.onlyLogs || !anyCovers(join.upToDateSpans[i], rows.Span) {
		cp.effects.FromLagging = append(cp.effects.FromLagging, rows.Span)
	}
}

// rowsChangeNothing tells whether the kept replica is intact at these rows, or the source has no
// record and cannot prove a deletion.
func rowsChangeNothing(r report.Rows) bool {
	tellsNothing := len(r.Records) == 0 && !r.IntactIn.Any()
	return r.KeptIntactIn.All() || tellsNothing
}

// locksResolved returns a time before which no lock on the stores is open; 0 if no such time is
// certain. GC resolves old locks, and PD knows up to when. But a store may have missed the entries
// that did so. So PD's time counts only if no store is lost, and each store has a later commit.
func (cp *changePlanner) locksResolved() (ts mvcc.TS) {
	for _, p := range cp.Reports.PD {
		ts = max(ts, p.LocksResolved)
	}
	behind := func(s *report.StoreReport) bool { return s.NewestCommit <= ts }
	if len(cp.Opt.FailedStores) > 0 || slices.ContainsFunc(cp.Reports.Stores, behind) {
		return 0
	}
	return ts
}
