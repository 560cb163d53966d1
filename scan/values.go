package scan

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/engine/rocks"
)

// Values looks up values in the default column family. It is fastest if the keys ascend. It reads
// only the blocks with these keys. If a block is damaged, only the values in that block are lost.
type Values struct {
	s     *Store
	upper []byte // of all keys
	// without has the numbers of SSTs that are left out.
	without map[uint64]bool
	// pass is opened by Find at the key lower: on first use, after an error, and for a lower key.
	pass        *rocks.Pass
	lower       []byte
	readEarlier int64 // bytes that were read by closed passes
}

// Values returns a reader for the values of database keys below upper.
func (s *Store) Values(upper []byte) *Values { return &Values{s: s, upper: upper} }

// Get returns the value of a database key. The value is valid until the next call.
//
// An absent key is no error, unless known damage may hide it: then GapAt returns that damage.
func (v *Values) Get(key []byte) (value []byte, found bool, err error) {
	if r, ok := v.s.recall(CFDefault, key); ok {
		return r.value, true, nil
	}
	at, err := v.Find(key)
	if at == nil {
		return nil, false, err
	}
	if value, err = v.s.Value(CFDefault, at.Kind(), key, at.Value()); err != nil {
		return nil, false, err
	}
	v.s.remember(CFDefault, key, lookupResult{value: value})
	return value, true, nil
}

// Find is Get for the record of a key, which may only point into a blob file. It returns a pass
// that stands on that record until the next call; nil if there is none.
func (v *Values) Find(key []byte) (_ *rocks.Pass, err error) {
	values := v.s.DB.CF(CFDefault)
	if v.pass == nil || bytes.Compare(key, v.lower) < 0 {
		if err := v.Close(); err != nil {
			return nil, err
		}
		v.lower = bytes.Clone(key)
		if v.pass, err = values.NewLookups(v.without, v.lower, v.upper); err != nil {
			return nil, err
		}
	}
	switch {
	case v.pass.Lookup(key):
		return v.pass, nil
	case v.pass.Err() != nil:
		return nil, v.Close() // it returns that error
	}
	return nil, values.GapAt(key)
}

// Read returns how many stored bytes have been read.
func (v *Values) Read() int64 {
	if v.pass == nil {
		return v.readEarlier
	}
	return v.readEarlier + v.pass.Read()
}

// Close closes the SSTs. A later Get opens them again.
func (v *Values) Close() error {
	if v.pass == nil {
		return nil
	}
	pass := v.pass
	v.pass, v.readEarlier = nil, v.Read()
	return pass.Close()
}
