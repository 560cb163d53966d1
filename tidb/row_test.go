package tidb

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

func unhex(t testing.TB, s string) []byte {
	t.Helper()
	b, err := hex.DecodeString(s)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func lines(t testing.TB, file string) []string {
	t.Helper()
	b, err := os.ReadFile("testdata/" + file)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSpace(string(b)), "\n")
}

// print is the text of a value as the vectors have it.
func (v Value) String() string {
	switch v.Form {
	case Null:
		return "<nil>"
	case Binary:
		return fmt.Sprintf("0x%x", v.Data)
	}
	return strings.TrimSuffix(string(v.Data), utc)
}

// public adds what the vectors leave out.
func (t *TableInfo) public() {
	for _, c := range t.Columns {
		c.State = Public
	}
	for _, x := range t.Indexes {
		x.State = Public
	}
}

// Rows that TiDB wrote, in both formats.
func TestRows(t *testing.T) {
	checked := 0
	for _, line := range lines(t, "rows.jsonl") {
		var x struct {
			ID, Key, Value string
			Table          json.RawMessage
			Expect         map[string]any
		}
		d := json.NewDecoder(strings.NewReader(line))
		d.UseNumber()
		if err := d.Decode(&x); err != nil {
			t.Fatal(err)
		}
		info, err := ParseTableInfo(x.Table)
		if err != nil {
			t.Fatalf("%s: %v", x.ID, err)
		}
		info.public()
		key := unhex(t, x.Key)
		if len(key) == 0 {
			lower, _ := RowRange(1)
			key = append(lower, 0x80, 0, 0, 0, 0, 0, 0, 1)
		}
		rows := NewRows(info)
		got, err := rows.Decode(key, unhex(t, x.Value))
		var misfit *Misfit
		odd := x.ID == "customer" || x.ID == "stock-clustered" // see README of the vectors
		if err != nil && (!errors.As(err, &misfit) || !odd) {
			t.Errorf("%s: %v", x.ID, err)
			continue
		}
		for i, c := range rows.Columns {
			want, ok := x.Expect[string(c.Name)]
			if !ok {
				continue
			}
			checked++
			if want == "ABSENT" {
				want = nil
			}
			if got[i].String() != fmt.Sprint(want) && string(got[i].Data) != want {
				t.Errorf("%s, %s: %q, expected %q", x.ID, c.Name, got[i], fmt.Sprint(want))
			}
		}
	}
	if checked < 60 {
		t.Errorf("%d values were compared", checked)
	}
}

// A row of the time before a column got another type, and with that another id.
func TestBefore(t *testing.T) {
	schema := func(columns string) *TableInfo {
		info, err := ParseTableInfo([]byte(`{"cols":[` + columns + `]}`))
		if err != nil {
			t.Fatal(err)
		}
		info.public()
		return info
	}
	old := schema(`{"id":1,"name":"a","type":{"Tp":15}},{"id":2,"name":"b","type":{"Tp":3}}`)
	now := schema(`{"id":3,"name":"a","type":{"Tp":3},"origin_default":"0"},
		{"id":2,"name":"renamed","type":{"Tp":8}},
		{"id":4,"name":"added","type":{"Tp":3},"origin_default":"9"}`)
	lower, _ := RowRange(1)
	got, err := NewRows(now.Before(old)).Decode(append(lower, 0x80, 0, 0, 0, 0, 0, 0, 1),
		[]byte{0x80, 0, 2, 0, 0, 0, 1, 2, 3, 0, 4, 0, '1', '2', '3', 7})
	if text := fmt.Sprint(got); err != nil || text != "[123 7 9]" {
		t.Errorf("%s, %v", text, err)
	}
}

// Rows in TiKV's write column family, with the schema that the server had.
func TestWriteRecords(t *testing.T) {
	b, err := os.ReadFile("testdata/write-cf.json")
	if err != nil {
		t.Fatal(err)
	}
	var all []struct {
		ID      string
		Table   json.RawMessage
		WriteCF [][2]string `json:"write_cf"`
		Expect  []map[string]string
		C1      []any `json:"expect_c1_of_the_3_versions_oldest_last_row_is_handle_2"`
	}
	if err := json.Unmarshal(b, &all); err != nil {
		t.Fatal(err)
	}
	for _, x := range all {
		info, err := ParseTableInfo(x.Table)
		if err != nil {
			t.Fatal(err)
		}
		rows := NewRows(info)
		var want []string // of one column, in each version
		column := "c1"
		for _, row := range x.Expect {
			column = "case_no"
			want = append(want, row[column])
		}
		for _, v := range x.C1 {
			if s := fmt.Sprint(v); s == "0 (forced)" {
				want = append(want, "0")
			} else if f, ok := v.(float64); ok {
				want = append(want, fmt.Sprint(int64(f)))
			} else {
				want = append(want, s)
			}
		}
		for _, kv := range x.WriteCF {
			prefix, _, ok := mvcc.SplitKey(append([]byte{'z'}, unhex(t, kv[0])...))
			w, err := mvcc.ParseWrite(unhex(t, kv[1]))
			if !ok || err != nil || w.Type != mvcc.WritePut {
				continue
			}
			user, err := mvcc.UserKey(prefix)
			if err != nil {
				t.Fatal(err)
			}
			got, err := rows.Decode(user, w.ShortValue)
			if forced := err != nil; forced != (want[0] == "0") {
				t.Errorf("%s: %v", x.ID, err)
			}
			for i, c := range rows.Columns {
				if string(c.Name) == column && got[i].String() != want[0] {
					t.Errorf("%s, %s: %s, expected %s", x.ID, column, got[i], want[0])
				}
			}
			want = want[1:]
		}
		if len(want) > 0 {
			t.Errorf("%s: no row for %v", x.ID, want)
		}
	}
}

