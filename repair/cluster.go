package repair

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/examine"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/limits"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/restart"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/repair/commit"
	"github.com/tikv-repair/tikv-repair/scan"
)

// ClusterOptions configures a repair of all stores. Nothing is written before Confirm returns.
type ClusterOptions struct {
	Command  string // reset or recover
	Plan     plan.Options
	Given    *plan.Plan // of apply; nil: Cluster plans. Its fences stay until Release
	PD       []*plan.PDReport
	PDDirs   []PD // the repair sets their region-meta aside
	DryRun   bool
	Quick    bool // do not read the values at T; without T: do not read all tables
	RaftLost bool // see Job
	// StoreID and ClusterID are for a store that has lost its identity; 0: unknown.
	StoreID, ClusterID uint64
	// Threads and Memory are for the stores of one host together. See rewrite.Options. With one
	// thread, they take turns in a fixed order. The stores of this process each start up to Threads
	// goroutines, so that none is idle at the end: the caller limits GOMAXPROCS.
	Threads int
	Memory  int64
	Now     time.Time
	Version string
	// Show is called once, before anything is written.
	Show func(*Summary)
	// Confirm asks the operator, after Show. If it is nil, nobody is asked.
	Confirm func(*Summary) (bool, error)
	// Say gets the messages about the cluster, and Step those that each store repeats. If Step is
	// nil, Say gets them, too.
	Say, Step func(format string, args ...any)
}

// ClusterResult is the result of Cluster.
type ClusterResult struct {
	PlanID           string     `json:"plan_id"`
	State            string     `json:"state"` // done, unchanged, dry-run, refused, unfinished
	Plan             *plan.Plan `json:"plan"`
	Stores           []*Result  `json:"stores"`
	examine.Coverage            // of the last examination
	Loss             *Loss      `json:"loss,omitempty"` // by the rewind; nil after a resume
	// Losses is the statement of the plan, with the rows that the guard has found since.
	Losses *plan.Losses `json:"losses,omitempty"`
	Dirs   []string     `json:"-"` // of all stores
	// Unread: damage in the tables was not looked for.
	Unread bool `json:"tables_not_read,omitempty"`
	// DoneBefore: an earlier run of the same command has done everything.
	DoneBefore bool    `json:"done_before,omitempty"`
	Seconds    float64 `json:"seconds"`
	*Totals            // of a rewind of one store
	// The caller sets the rest when it has finished with PD's directories: those whose damaged
	// LevelDBs it has set aside, the problems that are left, and the input of the next steps.
	PDCleaned  []string       `json:"pd_cleaned,omitempty"`
	PDProblems []problem.JSON `json:"pd_problems,omitempty"`
	Restart    restart.Input  `json:"-"`
}

// Cluster repairs the stores of a cluster. It does at once what collect, plan, apply, verify and
// release do step by step. After a crash or a cut link, the same call continues, on any machine:
// every store that it has begun to change has the plan in its backup.
func Cluster(ctx context.Context, stores []Store, o ClusterOptions) (*ClusterResult, error) {
	if o.Say == nil {
		o.Say = func(string, ...any) {}
	}
	if o.Step == nil {
		o.Step = o.Say
	}
	c := &conductor{o: o, began: time.Now(), res: &ClusterResult{Stores: []*Result{}}}
	for _, s := range stores {
		c.stores = append(c.stores, &clusterStore{Store: s})
	}
	defer c.close()
	ro := Options{Command: o.Command, DryRun: o.DryRun, Say: o.Step, Preview: c.show,
		Verified: c.verified, StayFenced: o.Given != nil && o.Given.Busy() > 1,
		atOnce: c.atOnce()}
	if o.Confirm != nil {
		ro.Confirm = func() (bool, error) { return o.Confirm(c.summary) }
	}
	state, err := Run(ctx, ro, c.planAll)
	c.show()
	c.finish(state)
	if err = c.stopped(ctx, err); c.res.Plan == nil {
		return nil, err
	}
	return c.res, err
}

