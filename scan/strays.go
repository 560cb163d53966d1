package scan

import (
	"bytes"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// errStray is the ApplyErr of a region that addStrays has made up.
var errStray = errors.New("its record is lost")

// addStrays lets readers see rows whose region records are lost. For each range that has rows but
// no live region, it adds a made-up region with the id 0 to s.Regions.
//
// An intact store can have such rows, too: TiKV deletes the rows of a replica some time after the
// replica has moved away. Readers must not see those, so addStrays acts only after a possible loss.
func (s *Store) addStrays() error {
	if !s.options.Strays || s.Layout.Tablets {
		return nil
	}
	recordsMayBeLost := len(s.Regions) == 0 || s.RegionsLost()
	if !recordsMayBeLost {
		return nil
	}
	at := []byte{mvcc.DataPrefix}
	var free []Span // the ranges before, between and after the live regions
	for _, r := range s.liveSpans() {
		free = append(free, Span{Start: at, End: r.Start})
		at = r.End
	}
	free = append(free, Span{Start: at, End: []byte{mvcc.DataPrefix + 1}})
	for _, f := range free {
		there, err := s.HasRecords(f.Start, f.End)
		if err != nil {
			return err
		}
		if !there {
			continue
		}
		r := Region{ApplyErr: errStray}
		r.State.Region.StartKey = bytes.Clone(f.Start[1:])
		if f.End[0] == mvcc.DataPrefix { // otherwise the range has no end
			r.State.Region.EndKey = bytes.Clone(f.End[1:])
		}
		// With a peer, the region counts as live.
		r.State.Region.Peers = []raftstate.Peer{{StoreID: s.Ident.StoreID}}
		s.Regions = slices.Insert(s.Regions, 0, r)
	}
	return nil
}

// RegionsLost tells whether the damage found so far may hide region records. It may if their keys
// lie in an unreadable part of the raft column family, or if a write-ahead log is damaged.
func (s *Store) RegionsLost() bool {
	lower, upper := raftstate.RegionStateRange()
	return s.DB.CF(CFRaft).GapIn(lower, upper) != nil || s.DB.Log.Err() != nil
}

// HasRecords tells whether [lower, upper), database keys, has data.
func (s *Store) HasRecords(lower, upper []byte) (bool, error) {
	for _, cf := range []string{CFWrite, CFDefault, CFLock} {
		v, err := s.DB.CF(cf).NewStream(lower, upper, nil)
		if err != nil {
			return false, err
		}
		there := v.First()
		if err := v.Close(); there || err != nil {
			return there, err
		}
	}
	return false, nil
}

// Strays tells whether Regions has ranges whose region records are lost. Some of their rows may be
// of regions that the store had given away.
func (s *Store) Strays() bool {
	return slices.ContainsFunc(s.Regions, func(r Region) bool { return r.ID == 0 })
}
