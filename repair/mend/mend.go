// Package mend makes a store with unreadable files open again. It takes the unreadable parts out,
// and changes the regions that need it.
package mend

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/agent"
	"github.com/tikv-repair/tikv-repair/repair/commit"
	"github.com/tikv-repair/tikv-repair/repair/heal"
	"github.com/tikv-repair/tikv-repair/repair/region"
	"github.com/tikv-repair/tikv-repair/repair/report"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// AllKeys in Args.Keys means all keys of the store.
const AllKeys = "all"

// RawKeys in Args.Keys means all raw keys beside transactional data. AllKeys leaves them.
const RawKeys = "raw"

// Command is the name of the command.
const Command region.Command = "mend"

// Others says whether the replicas on other stores are whole.
type Others string

// The answers to the question. Without one, mend refuses if it matters.
const (
	OthersWhole Others = "whole" // harmed regions are deleted here, and come back by replication
	OthersLost  Others = "lost"  // this is the last copy: harmed regions are kept with their gaps
)

// Args are the arguments of mend.
type Args struct {
	// Others tells whether other stores have whole replicas of the regions that lost data here.
	Others Others `json:"other_replicas,omitempty"`
	// Stores are directories or reports of other stores. mend looks there, and decides by itself.
	Stores []string `json:"other_stores,omitempty"`
	// PD is the data directory of a PD, from which mend takes lost records. StoreID and ClusterID
	// are for a store whose identity is lost.
	PD        string `json:"pd,omitempty"`
	StoreID   uint64 `json:"store_id,omitempty"`
	ClusterID uint64 `json:"cluster_id,omitempty"`
	// Keys are user keys, in upper-case hex, whose broken records mend deletes; AllKeys means all.
	Keys []string `json:"keys,omitempty"`
}

// Absolute implements region.Arguments.
func (a Args) Absolute() region.Arguments {
	a.PD, a.Stores = region.Absolute(a.PD), slices.Clone(a.Stores)
	for i, path := range a.Stores {
		a.Stores[i] = region.Absolute(path)
	}
	return a
}

// OpensDamaged implements region.Arguments.
func (a Args) OpensDamaged() bool { return !a.single() }

// single tells whether mend changes nothing but the records of given keys.
func (a Args) single() bool { return len(a.Keys) > 0 && !slices.Contains(a.Keys, AllKeys) }

// mending is one run of mend.
type mending struct {
	*region.Edits
	args Args
	heal *heal.Healing
	// serving are the regions that the other stores serve without this one; see look.
	serving []raftstate.Region
	harmed  []scan.Region // those that stay, and have lost something
}

// Plan implements region.Arguments.
func (a Args) Plan(e *region.Edits) (bool, error) {
	m := &mending{Edits: e, args: a, heal: &heal.Healing{Store: e.Store, Collected: true}}
	if a.single() {
		return m.planKeys()
	}
	if err := m.planAll(); err != nil {
		return false, err
	}
	raw, err := m.dropRaw(nil)
	if err != nil {
		return false, err
	}
	err = m.heal.Complete(m.Change, &m.Batch, m.Options.Now)
	return len(m.Result.Lines)+m.heal.Broken() > 0 || m.heal.Restored > 0 || m.heal.Damaged() ||
		raw, err
}

// planAll takes everything unreadable out of the files, and decides about the regions.
func (m *mending) planAll() (err error) {
	if m.heal, err = heal.Find(m.Store, m.Options.Threads); err != nil {
		return err
	}
	m.Damaged = m.heal.SSTs
	m.Result.Tables = len(m.Damaged)
	m.Result.DamagedSSTs = m.heal.Paths()
	if m.Before, err = report.LongFingerprint(m.Store); err != nil {
		return err
	}
	if id := &m.Store.Ident; m.Store.IdentLost { // the regions in the raft logs need it
		id.StoreID = cmp.Or(m.args.StoreID, id.StoreID)
	}
	if err := cmp.Or(m.heal.DropBadStates(), m.heal.FromLogs()); err != nil {
		return err
	}
	if err := m.heal.EmptyBlobs(); err != nil {
		return err
	}
	if err := cmp.Or(m.look(), m.lostRecords()); err != nil {
		return err
	}
	m.Result.StoreID = m.Store.Ident.StoreID // which may have been lost, too
	if err := m.heal.ReadRegions(m.Options.Threads); err != nil {
		return err
	}
	// Any store can have old versions without values, because GC was deleting them. So they only
	// say something if rows may be missing.
	m.heal.Collected = len(m.args.Keys) > 0
	if m.heal.Collected || m.heal.BlobsDamaged() || m.Store.HidesRows() != nil {
		if err := m.heal.FindBroken(nil, m.args.Others == OthersLost); err != nil {
			return err
		}
	}
	for _, r := range m.Store.Regions {
		if !r.Live() {
			continue
		}
		line, err := m.mend(r)
		if err != nil {
			return err
		}
		if line != nil {
			m.Result.Lines = append(m.Result.Lines, *line)
		}
	}
	if err := cmp.Or(m.letIn(), m.nameLosses()); err != nil {
		return err
	}
	m.unseen()
	m.sort(report.StoreProblems(m.Store))
	return m.dropBroken()
}

// dropBroken deletes the broken records of the regions that stay.
func (m *mending) dropBroken() error {
	gone := map[uint64]bool{}
	for _, l := range m.Result.Lines {
		gone[l.Region] = l.After == raftstate.Tombstone.String()
	}
	lost, err := m.heal.DropBroken(func(id uint64) bool { return gone[id] }, func(r scan.Region) {
		if m.args.single() {
			m.MultiStore(r.State.Region.Peers)
		}
	})
	m.Result.Lost = append(m.Result.Lost, problem.Describe(m.heal.BadRecords())...)
	if m.Result.Locks, m.Result.Restored = m.heal.Locks, m.heal.Restored; lost != nil {
		m.Result.Lost = append(m.Result.Lost, problem.Describe([]problem.Problem{lost})...)
	}
	return err
}

