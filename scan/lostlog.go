package scan

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/wal"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// findLostLog looks for a missing write-ahead log while the store is opened. It adds a loss to the
// damage of the logs, with rocks.DB.NoteLostLog.
//
// Usually RocksDB's own files show that a log is missing. They do not in two cases: the log is the
// oldest one of RocksDB 6.4, or the MANIFEST is lost, too. Then three signs remain: a jump in the
// sequence numbers between two logs, a row without the apply state that was written with it, and an
// applied entry without its row.
func (s *Store) findLostLog() error {
	db := s.DB
	// LogsUnsure is true in the two cases above. Do not search in tablets, which have no
	// write-ahead log, or while TiKV runs (AsOf is set). Do not search if logs or SSTs have known
	// damage (Log.Err, Gaps): that damage could cause the same signs.
	if db == nil || s.Layout.Tablets || !s.AsOf.IsZero() || !db.LogsUnsure() ||
		db.Log.Err() != nil || len(db.Gaps()) > 0 || db.CF(CFRaft) == nil ||
		db.CF(CFWrite) == nil || db.CF(CFLock) == nil {
		return nil
	}
	// Keep the logs with records. A Skipped log is one that no column family needs.
	logs := slices.DeleteFunc(slices.Clone(db.Log.Logs), func(l *wal.LogReport) bool {
		return l.Skipped || l.Records == 0
	})
	// Rebuilt is set if the MANIFEST is lost. Only then can a log between two others be missing
	// unnoticed.
	if db.Rebuilt != nil && s.findSequenceGap(logs) {
		return nil
	}
	// The lost log would come before the oldest one with records. If there is none, take the
	// numbers that the next log would get.
	oldest := wal.LogReport{Number: db.State.NextFile, FirstSeq: db.LastSeq + 1}
	if len(logs) > 0 {
		oldest = *logs[0]
	}
	repaired, err := s.wasRepaired()
	if err != nil {
		return err
	}
	var why string
	// MayLackLog tells whether a column family may have had unflushed records in a missing log.
	// Skip this sign if the store was repaired and has also lost its MANIFEST. The SSTs of the
	// repair then look like those of a flush.
	if db.MayLackLog(CFRaft) && (!repaired || db.Rebuilt == nil) {
		why, err = s.findRowWithoutApplyState(oldest.FirstSeq)
	}
	// After a repair, a missing row proves nothing: a rewind deletes versions of applied entries.
	if why == "" && err == nil && db.MayLackLog(CFWrite) && !repaired {
		err = s.withRaft(func(raft raftlog.Store) (err error) {
			why, err = s.findEntryWithoutRow(raft)
			return err
		})
	}
	if why != "" {
		// The lost log has a lower number than oldest. Any record from sequence number 1 on may be
		// affected.
		db.NoteLostLog(oldest.Number-1, 1, "a write-ahead log is missing: "+why)
	}
	if base.Unreadable(err) { // the readers of these files report it
		return nil
	}
	return err
}

// findSequenceGap notes a lost log, and returns true, if too many sequence numbers are missing
// between two logs. A few may be missing: each ingested SST takes one without a log record.
func (s *Store) findSequenceGap(logs []*wal.LogReport) bool {
	most := uint64(0) // the most sequence numbers that are missing inside one log
	for _, l := range logs {
		all := l.LastSeq - l.FirstSeq + 1
		most = max(most, all-min(all, l.Records))
	}
	// A jump is harmless up to the size of most, plus this margin for further ingests.
	const ingested = 16
	for i := 1; i < len(logs); i++ {
		a, b := logs[i-1], logs[i]
		// The jump is a loss only if some column family has not flushed all logs before b.
		if b.FirstSeq > a.LastSeq+1+most+ingested && slices.ContainsFunc(s.DB.State.CFs,
			func(cf *manifest.CF) bool { return cf.LogNumber < b.Number }) {
			s.DB.NoteLostLog(b.Number-1, a.LastSeq+1, fmt.Sprintf("a write-ahead log before %s "+
				"is missing: it had %d records", wal.FileName(b.Number), b.FirstSeq-a.LastSeq-1))
			return true
		}
	}
	return false
}

// wasRepaired tells whether the data directory has a backup or a mark of a repair.
func (s *Store) wasRepaired() (bool, error) {
	names, err := s.FS.List(s.Layout.Dir)
	return slices.ContainsFunc(names, func(name string) bool {
		return name == "tikv-repair" || strings.HasPrefix(name, "tikv-repair.rewound-")
	}), base.IO("list", s.Layout.Dir, err)
}

