package region

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/agent"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// planRegion plans the change of one region. It returns nil if there is nothing to do.
func (h *regionEdit) planRegion(rp *replay.RegionPlan) (*agent.Line, error) {
	switch h.command {
	case ApplyTail:
		return h.applyTail(rp)
	case CutTail:
		return h.cutTail(rp)
	case Tombstone:
		return h.Tombstone(rp.Region, rp.Raft)
	case SetPeers:
		return h.setPeers(rp)
	}
	return nil, &base.Error{Class: base.ErrUsage, Op: string(h.command),
		Reason: "there is no such command"}
}

// applyTail applies the committed entries. If the only peer of the region is on this store, all
// entries of its log count as committed. Otherwise, the records of this replica and of the sources
// tell how far the log is committed.
func (h *regionEdit) applyTail(rp *replay.RegionPlan) (*agent.Line, error) {
	before := rp.Derived
	goal := replay.Goal{To: h.args.To}
	for _, s := range h.sources {
		goal.Sources = append(goal.Sources, regionLog{s.logs[rp.Region.ID], s})
	}
	t, found, err := replay.BringTo(h.Store, &h.Batch, rp, goal)
	h.Problems = append(h.Problems, found...)
	if err != nil || t.To == t.From {
		return nil, err
	}
	return &agent.Line{Region: rp.Region.ID, Action: applyText(t),
		Before: fmt.Sprintf("applied %d, last %d", before.Applied, before.Last),
		After:  fmt.Sprintf("applied %d, last %d", t.To, rp.Derived.Last), Applied: &t}, nil
}

func applyText(t replay.Applied) string {
	s := fmt.Sprintf("apply %s: %s, %s, %d without effect",
		text.Plural(t.To-t.From, "log entry", "log entries"),
		text.Plural(t.Records, "record", "records"),
		text.Plural(t.Ranges, "range delete", "range deletes"), t.NoOps)
	if t.Files > 0 {
		s += fmt.Sprintf("; ingested files: %d", t.Files)
	}
	if t.Appended > 0 {
		s += fmt.Sprintf("; entries from %s: %d", t.Source, min(t.Appended, t.To-t.From))
	}
	if t.Replaced > 0 {
		s += fmt.Sprintf("; uncommitted entries replaced: %d", t.Replaced)
	}
	return s
}

// cutTail truncates the raft log at the applied index (repair-semantics.md 4.3).
func (h *regionEdit) cutTail(rp *replay.RegionPlan) (*agent.Line, error) {
	if rp.Derived.Last == rp.Derived.Applied {
		return nil, nil
	}
	d, err := raftlog.DropUnapplied(&h.Batch, h.Store.Raft,
		raftlog.Drop{Region: rp.Region.ID, Raft: rp.Raft,
			Apply: rp.Region.Apply, KeepHistory: h.args.KeepHistory})
	if err != nil {
		return nil, err
	}
	h.Put(raftstate.ApplyStateKey(rp.Region.ID), d.Apply.Raw)
	terms := &raftlog.Terms{Store: h.Store.Raft, Region: rp.Region.ID}
	h.CheckStart(raftstate.StartInput{Region: rp.Region.State, Raft: &d.Raft, Apply: &d.Apply,
		EntryTerm: func(index uint64) (uint64, bool) {
			if !d.History || index > d.Index {
				return 0, false
			}
			return terms.Term(index)
		}})
	if terms.Err != nil {
		return nil, terms.Err
	}
	// All changes count, not only write records: a lost prewrite can belong to a transaction whose
	// primary is committed in another region, and raw data have no write records.
	changes, err := unappliedChanges(h.Store.Raft, rp)
	if err != nil {
		return nil, err
	}
	if rp.Unapplied.Lost > 0 || rp.Unapplied.Opaque > 0 || changes > 0 {
		h.Problems = append(h.Problems, &problem.UnappliedData{Store: h.Store.Ident.StoreID,
			Region: rp.Region.ID, Applied: rp.Derived.Applied,
			Commit: rp.Derived.Committed, Last: rp.Derived.Last,
			MinCommitTS: rp.Unapplied.MinCommitTS,
			MaxCommitTS: rp.Unapplied.MaxCommitTS,
			Versions:    rp.Unapplied.Lost, Opaque: rp.Unapplied.Opaque, Keys: rp.Unapplied.Keys})
	}
	// An entry that is not known to be committed here can be committed: its leader may have counted
	// this replica. And an entry that is applied here, but not in the log, can be uncommitted on
	// other stores.
	if !replay.OnlyPeerHere(h.Store, rp.Region) {
		h.MultiStore(rp.Region.State.Region.Peers)
	}
	action := "delete " + text.Plural(d.Last+1-d.First, "log entry", "log entries")
	if d.Last < d.First {
		action = "truncate the raft log at the applied index: it lacks entries that were " +
			"applied before they were persisted"
	}
	return &agent.Line{Region: rp.Region.ID, Action: action, Lost: rp.Unapplied.Lost,
		Before: fmt.Sprintf("applied %d, last %d", rp.Derived.Applied, rp.Derived.Last),
		After:  fmt.Sprintf("applied %d, last %d", d.Index, d.Index)}, nil
}

