package planner

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand"
	"os"
	"regexp"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/audit"
	"github.com/tikv-repair/tikv-repair/internal/plan/clusterinfo"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

var (
	simSeeds = flag.Int("sim-seeds", 3000, "how many random clusters TestSimulator plans")
	simSeed  = flag.Int64("sim-seed", 0, "the only seed to run; 0: all")
	simSteps = flag.Int("sim-steps", 1000,
		"how many steps a cluster lives until an accident, at most")
)

// simStats counts what came up.
type simStats map[string]int

// simPlan is a plan and what it was made from.
type simPlan struct {
	in       report.Input
	opt      plan.Options
	plan     *plan.Plan
	problems []problem.Problem
}

// simFailure is a cluster that a plan did not repair.
type simFailure struct {
	seed  int64
	steps int
	err   error
	story string // what each plan was made from, and the plans
}

var simNumbers = regexp.MustCompile(`\d+|key [a-z{]|keys .* to .*`)

// cause is the error without its numbers: failures with one cause belong together.
func (f *simFailure) cause() string {
	return simNumbers.ReplaceAllString(f.err.Error(), "N")
}

// simulate runs one seed: a cluster lives, has an accident, is repaired, and starts; often it lives
// on, and all that comes once more. It lives for at most so many steps before each accident.
func simulate(seed int64, steps int, st simStats) (f *simFailure) {
	f = &simFailure{seed: seed, steps: steps}
	defer func() {
		if r := recover(); r != nil && os.Getenv("SIM_PANIC") == "" {
			f.err = simFound(simPanic, "%v", r)
		} else if r != nil {
			panic(r)
		}
	}()
	rnd := rand.New(rand.NewSource(seed))
	c := newSim(rnd)
	var gone []bool // lost in the first repair, as the plan had said
	var away []*simStore
	again := rnd.Intn(3) == 0
	for round := 0; ; round++ {
		kind := simKind(rnd.Intn(int(simKinds)))
		c.live(kind, min(steps, 20+rnd.Intn(rnd.Intn(900)+1)))
		// The same accident happens after a shorter life.
		rnd.Seed(seed + int64(round)<<32)
		if c.crash != "" {
			f.err = simFound(modelBroken, "%s", c.crash)
			return f
		}
		opt := plan.Options{PlanID: "p", Tool: "t", Made: "m"}
		pd := c.pdReport()
		lost := c.accident(kind, st)
		if round > 0 {
			st["second repair"]++
		}
		if len(away) > 0 && rnd.Intn(2) == 0 {
			st["returning disks"]++
			c.stores = append(c.stores, away...)
			slices.SortFunc(c.stores, func(a, b *simStore) int { return cmp.Compare(a.id, b.id) })
			for _, s := range away { // PD may have given them up
				s.returned = true
				pd.Stores = append(pd.Stores, pdstate.Store{ID: s.id,
					State: []string{"Up", "Tombstone"}[rnd.Intn(2)]})
			}
			c.sound = false
		} else {
			lost = append(lost, away...)
		}
		for _, s := range lost {
			opt.FailedStores = append(opt.FailedStores, s.id)
		}
		slices.Sort(opt.FailedStores)
		last := round > 0 || !again
		if last && rnd.Intn(4) == 0 {
			st["rewind"]++
			opt.ToTS = mvcc.TS(c.ts - uint64(rnd.Intn(40)))
		}
		in := c.report(opt.ToTS)
		if rnd.Intn(2) == 0 {
			in.PD = []*report.PDReport{pd}
		} else {
			opt.AllocID = c.nextID
		}
		err := c.repair(in, opt, gone, st)
		if errors.Is(err, errRefused) {
			return nil
		}
		if err != nil {
			f.err, f.story = err, c.story()
			return f
		}
		if last {
			return nil
		}
		away, gone = append(lost, c.dead...), c.served()
		for i := range gone {
			gone[i] = !gone[i]
		}
	}
}

// story tells what each plan was made from, and the plans.
func (c *simCluster) story() (s string) {
	for i, p := range c.plans {
		if i > 0 {
			s += "then:\n"
		}
		s += storyOf(p.in, p.opt) + "----\n" + tell(p.plan, p.problems)
	}
	return s
}

// errRefused: a rewind has to wait until TiKV has put a snapshot in place.
var errRefused = errors.New("refused by name")