// conductor is one run of Cluster. It knows its stores only through Store.
type conductor struct {
	o      ClusterOptions
	began  time.Time
	stores []*clusterStore // in the order of the command line
	res    *ClusterResult

	plan    *plan.Plan
	reports *plan.Input    // of which the plan was made
	recalls []plan.Recall  // with which the reports were made
	tails   []string       // see Summary.DroppedTails
	summary *Summary       // nil until it is shown
	resumed bool           // the plan is that of an interrupted run
	members []*Member      // the prepared stores, in the order of the plan; also idle ones
	metas   []PD           // the directories of PD that have a region-meta
	found   *limits.Limits // the limits of T before the rewind
	damaged error          // why a rewind will refuse its stores; the preview lacks their gaps
	heals   bool           // the rewind has met damage, and heals the stores
	surveys bool           // the stores read all files; see endSurvey
}

// clusterStore is a store with its latest answers.
type clusterStore struct {
	Store
	earlier Earlier
	gone    error // the directory is no store
	Opened
}

func (c *conductor) atOnce() int { return atOnce(c.o.Threads, c.o.Memory) }

// job returns the command with the store's share of its host's memory.
func (c *conductor) job(s Store) Job {
	sharing := int64(0)
	for _, other := range c.stores {
		if other.Host() == s.Host() {
			sharing++
		}
	}
	var sums *scan.SumRule
	if len(c.stores) > 1 && c.comparesAll() {
		sums = new(c.comparing().Rule())
	}
	return Job{Command: c.o.Command, Version: c.o.Version, DryRun: c.o.DryRun, Now: c.o.Now,
		Threads: c.o.Threads, Memory: c.o.Memory / sharing, Alone: len(c.stores) == 1,
		ReadsAll: c.o.Command != "reset" && !c.o.Quick, Quick: c.o.Quick,
		Rewinds: c.o.Plan.ToTS != 0 || c.o.Plan.Consistent, RaftLost: c.o.RaftLost,
		AtOnce:  min(c.atOnce(), int(sharing)),
		StoreID: c.o.StoreID, ClusterID: c.o.ClusterID, Sums: sums}
}

func (c *conductor) close() {
	_ = each(context.Background(), c.stores, inTurn,
		func(_ context.Context, _ int, s *clusterStore) error {
			s.Close()
			s.Opened = Opened{}
			return nil
		})
	c.members = nil
}

// store returns an opened store; nil if it was not given.
func (c *conductor) store(id uint64) *clusterStore {
	for _, s := range c.stores {
		if s.StoreID == id {
			return s
		}
	}
	return nil
}

// verified runs when all stores are verified, and before TiKV can start on any.
func (c *conductor) verified(ctx context.Context) error {
	// If one store has no fence, an earlier run has done this. That store and PD may have been
	// started since, so that only the other fences have to be removed.
	if slices.ContainsFunc(c.members, (*Member).released) {
		return nil
	}
	if err := c.examineResult(ctx); err != nil {
		return err
	}
	return c.setMetaAside(ctx)
}

// finish completes the result of all stores.
func (c *conductor) finish(state string) {
	r := c.res
	r.State = cmp.Or(r.State, state, commit.Halted(c.begun()))
	r.Seconds, r.Dirs = time.Since(c.began).Seconds(), c.dirs()
	if c.resumed && c.plan.PD == nil { // always so in a plan of format 1
		shown := *c.plan // the stores keep the plan with its hash
		shown.PD, r.Plan = plan.JoinPDSummaries(c.o.PD), &shown
	}
	for _, m := range c.members {
		if m.Changes || m.Begun || state == commit.StateRefused && len(m.Result.Problems) > 0 {
			m.Result.State = cmp.Or(m.Result.State, commit.Halted(m.Begun))
			r.Stores = append(r.Stores, m.Result)
		}
	}
	if r.Plan != nil {
		r.Losses = r.Plan.Loss()
	}
	if r.Plan != nil && r.Plan.ToTS != 0 && len(c.stores) == 1 {
		r.Totals = c.totals()
	}
}

