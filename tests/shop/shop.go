// Package shop makes a store with a database of TiDB: the database shop with the table orders,
// which has a column of every type.
package shop

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// Times of the changes: two rows come at T1, 04:00 on 2026-11-21. Ten minutes later, at T2, one is
// changed, one is deleted, and one is new. An hour later, at T3, comes a damaged one.
const (
	Begin mvcc.TS = 470608773120000000
	T1    mvcc.TS = 470609716838400000
	T2    mvcc.TS = 470609874124800000
	T3    mvcc.TS = 470610817843200000
)

// Orders is the id of the table.
const Orders = 9000

// Cell is a column with one value as TiDB stores it in a row, and as SQL returns it.
type Cell struct {
	Name   string
	Type   tidb.FieldType
	stored []byte // nil: NULL
	Select string // how to select it; "": the column
	Want   string
}

func le(n int, u uint64) []byte { return binary.LittleEndian.AppendUint64(nil, u)[:n] }

func float(f float64) []byte {
	u := math.Float64bits(f)
	if f >= 0 {
		u ^= 1 << 63
	} else {
		u = ^u
	}
	return binary.BigEndian.AppendUint64(nil, u)
}

// packed is a date and time as TiDB packs it.
func packed(year, month, day, hour, minute, second, micro uint64) []byte {
	return le(8, (((year*13+month)<<5|day)<<17|hour<<12|minute<<6|second)<<24|micro)
}

const awkward = "it's \"quoted\" \\ back\nline\r\ttab \x1a % ü 漢字 🙂"

// Cells has a value of every type.
var Cells = []Cell{
	{"tiny", tidb.FieldType{Tp: 1, Flen: 4}, le(1, 251), "", "-5"},
	{"utiny", tidb.FieldType{Tp: 1, Flen: 3, Flag: 32}, le(1, 200), "", "200"},
	{"small", tidb.FieldType{Tp: 2, Flen: 6}, le(2, 0x8000), "", "-32768"},
	{"medium", tidb.FieldType{Tp: 9, Flen: 9}, le(4, 8388607), "", "8388607"},
	{"plain", tidb.FieldType{Tp: 3, Flen: 11}, le(4, 70000), "", "70000"},
	{"big", tidb.FieldType{Tp: 8, Flen: 20}, le(8, 1<<63), "", "-9223372036854775808"},
	{"ubig", tidb.FieldType{Tp: 8, Flen: 20, Flag: 32}, le(8, math.MaxUint64), "",
		"18446744073709551615"},
	{"single", tidb.FieldType{Tp: 4, Flen: 12, Decimal: -1}, float(float64(float32(11.99))), "",
		"11.99"},
	{"dbl", tidb.FieldType{Tp: 5, Flen: 22, Decimal: -1}, float(-1.25e100), "", "-1.25e100"},
	{"dec", tidb.FieldType{Tp: 246, Flen: 10, Decimal: 4}, []byte{6, 4, 0x8b, 0x26, 0xac}, "",
		"11.9900"},
	{"day", tidb.FieldType{Tp: 10, Flen: 10}, packed(2020, 2, 29, 0, 0, 0, 0), "", "2020-02-29"},
	{"moment", tidb.FieldType{Tp: 12, Flen: 23, Decimal: 3},
		packed(1999, 12, 31, 23, 59, 58, 123000), "", "1999-12-31 23:59:58.123"},
	{"stamp", tidb.FieldType{Tp: 7, Flen: 19}, packed(2026, 2, 3, 4, 5, 6, 0), "",
		"2026-02-03 04:05:06"},
	{"span", tidb.FieldType{Tp: 11, Flen: 13, Decimal: 2},
		le(8, math.MaxUint64-((100*3600+61)*1e9+25e7)+1), "", "-100:01:01.25"},
	{"yr", tidb.FieldType{Tp: 13, Flen: 4, Flag: 32}, le(2, 2024), "", "2024"},
	{"chr", tidb.FieldType{Tp: 254, Flen: 8}, []byte("a b"), "hex(chr)", "612062"},
	{"str", tidb.FieldType{Tp: 15, Flen: 99}, []byte(awkward), "hex(str)",
		fmt.Sprintf("%X", awkward)},
	{"bin", tidb.FieldType{Tp: 254, Flen: 4, Charset: "binary"}, []byte{0, 39}, "hex(bin)",
		"00270000"},
	{"vbin", tidb.FieldType{Tp: 15, Flen: 9, Charset: "binary"}, []byte{255, 0, 92, 10},
		"hex(vbin)", "FF005C0A"},
	{"txt", tidb.FieldType{Tp: 252, Flen: 65535}, []byte{}, "hex(txt)", ""},
	{"blb", tidb.FieldType{Tp: 251, Flen: -1, Charset: "binary"}, []byte{0, 1, 2, '\''}, "hex(blb)",
		"00010227"},
	{"enm", tidb.FieldType{Tp: 247, Elems: []string{"a", "it's"}}, le(1, 2), "", "it's"},
	{"st", tidb.FieldType{Tp: 248, Elems: []string{"x", "y", "z"}}, le(1, 5), "", "x,z"},
	{"bt", tidb.FieldType{Tp: 16, Flen: 10}, le(2, 0x2A5), "hex(bt)", "2A5"},
	{"js", tidb.FieldType{Tp: 245, Flen: -1}, jsonValue, "json_value(js, '$.a')", "b\"\\"},
	// TiDB stores UTF-8 in columns of all character sets, and any bytes in those of latin1.
	{"gb", tidb.FieldType{Tp: 15, Flen: 9, Charset: "gbk", Collate: "gbk_bin"}, []byte("漢字"),
		"convert(gb using utf8mb4)", "漢字"},
	{"lat", tidb.FieldType{Tp: 15, Flen: 9, Charset: "latin1", Collate: "latin1_bin"},
		[]byte("ü"), "hex(lat)", "FC"},
	{"odd", tidb.FieldType{Tp: 15, Flen: 9, Charset: "latin1", Collate: "latin1_bin"},
		[]byte("'\xff"), "hex(odd)", "27FF"},
	{"none", tidb.FieldType{Tp: 3, Flen: 11}, nil, "", "NULL"},
}

