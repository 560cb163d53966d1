package manifest

import (
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// Replaced records which files of a database a repair has replaced. A later run needs that if it
// must rebuild a lost MANIFEST from the files in the directory. The replaced files may still exist,
// and must not become live again.
type Replaced struct {
	// Tables are the numbers of the SSTs that the repair has taken out.
	Tables []uint64 `json:"tables,omitempty"`
	// Added are the SSTs that the repair has written. JoinReplaced keeps them only if RocksDB has
	// not started since. They are then known to be live, unless they are also in Tables.
	Added []uint64 `json:"added,omitempty"`
	// Next is the first file number of the repair. It has replaced all earlier write-ahead logs and
	// MANIFESTs.
	Next uint64 `json:"next_file"`
}

// JoinReplaced merges the lists of several repairs of the database in dir. It ignores a repair if
// dir has no file numbered Next or higher: then somebody has restored an older copy.
func JoinReplaced(fs fsys.FS, dir string, repairs []Replaced) (all Replaced, err error) {
	if len(repairs) == 0 {
		return all, nil
	}
	names, err := fs.List(dir)
	if err != nil {
		return all, errs.IO("list", dir, err)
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
