package look

import (
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/show"
)

func (a *App) inspectCmd() *cobra.Command {
	var limits, pdSteps, space bool
	var pd []string // the same as among the arguments
	cmd := console.Command("inspect", func(cmd *cobra.Command, args []string) error {
		args = slices.Concat(args, pd)
		switch {
		case space:
			return a.space(args)
		case limits && pdSteps:
			return console.Usagef("--limits and --pd-steps exclude each other")
		case limits:
			return a.limits(cmd.Context(), args)
		case pdSteps:
			return a.pdSteps(args)
		}
		return a.inspect(args)
	})
	f := cmd.Flags()
	f.BoolVar(&limits, "limits", false, "show what speaks against a time T to return to")
	f.BoolVar(&pdSteps, "pd-steps", false, "print the steps to a running cluster")
	f.BoolVar(&space, "space", false, "show what can be deleted when a disk is full")
	f.Var((*console.Directories)(&pd), "pd", "data `directory` of the stopped PD")
	a.readFlags(f)
	return cmd
}

// inspected is the result of inspect.
type inspected struct {
	Stores []*show.Inspection `json:"stores"`
	PD     []*show.PD         `json:"pd"`
	failures
}

// inspect shows all directories. It goes on after one that cannot be opened.
func (a *App) inspect(dirs []string) error {
	if err := a.OneStore(dirs); err != nil {
		return err
	}
	out := &inspected{Stores: []*show.Inspection{}, failures: failures{Failed: []failedDir{}}}
	var members []*show.PDMember
	for _, dir := range dirs {
		if show.IsPD(a.FS, dir) {
			if m, err := show.ReadPDMember(a.FS, dir); err != nil {
				a.fail(&out.failures, dir, err, len(dirs) > 1)
			} else {
				members = append(members, m)
			}
			continue
		}
		in, err := a.inspectOne(dir)
		if err != nil {
			a.fail(&out.failures, dir, err, len(dirs) > 1)
			continue
		}
		if out.Stores = append(out.Stores, in); len(in.Unreadable) > 0 && out.first == nil {
			out.first = &base.Error{Class: base.ErrCorrupt, Op: "inspect", Path: dir,
				Reason: in.Unreadable[0]}
		}
	}
	var err error
	if out.PD, err = show.GroupPD(members); err != nil {
		return err
	}
	if err := a.OutputDoc(out, out.doc()); err != nil {
		return err
	}
	if out.first != nil && len(dirs) > 1 {
		return &base.Error{Class: console.ClassOf(out.first), Op: "inspect",
			Reason: fmt.Sprintf("not all of %d directories could be read", len(dirs))}
	}
	return out.first
}

// inspectOne shows one store. If only the raft store is damaged, it shows the rest.
func (a *App) inspectOne(dir string) (*show.Inspection, error) {
	o := a.readAll()
	s, err := scan.Open(a.FS, dir, o)
	var raftErr error
	if errors.Is(err, base.ErrCorrupt) || errors.Is(err, base.ErrUnsupported) {
		o.NoRaft, o.Overrides.NoRaft, raftErr = true, true, err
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
	in := show.Inspect(s)
	if raftErr != nil {
		in.Unreadable = append(in.Unreadable, "raft store: "+raftErr.Error())
	}
	return in, nil
}
