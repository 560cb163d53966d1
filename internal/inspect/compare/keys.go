package compare

import (
	"bytes"
	"cmp"
	"slices"
	"sort"

	"github.com/zeebo/xxh3"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// keyRecords has the records of one user key in one replica. Of long values it has only the hash.
// load fills it beside the data, and keyReader.next on the control host. A long key comes in
// pieces, of which each has the lock and some versions: see longkey.go.
type keyRecords struct {
	versions []version // newest first
	// data has the write records of the versions, one after the other.
	data []byte
	// lock is the record of the lock column family; empty if there is none.
	lock []byte
	// values are the long values that the versions and the lock point to. A missing one is not
	// listed. setValue keeps them sorted, the highest start_ts first.
	values []value
	// more tells that another piece of the key follows.
	more bool
	// later and cutAt are set only in a result of the method until. later is the commit timestamp
	// of the oldest Put or Delete that it has left out; 0: none.
	later mvcc.TS
	// cutAt is the time after which versions are left out. findVisible reads at no later time: a
	// gc_fence that points to such a version would hide the row.
	cutAt mvcc.TS
}

// version locates one write record in keyRecords.data. ts is its commit timestamp.
type version struct {
	ts  mvcc.TS
	end int // of the record in data
}

// value stands for a value of the default column family: the start_ts in its key, and its hash.
type value struct {
	start mvcc.TS
	sum   hash
}

// hash is that of a value. A value that cannot be read has the zero hash.
type hash [16]byte

// reset removes the versions and the values, and keeps their memory.
func (k *keyRecords) reset() {
	k.versions, k.data, k.values, k.more = k.versions[:0], k.data[:0], k.values[:0], false
}

// load takes the next piece of the current row of a cursor. Raw pairs that have expired by now, in
// seconds since 1970, count as deleted. It continues after an error, and returns the first one.
func (k *keyRecords) load(c *scan.Cursor, raw scan.RawMode, now uint64) (err error) {
	noteError := func(e error) { err = cmp.Or(err, e) }
	k.reset()
	if k.lock = append(k.lock[:0], c.Lock()...); len(k.lock) > 0 {
		locks, _, _ := mvcc.ParseLocks(k.lock) // if it does not decode, its bytes are compared
		for _, l := range locks {
			if l.NeedsDefault() {
				noteError(k.addValue(c, l.StartTS))
			}
		}
	}
	for v := range c.Versions {
		if raw != scan.RawNone {
			noteError(k.addPair(c, v, raw, now))
		} else {
			k.data = append(k.data, v.Value...)
			if w, bad := mvcc.PeekWrite(v.Value); bad == nil && w.NeedsDefault() {
				noteError(k.addValue(c, w.StartTS))
			}
		}
		k.versions = append(k.versions, version{v.TS, len(k.data)})
		if k.more = v.Stamped && len(k.versions) >= limits.Of(versionsAtOnce); k.more {
			break
		}
	}
	return cmp.Or(err, c.Err())
}

// addValue adds the hash of a long value, unless the value is missing.
func (k *keyRecords) addValue(c *scan.Cursor, start mvcc.TS) error {
	v, found, err := c.Value(start)
	switch {
	case found && errs.Unreadable(err):
		k.setValue(value{start: start})
	case found && err == nil:
		k.setValue(value{start, xxh3.Hash128(v).Bytes()})
	default:
		return err
	}
	return nil
}

// addPair adds a raw pair in the form of a write record, with a hash for the value, so that one set
// of rules fits both.
func (k *keyRecords) addPair(c *scan.Cursor, pair scan.Record, raw scan.RawMode, now uint64) error {
	v, err := c.RawValue(pair)
	if errs.Unreadable(err) { // like a long value that cannot be read
		w := mvcc.Write{Type: mvcc.WritePut, StartTS: pair.TS}
		k.data = w.Append(k.data)
		k.setValue(value{start: pair.TS})
		return nil
	}
	k.data = recordOfPair(pair.TS, v, raw, now).Append(k.data)
	return err
}

// recordOfPair returns the write record that stands for the stored value of a raw pair.
func recordOfPair(ts mvcc.TS, stored []byte, raw scan.RawMode, now uint64) mvcc.Write {
	value, expire, deleted, parseErr := raw.Parse(stored)
	expired := expire != 0 && expire <= now
	switch {
	case parseErr != nil: // the bytes are compared
		sum := xxh3.Hash128(stored).Bytes()
		return mvcc.Write{Type: mvcc.WritePut, StartTS: ts, HasShortValue: true, ShortValue: sum[:]}
	case deleted || expired: // each store deletes expired pairs by itself
		return mvcc.Write{Type: mvcc.WriteDelete, StartTS: ts}
	}
	return pairRecord(ts, xxh3.Hash128(value).Bytes(), expire)
}

// until returns the records that are left after a rewind to t, before it decides the locks.
func (k *keyRecords) until(t mvcc.TS) *keyRecords {
	if t == mvcc.MaxTS {
		return k
	}
	out := &keyRecords{values: k.values, cutAt: t}
	for i, v := range k.versions {
		if v.ts <= t {
			out.data = append(out.data, k.record(i)...)
			out.versions = append(out.versions, version{v.ts, len(out.data)})
		} else if k.isPutOrDelete(i) {
			out.later = v.ts
		}
	}
	// Keep a lock whose transaction began by t. If the key has a commit after t, the lock can only
	// commit later still, and is left out. An undecodable lock is kept.
	locks, _, err := mvcc.ParseLocks(k.lock)
	begunByThen := slices.ContainsFunc(locks, func(l mvcc.Lock) bool { return l.StartTS <= t })
	mayCommitByThen := begunByThen && out.later == 0
	if err != nil || mayCommitByThen {
		out.lock = k.lock
	}
	return out
}

// isPutOrDelete tells whether a version is a Put or a Delete.
func (k *keyRecords) isPutOrDelete(i int) bool {
	w, err := mvcc.PeekWrite(k.record(i))
	return err == nil && (w.Type == mvcc.WritePut || w.Type == mvcc.WriteDelete)
}

// hasSameRecords tells whether two replicas have the same records of a key.
func (k *keyRecords) hasSameRecords(o *keyRecords) bool {
	return bytes.Equal(k.data, o.data) && slices.Equal(k.versions, o.versions) &&
		bytes.Equal(k.lock, o.lock) && slices.Equal(k.values, o.values)
}

func (k *keyRecords) record(i int) []byte {
	from := 0
	if i > 0 {
		from = k.versions[i-1].end
	}
	return k.data[from:k.versions[i].end]
}

// search returns the index of the newest version at or before t, or the number of versions.
func (k *keyRecords) search(t mvcc.TS) int {
	return sort.Search(len(k.versions), func(i int) bool { return k.versions[i].ts <= t })
}

// find returns the index of the version with a timestamp; -1 if there is none.
func (k *keyRecords) find(ts mvcc.TS) int {
	if i := k.search(ts); i < len(k.versions) && k.versions[i].ts == ts {
		return i
	}
	return -1
}

// findVisible returns the index of the version that a reader at t finds; -1 if there is none. An
// undecodable version at which the reader stops counts as found.
func (k *keyRecords) findVisible(t mvcc.TS) int {
	if k.cutAt != 0 {
		t = min(t, k.cutAt)
	}
	next := 0
	_, ts, visible, err := mvcc.Visible(t, func() (mvcc.TS, []byte, bool) {
		if next == len(k.versions) {
			return 0, nil, false
		}
		next++
		return k.versions[next-1].ts, k.record(next - 1), true
	})
	if !visible && err == nil {
		return -1
	}
	return k.find(ts)
}

// value returns the hash of a value in the default column family.
func (k *keyRecords) value(start mvcc.TS) (sum hash, found bool) {
	if i, found := slices.BinarySearchFunc(k.values, start, compareValue); found {
		return k.values[i].sum, true
	}
	return hash{}, false
}

// setValue adds a value, unless the key has one with that start_ts.
func (k *keyRecords) setValue(v value) {
	if i, found := slices.BinarySearchFunc(k.values, v.start, compareValue); !found {
		k.values = slices.Insert(k.values, i, v)
	}
}

func compareValue(v value, start mvcc.TS) int { return cmp.Compare(start, v.start) }
