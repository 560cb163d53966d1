package scan

import (
	"path"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// ListedBytes estimates DataBytes from the sizes of files, without opening the store. It passes
// over those that it cannot see.
func ListedBytes(fs fsys.FS, dataDir string) int64 {
	db := fs.PathJoin(dataDir, "db")
	return listedBytes(fs, db, ".sst") + listedBytes(fs, fs.PathJoin(db, "titandb"), ".blob")
}

// RaftBytes estimates the size of the raft logs from the sizes of their files.
func (s *Store) RaftBytes() int64 {
	return listedBytes(s.FS, s.Layout.RaftDir, ".raftlog", ".rewrite", ".sst", ".log")
}

func listedBytes(fs fsys.FS, dir string, extensions ...string) (n int64) {
	names, _ := fs.List(dir)
	for _, name := range names {
		if !slices.Contains(extensions, path.Ext(name)) {
			continue
		}
		if info, err := fs.Stat(fs.PathJoin(dir, name)); err == nil {
			n += info.Size()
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
