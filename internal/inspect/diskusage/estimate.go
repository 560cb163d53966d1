package diskusage

import (
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Compaction estimates how many bytes compactions free after TiKV has started. Deleted comes from
// the properties of the SSTs, and the other numbers from a sample of the write records.
type Compaction struct {
	// Total is the size of the SSTs and of the write-ahead logs, without Titan's blob files.
	Total   int64 `json:"total_bytes"`
	Deleted int64 `json:"deleted_bytes"` // deletions among the records
	// Old are the versions that no reader at the GC safe point needs; 0 without a safe point.
	Old       int64   `json:"old_version_bytes"`
	SafePoint mvcc.TS `json:"gc_safe_point,omitempty"`
	// Kept are the other versions that are replaced or deleted. GC deletes them later.
	Kept int64 `json:"kept_version_bytes"`
	// Versioned: the store has rows of transactions. Other data need no GC.
	Versioned bool `json:"versioned"`
}

func estimate(s *scan.Store, safePoint mvcc.TS) (*Compaction, error) {
	write := s.DB.CF(scan.CFWrite)
	c := &Compaction{SafePoint: safePoint, Versioned: len(write.Files())+write.Log().Len() > 0}
	sampled, err := sampleVersions(write, safePoint)
	if err != nil {
		return nil, err
	}
	shares := map[string]tally{scan.CFWrite: sampled.bytes, scan.CFDefault: sampled.longValues}
	for _, name := range s.DB.Names() {
		deleted, err := estimateDeletions(s, name)
		if err != nil {
			return nil, err
		}
		size := s.SSTBytes(name) + s.DB.CF(name).Log().Bytes() - deleted
		c.Total += size + deleted
		c.Deleted += deleted
		c.Old += shares[name].scale(old, size)
		c.Kept += shares[name].scale(kept, size)
	}
	return c, nil
}

// estimateDeletions returns the bytes of RocksDB's deletions in the readable SSTs of a column
// family. It assumes that all records of an SST have the same size.
func estimateDeletions(s *scan.Store, cf string) (size int64, _ error) {
	in, files := sst.NewHeadReader(s.FS, mvcc.GarbageProps[:]), s.DB.CF(cf).Files()
	ph := progress.Begin(s.FS, "reading the properties of family "+cf).Items(len(files), "SSTs")
	defer ph.End()
	for _, f := range files {
		if err := ph.Did(1); err != nil {
			return 0, err
		}
		head, err := in.Read(s.DB.TablePath(f.Number),
			sst.ReaderOptions{CF: cf, Size: int64(f.Size)})
		if errs.Unreadable(err) {
			continue
		}
		if err != nil {
			return 0, err
		}
		if g := mvcc.GarbageOf(head.Values); g.Entries > 0 {
			size += int64(float64(f.Size) * float64(g.Deleted) / float64(g.Entries))
		}
	}
	return size, nil
}
