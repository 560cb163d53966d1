package losscheck

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"iter"
	"math/bits"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// The loss check verifies that the rows which a repair deletes from one store still exist on
// another. This file is the side of one store, and runs beside its data. Describe lists the
// replicas. Digests returns one hash for each run of consecutive rows, so that the loss check can
// compare stores without fetching their rows. Rows returns the rows themselves, where digests are
// not enough.
//
// The loss check asks for digests in three ways:
//   - Which rows does this store lose? The store divides each range into digests by itself.
//   - Does this store have the same rows? The range lists Parts, and each part gets one digest.
//   - Does this store have rows outside of its replicas? The query has Strays set. All stores get
//     the same ranges, and each skips those in its own live replicas.

// Local answers the loss check from an opened store. The repair's changes are in its overlay.
type Local struct {
	Store *scan.Store
	// Now decides which raw pairs have expired.
	Now time.Time
	// Erased has the rows that the overlay already hides, by the id of the region that the repair
	// writes over them.
	Erased map[uint64]Erased
	// Schema returns the tables in the schema that the store has.
	Schema func(context.Context) (Schema, error)
	// IsStuck tells whether TiKV cannot run a replica; nil: the command has judged that itself.
	IsStuck func(scan.Region) (bool, error)
	// Failed wraps an error with the state of the store; may be nil.
	Failed func(error) error
}

// Erased describes rows that the repair deletes inside the range of a replica that the store keeps.
// A reader of the view no longer finds these rows, so the repair notes them for the loss check.
type Erased struct {
	// ByEmptyRegion counts, by table, the rows that were deleted to create an empty region.
	ByEmptyRegion []report.Held
	// ByJoin are the rows that a join with other replicas has deleted, in key order.
	ByJoin []report.Row
}

// Describe returns the store before the repair.
func (l Local) Describe(context.Context) (d Description, err error) {
	s := l.Store
	d = Description{StoreID: s.Ident.StoreID, Dir: s.Layout.Dir}
	if d.Raw, err = rawForm(s); err != nil {
		return d, err
	}
	d.Replicas = slices.Grow(d.Replicas, len(s.Regions))
	for i := range s.Regions {
		r := &s.Regions[i]
		if r.State.MergeState != nil && r.State.State == raftstate.Tombstone {
			d.Merged = append(d.Merged, r.ID)
		}
		if !r.Live() {
			continue
		}
		raft, err := s.RaftStateOf(r.ID)
		if err != nil && !errs.Unreadable(err) {
			return d, err
		}
		n := raftstate.Derive(raft, r.Apply)
		replica := Replica{Region: &r.State.Region, Applied: n.Applied, Commit: n.Commit,
			Last: n.Last, Term: n.Term, Applying: r.State.State == raftstate.Applying}
		if l.IsStuck != nil {
			if replica.Stuck, err = l.IsStuck(*r); err != nil {
				return d, err
			}
		}
		d.Replicas = append(d.Replicas, replica)
	}
	return d, nil
}

// rawForm returns the form of a store's RawKV data. If damage hides it, the store counts as one
// without such data.
func rawForm(s *scan.Store) (report.RawForm, error) {
	switch mode, err := s.RawMode(); {
	case errs.Unreadable(err):
		return report.NoRawData, nil
	case err != nil:
		return report.NoRawData, err
	case mode == scan.RawNone:
		return formBesideTransactions(s)
	case mode == scan.RawV2:
		return report.RawVersioned, nil
	}
	return report.RawPairs, nil
}

// formBesideTransactions is rawForm for a store with transactional data. Such a store can still
// have RawKV pairs between its long values. If BareKeys counts any, the result is RawStray.
func formBesideTransactions(s *scan.Store) (report.RawForm, error) {
	pairs, err := s.BareKeys()
	if err != nil && !errs.Unreadable(err) {
		return report.NoRawData, err
	}
	if pairs == 0 {
		return report.NoRawData, nil
	}
	return report.RawStray, nil
}

