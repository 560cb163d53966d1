package wal

import "fmt"

// reportZeroEnds finds the WALs whose last records were replaced by zeros. For example, ddrescue
// writes zeros for sectors that it cannot read. RocksDB takes such an end for preallocated space,
// and continues with the next WAL without an error.
//
// LogReport.Zeros is the length of the zeros at the end of a WAL. If other files prove that records
// were there, the zeros move from that field into a silent Damage. conclude then reports a
// SilentLoss.
func (p *replayer) reportZeroEnds() {
	for i, l := range p.report.Logs {
		if l.Zeros == 0 {
			continue
		}
		if why := p.proofOfZeroedRecords(i); why != "" {
			l.Damage = append(l.Damage, &Damage{Kind: ZeroGap, Path: l.Path, Silent: true,
				Offset: l.Size - l.Zeros, Bytes: l.Zeros, Reason: fmt.Sprintf("the last %d bytes "+
					"are zeros, and records are missing there: %s", l.Zeros, why)})
			l.Zeros = 0
		}
	}
}

// proofOfZeroedRecords returns the evidence that the zeros at the end of p.report.Logs[i] have
// replaced records, as a phrase for a message; "" if there is none. The zeros alone prove nothing:
// a power failure leaves them in place of writes that were never synced.
func (p *replayer) proofOfZeroedRecords(i int) string {
	l := p.report.Logs[i]
	if n, ok := p.input.Tracked[l.Number]; ok && n != NoSyncedSize && n > uint64(l.Size-l.Zeros) {
		return fmt.Sprintf("the MANIFEST records that %d bytes were synced", n)
	}
	// The next WAL with records decides. l.next is the sequence that must follow l, or noSequence
	// if no batch was replayed up to its end.
	for _, later := range p.report.Logs[i+1:] {
		switch {
		case later.Records == 0:
		case l.next == noSequence:
			return fmt.Sprintf("WAL %d continues behind it", later.Number)
		case later.FirstSeq > l.next:
			return fmt.Sprintf("WAL %d continues %d sequence numbers later", later.Number,
				later.FirstSeq-l.next)
		default:
			return ""
		}
	}
	// No later WAL has records. ahead are the column families that were flushed after this WAL.
	// RocksDB syncs all older WALs before a flush, so a power failure cannot explain the zeros
	// then. Records are missing if the MANIFEST's last sequence number is beyond the replayed ones,
	// or if nothing was replayed.
	ahead := p.input.Ahead(l.Number)
	if len(ahead) > 0 && (l.next == noSequence || p.input.LastSequence >= l.next) {
		return fmt.Sprintf("column families %d have tables with newer records", ahead)
	}
	return ""
}

// Hole returns the first problem at which records are missing without stopping the replay; nil if
// there is none. Later records may then have been replayed without the earlier ones.
func (r *Report) Hole() *Problem {
	for _, p := range r.Problems {
		if p.Kind == SilentLoss || p.Kind == MissingWAL || p.Kind == ShortWAL {
			return p
		}
	}
	return nil
}
