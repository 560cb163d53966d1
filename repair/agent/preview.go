package agent

import (
	"context"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/commit"
	"github.com/tikv-repair/tikv-repair/repair/report"
	"github.com/tikv-repair/tikv-repair/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Preview describes the rewind of one store before anything is written. It is plain data, from
// which the driver sums up the loss of the cluster.
type Preview struct {
	// Rewind is the result, as far as that is known.
	*Rewind
	// All counts all keys of the store. Served counts those of which it has the best replica.
	All, Served rewrite.Tally
	// Unreadable are the rows whose values at T cannot be read, by region.
	Unreadable rewrite.LostValues
	// RewoundBefore is nil unless an earlier rewind has deleted versions of T.
	RewoundBefore *problem.RewoundBefore
	Locks         []rewrite.LockLine

	FilesLive, FilesToRewrite int
	SpaceNeeded               int64
	SpaceFree                 int64 // -1: unknown
	SecondsNeeded             float64
	// Unchanged: the store is already at T, and the rewind would write nothing.
	Unchanged bool
}

// Takes returns SecondsNeeded; 0 without a preview.
func (p *Preview) Takes() time.Duration {
	if p == nil {
		return 0
	}
	return time.Duration(p.SecondsNeeded * float64(time.Second))
}

// planRewind works out which versions and locks the rewind changes on this store. It sets
// a.Change.Effect to the result, and a.Change.SSTs to the rewriter that produces the new SSTs. It
// also adds the problems of the rewind, and fills in the preview.
//
// The log entries of all regions must already be applied to the store's view. If the plan does not
// rewind this store, planRewind reads nothing, and sets an empty effect.
func (a *storeChange) planRewind(ctx context.Context, o *Options) (err error) {
	opts := rewrite.Options{T: mvcc.MaxTS, Threads: a.threads, Memory: a.memory, Now: o.Now}
	change := a.Change
	// a.heal is set if this repair also salvages damaged files.
	if a.heal != nil {
		opts.Damaged = a.heal.SSTs
	}
	if !a.storePlan.Rewind {
		change.SSTs, change.Effect = rewrite.KeepAll(a.Store, opts), rewrite.NewEffect()
		const bytesToRewrite = 0
		a.expectChange(o, bytesToRewrite) // forecasts the remaining work
		return nil
	}
	if err := a.refuseLostSSTs(o); err != nil {
		return err
	}
	// Check that the values at T can be read. Skip that with --quick, or if an earlier pass over
	// the store has left no row unchecked.
	opts.Values = !a.quick && len(a.Store.Unchecked()) > 0
	opts.T, opts.Served = a.plan.ToTS, servedSpans(a.plan, a.Store)
	knownProblems, err := a.problemsBeforeReading()
	if err != nil {
		return err
	}
	// Write the new SSTs already while reading, if no prompt follows and no known problem refuses
	// the repair. A continued repair (a.Tx) has no prompt.
	noPrompt := a.noPrompt || a.Tx != nil
	opts.Ahead = !o.DryRun && noPrompt &&
		commit.Refusal(o.Command, a.dir(), knownProblems, o.Force) == nil
	if change.SSTs, err = rewrite.New(ctx, a.Store, opts); err != nil {
		return err
	}
	o.Say("reading versions newer than %s", opts.T)
	endPhase := change.SSTs.Phase("reading versions newer than T")
	change.Effect, err = change.SSTs.Read(ctx)
	endPhase()
	if err != nil {
		return err
	}
	defer change.SSTs.Phase("planning the new version")()
	// Commit or delete each lock: by this store's records alone, or by the plan's decisions.
	var locks []problem.Problem
	if a.alone {
		locks, err = change.SSTs.DecideLocks(change.Effect)
	} else {
		locks, err = change.SSTs.DecideLocksBy(change.Effect, a.plan.Txns)
	}
	if err != nil {
		return err
	}
	// Remove the snapshots and import files from which TiKV could bring newer versions back.
	files, pending, err := rewrite.PendingFiles(a.Store, opts.T)
	if err != nil {
		return err
	}
	change.Remove = append(change.Remove, files...)
	a.Problems = slices.Concat(a.Problems, knownProblems, locks, pending)
	if change.Effect.RawRemoved > 0 {
		a.Problems = append(a.Problems, &problem.RawData{Store: a.storePlan.StoreID,
			APIVersion: a.Store.Ident.APIVersion.String(), Keys: uint64(change.Effect.RawRemoved)})
	}
	return a.fillPreview(ctx, o, opts)
}

// refuseLostSSTs fails if the store has an SST that cannot be opened, and the repair does not heal
// the store. The rewind itself might succeed without reading that file. But the file would stay in
// the store, and RocksDB would not open the result.
func (a *storeChange) refuseLostSSTs(o *Options) error {
	if a.heal != nil {
		return nil
	}
	for _, p := range a.Store.Damage() {
		if f, ok := p.(*problem.DamagedFile); ok && f.CF != "" { // an SST
			return &base.Error{Class: base.ErrCorrupt, Op: o.Command, Path: f.Path, CF: f.CF,
				Reason: "a rewind needs a store without damage: " + f.Reason,
				Advice: WithoutStore(a.dir(), a.storePlan.StoreID, nil)}
		}
	}
	return nil
}

// readsAllValues tells whether the preview of a rewind reads the values of all rows at T. It does
// unless --quick skips them, or an earlier pass has checked rows. The bounds nil, nil mean all
// keys.
func (a *storeChange) readsAllValues() bool {
	return !a.quick && plan.HasSpan(a.Store.Unchecked(), nil, nil)
}

// servedSpans returns the keys whose rows this store counts for the loss that clients see. Each key
// is given to one store, so that a row with three replicas counts once.
//
// If the plan has chosen a winner for a region, the winner's store gets its keys. The replicas of a
// healthy region are equal, so the store with the lowest id gets them. Witnesses have no rows, and
// do not count.
func servedSpans(p *plan.Plan, s *scan.Store) []plan.Span {
	var spans []plan.Span
	thisStore, rewritten := s.Ident.StoreID, map[uint64]bool{}
	for i := range p.Regions {
		r := &p.Regions[i]
		rewritten[r.ID] = r.Decision != plan.DecisionHealthy
		if r.WinnerStore == thisStore {
			spans = append(spans, plan.Span{Start: r.Range.Start, End: r.Range.End})
		}
	}
	// Now the healthy regions. hasLowerID has the stores of the plan with a lower id than this one.
	hasLowerID := map[uint64]bool{}
	for _, other := range p.Stores {
		hasLowerID[other.StoreID] = other.StoreID < thisStore
	}
	for _, r := range s.LiveRegions() {
		d := r.State.Region
		own, _ := d.PeerOn(thisStore)
		if !rewritten[r.ID] && !own.IsWitness && !slices.ContainsFunc(d.Peers,
			func(q raftstate.Peer) bool { return hasLowerID[q.StoreID] && !q.IsWitness }) {
			spans = append(spans, plan.Span{Start: d.StartKey, End: d.EndKey})
		}
	}
	return plan.Union(spans)
}

// problemsBeforeReading returns the problems of a rewind that are known before any data is read.
func (a *storeChange) problemsBeforeReading() (ps []problem.Problem, err error) {
	if !a.plan.KnowsSafePoint() && !a.plan.Consistent { // else the plan has dealt with it
		ps = append(ps, &problem.UnknownSafePoint{})
	}
	raw, err := report.RawProblem(a.Store)
	if raw != nil {
		ps = append(ps, raw)
	}
	return ps, err
}

// fillPreview sets Result.Preview and Result.Rewind from the effect that planRewind has computed.
// It adds estimates of the space and the time that the change takes.
func (a *storeChange) fillPreview(ctx context.Context, o *Options, opts rewrite.Options) error {
	effect, store, change := a.Change.Effect, a.Store, a.Change
	newest, err := store.NewestCommit()
	if err != nil {
		return err
	}
	newest = max(newest, effect.Newest)
	est, err := change.SSTs.Estimate(ctx, effect)
	if err != nil {
		return err
	}
	r := &Rewind{State: commit.StateDryRun, ToTS: opts.T, ToTime: opts.T.RFC3339(),
		NewestCommitTS: newest, NewestCommitTime: newest.RFC3339(),
		VersionsRemoved: effect.VersionsRemoved, RowsChanged: effect.RowsChanged,
		DefaultRows: effect.DefaultRows + effect.Locks.Rows, RawRemoved: effect.RawRemoved,
		LocksRemoved: effect.LocksRemoved, LocksCommitted: effect.LocksCommitted,
		FencesCleared: effect.GCFencesCleared, FilesKept: est.FilesLive, Unapplied: a.unapplied,
		Problems: []problem.JSON{}}
	for _, l := range a.unapplied {
		if l.AppliedFirst < l.Last { // the rewind deletes the entries that it does not apply
			r.RegionsNeutralised++
		}
	}
	p := &Preview{Rewind: r, All: effect.Tally, Served: effect.Served,
		Unreadable: effect.Unreadable, Locks: effect.Locks.Lines, FilesLive: est.FilesLive,
		FilesToRewrite: est.FilesToRewrite,
		SpaceNeeded:    est.Space + change.Raft.Bytes(), SpaceFree: -1}
	// Forecast the remaining work, in a.work, and convert it to a duration. est.Ahead counts the
	// bytes of SSTs that were already written while reading.
	a.expectChange(o, est.Rewritten-est.Ahead)
	took, _ := progress.Left(map[string][]progress.Work{"": {a.work}})
	p.SecondsNeeded = took.Seconds()
	if p.RewoundBefore, err = RewoundBefore(store, opts.T); err != nil {
		return err
	}
	intact := !store.DB.Salvaged && a.heal == nil
	sameFiles := est.FilesToRewrite == 0 && !est.LogChanges && len(change.Remove) == 0
	sameRecords := len(effect.Locks.Lines) == 0 && effect.GCFencesCleared == 0 &&
		effect.RawRemoved == 0 && effect.VersionsRemoved == 0
	p.Unchanged = len(a.storePlan.Actions) == 0 && intact && sameFiles && sameRecords
	if free, err := engine.FreeSpace(store.FS, store.Layout.KVDir); err == nil {
		// SpaceNeeded includes the SSTs that were written ahead, so their space counts as free.
		p.SpaceFree = int64(free) + est.Ahead
	}
	a.Result.Preview, a.Result.Rewind = p, r
	return nil
}
