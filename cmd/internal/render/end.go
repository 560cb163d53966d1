package render

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/internal/repair/summarize"
)

// This file has the closing lines of the commands that write: the verdict, the way back, and the
// next steps.

// addDone adds the verdict of a repair.
func addDone(d *term.Doc, verified bool, seconds float64, what string) {
	mark, word := term.OK, "Done and verified"
	if !verified {
		mark, word = term.Warning, "Done"
	}
	d.Result(mark, "%s in %.2f s: %s.", word, seconds, what)
}

// isVerified tells whether a repair may end with "Done and verified", instead of only "Done". Its
// transactions must be verified as consistent, and no id counter of TiDB may be behind the data.
// The plan must also delete no rows that a store still had (p.Deleted), cut no job that ingests,
// and leave no record that is known to be wrong. Nor may --quick have left old data unread.
func isVerified(p *plan.Plan) bool {
	isWrong := func(r problem.Record) bool { return r.Name == new(problem.TimestampOrder).Name() }
	return p.Verdict().Verified() && p.Counters.Holds() && len(p.Deleted)+len(p.OpenJobs) == 0 &&
		!slices.ContainsFunc(p.Problems, isWrong) && !p.LeavesOldDataUnread()
}

// givesUpRows tells whether the repair of one store may have lost rows, so that it must not be
// called verified. That is so if its loss statement names a table. It is also so if the operator
// has accepted the deletion of rows, or a choice between replicas without a majority.
func givesUpRows(res *agent.Result) bool {
	if res.Losses != nil && len(res.Losses.Tables) > 0 {
		return true
	}
	return slices.ContainsFunc(res.Problems, func(p problem.Record) bool {
		return p.Name == new(problem.RowsDeleted).Name() ||
			p.Name == new(problem.NoMajority).Name()
	})
}

// Transactions repeats the verdict of a plan on transactions when the stores have been written,
// and adds the steps for TiDB's jobs and counters.
func (r CommandInfo) Transactions(p *plan.Plan) *term.Doc {
	d, c := new(term.Doc), p.Verdict()
	// Partial transactions are said again: the rewind that cures them must precede the start.
	isSaid := r.previewed != nil && slices.Equal(r.previewed.verdict, recoverypoint.Verdict(c)) &&
		(c == nil || c.PartialCount == 0)
	if isSaid {
		r.addHistory(d, p)
	} else {
		r.addTxnVerdict(d, p, " before TiKV starts")
		r.addHistory(d.Indent(), p)
	}
	if r.mayUseSQL(p) {
		if !isSaid {
			addCheckSQL(d.IfRoom(term.Roomy), p) // resume prints these statements when they are due
		}
		addSQLSteps(d, mapSlice(p.OpenJobs, restart.OpenJob.Step))
		addCounterSteps(d, p.Counters)
	}
	return d
}

// mayUseSQL tells whether a TiDB may run after a plan. It must not if the plan, or an earlier
// repair, needs --force=lost-schema.
func (r CommandInfo) mayUseSQL(p *plan.Plan) bool {
	return !r.ForbidsTiDB && !summarize.Plan(p).ForbidsTiDB()
}

// beginUnwrittenEnd returns the first closing lines of a command that has written nothing. They
// have the verdict on transactions, unless the preview has shown it.
func (r CommandInfo) beginUnwrittenEnd(p *plan.Plan, shown bool) *term.Doc {
	d := new(term.Doc)
	if r.Quiet || !shown {
		r.addTxnVerdict(d, p, "")
	}
	if r.Quiet && shown {
		r.addRecommendation(d, p)
	}
	if r.mayUseSQL(p) {
		addCounterSteps(d, p.Counters)
	}
	return d
}

func addUnreadSSTs(d *term.Doc, res *repair.ClusterResult) {
	if res.Unread {
		d.Line("Old data was not read, and may be damaged. To read it: `check %D`", res.Dirs)
	}
}

