package real

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/plan"
)

// idleRegions returns a bank in which most regions are idle, and have old versions.
func idleRegions(t *testing.T) *cluster {
	c := newBank(t, threeStores)
	var borders [][]byte
	for _, table := range idle {
		for handle := int64(10); handle < perTable; handle += 10 {
			borders = append(borders, row(table, handle))
		}
	}
	c.split(borders...)
	c.compact(0, 1, 2)
	c.work(100)
	return c
}

// keepsReplicas repairs the cluster without --force, and wants few replicas deleted. After the
// verdict, which collects garbage and moves the leaders, the stopped replicas must be equal.
func (c *cluster) keepsReplicas(preview []string) *plan.Plan {
	p := c.parse(c.run(0, append(preview, "--json")...)).Plan
	if c.Logf("the plan deletes %d replicas", p.Summary.Tombstoned); p.Summary.Tombstoned > 10 {
		c.Error("want at most 10")
	}
	c.repair(preview)
	c.resume()
	c.nothingLost()
	c.crash()
	c.run(0, append([]string{"compare", "--pd", c.place("pd")}, c.dirs()...)...)
	return p
}

// Each store has a hole in a write-ahead log that it cannot cut off, because some column families
// have later records in SSTs.
func TestIntactReplicasStay(t *testing.T) {
	c := idleRegions(t)
	c.compactOnly([]string{"default", "raft"}, 0, 1, 2)
	c.work(10)
	c.crash()
	c.flip(theWAL, 0, 1, 2)
	c.keepsReplicas(c.readme("Files of several stores"))
}

// One store has lost the SST with its region states and apply states, and another one the end of
// its raft log. The replicas get their states back, or go on with an empty log.
func TestReplicasStayWithoutTheirStates(t *testing.T) {
	c := idleRegions(t)
	c.compact(0, 1, 2)
	c.work(10)
	c.closeBank()
	c.crash()
	ssts, _ := filepath.Glob(c.path(c.stores[0].dir, anSST))
	check(t, os.Remove(slices.Max(ssts))) // compact ends with the raft column family
	c.filesGone = true
	c.forget(1)
	p := c.keepsReplicas(without(c.readme("Files of several stores"), "--pd", c.place("pd")))
	if !slices.ContainsFunc(p.Regions,
		func(r plan.RegionPlan) bool { return r.Cause.Kind == plan.CauseBadLog }) {
		t.Error("no replica goes on with an empty log")
	}
}
