package collect

import (
	"cmp"
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/pending"
)

// This file builds the line of a report that describes one replica: its raft indexes, whether TiKV
// would start it, and whether the planner may use its data.

// describePeer returns the report's line for one replica. Calls for several regions run in
// parallel. So code that changes shared state must go through then.Do, which runs it in the order
// of the regions.
func (c *collector) describePeer(ctx context.Context, r scan.Region,
	then fsys.Then) (*report.PeerReport, error) {
	p := &report.PeerReport{StoreID: c.store.Ident.StoreID, Bytes: c.bytes[r.ID],
		PeerRecords: &report.PeerRecords{RegionID: r.ID, State: r.State.State,
			Region: &r.State.Region, MergeState: r.State.MergeState}}
	// An unreadable raft state or log is a fact for the report. Only other errors end the report.
	raft, rawRaftState, raftErr := c.raftState(r.ID)
	if raftErr != nil && !errs.Unreadable(raftErr) {
		return nil, raftErr
	}
	firstEntry, lastEntry, _, err := c.store.Raft.Bounds(r.ID)
	if err != nil && !errs.Unreadable(err) {
		return nil, err
	}
	p.Fingerprint = PeerFingerprint(r, rawRaftState, firstEntry, lastEntry)
	p.NoRaft, p.NoApply = raft == nil, r.Apply == nil
	if p.Reason = whyNoData(r); p.Reason != "" {
		return p, nil // the planner cannot use the peer, and needs no more facts
	}
	p.Overlaps = c.overlaps[r.ID]
	if err := c.setIndexes(p, r, raft); err != nil {
		return nil, err
	}
	if err := c.addStartRules(p, r, raft, raftErr); err != nil {
		return nil, err
	}
	harm := c.harmOf(r) // the losses from damaged files
	c.addHarm(p, harm)
	if err := c.setUsable(ctx, p, r, raft); err != nil {
		return nil, err
	}
	if err := c.summarizeLog(p, r, firstEntry, then); err != nil {
		return nil, err
	}
	p.OnlyLog = isOnlyLogAtFault(p, harm)
	p.PastCut = c.hasLogEndSurvivedDamage(p)
	return p, nil
}

// whyNoData returns why a peer has no range with data; "" if it has one.
func whyNoData(r scan.Region) string {
	if r.State.State == raftstate.Tombstone {
		return report.IsTombstone
	}
	if !r.State.Region.Initialized() {
		return "it has no range yet, because it has received no snapshot"
	}
	return ""
}

// isOnlyLogAtFault tells whether TiKV would fail on a peer only because of its raft state or log.
func isOnlyLogAtFault(p *report.PeerReport, harm Harm) bool {
	applyStateIntact := !p.NoApply && !harm.Guessed
	dataIntact := p.Usable && p.Gaps == ""
	return applyStateIntact && dataIntact && p.Stops() != "" // Stops says why TiKV would fail
}

// hasLogEndSurvivedDamage tells whether a replica has kept the end of its log in a damaged raft
// store (LogCut). Such damage may take the last entries of any region. But if an entry was written
// after the damaged place, the damage has taken no later entry.
func (c *collector) hasLogEndSurvivedDamage(p *report.PeerReport) bool {
	firstUnappliedOrLast := min(p.Applied+1, p.Last)
	return c.head.LogCut && c.store.LogAfterDamage(p.RegionID, firstUnappliedOrLast)
}

// raftState returns the raft state of a region; nil if there is none. If the raft state cannot be
// read, it is nil, and err gives the reason. The region then lacks its log, but not its data.
func (c *collector) raftState(region uint64) (st *raftstate.RaftLocalState, raw []byte, err error) {
	raw, ok, err := c.store.Raft.RaftState(region)
	if err != nil || !ok {
		return nil, nil, err
	}
	parsed, err := raftstate.ParseRaftLocalState(raw)
	if err != nil {
		return nil, raw, &errs.Error{Class: errs.ErrCorrupt, Op: "read raft state",
			Path: c.store.Layout.RaftDir, Region: region, Err: err}
	}
	return &parsed, raw, nil
}

