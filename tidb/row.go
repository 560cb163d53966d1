package tidb

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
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
)

// Value is one value of a row: a number or a text as SQL has it, without quotes, or bytes.
type Value struct {
	Form Form
	Data []byte
}

// Rows decodes the rows of one table. It is for one goroutine.
type Rows struct {
	// Columns are those that a row has values for: public ones that are not computed.
	Columns []*Column
	// inKey has the place of each column in the key; -1: it is not there.
	inKey []int
	// absent has the value of each column for rows that lack it.
	absent []Value

	// The other fields are scratch space that each Decode overwrites. values is its result, and buf
	// has the bytes of the decoded values. row is the row's value, and handle has the parts of its
	// key.
	values []Value
	row    storedRow
	buf    []byte
	handle []datum
}

// NewRows prepares to decode the rows of a table.
func NewRows(t *TableInfo) *Rows {
	r := &Rows{}
	primary := t.Primary()
	for i, c := range t.Columns {
		if c.State != Public || c.Hidden || c.Generated != "" {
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
	return r.values, errors.Join(misfits...)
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
	default:
		if absent.Form == Null && c.Type.has(flagNotNull) {
			return absent, errors.New("the row has no value, and the column has no default")
		}
		return absent, nil
	}
	if d.kind == kindNull {
		return Value{}, nil
	}
	from := len(r.buf)
	form, buf, err := c.Type.appendValue(r.buf, d)
	r.buf = buf
	return Value{form, buf[from:len(buf):len(buf)]}, err
}

// Where returns the condition that finds a row by its key. Columns and values are those of Rows.
func (t *TableInfo) Where(columns []*Column, values []Value, key []byte) string {
	var parts []string
	for i, c := range columns {
		switch {
		case c.Type.has(flagPrimary) && c.Type.Tp == typeFloat:
			parts = append(parts, c.Equals(values[i]))
		case c.Type.has(flagPrimary):
			parts = append(parts, Quote(string(c.Name))+"="+string(AppendSQL(nil, values[i])))
		}
	}
	if len(parts) == 0 { // the hidden number of a row without a primary key
		_, handle := SplitRow(key)
		return fmt.Sprintf("_tidb_rowid=%d", int64(binary.BigEndian.Uint64(handle)^1<<63))
	}
	return strings.Join(parts, " AND ")
}

// Compares tells whether Equals can compare the column, outside of the primary key.
func (c *Column) Compares() bool { return c.Type.Tp != typeVector && !c.Type.has(flagPrimary) }

// Mixes tells whether an UPDATE may assign v to the column through a CASE with other values. A CASE
// converts its results to one common type, which could change v.
func (c *Column) Mixes(v Value) bool {
	switch c.Type.Tp {
	case typeTiny, typeShort, typeInt24, typeLong, typeLonglong, typeDecimal, typeDate,
		typeDatetime, typeTimestamp:
		return true
	case typeVarchar, typeVarString, typeString, typeTinyBlob, typeMediumBlob, typeLongBlob,
		typeBlob:
		return strings.HasPrefix(c.Type.Charset, "utf8") && utf8.Valid(v.Data)
	}
	return false
}

// Equals returns the condition that the column has a value. If a server compares it in another way,
// the condition is false.
func (c *Column) Equals(v Value) string {
	name, value := Quote(string(c.Name)), string(AppendSQL(nil, v))
	if v.Form == Null {
		return name + "<=>" + value
	}
	switch c.Type.Tp {
	case typeFloat: // servers compare it as a double
		if f, err := strconv.ParseFloat(string(v.Data), 32); err == nil {
			value = strconv.FormatFloat(f, 'e', -1, 64)
		}
	case typeVarchar, typeVarString, typeString, typeTinyBlob, typeMediumBlob, typeLongBlob,
		typeBlob:
		if strings.HasPrefix(c.Type.Charset, "utf8") { // a collation takes 'Ann' for 'ann'
			name = "BINARY " + name
		}
	case typeBit:
		name += "+0"
		value = strconv.FormatUint(binary.BigEndian.Uint64(resizeBigEndian(v.Data, 8)), 10)
	case typeJSON: // MariaDB skips these comments: its JSON is text
		value = "/*!80000 CAST(*/" + value + "/*!80000 AS JSON)*/"
	}
	return name + "<=>" + value
}

// ComputedKey tells whether a generated column is in the primary key. Rows do not have it, so Where
// would find too many.
func (t *TableInfo) ComputedKey() bool {
	return slices.ContainsFunc(t.Columns, func(c *Column) bool {
		return c.State == Public && c.Generated != "" && c.Type.has(flagPrimary)
	})
}

// OnUpdateNow tells whether UPDATE sets the column to the present time, unless it names the column.
func (c *Column) OnUpdateNow() bool { return c.Type.has(flagOnUpdateNow) }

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
