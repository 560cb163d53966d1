package scan

import (
	"bytes"
	"errors"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// gcLife is how long after a time the GC safe point passes it, at least. TiDB waits ten minutes.
const gcLife = time.Minute

// GCTrace tells whether GC can have deleted versions of this store that were visible at t.
//
// GC deletes such a version only below a newer one. That takes a compaction of records newer than
// t, or tombstones. Or another store has done it, and has sent a snapshot. GCNone means that none
// of the three has happened. GCTrace reads only the files that are newer than t.
func (s *Store) GCTrace(t mvcc.TS) (problem.GCTrace, error) {
	cf := s.DB.CF(CFWrite)
	bounds, err := s.TimeBounds(CFWrite)
	if err != nil {
		return "", err
	}
	w := gcWalk{t: t, late: mvcc.FromTime(t.Time().Add(gcLife), false),
		firstNewer: ikey.MaxSeq, firstLate: ikey.MaxSeq}
	w.addRanges(cf.Log().RangeDels())
	if err := s.eachRecord(cf.Log().Iter(), w.add); err != nil {
		return "", err
	}
	for _, f := range cf.Files() {
		b := bounds.Of(f.Number)
		if b.Trust && b.Max <= t && int64(b.Created) < w.late.Time().Unix() {
			continue
		}
		flushed, err := w.addSST(s, f)
		if err != nil || !flushed {
			return problem.GCCompaction, err
		}
	}
	snapshot, err := s.snapshotSince(w.firstLate)
	switch {
	case w.lastDelete > w.firstNewer:
		return problem.GCTombstones, err
	case snapshot:
		return problem.GCSnapshot, err
	}
	return problem.GCNone, err
}

// gcWalk looks at the records of one file after the other.
type gcWalk struct {
	t, late mvcc.TS // only a store that has seen the time late can know a safe point above t
	// Sequence numbers: of the first records above t and late, and of the last tombstone that may
	// hide a version.
	firstNewer, firstLate, lastDelete uint64

	key           []byte
	belowRollback bool // the last record of key that is no tombstone is a rollback
}

func (w *gcWalk) add(k ikey.Key, value []byte) {
	key, ts, ok := mvcc.SplitKey(k.User)
	if !ok {
		return
	}
	if !bytes.Equal(key, w.key) {
		w.key, w.belowRollback = append(w.key[:0], key...), false
	}
	if ts > w.t {
		w.firstNewer = min(w.firstNewer, k.Seq)
	}
	if ts >= w.late {
		w.firstLate = min(w.firstLate, k.Seq)
	}
	if k.Kind == ikey.KindPut {
		w.belowRollback = len(value) > 0 && value[0] == mvcc.WriteRollback
	} else if !w.belowRollback { // a new rollback record deletes the one before it
		w.lastDelete = max(w.lastDelete, k.Seq)
	}
}

func (w *gcWalk) addRanges(tombstones []ikey.RangeDel) {
	for _, d := range tombstones {
		w.lastDelete = max(w.lastDelete, d.Seq)
	}
}

// addSST adds the records of an SST if a flush has written it. Only a flush records the time of its
// oldest key, and only a flush of recovered write-ahead logs has no creation time.
func (w *gcWalk) addSST(s *Store, f rocks.LevelFile) (flushed bool, err error) {
	t, done, err := s.DB.CF(CFWrite).Table(f.FileMeta)
	if err != nil {
		return false, err
	}
	p := t.Props()
	if p.ExternalVersion != 0 || p.OldestKeyTime == 0 && p.FileCreationTime != 0 {
		return false, done()
	}
	ranges, err := t.RangeDels()
	w.addRanges(ranges)
	w.key = nil
	return true, errors.Join(err, s.eachRecord(t.NewIter(), w.add), done())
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
