package decide

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// A replica with a gap takes the rows that any other replica has there. If that source is outdated,
// a log entry that it has missed may have deleted such a row. The deletion may have been in the
// gap, or GC has removed it long ago. Nobody can tell these rows from lost ones, so the plan counts
// them.

// OutdatedRow is a row that only an outdated replica has.
type OutdatedRow struct {
	Key   []byte // as in a region's range
	Store uint64
}

// findOutdatedRows returns the rows that only outdated sources have sent. For that, it asks the
// kept replica which rows it has in their spans. sent must be sorted.
func (f *rowFetch) findOutdatedRows(sent []report.Rows) (found []OutdatedRow) {
	isHeld := map[string]bool{} // the kept replica or a current source has a version of the key
	hold := func(key []byte, _ bool) { isHeld[string(key)] = true }
	var outdated []report.Rows
	var spans []keyrange.Span
	for _, rows := range sent {
		if !f.isFromOutdated(rows) {
			eachNewestVersion(rows, mvcc.MaxTS, hold)
		} else if len(rows.Records) > 0 && !hasIntactWrites(sent, rows) {
			outdated, spans = append(outdated, rows), append(spans, rows.Span)
		}
	}
	if len(outdated) == 0 {
		return nil
	}
	for _, rows := range f.askKeptRows(keyrange.Union(spans)) {
		eachNewestVersion(rows, mvcc.MaxTS, hold)
	}
	if f.awaitsAnswers {
		return nil
	}
	for _, rows := range outdated {
		eachNewestVersion(rows, f.planner.LastTS(), func(key []byte, isPut bool) {
			user, _ := mvcc.UserKey(key)
			if isPut && !isHeld[string(key)] && mvcc.DescribeUserKey(user).Kind != mvcc.KeyIndex {
				found = append(found, OutdatedRow{key[1:], rows.StoreID})
			}
			isHeld[string(key)] = true // count the row only once
		})
	}
	return found
}

// isFromOutdated tells whether the sender of some rows lacks log entries that the kept replica has.
func (f *rowFetch) isFromOutdated(rows report.Rows) bool {
	for i, source := range f.sources {
		_, overlaps := rows.Cut(source.Region.StartKey, source.Region.EndKey)
		if source.StoreID != rows.StoreID || !overlaps {
			continue
		}
		end, _ := source.LogEnd()
		lags := source.Region.Epoch.Version < f.kept.Region.Epoch.Version ||
			source.RegionID == f.kept.RegionID && end < f.afterLog.Index
		return lags && !anyCovers(f.upToDateSpans[i], rows.Span)
	}
	return false
}

// hasIntactWrites tells whether any replica has all write records in the span of some rows. The
// join then knows which rows were deleted.
func hasIntactWrites(sent []report.Rows, rows report.Rows) bool {
	i, _ := slices.BinarySearchFunc(sent, rows.Start, func(r report.Rows, start raftstate.Key) int {
		return bytes.Compare(r.Start, start)
	})
	for ; i < len(sent) && bytes.Equal(sent[i].Start, rows.Start); i++ {
		if sent[i].IntactIn.Writes {
			return true
		}
	}
	return rows.KeptIntactIn.Writes
}

// askKeptRows returns the rows of the kept replica in some spans. If its store has not answered
// yet, it sets f.awaitsAnswers.
func (f *rowFetch) askKeptRows(spans []keyrange.Span) []report.Rows {
	q := report.DiffQuery{RegionID: f.kept.RegionID, Resolved: f.query.Resolved,
		Void: f.planner.replicas.voidEntries(f.kept)}
	for _, span := range spans {
		q.Sums = append(q.Sums, report.RowSum{Span: span}) // no rows have this sum, so all are sent
	}
	// Stored answers have this id, so it does not follow the fields of DiffQuery.
	text := fmt.Appendf(nil, "{%v [] %v %v %v []}", q.RegionID, q.Resolved, q.Sums, q.Void)
	id := fmt.Sprintf("kept-rows-%s-%s", f.name, replicastate.FingerprintOf(text))
	answer := report.AskRows.Value(f.planner.Answer(id, f.kept.StoreID))
	if answer == nil {
		f.planner.notes.Questions[id] = report.AskRows.Pose(id, []uint64{f.kept.StoreID},
			"which rows of an outdated replica the kept one has", q)
		f.awaitsAnswers = true
		return nil
	}
	return answer.Rows
}

// eachNewestVersion calls fn for each key that has a Put or a Delete up to a time. key has no
// timestamp. The records of a key are in the order of the database, the newest first.
func eachNewestVersion(rows report.Rows, until mvcc.TS, fn func(key []byte, isPut bool)) {
	var last []byte
	for _, r := range rows.Records {
		key, commit, _ := mvcc.SplitKey(r.Key)
		if r.CF != report.CFWrite || commit > until || bytes.Equal(key, last) {
			continue
		}
		w, err := mvcc.PeekWrite(r.Value)
		if err == nil && (w.Type == mvcc.WritePut || w.Type == mvcc.WriteDelete) {
			last = key
			fn(key, w.Type == mvcc.WritePut)
		}
	}
}