// totals returns the numbers of the rewind of a single store.
func (c *conductor) totals() *Totals {
	r := c.res
	w := &Rewind{ToTS: r.Plan.ToTS, ToTime: r.Plan.ToTime, Unapplied: []RegionLine{}}
	all := r.Plan.Problems
	for _, m := range c.members {
		if m.Result.Rewind != nil {
			one := *m.Result.Rewind
			w = &one
		}
		w.RepairID, w.PlanID, w.Backup = m.Result.RepairID, m.Result.RepairID, m.Result.Backup
		all = append(slices.Clone(all), m.Result.Problems...)
	}
	if r.Loss != nil {
		all = append(slices.Clone(all), r.Loss.Listed...)
		w.Limits = r.Loss.Limits
	}
	w.Problems = []problem.JSON{}
	for _, p := range all { // a store reports some problems twice
		if !slices.ContainsFunc(w.Problems, func(q problem.JSON) bool {
			return q.Name == p.Name && q.Where == p.Where && q.What == p.What
		}) {
			w.Problems = append(w.Problems, p)
		}
	}
	w.State, w.Seconds = r.State, r.Seconds
	return (*Totals)(w)
}

// begun tells whether this run, or the one that it continues, has begun to change a store.
func (c *conductor) begun() bool {
	return slices.ContainsFunc(c.members, func(m *Member) bool { return m.Begun })
}

// undoAll returns the command that takes the repair back.
func (c *conductor) undoAll() advice.Text {
	var pds []string
	for _, p := range c.o.PDDirs {
		pds = append(pds, p.Dir())
	}
	return advice.Say("`undo %D`", undoDirs(c.dirs(), pds))
}

// dirs returns the directories of the stores.
func (c *conductor) dirs() (dirs []string) {
	for _, s := range c.stores {
		dirs = append(dirs, s.Dir())
	}
	return dirs
}

// UndoDirs returns the arguments of undo for a finished repair.
func (r *ClusterResult) UndoDirs() []string {
	var stores, pds []string
	for _, s := range r.Stores {
		stores, pds = append(stores, s.Dir), s.PDDirs
	}
	return undoDirs(stores, pds)
}

// undoDirs leaves the directories of PD out if all is on this machine: the stores know them.
func undoDirs(stores, pds []string) []string {
	all := slices.Concat(stores, pds)
	if slices.ContainsFunc(all, func(dir string) bool { return remote.Parse(dir).Remote() }) {
		return all
	}
	return stores
}

// stopped adds the next step to an error that leaves stores fenced which this run has changed.
func (c *conductor) stopped(ctx context.Context, err error) error {
	if err == nil || c.o.DryRun {
		return err
	}
	begun, undo := c.begun(), c.undoAll()
	interrupted := errors.Is(err, context.Canceled) && !remote.Unreachable(err)
	if interrupted {
		begun = c.anyFenced(context.WithoutCancel(ctx), begun)
	}
	switch {
	case !begun || errors.Is(err, base.ErrPlanMismatch):
		return err
	case interrupted:
		return &base.Error{Class: base.ErrInterrupted, Op: c.o.Command +
			" was interrupted; the stores that it began to change are fenced, no data is lost",
			Err: err, Advice: advice.Say("run the same command again to finish, or: %s", undo)}
	case remote.Unreachable(err):
	case len(c.members) == 1, errors.Is(err, base.ErrPartial) && base.Next(err) == undo.String():
		return err
	}
	return &base.Error{Class: base.ErrPartial, Op: c.o.Command,
		Reason: "the stores that are done are still fenced", Err: err,
		Advice: advice.Say("remove the cause and run the same command again, or: %s", undo)}
}

// anyFenced asks the stores for their fences. unknown stands in for a store that cannot tell.
func (c *conductor) anyFenced(ctx context.Context, unknown bool) bool {
	fenced := make([]bool, len(c.stores))
	_ = each(ctx, c.stores, inTurn, func(ctx context.Context, i int, s *clusterStore) error {
		is, err := s.Fenced(ctx)
		fenced[i] = is || err != nil && unknown
		return nil
	})
	return slices.Contains(fenced, true)
}
