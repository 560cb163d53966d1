package collect

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// schemaKey is the user key of one field of TiDB's schema.
func schemaKey(name, field string) []byte {
	key := binary.BigEndian.AppendUint64(mvcc.EncodeBytes([]byte("m"), []byte(name)), 'h')
	return mvcc.EncodeBytes(key, []byte(field))
}

type putter func(name, field string, at mvcc.TS, value string)

// schemaOf collects from a store to which write has added rows.
func schemaOf(t *testing.T, fixture, dir string, write func(putter)) (in report.Input, lines int) {
	t.Helper()
	s, err := scan.Open(fixtures.Disk(fixtures.Mem(t, fixture)), dir, scan.Options{NoRegions: true})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	o := s.DB.NewOverlay()
	add := func(cf string, key, value []byte) {
		if err := o.Add(cf, ikey.KindPut, key, value); err != nil {
			t.Fatal(err)
		}
	}
	write(func(name, field string, at mvcc.TS, value string) {
		key, w := schemaKey(name, field), mvcc.Write{Type: mvcc.WritePut, StartTS: at - 1}
		switch {
		case value == "":
			w.Type = mvcc.WriteDelete
		case len(value) < 256:
			w.ShortValue, w.HasShortValue = []byte(value), true
		default:
			add(scan.CFDefault, mvcc.DataKey(key, at-1), []byte(value))
		}
		add(scan.CFWrite, mvcc.DataKey(key, at), w.Append(nil))
	})
	o.Close()
	var b bytes.Buffer
	if err := Collect(t.Context(), s, &b, Options{Now: time.Unix(0, 0)}); err != nil {
		t.Fatal(err)
	}
	for line := range bytes.Lines(b.Bytes()) {
		if bytes.HasPrefix(line, []byte(`{"kind":"schema"`)) {
			lines++
		}
		if err := in.Add(line); err != nil {
			t.Fatal(err)
		}
	}
	return in, lines
}

// The report names tables and partitions as the newest schema does. Dropped ones and damaged rows
// are left out.
func TestTablesAreNamed(t *testing.T) {
	const late = 1 << 60
	in, lines := schemaOf(t, "single-default", "/data", func(put putter) {
		put("DBs", "DB:1", 10, `{"id":1,"db_name":{"O":"mysql","L":"mysql"}}`)
		put("DBs", "DB:2", 10, `{"id":2,"db_name":{"O":"Shop","L":"shop"}}`)
		put("DBs", "DB:3", 10, `{"id":3,"db_name":{"O":"gone","L":"gone"}}`)
		put("DBs", "DB:3", 20, "")
		put("DB:1", "Table:4", 10, `{"id":4,"name":{"O":"user","L":"user"}}`)
		put("DB:2", "TID:80", 10, "4000")
		put("DB:2", "Table:80", 10, `{"id":80,"name":{"O":"Orders","L":"orders"}}`)
		long := fmt.Sprintf(`{"id":80,"name":{"O":"Sales","L":"sales"},"comment":"%0300d"}`, 0)
		put("DB:2", "Table:80", late, long)
		put("DB:2", "Table:81", 10, `{"id":81,"name":{"O":"t","L":"t"},
			"partition":{"enable":true,"definitions":[{"id":82,"name":{"O":"p0","L":"p0"}}]}}`)
		put("DB:2", "Table:83", 10, `{"id":83,"name":{"O":"dropped","L":"dropped"}}`)
		put("DB:2", "Table:83", 20, "")
		put("DB:2", "Table:84", 10, `{"id":84,`)
		put("DB:3", "Table:85", 10, `{"id":85,"name":{"O":"t","L":"t"}}`)
	})
	if lines != 1 || len(in.Tables) != 4 {
		t.Errorf("%d lines, tables %v", lines, in.Tables)
	}
	for id, want := range map[int64]string{4: "mysql.user", 80: "Shop.Sales", 81: "Shop.t",
		82: "Shop.t partition p0", 83: "table 83", 84: "table 84", 85: "table 85"} {
		if got := in.TableName(id); got != want {
			t.Errorf("table %d is called %q, expected %q", id, got, want)
		}
	}
}

