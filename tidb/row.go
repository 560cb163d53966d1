package tidb

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"
)

// RowRange returns the user keys of the rows that are stored under an id: of a table or a
// partition.
func RowRange(id int64) (lower, upper []byte) {
	return rowPrefix(id, 'r'), rowPrefix(id, 'r'+1)
}

func rowPrefix(id int64, after byte) []byte {
	b := binary.BigEndian.AppendUint64([]byte{'t'}, uint64(id)^1<<63)
	return append(b, '_', after)
}

const rowPrefixLen = 1 + 8 + 2

// Form says how to write a value.
type Form uint8

// The forms of values.
const (
	Null Form = iota
	Number
	Text
	Binary
	// Expression is SQL that makes a value for which there is no literal: see Rows.ForSQL.
	Expression
)

// Value is one value of a row: a number or a text as SQL has it, without quotes, or bytes.
type Value struct {
	Form Form
	Data []byte
}

// Rows decodes the rows of one table. It is for one goroutine.
type Rows struct {
	// Columns are those for which Decode returns values.
	Columns []*Column

	// ForSQL makes Decode return what a server needs for TypedJSON and for an EmptyMember: an
	// Expression, and a Number. Otherwise each value is as a client shows it.
	// NumbersMembers does that only for an EmptyMember.
	ForSQL, NumbersMembers bool
	// Today is the date, as 2006-01-02, for a MovingDate. Zone is that of the session which will
	// write the rows; nil: UTC.
	Today string
	Zone  *time.Location

	// Decode sets Caveats and Offset for each row. After a RepeatedHour, Offset is a zone such as
	// +02:00, in which the row keeps its times. Otherwise it is "".
	Caveats []Caveat
	Offset  string

	// inKey has the place of each column in the key; -1: it is not there.
	inKey []int
	// absent has the value of each column for rows that lack it.
	absent []Value
	// positions has the place of each column by its name. DecodeJSON sets it.
	positions map[string]int

	// The other fields are scratch space that each Decode overwrites. values is its result, and buf
	// has the bytes of the decoded values. row is the row's value, and handle has the parts of its
	// key.
	values []Value
	row    storedRow
	buf    []byte
	handle []datum
}

// NewRows prepares to decode the columns of a table that INSERT takes: all but the generated ones.
func NewRows(t *TableInfo) *Rows {
	return newRows(t, func(c *Column) bool { return c.Generated == "" })
}

// NewStoredRows is NewRows with the generated columns that are STORED.
func NewStoredRows(t *TableInfo) *Rows {
	return newRows(t, func(c *Column) bool { return c.Generated == "" || c.Stored })
}

// NewNamedRows is NewRows for only the columns with some names.
func NewNamedRows(t *TableInfo, names []string) *Rows {
	return newRows(t, func(c *Column) bool {
		return c.Generated == "" && slices.Contains(names, string(c.Name))
	})
}

func newRows(t *TableInfo, isWanted func(*Column) bool) *Rows {
	r := &Rows{}
	primary := t.Primary()
	for i, c := range t.Columns {
		if c.State != Public || c.Hidden || !isWanted(c) {
			continue
		}
		// at is the position of the column in the row key; -1 if the key lacks it, or has only a
		// prefix.
		at := -1
		switch {
		case t.PKIsHandle && c.Type.has(flagPrimary):
			at = 0
		case t.IsCommonHandle && primary != nil:
			for j, p := range primary.Columns {
				if p.Offset == i && p.Length == -1 {
					at = j
				}
			}
		}
		r.Columns, r.inKey = append(r.Columns, c), append(r.inKey, at)
		r.absent = append(r.absent, c.absentValue())
	}
	r.values = make([]Value, len(r.Columns))
	return r
}

// Misfit is a value that does not fit its column. The row has the default of the column instead, or
// a text without its wrong bytes.
type Misfit struct {
	Column string
	Err    error
}

func (m *Misfit) Error() string { return fmt.Sprintf("column %s: %v", m.Column, m.Err) }

