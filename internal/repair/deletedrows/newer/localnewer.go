package newer

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file is the store's half of List.Each. The stream has the records of a cluster.Encoder, by
// key and the newest first. Four uvarints follow each record but the last one, which ends the span:
//
//	record | RecordSize | ValueSize | Existed | unapplied

// query selects the committed versions of a store after a time, and their fields.
type query struct {
	After mvcc.TS
	// Spans have the keys of the wanted rows, without timestamps. They are sorted and disjoint.
	Spans []cluster.Span
	// OnlyPending, Previous and SizeLimit are those of Options.
	OnlyPending, Previous bool
	SizeLimit             int64
	// Indexes adds the index entries. They get neither a value nor a previous version.
	Indexes bool
	// Values sets Value. Sizes sets ValueSize and Existed.
	Values, Sizes bool
}

// ExistedAt may be attached beside a cluster.Local, and saves the lookups for Version.Existed. It
// is asked only about rows with an applied write record after t. row is a database key without a
// timestamp.
type ExistedAt func(t mvcc.TS, row []byte) (existed, isKnown bool)

// Each directory with a cluster.Local answers these questions.
var (
	askNewer     = rpc.NewStream("read/newer", rpc.Writes(writeNewer))
	askNewerSums = rpc.New("read/newer-sums", sumNewer).Checked(
		func(q query, a []uint64) bool { return len(a) == len(q.Spans) })
)

func writeNewer(at *rpc.Local, ctx context.Context, q query, w io.Writer) error {
	out := cluster.NewEncoder(w)
	err := eachNewer(ctx, at, q, func(_ int, v *Version) error {
		if err := out.WriteRow(&v.Row); err != nil {
			return err
		}
		facts := out.AvailableBuffer()
		for _, n := range [...]int{int(v.RecordSize), int(v.ValueSize),
			replicastate.Btoi(v.Existed),
			replicastate.Btoi(v.unapplied)} {
			facts = binary.AppendUvarint(facts, uint64(n))
		}
		_, err := out.Write(facts)
		return err
	})
	if err != nil {
		return err // a complete stream would claim that the last row has no previous version
	}
	if err := out.EndSpan(); err != nil {
		return err
	}
	return out.Flush()
}

// eachNewer calls fn for the versions of a query: by key, the newest first. span is their place in
// q.Spans. It merges the write records with the locks of committed transactions.
func eachNewer(ctx context.Context, at *rpc.Local, q query,
	fn func(span int, v *Version) error) (err error) {
	l, isOpen := rpc.State[*cluster.Local](at)
	if !isOpen {
		return fmt.Errorf("%s is not ready to list versions", at.Dir())
	}
	phase := progress.Begin(l.Store().FS, "reading versions newer than T")
	defer phase.End()
	view, err := l.View(mvcc.MaxTS)
	if err != nil {
		return err
	}
	all := scan.SpanOf(nil, nil)
	r := &newerReader{query: q, visit: fn, local: l,
		values: cluster.NewLongValues(l.Store()), rowsAtT: l.Store().NewRowProbe(q.After)}
	r.kept, _ = rpc.State[*Kept](at)
	r.existedAt, _ = rpc.State[ExistedAt](at)
	if r.records, err = openRecentWrites(l, q); err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, r.records.Close(), r.values.Close(), r.rowsAtT.Close()) }()
	addLock := func(user []byte, write mvcc.Write, commit mvcc.TS) error {
		key := mvcc.DataKey(user, commit)
		if err := r.readRecordsUpTo(ctx, key); err != nil {
			return err
		}
		row, _, _ := mvcc.SplitKey(key)
		if commit <= q.After || !r.advanceTo(row) {
			return nil
		}
		return r.add(row, commit, write.Append(nil), inLock)
	}
	if err := view.EachCommit(all.Start, all.End, addLock); err != nil {
		return err
	}
	if err := r.readRecordsUpTo(ctx, all.End); err != nil {
		return err
	}
	return r.addPrevious()
}