// A line of the report stays short however many tables there are; a store without TiDB has none.
func TestManyTables(t *testing.T) {
	const n = 2*tablesPerLine + 1
	in, lines := schemaOf(t, "single-default", "/data", func(put putter) {
		put("DBs", "DB:2", 10, `{"id":2,"db_name":"d"}`)
		for id := range n {
			put("DB:2", fmt.Sprintf("Table:%d", id), 10,
				fmt.Sprintf(`{"id":%d,"name":"t%d"}`, id, id))
		}
	})
	if lines != 3 || len(in.Tables) != n {
		t.Errorf("%d tables in %d lines", len(in.Tables), lines)
	}
	in, lines = schemaOf(t, "single-default", "/data", func(putter) {})
	if lines != 0 || in.Tables != nil {
		t.Errorf("%d lines without TiDB", lines)
	}
}

// What a region that has moved away left behind names nothing.
func TestOnlyLiveRegionsNameTables(t *testing.T) {
	for dir, want := range map[string]int{"/store0": 0, "/store1": 1} {
		in, _ := schemaOf(t, "multi5-lost3", dir, func(put putter) {
			put("DBs", "DB:2", 10, `{"id":2,"db_name":"d"}`)
			put("DB:2", "Table:80", 10, `{"id":80,"name":"t"}`)
		})
		if len(in.Tables) != want {
			t.Errorf("%s: tables %v", dir, in.Tables)
		}
	}
}

// The loss check takes a missing table for a dropped one, unless the report says that it has
// skipped a row.
func TestDamagedSchemaIsPartial(t *testing.T) {
	const database, table = `{"id":2,"db_name":{"O":"d"}}`, `{"id":7,"name":{"O":"t"}}`
	for _, c := range []struct {
		name, database, table string
		partial               bool
	}{
		{"intact", database, table, false},
		{"dropped table", database, "", false},
		{"dropped database", "", "{", false},
		{"damaged table", database, "{", true},
		{"damaged database", "{", table, true},
	} {
		in, _ := schemaOf(t, "single-clean-stop", "/data", func(put putter) {
			put("DBs", "DB:2", 1<<60, c.database)
			put("DB:2", "Table:7", 1<<60, c.table)
		})
		if got := in.PartialSchemas[in.Stores[0].StoreID]; got != c.partial {
			t.Errorf("%s: partial = %v", c.name, got)
		}
	}
}

// A table gets its name even if one store has its definition, and another one its database.
func TestSplitSchemaIsJoined(t *testing.T) {
	s, err := scan.Open(fixtures.Disk(fixtures.Mem(t, "tidb-tables")), "/data", scan.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	read := func(store uint64, start, end []byte) *report.SchemaReport {
		var r scan.Region
		r.ID, r.State.Region.StartKey, r.State.Region.EndKey = 1, start, end
		out := &report.SchemaReport{StoreID: store}
		out.Partial, out.Split, err = ReadSchema(t.Context(), s, scan.FinderOf([]scan.Region{r}),
			func(t report.TableName) error {
				out.Tables = append(out.Tables, t)
				return nil
			})
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	var want report.Input
	want.AddSchema(read(1, nil, nil))
	if len(want.Tables) == 0 || len(want.SplitSchemas) != 0 {
		t.Fatalf("one region has %d tables; split: %v", len(want.Tables), want.SplitSchemas)
	}
	for _, user := range [][]byte{schemaKey("DB:2", ""), schemaKey("DBs", "DB:2")} {
		border := mvcc.EncodeBytes(nil, user)
		parts := []*report.SchemaReport{read(1, nil, border), read(2, border, nil)}
		for first := range parts {
			var got report.Input
			got.AddSchema(parts[first])
			got.AddSchema(parts[1-first])
			if !reflect.DeepEqual(got.Tables, want.Tables) || len(got.SplitSchemas) != 2 {
				t.Errorf("split at %q, part %d first: %d of %d tables; split: %v", user, first,
					len(got.Tables), len(want.Tables), got.SplitSchemas)
			}
		}
	}
}
