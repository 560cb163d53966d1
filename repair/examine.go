package repair

import (
	"context"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/compare"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/examine"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/repair/agent"
	"github.com/tikv-repair/tikv-repair/repair/guard"
	"github.com/tikv-repair/tikv-repair/repair/verify"
)

// The driver examines the stores at up to four points. examineBeforePlan runs before the plan.
// examineAtT and examineSurvivors compare replicas that the plan depends on, and plan again if
// these differ. examineResult runs after the repair, while the stores are still fenced.

// rowsShown is how many rows a problem lists of a region whose replicas differ.
const rowsShown = 3

// compareOptions returns the options for a comparison of the rows at a time. If at is 0, all
// versions count.
//
// Each store runs GC by itself, so healthy replicas can differ below the GC safe point. The options
// say how far GC may have gone. A SafePoint of mvcc.MaxTS means that nobody knows. Stale means that
// GC may have gone further than SafePoint.
func (d *driver) compareOptions(readTS mvcc.TS) compare.Options {
	o := compare.Options{SafePoint: mvcc.MaxTS, At: readTS, Now: d.options.Now,
		Threads: d.options.Threads,
		Rows:    rowsShown,
		// A PD that has lost its majority may not know the last safe point.
		Stale: len(d.options.Plan.FailedStores) > 0}
	if t, known := knownSafePoint(d.options.Plan, d.options.PD); known {
		o.SafePoint = t
	} else if d.mode.planIsFixed {
		// The interrupted run may have known a safe point, and so have ignored old versions. This
		// run must not fail because of them. So it states the highest possible safe point; MaxTS
		// itself would mean "unknown".
		o.SafePoint = mvcc.MaxTS - 1
	}
	if !operatorStatesSafePoint(d.options.Plan) {
		// The operator has stated no safe point, and that of PD is outdated if PD's directory is
		// older than the stores. The comparison notices this by a commit after Clock, PD's last
		// timestamp. But a rewind may have deleted these commits, so ask the plan, too.
		if d.plan != nil && d.plan.HasOldPD() {
			o.Stale = true
		}
		for _, p := range d.options.PD {
			o.Clock = max(o.Clock, p.TSO)
		}
	}
	return o
}

// examine compares the stores as they are now. If it compares all regions, the result of the
// command records how much was covered.
func (d *driver) examine(ctx context.Context, o compare.Options) (*examine.Result, error) {
	var stores []ask.Store
	for _, s := range d.stores {
		stores = append(stores, s)
	}
	if err := ask.Each(ctx, stores, d.options.Threads,
		func(ctx context.Context, _ int, s ask.Store) error {
			return agent.Examine.Do(ctx, s, ask.None{})
		}); err != nil {
		return nil, err
	}
	r, err := examine.Stores(ctx, stores, o)
	if err == nil && o.Regions == nil {
		d.result.Coverage = r.Coverage()
	}
	return r, err
}

// canExamine tells whether there are replicas to compare before the plan. The planner refuses
// stores of different clusters, and those without an id.
func (d *driver) canExamine() bool {
	return len(d.stores) > 1 && !d.mode.fromFiles &&
		!slices.ContainsFunc(d.stores, func(s *clusterStore) bool {
			return s.ClusterID != d.stores[0].ClusterID || s.StoreID == 0
		})
}

// examineBeforePlan compares the stores before the plan is made. Without mode.comparesAllRows, it
// compares only their region records.
func (d *driver) examineBeforePlan(ctx context.Context) error {
	if !d.canExamine() {
		return nil
	}
	o := d.compareOptions(d.options.Plan.ToTS)
	if !d.mode.comparesAllRows {
		// Of an Unread region, no rows are compared.
		o.At, o.Unread = 0, func(uint64) bool { return true }
	}
	err := d.examineForPlan(ctx, o)
	if d.mode.reading == agent.ReadStrict && base.Unreadable(err) {
		return nil // the rewind meets this damage, too, and knows what to do
	}
	return err
}

// examineForPlan examines the stores, and puts the result into the options of the planner.
func (d *driver) examineForPlan(ctx context.Context, o compare.Options) error {
	o.SkipDamaged = true
	r, err := d.examine(ctx, o)
	if err != nil {
		return err
	}
	d.options.Plan.Examination = r.Examination
	if r.Replicas != nil {
		d.schema = r.Replicas.Schema
	}
	return nil
}

// examineAtT compares the rows at the T of a rewind, unless an earlier examination has done so. If
// the result can change the plan, it plans again.
//
// Usually it reads only the regions that the rewind keeps on several stores (verify.Kept). It reads
// all regions if GC may have gone beyond T. Each store runs GC by itself, so even healthy replicas
// can then differ at T.
func (d *driver) examineAtT(ctx context.Context) error {
	p := d.plan
	// guard.Decides is false if the plan has a blocking problem that the guard cannot solve. Such a
	// plan will be refused, so only a dry run reads rows for it.
	refused := !guard.Decides(p) && !d.options.DryRun
	if !d.canExamine() || p.ToTS == 0 || d.options.Plan.Examination.At == p.ToTS || refused {
		return nil
	}
	if d.options.Rehearsal != nil { // check has compared these rows as they are now, or is quick
		return nil
	}
	o := d.compareOptions(p.ToTS)
	if kept := verify.Kept(p); !p.MayBeCollected() {
		if len(kept) == 0 {
			return nil
		}
		o.Unread = func(region uint64) bool { return !kept[region] }
	}
	d.options.Step("comparing the replicas at T")
	before := d.options.Plan.Examination
	if err := d.examineForPlan(ctx, o); err != nil {
		return err
	}
	// The plan depends on the examination. It stays valid if neither examination has found a
	// difference, and this one could bring all replicas to the same index (InPart is empty).
	after := d.options.Plan.Examination
	if len(before.Differences)+len(after.Differences)+len(after.InPart) == 0 {
		return nil
	}
	return d.decide(ctx, d.options.Plan)
}

