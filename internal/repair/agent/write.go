package agent

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/keptrows"
	"github.com/tikv-repair/tikv-repair/internal/repair/losscheck"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file writes the planned change of one store. The control host leads all stores through these
// questions, in this order:
//   - CheckDisk and CheckSpace refuse before the store changes. A dry run then ends with Measure.
//   - Fence makes the undo files, and keeps TiKV from starting.
//   - Commit writes, publishes and verifies the new files.
//   - Release removes the fence, after all stores have committed.
//
// The journal in the undo files (Tx.J) records the progress. After an interruption, Part.Resume
// continues from there.

// Part is the planned change of one store. It exists only on the store's host.
type Part struct {
	Store    *scan.Store
	Problems []problem.Problem
	// Result describes the planned change for the preview. Commit adds the outcome to it.
	Result *Result
	// Change is nil if there is nothing to write: the store needs no change, or has it already.
	Change *commit.Change
	// Idle: the plan changes only other stores. This one gets a journal and a fence.
	Idle bool
	// Tx has the undo files and their journal. Fence creates it, or Resume sets that of an
	// interrupted run. Until then it is nil.
	Tx *journal.Tx
	// Record returns the content of plan.json for new undo files. It gets the fields that all
	// commands record, and must complete them with the command's own, such as RepairID.
	Record func(*commit.Record) (any, error)
	// Verify returns why the published store is not as planned; "" if it is.
	Verify func(ctx context.Context) (string, error)

	// kept is the plan for the rows that a rewind deletes. It needs the size of the unapplied log
	// entries, and Preparation.CopiesRows.
	kept       keptrows.Plan
	entryBytes int64
	copiesRows bool
	// erased tells the loss check which rows planAction has already deleted from the view, by
	// region.
	erased map[uint64]losscheck.Erased
	// work and workAfter are for the progress display. They estimate the work of the change, and
	// the share of it that is left after Commit.
	work      progress.Work
	workAfter int64
}

// writer carries out a Part. It answers the questions of this file.
type writer struct {
	fs  fsys.FS
	dir string
	// options are those of the running command. agent.startJob replaces them for each job.
	options *Options
	part    *Part // nil until the change is planned
}

// explainStop adds the state of the store and the next step to an error, and notes it in the
// journal.
func (w *writer) explainStop(err error) error {
	var tx *journal.Tx
	if w.part != nil {
		tx = w.part.Tx
	}
	begun := tx != nil && tx.J.State != journal.Done
	if begun && err != nil {
		tx.Note(err) // status shows it; the repair does not need it, so Note ignores errors
	}
	return commit.Stopped(w.fs, w.dir, w.options.Command, begun, err)
}

func (w *writer) describeChange() *Prepared {
	part := w.part
	return &Prepared{Result: part.Result, Preview: part.Result.Preview,
		Problems: problem.Describe(part.Problems), Changes: part.Change != nil,
		Work: part.work, Begun: part.Tx != nil, StayFenced: w.options.StayFenced,
		Accepted: slices.Sorted(maps.Keys(w.options.Force))}
}

// CheckDisk fails if the disk could not read a file.
var CheckDisk = rpc.New("store/check-disk", (*writer).checkDisk)

func (w *writer) checkDisk(context.Context, rpc.Empty) (rpc.Empty, error) {
	return rpc.Empty{}, fsys.DiskFails(w.part.Store.FS)
}

// Measure plans the new files without writing them. It ends a dry run.
var Measure = rpc.New("store/measure", (*writer).measure).Checked(rpc.NotNil)

func (w *writer) measure(ctx context.Context, _ rpc.Empty) (*Result, error) {
	defer progress.Expect(w.fs, 0)
	if c := w.part.Change; c != nil {
		d, err := c.Write(ctx, rewrite.CountingSink{})
		if err != nil {
			return nil, w.explainStop(err)
		}
		w.part.Result.addWriteCounts(d)
	}
	return w.part.Result, nil
}