// Rows calls fn for the rows of all ranges, in the order of the query. A long row comes in
// several pieces: see report.Row.More. fn may keep them.
func (l Local) Rows(ctx context.Context, q report.RowQuery, fn func(report.Row) error) error {
	for i, rowRange := range q.Ranges {
		r, parts := l.newReader(ctx, q, rowRange), rowRange.Parts
		if parts == nil {
			parts = []keyrange.Span{rowRange.Span}
		}
		for _, part := range parts {
			for row := range r.rows(part) {
				if err := copyPieces(i, row, fn); err != nil {
					_ = r.close()
					return err
				}
			}
		}
		if err := r.close(); err != nil {
			return err
		}
	}
	return nil
}

// copyPieces calls fn with a copy of each piece of a row. rangeIndex is the position of the row's
// range in the query.
func copyPieces(rangeIndex int, row *rowWalk, fn func(report.Row) error) error {
	piece := row.Row
	piece.Range, piece.Key = rangeIndex, bytes.Clone(row.Key)
	for {
		piece.Versions = append([]report.RowVersion(nil), piece.Versions...)
		if err := fn(piece); err != nil || !piece.More {
			return err
		}
		piece.Locks = nil
		piece.Versions, piece.More = row.nextPiece()
	}
}

// A digest has digestRows rows. The number doubles after every digestsPerSize digests, so that
// the digests of even a large store fit into memory.
const (
	digestRows     = 256
	digestsPerSize = 1 << 14
)

// rangesAtOnce is how many ranges Digests reads side by side. They begin with the same size of
// digests, so the result does not depend on the number of threads.
const rangesAtOnce = 64

// Digests returns the digests of all ranges, in the order of the query.
func (l Local) Digests(ctx context.Context, q report.RowQuery) (out []report.RowDigest, err error) {
	defer progress.Begin(l.Store.FS, progressTitle).End()
	var skipped []keyrange.Span
	if q.Strays {
		skipped = l.liveSpans()
	}
	var wanted []int // indexes of ranges
	for i, rowRange := range q.Ranges {
		if !keyrange.HasKey(skipped, rowRange.Start) {
			wanted = append(wanted, i)
		}
	}
	rowsSeen := 0
	for batch := range slices.Chunk(wanted, rangesAtOnce) {
		rowsBefore := rowsSeen
		err := l.Store.InOrder(len(batch), func(i int, then fsys.Then) error {
			d := digester{hash: sha256.New(), safePoint: q.SafePoint, rowsSeen: rowsBefore}
			err := l.digestRange(ctx, q, batch[i], &d)
			then.Do(func() {
				out = append(out, d.out...)
				rowsSeen += d.rowsSeen - rowsBefore
			})
			return err
		})
		if err != nil {
			return nil, l.wrapError(err)
		}
	}
	return out, nil
}

// digestRange passes the rows of one range of a query to d.
func (l Local) digestRange(ctx context.Context, q report.RowQuery, index int, d *digester) error {
	rowRange := q.Ranges[index]
	if rowRange.Erased { // the rows are gone from the view, so use the notes of the repair
		d.addErased(index, l.Erased[rowRange.RegionID])
		return nil
	}
	r := l.newReader(ctx, q, rowRange)
	d.addRange(index, r)
	return r.close()
}

func (l Local) liveSpans() []keyrange.Span {
	var live []keyrange.Span
	for i := range l.Store.Regions {
		if r := &l.Store.Regions[i]; r.Live() {
			region := &r.State.Region
			live = append(live, keyrange.Span{Start: region.StartKey, End: region.EndKey})
		}
	}
	return keyrange.Union(live)
}

