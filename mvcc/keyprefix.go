package mvcc

import "bytes"

// This file finds the tables of the keys of a scan, without decoding each key.

// PrefixCache remembers the prefix that the rows of a table, or the entries of an index, have in
// common. It is fastest if the keys ascend. The zero value is empty.
type PrefixCache struct {
	// Info is the result of mvcc.DescribeUserKey for the last key, but without a handle or the
	// values of an index entry.
	Info KeyInfo

	prefix []byte // empty if the last key is neither a row nor an index entry
}

// Advance sets Info for another user key. It returns false if Info is certain to be unchanged.
func (c *PrefixCache) Advance(user []byte) (changed bool) {
	if n := len(c.prefix); 0 < n && n < len(user) && bytes.Equal(user[:n], c.prefix) {
		return false
	}
	k := DescribeUserKey(user)
	c.prefix = c.prefix[:0]
	if k.Kind == KeyRow || k.Kind == KeyIndex {
		suffix := len(k.CommonHandle+k.IndexValues) / 2 // they are in hex
		if k.Handle != nil {
			suffix = 8
		}
		c.prefix = append(c.prefix, user[:len(user)-suffix]...)
	}
	k.Handle, k.CommonHandle, k.IndexValues = nil, "", ""
	c.Info = k
	return true
}

// Handle returns the end of the last key, if that is the key of a row. Eight bytes are an integer.
func (c *PrefixCache) Handle(user []byte) []byte { return user[len(c.prefix):] }
