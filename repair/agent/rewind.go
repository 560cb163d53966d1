package agent

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair/commit"
	"github.com/tikv-repair/tikv-repair/repair/report"
	"github.com/tikv-repair/tikv-repair/repair/rewrite"
)

// This file adds the rewind to the change of one store. A rewriter (Change.SSTs) reads the versions
// newer than T, and later produces SSTs without them. Change.Effect describes the versions and
// locks that the rewind changes.

// planRewind sets the rewriter and the effect, adds the problems of the rewind, and fills in the
// preview. The log entries of all regions must already be applied to the store's view.
//
// If the plan does not rewind this store, planRewind reads nothing, and sets an empty effect.
func (a *storeChange) planRewind(ctx context.Context, o *Options) error {
	if !a.storePlan.Rewind {
		a.keepAllVersions(o)
		return nil
	}
	if err := a.refuseLostSSTs(o); err != nil {
		return err
	}
	opts := a.rewriteOptions(a.plan.ToTS, o)
	opts.Values, opts.Served = a.mustCheckValues(), servedSpans(a.plan, a.Store)
	knownProblems, err := a.problemsBeforeReading()
	if err != nil {
		return err
	}
	opts.Ahead = a.mayWriteAhead(o, knownProblems)
	if err := a.readNewerVersions(ctx, o, opts); err != nil {
		return err
	}

	endPhase := a.Change.SSTs.Phase("planning the new version")
	defer endPhase()
	lockProblems, err := a.decideLocks()
	if err != nil {
		return err
	}
	// Remove the snapshots and import files from which TiKV could bring newer versions back.
	files, fileProblems, err := rewrite.PendingFiles(a.Store, opts.T)
	if err != nil {
		return err
	}
	a.Change.Remove = append(a.Change.Remove, files...)
	a.Problems = slices.Concat(a.Problems, knownProblems, lockProblems, fileProblems)
	if rawKeys := a.Change.Effect.RawRemoved; rawKeys > 0 {
		a.Problems = append(a.Problems, &problem.RawData{Store: a.storePlan.StoreID,
			APIVersion: a.Store.Ident.APIVersion.String(), Keys: uint64(rawKeys)})
	}
	return a.fillPreview(ctx, o, opts.T)
}

func (a *storeChange) keepAllVersions(o *Options) {
	a.Change.SSTs = rewrite.KeepAll(a.Store, a.rewriteOptions(mvcc.MaxTS, o))
	a.Change.Effect = rewrite.NewEffect()
	const bytesToRewrite = 0
	a.expectChange(o, bytesToRewrite) // forecasts the remaining work
}

func (a *storeChange) rewriteOptions(t mvcc.TS, o *Options) rewrite.Options {
	opts := rewrite.Options{T: t, Threads: a.threads, Memory: a.memory, Now: o.Now}
	if a.heal != nil { // this repair also salvages damaged files
		opts.Damaged = a.heal.SSTs
	}
	return opts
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

// mustCheckValues tells whether the rewind checks that the values at T can be read. It skips that
// with --quick, or if an earlier pass over the store has checked all rows.
func (a *storeChange) mustCheckValues() bool {
	return !a.quick && len(a.Store.Unchecked()) > 0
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

// mayWriteAhead tells whether the rewriter may write the new SSTs already while it reads. It may if
// no prompt follows, and no known problem refuses the repair.
func (a *storeChange) mayWriteAhead(o *Options, known []problem.Problem) bool {
	continuesEarlierRun := a.Tx != nil
	promptFollows := !a.noPrompt && !continuesEarlierRun
	return !o.DryRun && !promptFollows && commit.Refusal(o.Command, a.dir(), known, o.Force) == nil
}

// readNewerVersions creates the rewriter, and lets it compute the effect.
func (a *storeChange) readNewerVersions(ctx context.Context, o *Options,
	opts rewrite.Options) (err error) {
	change := a.Change
	if change.SSTs, err = rewrite.New(ctx, a.Store, opts); err != nil {
		return err
	}
	o.Say("reading versions newer than %s", opts.T)
	endPhase := change.SSTs.Phase("reading versions newer than T")
	change.Effect, err = change.SSTs.Read(ctx)
	endPhase()
	return err
}

// decideLocks chooses to commit or delete each lock: by this store's records alone, or by the plan.
func (a *storeChange) decideLocks() ([]problem.Problem, error) {
	rewriter, effect := a.Change.SSTs, a.Change.Effect
	if a.alone {
		return rewriter.DecideLocks(effect)
	}
	return rewriter.DecideLocksBy(effect, a.plan.Txns)
}
