package look

import (
	"cmp"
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

// inspect shows all directories. It goes on after one that cannot be opened.
func (a *App) inspect(dirs []string) error {
	if err := a.OneStore(dirs); err != nil {
		return err
	}
	out := struct {
		Stores []*show.Inspection `json:"stores"`
		PD     []*show.PD         `json:"pd"`
		Failed []failedDir        `json:"failed"`
	}{[]*show.Inspection{}, []*show.PD{}, []failedDir{}}
	var first error
	var members []*show.PDMember
	for i, dir := range dirs {
		var in *show.Inspection
		var err error
		if show.IsPD(a.FS, dir) {
			var m *show.PDMember
			if m, err = show.ReadPDMember(a.FS, dir); err == nil {
				members = append(members, m)
				continue
			}
		} else {
			in, err = a.inspectOne(dir)
		}
		if err == nil && len(in.Unreadable) > 0 {
			first = cmp.Or[error](first, &base.Error{Class: base.ErrCorrupt, Op: "inspect",
				Path: dir, Reason: in.Unreadable[0]})
		}
		if err != nil {
			if first = cmp.Or(first, err); i < len(dirs)-1 || len(dirs) > 1 {
				a.PrintError(err)
			}
			out.Failed = append(out.Failed, failedDir{dir, err.Error(), base.Next(err)})
			continue
		}
		out.Stores = append(out.Stores, in)
		if a.JSON {
			continue
		}
		text := in.Text()
		if len(out.Stores) > 1 {
			text = "\n" + text
		}
		if err := a.Print(text); err != nil {
			return err
		}
	}
	// PD members of one cluster are printed together, after the stores.
	var err error
	if out.PD, err = show.GroupPD(members); err != nil {
		return err
	}
	for i, p := range out.PD {
		if a.JSON {
			break
		}
		text := p.Text()
		if i+len(out.Stores) > 0 {
			text = "\n" + text
		}
		if err := a.Print(text); err != nil {
			return err
		}
	}
	if a.JSON {
		if err := a.PrintJSON(out); err != nil {
			return err
		}
	}
	if first != nil && len(dirs) > 1 {
		return &base.Error{Class: console.ClassOf(first), Op: "inspect",
			Reason: fmt.Sprintf("not all of %d directories could be read", len(dirs))}
	}
	return first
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
