package repair

import (
	"context"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/compare"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/verify"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// After the repair, while the stores are still fenced, the driver examines them one last time.

// examineResult fails if the repaired stores contradict each other, or have met a damaged file. It
// records that in the journals, so that neither release nor status takes the repair for done.
func (d *driver) examineResult(ctx context.Context) (err error) {
	var found []string
	if len(d.stores) > 1 {
		d.options.Say("comparing the replicas")
		if found, err = d.findContradictions(ctx); err != nil {
			return err
		}
	}
	if err := d.checkReads(ctx); errs.Unreadable(err) {
		found = append(found, err.Error())
	} else if err != nil || len(d.stores) == 1 {
		return err
	}
	failure := ""
	if len(found) > 0 {
		failure = fmt.Sprintf("%s (%s)", found[0], humanize.Plural(len(found), "problem",
			"problems"))
	}
	_, err = askEach(ctx, d.members, rpc.InTurn, agent.RecordExamination, failure)
	if failure == "" {
		return err
	}
	return &errs.Error{Class: errRejected, Op: "verify", Advice: d.undoCommand(), Err: err,
		Reason: failure + "; the stores are still fenced"}
}

// errRejected is the ErrFenced of a result that has failed its examination. Only undo helps.
var errRejected = fmt.Errorf("%w", errs.ErrFenced)

// findContradictions examines the repaired stores, and returns one sentence for each contradiction.
// Unreadable data counts as one.
func (d *driver) findContradictions(ctx context.Context) ([]string, error) {
	r, err := d.compareStores(ctx, d.compareOptionsAfterRepair())
	if errs.Unreadable(err) {
		return []string{errs.Reason(err)}, nil
	}
	if err != nil {
		return nil, err
	}
	var found []string
	for _, x := range r.Differences {
		found = append(found,
			fmt.Sprintf("the replicas of region %d differ: %s", x.Region, x.How()))
	}
	for _, x := range r.Unfounded {
		found = append(found, fmt.Sprintf("region %d on store %d has applied entries that no log has",
			x.Region, x.Store))
	}
	for _, p := range d.otherProblems(r) {
		if p.Severity() >= problem.Error {
			found = append(found, fmt.Sprintf("%s, %s: %s", p.Name(), p.Where(), problem.What(p)))
		}
	}
	return found, nil
}

// compareOptionsAfterRepair chooses the rows to compare. The region records are always compared.
func (d *driver) compareOptionsAfterRepair() compare.Options {
	const allVersions = 0
	o := d.compareOptions(allVersions)
	o.SchemaBefore, o.OnlyPeers = d.schema, true
	if d.mode.comparesAllRows {
		return o
	}
	if d.options.Given != nil {
		return withRowsOnlyIn(o, nil) // after `apply`, `release` compares the hashes of the stores
	}
	return d.withRewoundRows(o)
}

// withRewoundRows narrows a comparison to the regions that a rewind keeps on several stores. With
// --quick, it begins with their recent rows: the repair changes no others.
func (d *driver) withRewoundRows(o compare.Options) compare.Options {
	o.RecentFirst = d.options.Quick && d.mode.reading != agent.ReadAll && !d.plan.Heals() &&
		!d.plan.MayBeCollected() && o.SafePoint <= d.plan.ToTS
	return withRowsOnlyIn(o, verify.Kept(d.plan))
}

// otherProblems returns the problems with region records, lost ingest files and conflicting log
// entries. It adds a rewind of only some stores, unless the operator has accepted that.
func (d *driver) otherProblems(r *compare.Examination) []problem.Problem {
	problems := r.Regions()
	for _, lostFile := range r.Ingests {
		problems = append(problems, lostFile)
	}
	for _, fork := range r.Forks {
		problems = append(problems, fork.Conflict)
	}
	if r.Rewind != nil && !slices.Contains(d.plan.Forced, r.Rewind.Name()) {
		problems = append(problems, r.Rewind)
	}
	return problems
}
