package export

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"iter"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file follows each key backwards through its versions. It holds only a few versions in
// memory, because one busy row can have millions.

// edit is what one transaction that is not selected has done to a key, or what an unbroken run of
// selected ones has done.
type edit struct {
	key []byte
	// was and now are nil if the row does not exist before, or after.
	was, now *cluster.Row
	// start is that of the oldest transaction, and before is a time at which the row was as in was.
	start, before mvcc.TS
	isSelected    bool
	isOldest      bool // of its key
}

// change returns the effect of the edit. ok is false if it has none, or is not selected.
func (e edit) change() (what Change, ok bool) {
	switch {
	case e.was == nil:
		return Added, e.isSelected && e.now != nil
	case e.now == nil:
		return Deleted, e.isSelected
	}
	return Changed, e.isSelected && !bytes.Equal(e.was.Value, e.now.Value)
}

// eachEdit calls fn for the edits since an earlier view: by key, the newest first. It reads the
// rows of the tables; without tables, all keys from Lower to Upper. If no transactions were chosen
// by Only or Select, each changed key has a single edit.
func (c *Cluster) eachEdit(ctx context.Context, from *Cluster, tables []*Table, strict bool,
	fn func(edit) error) error {
	in, err := c.selectRows(tables)
	if err != nil {
		return err
	}
	spans := in.spans
	if c.only != nil {
		spans = keyrange.NonEmptyUnion(c.only.within(spans))
	}
	if c.only == nil || c.only.isRaw || len(spans) == 0 {
		return c.Changes(ctx, from.Snapshot, spans, strict, func(was, now *cluster.Row) error {
			return fn(edit{key: cmp.Or(now, was).Key, was: was, now: now, before: from.T,
				isSelected: true, isOldest: true})
		})
	}
	w := c.newEditWalk(ctx, from, spans, strict)
	defer w.stop()
	for w.version() != nil {
		if err := w.walkKey(fn); err != nil {
			return err
		}
	}
	w.findEarlier(nil)
	c.noteSkippedEdits(w)
	return w.err
}

// editWalk merges three streams, each sorted by key.
type editWalk struct {
	// written and locked have the versions, and earlier has the rows of the earlier time that
	// differ from those of the later time.
	written, locked, earlier *rowStream
	isSelected               func(start, commit mvcc.TS) bool
	strict                   bool

	err error // the first of any stream
	// unread counts the values that cannot be read, and unversioned the changes without a version.
	unread, unversioned int64
}

func (c *Cluster) newEditWalk(ctx context.Context, from *Cluster, spans []cluster.Span,
	strict bool) *editWalk {
	w := &editWalk{isSelected: c.only.has, strict: strict}
	// Versions passes the commits that are still locks after the others of their span. So those
	// that are out of order get a stream of their own.
	versions := func(wantsLate bool) *rowStream {
		var last cluster.Row
		window := cluster.Window{After: from.T, Until: c.T, Locks: true}
		return w.open(func(fn func(*cluster.Row) error) error {
			return c.Versions(ctx, spans, window, func(r *cluster.Row) error {
				isLate := compareVersions(r, &last) < 0
				if !isLate {
					last.Key, last.CommitTS = append(last.Key[:0], r.Key...), r.CommitTS
				}
				if isLate != wantsLate {
					return nil
				}
				return fn(r)
			})
		})
	}
	w.locked, w.written = versions(true), versions(false)
	w.earlier = w.open(func(fn func(*cluster.Row) error) error {
		return c.Changes(ctx, from.Snapshot, spans, strict, func(was, now *cluster.Row) error {
			if was == nil {
				return fn(&cluster.Row{Key: now.Key, Deleted: true})
			}
			return fn(&cluster.Row{Key: was.Key, Value: was.Value})
		})
	})
	return w
}

// compareVersions sorts by key, the newest first.
func compareVersions(a, b *cluster.Row) int {
	return cmp.Or(bytes.Compare(a.Key, b.Key), cmp.Compare(b.CommitTS, a.CommitTS))
}

