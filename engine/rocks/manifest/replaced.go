package manifest

import (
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
	for _, r := range repairs {
		hasNewFiles, startedSince := false, false
		for _, name := range names {
			kind, n, ok := ParseFileName(name)
			if !ok || n < r.Next {
				continue
			}
			hasNewFiles = true
			// RocksDB writes an OPTIONS file and a write-ahead log when it starts.
			if kind != FileTable && kind != FileManifest {
				startedSince = true
			}
		}
		if !hasNewFiles {
			continue
		}
		all.Tables, all.Next = append(all.Tables, r.Tables...), max(all.Next, r.Next)
		if !startedSince { // no compaction can have replaced the added tables
			all.Added = append(all.Added, r.Added...)
		}
	}
	return all, nil
}
