package real

import (
	"context"
	"encoding/binary"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/many"
)

// Two of three stores die under a SQL client. PD's online recovery and the pasted commands each get
// the same cluster, and race until that client commits again. See README.md for the rules.

var againstPD = flag.Bool("against-pd", false, "run TestRace, which needs an idle machine")

const (
	oldRegions, rowsOfOldRegion, oldRowBytes = 20, 40_000, 2700
	// decisionTime passes between the loss and the start of the clock. PD refuses to remove a store
	// that has been silent for less than 20 seconds.
	decisionTime = 30 * time.Second
	// recoveryTimeout is when PD gives up. It is no wait, so a shorter one would save no time.
	recoveryTimeout = 90 * time.Second
	// mostTimeOfPD is the goal: our share of the time of PD's online recovery.
	mostTimeOfPD = 0.5
)

func TestRace(t *testing.T) {
	if !*againstPD {
		t.Skip("needs -against-pd")
	}
	ctl, _ := exec.LookPath(filepath.Join(filepath.Dir(installed.pd), "pd-ctl"))
	need(t, "pd-ctl", ctl)
	c := newEmptyTiDB(t, threeStores)
	c.accounts = 1 // login creates no second database
	c.exec(`CREATE TABLE orders (id BIGINT PRIMARY KEY, payload VARBINARY(3000));
		CREATE TABLE payments (id BIGINT PRIMARY KEY)`)
	orders, payments := c.tableID("bank", "orders"), c.tableID("bank", "payments")
	borders := [][]byte{row(payments, 0)}
	for n := range int64(oldRegions) {
		borders = append(borders, row(orders, n*rowsOfOldRegion))
	}
	c.split(borders...)
	c.tikvConfig = strings.Replace(c.tikvConfig, `capacity = "2GB"`, `capacity = "20GB"`, 1)
	c.write("tikv.toml", c.tikvConfig)
	empty := c.saveMoment()

	var online, ours time.Duration
	c.from(empty, "PD", func(c *sqlBank) {
		r := loseSite(c, orders)
		online = r.timeUntilCommit(func() { r.recoverWithPDCtl(ctl) })
	})
	c.from(empty, "pasted", func(c *sqlBank) {
		r := loseSite(c, orders)
		ours = r.timeUntilCommit(r.pasteRepair)
	})
	if online == 0 || ours == 0 {
		return // a side has failed, or -run has left it out
	}
	share := ours.Seconds() / online.Seconds()
	t.Logf("until SQL writes again: %.1f s with the pasted commands, %.1f s with PD's online "+
		"recovery: %.2f times its time", ours.Seconds(), online.Seconds(), share)
	if share > mostTimeOfPD {
		t.Errorf("the goal is at most %g times", mostTimeOfPD)
	}
}

// race is one side's cluster. Store 0, PD and TiDB survive.
type race struct {
	*sqlBank
	site *tiupSite
	// lastID is that of the client's newest transaction.
	lastID atomic.Int64
	// decided is the start of the clock.
	decided time.Time
}

// loseSite starts the cluster with its old rows, and returns when the operator decides.
func loseSite(c *sqlBank, orders int64) *race {
	r := &race{sqlBank: c}
	r.addOldRows(orders)
	c.startPD()
	c.start(c.all()...)
	c.startTiDB()
	c.stopBalancing()
	c.moveLeaders(func(region) []uint64 { return c.ids(c.all()...) })
	for range 100 {
		check(c.T, r.pay(c.Context()))
		time.Sleep(100 * time.Millisecond)
	}
	kill(c.stores[1].process, c.stores[2].process)
	c.tell("stores 1 and 2 are lost")
	for _, s := range c.stores[1:] {
		s.lost = true
		check(c.T, os.RemoveAll(c.path(s.dir)))
	}
	r.deploy()
	// PD's recovery begins with the next heartbeat of TiKV, which comes every ten seconds.
	time.Sleep(decisionTime + rand.N(10*time.Second))
	return r
}

// addOldRows writes the rows of a month ago into the stopped survivor. The other stores need none,
// because they are lost before anybody reads these rows.
func (r *race) addOldRows(table int64) {
	const partsOfRegion = 8
	const rowsOfPart = rowsOfOldRegion / partsOfRegion
	at := mvcc.FromTime(time.Now().Add(-30*24*time.Hour), false)
	// TiDB's row format 2: no flags, one column with the id 2, and no NULLs.
	header := binary.LittleEndian.AppendUint16([]byte{128, 0, 1, 0, 0, 0, 2}, oldRowBytes)
	check(r.T, many.AddOldSSTs(fsys.NewOS(), r.path(r.stores[0].dir), time.Now(),
		oldRegions*partsOfRegion, func(part int) (rows many.OldRows, _ error) {
			random := rand.NewChaCha8([32]byte{byte(part)})
			for i := range int64(rowsOfPart) {
				key := row(table, int64(part)*rowsOfPart+i)
				value := slices.Concat(header, make([]byte, oldRowBytes))
				_, _ = random.Read(value[len(header):]) // it has no end
				rows.Values = append(rows.Values,
					many.Record{Key: mvcc.DataKey(key, at-1), Value: value})
				rows.Writes = append(rows.Writes, many.Record{Key: mvcc.DataKey(key, at),
					Value: mvcc.Write{Type: mvcc.WritePut, StartTS: at - 1}.Append(nil)})
			}
			return rows, nil
		}))
}

