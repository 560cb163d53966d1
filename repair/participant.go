package repair

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair/commit"
	"github.com/tikv-repair/tikv-repair/repair/guard"
	"github.com/tikv-repair/tikv-repair/repair/report"
	"github.com/tikv-repair/tikv-repair/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Part is the planned change of one store, beside its data.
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
	Others  []guard.Store
	Forgets bool // see guard.Store

	erased map[uint64][]plan.Held // see guard.Store
	// work is Prepared.Work. workAfter is the part of it that follows Commit.
	work      progress.Work
	workAfter int64
}

// participant is the Participant beside the data.
type participant struct {
	fs   base.FS
	dir  string
	o    *Options
	part *Part // nil until the change is planned
}

func (p *participant) Dir() string  { return p.dir }
func (p *participant) Host() string { return "" }

// stopped adds the state of the store and the next step to an error, and notes it in the journal.
func (p *participant) stopped(err error) error {
	var tx *edit.Tx
	if p.part != nil {
		tx = p.part.Tx
	}
	commit.Note(tx, err)
	return commit.Stopped(p.fs, p.dir, p.o.Command, tx != nil && tx.J.State != edit.Done, err)
}

func (p *participant) prepared() *Prepared {
	part := p.part
	return &Prepared{Result: part.Result, Preview: part.Result.preview,
		Problems: problem.Describe(part.Problems), Changes: part.Change != nil,
		Work: part.work, Begun: part.Tx != nil, Accepted: slices.Sorted(maps.Keys(p.o.Force))}
}

func (p *participant) CheckDisk(context.Context) error { return base.DiskFails(p.part.Store.FS) }

func (p *participant) Measure(ctx context.Context) (*Result, error) {
	defer progress.Expect(p.fs, 0)
	if c := p.part.Change; c != nil {
		d, err := c.Write(ctx, rewrite.CountingSink{})
		if err != nil {
			return nil, p.stopped(err)
		}
		p.part.Result.wrote(d)
	}
	return p.part.Result, nil
}

func (p *participant) CheckSpace(ctx context.Context) error {
	if p.part.Change == nil {
		return nil
	}
	return p.stopped(p.part.Change.CheckSpace(ctx))
}

func (p *participant) Fence(ctx context.Context, r FenceRequest) error {
	return p.stopped(p.part.fence(p.o, r.Force, SayOf(ctx)))
}

func (p *participant) Commit(ctx context.Context) (_ *Result, err error) {
	part := p.part
	defer progress.Expect(p.fs, part.workAfter)
	var d *rewrite.Draft
	if part.Change != nil {
		d, err = part.Change.Commit(ctx, part.Tx, SayOf(ctx))
	}
	if err == nil && part.Tx.J.State != edit.Done {
		err = part.verify(ctx, p.o, d)
	}
	return part.Result, p.stopped(err)
}

func (p *participant) Release(context.Context) error { return p.stopped(p.part.Tx.RemoveFence()) }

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
	file, err := p.Record(&r)
	if err != nil {
		return err
	}
	p.Tx, err = p.Change.Begin(&r, file, say)
	return err
}

// verify checks the published files, and records the result. d is nil if an earlier run wrote them.
func (p *Part) verify(ctx context.Context, o *Options, d *rewrite.Draft) error {
	SayOf(ctx)("verifying")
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
	if d != nil {
		r.wrote(d)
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
	_, err = Run(ctx, o, func(ctx context.Context, o *Options) (_ []*Member, err error) {
		commit.Notes(s, o.Say, o.Say)
		for _, tail := range s.DroppedTails() {
			o.Say("note: %s", tail)
		}
		p := &participant{fs: fs, dir: dir, o: o}
		if p.part, err = plan(ctx, s, o); err == nil {
			err = p.part.guard(ctx, o)
		}
		if err != nil {
			return nil, p.stopped(err)
		}
		return []*Member{{Participant: p, Prepared: *p.prepared()}}, nil
	})
	return err
}
