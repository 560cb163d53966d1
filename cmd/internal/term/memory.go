package term

import (
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// watchCode starts keepReleasingCode once in a process.
var watchCode sync.Once

// keepReleasingCode drops the pages of code that earlier phases have used. Together, they take more
// than half of a small --memory. The program maps no other file, so no mapping changes meanwhile.
func keepReleasingCode() {
	for range time.Tick(time.Second) {
		fsys.ReleaseCode()
	}
}

// watchMemory starts growMemoryLimit once in a process.
var watchMemory sync.Once

// growMemoryLimit raises Go's memory limit whenever the live data come near it. Reports and plans
// cannot go to disk. At the limit, the garbage collector would take half of the time, and free
// nothing.
//
// One collection also counts the garbage that is made while it runs. So only several in a row show
// that the data do not fit.
func growMemoryLimit() {
	const inARow = 4
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/cycles/total:gc-cycles"}}
	var lastWithRoom uint64
	for range time.Tick(100 * time.Millisecond) {
		metrics.Read(samples)
		live, collection := int64(samples[0].Value.Uint64()), samples[1].Value.Uint64()
		if live < memoryLimit()/20*19 {
			lastWithRoom = collection
		} else if collection >= lastWithRoom+inARow {
			debug.SetMemoryLimit(live + headroom(live))
		}
	}
}

// headroom returns the room for garbage beside the live data. A small heap is cheap to collect, so
// it gets less. With --memory 64MiB, the program's code takes 32 MiB, and the buffers of a rewind
// about 21: half as much again would exceed the bound.
func headroom(live int64) int64 {
	const smallHeap = 32 << 20
	if live < smallHeap {
		return live / 4
	}
	return live / 2
}

func memoryLimit() int64 { return debug.SetMemoryLimit(-1) } // a negative value only reads it

// WarnOfMemory warns if the command has needed more than --memory.
func (a *App) WarnOfMemory() {
	if a.Limit != nil && memoryLimit() > int64(a.Memory) {
		a.Warn("the plan has needed about %s of memory, more than --memory",
			humanize.Bytes(uint64(memoryLimit())))
	}
}
