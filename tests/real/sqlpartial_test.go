package real

import (
	"bytes"
	"context"
	"fmt"
	"math/rand"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/tests/bank"
)

// In these scenarios, two of five stores die, and two of four tenants keep working. The operator
// types check while the survivors run, and pastes. A stand-in plays tiup and systemd.

func TestSQLServedOnWithOnlineRecovery(t *testing.T) {
	c := newPartialOutage(t)
	screen := c.checkLive()
	requests := stepLine.FindAllStringSubmatch(screen, -1)
	if len(requests) != 2 || !strings.Contains(screen, "cannot be undone") {
		t.Fatal("check does not recommend the online recovery")
	}
	c.site.typeLine(requests[0][1])
	c.await("the online recovery has finished", func() bool {
		time.Sleep(5 * time.Second)
		return strings.Contains(c.site.typeLine(requests[1][1]), "Unsafe recovery Finished")
	})
	c.pasteHistory(screen)
	c.stopTenants()
	for n := firstHealthy; n < len(c.tenants); n++ {
		if failed := c.tenants[n].failed.Load(); failed > 0 {
			t.Errorf("%d transfers of tenant %d have failed", failed, n)
		}
	}
	c.judgeTenants(screen)
	if !strings.Contains(c.checkLive(), "nothing to repair") {
		t.Error("check wants another repair")
	}
}

func TestSQLServedOnWithRecover(t *testing.T) {
	c := newPartialOutage(t)
	fallback := c.printed(c.checkLive(), "recover")
	for _, p := range c.processes {
		p.mayEnd = true
	}
	result := c.run(0, append(fallback, "--yes", "--force=running-servers")...)
	kill(c.users...) // the stand-in has no TiDB
	c.stopTenants()
	if strings.Contains(result, "not the recommended") {
		t.Error("the preview contradicts check")
	}
	c.pasteHistory(result)
	left := c.site.pasteResume(result)
	c.startTiDB()
	c.judgeTenants(left)
}

// The tenants before firstHealthy have a region on both lost stores.
const firstHealthy, accountsOfTenant = 2, 200

// partialOutage is a cluster whose tenants each have tables of their own.
type partialOutage struct {
	*sqlBank
	site        *tiupSite
	tenants     [4]struct{ acknowledged, failed atomic.Int64 }
	stopTenants func()
}

// newPartialOutage returns the cluster 80 seconds after the loss. Store 0 has the last replicas of
// transfers0 and of the indexes of accounts1, and has missed their last commits.
func newPartialOutage(t *testing.T) *partialOutage {
	c := &partialOutage{sqlBank: newEmptyTiDB(t, layout{zones: "a b c d e", home: []int{0, 1, 2}})}
	c.accounts = accountsOfTenant
	for n := range c.tenants {
		c.exec(fmt.Sprintf(`CREATE TABLE accounts%d (id INT PRIMARY KEY, balance INT, version INT,
			card INT, KEY by_balance (balance), UNIQUE KEY by_card (card));
			CREATE TABLE transfers%[1]d (id INT PRIMARY KEY AUTO_INCREMENT, amount INT)`, n))
		c.fill(fmt.Sprint("accounts", n), c.accounts, "(%[1]d, 1000, 0, %[1]d)")
	}
	transfers, accounts := c.tableID("bank", "transfers0"), c.tableID("bank", "accounts1")
	c.apart(bank.TableStart(transfers), bank.TableStart(transfers+1), 0, 3, 4)
	c.apart(bank.TableStart(accounts), row(accounts, 0), 0, 3, 4)
	c.evictLeaders(0)
	c.startTenants()
	c.work(100)
	c.freeze(0)
	c.work(20)
	kill(c.stores[0].process, c.stores[3].process, c.stores[4].process)
	c.start(0)
	for _, s := range c.stores[3:] {
		s.lost = true
		check(t, os.RemoveAll(c.path(s.dir)))
	}
	time.Sleep(80 * time.Second)
	c.site = underTiup(c.cluster)
	c.site.deploy()
	c.site.activateUnits()
	return c
}

