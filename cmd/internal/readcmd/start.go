package readcmd

import (
	"context"
	"errors"
	"math"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// ClearStart refuses a start that check rejects, and then prints the screen of that check.
// forced are the problems that the operator accepts. It leaves no directory locked.
func (a *App) ClearStart(ctx context.Context, s resume.Start, forced []string) (resume.Clearance,
	error) {
	c := a.prepareCheck(s.Dirs, datadir.CheckArgs{Running: s.Running})
	c.IsBeforeStart, c.Resumed = true, s.Repair
	a.estimateReading(ctx, c)
	// A repair has examined the stores itself. Hours of reading would cost more than they can find.
	c.Quick = s.HasClusterRepair || !c.IsCluster() || c.ReadTime > 5*a.patience() ||
		s.Running != nil
	c.options.Quick, c.IsLarge = c.Quick, false
	c.options.OnlySizes = s.HasClusterRepair // the repair has read the footers
	c.silent = true
	// The suggested repair must not inherit flags such as --yes.
	c.FlagsSharedWith = func(string) []hint.Arg { return a.TypedFor("check") }
	if c.IsCluster() {
		a.Patience = math.MaxInt64 // without a plan, the stores would count as unfit
	}
	v, err := a.judge(ctx, c)
	closeLocal(c.stores)
	if err != nil {
		return resume.Clearance{}, err
	}
	switch err := c.failures.firstErr; {
	case errors.Is(err, errs.ErrInUse):
		return resume.Clearance{}, err
	case s.Repair.ID != "" && c.LastRepair.Mixed():
		return resume.Clearance{}, recommend.RefuseMixed("resume", c.LastRepair)
	}
	cleared := resume.Clearance{AllowsPlainStart: v.AllowsStart()}
	for _, store := range v.Stores {
		cleared.Stores = append(cleared.Stores, store.StoreID)
	}
	var refused []string
	for _, name := range listObjections(v.Objection, s) {
		if slices.Contains(forced, name) {
			cleared.Accepted = append(cleared.Accepted, name)
		} else {
			refused = append(refused, name)
		}
	}
	if refused != nil {
		return cleared, a.refuseStart(c, v, refused)
	}
	return cleared, a.Disconnect() // the far ends keep their stores locked
}

// withoutRejectedStart takes the start of TiKV and its clients out of some manual steps, if a quick
// check rejects it. The earlier steps cure PD, which a repair of the stores may need first.
func (a *App) withoutRejectedStart(ctx context.Context, steps []restart.Step,
	dirs []string) ([]restart.Step, error) {
	start := slices.IndexFunc(steps,
		func(s restart.Step) bool { return s.Kind == restart.KindStart })
	if start < 0 {
		return steps, nil
	}
	v, err := a.JudgeQuickly(ctx, dirs)
	if err != nil {
		return nil, err
	}
	names := listObjections(v.Objection, resume.Start{RevivesPD: true})
	if len(names) == 0 {
		return steps, nil
	}
	why := "a quick check reports: " + strings.Join(names, ", ")
	steps[start] = restart.Step{Run: hint.Say("`check %D`", dirs), What: "Do not start TiKV, " +
		"because " + why + ". Stop PD, and follow check before any step below"}
	return slices.DeleteFunc(steps,
		func(s restart.Step) bool { return s.Kind == restart.KindStartClients }), nil
}

// listObjections returns the names of the problems that speak against one kind of start.
func listObjections(o recommend.Objection, s resume.Start) []string {
	names := slices.Clone(o.Names)
	if s.IsEntireAndUnrepaired {
		names = append(names, o.OfEntireCluster...)
	}
	return slices.DeleteFunc(names, func(name string) bool {
		return s.RevivesPD && name == new(problem.PDHistories).Name()
	})
}

// refuseStart prints the screen of the check, and returns the error of resume.
func (a *App) refuseStart(c *checkRun, v *recommend.Verdict, names []string) error {
	a.SpellSteps(v.Next.Steps)
	a.ShowDoc(render.CheckDoc(c.Facts, v, c.coverage))
	reason := "check rejects this start: " + strings.Join(names, ", ")
	if err := c.failures.firstErr; err != nil {
		reason += "; " + err.Error()
	}
	return &errs.Error{Class: errs.ErrProblems, Op: "resume",
		Reason: reason + "; no store was changed or started",
		Advice: hint.Say("%s; ONLY to start in spite of that: `--force=%s`",
			v.AfterRefusedStart(c.GivenDirs).Instruction(), strings.Join(names, ","))}
}
