// Package choice decides which recover to recommend: one that keeps all commits, or a rewind.
// table.go has the rule. Each choice is a value with its data loss, its refusals, and what stays
// wrong after it, which the text, the page and --json all print.
//
// The package reads no store. The caller makes the dry run of each command for it.
package choice

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Kind is the purpose of a choice.
type Kind string

// The kinds.
const (
	// KeepAll rewinds nothing.
	KeepAll Kind = "keep-all-commits"
	// Consistent rewinds to the newest time at which no replica shows a lag.
	Consistent Kind = "consistent"
	// Short rewinds to before the recent signs of lag, although Consistent would go further.
	Short Kind = "short-rewind"
	// Earlier also goes before the lags that are only suspected.
	Earlier Kind = "before-suspected-lag"
)

// RecoverFlags has the flags in which the commands of the choices differ.
type RecoverFlags struct {
	Kind Kind    `json:"kind"`
	T    mvcc.TS `json:"-"` // of Short and Earlier
	// Accepts are the problems that the command accepts with --force.
	Accepts []problem.Record `json:"accepts,omitempty"`
}

// Forced returns the names of Accepts.
func (t RecoverFlags) Forced() (names []string) {
	for _, p := range t.Accepts {
		names = append(names, p.Name)
	}
	return names
}

// ToTS returns the value of --to-ts; "" without a rewind.
func (t RecoverFlags) ToTS() string {
	switch t.Kind {
	case Consistent:
		return "consistent"
	case Short, Earlier:
		return t.T.String()
	}
	return ""
}

// Flags returns the words that these flags add to the command line.
func (t RecoverFlags) Flags() (flags []hint.Arg) {
	if to := t.ToTS(); to != "" {
		flags = hint.Args("--to-ts " + to)
	}
	for _, name := range t.Forced() {
		flags = append(flags, hint.Arg{Text: "--force=" + name})
	}
	return flags
}

// Choice is one way to go on.
type Choice struct {
	RecoverFlags
	DryRun
	// Deletion is nil if the command rewinds nothing, or if its T is not known yet.
	Deletion *Deletion
	// Reason is set for the choice that Recommend has made.
	Reason Reason

	// basis is the verdict on transactions that has led to this choice; nil if there is none.
	basis *report.Consistency
}

// Deletion is what a rewind deletes: the commits after T, up to Newest.
type Deletion struct {
	T                      mvcc.TS `json:"to_ts"`
	Newest                 mvcc.TS `json:"newest_commit_ts"`
	*report.DeletedCommits         // nil: they were not counted
}

// setDeletion takes the data loss that the command's own preview will state. If the dry run has not
// got that far, it takes the planner's estimate.
func (c *Choice) setDeletion(estimate Deletion) {
	c.Deletion = &estimate
	if p := c.Plan; p != nil && p.DeletedCommits != nil {
		c.Deletion = &Deletion{p.ToTS, p.DeletedCommits.Newest, p.DeletedCommits}
	}
}

// StaysWrong returns the verdict on transactions after the command; nil if it is not known.
func (c Choice) StaysWrong() *report.Consistency {
	if c.Plan != nil {
		return c.Plan.Verdict()
	}
	if c.Kind == KeepAll {
		return c.basis
	}
	return nil
}

// precedesAllSigns tells whether the recovery point of a rewind is before each known sign of lag.
func (c Choice) precedesAllSigns() bool {
	if v := c.StaysWrong(); v != nil {
		return v.PartialCount+v.Behind.Regions+v.Silent.Regions == 0
	}
	return c.basis.Silent.Regions == 0
}

// Facts are what check knows before it chooses.
type Facts struct {
	// Plain is the dry run of recover without a rewind.
	Plain DryRun
	// Repaired: an earlier repair is done. TiKV has run since, or resume is still to come.
	Repaired bool
}

