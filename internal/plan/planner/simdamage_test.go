package planner

import (
	"fmt"
	"math/rand"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// simDamage is what can happen to the files of one store.
type simDamage int

const (
	noDamage    simDamage = iota
	lostTable             // with all records of some keys
	lostRecords           // one record of each key, anywhere
	lostLog               // the raft log, with all raft states
	cutLog                // the last entries of the raft log
	oldData               // the end of the write-ahead log; the raft log may begin behind it
	lostStore
	simDamages
)

var simDamageNames = []string{"whole", "lost table", "lost records", "lost raft log",
	"cut raft log", "old data", "lost store"}

func (d simDamage) String() string { return simDamageNames[d] }

// harm damages a store.
func (c *simCluster) harm(s *simStore, d simDamage) {
	switch d {
	case lostTable:
		lo := 7 * int(s.id-1) // two of three replicas overlap
		c.loseRecords(s, simSpan{lo, lo + 12}, func(int) *simVersions { return nil })
	case lostRecords:
		c.loseRecords(s, simSpan{0, 26}, func(k int) *simVersions {
			return s.data[k].without((k + int(s.id)) % 3)
		})
	case lostLog:
		for _, p := range s.peers {
			p.log, p.noRaft, p.first, p.bad = nil, true, 0, nil
			p.term, p.commit = raftstate.InitLogTerm, simBase
		}
	case cutLog:
		for _, p := range s.peers {
			if p.last() > p.trunc {
				p.log = slices.Clip(p.log[:max(p.trunc, p.last()-min(3, p.last()-simBase))-simBase])
				p.commit = min(p.commit, p.last())
			}
		}
	case oldData:
		before := s.peers
		s.goBack()
		for _, p := range before {
			if s.peer(p.region) == nil && p.trunc == simBase && p.readable(simBase+1) {
				s.logs = append(s.logs, p)
			}
		}
	}
}

// loseRecords takes records of a span out of the data of a store.
func (c *simCluster) loseRecords(s *simStore, lost simSpan, left func(key int) *simVersions) {
	for _, p := range s.peers {
		if p.state != raftstate.Applying && p.span.overlaps(lost) {
			p.gaps = append(slices.Clip(p.gaps), lost)
		}
	}
	for k := lost.lo; k < lost.hi; k++ {
		s.data[k] = left(k)
	}
}

// fork returns a copy of the cluster that can have a fate of its own.
func (c *simCluster) fork(seed int64) *simCluster {
	n := *c
	n.rnd, n.leader = rand.New(rand.NewSource(seed)), map[uint64]*simPeer{}
	n.regions, n.writes, n.stores = slices.Clone(c.regions), slices.Clone(c.writes), nil
	for _, s := range c.stores {
		x := s.copy()
		x.oldData, x.oldRaft = s.oldData.copy(), x.copy()
		n.stores = append(n.stores, x)
	}
	return &n
}

// TestEachDamage damages small clusters in every way: each store has each kind of damage, in every
// combination. What the disks hold together comes back: every write that is in the data of any
// replica, or committed in any log.
func TestEachDamage(t *testing.T) {
	var seeds []int64
	for seed, clusters := int64(1), 40; clusters > 0; seed++ {
		if len(newSim(rand.New(rand.NewSource(seed))).stores) > 3 {
			continue
		}
		if clusters--; fixtures.Takes(clusters, 20) {
			seeds = append(seeds, seed)
		}
	}
	damageInEachWay(t, seeds...)
}

// TestEachDamageOfRareClusters is TestEachDamage for states that few seeds reach.
func TestEachDamageOfRareClusters(t *testing.T) {
	damageInEachWay(t,
		292, // as 500, and only its commit index shows that another disk has lost entries
		297, // a deleted replica has an uncommitted write behind an ingest
		367, // the intact replica has a committed ingest, and its last entry was replaced
		500, // a store with old data has only the raft log of a region that it had split off
		535, // as 292
		577, // as 297, behind a split
		617, // a replica must not be asked for entries that it only borrows
	)
}

// damageInEachWay tries all combinations of damage on clusters of three stores.
func damageInEachWay(t *testing.T, seeds ...int64) {
	failed, all := map[string]int{}, 0
	for _, seed := range seeds {
		c := newSim(rand.New(rand.NewSource(seed)))
		c.live(restoredSnapshots, 20+c.rnd.Intn(200)) // it keeps replicas of an earlier moment
		done := make([]bool, len(c.writes))
		for i, w := range c.writes {
			done[i] = w.done
		}
		kinds := make([]simDamage, len(c.stores))
		for n := range int(simDamages * simDamages * simDamages) {
			for i := range kinds {
				kinds[i] = simDamage(n) % simDamages
				n /= int(simDamages)
			}
			for i, w := range c.writes {
				w.done = done[i]
			}
			x := c.fork(seed)
			if err := x.survive(kinds); err != nil {
				cause := simNumbers.ReplaceAllString(err.Error(), "N")
				if failed[cause]++; failed[cause] == 1 {
					t.Errorf("cluster %d, %v: %v\n%s", seed, kinds, err, x.stories())
				}
			}
			all++
		}
	}
	for cause, n := range failed {
		t.Errorf("%d of %d: %s", n, all, cause)
	}
}

func (c *simCluster) stories() string {
	var b strings.Builder
	for _, p := range c.plans {
		b.WriteString(storyOf(p.in, p.opt) + "----\n" + tell(p.plan, p.problems))
	}
	return b.String()
}

// survive damages a cluster, repairs it and lets it run.
func (c *simCluster) survive(kinds []simDamage) error {
	opt := plan.Options{PlanID: "p", Tool: "t", Made: "m", AllocID: c.nextID}
	for i, s := range slices.Clone(c.stores) {
		c.harm(s, kinds[i])
		if kinds[i] == lostStore {
			opt.FailedStores = append(opt.FailedStores, s.id)
			c.stores = slices.DeleteFunc(c.stores, func(o *simStore) bool { return o == s })
		}
	}
	if len(c.stores) == 0 {
		return nil
	}
	in := c.report(0)
	had := c.together()
	p, problems := c.planFor(in, opt)
	c.plans = append(c.plans, simPlan{in, opt, p, problems})
	if err := c.carryOut(p); err != nil {
		return err
	}
	c.nextID = max(c.nextID, p.Floors.AllocID)
	if err := c.again(opt); err != nil {
		return err
	}
	if err := c.restart(); err != nil {
		return err
	}
	if err := c.judge(); err != nil {
		return err
	}
	served := c.served()
	for _, w := range c.writes {
		if had[w.id] && !served[w.id] {
			return fmt.Errorf("%s is lost", w)
		}
	}
	return nil
}

// together lists by id the writes that the disks hold together. A file that waits to be ingested
// counts only if another replica has its rows: it goes with its replica.
func (c *simCluster) together() []bool {
	had, data := c.held(), c.inData()
	for _, s := range c.stores {
		for _, p := range s.peers {
			for i := p.applied + 1; i <= p.last(); i++ {
				if e := p.at(i); e.ingest {
					had[e.write.id] = data[e.write.id]
				} else if e.write != nil && e.write.done && p.readable(i) {
					had[e.write.id] = true
				}
			}
		}
	}
	return had
}