// ClusterEnd returns the closing lines of recover and reset. next returns the operator's next
// steps, and is called only if this run has repaired stores.
func (r CommandInfo) ClusterEnd(res *repair.ClusterResult, next func() *term.Doc) *term.Doc {
	p := res.Plan
	// DoneBefore means that an earlier run has done the repair. This run has then shown no preview.
	d := r.beginUnwrittenEnd(p, !res.DoneBefore)
	switch unchanged := res.State == commit.StateUnchanged; {
	case res.State == commit.StateDryRun:
		return addDryRunVerdict(d)
	case unchanged && len(res.PDCleaned) > 0:
		// The command has only set aside damaged LevelDBs in PD's directories.
		addUnreadSSTs(d, res)
		d.Verdict(term.OK, "The stores need no repair.")
		return d
	case unchanged && res.DoneBefore:
		r.repeatLoss(d, res)
		return addNothingToDo(d, "plan %s has already made this repair, and the stores have not "+
			"changed since", res.PlanID)
	case unchanged && p.ToTS != 0:
		addUnreadSSTs(d, res)
		return addNothingToDo(d, "all stores are at %s already", p.ToTime)
	case unchanged && res.Unread:
		addUnreadSSTs(d, res)
		return addNothingToDo(d, "the states and raft logs of all regions are healthy")
	case unchanged:
		return addNothingToDo(d, "all regions are healthy")
	}
	d = &term.Doc{Short: true}
	what := storeCount(len(res.Stores)) + " changed as planned"
	if p.ToTS != 0 {
		what = fmt.Sprintf("all stores match the plan at %s (%s)", p.ToTS, p.ToTime)
	}
	addDone(d, isVerified(p), res.Seconds, what)
	addCoverage(d, res)
	r.repeatLoss(d, res)
	d.Append(r.Transactions(p))
	d.Title("Now:")
	d.Append(next())
	d.IfRoom(1).Gap()
	d.Line("To revert the repair, until you start TiKV: `undo %D`", res.UndoDirs())
	return d
}

// repeatLoss adds the loss summary of a finished repair, unless the preview above has the same one.
// It then adds the place of the deleted rows, and the steps that follow from the loss.
func (r CommandInfo) repeatLoss(d *term.Doc, res *repair.ClusterResult) {
	loss, section := cmp.Or(res.LossSummary, summarize.Plan(res.Plan)), d
	if r.previewed == nil || !slices.Equal(r.previewed.lines, ShortLoss(loss)) {
		section = AddLoss(d, LossHeading, loss)
	} else if !loss.IsEmpty() {
		d.Line("The data loss is as shown above. status repeats it.")
	}
	if loss.Deleted != nil {
		addRowsFile(section, res.Plan, res.DeletedRows, res.Dirs)
	}
	AddFollowUps(d, loss, res.Dirs)
	d.Gap()
}

// repeatLossOfStore is repeatLoss for a command that has changed one store. loss may be nil.
func repeatLossOfStore(d *term.Doc, loss *loss.Summary, dirs ...string) {
	if loss != nil {
		AddLoss(d, LossHeading, loss)
		AddFollowUps(d, loss, dirs)
		d.Gap()
	}
}

// addCoverage says what the examination of the result has covered.
func addCoverage(d *term.Doc, res *repair.ClusterResult) {
	c := res.Coverage
	if c.Compared > 0 {
		d.Line("The replicas of %s hold the same data.", regionCount(c.Compared))
	}
	if c.InPart > 0 {
		d.Line("In %s, a lagging replica catches up when TiKV starts. The other replicas have "+
			"all its rows.",
			regionCount(c.InPart))
	}
	if res.Unread {
		d.Line("Old data was not read. resume reads it when TiKV serves, or lists the checks.")
	}
}

