package scan

import (
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
)

// sourceMemory is the approximate memory that a stream takes for each sorted part that it merges:
// read-ahead, a decompressed block, and the keys of the block.
const sourceMemory = 512 << 10

// Threads returns how many threads can stream the column families at the same time. Together they
// may take half of the memory limit. The result is at most want and at least 1.
func (s *Store) Threads(want int, cfs ...string) int {
	if s.options.Memory <= 0 {
		return want
	}
	// A stream merges one source for each SST of level 0, and one for each deeper level.
	sources := 0
	for _, name := range cfs {
		for level, files := range s.DB.CF(name).Meta.Levels {
			if level == 0 {
				sources += len(files)
			} else if len(files) > 0 {
				sources++
			}
		}
	}
	perThread := int64(max(1, sources) * sourceMemory)
	affordable := int(s.options.Memory / 2 / perThread)
	return max(1, min(want, affordable))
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
	threads := s.logThreads()
	if _, isRaftEngine := s.Raft.(*raftlog.Engine); !isRaftEngine || s.Healed {
		threads = 1
	}
	return fsys.InOrder(threads, n, work)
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
