package tidb

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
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

// Counts tells whether the rows are stored under consecutive integers: an AUTO_INCREMENT primary
// key, or a _tidb_rowid without shard bits.
func (t *TableInfo) Counts() bool {
	c := t.firstKeyColumn()
	return !t.IsCommonHandle && t.ShardRowIDBits+t.AutoRandomBits == 0 &&
		(c == nil || c.Type.has(flagAutoIncrement))
}

// RowRanges returns the user keys of the rows that are stored under an id and lie in h. Of unsigned
// numbers, those from 1<<63 on come first.
func (t *TableInfo) RowRanges(id int64, h Handles) ([][2][]byte, error) {
	lower, upper := RowRange(id)
	if h == (Handles{}) {
		return [][2][]byte{{lower, upper}}, nil
	}
	c := t.firstKeyColumn()
	if c != nil && integerBits[c.Type.Tp] == 0 {
		return nil, fmt.Errorf("the keys of %s begin with column %s, which is not an integer", t.Name,
			c.Name)
	}
	unsigned := c != nil && c.Type.has(flagUnsigned)
	// number parses one end of the range into a form that sorts as unsigned. An empty text gives
	// open.
	number := func(text string, open uint64) (uint64, error) {
		if text == "" {
			return open, nil
		}
		if unsigned {
			return strconv.ParseUint(text, 10, 64)
		}
		i, err := strconv.ParseInt(text, 10, 64)
		return uint64(i) ^ 1<<63, err
	}
	from, err1 := number(h.From, 0)
	to, err2 := number(h.To, math.MaxUint64)
	if err := errors.Join(err1, err2); err != nil {
		return nil, fmt.Errorf("the range does not fit the key of %s: %w", t.Name, err)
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
		lower = append(lower, flag)
	}
	// The byte after a number is never 0xFF, so the end includes all keys with the number to.
	between := func(from, to uint64) [2][]byte {
		low, high := lower[:len(lower):len(lower)], lower[:len(lower):len(lower)]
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
