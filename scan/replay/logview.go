package replay

import (
	"crypto/sha256"
	"fmt"
	"math"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/tablets"
)

// logView is the log that a replica has, or would have as a follower of src: own entries up to
// match, then the entries of src.
type logView struct {
	s      *scan.Store
	region uint64
	src    Source // nil: own entries only
	// match is the last index that is read from the own log, if src is set.
	match uint64
	// last is the last index, and terms has the known terms by index. Only BringTo sets and needs
	// them, to find the committed entries.
	last  uint64
	terms map[uint64]uint64
	// steps are the entries that change the region, by index, as a plan lists them. Every other
	// admin entry is then a no-op. Without a plan, steps is nil, and applyEntries stops in front of
	// an entry that changes the region.
	steps map[uint64]plan.RegionStep
	// tablet is set if the entries are for a tablet, which may have some of their writes.
	tablet *tablets.Tablet
}

// stepsKnown tells whether steps has the entry at index, if that entry changes the region.
func (v logView) stepsKnown(index uint64) bool {
	return v.steps != nil && (v.tablet == nil || index <= v.tablet.Known)
}

func ownLog(s *scan.Store, region uint64) logView { return logView{s: s, region: region} }

// eachEntry calls fn for the entries in [from, to), in index order.
func (v logView) eachEntry(from, to uint64, fn func(raftstate.Entry) error) error {
	if v.src == nil {
		return v.s.Raft.Entries(v.region, from, to, fn)
	}
	if from <= v.match {
		if err := v.s.Raft.Entries(v.region, from, min(to, v.match+1), fn); err != nil {
			return err
		}
	}
	if to <= v.match+1 {
		return nil
	}
	return v.src.Entries(v.region, max(from, v.match+1), to, fn)
}

// importFile finds the file of an ingest command, in the own import/ or in that of the source: both
// are copies of one file.
func (v logView) importFile(m *raftstate.SST) (path, absent string) {
	path, absent = importFile(v.s, m)
	if absent == "" || v.src == nil {
		return path, absent
	}
	if srcPath, srcAbsent := v.src.ImportFile(m); srcAbsent == "" {
		return srcPath, ""
	}
	return path, absent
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
		// Replicas may store one command in different bytes, so only its type and data count.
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
