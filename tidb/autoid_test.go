package tidb

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"testing"
)

func TestAutoIDsFindTheNumbersAboveTheCounter(t *testing.T) {
	const signed, unsigned, primary = 512, 512 | 32, 2
	cols := func(flag int) string {
		return fmt.Sprintf(`"cols":[{"state":5,"type":{"Tp":15}},{"state":5,"type":{"Tp":8,"Flag":%d}}]`,
			flag)
	}
	index := func(column int, more string) string {
		return fmt.Sprintf(`,"index_info":[{"id":3,"state":5,"idx_cols":[{"offset":%d}]%s}]`, column,
			more)
	}
	const rows, entries, flip = "_r", "_i\x80\x00\x00\x00\x00\x00\x00\x03", 1 << 63
	const common, handle = `,"is_common_handle":true`, `,"pk_is_handle":true`
	for _, c := range []struct {
		what, table  string
		use, counter string
		prefix       string // of the number in a key
		inverted     uint64
		// The counter is 100. above has numbers as rows have them, and their parts of the counter.
		below []uint64
		above map[uint64]uint64
	}{
		{"hidden number", `"id":7`, RowID, "TID", rows, flip, []uint64{100, math.MaxUint64},
			map[uint64]uint64{101: 101, math.MaxInt64: math.MaxInt64}},
		{"fewer shards than before", `"ShardRowIDBits":2,"max_shard_row_id_bits":4`, RowID, "TID", rows,
			flip, []uint64{15<<59 | 100}, map[uint64]uint64{101: 101, 15<<59 | 102: 102}},
		{"signed handle", cols(signed|primary) + handle, AutoIncrement, "TID", rows, flip,
			[]uint64{100, flip + 5}, map[uint64]uint64{101: 101}},
		{"unsigned handle", cols(unsigned|primary) + handle, AutoIncrement, "TID", rows, flip,
			[]uint64{0, 100}, map[uint64]uint64{101: 101, flip: flip, flip + 5: flip + 5}},
		{"no cache", cols(signed|primary) + handle + `,"version":5,"auto_id_cache":1`, AutoIncrement,
			"IID", rows, flip, []uint64{100}, map[uint64]uint64{101: 101}},
		{"no cache in an old table", cols(signed|primary) + handle +
			`,"version":4,"auto_id_cache":1`,
			AutoIncrement, "TID", rows, flip, []uint64{100}, map[uint64]uint64{101: 101}},
		{"index", cols(signed) + common + index(1, ""), AutoIncrement, "TID", entries + "\x03",
			flip, []uint64{100, flip + 5}, map[uint64]uint64{101: 101}},
		{"clustered", cols(unsigned) + common + index(1, `,"is_primary":true`), AutoIncrement,
			"TID", rows + "\x04", 0, []uint64{100},
			map[uint64]uint64{101: 101, flip + 5: flip + 5}},
		{"random", cols(primary) + handle + `,"auto_random_bits":5`, AutoRandom, "TARID", rows, flip,
			[]uint64{31<<58 | 100, flip | 101}, map[uint64]uint64{31<<58 | 101: 101}},
		{"random and unsigned", cols(32|primary) + handle + `,"auto_random_bits":5`, AutoRandom,
			"TARID", rows, flip, []uint64{31<<59 | 100},
			map[uint64]uint64{31<<59 | 1<<58: 1 << 58}},
		{"random in 54 bits", cols(primary) + handle + `,"auto_random_bits":3,` +
			`"auto_random_range_bits":54`, AutoRandom, "TARID", rows, flip, []uint64{7<<50 | 100},
			map[uint64]uint64{7<<50 | 101: 101}},
	} {
		info, err := ParseTableInfo([]byte("{" + c.table + "}"))
		if err != nil {
			t.Fatal(c.what, err)
		}
		ids := info.AutoIDs()
		if len(ids) != 1 || ids[0].Use != c.use || ids[0].Counter != c.counter || ids[0].Unordered {
			t.Errorf("%s: %+v", c.what, ids)
			continue
		}
		find := func(n uint64) uint64 {
			key := append(binary.BigEndian.AppendUint64([]byte("t"), 7^flip), c.prefix...)
			key = append(binary.BigEndian.AppendUint64(key, n^c.inverted), "\x01more"...)
			if !slices.ContainsFunc(ids[0].Above(7, 100), func(r [2][]byte) bool {
				return bytes.Compare(r[0], key) <= 0 && bytes.Compare(key, r[1]) < 0
			}) {
				return 0
			}
			return ids[0].Of(key)
		}
		for _, n := range c.below {
			c.above[n] = 0
		}
		for n, want := range c.above {
			if got := find(n); got != want {
				t.Errorf("%s: found %d for %#x, want %d", c.what, got, n, want)
			}
		}
	}

	info, _ := ParseTableInfo([]byte("{" + cols(signed) + common + index(0, `,"is_primary":true`) + "}"))
	if ids := info.AutoIDs(); len(ids) != 1 || !ids[0].Unordered {
		t.Errorf("a key of text, and no index: %+v", ids)
	}
}

func TestRaiseKeepsNamesText(t *testing.T) {
	for _, c := range []struct {
		id          AutoID
		table, want string
	}{
		{AutoID{Use: RowID}, "a`; DROP", "ALTER TABLE `d`.`a``; DROP` AUTO_INCREMENT = 8;"},
		{AutoID{Use: AutoIncrement, Apart: true}, "表", "ALTER TABLE `d`.`表` AUTO_INCREMENT = 8;"},
		{AutoID{Use: AutoRandom}, "t", "ALTER TABLE `d`.`t` AUTO_RANDOM_BASE = 8;"},
		{AutoID{Use: RowID, Apart: true}, "t", "SET tidb_opt_write_row_id = ON; BEGIN; " +
			"INSERT IGNORE INTO `d`.`t` (_tidb_rowid) VALUES (8); ROLLBACK;"},
		{AutoID{Use: RowID}, "a\nb", fmt.Sprintf("SET @s = CONVERT(x'%X' USING utf8mb4); "+
			"PREPARE s FROM @s; EXECUTE s;", "ALTER TABLE `d`.`a\nb` AUTO_INCREMENT = 8")},
	} {
		if got := c.id.Raise("d", c.table, 8); got != c.want {
			t.Errorf("%s\nwant %s", got, c.want)
		}
		parses(t, c.want)
	}
}

func TestMaxIsThatOfTheColumn(t *testing.T) {
	for kind, signedMax := range map[byte]uint64{typeTiny: math.MaxInt8, typeShort: math.MaxInt16,
		typeInt24: 1<<23 - 1, typeLong: math.MaxInt32, typeLonglong: math.MaxInt64} {
		for sign, want := range map[int]uint64{0: signedMax, 32: 2*signedMax + 1} {
			info, err := ParseTableInfo(fmt.Appendf(nil,
				`{"pk_is_handle":true,"cols":[{"state":5,"type":{"Tp":%d,"Flag":%d}}]}`, kind,
				512|2|sign))
			if err != nil {
				t.Fatal(err)
			}
			a := info.AutoIDs()[0]
			ranges := a.Above(7, want-1)
			if a.Max() != want || len(ranges) != 1 || a.Above(7, want) != nil {
				t.Fatalf("type %d, flag %d: Max is %d, want %d", kind, sign, a.Max(), want)
			}
			first, end := ranges[0][0], ranges[0][1]
			if a.Of(first) != want || !bytes.Equal(a.FirstKey(end), first) {
				t.Errorf("type %d, flag %d: %X to %X", kind, sign, first, end)
			}
		}
	}
}
