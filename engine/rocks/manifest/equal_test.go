package manifest

import (
	"bytes"
	"fmt"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
)

// Equal compares families, files with all their attributes, counters and tracked WALs. It ignores
// Path, Number, Records and TornTail. The reason names the first difference.
func (s *State) Equal(o *State) (equal bool, reason string) {
	switch {
	case s.NextFile != o.NextFile || s.LastSeq != o.LastSeq || s.PrevLog != o.PrevLog ||
		s.MinLogToKeep != o.MinLogToKeep ||
		s.MaxCF != o.MaxCF || s.DBID != o.DBID:
		return false, "counters"
	case len(s.WALs) != len(o.WALs) || len(s.CFs) != len(o.CFs):
		return false, "count of WALs or column families"
	}
	for n, size := range s.WALs {
		if got, there := o.WALs[n]; !there || got != size {
			return false, fmt.Sprintf("WAL %d", n)
		}
	}
	for i, a := range s.CFs {
		b := o.CFs[i]
		if a.ID != b.ID || a.Name != b.Name || a.Comparator != b.Comparator ||
			a.LogNumber != b.LogNumber || len(a.files) != len(b.files) {
			return false, "column family " + a.Name
		}
		for n, p := range a.files {
			if q, there := b.files[n]; !there || q.level != p.level || !p.file.equal(q.file) {
				return false, fmt.Sprintf("file %d of column family %s", n, a.Name)
			}
		}
	}
	return true, ""
}

func (f *FileMeta) equal(o *FileMeta) bool {
	a, b := *f, *o
	same := ikey.Compare(a.Smallest, b.Smallest) == 0 && ikey.Compare(a.Largest, b.Largest) == 0 &&
		bytes.Equal(a.UniqueID, b.UniqueID)
	a.Smallest, a.Largest, a.UniqueID = ikey.Key{}, ikey.Key{}, nil
	b.Smallest, b.Largest, b.UniqueID = ikey.Key{}, ikey.Key{}, nil
	return same && a.Number == b.Number && a.Size == b.Size && a.SmallestSeq == b.SmallestSeq &&
		a.LargestSeq == b.LargestSeq &&
		a.Epoch == b.Epoch && a.OldestAncesterTime == b.OldestAncesterTime &&
		a.FileCreationTime == b.FileCreationTime &&
		a.Checksum == b.Checksum && a.ChecksumFunc == b.ChecksumFunc && a.TailSize == b.TailSize &&
		a.CompensatedRangeDeletion == b.CompensatedRangeDeletion &&
		a.OldestBlobFile == b.OldestBlobFile &&
		a.Temperature == b.Temperature && a.NeedCompaction == b.NeedCompaction
}
