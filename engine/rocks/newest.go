package rocks

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
)

// newest is an iterator that returns only the newest record of each user key, as a flush without
// snapshots does.
//
// There is one exception: if the newest record is a SingleDelete, all records of the key stay. A
// SingleDelete cancels exactly one Put, and RocksDB then drops both. If newest dropped only that
// Put, the SingleDelete could later cancel an older Put in another SST.
type newest struct {
	ikey.Iter
	// last is the user key of the last returned record. It is valid if hasLast is set, which First
	// and SeekGE clear.
	last    []byte
	hasLast bool
	keepAll bool // the current key's newest record is a single delete
}

// Newest drops the overwritten records of it, except those below a SingleDelete. The input must be
// in internal-key order: by user key, and the newest record first.
func Newest(it ikey.Iter) ikey.Iter { return &newest{Iter: it} }

func (n *newest) First() bool { n.hasLast = false; return n.skipHidden(n.Iter.First()) }

func (n *newest) SeekGE(user []byte) bool {
	n.hasLast = false
	return n.skipHidden(n.Iter.SeekGE(user))
}

func (n *newest) Next() bool { return n.skipHidden(n.Iter.Next()) }

// skipHidden advances the inner iterator until it is at a record to return. ok and the result tell
// whether that iterator is at a record.
func (n *newest) skipHidden(ok bool) bool {
	for ; ok; ok = n.Iter.Next() {
		k := n.Iter.Key()
		if !n.hasLast || !bytes.Equal(k.User, n.last) {
			n.last, n.hasLast = append(n.last[:0], k.User...), true
			n.keepAll = k.Kind == ikey.KindSingleDelete
			return true
		}
		if n.keepAll {
			return true
		}
	}
	return false
}
