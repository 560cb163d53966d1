package resume

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// With --isolate, the operator declares the cluster a copy. resume then isolates it, finds that an
// earlier run has done so, or refuses. It never ends as if it had not got the flag.

func (r *run) isDeclaredCopy() bool { return r.Location.Basis == relocation.ByOperator }

// lacksIsolation tells whether the steps of an earlier run would ignore --isolate. m may be nil.
func (r *run) lacksIsolation(m *savedState) bool {
	return r.isDeclaredCopy() && (m == nil || !restart.Has(m.Steps, restart.KindMoved))
}

// checkDirsToIsolate refuses --isolate without a Launcher, unless a PD member and a store are
// given. A URL alone is not enough, because it may lead to the original.
func (r *run) checkDirsToIsolate(ctx context.Context) error {
	if !r.isDeclaredCopy() {
		return nil
	}
	hasData := func(d relocation.Dir) bool { return d.IsMember() && !d.Member.IsRetired }
	if r.Location.Names(hasData) == nil {
		if _, _, err := r.readRepair(ctx); err != nil && len(r.Dirs) > 0 {
			return err // it names a directory that is missing or empty
		}
		return r.refuseWithoutPD(errs.ErrUsage, "no argument is the data directory of a PD member")
	}
	if len(r.Location.Names(relocation.Dir.IsMember)) == len(r.Dirs) {
		return &errs.Error{Class: errs.ErrUsage, Op: "usage",
			Reason: "missing argument: the data directories of the stores"}
	}
	return nil
}

func (r *run) refuseWithoutPD(class error, reason string) error {
	return &errs.Error{Class: class, Op: "isolate the cluster", Reason: reason,
		Advice: hint.Say("pass the directories of all PD members and all stores; if PD is "+
			"lost, a new PD needs no isolation: `inspect --pd-steps %D`",
			without(r.Dirs, r.Location.Names(relocation.Dir.IsMember)))}
}

// settleIfIsolatedBefore ends the effect of --isolate if an unfinished run has isolated this PD,
// and the stores have registered since. It returns whether it has done so.
//
// A second isolation would replace the remaining steps of that run. The state alone is no proof:
// the operator may have restored the snapshots again. But each isolation draws a new member id.
func (r *run) settleIfIsolatedBefore(stopped *pdstate.ClusterState) bool {
	if !r.isDeclaredCopy() || stopped == nil || stopped.IsIsolated() {
		return false
	}
	m := r.beforePD
	if m == nil || m.Finished != "" || !slices.Contains(stopped.MemberIDs, m.IsolatedMember) {
		return false
	}
	r.Location = relocation.Status{Kind: relocation.Same, Dirs: r.Location.Dirs}
	return true
}

// refuseRunningCopy is the error for --isolate while TiKV runs on the given stores.
func (r *run) refuseRunningCopy() error {
	return &errs.Error{Class: errs.ErrInUse, Op: "isolate the cluster", Err: ErrServing,
		Reason: "PD and TiKV are running",
		Advice: hint.Say("if resume has isolated it before, see the open steps: `status %D`; "+
			"ONLY if this is a copy that has started without an isolation, stop its servers, and "+
			"run the same command again", r.Dirs)}
}
