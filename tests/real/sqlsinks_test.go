package real

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// In these scenarios, a real TiCDC copies the bank to a MariaDB.

// After a reset, the operator overlooks all printed steps, and starts TiCDC.
func TestSQLSinkNothingPasted(t *testing.T) {
	c := newReplicatedBank(t, oneStore)
	c.makeTransfers(10)
	to := c.now()
	c.makeTransfers(30)
	c.awaitCheckpoint(c.now())
	before := c.sink.readKeyedRows()
	c.resetTo(to)
	c.startTiCDC()
	c.makeTransfers(20)
	end := c.now()
	c.within(20*time.Second, func() bool { return c.readChangefeed().Checkpoint >= uint64(end) })
	c.sink.wantKeyedRows("the untouched sink", before)
	if state := c.readChangefeed().State; state != "stopped" {
		t.Errorf("the changefeed is %s", state)
	}
	if !strings.Contains(c.readOpenSteps(), changefeedName) {
		t.Error("status does not name the paused changefeed")
	}
}

// The printed command returns the sink to T, and the old changefeed continues. The sink is ahead of
// T at the first reset, and behind T at the second one.
func TestSQLSinkReturnsToT(t *testing.T) {
	c := newReplicatedBank(t, oneStore)
	for _, isBehind := range []bool{false, true} {
		if isBehind {
			kill(c.cdc)
		}
		c.makeTransfers(10)
		to, atT := c.now(), c.readKeyedRows()
		c.makeTransfers(30)
		// A deleted row, and a unique value that moves to another row.
		c.exec("DELETE FROM receipts LIMIT 3")
		c.exec(`UPDATE accounts SET name = 'closed' WHERE id = 1;
			UPDATE accounts SET name = 'name 1' WHERE id = 2`)
		if !isBehind {
			c.awaitCheckpoint(c.now())
		}
		left := c.resetTo(to)
		c.startTiCDC()
		c.revertSink(left)
		if !isBehind {
			c.sink.wantKeyedRows("the sink at T", atT)
		}
		c.pasteLine(left, resumeChangefeed)
		c.sinkFollows()
		if strings.Contains(c.readOpenSteps(), changefeedName) {
			t.Error("status still names the changefeed")
		}
		c.follow(left, "discard")
	}
}

// revertSink pastes the printed reenter. It must refuse, because TiCDC has never created the table
// without a key, and name the flag with which it continues.
func (c *replicatedBank) revertSink(left string) {
	c.Helper()
	revert := c.printed(c.fillIn(left), "reenter")
	revert = revert[:slices.Index(revert, "#")]
	flag := regexp.MustCompile(`add (--ignore-table bank.notes)\n`).FindStringSubmatch(
		c.run(1, revert...))
	if flag == nil {
		c.Fatal("the refusal does not name the table that TiCDC ignores")
	}
	c.run(0, append(revert, strings.Fields(flag[1])...)...)
}

// The survivor lags, and the sink has the transfers that only the lost stores had. The runbook must
// bring them back.
func TestSQLSinkHasLostTransfers(t *testing.T) {
	c := newReplicatedBank(t, threeStores)
	// The end of the DDL can look like a lag, for which check recommends a rewind of up to a
	// minute. That would delete the tables.
	time.Sleep(70 * time.Second)
	c.makeTransfers(10)
	c.freeze(0)
	c.makeTransfers(30)
	c.awaitCheckpoint(c.now())
	want := c.readKeyedRows()
	c.stopClients()
	c.lose(1, 2)
	checked := c.checkAll()
	if !strings.Contains(checked, changefeedName) {
		t.Error("check does not name the changefeed that has the lost commits")
	}
	c.run(0, append(without(c.ending(checked), "--dry-run"), "--yes")...)
	left := c.serveAgain()
	copying, reloading := strings.Index(left, "sinks.md"), strings.Index(left, "COPY_TS")
	if copying < 0 || reloading < copying || strings.Contains(left, "--revert") {
		t.Error("the steps must first copy the sink, and then reload it")
	}
	kept := c.number("SELECT COUNT(*) FROM transfers")
	t.Logf("the repair has kept %d of 40 transfers", kept)
	if kept > 10 {
		t.Fatal("the scenario has missed its aim: the survivor did not lag")
	}

	// The blocks share the functions of one shell. The last one is for a plain rewind.
	blocks := c.readRunbook("sinks.md", "sh")
	script := "set -o pipefail\n" + strings.Join(blocks[:len(blocks)-1], "[ $? = 0 ] || exit\n") +
		"[ $? = 0 ] && echo $COPY_TS > copy-ts"
	c.pasteLine(c.fillIn(strings.ReplaceAll(script, "shop", "bank")), `(?s).+`)
	c.wantKeyedRows("the cluster after the runbook", want)
	c.exec("ADMIN CHECK TABLE accounts, transfers, receipts")

	copyTS, err := os.ReadFile(c.path("copy-ts"))
	check(t, err)
	c.env = append(c.env, "COPY_TS="+strings.TrimSpace(string(copyTS)))
	c.startTiCDC()
	c.pasteLine(left, resumeChangefeed)
	c.sinkFollows()
}

