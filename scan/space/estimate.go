package space

import (
	"cmp"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Compaction estimates how many bytes compactions free after TiKV has started. The numbers come
// from the properties of the SSTs, and assume that all records have the same size.
type Compaction struct {
	Deleted int64 `json:"deleted_bytes"` // deletions among the records
	// Old are versions below the GC safe point that have a newer one; 0 without a safe point.
	Old       int64   `json:"old_version_bytes"`
	SafePoint mvcc.TS `json:"gc_safe_point,omitempty"`
	// Kept are the other versions that have a newer one. GC deletes them later.
	Kept int64 `json:"kept_version_bytes"`
	// Versioned: the store has rows of transactions. Other data need no GC.
	Versioned bool `json:"versioned"`
}

// estimate computes a Compaction from the properties of all readable SSTs, and from the write-ahead
// logs.
func estimate(s *scan.Store, safePoint mvcc.TS) (*Compaction, error) {
	write := s.DB.CF(scan.CFWrite)
	c := &Compaction{SafePoint: safePoint, Versioned: len(write.Files())+write.Log().Len() > 0}
	in := sst.NewHeadReader(s.FS, mvcc.GarbageProps[:])
	var versions, old, kept float64 // records of the write CF: all, those of Old, those of Kept
	var valueBytes float64          // of the default CF
	for _, name := range s.DB.Names() {
		files := s.DB.CF(name).Files()
		ph := progress.Begin(s.FS, "reading the properties of family "+name).Items(len(files),
			"SSTs")
		for _, f := range files {
			if err := ph.Did(1); err != nil {
				return nil, err
			}
			head, err := in.Read(s.DB.TablePath(f.Number), sst.ReaderOptions{CF: name,
				Size: int64(f.Size)})
			if base.Unreadable(err) {
				continue
			}
			if err != nil {
				return nil, err
			}
			g := mvcc.GarbageOf(head.Values, safePoint)
			if g.Entries == 0 {
				continue
			}
			recordSize := float64(f.Size) / float64(g.Entries)
			c.Deleted += int64(recordSize * float64(g.Deleted))
			switch name {
			case scan.CFWrite:
				c.Old += int64(recordSize * float64(g.Old))
				versions += float64(g.Entries)
				old += float64(g.Old)
				// With the highest safe point, Old counts all versions that have a newer one.
				superseded := mvcc.GarbageOf(head.Values, mvcc.MaxTS).Old
				keptHere := float64(superseded - g.Old)
				c.Kept += int64(recordSize * keptHere)
				kept += keptHere
			case scan.CFDefault:
				valueBytes += float64(f.Size)
			}
		}
		ph.End()
	}
	// Add the long values of these versions. Assume that each version has the same share of them.
	if versions > 0 {
		c.Old += int64(valueBytes * old / versions)
		c.Kept += int64(valueBytes * kept / versions)
	}
	logged, err := keptInLogs(write, safePoint)
	c.Kept += logged
	return c, err
}

// keptInLogs is Compaction.Kept for the write records that are in no SST yet.
func keptInLogs(write *rocks.CF, safePoint mvcc.TS) (size int64, err error) {
	for _, chunk := range write.Log().Chunks() {
		if chunk.Ingested() != nil {
			continue
		}
		var previous []byte
		it := chunk.Iter()
		for ok := it.First(); ok; ok = it.Next() {
			key := it.Key().User
			// Versions come newest first. GC keeps one if its successor is above the safe point.
			row, _, isVersion := mvcc.SplitKey(key)
			superseded := isVersion && mvcc.IsVersion(previous, row)
			if superseded && mvcc.KeyTS(previous) > safePoint {
				size += int64(len(key) + len(it.Value()))
			}
			previous = append(previous[:0], key...)
		}
		err = cmp.Or(err, it.Err(), it.Close())
	}
	return size, err
}