// CheckSpace fails if a file system has too little room for the change. If its argument is true,
// there must also be room for what KeepRows writes, and for the files that the undo files hold.
var CheckSpace = rpc.New("store/check-space", (*writer).checkSpace)

func (w *writer) checkSpace(ctx context.Context, keepsRows bool) (_ rpc.Empty, err error) {
	if w.part.Change != nil {
		var kept keptrows.Plan
		if keepsRows && w.part.Tx == nil { // an earlier run may have written them
			kept = w.part.kept
		}
		err = w.part.Change.CheckSpace(ctx, kept.NewBytes, kept.HeldBytes)
	} else if w.part.Tx == nil {
		err = commit.CheckIdleSpace(w.part.Store)
	}
	return rpc.Empty{}, w.explainStop(err)
}

// Consent is the argument of Fence.
type Consent struct {
	Force map[string]bool // accepted problems
	// LostRows are the problems that the loss check has found in this store.
	LostRows []problem.Record
}

// Fence makes the undo files with the record of the repair. From then on, TiKV does not start.
var Fence = rpc.New("store/fence", (*writer).fence)

func (w *writer) fence(ctx context.Context, c Consent) (rpc.Empty, error) {
	r := w.part.Result
	r.Problems = problem.Merge(r.Problems, c.LostRows)
	return rpc.Empty{}, w.explainStop(w.part.fence(w.options, c.Force, rpc.SayOf(ctx)))
}

// Commit writes and verifies the change, and records its result. The store stays fenced.
var Commit = rpc.New("store/commit", (*writer).commit).Checked(rpc.NotNil)

func (w *writer) commit(ctx context.Context, _ rpc.Empty) (_ *Result, err error) {
	part := w.part
	defer progress.Expect(w.fs, part.workAfter)
	var d *rewrite.Draft
	if part.Change != nil {
		d, err = part.Change.Commit(ctx, part.Tx, rpc.SayOf(ctx))
		if err != nil {
			return part.Result, w.explainStop(err)
		}
	}
	if part.Tx.J.State == journal.Done { // an earlier run has recorded the result
		return part.Result, nil
	}
	if part.Idle {
		err = part.finishIdle(w.options)
	} else {
		err = part.verify(ctx, w.options, d)
	}
	return part.Result, w.explainStop(err)
}

// RecordExamination writes into the journal why the examination of all repaired stores has failed;
// "": it has passed.
var RecordExamination = rpc.New("store/record-examination", (*writer).recordExamination)

func (w *writer) recordExamination(_ context.Context, failure string) (rpc.Empty, error) {
	return rpc.Empty{}, w.explainStop(w.part.Tx.Reject(failure))
}

// Release lets TiKV start again, on files that no linked copy shares.
var Release = rpc.New("store/release", (*writer).release)

func (w *writer) release(context.Context, rpc.Empty) (rpc.Empty, error) {
	s := w.part.Store
	if err := engine.Unshare(s.Disk(), s.Layout.Dir, s.Layout); err != nil {
		return rpc.Empty{}, w.explainStop(err)
	}
	return rpc.Empty{}, w.explainStop(w.part.Tx.RemoveFence())
}

func (p *Part) dir() string { return p.Store.Layout.Dir }

// fence begins the repair, unless an interrupted run has.
func (p *Part) fence(o *Options, force map[string]bool, say func(string, ...any)) error {
	if p.Tx != nil {
		return nil
	}
	r, err := commit.NewRecord(p.Store, o.Command, o.Version, force, o.Now)
	if err != nil {
		return err
	}
	r.Typed = o.Typed
	file, err := p.Record(&r)
	if err != nil {
		return err
	}
	fs := p.Store.FS
	say("fencing the store, undo files in %s", journal.UndoDir(fs, p.dir(), r.RepairID))
	if p.Idle {
		p.Tx, err = journal.Begin(fs, p.dir(), r.RepairID, r.Command, file, nil, r.Written)
	} else {
		p.Tx, err = p.Change.Begin(&r, file)
	}
	return err
}

