package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/verify"
	"github.com/tikv-repair/tikv-repair/scan"
)

// In the undo files of older releases, plan.json is only an undoRecord, with the entire plan and
// the entire preview in it. The text of an encryptedPlan is not packed. Idle stores have no undo
// files. A reset or a mend may have kept no plan at all: this file finishes such an "unplanned"
// repair if it was interrupted.

// unplannedRecord is the record of a reset or a mend of a release that kept no plan for these
// commands.
type unplannedRecord struct {
	Preview json.RawMessage `json:"preview"` // of reset; it has the numbers of the result
	// Args.Keys are the values of mend --key; "all" means the entire store.
	Args struct {
		Keys []string `json:"keys"`
	} `json:"args"`
	// Lines and Gaps go into the result of a mend. Gaps are the replicas that it keeps with damage.
	Lines []RegionResult             `json:"lines"`
	Gaps  []replicastate.KeptReplica `json:"gaps"`
}

// isMendOfFiles tells whether a repair is a mend, and not the edit of single keys.
func isMendOfFiles(tx *journal.Tx) bool {
	var u unplannedRecord
	if tx.J.Command != CommandMend {
		return false
	}
	if err := tx.Plan(&u); err != nil {
		return false
	}
	return len(u.Args.Keys) == 0 || slices.Contains(u.Args.Keys, "all")
}

// finishUnplanned ends the interrupted repair tx, whose record is r. If its new files are complete,
// it publishes and verifies them, and removes the fence. Otherwise it undoes and discards the
// repair. It refuses after an undo has begun, for another T, and in a dry run.
//
// If it has finished a mend, it returns the result in an Earlier, and the command ends there. In
// all other cases it returns nil, and without an error the command goes on to make a new plan.
func (a *agent) finishUnplanned(ctx context.Context, job Rerun, so scan.Options, tx *journal.Tx,
	r *commit.Record) (*Earlier, error) {
	dir := a.dir
	undo := hint.Say("`undo %D`", dir)
	switch {
	case tx.J.State == journal.Undoing || tx.J.State == journal.Undone:
		return nil, commit.CannotContinue(dir, tx, "an undo of this repair was interrupted", undo)
	case r.T != job.ToTS:
		return nil, commit.CannotContinue(dir, tx, fmt.Sprintf(
			"the store is fenced by an unfinished reset to %s (%s)", r.T, r.T.RFC3339()),
			hint.Say("`reset --to-ts %s %D`   (finish it), or: %s", r.T, dir, undo))
	case job.DryRun:
		return nil, commit.CannotPreview(dir, tx)
	}
	res := &Result{RepairID: r.RepairID, PlanID: r.RepairID, Command: r.Command,
		StoreID: r.StoreID, ClusterID: r.ClusterID, State: commit.StateDone, UndoDir: tx.UndoDir(),
		Lines: []RegionResult{}, Problems: []problem.Record{}}
	var err error
	if tx.J.State != journal.Done {
		a.options.Say("continuing repair %s, interrupted in state %s", tx.J.PlanID, tx.J.State)
		res, err = a.publishUnplanned(ctx, so, tx, r, res)
	} else {
		err = releaseUnplanned(tx, r, res)
	}
	if err != nil {
		const begun = true // the repair has begun to write
		return nil, commit.Stopped(a.fs, dir, job.Command, begun, err)
	}
	if res == nil || r.Command != CommandMend {
		return nil, nil
	}
	return &Earlier{Finished: res}, nil
}

// releaseUnplanned removes the fence of a repair that is done. For a mend, it reads the recorded
// result into res.
func releaseUnplanned(tx *journal.Tx, r *commit.Record, res *Result) error {
	if err := tx.RemoveFence(); err != nil {
		return err
	}
	if r.Command != CommandMend {
		return nil
	}
	return tx.ResultWithLists(res)
}

// publishUnplanned publishes and verifies the staged files of tx, and completes res. If the files
// were incomplete, it undoes and discards the repair, and returns nil.
func (a *agent) publishUnplanned(ctx context.Context, so scan.Options, tx *journal.Tx,
	r *commit.Record, res *Result) (*Result, error) {
	// The store of a mend may still have its damaged files. ReadStrict would refuse to open it.
	how := ReadStrict
	if r.Command == CommandMend {
		how = ReadQuick
	}
	s, err := openAny(so, how, func(so scan.Options) (*scan.Store, error) {
		return scan.Open(a.fs, a.dir, so)
	})
	if err != nil {
		return nil, err
	}
	defer s.Close()
	published, err := commit.ResumeCommit(s.Store, tx, r)
	if err != nil {
		return nil, err
	}
	if !published {
		noVerification := func() error { return nil }
		if err := tx.Undo(noVerification); err != nil {
			return nil, err
		}
		return nil, tx.Discard()
	}
	// The new files are in place. From now on, damage is an error when the store is reopened.
	s.Strict()
	if err := verifyUnplanned(ctx, s.Store, tx, r, a.job.Threads); err != nil {
		return nil, err
	}
	var u unplannedRecord
	if err := tx.Plan(&u); err != nil {
		return nil, err
	}
	if r.T != 0 { // a reset
		res.Rewind = &Rewind{}
		err = json.Unmarshal(u.Preview, res.Rewind)
	} else { // a mend
		res.Lines, res.Gaps, res.Kept = append(res.Lines, u.Lines...), u.Gaps, len(u.Gaps) > 0
		res.After, err = collect.Fingerprint(s.Store)
	}
	if err != nil {
		return nil, err
	}
	// For a reset, copy the fields that res and res.Rewind have in common.
	const verifyTime = 0 // not measured here
	res.syncRewind(verifyTime)
	if err := engine.Unshare(a.fs, a.dir, s.Layout); err != nil {
		return nil, err
	}
	return res, tx.Finish(res)
}

// verifyUnplanned verifies the published store. It ignores the regions that TiKV would not have
// started before the repair, either.
func verifyUnplanned(ctx context.Context, s *scan.Store, tx *journal.Tx, r *commit.Record,
	threads int) error {
	if err := commit.VerifyPublished(s, tx, nil); err != nil {
		return err
	}
	// verify.Part needs a plan. Make one up that has no actions, and only the T of a reset.
	found, err := verify.Part(ctx, s, &plan.Plan{ToTS: r.T, Alone: true},
		&plan.StorePlan{Rewind: r.T != 0}, tx, r.Broken, threads)
	for _, f := range found {
		if !slices.Contains(r.Broken, f.Region) {
			return commit.NotVerified(s, f.String())
		}
	}
	return err
}
