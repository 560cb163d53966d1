package regionedit

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// This file plans apply-tail, cut-tail and set-peers for one region. A replay.RegionPlan has the
// region's records, its log indexes (Derived), and a summary of its unapplied entries (Unapplied).
//
// Nothing is written here. Changes of the raft store go into h.Batch, and h.Put collects new
// records of the raft column family. A danger is no error, but is added to h.Problems. The command
// refuses later, unless the operator accepts the problem. The returned agent.RegionResult describes
// the change for the preview.

// planRegion plans the change of one region. It returns nil if there is nothing to do.
func (h *regionPlanner) planRegion(rp *replay.RegionPlan) (*agent.RegionResult, error) {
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
	return nil, &errs.Error{Class: errs.ErrUsage, Op: string(h.command),
		Reason: "there is no such command"}
}

// applyTail applies the unapplied entries that are committed. h.sources has the raft logs of other
// stores that the operator has named. They can supply entries that this replica lacks.
//
// If the only peer of the region is on this store, all entries of its log count as committed.
// Otherwise, the raft records of this replica and of the sources tell how far the log is committed.
func (h *regionPlanner) applyTail(rp *replay.RegionPlan) (*agent.RegionResult, error) {
	before := rp.Derived
	goal := replay.Goal{To: h.args.To}
	for _, s := range h.sources {
		goal.Sources = append(goal.Sources, regionLog{s.logs[rp.Region.ID], s})
	}
	t, found, err := replay.BringTo(h.Store, &h.Batch, rp, goal)
	h.Problems = append(h.Problems, found...)
	// t.From and t.To are the applied index before and after.
	if err != nil || t.To == t.From {
		return nil, err
	}
	return &agent.RegionResult{Region: rp.Region.ID, Action: applyText(t),
		Before: fmt.Sprintf("applied %d, last %d", before.Applied, before.Last),
		After:  fmt.Sprintf("applied %d, last %d", t.To, rp.Derived.Last), Applied: &t}, nil
}

