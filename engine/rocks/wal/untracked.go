package wal

import (
	"fmt"
	"math"
	"slices"
)

// This file detects lost WALs that RocksDB does not notice. RocksDB checks only the WALs that the
// MANIFEST "tracks", by a record of their synced size. Older releases track no WAL, and no release
// tracks the newest one. If an untracked WAL is gone, RocksDB silently opens without its records.

// Witness is the indirect evidence, from the MANIFEST and the OPTIONS files, of which WALs must
// exist.
type Witness struct {
	// Logs are the numbers of WALs that are known to have existed, ascending. For example, a flush
	// records the number of the current WAL in the MANIFEST.
	Logs []uint64
	// Opened is the number of the OPTIONS file from the last open of the database; 0 if unknown.
	// RocksDB creates a WAL just before that file, so a WAL with a lower number has existed.
	Opened uint64
	// Exact: the MANIFEST says which WAL is the oldest that is needed. RocksDB 6.4 does not record
	// that an empty column family needs no old WAL, so its oldest WALs may be gone for a good
	// reason.
	Exact bool
	// Ingests has the database's last sequence number after each ingestion of an SST, ascending. An
	// ingestion can use one sequence number without a record in a WAL, so it explains a jump by
	// one. The list is complete from the sequence number From on.
	Ingests []uint64
	From    uint64
}

// ingestedSince counts the SSTs that may have taken a sequence number after seq. An ingestion can
// take its number long before the MANIFEST records it.
func (w *Witness) ingestedSince(seq uint64) uint64 {
	from, _ := slices.BinarySearch(w.Ingests, seq)
	return uint64(len(w.Ingests) - from)
}

// FileName is the name of WAL number n.
func FileName(n uint64) string { return fmt.Sprintf("%06d.log", n) }

// checkUntracked reports the WALs from minLog on that are missing or have lost their records,
// although the MANIFEST does not track them.
func (p *replayer) checkUntracked(minLog uint64) {
	w := p.input.Witness
	if w == nil || p.halted {
		return
	}
	logs := slices.DeleteFunc(slices.Clone(p.report.Logs), func(l *LogReport) bool {
		return l.Skipped
	})
	// RocksDB deletes obsolete WALs in any order, so a kill can leave one before a gap. Without an
	// exact minLog, it shows by having only records that no column family needs.
	for !w.Exact && len(logs) > 1 && logs[0].Records > 0 && logs[0].Emitted == 0 {
		logs = logs[1:]
	}
	p.checkNamed(logs, minLog)
	p.checkEmptied(logs)
	p.checkOldest(logs, minLog)
	p.checkSequences(logs)
}

// checkNamed reports the WALs of Witness.Logs that do not exist.
func (p *replayer) checkNamed(logs []*LogReport, minLog uint64) {
	w := p.input.Witness
	for i, n := range w.Logs {
		at, there := slices.BinarySearchFunc(logs, n, func(l *LogReport, n uint64) int {
			return int(int64(l.Number - n))
		})
		newest := i == len(w.Logs)-1
		switch {
		case there || n < minLog:
		case at == 0 && !newest && !w.Exact:
			// It is older than all existing WALs, so RocksDB 6.4 may have deleted it as obsolete.
		case newest && at > 0 && p.mayBeFromRecovery(n):
		default:
			p.reportLost(MissingWAL, n, 0, "the file is missing: the MANIFEST shows that RocksDB has "+
				"created it, and still needs it")
		}
	}
}

// mayBeFromRecovery tells whether a number of Witness.Logs may name no WAL. A recovery of RocksDB
// 6.4 records the last WAL's number plus one for each family. If it is killed halfway, that looks
// like a flush.
func (p *replayer) mayBeFromRecovery(n uint64) bool {
	return !p.input.Witness.Exact && n == p.report.MaxLog+1
}

// checkEmptied reports empty WALs that had records. RocksDB begins a new WAL only if the current
// one has records, and syncs the old one before a flush.
func (p *replayer) checkEmptied(logs []*LogReport) {
	for i, l := range logs {
		if l.Size != 0 {
			continue
		}
		newerIsNamed := slices.ContainsFunc(p.input.Witness.Logs,
			func(n uint64) bool { return n > l.Number && !p.mayBeFromRecovery(n) })
		hasRecords := func(l *LogReport) bool { return l.Records > 0 }
		if newerIsNamed || slices.ContainsFunc(logs[i+1:], hasRecords) {
			p.reportLost(ShortWAL, l.Number, 0, "the file is empty, but it had records: RocksDB has "+
				"continued in a newer log")
		}
	}
}

