package rowrestore

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"hash"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file computes the checksums by which the planner tells whether two replicas have the same
// rows in some key ranges. Two harmless differences must not change a sum:
//   - One replica has applied fewer log entries. So each store reads its rows as if it had applied
//     its log up to the same index, q.Last.
//   - GC has deleted more old versions on one store. So ReplicaSums leaves such versions out.

var errIncomplete = errors.New("a value or a log entry is missing")

// ReplicaSums returns a sum for each span of a question, over the records that the replica has
// after the log entry q.Last. It returns nil if the replica lacks a value or a log entry.
func ReplicaSums(s *scan.Store, r scan.Region, q report.ReplicaQuery) ([]report.RowSum, error) {
	return nilIfIncomplete(spanSums(s, r, q, (*replicaSum).addRows))
}

// RecordSums is like ReplicaSums, but hashes every record of the data column families without
// applying the rules of MVCC. It is for replicas that may have RawKV data.
func RecordSums(s *scan.Store, r scan.Region, q report.ReplicaQuery) ([]report.RowSum, error) {
	return nilIfIncomplete(spanSums(s, r, q, (*replicaSum).addRecords))
}

// nilIfIncomplete turns errIncomplete into a result without sums.
func nilIfIncomplete(sums []report.RowSum, err error) ([]report.RowSum, error) {
	if errors.Is(err, errIncomplete) {
		return nil, nil
	}
	return sums, err
}

// spanSums reads the unapplied entries, and then hashes each span with add. q.Sources are the
// regions that merge into r on the way to q.Last. Their entries come before those of r.
func spanSums(s *scan.Store, r scan.Region, q report.ReplicaQuery,
	add func(*replicaSum, keyrange.Span) error) (out []report.RowSum, err error) {
	h := replicaSum{Hash: sha256.New(), s: s, q: q,
		log: &scan.LogOverlay{Spans: keyrange.Union(slices.Clone(q.Spans))}}
	for _, m := range q.Sources {
		if source, ok := s.Region(m.RegionID); ok && source.Live() {
			if err := h.readLog(source, m.Last); err != nil {
				return nil, err
			}
		}
	}
	if err := h.readLog(r, q.Last); err != nil {
		return nil, err
	}
	for _, span := range q.Spans {
		h.Reset()
		if err := add(&h, span); err != nil {
			return nil, err
		}
		out = append(out, report.RowSum{Span: span, Sum: replicastate.FingerprintOf(h.Sum(nil))})
	}
	return out, nil
}

// replicaSum hashes the records of one replica, span by span, so that the planner can tell whether
// two replicas are equal.
type replicaSum struct {
	hash.Hash
	s *scan.Store
	q report.ReplicaQuery
	// log has the writes of the unapplied entries, from readLog. They count as if they were
	// applied.
	log *scan.LogOverlay
	key []byte // of the current record
}

// readLog reads the unapplied entries up to last. The planner has checked that they only put and
// delete single records.
func (h *replicaSum) readLog(r scan.Region, last uint64) error {
	if r.Apply == nil {
		return errIncomplete
	} else if r.Apply.AppliedIndex >= last {
		return nil
	}
	missing := last - r.Apply.AppliedIndex
	first := h.log.Begin(r, r.Apply.AppliedIndex)
	err := h.s.Raft.Entries(r.ID, first, last+1,
		func(e raftstate.Entry) error {
			missing--
			if added := h.log.Add(e); !added {
				return errIncomplete
			}
			return nil
		})
	if err != nil {
		return err
	}
	if missing > 0 {
		return errIncomplete
	}
	return nil
}

func (h *replicaSum) addRecords(span keyrange.Span) (err error) {
	for _, cf := range Families {
		cfErr := h.each(cf, span, h.addRecord)
		err = cmp.Or(err, cfErr)
	}
	return err
}

// addRows hashes the locks and the write records of a span, with their values. q.Until leaves out
// the locks, and q.OnlyLocks the write records.
func (h *replicaSum) addRows(span keyrange.Span) error {
	if h.q.Until != 0 {
		return h.addWrites(span)
	}
	if err := h.each(scan.CFLock, span, h.addLock); err != nil || h.q.OnlyLocks {
		return err
	}
	return h.addWrites(span)
}

