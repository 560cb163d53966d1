package scan

import (
	"fmt"
	"sync/atomic"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
)

// SpillDirName is the directory for records that do not fit into memory while a store is edited,
// and for SSTs that are written before the fence. It is empty or missing whenever no tool runs.
const SpillDirName = "tikv-repair-spill"

// openedReaders counts the stores that were opened for reading. Each gets its own temporary
// directory.
var openedReaders atomic.Uint64

// Spill returns where and when the store moves records from memory to disk.
func (s *Store) Spill() rocks.Spill {
	dir, temp := s.o.SpillDir, ""
	switch {
	case dir != "":
	case s.o.Mode == base.LockExclusive:
		dir = s.FS.PathJoin(s.Layout.Dir, SpillDirName)
	case s.o.TempDir != "":
		if s.temp == "" {
			s.temp = fmt.Sprintf("store-%d", openedReaders.Add(1))
		}
		dir, temp = s.FS.PathJoin(s.o.TempDir, s.temp), s.FS.PathDir(s.o.TempDir)
	}
	if s.o.Memory <= 0 || dir == "" {
		return rocks.Spill{}
	}
	// A smaller part makes more files, and the buffers for reading all of them need more memory.
	return rocks.Spill{Dir: dir, Temp: temp, Limit: max(s.o.Memory/6, 4<<10)}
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