// Decode returns the values of a row, in the order of Columns. They are valid until the next call.
// If the only errors are Misfits, the other values are right.
func (r *Rows) Decode(key, value []byte) ([]Value, error) {
	r.Caveats, r.Offset = r.Caveats[:0], ""
	id, handle := SplitRow(key)
	if id == 0 || len(handle) == 0 {
		return nil, errors.New("the key is not that of a row")
	}
	if err := r.readHandle(handle); err != nil {
		return nil, err
	}
	if err := r.row.read(value); err != nil {
		return nil, err
	}
	r.buf = r.buf[:0]
	var misfits []error
	for i, c := range r.Columns {
		var err error
		r.values[i], err = r.value(c, r.inKey[i], r.absent[i])
		if err != nil {
			misfits = append(misfits, &Misfit{string(c.Name), err})
			if errors.Is(err, errNotText) {
				continue
			}
			r.values[i] = r.absent[i]
			if r.values[i].Form == Null && c.Type.has(flagNotNull) {
				r.values[i] = c.Type.zero()
			}
		}
	}
	if r.Zone != nil {
		r.noteRepeatedHours()
	}
	return r.values, errors.Join(misfits...)
}

func (r *Rows) note(c *Column, kind CaveatKind) { r.Caveats = append(r.Caveats, c.Caveat(kind)) }

func (r *Rows) noteRepeatedHours() {
	for i, c := range r.Columns {
		if c.Type.Tp != typeTimestamp {
			continue
		}
		if local, shifts := repeatedHour(r.values[i], r.Zone); shifts {
			r.note(c, RepeatedHour)
			r.Offset = local.Format("-07:00")
		}
	}
}

// value finds the value of a column: in the row, in the key, or in the schema. ADD COLUMN does not
// write the rows again, so old rows lack the column.
//
// Source: pingcap/tidb v8.5 pkg/table/tables/tables.go (CanSkip, GetColDefaultValue).
func (r *Rows) value(c *Column, inKey int, absent Value) (Value, error) {
	d, state, err := r.row.column(c)
	switch {
	case err != nil:
		return Value{}, err
	case state == present: // d has the value
	case inKey >= 0 && inKey < len(r.handle):
		d = r.handle[inKey]
	case state == isNull:
		return Value{}, nil
	case r.Today != "" && c.defaultsToToday():
		r.note(c, MovingDate)
		return c.midnightOf(r.Today), nil
	default:
		if absent.Form == Null && c.Type.has(flagNotNull) {
			return absent, errors.New("the row has no value, and the column has no default")
		}
		return absent, nil
	}
	if d.kind == kindNull {
		return Value{}, nil
	}
	if d.kind == kindJSON && c.Type.Tp == typeJSON {
		return r.jsonValue(c, d.b)
	}
	form, buf, err := c.Type.appendValue(r.buf, d)
	v := Value{form, r.keep(buf)}
	if d.kind == kindBytes && len(v.Data) > 0 && c.Type.exceedsCharset(v.Data) {
		r.note(c, ForeignText)
	}
	if len(v.Data) > 0 || err != nil {
		return v, err
	}
	if n, isShared := c.Type.numberOfEmptyText(); isShared && d.u != n {
		r.note(c, EmptyMember)
		if r.ForSQL || r.NumbersMembers {
			v = Value{Number, r.keep(strconv.AppendUint(r.buf, d.u, 10))}
		}
	}
	return v, nil
}

// keep takes r.buf with a value appended, and returns this value.
func (r *Rows) keep(buf []byte) []byte {
	from := len(r.buf)
	r.buf = buf
	return slices.Clip(buf[from:])
}

// jsonValue returns the text of stored JSON, or an Expression if SQL needs one.
func (r *Rows) jsonValue(c *Column, stored []byte) (Value, error) {
	var text jsonText
	buf, err := text.append(r.buf, stored)
	v := Value{Text, r.keep(buf)}
	if err != nil || !text.lostType {
		return v, err
	}
	expression, ok := jsonExpression(stored, v.Data)
	if !ok {
		r.note(c, OpaqueJSON)
		return v, nil
	}
	r.note(c, TypedJSON)
	if r.ForSQL {
		v = Value{Expression, expression}
	}
	return v, nil
}

