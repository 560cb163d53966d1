package tidb

import (
	"encoding/hex"
	"strings"
	"testing"
)

// Each form of an index entry leads to its row.
func TestRowOfEntry(t *testing.T) {
	const table, partition, five = "8000000000000007", "8000000000000009", "8000000000000005"
	const plainFive, common = "0000000000000005", "03" + five + "00"
	const restored = "80000100000002010041"
	decode := func(s string) []byte {
		b, _ := hex.DecodeString(strings.ReplaceAll(s, " ", ""))
		return b
	}
	for _, c := range []struct{ name, keyEnd, value, id, handle string }{
		{"not unique", "03" + five, "30", table, five},
		{"not unique, collation", "03" + five, "00" + restored, table, five},
		{"not unique, global", "03" + five, "00 7e" + partition, partition, five},
		{"unique", "", plainFive, table, five},
		{"unique, collation", "", "08" + restored + plainFive, table, five},
		{"unique, global", "", "08 7e" + partition + plainFive, partition, five},
		{"clustered", common, "00 7d01", table, common},
		{"clustered, unique", "", "00 7d01 7f000a" + common + restored, table, common},
		{"clustered, global", "", "00 7d01 7f000a" + common + "7e" + partition, partition, common},
	} {
		info := &TableInfo{IsCommonHandle: c.handle == common}
		got, err := info.rowOfEntry(decode(table), decode(c.keyEnd), decode(c.value))
		if err != nil || hex.EncodeToString(got) != "74"+c.id+"5f72"+c.handle {
			t.Errorf("%s: %x, %v", c.name, got, err)
		}
	}
}

func FuzzIndexEntry(f *testing.F) {
	info, err := ParseTableInfo([]byte(`{"cols":[{"name":"g","state":5,"type":{"Tp":10},
		"generated_expr_string":"1"}],"index_info":[{"state":5,"idx_cols":[{"length":-1}]}]}`))
	if err != nil {
		f.Fatal(err)
	}
	probe := NewProbe(info)
	f.Add(append(indexPrefix(7, 1), 0), []byte("\x00\x7d\x01\x7f\x00\x09\x0312345678"))
	f.Fuzz(func(t *testing.T, key, value []byte) {
		row, conditions, err := probe.ReadEntry(probe.Indexes[0], key, value)
		if err == nil && (len(row) < rowPrefixLen || len(conditions) != 1) {
			t.Errorf("%x, %q", row, conditions)
		}
	})
}
