package scan

import (
	"strings"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// ListedBytes estimates DataBytes from the sizes of files, without opening the store. It passes
// over those that it cannot see.
func ListedBytes(fs fsys.FS, dataDir string) (n int64) {
	db := fs.PathJoin(dataDir, "db")
	for _, dir := range []string{db, fs.PathJoin(db, "titandb")} {
		names, _ := fs.List(dir)
		for _, name := range names {
			if !strings.HasSuffix(name, ".sst") && !strings.HasSuffix(name, ".blob") {
				continue
			}
			if info, err := fs.Stat(fs.PathJoin(dir, name)); err == nil {
				n += info.Size()
			}
		}
	}
	return n
}

// SSTBytes returns the size of the SSTs of a column family.
func (s *Store) SSTBytes(cf string) (n int64) {
	for _, f := range s.DB.CF(cf).Files() {
		n += int64(f.Size)
	}
	return n
}

// DataBytes returns the size of all SSTs and blob files of the key-value database.
func (s *Store) DataBytes() (n int64) {
	for _, cf := range s.DB.Names() {
		n += s.SSTBytes(cf)
	}
	if s.Titan != nil {
		for _, f := range s.Titan.Manifest().Files {
			n += int64(f.Size)
		}
	}
	return n
}

// LogBytes returns the size of the records that are only in the write-ahead logs.
func (s *Store) LogBytes() (n int64) {
	for _, cf := range s.DB.Names() {
		n += s.DB.CF(cf).Log().Bytes()
	}
	return n
}
