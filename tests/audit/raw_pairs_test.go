package audit

import (
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/scan"
)

// pair returns a raw pair of API V1.
func pair(key, value string) report.Record {
	return report.Record{CF: scan.CFDefault, Key: []byte("z" + key), Value: []byte(value)}
}

// A RawKV cluster of API V1 has one transactional key, as after one start of a TiDB. One replica
// has lost a raw pair.
func TestRawBesideATransaction(t *testing.T) {
	for _, beside := range []bool{false, true} {
		dir, stores := copies(t, "raw-v1")
		put(t, stores[1:], pair("pair", "v"))
		if beside {
			put(t, stores, version([]byte("mBootstrap"), end-1, end))
		}
		for _, command := range []string{"check", "recover -n"} {
			out, _ := run(t, dir, command+" s1 s2 s3")
			contains(t, out, "odd-replica", "nothing on store 1", "value 76 on stores 2, 3")
		}
		out, status := run(t, dir, "compare s1 s2 s3")
		contains(t, out, "store 1 differs from the majority in 1 key", "key 70616972")
		if status == 0 || strings.Contains(out, "not compared") {
			t.Errorf("beside a transaction: %t. compare ends with %d, or leaves out", beside, status)
		}

		put(t, stores[:1], pair("pair", "v"))
		contains(t, tool(t, dir, 0, "compare", "s1", "s2", "s3"), "0 different, 0 unclear")
	}
}

// The key of this raw pair begins like that of a table which the schema does not have.
func TestRawPairIsInNoDroppedTable(t *testing.T) {
	dir, stores := copies(t, "tidb-tables")
	put(t, stores[1:], pair(string(row(113, 0)), "v"))
	out, _ := run(t, dir, "compare s1 s2 s3")
	contains(t, out, "store 1 differs from the majority in 1 key")
	if out, _ := run(t, dir, "dump --at "+later+" s1 s2"); strings.Contains(out, "no majority") {
		t.Error("dump doubts its rows because of a raw pair, which it does not print")
	}
}

// Only one store has a transactional key, so the others count as stores of RawKV alone.
func TestTransactionOnOneStoreOfRawKV(t *testing.T) {
	dir, stores := copies(t, "raw-v1")
	put(t, stores[:1], version([]byte("mBootstrap"), end-1, end))
	out, _ := run(t, dir, "compare s1 s2 s3")
	contains(t, out, "store 1 differs from the majority in 1 key", "1 different")
}

// The majority lacks a raw pair beside a transaction, so the repair would delete its only replica.
func TestOnlyReplicaOfARawPair(t *testing.T) {
	dir, stores := copies(t, "raw-v1")
	put(t, stores, version([]byte("mBootstrap"), end-1, end))
	put(t, stores[:1], pair("pair", "v"))
	out, _ := run(t, dir, "recover -n s1 s2 s3")
	if strings.Contains(out, "Data loss: none") {
		t.Error("the preview names no loss")
	}
	contains(t, out, "1 row")
}
