package main

import (
	"encoding/binary"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/records"
)

// This file has the keys and records of TiDB for genoutage.go.

// firstTable is the id of the first table of the database shop.
const firstTable = 100

func tableRow(table, handle int) []byte {
	const sign = 1 << 63
	key := append(binary.BigEndian.AppendUint64([]byte("t"), sign|uint64(table)), "_r"...)
	return binary.BigEndian.AppendUint64(key, sign|uint64(handle))
}

// commitRow returns the records of a committed version.
func commitRow(key []byte, at mvcc.TS, value []byte) writes {
	w := mvcc.Write{Type: mvcc.WritePut, StartTS: at - 1}
	const longestShortValue = 255
	if len(value) <= longestShortValue {
		w.HasShortValue, w.ShortValue = true, value
		return writes{put(scan.CFWrite, mvcc.DataKey(key, at), w.Append(nil))}
	}
	return writes{put(scan.CFDefault, mvcc.DataKey(key, at-1), value),
		put(scan.CFWrite, mvcc.DataKey(key, at), w.Append(nil))}
}

// prewriteRow returns the lock of a transaction that writes a short value.
func prewriteRow(key, primary []byte, start mvcc.TS) writes {
	lock := mvcc.Lock{Type: mvcc.LockPut, Primary: primary, StartTS: start, TTL: 20_000,
		HasShortValue: true, ShortValue: shortValue()}
	return writes{put(scan.CFLock, mvcc.LockKey(key), records.Lock(lock))}
}

func shortValue() []byte { return []byte("value") }

// randomValues returns a source of values that cannot be compressed. Equal seeds give equal values.
func randomValues(seed uint64, size int) func() []byte {
	var key [32]byte
	binary.LittleEndian.PutUint64(key[:], seed)
	rng := rand.NewChaCha8(key)
	return func() []byte {
		value := make([]byte, size)
		_, _ = rng.Read(value) // it has no end
		return value
	}
}

// oldSchema yields the database shop, with some tables of ten columns.
func oldSchema(tables int) iter.Seq[writes] {
	return schemaOf(tables, "", slices.Repeat([]string{`{"Tp":8}`}, 10))
}

// schemaOf yields the database shop, with some equal tables. types has those of their columns, and
// fields has further fields of their definitions, each with a comma. Both are JSON.
func schemaOf(tables int, fields string, types []string) iter.Seq[writes] {
	field := func(hash, field, value string) writes {
		key := binary.BigEndian.AppendUint64(mvcc.EncodeBytes([]byte("m"), []byte(hash)), 'h')
		return commitRow(mvcc.EncodeBytes(key, []byte(field)), longAgo, []byte(value))
	}
	var columns []string
	for i, columnType := range types {
		columns = append(columns, fmt.Sprintf(`{"id":%d,"name":{"O":"c%d","L":"c%[2]d"},`+
			`"offset":%[2]d,"state":5,"type":%s}`, i+1, i, columnType))
	}
	return func(yield func(writes) bool) {
		more := yield(field("DBs", "DB:1", `{"id":1,"db_name":{"O":"shop","L":"shop"},"state":5}`))
		for id := firstTable; more && id < firstTable+tables; id++ {
			definition := fmt.Sprintf(`{"id":%d,"name":{"O":"t%[1]d","L":"t%[1]d"},"state":5,`+
				`%s"cols":[%s]}`, id, fields, strings.Join(columns, ","))
			more = yield(slices.Concat(field("DB:1", fmt.Sprint("Table:", id), definition),
				field("DB:1", fmt.Sprint("TID:", id), fmt.Sprint(1<<50))))
		}
	}
}

// layout places the rows of a cluster: each region but that of the schema has a table of its own,
// or else all share one table.
type layout struct {
	regions   int
	ownTables bool
}

// row returns the key of a row in the nth region after that of the schema.
func (l layout) row(n, handle int) []byte {
	if l.ownTables {
		return tableRow(firstTable+n, handle)
	}
	return tableRow(firstTable, n<<24+handle)
}

// split returns all regions. The first is that of the schema.
func (l layout) split(peers int) []*loggedRegion {
	var borders [][]byte
	for n := range l.regions {
		borders = append(borders, l.row(n, 0))
	}
	return splitAt(borders, peers)
}

// oldRows yields the schema, and some rows in each region. values returns the source of their
// values.
func (l layout) oldRows(rows int, values func() func() []byte) iter.Seq[writes] {
	tables := 1
	if l.ownTables {
		tables = l.regions
	}
	return func(yield func(writes) bool) {
		for w := range oldSchema(tables) {
			if !yield(w) {
				return
			}
		}
		value := values()
		for i := range l.regions * rows {
			if !yield(commitRow(l.row(i/rows, i%rows), longAgo, value())) {
				return
			}
		}
	}
}

// keepBusy gives the regions from first to before end two commits a second, in the last 30 seconds.
func (l layout) keepBusy(regions []*loggedRegion, first, end int) {
	const commits, firstHandle = 60, 1 << 23
	for n := first; n < end; n++ {
		for i := range commits + 1 {
			at := ago(time.Duration(commits-i) * time.Second / 2)
			regions[1+n].append(at, commitRow(l.row(n, firstHandle+i), at, shortValue()))
		}
	}
}
