package tidb

import (
	"encoding/binary"
	"encoding/csv"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// RowSelector selects the rows of a table by their row id, or by columns of their primary key. It
// is for one goroutine.
//
// It encodes the leading integers and binary strings of a clustered key, which narrows the range of
// keys. It compares all other values with the decoded rows, and so needs no collations.
type RowSelector struct {
	// IsExact tells that Range begins with the entire key of the only row that can match.
	IsExact bool

	handle []byte // begins the handle of each matching row
	wanted map[*Column]string
	rows   *Rows // decodes the primary key
}

// ParseRowID reads a signed or an unsigned row id. TiDB stores the same 64 bits for both.
func ParseRowID(text string) (id int64, ok bool) {
	if unsigned, err := strconv.ParseUint(text, 0, 64); err == nil {
		return int64(unsigned), true
	}
	id, err := strconv.ParseInt(text, 0, 64)
	return id, err == nil
}

// keyColumns returns the columns of the primary key, whether it is clustered or not.
func (t *TableInfo) keyColumns() []*Column {
	if c := t.firstKeyColumn(); t.PKIsHandle && c != nil {
		return []*Column{c}
	}
	if primary := t.Primary(); primary != nil {
		return t.columnsOf(primary)
	}
	return nil
}

// HandleForm returns a text for SelectRows with placeholders, such as id=VALUE,kind=VALUE.
func (t *TableInfo) HandleForm() string {
	var parts []string
	for _, c := range t.keyColumns() {
		parts = append(parts, string(c.Name)+"=VALUE")
	}
	if parts == nil {
		return "ROWID"
	}
	return strings.Join(parts, ",")
}

// SelectRows reads the values of a primary key: 5,2 or id=5,kind=2, with the quotes of CSV. Columns
// may be omitted. If the table has no clustered key, a single integer is its _tidb_rowid.
func (t *TableInfo) SelectRows(text string) (*RowSelector, error) {
	columns := t.keyColumns()
	s := &RowSelector{wanted: map[*Column]string{},
		rows: newRows(t, func(c *Column) bool { return slices.Contains(columns, c) })}
	if id, ok := ParseRowID(text); ok && !t.IsCommonHandle {
		s.handle, s.IsExact = binary.BigEndian.AppendUint64(nil, uint64(id)^1<<63), true
		return s, nil
	}
	if columns == nil {
		return nil, errors.New("the table has no primary key, so a row has only its _tidb_rowid")
	}
	if err := s.readValues(columns, text); err != nil {
		return nil, err
	}
	s.IsExact = t.PKIsHandle || t.IsCommonHandle
	for i, c := range columns {
		value, isGiven := s.wanted[c]
		if !isGiven {
			s.IsExact = false
			continue
		}
		encoded, canonical, err := c.Type.parseKeyValue(value)
		if err != nil {
			return nil, fmt.Errorf("column %s cannot have the value %q", c.Name, value)
		}
		s.wanted[c] = canonical
		s.IsExact = s.IsExact && encoded != nil &&
			(t.PKIsHandle || t.Primary().Columns[i].Length == -1)
		if s.IsExact {
			s.handle = append(s.handle, encoded...)
		}
	}
	if t.PKIsHandle { // an integer handle has no flag byte, and counts as signed
		return t.SelectRows(s.wanted[columns[0]])
	}
	return s, nil
}

// readValues sets s.wanted.
func (s *RowSelector) readValues(columns []*Column, text string) (err error) {
	fields := []string{text}
	if len(columns) > 1 {
		in := csv.NewReader(strings.NewReader(text))
		in.TrimLeadingSpace = true
		if fields, err = in.Read(); err != nil {
			return fmt.Errorf("the values are no line of CSV: %w", err)
		}
	}
	if len(fields) > len(columns) {
		return fmt.Errorf("the primary key has only %d columns", len(columns))
	}
	for i, value := range fields {
		column := columns[i]
		before, after, hasName := strings.Cut(value, "=")
		for _, c := range columns {
			if hasName && sameName(c.Name, name(before)) {
				column, value = c, after
			}
		}
		if _, isGiven := s.wanted[column]; isGiven {
			return fmt.Errorf("column %s has two values", column.Name)
		}
		s.wanted[column] = value
	}
	return nil
}

// parseKeyValue returns a value as a clustered key has it, and in the form of canonicalText.
// encoded is nil for the other types than integers and strings that sort by their bytes.
func (t *FieldType) parseKeyValue(text string) (encoded []byte, canonical string, err error) {
	switch {
	case integerBits[t.Tp] != 0:
		d := datum{kind: kindInt}
		if t.has(flagUnsigned) {
			d.u, err = strconv.ParseUint(text, 10, 64)
			encoded = binary.BigEndian.AppendUint64([]byte{datumUint}, d.u)
		} else {
			d.i, err = strconv.ParseInt(text, 10, 64)
			encoded = binary.BigEndian.AppendUint64([]byte{datumInt}, uint64(d.i)^1<<63)
		}
		_, digits, misfit := t.appendInteger(nil, d)
		return encoded, string(digits), errors.Join(err, misfit)
	case t.isText():
		// Whether a key keeps spaces at the end depends on a setting of the cluster.
		if t.sortsByBytes() && !strings.HasSuffix(text, " ") {
			encoded = mvcc.EncodeBytes([]byte{datumBytes}, []byte(text))
		}
	case t.isString() || t.Tp == typeBit:
		value := []byte(text)
		if digits, isHex := strings.CutPrefix(text, "0x"); isHex {
			value, err = hex.DecodeString(digits)
		}
		if t.Tp == typeBit {
			return nil, string(resizeBigEndian(value, int(t.Flen+7)/8)), err
		}
		if t.Tp == typeString {
			value = padWithZeros(value, int(t.Flen))
		}
		return mvcc.EncodeBytes([]byte{datumBytes}, value), string(value), err
	}
	return encoded, t.canonicalText(text), nil
}

func (t *FieldType) sortsByBytes() bool {
	return slices.Contains([]string{"utf8mb4_bin", "utf8mb4_0900_bin", "utf8_bin", "ascii_bin",
		"latin1_bin"}, t.Collate)
}

// canonicalText removes the differences between the usual ways to write a value.
func (t *FieldType) canonicalText(text string) string {
	switch {
	case t.isText() && strings.HasSuffix(t.Collate, "_ci"):
		return strings.ToLower(strings.TrimRight(text, " "))
	case t.isText():
		return strings.TrimRight(text, " ")
	case t.isString() || t.Tp == typeBit:
		return text
	}
	text = strings.TrimSuffix(text, utc)
	if strings.Contains(text, ".") && !strings.Contains(text, "e") {
		text = strings.TrimSuffix(strings.TrimRight(text, "0"), ".")
	}
	return strings.TrimSuffix(text, " 00:00:00")
}

// Range returns the user keys among which the rows are, under the id of a table or a partition.
func (s *RowSelector) Range(id int64) (lower, upper []byte) {
	lower, upper = RowRange(id)
	if s.handle == nil {
		return lower, upper
	}
	lower = append(lower, s.handle...)
	return lower, append(slices.Clone(lower), 0xFF) // no further column begins with that byte
}

// Match tells whether a row in Range is selected, and returns its primary key for people. Without a
// value, only the columns that the key has can match.
func (s *RowSelector) Match(key, value []byte) (text string, ok bool) {
	if len(value) == 0 {
		value = []byte{datumNull} // a row without columns
	}
	values, _ := s.rows.Decode(key, value)
	matches := 0
	for i, v := range values {
		c := s.rows.Columns[i]
		if want, ok := s.wanted[c]; ok && v.Form != Null &&
			want == c.Type.canonicalText(string(v.Data)) {
			matches++
		}
	}
	if matches < len(s.wanted) && !s.IsExact {
		return "", false
	}
	var parts []string
	for i, v := range values {
		parts = append(parts, fmt.Sprintf("%s=%s", s.rows.Columns[i].Name, AppendSQL(nil, v)))
	}
	return strings.Join(parts, " "), true
}

// CheckKey returns the reason why no row or index entry can have a user key; nil if one can. The
// key must begin with the id of the table or of a partition.
func (t *TableInfo) CheckKey(user []byte) error {
	user = Bare(user)
	k := mvcc.DescribeUserKey(user)
	isOfEmptyID := k.TableID == t.ID && !slices.Contains(t.RowIDs(), t.ID)
	errPartitioned := errors.New("the table is partitioned, so its keys have the ids of partitions")
	if id, handle := SplitRow(user); id != 0 && len(handle) > 0 {
		if isOfEmptyID {
			return errPartitioned
		}
		return t.checkHandle(handle)
	}
	const indexPrefixLen = rowPrefixLen + 8
	if k.Kind != mvcc.KeyIndex || len(user) <= indexPrefixLen {
		return errors.New("it is only the beginning of a key, such as a region boundary")
	}
	const withoutTemporary = 1<<48 - 1
	i := slices.IndexFunc(t.Indexes,
		func(x *Index) bool { return x.ID == k.IndexID&withoutTemporary })
	switch {
	case i < 0:
		return fmt.Errorf("the table has no index %d", k.IndexID)
	case isOfEmptyID && !t.Indexes[i].Global:
		return errPartitioned
	case !hasDatums(user[indexPrefixLen:], len(t.Indexes[i].Columns)):
		return fmt.Errorf("it does not have all columns of index %s", t.Indexes[i].Name)
	}
	return nil
}

func (t *TableInfo) checkHandle(handle []byte) error {
	const rowIDLen = 8
	switch {
	case t.IsCommonHandle && (len(handle) == rowIDLen || !hasDatums(handle, len(t.keyColumns()))):
		return errors.New("the table stores a row under the columns of its primary key")
	case t.IsCommonHandle:
	case len(handle) != rowIDLen:
		return errors.New("the table stores a row under one integer")
	case t.PKIsHandle && t.firstKeyColumn() != nil:
		c, u := t.firstKeyColumn(), binary.BigEndian.Uint64(handle)^1<<63
		d := datum{kind: kindInt, i: int64(u), u: u}
		if _, _, err := c.Type.appendInteger(nil, d); err != nil {
			return fmt.Errorf("column %s cannot have the value %d", c.Name, int64(u))
		}
	}
	return nil
}

// hasDatums tells whether b begins with n values.
func hasDatums(b []byte, n int) bool {
	var err error
	for ; n > 0 && err == nil; n-- {
		_, b, err = takeDatum(b)
	}
	return err == nil
}
