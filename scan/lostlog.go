package scan

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/journal"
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
	running := !s.AsOf.IsZero()
	// Tablets have no write-ahead log. LogsUnsure is true in the two cases above.
	if db == nil || s.Layout.Tablets || running || !db.LogsUnsure() {
		return nil
	}
	// Known damage in logs or SSTs could cause the same signs.
	if db.Log.Err() != nil || len(db.Gaps()) > 0 {
		return nil
	}
	if db.CF(CFRaft) == nil || db.CF(CFWrite) == nil || db.CF(CFLock) == nil {
		return nil
	}
	// Keep the logs with records. A Skipped log is one that no column family needs.
	logs := slices.DeleteFunc(slices.Clone(db.Log.Logs), func(l *wal.LogReport) bool {
		return l.Skipped || l.Records == 0
	})
	// Rebuilt is set if the MANIFEST is lost. Only then can a log between two others be missing
	// unnoticed.
	if db.Rebuilt != nil {
		noted := s.noteSequenceGap(logs)
		if noted {
			return nil
		}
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
	why, err := s.findProofOfLoss(oldest.FirstSeq, repaired)
	if why != "" {
		// The lost log has a lower number than oldest. Any record may be affected.
		const firstLostSeq = 1
		db.NoteLostLog(oldest.Number-1, firstLostSeq, "a write-ahead log is missing: "+why)
	}
	if errs.Unreadable(err) { // the readers of these files report it
		return nil
	}
	return err
}

// findProofOfLoss looks for a row without its apply state, and then for an applied entry without
// its row. It describes the first proof in why, or returns "". logged is the first sequence number
// in the existing write-ahead logs. A proof is valid even if it comes with an error.
func (s *Store) findProofOfLoss(logged uint64, repaired bool) (why string, err error) {
	// If the MANIFEST is lost, the SSTs of a repair look like those of a flush.
	repairLooksLikeFlush := repaired && s.DB.Rebuilt != nil
	// MayLackLog tells whether a column family may have had unflushed records in a missing log.
	if s.DB.MayLackLog(CFRaft) && !repairLooksLikeFlush {
		why, err = s.findRowWithoutApplyState(logged)
		if err != nil || why != "" {
			return why, err
		}
	}
	// After a repair, a missing row proves nothing: a rewind deletes versions of applied entries.
	if !s.DB.MayLackLog(CFWrite) || repaired {
		return "", nil
	}
	err = s.withRaft(func(raft raftlog.Store) (err error) {
		why, err = s.findEntryWithoutRow(raft)
		return err
	})
	return why, err
}

// noteSequenceGap notes a lost log, and returns true, if too many sequence numbers are missing
// between two logs. A few may be missing: each ingested SST takes one without a log record.
func (s *Store) noteSequenceGap(logs []*wal.LogReport) bool {
	maxMissing := uint64(0) // the most sequence numbers that are missing inside one log
	for _, l := range logs {
		all := l.LastSeq - l.FirstSeq + 1
		maxMissing = max(maxMissing, all-min(all, l.Records))
	}
	// A jump is harmless up to the size of maxMissing, plus this margin for further ingests.
	const ingested = 16
	for i := 1; i < len(logs); i++ {
		a, b := logs[i-1], logs[i]
		// The jump is a loss only if some column family has not flushed all logs before b.
		needsEarlierLog := func(cf *manifest.CF) bool { return cf.LogNumber < b.Number }
		jumps := b.FirstSeq > a.LastSeq+1+maxMissing+ingested
		if jumps && slices.ContainsFunc(s.DB.State.CFs, needsEarlierLog) {
			s.DB.NoteLostLog(b.Number-1, a.LastSeq+1, fmt.Sprintf("a write-ahead log before %s "+
				"is missing: it had %d records", wal.FileName(b.Number), b.FirstSeq-a.LastSeq-1))
			return true
		}
	}
	return false
}

// wasRepaired tells whether the data directory has undo files or a mark of a repair.
func (s *Store) wasRepaired() (bool, error) {
	names, err := s.FS.List(s.Layout.Dir)
	return slices.ContainsFunc(names, func(name string) bool {
		return name == "tikv-repair" || strings.HasPrefix(name, "tikv-repair.rewound-") ||
			strings.HasPrefix(name, journal.RecordPrefix)
	}), errs.IO("list", s.Layout.Dir, err)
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
	// At most this many records precede the first region: the identity, and PD's bootstrap.
	const bootstrapRecords = 3
	// If the raft column family has no SST, all its records must be in the logs. So the logs must
	// reach back to the first region.
	if len(s.DB.CF(CFRaft).Files()) == 0 && logged > bootstrapRecords+1 {
		return "the first records of the regions are in no file", nil
	}
	flushed, known := s.DB.CF(CFRaft).FlushedUpTo()
	for _, name := range []string{CFLock, CFWrite} {
		cf := s.DB.CF(name)
		for _, f := range cf.Files() {
			if !known || f.LargestSeq <= flushed || f.SmallestSeq >= logged {
				continue
			}
			found, err := hasPut(cf, f, flushed, logged)
			if err != nil {
				return "", err
			}
			if found {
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
		_, commit, hasTS := mvcc.SplitKey(key)
		putsVersion := q.Op == raftstate.OpPut && q.CF == CFWrite && hasTS
		inRegion := Span{Start: lower, End: upper}.Has(key)
		if !putsVersion || commit <= flushed || !inRegion {
			return false, nil
		}
		p, err := write.NewPass(key, append(bytes.Clone(key), 0))
		if err != nil {
			return false, err
		}
		there := p.Valid()
		return !there, p.Close()
	}
	errFound := errors.New("found") // ends the search in a region at the first proof
	var readers raftlog.Lane
	err = s.EachRegion(func(r Region) error {
		if !r.Live() || r.Apply == nil || r.State.State != raftstate.Normal {
			return nil
		}
		if own, _ := r.State.Region.PeerOn(s.Ident.StoreID); own.IsWitness {
			return nil
		}
		readers = append(readers, &raftlog.Reader{Region: r.ID, SkipsDamage: true,
			From: r.Apply.TruncatedState.Index + 1, To: r.Apply.AppliedIndex + 1,
			Visit: func(e raftstate.Entry) error {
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
						return errFound
					}
				}
				return nil
			}})
		return nil
	})
	if err != nil {
		return "", err
	}
	if err := raftlog.Sweep(s.FS, raft, 1, []raftlog.Lane{readers}); err != nil {
		return "", err
	}
	for _, r := range readers {
		if errors.Is(r.Err, errFound) {
			return fmt.Sprintf("region %d has applied log entry %d, whose rows are in no file",
				r.Region, r.From-1), nil
		} else if r.Err != nil {
			return "", r.Err
		}
	}
	return "", nil
}

// withRaft calls fn with the raft store, which it opens if the caller has left it out. If the raft
// store does not open, withRaft does nothing.
func (s *Store) withRaft(fn func(raftlog.Store) error) (err error) {
	if s.Raft != nil {
		return fn(s.Raft)
	} else if s.Layout.NoRaft {
		return nil
	}
	temporary := &Store{FS: s.FS, Layout: s.Layout, options: s.options}
	temporary.options.NoRaft = false
	defer func() { err = errors.Join(err, temporary.closeParts()) }()
	if err := temporary.openRaft(); errs.IsInterrupted(err) {
		return err
	} else if err != nil || temporary.Raft == nil {
		return nil
	}
	return fn(temporary.Raft)
}