// finishIdle records the result of a store that has not changed. The journal remembers CURRENT, so
// that undo notices a start of TiKV: each start writes that file.
func (p *Part) finishIdle(o *Options) error {
	r := p.Result
	r.State, r.Fenced, r.UndoDir = commit.StateUnchanged, o.StayFenced, p.Tx.UndoDir()
	r.Command, r.Rewind = p.Tx.J.Command, nil
	return p.Tx.FinishIdle(r.file(), p.Store.FS.PathJoin(p.Store.Layout.KVDir, "CURRENT"))
}

// verify checks the published files, and records the result. d is nil if an earlier run wrote them.
func (p *Part) verify(ctx context.Context, o *Options, d *rewrite.Draft) error {
	rpc.Say(ctx, "verifying")
	defer progress.Begin(p.Store.FS, "verifying").End()
	verifyStart := time.Now()
	p.Store.Strict()          // mend has tolerated damage so far; the repaired store must have none
	var raftEdit raftlog.Edit // nil after a resume that only had to publish
	if p.Change != nil {
		raftEdit = p.Change.Raft
	}
	if err := commit.VerifyPublished(p.Store, p.Tx, raftEdit); err != nil {
		return err
	}
	if p.Change != nil { // with many regions, the result needs this memory
		p.Change.Raft, p.Change.Records = nil, nil
	}
	why, err := p.Verify(ctx)
	if err != nil {
		return err
	}
	if why != "" {
		// If the reason cannot be recorded, the journal is still unfinished, so the fence stays.
		_ = p.Tx.Reject(why)
		return commit.NotVerified(p.Store, why)
	}
	return p.finishVerified(o, d, verifyStart)
}

// finishVerified completes the result of a changed store, and records it in the undo files.
func (p *Part) finishVerified(o *Options, d *rewrite.Draft, verifyStart time.Time) (err error) {
	r := p.Result
	r.RepairID, r.PlanID = p.Tx.J.PlanID, p.Tx.J.PlanID
	if r.After, err = collect.Fingerprint(p.Store); err != nil {
		return err
	}
	if d != nil {
		r.addWriteCounts(d)
	}
	r.State, r.Fenced = commit.StateDone, o.StayFenced
	r.UndoDir, r.Saved = p.Tx.UndoDir(), len(p.Tx.J.Saved)
	r.Started = commit.ToSecond(p.Tx.J.Started)
	r.Ended = o.shownStart.Add(time.Since(o.realStart)).UTC().Format(time.RFC3339)
	r.Seconds = time.Since(o.realStart).Seconds()
	r.syncRewind(time.Since(verifyStart))
	return p.Tx.FinishFenced(r.file())
}

// Resume continues the repair tx of an interrupted run, whose plan.json holds the record r. If that
// run has published its files already, the part needs no change any more.
func (p *Part) Resume(tx *journal.Tx, r *commit.Record, o *Options) (published bool, err error) {
	dir := p.dir()
	switch {
	case tx.J.State == journal.Undoing || tx.J.State == journal.Undone:
		return false, commit.CannotContinue(dir, tx, "an undo of this repair was interrupted",
			hint.Say("`undo %D`", dir))
	case o.DryRun:
		return false, commit.CannotPreview(dir, tx)
	}
	// Use the time of the interrupted run, so that this run writes the same files.
	p.Tx, o.Now = tx, r.Written
	r.Accept(&o.Force) // the problems that the interrupted run has accepted stay accepted
	if tx.J.State == journal.Done {
		return true, tx.ResultWithLists(p.Result)
	}
	o.Say("continuing repair %s, interrupted in state %s", tx.J.PlanID, tx.J.State)
	// The run may have been interrupted after it wrote the journal, and before the fence.
	if err := tx.Fence(); err != nil {
		return false, err
	}
	return commit.ResumeCommit(p.Store, tx, r)
}
