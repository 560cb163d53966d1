package scan

import (
	"bytes"
	"errors"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// gcLife is the least time by which the GC safe point is assumed to trail the clock. It is a
// cautious bound: TiDB waits ten minutes.
const gcLife = time.Minute

// Collected tells whether GC can have deleted versions of this store that were visible at t. It
// reads only the files that are newer than t, and looks for the traces of three events.
//
// First, GC deletes a version that a newer one hides. That leaves tombstones, or a compaction of
// records newer than t.
//
// Second, GC destroys the keys of a dropped table: it deletes entire SSTs, and writes tombstones
// for the rest. This bypasses the raft log, so it also reaches a store that lags.
//
// Third, GC has done either on another store, which has then sent a snapshot.
//
// The result has two parts. Trace is a reason to suspect GC at any key, or GCNone. Destroyed has
// the spans in which the files actually show deleted records.
func (s *Store) Collected(t mvcc.TS) (plan.Collected, error) {
	cf := s.DB.CF(CFWrite)
	w := gcWalk{store: s, t: t, earliestGC: mvcc.FromTime(t.Time().Add(gcLife), false),
		manifestSinceT: s.DB.State.Since(cf.Meta.ID, t.Time()), live: s.liveSpans(),
		firstSeqAfterT: ikey.MaxSeq, earliestGCSeq: ikey.MaxSeq}
	w.addDrops() // the SSTs that the MANIFEST deletes without a replacement
	snapshot, err := w.readTraces()
	// Assume the worst of an unreadable SST: a compaction may have written it.
	if base.Unreadable(err) {
		w.compacted, err = true, nil
	}
	a := plan.Collected{Trace: problem.GCNone, Destroyed: w.destroyedSpans(), Searched: true}
	switch {
	case w.compacted:
		a.Trace = problem.GCCompaction
	case w.lastTombstoneSeq > w.firstSeqAfterT || w.unknownDeleted:
		// A tombstone was written after a version newer than t, or has deleted an unknown record.
		a.Trace = problem.GCTombstones
	case snapshot:
		a.Trace = problem.GCSnapshot
	case !w.manifestSinceT.Complete:
		// There is no trace. But RocksDB begins a new MANIFEST at each start, and this one may have
		// begun after t. Then it does not show all SSTs that were deleted since t.
		a.Trace = problem.GCRestarted
	}
	return a, err
}

// gcWalk is the state of one call of Collected. It gathers the traces of GC in the write column
// family, file by file.
type gcWalk struct {
	store *Store
	// t is the time whose versions must still exist. late is t plus gcLife: the earliest moment at
	// which the safe point can have passed t. A compaction before late is therefore harmless.
	t, earliestGC mvcc.TS
	// manifestSinceT describes the edits of the MANIFEST after t.
	manifestSinceT manifest.Since
	// live has the ranges of the live replicas, sorted.
	live []Span

	// These are sequence numbers of RocksDB, which give the order of writes. firstSeqAfterT is that
	// of the first record with a timestamp above t. earliestGCSeq is that of the first record at or
	// above late. Both are ikey.MaxSeq until such a record is found. lastTombstoneSeq is that of
	// the last tombstone that may hide a version.
	firstSeqAfterT, earliestGCSeq, lastTombstoneSeq uint64

	// compacted is set when an SST, or the deletion of one, may be the work of a compaction that
	// knew a safe point above t.
	compacted bool
	// unknownDeleted is set by addTombstone if a flush has dropped the record below a tombstone.
	// That record may have been a row.
	unknownDeleted bool
	// found has the spans with deleted records, from addDrops, addRangeTombstones and addTombstone.
	found []destroyedSpan
}

// readTraces adds the traces in the files to w. It tells whether the store may have applied a
// snapshot since the time w.late.
func (w *gcWalk) readTraces() (snapshot bool, err error) {
	if err := w.addFiles(); err != nil {
		return false, err
	}
	return w.store.snapshotSince(w.earliestGCSeq)
}

// addFiles adds the write-ahead logs, and the SSTs that may be newer than t.
func (w *gcWalk) addFiles() error {
	cf := w.store.DB.CF(CFWrite)
	bounds, err := w.store.TimeBounds(CFWrite)
	if err != nil {
		return err
	}
	ranges, err := cf.RangeDels(nil, nil)
	if err != nil {
		return err
	}
	w.addRangeTombstones(ranges)
	if err := w.addRecords(cf.Log().Iter()); err != nil {
		return err
	}
	for _, f := range cf.Files() {
		// times has the creation time that the SST itself records, and its newest commit_ts (Max),
		// which is valid if Trust is set. f.Created is the creation time in the MANIFEST.
		times := bounds.Of(f.Number)
		created := time.Unix(max(int64(times.Created), f.Created().Unix()), 0)
		// The MANIFEST of RocksDB 6.4 has no times, but it is older than each SST with a higher
		// file number. If such an SST was created before w.t, the MANIFEST has all edits since w.t.
		timeOnlyInSST := times.Created != 0 && f.Created().IsZero()
		newerThanManifest := f.Number > w.store.DB.State.Number
		manifestIntact := w.store.DB.Mended == nil
		if timeOnlyInSST && newerThanManifest && manifestIntact && created.Before(w.t.Time()) {
			w.manifestSinceT.Complete = true
		}
		// olderThan tells whether the SST was created before t, and has no version newer than w.t.
		olderThan := func(t mvcc.TS) bool {
			return times.Trust && times.Max <= w.t && created.Before(t.Time())
		}
		if olderThan(w.t) {
			continue // the SST has no trace
		}
		// Once a compaction is found, the Trace is decided. Reading the levels below level 0 would
		// then cost much, and tell little more.
		if w.compacted && f.Level > 0 {
			continue
		}
		flushed, err := w.addSST(f)
		if err != nil {
			return err
		}
		// An SST that no flush has written may come from a compaction that knew a safe point above
		// w.t.
		if !flushed && !olderThan(w.earliestGC) {
			w.compacted = true
		}
	}
	return nil
}

// addSST tells whether a flush has written an SST. If so, it passes the records to addRecords.
//
// The properties show the origin. An ingested SST has an ExternalVersion. The output of a
// compaction has a FileCreationTime, but no OldestKeyTime. A normal flush records an OldestKeyTime,
// and the flush of recovered write-ahead logs records no FileCreationTime.
func (w *gcWalk) addSST(f rocks.LevelFile) (flushed bool, err error) {
	t, done, err := w.store.DB.CF(CFWrite).Table(f.FileMeta)
	if err != nil {
		return false, err
	}
	p := t.Props()
	ingested := p.ExternalVersion != 0
	fromCompaction := p.OldestKeyTime == 0 && p.FileCreationTime != 0
	if ingested || fromCompaction {
		return false, done()
	}
	err = w.addRecords(t.NewIter())
	return true, errors.Join(err, done())
}

// addRecords reads the records of a flushed SST or of the write-ahead logs, and closes the
// iterator. It updates firstSeqAfterT, earliestGCSeq and lastTombstoneSeq, and looks for rows that
// tombstones hide.
func (w *gcWalk) addRecords(it ikey.Iter) error {
	// addTombstone looks up hidden versions in allRecords, which covers the entire column family.
	allRecords, err := w.store.DB.CF(CFWrite).NewPass(nil, nil)
	if err != nil {
		return errors.Join(err, it.Close())
	}
	var row []byte
	var belowRollback bool // the last record of row that is no tombstone is a rollback
	var rowChecked bool    // addTombstone has seen row
	err = w.store.eachRecord(it, func(k ikey.Key, value []byte) {
		key, ts, ok := mvcc.SplitKey(k.User)
		if !ok {
			return
		}
		if !bytes.Equal(key, row) {
			row, belowRollback, rowChecked = append(row[:0], key...), false, false
		}
		if ts > w.t {
			w.firstSeqAfterT = min(w.firstSeqAfterT, k.Seq)
		}
		if ts >= w.earliestGC {
			w.earliestGCSeq = min(w.earliestGCSeq, k.Seq)
		}
		// Every record other than a put is a tombstone. A tombstone that follows a rollback record
		// is no trace of GC: TiKV deletes the previous rollback record when it writes a new one.
		if k.Kind == ikey.KindPut {
			belowRollback = len(value) > 0 && value[0] == mvcc.WriteRollback
		} else if !belowRollback {
			w.lastTombstoneSeq = max(w.lastTombstoneSeq, k.Seq)
			// The tombstone deletes a version up to w.t, and may have been written after w.t. So
			// the reader may need that version. addTombstone finds out, once for each row.
			if ts <= w.t && k.Seq > w.manifestSinceT.Seq && !rowChecked {
				rowChecked = true
				w.addTombstone(allRecords, key)
			}
		}
	})
	return errors.Join(err, allRecords.Close())
}

// snapshotSince tells whether the store may have applied a snapshot at or after a sequence number.
//
// TiKV writes the rows of a small snapshot like any other records. The only trace is the snapshot
// raft state in the raft column family, and a flush or compaction can drop that record. So the
// answer is yes if the write-ahead logs have such a record from seq on. It is also yes if an SST of
// that column family reaches seq, because the trace may be gone.
func (s *Store) snapshotSince(seq uint64) (may bool, err error) {
	cf := s.DB.CF(CFRaft)
	for _, f := range cf.Files() {
		may = may || f.LargestSeq >= seq
	}
	err = s.eachRecord(cf.Log().Iter(), func(k ikey.Key, _ []byte) {
		_, region, _, ok := raftstate.ParseLocalKey(k.User)
		if ok && k.Seq >= seq && !may {
			may = bytes.Equal(k.User, raftstate.SnapshotRaftStateKey(region))
		}
	})
	return may, err
}