// readHandle reads the end of a row key into r.handle: eight bytes are an integer, more are the
// columns of the primary key.
func (r *Rows) readHandle(b []byte) error {
	r.handle = r.handle[:0]
	if len(b) == 8 {
		u := binary.BigEndian.Uint64(b) ^ 1<<63
		r.handle = append(r.handle, datum{kind: kindInt, i: int64(u), u: u})
		return nil
	}
	for len(b) > 0 {
		d, rest, err := takeDatum(b)
		if err != nil {
			return fmt.Errorf("the key does not decode: %w", err)
		}
		r.handle, b = append(r.handle, d), rest
	}
	return nil
}

// zero is the value of a NOT NULL column whose value is lost.
func (t *FieldType) zero() Value {
	text := ""
	switch t.Tp {
	case typeTiny, typeShort, typeLong, typeInt24, typeLonglong, typeFloat, typeDouble, typeYear,
		typeDecimal:
		return Value{Number, []byte("0")}
	case typeDate:
		text = "0000-00-00"
	case typeDatetime, typeTimestamp:
		text = "0000-00-00 00:00:00"
	case typeTime:
		text = "00:00:00"
	case typeJSON:
		text = "null"
	case typeEnum:
		if len(t.Elems) > 0 {
			text = t.Elems[0]
		}
	case typeBit:
		return Value{Binary, make([]byte, int(t.Flen+7)/8)}
	}
	return Value{Text, []byte(text)}
}

// resizeBigEndian returns a big-endian number in n bytes. It drops or adds bytes at the front.
func resizeBigEndian(b []byte, n int) []byte {
	if len(b) >= n {
		return b[len(b)-n:]
	}
	return append(make([]byte, n-len(b)), b...)
}

func padWithZeros(b []byte, n int) []byte {
	if len(b) >= n {
		return b
	}
	return append(slices.Clone(b), make([]byte, n-len(b))...)
}

// storedRow is the value of a row, in one of its two formats. read sets the fields for each row.
type storedRow struct {
	old map[int64]datum // format 1; nil for format 2
	// The other fields are for format 2. large says that ids and offsets have four bytes.
	large bool
	// notNull and nulls count the columns with a value, and those that are NULL.
	notNull, nulls int
	// ids has the column ids, the NULL columns last. ends has the end offset of each value in data.
	ids, ends []byte
	data      []byte
}

type presence uint8

const (
	missing presence = iota
	isNull
	present
)

// read splits the value of a row into its parts. Format 2 begins with 0x80:
//
//	| 0x80 | flags | values u16 | nulls u16 | ids | ends of the values | values | checksum |
//
// Numbers are little endian. Ids have one byte and ends two, or both four in a large row. Format 1
// is a list of datums: id, value, id, value.
//
// Source: pingcap/tidb v8.5 pkg/util/rowcodec/row.go, pkg/tablecodec/tablecodec.go.
func (r *storedRow) read(b []byte) error {
	if len(b) == 0 {
		return errors.New("the row has no bytes")
	}
	if b[0] != 0x80 {
		return r.readOld(b)
	}
	if len(b) < 6 {
		return errShort
	}
	r.old, r.large = nil, b[1]&1 != 0
	r.notNull = int(binary.LittleEndian.Uint16(b[2:]))
	r.nulls = int(binary.LittleEndian.Uint16(b[4:]))
	b = b[6:]
	idSize, endSize := 1, 2
	if r.large {
		idSize, endSize = 4, 4
	}
	endsAt := idSize * (r.notNull + r.nulls)
	dataAt := endsAt + endSize*r.notNull
	if len(b) < dataAt {
		return errShort
	}
	r.ids, r.ends, r.data = b[:endsAt], b[endsAt:dataAt], b[dataAt:]
	return nil
}

