package wal

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
)

// This file turns damage into problems. A Damage is an unreadable place in one WAL. A Problem is a
// reason not to change the database. Not every damage is a problem: a killed process normally
// leaves an incomplete last record, a torn end. Damage is "fatal" if RocksDB stops reading the WAL
// there, and "silent" if it reads on without an error.

// ProblemKind names a fault in the WALs of a directory that makes it unsafe to change the database.
type ProblemKind uint8

const (
	// SSTAhead: one column family has SSTs with data from after the damage, while others have lost
	// theirs. RocksDB does not open.
	SSTAhead ProblemKind = iota + 1
	// MissingWAL, ShortWAL: a WAL is missing, or has lost its end. If the MANIFEST tracks it,
	// RocksDB does not open. If not, RocksDB opens without the records: see Witness.
	MissingWAL
	ShortWAL
	// MidCorruption: damage with data after it.
	MidCorruption
	// TailCorruption: damage in the last record, with only zeros after it. It may be a torn write.
	TailCorruption
	// DroppedWAL: records of an intact WAL are not replayed because an earlier WAL is damaged.
	DroppedWAL
	// SilentLoss: RocksDB skips a part of the WAL without an error, although the part may have held
	// records.
	SilentLoss
	// UnreadableBatch: a batch does not decode although its checksum is correct. RocksDB 8.10 does
	// not open.
	UnreadableBatch
	// Unsupported: records that TiKV never writes. The replay ended there.
	Unsupported
)

var problemNames = map[ProblemKind]string{
	SSTAhead:        "sst-ahead",
	MissingWAL:      "missing-wal",
	ShortWAL:        "short-wal",
	MidCorruption:   "wal-mid-corruption",
	TailCorruption:  "wal-tail-corruption",
	DroppedWAL:      "dropped-wal",
	SilentLoss:      "wal-silent-loss",
	UnreadableBatch: "unreadable-batch",
	Unsupported:     "unsupported-wal",
}

// String returns the name that reports use.
func (k ProblemKind) String() string {
	if s, ok := problemNames[k]; ok {
		return s
	}
	return fmt.Sprintf("problem-%d", uint8(k))
}

// Problem is one reason to refuse to write. As an error it is of class base.ErrCorrupt, or
// base.ErrUnsupported for Unsupported.
type Problem struct {
	Kind   ProblemKind
	Log    uint64 // WAL number
	Path   string // the WAL, or its directory if its number is not known
	Offset int64  // 0: the entire WAL
	Reason string
	// CFs are the column families that were flushed after the damage, for SSTAhead and MissingWAL.
	CFs []uint32
}

// Error returns path, offset, kind and reason.
func (p *Problem) Error() string {
	if p.Offset == 0 {
		return fmt.Sprintf("read %s: %s: %s", p.Path, p.Kind, p.Reason)
	}
	return fmt.Sprintf("read %s at offset %d: %s: %s", p.Path, p.Offset, p.Kind, p.Reason)
}

// Unwrap returns the class.
func (p *Problem) Unwrap() error {
	if p.Kind == Unsupported {
		return base.ErrUnsupported
	}
	return base.ErrCorrupt
}

func (p *replayer) addProblem(kind ProblemKind, log uint64, path string, off int64, format string,
	args ...any) *Problem {
	q := &Problem{Kind: kind, Log: log, Path: path, Offset: off,
		Reason: fmt.Sprintf(format, args...)}
	p.report.Problems = append(p.report.Problems, q)
	return q
}

