package real

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// One store survives, and the operator adds two in the printed order. PD must copy each region to
// them, and take none from the survivor. The keys x have a rule of their own, with lost labels.
func TestSurvivorKeepsItsReplicas(t *testing.T) {
	c := newBank(t, layout{zones: "w e f"})
	c.work(20)
	c.closeBank()
	c.split([]byte("x"), []byte("y"))
	c.setOwnRules("x", 1, 1)
	c.awaitZones("x", []byte("x1"), "ew")
	c.crash()
	c.lose(1, 2)
	args, _ := c.accept(c.advised())
	c.run(0, args...)
	left := c.resumeForSteps()
	check(t, c.post("stores/limit", object{"rate": 600}))
	// The pause of the setup must not hide a move.
	check(t, c.post("schedulers/balance-region-scheduler", object{"delay": 0}))

	survivor := c.stores[0].id
	keepsAll := func() {
		for _, r := range c.regions() {
			if !slices.Contains(r.voters(), survivor) {
				t.Fatalf("a region has left the survivor: %+v", r)
			}
		}
	}
	addStores := func() {
		for _, zone := range []string{"e", "f"} {
			c.stores = append(c.stores, &store{dir: fmt.Sprint("store", len(c.stores)), zone: zone,
				address: freeAddress(), status: freeAddress()})
			c.start(len(c.stores) - 1)
		}
		c.awaitStores()
		// An operator needs a while until the next step.
		c.within(45*time.Second, func() bool { keepsAll(); return false })
	}
	hasAdded := false
	for _, step := range regexp.MustCompile(`(?m)^ *\d+\. `).Split(left, -1) {
		if !hasAdded && strings.Contains(unwrap(step), "hen you have added stores") {
			addStores()
			hasAdded = true
		}
		for _, line := range regexp.MustCompile(`curl .*`).FindAllString(step, -1) {
			if out, _, status := c.execute("env", "no_proxy=*", "bash", "-c", line); status != 0 {
				t.Fatalf("%s: %s", line, out)
			}
		}
	}
	if !hasAdded {
		addStores()
	}
	c.await("all regions have their voters", func() bool {
		keepsAll()
		return !slices.ContainsFunc(c.regions(), func(r region) bool {
			return len(r.voters()) < 3 && !strings.HasPrefix(string(r.Start), "x")
		})
	})
	c.awaitZones("x", []byte("x1"), "ew")
	c.tell("the survivor has all %d regions", len(c.regions()))
	if strings.Contains(c.run(0, "status", c.dirs()[0]), `"max-replicas"`) {
		t.Error("status still names the step")
	}
}
