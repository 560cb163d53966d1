package mend

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/region"
)

// look reads the other stores that the operator has given, as directories or as reports. Then it
// knows the regions that serve without this store, because a majority of whole replicas is there.
func (m *mending) look() error {
	if len(m.args.Stores) == 0 {
		return nil
	}
	var in plan.Input
	for _, path := range m.args.Stores {
		if err := m.readOther(path, &in); err != nil {
			return err
		}
	}
	if err := in.Close(); err != nil {
		return err
	}
	own := m.Store.Ident
	for _, s := range in.Stores {
		if own.StoreID != 0 && (s.StoreID == own.StoreID || s.ClusterID != own.ClusterID) {
			return &base.Error{Class: base.ErrUsage, Op: string(Command), Path: s.DataDir,
				Reason: fmt.Sprintf("this is store %d of cluster %d, and not another store of "+
					"cluster %d", s.StoreID, s.ClusterID, own.ClusterID),
				Advice: advice.Say("give `--other-store` the directories or reports of the " +
					"other stores")}
		}
	}
	m.serving = serving(in.Peers)
	return nil
}

func (m *mending) readOther(path string, in *plan.Input) error {
	other, err := m.Other(path)
	if err != nil {
		return err
	}
	if file, err := other.IsFile(m.Ctx); err != nil {
		return err
	} else if !file {
		m.Options.Say("looking for whole replicas in %s", path)
		m.Others = append(m.Others, other.Rows())
	}
	return other.Report(m.Ctx,
		region.ReportRequest{Name: path, Version: m.Options.Version, Now: m.Options.Now}, in)
}

// serving returns the regions of which a majority of the voters is whole, by start key.
func serving(peers []*plan.PeerReport) (out []raftstate.Region) {
	newest, whole := map[uint64]*raftstate.Region{}, map[uint64][]uint64{}
	for _, p := range peers {
		if !p.Usable || p.Gaps != "" || p.Stops() != "" {
			continue
		}
		whole[p.RegionID] = append(whole[p.RegionID], p.StoreID)
		if r := newest[p.RegionID]; r == nil || r.Epoch.Version < p.Region.Epoch.Version ||
			r.Epoch.Version == p.Region.Epoch.Version && r.Epoch.ConfVer < p.Region.Epoch.ConfVer {
			newest[p.RegionID] = p.Region
		}
	}
	for id, r := range newest {
		if plan.Quorum(r, func(p raftstate.Peer) bool {
			return slices.Contains(whole[id], p.StoreID)
		}) {
			out = append(out, *r)
		}
	}
	slices.SortFunc(out, func(a, b raftstate.Region) int {
		return bytes.Compare(a.StartKey, b.StartKey)
	})
	return out
}

// served tells whether the other stores serve all keys of a region without this store.
func (m *mending) served(r raftstate.Region) bool {
	at := r.StartKey
	for _, s := range m.serving {
		if bytes.Compare(s.StartKey, at) > 0 {
			return false
		}
		if len(s.EndKey) == 0 || len(r.EndKey) > 0 && bytes.Compare(s.EndKey, r.EndKey) >= 0 {
			return true
		}
		if bytes.Compare(s.EndKey, at) > 0 {
			at = s.EndKey
		}
	}
	return false
}

// replaced tells whether this replica can be deleted, because PD makes it again from the others.
func (m *mending) replaced(r raftstate.Region) bool {
	if len(m.args.Stores) > 0 {
		return m.served(r)
	}
	return m.args.Others == OthersWhole
}

// replacedID is replaced for a region whose record is lost.
func (m *mending) replacedID(id uint64) bool {
	if len(m.args.Stores) > 0 {
		return slices.ContainsFunc(m.serving, func(r raftstate.Region) bool { return r.ID == id })
	}
	return m.args.Others == OthersWhole
}

// unseen names the stores that mend relies on without having looked at them.
func (m *mending) unseen() {
	if len(m.args.Stores) > 0 {
		return
	}
	var ids []uint64
	for _, l := range m.Result.Lines {
		if !l.Replaced {
			continue
		}
		for _, r := range m.Store.Regions {
			if r.ID == l.Region {
				ids = append(ids, r.State.Region.OtherStores(m.Store.Ident.StoreID)...)
			}
		}
	}
	slices.Sort(ids)
	m.Result.Unseen = slices.Compact(ids)
}
