package tidb

import (
	"bytes"
	"encoding/hex"
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/tidwall/gjson"
)

// This file reads a JSONRow back, for a table that a server has now. That table can differ from the
// one of the row, so each value is checked: a server would round it without an error.

// ErrOtherColumns means that a JSONRow does not have exactly the Columns of the decoder.
var ErrOtherColumns = errors.New("the row has other columns")

var (
	errOtherType = errors.New("the value is not of its type")
	errRounded   = errors.New("the value has more digits than its type")
	errTwoValues = errors.New("two stored values have its text, but differ in their types")
)

// DecodeJSON returns the values of a JSONRow, as Decode has them with ForSQL, and sets Caveats. The
// values stay valid. Only digits become a Number, so no content of the row can become SQL.
//
// storedHex is the stored value of the same row, which alone has the types inside of JSON. It may
// be "".
func (r *Rows) DecodeJSON(row gjson.Result, storedHex string) (values []Value, err error) {
	r.Caveats, r.buf = nil, make([]byte, 0, len(row.Raw))
	r.values = make([]Value, len(r.Columns))
	if r.positions == nil {
		r.positions = map[string]int{}
		for i, c := range r.Columns {
			r.positions[string(c.Name)] = i
		}
	}
	isSet := make([]bool, len(r.Columns))
	row.ForEach(func(name, v gjson.Result) bool {
		i, ok := r.positions[name.Str]
		if !ok {
			err = ErrOtherColumns
			return false
		}
		isSet[i] = true
		if r.values[i], err = r.parseValue(r.Columns[i], v, storedHex); err != nil {
			err = &Misfit{name.Str, err}
		}
		return err == nil
	})
	if err == nil && slices.Contains(isSet, false) {
		err = ErrOtherColumns
	}
	if r.Zone != nil {
		r.noteRepeatedHours()
	}
	return r.values, err
}

func (r *Rows) parseValue(c *Column, v gjson.Result, storedHex string) (Value, error) {
	t := &c.Type
	switch {
	case v.Type == gjson.Null:
		return Value{}, nil
	case v.Type == gjson.Number && t.hasMembers() && isDigits(v.Raw):
		r.note(c, EmptyMember)
		if t.Tp == typeEnum && v.Raw == "0" {
			r.note(c, NoMember)
		}
		return Value{Number, []byte(v.Raw)}, nil
	case v.Type != gjson.String:
		digits := v.Get("hex")
		buf, err := hex.AppendDecode(r.buf, []byte(digits.Str))
		if err != nil || digits.Type != gjson.String || !t.isString() && t.Tp != typeBit {
			return Value{}, errOtherType
		}
		if t.isText() { // latin1 may have any bytes
			return Value{Text, r.keep(buf)}, nil
		}
		return Value{Binary, r.keep(buf)}, nil
	}
	data := r.keep(append(r.buf, v.Str...))
	switch {
	case c.IsFloat():
		return t.parseFloat(data)
	case c.IsNumber():
		return Value{Number, data}, t.checkDecimal(v.Str)
	case t.hasDate() || t.Tp == typeTime:
		return Value{Text, data}, t.checkTime(v.Str)
	case t.Tp == typeBit:
		return Value{}, errOtherType
	case t.Tp == typeJSON && storedHex != "":
		return r.findJSON(c, data, storedHex)
	case t.Tp == typeEnum && v.Str == "" && !slices.Contains(t.Elems, ""):
		r.note(c, NoMember)
		return Value{Number, []byte("0")}, nil
	}
	return Value{Text, data}, nil
}

func isDigits(s string) bool { return s != "" && strings.Trim(s, "0123456789") == "" }

func (t *FieldType) parseFloat(text []byte) (Value, error) {
	f, err := strconv.ParseFloat(string(text), 64)
	if err != nil || len(bytes.Trim(text, "0123456789+-.e")) > 0 {
		return Value{}, errOtherType
	}
	if t.Tp == typeDouble {
		return Value{Number, text}, nil
	}
	single := float64(float32(f))
	shortest, _ := strconv.ParseFloat(strconv.FormatFloat(f, 'e', -1, 32), 64)
	if f != shortest && f != single {
		return Value{}, errRounded
	}
	if math.Abs(f) > math.MaxFloat32 { // MySQL refuses the shortest text of the largest FLOAT
		text = strconv.AppendFloat(nil, single, 'e', -1, 64)
	}
	return Value{Number, text}, nil
}

func (t *FieldType) checkDecimal(text string) error {
	whole, fraction, hasPoint := strings.Cut(strings.TrimPrefix(text, "-"), ".")
	if !isDigits(whole) || hasPoint && !isDigits(fraction) {
		return errOtherType
	}
	return t.checkFraction(fraction)
}

// checkFraction takes the digits after the point of a number or a time.
func (t *FieldType) checkFraction(digits string) error {
	if int64(len(strings.TrimRight(digits, "0"))) > max(t.Decimal, 0) {
		return errRounded
	}
	return nil
}

func (t *FieldType) checkTime(text string) error {
	text, hasZone := strings.CutSuffix(text, utc)
	hasDate, hasTime := strings.Count(text, "-") == 2, strings.Contains(text, ":")
	needsZone := t.Tp == typeTimestamp && !strings.HasPrefix(text, "0000")
	if hasDate != t.hasDate() || hasTime && t.Tp == typeDate || hasZone != needsZone {
		return errOtherType
	}
	_, fraction, _ := strings.Cut(text, ".")
	return t.checkFraction(fraction)
}

// findJSON returns the value of the stored row that has a text. A server does not tell the ids of
// its columns, so the text must find the value. A row from before ADD COLUMN has none.
func (r *Rows) findJSON(c *Column, text []byte, storedHex string) (Value, error) {
	stored, err := hex.DecodeString(storedHex)
	if err != nil || r.row.read(stored) != nil {
		return Value{}, errors.New("the stored row does not decode")
	}
	var found []byte
	for _, id := range r.row.columns() {
		d, _, err := r.row.column(&Column{ID: id, Type: c.Type})
		if err != nil || d.kind != kindJSON {
			continue
		}
		if shown, err := appendJSON(nil, d.b); err != nil || !bytes.Equal(shown, text) {
			continue
		}
		if found != nil && !bytes.Equal(found, d.b) {
			return Value{}, errTwoValues
		}
		found = d.b
	}
	if found == nil {
		return Value{Text, text}, nil
	}
	return r.jsonValue(c, found)
}
