package agent

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file adds the rewind to the change of one store. A rewriter (Change.SSTs) reads the versions
// newer than T, and later produces SSTs without them. Change.Effect describes the versions and
// locks that the rewind changes.

// planRewind sets the rewriter and the effect, adds the problems of the rewind, and fills in the
// preview. The log entries of all regions must already be applied to the store's view.
//
// If the plan does not rewind this store, planRewind reads nothing, and sets an empty effect.
func (sc *storeChange) planRewind(ctx context.Context, o *Options) error {
	if !sc.storePlan.Rewind {
		sc.keepAllVersions(o)
		return nil
	}
	if err := sc.refuseLostSSTs(o); err != nil {
		return err
	}
	opts := sc.rewriteOptions(sc.plan.ToTS, o)
	opts.Values, opts.Served = sc.mustCheckValues(), servedSpans(sc.plan, sc.Store)
	opts.Garbage, opts.Quick = sc.plan.Garbage, sc.quick
	knownProblems, err := sc.problemsBeforeReading()
	if err != nil {
		return err
	}
	opts.Ahead = sc.mayWriteWhileReading(o, knownProblems)
	if err := sc.readNewerVersions(ctx, o, opts); err != nil {
		return err
	}

	endPhase := sc.Change.SSTs.Phase("planning the new version")
	defer endPhase()
	lockProblems, err := sc.decideLocks()
	if err != nil {
		return err
	}
	sc.Change.Effect.Counters = sc.counterRecords()
	// Remove the snapshots and import files from which TiKV could bring newer versions back.
	files, fileProblems, err := rewrite.PendingFiles(sc.Store, opts.T)
	if err != nil {
		return err
	}
	sc.Change.Remove = append(sc.Change.Remove, files...)
	sc.Problems = slices.Concat(sc.Problems, knownProblems, lockProblems, fileProblems)
	if rawKeys := sc.Change.Effect.RawRemoved; rawKeys > 0 {
		sc.Problems = append(sc.Problems, &problem.RawData{Store: sc.storePlan.StoreID,
			APIVersion: sc.Store.Ident.APIVersion.String(), Keys: uint64(rawKeys)})
	}
	if err := sc.planKeeping(); err != nil {
		return err
	}
	return sc.fillPreview(ctx, o, opts.T)
}

func (sc *storeChange) keepAllVersions(o *Options) {
	sc.Change.SSTs = rewrite.KeepAll(sc.Store, sc.rewriteOptions(mvcc.MaxTS, o))
	sc.Change.Effect = rewrite.NewEffect()
	const bytesToRewrite = 0
	sc.forecastFromPreview(o, bytesToRewrite) // forecasts the remaining work
}

func (sc *storeChange) rewriteOptions(t mvcc.TS, o *Options) rewrite.Options {
	opts := rewrite.Options{T: t, Threads: sc.threads, Memory: sc.memory, Now: o.Now}
	if sc.heal != nil { // this repair also salvages damaged files
		opts.Damaged = sc.heal.SSTs
	}
	return opts
}

// refuseLostSSTs fails if the store has an SST that cannot be opened, and the repair does not heal
// the store. The rewind itself might succeed without reading that file. But the file would stay in
// the store, and RocksDB would not open the result.
func (sc *storeChange) refuseLostSSTs(o *Options) error {
	if sc.heal != nil {
		return nil
	}
	for _, p := range sc.Store.Damage() {
		if f, ok := p.(*problem.DamagedFile); ok && f.CF != "" { // an SST
			return &errs.Error{Class: errs.ErrCorrupt, Op: o.Command, Path: f.Path, CF: f.CF,
				Reason: "a rewind needs a store without damage: " + f.Reason,
				Advice: WithoutStore(sc.dir(), sc.storePlan.StoreID, nil)}
		}
	}
	return nil
}

// mustCheckValues tells whether the rewind checks that the values at T can be read. It skips that
// with --quick, or if an earlier pass over the store has checked all rows.
func (sc *storeChange) mustCheckValues() bool {
	return !sc.quick && len(sc.Store.Unchecked()) > 0
}

// problemsBeforeReading returns the problems of a rewind that are known before any data is read.
func (sc *storeChange) problemsBeforeReading() (ps []problem.Problem, err error) {
	if !sc.plan.KnowsSafePoint() && !sc.plan.Consistent { // else the plan has dealt with it
		ps = append(ps, &problem.UnknownSafePoint{})
	}
	raw, err := collect.RawProblem(sc.Store)
	if raw != nil {
		ps = append(ps, raw)
	}
	return ps, err
}

// mayWriteWhileReading tells whether the rewriter may write the new SSTs already while it reads. It
// may if no prompt follows, and no known problem refuses the repair.
func (sc *storeChange) mayWriteWhileReading(o *Options, known []problem.Problem) bool {
	continuesEarlierRun := sc.Tx != nil
	promptFollows := !sc.noPrompt && !continuesEarlierRun
	return !o.DryRun && !promptFollows && commit.Refusal(o.Command, sc.dir(), known, o.Force) == nil
}

// readNewerVersions creates the rewriter, and lets it compute the effect.
func (sc *storeChange) readNewerVersions(ctx context.Context, o *Options,
	opts rewrite.Options) (err error) {
	change := sc.Change
	if change.SSTs, err = rewrite.New(ctx, sc.Store, opts); err != nil {
		return err
	}
	o.Say("reading versions newer than %s", opts.T)
	endPhase := change.SSTs.Phase("reading versions newer than T")
	change.Effect, err = change.SSTs.Read(ctx)
	endPhase()
	return err
}

// decideLocks chooses to commit or delete each lock: by this store's records alone, or by the plan.
func (sc *storeChange) decideLocks() ([]problem.Problem, error) {
	rewriter, effect := sc.Change.SSTs, sc.Change.Effect
	if sc.alone {
		return rewriter.DecideLocks(effect)
	}
	return rewriter.DecideLocksBy(effect, sc.plan.Txns)
}

// existedAt is rewrite.Effect.ExistedAt. It knows nothing until the preview has read the store.
func (sc *storeChange) existedAt(t mvcc.TS, row []byte) (existed, isKnown bool) {
	if sc.Change == nil || sc.Change.Effect == nil {
		return false, false
	}
	return sc.Change.Effect.ExistedAt(t, row)
}