// repair plans, carries the plan out, starts the cluster and judges it.
func (c *simCluster) repair(in report.Input, opt plan.Options, gone []bool, st simStats) error {
	p, problems := c.planFor(in, opt)
	c.plans = append(c.plans, simPlan{in, opt, p, problems})
	if p == nil {
		return simFound(noPlan, "%s: %s", problems[0].Name(), problem.What(problems[0]))
	}
	for _, x := range problems {
		if _, waits := x.(*problem.RegionState); waits && opt.ToTS != 0 {
			return errRefused
		}
	}
	for _, v := range audit.Check(in, p) {
		return simFound(badPlan, "check: %+v", v)
	}
	for _, r := range p.Regions {
		if r.Cause.String() == "" {
			return simFound(badPlan, "region %d changes without a cause: %s", r.ID, r.Reason)
		}
	}
	for _, x := range problems {
		if x.Severity() == problem.Fatal {
			return simFound(noPlan, "fatal: %s: %s", x.Name(), problem.What(x))
		}
	}
	if len(p.Questions) > 0 {
		return simFound(noPlan, "the plan asks questions")
	}
	if c.sound && opt.ToTS == 0 && slices.ContainsFunc(p.Stores,
		func(s plan.StorePlan) bool { return len(s.Actions) > 0 }) {
		return simFound(needlessPlan, "the first plan is not empty")
	}
	c.nextID = max(c.nextID, p.Floors.AllocID)
	if opt.ToTS == 0 && c.rnd.Intn(10) == 0 {
		st["interrupted apply"]++
		if err := c.interrupted(p, &opt); err != nil {
			return err
		}
		return c.repair(c.report(0), opt, gone, st)
	}
	had, data := c.held(), c.inData()
	if err := c.carryOut(p); err != nil {
		return err
	}
	if err := c.checked(); err != nil {
		return simFinding{checkObjects, err}
	}
	if err := c.again(opt); err != nil {
		return err
	}
	if err := c.restart(); err != nil {
		return err
	}
	if err := c.judge(); err != nil {
		return fmt.Errorf("judge: %w", err)
	}
	for _, s := range c.stores {
		for _, x := range s.peers {
			x.gaps = nil // the replicas are equal
		}
	}
	lost, err := c.losses(p, problems, had, data, gone)
	if err != nil {
		return err
	}
	st["plan"]++
	if lost > 0 {
		st["named loss"]++
	}
	for _, r := range p.Regions {
		st[string(r.Decision)+" region"]++
	}
	st["healthy region"] += p.Summary.Healthy
	return nil
}

// interrupted carries a plan out on some stores. Often another one dies then. The operator makes a
// new plan for what is left.
func (c *simCluster) interrupted(p *plan.Plan, opt *plan.Options) error {
	half := *p
	half.Stores = slices.Clone(p.Stores)
	c.rnd.Shuffle(len(half.Stores), func(i, j int) {
		half.Stores[i], half.Stores[j] = half.Stores[j], half.Stores[i]
	})
	half.Stores = half.Stores[:c.rnd.Intn(len(half.Stores)+1)]
	if err := c.carryOut(&half); err != nil {
		return err
	}
	if i := c.rnd.Intn(2 * len(c.stores)); i < len(c.stores) && len(c.stores) > 1 {
		opt.FailedStores = append(slices.Clone(opt.FailedStores), c.stores[i].id)
		slices.Sort(opt.FailedStores)
		c.dead = append(c.dead, c.stores[i])
		c.stores = slices.Delete(c.stores, i, i+1)
	}
	opt.AllocID, c.sound = c.nextID, false
	return nil
}

// again plans once more before anything starts: there is nothing left to do.
func (c *simCluster) again(opt plan.Options) error {
	if opt.ToTS != 0 {
		return nil
	}
	opt.AllocID = c.nextID
	in := c.report(0)
	p, problems := c.planFor(in, opt)
	for r := range in.Regions() { // as check compares them
		for _, x := range r.Live {
			if newest := clusterinfo.Newest(r.Live); !report.Outlived(x.Region, newest.Region) &&
				report.ConflictOf(newest.Region, x.Region) != report.NoConflict {
				return simFound(checkObjects, "stores disagree about region %d", r.ID)
			}
		}
	}
	for _, s := range p.Stores {
		for _, a := range s.Actions {
			c.plans = append(c.plans, simPlan{in, opt, p, problems})
			return simFound(needlessPlan, "a second plan is not empty: %s of region %d: %s", a.Kind,
				a.RegionID, a.Reason)
		}
	}
	return nil
}

