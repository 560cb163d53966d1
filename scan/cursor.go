package scan

import (
	"bytes"
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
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
	Log       *LogOverlay // may be nil
	// SkipDamage: an unreadable record is no error. It ends the stored records of its column
	// family.
	SkipDamage bool
}

// Row is a key with all its records.
type Row struct {
	Key      []byte   // the database key without a timestamp
	Versions []Record // the newest first
	Locks    []Record // at most one, except with LogOverlay.History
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
	blob  []byte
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

// Cursor reads a store key by key, forward only, whatever its regions are. It reads long values
// only on demand, and allocates nothing for a key once its buffers fit. It is for one goroutine.
type Cursor struct {
	// Row is the current row. It is valid until the next move.
	Row

	s               *Store
	ctx             context.Context
	in              Selection
	versions, locks family
	begun           bool
	moves           int
	err             error
	data            []byte // of the current records

	values       *rocks.Pass
	sought, next []byte // keys of values: the last one in the pass, and the one to look up
}

// family merges the stored and the logged records of a column family.
type family struct {
	cf      string // "": not selected
	stamped bool   // its keys should have timestamps
	stream  *rocks.Stream
	log     []change

	// The next record has the database key at, which is nil at the end. It belongs to row.
	at, row []byte
	logged  bool
}

// NewCursor returns a cursor in front of the first row. The caller must close it.
func (s *Store) NewCursor(ctx context.Context, in Selection) *Cursor {
	c := &Cursor{s: s, ctx: ctx, in: in}
	versions := CFWrite
	if in.Raw != RawNone {
		versions = CFDefault
	}
	if !in.NoVersions {
		c.versions = family{cf: versions, stamped: in.Raw.Versioned(), log: in.Log.of(versions)}
	}
	if !in.NoLocks && in.Raw == RawNone {
		c.locks = family{cf: CFLock, log: in.Log.of(CFLock)}
	}
	return c
}

// Seek skips the records below a database key. It never goes back.
func (c *Cursor) Seek(key []byte) {
	stored := MaxKey(key, c.in.Lower)
	for _, f := range [...]*family{&c.versions, &c.locks} {
		if !c.begun && f.cf != "" && bytes.Compare(stored, c.in.Upper) < 0 {
			var err error
			if f.stream, err = c.s.DB.CF(f.cf).NewStream(stored, c.in.Upper, nil); err == nil {
				f.stream.First()
			}
			c.note(err)
		} else if f.stream != nil && f.stream.Valid() {
			f.stream.SeekGE(stored)
		}
		n, _ := slices.BinarySearchFunc(f.log, key, compareChange)
		f.log = f.log[n:]
		c.settle(f)
	}
	c.begun = true
}

// Jump is Seek in both directions.
func (c *Cursor) Jump(key []byte) {
	for _, f := range [...]*family{&c.versions, &c.locks} {
		f.log = c.in.Log.of(f.cf)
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
	for f := &c.versions; f.row != nil && !RawNone.IsStrayRaw(f.row) && c.mayMove(); c.settle(f) {
		if f.logged {
			f.log = f.log[1:]
		} else {
			f.stream.Next()
		}
	}
}

// mayMove counts a move, and returns false after an error or an interruption.
func (c *Cursor) mayMove() bool {
	c.moves++
	if c.moves%1024 == 1 {
		c.note(cmp.Or(base.Interrupted(c.ctx), progress.Stopped(c.s.FS)))
	}
	return c.err == nil
}

// Rows seeks lower, and yields the rows whose keys are below upper.
func (c *Cursor) Rows(lower, upper []byte) iter.Seq[*Row] {
	return func(yield func(*Row) bool) {
		for c.Seek(lower); c.nextBelow(upper) && yield(&c.Row); {
		}
	}
}

func (c *Cursor) nextBelow(upper []byte) bool {
	if c.in.OnlyStray {
		c.skipValues()
	}
	if !c.mayMove() {
		return false
	}
	key := c.versions.row
	if key == nil || c.locks.row != nil && bytes.Compare(c.locks.row, key) < 0 {
		key = c.locks.row
	}
	if key == nil || bytes.Compare(key, upper) >= 0 {
		return false
	}
	c.Key, c.data = append(c.Key[:0], key...), c.data[:0]
	c.Versions, c.Locks = c.take(&c.versions, c.Versions[:0]), c.take(&c.locks, c.Locks[:0])
	return c.err == nil
}

// settle finds the next record of a family after a move.
func (c *Cursor) settle(f *family) {
	for f.logged = false; ; f.log = f.log[1:] {
		f.at = nil
		if f.stream != nil && f.stream.Valid() {
			f.at = f.stream.User()
		} else if f.stream != nil {
			c.note(f.stream.Err())
		}
		if len(f.log) == 0 {
			break
		}
		order := -1
		if f.at != nil {
			order = compareChange(f.log[0], f.at)
		}
		if order > 0 || order == 0 && c.in.Log.History {
			break
		}
		if order == 0 {
			f.stream.Next()
		}
		if f.log[0].value != nil {
			f.at, f.logged = f.log[0].key, true
			break
		}
	}
	f.row = f.at
	if f.stamped {
		if row, _, ok := mvcc.SplitKey(f.at); ok {
			f.row = row
		}
	}
}

// take appends the records that a family has of the current row.
func (c *Cursor) take(f *family, out []Record) []Record {
	for ; f.row != nil && bytes.Equal(f.row, c.Key); c.settle(f) {
		r := Record{Stamped: len(f.at) > len(f.row), Logged: f.logged}
		if r.Stamped {
			r.TS = mvcc.KeyTS(f.at)
		}
		if f.logged {
			r.Value, f.log = f.log[0].value, f.log[1:]
			out = append(out, r)
			continue
		}
		if kind := f.stream.Kind(); kind == ikey.KindBlobIndex && f.cf == CFDefault {
			r.blob = c.keep(f.stream.Value())
			out = append(out, r)
		} else if value, err := c.s.Value(f.cf, kind, f.at, f.stream.Value()); err != nil {
			c.note(err)
		} else {
			r.Value = c.keep(value)
			out = append(out, r)
		}
		f.stream.Next()
	}
	return out
}

// keep returns a copy that is valid until the next move. It is never nil.
func (c *Cursor) keep(b []byte) []byte {
	from := len(c.data)
	c.data = append(slices.Grow(c.data, 1), b...)
	return slices.Clip(c.data[from:])
}

func (c *Cursor) note(err error) {
	if c.err == nil && err != nil && !(c.in.SkipDamage && base.Unreadable(err)) {
		c.err = err
	}
}

// RawValue returns the stored value of a raw pair of the current row.
func (c *Cursor) RawValue(r Record) ([]byte, error) {
	if r.blob == nil {
		return r.Value, nil
	}
	c.next = c.AppendKey(c.next[:0], r)
	return c.s.Value(CFDefault, ikey.KindBlobIndex, c.next, r.blob)
}

// Value returns the long value that a transaction has written to the current row. It is valid until
// the next call. An error concerns only this value; with found, it is that of a blob file.
func (c *Cursor) Value(start mvcc.TS) (value []byte, found bool, err error) {
	value, kind, found, err := c.find(start)
	if found {
		value, err = c.s.Value(CFDefault, kind, c.next, value)
	}
	return value, found, err
}

// HasValue tells whether Value finds a value. It reads no blob file.
func (c *Cursor) HasValue(start mvcc.TS) (bool, error) {
	_, _, found, err := c.find(start)
	return found, err
}

func (c *Cursor) find(start mvcc.TS) (value []byte, kind ikey.Kind, found bool, err error) {
	c.next = mvcc.AppendTS(append(c.next[:0], c.Key...), start)
	if value, changed := c.in.Log.Value(c.next); changed {
		return value, ikey.KindPut, value != nil, nil
	}
	if c.values == nil {
		if c.values, err = c.s.DB.CF(CFDefault).NewPass(c.Key, c.in.Upper); err != nil {
			return nil, 0, false, err
		}
	}
	p := c.values
	if p.Err() != nil || bytes.Compare(c.next, c.sought) < 0 {
		p.Find(c.next) // slower: it seeks in each SST anew
	} else {
		p.SeekGE(c.next)
	}
	c.sought = append(c.sought[:0], c.next...)
	if !p.Valid() || !bytes.Equal(p.User(), c.next) || p.Covered() ||
		p.Kind() == ikey.KindDelete || p.Kind() == ikey.KindSingleDelete {
		return nil, 0, false, p.Err()
	}
	return p.Value(), p.Kind(), true, nil
}

// Close releases the SSTs, and returns the error that has ended the rows early.
func (c *Cursor) Close() error {
	for _, f := range [...]*family{&c.versions, &c.locks} {
		if f.stream != nil {
			c.note(f.stream.Close())
		}
	}
	if p := c.values; p != nil {
		if known, err := p.Err(), p.Close(); known == nil { // find has returned a known error
			c.note(err)
		}
	}
	return c.err
}
