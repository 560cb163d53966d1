package export

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// chunk is a piece of the rows that one thread reads.
type chunk struct {
	c     *Cluster
	view  *scan.View
	slice scan.Slice
	older [][]part // the copies that can stand in for damaged rows
}

// chunks cuts the rows of [lower, upper), user keys, into pieces of at least size bytes.
func (c *Cluster) chunks(lower, upper []byte, size int64) (out []chunk, gaps []Gap) {
	for _, p := range c.within(lower, upper) {
		if p.store < 0 {
			gaps = append(gaps, Gap{userBorder(p.lower), userBorder(p.upper)})
			continue
		}
		v := c.views[p.store]
		for _, s := range v.SlicesIn(p.lower, p.upper, size) {
			out = append(out, chunk{c, v, s, c.older})
		}
	}
	return out, gaps
}

// Spare says that a store stood in for damaged blocks of newer copies. All rows that it gave lie in
// the range.
type Spare struct {
	Gap
	Store uint64
}

// Spared returns the stores with older copies that were needed.
func (c *Cluster) Spared() (out []Spare) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.spared {
		at := slices.IndexFunc(out, func(o Spare) bool { return o.Store == s.Store })
		if at < 0 {
			out = append(out, s)
			continue
		}
		o := &out[at]
		o.Lower, o.Upper = scan.MinKey(o.Lower, s.Lower), scan.MaxKey(o.Upper, s.Upper)
	}
	return out
}

// each calls fn for the rows of a chunk. Those in damaged blocks come from the next best copy, if
// there is one. They are not in order then. m counts the rows; nil: nobody does.
func (k chunk) each(ctx context.Context, m *scan.Meter, fn func(*scan.Rows) error) error {
	rows, err := k.view.SliceRows([]scan.Slice{k.slice})
	if err != nil {
		return err
	}
	rows.Watch(ctx, nil)
	s := spares{chunk: k, fn: fn, seen: -1}
	n := int64(0)
	for more := true; more && err == nil; {
		if more = rows.Next(); len(k.older) > 0 {
			err = s.gaps(ctx)
		}
		if !more || err != nil {
			break
		}
		if len(k.older) > 0 {
			err = s.row(ctx, rows)
		} else {
			err = fn(rows)
		}
		if n++; n%1000 == 0 && m != nil {
			m.Rows.Add(1000)
		}
	}
	if m != nil {
		m.Rows.Add(n % 1000)
	}
	return errors.Join(err, rows.Err(), rows.Close())
}

// spares reads the rows of a chunk that are damaged in its store from other ones.
type spares struct {
	chunk
	fn   func(*scan.Rows) error
	seen int         // how many gaps of the database; -1: the lost tables neither
	last []byte      // the user key of the last row from the chunk's own store
	read [][2][]byte // ranges of rows that came from other stores
}

func within(ranges [][2][]byte, row []byte) bool {
	return slices.ContainsFunc(ranges, func(r [2][]byte) bool {
		return bytes.Compare(r[0], row) <= 0 && bytes.Compare(row, r[1]) < 0
	})
}

// row passes a row on. If its value is damaged, another copy may have it.
func (s *spares) row(ctx context.Context, r *scan.Rows) error {
	if len(s.read) > 0 && within(s.read, mvcc.LockKey(r.UserKey())) {
		return nil
	}
	if _, err := r.Value(); base.Unreadable(err) {
		row := mvcc.LockKey(r.UserKey())
		if found, err := s.replace(ctx, row, row); found || err != nil {
			return err
		}
	}
	s.last = append(s.last[:0], r.UserKey()...)
	return s.fn(r)
}

// gaps replaces the rows in the damaged blocks that were met since the last call. A reader meets a
// block before it returns any row behind the block's beginning.
func (s *spares) gaps(ctx context.Context) error {
	if s.seen < 0 {
		s.seen = 0
		for _, t := range s.view.Store.DB.CF(scan.CFWrite).Lost() {
			if _, err := s.replace(ctx, t.Smallest.User, t.Largest.User); err != nil {
				return err
			}
		}
	}
	all := s.view.Store.DB.GapsSince(s.seen)
	s.seen += len(all)
	for _, g := range all {
		if g.CF == scan.CFWrite {
			if _, err := s.replace(ctx, g.First, g.Last); err != nil {
				return err
			}
		}
	}
	return nil
}

// replace reads the rows that have a key between first and last, both included, from the next best
// copies. found tells whether there was a row.
func (s *spares) replace(ctx context.Context, first, last []byte) (found bool, err error) {
	first, _ = mvcc.RowBorder(first)
	lower, upper := s.slice.Bounds()
	lower, upper = scan.MaxKey(first, lower), scan.MinKey(append(bytes.Clone(last), 0), upper)
	if bytes.Compare(lower, upper) >= 0 {
		return false, nil
	}
	for _, p := range clip(s.older[0], lower, upper) {
		if p.store < 0 {
			continue
		}
		v := s.c.views[p.store]
		end, _ := mvcc.RowBorder(p.upper) // the versions of the last row are behind it
		for _, slice := range v.SlicesIn(p.lower, mvcc.AppendTS(append(end, 0xFF), 0), 1<<62) {
			k := chunk{s.c, v, slice, s.older[1:]}
			err = errors.Join(err, k.each(ctx, nil, func(r *scan.Rows) error {
				row := mvcc.LockKey(r.UserKey())
				if bytes.Compare(row, p.lower) < 0 || bytes.Compare(row, p.upper) >= 0 ||
					within(s.read, row) || bytes.Compare(r.UserKey(), s.last) <= 0 {
					return nil
				}
				found = true
				return s.fn(r)
			}))
		}
		s.read = append(s.read, [2][]byte{p.lower, p.upper})
		s.c.mu.Lock()
		s.c.spared = append(s.c.spared, Spare{Gap{userBorder(p.lower), userBorder(p.upper)},
			v.Store.Ident.StoreID})
		s.c.mu.Unlock()
	}
	return found, err
}