// simWanted are the situations that must come up among a thousand clusters.
var simWanted = []string{"clean stop", "stores lost", "power failure", "lying disks",
	"restored snapshots", "second repair", "returning disks", "interrupted apply",
	"rewind", "waiting snapshot", "merging",
	"no raft state",
	"applied, not persisted", "unreadable entry", "file gone", "waiting ingest", "gaps",
	"waiting BatchSplit", "waiting CommitMerge", "waiting PrepareMerge", "waiting ChangePeerV2"}

// simRare are clusters that hardly ever come up.
var simRare = []int64{
	5479,   // a replica without its log stays beside a voter that lags: no leader
	6505,   // two learners wait for a snapshot, and one skips a PrepareMerge: they are no rivals
	48514,  // a learner keeps a PrepareMerge from before the repair
	64202,  // a store returns with splits, in whose place the others have committed writes
	64577,  // a PrepareMerge raises the version like tikv-ctl's recreate-region
	73734,  // a lagging replica has yet to apply the rollback of its merge
	74916,  // only damaged replicas have applied a merge, and have the last rows of its source
	81239,  // only a log with an unreadable end has entries of the last term
	84842,  // only a deleted replica has applied the removal of another deleted one
	88315,  // a region that was never repaired merges into one that was
	95759,  // only one voter knows that the longest log is that of a removed peer: no leader
	516120, // a merge takes in a replica with gaps on one of the stores of a rewind
	517089, // a merge counts on log entries that a lying disk has lost
}

// simRange returns the seeds of a test. Each value of TIKV_REPAIR_SEED has a million of its own.
func simRange(t *testing.T) (first, last int64) {
	if *simSeed != 0 {
		return *simSeed, *simSeed
	}
	first = int64(fixtures.Seed(t)-1)*1_000_000 + 1
	return first, first + int64(*simSeeds) - 1
}

// TestSimulator plans for random clusters, carries the plans out and runs the survivors on. Every
// write that a survivor had must be there, or named as lost; all replicas must agree.
func TestSimulator(t *testing.T) {
	first, last := simRange(t)
	seeds := slices.Collect(fixtures.Every(6, first, last))
	st, failed := simStats{}, simFailures{}
	for _, seed := range append(seeds, simRare...) {
		failed.add(simulate(seed, *simSteps, st))
	}
	for _, k := range slices.Sorted(maps.Keys(st)) {
		t.Logf("%7d %s", st[k], k)
	}
	for _, k := range simWanted {
		if st[k] == 0 && len(seeds) >= 1000 {
			t.Errorf("this never came up: %s", k)
		}
	}
	failed.report(t, len(seeds), simShrink)
}

// simShrink finds the smallest cluster that fails for the same cause: the smallest of those that
// did, and the same with a shorter life.
func simShrink(fs []*simFailure) *simFailure {
	slices.SortStableFunc(fs, bySizeOfStory)
	best := fs[0]
	for _, f := range fs[:min(len(fs), 5)] {
		for steps := 1; steps < 300; steps++ {
			g := simulate(f.seed, steps, simStats{})
			if g != nil && g.cause() == f.cause() && bySizeOfStory(g, best) < 0 {
				best = g
			}
		}
	}
	return best
}

// TestSimulatorAlone is the control: without a repair the model goes on by itself after a restart,
// and after an honest power failure. Nothing is lost.
func TestSimulatorAlone(t *testing.T) {
	for seed := int64(1); seed <= 1000 && !t.Failed(); seed++ {
		c := newSim(rand.New(rand.NewSource(seed)))
		for range 2 {
			c.live([]simKind{cleanStop, powerFailure}[seed%2], 20+c.rnd.Intn(500))
			had := c.held()
			for _, s := range c.stores {
				s.goBack()
			}
			err := c.restart()
			if err == nil {
				err = c.judge()
			}
			if err == nil {
				_, err = c.losses(nil, nil, had, nil, nil)
			}
			if err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
	}
}
