package tidb

import (
	"encoding/hex"
	"errors"
	"regexp"
	"testing"

	"github.com/tidwall/gjson"
)

func oneColumn(t FieldType) *Rows {
	r := NewRows(&TableInfo{Columns: []*Column{{Name: "c", State: Public, Type: t}}})
	r.ForSQL = true
	return r
}

func TestDecodeJSONRefusesWhatAServerWouldChange(t *testing.T) {
	decimal, datetime := FieldType{Tp: typeDecimal, Decimal: 2}, FieldType{Tp: typeDatetime}
	enum := FieldType{Tp: typeEnum, Elems: []string{"a"}}
	for _, c := range []struct {
		FieldType
		json, sql string
		err       error
	}{
		{decimal, `"-1.2500"`, "-1.2500", nil},
		{decimal, `"0.0049"`, "", errRounded},
		{decimal, `"1) -- "`, "", errOtherType},
		{decimal, `1`, "", errOtherType},
		{FieldType{Tp: typeLong}, `"1.5"`, "", errRounded},
		{FieldType{Tp: typeFloat}, `"87.65432"`, "87.65432", nil},
		{FieldType{Tp: typeFloat}, `"0.123456789012"`, "", errRounded},
		{FieldType{Tp: typeFloat}, `"3.4028235e+38"`, "3.4028234663852886e+38", nil},
		{FieldType{Tp: typeFloat}, `"3.5e+38"`, "", errRounded},
		{FieldType{Tp: typeDouble}, `"-5e-324"`, "-5e-324", nil},
		{FieldType{Tp: typeDouble}, `"Inf"`, "", errOtherType},
		{datetime, `"2026-12-31 23:59:59.000"`, "'2026-12-31 23:59:59.000'", nil},
		{datetime, `"2026-12-31 23:59:59.600"`, "", errRounded},
		{datetime, `"2026-12-31 23:59:59+00:00"`, "", errOtherType},
		{FieldType{Tp: typeDate}, `"2026-12-31 23:59:59"`, "", errOtherType},
		{FieldType{Tp: typeTimestamp}, `"0000-00-00 00:00:00"`, "'0000-00-00 00:00:00'", nil},
		{FieldType{Tp: typeTime}, `"-838:59:59"`, "'-838:59:59'", nil},
		{FieldType{Tp: typeBit}, `"1"`, "", errOtherType},
		{FieldType{Tp: typeVarchar, Charset: "latin1"}, `{"hex":"E9"}`, "x'e9'", nil},
		{enum, `""`, "0", nil},
		{enum, `0`, "0", nil},
		{enum, `"0"`, "'0'", nil},
	} {
		values, err := oneColumn(c.FieldType).DecodeJSON(gjson.Parse(`{"c":`+c.json+`}`), "")
		misfit, _ := errors.AsType[*Misfit](err)
		if c.err != nil && (misfit == nil || misfit.Err != c.err) ||
			c.err == nil && (err != nil || string(AppendSQL(nil, values[0])) != c.sql) {
			t.Errorf("%s for type %d: %q, %v", c.json, c.Tp, values, err)
		}
	}
}

// Column 7 has the unsigned number 5, which its text would make a signed one.
func TestDecodeJSONFindsTheStoredTypes(t *testing.T) {
	const unsigned, signed = "0A0500000000000000", "090500000000000000"
	rows, row := oneColumn(FieldType{Tp: typeJSON}), gjson.Parse(`{"c":"5"}`)
	values, err := rows.DecodeJSON(row, "800002000000"+"0207"+"01000A00"+"05"+unsigned)
	if err != nil || values[0].Form != Expression {
		t.Errorf("%q, %v", values, err)
	}
	_, err = rows.DecodeJSON(row, "800002000000"+"0207"+"09001200"+signed+unsigned)
	if misfit, _ := errors.AsType[*Misfit](err); misfit == nil || misfit.Err != errTwoValues {
		t.Error(err)
	}
}

// No row panics, and a number has nothing that could be SQL.
func FuzzDecodeJSON(f *testing.F) {
	f.Add(byte(typeJSON), `{"c":"5"}`, []byte("\x80\x00\x01\x00\x00\x00\x07\x02\x00\x04\x01"))
	f.Add(byte(typeDouble), `{"c":"1e5"}`, []byte{})
	f.Fuzz(func(t *testing.T, tp byte, row string, stored []byte) {
		values, err := oneColumn(FieldType{Tp: tp}).DecodeJSON(gjson.Parse(row),
			hex.EncodeToString(stored))
		if err == nil && values[0].Form == Number && !plainNumber.Match(values[0].Data) {
			t.Errorf("%q", values)
		}
	})
}

var plainNumber = regexp.MustCompile(`^[-+]?\d*\.?\d*(e[-+]?\d+)?$`)