// Decide returns the choices. The last one is the advice.
func Decide(f Facts, dryRun func(RecoverFlags) DryRun) []Choice {
	keep := Choice{Kind: KeepAll, DryRun: f.Plain}
	if keep.Plan == nil {
		return []Choice{keep}
	}
	if f.Repaired && !keep.changesStores() {
		// Do not repair again just for partial transactions. If TiKV has run since, a rewind would
		// delete all new commits. If resume is still to come, the operator has just chosen a time.
		return []Choice{keep}
	}
	if keep.changesStores() {
		keep = acceptHarmless(keep, dryRun)
		keep.Plan = cmp.Or(keep.Plan, f.Plain.Plan)
	}
	return weigh(keep, f.Plain.Plan, dryRun)
}

// DecideBySurvey is Decide if stores run, or if a dry run would take too long. survey is the
// result of repair.Survey. If it is nil, nothing justifies a rewind; the preview may still
// recommend one.
//
// Running stores do not show whether they are snapshots of different moments. If they may be, and
// no region is in doubt otherwise, the command gets --to-ts consistent. That flag then rewinds only
// such snapshots, however late the operator pastes it.
func DecideBySurvey(unknown DryRun, survey *plan.Plan, mayBeUnsynced bool) []Choice {
	keep := Choice{Kind: KeepAll, DryRun: unknown}
	if survey == nil {
		return []Choice{keep}
	}
	if v := survey.Verdict(); mayBeUnsynced && v != nil && v.Outage == nil {
		return []Choice{{Kind: Consistent, DryRun: unknown, basis: v}}
	}
	return weigh(keep, survey, func(RecoverFlags) DryRun { return unknown })
}

// weigh returns keep and the rewinds, the recommended choice last. plain is the plan without a
// rewind.
func weigh(keep Choice, plain *plan.Plan, dryRun func(RecoverFlags) DryRun) []Choice {
	if keep.basis = plain.Verdict(); keep.basis == nil {
		return []Choice{keep}
	}
	best := Recommend(keep.basis.Outage)
	if best.Kind == KeepAll && keep.isNoRepair() {
		return []Choice{keep}
	}
	choices := append([]Choice{keep}, listRewinds(plain, best, dryRun)...)
	i := slices.IndexFunc(choices, func(c Choice) bool { return c.Kind == best.Kind })
	if i == 0 || i > 0 && prefersRewind(keep, choices[i]) {
		choices[i].Reason = best.Reason
	} else {
		i = 0
	}
	return slices.Concat(choices[:i], choices[i+1:], choices[i:i+1])
}

// listRewinds plans the rewinds that can repair something.
func listRewinds(plain *plan.Plan, best Recommendation,
	dryRun func(RecoverFlags) DryRun) (rewinds []Choice) {
	v := plain.Verdict()
	add := func(c Choice, t mvcc.TS, estimate *report.DeletedCommits) {
		c.basis = v
		c.setDeletion(Deletion{t, v.Newest, estimate})
		rewinds = append(rewinds, c)
	}
	if recoverypoint.Cures(plain) && (best.Kind == Consistent || !v.Outage.IsTooLate(v.TS)) {
		rewind := planRewind(RecoverFlags{Kind: Consistent}, dryRun)
		v = cmp.Or(rewind.StaysWrong(), v)
		add(rewind, v.TS, v.DeletedCommits)
		if best.Kind == Short {
			add(planRewind(best.RecoverFlags, dryRun), best.T, nil)
		}
	}
	if t := v.SilentSince; t != 0 {
		add(planRewind(RecoverFlags{Kind: Earlier, T: t}, dryRun), t, v.SilentDeleted)
	}
	return rewinds
}

// planRewind makes the dry run of a rewind.
func planRewind(t RecoverFlags, dryRun func(RecoverFlags) DryRun) Choice {
	return acceptHarmless(Choice{RecoverFlags: t, DryRun: dryRun(t)}, dryRun)
}

