package real

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// These scenarios decide when check may advise --quick. A kept replica has a bad block of old
// values, which no raft log has any more. They compare the rows after a full repair with those
// after --quick, a start, and the printed steps.

func TestQuickWithOneSurvivor(t *testing.T) {
	c := newBankWithOldRows(t, threeStores, busy[0])
	c.closeBank()
	c.lose(1, 2)
	c.quickCostsNoRow()
}

var fourReplicas = layout{zones: "a a a a", rules: []rule{{"a", "voter", 4}}}

func TestQuickWithTwoSurvivors(t *testing.T) {
	c := newBankWithOldRows(t, fourReplicas, idle[0]) // --quick may compare a busy region
	c.closeBank()
	c.lose(2, 3)
	c.quickCostsNoRow()
}

// The sound survivor lags, so --quick compares the replicas, and must notice the damage.
func TestQuickWithALaggingSurvivor(t *testing.T) {
	c := newBankWithOldRows(t, fourReplicas, busy[0])
	c.freeze(1)
	c.work(100)
	c.closeBank()
	want := c.read(c.bank.Client)
	c.lose(2, 3)
	c.flip(anSST, 0)
	c.repair(c.recover("--quick"), "unreadable-keys")
	if got := c.resumeAndRead(); got != want {
		t.Errorf("%d rows are missing", lacking(got, want))
	}
}

// shortLogs lets TiKV delete the files of its raft logs within seconds.
const shortLogs = `raft-log-gc-count-limit = 20
raft-log-gc-threshold = 5
raft-log-gc-tick-interval = "1s"
raft-engine-purge-interval = "1s"
[raft-engine]
target-file-size = "128KB"
purge-threshold = "256KB"
enable-log-recycle = false`

// newBankWithOldRows returns a bank with many more rows in one table. They fill most of the
// largest SST of each store, and are older than the GC safe point.
func newBankWithOldRows(t *testing.T, l layout, table int64) *cluster {
	l.raftstore = shortLogs
	c := newBank(t, l)
	txn, err := c.bank.Begin()
	check(t, err)
	for handle := range int64(500) {
		value := make([]byte, 8<<10)
		c.rand.Read(value)
		check(t, txn.Set(row(table, perTable+handle), value))
	}
	check(t, txn.Commit(c.Context()))
	// An idle region keeps its last entries, and --quick reads the rows that these commit.
	for handle := range int64(30) {
		txn, err := c.bank.Begin()
		check(t, err)
		check(t, txn.Set(row(table, perTable+500+handle), []byte("later")))
		check(t, txn.Commit(c.Context()))
	}
	logs, _ := filepath.Glob(c.path("store0", theRaftLog))
	c.await("the raft log of the old rows is deleted", func() bool {
		_, err := os.Stat(slices.Max(logs))
		return err != nil
	})
	c.compact(c.all()...)
	c.quietly(func() { c.raiseSafePoint(c.bank.Client) })
	c.work(20)
	return c
}

// quickCostsNoRow damages store 0 of a stopped cluster, and plays both ways.
func (c *cluster) quickCostsNoRow() {
	c.flip(anSST, 0)
	outage := c.saveMoment()
	c.repair(c.recover(), losses...)
	want := c.resumeAndRead()

	c = c.fork(c.T)
	for _, dir := range append(c.dirs(), "pd") {
		c.restoreFrom(outage, dir)
	}
	if strings.Contains(c.run(0, c.recover("--quick", "--dry-run")...), ".sst") {
		c.Fatal("--quick has met the damage, so the scenario shows nothing")
	}
	c.repair(c.recover("--quick"))
	c.resumeUntilDamageShows()
	if strings.Contains(c.checkAll(), "then delete the file") {
		check(c.T, os.Remove(c.path("store0", "panic_mark_file")))
	}
	c.repair(c.advised(), losses...)
	got := c.resumeAndRead()
	if got != want {
		c.Errorf("after --quick, %d rows are missing, and %d are new", lacking(got, want),
			lacking(want, got))
	}
	c.Logf("%d rows after a full repair, %d after --quick", strings.Count(want, "\n"),
		strings.Count(got, "\n"))
}

// resumeUntilDamageShows stops the cluster when a TiKV has died of the bad block, or when the step
// that resume leaves has found it.
func (c *cluster) resumeUntilDamageShows() {
	c.startPD()
	p := c.spawn("first-resume", *tool, slices.Concat([]string{"resume", "--yes", "--pd-url",
		"http://" + c.pdAddress}, c.dirs())...)
	p.mayEnd = true
	c.await("resume asks for TiKV", func() bool { return startTiKV.MatchString(p.output()) })
	c.start(c.all()...)
	damaged := c.stores[0]
	damaged.mayEnd = true
	// Without a snapshot of the damaged replica, resume would wait for ever.
	c.within(time.Minute, func() bool { return !p.runs() || !damaged.runs() })
	if !damaged.runs() {
		c.Logf("TiKV has died: %.100s", damaged.lastWords())
		time.Sleep(10 * time.Second) // the other stores go on
	} else if !p.runs() {
		c.run(1, c.printed(p.output(), "check")...)
	}
	kill(p)
	c.crash()
}

// resumeAndRead returns the rows that a repaired cluster serves, and stops it.
func (c *cluster) resumeAndRead() string {
	c.resume()
	defer c.crash()
	client := c.connect()
	defer client.Close()
	return c.read(client)
}
