package agent

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Preview describes the rewind of one store before anything is written. It is plain data, from
// which the driver sums up the loss of the cluster.
type Preview struct {
	// Rewind has the counts that are known before writing, such as that of deleted versions.
	*Rewind
	// All counts all keys of the store. Served counts those of which it has the best replica.
	All, Served rewrite.Tally
	// DeletedCommits also has the versions in unapplied entries and behind locks. It is nil if the
	// driver counts these for all stores together.
	DeletedCommits *deletedrows.Count `json:"Price,omitempty"`
	// CommitHashes is that of rewrite.Effect.
	CommitHashes map[uint64]uint64 `json:",omitempty"`
	// Unreadable are the rows whose values at T cannot be read, by region.
	Unreadable rewrite.LostValues
	// RewoundBefore is nil unless an earlier rewind has deleted versions that were visible at T.
	RewoundBefore  *problem.RewoundBefore
	Locks          []rewrite.LockLine
	PartialCommits []mvcc.TS `json:"TornCommits,omitempty"` // see rewrite.LockEdit

	FilesLive, FilesToRewrite int
	SpaceNeeded               int64
	SpaceFree                 int64 // -1: unknown
	// SpaceHeld is the size of the files that stay in use, and that the undo files link. RowBytes
	// is rewrite.Effect.RowFileBytes, plus the size of the unapplied entries.
	SpaceHeld, RowBytes int64
	SecondsNeeded       float64
	// Unchanged: the store is already at T, and the rewind would write nothing.
	Unchanged bool
}

// Records returns the numbers of the rewind's own pass over the write records.
func (p *Preview) Records() deletedrows.Count {
	return deletedrows.Count{All: p.All, Once: p.Served, DropsEntries: p.RegionsNeutralised > 0}
}

// Estimate returns the best numbers that the store has by itself.
func (p *Preview) Estimate() deletedrows.Count {
	if p.DeletedCommits == nil {
		return p.Records()
	}
	return *p.DeletedCommits
}

// Takes returns SecondsNeeded; 0 without a preview.
func (p *Preview) Takes() time.Duration {
	if p == nil {
		return 0
	}
	return time.Duration(p.SecondsNeeded * float64(time.Second))
}

// fillPreview sets Result.Preview and Result.Rewind from the effect that planRewind has computed.
// It adds estimates of the space and the time that the change takes.
func (sc *storeChange) fillPreview(ctx context.Context, o *Options, t mvcc.TS) error {
	effect, store, change := sc.Change.Effect, sc.Store, sc.Change
	newest, err := store.NewestCommit()
	if err != nil {
		return err
	}
	newest = max(newest, effect.Newest)
	est, err := change.SSTs.Estimate(ctx, effect)
	if err != nil {
		return err
	}
	r := sc.describeRewind(t, newest)
	r.FilesKept = est.FilesLive
	p := &Preview{Rewind: r, All: effect.Tally, Served: effect.Served,
		CommitHashes: effect.CommitHashes,
		Unreadable:   effect.Unreadable, Locks: effect.Locks.Lines, FilesLive: est.FilesLive,
		FilesToRewrite: est.FilesToRewrite, PartialCommits: effect.Locks.PartialCommits,
		SpaceNeeded: est.Space + change.Raft.Bytes() + sc.kept.NewBytes, SpaceFree: -1,
		SpaceHeld: sc.kept.HeldBytes, RowBytes: effect.RowFileBytes() + sc.entryBytes}
	// Forecast the remaining work, in sc.work, and convert it to a duration. est.Ahead counts the
	// bytes of SSTs that were already written while reading.
	sc.forecastFromPreview(o, est.Rewritten-est.Ahead)
	took, _ := progress.Left(map[string][]progress.Work{"": {sc.work}})
	p.SecondsNeeded = took.Seconds()
	if p.RewoundBefore, err = RewoundBefore(store, t); err != nil {
		return err
	}
	intact := !store.DB.Salvaged && sc.heal == nil
	sameFiles := est.FilesToRewrite == 0 && !est.LogChanges && len(change.Remove) == 0
	p.Unchanged = len(sc.storePlan.Actions) == 0 && intact && sameFiles && keepsAllRecords(effect)
	if free, err := engine.FreeSpace(store.FS, store.Layout.KVDir); err == nil {
		// SpaceNeeded includes the SSTs that were written ahead, so their space counts as free.
		p.SpaceFree = int64(free) + est.Ahead
	}
	sc.Result.Preview, sc.Result.Rewind = p, r
	return nil
}

