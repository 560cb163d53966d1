package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// After a repair, PD needs some steps before TiKV may start. Package restart lists them. This file
// makes its input from a plan, and looks up stores in the reports of PD.

// RestartOf returns the input of package restart for the stores of a plan.
func RestartOf(p *Plan) restart.Input {
	return Repaired(restart.Input{PD: p.PD, PDUnseen: p.PD == nil}, p)
}

// Repaired adds the facts of a plan to an input: the work that is left to PD, the highest id and
// timestamp, and the stores that the input does not list yet.
func Repaired(in restart.Input, p *Plan) restart.Input {
	const where = "the plan of the repair"
	if a := p.AfterRepair; a != nil {
		work := *a
		work.RemovePeers, work.Counters = withPeerIDs(p, a.RemovePeers), p.Counters
		work.OpenJobs, work.DeletedRows = p.OpenJobs, p.DeletedRows
		if p.RowsNote != nil && p.OwesRows() {
			work.DeletedRows = DefaultRowsFile(p.ToTS)
			work.Unsaved = &restart.Rewind{RepairID: p.PlanID, T: p.ToTS, File: work.DeletedRows}
		}
		if c := p.Verdict(); c != nil && !c.Unanswered && !c.NoEvidence {
			work.InDoubt = new(c.InDoubt())
		}
		// A store is "moved" if its last_tikv.toml names another directory. The plan's list of such
		// stores may be outdated, because clean may have run since. So if in describes all stores,
		// take the list from there.
		if len(in.Stores) > 0 && len(in.Stores) >= len(p.Stores) {
			work.MovedDirs = nil
			for _, s := range in.Stores {
				if s.Moved {
					work.MovedDirs = append(work.MovedDirs, s.Dir)
				}
			}
		}
		in.Repair, in.PlanID, in.Schema = &work, p.PlanID, a.Schema
		in.MayLose = in.MayLose || p.MayLose()
	}
	// PD must allocate its next ids and timestamps above the floors.
	in.MaxID = pdstate.IDFound{Value: p.Floors.AllocID, Where: where}
	in.MaxTS = pdstate.TSFound{Value: p.Floors.TSO, Where: where}
	in.Regions = p.Summary.Healthy + p.Summary.Rewound + p.Summary.Rewritten + p.Summary.Created
	for _, s := range p.Stores {
		if !slices.ContainsFunc(in.Stores, func(x restart.KeptStore) bool {
			return x.StoreID == s.StoreID
		}) {
			in.Stores = append(in.Stores, restart.KeptStore{ClusterID: p.ClusterID,
				StoreID: s.StoreID})
		}
	}
	return in
}

// LeavesOldDataUnread tells whether a store has skipped its old data for the plan. The repair is
// then not verified, and the readings of restart.Reread are open until they have passed.
func (p *Plan) LeavesOldDataUnread() bool { return p.AfterRepair != nil && p.AfterRepair.Quick }

// withPeerIDs returns a copy of peers with the peer ids filled in. The descriptors in the plan
// still list the destroyed peers.
func withPeerIDs(p *Plan, peers []restart.DestroyedPeer) []restart.DestroyedPeer {
	if len(peers) == 0 {
		return nil
	}
	regions := map[uint64]raftstate.Region{}
	for _, r := range p.Regions {
		regions[r.ID] = r.New
	}
	out := slices.Clone(peers)
	for i, x := range out {
		if q, ok := regions[x.Region].PeerOn(x.Store); ok {
			out[i].Peer = q.ID
		}
	}
	return out
}

// AfterRepair collects the facts from which package restart derives its steps. Examples are the
// lost stores, the peers that PD must remove, and the tables that may lack writes.
func AfterRepair(p *Plan, in report.Input) *restart.AfterRepair {
	a := &restart.AfterRepair{FailedStores: p.FailedStores, Replicas: len(p.Stores),
		ToTime: p.ToTime,
		Tables: p.Summary.AffectedTables}
	for _, id := range slices.Concat(a.Tables, cmp.Or(p.Consistency,
		&report.Consistency{}).InDoubt()) {
		if t, ok := in.Tables[id]; ok {
			if a.TableNames == nil {
				a.TableNames = map[int64]string{}
			}
			a.TableNames[id] = tidb.Quote(t.DB) + "." + tidb.Quote(t.Name)
		}
	}
	a.Quick = slices.ContainsFunc(in.Stores, func(s *report.StoreReport) bool { return s.Quick })
	stays := map[uint64]bool{}
	for _, s := range p.Stores {
		stays[s.StoreID] = true
	}
	// Count the regions that have a single voter, and learners for PD to promote.
	after := make(map[uint64]*raftstate.Region, len(p.Regions))
	for i := range p.Regions {
		r := &p.Regions[i]
		after[r.ID] = &r.New
		voters, learners := 0, 0
		for _, q := range r.New.Peers {
			switch {
			case q.Role != raftstate.Learner:
				voters++
			case stays[q.StoreID]: // others are TiFlash's
				learners++
			}
		}
		if voters == 1 && learners > 0 {
			a.Learners++
		}
	}
	// PD must remove the destroyed peers that their regions still list.
	for _, s := range p.Stores {
		for _, x := range s.Actions {
			if x.Kind != ActionTombstone || after[x.RegionID] == nil {
				continue
			}
			if _, listed := after[x.RegionID].PeerOn(s.StoreID); listed {
				a.RemovePeers = append(a.RemovePeers,
					restart.DestroyedPeer{Region: x.RegionID, Store: s.StoreID})
			}
		}
	}
	for _, s := range in.Stores {
		if s.MovedFrom != "" {
			a.MovedDirs = append(a.MovedDirs, s.DataDir)
		}
	}
	// Name the stores that stay although PD has them as tombstones.
	for _, pd := range in.PD {
		for _, s := range pd.Stores {
			if s.State == pdstate.StoreTombstone && stays[s.ID] &&
				!slices.Contains(a.TombstoneStores, s.ID) {
				a.TombstoneStores = append(a.TombstoneStores, s.ID)
			}
		}
	}
	return a
}

