package wal

import "slices"

// RocksDB stops replaying a WAL at its first damage. A replay with ReplayInput.Salvage skips the
// damage instead, and emits every readable batch. This file helps a caller to choose between the
// two, and reports what a salvage has skipped.

// Refused tells whether RocksDB refuses to open with these WALs, or would if it tracked them. To
// read the remaining records anyway, replay again with ReplayInput.Salvage.
func (r *Report) Refused() bool {
	return slices.ContainsFunc(r.Problems, func(p *Problem) bool {
		return p.Kind == SSTAhead || p.Kind == MissingWAL || p.Kind == ShortWAL ||
			p.Kind == UnreadableBatch
	})
}

// CanEnd tells whether the replay may end at the damage, as after a power failure. The result is
// the state of the database at one moment only if no column family has SSTs with newer records.
func (r *Report) CanEnd() bool {
	return !slices.ContainsFunc(r.Problems, func(p *Problem) bool {
		return len(p.CFs) > 0 || p.Kind == Unsupported
	})
}

// countLost notes how many sequences are missing between the last batch and the one that starts at
// seq. The first damage between the two batches gets the number.
func (p *replayer) countLost(seq uint64) {
	if len(p.openDamage) > 0 && p.next != noSequence && seq > p.next {
		p.openDamage[0].Lost = seq - p.next
	}
	p.openDamage = nil
}

// reportSkippedDamage reports the damage that a replay with Salvage has skipped. A torn end is no
// problem if no sequence is missing after it, or if no batch follows at all.
func (p *replayer) reportSkippedDamage() {
	for _, l := range p.rep.Logs {
		for _, d := range l.Damage {
			last := slices.Contains(p.openDamage, d) // no batch follows d
			switch {
			case d.Silent || d.Torn() && d.Lost == 0 && !last:
			case d.Torn() && last:
				p.rep.TornTail = true
			default:
				p.addProblem(MidCorruption, l.Number, l.Path, d.Offset,
					"%s (%s); records lost here: %d",
					d.Reason, d.Kind, d.Lost)
			}
		}
	}
}