// countLossAlone adds the versions in unapplied entries and behind locks to the preview, as far as
// this store alone knows that they are committed. self answers for the store.
func (sc *storeChange) countLossAlone(ctx context.Context, self rpc.Client) (err error) {
	p := sc.Result.Preview
	if p == nil {
		return nil
	}
	served := servedSpans(sc.plan, sc.Store)
	isServed := func(key []byte) bool { return keyrange.HasKey(served, mvcc.EncodeBytes(nil, key)) }
	p.DeletedCommits, err = deletedrows.CountRewind(ctx, []rpc.Client{self}, p.Records(),
		deletedrows.CountOptions{T: p.ToTS, IsServed: isServed})
	return err
}

// listStrays returns the regions in which the rewind can delete versions, although the store has no
// record of them. These are the new regions that adopt rows. If region records are lost, a region
// without an id and without bounds stands for them.
func (sc *storeChange) listStrays() (strays []raftstate.Region) {
	for i := range sc.storePlan.Actions {
		if act := &sc.storePlan.Actions[i]; act.Adopt {
			strays = append(strays, act.New.Region)
		}
	}
	if sc.Store.RegionsLost() {
		strays = append(strays, raftstate.Region{})
	}
	return strays
}

// describeRewind returns the counts of a rewind to t. newest is the store's newest commit.
func (sc *storeChange) describeRewind(t, newest mvcc.TS) *Rewind {
	effect := sc.Change.Effect
	r := &Rewind{State: commit.StateDryRun, ToTS: t, ToTime: t.RFC3339(),
		NewestCommitTS: newest, NewestCommitTime: newest.RFC3339(),
		VersionsRemoved: effect.VersionsRemoved, RowsChanged: effect.RowsChanged,
		DefaultRows: effect.DefaultRows + effect.Locks.Rows, RawRemoved: effect.RawRemoved,
		LocksRemoved: effect.LocksRemoved, LocksCommitted: effect.LocksCommitted,
		FencesCleared: effect.GCFencesCleared, Unapplied: sc.unapplied,
		Problems: []problem.Record{}}
	for _, l := range sc.unapplied {
		if l.AppliedFirst < l.Last { // the rewind deletes the entries that it does not apply
			r.RegionsNeutralised++
		}
	}
	return r
}

func keepsAllRecords(effect *rewrite.Effect) bool {
	return len(effect.Locks.Lines) == 0 && effect.GCFencesCleared == 0 &&
		effect.RawRemoved == 0 && effect.VersionsRemoved == 0 && effect.Counters == nil
}

// servedSpans returns the keys whose rows this store counts for the loss that clients see. Each key
// is given to one store, so that a row with three replicas counts once.
//
// If the plan has chosen a winner for a region, the winner's store gets its keys. The replicas of a
// healthy region are equal, so the store with the lowest id gets them. Witnesses have no rows, and
// do not count.
func servedSpans(p *plan.Plan, s *scan.Store) []keyrange.Span {
	var spans []keyrange.Span
	add := func(start, end []byte) { // joins neighbours at once, to save memory
		last := len(spans) - 1
		if last >= 0 && len(start) > 0 && bytes.Equal(spans[last].End, start) {
			spans[last].End = end
		} else {
			spans = append(spans, keyrange.Span{Start: start, End: end})
		}
	}
	thisStore, rewritten := s.Ident.StoreID, map[uint64]bool{}
	for i := range p.Regions {
		r := &p.Regions[i]
		rewritten[r.ID] = r.Decision != plan.DecisionHealthy
		if r.WinnerStore == thisStore {
			add(r.Range.Start, r.Range.End)
		}
	}
	// Now the healthy regions. hasLowerID has the stores of the plan with a lower id than this one.
	hasLowerID := map[uint64]bool{}
	for _, other := range p.Stores {
		hasLowerID[other.StoreID] = other.StoreID < thisStore
	}
	takesPrecedence := func(q raftstate.Peer) bool { return hasLowerID[q.StoreID] && !q.IsWitness }
	for r := range s.RegionFinder().Regions() {
		d := r.State.Region
		own, _ := d.PeerOn(thisStore)
		if !rewritten[r.ID] && !own.IsWitness && !slices.ContainsFunc(d.Peers, takesPrecedence) {
			add(d.StartKey, d.EndKey)
		}
	}
	return keyrange.Union(spans)
}