// startTenants lets each tenant transfer money twice a second.
func (c *partialOutage) startTenants() {
	ctx, cancel := context.WithCancel(c.Context())
	var working sync.WaitGroup
	c.stopTenants = func() { cancel(); working.Wait() }
	for n := range c.tenants {
		working.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(time.Second / 2) {
				if err := c.transferOf(ctx, n); err == nil {
					c.tenants[n].acknowledged.Add(1)
					c.bank.note(bank.Commit{Protocol: "sql"})
				} else if ctx.Err() == nil {
					c.tenants[n].failed.Add(1)
				}
			}
		})
	}
}

func (c *partialOutage) transferOf(ctx context.Context, tenant int) error {
	tx, err := c.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	_, err = tx.ExecContext(ctx, fmt.Sprintf(`UPDATE accounts%d SET version = version + 1,
		card = card + 1000, balance = balance + IF(id = %d, -%d, %[3]d)
		WHERE id IN (%[2]d, %[2]d + 1); INSERT INTO transfers%[1]d (amount) VALUES (%[3]d)`,
		tenant, 1+rand.Intn(accountsOfTenant-1), 1+rand.Intn(99)))
	if err != nil {
		return err
	}
	return tx.Commit()
}

func (c *partialOutage) checkLive() string {
	screen, _ := c.attempt("check", "--tiup", "prod")
	return screen
}

// pasteHistory demands that the printed history shows the surviving half of tenant 0's transfers.
func (c *partialOutage) pasteHistory(screen string) {
	changes, talk, status := c.execute(*tool, c.printed(screen, "history")...)
	c.tell("history: exit status %d\n%.300s\n%s", status, changes, talk)
	if !bytes.Contains(changes, []byte("bank.accounts0")) {
		c.Error("history does not show the partial transactions")
	}
}

// judgeTenants types the checks of a screen, and the runbook's SQL for the one that fails. The
// healthy tenants must have each acknowledged transfer.
func (c *partialOutage) judgeTenants(screen string) {
	var failed []string
	for _, line := range printedSQL(screen) {
		if c.findsInconsistency(line) {
			failed = append(failed, line)
		}
	}
	if len(failed) != 1 || !strings.Contains(failed[0], "accounts1") ||
		!strings.Contains(screen, "`transfers0`") {
		c.Fatalf("the screen omits a damaged table; these checks fail: %q", failed)
	}
	for _, rebuild := range c.readRunbook("keep-commits.md", "sql") {
		if !c.findsInconsistency(failed[0]) {
			c.Error("the scenario has not damaged the index of", rebuild)
		}
		c.exec(strings.ReplaceAll(rebuild, "shop.", "bank."))
	}
	for n := range c.tenants {
		c.exec(fmt.Sprintf("ADMIN CHECK TABLE accounts%d; ADMIN CHECK TABLE transfers%[1]d", n))
		acknowledged := c.tenants[n].acknowledged.Load()
		booked := c.number(fmt.Sprint("SELECT SUM(version) DIV 2 FROM accounts", n))
		rows := c.number(fmt.Sprint("SELECT COUNT(*) FROM transfers", n))
		c.Logf("tenant %d: %d acknowledged, %d booked, %d rows", n, acknowledged, booked, rows)
		if n >= firstHealthy && (rows < acknowledged || rows != booked) {
			c.Errorf("tenant %d has lost transfers", n)
		}
	}
}

// findsInconsistency runs an ADMIN CHECK. As the runbook says, it repeats one that times out on PD.
func (c *partialOutage) findsInconsistency(statement string) bool {
	const attempts = 5
	for range attempts {
		err := c.try(statement)
		c.tell("> %s (error: %v)", statement, err)
		switch {
		case err == nil:
			return false
		case strings.Contains(err.Error(), "Error 8223"):
			return true
		case !strings.Contains(err.Error(), "Error 9001"):
			c.Fatal(statement, err)
		}
	}
	c.Fatal(statement, "always times out")
	return false
}

// readRunbook returns the blocks of code in one language.
func (c *cluster) readRunbook(name, language string) (blocks []string) {
	page, err := os.ReadFile(checkout + "/docs/runbooks/" + name)
	check(c.T, err)
	for _, rest := range strings.Split(string(page), "```"+language+"\n")[1:] {
		block, _, _ := strings.Cut(rest, "```")
		blocks = append(blocks, block)
	}
	return blocks
}