// checkOldest reports a loss at the start of the WALs. logs are the existing WALs from minLog on,
// the first that is needed. There are two signs:
//   - There is no such WAL, although RocksDB creates one at each open.
//   - The oldest one has a number above both minLog and Witness.Opened. So it is neither the first
//     needed WAL nor that of the last open. This counts only if minLog is exact.
func (p *replayer) checkOldest(logs []*LogReport, minLog uint64) {
	w := p.input.Witness
	// Without Opened, nothing shows that the last open came far enough to create a WAL.
	if w.Opened == 0 {
		return
	}
	if len(logs) == 0 {
		if !p.isReported(0, math.MaxUint64) {
			p.reportLostUnknown(minLog, "there is no write-ahead log, but RocksDB always leaves one")
		}
		return
	}
	oldest := logs[0].Number
	beginsTooLate := w.Exact && oldest > max(minLog, w.Opened)
	if beginsTooLate && !p.isReported(0, oldest-1) {
		p.reportLostUnknown(minLog, fmt.Sprintf("a write-ahead log before %s is missing",
			FileName(oldest)))
	}
}

// checkSequences reports a jump in the sequence numbers between two WALs that ingestions cannot
// explain. For example, one WAL ends at 100, the next begins at 151, and only 2 SSTs were ingested
// since.
func (p *replayer) checkSequences(logs []*LogReport) {
	w := p.input.Witness
	logs = slices.DeleteFunc(slices.Clone(logs), func(l *LogReport) bool { return l.Records == 0 })
	// First test the premise: within an intact WAL, ingestions explain all skipped numbers. The
	// ingestions are known from sequence w.From on.
	for _, l := range logs {
		spanned := l.LastSeq - l.FirstSeq + 1
		skipped := spanned - min(l.Records, spanned)
		if l.FirstSeq >= w.From && len(l.Damage) == 0 &&
			skipped > w.ingestedSince(l.FirstSeq) {
			return // some writes have bypassed the WAL, so a gap proves nothing
		}
	}
	for i := 1; i < len(logs); i++ {
		a, b := logs[i-1], logs[i]
		hasGap := b.FirstSeq > a.LastSeq+1
		ingestionsKnown := a.LastSeq >= w.From
		damaged := len(a.Damage) > 0 || a.Zeros > 0 // that explains a gap
		if !hasGap || !ingestionsKnown || damaged || p.isReported(a.Number, b.Number-1) {
			continue
		}
		gap := b.FirstSeq - a.LastSeq - 1
		if gap > w.ingestedSince(a.LastSeq) {
			p.reportLost(ShortWAL, a.Number, a.Size,
				fmt.Sprintf("%s continues %d sequence numbers "+
					"later: a log between the two is missing, or this one has lost its end",
					FileName(b.Number), gap))
		}
	}
}

// isReported tells whether there is a problem with a WAL from first to last.
func (p *replayer) isReported(first, last uint64) bool {
	return slices.ContainsFunc(p.report.Problems, func(q *Problem) bool {
		return q.Log >= first && q.Log <= last
	})
}

// reportLost adds a problem for records that are missing from the offset off of a WAL on; 0 means
// the entire WAL. It also lowers Report.Intact, the first sequence number that may be missing. It
// does nothing if that WAL has a problem already.
func (p *replayer) reportLost(kind ProblemKind, log uint64, off int64, reason string) {
	if p.isReported(log, log) {
		return
	}
	p.addProblem(kind, log, p.fs.PathJoin(p.input.Dir, FileName(log)), off, "%s", reason)
	intact := uint64(1)
	for _, l := range p.report.Logs {
		if l.Number <= log && l.Records > 0 {
			intact = l.LastSeq + 1
		}
	}
	if p.report.Intact == 0 || intact < p.report.Intact {
		p.report.Intact = intact
	}
}

// reportLostUnknown reports a missing WAL of which only the lowest possible number is known.
func (p *replayer) reportLostUnknown(log uint64, reason string) {
	p.reportLost(MissingWAL, log, 0, reason)
	p.report.Problems[len(p.report.Problems)-1].Path = p.input.Dir
}