// A cluster with a changefeed and a log backup moves to other addresses. After the printed steps,
// both continue, and nothing blocks GC.
func TestSQLSinkAfterMove(t *testing.T) {
	need(t, "br", findBesidePD("br"))
	l := layout{zones: "a", logBackup: true}
	old := newReplicatedBank(t, l)
	old.br("log", "start", "--task-name=pitr", "--storage=local://"+old.path(logFolder))
	old.makeTransfers(10)
	old.awaitCheckpoint(old.now())
	kill(old.cdc)
	old.makeTransfers(10) // the sink does not have these yet
	old.stopClients()
	old.stop()

	site := underTiup(configureCluster(t, l))
	site.env = append(site.env, "PD_URL=http://"+site.pdAddress, "PD_PEER_URL=http://"+site.pdPeer)
	site.bank, site.disks = old.bank, old.disks
	for _, dir := range []string{"pd", "store0"} {
		site.copyDir(old.path(dir), site.dir)
	}
	site.deploy()
	checked := site.checkAll()
	site.follow(checked, "clean")
	site.obeyResume(strings.Join(site.printed(checked, "resume"), " "))
	left := site.closingSteps
	c := &replicatedBank{sink: old.sink, cdcAddress: freeAddress(),
		sqlBank: &sqlBank{cluster: site.cluster, address: freeAddress(), accounts: old.accounts}}
	c.reconnect()
	moved := c.now()
	c.startTiCDC()
	c.pasteLine(left, `br log resume .*`)
	c.pasteLine(left, resumeChangefeed)
	c.sinkFollows()
	c.expireSafePoints(30 * time.Minute) // BR and TiCDC leave one when a task starts or resumes

	const deleteSafePoint = `curl .*gc/safepoint/(\S+)`
	printed := regexp.MustCompile(deleteSafePoint).FindStringSubmatch(left)
	if printed == nil {
		t.Fatal("no step deletes TiCDC's old safe point")
	}
	// TiCDC advances its safe point once a minute.
	if !c.within(90*time.Second, func() bool {
		time.Sleep(time.Second)
		return slices.Equal(c.listServicesBefore(moved), printed[1:])
	}) {
		t.Fatalf("%q block GC, want only %s", c.listServicesBefore(moved), printed[1])
	}
	if !strings.Contains(c.readOpenSteps(), printed[1]) {
		t.Error("status does not name the old safe point")
	}
	c.pasteLine(left, deleteSafePoint)
	if limit := c.askForGC(); limit < moved {
		t.Errorf("GC stops at %s, before the move at %s", limit, moved)
	}
	if status := c.readOpenSteps(); strings.Contains(status, "safepoint") ||
		strings.Contains(status, changefeedName) || strings.Contains(status, "pitr") {
		t.Error("status still names a task or a safe point")
	}
	if checkpoint := c.readLogCheckpoint(); checkpoint < moved {
		t.Errorf("the log backup is at %s, before the move at %s", checkpoint, moved)
	}
}

// resumeChangefeed matches the printed line that resumes a changefeed.
const resumeChangefeed = `cdc cli changefeed resume .*`

// resetTo crashes the cluster, rewinds it, and starts it without TiCDC. It returns the open steps.
func (c *replicatedBank) resetTo(to mvcc.TS) string {
	c.Helper()
	c.stopClients()
	c.crash()
	check(c.T, os.RemoveAll(c.path("resume.out"))) // has the screen of an earlier reset
	c.run(0, append([]string{"reset", "--to-ts", to.String(), "--pd", "pd", "--yes"},
		c.dirs()...)...)
	return c.serveAgain()
}

// readOpenSteps returns the screen of status without the data loss, which also names tasks.
func (c *cluster) readOpenSteps() string {
	c.Helper()
	screen := c.run(0, append([]string{"status"}, c.dirs()...)...)
	return regexp.MustCompile(`(?s)\nData loss\n.*?\n\n`).ReplaceAllString(screen, "")
}