// conclude completes the report after all WALs are replayed. It computes the totals, and decides
// which damage is a problem and which is a normal torn end. minLog is the number of the oldest WAL
// that the database needs.
func (p *replayer) conclude(minLog uint64) {
	rep := p.report
	// maxNextSeq is one above the highest sequence number of any batch; 0 without batches. next is
	// the sequence number after the batch that was replayed last.
	rep.LastSequence = p.input.LastSequence
	if p.maxNextSeq > 0 {
		rep.LastSequence = max(rep.LastSequence, p.maxNextSeq-1)
	}
	rep.NextSequence = rep.LastSequence + 1
	if p.nextSeq != noSequence {
		rep.NextSequence = p.nextSeq
	}
	// If zeros at the end of a WAL have replaced records, add them as silent damage for the loop
	// below.
	p.reportZeroEnds()
	if p.input.Salvage { // the replay has read on after damage, unlike RocksDB
		p.reportSkippedDamage()
	}
	// Go from the newest WAL to the oldest: damage is a normal torn end only if no later WAL has
	// content that was not replayed.
	var laterDropped bool
	for i := len(rep.Logs) - 1; i >= 0; i-- {
		l := rep.Logs[i]
		rep.Batches += l.Batches
		rep.Emitted += l.Emitted
		switch d := l.fatalDamage(); {
		case p.input.Salvage: // reportSkippedDamage has done this
		case d != nil:
			if tornTail := p.reportFatalDamage(l, d, laterDropped); tornTail {
				rep.TornTail = true
			}
		case l.DroppedBatches > 0:
			p.addProblem(DroppedWAL, l.Number, l.Path, 0,
				"not replayed because an earlier WAL is damaged (batches: %d, records: %d)",
				l.DroppedBatches, l.DroppedRecords)
		}
		laterDropped = laterDropped || l.DroppedBatches > 0 || l.fatalDamage() != nil
		for _, d := range l.Damage {
			if d.Silent {
				p.addProblem(SilentLoss, l.Number, l.Path, d.Offset, "%s", d.Reason)
			}
		}
	}
	p.checkAhead()
	// Look for missing WALs that the MANIFEST does not track. That needs a replay of all WALs, so
	// skip it if the caller has ended the replay early.
	if p.input.End == nil {
		p.checkUntracked(minLog)
	}
	// Note for each missing WAL which families have already flushed past it.
	// The new ReplayInput has no HasSST, so families without SSTs count, too.
	for _, q := range rep.Problems {
		if q.Kind == MissingWAL {
			q.CFs = (&ReplayInput{MinLog: p.input.MinLog}).Ahead(q.Log)
		}
	}
	slices.SortStableFunc(rep.Problems, func(a, b *Problem) int {
		return cmp.Or(cmp.Compare(a.Log, b.Log), cmp.Compare(a.Offset, b.Offset),
			cmp.Compare(a.Kind, b.Kind))
	})
}

// reportFatalDamage classifies d, the damage that ended the replay of l. dropped says that a later
// WAL has content that was not replayed. l.Cleared says that a later WAL continues with exactly the
// next sequence number.
//
// A torn end is no problem in two cases. If l.Cleared is set, no record is missing. Otherwise, if
// nothing was dropped, it is the normal end of the last WAL; only then is tornTail true.
//
// All other damage becomes a problem. It is TailCorruption if nothing follows it: only zeros in
// this WAL (AtTail), and no content in a later one.
func (p *replayer) reportFatalDamage(l *LogReport, d *Damage, dropped bool) (tornTail bool) {
	kind := MidCorruption
	switch {
	case d.Kind == BadBatch:
		kind = UnreadableBatch
	case d.Torn() && l.Cleared:
		return false
	case d.Torn() && !dropped:
		return true
	case d.AtTail && !dropped && !l.Cleared:
		kind = TailCorruption
	}
	p.addProblem(kind, l.Number, l.Path, d.Offset, "%s (%s); nothing from here on is replayed "+
		"(bytes: %d, readable records: %d)",
		d.Reason, d.Kind, l.DroppedBytes, l.DroppedRecords)
	return false
}

// Ahead returns the column families that were flushed after the WAL with the number log: the first
// WAL that they need (MinLog) is a later one. A family without SSTs does not count, if HasSST is
// there to tell.
func (in *ReplayInput) Ahead(log uint64) (ahead []uint32) {
	for _, cf := range sortedKeys(in.MinLog) {
		if in.MinLog[cf] > log && (in.HasSST == nil || in.HasSST(cf)) {
			ahead = append(ahead, cf)
		}
	}
	return ahead
}

// checkAhead reports SSTAhead if the replay ended in damage, and a column family has flushed
// records from a later WAL. RocksDB does the same check at the end of RecoverLogFiles.
func (p *replayer) checkAhead() {
	// The replay ended in damage if no batch was replayed after it. stopped shows that for a normal
	// replay, and openDamage for a salvage. p.damagedLog is then the damaged WAL.
	if !p.stopped && len(p.openDamage) == 0 {
		return
	}
	ahead := p.input.Ahead(p.damagedLog.Number)
	if len(ahead) == 0 {
		return
	}
	l := p.damagedLog
	q := p.addProblem(SSTAhead, l.Number, l.Path, p.damage.Offset,
		"SST file is ahead of WALs: column families %d hold data from behind the damage in WAL %d",
		ahead, l.Number)
	q.CFs = ahead
}

func reasonOf(err error) string {
	var e *base.Error
	if errors.As(err, &e) {
		return e.Reason
	}
	return err.Error()
}

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K {
	keys := make([]K, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}
