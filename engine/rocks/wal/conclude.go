package wal

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// This file turns damage into problems. A Damage is an unreadable place in one WAL. A Problem is a
// reason not to change the database. Not every damage is a problem: a killed process normally
// leaves an incomplete last record, a torn end. Damage is "fatal" if RocksDB stops reading the WAL
// there, and "silent" if it reads on without an error.

// conclude completes the report after all WALs are replayed. oldestNeeded is the number of the
// oldest WAL that the database needs.
func (p *replayer) conclude(oldestNeeded uint64) {
	p.setSequences()
	p.reportZeroEnds()   // may add silent damage, so it precedes concludeLogs
	if p.input.Salvage { // the replay has read on after damage, unlike RocksDB
		p.reportSkippedDamage()
	}
	p.concludeLogs()
	p.checkAhead()
	// The search for missing WALs that the MANIFEST does not track needs a replay of all WALs.
	if p.input.End == nil {
		p.checkUntracked(oldestNeeded)
	}
	for _, problem := range p.report.Problems {
		if problem.Kind == MissingWAL {
			problem.CFs = p.input.familiesFlushedPast(problem.Log)
		}
	}
	slices.SortStableFunc(p.report.Problems, func(a, b *Problem) int {
		return cmp.Or(cmp.Compare(a.Log, b.Log), cmp.Compare(a.Offset, b.Offset),
			cmp.Compare(a.Kind, b.Kind))
	})
}

// setSequences reports the highest sequence number in use, and the one that continues the last
// batch. They need not be adjacent: the MANIFEST or an earlier batch may have a higher number.
func (p *replayer) setSequences() {
	report := p.report
	report.LastSequence = p.input.LastSequence
	if p.maxNextSeq > 0 {
		report.LastSequence = max(report.LastSequence, p.maxNextSeq-1)
	}
	if p.nextSeq == noSequence { // no batch was replayed
		report.NextSequence = report.LastSequence + 1
	} else {
		report.NextSequence = p.nextSeq
	}
}

// concludeLogs adds the counts and the problems of each WAL to the report. It begins with the
// newest: damage is a normal torn end only if no later WAL has content that was not replayed.
func (p *replayer) concludeLogs() {
	laterDropped := false
	for _, l := range slices.Backward(p.report.Logs) {
		p.report.Batches += l.Batches
		p.report.Emitted += l.Emitted
		if !p.input.Salvage {
			p.reportUnreplayed(l, laterDropped)
		}
		for _, d := range l.Damage {
			if d.Silent {
				p.addProblem(SilentLoss, l.Number, l.Path, d.Offset, "%s", d.Reason)
			}
		}
		laterDropped = laterDropped || l.DroppedBatches > 0 || l.fatalDamage() != nil
	}
}

// reportUnreplayed reports the content of l that was dropped because of fatal damage, in l itself
// or in an earlier WAL.
func (p *replayer) reportUnreplayed(l *LogReport, laterDropped bool) {
	if d := l.fatalDamage(); d != nil {
		p.reportFatalDamage(l, d, laterDropped)
	} else if l.DroppedBatches > 0 {
		p.addProblem(DroppedWAL, l.Number, l.Path, 0,
			"not replayed because an earlier WAL is damaged (batches: %d, records: %d)",
			l.DroppedBatches, l.DroppedRecords)
	}
}

// reportFatalDamage classifies d, the damage that ended the replay of l.
func (p *replayer) reportFatalDamage(l *LogReport, d *Damage, laterDropped bool) {
	reportAs := func(kind ProblemKind) {
		p.addProblem(kind, l.Number, l.Path, d.Offset,
			"%s (%s); nothing from here on is replayed (bytes: %d, readable records: %d)",
			d.Reason, d.Kind, l.DroppedBytes, l.DroppedRecords)
	}
	switch {
	case d.Kind == BadBatch:
		reportAs(UnreadableBatch)
	case d.Torn() && l.Cleared:
		// A later WAL continues with exactly the next sequence number, so no record is missing.
	case d.Torn() && !laterDropped:
		p.report.TornTail = true // the normal end of the last WAL
	case d.AtTail && !laterDropped && !l.Cleared:
		reportAs(TailCorruption) // only zeros follow in this WAL, and no content in a later one
	default:
		reportAs(MidCorruption)
	}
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
	problem := p.addProblem(SSTAhead, l.Number, l.Path, p.damage.Offset,
		"SST file is ahead of WALs: column families %d hold data from behind the damage in WAL %d",
		ahead, l.Number)
	problem.CFs = ahead
}

// Ahead returns the column families that have SSTs, and were flushed after the WAL with the number
// log. If HasSST is nil, every family counts as having SSTs.
func (in *ReplayInput) Ahead(log uint64) (ahead []uint32) {
	for _, cf := range in.familiesFlushedPast(log) {
		if in.HasSST == nil || in.HasSST(cf) {
			ahead = append(ahead, cf)
		}
	}
	return ahead
}

// familiesFlushedPast returns the column families that need only WALs after the given one, also the
// families without SSTs.
func (in *ReplayInput) familiesFlushedPast(log uint64) (families []uint32) {
	for _, cf := range slices.Sorted(maps.Keys(in.MinLog)) {
		if in.MinLog[cf] > log {
			families = append(families, cf)
		}
	}
	return families
}

func (p *replayer) addProblem(kind ProblemKind, log uint64, path string, off int64, format string,
	args ...any) *Problem {
	problem := &Problem{Kind: kind, Log: log, Path: path, Offset: off,
		Reason: fmt.Sprintf(format, args...)}
	p.report.Problems = append(p.report.Problems, problem)
	return problem
}