// examineSurvivors compares the replicas that stay beside a deleted one, and plans again if they
// differ. It repeats that, because the new plan may delete more replicas.
//
// For example, replica A is at log index 100, and the logs of B and C end at 90. The first
// examination compares at the highest index, which B and C cannot reach. If the plan deletes A,
// nobody has yet compared B with C.
func (d *driver) examineSurvivors(ctx context.Context) error {
	if !d.canExamine() || !d.mode.comparesAllRows {
		return nil
	}
	o := d.compareOptions(d.options.Plan.ToTS)
	o.SkipDamaged, o.Deleted = true, map[plan.RegionStore]bool{}
	for {
		if o.Regions = d.findUncompared(o.Deleted); o.Regions == nil {
			return nil
		}
		r, err := d.examine(ctx, o)
		if err != nil || !r.HasFindings() {
			return err
		}
		d.options.Plan.Examination = d.options.Plan.Examination.With(r.Examination)
		if err := d.decide(ctx, d.options.Plan); err != nil {
			return err
		}
	}
}

// findUncompared returns the regions whose remaining replicas must be compared again. The plan
// calls such a region healthy, deletes one of its replicas, and keeps an unsure one. A replica is
// unsure if the examination could not judge it by the majority.
//
// deleted has the deletions that earlier calls have seen, and these do not count again.
// findUncompared adds the new ones to it.
func (d *driver) findUncompared(deleted map[plan.RegionStore]bool) (regions []uint64) {
	// Unsure are replicas that could not be brought to the index of the others (InPart), and those
	// that differ and do not have the same raft log (Rivals).
	unsure := map[plan.RegionStore]bool{}
	for _, at := range d.options.Plan.Examination.InPart {
		unsure[at] = true
	}
	for _, x := range d.options.Plan.Examination.Differences {
		for _, store := range x.Stores {
			unsure[x.On(store)] = unsure[x.On(store)] || x.Rivals
		}
	}
	changed := map[uint64]bool{}
	for _, s := range d.plan.Stores {
		for _, a := range s.Actions {
			at := plan.RegionStore{Region: a.RegionID, Store: s.StoreID}
			if a.Kind == plan.ActionTombstone && !deleted[at] {
				deleted[at], changed[a.RegionID] = true, true
			}
		}
	}
	for _, r := range d.plan.Regions {
		staysUnsure := func(s plan.Survivor) bool {
			at := plan.RegionStore{Region: r.ID, Store: s.StoreID}
			return unsure[at] && !deleted[at]
		}
		if r.Decision == plan.DecisionHealthy && changed[r.ID] &&
			slices.ContainsFunc(r.Survivors, staysUnsure) {
			regions = append(regions, r.ID)
		}
	}
	return regions
}

// examineResult fails if the repaired stores contradict each other. It records that in the
// journals, so that neither release nor status takes the repair for done.
func (d *driver) examineResult(ctx context.Context) error {
	if len(d.stores) < 2 {
		return nil
	}
	d.options.Say("comparing the replicas")
	found, err := d.findContradictions(ctx)
	if base.Unreadable(err) {
		found = []string{base.Reason(err)}
	} else if err != nil {
		return err
	}
	failure := ""
	if len(found) > 0 {
		failure = fmt.Sprintf("%s (%s)", found[0], text.Plural(len(found), "problem", "problems"))
	}
	err = ask.Each(ctx, d.members, ask.InTurn, func(ctx context.Context, _ int, m *Member) error {
		return agent.RecordExamination.Do(ctx, m, failure)
	})
	if failure == "" {
		return err
	}
	return &base.Error{Class: base.ErrPartial, Op: "verify", Advice: d.undoCommand(), Err: err,
		Reason: failure + "; the stores are still fenced"}
}

// findContradictions examines the repaired stores, and returns one sentence for each contradiction.
// It always compares the region records. With mode.comparesAllRows, it also compares all rows.
// Otherwise it compares at most the rows of the regions that a rewind keeps on several stores.
func (d *driver) findContradictions(ctx context.Context) (found []string, _ error) {
	const allVersions = 0
	o := d.compareOptions(allVersions)
	o.SchemaBefore = d.schema
	if !d.mode.comparesAllRows {
		kept := verify.Kept(d.plan)
		// Of an Unread region, only the region records are compared. For apply (Given), that holds
		// for all regions: release compares the hashes in the stores' results.
		o.Unread = func(region uint64) bool { return !kept[region] || d.options.Given != nil }
	}
	r, err := d.examine(ctx, o)
	if err != nil {
		return nil, err
	}
	for _, x := range r.Differences {
		found = append(found,
			fmt.Sprintf("the replicas of region %d differ: %s", x.Region, x.How()))
	}
	for _, x := range r.Unfounded {
		found = append(found, fmt.Sprintf("region %d on store %d has applied entries that no log has",
			x.Region, x.Store))
	}
	// The other problems count only if they are errors.
	others := r.Regions()
	for _, p := range r.Ingests {
		others = append(others, p)
	}
	for _, f := range r.Forks {
		others = append(others, f.Conflict)
	}
	if r.Rewind != nil && !slices.Contains(d.plan.Forced, r.Rewind.Name()) {
		others = append(others, r.Rewind)
	}
	for _, p := range others {
		if p.Severity() >= problem.Error {
			found = append(found, fmt.Sprintf("%s, %s: %s", p.Name(), p.Where(), problem.What(p)))
		}
	}
	return found, nil
}