// openRecentWrites opens the write column family without the SSTs that cannot have a wanted
// version.
func openRecentWrites(l *cluster.Local, q query) (*rocks.Pass, error) {
	bounds, err := l.Store().TimeBounds(scan.CFWrite)
	if bounds == nil { // an error that comes with bounds is about lost SSTs
		return nil, err
	}
	writes, skipped := l.Store().DB.CF(scan.CFWrite), map[uint64]bool{}
	for _, f := range writes.Files() {
		if b := bounds.Of(f.Number); q.OnlyPending || b.Trust && b.Max <= q.After {
			skipped[f.Number] = true
		}
	}
	keys := scan.SpanOf(nil, nil)
	if q.OnlyPending && l.Store().DB.LastSeq == l.AppliedSeq() {
		keys.Start = keys.End // no log entry has written anything
	}
	return writes.NewPassWithout(skipped, keys.Start, keys.End, nil)
}

// newerReader is one call of eachNewer.
type newerReader struct {
	query
	local   *cluster.Local
	visit   func(span int, v *Version) error
	records *rocks.Pass // at the first write record that is not handled yet
	span    int         // the first one of Spans that the reader has not passed
	values  *cluster.LongValues
	rowsAtT *scan.RowProbe
	prefix  mvcc.PrefixCache

	// kept is set if the store consists of undo files. existedAt may be nil.
	kept      *Kept
	existedAt ExistedAt

	// row is that of the last version that was visited, and lastCommit is its commit_ts.
	row        newerRow
	lastCommit mvcc.TS
	// These have the values that were read only for their sizes.
	longValues, restoredValues sizeSample
	// These are reused for each version.
	key, record []byte
	version     Version
}

// newerRow is a row with versions after T.
type newerRow struct {
	key, user []byte // its database key without a timestamp, and its user key
	span      int
	isIndex   bool
	existed   bool // only query.Sizes sets it
}

// recordsPerCheck is how often the reader looks for an interrupt.
const recordsPerCheck = 1024

// timestampSize is that of the timestamp at the end of a database key.
const timestampSize = 8

// versionPlace says where a store has a version.
type versionPlace int

const (
	inDatabase versionPlace = iota // as an applied write record
	inRaftLog                      // as a write record in an unapplied entry
	inLock                         // of a committed transaction, also in an unapplied entry
)

// advanceTo passes the spans before a row, and tells whether the next span has that row. The rows
// must ascend.
func (r *newerReader) advanceTo(row []byte) (isWanted bool) {
	for r.span < len(r.Spans) && bytes.Compare(row, r.Spans[r.span].End) >= 0 {
		r.span++
	}
	return r.span < len(r.Spans) && bytes.Compare(row, r.Spans[r.span].Start) >= 0
}

// readRecordsUpTo handles the write records up to a database key, including that key.
func (r *newerReader) readRecordsUpTo(ctx context.Context, last []byte) error {
	p := r.records
	for n := 0; r.span < len(r.Spans) && p.Valid() && bytes.Compare(p.User(), last) <= 0; n++ {
		if n%recordsPerCheck == 0 {
			if err := errs.Interrupted(ctx); err != nil {
				return err
			}
		}
		var row []byte
		var ts mvcc.TS
		// Most records are older, and their timestamp is quicker to test than the form of the key.
		if key := p.User(); len(key) > timestampSize && mvcc.KeyTS(key) > r.After {
			row, ts, _ = mvcc.SplitKey(key)
		}
		if row == nil {
			p.Next()
			continue
		}
		if !r.advanceTo(row) {
			p.Next()
			if r.span < len(r.Spans) {
				p.SeekGE(r.Spans[r.span].Start)
			}
			continue
		}
		// A pass also yields the records that RocksDB hides. The first one of a key counts.
		visible := p.Kind() == ikey.KindPut && !p.Covered()
		r.key, r.record = append(r.key[:0], p.User()...), append(r.record[:0], p.Value()...)
		place := inRaftLog
		for ; p.Valid() && bytes.Equal(p.User(), r.key); p.Next() {
			if p.Seq() <= r.local.AppliedSeq() {
				place = inDatabase
			}
		}
		if visible && (place == inRaftLog || !r.OnlyPending) {
			if err := r.add(r.key[:len(row)], ts, r.record, place); err != nil {
				return err
			}
		}
	}
	return p.Err()
}

