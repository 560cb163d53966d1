package readcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/scan"
)

func (a *App) inspectCmd() *cobra.Command {
	var limits, pdSteps, space bool
	var pd []string // --pd DIR means the same as the argument DIR
	cmd := term.Command("inspect", func(cmd *cobra.Command, args []string) error {
		args = slices.Concat(args, pd)
		switch {
		case space:
			return a.printSpace(args)
		case limits && pdSteps:
			return term.Usagef("--limits and --pd-steps exclude each other")
		case limits:
			return a.printLimits(cmd.Context(), args)
		case pdSteps:
			return a.printPDSteps(args)
		}
		return a.inspect(cmd.Context(), args)
	})
	f := cmd.Flags()
	f.BoolVar(&limits, "limits", false, "show the facts that limit a recovery point")
	f.BoolVar(&pdSteps, "pd-steps", false, "print the steps to a running cluster")
	f.BoolVar(&space, "space", false, "show what can be deleted when a disk is full")
	f.Var((*term.Places)(&pd), "pd", "data `directory` of the stopped PD")
	a.addReadFlags(f)
	return cmd
}

// inspectResult is the result of inspect.
type inspectResult struct {
	Stores []*describe.Inspection `json:"stores"`
	PD     []*describe.PD         `json:"pd"`
	failures
}

// inspect shows all directories. It goes on after one that cannot be opened.
func (a *App) inspect(ctx context.Context, dirs []string) error {
	if err := a.OneStore(dirs); err != nil {
		return err
	}
	out := &inspectResult{Stores: []*describe.Inspection{},
		failures: failures{Failed: []failedDir{}}}
	var members []*describe.PDMember
	for _, o := range askInspect.Try(ctx, a.AtAll(a.TryReach(dirs)), rpc.Empty{}) {
		in, err := o.Answer, o.Err
		var m *describe.PDMember
		if in == nil && err == nil { // the directory is one of PD
			m, err = describe.AskPDMember(ctx, o.Client)
		}
		switch {
		case err != nil:
			a.recordFailure(&out.failures, o.Dir(), err, len(dirs) > 1)
		case m != nil:
			members = append(members, m)
		default:
			in.Dir, out.Stores = o.Dir(), append(out.Stores, in)
			if len(in.Unreadable) > 0 && out.firstErr == nil {
				out.firstErr = &errs.Error{Class: errs.ErrCorrupt, Op: "inspect", Path: o.Dir(),
					Reason: in.Unreadable[0]}
			}
		}
	}
	var err error
	if out.PD, err = describe.GroupPD(members); err != nil {
		return err
	}
	if err := a.OutputDoc(out, out.doc()); err != nil {
		return err
	}
	if out.firstErr != nil && len(dirs) > 1 {
		return &errs.Error{Class: term.ClassOf(out.firstErr), Op: "inspect",
			Reason: fmt.Sprintf("not all of %d directories could be read", len(dirs))}
	}
	return out.firstErr
}

var askInspect = rpc.New("inspect", inspectOne)

// inspectOne shows one store, and returns nil for PD. If only the raft store is damaged, it shows
// the rest.
func inspectOne(a Job, _ context.Context, _ rpc.Empty) (*describe.Inspection, error) {
	if describe.IsPD(a.FS, a.Dir) {
		return nil, nil
	}
	o, dir := a.tolerantOptions(), a.Dir
	s, err := scan.Open(a.FS, dir, o)
	var raftErr error
	if errors.Is(err, errs.ErrCorrupt) || errors.Is(err, errs.ErrUnsupported) {
		raftErr = err
		o.NoRaft, o.Overrides.NoRaft = true, true
		if s, err = scan.Open(a.FS, dir, o); err != nil {
			return nil, raftErr
		}
	}
	if err != nil {
		return nil, err
	}
	defer a.closeStore(s)
	a.sayRunning(s)
	a.TellDamage(s)
	in := describe.Inspect(s)
	if raftErr != nil {
		in.Unreadable = append(in.Unreadable, "raft store: "+raftErr.Error())
	}
	return in, nil
}
