package tidb

import (
	"strconv"
	"testing"
	"time"
)

// Of the two times that Berlin calls 02:17, a session there can write only the second.
func TestRepeatedHour(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	r := &Rows{Columns: []*Column{{Type: FieldType{Tp: typeTimestamp}}}, Zone: berlin}
	for text, want := range map[string]string{"2024-10-27 00:17:00.5+00:00": "+02:00",
		"2024-10-27 01:17:00+00:00": "", "2024-10-26 23:59:59+00:00": "",
		"0000-00-00 00:00:00": ""} {
		r.values, r.Offset = []Value{{Text, []byte(text)}}, ""
		r.noteRepeatedHours()
		if r.Offset != want {
			t.Errorf("%s needs the offset %q, want %q", text, r.Offset, want)
		}
	}
}

// A value comes back as it was, or has a caveat.
func TestCaveatsOfValues(t *testing.T) {
	const sql, csv = true, false
	enum := FieldType{Tp: typeEnum, Elems: []string{"", "0"}}
	json := FieldType{Tp: typeJSON}
	for _, c := range []struct {
		column       FieldType
		forSQL       bool
		stored, want string
		kind         CaveatKind
	}{
		{enum, sql, "\x00", "0", EmptyMember},
		{enum, sql, "\x01", "''", ""},
		{enum, csv, "\x00", "''", EmptyMember},
		{json, csv, "\x0d\xfd\x01a", `'\"base64:type253:YQ==\"'`, TypedJSON},
		{json, sql, "\x0d\xfc\x01a", `'\"base64:type252:YQ==\"'`, OpaqueJSON},
		{FieldType{Tp: typeBlob, Charset: "utf8"}, sql, "€", "'€'", ""},
		{FieldType{Tp: typeBlob, Charset: "utf8"}, sql, "🙂", "'🙂'", ForeignText},
		{FieldType{Tp: typeBlob, Charset: "ascii"}, sql, "€", "'€'", ForeignText},
	} {
		r := NewRows(&TableInfo{Columns: []*Column{{ID: 1, State: Public, Type: c.column}}})
		r.ForSQL = c.forSQL
		row := append([]byte{0x80, 0, 1, 0, 0, 0, 1, byte(len(c.stored)), 0}, c.stored...)
		values, err := r.Decode(append(rowPrefix(1, 'r'), "12345678"...), row)
		if err != nil {
			t.Fatal(err)
		}
		got, kind := string(AppendSQL(nil, values[0])), append(r.Caveats, Caveat{})[0].Kind
		if got != c.want || kind != c.kind {
			t.Errorf("%q is %s with %q, want %s with %q", c.stored, got, kind, c.want, c.kind)
		}
	}
}

func TestFloatSurvivesADouble(t *testing.T) {
	const f = 7.038530691851209e-26
	_, text, _ := (&FieldType{Tp: typeFloat}).appendValue(nil, datum{kind: kindFloat, f: f})
	if back, err := strconv.ParseFloat(string(text), 64); err != nil || float32(back) != f {
		t.Errorf("%s comes back as %v, %v", text, float32(back), err)
	}
}
