package rocks

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
)

// newest returns only the newest record of each user key, as a flush without snapshots does.
//
// There is one exception: after a single delete it returns the older records of the key as well. A
// flush removes a single delete together with the put below it. Alone, the single delete must not
// meet an older put in another table.
type newest struct {
	ikey.Iter
	// last is the user key of the last returned record. It is valid if hasLast is set, which First
	// and SeekGE clear.
	last    []byte
	hasLast bool
	keepAll bool // the current key's newest record is a single delete
}

// Newest filters a stream in internal-key order as newest describes.
func Newest(it ikey.Iter) ikey.Iter { return &newest{Iter: it} }

func (n *newest) First() bool { n.hasLast = false; return n.skipHidden(n.Iter.First()) }

func (n *newest) SeekGE(user []byte) bool {
	n.hasLast = false
	return n.skipHidden(n.Iter.SeekGE(user))
}

func (n *newest) Next() bool { return n.skipHidden(n.Iter.Next()) }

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
