package salvage

import (
	"bytes"
	"encoding/hex"
	"errors"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file deletes records that have good checksums, and that TiKV still cannot use: records that
// do not decode, and RawKV keys beside transactional data. The deletions go into the store's view,
// an overlay over its files. A repair writes them later.

// keyRange is a half-open range of database keys.
type keyRange struct {
	scan.Span
	// single means that the range is one database key, and not all versions of a row.
	single bool
}

var allData = keyRange{Span: scan.SpanOf(nil, nil)}

// uncheckedRanges returns the parts of in that may have broken records. It leaves out the rows that
// an earlier pass has found sound, if they have not changed since.
func (h *Plan) uncheckedRanges(in keyRange) (out []keyRange) {
	for _, s := range h.Store.Unchecked() {
		// s has keys as in a region's range. SpanOf turns them into database keys.
		if part := scan.SpanOf(s.Start, s.End).Within(in.Span); !part.Empty() {
			out = append(out, keyRange{Span: part})
		}
	}
	return out
}

// rangeStream walks the visible records of a column family in some ranges.
type rangeStream struct {
	*rocks.Stream
	in []keyRange // sorted and disjoint: the current one, and those after it
}

// recordsIn opens the records at or after a key. There must be at least one range.
func (h *Plan) recordsIn(cf string, in []keyRange, from []byte) (*rangeStream, error) {
	v, err := h.Store.DB.CF(cf).NewStream(scan.MaxKey(from, in[0].Start), in[len(in)-1].End, nil)
	return &rangeStream{v, in}, err
}

func (r *rangeStream) First() bool { return r.Stream.First() && r.skipToRange() }
func (r *rangeStream) Next() bool  { return r.Stream.Next() && r.skipToRange() }

// skipToRange goes forward to the next record inside a range.
func (r *rangeStream) skipToRange() bool {
	for {
		// The stream ends with the last range, so r.in never becomes empty.
		for bytes.Compare(r.User(), r.in[0].End) >= 0 {
			r.in = r.in[1:]
		}
		if bytes.Compare(r.User(), r.in[0].Start) >= 0 {
			return true
		}
		if !r.SeekGE(r.in[0].Start) {
			return false
		}
	}
}

// rangesOf returns the ranges of database keys for some keys in upper-case hex; all data if there
// are no keys. Each key stands for all versions of a user key. It also stands for itself as a
// database key, because a key that does not decode has no user key.
func rangesOf(keys []string) (out []keyRange, err error) {
	if len(keys) == 0 {
		return []keyRange{allData}, nil
	}
	for _, k := range keys {
		key, err := hex.DecodeString(k)
		if err != nil {
			return nil, err
		}
		// The key of a lock is the encoded user key, with which all versions of the row begin.
		// Raising its last byte gives a bound after them.
		row := keyRange{Start: mvcc.LockKey(key), End: mvcc.LockKey(key)}
		row.End[len(row.End)-1]++ // no overflow: an encoded key never ends with 0xFF
		out = append(out, row)
		// A database key may be given with or without its leading 'z'.
		for _, db := range [][]byte{key, append([]byte{mvcc.DataPrefix}, key...)} {
			if len(db) > 0 && db[0] == mvcc.DataPrefix {
				next := append(bytes.Clone(db), 0)
				out = append(out, keyRange{Start: db, End: next, single: true})
			}
		}
	}
	return out, nil
}

// deleteWhere deletes the records of some ranges for which pick is true from the store's view. pick
// gets a function that reads the value.
func (h *Plan) deleteWhere(cf string, in []keyRange,
	pick func(key []byte, value func() ([]byte, error)) (bool, error)) error {
	const batch = 1 << 16 // keys in memory
	// Each round collects a batch of keys, closes the stream, and then deletes the keys. from is
	// the start of the next round; nil after the last one.
	for from := allData.Start; from != nil && len(in) > 0; {
		v, err := h.recordsIn(cf, in, from)
		if err != nil {
			return err
		}
		value := func() ([]byte, error) { return h.Store.Value(cf, v.Kind(), v.User(), v.Value()) }
		var keys [][]byte
		from = nil
		for ok := v.First(); ok && err == nil; ok = v.Next() {
			if len(keys) == batch {
				from = bytes.Clone(v.User())
				break
			}
			var picked bool
			if picked, err = pick(v.User(), value); picked {
				keys = append(keys, bytes.Clone(v.User()))
			}
		}
		if err := errors.Join(err, v.Err(), v.Close()); err != nil {
			return err
		}
		if err := h.delete(cf, keys); err != nil {
			return err
		}
	}
	return nil
}

func (h *Plan) delete(cf string, keys [][]byte) error {
	if len(keys) == 0 {
		return nil
	}
	ov := h.Store.DB.NewOverlay()
	defer ov.Close() // the deletions stay in the view
	for _, key := range keys {
		if err := ov.Add(cf, ikey.KindDelete, key, nil); err != nil {
			return err
		}
	}
	return nil
}

// rawMode returns the format of the store's RawKV data. If damage hides the format, rawMode
// guesses. A store with records in the write column family is transactional (RawNone), and any
// other is RawKV of API V1.
func (h *Plan) rawMode() (scan.RawMode, error) {
	mode, err := h.Store.RawMode()
	if !errs.Unreadable(err) {
		return mode, err
	}
	if cf := h.Store.DB.CF(scan.CFWrite); len(cf.Files()) > 0 || cf.Log().Len() > 0 {
		return scan.RawNone, nil
	}
	return scan.RawV1, nil
}

// dropUndecodable deletes the records in some ranges that do not decode, and passes each to found.
// The deletion cannot wait: the later search for the outcome of a lock needs records that decode.
func (h *Plan) dropUndecodable(in []keyRange, found func(brokenRecord)) error {
	mode, err := h.rawMode()
	if err != nil {
		return err
	}
	families := []string{scan.CFWrite, scan.CFLock}
	if mode == scan.RawV2 || mode == scan.RawV1TTL { // other values have no format
		families = append(families, scan.CFDefault)
	}
	for _, cf := range families {
		err := h.deleteWhere(cf, in, func(key []byte, value func() ([]byte, error)) (bool, error) {
			v, err := value()
			if err != nil {
				return false, errs.IgnoreUnreadable(err)
			}
			why := mode.Undecodable(cf, key, v)
			if why != nil {
				found(brokenRecord{rowKey: bytes.Clone(key),
					bad: &problem.BadRecord{Dir: h.Store.Layout.Dir,
						Store: h.Store.Ident.StoreID, CF: cf, Key: humanize.Hex(key),
						Reason: why.Error()}})
			}
			return why != nil, nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// BadRecords returns the first records that were deleted because they do not decode.
func (h *Plan) BadRecords() (out []problem.Problem) {
	const most = 20
	n := 0
	for _, b := range h.broken {
		if b.bad == nil {
			continue
		}
		if n++; n <= most {
			shown := *b.bad
			out = append(out, &shown)
		}
	}
	if n > most {
		out[most-1].(*problem.BadRecord).Reason += "; and " +
			humanize.Plural(n-most, "more record", "more records")
	}
	return out
}

// DropRaw deletes raw keys that are beside transactional data: the given ones, in upper-case hex,
// or all. dropped is called for each region that loses some. The result is nil if there are none.
func (h *Plan) DropRaw(keys []string, dropped func(scan.Region)) (*problem.StrayKeys, error) {
	ranges, err := rangesOf(keys)
	if err != nil {
		return nil, err
	}
	mode, err := h.rawMode()
	if err != nil || !mode.Versioned() {
		return nil, err
	}
	defer progress.Begin(h.Store.FS, "looking for raw keys").End()
	p := &problem.StrayKeys{Store: h.Store.Ident.StoreID, CF: scan.CFDefault,
		Dir: h.Store.Layout.Dir}
	finder, last := h.Store.RegionFinder(), uint64(0)
	pick := func(key []byte, _ func() ([]byte, error)) (bool, error) {
		if !mode.IsStrayRaw(key) {
			return false, nil
		}
		if p.Records++; p.Records == 1 {
			p.First = humanize.Hex(key)
		}
		if r, ok := finder.Find(key); ok && r.ID != last {
			last = r.ID
			dropped(r)
		}
		return true, nil
	}
	for _, in := range ranges {
		if err := h.deleteWhere(scan.CFDefault, []keyRange{in}, pick); err != nil {
			return nil, err
		}
	}
	if p.Records == 0 {
		return nil, nil
	}
	return p, nil
}

// findBadStates finds the states in the raft column family that do not decode. It notes each as a
// gap, like a record in a damaged block, and keeps its key for dropUnusable.
func (h *Plan) findBadStates() error {
	cf := h.Store.DB.CF(scan.CFRaft)
	v, err := cf.NewStream(nil, nil, nil)
	if err != nil {
		return err
	}
	for ok := v.First(); ok; ok = v.Next() {
		if why := scan.UndecodableState(v.User(), v.Value()); why != nil {
			key := bytes.Clone(v.User())
			cf.NoteGap(key, &errs.Error{Class: errs.ErrCorrupt, Err: why})
			h.badStates = append(h.badStates, key)
		}
	}
	return errors.Join(v.Err(), v.Close())
}