// acceptHarmless lets the command accept the refusals that cost no data:
//   - T is inside jobs that TiDB can cancel or finish. The outage has cut them anyway.
//   - PD's snapshot was taken shortly before those of the stores.
//   - A Short rewind keeps the older partial transactions, which is its purpose.
//
// One refusal can hide the other, so each new flag needs another dry run.
func acceptHarmless(c Choice, dryRun func(RecoverFlags) DryRun) Choice {
	for {
		i := slices.IndexFunc(c.Refusals, func(p problem.Record) bool {
			isHarmless := isResumingJob(p) || isOldPD(p) && c.hasRecentPD() ||
				isPartial(p) && c.Kind == Short
			return isHarmless && !slices.Contains(c.Forced(), p.Name)
		})
		if i < 0 {
			return c
		}
		c.Accepts = append(slices.Clip(c.Accepts), c.Refusals[i])
		c.DryRun = dryRun(c.RecoverFlags)
	}
}

func isOldPD(p problem.Record) bool { return p.Name == new(problem.PDBehindStore).Name() }

func isPartial(p problem.Record) bool { return p.Name == new(problem.PartialTransactions).Name() }

// hasRecentPD tells whether PD and the recovery point are both within the ten minutes that TiDB
// keeps at least. The safe point that PD has missed is then below the recovery point.
func (c Choice) hasRecentPD() bool {
	return c.Plan != nil && !slices.ContainsFunc(c.Refusals, func(p problem.Record) bool {
		old, ok := problem.Decode[problem.PDBehindStore](p)
		oldest := min(old.TSOFloor, cmp.Or(c.Plan.ToTS, old.TSOFloor))
		return ok && oldest < recoverypoint.Before(old.Newest, recoverypoint.Reach)
	})
}

func isResumingJob(p problem.Record) bool {
	job, _ := problem.Decode[problem.JobAtT](p)
	return job.Resumes
}

// prefersRewind tells whether a rewind stays recommended after its dry run. It does if a partial
// transaction is proven, and some flag lets it run. Otherwise it must not risk more than it
// prevents.
func prefersRewind(keep, rewind Choice) bool {
	if keep.isNoRepair() {
		return true // there is no other repair
	}
	added := slices.DeleteFunc(slices.Clone(rewind.Refusals), func(p problem.Record) bool {
		return slices.ContainsFunc(keep.Refusals,
			func(o problem.Record) bool { return o.Name == p.Name })
	})
	if rewind.Fails() || slices.ContainsFunc(added, isFatal) {
		return false
	}
	risksRows := func(p problem.Record) bool {
		switch p.Name {
		case new(problem.MostRowsLost).Name(): // it only protects against a mistyped T
			return false
		case new(problem.UnknownSafePoint).Name(): // it asks for a fact that was lost with PD
			return rewind.mayPassGC()
		}
		return true
	}
	return keep.StaysWrong().PartialCount > 0 || !slices.ContainsFunc(added, risksRows)
}

// mayPassGC tells whether anything shows that the T of a rewind is below the unknown safe point: T
// is older than the ten minutes that TiDB keeps at least, or the plan names rows that GC has taken.
func (c Choice) mayPassGC() bool {
	isCollected := func(r plan.LossRange) bool { return r.Cause == replicastate.LossCollected }
	return c.Deletion.T < recoverypoint.Before(c.Deletion.Newest, recoverypoint.Reach) ||
		c.Plan != nil && c.Plan.Losses != nil &&
			slices.ContainsFunc(c.Plan.Losses.Ranges, isCollected)
}

// Signs are the problems of check that speak for a repair.
type Signs struct {
	NoQuorum bool
	// Errors: stores have errors. Curable: recover cures at least one of these.
	Errors, Curable bool
	// Unfinished: the last repair has left work to recover.
	Unfinished bool
	// Planned: the dry run without a rewind has got as far as a plan.
	Planned bool
}

// IsNeeded tells whether the cluster needs the recover whose dry run is r.
func (r DryRun) IsNeeded(s Signs) bool {
	switch {
	case r.IsOutcomeUnknown():
		// If a cluster shows no damage and its first plan calls for no repair, check stops at that
		// plan, with a known outcome. So a first plan with an unknown outcome is itself a sign.
		return s.NoQuorum || s.Planned || s.Curable
	case r.Fails():
		return false
	case r.changesStores(), s.Unfinished:
		return true
	}
	// If the operator must settle a problem first, the changes are unknown, and the signs decide.
	return r.isRefusedBeforeFullPlan() && (s.NoQuorum || s.Errors)
}
