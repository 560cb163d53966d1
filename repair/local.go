package repair

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/commit"
	"github.com/tikv-repair/tikv-repair/repair/guard"
	"github.com/tikv-repair/tikv-repair/repair/heal"
	"github.com/tikv-repair/tikv-repair/repair/relog"
	"github.com/tikv-repair/tikv-repair/repair/report"
	"github.com/tikv-repair/tikv-repair/repair/verify"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/history"
)

// Local returns the stores in directories of this machine. It opens none.
func Local(fs base.FS, dirs []string, so scan.Options) []Store {
	var out []Store
	for _, dir := range dirs {
		out = append(out, &local{participant: participant{fs: fs, dir: dir, o: &Options{}}, so: so})
	}
	return out
}

// local is the Store beside the data.
type local struct {
	participant
	so      scan.Options
	memo    scan.Memo
	request OpenRequest
	opened  *opened  // nil while the store is closed
	planned *planned // nil until Prepare
}

// begin forgets an earlier job, and returns the options with which this one opens the store.
func (l *local) begin(ctx context.Context, j Job) scan.Options {
	l.o = &Options{Command: j.Command, Version: j.Version, DryRun: j.DryRun, Now: j.Now,
		Say: SayOf(ctx)}
	so := l.so
	so.Mode, so.Memory = base.LockToWrite(j.DryRun), j.Memory
	so.Overrides.RaftLost = so.Overrides.RaftLost || j.RaftLost
	so.StoreID, so.ClusterID = j.StoreID, j.ClusterID
	so.Stop = func() error { return context.Cause(ctx) }
	return so
}

func (l *local) Open(ctx context.Context, r OpenRequest) (*Opened, error) {
	l.Close()
	so := l.begin(ctx, r.Job)
	so.History, so.Memo = r.ReadsAll, &l.memo
	if r.Sums != nil {
		so.Sums = &scan.Sums{Rule: *r.Sums}
	}
	s, err := openAny(so, r.Strict, func(so scan.Options) (*scan.Store, error) {
		return scan.Open(l.fs, l.dir, so)
	})
	switch l.request = r; {
	case r.PreviewsDamage && errors.Is(err, base.ErrCorrupt):
		return nil, refusesDamage(r.Job, l.dir, l.id(), err)
	case err != nil:
		return nil, l.stopped(l.unreadable(err))
	}
	l.opened, s.problems = s, report.StoreProblems(s.Store)
	expectJob(s.Store, r.Job, false)
	o := l.state()
	note := func(to *[]string) func(string, ...any) {
		return func(format string, args ...any) { *to = append(*to, fmt.Sprintf(format, args...)) }
	}
	commit.Notes(s.Store, note(&o.Warnings), note(&o.Notes))
	o.DroppedTails = s.DroppedTails()
	return o, nil
}

func (l *local) state() *Opened {
	s := l.opened
	return &Opened{ClusterID: s.Ident.ClusterID, StoreID: s.Ident.StoreID,
		APIVersion: int32(s.Ident.APIVersion), Damaged: len(s.Damage()) > 0 || s.IdentLost,
		RegionsLost: s.RegionsLost(), Unread: s.unread, Salvaged: s.heal != nil,
		Unrecorded:        report.Unrecorded(s.Store),
		RecordsUnreadable: s.DB.CF(scan.CFRaft).GapIn(raftstate.RegionStateRange()) != nil}
}

func (l *local) Close() {
	if l.opened != nil {
		l.opened.Close()
	}
	l.opened, l.planned, l.part = nil, nil, nil
}

func (l *local) Fenced(context.Context) (bool, error) {
	progress.Unwind(l.fs)
	f, err := engine.ReadFence(l.fs, l.dir)
	return f != nil && f.Ours, err
}

func (l *local) Regions(context.Context) (live []raftstate.Region, _ error) {
	for _, r := range l.opened.Regions {
		if r.Live() {
			live = append(live, r.State.Region)
		}
	}
	return live, nil
}

func (l *local) Identify(_ context.Context, r IdentifyRequest) (*Opened, error) {
	if err := identify(l.opened.Store, r); err != nil {
		return nil, l.stopped(l.unreadable(err))
	}
	l.opened.problems = report.StoreProblems(l.opened.Store)
	return l.state(), nil
}

func (l *local) RestoreRegions(_ context.Context, known []raftstate.Region) error {
	err := heal.RestoreRegions(l.opened.Store, known)
	if err == nil {
		l.opened.problems = report.StoreProblems(l.opened.Store)
	}
	return l.stopped(err)
}

func (l *local) Salvage(_ context.Context, r SalvageRequest) (_ *Opened, err error) {
	defer expectJob(l.opened.Store, l.request.Job, true)
	if r.Strict {
		l.request.Strict = true
		return l.state(), l.stopped(l.opened.FailAtDamage())
	}
	behind := false
	if r.Logs {
		if behind, err = relog.IsBehind(l.opened.Store); base.Unreadable(err) {
			err = nil
		}
	}
	switch {
	case err == nil && behind && l.request.Strict:
		return nil, ErrDamageMet
	case err == nil && !l.request.Strict && (!l.opened.unread || behind || l.opened.met()):
		err = l.opened.healSelf(l.request.Threads, r.Quick && !behind)
	}
	return l.state(), l.stopped(err)
}

func (l *local) Fingerprint(context.Context) (plan.Fingerprint, error) {
	f, err := report.Fingerprint(l.opened.Store)
	return f, l.stopped(err)
}

func (l *local) Report(ctx context.Context, o report.Options, out io.Writer) error {
	return l.stopped(l.unreadable(l.opened.report(ctx, out, o)))
}