// findRowWithoutApplyState looks for proof that records of the raft column family are lost. It
// describes the proof in why, or returns "". logged is the first sequence number in the existing
// write-ahead logs.
//
// TiKV writes each version or lock together with an apply state, but flushes the column families
// separately. For example, the raft column family is flushed up to sequence number 100, and the
// logs begin at 200. If an SST has a version with the number 150, its apply state is in no file. It
// was in a lost log.
func (s *Store) findRowWithoutApplyState(logged uint64) (why string, err error) {
	const first = 3 // most records before the first region: the identity, and PD's bootstrap
	// If the raft column family has no SST, all its records must be in the logs. So the logs must
	// reach back to the first region.
	if len(s.DB.CF(CFRaft).Files()) == 0 && logged > first+1 {
		return "the first records of the regions are in no file", nil
	}
	flushed, known := s.DB.CF(CFRaft).FlushedUpTo()
	for _, name := range []string{CFLock, CFWrite} {
		cf := s.DB.CF(name)
		for _, f := range cf.Files() {
			if !known || f.LargestSeq <= flushed || f.SmallestSeq >= logged {
				continue
			}
			if found, err := hasPut(cf, f, flushed, logged); found || err != nil {
				if err != nil {
					return "", err
				}
				return fmt.Sprintf("%06d.sst has rows whose apply states are in no file",
					f.Number), nil
			}
		}
	}
	return "", nil
}

// hasPut tells whether an SST that was not ingested has a put between two sequence numbers.
func hasPut(cf *rocks.CF, f rocks.LevelFile, after, before uint64) (found bool, err error) {
	r, done, err := cf.Table(f.FileMeta)
	if err != nil {
		return false, err
	}
	if _, ingested := r.GlobalSeq(); ingested {
		return false, done()
	}
	it := r.NewIter()
	for ok := it.First(); ok && !found; ok = it.Next() {
		k := it.Key()
		found = k.Kind == ikey.KindPut && after < k.Seq && k.Seq < before
	}
	return found, errors.Join(it.Err(), it.Close(), done())
}

// findEntryWithoutRow looks for proof that records of the write column family are lost. It
// describes the proof in why, or returns "".
//
// The proof is an applied raft log entry that writes a version which the database lacks. Only a
// version that is newer than all SSTs counts: GC cannot have deleted it without leaving a
// tombstone.
func (s *Store) findEntryWithoutRow(raft raftlog.Store) (why string, err error) {
	// Find the newest timestamp in the SSTs. If one of them does not state it, nothing can be
	// proven.
	write, flushed := s.DB.CF(CFWrite), mvcc.TS(0)
	for _, f := range write.Files() {
		r, done, err := write.Table(f.FileMeta)
		if err != nil {
			return "", err
		}
		_, newest, known := mvcc.PropTS(r.Props().All, r.Props().NumRangeDels)
		if err := done(); err != nil || !known {
			return "", err
		}
		flushed = max(flushed, newest)
	}
	// missing tells whether a request puts a newer version into the region, and the database has no
	// record with its key, not even a tombstone.
	missing := func(r Region, q raftstate.Request) (bool, error) {
		key := append([]byte{mvcc.DataPrefix}, q.Key...)
		lower, upper := r.Bounds()
		if _, commit, ok := mvcc.SplitKey(key); q.Op != raftstate.OpPut || q.CF != CFWrite ||
			!ok || commit <= flushed || bytes.Compare(key, lower) < 0 ||
			bytes.Compare(key, upper) >= 0 {
			return false, nil
		}
		p, err := write.NewPass(key, append(bytes.Clone(key), 0))
		if err != nil {
			return false, err
		}
		there := p.Valid()
		return !there, p.Close()
	}
	errFound := errors.New("found")
	err = s.EachRegion(func(r Region) error {
		if !r.Live() || r.Apply == nil || r.State.State != raftstate.Normal {
			return nil
		}
		if own, _ := r.State.Region.PeerOn(s.Ident.StoreID); own.IsWitness {
			return nil
		}
		return raftlog.Readable(raft, r.ID, r.Apply.TruncatedState.Index+1, r.Apply.AppliedIndex+1,
			func(error) {}, func(e raftstate.Entry) error {
				cmd, err := raftstate.Decode(e)
				if err != nil {
					return nil
				}
				if at, ok := cmd.Epoch(); !ok || at != r.State.Region.Epoch {
					return nil // TiKV may have refused the command
				}
				for _, q := range cmd.Requests {
					if lacks, err := missing(r, q); err != nil {
						return err
					} else if lacks {
						why = fmt.Sprintf("region %d has applied log entry %d, whose rows are in "+
							"no file", r.ID, e.Index)
						return errFound
					}
				}
				return nil
			})
	})
	if errors.Is(err, errFound) {
		err = nil
	}
	return why, err
}

// withRaft calls fn with the raft store, which it opens if the caller has left it out. If the raft
// store does not open, withRaft does nothing.
func (s *Store) withRaft(fn func(raftlog.Store) error) (err error) {
	if s.Raft != nil {
		return fn(s.Raft)
	} else if s.Layout.NoRaft {
		return nil
	}
	with := &Store{FS: s.FS, Layout: s.Layout, o: s.o}
	with.o.NoRaft = false
	defer func() { err = errors.Join(err, with.closeParts()) }()
	if err := with.openRaft(); base.IsInterrupted(err) {
		return err
	} else if err != nil || with.Raft == nil {
		return nil
	}
	return fn(with.Raft)
}
