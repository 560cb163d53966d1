package tidb

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"
)

// metaKeys are keys that TiDB wrote, with their parts in words.
func metaKeys(t testing.TB) (keys [][]byte, parts [][2]string) {
	t.Helper()
	b, err := os.ReadFile("testdata/meta-keys.tsv")
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range strings.Split(strings.TrimSpace(string(b)), "\n")[1:] {
		f := strings.Split(line, "\t")
		key, err := hex.DecodeString(f[3])
		if err != nil {
			t.Fatal(err)
		}
		keys, parts = append(keys, key), append(parts, [2]string{f[1], f[2]})
	}
	return keys, parts
}

// values are schemas that TiDB wrote.
func values(t testing.TB) (out []json.RawMessage) {
	t.Helper()
	b, err := os.ReadFile("testdata/schema.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	for line := range bytes.Lines(b) {
		var x struct{ Value json.RawMessage }
		if err := json.Unmarshal(line, &x); err != nil {
			t.Fatal(err)
		}
		out = append(out, x.Value)
	}
	return out
}

func within(key []byte, bounds func() (lower, upper []byte)) bool {
	lower, upper := bounds()
	return bytes.Compare(key, lower) >= 0 && bytes.Compare(key, upper) < 0
}

func TestKeys(t *testing.T) {
	keys, parts := metaKeys(t)
	databases, tables := 0, 0
	for i, key := range keys {
		name, field := parts[i][0], parts[i][1]
		id, isDB := DatabaseKey(key)
		if want := name == "DBs"; isDB != want || want && fmt.Sprintf("DB:%d", id) != field {
			t.Errorf("%s %s: database %d, %v", name, field, id, isDB)
		}
		db, id, isTable := TableKey(key)
		if want := strings.HasPrefix(field, "Table:"); isTable != want ||
			want && (fmt.Sprintf("DB:%d", db) != name || fmt.Sprintf("Table:%d", id) != field) {
			t.Errorf("%s %s: table %d of database %d, %v", name, field, id, db, isTable)
		}
		if isDB && !within(key, DatabaseRange) || isTable && !within(key, TableRange) {
			t.Errorf("%s %s lies outside of its range", name, field)
		}
		if isDB {
			databases++
		}
		if isTable {
			tables++
		}
	}
	if databases != 2 || tables != 2 {
		t.Errorf("%d databases, %d tables", databases, tables)
	}
}

func TestSchema(t *testing.T) {
	all := values(t)
	db, err := ParseDatabase(all[0])
	if err != nil || db != (Database{82, "tpcc", "utf8mb4", "utf8mb4_bin", ""}) {
		t.Errorf("%+v, %v", db, err)
	}
	for i, want := range []Table{
		{139, "warehouse", nil, nil},
		{116, "minimal", nil, nil},
		{31, "range_part_t", []Partition{{32, "p0"}, {33, "p1"}}, nil},
		{77, "", []Partition{{78, "p0"}, {79, "p1"}}, nil},
	} {
		if got, err := parseTable(all[i+1]); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%+v, %v; expected %+v", got, err, want)
		}
	}
	for text, want := range map[string]Table{
		`{"id":5,"name":{"L":"t","O":"T"},"partition":null}`: {ID: 5, Name: "T"},
		`{"id":5,"name":"Plain","partition":{"definitions":[{"id":6,"name":"p"}]}}`: {
			ID: 5, Name: "Plain"},
	} {
		if got, err := parseTable([]byte(text)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, %v", text, got, err)
		}
	}
	for _, bad := range []string{"", "{", "[]", `{"id":"x"}`, `{"name":5}`} {
		if got, err := parseTable([]byte(bad)); err == nil {
			t.Errorf("%q: %+v", bad, got)
		}
	}
}

// No bytes make a decoder panic, and every key that it takes lies in the range of these keys.
func FuzzSchema(f *testing.F) {
	keys, _ := metaKeys(f)
	for i, v := range values(f) {
		f.Add(keys[i], []byte(v))
	}
	for _, key := range keys {
		f.Add(key, []byte(`{"id":1,"name":"t"}`))
	}
	f.Fuzz(func(t *testing.T, key, value []byte) {
		if _, ok := DatabaseKey(key); ok && !within(key, DatabaseRange) {
			t.Errorf("%X: a database outside of the range", key)
		}
		if _, _, ok := TableKey(key); ok && !within(key, TableRange) {
			t.Errorf("%X: a table outside of the range", key)
		}
		if table, err := parseTable(value); err != nil && (table.ID != 0 || table.Name != "") {
			t.Errorf("%+v in spite of %v", table, err)
		}
		if db, err := ParseDatabase(value); err != nil && db != (Database{}) {
			t.Errorf("%+v in spite of %v", db, err)
		}
	})
}
