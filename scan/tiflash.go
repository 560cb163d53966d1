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
		hasRows := v.First()
		err = errors.Join(v.Err(), v.Close())
		if err != nil || hasRows {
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
	hasLearner := false
	errNotLearner := errors.New("no learner") // ends the search
	err := s.EachRegion(func(r Region) error {
		if !r.Live() {
			return nil
		}
		p, _ := r.State.Region.PeerOn(s.Ident.StoreID)
		if p.Role != raftstate.Learner {
			return errNotLearner
		}
		hasLearner = true
		return nil
	})
	return err == nil && hasLearner
}
