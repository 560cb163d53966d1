package scan

import (
	"bytes"
	"errors"
	"slices"
	"sort"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/journal"
)

// The command mend repairs the damaged files of one store. If a replica has lost records, mend
// either deletes the replica, or keeps it "with gaps". Afterwards the files look intact. But later
// commands must know that a kept replica may be worse than the other replicas of its region. This
// file reads that knowledge from the undo files of the store's repairs.

// Mended describes the replicas that earlier runs of mend have deleted, or have kept with gaps.
type Mended struct {
	// Gaps has the present replicas that may lack records since any mend. It maps the region id to
	// the reason, as a text for the operator.
	Gaps map[uint64]string
	// Deleted has one element for each mend that has deleted replicas: the fingerprint of the store
	// after that mend. The element is zero if that release of the tool did not record it.
	Deleted []replicastate.Fingerprint
	// Kept has the details of the gaps, by region id. Unlike Gaps, it covers only the last mend
	// that has kept replicas, and describes them as they were then.
	Kept map[uint64]replicastate.KeptReplica
	// After is the fingerprint of the store after that mend. Kept is true only as long as the store
	// has this fingerprint.
	After replicastate.Fingerprint
}

// inheritsGaps tells whether the present replica r may have the gaps of g, which a mend has kept on
// the same store.
//
// In the same region, it does if it is still the same peer. A new peer was filled from a snapshot.
// In another region, it does if the ranges overlap: splits and merges pass the gaps on.
func inheritsGaps(r Region, g replicastate.KeptReplica, store uint64) bool {
	d := r.State.Region
	own, _ := d.PeerOn(store)
	if r.ID == g.RegionID {
		return own.ID == g.PeerID
	}
	return keyrange.Overlaps(d.StartKey, d.EndKey, g.Start, g.End)
}

// Mended reads the results of the store's repairs, which journal.List has returned.
func (s *Store) Mended(repairs []*journal.Tx) (Mended, error) {
	m := Mended{Gaps: map[uint64]string{}}
	for _, tx := range repairs {
		var err error
		// tx.J is the journal of the repair. If it is unreadable, only the id shows that the repair
		// was a mend.
		unreadableMend := tx.J.State == journal.Unreadable &&
			strings.HasPrefix(tx.J.PlanID, "mend-")
		finishedMend := tx.J.State == journal.Done && tx.J.Command == "mend"
		switch {
		case unreadableMend || finishedMend:
			err = m.addMend(s, tx)
		case tx.J.State == journal.Done && len(m.Gaps) > 0:
			err = m.addPlan(s, tx)
		}
		if err != nil {
			return m, err
		}
	}
	return m, nil
}

// addMend updates all fields of m from the result that a mend has stored in its undo files.
func (m *Mended) addMend(s *Store, tx *journal.Tx) error {
	var result struct {
		Kept    bool                       `json:"kept_with_gaps"`
		Gaps    []replicastate.KeptReplica `json:"gaps"`
		After   replicastate.Fingerprint   `json:"fingerprint_after"`
		Regions []struct {
			Replaced bool `json:"replaced"`
		} `json:"regions"`
	}
	switch err := tx.ResultWithLists(&result); {
	case errors.Is(err, errs.ErrCorrupt):
		result.Kept = true // the result is unreadable: assume that replicas have gaps
	case err != nil && tx.J.State == journal.Unreadable && errs.Unreadable(err):
		return nil // the mend did not finish
	case err != nil:
		return err
	}
	// Replaced marks a replica that the mend has deleted.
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
	m.Kept, m.After = map[uint64]replicastate.KeptReplica{}, result.After
	for _, g := range gaps {
		m.Kept[g.RegionID] = g
	}
	slices.SortFunc(gaps, func(a, b replicastate.KeptReplica) int {
		return bytes.Compare(a.Start, b.Start)
	})
	// The regions may have split or merged since the mend, so find them by their ranges.
	return s.EachRegion(func(r Region) error {
		d := &r.State.Region
		// Gaps matter for the choice among replicas. A region with one peer leaves no choice.
		if !r.Live() || len(d.Peers) < 2 {
			return nil
		}
		// Without a list, any replica may have gaps: the result is unreadable, or comes from a
		// release that writes no list.
		mayHaveGaps := len(gaps) == 0
		i := sort.Search(len(gaps), func(i int) bool {
			return keyrange.StartBeforeEnd(d.StartKey, gaps[i].End)
		})
		for ; i < len(gaps) && !mayHaveGaps &&
			keyrange.StartBeforeEnd(gaps[i].Start, d.EndKey); i++ {
			mayHaveGaps = inheritsGaps(r, gaps[i], s.Ident.StoreID)
		}
		if mayHaveGaps {
			m.Gaps[r.ID] = "mend has kept it with gaps (" + tx.J.PlanID + ")"
		}
		return nil
	})
}

// addPlan handles a finished repair other than mend. It deletes from m.Gaps the regions that the
// plan of that repair has changed on this store. If the plan has kept a replica with gaps, the
// other replicas are made from it. They lack the same records, so it is no longer worse than they
// are.
func (m *Mended) addPlan(s *Store, tx *journal.Tx) error {
	type action struct {
		RegionID uint64 `json:"region_id"`
	}
	var p struct {
		Actions []action `json:"preview_regions"`
		Cluster struct {
			Stores []struct {
				StoreID uint64   `json:"store_id"`
				Actions []action `json:"actions"`
			} `json:"stores"`
		} `json:"cluster_plan"` // has the actions, if it is more than a header
	}
	if err := tx.PlanWithLists(&p); err != nil && !errs.Unreadable(err) {
		return err
	}
	for _, on := range p.Cluster.Stores {
		if on.StoreID == s.Ident.StoreID {
			p.Actions = append(p.Actions, on.Actions...)
		}
	}
	for _, a := range p.Actions {
		delete(m.Gaps, a.RegionID)
	}
	return nil
}
