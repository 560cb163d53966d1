package scan

import (
	"bytes"
	"slices"
	"sort"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Store.Collected tells whether GC may have deleted versions that a read at the timestamp t
// (gcWalk.t) needs. This file handles one kind of deletion: destroyed keys.
//
// When TiDB drops a table or an index, its GC later deletes the keys directly in RocksDB, with all
// their versions. No rewind brings them back. The deletion leaves traces of three kinds:
//   - edits of the MANIFEST that only delete SSTs (addDrops),
//   - range tombstones (addRangeTombstones),
//   - point tombstones (addTombstone).
//
// These methods collect the key ranges of the traces that may be later than t in gcWalk.found.

// destroyedSpan is a replicastate.Destroyed with the sequence number of its last tombstone; 0: it
// has none.
type destroyedSpan struct {
	replicastate.Destroyed
	seq uint64
}

// hasLiveReplica tells whether a live replica has keys of a span. TiKV also deletes SSTs and writes
// tombstones when a replica has moved to another store. That is no loss.
func (w *gcWalk) hasLiveReplica(s keyrange.Span) bool {
	// w.live has database keys. Cut off their 'z' to compare them with s.
	i := sort.Search(len(w.live), func(i int) bool {
		return keyrange.StartBeforeEnd(s.Start, w.live[i].End[1:])
	})
	return i < len(w.live) && keyrange.StartBeforeEnd(w.live[i].Start[1:], s.End)
}

// rowSpan returns the rows from one database key to another, both included. A key outside of the
// data stands for the end of the key space on its side.
func rowSpan(first, last []byte) (s keyrange.Span) {
	if row, ok := mvcc.RowBorder(first); ok {
		s.Start = bytes.Clone(row[1:])
	}
	if row, ok := mvcc.RowBorder(last); ok {
		s.End = append(bytes.Clone(row[1:]), 0)
	}
	return s
}

// addDrops adds the spans of the SSTs that RocksDB may have deleted after t without writing others.
// Such an edit of the MANIFEST has one of two causes. GC has called DeleteFilesInRange, or a
// compaction had no output, because tombstones hid all its records.
func (w *gcWalk) addDrops() {
	for _, d := range w.manifestSinceT.Drops {
		first := len(w.found)
		byKey := func(a, b *manifest.FileMeta) int { return ikey.Compare(a.Smallest, b.Smallest) }
		for _, f := range slices.SortedFunc(slices.Values(d.Files), byKey) {
			// d.Top is the lowest level number among the deleted files. A compaction takes its
			// tombstones from above the last level. So it cannot be the cause if all files were in
			// the last level.
			x := replicastate.Destroyed{Span: rowSpan(f.Smallest.User, f.Largest.User),
				OldSSTs:        !f.Created().IsZero() && f.Created().Before(w.t.Time()),
				MaybeCompacted: d.Top < manifest.NumLevels-1}
			switch {
			case !w.hasLiveReplica(x.Span):
				// No client reads these keys on this store.
			case d.Top == 0:
				// DeleteFilesInRange takes no file from level 0, so this was a compaction. Add no
				// span: the keys of such a file can be far apart.
				w.compacted = true
			default:
				w.addSpan(first, destroyedSpan{Destroyed: x})
			}
		}
	}
}

// addRangeTombstones adds the range tombstones that may be later than t, and cover keys of a live
// replica.
func (w *gcWalk) addRangeTombstones(tombstones []ikey.RangeDel) {
	for _, d := range tombstones {
		w.lastTombstoneSeq = max(w.lastTombstoneSeq, d.Seq)
		s := rowSpan(d.Start, d.End)
		// rowSpan appends a byte to include the last row. Take it off again, because the end of a
		// range tombstone is exclusive.
		if len(s.End) > 0 {
			s.End = s.End[:len(s.End)-1]
		}
		// The records up to w.manifestSinceT.Seq were written before t.
		if d.Seq > w.manifestSinceT.Seq && w.hasLiveReplica(s) {
			w.found = append(w.found, destroyedSpan{replicastate.Destroyed{Span: s}, d.Seq})
		}
	}
}

// addTombstone adds a row if a tombstone hides the version that a reader at t needs. The rows of
// one pass must ascend.
func (w *gcWalk) addTombstone(p *rocks.Pass, row []byte) {
	s := rowSpan(row, row)
	if !w.hasLiveReplica(s) {
		return
	}
	p.SeekGE(mvcc.AppendTS(row, w.t))
	// Go through the versions from t downwards. One version can have several RocksDB records, the
	// newest first: for example a tombstone, and the write record that it hides.
	for p.Valid() && mvcc.IsVersion(p.User(), row) {
		version, seq, deleted := bytes.Clone(p.User()), p.Seq(), p.Kind() != ikey.KindPut
		var kind byte // of the newest write record with this key; 0 if there is none
		for ; p.Valid() && bytes.Equal(p.User(), version); p.Next() {
			if kind == 0 && p.Kind() == ikey.KindPut && len(p.Value()) > 0 {
				kind = p.Value()[0]
			}
		}
		switch {
		case kind == mvcc.WriteRollback || kind == mvcc.WriteLock:
			// A reader skips these records, and takes the next older version.
			continue
		case deleted && kind == mvcc.WritePut:
			// The row existed at t. It may extend the last span, whichever call added that.
			const firstExtendable = 0
			w.addSpan(firstExtendable, destroyedSpan{replicastate.Destroyed{Span: s, Rows: 1}, seq})
		case deleted && kind == 0:
			// Only the tombstone is left, so the version may have been a row.
			w.unknownDeleted = true
		}
		return
	}
}

// addSpan adds x to w.found. To keep the list short, it extends the last span by x if both are in
// the same SQL table or index. It does not mix spans from point tombstones (Rows > 0) with others.
//
// The spans before w.found[first] are never extended. addDrops uses that to keep the edits of the
// MANIFEST apart.
func (w *gcWalk) addSpan(first int, x destroyedSpan) {
	if n := len(w.found) - 1; n >= first {
		last := &w.found[n]
		sameKind := (last.Rows > 0) == (x.Rows > 0)
		ascending := bytes.Compare(last.Start, x.Start) <= 0
		if sameKind && len(last.End) > 0 && isSameIndex(last.End, x.Start) && ascending {
			if keyrange.CompareEnds(x.End, last.End) > 0 {
				last.End = x.End
			}
			last.Rows, last.seq = last.Rows+x.Rows, max(last.seq, x.seq)
			last.OldSSTs = last.OldSSTs || x.OldSSTs
			return
		}
	}
	w.found = append(w.found, x)
}

// isSameIndex tells whether two encoded keys are rows of one table, entries of one index, or both
// outside of all tables.
func isSameIndex(a, b []byte) bool {
	const rows, index = 12, 21 // the encoded lengths of t{id}_r and t{id}_i{id}
	if keyrange.TableOf(a) == 0 || keyrange.TableOf(b) == 0 {
		return keyrange.TableOf(a) == keyrange.TableOf(b)
	}
	n := rows
	if a[rows-1] == 'i' {
		n = min(index, len(a))
	}
	return bytes.HasPrefix(b, a[:n])
}

// destroyedSpans returns the spans that were found. Call it after all files were added.
//
// It marks a span as Early if its tombstones were written before the store's first record with a
// timestamp above t. These tombstones are older than t, unless the store has lagged.
func (w *gcWalk) destroyedSpans() (out []replicastate.Destroyed) {
	for _, d := range w.found {
		d.Early = d.seq != 0 && d.seq < w.firstSeqAfterT
		out = append(out, d.Destroyed)
	}
	return out
}
