package real

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// In these scenarios, the hosts 2 and 3 of a cluster under tiup lose power. The operator types
// check or status, and otherwise pastes the lines of the screens.

func TestDrill(t *testing.T) {
	c := newDrill(t)
	c.loseSite()
	began := time.Now()
	repaired := c.want(0, c.askCheck())
	answered := c.watchForAnswer()
	resumed := c.want(0, c.offer(repaired, "tikv-repair resume"))
	c.await("SQL has answered", func() bool { return len(answered) > 0 })
	t.Logf("first SQL answer after %d commands and %.0f s; load average %s", c.typed,
		(<-answered).Sub(began).Seconds(), c.must("cut", "-d ", "-f1-3", "/proc/loadavg"))
	c.writeOff(repaired)
	c.booksHold()
	if c.typed > 3 {
		t.Fatal("want three commands")
	}

	open := c.want(0, c.offer(resumed, statusProd), "scale-in", "scale-out", "Replicas are missing")
	for _, line := range without(open.after("Still open").commands(), checkProd) {
		if strings.Contains(line, "cluster scale-out") {
			c.rebuild(2, 3)
			c.boot(2, 3)
		}
		if strings.Contains(line, "tikv-repair discard") {
			c.awaitThreeReplicas()
		}
		c.want(0, line)
	}
	done := c.want(0, statusProd, "All regions have their replicas (")
	if open := without(done.commands(), checkProd); len(open) > 0 {
		t.Errorf("status still offers %q", open)
	}
	c.cutAllPower()
	c.boot(allHosts...)
	c.serveOn(2)
	c.booksHold()
	c.unitsRun(serverHosts...)
	c.awaitThreeReplicas()
}

// Until TiKV has started, no transfer needs to be lost. Each case goes on with the cluster that the
// one before has left.
func TestDrillEarlyReturn(t *testing.T) {
	c := newDrill(t)
	c.play("AfterCheck", func() {
		c.loseSite()
		repair := c.askCheck()
		c.boot(2, 3)
		c.serveOn(2)
		c.want(1, repair, "living-store")
		c.booksHold()
		c.unitsRun(serverHosts...)
	})
	returnAfterRecover := func() (resume string) {
		c.loseSite()
		repaired := c.want(0, c.askCheck())
		c.boot(2, 3)
		c.serveOn(2)
		return c.offer(repaired, "tikv-repair resume")
	}
	c.play("AfterRecover", func() {
		resume := returnAfterRecover()
		c.want(1, checkProd, "living-store", "undo")
		c.want(1, statusProd, "living-store", "undo")
		refused := c.want(1, resume, "living-store")
		c.serveOn(2)
		c.pasteAll(c.want(0, c.offer(refused, "tikv-repair undo")).commands())
		c.booksHold()
		c.unitsRun(serverHosts...)
		c.awaitThreeReplicas()
	})
	c.play("LossIsAccepted", func() {
		resumed := c.want(0, returnAfterRecover()+" --force=living-store --verbose",
			"are missing their commits")
		c.unitsAreOff(2, 3)
		c.rescueRows(c.offer(resumed, "cluster scale-in"))
	})
}

// Once TiKV has started, each transfer must be in the cluster, or in the file that the advice
// saves. That includes the transfers that the repair has deleted.
func TestDrillLateReturn(t *testing.T) {
	c := newDrill(t)
	c.loseSite()
	repaired := c.want(0, c.askCheck())
	deleted := c.writeOff(repaired)
	resumed := c.want(0, c.offer(repaired, "tikv-repair resume")+" --verbose")
	scaleIn, scaleOut := c.offer(resumed, "cluster scale-in"), c.offer(resumed, "cluster scale-out")
	c.serveOn(1)
	c.cutAllPower()
	c.copyDisks(c.dir, c.path("resumed"))
	kept := c.owed
	fromResume := func(name string, steps func()) {
		c.play(name, func() {
			defer c.cutAllPower()
			c.copyDisks(c.path("resumed"), c.dir)
			c.owed = slices.Concat(kept, deleted)
			steps()
			c.owed = slices.Clone(kept) // a dump has these, too, but that excuses no loss
			c.booksHold()
		})
	}
	fromResume("AfterResume", func() {
		c.boot(1, control)
		c.serveOn(1)
		c.boot(2, 3)
		c.tryToServeOn(2) // the servers may find either PD
		c.want(1, checkProd, "living-store")
		c.rescueRows(scaleIn)
	})
	fromResume("WhileSurvivorIsOff", func() {
		c.boot(2, 3, control)
		c.serveOn(2)
		refused := c.want(1, scaleIn, "living-store", "boot no other host")
		c.pasteRescue(refused)
		c.boot(1)
		c.rowsAreRescued()
	})
	// No command runs in time here. The survivor may find the old PD, and then makes the returned
	// stores delete their regions. resume must have named that risk, and the survivor must go on.
	fromResume("SurvivorBootsLast", func() {
		if !resumed.says("can destroy the commits that only they have") {
			c.Error("resume has not named the risk")
		}
		c.owed = slices.Clone(kept)
		c.boot(2, 3, control)
		c.useTiDB(2)
		c.boot(1)
		c.tryToServeOn(1)
		refused := c.want(1, scaleIn, "living-store", "newer rows are then lost")
		for _, line := range without(refused.commands(), statusProd) {
			c.enter(line) // diff and dump may fail
		}
		c.rowsAreRescued()
	})
	fromResume("AfterScaleIn", func() {
		c.boot(1, control)
		c.serveOn(1)
		c.want(0, scaleIn)
		c.cutPower(1)
		c.boot(2, 3)
		c.serveOn(2)
		c.boot(1)
		c.serveOn(1)
		c.want(1, scaleOut, "living-store")
		// Without the undo files, only the control host remembers the lost stores.
		c.want(0, c.offer(resumed, "tikv-repair discard"))
		c.rescueRows(scaleOut)
	})
}

// play runs some steps as a test of their own.
func (c *drill) play(name string, steps func()) {
	outer := c.T
	outer.Run(name, func(t *testing.T) {
		c.T = t
		defer func() { c.T = outer }()
		c.tell("=== %s", name)
		steps()
	})
}

// rescueRows pastes a line that must notice the returned stores, and then the steps that it prints.
func (c *drill) rescueRows(line string) {
	c.Helper()
	c.pasteRescue(c.want(1, line, "living-store"))
	c.rowsAreRescued()
}

// pasteRescue pastes the steps after a return. dump is only for the case that diff refuses.
func (c *drill) pasteRescue(refused screen) {
	c.Helper()
	diff, dump := c.offer(refused, "tikv-repair diff"), c.offer(refused, "tikv-repair dump")
	for _, line := range without(refused.commands(), statusProd, dump) {
		switch s := c.enter(line); {
		case line == diff && s.says("garbage collection has deleted"):
			c.want(0, dump)
		case s.status != 0:
			c.Errorf("%s: exit status %d", line, s.status)
		}
	}
}

// rowsAreRescued wants the returned servers off, and each transfer in the cluster or in the file.
func (c *drill) rowsAreRescued() {
	c.Helper()
	c.want(0, statusProd)
	c.unitsAreOff(2, 3)
	saved, before := c.on(control, "find returned-* -type f | xargs cat"), len(c.owed)
	c.owed = slices.DeleteFunc(c.owed, func(s slip) bool {
		return strings.Contains(saved, fmt.Sprint(s.id))
	})
	c.Logf("the file has %d of %d acknowledged transfers", before-len(c.owed), before)
	c.booksHold()
	c.unitsRun(1)
}