// digester makes digests. A digest is the hash and the counts of consecutive rows. It lets the loss
// check compare stores without fetching the rows.
type digester struct {
	safePoint mvcc.TS
	// raw says whether the current range has RawKV pairs. It is set before each range.
	raw bool
	// out are the finished digests. end appends to it.
	out []report.RowDigest
	// rowsSeen counts the rows that divide has read for the query, also in earlier ranges.
	rowsSeen int

	// current is the digest in progress, rows counts its rows, and hash covers them. add updates
	// the three, and end resets them.
	current report.RowDigest
	rows    int
	hash    hash.Hash
	// buf is scratch space for the encoding of a row.
	buf []byte
}

// addRange makes the digests of a reader's range. index is the position of the range in the query.
func (d *digester) addRange(index int, r *reader) {
	d.raw = r.rowRange.Raw
	// end copies these three fields into each further digest of the range.
	d.current = report.RowDigest{
		Range: index,
		// An unapplied entry ingests an SST, which may bring any row.
		Ingests: r.overlay.Ingests,
		// The range asks which rows some applied entries have deleted, and the log shows them all.
		Traced: r.deletionsKnown,
	}
	if r.rowRange.Parts == nil {
		d.divide(r.rows(r.rowRange.Span))
		return
	}
	for _, part := range r.rowRange.Parts {
		for row := range r.rows(part) {
			d.add(row)
		}
		d.end()
	}
}

// addErased makes the digests of erased rows. index is the position of their range in the query.
// For ByEmptyRegion only counts exist, so these digests have no hash, and count all rows as lost.
func (d *digester) addErased(index int, e Erased) {
	for _, h := range e.ByEmptyRegion {
		d.out = append(d.out, report.RowDigest{Range: index, Span: h.Span, Table: h.Table,
			Lost: report.RowCount{Rows: h.Rows, Newest: h.Last}})
	}
	d.current, d.raw = report.RowDigest{Range: index}, false
	d.divide(func(yield func(*rowWalk) bool) {
		for _, row := range e.ByJoin {
			if !yield(new(newRowWalk(row, nil))) {
				return
			}
		}
	})
}

// divide makes the digests of some rows. It ends a digest when it is full, and where the table or
// index changes.
func (d *digester) divide(rows iter.Seq[*rowWalk]) {
	var spaces spaceFinder
	for row := range rows {
		at := spaces.of(row.Key, d.raw)
		doublings := bits.Len(uint(1+d.rowsSeen/(digestRows*digestsPerSize))) - 1
		full := d.rows >= digestRows<<doublings
		d.rowsSeen++
		otherSpace := d.rows > 0 && at != space{d.current.Table, d.current.Index, d.raw}
		if full || otherSpace {
			d.end()
		}
		if d.rows == 0 {
			d.current.Start, d.current.Table, d.current.Index = bytes.Clone(row.Key), at.table,
				at.index
		}
		d.current.End = append(append(d.current.End[:0], row.Key...), 0) // the next possible key
		d.add(row)
	}
	if d.rows > 0 {
		d.end()
	}
}

// hashedAtOnce limits digester.buf.
const hashedAtOnce = 4 << 10

// add hashes a row into the digest in progress, and counts it.
func (d *digester) add(row *rowWalk) {
	// After the key, a tag byte begins each element: 1 to 4 a version, 'L' a lock, and 0 the end.
	b := append(binary.AppendUvarint(d.buf[:0], uint64(len(row.Key))), row.Key...)
	// The judgement has no other rows, as if no other replica had a record of this key.
	j := judgement{raw: d.raw, safePoint: d.safePoint, key: row.Key}
	for v := range row.remaining {
		j.add(v)
		if len(b) > hashedAtOnce {
			d.hash.Write(b)
			b = b[:0]
		}
		b = append(b, byte(1+replicastate.Btoi(v.Deleted)+2*replicastate.Btoi(v.NoValue)))
		b = binary.BigEndian.AppendUint64(b, uint64(v.Commit))
		b = binary.BigEndian.AppendUint64(b, v.Sum)
	}
	for _, l := range row.Locks {
		b = binary.BigEndian.AppendUint64(append(b, 'L'), uint64(l.Start))
	}
	d.buf = append(b, 0)
	d.hash.Write(d.buf)
	d.rows++
	d.current.Locks += len(row.Locks)
	d.countPossibleLoss(&j)
}

