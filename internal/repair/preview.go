package repair

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// Before the operator confirms a repair, each store previews its part. For a rewind, the previews
// count the rows that it deletes, and those that cannot be read.

// preview collects the previews, and sums up the loss of a new rewind. Afterwards, the function Run
// asks the operator and writes the stores. preview adds the reasons to refuse to its runOptions.
func (d *driver) preview(ctx context.Context, runOptions *Options) error {
	err := rpc.Each(ctx, d.members, d.storesAtOnce(), d.fetchPreview)
	if awaitsAnswerFiles(err) {
		// With the command `plan`, the operator carries questions and answers as files. A later
		// run of `plan` has the answers, and makes the preview.
		return nil
	}
	if err != nil {
		return err
	}
	if d.mode.planIsFixed {
		// The plan comes from a file or an interrupted run, and must not change.
		d.reportUnreadableRows()
		return nil
	}
	if err := d.checkRetryForUnreadable(); err != nil {
		return err
	}
	if d.plan.ToTS == 0 {
		return nil
	}
	if err := d.confirmUncompared(); err != nil {
		return err
	}
	if err := d.countDataLoss(ctx); err != nil {
		return err
	}
	if !d.mode.fromFiles {
		d.cancelEmptyRewinds()
	}
	runOptions.Problems = d.result.Loss.Problems
	return nil
}

// fetchPreview stores a preview in a member that changes.
func (d *driver) fetchPreview(ctx context.Context, _ int, m *Participant) error {
	if !m.Changes {
		return nil
	}
	if !d.mode.onePart { // `apply` on a single store need not name that store
		rpc.Say(ctx, "store %d, %s", m.Result.StoreID, m.Dir())
	}
	p, err := agent.MakePreview.Of(ctx, m, rpc.Empty{})
	if err != nil {
		return err
	}
	m.Preview, m.Problems, m.Work = p.Preview, p.Problems, p.Work
	m.update(p.Result)
	return nil
}

// reportUnreadableRows adds a problem to each member with such rows. A disk may have got worse
// since the plan was made.
func (d *driver) reportUnreadableRows() {
	for _, m := range d.members {
		m.Problems = append(m.Problems, problem.Describe(m.unreadableRows(d.plan))...)
	}
}

// checkRetryForUnreadable returns an error that makes the driver plan again, if that may save rows
// which the previews could not read:
//   - errAgain, if other replicas have the rows. It excludes the unreadable replicas in d.options.
//   - agent.ErrDamageMet, if healing may bring the rows back.
func (d *driver) checkRetryForUnreadable() error {
	unreadable := unreadableReplicas(d.plan, d.reports, d.members)
	isNew := func(r report.RegionStore) bool {
		return !slices.Contains(d.options.Plan.Unreadable,
			r)
	}
	if slices.ContainsFunc(unreadable, isNew) {
		d.options.Say("planning again without %s: rows of them cannot be read, and other stores have "+
			"these rows", humanize.Plural(len(unreadable), "replica", "replicas"))
		d.options.Plan.Unreadable = slices.Concat(d.options.Plan.Unreadable, unreadable)
		return errAgain
	}
	if d.mode.retriesOnDamage && slices.ContainsFunc(d.members,
		func(m *Participant) bool { return len(m.unreadableRows(d.plan)) > 0 }) {
		return agent.ErrDamageMet // the raft logs may have the values
	}
	return nil
}

// cancelEmptyRewinds cancels the rewind of the stores that are at T already. show seals the
// changed plan.
func (d *driver) cancelEmptyRewinds() {
	for _, m := range d.members {
		if p := m.Preview; p != nil && p.Unchanged {
			m.Changes, d.plan.Store(m.Result.StoreID).Rewind = false, false
		}
	}
}