func applyText(t replay.Applied) string {
	s := fmt.Sprintf("apply %s: %s, %s, %d without effect",
		humanize.Plural(t.To-t.From, "log entry", "log entries"),
		humanize.Plural(t.Records, "record", "records"),
		humanize.Plural(t.Ranges, "range delete", "range deletes"), t.NoOps)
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

// cutTail makes the raft log end at the applied index (repair-semantics.md 4.3). For example, with
// applied index 10 and last index 13, it deletes the entries 11 to 13, even if they are committed.
// Without KeepHistory, it deletes the applied entries, too.
//
// The log can also end before the applied index, if TiKV has applied entries before it persisted
// them. Then cutTail raises the last index.
//
// It adds a problem in three cases: TiKV would not start with the new records, the deleted entries
// may change data, or the region has peers on other stores.
func (h *regionPlanner) cutTail(rp *replay.RegionPlan) (*agent.RegionResult, error) {
	if rp.Derived.Last == rp.Derived.Applied {
		return nil, nil
	}
	// d has the new raft state and apply state. d.Index is the new end of the log, and d.First to
	// d.Last are the deleted unapplied entries.
	d, err := raftlog.DropUnapplied(&h.Batch, h.Store.Raft,
		raftlog.Drop{Region: rp.Region.ID, Raft: rp.Raft,
			Apply: rp.Region.Apply, KeepHistory: h.args.KeepHistory})
	if err != nil {
		return nil, err
	}
	h.Put(raftstate.ApplyStateKey(rp.Region.ID), d.Apply.Raw)
	terms := &raftlog.Terms{Store: h.Store.Raft, Region: rp.Region.ID}
	// CheckStart adds a problem if TiKV would not start the region. The raft store still has the
	// old log, so EntryTerm hides the entries that will be deleted. Without d.History, all
	// entries will be deleted.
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
	// Add a problem if the deleted entries may change data. Unapplied.Lost counts the versions that
	// they commit, and Unapplied.Opaque the entries with unknown contents, such as ingests. Both
	// counts miss RawKV writes, and prewrites of transactions that have committed in another
	// region. So unappliedChanges also counts every record.
	changes, err := unappliedChanges(h.Store.Raft, rp)
	if err != nil {
		return nil, err
	}
	if why := rp.Unapplied.NotUnderstood; why != "" {
		h.Problems = append(h.Problems, &problem.UnsupportedFormat{Store: h.Store.Ident.StoreID,
			Region: rp.Region.ID, Reason: why})
	} else if rp.Unapplied.Lost > 0 || rp.Unapplied.Opaque > 0 || changes > 0 {
		h.Problems = append(h.Problems, &problem.UnappliedData{Store: h.Store.Ident.StoreID,
			Region: rp.Region.ID, Applied: rp.Derived.Applied,
			Commit: rp.Derived.Committed, Last: rp.Derived.Last,
			MinCommitTS: rp.Unapplied.MinCommitTS,
			MaxCommitTS: rp.Unapplied.MaxCommitTS,
			Versions:    rp.Unapplied.Lost, Opaque: rp.Unapplied.Opaque, Keys: rp.Unapplied.Keys})
	}
	// MultiStore adds the problem multi-store, because the cut can make the replicas differ. A
	// leader may have committed a deleted entry by counting this replica. And other stores may not
	// have committed an entry that is applied here, but is missing in the log.
	if !replay.OnlyPeerHere(h.Store, rp.Region) {
		h.MultiStore(rp.Region.State.Region.Peers)
	}
	action := "delete " + humanize.Plural(d.Last+1-d.First, "log entry", "log entries")
	if d.Last < d.First {
		action = "truncate the raft log at the applied index: it is missing entries that were " +
			"applied before they were persisted"
	}
	return &agent.RegionResult{Region: rp.Region.ID, Action: action, Lost: rp.Unapplied.Lost,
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

// setPeers replaces the peer list, and raises conf_ver above that of all unapplied entries
// (strategy K of repair-semantics.md 4.2). TiKV then skips unapplied conf changes, but still
// applies plain writes. It also recognises a peer that returns with the old list as stale.
//
// The new conf_ver has an unwanted effect: TiKV would also skip ingests, and admin commands such as
// splits. So applySkipped first tries to apply these entries.
func (h *regionPlanner) setPeers(rp *replay.RegionPlan) (*agent.RegionResult, error) {
	r := rp.Region
	if err := checkPeers(h.args.Peers, h.Store.Ident.StoreID); err != nil {
		return nil, &errs.Error{Class: errs.ErrUsage, Op: string(SetPeers),
			Path: h.Store.Layout.Dir, Region: r.ID, Err: err,
			Advice: hint.Say("`region --region %d %D`", r.ID, h.Store.Layout.Dir)}
	}
	oldEpoch := r.State.Region.Epoch
	// There is nothing to do if the list is right, and no unapplied entry can change it.
	listStays := rp.Unapplied.Entries == 0 || rp.Unapplied.MaxEpoch.ConfVer < oldEpoch.ConfVer
	if slices.Equal(h.args.Peers, r.State.Region.Peers) && listStays {
		return nil, nil // done before
	}
	epoch := raftstate.Epoch{Version: oldEpoch.Version,
		ConfVer: max(oldEpoch.ConfVer, rp.Unapplied.MaxEpoch.ConfVer) + raftstate.EpochMargin}
	newRecord, err := r.State.WithPeers(h.args.Peers, epoch)
	if err != nil {
		return nil, err
	}
	line := &agent.RegionResult{Region: r.ID, Action: "replace the peer list",
		Before: replay.PeersText(r.State.Region), After: replay.PeersText(newRecord.Region)}
	if line.Applied, err = h.applySkipped(rp); err != nil {
		return nil, err
	}
	if line.Applied != nil {
		line.Action = applyText(*line.Applied) + "; " + line.Action
	}
	terms := &raftlog.Terms{Store: h.Store.Raft, Region: r.ID}
	h.CheckStart(raftstate.StartInput{Region: newRecord, Raft: rp.Raft, Apply: rp.Region.Apply,
		EntryTerm: terms.Term})
	if terms.Err != nil {
		return nil, terms.Err
	}
	h.Put(raftstate.RegionStateKey(r.ID), newRecord.Raw)
	for _, old := range r.State.Region.Peers {
		stays, _ := newRecord.Region.PeerOn(old.StoreID)
		if stays.ID != old.ID && old.StoreID != h.Store.Ident.StoreID {
			h.evicted = append(h.evicted, report.RegionStore{Region: r.ID, Store: old.StoreID})
		}
	}
	// Add the problem multi-store if the old or the new list has peers on other stores. These still
	// have the old list, and may form a majority with it.
	h.MultiStore(append(slices.Clone(h.args.Peers), r.State.Region.Peers...))
	return line, nil
}

// applySkipped applies the log up to the last entry that TiKV would skip with a higher conf_ver. It
// returns nil if there is no such entry. An entry that cannot be applied is a problem.
func (h *regionPlanner) applySkipped(rp *replay.RegionPlan) (*replay.Applied, error) {
	_, last, err := h.findSkipped(rp)
	if last == 0 || err != nil {
		return nil, err
	}
	// If the new list has its only voter on this store, the entire log counts as committed.
	rp.Region.State.Region.Peers = h.args.Peers
	applied, problems, err := replay.BringTo(h.Store, &h.Batch, rp, replay.Goal{To: last})
	h.Problems = append(h.Problems, problems...)
	if err != nil {
		return nil, err
	}
	stillSkipped, _, err := h.findSkipped(rp) // BringTo has advanced rp
	if err != nil {
		return nil, err
	}
	if stillSkipped != nil {
		h.Problems = append(h.Problems, stillSkipped)
	}
	if applied.To == applied.From {
		return nil, nil
	}
	return &applied, nil
}

// findSkipped looks for unapplied entries, except conf changes, that TiKV would skip with a higher
// conf_ver. It returns the first one, and the index of the last one. Both are zero if there is
// none.
func (h *regionPlanner) findSkipped(rp *replay.RegionPlan) (first *problem.SkippedEntry,
	last uint64,
	err error) {
	id, current := rp.Region.ID, rp.Region.State.Region.Epoch
	// TiKV skips an entry with an older epoch anyway, so only the others count.
	notStale := func(e raftstate.Epoch) bool {
		return e.ConfVer >= current.ConfVer && e.Version >= current.Version
	}
	err = h.Store.Raft.Entries(id, rp.Derived.Applied+1, rp.Derived.Last+1,
		func(e raftstate.Entry) error {
			cmd, err := raftstate.Decode(e)
			if err != nil {
				return nil // TiKV stops at this entry with any epoch
			}
			kind := ""
			if cmd.Admin.Effect().Has(raftstate.ChangesRange|raftstate.SwitchesFlashback) &&
				notStale(cmd.Header.Epoch) {
				kind = cmd.Admin.Type.String()
			}
			for _, q := range cmd.Requests {
				if q.Op == raftstate.OpIngest && notStale(q.SST.Epoch) {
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
		if p.Role == raftstate.Voter && !p.IsWitness {
			voter = true
		}
	}
	switch {
	case !stores[store]:
		return fmt.Errorf("the list does not include this store, %d", store)
	case !voter:
		return fmt.Errorf("the list has no voter with data")
	}
	return nil
}
