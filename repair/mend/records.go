package mend

import (
	"cmp"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/agent"
	"github.com/tikv-repair/tikv-repair/repair/commit"
	"github.com/tikv-repair/tikv-repair/repair/heal"
	"github.com/tikv-repair/tikv-repair/repair/region"
	"github.com/tikv-repair/tikv-repair/scan"
)

// lostRecords brings back the records without which TiKV does not know its data: the identity of
// the store, and the regions. It takes them from PD. TiKV would delete data that are in no region.
func (m *mending) lostRecords() error {
	var k *region.PDRecords
	if m.args.PD != "" {
		pd, err := m.Other(m.args.PD)
		if err == nil {
			k, err = pd.PD(m.Ctx)
		}
		if err == nil {
			err = scan.RefuseIfTiFlash(m.Store.Layout.Dir, m.Store.Ident.StoreID, k.TiFlash)
		}
		if err != nil {
			return err
		}
	}
	if err := m.identity(k); err != nil {
		return err
	}
	return m.lostRegions(k)
}

// identity writes the identity of the store again if it is lost.
func (m *mending) identity(k *region.PDRecords) error {
	if !m.Store.IdentLost {
		return nil
	}
	stores, err := heal.Candidates(m.Store, nil, nil)
	if err != nil {
		return err
	}
	id := m.Store.Ident
	if len(stores) == 1 {
		id.StoreID = stores[0]
	}
	id.StoreID = cmp.Or(m.args.StoreID, id.StoreID)
	id.ClusterID = cmp.Or(m.args.ClusterID, id.ClusterID)
	if k != nil {
		id.ClusterID = k.ClusterID
	}
	m.Store.Ident = id
	if id.StoreID == 0 || id.ClusterID == 0 {
		m.Problems = append(m.Problems, &problem.LostIdentity{Dir: m.Store.Layout.Dir,
			Candidates: stores, Cluster: id.ClusterID})
		return nil
	}
	return m.Store.Identify(id)
}

// lostRegions finds regions whose records are lost with a damaged table. An older record may be
// back instead: from before a split, it has the range of other regions, too.
func (m *mending) lostRegions(k *region.PDRecords) error {
	logs, err := m.Store.Raft.Regions()
	if err != nil {
		return err
	}
	unlogged, err := m.unlogged()
	if err != nil {
		return err
	}
	unsure := func(id uint64) bool {
		return unlogged(id) || m.Store.DB.CF(scan.CFRaft).GapAt(raftstate.RegionStateKey(id)) != nil
	}
	at := func(id uint64) int {
		return slices.IndexFunc(m.Store.Regions, func(r scan.Region) bool { return r.ID == id })
	}
	// Without the MANIFEST, nobody knows whether a table with region records is missing.
	rebuilt := m.Store.DB.Rebuilt != nil
	ids := slices.DeleteFunc(slices.Clone(logs), func(id uint64) bool {
		return !unsure(id) && !rebuilt || at(id) >= 0
	})
	for _, id := range ids {
		if !m.replacedID(id) {
			continue
		}
		if err := commit.Forget(m.Store, id, m.Change.Records, &m.Batch); err != nil {
			return err
		}
		m.Forgets = true
		m.Result.Lines = append(m.Result.Lines, agent.Line{Region: id, Before: "no region record",
			Action: "delete its raft log, because its record is lost",
			After:  "not on this store", Replaced: true})
	}
	ids = slices.DeleteFunc(ids, m.replacedID)
	switch {
	case m.args.Others == OthersWhole && len(m.args.Stores) == 0:
		return nil
	case k == nil || !k.HasRegions:
		if len(ids) > 0 {
			p := &problem.LostRegions{Store: m.Store.Ident.StoreID, Dir: m.Store.Layout.Dir,
				Regions: len(ids), First: ids[0]}
			if m.Store.IdentLost {
				p.Cluster = m.Store.Ident.ClusterID
			}
			m.Problems = append(m.Problems, p)
		}
		return nil
	}
	live := k.Regions
	taken := false
	take := func(wanted func(r raftstate.Region, i int) bool) error {
		for _, r := range live {
			i := at(r.ID)
			if _, here := r.PeerOn(m.Store.Ident.StoreID); !here || !wanted(r, i) {
				continue
			}
			st, err := raftstate.RegionLocalState{}.Rewrite(raftstate.Normal, r, false)
			if err != nil {
				return err
			}
			m.Put(raftstate.RegionStateKey(r.ID), st.Raw)
			if taken = true; i >= 0 {
				m.Store.Regions = slices.Delete(m.Store.Regions, i, i+1)
			}
			m.Store.Regions = append(m.Store.Regions, scan.Region{ID: r.ID, State: st, Raw: st.Raw,
				ApplyErr: errors.New("its records are lost; PD has its range")})
		}
		return nil
	}
	err = take(func(r raftstate.Region, i int) bool {
		return (unsure(r.ID) || slices.Contains(ids, r.ID)) &&
			(i < 0 || m.Store.Regions[i].State.Region.Epoch.Version < r.Epoch.Version)
	})
	if err == nil && taken {
		// A region with PD's range no longer applies the splits in its log. So nothing would create
		// the regions that have its other keys.
		err = take(func(r raftstate.Region, i int) bool {
			return i < 0 && slices.Contains(logs, r.ID) && !m.replacedID(r.ID) &&
				!slices.ContainsFunc(m.Store.Regions, func(q scan.Region) bool {
					d := q.State.Region
					return q.Live() && plan.Overlaps(d.StartKey, d.EndKey, r.StartKey, r.EndKey)
				})
		})
	}
	if err != nil {
		return err
	}
	slices.SortFunc(m.Store.Regions, func(a, b scan.Region) int { return cmp.Compare(a.ID, b.ID) })
	return m.merged(live, unsure)
}

