package resume

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/saverows"
)

// If a rewind has written no deleted-rows file, resume holds GC, writes the file as soon as the
// cluster serves, and lets GC continue. restart/deletedrows.go gives the reason.

// updateRowSteps gives the state one step for each rewind whose rows are not saved. The stores know
// that better than the plan or an earlier run: deleted-rows may have run since, and a rewind may
// have preceded the last repair. Without the stores, the steps stay.
func (r *run) updateRowSteps() {
	m := r.saved
	var pending []restart.Step
	for i, s := range slices.Backward(m.Steps) {
		if !s.SavesRows || s.Rewind == nil {
			continue
		}
		isUnsaved := r.Cluster.Holders[s.Rewind.RepairID] == nil ||
			slices.ContainsFunc(r.Cluster.Unsaved, s.Rewind.Is)
		if isUnsaved && m.Finished != "" {
			continue
		} else if isUnsaved {
			again := s.Rewind.SaveStep(nil)
			again.Run, again.Commands = s.Run, s.Commands
			pending = append(pending, again)
		}
		m.Steps = slices.Delete(m.Steps, i, i+1)
		if i < m.Done {
			m.Done--
		}
	}
	if m.Finished != "" {
		return
	}
	for _, rewind := range r.Cluster.Unsaved {
		hasRewind := func(s restart.Step) bool { return s.Rewind.Is(rewind) }
		if !slices.ContainsFunc(pending, hasRewind) {
			pending = append(pending, rewind.SaveStep(r.Cluster.Holders[rewind.RepairID]))
		}
	}
	// The wait for the replicas can take hours, and moves the regions that the step reads.
	at := slices.IndexFunc(m.Steps, func(s restart.Step) bool {
		return s.Kind == restart.KindComplete || s.Kind == restart.KindReplace
	})
	if at < 0 {
		at = len(m.Steps)
	}
	m.Steps = slices.Insert(m.Steps, max(at, m.Done), pending...)
}

// holdGC sets a service safe point for each rewind whose rows are not saved. That is no step of its
// own, because each run that continues must renew it.
func (r *run) holdGC(ctx context.Context) error {
	for _, s := range r.saved.Steps {
		if !s.SavesRows || s.Rewind == nil {
			continue
		}
		until, err := r.pd.HoldGC(ctx, *s.Rewind, r.Now())
		if err != nil {
			return err
		}
		r.heldUntil = until.UTC().Format(time.RFC3339)
		r.Say("GC waits for the deleted rows of %s until %s", s.Rewind.RepairID, r.heldUntil)
	}
	return nil
}

// saveRows carries out a step of KindSaveRows. The cluster serves by now, so only an interrupt is
// an error. After any other failure, GC keeps waiting, and the step is left for people.
func (r *run) saveRows(ctx context.Context, s *restart.Step) error {
	file, err := r.writeRows(ctx, s.Rewind.RepairID)
	if err != nil && ctx.Err() != nil {
		return cmp.Or(errs.Interrupted(ctx), err)
	} else if err != nil {
		r.Say("warning: resume has not saved the deleted rows: %s", errs.Reason(err))
		s.Kind, s.Why = restart.KindAfter, "resume has not saved them: "+errs.Reason(err)
		s.Warnings = []string{"GC waits only until " + r.heldUntil +
			". It then deletes the previous version of each overwritten row"}
		return nil
	}
	// The later steps name the file, which may have got another name or directory.
	old := s.Rewind.File
	s.SavesRows, s.Rewind.File = false, file
	for i := r.saved.Done + 1; i < len(r.saved.Steps); i++ {
		if later := &r.saved.Steps[i]; s.Rewind.RepairID == r.saved.PlanID && !later.SavesRows {
			later.What = strings.ReplaceAll(later.What, old, file)
			for j, command := range later.Commands {
				later.Commands[j] = strings.ReplaceAll(command, hint.Quote(old), hint.Quote(file))
			}
		}
	}
	release := pdclient.HoldQuery{RepairID: s.Rewind.RepairID, Release: true}
	if _, err := r.pd.AskHold(context.WithoutCancel(ctx), release); err != nil {
		r.Say("warning: GC waits until %s, or until discard: %v", r.heldUntil, err)
	}
	return nil
}

// writeRows writes the complete file of a rewind, from the stores that clearStart has seen.
func (r *run) writeRows(ctx context.Context, repairID string) (file string, _ error) {
	if len(r.clearedDirs) == 0 {
		return "", errors.New("it has no data directories")
	}
	saved, err := r.SaveRows(ctx, r.clearedDirs, saverows.Options{RepairID: repairID,
		IsUnasked: true, AskPD: func(c *cluster.Cluster) (export.SafePoint, error) {
			live, err := r.pd.Evidence(ctx)
			return export.SafePointOfPD(live, err != nil, c), nil
		}})
	if err != nil {
		return "", err
	}
	if err := saved.Err(); err != nil {
		return "", errors.New(saved.File + " is incomplete: " + errs.Reason(err))
	}
	return saved.File, nil
}