// pay commits a new order and its payment, which lie in two regions.
func (r *race) pay(ctx context.Context) error {
	tx, err := r.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	_, err = tx.ExecContext(ctx, fmt.Sprintf("INSERT INTO orders VALUES (%d, 'new'); "+
		"INSERT INTO payments VALUES (%[1]d)", oldRegions*rowsOfOldRegion+r.lastID.Add(1)))
	if err != nil {
		return err
	}
	return tx.Commit()
}

// timeUntilCommit runs a repair, and returns the time until the first commit. The client begins a
// transaction twice a second, so that it does not wait for the retries of an earlier one.
func (r *race) timeUntilCommit(repair func()) time.Duration {
	ctx, stop := context.WithCancel(r.Context())
	var clients sync.WaitGroup
	defer func() { stop(); clients.Wait() }()
	var took atomic.Int64
	r.decided = time.Now()
	clients.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(time.Second / 2) {
			clients.Go(func() {
				attempt, cancel := context.WithTimeout(ctx, 5*time.Second)
				defer cancel()
				if r.pay(attempt) == nil && took.CompareAndSwap(0, int64(time.Since(r.decided))) {
					stop()
				}
			})
		}
	})
	repair()
	r.await("SQL writes again", func() bool { return took.Load() > 0 })
	r.Logf("the first commit is at %.1f s", time.Duration(took.Load()).Seconds())
	for n := range oldRegions {
		id := n*rowsOfOldRegion + rand.N(rowsOfOldRegion)
		if r.number("SELECT LENGTH(payload) FROM orders WHERE id = ?", id) != oldRowBytes {
			r.Errorf("the old row %d has changed", id)
		}
	}
	return time.Duration(took.Load())
}

// note adds a line to the story, with the time on the clock.
func (r *race) note(line string) {
	r.tell("clock %.1f s: %s", time.Since(r.decided).Seconds(), line)
}

func (r *race) recoverWithPDCtl(ctl string) {
	unsafe := func(args ...string) string {
		out, _, _ := r.execute(ctl, append([]string{"-u", "http://" + r.pdAddress, "unsafe",
			"remove-failed-stores"}, args...)...)
		return string(out)
	}
	answer := unsafe(join(r.lostIDs()), fmt.Sprint("--timeout=", recoveryTimeout.Seconds()))
	if !strings.Contains(answer, "Success") {
		r.Fatal("pd-ctl:", answer)
	}
	r.await("PD's online recovery has finished", func() bool {
		stages, _ := request("GET", r.api("admin/unsafe/remove-failed-stores/show"), nil)
		return strings.Contains(strings.ToLower(string(stages)), "recovery finished")
	})
	r.Logf("PD has finished at %.1f s", time.Since(r.decided).Seconds())
	r.note(unsafe("show"))
}

// deploy puts the running servers under the stand-ins for tiup and systemd.
func (r *race) deploy() {
	r.site = underTiup(r.cluster)
	r.site.deploy()
	r.site.activateUnits()
	const meta = "tiup/storage/cluster/clusters/prod/meta.yaml"
	topology, err := os.ReadFile(r.path(meta))
	check(r.T, err)
	const tidb = "  tidb_servers:\n  - {host: 127.0.0.1, port: %s, deploy_dir: %s}\n"
	r.write(meta, string(topology)+fmt.Sprintf(tidb, port(r.address), r.dir))
	r.write("tools/systemctl.tidb-"+port(r.address),
		fmt.Sprint(r.users[len(r.users)-1].cmd.Process.Pid))
}

// pasteRepair types check, and pastes its recover, also if that is only the fallback to the online
// recovery. The flags stand for the operator's yes.
func (r *race) pasteRepair() {
	for _, p := range r.processes {
		p.mayEnd = true
	}
	const hasEmptyDirectories = 10
	screen := r.paste(hasEmptyDirectories, "check", "--tiup", "prod")
	screen = r.paste(0, append(r.printed(screen, "recover"), "--yes", "--force=running-servers")...)
	r.paste(0, append(r.printed(screen, "resume"), "--yes")...)
}

// paste runs a command, and notes when each line of its output appears.
func (r *race) paste(status int, args ...string) (screen string) {
	r.note("$ tikv-repair " + strings.Join(args, " "))
	p := r.spawn(fmt.Sprint("line", len(r.story)), *tool, args...)
	p.mayEnd = true
	for runs := true; runs; time.Sleep(20 * time.Millisecond) {
		if time.Since(r.decided) > patience {
			r.Fatal(args[0], "does not end")
		}
		runs = p.runs()
		r.startRequested()
		all := p.output()
		all = all[:strings.LastIndex(all, "\n")+1]
		for line := range strings.Lines(all[len(screen):]) {
			r.note(line)
		}
		screen = all
	}
	if got := p.cmd.ProcessState.ExitCode(); got != status {
		r.Fatalf("%s: exit status %d, want %d", args[0], got, status)
	}
	return screen
}

// startRequested starts the servers that tiup was asked for since the last call.
func (r *race) startRequested() {
	log, _ := os.ReadFile(r.path("tools/tiup.log"))
	asked := string(log[r.site.obeyed:])
	r.site.obeyed = len(log)
	if strings.Contains(asked, "start "+r.pdAddress+",") {
		r.spawn("pd", "sh", "deploy/pd/scripts/run_pd.sh")
	}
	if strings.Contains(asked, "start "+r.stores[0].address+",") {
		r.start(0)
	}
	if strings.Contains(asked, "start "+r.address+",") {
		r.spawnTiDB()
	}
}
