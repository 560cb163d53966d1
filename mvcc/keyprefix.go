package mvcc

import (
	"bytes"
	"encoding/json"
	"strconv"
)

// This file finds the tables of the keys of a scan, without decoding each key.

// PrefixCache remembers the prefix that the rows of a table, or the entries of an index, have in
// common. It is fastest if the keys ascend. The zero value is empty.
type PrefixCache struct {
	// Info is the result of mvcc.DescribeUserKey for the last key, but without a handle or the
	// values of an index entry.
	Info KeyInfo

	prefix []byte // empty if the last key is neither a row nor an index entry
	// infoJSON is Info without its closing brace; empty until AppendJSON needs it.
	infoJSON []byte
}

// Advance sets Info for another user key. It returns false if Info is certain to be unchanged.
func (c *PrefixCache) Advance(user []byte) (changed bool) {
	if n := len(c.prefix); 0 < n && n < len(user) && bytes.Equal(user[:n], c.prefix) {
		return false
	}
	k := DescribeUserKey(user)
	c.prefix, c.infoJSON = c.prefix[:0], nil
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

// AppendJSON appends the KeyInfo of the last key as json.Marshal would, without the closing brace.
func (c *PrefixCache) AppendJSON(b, user []byte) []byte {
	if c.infoJSON == nil {
		encoded, _ := json.Marshal(&c.Info) // it has only strings and numbers
		c.infoJSON = encoded[:len(encoded)-len("}")]
	}
	b = append(b, c.infoJSON...)
	switch rest := c.Handle(user); {
	case len(c.prefix) == 0 || len(rest) == 0:
		return b
	case c.Info.Kind == KeyIndex:
		return append(AppendHex(append(b, `,"index_values":"`...), rest), '"')
	case len(rest) == 8:
		return strconv.AppendInt(append(b, `,"handle":`...), decodeI64(rest), 10)
	default:
		return append(AppendHex(append(b, `,"common_handle":"`...), rest), '"')
	}
}
