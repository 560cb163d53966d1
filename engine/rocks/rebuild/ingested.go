package rebuild

import (
	"bytes"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
)

// This file recovers two things that only the MANIFEST knew about an ingested table: its sequence
// number, and its column family if it has only deletions. guessIngestedSeqs makes a first guess of
// the sequence number. correctIngestedSeqs improves it after the tables were compared.

// unknownCF is the column family of a table whose properties do not name one. It lasts until a put
// of the table shows the family, or until assignUnknownCFs.
const unknownCF = sst.NoCF

// seqEvidence is what tables with higher numbers show about an ingested table whose sequence number
// was only in the lost MANIFEST. Such a table may have been flushed later. But the output of a
// later compaction can also have records that are older than the ingested ones.
type seqEvidence struct {
	// copySeq is the sequence number of a record with the same key and value; 0 if none was seen.
	copySeq uint64
	// mixed is set if such records have different sequence numbers. Then they are separate writes,
	// because all records of an ingested table share one number.
	mixed bool
	// deletionSeq is the largest sequence number of a deletion of an ingested key; 0 if none.
	deletionSeq uint64
	// overwritten is set if an ingested key has another value in a table with a higher number.
	overwritten bool
	// deletedBy is the table that has the deletion with deletionSeq.
	deletedBy *table
}

// observe updates f with the record b, which has the same key as the ingested record a.
func (f *seqEvidence) observe(a, b record) {
	switch {
	case b.table.Number <= a.table.Number || b.seq < a.seq: // b is not later, and shows nothing
	case a.kind == b.kind && a.valueHash == b.valueHash:
		if f.copySeq != 0 && f.copySeq != b.seq {
			f.mixed = true
		}
		f.copySeq = b.seq
	case b.kind == ikey.KindDelete || b.kind == ikey.KindSingleDelete:
		if b.seq > f.deletionSeq {
			f.deletionSeq, f.deletedBy = b.seq, b.table
		}
	default:
		f.overwritten = true
	}
}

// guessIngestedSeqs gives the records of ingested tables a sequence number. Only the lost MANIFEST
// had the true one. RocksDB writes all older records of these keys into tables before it ingests
// one, so the number must be above those of all tables that existed then.
func (b *builder) guessIngestedSeqs() {
	newest := uint64(0)
	for _, t := range b.tables { // in the order of their numbers
		if t.seqGuessed {
			t.setSeq(newest + 1)
		}
		newest = max(newest, t.LargestSeq)
	}
}

// correctIngestedSeqs improves the guessed sequence numbers from their seqEvidence, and tells
// whether it has set any. There are two rules:
//   - If later tables have the ingested records, all with one sequence number, a compaction has
//     copied them. That number is the true one.
//   - If later tables delete ingested keys and overwrite none, the order is unknown. But TiKV
//     deletes the old rows of a region before it ingests a snapshot. So the ingested table is put
//     after the deletions, and its rows stay visible. Report.Unsure records the doubt.
func (b *builder) correctIngestedSeqs(tables []*table) (changed bool) {
	for _, t := range tables {
		f := &t.facts.seqEvidence
		switch {
		case !t.seqGuessed || t.inManifest:
			continue
		case f.copySeq != 0 && !f.mixed:
			t.seqGuessed = false
			t.setSeq(f.copySeq)
		case f.deletionSeq != 0 && !f.overwritten:
			t.setSeq(f.deletionSeq + 1)
			b.report.Unsure = append(b.report.Unsure, b.newDoubt(t, f.deletedBy))
		default:
			continue
		}
		changed = true
	}
	return changed
}

// assignUnknownCFs finds the column families of ingested tables that have only deletions. TiKV
// writes such tables to delete the rows of a region, so their keys are in older tables of the same
// family. A table that deletes nothing is left out.
func (b *builder) assignUnknownCFs() error {
	for _, t := range b.tables {
		if t.cf != unknownCF {
			continue
		}
		// The family with the most shared keys wins. Among equals, the lowest id wins.
		most := 0
		for id := range b.history.CFs {
			n, err := b.countSharedKeys(t, id)
			if err != nil {
				return err
			}
			winsTie := n == most && n > 0 && id < t.cf
			if n > most || winsTie {
				t.cf, most = id, n
			}
		}
		if most == 0 {
			b.report.Replaced = append(b.report.Replaced, t.path)
		}
	}
	b.tables = slices.DeleteFunc(b.tables, func(t *table) bool { return t.cf == unknownCF })
	return nil
}

// countSharedKeys samples the first keys of t, and counts how often they occur in the tables of the
// column family cf.
func (b *builder) countSharedKeys(t *table, cf uint32) (n int, err error) {
	const enough = 1000
	r, err := t.open(b.fs)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	in := r.NewBatches()
	defer in.Close()
	if !in.Next() {
		return 0, in.Err()
	}
	for _, o := range b.tables {
		if o.cf != cf || !overlap(t, o) {
			continue
		}
		found, err := b.countKeysIn(o, &in.Batch, min(in.Len(), enough))
		if err != nil {
			return 0, err
		}
		n += found
	}
	return n, nil
}

// countKeysIn returns how many of the first limit keys of a batch are in the table o.
func (b *builder) countKeysIn(o *table, keys *sst.Batch, limit int) (n int, err error) {
	r, err := o.open(b.fs)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	in := r.NewBatches()
	defer in.Close()
	for i := range limit {
		if !in.SeekGE(keys.User(i)) {
			break
		}
		if j := in.Search(0, keys.User(i)); j < in.Len() && bytes.Equal(in.User(j), keys.User(i)) {
			n++
		}
	}
	return n, in.Err()
}

// setSeq gives all records of an ingested table a sequence number.
func (t *table) setSeq(seq uint64) {
	t.SmallestSeq, t.LargestSeq, t.Smallest.Seq, t.Largest.Seq = seq, seq, seq, seq
}