// unappliedChanges counts all records that the unapplied entries would write or delete, in any
// column family and at any timestamp.
func unappliedChanges(s raftlog.Store, rp *replay.RegionPlan) (int, error) {
	t, err := raftlog.SummarizeUnapplied(s, rp.Region.ID, rp.Derived.Applied, rp.Derived.Committed,
		rp.Derived.Last)
	n := 0
	for _, p := range []raftlog.PartSummary{t.CommittedPart, t.UncommittedPart} {
		n += p.RangeDels + p.Ingests
		for _, m := range []map[string]int{p.Puts, p.Deletes} {
			for _, k := range m {
				n += k
			}
		}
	}
	return n, err
}

// setPeers replaces the peer list and raises conf_ver. Then TiKV skips unapplied conf changes, but
// still applies writes (strategy K of repair-semantics.md 4.2), and a peer that returns with the
// old list is recognised as stale. TiKV would also skip ingests and delete their files, so setPeers
// applies them first.
func (h *regionEdit) setPeers(rp *replay.RegionPlan) (*agent.Line, error) {
	r := rp.Region
	if err := checkPeers(h.args.Peers, h.Store.Ident.StoreID); err != nil {
		return nil, &base.Error{Class: base.ErrUsage, Op: string(SetPeers),
			Path: h.Store.Layout.Dir, Region: r.ID, Err: err,
			Advice: advice.Say("`region --region %d %D`", r.ID, h.Store.Layout.Dir)}
	}
	e := r.State.Region.Epoch
	if slices.Equal(h.args.Peers, r.State.Region.Peers) &&
		(rp.Unapplied.Entries == 0 || rp.Unapplied.MaxEpoch.ConfVer < e.ConfVer) {
		return nil, nil // done before
	}
	epoch := raftstate.Epoch{Version: e.Version,
		ConfVer: max(e.ConfVer, rp.Unapplied.MaxEpoch.ConfVer) + raftstate.EpochMargin}
	next, err := r.State.WithPeers(h.args.Peers, epoch)
	if err != nil {
		return nil, err
	}
	line := &agent.Line{Region: r.ID, Action: "replace the peer list",
		Before: replay.PeersText(r.State.Region), After: replay.PeersText(next.Region)}
	if line.Applied, err = h.applySkipped(rp); err != nil {
		return nil, err
	}
	if line.Applied != nil {
		line.Action = applyText(*line.Applied) + "; " + line.Action
	}
	terms := &raftlog.Terms{Store: h.Store.Raft, Region: r.ID}
	h.CheckStart(raftstate.StartInput{Region: next, Raft: rp.Raft, Apply: rp.Region.Apply,
		EntryTerm: terms.Term})
	if terms.Err != nil {
		return nil, terms.Err
	}
	h.Put(raftstate.RegionStateKey(r.ID), next.Raw)
	// The removed peers still have the old list, and may form a majority with it.
	h.MultiStore(append(slices.Clone(h.args.Peers), r.State.Region.Peers...))
	return line, nil
}