// JoinPDSummaries joins the reports of a PD's members, which may have been made on different
// machines. The result is the summary of the newest member, with the highest ids and timestamps of
// all members. It is nil if no report has a summary.
func JoinPDSummaries(pds []*report.PDReport) *pdstate.ClusterState {
	var members []*pdstate.ClusterState
	for _, pd := range pds {
		if pd.Left != nil {
			members = append(members, pd.Left)
		}
	}
	if len(members) == 0 {
		return nil
	}
	newest := members[0]
	// Prefer a member that can start (not Dead), and then the higher index in etcd's log.
	for _, p := range members {
		onlyItStarts := newest.Dead && !p.Dead
		isAhead := newest.Dead == p.Dead && p.Index > newest.Index
		if onlyItStarts || isAhead {
			newest = p
		}
	}
	out := *newest
	out.Dirs, out.Faults = nil, nil
	for _, p := range members {
		// A member is lost only if each summary that is not Dead says so.
		out.Lost = slices.DeleteFunc(slices.Clone(out.Lost), func(name string) bool {
			return !p.Dead && !slices.Contains(p.Lost, name)
		})
		out.Faults = append(out.Faults, p.Faults...)
		out.Dirs = append(out.Dirs, p.Dirs...)
		out.HasMeta = out.HasMeta || p.HasMeta
		if p.AllocID.Value > out.AllocID.Value {
			out.AllocID = p.AllocID
		}
		if p.Window.Value > out.Window.Value {
			out.Window = p.Window
		}
		if p.MaxID.Value > out.MaxID.Value {
			out.MaxID = p.MaxID
		}
	}
	// The usable members are the newest one, and the others that are not lost.
	out.Given = 1 + len(out.Others) - len(out.Lost)
	return &out
}

// UnknownStores returns the ids for which PD has no store: most likely typing errors. Without PD,
// it returns none.
func UnknownStores(ids []uint64, pds []*report.PDReport) []uint64 {
	if p := JoinPDSummaries(pds); p != nil {
		return p.Unknown(ids)
	}
	return nil
}

// FindStores returns the ids of stores that are named by id, by address, or by the host of the
// address. Addresses are looked up in what PD knew.
func FindStores(names []string, pds []*report.PDReport) ([]uint64, error) {
	ids := make([]uint64, 0, len(names))
	for _, name := range names {
		if id, err := strconv.ParseUint(name, 10, 64); err == nil {
			ids = append(ids, id)
			continue
		}
		var found []uint64
		tombstones := 0
		for _, p := range pds {
			for _, s := range p.Stores {
				host := ""
				if colon := strings.LastIndexByte(s.Address, ':'); colon >= 0 {
					host = strings.Trim(s.Address[:colon], "[]")
				}
				if s.Address != name && host != name {
					continue
				}
				if s.State == pdstate.StoreTombstone { // another store may have its address now
					tombstones++
				} else {
					found = append(found, s.ID)
				}
			}
		}
		slices.Sort(found)
		found = slices.Compact(found) // members of PD know the same stores
		switch {
		case len(found) == 1:
			ids = append(ids, found[0])
		case len(found) > 1:
			return nil, fmt.Errorf("%s has the %s: pass the ids, or address and port", name,
				humanize.Stores(found))
		case len(pds) == 0:
			return nil, fmt.Errorf("%q is not a store id; to find a store by its address, "+
				"pass --pd PD-DIR", name)
		case tombstones > 0:
			return nil, fmt.Errorf("PD has removed the store with the address %s before", name)
		default:
			return nil, fmt.Errorf("PD knows no store with the address %q: %s lists all stores",
				name, hint.Say("`inspect PD-DIR`"))
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids), nil
}
