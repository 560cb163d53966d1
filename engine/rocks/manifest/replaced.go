package manifest

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
)

// Replaced are the files that a repair has taken out of a database.
type Replaced struct {
	Tables []uint64 `json:"tables,omitempty"`
	// Added are the tables of the repair. In a result of JoinReplaced, they are known to be live
	// unless they are among Tables.
	Added []uint64 `json:"added,omitempty"`
	// Next is the first file number of the repair. It has replaced all earlier write-ahead logs and
	// MANIFESTs.
	Next uint64 `json:"next_file"`
}

// JoinReplaced merges the lists of several repairs of the database in dir. It ignores a repair if
// dir has no file numbered Next or higher: then somebody has restored an older copy.
func JoinReplaced(fs base.FS, dir string, repairs []Replaced) (all Replaced, err error) {
	if len(repairs) == 0 {
		return all, nil
	}
	names, err := fs.List(dir)
	if err != nil {
		return all, base.IO("list", dir, err)
	}
	has := func(fits func(kind FileKind, n uint64) bool) bool {
		return slices.ContainsFunc(names, func(name string) bool {
			kind, n, ok := ParseFileName(name)
			return ok && fits(kind, n)
		})
	}
	for _, r := range repairs {
		if !has(func(_ FileKind, n uint64) bool { return n >= r.Next }) {
			continue
		}
		all.Tables, all.Next = append(all.Tables, r.Tables...), max(all.Next, r.Next)
		// RocksDB writes an OPTIONS file and a write-ahead log when it starts. Without them it has
		// not run since the repair, so no compaction can have replaced the added tables.
		if !has(func(kind FileKind, n uint64) bool {
			return kind != FileTable && kind != FileManifest && n >= r.Next
		}) {
			all.Added = append(all.Added, r.Added...)
		}
	}
	return all, nil
}