// countPossibleLoss counts the loss for the case that no other replica has the row. If that case
// comes true, the loss check need not fetch the rows.
func (d *digester) countPossibleLoss(j *judgement) {
	if j.worst != kept && d.current.FirstMissed == nil {
		d.current.FirstMissed = bytes.Clone(j.key)
	}
	switch one := (report.RowCount{Rows: 1, Newest: j.newest}); j.worst {
	case lost:
		d.current.Lost.Add(one)
	case maybeCollected: // so old that GC may have deleted it on the other replicas
		d.current.Gone.Add(one)
	case partlyLost:
		d.current.Partly.Add(one)
	}
}

// end finishes the digest in progress, and begins the next one of the same range.
func (d *digester) end() {
	if d.rows > 0 {
		d.current.Hash = replicastate.FingerprintOf(d.hash.Sum(nil))
	}
	d.out = append(d.out, d.current)
	d.current = report.RowDigest{Range: d.current.Range, Ingests: d.current.Ingests,
		Traced: d.current.Traced}
	d.rows = 0
	d.hash.Reset()
}

// Held counts the rows that a store holds in some spans, whatever its region records say.
//
// The result has one element for each run of rows of one table. Its Other counts locks and deleted
// rows.
func Held(ctx context.Context, s *scan.Store, spans ...keyrange.Span) (out []report.Held,
	err error) {
	q := report.RowQuery{SafePoint: mvcc.MaxTS, Until: mvcc.MaxTS}
	if q.Raw, err = rawForm(s); err != nil {
		return nil, err
	}
	for _, span := range spans {
		for _, raw := range rawFlags(q.Raw) {
			r := Local{Store: s}.newReader(ctx, q, report.RowRange{Span: span, Raw: raw})
			r.readsValues = false
			spaces, firstOfSpan := spaceFinder{}, len(out)
			for row := range r.rows(span) {
				table := spaces.of(row.Key, raw).table
				if len(out) == firstOfSpan || out[len(out)-1].Table != table {
					out = append(out, report.Held{Table: table, Start: bytes.Clone(row.Key)})
				}
				h := &out[len(out)-1]
				h.End = append(append(h.End[:0], row.Key...), 0) // the next possible key
				h.Other += int64(len(row.Locks))
				for v := range row.remaining {
					h.Last = max(h.Last, v.Commit)
					if v.Deleted {
						h.Other++
					} else {
						h.Rows++
					}
				}
			}
			if err := r.close(); err != nil {
				return nil, err
			}
		}
	}
	return out, nil
}

// rawFlags returns the values of RowRange.Raw that select all rows.
func rawFlags(form report.RawForm) []bool {
	if form == report.NoRawData {
		return []bool{false}
	}
	return []bool{true, false}
}

// space is the rows of one table, or one of its indexes. These are the units that TiDB drops.
type space struct {
	table, index int64
	raw          bool // all pairs of RawKV are one space
}

// spaceFinder tells the space of keys. It decodes a key only if it differs from the one before in
// the bytes that can hold the ids.
type spaceFinder struct {
	// head is the beginning of the key that was decoded last, and last is the space of that key.
	head []byte
	last space
}

func (s *spaceFinder) of(key []byte, raw bool) space {
	const ids = 26 // a keyspace, table id and index id, encoded
	if raw {
		return space{raw: true}
	}
	if head := key[:min(len(key), ids)]; !bytes.Equal(head, s.head) {
		user, _ := mvcc.UserKey(append([]byte{mvcc.DataPrefix}, key...))
		info := mvcc.DescribeUserKey(user)
		s.head = append(s.head[:0], head...)
		s.last = space{table: info.TableID, index: info.IndexID}
	}
	return s.last
}