// sort adds the problems of the store: those that mend solves to the list of what is lost.
func (m *mending) sort(ps []problem.Problem) {
	var gone []problem.Problem
	for _, p := range ps {
		if heal.Solves(p) {
			gone = append(gone, p)
		} else {
			m.Problems = append(m.Problems, p)
		}
	}
	p := &problem.LostWrites{Store: m.Store.Ident.StoreID}
	for id, why := range m.heal.Stops {
		if why == commit.Forgotten {
			p.Regions = append(p.Regions, id)
		}
	}
	if slices.Sort(p.Regions); len(p.Regions) > 0 {
		gone = append(gone, p)
	}
	problem.Sort(gone)
	m.Result.Lost = problem.Describe(gone)
}

// mend decides what happens to a region.
func (m *mending) mend(r scan.Region) (*agent.Line, error) {
	why, stops := m.heal.Harm(r)
	alone := replay.OnlyPeerHere(m.Store, r)
	switch {
	case why == "":
		return nil, nil
	case !alone && m.replaced(r.State.Region):
		line, err := m.Tombstone(r, nil) // deletes the raft state, too
		if line != nil {
			line.Action = "delete this replica, because " + why
		}
		return line, err
	case !alone && m.args.Others == "" && len(m.args.Stores) == 0:
		m.ask(r)
		return nil, nil
	case !alone:
		m.Result.Kept = true
		m.Result.Gaps = append(m.Result.Gaps, report.GapOf(r, m.Store.Ident.StoreID))
	}
	m.harmed = append(m.harmed, r)
	if p := m.heal.Ingests[r.ID]; p != nil {
		m.Problems = append(m.Problems, p)
	}
	if stops {
		return m.beginAnew(r, why)
	}
	return nil, nil
}

// ask adds the question whether other replicas are whole. All regions share one problem.
func (m *mending) ask(r scan.Region) {
	for _, p := range m.Problems {
		if q, ok := p.(*problem.OtherReplicas); ok {
			q.Regions++
			return
		}
	}
	m.Problems = append(m.Problems, &problem.OtherReplicas{Store: m.Store.Ident.StoreID, Regions: 1,
		First: r.ID, Others: r.State.Region.OtherStores(m.Store.Ident.StoreID),
		Keys: len(m.args.Keys) > 0})
}

// beginAnew lets a region start from its applied state, with an empty raft log.
func (m *mending) beginAnew(r scan.Region, why string) (*agent.Line, error) {
	raft, err := m.Store.RaftStateOf(r.ID)
	if err != nil && !base.Unreadable(err) {
		return nil, err
	}
	d := raftstate.Derive(raft, r.Apply)
	apply := raftstate.InitialApplyState()
	// Without the apply state, the last entry of the log is the best guess: what is behind it was
	// never applied, and what is before it can be in the data.
	at := raftstate.TruncatedState{Index: max(d.Applied, raftstate.InitLogIndex)}
	if r.Apply != nil {
		apply = *r.Apply
	} else if raft != nil {
		at.Index = max(at.Index, raft.LastIndex)
	}
	terms := &raftlog.Terms{Store: m.Store.Raft, Region: r.ID}
	at.Term, _ = d.TermOf(at.Index, terms.Term)
	if at.Term == 0 { // a later term does no harm, because no other replica compares it
		at.Term = max(apply.CommitTerm, apply.TruncatedState.Term, raftstate.InitLogTerm)
	}
	old, state := raftstate.RaftLocalState{}, raftstate.HardState{Term: at.Term, Commit: at.Index}
	if raft != nil {
		old = *raft
		if state.Term <= raft.HardState.Term {
			state.Term, state.Vote = raft.HardState.Term, raft.HardState.Vote
		}
	}
	next, err := old.With(state, at.Index)
	if err != nil {
		return nil, err
	}
	now, err := movedTo(apply, at)
	if err != nil {
		return nil, err
	}
	m.Batch.Clean(r.ID)
	if err := m.Batch.PutState(r.ID, next); err != nil {
		return nil, err
	}
	m.Put(raftstate.ApplyStateKey(r.ID), now.Raw)
	m.CheckStart(raftstate.StartInput{Region: r.State, Raft: &next, Apply: &now,
		EntryTerm: func(uint64) (uint64, bool) { return 0, false }})
	return &agent.Line{Region: r.ID, Action: "start from the applied state, because " + why,
		Before: fmt.Sprintf("applied %d, last %d", d.Applied, d.Last),
		After: fmt.Sprintf("applied %d, last %d; %s deleted", at.Index, at.Index,
			text.Plural(max(d.Last, at.Index)-at.Index, "log entry is", "log entries are"))}, nil
}

// movedTo returns an apply state whose log is empty and ends at an entry.
func movedTo(a raftstate.RaftApplyState, at raftstate.TruncatedState) (raftstate.RaftApplyState,
	error) {
	if a.AppliedIndex != at.Index || len(a.Raw) == 0 {
		var err error
		if a, err = raftstate.ParseRaftApplyState(a.WithApplied(at.Index, 0, 0)); err != nil {
			return a, err
		}
	}
	a, err := a.WithTruncated(at)
	if err != nil {
		return a, err
	}
	return a.WithCommit(at.Index, at.Term)
}