func (r *storedRow) readOld(b []byte) error {
	r.old = map[int64]datum{}
	for len(b) > 0 && !(len(b) == 1 && b[0] == 0) { // a single zero is a row without columns
		id, rest, err := takeDatum(b)
		if err != nil || id.kind != kindInt {
			return errors.Join(errors.New("a column of the row has no id"), err)
		}
		if r.old[id.i], b, err = takeDatum(rest); err != nil {
			return fmt.Errorf("the value of column %d: %w", id.i, err)
		}
	}
	return nil
}

func (r *storedRow) id(i int) int64 {
	if r.large {
		return int64(binary.LittleEndian.Uint32(r.ids[4*i:]))
	}
	return int64(r.ids[i])
}

func (r *storedRow) end(i int) int {
	if r.large {
		return int(binary.LittleEndian.Uint32(r.ends[4*i:]))
	}
	return int(binary.LittleEndian.Uint16(r.ends[2*i:]))
}

// column finds the value of a column.
func (r *storedRow) column(c *Column) (datum, presence, error) {
	if r.old != nil {
		d, ok := r.old[c.ID]
		switch {
		case !ok:
			return d, missing, nil
		case d.kind == kindNull:
			return d, isNull, nil
		}
		return d, present, nil
	}
	// Format 2 lists the ids of the columns with a value first, and then those that are NULL.
	for i := range r.notNull {
		if r.id(i) != c.ID {
			continue
		}
		from, to := 0, r.end(i)
		if i > 0 {
			from = r.end(i - 1)
		}
		if from > to || to > len(r.data) {
			return datum{}, present, errShort
		}
		d, err := c.Type.decodeDatum(r.data[from:to])
		return d, present, err
	}
	for i := range r.nulls {
		if r.id(r.notNull+i) == c.ID {
			return datum{}, isNull, nil
		}
	}
	return datum{}, missing, nil
}

// decodeDatum reads a value of format 2: only the type of the column says what it is.
func (t *FieldType) decodeDatum(b []byte) (datum, error) {
	switch t.Tp {
	case typeTiny, typeShort, typeLong, typeInt24, typeLonglong, typeYear, typeTime:
		u, err := smallUint(b)
		d := datum{kind: kindInt, u: u, i: int64(u)}
		switch {
		case t.Tp == typeTime:
			d.kind = kindDuration
		case t.has(flagUnsigned):
			d.kind = kindUint
		}
		if d.kind != kindUint && len(b) < 8 {
			// Extend the sign of a short number.
			d.i = int64(u<<(64-8*len(b))) >> (64 - 8*len(b))
		}
		return d, err
	case typeDate, typeDatetime, typeTimestamp, typeEnum, typeSet, typeBit:
		u, err := smallUint(b)
		return datum{kind: kindUint, u: u}, err
	case typeFloat, typeDouble:
		if len(b) != 8 {
			return datum{}, fmt.Errorf("a float has %d bytes", len(b))
		}
		return datum{kind: kindFloat, f: floatOf(binary.BigEndian.Uint64(b))}, nil
	case typeDecimal:
		text, rest, err := takeDecimal(b)
		if err == nil && len(rest) > 0 {
			err = fmt.Errorf("there are %d bytes behind a decimal", len(rest))
		}
		return datum{kind: kindDecimal, text: text}, err
	case typeJSON:
		if len(b) == 0 {
			return datum{}, errShort
		}
		n, err := jsonSize(b[0], b[1:])
		if err == nil && 1+n != len(b) {
			err = errJSON
		}
		return datum{kind: kindJSON, b: b}, err
	case typeVector:
		return datum{kind: kindVector, b: b}, nil
	}
	if !t.isString() {
		return datum{}, fmt.Errorf("the type %d is not known", t.Tp)
	}
	return datum{kind: kindBytes, b: b}, nil
}

func smallUint(b []byte) (uint64, error) {
	switch len(b) {
	case 1:
		return uint64(b[0]), nil
	case 2:
		return uint64(binary.LittleEndian.Uint16(b)), nil
	case 4:
		return uint64(binary.LittleEndian.Uint32(b)), nil
	case 8:
		return binary.LittleEndian.Uint64(b), nil
	}
	return 0, fmt.Errorf("an integer has %d bytes", len(b))
}
