package mvcc

import "bytes"

// Action is what a rewind does to one write record.
type Action uint8

const (
	// Keep leaves the record as it is.
	Keep Action = iota
	// Drop deletes the record: its commit_ts is above T.
	Drop
	// ClearGCFence sets gc_fence to 0: the version at the gc_fence is above T and is dropped.
	ClearGCFence
)

func (a Action) String() string {
	switch a {
	case Keep:
		return "keep"
	case Drop:
		return "drop"
	case ClearGCFence:
		return "clear-fence"
	}
	return "unknown action"
}

// Rewind returns what a rewind to t does to the record at commitTS.
//
// The action is Drop exactly if commit_ts > T. After the rewind, a reader at T or later must see
// each remaining record as a reader at T saw it before. In detail:
//   - with a Put above T without a short value, its default row is deleted, too. The key of this
//     row has the start_ts, which can be ≤ T;
//   - a record ≤ T whose gc_fence is above T would become invisible to every later reader, because
//     the Put or Delete at the gc_fence is dropped. Its gc_fence becomes 0, in place, so that
//     every other byte stays. This holds for all types: TiKV checks the gc_fence of a Lock or
//     Rollback record as well;
//   - a gc_fence ≤ T has the same effect before and after.
//
// The gc_fence rule needs GC safe point ≤ T: with a higher one the version at the gc_fence may have
// been collected already, and then the record must not come back.
func (p Peeked) Rewind(t, commitTS TS) Action {
	switch {
	case commitTS > t:
		return Drop
	case p.GCFence > t:
		return ClearGCFence
	}
	return Keep
}

// WithoutGCFence returns a copy of the record b with gc_fence 0.
func (p Peeked) WithoutGCFence(b []byte) []byte {
	b = bytes.Clone(b)
	clear(b[p.GCFenceAt : p.GCFenceAt+8])
	return b
}

// RowRewind compares what readers find in one row before a rewind with what they find after it.
// Call its method See with the visible write records of the row, newest first.
type RowRewind struct{ Before, After Reading }

// NewRowRewind begins a row of a rewind to t.
func NewRowRewind(t TS) RowRewind { return RowRewind{Reading{T: MaxTS}, Reading{T: t}} }

// See adds the next record, and returns what the rewind does to it.
func (r *RowRewind) See(commitTS TS, p Peeked) Action {
	r.Before.See(p)
	a := p.Rewind(r.After.T, commitTS)
	if a != Drop {
		r.After.See(p)
	}
	return a
}

// Reading is the result of a read of one row at T. Call its method See with the visible write
// records at or below T, newest first. As in TiKV, a gc_fence in (0, T] ends the search at any type
// of record. Source: tikv src/storage/mvcc/reader/point_getter.rs (load_data),
// components/txn_types/src/write.rs (check_gc_fence_as_latest_version), master.
type Reading struct {
	T     TS
	Ended bool // no older record changes the result
	Found bool // the row has a value
	Start TS   // key of the value in the default column family; 0: the value is in the record
}

// See adds the next record.
func (r *Reading) See(p Peeked) {
	if r.Ended {
		return
	}
	hidden := p.GCFence != 0 && p.GCFence <= r.T
	r.Ended = hidden || p.Type == WritePut || p.Type == WriteDelete
	r.Found = !hidden && p.Type == WritePut
	if r.Found && !p.HasShortValue {
		r.Start = p.StartTS
	}
}

// Visible finds what a read at t sees of one key. next gives the key's write records newest first
// and ok=false at the end; it is called no further than needed. Records above t are passed over, so
// it may start anywhere at or above t.
//
// The result is the newest Put or Delete at or below t and its commit_ts. visible is true only for
// a Put that may be read: it is false for a Delete, for a key without such a record (then
// Write.Type is 0), and when gc_fence hides the record.
func Visible(t TS, next func() (commitTS TS, value []byte, ok bool)) (w Write, commitTS TS,
	visible bool, err error) {
	r := Reading{T: t}
	for {
		ts, value, ok := next()
		if !ok {
			return Write{}, 0, false, nil
		}
		if ts > t {
			continue
		}
		w, err := ParseWrite(value)
		if err != nil {
			return Write{}, ts, false, err
		}
		r.See(Peeked{Type: w.Type, HasShortValue: w.HasShortValue, StartTS: w.StartTS,
			GCFence: w.GCFence})
		if r.Ended {
			return w, ts, r.Found, nil
		}
	}
}
