package wal

import "fmt"

// reportZeroEnds reports the WALs that end in zeros where other files prove that records were.
// RocksDB takes such an end for preallocated space, and continues with the next WAL without an
// error. A copy by ddrescue has zeros for everything that the disk could not read.
func (p *replayer) reportZeroEnds() {
	for i, l := range p.rep.Logs {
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

// proofOfZeroedRecords returns what proves that the zeros at the end of a WAL hide records; "" if
// nothing does. After a power failure, such an end is normal: these writes had not reached the
// disk.
func (p *replayer) proofOfZeroedRecords(i int) string {
	l := p.rep.Logs[i]
	if n, ok := p.in.Tracked[l.Number]; ok && n != NoSyncedSize && n > uint64(l.Size-l.Zeros) {
		return fmt.Sprintf("the MANIFEST records that %d bytes were synced", n)
	}
	// The next WAL with records decides. l.next is the sequence that must follow l, or noSequence
	// if no batch was replayed up to its end.
	for _, later := range p.rep.Logs[i+1:] {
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
	// RocksDB syncs all older WALs before it flushes a column family.
	ahead := p.in.Ahead(l.Number)
	if len(ahead) > 0 && (l.next == noSequence || p.in.LastSequence >= l.next) {
		return fmt.Sprintf("column families %d have tables with newer records", ahead)
	}
	return ""
}

// Hole returns the first place where records are missing, and after which the replay continues;
// nil if there is none.
func (r *Report) Hole() *Problem {
	for _, p := range r.Problems {
		if p.Kind == SilentLoss || p.Kind == MissingWAL || p.Kind == ShortWAL {
			return p
		}
	}
	return nil
}
