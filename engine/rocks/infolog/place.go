package infolog

import (
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// Place is where TiKV writes the info log of a database.
type Place struct {
	Path string // "": nowhere
	// Outside: the file is not in the data directory, so it may be the log of another store.
	Outside bool
}

// Of reads the info log of the database in dir, whose tables have these sizes, by number. It
// returns nil if there is none. A log outside of the store counts only if it knows these tables.
func Of(fs fsys.FS, dir string, p Place, sizes map[uint64]uint64) (*Log, error) {
	paths := []string{fs.PathJoin(dir, "LOG")} // RocksDB's default, for programs other than TiKV
	if p.Path != "" {
		paths = append(paths, p.Path)
	}
	l, err := Read(fs, paths...)
	if errs.Unreadable(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if l != nil && p.Outside && !l.matchesSizes(sizes) {
		// The log seems to be that of another store. Read only the LOG in dir.
		return Of(fs, dir, Place{}, sizes)
	}
	return l, nil
}

// matchesSizes tells whether most of the tables that the log names have the size that it says.
func (l *Log) matchesSizes(sizes map[uint64]uint64) bool {
	votes := 0
	for n, size := range sizes {
		if logged := l.sizes[n]; logged == size {
			votes++
		} else if logged != 0 {
			votes--
		}
	}
	return votes > 0
}
