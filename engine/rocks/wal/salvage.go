package wal

import "slices"

// RocksDB stops replaying a WAL at its first damage. A replay with ReplayInput.Salvage skips the
// damage instead, and emits every readable batch. This file helps a caller to choose between the
// two, and reports what a salvage has skipped.

// Refused tells whether the WALs have a problem with which RocksDB does not open. A missing or
// short WAL always counts, although RocksDB notices it only if the MANIFEST tracks that WAL. To
// read the remaining records anyway, replay again with ReplayInput.Salvage.
func (r *Report) Refused() bool {
	return slices.ContainsFunc(r.Problems, func(p *Problem) bool {
		return p.Kind == SSTAhead || p.Kind == MissingWAL || p.Kind == ShortWAL ||
			p.Kind == UnreadableBatch
	})
}

// CanEnd tells whether dropping all records from the damage on gives an earlier state of the
// database, as after a power failure. It does not if a column family has already flushed later
// records to SSTs; Problem.CFs lists such families. CanEnd is also false if a WAL has a record type
// that the tool does not support.
func (r *Report) CanEnd() bool {
	return !slices.ContainsFunc(r.Problems, func(p *Problem) bool {
		return len(p.CFs) > 0 || p.Kind == Unsupported
	})
}

// countLost is called for each readable batch, with its first sequence number. p.openDamage is the
// damage that was skipped since the batch before, and p.nextSeq is the expected number. If 100 is
// expected and seq is 130, then 30 records count as lost. They are all charged to the first damage.
// Before the first batch no number is expected (noSequence), and nothing is counted.
func (p *replayer) countLost(seq uint64) {
	if len(p.openDamage) > 0 && p.nextSeq != noSequence && seq > p.nextSeq {
		p.openDamage[0].Lost = seq - p.nextSeq
	}
	p.openDamage = nil
}

// reportSkippedDamage adds a problem for each damage that a replay with Salvage has skipped. A torn
// end is the incomplete last record that a killed process leaves. Three kinds of damage get no
// problem here:
//   - Silent damage, which RocksDB skips without an error. conclude reports that.
//   - A torn end after which a later WAL continues without a missing sequence number.
//   - A torn end that no batch follows. It only sets Report.TornTail.
func (p *replayer) reportSkippedDamage() {
	for _, l := range p.report.Logs {
		for _, d := range l.Damage {
			last := slices.Contains(p.openDamage, d) // no batch follows d
			switch {
			case d.Silent: // conclude reports it
			case d.Torn() && d.Lost == 0 && !last: // no record is missing
			case d.Torn() && last:
				p.report.TornTail = true
			default:
				p.addProblem(MidCorruption, l.Number, l.Path, d.Offset,
					"%s (%s); records lost here: %d",
					d.Reason, d.Kind, d.Lost)
			}
		}
	}
}
