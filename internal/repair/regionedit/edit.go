// Package regionedit changes single regions of one store: apply-tail, cut-tail, tombstone,
// set-peers, and mend --key. Edit runs on the control host. The store plans and writes the change
// beside its data, and gets the log entries of other stores from the control host.
package regionedit

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// Options of Edit.
type Options struct {
	Command Command
	Args    Arguments       // of the command; nil means Args{}
	Force   map[string]bool // the names of the problems that the operator accepts
	DryRun  bool
	Threads int // 0: the number in the store's agent.Host
	Now     time.Time
	Version string
	// Typed are the flags that the undo files keep, so that status can print the command again.
	Typed []hint.Flag
	// Preview shows the planned change. Confirm then asks the operator, and false declines. Both
	// may be nil.
	Preview func(*agent.Result)
	Confirm func() (bool, error)
	Say     func(format string, args ...any)
	// Sources are the stores from which apply-tail --from takes log entries.
	Sources []rpc.Client
	// Consulted are further stores for a Consulter. They answer the questions of package cluster.
	Consulted []rpc.Client
	// Others show whether the rows of a deleted replica survive; nil without a deployment.
	Others repair.Others

	mayRun bool // set by Precheck
}

// Command is the name of a command that changes regions of one store.
type Command string

// Arguments of a command say what it changes. Edit sends them to the store as JSON, so Define must
// register their type. They are also stored with the repair: a rerun after a crash must have the
// same arguments.
type Arguments interface {
	// Plan adds the changes to e, and returns whether there are any. It writes nothing.
	Plan(e *Edits) (bool, error)
	// Absolute returns the arguments with absolute paths.
	Absolute() Arguments
}

// Consulter is implemented by Arguments whose plan depends on other stores.
type Consulter interface {
	// Consult runs on the control host, before Plan. stores are the opened store, and then
	// Options.Consulted.
	Consult(ctx context.Context, stores []rpc.Client) error
}

// decoders has a function for each command that reads its arguments from JSON.
var decoders = map[Command]func([]byte) (Arguments, error){}

// Define says that some commands have arguments of the type A. Call it from init.
func Define[A Arguments](commands ...Command) {
	for _, c := range commands {
		decoders[c] = func(b []byte) (Arguments, error) {
			var args A
			err := json.Unmarshal(b, &args)
			return args.Absolute(), err // the paths may be as they were typed
		}
	}
}

// Edit changes regions of one stopped store, with a preview and undo files. Attach must have been
// called beside the data of store and of each source, so that they answer the calls of this
// package.
func Edit(ctx context.Context, store rpc.Client, o Options) (*agent.Result, error) {
	if o.Args == nil {
		o.Args = Args{}
	}
	args, err := json.Marshal(o.Args.Absolute()) // a rerun may start in another directory
	if err != nil {
		return nil, err
	}
	// The sources stay locked until the end, because the edit may read their files. A far end that
	// loses its link closes its store itself.
	defer askClose.Try(context.Background(), append(slices.Clone(o.Sources), store), rpc.Empty{})
	runOptions := repair.Options{Confirm: o.Confirm,
		Command: string(o.Command), DryRun: o.DryRun, Say: o.Say}
	// repair.One shows, confirms and writes the change. The function below only plans it: it opens
	// the store, sends it the log entries that it wants from the sources, and asks for its plan.
	return repair.One(ctx, store, o.Others, runOptions, o.Preview,
		func(ctx context.Context) (repair.Edit, error) {
			start, err := askBegin.Of(ctx, store, request{o.Command, args, o.Force, o.DryRun,
				o.mayRun, o.Threads, o.Now, o.Version, o.Typed})
			if err != nil {
				return repair.Edit{}, err
			}
			// Published: an interrupted run has put the new files in place, and no entries are
			// needed.
			if len(o.Sources) > 0 && !start.Published {
				if err := forwardLogs(ctx, store, start, o.Sources); err != nil {
					return repair.Edit{}, start.explainSourceError(store, err)
				}
			}
			if c, ok := o.Args.(Consulter); ok && !start.Published {
				if err := c.Consult(ctx, append([]rpc.Client{store}, o.Consulted...)); err != nil {
					return repair.Edit{}, start.explainSourceError(store, err)
				}
			}
			return askPlan.Of(ctx, store, rpc.Empty{})
		})
}

// Precheck makes a dry run of Edit on a store that may be running. It returns the problems and the
// error that the stop of that store cannot change, such as a region that is not there.
func Precheck(ctx context.Context, store rpc.Client, o Options) (lasting []problem.Record,
	_ error) {
	o.DryRun, o.mayRun = true, true
	o.Preview = func(r *agent.Result) {
		for _, p := range r.Problems {
			// The other commands change only regions with unapplied entries, which come and go.
			isCertain := o.Command == SetPeers || o.Command == Tombstone
			if isCertain && (p.Name == new(problem.MultiStore).Name() ||
				p.Name == new(problem.LastReplica).Name()) {
				lasting = append(lasting, p)
			}
		}
	}
	if _, err := Edit(ctx, store, o); errors.Is(err, errs.ErrUsage) {
		return nil, err
	}
	return lasting, errs.Interrupted(ctx)
}

// explainSourceError handles a source that cannot be read while an interrupted edit continues. The
// edited store still has its fence then, so the returned error says how to finish or undo the edit.
// Other errors stay unchanged. One of class ErrPartial has that explanation already.
func (b editStart) explainSourceError(store rpc.Client, err error) error {
	isReadError := errors.Is(err, errs.ErrIO) || errs.Unreadable(err)
	explained := errors.Is(err, errs.ErrPartial)
	if !b.Fenced || !isReadError || explained {
		return err
	}
	return &errs.Error{Class: errs.ErrFenced, Op: "the store is fenced, no data is lost", Err: err,
		Advice: hint.Say("run the same command again to finish, or: `undo %D`", store.Dir())}
}
