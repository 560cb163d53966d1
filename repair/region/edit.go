// Package region changes single regions of one store: apply-tail, cut-tail, tombstone, set-peers,
// and mend --key. Edit runs on the control host. The store plans and writes the change beside its
// data, and gets the log entries of other stores from the control host.
package region

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/agent"
)

// Options of Edit.
type Options struct {
	Command Command
	Args    Arguments // of the command; nil means Args{}
	Force   map[string]bool
	DryRun  bool
	Threads int // 0: those of agent.Host
	Now     time.Time
	Version string
	// Typed are the flags that the backup keeps, so that status can print the command again.
	Typed   []advice.Flag
	Preview func(*agent.Result)
	Confirm func() (bool, error)
	Say     func(format string, args ...any)
	// Sources are the stores of Args.From. They need Attach.
	Sources []ask.Store
}

// Command is the name of a command that changes regions of one store.
type Command string

// Arguments of a command say what it changes. They are stored with the repair. A rerun after a
// crash must have the same. They survive JSON; see Define.
type Arguments interface {
	// Plan adds the changes to e, and returns whether there are any. It writes nothing.
	Plan(e *Edits) (bool, error)
	// Absolute returns the arguments with absolute paths.
	Absolute() Arguments
}

// decoders has a function for each command that reads its arguments from JSON.
var decoders = map[Command]func([]byte) (Arguments, error){}

// Define says that some commands have arguments of the type A. Call it from init.
func Define[A Arguments](commands ...Command) {
	for _, c := range commands {
		decoders[c] = func(b []byte) (Arguments, error) {
			var args A
			err := json.Unmarshal(b, &args)
			return args.Absolute(), err // older versions stored paths as they were typed
		}
	}
}

// Edit changes regions of one stopped store, with preview, backup and undo. The store needs Attach.
func Edit(ctx context.Context, store ask.Store, o Options) (*agent.Result, error) {
	if o.Args == nil {
		o.Args = Args{}
	}
	args, err := json.Marshal(o.Args.Absolute()) // a rerun may start in another directory
	if err != nil {
		return nil, err
	}
	// The sources stay locked until the end, because the edit may read their files. A far end that
	// loses its link closes its store itself.
	defer askClose.Try(context.Background(), append(slices.Clone(o.Sources), store), ask.None{})
	ro := repair.Options{Confirm: o.Confirm,
		Options: agent.Options{Command: string(o.Command), DryRun: o.DryRun, Say: o.Say}}
	return repair.One(ctx, store, ro, o.Preview,
		func(ctx context.Context) (*agent.Prepared, []plan.Action, error) {
			b, err := askBegin.Of(ctx, store, request{o.Command, args, o.Force, o.DryRun,
				o.Threads, o.Now, o.Version, o.Typed})
			if err != nil {
				return nil, nil, err
			}
			if len(o.Sources) > 0 && !b.Published {
				if err := forwardLogs(ctx, store, b, o.Sources); err != nil {
					return nil, nil, b.explainSourceError(store, err)
				}
			}
			p, err := askPlan.Of(ctx, store, ask.None{})
			return p.Prepared, p.Actions, err
		})
}

// explainSourceError adds to the read error of a source that the edited store is fenced, if it is.
// Errors of the edited store say so already.
func (b editStart) explainSourceError(store ask.Store, err error) error {
	isReadError := errors.Is(err, base.ErrIO) || base.Unreadable(err)
	explained := errors.Is(err, base.ErrPartial)
	if !b.Fenced || !isReadError || explained {
		return err
	}
	return &base.Error{Class: base.ErrPartial, Op: "the store is fenced, no data is lost", Err: err,
		Advice: advice.Say("run the same command again to finish, or: `undo %D`", store.Dir())}
}
