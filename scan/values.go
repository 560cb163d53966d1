package scan

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/engine/rocks"
)

// Values looks up values in the default column family. The keys must ascend. Values reads only the
// blocks with these keys. If a block is damaged, only the values in that block are lost.
type Values struct {
	s     *Store
	upper []byte // of all keys
	// without has the numbers of SSTs that are left out.
	without map[uint64]bool
	// stream is opened by Get: on first use, and again after an error.
	stream      *rocks.Stream
	readEarlier int64 // bytes that were read by streams that ended with an error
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
	if value, found, err = v.read(key); found {
		v.s.remember(CFDefault, key, lookupResult{value: value})
	}
	return value, found, err
}

func (v *Values) read(key []byte) (value []byte, found bool, err error) {
	if v.stream == nil {
		v.stream, err = v.s.DB.CF(CFDefault).NewStreamWithout(v.without, key, v.upper)
		if err != nil {
			return nil, false, err
		}
	}
	valid := v.stream.SeekGE(key)
	if valid {
		if !bytes.Equal(v.stream.User(), key) {
			return nil, false, v.s.DB.CF(CFDefault).GapAt(key)
		}
		value, err = v.s.Value(CFDefault, v.stream.Kind(), key, v.stream.Value())
		return value, err == nil, err
	}
	if err = v.stream.Err(); err == nil {
		return nil, false, v.s.DB.CF(CFDefault).GapAt(key)
	}
	// A stream ends with its first error. Values after the damaged block need a new stream.
	_ = v.stream.Close() // gives the same error
	v.readEarlier += v.stream.Read()
	v.stream = nil
	return nil, false, err
}

// Read returns how many stored bytes have been read.
func (v *Values) Read() int64 {
	if v.stream == nil {
		return v.readEarlier
	}
	return v.readEarlier + v.stream.Read()
}

// Close closes the SSTs. A later Get opens them again, and may have any key.
func (v *Values) Close() error {
	if v.stream == nil {
		return nil
	}
	stream := v.stream
	v.stream, v.readEarlier = nil, v.Read()
	return stream.Close()
}
