package main

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"

	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// Two leaders have committed an entry at one index. The rows are equal, because neither writes.
func TestCompareCountsDifferentCommittedEntries(t *testing.T) {
	w := newPower3(t)
	const compare = "compare --region 8" + threeStores
	commit := func(dir string, term uint64) {
		w.must(many.AppendEntry(memfs.New(w.mem), dir, 8,
			func(raftstate.Region) eraftpb.Entry { return eraftpb.Entry{Term: term} }))
	}
	w.run(0, compare, "0 different")
	commit("/store0", 50)
	commit("/store1", 50)
	w.run(0, compare, "0 different")
	commit("/store2", 49)
	w.run(1, compare, "committed different log entries", "1 different")
	commit("/store0", 50)
	w.run(0, "apply-tail --yes --regions 8 /store0")
	w.run(1, compare, "its committed log entry 12 differs", "1 different")
	w.run(1, compare+" --json", `"verdict": "differs"`, `"different_logs": true`)
}
