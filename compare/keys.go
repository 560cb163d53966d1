package compare

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// cursor reads one replica, key by key. A key has all its versions, so the memory that a cursor
// takes does not depend on the size of the region. Of long values it keeps the hash only.
type cursor struct {
	s    *scan.Store
	raw  scan.RawMode // of the keys that it reads
	now  uint64       // seconds since 1970; raw pairs that have expired by then count as deleted
	main *rocks.Stream
	// Only transactional data has locks, and values in another column family than the versions.
	locks, values *rocks.Stream
	key           item
}

// item has all records of one user key.
type item struct {
	versions []version // newest first
	data     []byte    // the records of the versions, one behind the other
	lock     []byte
	values   []value
}

type version struct {
	ts  mvcc.TS
	end int // of the record in data
}

type value struct {
	start mvcc.TS
	sum   hash
}

// hash is that of a value. A value that cannot be read has the zero hash.
type hash [16]byte

func newCursor(s *scan.Store, raw scan.RawMode, lower, upper []byte, now uint64) (*cursor, error) {
	c := &cursor{s: s, raw: raw, now: now}
	main := scan.CFDefault
	var err error
	if raw == scan.RawNone {
		main = scan.CFWrite
		if c.locks, err = s.DB.CF(scan.CFLock).NewStream(lower, upper, nil); err != nil {
			return nil, err
		}
		if c.values, err = s.DB.CF(scan.CFDefault).NewStream(lower, upper, nil); err != nil {
			return nil, errors.Join(err, c.close())
		}
		c.locks.First()
	}
	if c.main, err = s.DB.CF(main).NewStream(lower, upper, nil); err != nil {
		return nil, errors.Join(err, c.close())
	}
	c.main.First()
	return c, nil
}

func (c *cursor) close() error {
	var errs []error
	for _, s := range []*rocks.Stream{c.main, c.locks, c.values} {
		if s != nil {
			errs = append(errs, s.Close())
		}
	}
	return errors.Join(errs...)
}

// at returns the database key, without a timestamp, of the next user key; nil at the end.
func (c *cursor) at() (key []byte) {
	if c.main.Valid() {
		key = c.main.User()
		if prefix, _, ok := mvcc.SplitKey(key); ok && c.versioned() {
			key = prefix
		}
	}
	if c.locks != nil && c.locks.Valid() && (key == nil || bytes.Compare(c.locks.User(), key) < 0) {
		key = c.locks.User()
	}
	return key
}

func (c *cursor) versioned() bool { return c.raw.Versioned() }

// take reads the records of key, if the cursor is there, and moves behind them.
func (c *cursor) take(key []byte) error {
	k := &c.key
	k.versions, k.data, k.lock, k.values = k.versions[:0], k.data[:0], k.lock[:0], k.values[:0]
	long := false
	for c.main.Valid() {
		ts, user := mvcc.TS(0), c.main.User()
		if c.versioned() && mvcc.IsVersion(user, key) {
			ts = mvcc.KeyTS(user)
		} else if !bytes.Equal(user, key) {
			break
		}
		from := len(k.data)
		if err := c.record(ts); err != nil {
			return err
		}
		w, err := mvcc.PeekWrite(k.data[from:])
		long = long || err == nil && w.NeedsDefault()
		k.versions = append(k.versions, version{ts, len(k.data)})
		c.main.Next()
	}
	if c.locks == nil {
		return c.main.Err()
	}
	if c.locks.Valid() && bytes.Equal(c.locks.User(), key) {
		v, err := c.s.Value(scan.CFLock, c.locks.Kind(), key, c.locks.Value())
		if err != nil {
			return err
		}
		k.lock = append(k.lock, v...)
		c.locks.Next()
	}
	if long || len(k.lock) > 0 {
		for ok := c.values.SeekGE(key); ok && mvcc.IsVersion(c.values.User(), key); {
			sum, err := c.sum(c.values)
			if err != nil {
				return err
			}
			k.values = append(k.values, value{mvcc.KeyTS(c.values.User()), sum})
			ok = c.values.Next()
		}
	}
	return errors.Join(c.main.Err(), c.locks.Err(), c.values.Err())
}

// record adds the current record to the data of the key. Raw data is added in the form of a write
// record, with a hash for the value, so that one set of rules fits both.
func (c *cursor) record(ts mvcc.TS) error {
	k := &c.key
	if c.raw == scan.RawNone {
		v, err := c.s.Value(scan.CFWrite, c.main.Kind(), c.main.User(), c.main.Value())
		k.data = append(k.data, v...)
		return err
	}
	w := mvcc.Write{Type: mvcc.WritePut, StartTS: ts, HasShortValue: true}
	v, err := c.s.Value(scan.CFDefault, c.main.Kind(), c.main.User(), c.main.Value())
	if base.Unreadable(err) {
		k.data = w.Append(k.data)
		return nil
	}
	var expire uint64
	var deleted bool
	var bad error // its bytes are compared all the same
	switch c.raw {
	case scan.RawV2:
		_, expire, deleted, bad = mvcc.ParseRawV2(v)
	case scan.RawV1TTL:
		_, expire, bad = mvcc.ParseRawV1TTL(v)
	}
	// Each store deletes expired pairs by itself.
	if bad == nil && (deleted || expire != 0 && expire <= c.now) {
		w = mvcc.Write{Type: mvcc.WriteDelete, StartTS: ts}
	} else {
		sum := xxh3.Hash128(v).Bytes()
		w.ShortValue = sum[:]
	}
	k.data = w.Append(k.data)
	return err
}

// sum returns the hash of the current value of a stream.
func (c *cursor) sum(in *rocks.Stream) (hash, error) {
	v, err := c.s.Value(scan.CFDefault, in.Kind(), in.User(), in.Value())
	if base.Unreadable(err) {
		return hash{}, nil
	}
	return xxh3.Hash128(v).Bytes(), err
}

// same tells whether two replicas have the same records of a key.
func (k *item) same(o *item) bool {
	return bytes.Equal(k.data, o.data) && slices.Equal(k.versions, o.versions) &&
		bytes.Equal(k.lock, o.lock) && slices.Equal(k.values, o.values)
}

func (k *item) record(i int) []byte {
	from := 0
	if i > 0 {
		from = k.versions[i-1].end
	}
	return k.data[from:k.versions[i].end]
}

// find returns the index of the version with a timestamp; -1 if there is none.
func (k *item) find(ts mvcc.TS) int {
	i, ok := slices.BinarySearchFunc(k.versions, ts, func(v version, ts mvcc.TS) int {
		return cmp.Compare(ts, v.ts)
	})
	if !ok {
		return -1
	}
	return i
}

// visible returns the index of the version that a reader at t finds; -1 if there is none.
func (k *item) visible(t mvcc.TS) int {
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
func (k *item) value(start mvcc.TS) (sum hash, found bool) {
	for _, v := range k.values {
		if v.start == start {
			return v.sum, true
		}
	}
	return hash{}, false
}
