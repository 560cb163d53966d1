package planner

import (
	"errors"
	"fmt"
	"math/rand"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// checked returns the first error that the command check finds in all stores together. After a
// repair, it must not miss a store either.
func (c *simCluster) checked() error {
	var stores []*check.CheckResult
	for _, s := range c.stores {
		var regions []scan.Region
		var splitting []raftstate.Region
		for _, p := range s.peers {
			if slices.ContainsFunc(p.report().EntriesAbove(p.applied),
				func(g report.LogGroup) bool {
					return g.Admin != nil && len(g.Admin.Splits) > 0
				}) {
				splitting = append(splitting, p.desc)
			}
			regions = append(regions, scan.Region{ID: p.region,
				State: raftstate.RegionLocalState{State: p.state, Region: p.desc}})
		}
		for _, p := range s.tombs {
			r := scan.Region{ID: p.region,
				State: raftstate.RegionLocalState{State: raftstate.Tombstone, Region: p.desc}}
			if p.state == raftstate.Merging {
				r.State.MergeState = p.merge
			}
			if s.peer(p.region) == nil {
				regions = append(regions, r)
			}
		}
		stores = append(stores, check.OfRegions(fmt.Sprint(s.id),
			raftstate.StoreIdent{ClusterID: 1, StoreID: s.id}, regions, splitting))
	}
	for _, p := range check.CheckTogether(stores, 0).Problems {
		if p.Severity() > problem.Warning {
			return fmt.Errorf("%s, %s: %s", p.Name(), p.Where(), problem.What(p))
		}
	}
	return nil
}

// removeFailStores does what tikv-ctl does on a store: it keeps only the peers on some stores, and
// the epoch.
func (s *simStore) removeFailStores(left []*simStore) {
	for _, p := range s.peers {
		r := p.desc
		r.Peers = slices.DeleteFunc(slices.Clone(r.Peers), func(q raftstate.Peer) bool {
			return !slices.ContainsFunc(left, func(o *simStore) bool { return o.id == q.StoreID })
		})
		p.setRegion(r)
	}
}

// runAlone starts some stores, and lets them live without the others.
func (c *simCluster) runAlone(stores []*simStore, steps int) {
	all := c.stores
	for _, w := range c.writes {
		w.rival = true
	}
	c.stores, c.leader, c.ts = stores, map[uint64]*simPeer{}, c.ts+20
	for _, s := range stores {
		c.start(s)
	}
	c.run(steps, func(int) {})
	c.stores = all
}

// hidden lists by id the writes of which no log shows that a side lacks them. The side has
// truncated its log, has an ingest in their place, or has refused a split. Only rows tell then.
func (c *simCluster) hidden(side []*simStore) []bool {
	out := make([]bool, len(c.writes)+1)
	for _, w := range c.writes {
		out[w.id] = c.skipped || w.rival && slices.ContainsFunc(side, func(s *simStore) bool {
			p := s.peer(w.region)
			return p != nil && (p.trunc >= w.index || p.last() >= w.index && p.at(w.index).ingest)
		})
	}
	return out
}

// simulateRivals lets an operator run remove-fail-stores on some stores. They may go on alone. Then
// the others come back.
func simulateRivals(seed int64, st simStats) *simFailure {
	c := newSim(rand.New(rand.NewSource(seed)))
	c.live(cleanStop, 20+c.rnd.Intn(300))
	if err := c.checked(); err != nil {
		return &simFailure{seed: seed, err: simFound(checkObjects, "a false alarm: %w", err)}
	}
	order := slices.Clone(c.stores)
	c.rnd.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
	left := order[:1+c.rnd.Intn(len(order)-1)]
	what, edited := "nobody went on", left[:1+c.rnd.Intn(len(left))]
	if c.rnd.Intn(3) > 0 {
		what, edited = "one side went on", left
	}
	for _, s := range edited {
		s.removeFailStores(left)
	}
	var hidden []bool
	if what == "one side went on" {
		c.runAlone(left, 1+c.rnd.Intn(200))
		hidden = c.hidden(left)
	}
	if c.crash != "" {
		return nil // TiKV does not survive this use of tikv-ctl
	}
	opt := plan.Options{PlanID: "p", Tool: "t", Made: "m", AllocID: c.nextID}
	if c.rnd.Intn(5) == 0 {
		opt.ToTS = mvcc.TS(c.ts - uint64(c.rnd.Intn(40)))
	}
	if c.checked() != nil {
		st[what]++
	}
	err := c.repair(c.report(opt.ToTS), opt, hidden, st)
	if err != nil && !errors.Is(err, errRefused) {
		return &simFailure{seed: seed, err: fmt.Errorf("%s: %w", what, err), story: c.story()}
	}
	return nil
}

// After remove-fail-stores on some stores, a plan leaves one raft group for each key, with equal
// replicas, and check accepts the stores.
func TestSimulatorRivals(t *testing.T) {
	first, last := simRange(t)
	seeds := slices.Collect(fixtures.Every(10, first, last))
	st, failed := simStats{}, simFailures{}
	for _, seed := range seeds {
		failed.add(simulateRivals(seed, st))
	}
	t.Log(st)
	if first < last && !fixtures.Sampled() &&
		(st["nobody went on"] == 0 || st["one side went on"] == 0) {
		t.Errorf("check has not found rivals of both kinds: %v", st)
	}
	failed.report(t, len(seeds),
		func(fs []*simFailure) *simFailure { return slices.MinFunc(fs, bySizeOfStory) })
}
