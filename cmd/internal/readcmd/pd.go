package readcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// ReadPD reads the directories given with --pd; nil without any.
func (a *App) ReadPD(dirs []string) (*describe.PDEvidence, error) {
	if len(dirs) == 0 {
		return nil, nil
	}
	members, err := a.readMembers(dirs, func(error) bool { return false })
	if err != nil {
		return nil, err
	}
	p, err := describe.JoinPD(members)
	if err != nil {
		return nil, err
	}
	a.warnOfPD(p)
	return p.Evidence, nil
}

// warnOfPD warns of the faults of the members.
func (a *App) warnOfPD(p *describe.PD) {
	for _, m := range p.Members {
		for _, w := range m.Warnings {
			a.Warn("%s: %s", m.Dir, w)
		}
		for _, p := range restart.FaultProblems(m.Faults) {
			a.Warn("%s: %s: %s", m.Dir, p.Name(), problem.What(p))
		}
	}
	for _, w := range p.Comparison.Warnings {
		a.Warn("%s", w)
	}
	e := p.Evidence
	if !e.SafePointKnown {
		a.Warn("the GC safe point is not certain: %s", e.SafePointWhy)
	}
	a.Log.Info("PD read", "dirs", strings.Join(e.Dirs, ","), "cluster_id", fmt.Sprint(e.ClusterID),
		"safe_point", e.SafePoint.TS.String())
}

// MinResolvedTS is the name of a timestamp that only PD knows.
const MinResolvedTS = "min-resolved-ts"

// ParseTWithPD reads a timestamp flag. The value min-resolved-ts needs the evidence of PD.
func (a *App) ParseTWithPD(flag, text string, e *describe.PDEvidence) (mvcc.TS, error) {
	if text != MinResolvedTS {
		return ParseT(flag, text)
	}
	if e == nil {
		return 0, &errs.Error{Class: errs.ErrUsage, Op: "usage",
			Reason: fmt.Sprintf("--%s %s is known to PD only, and no PD directory was specified",
				flag, text),
			Advice: hint.Say("pass the data directory of the stopped PD with `--pd`, " +
				"or a timestamp")}
	}
	if e.ConsistentTS == nil {
		return 0, &errs.Error{Class: errs.ErrUsage, Op: "usage", Path: e.Dirs[0],
			Reason: "no T is known to be consistent: " + e.ConsistentWhy,
			Advice: hint.Say("pass a timestamp with --%s; some data of that time may be missing",
				flag)}
	}
	a.Say("min-resolved-ts is %s = %s: %s", e.ConsistentTS.TS, e.ConsistentTS.Time, e.ConsistentWhy)
	return e.ConsistentTS.TS, nil
}

// PDReports reads the directories given with --pd, which are members of one stopped PD cluster. It
// returns one report for the planner, and the evidence behind the report. Without directories both
// are nil.
func (a *App) PDReports(dirs []string) ([]*report.PDReport, *describe.PDEvidence, error) {
	e, err := a.ReadPD(dirs)
	if e == nil || err != nil {
		return nil, nil, err
	}
	return []*report.PDReport{collect.FromPD(e, a.Version)}, e, nil
}

// storesAndPD separates the data directories of stores from those of PD, for a flag that needs a
// store.
func (a *App) storesAndPD(dirs []string, flag string) (stores, pdDirs []string, err error) {
	stores, pdDirs = a.splitPD(dirs)
	if len(stores) == 0 {
		return nil, nil, term.Usagef(
			"missing argument: %s needs the data directory of a stopped TiKV store", flag)
	}
	return stores, pdDirs, a.OneStore(stores)
}

// readMembers reads the data directories of PD members, each given as DIR or HOST:DIR. It reads
// local ones in turn, and remote ones in parallel. It leaves out those whose error is skipped.
func (a *App) readMembers(dirs []string, isSkipped func(error) bool) ([]*pd.MemberState, error) {
	places, err := a.Reach(dirs)
	if err != nil {
		return nil, err
	}
	members := make([]*pd.MemberState, len(dirs))
	readMember := func(ctx context.Context, i int, pdDir rpc.Client) (err error) {
		members[i], err = describe.AskPDMember(ctx, pdDir)
		if isSkipped(err) {
			members[i], err = nil, nil
		}
		return err
	}
	pdDirs := a.AtAll(places) // an rpc.Client stands for any data directory, also one of PD
	if err := rpc.Each(a.Root.Context(), pdDirs, rpc.HereInTurn, readMember); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(members, func(m *pd.MemberState) bool { return m == nil }), nil
}

// splitPD separates the data directories of stores from those of PD. One that cannot be reached
// counts as a store, and fails when it is read.
func (a *App) splitPD(dirs []string) (stores, pds []string) {
	for _, o := range datadir.AskIsPD.Try(a.Root.Context(), a.AtAll(a.TryReach(dirs)),
		rpc.Empty{}) {
		if o.Answer {
			pds = append(pds, o.Dir())
		} else {
			stores = append(stores, o.Dir())
		}
	}
	return stores, pds
}

// checkPDs checks the directories of PD. It fails only if it is interrupted.
func (a *App) checkPDs(ctx context.Context, c *checkRun) error {
	for _, dir := range a.TryReach(c.PDDirs) {
		member, readErr := describe.AskPDMember(ctx, a.At(dir))
		// OfPD decides whether readErr fails the check.
		r, err := check.OfPD(dir.Name, member, readErr)
		var disks []check.Disk
		if err == nil && !c.Checksums {
			disks, err = datadir.AskDisksOfPD.Of(ctx, a.At(dir), rpc.Empty{})
		}
		switch {
		case errors.Is(err, errs.ErrInterrupted):
			return err
		case err != nil:
			a.noteFailure(c, dir.Name, err)
		default:
			r.Problems = append(check.FindFullDisks(dir.Name, disks), r.Problems...)
			r.NotChecked = check.ListUnknownDisks(disks)
			c.PD = append(c.PD, r)
		}
	}
	return nil
}