// unlogged returns a test for regions whose newest record may have been in the lost part of the
// write-ahead logs. If no region is left without a record, no split or new replica was lost.
func (m *mending) unlogged() (func(id uint64) bool, error) {
	lost := map[uint64]bool{}
	if m.Store.DB.Salvaged {
		remains, err := heal.FindRemains(m.Store)
		if err != nil {
			return nil, err
		}
		for _, r := range remains {
			if _, _, logged, _ := m.Store.Raft.Bounds(r.Region); logged && r.Parent == 0 {
				lost[r.Region] = true
			}
		}
	}
	return func(id uint64) bool {
		_, recorded := m.Store.Region(id)
		return lost[id] || len(lost) > 0 && recorded
	}, nil
}

// merged drops regions that are merged by now, but whose older record is back.
func (m *mending) merged(live []raftstate.Region, unsure func(uint64) bool) (err error) {
	m.Store.Regions = slices.DeleteFunc(m.Store.Regions, func(r scan.Region) bool {
		old := r.State.Region
		if err != nil || !r.Live() || !unsure(r.ID) ||
			slices.ContainsFunc(live, func(q raftstate.Region) bool { return q.ID == r.ID }) ||
			!slices.ContainsFunc(live, func(q raftstate.Region) bool {
				return q.Epoch.Version > old.Epoch.Version &&
					plan.Overlaps(q.StartKey, q.EndKey, old.StartKey, old.EndKey)
			}) {
			return false
		}
		var next raftstate.RegionLocalState
		if next, err = r.State.WithState(raftstate.Tombstone); err != nil {
			return false
		}
		m.PutTombstone(r, next)
		if err = commit.Forget(m.Store, r.ID, m.Change.Records, &m.Batch); err != nil {
			return false
		}
		m.Result.Lines = append(m.Result.Lines,
			agent.Line{Region: r.ID, Before: r.State.State.String(),
				Action: "delete its record, because other regions have its range by now",
				After:  raftstate.Tombstone.String()})
		return true
	})
	return err
}

// letIn deletes the apply states that keep TiKV from creating a replica again. Damage can leave
// them, and earlier releases of this tool did.
func (m *mending) letIn() error {
	ids, unsure, err := m.Store.KeptOut()
	if err != nil {
		return err
	}
	for _, id := range unsure {
		if m.replacedID(id) {
			ids = append(ids, id)
		}
	}
	for _, id := range ids {
		if slices.ContainsFunc(m.Result.Lines, func(l agent.Line) bool { return l.Region == id }) {
			continue
		}
		if err := commit.Forget(m.Store, id, m.Change.Records, &m.Batch); err != nil {
			return err
		}
		m.Result.Lines = append(m.Result.Lines,
			agent.Line{Region: id, Before: "an apply state, no replica",
				Action: "delete its old apply state, so that TiKV can create a replica again",
				After:  "not on this store", Replaced: true})
	}
	return nil
}