// jsonValue is {"a": "b\"\\"}.
var jsonValue = []byte{1, 1, 0, 0, 0, 24, 0, 0, 0, 19, 0, 0, 0, 1, 0, 12, 20, 0, 0, 0, 'a', 3, 'b',
	'"', '\\'}

// row encodes the cells as a row of format 2. Column i has the id i+2.
func row(cells []Cell) []byte {
	var ids, nulls, ends, data []byte
	for i, c := range cells {
		if c.stored == nil {
			nulls = append(nulls, byte(i+2))
			continue
		}
		data = append(data, c.stored...)
		ids, ends = append(ids, byte(i+2)), append(ends, le(2, uint64(len(data)))...)
	}
	b := append([]byte{0x80, 0}, le(2, uint64(len(ids)))...)
	b = append(b, le(2, uint64(len(nulls)))...)
	return append(append(append(append(b, ids...), nulls...), ends...), data...)
}

// schema is the TableInfo of the table. Its first column is the key, and its last one was added
// later.
func schema(t testing.TB) []byte {
	type column map[string]any
	cols := []column{{"id": 1, "name": "id", "state": 5,
		"type": tidb.FieldType{Tp: 8, Flen: 20, Flag: 3 | 512}}}
	for i, c := range Cells {
		if c.Type.Charset == "" {
			c.Type.Charset, c.Type.Collate = "utf8mb4", "utf8mb4_bin"
		}
		cols = append(cols, column{"id": i + 2, "name": c.Name, "state": 5, "type": c.Type})
	}
	cols = append(cols, column{"id": len(Cells) + 2, "name": "later", "state": 5,
		"type": tidb.FieldType{Tp: 3, Flen: 11, Flag: 1}, "origin_default": "7", "default": "7"})
	b, err := json.Marshal(map[string]any{"id": Orders, "name": "orders", "state": 5,
		"pk_is_handle": true, "charset": "utf8mb4", "collate": "utf8mb4_bin", "cols": cols,
		"comment": "it's \\ a test"})
	must(t, err)
	return b
}

