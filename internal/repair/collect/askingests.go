package collect

import (
	"context"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// A rewind deletes versions by their timestamps. But a restore or an import ingests ready-made
// SSTs, whose timestamps can be much older than the ingest. For example, a restore at 12:00 brings
// rows that were committed at 9:00. A rewind to 11:00 keeps these rows, although the cluster did
// not have them then. This file finds such "late" ingests.

// Register findIngests as the function that answers the planner's question.
var _ = define(report.AskIngests, (*collector).findIngests)

// findIngests returns the evidence of ingests after q.At. It searches the SSTs of the entire store,
// and the raft logs of q.Regions. It skips the files that it cannot read.
func (c *collector) findIngests(ctx context.Context, q report.IngestsQuery) (a report.Ingests,
	err error) {
	if a.SSTs, err = c.lateSSTs(ctx, q.At); err != nil {
		return a, err
	}
	for _, id := range q.Regions {
		if r, ok := c.store.Region(id); ok && r.Live() {
			found, err := c.lateIngests(r, q.At, a.SSTs)
			a.Logged = append(a.Logged, found...)
			if errs.IgnoreUnreadable(err) != nil {
				return a, err
			}
		}
	}
	return a, nil
}

// lateIngests returns the ingests into the write column family that a region has logged after the
// time at. late is the result of lateSSTs. A log entry has no time of its own, so an ingest counts
// as late in any of these cases:
//   - An earlier request in the log has written a timestamp after at.
//   - The ingest is applied, and its keys overlap a span of late.
//   - The ingest is unapplied, and its file in import/ is newer than at.
func (c *collector) lateIngests(r scan.Region, at mvcc.TS, late []keyrange.Span) (
	found []report.LoggedIngest, err error) {
	raft, _, err := c.raftState(r.ID)
	if err != nil {
		return nil, err
	}
	indexes := raftstate.Derive(raft, r.Apply)
	logIsLate := false // an entry so far has written a timestamp after at
	const lowestIndex = 1
	noteDamage := c.store.Met // gets the error of each unreadable entry
	err = raftlog.Readable(c.store.Raft, r.ID, lowestIndex, raftlog.After(indexes.Last), noteDamage,
		func(e raftstate.Entry) error {
			// The report of the region already lists an entry that does not decode.
			cmd, _ := raftstate.Decode(e)
			for _, req := range cmd.Requests {
				if req.Op != raftstate.OpIngest || req.SST == nil || req.SST.CF != scan.CFWrite {
					logIsLate = logIsLate || stampOf(req) > at
					continue
				}
				ingest := report.LoggedIngest{Span: ingestSpan(req.SST, &r.State.Region),
					RegionID: r.ID}
				// The SST of an applied ingest is in the database. That of an unapplied one is
				// still in import/.
				fileIsLate := keyrange.Touches(late, ingest.Span)
				if e.Index > indexes.Applied {
					ingest.Index = e.Index
					fileIsLate = replay.ImportTime(c.store, req.SST).After(at.Time())
				}
				if logIsLate || fileIsLate {
					found = append(found, ingest)
				}
			}
			return nil
		})
	return found, err
}

// stampOf returns the commit_ts or the start_ts that a request writes; 0 if it has none.
func stampOf(q raftstate.Request) (ts mvcc.TS) {
	switch {
	case q.Op != raftstate.OpPut:
		return 0
	case q.CF == scan.CFWrite:
		_, ts, _ = mvcc.SplitLogKey(q.Key)
	case q.CF == scan.CFLock:
		l, _ := mvcc.ParseLock(q.Value)
		ts = l.StartTS
	}
	return ts
}

// ingestSpan returns the key range in the metadata of an ingested SST. m.End is inclusive. A
// missing bound is taken from the region r. TiKV hardly looks at these keys, so some clients encode
// them and others do not. ingestSpan accepts both forms.
func ingestSpan(m *raftstate.SST, r *raftstate.Region) keyrange.Span {
	user := func(key []byte) []byte {
		if decoded, _, err := mvcc.DecodeBytes(key); err == nil {
			return decoded
		}
		return key
	}
	s := keyrange.SpanOfRows(user(m.Start), user(m.End))
	if len(m.Start) == 0 {
		s.Start = r.StartKey
	}
	if len(m.End) == 0 {
		s.End = r.EndKey
	}
	return s
}

// lateSSTs returns the key ranges of the SSTs that were ingested after the time at. It leaves out
// an SST whose properties show a version newer than at: the search is for rows that look older than
// they are.
func (c *collector) lateSSTs(ctx context.Context, at mvcc.TS) ([]keyrange.Span, error) {
	bounds, err := c.store.TimeBounds(scan.CFWrite)
	if bounds == nil { // otherwise err is about lost SSTs, which the report names
		return nil, errs.IgnoreUnreadable(err)
	}
	var spans []keyrange.Span
	unixSeconds := uint64(at.Time().Unix())
	for _, f := range c.store.DB.CF(scan.CFWrite).Files() {
		// b is the range of the SST's timestamps. It is valid only if Trust is set.
		b := bounds.Of(f.Number)
		hasNewerVersion := b.Trust && b.Max > at
		if f.OldestAncesterTime <= unixSeconds || hasNewerVersion {
			continue
		}
		late, err := c.isIngestedAfter(f, unixSeconds)
		if errs.IgnoreUnreadable(err) != nil {
			return nil, err
		}
		if err := context.Cause(ctx); err != nil {
			return nil, err
		}
		first, firstErr := decodeDataKey(f.Smallest.User)
		last, lastErr := decodeDataKey(f.Largest.User)
		if late && firstErr == nil && lastErr == nil {
			spans = append(spans, keyrange.SpanOfRows(first, last))
		}
	}
	return keyrange.Union(spans), nil
}

// decodeDataKey returns the user key in a database key, which has a prefix of one byte.
func decodeDataKey(key []byte) ([]byte, error) {
	if len(key) > 0 {
		key = key[1:]
	}
	user, _, err := mvcc.DecodeBytes(key)
	return user, err
}

// isIngestedAfter tells whether an SST came by an ingest after the Unix time second. The caller has
// checked that the oldest ancestor of the file is newer than that.
//
// An ingested file has the property ExternalVersion. But RocksDB often compacts such a file on the
// last level at once, and the result lacks the property. So the output of a compaction on that
// level counts, too, if its CreationTime is after second.
func (c *collector) isIngestedAfter(f rocks.LevelFile, second uint64) (bool, error) {
	t, done, err := c.store.DB.CF(scan.CFWrite).Table(f.FileMeta)
	if err != nil {
		return false, err
	}
	p := t.Props()
	// Only a compaction sets FileCreationTime without OldestKeyTime. A normal flush sets both, and
	// the flush of recovered write-ahead logs sets no FileCreationTime.
	compacted := p.OldestKeyTime == 0 && p.FileCreationTime != 0 && f.Level == manifest.NumLevels-1
	ingested := p.ExternalVersion != 0
	compactedLate := compacted && p.CreationTime > second
	return ingested || compactedLate, done()
}