// applySkipped applies the log up to the last entry that TiKV would skip with a higher conf_ver. It
// returns nil if there is no such entry. An entry that cannot be applied is a problem.
func (h *regionEdit) applySkipped(rp *replay.RegionPlan) (*replay.Applied, error) {
	_, last, err := h.findSkipped(rp)
	if last == 0 || err != nil {
		return nil, err
	}
	// If the new list has its only voter on this store, the entire log counts as committed.
	rp.Region.State.Region.Peers = h.args.Peers
	t, found, err := replay.BringTo(h.Store, &h.Batch, rp, replay.Goal{To: last})
	h.Problems = append(h.Problems, found...)
	if err != nil {
		return nil, err
	}
	if first, _, err := h.findSkipped(rp); err != nil {
		return nil, err
	} else if first != nil {
		h.Problems = append(h.Problems, first)
	}
	if t.To == t.From {
		return nil, err
	}
	return &t, err
}

// findSkipped looks for unapplied entries, except conf changes, that TiKV would skip with a higher
// conf_ver. It returns the first one, and the index of the last one. Both are zero if there is
// none.
func (h *regionEdit) findSkipped(rp *replay.RegionPlan) (first *problem.SkippedEntry, last uint64,
	err error) {
	id, now := rp.Region.ID, rp.Region.State.Region.Epoch
	// TiKV skips an entry with an older epoch anyway, so only the others count.
	pending := func(e raftstate.Epoch) bool {
		return e.ConfVer >= now.ConfVer && e.Version >= now.Version
	}
	err = h.Store.Raft.Entries(id, rp.Derived.Applied+1, rp.Derived.Last+1,
		func(e raftstate.Entry) error {
			cmd, err := raftstate.Decode(e)
			if err != nil {
				return nil // TiKV stops at this entry with any epoch
			}
			kind := ""
			if a := cmd.Admin; a != nil && a.Type.Checks().Version && pending(cmd.Header.Epoch) {
				kind = a.Type.String()
			}
			for _, q := range cmd.Requests {
				if q.Op == raftstate.OpIngest && pending(q.SST.Epoch) {
					kind = "IngestSST"
				}
			}
			if kind == "" {
				return nil
			}
			last = e.Index
			if first == nil {
				first = &problem.SkippedEntry{
					Store:  h.Store.Ident.StoreID,
					Region: id,
					Index:  e.Index,
					Kind:   kind,
				}
			}
			return nil
		})
	return first, last, err
}

// checkPeers returns an error if TiKV or raft would refuse the peer list.
func checkPeers(peers []raftstate.Peer, store uint64) error {
	ids, stores := map[uint64]bool{}, map[uint64]bool{}
	voter := false
	for _, p := range peers {
		switch {
		case p.ID == 0 || p.StoreID == 0:
			return fmt.Errorf("peer %d on store %d: an id must not be 0", p.ID, p.StoreID)
		case ids[p.ID]:
			return fmt.Errorf("peer %d is listed twice", p.ID)
		case stores[p.StoreID]:
			return fmt.Errorf("store %d is listed twice", p.StoreID)
		case p.Role != raftstate.Voter && p.Role != raftstate.Learner:
			return fmt.Errorf("peer %d: the role must be voter or learner", p.ID)
		}
		ids[p.ID], stores[p.StoreID] = true, true
		voter = voter || p.Role == raftstate.Voter && !p.IsWitness
	}
	switch {
	case !stores[store]:
		return fmt.Errorf("the list lacks this store, %d", store)
	case !voter:
		return fmt.Errorf("the list has no voter with data")
	}
	return nil
}
