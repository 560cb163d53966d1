package real

import (
	"maps"
	"os"
	"strings"
	"testing"
	"time"
)

// The repair is killed behind its first fence. Later the operator undoes it on one store. TiKV
// never starts on such a cluster, and the next command of status leads out of both states.
func TestInterruptionAndPartialUndo(t *testing.T) {
	c := newBank(t, fiveStores)
	c.freeze(0)
	c.work(60)
	c.lose(2, 3, 4)
	args, _ := c.accept(c.advised())
	p := c.spawn("recover", *tool, args...)
	for p.mayEnd = true; !c.fenced(0) || !c.fenced(1); time.Sleep(time.Millisecond) {
		if !p.runs() {
			t.Fatalf("the repair has ended before it was killed:\n%s", p.output())
		}
	}
	kill(p)
	c.staysDown("unfinished")
	c.follow(c.status("unfinished"), "recover")
	c.status("done")

	c.run(0, "undo", "--yes", c.dirs()[0])
	c.staysDown("partly undone")
	c.follow(c.status("partly undone"), "undo")
	c.status("undone")

	c.repair(c.advisedForConsistentBooks())
	c.resume()
	c.consistent()
}

func (c *cluster) fenced(i int) bool {
	_, err := os.Stat(c.path(c.stores[i].dir, "panic_mark_file"))
	return err == nil
}

// status demands a state of the repair, and returns the text from its next command on.
func (c *cluster) status(state string) string {
	c.Helper()
	out := c.run(0, append(append([]string{"status"}, c.dirs()...), "pd")...)
	if !strings.Contains(out, "stores is "+state) {
		c.Fatalf("status does not say %s", state)
	}
	_, next, _ := strings.Cut(out, "\nNext")
	return next
}

// staysDown demands that resume refuses, and that TiKV refuses each store.
func (c *cluster) staysDown(state string) {
	c.Helper()
	c.startPD()
	resume := []string{"resume", "--yes", "--pd-url", "http://" + c.pdAddress}
	out, status := c.attempt(append(resume, c.dirs()...)...)
	if status == 0 || !strings.Contains(out, state) {
		c.Fatalf("resume does not refuse a repair that is %s", state)
	}
	for _, i := range c.all() {
		c.start(i)
		p := c.stores[i].process
		p.mayEnd = true
		c.await("TiKV ends", func() bool { return !p.runs() })
		if p.cmd.ProcessState.ExitCode() != 1 || !c.fenced(i) { // it does not flush its log
			c.Fatalf("TiKV has not ended at the fence: %s", p.lastWords())
		}
	}
	kill(c.pd)
}

// resume is killed when PD is halted, and TiKV starts. The operator comes back, and follows status.
func TestResumeIsKilled(t *testing.T) {
	c := newBank(t, fiveStores)
	c.lose(2, 3, 4)
	c.repair(c.advised())
	c.startPD()
	p := c.spawn("resume", *tool,
		append([]string{"resume", "--yes", "--pd-url", "http://" + c.pdAddress}, c.dirs()...)...)
	c.await("resume asks for TiKV", func() bool { return startTiKV.MatchString(p.output()) })
	kill(p)
	c.start(c.all()...)
	client := c.connect()
	defer client.Close()
	c.await("a client reads a row", func() bool { return c.answers(client) })
	if maps.Equal(c.scheduleLimits(), c.limits) {
		t.Fatal("the scenario needs a halted PD")
	}

	status := append([]string{"status"}, c.dirs()...)
	out := c.run(0, status...)
	if !strings.Contains(out, "resume is unfinished") || strings.Contains(out, "discard") {
		t.Fatal("status does not know the unfinished resume")
	}
	c.follow(out, "resume")
	if now := c.scheduleLimits(); !maps.Equal(now, c.limits) {
		t.Errorf("PD has the limits %v, and had %v", now, c.limits)
	}
	if !strings.Contains(c.run(0, status...), "is in service") {
		t.Error("status does not know that resume has ended")
	}
	c.verdict()
}
