package replay

import (
	"crypto/sha256"
	"fmt"
	"math"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/tablets"
)

// logView is the raft log from which the tool applies entries to a replica offline. A lagging
// replica can take entries from another replica, src, as a follower does from its leader. The view
// joins both logs, and writes nothing. With lastShared = 10, it reads the entries up to 10 from the
// store, and those from 11 on from src.
type logView struct {
	store  *scan.Store
	region uint64
	src    Source // nil: own entries only
	// lastShared is the last index that is read from the own log, if src is set.
	lastShared uint64
	// last is the last index, and terms has the known terms by index. Only BringTo sets and needs
	// them, to find the committed entries.
	last  uint64
	terms map[uint64]uint64
	// steps has, by log index, the entries that change the region descriptor or state, such as
	// splits. Any admin entry that is not listed is a no-op. If steps is nil, these changes are
	// unknown, and applyEntries stops before the first entry that changes the region.
	steps map[uint64]replicastate.RegionStep
	// tablet is set in a store of partitioned-raft-kv, where each region has its own RocksDB, the
	// tablet. The tablet may have flushed some writes of these entries already.
	tablet *tablets.Tablet
}

// stepsKnown tells whether v.steps can be trusted for the entry at index. The steps of a tablet are
// computed only up to the index tablet.Known.
func (v logView) stepsKnown(index uint64) bool {
	return v.steps != nil && (v.tablet == nil || index <= v.tablet.Known)
}

func ownLog(s *scan.Store, region uint64) logView { return logView{store: s, region: region} }

// eachEntry calls fn for the entries in [from, to), in index order.
func (v logView) eachEntry(from, to uint64, fn func(raftstate.Entry) error) error {
	if v.src == nil {
		return v.store.Raft.Entries(v.region, from, to, fn)
	}
	if from <= v.lastShared {
		if err := v.store.Raft.Entries(v.region, from, min(to, v.lastShared+1), fn); err != nil {
			return err
		}
	}
	if to <= v.lastShared+1 {
		return nil
	}
	return v.src.Entries(v.region, max(from, v.lastShared+1), to, fn)
}

// findImportFile returns the path of the SST that an IngestSst command names. Each store has its
// own copy in import/, so the copy of src serves if the local one is missing. If both are missing,
// whyAbsent is the reason for the operator; otherwise it is empty.
func (v logView) findImportFile(m *raftstate.SST) (path, whyAbsent string) {
	path, whyAbsent = findImportFile(v.store, m)
	if whyAbsent == "" || v.src == nil {
		return path, whyAbsent
	}
	if srcPath, srcAbsent := v.src.ImportFile(m); srcAbsent == "" {
		return srcPath, ""
	}
	return path, whyAbsent
}

// entryDigest is the part of a log entry by which two logs are compared.
type entryDigest struct {
	term    uint64
	data    [sha256.Size]byte
	hasData bool // false: only the term is known
}

// mayEqual tells whether both can be the same entry.
func (k entryDigest) mayEqual(o entryDigest) bool {
	dataDiffer := k.hasData && o.hasData && k.data != o.data
	return k.term == o.term && !dataDiffer
}

// readDigests returns the digests of the entries in [from, to], by index. walk reads the entries.
// knownTerms adds the terms of entries that the log may lack, such as truncated ones.
func readDigests(walk func(from, to uint64, fn func(raftstate.Entry) error) error, from, to uint64,
	knownTerms []EntryID) (map[uint64]entryDigest, error) {
	m := map[uint64]entryDigest{}
	for _, id := range knownTerms {
		if id.Index >= from && id.Index <= to {
			m[id.Index] = entryDigest{term: id.Term}
		}
	}
	if from > to || to == math.MaxUint64 { // the range is empty, or to+1 would overflow
		return m, nil
	}
	err := walk(from, to+1, func(e raftstate.Entry) error {
		// Replicas may store one entry in different bytes, so only its type and data count.
		h := sha256.New()
		fmt.Fprintf(h, "%d ", e.Type)
		h.Write(e.Data)
		k := entryDigest{term: e.Term, hasData: true}
		h.Sum(k.data[:0])
		m[e.Index] = k
		return nil
	})
	return m, err
}
