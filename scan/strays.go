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

// addStrays adds a region without an id for each range of keys that has rows, but no region. It
// does so only if damage may hide region records: TiKV deletes the rows of a region some time after
// it has given the region away, and readers must not see them.
func (s *Store) addStrays() error {
	if !s.o.Strays || len(s.Regions) > 0 && !s.RegionsLost() || s.Layout.Tablets {
		return nil
	}
	at := []byte{mvcc.DataPrefix}
	var free []Span
	for _, r := range s.liveSpans() {
		free, at = append(free, Span{at, r.Lower}), r.Upper
	}
	free = append(free, Span{at, []byte{mvcc.DataPrefix + 1}})
	for _, f := range free {
		there, err := s.HasRecords(f.Lower, f.Upper)
		if err != nil {
			return err
		}
		if !there {
			continue
		}
		r := Region{ApplyErr: errStray}
		r.State.Region.StartKey = bytes.Clone(f.Lower[1:])
		if f.Upper[0] == mvcc.DataPrefix {
			r.State.Region.EndKey = bytes.Clone(f.Upper[1:])
		}
		r.State.Region.Peers = []raftstate.Peer{{StoreID: s.Ident.StoreID}}
		s.Regions = slices.Insert(s.Regions, 0, r)
	}
	return nil
}

// RegionsLost tells whether damage that was met may hide region records.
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
