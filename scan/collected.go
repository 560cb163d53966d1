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

// gcLife is the least time by which the GC safe point trails the clock. TiDB waits ten minutes.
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
func (s *Store) Collected(t mvcc.TS) (plan.Collected, error) {
	cf := s.DB.CF(CFWrite)
	w := gcWalk{s: s, t: t, late: mvcc.FromTime(t.Time().Add(gcLife), false),
		since: s.DB.State.Since(cf.Meta.ID, t.Time()), live: s.liveSpans(),
		firstNewer: ikey.MaxSeq, firstLate: ikey.MaxSeq}
	w.addDrops()
	err := w.addFiles()
	snapshot := false
	if err == nil {
		snapshot, err = s.snapshotSince(w.firstLate)
	}
	if base.Unreadable(err) { // the SST may be of a compaction
		w.compacted, err = true, nil
	}
	a := plan.Collected{Trace: problem.GCNone, Destroyed: w.destroyedSpans(), Searched: true}
	switch {
	case w.compacted:
		a.Trace = problem.GCCompaction
	case w.lastDelete > w.firstNewer || w.unknownDeleted:
		a.Trace = problem.GCTombstones
	case snapshot:
		a.Trace = problem.GCSnapshot
	case !w.since.Complete:
		a.Trace = problem.GCRestarted
	}
	return a, err
}

// gcWalk is the state of one call of Collected. It gathers the traces of GC in the write column
// family, file by file.
type gcWalk struct {
	s *Store
	// t is the time of the reader, and late is t plus gcLife. Only a store that has seen the time
	// late can know a safe point above t.
	t, late mvcc.TS
	// since describes the edits of the MANIFEST after t.
	since manifest.Since
	// live has the ranges of the live replicas, sorted.
	live []Span

	// Sequence numbers: of the first records above t and late, and of the last tombstone that may
	// hide a version.
	firstNewer, firstLate, lastDelete uint64

	// compacted is set when an SST, or the deletion of one, may be the work of a compaction that
	// knew a safe point above t.
	compacted bool
	// unknownDeleted is set by addTombstone if a flush has dropped the record below a tombstone.
	// That record may have been a row.
	unknownDeleted bool
	// found has the spans with deleted records, from addDrops, addRangeTombstones and addTombstone.
	found []destroyedSpan
}

// addFiles adds the write-ahead logs, and the SSTs that may be newer than t.
func (w *gcWalk) addFiles() error {
	cf := w.s.DB.CF(CFWrite)
	bounds, err := w.s.TimeBounds(CFWrite)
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
		b := bounds.Of(f.Number)
		created := time.Unix(max(int64(b.Created), f.Created().Unix()), 0)
		// The MANIFEST of RocksDB 6.4 has no times, but it is older than each SST with a higher
		// file number. If such an SST was created before w.t, the MANIFEST has all edits since w.t.
		if b.Created != 0 && f.Created().IsZero() && f.Number > w.s.DB.State.Number &&
			w.s.DB.Mended == nil && created.Before(w.t.Time()) {
			w.since.Complete = true
		}
		// olderThan tells whether the SST was created before t, and has no version newer than w.t.
		olderThan := func(t mvcc.TS) bool {
			return b.Trust && b.Max <= w.t && created.Before(t.Time())
		}
		// After a compaction, the deeper levels would cost much and tell little more.
		if olderThan(w.t) || w.compacted && f.Level > 0 {
			continue
		}
		flushed, err := w.addSST(f)
		if err != nil {
			return err
		}
		// An SST that no flush has written may come from a compaction that knew a safe point above
		// w.t.
		w.compacted = w.compacted || !flushed && !olderThan(w.late)
	}
	return nil
}

// addSST adds the records of an SST if a flush has written it. Only a flush records the time of its
// oldest key, and only a flush of recovered write-ahead logs has no creation time.
func (w *gcWalk) addSST(f rocks.LevelFile) (flushed bool, err error) {
	t, done, err := w.s.DB.CF(CFWrite).Table(f.FileMeta)
	if err != nil {
		return false, err
	}
	p := t.Props()
	if p.ExternalVersion != 0 || p.OldestKeyTime == 0 && p.FileCreationTime != 0 {
		return false, done()
	}
	return true, errors.Join(w.addRecords(t.NewIter()), done())
}

// addRecords adds the records of one file, and closes the iterator.
func (w *gcWalk) addRecords(it ikey.Iter) error {
	all, err := w.s.DB.CF(CFWrite).NewPass(nil, nil)
	if err != nil {
		return errors.Join(err, it.Close())
	}
	var row []byte
	var belowRollback bool // the last record of row that is no tombstone is a rollback
	var looked bool        // addTombstone has seen row
	err = w.s.eachRecord(it, func(k ikey.Key, value []byte) {
		key, ts, ok := mvcc.SplitKey(k.User)
		if !ok {
			return
		}
		if !bytes.Equal(key, row) {
			row, belowRollback, looked = append(row[:0], key...), false, false
		}
		if ts > w.t {
			w.firstNewer = min(w.firstNewer, k.Seq)
		}
		if ts >= w.late {
			w.firstLate = min(w.firstLate, k.Seq)
		}
		if k.Kind == ikey.KindPut {
			belowRollback = len(value) > 0 && value[0] == mvcc.WriteRollback
		} else if !belowRollback { // a new rollback record deletes the one before it
			w.lastDelete = max(w.lastDelete, k.Seq)
			if ts <= w.t && k.Seq > w.since.Seq && !looked {
				looked = true
				w.addTombstone(all, key)
			}
		}
	})
	return errors.Join(err, all.Close())
}

// snapshotSince tells whether the store may have applied a snapshot after a sequence number. TiKV
// writes a small snapshot like other records. Its only trace is the snapshot raft state, until a
// flush or a compaction drops that.
func (s *Store) snapshotSince(seq uint64) (may bool, err error) {
	cf := s.DB.CF(CFRaft)
	for _, f := range cf.Files() {
		may = may || f.LargestSeq >= seq
	}
	err = s.eachRecord(cf.Log().Iter(), func(k ikey.Key, _ []byte) {
		_, region, _, ok := raftstate.ParseLocalKey(k.User)
		may = may || ok && k.Seq >= seq &&
			bytes.Equal(k.User, raftstate.SnapshotRaftStateKey(region))
	})
	return may, err
}
