// Package region changes single regions of one store: apply-tail, cut-tail, tombstone and
// set-peers. The package repair/mend uses its Edits, too.
package region

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/agent"
	"github.com/tikv-repair/tikv-repair/repair/commit"
	"github.com/tikv-repair/tikv-repair/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Options of Edit.
type Options struct {
	Command Command
	Args    Arguments // of the command; nil means Args{}
	Force   map[string]bool
	DryRun  bool
	Threads int
	Now     time.Time
	Version string
	Preview func(*agent.Result)
	Confirm func() (bool, error)
	Say     func(format string, args ...any)
	// Reach returns a path of the arguments that is on another host, and nil for one of this
	// machine. It may be nil.
	Reach func(place string) (Other, error)
}

// Command is the name of a command that changes regions of one store.
type Command string

// Arguments of a command say what it changes. They are stored with the repair. A rerun after a
// crash must have the same.
type Arguments interface {
	// Plan adds the changes to e, and returns whether there are any. It writes nothing.
	Plan(e *Edits) (bool, error)
	// Absolute returns the arguments with absolute paths.
	Absolute() Arguments
	// OpensDamaged tells whether the command can change a store with unreadable files.
	OpensDamaged() bool
}

// record is the repair record of an edit.
type record struct {
	commit.Record
	Args  Arguments    `json:"args"`
	Lines []agent.Line `json:"lines"`
}

// Edit changes regions of one stopped store, with preview, backup and undo.
func Edit(ctx context.Context, fs base.FS, dir string, so scan.Options, o Options) (*agent.Result,
	error) {
	if o.Args == nil {
		o.Args = Args{}
	}
	o.Args = o.Args.Absolute() // a rerun may start in another directory
	so.Mode = base.LockToWrite(o.DryRun)
	open := func(so scan.Options) (*scan.Store, error) { return scan.Open(fs, dir, so) }
	e := &Edits{Options: o}
	defer e.closeOthers()
	ro := repair.Options{Confirm: o.Confirm, Options: agent.Options{Command: string(o.Command),
		Version: o.Version, Force: o.Force, DryRun: o.DryRun, Now: o.Now, Say: o.Say}}
	ro.Preview = func() {
		if o.Preview != nil && (e.Tx == nil || e.Change != nil) {
			o.Preview(e.Result)
		}
	}
	err := repair.One(ctx, fs, dir, ro, func() (*scan.Store, error) {
		if o.Args.OpensDamaged() {
			return commit.OpenDamaged(so, open)
		}
		return open(so)
	}, e.plan)
	if e.Result == nil || err != nil && e.Result.State != commit.StateRefused {
		return nil, err
	}
	return e.Result, err
}

// plan continues an interrupted edit, or plans a new one. It writes nothing.
func (e *Edits) plan(ctx context.Context, s *scan.Store, o *agent.Options) (*agent.Part, error) {
	e.Ctx, e.Options.Say = ctx, o.Say
	e.Store, e.Record, e.Verify = s, e.record, e.verify
	e.Result = &agent.Result{Command: string(e.Options.Command), Lines: []agent.Line{},
		Problems: []problem.JSON{}, ClusterID: s.Ident.ClusterID, StoreID: s.Ident.StoreID}
	if published, err := e.resume(o); published || err != nil {
		return &e.Part, err
	}
	e.Options.Now = o.Now
	e.Change = &commit.Change{Store: s, Effect: rewrite.NewEffect(), Records: &rocks.Run{}}
	changes, err := e.Options.Args.Plan(e)
	if err != nil {
		return &e.Part, err
	}
	if e.Change.Raft == nil {
		e.Change.Raft, err = raftlog.PlanEdit(s.Raft, &e.Batch, o.Now)
		if err != nil {
			return &e.Part, err
		}
	}
	if !e.Change.Raft.Empty() {
		sum := e.Change.Raft.Summary()
		e.Result.Raft = &sum
	}
	if e.broken, err = commit.WontStart(s); err != nil {
		return &e.Part, err
	}
	problem.Sort(e.Problems)
	e.Result.Problems = problem.Describe(e.Problems)
	if !changes {
		e.Change = nil
		return &e.Part, nil
	}
	e.Change.SSTs = rewrite.KeepAll(s, rewrite.Options{T: mvcc.MaxTS,
		Threads: e.Options.Threads, Now: o.Now, Damaged: e.Damaged})
	e.Change.Save, err = base.Existing(s.FS, e.Change.Save)
	return &e.Part, err
}

// resume looks for an interrupted edit with the same arguments. It returns true if the edit only
// has to be finished.
func (e *Edits) resume(o *agent.Options) (published bool, err error) {
	tx, err := commit.Unfinished(e.Store)
	if err != nil || tx == nil {
		return false, err
	}
	var named commit.Record
	if err := tx.Plan(&named); err != nil {
		return false, err
	}
	args := reflect.New(reflect.TypeOf(e.Options.Args))
	r := record{Args: args.Interface().(Arguments)}
	same := named.Command == string(e.Options.Command)
	if same {
		if err := tx.Plan(&r); err != nil {
			return false, err
		}
		// Older versions stored paths as they were typed.
		same = reflect.DeepEqual(withoutHosts(r.Args.Absolute()), withoutHosts(e.Options.Args))
	}
	if !same {
		return false, commit.CannotContinue(e.Store.Layout.Dir, tx,
			fmt.Sprintf("the store is fenced by an unfinished %s with other arguments",
				named.Command),
			advice.Say("`undo %D`", e.Store.Layout.Dir))
	}
	e.broken, e.Result.Lines = r.Broken, r.Lines
	if published, err = e.Resume(tx, &r.Record, o); !published {
		e.Result.Lines = []agent.Line{}
	}
	return published, err
}

func (e *Edits) record(r *commit.Record) (any, error) {
	r.RepairID = commit.NewID(r.Command, r.Fingerprint, fmt.Sprint(withoutHosts(e.Options.Args)),
		r.Written)
	r.Broken = e.broken
	r.Fingerprint = cmp.Or(e.Before, r.Fingerprint)
	return &record{Record: *r, Args: e.Options.Args, Lines: e.Result.Lines}, nil
}

// verify checks that the tables are sound, and that TiKV starts every region that it would have
// started before.
func (e *Edits) verify(context.Context) (string, error) {
	for _, f := range commit.CheckSSTs(e.Store, e.Tx) {
		return f.String(), nil
	}
	broken, err := commit.WontStart(e.Store)
	for _, id := range broken {
		if !slices.Contains(e.broken, id) {
			return fmt.Sprintf("TiKV would not start region %d", id), err
		}
	}
	return "", err
}
