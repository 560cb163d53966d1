package real

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"fmt"
	"math/rand"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// This file has the steps and the verdict that the scenarios of drill_test.go share.

const (
	checkProd     = "tikv-repair check --tiup prod"
	statusProd    = "tikv-repair status --tiup prod"
	drillAccounts = 100
)

// drill is a bank on the cluster of drill/deploy.sh. Each of the hosts 1 to 3 has PD and TiKV, and
// the first two have TiDB.
type drill struct {
	*machines
	// owed are the acknowledged transfers whose loss no screen has named.
	owed []slip
	// typed counts the commands of the operator.
	typed int
}

// slip identifies a transfer. Counters of TiDB cannot: two halves of a cluster repeat them.
type slip struct {
	id           int64
	acknowledged time.Time
}

// newDrill returns a cluster that serves.
func newDrill(t *testing.T) *drill {
	c := &drill{machines: newMachines(t)}
	c.copyDisks(c.deployOnce(), c.dir)
	c.accounts = drillAccounts
	c.must("install", *tool, c.path(hostName(control), "opt/bin/tikv-repair"))
	c.boot(allHosts...)
	c.useTiDB(2)
	return c
}

// deployOnce returns a folder with the disks of a bank without transfers. Later runs use it again,
// until a program, the image or the deployment changes.
func (c *drill) deployOnce() string {
	script := c.must("cat", c.scripts+"/deploy.sh")
	files := c.must("stat", append([]string{"-Lc", "%n %s %Y", c.image()}, c.programs...)...)
	folder := fmt.Sprintf("%s/deployed-%.6x", c.cache,
		sha256.Sum256(fmt.Append(nil, script, files, sqlTables, drillAccounts)))
	if _, err := os.Stat(folder); err == nil {
		return folder
	}
	c.rebuild(allHosts...)
	c.boot(allHosts...)
	c.on(control, script)
	c.useTiDB(1)
	c.createBooks(drillAccounts)
	c.exec("CREATE TABLE slips (id BIGINT PRIMARY KEY)")
	c.awaitThreeReplicas()
	c.on(control, "tiup cluster stop prod -y -R tidb") // or PD would remember them after the boot
	c.cutAllPower()
	c.copyDisks(c.dir, folder+".part")
	check(c.T, os.Rename(folder+".part", folder))
	return folder
}

func tidbOf(host int) string { return hostAddress(host) + ":4000" }

// openTiDB does not wait for the server, as useTiDB does.
func (c *drill) openTiDB(host int) *sql.DB {
	db, err := sql.Open("mysql", "root@tcp("+tidbOf(host)+")/bank?readTimeout=1m")
	check(c.T, err)
	c.Cleanup(func() { db.Close() })
	return db
}

func (c *drill) useTiDB(host int) {
	c.Helper()
	c.login("tcp", tidbOf(host))
}

// transferUntil lets one client work until it has n more acknowledged transfers, and then while
// last runs. It returns the number of all of them.
func (c *drill) transferUntil(n int, last func()) int {
	c.Helper()
	ctx, stop := context.WithCancel(c.Context())
	defer stop()
	acknowledged, teller := make(chan slip, 1<<16), *c.sqlBank
	go func() {
		for r := rand.New(rand.NewSource(1)); ctx.Err() == nil; time.Sleep(300 * time.Millisecond) {
			id := time.Now().UnixMicro()
			insert := fmt.Sprintf("INSERT INTO slips VALUES (%d)", id)
			if teller.transferWith(ctx, r, insert) == nil {
				acknowledged <- slip{id, time.Now()}
			}
		}
	}()
	c.await(fmt.Sprint(n, " more transfers"), func() bool { return len(acknowledged) >= n })
	last()
	stop()
	time.Sleep(time.Second) // a COMMIT ignores its context, and hangs if the majority is lost
	n = len(acknowledged)
	for range n {
		c.owed = append(c.owed, <-acknowledged)
	}
	return n
}

// serveOn wants the TiDB of a host to acknowledge some transfers.
func (c *drill) serveOn(host int) {
	c.Helper()
	c.useTiDB(host)
	c.transferUntil(5, func() {})
}

// tryToServeOn gives a host that has just booted some time to acknowledge transfers.
func (c *drill) tryToServeOn(host int) {
	c.db = c.openTiDB(host)
	n := c.transferUntil(0, func() { time.Sleep(30 * time.Second) })
	c.tell("host %d has acknowledged %d transfers", host, n)
}

// loseSite cuts the power of the hosts 2 and 3 under load.
func (c *drill) loseSite() {
	c.Helper()
	c.useTiDB(1)
	c.awaitThreeReplicas()
	c.transferUntil(30, func() { c.cutPower(2, 3) })
}

// enter pastes a line, and counts it.
func (c *drill) enter(line string) screen {
	c.Helper()
	c.typed++
	return c.paste(line)
}

