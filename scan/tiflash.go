package scan

import (
	"errors"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// RefuseIfTiFlash returns an error if a store is among those that PD knows as TiFlash.
func RefuseIfTiFlash(dir string, store uint64, tiflash []uint64) error {
	if !slices.Contains(tiflash, store) {
		return nil
	}
	return engine.TiFlashError(dir,
		fmt.Sprintf("PD has store %d with the label of TiFlash", store))
}

// RefuseTiFlash returns an error if the directory seems to belong to TiFlash's proxy, whose files
// look like those of TiKV. Usually last_tikv.toml or the other files of TiFlash reveal the proxy.
// This test is for a copy without them.
//
// The sign is that all replicas are learners, and the store has no row. A store of TiKV can look
// the same. Refusing it loses nothing, because it has no data for a repair.
func (s *Store) RefuseTiFlash() error {
	// Labelled means that last_tikv.toml is complete enough to show the label of TiFlash. Then no
	// guess is needed.
	if s.DB == nil || s.Layout.Config.Labelled() || s.Layout.Tablets || !s.hasOnlyLearners() {
		return nil
	}
	for _, name := range []string{CFWrite, CFLock, CFDefault} {
		v, err := s.DB.CF(name).NewStream([]byte{mvcc.DataPrefix}, []byte{mvcc.DataPrefix + 1}, nil)
		if err != nil {
			return nil // later steps report the damage
		}
		if rows := v.First(); errors.Join(v.Err(), v.Close()) != nil || rows {
			return nil
		}
	}
	// The store may only seem empty, because damage hides its rows.
	if s.HidesRows() != nil {
		return nil
	}
	return engine.TiFlashError(s.Layout.Dir, "it has only learners, and no rows")
}

// hasOnlyLearners tells whether the store has replicas, and all are learners.
func (s *Store) hasOnlyLearners() bool {
	learners, errOther := false, errors.New("no learner")
	return s.EachRegion(func(r Region) error {
		if !r.Live() {
			return nil
		}
		p, _ := r.State.Region.PeerOn(s.Ident.StoreID)
		if learners = p.Role == raftstate.Learner; !learners {
			return errOther
		}
		return nil
	}) == nil && learners
}
