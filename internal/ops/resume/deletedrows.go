package resume

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/saverows"
)

// If a rewind has written no deleted-rows file, resume writes it as soon as the cluster serves. It
// then frees the disk space that the undo files hold for these rows.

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
	at := slices.IndexFunc(m.Steps, awaitsReplicas)
	if at < 0 {
		at = len(m.Steps)
	}
	m.Steps = slices.Insert(m.Steps, max(at, m.Done), pending...)
}

// awaitsReplicas tells whether a step waits for new replicas. That can take hours, and needs disk
// space.
func awaitsReplicas(s restart.Step) bool {
	return s.Kind == restart.KindComplete || s.Kind == restart.KindReplace
}

// freeLinks frees the links of the rewinds whose rows are saved, once in a run. discard frees them,
// too, so a failure is only a warning.
func (r *run) freeLinks(ctx context.Context) {
	if r.hasFreedLinks || !r.Cluster.HoldsLinks || len(r.clearedDirs) == 0 {
		return
	}
	r.hasFreedLinks = true
	freed, err := r.FreeLinks(ctx, r.clearedDirs)
	if err != nil {
		r.Say("warning: the undo files keep their links until discard: %s", errs.Reason(err))
	} else if freed > 0 {
		r.Say("the undo files no longer hold %s for the deleted rows",
			humanize.Bytes(uint64(freed)))
	}
}

// saveRows carries out a step of KindSaveRows. The cluster serves by now, so only an interrupt is
// an error. After any other failure, the step is left for people.
func (r *run) saveRows(ctx context.Context, s *restart.Step) error {
	file, err := r.writeRows(ctx, s.Rewind.RepairID)
	if err != nil && ctx.Err() != nil {
		return cmp.Or(errs.Interrupted(ctx), err)
	} else if err != nil {
		r.Say("warning: resume has not saved the deleted rows: %s", errs.Reason(err))
		s.Kind, s.Why = restart.KindAfter, "resume has not saved them: "+errs.Reason(err)
		s.Warnings = nil
		if r.Cluster.HoldsLinks {
			s.Warnings = []string{"until discard, the undo files take more disk space with each " +
				"compaction"}
		}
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