// want is enter for a line that must end with this exit status, and print some texts.
func (c *drill) want(status int, line string, texts ...string) screen {
	c.Helper()
	s := c.enter(line)
	if s.status != status {
		c.Fatalf("%s: exit status %d, want %d", line, s.status, status)
	}
	for _, text := range texts {
		if !s.says(text) {
			c.Errorf("%s does not say %q", line, text)
		}
	}
	return s
}

func (c *drill) pasteAll(lines []string) {
	c.Helper()
	for _, line := range lines {
		c.want(0, line)
	}
}

// offer returns the last command on a screen that has some words.
func (c *drill) offer(s screen, words string) string {
	c.Helper()
	for _, line := range slices.Backward(s.commands()) {
		if strings.Contains(line, words) {
			return line
		}
	}
	c.Fatalf("%s offers no command with %q", s.line, words)
	return ""
}

// askCheck returns the repair that check advises. Older releases, which -tool can name, first let
// the operator stop the servers.
func (c *drill) askCheck() string {
	c.Helper()
	s := c.enter(checkProd)
	if !s.says("tikv-repair recover") {
		c.pasteAll(without(s.commands(), checkProd))
		s = c.enter(checkProd)
	}
	return c.offer(s, "tikv-repair recover")
}

// watchForAnswer gives the moment at which the TiDB of host 1 first reads the accounts.
func (c *drill) watchForAnswer() <-chan time.Time {
	db, ctx, answered := c.openTiDB(1), c.Context(), make(chan time.Time, 1)
	go func() {
		for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
			sum := db.QueryRowContext(ctx, "SELECT SUM(balance) FROM accounts")
			if sum.Scan(new(int64)) == nil {
				answered <- time.Now()
				return
			}
		}
	}()
	return answered
}

// awaitThreeReplicas waits until each region has three voters that keep up.
func (c *drill) awaitThreeReplicas() {
	c.Helper()
	c.await("each region has three replicas", func() bool {
		time.Sleep(time.Second)
		var all, whole int
		err := c.db.QueryRowContext(c.Context(), `SELECT COUNT(*), SUM(voters = 3) FROM
			(SELECT SUM(is_learner = 0 AND status = 'NORMAL') AS voters
			FROM information_schema.tikv_region_peers GROUP BY region_id) r`).Scan(&all, &whole)
		return err == nil && whole == all
	})
}

// booksHold wants host 1 to serve balanced books, with each transfer that the bank owes.
func (c *drill) booksHold() {
	c.Helper()
	c.serveOn(1)
	served := column[int64](c.sqlBank, "SELECT id FROM slips")
	for _, s := range c.owed {
		if !slices.Contains(served, s.id) {
			c.Errorf("transfer %d is gone, and no screen has named that loss", s.id)
		}
	}
	for _, rule := range c.unbalanced(time.Time{}) {
		c.Error("the books break the rule", rule)
	}
	c.exec("ADMIN CHECK TABLE accounts, transfers")
	c.tell("the books have %d transfers; the bank owes %d", len(served), len(c.owed))
}

// lossBegins matches the first time after which a repair says that commits are, or may be, lost.
var lossBegins = regexp.MustCompile(`(?:back to(?: T =)?|missing\s+from|after)\s+(\d{4}-\S+Z)`)

// writeOff frees the bank of the transfers whose loss a repair has just named, and returns them.
func (c *drill) writeOff(repaired screen) (lost []slip) {
	m := lossBegins.FindStringSubmatch(repaired.text)
	if m == nil {
		return nil
	}
	from, err := time.Parse(time.RFC3339, m[1])
	check(c.T, err)
	i := slices.IndexFunc(c.owed, func(s slip) bool { return s.acknowledged.After(from) })
	if i >= 0 {
		c.owed, lost = slices.Clip(c.owed[:i]), c.owed[i:]
	}
	c.Logf("the named loss covers %d acknowledged transfers, and leaves %d", len(lost), len(c.owed))
	return lost
}

func (c *drill) unitsRun(hosts ...int) {
	c.Helper()
	c.wantUnits(hosts, "active", "enabled")
}

func (c *drill) unitsAreOff(hosts ...int) {
	c.Helper()
	c.wantUnits(hosts, "inactive", "failed", "disabled")
}

// wantUnits allows the servers of some hosts only these states of systemd.
func (c *drill) wantUnits(hosts []int, allowed ...string) {
	c.Helper()
	for _, n := range hosts {
		units := "pd-2379 tikv-20160"
		if n != 3 {
			units += " tidb-4000"
		}
		states := strings.Fields(c.on(n, "systemctl show -P ActiveState,UnitFileState "+units))
		if len(without(states, allowed...)) > 0 {
			c.Errorf("on host %d, %s are %q; want only %q", n, units, states, allowed)
		}
	}
}