const items = `{"id":9100,"name":"items","state":5,"is_common_handle":true,
	"charset":"utf8mb4","collate":"utf8mb4_bin","cols":[
	{"id":50,"name":"sku","state":5,"type":{"Tp":15,"Flag":3,"Flen":20,"Charset":"utf8mb4"}},
	{"id":51,"name":"n","state":5,"type":{"Tp":3,"Flag":3,"Flen":11}},
	{"id":52,"name":"twice","state":5,"generated_expr_string":"` + "`n`" + ` * 2",
		"type":{"Tp":3,"Flen":11}}],
	"index_info":[{"idx_name":"PRIMARY","is_primary":true,"is_unique":true,"state":5,"idx_cols":[
		{"name":"sku","offset":0,"length":-1},{"name":"n","offset":1,"length":-1}]}],
	"policy_ref_info":{"id":1,"name":{"O":"East","L":"east"}},
	"partition":{"type":2,"enable":true,"num":2,"expr":"` + "`n`" + `","definitions":[
		{"id":9101,"name":"p0"},{"id":9102,"name":"p1"}]}}`

const view = `{"id":9200,"name":"both","state":5,"cols":[{"id":1,"name":"a","state":5}],
	"view":{"view_select":"SELECT ` + "`twice` FROM `Shop`.`items`" + `","view_security":1}}`

const sequence = `{"id":9300,"name":"tickets","state":5,"sequence":{"sequence_start":1,
	"sequence_cache":true,"sequence_min_value":1,"sequence_max_value":9223372036854775806,
	"sequence_increment":1,"sequence_cache_value":1000}}`

// statistics is mysql.stats_meta, in which TiDB counts the rows of tables.
const statistics = `{"id":20,"name":"stats_meta","state":5,"cols":[
	{"id":2,"name":"table_id","state":5,"type":{"Tp":8,"Flag":1}},
	{"id":3,"name":"count","state":5,"type":{"Tp":8,"Flag":33}}]}`

// variables is mysql.tidb, in which TiDB saves the GC safe point.
const variables = `{"id":21,"name":"tidb","state":5,"cols":[
	{"id":2,"name":"VARIABLE_NAME","state":5,"type":{"Tp":15,"Charset":"utf8mb4"}},
	{"id":3,"name":"VARIABLE_VALUE","state":5,"type":{"Tp":15,"Charset":"utf8mb4"}}]}`

// Counted is how many rows the statistics count in orders.
const Counted = 1234

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

type writer struct {
	t  testing.TB
	ov *rocks.Overlay
}

func (w *writer) write(key, value []byte, at mvcc.TS) { AddVersion(w.t, w.ov, key, value, at) }

// AddVersion adds a version of a key; nil deletes it. Its transaction has begun just before.
func AddVersion(t testing.TB, ov *rocks.Overlay, key, value []byte, at mvcc.TS) {
	rec := mvcc.Write{Type: mvcc.WritePut, StartTS: at - 1}
	switch {
	case value == nil:
		rec.Type = mvcc.WriteDelete
	case len(value) < 256:
		rec.ShortValue, rec.HasShortValue = value, true
	default:
		must(t, ov.Add(scan.CFDefault, ikey.KindPut, mvcc.DataKey(key, at-1), value))
	}
	must(t, ov.Add(scan.CFWrite, ikey.KindPut, mvcc.DataKey(key, at), rec.Append(nil)))
}

// SchemaKey returns the key of a field in a hash of the schema.
func SchemaKey(name, field string) []byte {
	key := binary.BigEndian.AppendUint64(mvcc.EncodeBytes([]byte("m"), []byte(name)), 'h')
	return mvcc.EncodeBytes(key, []byte(field))
}

