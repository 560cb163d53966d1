package real

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// losses are the problems by which a repair names data that it cannot bring back.
var losses = []string{"empty-region", "unreadable-keys", "wal-damage", "damaged-file",
	"raft-log-damage", "certain-loss"}

// TestSeeded mixes lag, splits, merges, lost stores and damaged files. A seed fixes the steps, but
// not the timing of the servers: to see a failure again, use its archive.
func TestSeeded(t *testing.T) {
	t.Parallel()
	for _, seed := range chosenSeeds(t) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			c := newBank(t, []layout{fiveStores, threeStores, threeStores}[seed%3])
			steps := c.trouble()
			steps = append(steps, c.disaster()...)
			t.Log(strings.Join(steps, ", "))
			changed := false
			if seed%4 == 1 { // as an operator who first wants to see what is left
				changed = c.repair(c.recover(), losses...)
				changed = c.repair(c.recover("--to-ts", "consistent"), losses...) || changed
			} else if checked := c.checkAll(); !strings.Contains(checked, "nothing to repair") {
				changed = c.repair(c.ending(checked), losses...)
			}
			if changed {
				c.resume()
			} else {
				c.restart()
			}
			c.verdict()
		})
	}
}

// trouble changes the running cluster, and returns what it did. Only store 0 lags.
func (c *cluster) trouble() []string {
	c.compact(c.all()...)
	anyRow := func() []byte { return row(busy[c.rand.Intn(3)], 1+c.rand.Int63n(perTable-1)) }
	steps := []string{"lag", "split", "merge", "split", "merge"}
	c.rand.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
	steps = steps[:2+c.rand.Intn(3)]
	for _, step := range steps {
		switch step {
		case "lag":
			c.freeze(0)
		case "split":
			c.split(anyRow(), anyRow())
		case "merge":
			c.quietly(func() { c.merge(anyRow()) })
		}
		c.work(20)
	}
	if slices.Contains(steps, "lag") && c.rand.Intn(2) == 0 {
		c.thaw(0, time.Duration(50+c.rand.Intn(400))*time.Millisecond)
		steps = append(steps, "catching up")
	}
	return steps
}

// disaster loses stores, damages files of the others, and returns what it did.
func (c *cluster) disaster() []string {
	n := len(c.stores)
	lost := c.rand.Perm(n - 1)[:[]int{0, 1, n/2 + 1, n/2 + 1}[c.rand.Intn(4)]]
	for i := range lost {
		lost[i]++ // store 0 survives
	}
	c.lose(lost...)
	steps := []string{fmt.Sprintf("%d of %d lost", len(lost), n)}
	damages := []struct {
		name, kind string
		do         func(kind string, stores ...int)
	}{
		{"SST damaged", anSST, c.flip}, {"SST gone", anSST, c.remove},
		{"WAL damaged", theWAL, c.flip}, {"WAL gone", theWAL, c.remove},
		{"MANIFEST gone", theManifest, c.remove}, {"raft log damaged", theRaftLog, c.flip},
	}
	left := c.all()
	for _, i := range c.rand.Perm(len(left))[:c.rand.Intn(min(len(left), 3)+1)] {
		d := damages[c.rand.Intn(len(damages))]
		d.do(d.kind, left[i])
		steps = append(steps, d.name)
	}
	return steps
}
