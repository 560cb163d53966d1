package scan

import (
	"fmt"
	"sync/atomic"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
)

// SpillDirName is the directory for records that do not fit into memory while a store is edited,
// and for SSTs that are written before the fence. It is empty or missing whenever no tool runs.
const SpillDirName = "tikv-repair-spill"

// openedReaders counts the stores that were opened for reading. Each gets its own temporary
// directory.
var openedReaders atomic.Uint64

// Spill returns where and when the store "spills": it moves records of the write-ahead logs from
// memory into temporary files. Without a memory limit or a directory, the result is zero, and all
// records stay in memory.
//
// The options with which the store was opened choose the directory. The first match counts:
//
//	the store is open for writing  <data-dir>/tikv-repair-spill
//	TempDir is set                 TempDir/store-N
func (s *Store) Spill() rocks.Spill {
	// tempRoot is the parent of TempDir, such as /tmp, and is set only in the second case. It tells
	// package rocks that dir is private to this process, and need not be usable before the first
	// write.
	var dir, tempRoot string
	switch {
	case s.options.Mode == fsys.LockExclusive: // only a writer may use the data directory
		dir = s.FS.PathJoin(s.Layout.Dir, SpillDirName)
	case s.options.TempDir != "":
		if s.temp == "" { // keep the name, so that each call returns the same directory
			s.temp = fmt.Sprintf("store-%d", openedReaders.Add(1))
		}
		dir, tempRoot = s.FS.PathJoin(s.options.TempDir, s.temp), s.FS.PathDir(s.options.TempDir)
	}
	if s.options.Memory <= 0 || dir == "" {
		return rocks.Spill{}
	}
	// The records may take a sixth of the memory. A lower limit would make more files, and reading
	// needs a buffer for each file.
	const minLimit = 4 << 10
	return rocks.Spill{Dir: dir, Temp: tempRoot, Limit: max(s.options.Memory/6, minLimit)}
}

// raftSpill returns the same for a raft RocksDB, in a subdirectory. The raft RocksDB is opened
// after the key-value database and closed before it.
func (s *Store) raftSpill() rocks.Spill {
	p := s.Spill()
	if p.Dir != "" {
		p.Dir = s.FS.PathJoin(p.Dir, "raft")
	}
	return p
}