func (l *local) Prepare(ctx context.Context, r PrepareRequest) (*Prepared, error) {
	a := newPlanned(l.opened, r.Plan, l.request.Threads, l.request.Memory)
	a.quick, a.alone, a.Result.PDDirs = r.Quick, l.request.Alone, r.PDDirs
	a.Result.RepairDirs = r.Dirs
	l.planned, l.part = a, &a.Part
	l.o.Say, l.o.started, l.o.began = SayOf(ctx), l.request.Now, time.Now().Add(-r.Elapsed)
	if l.o.Command == CommandApply {
		if err := commit.Blocked(a.Store, r.Plan); err != nil {
			return nil, l.stopped(err)
		}
		a.hashes = verify.Compares(r.Plan)
	}
	done, err := a.resume(l.o)
	if err == nil && !done {
		err = a.edit(ctx, l.o)
	}
	if err != nil {
		return nil, l.stopped(err)
	}
	return l.prepared(), nil
}

func (l *local) guarded() guard.Store { return guarded(l.opened.Store, l.planned.erased) }

func (l *local) Describe(ctx context.Context) (guard.Description, error) {
	d, err := l.guarded().Describe(ctx)
	return d, l.stopped(err)
}

func (l *local) Digests(ctx context.Context, q plan.RowQuery) ([]plan.RowDigest, error) {
	defer progress.Begin(l.fs, guarding).End()
	d, err := l.guarded().Digests(ctx, q)
	return d, l.stopped(err)
}

func (l *local) Rows(ctx context.Context, q plan.RowQuery, fn func(plan.Row) error) error {
	defer progress.Begin(l.fs, guarding).End()
	return l.stopped(l.guarded().Rows(ctx, q, fn))
}

func (l *local) Tables(ctx context.Context, fn func(plan.TableName)) error {
	return l.stopped(l.guarded().Tables(ctx, fn))
}

func (l *local) History(_ context.Context, to *ask.Local) (ask.Store, error) {
	history.Attach(to, l.opened.Store)
	return to, nil
}

func (l *local) Preview(ctx context.Context, r PreviewRequest) (*Prepared, error) {
	a := l.planned
	l.o.Say, l.o.Force, a.unasked = SayOf(ctx), r.Force, r.Unasked
	a.Problems = append(a.Problems, undescribe(r.Problems)...)
	if a.Change != nil {
		if err := a.read(ctx, l.o); err != nil {
			return nil, l.stopped(err)
		}
		if l.o.Command == CommandApply && a.part.Rewind && !a.p.Previewed {
			a.loss()
		}
	}
	problem.Sort(a.Problems)
	a.Result.Problems = problem.Describe(a.Problems)
	return l.prepared(), nil
}

func (l *local) Fence(ctx context.Context, r FenceRequest) error {
	if a := l.planned; r.Plan != nil {
		a.p, a.part = r.Plan, r.Plan.Store(a.part.StoreID)
	}
	return l.participant.Fence(ctx, r)
}

// id returns the id of the store for a message, even if its regions cannot be read.
func (l *local) id() string {
	if l.opened != nil {
		return storeIDText(l.opened.Ident.StoreID)
	}
	so := l.so
	so.Mode, so.NoRegions, so.NoRaft = base.LockShared, true, true
	s, err := scan.Open(l.fs, l.dir, so)
	if err != nil {
		return storeIDText(0)
	}
	defer s.Close()
	return storeIDText(s.Ident.StoreID)
}

func storeIDText(id uint64) string {
	if id == 0 {
		return "ID"
	}
	return fmt.Sprint(id)
}

// unreadable adds to err how to continue without a store whose regions cannot be read.
func (l *local) unreadable(err error) error {
	if !base.Unreadable(err) || errors.Is(err, base.ErrNotStore) {
		return err
	}
	if r := l.request; base.Advice(err).HasFlag("raft-lost") && !r.Strict {
		elsewhere := "name it with --raft-dir"
		if !r.Alone { // that flag is for one store
			elsewhere = "link it: ln -s RAFT-DIR " +
				advice.Quote(l.fs.PathJoin(l.dir, "raft-engine"))
		}
		return &base.Error{Class: base.ErrCorrupt, Op: r.Command, Path: l.dir,
			Reason: "the store has no raft directory", Err: err,
			Advice: advice.Words("mount it, or " + elsewhere + "; if it is lost for good: the " +
				"same command with --raft-lost")}
	}
	return &base.Error{Class: base.ErrCorrupt, Op: l.request.Command, Path: l.dir, Err: err,
		Reason: "the regions of this store cannot be read",
		Advice: withoutStore(l.dir, l.id(), err)}
}

// withoutStore returns the next step if err keeps a store from being read.
func withoutStore(dir, id string, err error) advice.Text {
	next := advice.Say("`mend %D`; or continue with the other stores alone", dir)
	// Another step is better than mend: to mount a directory, or to restore a file.
	if better := base.Advice(err); better != nil && !better.Suggests("mend") {
		next = advice.Say("%s; only if the store is lost for good", better)
	}
	return advice.Say("%s: leave out %s, and add `--failed-stores %s`", next, dir, id)
}

// refusesDamage returns why a rewind does not change a store, after its preview.
func refusesDamage(j Job, dir, id string, err error) error {
	return &base.Error{Class: base.ErrCorrupt, Op: j.Command, Path: dir, Err: err,
		Reason: "a rewind needs a store without damage; the preview lacks the rows that " +
			"cannot be read",
		Advice: withoutStore(dir, id, err)}
}
