// Package repair changes stopped stores: it carries out what a command has planned, verifies it,
// and can undo it.
//
// The package is a part of the program tikv-repair. Its names may change with each release.
package repair

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair/commit"
	"github.com/tikv-repair/tikv-repair/repair/report"
	"github.com/tikv-repair/tikv-repair/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Options of Run. They are the same for all commands.
type Options struct {
	Command string
	Version string          // of the tool
	Force   map[string]bool // accepted problems
	// Problems concern all stores together. Refused is why nothing must be written, whatever the
	// preview shows. The planner sets them.
	Problems []problem.Problem
	Refused  error
	DryRun   bool
	Now      time.Time
	// Preview is called before anything is written; may be nil.
	Preview func()
	// Confirm is called after Preview, unless an interrupted repair continues. False declines. If
	// it is nil, nobody waits for the preview, and a rewind writes tables while it reads.
	Confirm func() (bool, error)
	// Say tells the operator which step begins.
	Say func(format string, args ...any)
	// Together is called when each store is verified, to compare them; may be nil.
	Together func(ctx context.Context) error
	// StayFenced: other stores of the plan are on other machines, and Release removes the fence.
	StayFenced bool

	plan      *plan.Plan // that the stores follow; nil for a command without a plan
	safePoint *mvcc.TS   // the highest GC safe point; nil: unknown

	started time.Time // of this run; Now is that of the first one
	began   time.Time // the same by the clock: tests set Now
}

// Part is the planned change of one store.
type Part struct {
	Store    *scan.Store
	Problems []problem.Problem
	// Result is the preview. Run makes it the result.
	Result *Result
	// Change is nil if there is nothing to write: the store needs no change, or has it already.
	Change *commit.Change
	// Tx is the repair that an interrupted run has begun; nil for a new one. Resume sets it.
	Tx *edit.Tx
	// Record adds the facts of the command to the record of a new repair, and returns the content
	// of plan.json, with that record.
	Record func(*commit.Record) (any, error)
	// Verify returns why the published store is not as planned; "" if it is.
	Verify func(ctx context.Context) (string, error)
	// Actions are the replicas that the change writes or deletes, and Others are stores that the
	// command only reads. The guard compares their rows.
	Actions []plan.Action
	Others  []*scan.Store
	Forgets bool // see guard.Store

	erased  map[uint64][]plan.Held // see guard.Store
	guarded bool
	draft   *rewrite.Draft
}

// Planner plans the change of one or more stores. It writes nothing. It may change the options, if
// an interrupted repair continues.
type Planner func(context.Context, *Options) ([]*Part, error)

// Run changes stores. It is the only way to do so:
//
//	plan     the command looks for an interrupted repair of its own, reads its stores and plans
//	guard    look for rows that a store loses and that the result lacks
//	show     the preview
//	refuse   a disk that fails, and problems that the operator has not accepted
//	ask      the operator
//	commit   one store after the other; from the first write on, TiKV cannot start on it
//	verify   all stores
//	finish   let TiKV start again
//
// Nothing is written before "commit". A run that is interrupted there leaves fences; the same
// command continues, and undo takes everything back.
func Run(ctx context.Context, o Options, planner Planner) (state string, err error) {
	if o.started, o.began = o.Now, time.Now(); o.Say == nil {
		o.Say = func(string, ...any) {}
	}
	parts, err := planner(ctx, &o)
	if err == nil {
		err = guardRows(ctx, o, parts)
	}
	if err != nil {
		return "", err
	}
	if o.Preview != nil {
		o.Preview()
	}
	set := func(s string, err error) (string, error) {
		for _, p := range parts {
			p.Result.State, p.Result.Seconds = s, time.Since(o.began).Seconds()
		}
		return s, err
	}
	for _, p := range parts {
		if err := base.DiskFails(p.Store.FS); err != nil && !o.DryRun {
			return set(commit.StateRefused, err)
		}
	}
	if err := cmp.Or(o.Refused, commit.Refusal(o.Command, "", o.Problems, o.Force)); err != nil {
		return set(commit.StateRefused, err)
	}
	for _, p := range parts {
		if p.published() {
			continue // the operator accepted its problems before
		}
		if err := commit.Refusal(o.Command, p.dir(), p.Problems, o.Force); err != nil {
			return set(commit.StateRefused, err)
		}
	}
	idle := func(p *Part) bool { return p.Change == nil && p.Tx == nil }
	if !slices.ContainsFunc(parts, func(p *Part) bool { return !idle(p) }) {
		return set(commit.StateUnchanged, nil)
	}
	if o.DryRun {
		return set(commit.StateDryRun, each(parts, o, func(p *Part) error { return p.count(ctx) }))
	}
	if !slices.ContainsFunc(parts, func(p *Part) bool { return p.Tx != nil }) {
		if err := commit.Ask(o.Command, parts[0].dir(), o.Confirm); err != nil {
			return "", err
		}
	}
	parts = slices.DeleteFunc(slices.Clone(parts), idle)
	for _, step := range []func(*Part) error{
		func(p *Part) error { return p.checkSpace(ctx) },
		func(p *Part) error { return p.commit(ctx, o) },
		func(p *Part) error { return p.verify(ctx, o) },
	} {
		if err := each(parts, o, step); err != nil {
			return "", err
		}
	}
	if o.Together != nil {
		if err := o.Together(ctx); err != nil {
			return "", err
		}
	}
	if o.StayFenced {
		return commit.StateDone, nil
	}
	return commit.StateDone, each(parts, o, (*Part).finish)
}

