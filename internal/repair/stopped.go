package repair

import (
	"context"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// A repair that stops halfway leaves stores fenced. Its error must tell the operator the way out.

// explainStop wraps the error of a run that has left stores fenced. It adds how to finish the
// repair, or to undo it. Other errors pass unchanged.
func (d *driver) explainStop(ctx context.Context, err error) error {
	if err == nil || d.options.DryRun {
		return err
	}
	if errors.Is(err, context.Canceled) && !transport.Unreachable(err) {
		return d.explainInterruption(ctx, err)
	}
	return d.explainFailure(err)
}

func (d *driver) explainInterruption(ctx context.Context, err error) error {
	undo := d.undoCommand()
	// A store may have written its fence without answering, so ask again.
	fenced := d.isAnyFenced(context.WithoutCancel(ctx), d.hasBegun())
	if !fenced || errors.Is(err, errs.ErrPlanMismatch) {
		return err
	}
	return &errs.Error{Class: errs.ErrInterrupted, Op: d.options.Command +
		" was interrupted; the stores that it began to change are fenced, no data is lost",
		Err: err, Advice: hint.Say("run the same command again to finish, or: %s", undo)}
}

func (d *driver) explainFailure(err error) error {
	if !d.hasBegun() || errors.Is(err, errs.ErrPlanMismatch) {
		return err
	}
	// A single store has explained its own state, and so has the examination of the result. But an
	// unreachable host cannot give advice.
	explained := len(d.members) == 1 || errors.Is(err, errRejected)
	if explained && !transport.Unreachable(err) {
		return err
	}
	return &errs.Error{Class: errs.ErrFenced, Op: d.options.Command,
		Reason: "the stores that are done are still fenced", Err: err,
		Advice: hint.Say("remove the cause and run the same command again, or: %s",
			d.undoCommand())}
}

// hasBegun tells whether this run, or the one that it continues, has begun to change a store.
func (d *driver) hasBegun() bool {
	return slices.ContainsFunc(d.members, func(m *Participant) bool { return m.Begun })
}

// isAnyFenced asks the stores for their fences. ifUnknown is the answer of a store that fails.
func (d *driver) isAnyFenced(ctx context.Context, ifUnknown bool) bool {
	fenced := make([]bool, len(d.stores))
	// The callback returns no error.
	_ = rpc.Each(ctx, d.stores, rpc.InTurn,
		func(ctx context.Context, i int, s *clusterStore) error {
			hasFence, err := agent.Fenced.Of(ctx, s, rpc.Empty{})
			assumed := err != nil && ifUnknown
			fenced[i] = hasFence || assumed
			return nil
		})
	return slices.Contains(fenced, true)
}

// undoCommand returns the command that takes the repair back.
func (d *driver) undoCommand() hint.Message {
	var pds []string
	for _, p := range d.options.PDDirs {
		pds = append(pds, p.Dir())
	}
	return hint.Say("`undo %D`", undoDirs(d.dirs(), pds))
}
