package regionedit

import (
	"fmt"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// Edits collect what a command such as tombstone changes on one store:
//
//  1. directory.begin opens the store, and creates the Edits.
//  2. The command's planner, Arguments.Plan, adds changes and problems with the methods below.
//  3. Package agent writes the change.
type Edits struct {
	// Part has the Store, the Problems and the Change. The Change is never nil during step 2.
	agent.Part
	Batch raftlog.Batch // changes of the raft store
	// Actions are the replicas that the change writes or deletes. The loss check compares their
	// rows.
	Actions []plan.Action
	// Verdicts are the outcomes of transactions that a Consulter has found.
	Verdicts []txn.TxnVerdict

	// evicted are the replicas on other stores that the change takes out of their regions.
	evicted []report.RegionStore

	command   Command
	arguments Arguments
	threads   int
	options   *agent.Options
	// planning describes the finished change for the preview, and adds advice to errors.
	planning agent.Planning
	// planner is the planner's state for the commands of this package. It is nil for a command
	// that another package defines.
	planner *regionPlanner
	// brokenBefore are the regions that TiKV would not start before the edit, either. The
	// verification ignores them.
	brokenBefore []uint64
}

// Put writes a record of the raft column family.
func (e *Edits) Put(key, value []byte) {
	e.Change.Records.Add(ikey.Key{User: key, Kind: ikey.KindPut}, value)
}

// CheckStart adds a problem if TiKV would not start the region with its new records.
func (e *Edits) CheckStart(input raftstate.StartInput) {
	input.StoreID = e.Store.Ident.StoreID
	e.Problems = append(e.Problems,
		replay.StartProblems(input.StoreID, input.Region.Region, raftstate.StartCheck(input))...)
}

// MultiStore adds the problem multi-store if some of the peers are on other stores. The edit
// changes only this store, so their replicas would differ. The command then refuses, unless the
// operator accepts the problem. All regions share one problem, which later calls extend.
func (e *Edits) MultiStore(peers []raftstate.Peer) {
	others := map[uint64]bool{}
	for _, p := range peers {
		if p.StoreID != e.Store.Ident.StoreID {
			others[p.StoreID] = true
		}
	}
	for _, p := range e.Problems {
		if m, ok := p.(*problem.MultiStore); ok {
			for _, id := range m.Missing {
				others[id] = true
			}
			m.Missing, m.Regions = slices.Sorted(maps.Keys(others)), m.Regions+1
			return
		}
	}
	if len(others) > 0 {
		e.Problems = append(e.Problems, &problem.MultiStore{Given: []uint64{e.Store.Ident.StoreID},
			Missing: slices.Sorted(maps.Keys(others)), Regions: 1,
			Command: string(e.command)})
	}
}

// Tombstone marks the peer as destroyed. At the next start, TiKV deletes the peer's log. It also
// deletes the data, because no region covers them any more. The undo files keep the SSTs that hold
// these data.
func (e *Edits) Tombstone(r scan.Region, raft *raftstate.RaftLocalState) (*agent.RegionResult,
	error) {
	next, err := r.State.WithState(raftstate.Tombstone)
	if err != nil {
		return nil, err
	}
	e.Put(raftstate.RegionStateKey(r.ID), next.Raw)
	// The loss check learns from the action that the replica is deleted.
	e.Actions = append(e.Actions, plan.Action{Kind: plan.ActionTombstone, RegionID: r.ID,
		New: plan.NewState{State: raftstate.Tombstone, Region: r.State.Region}})
	if raft == nil { // TiKV deletes the other records only together with a raft state
		if err := commit.Forget(e.Store, r.ID, e.Change.Records, &e.Batch); err != nil {
			return nil, err
		}
	}
	isLastReplica := replay.OnlyPeerHere(e.Store, r)
	if isLastReplica {
		e.Problems = append(e.Problems, &problem.LastReplica{Store: e.Store.Ident.StoreID,
			Region: r.ID})
	}
	ssts := commit.SaveSSTs(e.Store, r, &e.Change.Save)
	return &agent.RegionResult{
		Region: r.ID,
		Action: fmt.Sprintf("tombstone; TiKV deletes its data at the "+
			"next start (the undo files keep %s)", humanize.Plural(ssts, "SST", "SSTs")),
		Before:   r.State.State.String(),
		After:    raftstate.Tombstone.String(),
		Replaced: !isLastReplica, // PD can make a new replica only from another one
	}, nil
}
