package scan

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/mvcc"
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
func (s *Store) Collected(t mvcc.TS) (replicastate.Collected, error) {
	return s.CollectedIn(t, []Span{SpanOf(nil, nil)})
}

// CollectedIn is Collected for some spans. It assumes the worst order of writes for the other
// keys of an SST, instead of reading them. So it can suspect more in the spans, but never less.
func (s *Store) CollectedIn(t mvcc.TS, spans []Span) (replicastate.Collected, error) {
	cf := s.DB.CF(CFWrite)
	w := gcWalk{store: s, t: t, wanted: keyrange.Union(slices.Clone(spans)),
		earliestGC:     mvcc.FromTime(t.Time().Add(gcLife), false),
		manifestSinceT: s.DB.State.Since(cf.Meta.ID, t.Time()), live: s.liveSpans(),
		firstSeqAfterT: ikey.MaxSeq, earliestGCSeq: ikey.MaxSeq}
	w.addDrops() // the SSTs that the MANIFEST deletes without a replacement
	snapshot, err := w.readTraces()
	// Assume the worst of an unreadable SST: a compaction may have written it.
	if errs.Unreadable(err) {
		w.compacted, err = true, nil
	}
	return replicastate.Collected{Destroyed: w.destroyedSpans(), Trace: w.chooseTrace(snapshot),
		EarlyCompaction: w.compactedEarly, Searched: true}, err
}

// gcWalk is the state of one call of Collected. It gathers the traces of GC in the write column
// family, file by file.
type gcWalk struct {
	store *Store
	// t is the time whose versions must still exist.
	t mvcc.TS
	// earliestGC is t plus gcLife. Before it, the safe point cannot have passed t, so a compaction
	// is harmless.
	earliestGC mvcc.TS
	// manifestSinceT describes the edits of the MANIFEST after t.
	manifestSinceT manifest.Since
	// live has the ranges of the live replicas, and wanted those of the caller. Both are sorted.
	live, wanted []Span

	// RocksDB's sequence numbers give the order of writes. The first two are ikey.MaxSeq until such
	// a record is found.
	firstSeqAfterT   uint64 // the first record with a timestamp above t
	earliestGCSeq    uint64 // the first record with a timestamp at or above earliestGC
	lastTombstoneSeq uint64 // the last tombstone that may hide a version

	// compacted is set when an SST, or the deletion of one, may be the work of a compaction that
	// knew a safe point above t.
	compacted bool
	// compactedEarly is set when a compaction has written versions above t before earliestGC.
	compactedEarly bool
	// unknownDeleted is set by addTombstone if a flush has dropped the record below a tombstone.
	// That record may have been a row.
	unknownDeleted bool
	// found has the spans with deleted records, from addDrops, addRangeTombstones and addTombstone.
	found []destroyedSpan
}

// chooseTrace returns the one trace to report. snapshot is the result of readTraces.
func (w *gcWalk) chooseTrace(snapshot bool) problem.GCTrace {
	tombstoneAfterT := w.lastTombstoneSeq > w.firstSeqAfterT
	switch {
	case w.compacted:
		return problem.GCCompaction
	case tombstoneAfterT || w.unknownDeleted:
		return problem.GCTombstones
	case snapshot:
		return problem.GCSnapshot
	case !w.manifestSinceT.Complete:
		// There is no trace. But RocksDB begins a new MANIFEST at each start, and this one may have
		// begun after t. Then it does not show all SSTs that were deleted since t.
		return problem.GCRestarted
	}
	return problem.GCNone
}

// readTraces adds the traces in the files to w. It tells whether the store may have applied a
// snapshot since w.earliestGC.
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
		sst := datedSST{file: f, props: bounds.Of(f.Number)}
		if w.provesManifestOlderThanT(sst) {
			w.manifestSinceT.Complete = true
		}
		if err := w.addSST(sst); err != nil {
			return err
		}
	}
	return nil
}

// datedSST is an SST as the MANIFEST lists it, with the times from its own properties.
type datedSST struct {
	file  rocks.LevelFile
	props TimeBound
}

// createdBefore compares t with the later of two creation times: in the SST and in the MANIFEST.
func (s datedSST) createdBefore(t mvcc.TS) bool {
	created := time.Unix(max(int64(s.props.Created), s.file.Created().Unix()), 0)
	return created.Before(t.Time())
}

func (s datedSST) hasOnlyVersionsUpTo(t mvcc.TS) bool {
	return s.props.Trust && s.props.Max <= t // Max, the newest commit_ts, is valid only with Trust
}

