package real

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/plan"
)

// Each store has a hole in a write-ahead log that it cannot cut off, because some column families
// have later records in SSTs. Most regions are idle. The repair keeps their replicas, and needs no
// --force. The verdict then reads each replica.
func TestIntactReplicasStay(t *testing.T) {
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
	c.compactOnly([]string{"default", "raft"}, 0, 1, 2)
	c.work(10)
	c.crash()
	c.flip(theWAL, 0, 1, 2)
	preview := c.readme("Files of several stores")
	p, deleted := c.parse(c.run(0, append(preview, "--json")...)).Plan, 0
	for _, s := range p.Stores {
		for _, a := range s.Actions {
			deleted += plan.Btoi(a.Kind == plan.ActionTombstone)
		}
	}
	if c.Logf("the plan deletes %d replicas", deleted); deleted > 10 {
		c.Error("want at most 10")
	}
	c.repair(preview)
	c.resume()
	c.nothingLost()
}
