package look

import (
	"cmp"
	"time"

	"github.com/tikv-repair/tikv-repair/cmd/preview"
	"github.com/tikv-repair/tikv-repair/internal/choice"
	"github.com/tikv-repair/tikv-repair/internal/receipt"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/repair"
)

// This file has the options of a rehearsal: a dry run that prints nothing.

// rehearsalOptions returns the options of a rehearsal that writes its preview into out. forced
// are the problems that the command accepts.
func (a *App) rehearsalOptions(c *checkRun, command string, out *choice.Rehearsal,
	forced ...string) repair.ClusterOptions {
	return repair.ClusterOptions{Command: command, DryRun: true,
		Rehearsal: &repair.Rehearsal{Patience: a.patience()},
		Plan: plan.Options{PlanID: command + "-rehearsal", Tool: a.Version,
			SafePoint: c.options.SafePoint, Forced: forced},
		PD: c.pdReport, Now: c.compareOptions.Now, Threads: a.Threads, Memory: int64(a.Memory),
		Version: a.Version, DeletedRows: receipt.Options{FS: a.FS, Dirs: a.OutputDirs},
		Show: func(s *repair.Summary) {
			// While PD runs, an unknown GC safe point is no refusal. The real command stops PD, and
			// then reads the safe point.
			run := preview.Run{Accepted: map[string]bool{
				unknownSafePoint: c.deployment.Live.hasRunningPD()}}
			for _, name := range forced {
				run.Accepted[name] = true
			}
			out.Plan, out.Refusals = s.Plan, run.Blocking(preview.Problems(s))
		}}
}

// patience is how long one step of check may read data before a command is suggested. A rehearsal
// ends with repair.ErrTooLong before a step that would take longer.
func (a *App) patience() time.Duration { return cmp.Or(a.Patience, time.Minute) }