// provesManifestOlderThanT tells whether an SST was created after the MANIFEST, but before t. The
// MANIFEST then has all edits since t. RocksDB 6.4 needs this proof, as its MANIFEST has no times.
func (w *gcWalk) provesManifestOlderThanT(sst datedSST) bool {
	db := w.store.DB
	timeOnlyInSST := sst.props.Created != 0 && sst.file.Created().IsZero()
	// Files are numbered in order of creation.
	newerThanManifest := sst.file.Number > db.State.Number
	manifestIntact := db.Mended == nil
	return timeOnlyInSST && newerThanManifest && manifestIntact && sst.createdBefore(w.t)
}

// addSST adds the traces in one SST.
func (w *gcWalk) addSST(sst datedSST) error {
	onlyOldVersions := sst.hasOnlyVersionsUpTo(w.t)
	if onlyOldVersions && sst.createdBefore(w.t) {
		return nil
	}
	// Once a compaction is found, the Trace is decided. Reading the levels below level 0 would
	// then cost much, and tell little more.
	if w.compacted && sst.file.Level > 0 {
		return nil
	}
	flushed, err := w.addRecordsIfFlushed(sst)
	if err != nil {
		return err
	}
	// An SST that no flush has written may come from a compaction that knew a safe point above t.
	switch early := sst.createdBefore(w.earliestGC); {
	case flushed, early && onlyOldVersions:
	case early && sst.props.Created != 0 && sst.hasOnlyVersionsUpTo(w.earliestGC-1):
		// Its own versions agree with the clock. They are not read, but date later tombstones.
		w.compactedEarly = true
		w.firstSeqAfterT = min(w.firstSeqAfterT, sst.file.LargestSeq)
	default:
		w.compacted = true
	}
	return nil
}

// addRecordsIfFlushed adds the records of an SST, if a flush has written it.
//
// The properties show the origin. An ingested SST has an ExternalVersion. The output of a
// compaction has a FileCreationTime, but no OldestKeyTime. A normal flush records an OldestKeyTime,
// and the flush of recovered write-ahead logs records no FileCreationTime.
func (w *gcWalk) addRecordsIfFlushed(sst datedSST) (flushed bool, err error) {
	f := sst.file
	table, done, err := w.store.DB.CF(CFWrite).Table(f.FileMeta)
	if err != nil {
		return false, err
	}
	p := table.Props()
	ingested := p.ExternalVersion != 0
	fromCompaction := p.OldestKeyTime == 0 && p.FileCreationTime != 0
	if ingested || fromCompaction {
		return false, done()
	}
	it := ikey.Iter(table.NewIter())
	isWanted := keyrange.HasSpan(w.wanted, f.Smallest.User, append(bytes.Clone(f.Largest.User), 0))
	if sst.props.Trust && !isWanted {
		w.noteFirstSeqs(sst.props.Max, f.SmallestSeq)
		it = &spansIter{Iter: it, left: keyrange.From(w.wanted, f.Smallest.User)}
	}
	err = w.addRecords(it)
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
		w.noteFirstSeqs(ts, k.Seq)
		if k.Kind == ikey.KindPut {
			belowRollback = len(value) > 0 && value[0] == mvcc.WriteRollback
			return
		}
		// The record is a tombstone. Below a rollback record, it is no trace of GC: TiKV deletes
		// the previous rollback record when it writes a new one.
		if belowRollback {
			return
		}
		w.lastTombstoneSeq = max(w.lastTombstoneSeq, k.Seq)
		// A reader at t may need the deleted version. addTombstone finds out, once for each row.
		mayBeDeletedAfterT := k.Seq > w.manifestSinceT.Seq
		if ts <= w.t && mayBeDeletedAfterT && !rowChecked {
			rowChecked = true
			w.addTombstone(allRecords, key)
		}
	})
	return errors.Join(err, allRecords.Close())
}

// spansIter has only the records in some sorted spans, for one pass from First on.
type spansIter struct {
	ikey.Iter
	left []Span
}

func (it *spansIter) First() bool {
	return len(it.left) > 0 && it.settle(it.SeekGE(it.left[0].Start))
}

func (it *spansIter) Next() bool { return it.settle(it.Iter.Next()) }

func (it *spansIter) settle(isValid bool) bool {
	for isValid && !it.left[0].Has(it.Key().User) {
		if it.left = keyrange.From(it.left, it.Key().User); len(it.left) == 0 {
			return false
		} else if !it.left[0].Has(it.Key().User) {
			isValid = it.SeekGE(it.left[0].Start)
		}
	}
	return isValid
}

// noteFirstSeqs lowers firstSeqAfterT and earliestGCSeq to a record, if it is new enough.
func (w *gcWalk) noteFirstSeqs(ts mvcc.TS, seq uint64) {
	if ts > w.t {
		w.firstSeqAfterT = min(w.firstSeqAfterT, seq)
	}
	if ts >= w.earliestGC {
		w.earliestGCSeq = min(w.earliestGCSeq, seq)
	}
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