// add visits a write record after T in the current span, if it is a wanted Put or Delete. It skips
// a record that does not decode, and a lock whose write record it has just visited.
func (r *newerReader) add(row []byte, commit mvcc.TS, record []byte, place versionPlace) error {
	write, err := mvcc.ParseWrite(record)
	changesRow := write.Type == mvcc.WritePut || write.Type == mvcc.WriteDelete
	if err != nil || !changesRow {
		return nil
	}
	if !bytes.Equal(row, r.row.key) {
		if err := r.beginRow(row, place); err != nil {
			return err
		}
	} else if commit == r.lastCommit {
		return nil
	}
	r.lastCommit = commit
	if r.row.isIndex && !r.Indexes {
		return nil
	}
	v := &r.version
	*v = Version{RecordSize: int64(len(row) + timestampSize + len(record)),
		Existed: r.row.existed, unapplied: place == inRaftLog}
	v.Key, v.CommitTS, v.StartTS = r.row.user, commit, write.StartTS
	v.Deleted = write.Type == mvcc.WriteDelete
	switch {
	case r.row.isIndex:
	case r.Values:
		err = r.values.Fill(&v.Row, write)
	case r.Sizes && !v.Deleted:
		v.ValueSize, err = r.measureValue(write)
	case v.Existed:
		v.ValueSize, err = r.measureRestored()
	}
	if err != nil {
		return err
	}
	return r.visit(r.span, v)
}

// beginRow ends the versions of the last row, and makes another one the current row. place is that
// of its newest version.
func (r *newerReader) beginRow(key []byte, place versionPlace) (err error) {
	if err := r.addPrevious(); err != nil {
		return err
	}
	r.row.key, r.row.span = append(r.row.key[:0], key...), r.span
	r.row.user, _ = mvcc.AppendUserKey(r.row.user[:0], key) // SplitKey has checked it
	r.prefix.Advance(r.row.user)
	r.row.isIndex = r.prefix.Info.Kind == mvcc.KeyIndex
	if !r.Sizes {
		return nil
	}
	isKnown := false
	if place == inDatabase && r.existedAt != nil {
		r.row.existed, isKnown = r.existedAt(r.After, key)
	}
	if !isKnown {
		r.row.existed, err = r.rowsAtT.Exists(key)
	}
	return err
}

// addPrevious visits the version that the rewind restores in the current row: see
// Options.Previous.
func (r *newerReader) addPrevious() error {
	if !r.Previous || r.row.key == nil || r.row.isIndex {
		return nil
	}
	v := &r.version
	*v = Version{}
	var err error
	if v.Row, err = findVersion(r.rowsAtT, r.values, r.row.key, r.row.user); err != nil {
		return err
	}
	if r.kept != nil {
		if err := r.kept.correctPrevious(&r.row, &v.Row); err != nil {
			return err
		}
	}
	if v.Key == nil {
		return nil
	}
	return r.visit(r.row.span, v)
}

// sizeSample has the sizes of some values. Their mean stands for further ones, as
// Options.SizeLimit says.
type sizeSample struct{ values, bytes int64 }

func (s *sizeSample) add(size int64) { s.values, s.bytes = s.values+1, s.bytes+size }

func (s *sizeSample) mean() int64 { return s.bytes / max(s.values, 1) }

// measureValue returns the size of the value of a Put in the current row.
func (r *newerReader) measureValue(write mvcc.Write) (int64, error) {
	if !write.NeedsDefault() {
		return int64(len(write.ShortValue)), nil
	}
	if r.longValues.bytes >= r.SizeLimit {
		return r.longValues.mean(), nil
	}
	row := cluster.Row{Key: r.row.user}
	err := r.values.Fill(&row, write)
	r.longValues.add(int64(len(row.Value)))
	return int64(len(row.Value)), err
}

// measureRestored returns the size of the value that the current row has at T.
func (r *newerReader) measureRestored() (int64, error) {
	if r.restoredValues.bytes >= r.SizeLimit {
		return r.restoredValues.mean(), nil
	}
	_, record, err := r.rowsAtT.Find(r.row.key)
	if record == nil || err != nil {
		return r.restoredValues.mean(), errs.IgnoreUnreadable(err)
	}
	write, _ := mvcc.ParseWrite(record) // Find has checked it
	size, err := r.measureValue(write)
	r.restoredValues.add(size)
	return size, err
}
