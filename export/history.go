package export

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// Transaction is what one transaction wrote.
type Transaction struct {
	Start, Commit mvcc.TS
	Puts, Deletes int64
	Bytes         int64   // of keys and values
	Tables        []int64 // the ids under which the rows are stored

	FirstKey, LastKey string // user keys, in upper-case hex
}

// FirstDelete is the first key that was deleted in a stretch of time.
type FirstDelete struct {
	Commit mvcc.TS
	Key    string // user key, in upper-case hex
}

// Bucket counts the rows that were written in a stretch of time.
type Bucket struct {
	From          mvcc.TS
	Puts, Deletes int64
	Bytes         int64
	FirstDelete   *FirstDelete `json:",omitempty"`
}

// History is what was written in a time.
type History struct {
	Buckets []Bucket
	Largest []Transaction // the ones with most rows, in the order of time
}

// maxTransactions is how many transactions History keeps in memory. Above it, the smallest ones are
// only in the buckets.
const maxTransactions = 50_000

// Wave returns the first delete of the time in which most was deleted; nil if nothing was.
func (h *History) Wave() *FirstDelete {
	at := 0
	for i, b := range h.Buckets {
		if b.Deletes > h.Buckets[at].Deletes {
			at = i
		}
	}
	for most := h.Buckets[at].Deletes; at > 0 && most > 0 && h.Buckets[at-1].Deletes*10 >= most; {
		at--
	}
	return h.Buckets[at].FirstDelete
}

// History reads the transactions that committed in (since, until] and wrote rows of the tables;
// without tables, all keys from Lower to Upper. GC may have deleted some of them.
func (c *Cluster) History(ctx context.Context, since, until mvcc.TS, tables []*Table, buckets,
	largest int, m *scan.Meter) (*History, error) {
	h := &History{Buckets: make([]Bucket, buckets)}
	step := (until-since)/mvcc.TS(buckets) + 1
	for i := range h.Buckets {
		h.Buckets[i].From = since + mvcc.TS(i)*step
	}
	all := map[mvcc.TS]*Transaction{}
	smallest := int64(0) // transactions up to this size were dropped
	add := func(id int64, r *record) error {
		if r.commit <= since || r.commit > until {
			return nil
		}
		value, err := r.value()
		if err != nil && !base.Unreadable(err) {
			return err
		}
		size := int64(len(r.user) + len(value))
		b := &h.Buckets[(r.commit-since)/step]
		t := all[r.StartTS]
		if t == nil {
			t = &Transaction{Start: r.StartTS, Commit: r.commit}
			all[r.StartTS] = t
		}
		if t.Bytes, b.Bytes = t.Bytes+size, b.Bytes+size; r.Type == mvcc.WritePut {
			t.Puts, b.Puts = t.Puts+1, b.Puts+1
		} else {
			t.Deletes, b.Deletes = t.Deletes+1, b.Deletes+1
			if b.FirstDelete == nil || r.commit < b.FirstDelete.Commit {
				b.FirstDelete = &FirstDelete{r.commit, text.Hex(r.user)}
			}
		}
		if key := text.Hex(r.user); t.FirstKey == "" {
			t.FirstKey, t.LastKey = key, key
		} else {
			t.FirstKey, t.LastKey = min(t.FirstKey, key), max(t.LastKey, key)
		}
		if !slices.Contains(t.Tables, id) && len(t.Tables) < 100 {
			t.Tables = append(t.Tables, id)
		}
		for len(all) > maxTransactions {
			smallest++
			maps.DeleteFunc(all, func(_ mvcc.TS, t *Transaction) bool {
				return t.Puts+t.Deletes <= smallest
			})
		}
		return nil
	}
	if err := c.written(ctx, m, tables, add); err != nil {
		return nil, err
	}
	for _, t := range all {
		h.Largest = append(h.Largest, *t)
	}
	slices.SortFunc(h.Largest, func(a, b Transaction) int {
		return cmp.Or(cmp.Compare(b.Puts+b.Deletes, a.Puts+a.Deletes),
			cmp.Compare(a.Commit, b.Commit))
	})
	h.Largest = h.Largest[:min(largest, len(h.Largest))]
	slices.SortFunc(h.Largest, func(a, b Transaction) int {
		return cmp.Compare(a.Commit, b.Commit)
	})
	return h, nil
}

