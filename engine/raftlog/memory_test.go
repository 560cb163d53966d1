package raftlog

import (
	"runtime"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

func measureHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// A repair keeps its edit beside the plan, from the preview until the verification.
func TestMemoryOfAPlannedEdit(t *testing.T) {
	const regions, maxBytesEach = 50_000, 100
	e, _, err := Open(memfs.New(dataDir(tails()["clean"])), testData+"/raft-engine", Options{})
	must(t, err)
	before, b := measureHeap(), &Batch{}
	for id := range uint64(regions) {
		b.Clean(1000 + id)
		must(t, b.Put(1000+id, []byte(stateKey), []byte("a raft state")))
	}
	planned, err := PlanEdit(e, b, testTime)
	must(t, err)
	if each := (measureHeap() - before) / regions; each > maxBytesEach {
		t.Errorf("the edit keeps %d bytes for each region", each)
	}
	if got := planned.Summary().Regions; got != regions {
		t.Errorf("the edit changes %d regions", got)
	}
}
