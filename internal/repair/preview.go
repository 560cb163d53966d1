package repair

import (
	"cmp"
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/inspect/tsbounds"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// Before the operator confirms a repair, each store previews its part. For a rewind, the previews
// count the rows that it deletes, and those that cannot be read.
//
// The operator also gets the limits of T: facts that bound the times to which the cluster can
// safely return. For example, if a transaction that committed at 100 is torn, T must be below 100.

// preview collects the previews, and sums up the loss of a new rewind. Afterwards, the function Run
// asks the operator and writes the stores. preview adds the reasons to refuse to its runOptions.
func (d *driver) preview(ctx context.Context, runOptions *Options) error {
	limitsOfT, err := d.fetchPreviewsAndLimits(ctx)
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
	if err := d.priceRewind(ctx); err != nil {
		return err
	}
	d.result.Loss.Limits = limitsOfT
	if !d.mode.fromFiles {
		d.cancelEmptyRewinds()
	}
	runOptions.Problems = d.result.Loss.Problems
	// `reset` does not heal. If it has met damage, it shows the preview and then refuses.
	if d.refusesDamage() {
		runOptions.Refused = d.damageRefusal()
	}
	return nil
}

// fetchPreviewsAndLimits stores a preview in each member that changes. Meanwhile it finds the
// limits of T, if they are wanted.
func (d *driver) fetchPreviewsAndLimits(ctx context.Context) (*tsbounds.Limits, error) {
	var limitsOfT *tsbounds.Limits
	background, _ := fsys.NewGroup(ctx)
	if d.wantsLimits() {
		background.Go(func() (err error) {
			limitsOfT, err = d.findLimits(ctx)
			return err
		})
	}
	previewErr := rpc.Each(ctx, d.members, d.storesAtOnce(), d.fetchPreview)
	limitsErr := background.Wait()
	return limitsOfT, cmp.Or(previewErr, limitsErr)
}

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

func (d *driver) wantsLimits() bool {
	newRewind := d.plan.ToTS != 0 && !d.mode.planIsFixed
	if newRewind && d.mode.fromFiles {
		// With `plan`, the limits cost the operator another exchange of files. Skip them if
		// the plan shows already that transactions may be torn.
		noSignOfTornTxns := d.plan.Consistency.Holds()
		return noSignOfTornTxns
	}
	return newRewind
}

// findLimits asks the stores for the limits of T. It returns nil if a store has yet to answer
// through a file.
func (d *driver) findLimits(ctx context.Context) (*tsbounds.Limits, error) {
	var pd *report.PDReport
	if len(d.options.PD) > 0 {
		pd = d.options.PD[0]
	}
	// The unapplied entries are applied already or never will be, so the raft logs add no limit.
	found, err := tsbounds.Find(ctx, d.memberStores(), pd,
		tsbounds.Options{NoLogs: true, Until: d.plan.ToTS,
			Memory: d.options.Memory, PerHost: d.storesAtOnce()})
	if awaitsAnswerFiles(err) {
		return nil, nil
	}
	return found, err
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
	if d.mode.healsOnRetry() && slices.ContainsFunc(d.members,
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