// record is a Put or a Delete of a key.
type record struct {
	mvcc.Write
	user   []byte
	commit mvcc.TS
	long   *scan.Values // nil: the record has the value
}

func (r *record) value() ([]byte, error) {
	if !r.NeedsDefault() {
		return r.ShortValue, nil
	}
	v, _, err := r.long.Get(mvcc.DataKey(r.user, r.StartTS))
	return v, err
}

// records calls fn for every Put and Delete of the keys in [lower, upper), newest first, in the
// newest copies of the regions. The keys have no keyspace.
func (c *Cluster) records(ctx context.Context, m *scan.Meter, lower, upper []byte,
	fn func(*record) error) error {
	return c.recordsIn(ctx, m, c.within(c.key(lower), c.key(upper)), fn)
}

// written calls fn for every Put and Delete of rows of the tables, with the id under which the row
// is stored; without tables, for all keys from Lower to Upper.
func (c *Cluster) written(ctx context.Context, m *scan.Meter, tables []*Table,
	fn func(id int64, r *record) error) error {
	// Of some transactions, the commit is only in their locks.
	all := func(parts []part, id int64) error {
		add := func(r *record) error { return fn(id, r) }
		if err := c.recordsIn(ctx, m, parts, add); err != nil {
			return err
		}
		return c.commitsIn(parts, add)
	}
	if tables == nil {
		return all(c.between(), 0)
	}
	for _, t := range tables {
		if !t.Info.HasRows() {
			continue
		}
		for _, id := range t.Info.RowIDs() {
			lower, upper := tidb.RowRange(id)
			if err := all(c.within(c.key(lower), c.key(upper)), id); err != nil {
				return err
			}
		}
	}
	return nil
}

// commitsIn is recordsIn for the locks of committed transactions.
func (c *Cluster) commitsIn(parts []part, fn func(*record) error) error {
	for _, p := range parts {
		if p.store < 0 {
			continue
		}
		v := c.views[p.store]
		long := v.Store.Values(p.upper)
		err := v.EachCommit(p.lower, p.upper, func(user []byte, w mvcc.Write, at mvcc.TS) error {
			return fn(&record{Write: w, user: user, commit: at, long: long})
		})
		if err = errors.Join(err, long.Close()); err != nil {
			return err
		}
	}
	return nil
}

// between returns the parts of the key space from Lower to Upper.
func (c *Cluster) between() []part {
	lower, upper := []byte{mvcc.DataPrefix}, []byte{mvcc.DataPrefix + 1}
	if c.Lower != nil {
		lower = mvcc.LockKey(c.Lower)
	}
	if c.Upper != nil {
		upper = mvcc.LockKey(c.Upper)
	}
	return clip(c.parts, lower, upper)
}

func (c *Cluster) recordsIn(ctx context.Context, m *scan.Meter, parts []part,
	fn func(*record) error) error {
	for _, p := range parts {
		if p.store < 0 {
			continue
		}
		s := c.views[p.store].Store
		v, err := s.DB.CF(scan.CFWrite).NewStream(p.lower, p.upper, nil)
		if err != nil {
			return err
		}
		r := record{long: s.Values(p.upper)}
		track := scan.NewTrack(s.DB.CF(scan.CFWrite), p.lower, p.upper, m)
		n := 0
		for ok := v.First(); ok && err == nil; ok = v.Next() {
			if n++; n%1024 == 0 {
				track.At(v.User())
				err = base.Interrupted(ctx)
			}
			prefix, commit, txn := mvcc.SplitKey(v.User())
			w, bad := mvcc.ParseWrite(v.Value())
			if !txn || bad != nil || w.Type != mvcc.WritePut && w.Type != mvcc.WriteDelete {
				continue
			}
			if r.user, bad = mvcc.UserKey(prefix); bad == nil {
				r.Write, r.commit = w, commit
				err = errors.Join(err, fn(&r))
			}
		}
		track.End()
		if err = errors.Join(err, v.Err(), v.Close(), r.long.Close()); err != nil {
			return err
		}
	}
	return nil
}