// each runs one step for all stores. An error says in which state it leaves the store.
func each(parts []*Part, o Options, step func(*Part) error) error {
	for _, p := range parts {
		if err := step(p); err != nil {
			commit.Note(p.Tx, err)
			return commit.Stopped(p.Store.FS, p.dir(), o.Command,
				p.Tx != nil && p.Tx.J.State != edit.Done, err)
		}
	}
	return nil
}

func (p *Part) dir() string { return p.Store.Layout.Dir }

// published tells whether an earlier run has published the change of the store.
func (p *Part) published() bool { return p.Change == nil && p.Tx != nil }

// count plans the new files without writing them, so that a dry run knows their size.
func (p *Part) count(ctx context.Context) error {
	if p.Change == nil {
		return nil
	}
	d, err := p.Change.Write(ctx, rewrite.CountingSink{})
	if err == nil {
		p.Result.wrote(d)
	}
	return err
}

func (p *Part) checkSpace(ctx context.Context) error {
	if p.Change == nil {
		return nil
	}
	return p.Change.CheckSpace(ctx)
}

func (p *Part) commit(ctx context.Context, o Options) error {
	if p.published() {
		return nil
	}
	if p.Tx == nil {
		r, err := commit.NewRecord(p.Store, o.Command, o.Version, o.Force, o.Now)
		if err != nil {
			return err
		}
		file, err := p.Record(&r)
		if err != nil {
			return err
		}
		if p.Tx, err = p.Change.Begin(&r, file, o.Say); err != nil {
			return err
		}
	}
	d, err := p.Change.Commit(ctx, p.Tx, o.Say)
	p.draft = d
	return err
}

// verify checks the published files, and records the result.
func (p *Part) verify(ctx context.Context, o Options) error {
	if p.Tx.J.State == edit.Done {
		return nil
	}
	o.Say("verifying")
	defer progress.Begin(p.Store.FS, "verifying").End()
	began := time.Now()
	p.Store.Strict() // mend opens damaged stores
	if err := commit.VerifyPublished(p.Store, p.Tx, p.raft()); err != nil {
		return err
	}
	why, err := p.Verify(ctx)
	if err != nil {
		return err
	}
	if why != "" {
		return commit.NotVerified(p.Store, why)
	}
	r := p.Result
	r.RepairID, r.PlanID = p.Tx.J.PlanID, p.Tx.J.PlanID
	if r.After, err = report.Fingerprint(p.Store); err != nil {
		return err
	}
	if p.draft != nil {
		r.wrote(p.draft)
	}
	r.State, r.Fenced = commit.StateDone, o.StayFenced
	r.Backup, r.Saved = p.Tx.Backup(), len(p.Tx.J.Saved)
	r.Started, r.Ended = commit.ToSecond(p.Tx.J.Started),
		o.started.Add(time.Since(o.began)).UTC().Format(time.RFC3339)
	r.Seconds = time.Since(o.began).Seconds()
	r.finished(time.Since(began))
	return p.Tx.FinishFenced(r)
}

// raft returns the edit of the raft store; nil after a resume that only had to publish.
func (p *Part) raft() raftlog.Edit {
	if p.Change == nil {
		return nil
	}
	return p.Change.Raft
}

func (p *Part) finish() error {
	if p.Result.DoneBefore && !p.Result.Fenced {
		return nil // TiKV may have written a panic_mark_file of its own since
	}
	p.Result.Fenced = false
	return p.Tx.RemoveFence()
}

// Resume continues the repair tx of an interrupted run, whose plan.json holds the record r. The
// planner calls it. If the store is published already, the part needs no change any more.
func (p *Part) Resume(tx *edit.Tx, r *commit.Record, o *Options) (published bool, err error) {
	dir := p.dir()
	switch {
	case tx.J.State == edit.Undoing || tx.J.State == edit.Undone:
		return false, commit.CannotContinue(dir, tx, "an undo of this repair was interrupted",
			advice.Say("`undo %D`", dir))
	case o.DryRun:
		return false, commit.CannotPreview(dir, tx)
	}
	p.Tx, o.Now = tx, r.Written // the same files as before
	r.Accept(&o.Force)
	if tx.J.State == edit.Done {
		return true, tx.Result(p.Result)
	}
	o.Say("continuing repair %s, interrupted in state %s", tx.J.PlanID, tx.J.State)
	// The journal may be older than the fence.
	if err := tx.Fence(); err != nil {
		return false, err
	}
	return commit.ResumeCommit(p.Store, tx, r)
}

// One runs a command that changes a single store. The error says in which state the store is.
func One(ctx context.Context, fs base.FS, dir string, o Options, open func() (*scan.Store, error),
	plan func(context.Context, *scan.Store, *Options) (*Part, error)) error {
	s, err := open()
	if err != nil {
		return commit.Stopped(fs, dir, o.Command, false, err)
	}
	defer s.Close()
	_, err = Run(ctx, o, func(ctx context.Context, o *Options) ([]*Part, error) {
		commit.Notes(s, o.Say, o.Say)
		p, err := plan(ctx, s, o)
		if err != nil {
			begun := p != nil && p.Tx != nil && p.Tx.J.State != edit.Done
			if begun {
				commit.Note(p.Tx, err)
			}
			return nil, commit.Stopped(fs, dir, o.Command, begun, err)
		}
		return []*Part{p}, nil
	})
	return err
}