// setIndexes sets the indexes and terms of a region.
func (c *collector) setIndexes(p *report.PeerReport, r scan.Region,
	raft *raftstate.RaftLocalState) error {
	d := raftstate.Derive(raft, r.Apply)
	terms := &raftlog.Terms{Store: c.store.Raft, Region: r.ID}
	p.Truncated, p.Applied, p.Last = d.Truncated, d.Applied, d.Last
	p.Commit, p.CommitTerm, p.HardTerm = d.Commit, d.CommitTerm, d.Term
	// If the term of the applied entry is unknown, TermOf gives 0. Then use an upper bound: the
	// commit term of the apply state, or else the current term.
	p.AppliedTerm, _ = d.TermOf(d.Applied, terms.Term)
	if a := r.Apply; p.AppliedTerm == 0 && a != nil && a.CommitIndex >= d.Applied {
		// Terms never decrease along a log. So the term of a later entry is right, or too high.
		p.AppliedTerm = a.CommitTerm
	}
	p.AppliedTerm = cmp.Or(p.AppliedTerm, d.Term)
	p.LastTerm, _ = d.TermOf(d.Last, terms.Term)
	hard := raftstate.InitialRaftState().HardState // TiKV assumes it if there is no raft state
	if raft != nil {
		hard = raft.HardState
	}
	p.Vote, p.HardCommit = hard.Vote, hard.Commit
	return errs.IgnoreUnreadable(terms.Err)
}

// addStartRules sets p.StartRules: the checks that TiKV makes when it starts a peer, and that this
// peer fails. An unreadable log entry counts only if TiKV needs the entry. raftErr is the error of
// a raft state that exists but cannot be read.
func (c *collector) addStartRules(p *report.PeerReport, r scan.Region,
	raft *raftstate.RaftLocalState,
	raftErr error) error {
	violations, err := c.store.StartCheck(r, raft)
	if err != nil && !errs.Unreadable(err) {
		return err
	}
	if raftErr != nil {
		// StartCheck has seen no raft state at all. Report the read error in place of its message.
		isMissingRaft := func(v raftstate.Violation) bool {
			return v.Rule == raftstate.RuleMissingRaft
		}
		violations = append(slices.DeleteFunc(violations, isMissingRaft),
			raftstate.Violation{Rule: raftstate.RuleMissingRaft,
				Consequence: raftstate.StopsStart, Message: raftErr.Error()})
	}
	for _, v := range violations {
		p.StartRules = append(p.StartRules, report.StartRule{Rule: int(v.Rule),
			Consequence: v.Consequence.String(), Message: v.Message})
	}
	return nil
}

// setUsable sets p.Usable if the planner may use the data of this replica, and p.Reason if not. The
// replica must hold data whose applied index is known. Its raft state and its log may be missing.
func (c *collector) setUsable(ctx context.Context, p *report.PeerReport, r scan.Region,
	raft *raftstate.RaftLocalState) error {
	own, here := r.State.Region.PeerOn(c.store.Ident.StoreID)
	switch {
	case !here:
		p.Reason = "its own store is not among its peers"
	case own.IsWitness:
		p.Reason = "it is a witness and holds no data"
	case r.State.State == raftstate.Applying:
		p.Reason = "it waits for a snapshot to be applied"
		return c.describeSnapshot(ctx, p, r)
	case r.State.State != raftstate.Normal && r.State.State != raftstate.Merging:
		p.Reason = "its state is " + r.State.State.String()
	case c.lost[r.ID] != nil:
		p.Reason = "a table that may hold its data is lost: " + c.lost[r.ID].Error()
	case r.ApplyErr != nil:
		p.Reason = "its apply state cannot be read: " + r.ApplyErr.Error()
	// Without an apply state, the applied index is known only if the log has never had an entry.
	case r.Apply == nil && (raft == nil || raft.LastIndex > raftstate.InitLogIndex):
		p.Reason = "it has no apply state"
	default:
		// Gaps do not make a replica unusable: the planner decides about them.
		p.Usable = true
		c.reportGaps(p)
	}
	return nil
}

// describeSnapshot reports whether the store has the complete snapshot that an Applying peer waits
// for.
func (c *collector) describeSnapshot(ctx context.Context, p *report.PeerReport,
	r scan.Region) error {
	key := raftstate.AppliedSnapshot(r.ID, r.Apply)
	p.Snapshot = &report.SnapshotReport{Index: key.Index, Term: key.Term,
		Reason: "all its files are missing"}
	all, err := pending.Snapshots(c.store)
	if err != nil {
		return err
	}
	for _, sn := range all {
		if !sn.Received || sn.Key != key {
			continue
		}
		const compareContents = true
		noProgress := func(int64) {}
		if p.Snapshot.Reason, err = sn.Incomplete(ctx, compareContents, noProgress); err != nil {
			return err
		}
		p.Snapshot.Complete = p.Snapshot.Reason == ""
	}
	return nil
}
