package rocks

import (
	"bytes"
	"sort"
)

// NewLookups opens a pass for Lookup of the keys in [lower, upper), as if some tables had only
// their range tombstones. It reads no record yet. The caller must close it.
func (cf *CF) NewLookups(without map[uint64]bool, lower, upper []byte) (*Pass, error) {
	ds, err := cf.RangeDels(lower, upper)
	if err != nil {
		return nil, err
	}
	p := &Pass{lower: lower, upper: upper, dels: newTombstones(ds)}
	p.addLogSources(cf)
	p.addTableSources(cf, without)
	p.sources, p.aside = p.sources[:len(p.sources)-len(p.aside)], nil
	return p, nil
}

// Lookup goes to the visible record of a user key, forward or back. It returns false if there is
// none, or after an error. No other move may follow.
//
// Like RocksDB's Get, it begins with the newest sources. Once it has a record, it skips the SSTs
// that have only older ones. So the lookup of a recent key reads no block of the lowest levels.
func (p *Pass) Lookup(user []byte) bool {
	p.heap, p.err = p.heap[:0], nil
	isThere, seq := false, uint64(0)
	for _, src := range p.sources {
		if !src.mayHave(user, seq) {
			continue
		}
		p.jumpIn(src, user)
		if isThere = p.Valid() && bytes.Equal(p.User(), user); isThere {
			seq = p.Seq()
		}
	}
	return isThere && !p.isDeleted()
}

// mayHave tells whether the source may have a record of a user key with at least a sequence number.
func (s *passSource) mayHave(user []byte, seq uint64) bool {
	i := sort.Search(len(s.files),
		func(i int) bool { return bytes.Compare(s.files[i].Largest.User, user) >= 0 })
	return s.files == nil || i < len(s.files) && s.files[i].LargestSeq >= seq &&
		bytes.Compare(s.files[i].Smallest.User, user) <= 0
}