func rowKey(table, handle int64) []byte {
	lower, _ := tidb.RowRange(table)
	return binary.BigEndian.AppendUint64(lower, uint64(handle)^1<<63)
}

func itemKey(partition int64, n uint64) []byte {
	lower, _ := tidb.RowRange(partition)
	key := append(mvcc.EncodeBytes(append(lower, 1), []byte("sku")), 3)
	return binary.BigEndian.AppendUint64(key, n^1<<63)
}

// Fixture is a store without the database.
const Fixture = "single-clean-stop"

// Mem unpacks a store that TiKV has written, and adds the database. The directory is /data.
func Mem(t testing.TB) *vfs.MemFS {
	t.Helper()
	mem := fixtures.Mem(t, Fixture)
	Add(t, mem)
	return mem
}

// Write changes records of a stopped store, as no log entry does.
func Write(t testing.TB, fs fsys.FS, dir string, change func(*scan.Store, *rocks.Overlay)) {
	t.Helper()
	s, err := scan.Open(fs, dir, scan.Options{Mode: fsys.LockExclusive})
	must(t, err)
	defer s.Close()
	ov := s.DB.NewOverlay()
	change(s, ov)
	ov.Close()
	save(t, s)
}

// ChangeRow changes the last byte of the first row in a store.
func ChangeRow(t testing.TB, fs fsys.FS, dir string) {
	t.Helper()
	Write(t, fs, dir, func(s *scan.Store, ov *rocks.Overlay) {
		in, err := s.DB.CF(scan.CFWrite).NewStream([]byte("zt"), []byte("zu"), nil)
		must(t, err)
		defer in.Close()
		for ok := in.First(); ok; ok = in.Next() {
			w, err := mvcc.ParseWrite(bytes.Clone(in.Value()))
			must(t, err)
			if w.Type == mvcc.WritePut && len(w.ShortValue) > 0 {
				w.ShortValue[len(w.ShortValue)-1] ^= 1
				must(t, ov.Add(scan.CFWrite, ikey.KindPut, bytes.Clone(in.User()), w.Append(nil)))
				return
			}
		}
		t.Fatalf("%s has no row with a short value", dir)
	})
}

// Add adds the database to the store in /data.
func Add(t testing.TB, mem *vfs.MemFS) {
	t.Helper()
	Write(t, memfs.New(mem), "/data", func(_ *scan.Store, ov *rocks.Overlay) {
		addTo(&writer{t, ov})
	})
}

func addTo(w *writer) {
	t := w.t
	w.write(SchemaKey("DBs", "DB:2"), []byte(`{"id":2,"db_name":{"O":"Shop","L":"shop"},
		"charset":"utf8mb4","collate":"utf8mb4_bin","state":5}`), Begin)
	w.write(SchemaKey("DB:2", "Table:9000"), schema(t), Begin)
	w.write(SchemaKey("DB:2", "TID:9000"), []byte("5000"), Begin)
	// The key of items has its columns, and its rows are stored under the ids of the partitions.
	w.write(SchemaKey("DB:2", "Table:9100"), []byte(items), Begin+1000)
	for _, n := range []uint64{4, 7} {
		w.write(itemKey(9101+int64(n%2), n), row(nil), T1)
	}
	w.write(SchemaKey("DB:2", "Table:9200"), []byte(view), Begin)
	w.write(SchemaKey("DB:2", "Table:9300"), []byte(sequence), Begin)
	w.write(SchemaKey("DB:2", "SID:9300"), []byte("3000"), Begin)
	w.write(SchemaKey("Policies", "Policy:1"), []byte("\x00"+`{"id":1,"name":{"O":"East",
		"L":"east"},"state":5,"primary_region":"east","regions":"east,west"}`), Begin)
	w.write(SchemaKey("DBs", "DB:1"), []byte(`{"id":1,"db_name":"mysql","state":5}`), Begin)
	w.write(SchemaKey("DB:1", "Table:20"), []byte(statistics), Begin)
	w.write(rowKey(20, 1), row([]Cell{{stored: le(8, Orders)}, {stored: le(2, Counted)}}), Begin)
	w.write(SchemaKey("DB:1", "Table:21"), []byte(variables), Begin)
	w.write(rowKey(21, 1), row([]Cell{{stored: []byte("tikv_gc_safe_point")},
		{stored: []byte("20261121-11:00:00.000 +0800")}}), T3) // that is Begin
	w.dropped()
	w.keyspace()
	w.write(rowKey(Orders, 1), row(Cells), T1)
	w.write(rowKey(Orders, -7), row(Cells), T1)
	less := append([]Cell(nil), Cells...)
	less[4].stored = le(4, 5)
	w.write(rowKey(Orders, 1), row(less), T2)
	w.write(rowKey(Orders, -7), nil, T2)
	w.write(rowKey(Orders, 8), row(Cells), T2)
	w.write(rowKey(Orders, 9), []byte{0x80, 0, 9}, T3)
}