// ApplyEnd returns the closing lines of apply. planFile, resultFile and rows are those of the
// command line.
func (r CommandInfo) ApplyEnd(p *plan.Plan, res *agent.Result,
	dir, planFile, resultFile string, rows deletedrows.Options) *term.Doc {
	d := new(term.Doc)
	switch {
	// apply --until fence has stopped on purpose.
	case res.State == commit.StateUnfinished:
		d.Line("Fenced: TiKV cannot start on this store. When all stores are fenced, repeat " +
			"without --until.")
		return d
	case res.State == commit.StateUnchanged && !res.Fenced:
		return addNothingToDo(d, "the plan changes no region of store %d, and it has no fence",
			res.StoreID)
	case res.State == commit.StateUnchanged:
		d.Line("The plan changes no region of store %d.", res.StoreID)
	case res.State == commit.StateDryRun:
		return addDryRunVerdict(d)
	case res.DoneBefore:
		addNothingToDo(d, "this plan was done on store %d before", res.StoreID)
	default:
		addDone(d, isVerified(p), res.Seconds,
			fmt.Sprintf("store %d matches the plan, %s written", res.StoreID, size(res.Written)))
	}
	repeatLossOfStore(d, r.summarizeStore(res, p)) // its steps need the other stores, too
	if p.OwesRows() && rows.File != deletedrows.None {
		section := d.Section("The deleted rows stay in the undo files.")
		if len(p.Stores) == 1 {
			AddSaveRows(section, []string{dir})
		} else {
			AddSaveRows(section, nil)
			section.Line("Pass all stores, or copies of their undo files: " +
				"docs/runbooks/deleted-rows.md")
		}
	}
	addRawWarning(d, p)
	d.Append(r.Transactions(p))
	addUndoStep(d, res, dir)
	if res.Fenced {
		d.Section("The store stays fenced until all stores of the plan are done. Then, on each "+
			"store:").Line("`release --plan %F %D RESULT…`", planFile, dir)
		d.Line("RESULT… are the results, or the data directories, of the other stores. That of "+
			"this store is %s", cmp.Or(resultFile, res.UndoDir+"/result.json"))
	} else if p.Busy() == 1 && len(p.Stores) > 1 { // Busy counts the stores that the plan changes
		d.Section("The plan changes no other store, so this one has no fence now. If apply has "+
			"fenced the others, run on each:").Line("`release --plan %F DIR %F`", planFile,
			cmp.Or(resultFile, res.UndoDir+"/result.json"))
	}
	return d
}

func addUndoStep(d *term.Doc, res *agent.Result, dir string) {
	d.Section("To revert the change, until you start TiKV:").Line("`undo %D`", dir)
	d.Verbose().Line("The undo files are in %s", res.UndoDir)
}

// StoreEnd returns the closing lines of mend, and of the commands that edit single regions.
func (r CommandInfo) StoreEnd(res *agent.Result, dir string) *term.Doc {
	d := new(term.Doc)
	switch res.State {
	case commit.StateUnchanged:
		return addNothingToDo(d, "store %d needs no change", res.StoreID)
	case commit.StateDryRun:
		addCounterSteps(d, res.Counters)
		return addDryRunVerdict(d)
	}
	addDone(d, res.Counters.Holds() && !givesUpRows(res), res.Seconds,
		fmt.Sprintf("%s has changed %s as planned, %s written", r.Command, describeChange(res),
			size(res.Written)))
	repeatLossOfStore(d, r.summarizeStore(res, nil), dir)
	addCounterSteps(d, res.Counters)
	addUndoStep(d, res, dir)
	// replaced are the regions whose replicas the command has deleted. PD has to make new ones.
	var replaced []uint64
	for _, l := range res.Lines {
		if l.Replaced {
			replaced = append(replaced, l.Region)
		}
	}
	// If the deployment keeps the store stopped (Held), resume comes next. But if mend has kept
	// replicas with gaps (Kept), the store must not start yet: recover has to fill them first.
	if r.Held && !res.Kept {
		d.Section("Now start the store:").Command("`resume %D`", dir)
	} else if len(replaced) > 0 {
		// By itself, PD only replaces the replicas of a store that is down (tikv/pd release-8.5
		// pkg/schedule/checker/rule_checker.go fixRulePeer).
		d.Section("PD creates new replicas only when the deleted peers are removed. If the " +
			"cluster runs:").Verbatim(fmt.Sprintf(
			"for r in %s; do pd-ctl -u %s operator add remove-peer $r %d; done",
			strings.ReplaceAll(humanize.IDs(replaced), ",", ""), relocation.URLVariable,
			res.StoreID))
		d.Line("If it is stopped, start PD, but not TiKV. Then:")
		d.Command("`resume --pd-url "+relocation.URLVariable+" %D`", dir)
	}
	if !r.Held && !res.Kept && r.summarizeStore(res, nil).LosesCommits() {
		d.Gap()
		d.Line("If TiCDC or a log backup copies this cluster, let resume pause it before you " +
			"start the store: docs/runbooks/backups.md")
	}
	if len(replaced) > 0 && r.Command == agent.CommandMend {
		d.Verdict(term.Warning,
			"Until the new replicas exist, do not mend another store with "+
				"--other-replicas=whole: that could delete the last replicas.")
	}
	if res.Kept {
		d.Section("Replicas on this store may be missing rows that other stores have. Before you " +
			"start it, stop all surviving stores, and run:").
			Line("`recover --pd PD-DIR DIR…`")
	}
	return d
}
