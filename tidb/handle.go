package tidb

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Handles is a range of rows by their integer handle, or by the first column of a clustered primary
// key. Both ends belong to it; an empty end is open. The zero value is all rows.
type Handles struct{ From, To string }

// ParseHandles reads a range such as 100..200, 100.. or ..200; a single number is one row.
func ParseHandles(text string) (Handles, error) {
	from, to, ok := strings.Cut(text, "..")
	if !ok {
		to = from
	}
	for _, end := range []string{from, to} {
		_, signedErr := strconv.ParseInt(end, 10, 64)
		_, unsignedErr := strconv.ParseUint(end, 10, 64)
		if end != "" && signedErr != nil && unsignedErr != nil {
			return Handles{}, fmt.Errorf("%q is not a whole number", end)
		}
	}
	if from+to == "" {
		return Handles{}, errors.New("the range has no end")
	}
	return Handles{from, to}, nil
}

// firstKeyColumn returns the first column of the clustered primary key; nil if rows are stored
// under _tidb_rowid.
// TiDB sets PKIsHandle if that key is a single integer column, and IsCommonHandle for any other
// clustered key.
func (t *TableInfo) firstKeyColumn() *Column {
	if primary := t.Primary(); t.IsCommonHandle && primary != nil && len(primary.Columns) > 0 {
		return t.Columns[primary.Columns[0].Offset]
	}
	for _, c := range t.Columns {
		if t.PKIsHandle && c.State == Public && c.Type.has(flagPrimary) {
			return c
		}
	}
	return nil
}

// HasUnsignedHandle tells whether the rows are stored under a primary key of BIGINT UNSIGNED.
func (t *TableInfo) HasUnsignedHandle() bool {
	c := t.firstKeyColumn()
	return t.PKIsHandle && c != nil && c.Type.Tp == typeLonglong && c.Type.has(flagUnsigned)
}

// DescribeKey decodes a user key of the table, with the row id that SQL shows.
func (t *TableInfo) DescribeKey(user []byte) mvcc.KeyInfo {
	if t.HasUnsignedHandle() {
		return mvcc.DescribeUserKey(user).AsUnsigned()
	}
	return mvcc.DescribeUserKey(user)
}

// Counts tells whether the rows are stored under consecutive integers: an AUTO_INCREMENT primary
// key, or a _tidb_rowid without shard bits.
func (t *TableInfo) Counts() bool {
	c := t.firstKeyColumn()
	return !t.IsCommonHandle && t.ShardRowIDBits+t.AutoRandomBits == 0 &&
		(c == nil || c.Type.has(flagAutoIncrement))
}

// RowRanges returns the ranges [start, end) of user keys that hold the rows in h, in key order. id
// is that of the table or of a partition. It fails if h has a bound and the row keys do not begin
// with an integer.
//
// A row key is t<id>_r, followed by the number in 8 big-endian bytes. So the result is usually one
// range. An unsigned integer handle needs two if h crosses 1<<63.
func (t *TableInfo) RowRanges(id int64, h Handles) ([][2][]byte, error) {
	prefix, upper := RowRange(id)
	if h == (Handles{}) {
		return [][2][]byte{{prefix, upper}}, nil
	}
	column := t.firstKeyColumn()
	if column != nil && integerBits[column.Type.Tp] == 0 {
		return nil, fmt.Errorf("the keys of %s begin with column %s, which is not an integer", t.Name,
			column.Name)
	}
	unsigned := column != nil && column.Type.has(flagUnsigned)
	// parseEnd parses one end of the range; an empty text gives ifOpen. It flips the top bit of a
	// signed number, as TiDB does, so that negative numbers sort first.
	parseEnd := func(text string, ifOpen uint64) (uint64, error) {
		if text == "" {
			return ifOpen, nil
		}
		if unsigned {
			return strconv.ParseUint(text, 10, 64)
		}
		i, err := strconv.ParseInt(text, 10, 64)
		return uint64(i) ^ 1<<63, err
	}
	from, err1 := parseEnd(h.From, 0)
	to, err2 := parseEnd(h.To, math.MaxUint64)
	if err := errors.Join(err1, err2); err != nil {
		return nil, fmt.Errorf("the range does not match the key of %s: %w", t.Name, err)
	}
	if from > to {
		return nil, fmt.Errorf("%s is more than %s", h.From, h.To)
	}
	if t.IsCommonHandle {
		// In a clustered key of this form, a byte with the type comes before each column.
		flag := byte(datumInt)
		if unsigned {
			flag = datumUint
		}
		prefix = append(prefix, flag)
	}
	// between returns the key range of the numbers from..to, both included. More columns may follow
	// the number in a key, but none begins with 0xFF. So that byte makes the exclusive end.
	between := func(from, to uint64) [2][]byte {
		// Without spare capacity, each append copies the prefix.
		low, high := prefix[:len(prefix):len(prefix)], prefix[:len(prefix):len(prefix)]
		return [2][]byte{binary.BigEndian.AppendUint64(low, from),
			append(binary.BigEndian.AppendUint64(high, to), 0xFF)}
	}
	// TiDB flips the top bit of an integer handle even if it is unsigned. So the upper half of the
	// unsigned numbers sorts first, and a range across the middle has two parts.
	const half = 1 << 63
	switch {
	case !unsigned || t.IsCommonHandle:
		return [][2][]byte{between(from, to)}, nil
	case from < half && to >= half:
		return [][2][]byte{between(0, to^half), between(from^half, math.MaxUint64)}, nil
	}
	return [][2][]byte{between(from^half, to^half)}, nil
}