// each hashes the name of a column family as a separator. It then calls fn for each of its records
// in span, in key order, with the writes of h.log applied.
func (h *replicaSum) each(cf string, span keyrange.Span,
	fn func(*scan.Cursor, scan.Record) error) (err error) {
	in := scan.Selection{Log: h.log, NoVersions: cf == scan.CFLock, NoLocks: cf != scan.CFLock}
	in.Lower, in.Upper = scan.Bounds(span)
	if cf == scan.CFDefault {
		in.Raw = scan.RawV1 // takes each key as it is
	}
	h.add(nil, []byte(cf))
	c := h.s.NewCursor(context.Background(), in)
	for c.Next() {
		records := c.Versions
		if cf == scan.CFLock {
			records = slices.Values(c.Locks)
		}
		for record := range records {
			if err := fn(c, record); err != nil {
				_ = c.Close()
				return err
			}
		}
	}
	return c.Close()
}

func (h *replicaSum) addRecord(c *scan.Cursor, r scan.Record) error {
	value, err := c.RawValue(r)
	h.key = c.AppendKey(h.key[:0], r)
	h.add(h.key, value)
	return err
}

// addLock hashes a lock and, unless q.OnlyLocks is set, its long value. A lock that does not decode
// counts only with its bytes.
func (h *replicaSum) addLock(c *scan.Cursor, r scan.Record) error {
	h.add(c.Key, r.Value)
	if l, err := mvcc.ParseLock(r.Value); err == nil && l.NeedsDefault() && !h.q.OnlyLocks {
		return h.addValue(c, l.StartTS)
	}
	return nil
}

// addWrites hashes the write records of a span with their values, up to q.Until if that is set.
//
// The horizon is the later one of q.SafePoint and q.Since. All records after it count. Of the older
// records, only the Put that a reader finds at the horizon counts, because GC may have deleted the
// others. If q.Since is the later time, that Put counts only if no newer Put or Delete follows it.
//
// For example, a row has Puts at 10, 20 and 40. With the safe point 30, those at 20 and 40 count.
// With q.Since 30 and an earlier safe point, only that at 40 counts.
func (h *replicaSum) addWrites(span keyrange.Span) error {
	var row []byte
	// The records of a row come newest first. superseded is true once the row has had a Put or a
	// Delete. supersededAtHorizon is true once it has had one at or below the horizon.
	var superseded, supersededAtHorizon bool
	horizon := max(h.q.SafePoint, h.q.Since)
	return h.each(scan.CFWrite, span, func(c *scan.Cursor, r scan.Record) error {
		w, err := mvcc.ParseWrite(r.Value)
		// A malformed record always counts: its key has no timestamp, or its value does not decode.
		if !r.Stamped || err != nil {
			return h.addRecord(c, r)
		}
		if h.q.Until != 0 && r.TS > h.q.Until {
			return nil
		}
		if !bytes.Equal(c.Key, row) {
			row, superseded, supersededAtHorizon = append(row[:0], c.Key...), false, false
		}
		visibleAtHorizon := w.Type == mvcc.WritePut && !supersededAtHorizon
		replacedSince := superseded && h.q.Since > h.q.SafePoint
		oldPutCounts := visibleAtHorizon && !replacedSince
		counts := r.TS > horizon || oldPutCounts
		if (version{Type: w.Type}).changesRow() {
			superseded, supersededAtHorizon = true, r.TS <= horizon
		}
		if !counts {
			return nil
		}
		if err := h.addRecord(c, r); err != nil || !w.NeedsDefault() {
			return err
		}
		return h.addValue(c, w.StartTS)
	})
}

// addValue adds the value that a transaction has written to the current row.
func (h *replicaSum) addValue(c *scan.Cursor, start mvcc.TS) error {
	if h.q.NoValues {
		return nil
	}
	value, found, err := c.Value(start)
	if !found {
		return cmp.Or(err, errIncomplete)
	}
	h.add(nil, value)
	return err
}

// add hashes one record. The lengths come first, so that other records never give the same bytes.
func (h *replicaSum) add(key, value []byte) {
	h.Write(binary.AppendUvarint(binary.AppendUvarint(nil, uint64(len(key))), uint64(len(value))))
	h.Write(key)
	h.Write(value)
}
