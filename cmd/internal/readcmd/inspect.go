package readcmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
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
	for _, o := range datadir.AskInspect.Try(ctx, a.AtAll(a.TryReach(dirs)), rpc.Empty{}) {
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
	if err := a.OutputDoc(out, render.InspectDoc(out.Stores, out.PD)); err != nil {
		return err
	}
	if out.firstErr != nil && len(dirs) > 1 {
		return &errs.Error{Class: term.ClassOf(out.firstErr), Op: "inspect",
			Reason: fmt.Sprintf("not all of %d directories could be read", len(dirs))}
	}
	return out.firstErr
}
