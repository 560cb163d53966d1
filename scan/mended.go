package scan

import (
	"bytes"
	"errors"
	"slices"
	"sort"
	"strings"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/plan"
)

// Mended describes the replicas that earlier runs of the command mend have deleted, or have kept
// with gaps. After a mend the files look intact, so this is read from the backups of the repairs.
type Mended struct {
	// Gaps says, by region id, why a replica may lack records. If a later plan has kept such a
	// replica, it is not listed: the other replicas are made from it, and lack the same records.
	Gaps map[uint64]string
	// Deleted has the fingerprint of the store after each mend that has deleted replicas. It is
	// zero if a released version has not kept it.
	Deleted []plan.Fingerprint
	// Kept are the replicas of the last mend that has kept some, by region id. Their details are
	// true as long as the store has the fingerprint After.
	Kept  map[uint64]plan.KeptReplica
	After plan.Fingerprint
}

// inheritsGaps tells whether a region of the same store may have the gaps of g. A split leaves them
// in both halves. A replica with another peer id was made from a snapshot.
func inheritsGaps(r Region, g plan.KeptReplica, store uint64) bool {
	d := r.State.Region
	own, _ := d.PeerOn(store)
	if r.ID == g.RegionID {
		return own.ID == g.PeerID
	}
	return plan.Overlaps(d.StartKey, d.EndKey, g.Start, g.End)
}

// Mended reads the results of the store's repairs, which edit.List has returned.
func (s *Store) Mended(repairs []*edit.Tx) (Mended, error) {
	m := Mended{Gaps: map[uint64]string{}}
	for _, tx := range repairs {
		var err error
		switch lost := tx.J.State == edit.Unreadable; {
		case lost && strings.HasPrefix(tx.J.PlanID, "mend-"),
			tx.J.State == edit.Done && tx.J.Command == "mend":
			err = m.addMend(s, tx)
		case tx.J.State == edit.Done && len(m.Gaps) > 0:
			err = m.addPlan(s, tx)
		}
		if err != nil {
			return m, err
		}
	}
	return m, nil
}

// addMend adds the gaps that a mend has left.
func (m *Mended) addMend(s *Store, tx *edit.Tx) error {
	var result struct {
		Kept    bool               `json:"kept_with_gaps"`
		Gaps    []plan.KeptReplica `json:"gaps"`
		After   plan.Fingerprint   `json:"fingerprint_after"`
		Regions []struct {
			Replaced bool `json:"replaced"`
		} `json:"regions"`
	}
	switch err := tx.Result(&result); {
	case errors.Is(err, base.ErrCorrupt):
		result.Kept = true // the result is unreadable: assume that replicas have gaps
	case err != nil && tx.J.State == edit.Unreadable && base.Unreadable(err):
		return nil // the mend did not finish
	case err != nil:
		return err
	}
	for _, r := range result.Regions {
		if r.Replaced {
			m.Deleted = append(m.Deleted, result.After)
			break
		}
	}
	if !result.Kept {
		return nil
	}
	gaps := result.Gaps
	m.Kept, m.After = map[uint64]plan.KeptReplica{}, result.After
	for _, g := range gaps {
		m.Kept[g.RegionID] = g
	}
	slices.SortFunc(gaps, func(a, b plan.KeptReplica) int {
		return bytes.Compare(a.Start, b.Start)
	})
	// The regions may have split or merged since the mend, so find them by their ranges.
	return s.EachRegion(func(r Region) error {
		d := &r.State.Region
		// A replica that is alone has nobody to differ from.
		if !r.Live() || len(d.Peers) < 2 {
			return nil
		}
		// Without a list, any replica may have gaps: the result is unreadable, or comes from a
		// release that writes no list.
		hit := len(gaps) == 0
		i := sort.Search(len(gaps), func(i int) bool {
			return plan.StartBeforeEnd(d.StartKey, gaps[i].End)
		})
		for ; i < len(gaps) && !hit && plan.StartBeforeEnd(gaps[i].Start, d.EndKey); i++ {
			hit = inheritsGaps(r, gaps[i], s.Ident.StoreID)
		}
		if hit {
			m.Gaps[r.ID] = "mend has kept it with gaps (" + tx.J.PlanID + ")"
		}
		return nil
	})
}

// addPlan drops the gaps of the regions that a plan has changed on this store.
func (m *Mended) addPlan(s *Store, tx *edit.Tx) error {
	var p struct {
		Cluster struct {
			Stores []struct {
				StoreID uint64 `json:"store_id"`
				Actions []struct {
					RegionID uint64 `json:"region_id"`
				} `json:"actions"`
			} `json:"stores"`
		} `json:"cluster_plan"`
	}
	if err := tx.Plan(&p); err != nil && !base.Unreadable(err) {
		return err
	}
	for _, on := range p.Cluster.Stores {
		if on.StoreID != s.Ident.StoreID {
			continue
		}
		for _, a := range on.Actions {
			delete(m.Gaps, a.RegionID)
		}
	}
	return nil
}
