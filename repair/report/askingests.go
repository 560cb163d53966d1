package report

import (
	"context"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

var _ = Define(plan.AskIngests, (*collector).findIngests)

// findIngests returns the SSTs, and the log entries of q.Regions, that show an ingest after q.At.
// Ingested rows can have older timestamps, so a rewind to that time may keep them.
func (c *collector) findIngests(ctx context.Context, q plan.IngestsQuery) (a plan.Ingests,
	err error) {
	if a.SSTs, err = c.lateSSTs(ctx, q.At); err != nil {
		return a, err
	}
	for _, id := range q.Regions {
		if r, ok := c.s.Region(id); ok && r.Live() {
			found, err := c.lateIngests(r, q.At, a.SSTs)
			a.Logged = append(a.Logged, found...)
			if base.IgnoreUnreadable(err) != nil {
				return a, err
			}
		}
	}
	return a, nil
}

// lateIngests returns the ingests in a region's raft log that came after the time at. An entry has
// no time of its own, so one of three signs must show that.
//
// An earlier request in the log has written a timestamp after at. Or the ingest is applied, and its
// keys touch late, the result of lateSSTs. Or it is unapplied, and its file in import/ is newer
// than at.
func (c *collector) lateIngests(r scan.Region, at mvcc.TS, late []plan.Span) (
	found []plan.LoggedIngest, err error) {
	raft, _, err := c.raftState(r.ID)
	if err != nil {
		return nil, err
	}
	d := raftstate.Derive(raft, r.Apply)
	logIsLate := false // an entry so far has written a timestamp after at
	const lowestIndex = 1
	err = raftlog.Readable(c.s.Raft, r.ID, lowestIndex, raftlog.After(d.Last), c.s.Met,
		func(e raftstate.Entry) error {
			cmd, _ := raftstate.Decode(e) // the report calls it opaque
			for _, q := range cmd.Requests {
				if q.Op != raftstate.OpIngest || q.SST == nil || q.SST.CF != scan.CFWrite {
					logIsLate = logIsLate || stampOf(q) > at
					continue
				}
				x := plan.LoggedIngest{Span: ingestSpan(q.SST, &r.State.Region), RegionID: r.ID}
				// The SST of an applied ingest is in the database. That of an unapplied one is
				// still in import/.
				fileIsLate := plan.Touches(late, x.Span)
				if e.Index > d.Applied {
					x.Index, fileIsLate = e.Index, replay.ImportTime(c.s, q.SST).After(at.Time())
				}
				if logIsLate || fileIsLate {
					found = append(found, x)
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

// ingestSpan returns the keys that an ingest states. Its end key is included. TiKV hardly looks at
// these keys, so some clients encode them and others do not.
func ingestSpan(m *raftstate.SST, r *raftstate.Region) plan.Span {
	user := func(key []byte) []byte {
		if decoded, _, err := mvcc.DecodeBytes(key); err == nil {
			return decoded
		}
		return key
	}
	s := plan.SpanOfRows(user(m.Start), user(m.End))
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
func (c *collector) lateSSTs(ctx context.Context, at mvcc.TS) ([]plan.Span, error) {
	bounds, err := c.s.TimeBounds(scan.CFWrite)
	if bounds == nil { // otherwise the error is of lost SSTs, which the report names
		return nil, base.IgnoreUnreadable(err)
	}
	var spans []plan.Span
	second := uint64(at.Time().Unix())
	for _, f := range c.s.DB.CF(scan.CFWrite).Files() {
		b := bounds.Of(f.Number)
		hasNewerVersion := b.Trust && b.Max > at
		if f.OldestAncesterTime <= second || hasNewerVersion {
			continue
		}
		late, err := c.isIngestedAfter(f, second)
		if base.IgnoreUnreadable(err) != nil {
			return nil, err
		}
		if err := context.Cause(ctx); err != nil {
			return nil, err
		}
		first, firstErr := decodeDataKey(f.Smallest.User)
		last, lastErr := decodeDataKey(f.Largest.User)
		if late && firstErr == nil && lastErr == nil {
			spans = append(spans, plan.SpanOfRows(first, last))
		}
	}
	return plan.Union(spans), nil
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
	t, done, err := c.s.DB.CF(scan.CFWrite).Table(f.FileMeta)
	if err != nil {
		return false, err
	}
	p := t.Props()
	compacted := p.OldestKeyTime == 0 && p.FileCreationTime != 0 && f.Level == manifest.NumLevels-1
	ingested := p.ExternalVersion != 0
	compactedLate := compacted && p.CreationTime > second
	return ingested || compactedLate, done()
}