func TestDecimal(t *testing.T) {
	for _, line := range lines(t, "decimal.tsv")[1:] {
		f := strings.Split(line, "\t")
		var precision, frac byte
		if _, err := fmt.Sscan(f[1]+" "+f[2], &precision, &frac); err != nil {
			t.Fatal(err)
		}
		got, rest, err := takeDecimal(append([]byte{precision, frac}, unhex(t, f[3])...))
		if err != nil || len(rest) > 0 || got != f[0] {
			t.Errorf("%s: %q, %d bytes left, %v", f[0], got, len(rest), err)
		}
	}
	for _, c := range []struct {
		text string
		frac int
		want string
	}{{"1.25", 1, "1.3"}, {"-1.25", 1, "-1.3"}, {"9.99", 1, "10.0"}, {"0.04", 1, "0.0"},
		{"-0.04", 1, "0.0"}, {"1.2", 3, "1.2"}, {"99.5", 0, "100"}, {"7", -1, "7"}} {
		if got := roundDecimal(c.text, c.frac); got != c.want {
			t.Errorf("%s to %d digits: %s, expected %s", c.text, c.frac, got, c.want)
		}
	}
}

func TestJSON(t *testing.T) {
	for _, line := range lines(t, "json-binary.tsv")[1:] {
		f := strings.Split(line, "\t")
		var kind byte
		if _, err := fmt.Sscan(f[0], &kind); err != nil {
			t.Fatal(err)
		}
		value := append([]byte{kind}, unhex(t, f[1])...)
		got, err := appendJSON(nil, value)
		if n, e := jsonSize(kind, value[1:]); err != nil || e != nil || 1+n != len(value) {
			t.Errorf("%s: %d of %d bytes, %v, %v", f[2], n, len(value), err, e)
		}
		// The vectors come from a program that prints floats and dates in another way.
		same := strings.NewReplacer(".000000", "", ".0", "", `"`, "").Replace
		if same(string(got)) != same(f[2]) {
			t.Errorf("got %s, expected %s", got, f[2])
		}
	}
}

// No bytes make the decoder panic.
func FuzzRow(f *testing.F) {
	infos := map[int]*TableInfo{}
	for i, line := range lines(f, "rows.jsonl") {
		var x struct {
			Key, Value string
			Table      json.RawMessage
		}
		if err := json.Unmarshal([]byte(line), &x); err != nil {
			f.Fatal(err)
		}
		info, err := ParseTableInfo(x.Table)
		if err != nil {
			f.Fatal(err)
		}
		info.public()
		infos[i] = info
		lower, _ := RowRange(1)
		f.Add(i, append(lower, 0x80, 0, 0, 0, 0, 0, 0, 1), unhex(f, x.Value))
		f.Add(i, unhex(f, x.Key), unhex(f, x.Value))
	}
	f.Fuzz(func(t *testing.T, table int, key, value []byte) {
		info := infos[table]
		if info == nil {
			return
		}
		got, err := NewRows(info).Decode(key, value)
		for _, v := range got {
			sql := AppendSQL(nil, v)
			if v.Form == Text && (!bytes.HasPrefix(sql, []byte("'")) ||
				!bytes.HasSuffix(sql, []byte("'"))) {
				t.Errorf("%s, %v", sql, err)
			}
		}
	})
}

// BenchmarkRow decodes the widest row of the vectors and writes it as SQL.
func BenchmarkRow(b *testing.B) {
	for _, line := range lines(b, "rows.jsonl") {
		var x struct {
			ID, Value string
			Table     json.RawMessage
		}
		if err := json.Unmarshal([]byte(line), &x); err != nil || x.ID != "customer" {
			continue
		}
		info, err := ParseTableInfo(x.Table)
		if err != nil {
			b.Fatal(err)
		}
		rows, value := NewRows(info), unhex(b, x.Value)
		lower, _ := RowRange(1)
		key := append(lower, 0x80, 0, 0, 0, 0, 0, 0, 1)
		b.SetBytes(int64(len(value)))
		var out []byte
		for b.Loop() {
			values, _ := rows.Decode(key, value)
			out = out[:0]
			for _, v := range values {
				out = AppendSQL(out, v)
			}
		}
	}
}

// A damaged array that contains itself, several times, ends soon.
func TestJSONInItself(t *testing.T) {
	v := []byte{jsonArray, 4, 0, 0, 0, 28, 0, 0, 0}
	for range 4 {
		v = append(v, jsonArray, 0, 0, 0, 0)
	}
	if text, err := appendJSON(nil, v); err == nil {
		t.Errorf("%s", text)
	}
}

// A damaged container can claim to be shorter than its own header.
func TestJSONShorterThanItsHeader(t *testing.T) {
	for _, kind := range []byte{jsonObject, jsonArray} {
		for size := range byte(8) {
			if text, err := appendJSON(nil, []byte{kind, 0, 0, 0, 0, size, 0, 0, 0}); err == nil {
				t.Errorf("type %d, size %d: %s", kind, size, text)
			}
		}
	}
}

// In CSV, TiDB takes 0 for the year 2000.
func TestYearZero(t *testing.T) {
	_, got, err := (&FieldType{Tp: typeYear}).appendValue(nil, datum{kind: kindInt})
	if err != nil || string(got) != "0000" {
		t.Errorf("%q, %v", got, err)
	}
}
