package scan

import (
	"bytes"
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Selection says which records a Cursor reads.
type Selection struct {
	// Lower and Upper are database keys, and bound the stored records. Log has its own bounds.
	Lower, Upper []byte
	// Raw is the form of the keys. Raw keys have their versions in the default column family, and
	// no locks.
	Raw                 RawMode
	NoVersions, NoLocks bool
	// OnlyStray, with RawV1, selects the raw pairs beside transactional data: it skips the long
	// values of transactions. See RawMode.IsStrayRaw.
	OnlyStray bool
	// Log has raft log entries to show on top of the stored records. It may be nil.
	Log *LogOverlay
	// SkipDamage: an unreadable record is no error. It ends the stored records of its column
	// family.
	SkipDamage bool
}

// Row is a key with its locks. Cursor.Versions reads its versions.
type Row struct {
	Key   []byte   // the database key without a timestamp
	Locks []Record // at most one, except with LogOverlay.History
}

// Record is a write record, a lock record, or a raw pair.
type Record struct {
	TS mvcc.TS
	// Stamped: its database key ends with TS. Otherwise that key is Row.Key: the record is a lock,
	// a raw pair of API V1, or has a malformed key.
	Stamped bool
	Logged  bool // it is from Selection.Log
	// Value is nil for a raw value in a blob file. Cursor.RawValue reads it.
	Value []byte
	// blob is the blob index of a raw value in a blob file; otherwise nil.
	blob []byte
}

// Lock returns the lock record; nil if there is none.
func (x *Row) Lock() []byte {
	if len(x.Locks) == 0 {
		return nil
	}
	return x.Locks[len(x.Locks)-1].Value
}

// AppendKey appends the database key of one of the row's records.
func (x *Row) AppendKey(dst []byte, r Record) []byte {
	dst = append(dst, x.Key...)
	if r.Stamped {
		return mvcc.AppendTS(dst, r.TS)
	}
	return dst
}

// Cursor reads a store key by key, forward only, whatever its regions are. It reads versions
// and long values only on demand, so its memory does not grow with the versions of a row. It is for
// one goroutine.
type Cursor struct {
	// Row is the current row. It is valid until the next move.
	Row

	s   *Store
	ctx context.Context
	in  Selection
	// versions and locks are the positions in the two column families.
	versions, locks cfCursor
	// begun is set by the first Seek, which opens the streams.
	begun bool
	// moves is raised by countMove, which looks for an interruption every 1024 moves.
	moves int
	// err is the first error that noteError has kept. It ends the rows.
	err error
	// data holds the locks of the current row. Each move overwrites it.
	data []byte

	// values reads the default column family. findValue opens it on first use.
	values *rocks.Pass
	// sought is the last key that findValue has sought in values. valueKey is the key of the value
	// that is being looked up.
	sought, valueKey []byte
}

// cfCursor is the position of a Cursor in one column family. It merges the stored records with the
// changes of Selection.Log.
type cfCursor struct {
	cf      string // "": not selected
	stamped bool   // its keys should have timestamps
	// stream has the stored records. It is nil until Seek opens it.
	stream *rocks.Stream
	// log has the changes that the cursor has not passed yet, by key.
	log []change

	// findNextRecord sets these fields. key is the database key of the next record, nil at the end,
	// and row is key without its timestamp. logged tells that the record is log[0].
	key, row []byte
	logged   bool
	// taken tells that nextRecord has returned the record at key. The cursor stays on it until the
	// next call, so that its value needs no copy.
	taken bool
}

// NewCursor returns a cursor in front of the first row. The caller must close it.
func (s *Store) NewCursor(ctx context.Context, in Selection) *Cursor {
	c := &Cursor{s: s, ctx: ctx, in: in}
	versions := CFWrite
	if in.Raw != RawNone {
		versions = CFDefault
	}
	if !in.NoVersions {
		c.versions = cfCursor{cf: versions, stamped: in.Raw.Versioned(),
			log: in.Log.sortedChanges(versions)}
	}
	if !in.NoLocks && in.Raw == RawNone {
		c.locks = cfCursor{cf: CFLock, log: in.Log.sortedChanges(CFLock)}
	}
	return c
}

// Seek skips the records below a database key. It never goes back.
func (c *Cursor) Seek(key []byte) {
	c.skipVersions()
	stored := MaxKey(key, c.in.Lower)
	for _, f := range [...]*cfCursor{&c.versions, &c.locks} {
		if !c.begun && f.cf != "" && bytes.Compare(stored, c.in.Upper) < 0 {
			var err error
			if f.stream, err = c.s.DB.CF(f.cf).NewStream(stored, c.in.Upper, nil); err == nil {
				f.stream.First()
			}
			c.noteError(err)
		} else if f.stream != nil && f.stream.Valid() {
			f.stream.SeekGE(stored)
		}
		n, _ := slices.BinarySearchFunc(f.log, key, compareChange)
		f.log = f.log[n:]
		c.findNextRecord(f)
	}
	c.begun = true
}

// Jump is Seek in both directions.
func (c *Cursor) Jump(key []byte) {
	c.Key = c.Key[:0] // leaves no versions to skip
	for _, f := range [...]*cfCursor{&c.versions, &c.locks} {
		f.log = c.in.Log.sortedChanges(f.cf)
		if f.stream != nil {
			f.stream.Jump(key)
		}
	}
	c.Seek(key)
}

// Next moves to the next row. It returns false at the end, and after an error: see Close.
func (c *Cursor) Next() bool {
	if !c.begun {
		c.Seek(c.in.Lower)
	}
	return c.nextBelow(c.in.Upper)
}

// skipValues moves past the long values of transactions.
func (c *Cursor) skipValues() {
	f := &c.versions
	// A key with a timestamp is a long value. IsStrayRaw accepts the other keys.
	for c.err == nil && f.row != nil && !RawNone.IsStrayRaw(f.row) {
		c.step(f)
	}
}

// skipVersions moves past the remaining versions of the current row.
func (c *Cursor) skipVersions() {
	for c.isInRow(&c.versions) {
		c.step(&c.versions)
	}
}

// isInRow tells whether f is on a record of the current row.
func (c *Cursor) isInRow(f *cfCursor) bool {
	return c.err == nil && f.row != nil && bytes.Equal(f.row, c.Key)
}

// step moves f past one record.
func (c *Cursor) step(f *cfCursor) {
	c.countMove()
	if f.logged {
		f.log = f.log[1:]
	} else {
		f.stream.Next()
	}
	c.findNextRecord(f)
}

// countMove counts a move. Every 1024 moves, it looks for an interruption, and notes it in c.err.
func (c *Cursor) countMove() {
	c.moves++
	if c.moves%1024 == 1 {
		c.noteError(cmp.Or(errs.Interrupted(c.ctx), progress.Stopped(c.s.FS)))
	}
}

// Rows seeks lower, and yields the rows whose keys are below upper.
func (c *Cursor) Rows(lower, upper []byte) iter.Seq[*Row] {
	return func(yield func(*Row) bool) {
		c.Seek(lower)
		for c.nextBelow(upper) {
			if !yield(&c.Row) {
				return
			}
		}
	}
}

// nextBelow moves to the next row if its key is below upper. Otherwise, and after an error, it
// returns false.
func (c *Cursor) nextBelow(upper []byte) bool {
	c.skipVersions()
	if c.in.OnlyStray {
		c.skipValues()
	}
	c.countMove()
	if c.err != nil {
		return false
	}
	key := c.versions.row
	lockComesFirst := c.locks.row != nil && bytes.Compare(c.locks.row, key) < 0
	if key == nil || lockComesFirst {
		key = c.locks.row
	}
	if key == nil || bytes.Compare(key, upper) >= 0 {
		return false
	}
	c.Key, c.Locks, c.data = append(c.Key[:0], key...), c.Locks[:0], c.data[:0]
	for r, ok := c.nextRecord(&c.locks); ok; r, ok = c.nextRecord(&c.locks) {
		r.Value = c.copyToBuffer(r.Value)
		c.Locks = append(c.Locks, r)
	}
	return c.err == nil
}

// findNextRecord sets f.key, f.row and f.logged after a move. A change in the log replaces or
// deletes the stored record with the same key, except with LogOverlay.History.
func (c *Cursor) findNextRecord(f *cfCursor) {
	f.logged, f.taken = false, false
	for {
		f.key = nil
		if f.stream != nil && f.stream.Valid() {
			f.key = f.stream.User()
		} else if f.stream != nil {
			c.noteError(f.stream.Err())
		}
		if len(f.log) == 0 {
			break
		}
		// order is negative if the next change of the log comes before the stored record.
		order := -1
		if f.key != nil {
			order = compareChange(f.log[0], f.key)
		}
		if order > 0 {
			break
		}
		if order == 0 {
			if c.in.Log.History {
				break // the stored record comes first, and the change after it
			}
			f.stream.Next() // the change hides the stored record
		}
		if f.log[0].value != nil {
			f.key, f.logged = f.log[0].key, true
			break
		}
		// A change without a value is a deletion: go on to the next record.
		f.log = f.log[1:]
	}
	f.row = f.key
	if f.stamped {
		if row, _, ok := mvcc.SplitKey(f.key); ok {
			f.row = row
		}
	}
}

// Versions yields the versions of the current row, the newest first, and only once. Each is valid
// until the next one. An error ends them early: see Err.
func (c *Cursor) Versions(yield func(Record) bool) {
	for {
		r, ok := c.nextRecord(&c.versions)
		if !ok || !yield(r) {
			return
		}
	}
}

// nextRecord returns the next record that f has of the current row.
func (c *Cursor) nextRecord(f *cfCursor) (Record, bool) {
	if f.taken {
		c.step(f)
	}
	for ; c.isInRow(f); c.step(f) {
		r := Record{Stamped: len(f.key) > len(f.row), Logged: f.logged}
		if r.Stamped {
			r.TS = mvcc.KeyTS(f.key)
		}
		var err error
		switch {
		case f.logged:
			r.Value = f.log[0].value
		case f.stream.Kind() == ikey.KindBlobIndex && f.cf == CFDefault:
			r.blob = f.stream.Value()
		default:
			r.Value, err = c.s.Value(f.cf, f.stream.Kind(), f.key, f.stream.Value())
		}
		if err == nil {
			f.taken = true
			return r, true
		}
		c.noteError(err)
	}
	return Record{}, false
}

// Err returns the error that has ended the rows, or the versions of the current row.
func (c *Cursor) Err() error { return c.err }

// copyToBuffer returns a copy that is valid until the next move. It is never nil.
func (c *Cursor) copyToBuffer(b []byte) []byte {
	from := len(c.data)
	c.data = append(slices.Grow(c.data, 1), b...)
	return slices.Clip(c.data[from:])
}

// noteError keeps the first error. With SkipDamage, it ignores unreadable data.
func (c *Cursor) noteError(err error) {
	if err == nil || c.err != nil {
		return
	}
	ignored := c.in.SkipDamage && errs.Unreadable(err)
	if !ignored {
		c.err = err
	}
}

// RawValue returns the stored value of a raw pair of the current row.
func (c *Cursor) RawValue(r Record) ([]byte, error) {
	if r.blob == nil {
		return r.Value, nil
	}
	c.valueKey = c.AppendKey(c.valueKey[:0], r)
	return c.s.Value(CFDefault, ikey.KindBlobIndex, c.valueKey, r.blob)
}

// Value returns the long value that a transaction has written to the current row. It is valid until
// the next call. An error concerns only this value; with found, it is that of a blob file.
func (c *Cursor) Value(start mvcc.TS) (value []byte, found bool, err error) {
	value, kind, found, err := c.findValue(start)
	if found {
		value, err = c.s.Value(CFDefault, kind, c.valueKey, value)
	}
	return value, found, err
}

// HasValue tells whether Value finds a value. It reads no blob file.
func (c *Cursor) HasValue(start mvcc.TS) (bool, error) {
	_, _, found, err := c.findValue(start)
	return found, err
}

// findValue looks up the current row at a start_ts in the default column family: first in
// Selection.Log, then in the store. The value may be a blob index.
func (c *Cursor) findValue(start mvcc.TS) (value []byte, kind ikey.Kind, found bool, err error) {
	c.valueKey = mvcc.AppendTS(append(c.valueKey[:0], c.Key...), start)
	if value, changed := c.in.Log.Value(c.valueKey); changed {
		return value, ikey.KindPut, value != nil, nil
	}
	if c.values == nil {
		if c.values, err = c.s.DB.CF(CFDefault).NewPass(c.Key, c.in.Upper); err != nil {
			return nil, 0, false, err
		}
	}
	p := c.values
	// Cheap seeks only go forwards, and only while the pass has no error.
	if p.Err() != nil || bytes.Compare(c.valueKey, c.sought) < 0 {
		p.Find(c.valueKey) // slower: it seeks in each SST anew
	} else {
		p.SeekGE(c.valueKey)
	}
	c.sought = append(c.sought[:0], c.valueKey...)
	// Covered means that a range tombstone has deleted the record.
	if !p.Valid() || !bytes.Equal(p.User(), c.valueKey) || p.Covered() ||
		p.Kind() == ikey.KindDelete || p.Kind() == ikey.KindSingleDelete {
		return nil, 0, false, p.Err()
	}
	return p.Value(), p.Kind(), true, nil
}

// Close releases the SSTs, and returns the error that has ended the rows early.
func (c *Cursor) Close() error {
	for _, f := range [...]*cfCursor{&c.versions, &c.locks} {
		if f.stream != nil {
			c.noteError(f.stream.Close())
		}
	}
	if p := c.values; p != nil {
		alreadyReturned := p.Err() != nil // by findValue
		err := p.Close()
		if !alreadyReturned {
			c.noteError(err)
		}
	}
	return c.err
}
