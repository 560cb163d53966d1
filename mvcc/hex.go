package mvcc

import (
	"encoding/binary"
	"slices"
)

// Hex is the upper-case form that TiKV's logs and tikv-ctl print keys in.
func Hex(s []byte) string {
	var short [256]byte // on the stack, so that most calls allocate only the result
	return string(AppendHex(short[:0], s))
}

// AppendHex appends the text of Hex. Most of a dump, a scan or a deleted-rows file is hex, so this
// converts four bytes at a time.
func AppendHex(b, s []byte) []byte {
	from := len(b)
	b = slices.Grow(b, 2*len(s))[:from+2*len(s)]
	out := b[from:]
	for ; len(s) >= 4 && len(out) >= 8; s, out = s[4:], out[8:] {
		binary.LittleEndian.PutUint64(out, uint64(hexDigits[s[0]])|uint64(hexDigits[s[1]])<<16|
			uint64(hexDigits[s[2]])<<32|uint64(hexDigits[s[3]])<<48)
	}
	for i, c := range s {
		binary.LittleEndian.PutUint16(out[2*i:], hexDigits[c])
	}
	return b
}

// hexDigits has the two digits of each byte, the first one in the lower half.
var hexDigits = func() (table [256]uint16) {
	const digits = "0123456789ABCDEF"
	for c := range table {
		table[c] = uint16(digits[c>>4]) | uint16(digits[c&15])<<8
	}
	return table
}()
