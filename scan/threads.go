package scan

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/engine/titan"
)

// NewBudget returns the memory that all threads share for reading rows: half of a limit.
func NewBudget(memory int64) *fsys.Budget { return fsys.NewBudget(memory / 2) }

// Need is the memory of one thread that reads rows.
type Need struct {
	// Bytes is for its streams, and for a copy of the current row.
	Bytes int64
	// Row estimates the largest row.
	Row int64
}

// NeedOf returns the memory for reading spans of some column families. Only the default column
// family has large records, so only its SSTs are measured.
func (s *Store) NeedOf(spans []Span, cfs ...string) (n Need) {
	if s.DB.Budget == nil {
		return n
	}
	for _, name := range cfs {
		for _, block := range s.DB.CF(name).LargestBlocks(spans, name == CFDefault) {
			n.Bytes, n.Row = n.Bytes+sst.MemoryFor(block), max(n.Row, block)
		}
	}
	if s.Titan != nil && slices.Contains(cfs, CFDefault) {
		for _, f := range s.Titan.Large {
			if f.MeanRecord() > n.Row && hasKeysOf(f, spans) {
				n.Row = f.MeanRecord()
			}
		}
	}
	n.Bytes += 2 * n.Row // Titan holds a value as it is stored, and decompressed
	return n
}

func hasKeysOf(f titan.File, spans []Span) bool {
	return slices.ContainsFunc(spans, func(s Span) bool {
		return bytes.Compare(f.Smallest, s.End) < 0 && bytes.Compare(s.Start, f.Largest) <= 0
	})
}

// Reserve waits until the budget has the memory for reading spans of some column families. So large
// rows are read by few threads at a time, and small rows by all. Until release, the caller must not
// wait for another reader.
func (s *Store) Reserve(spans []Span, cfs ...string) (release func()) {
	return s.DB.Budget.Hold(s.NeedOf(spans, cfs...).Bytes)
}

// Memory returns the memory limit of the store in bytes; 0 means no limit.
func (s *Store) Memory() int64 { return s.options.Memory }

// logMemory is the approximate memory of a thread that reads raft logs: a large entry in its block,
// decompressed, and decoded.
const logMemory = 16 << 20

func (s *Store) logThreads() int {
	if s.options.Memory <= 0 {
		return s.options.Threads
	}
	return min(s.options.Threads, int(s.options.Memory/logMemory))
}

// InOrder calls work for the items 0 to n-1, on as many threads as can read the raft store. work
// must not change shared state directly. It wraps each change in a function, and passes that to its
// argument then. These functions run in the order of the items.
//
// A raft RocksDB allows only one thread. So does a healed store, because healing caches its results
// for each region.
func (s *Store) InOrder(n int, work func(i int, then fsys.Then) error) error {
	return fsys.InOrder(s.regionThreads(), n, work)
}

func (s *Store) regionThreads() int {
	if _, isRaftEngine := s.Raft.(*raftlog.Engine); !isRaftEngine || s.Healed {
		return 1
	}
	return s.logThreads()
}

// ForRegions calls work for each region of the store, as InOrder does. With Options.NoRegions, the
// regions are not in memory, and it uses one thread.
func (s *Store) ForRegions(work func(Region, fsys.Then) error) error {
	if s.options.NoRegions {
		return s.readRegions(func(r Region) error {
			// The regions come from disk one by one. InOrder only provides the fsys.Then.
			const threads, items = 1, 1
			return fsys.InOrder(threads, items,
				func(_ int, then fsys.Then) error { return work(r, then) })
		})
	}
	return s.InOrder(len(s.Regions),
		func(i int, then fsys.Then) error { return work(s.Regions[i], then) })
}

// MetThen returns a function with which a worker of InOrder reports an unreadable raft log entry.
// Met adds the entry to the damage of the store. The call is queued with then, so that the damage
// is listed in the order of the items.
func (s *Store) MetThen(then fsys.Then) func(error) {
	return func(err error) { then.Do(func() { s.Met(err) }) }
}