// version returns the stream with the next version; nil at the end, and after an error.
func (w *editWalk) version() *rowStream {
	a, b := w.written, w.locked
	switch {
	case w.err != nil || a.row == nil && b.row == nil:
		return nil
	case a.row == nil || b.row != nil && compareVersions(b.row, a.row) < 0:
		return b
	}
	return a
}

// takeVersion returns the next version, if it is one of the key; otherwise nil.
func (w *editWalk) takeVersion(key []byte) *cluster.Row {
	s := w.version()
	if s == nil || !bytes.Equal(s.row.Key, key) {
		return nil
	}
	r := s.take()
	if r.Err != nil && w.strict {
		w.err = r.Err
	} else if r.Err != nil {
		w.unread++
	}
	return r
}

// findEarlier returns the earlier row of a key; nil if it equals the later one. With a nil key, it
// goes to the end.
func (w *editWalk) findEarlier(key []byte) *cluster.Row {
	for s := w.earlier; s.row != nil && (key == nil || bytes.Compare(s.row.Key, key) <= 0); {
		if r := s.take(); bytes.Equal(r.Key, key) {
			return r
		}
		w.unversioned++
	}
	return nil
}

// walkKey calls fn for the edits of the next key.
func (w *editWalk) walkKey(fn func(edit) error) error {
	existing := func(r *cluster.Row) *cluster.Row {
		if r.Deleted {
			return nil
		}
		return r
	}
	v := w.takeVersion(w.version().row.Key)
	earliest := cmp.Or(w.findEarlier(v.Key), v)
	e := edit{key: v.Key, now: existing(v), isSelected: w.isSelected(v.StartTS, v.CommitTS)}
	for v != nil {
		older := w.takeVersion(e.key)
		if w.err != nil {
			return w.err
		}
		isOlderSelected := older != nil && w.isSelected(older.StartTS, older.CommitTS)
		if !e.isSelected || !isOlderSelected {
			e.was, e.isOldest = existing(cmp.Or(older, earliest)), older == nil
			e.start, e.before = v.StartTS, v.CommitTS-1
			if err := fn(e); err != nil {
				return err
			}
			e.now, e.isSelected = e.was, isOlderSelected
		}
		v = older
	}
	return nil
}

func (w *editWalk) stop() {
	w.written.stop()
	w.locked.stop()
	w.earlier.stop()
}

// noteSkippedEdits notes a doubt for the changes that a walk could not follow.
func (c *Cluster) noteSkippedEdits(w *editWalk) {
	if n := w.unread; n > 0 {
		c.note(Doubt{Reason: unreadableRows, Rows: n, Next: afterUnreadableRows,
			What: humanize.Plural(n, "version", "versions") +
				" could not be read, and counted as empty"})
	}
	if n := w.unversioned; n > 0 {
		c.note(Doubt{Reason: omittedKeys, Rows: n,
			What: "the output omits " + humanize.Plural(n, "key", "keys") +
				" that changed without a transaction, as those of RawKV do",
			Next: hint.Words("to see all changes, pass only --from and --to")})
	}
}

// rowStream lets the caller pull the rows of a read.
type rowStream struct {
	row  *cluster.Row // the next one; nil at the end
	next func() (*cluster.Row, bool)
	stop func()
}

var errStopped = errors.New("no more rows are needed")

// open starts a read, whose error goes to w.err.
func (w *editWalk) open(read func(fn func(*cluster.Row) error) error) *rowStream {
	s := &rowStream{}
	s.next, s.stop = iter.Pull(func(yield func(*cluster.Row) bool) {
		err := read(func(r *cluster.Row) error {
			own := *r
			own.Key, own.Value = bytes.Clone(r.Key), bytes.Clone(r.Value)
			if !yield(&own) {
				return errStopped
			}
			return nil
		})
		w.err = cmp.Or(w.err, err)
	})
	s.take()
	return s
}

// take returns the next row, which stays valid, and advances.
func (s *rowStream) take() *cluster.Row {
	r := s.row
	s.row, _ = s.next()
	return r
}
