package export

import (
	"encoding/binary"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/shop"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// put is a version of a key; a nil value deletes the key.
type put struct {
	key, value []byte
	at         mvcc.TS
}

func metaKey(name, field string) []byte {
	key := binary.BigEndian.AppendUint64(mvcc.EncodeBytes([]byte("m"), []byte(name)), 'h')
	return mvcc.EncodeBytes(key, []byte(field))
}

func handleKey(table, handle int64) []byte {
	lower, _ := tidb.RowRange(table)
	return binary.BigEndian.AppendUint64(lower, uint64(handle)^1<<63)
}

// row encodes a row of format 2 from ids and values. A nil value is NULL.
func row(cells ...any) []byte {
	var ids, nulls, ends, data []byte
	for i := 0; i < len(cells); i += 2 {
		id := byte(cells[i].(int))
		switch v := cells[i+1].(type) {
		case nil:
			nulls = append(nulls, id)
			continue
		case string:
			data = append(data, v...)
		case int:
			data = binary.LittleEndian.AppendUint64(data, uint64(v))
		}
		ids, ends = append(ids, id), binary.LittleEndian.AppendUint16(ends, uint16(len(data)))
	}
	b := []byte{0x80, 0}
	b = binary.LittleEndian.AppendUint16(b, uint16(len(ids)))
	b = binary.LittleEndian.AppendUint16(b, uint16(len(nulls)))
	return append(append(append(append(b, ids...), nulls...), ends...), data...)
}

// The types of columns.
const (
	keyType  = `{"Tp":8,"Flag":4099,"Flen":20,"Decimal":0,"Charset":"binary","Collate":"binary"}`
	intType  = `{"Tp":8,"Flag":0,"Flen":20,"Decimal":0,"Charset":"binary","Collate":"binary"}`
	textType = `{"Tp":15,"Flag":0,"Flen":40,"Decimal":0,"Charset":"utf8mb4","Collate":"utf8mb4_general_ci"}`
)

func column(id, offset int, name, typ, more string) string {
	return fmt.Sprintf(`{"id":%d,"offset":%d,"name":{"O":%q,"L":%q},"state":5,"version":2,`+
		`"type":%s%s}`, id, offset, name, name, typ, more)
}

// define makes a table of the database Audit whose key is the column id.
func define(id int64, name, columns, more string, at mvcc.TS) put {
	return put{metaKey("DB:50", fmt.Sprintf("Table:%d", id)), fmt.Appendf(nil,
		`{"id":%d,"name":{"O":%q,"L":%q},"charset":"utf8mb4","collate":"utf8mb4_general_ci","state":5,`+
			`"pk_is_handle":true,"version":5,"cols":[%s,%s]%s}`, id, name, name,
		column(1, 0, "id", keyType, ""), columns, more), at}
}

// storeWith is the shop with more keys.
func storeWith(t testing.TB, puts ...put) (*vfs.MemFS, *scan.Store) {
	t.Helper()
	mem := shop.Mem(t)
	puts = append(puts, put{metaKey("DBs", "DB:50"), []byte(`{"id":50,"db_name":{"O":"Audit",` +
		`"L":"audit"},"charset":"utf8mb4","collate":"utf8mb4_general_ci","state":5}`), shop.Begin})
	shop.Write(t, memfs.New(mem), "/data", func(_ *scan.Store, ov *rocks.Overlay) {
		for _, p := range puts {
			w := mvcc.Write{Type: mvcc.WritePut, StartTS: p.at - 1}
			switch {
			case p.value == nil:
				w.Type = mvcc.WriteDelete
			case len(p.value) < 256:
				w.ShortValue, w.HasShortValue = p.value, true
			default:
				must(t, ov.Add(scan.CFDefault, ikey.KindPut, mvcc.DataKey(p.key, p.at-1), p.value))
			}
			must(t, ov.Add(scan.CFWrite, ikey.KindPut, mvcc.DataKey(p.key, p.at), w.Append(nil)))
		}
	})
	s, err := scan.Open(memfs.New(mem), "/data", scan.Options{})
	must(t, err)
	t.Cleanup(func() { s.Close() })
	return mem, s
}

// tablesAt reads the named tables of the database Audit.
func tablesAt(t testing.TB, s *scan.Store, at mvcc.TS, names ...string) (*Cluster, []*Table) {
	t.Helper()
	c, err := openAt(t, at, s)
	must(t, err)
	all, unread, err := c.Tables(t.Context())
	must(t, err)
	if len(unread) > 0 {
		t.Fatal(unread)
	}
	var out []*Table
	for _, n := range names {
		for _, x := range all {
			if x.Name() == "Audit."+n {
				out = append(out, x)
			}
		}
	}
	if len(out) != len(names) {
		t.Fatalf("%d of the tables %q", len(out), names)
	}
	return c, out
}