// dropped adds rows that belong to no table any more. Garbage collection has not come yet.
func (w *writer) dropped() {
	// Of the table old, only the list of finished changes knows.
	gone := bytes.ReplaceAll(schema(w.t), []byte(`"orders"`), []byte(`"old"`))
	w.write(SchemaKey("DDLJobHistory", "\x00\x00\x00\x00\x00\x00\x00\x47"), fmt.Appendf(nil,
		`{"id":71,"type":4,"schema_id":2,"schema_name":"Shop","table_id":8000,
		"binlog":{"TableInfo":%s}}`, gone), Begin)
	w.write(rowKey(8000, 5), row(Cells), Begin)
	// DROP DATABASE leaves no change for each table.
	db, table := SchemaKey("DBs", "DB:3"), SchemaKey("DB:3", "Table:8100")
	w.write(db, []byte(`{"id":3,"db_name":"Gone","state":5}`), Begin)
	w.write(table, []byte(`{"id":8100,"name":"things","state":5,"cols":[{"id":2,"name":"a",
		"state":5,"type":{"Tp":3,"Flen":11}}]}`), Begin)
	w.write(db, nil, T1)
	w.write(table, nil, T1)
	w.write(rowKey(8100, 1), row([]Cell{{stored: le(1, 11)}}), Begin)
	// TRUNCATE PARTITION gives the partition another id.
	w.write(SchemaKey("DB:2", "Table:9100"), bytes.ReplaceAll([]byte(items), []byte("9102"),
		[]byte("9103")), Begin)
	w.write(itemKey(9103, 3), row(nil), Begin)
}

// Keyspace has a table orders of its own, with one row.
const Keyspace = 5

func (w *writer) keyspace() {
	in := func(user []byte) []byte { return append(mvcc.KeyspacePrefix(Keyspace), user...) }
	w.write(in(SchemaKey("DBs", "DB:2")), []byte(`{"id":2,"db_name":"Space","state":5}`), Begin)
	w.write(in(SchemaKey("DB:2", "Table:9000")), schema(w.t), Begin)
	w.write(in(rowKey(Orders, 3)), row(Cells), T1)
}

// save writes the view of a store to its files.
func save(t testing.TB, s *scan.Store) {
	t.Helper()
	now := time.Unix(1_800_000_000, 0)
	raft, err := raftlog.PlanEdit(s.Raft, &raftlog.Batch{}, now)
	must(t, err)
	c := &commit.Change{Store: s, Effect: rewrite.NewEffect(), Records: &rocks.Run{}, Raft: raft,
		SSTs: rewrite.KeepAll(s, rewrite.Options{T: mvcc.MaxTS, Now: now})}
	r, err := commit.NewRecord(s, "shop", "test", nil, now)
	must(t, err)
	r.RepairID = "shop"
	quiet := func(string, ...any) {}
	tx, err := c.Begin(&r, &r)
	must(t, err)
	_, err = c.Commit(t.Context(), tx, quiet)
	must(t, err)
	must(t, tx.Finish(nil))
}
