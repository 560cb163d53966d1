package real

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/google/go-cmp/cmp"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/tikv-repair/tikv-repair/tests/bank"
)

var startTiKV = regexp.MustCompile(`(?i)start TiKV now|now start TiKV`)

// resume does the steps with which a repair ends. resume must end with 0, and PD must
// have its old limits then.
func (c *cluster) resume(flags ...string) (output string) {
	c.Helper()
	c.startPD()
	if c.limits == nil {
		c.limits = c.scheduleLimits()
	}
	began := time.Now()
	args := append([]string{"resume", "--yes", "--pd-url", "http://" + c.pdAddress}, c.dirs()...)
	args = append(args, flags...)
	p := c.spawn("resume", *tool, args...)
	p.mayEnd = true
	defer func() { c.tell("$ tikv-repair %s\n%s", strings.Join(args, " "), p.output()) }()
	succeeded := func() bool {
		if !p.runs() && !p.cmd.ProcessState.Success() {
			c.Fatalf("resume: %s", p.cmd.ProcessState)
		}
		return !p.runs()
	}
	c.await("resume asks for TiKV", func() bool {
		return succeeded() || startTiKV.MatchString(p.output())
	})
	c.start(c.all()...)
	client := c.connect()
	defer client.Close()
	c.await("a client reads a row", func() bool { return c.answers(client) })
	c.firstRow = time.Since(began)
	c.await("resume has ended", succeeded)
	if now := c.scheduleLimits(); !maps.Equal(now, c.limits) {
		c.Errorf("PD has the limits %v, and had %v", now, c.limits)
	}
	return p.output()
}

// resumeForSteps returns the steps that resume leaves, with their commands.
func (c *cluster) resumeForSteps() string {
	c.Helper()
	_, left, _ := strings.Cut(c.resume("--verbose"), "Left for you")
	return left
}

// restart starts a cluster in which no repair has changed a store.
func (c *cluster) restart() {
	c.startPD()
	c.start(c.all()...)
}

// answers tells whether the cluster answers a read of a table that has no locks.
func (c *cluster) answers(client *txnkv.Client) bool {
	ctx, cancel := context.WithTimeout(c.Context(), 300*time.Millisecond)
	defer cancel()
	ts, err := client.GetTimestamp(ctx)
	if err == nil {
		_, err = client.GetSnapshot(ts).Get(ctx, row(idle[0], 0))
	}
	return err == nil || tikverr.IsErrNotFound(err)
}

// read returns all rows in the form of dump.
func (c *cluster) read(client *txnkv.Client) string {
	c.Helper()
	var rows strings.Builder
	var err error
	if !c.within(patience, func() bool {
		rows.Reset()
		err = scan(c.Context(), client, func(key, value []byte) error {
			_, err := fmt.Fprintf(&rows, "%X\t%X\n", key, value)
			return err
		})
		return err == nil
	}) {
		c.Fatalf("a client cannot read all rows: %v", err)
	}
	return rows.String()
}

func scan(ctx context.Context, client *txnkv.Client, f func(key, value []byte) error) error {
	ts, err := client.GetTimestamp(ctx)
	if err != nil {
		return err
	}
	it, err := client.GetSnapshot(ts).Iter(nil, nil)
	for err == nil && it.Valid() {
		err = errors.Join(f(it.Key(), it.Value()), it.Next())
	}
	return err
}

// verdict holds the rows that the cluster serves against the ledger and the claims of the repair.
// Each replica must serve the same rows, also after GC, and all regions must take writes. It ends
// with sameReplicas.
func (c *cluster) verdict() bank.Verdict {
	c.Helper()
	client := c.connect()
	defer client.Close()
	rows, v := c.judgeRows(client)
	c.stopBalancing()
	c.collectGarbage(client)
	c.serves(client, rows, "after GC")
	c.eachStoreServes(client, rows)
	c.writeAllAgain(client, rows)
	c.sameReplicas()
	return v
}

// judgeRows reads all rows, and holds them against the ledger and the claims.
func (c *cluster) judgeRows(client *txnkv.Client) (string, bank.Verdict) {
	c.Helper()
	rows := c.read(client)
	books, err := bank.Read(rows)
	check(c.T, err)
	c.servesDump(rows)
	ledger := c.bank.ledger()
	v := books.Judge(ledger, c.disks, c.claims)
	for i, f := range v.Faults {
		if i < 5 || f.Kind == bank.Unbalanced {
			c.Errorf("fault %d of %d: %s", i+1, len(v.Faults), f)
		}
	}
	said := "whole"
	if c.claims.MayBePartial {
		said = "may be torn"
	}
	line := fmt.Sprintf("said %s; %s; %d of %d commits lost", said, books, len(v.Lost), len(ledger))
	if c.firstRow != 0 {
		line += fmt.Sprintf("; first row after %.1f s", c.firstRow.Seconds())
	}
	c.Log(line)
	return rows, v
}

// writeAllAgain demands that all regions take writes.
func (c *cluster) writeAllAgain(client *txnkv.Client, rows string) {
	c.Helper()
	txn, err := client.Begin()
	check(c.T, err)
	check(c.T, scan(c.Context(), client, func(key, value []byte) error {
		return txn.Set(key, value)
	}))
	check(c.T, txn.Commit(c.Context()))
	c.serves(client, rows, "after all were written again")
}

// serves demands that a client reads these rows.
func (c *cluster) serves(client *txnkv.Client, rows, when string) {
	c.Helper()
	if got := c.read(client); got != rows {
		c.Fatalf("other rows %s: -want +got\n%.2000s", when,
			cmp.Diff(strings.Split(rows, "\n"), strings.Split(got, "\n")))
	}
	c.tell("the same rows %s", when)
}

// eachStoreServes is serves with the leaders on one store after the other.
func (c *cluster) eachStoreServes(client *txnkv.Client, rows string) {
	c.Helper()
	for _, id := range c.ids(c.all()...) {
		c.moveLeaders(func(r region) []uint64 {
			return slices.DeleteFunc(r.voters(), func(voter uint64) bool { return voter != id })
		})
		c.serves(client, rows, fmt.Sprint("with the leaders on store ", id))
	}
}

// sameReplicas stops the cluster. Then check must find no error, and compare no difference. This
// also covers learners, old versions and region records, which no client sees.
func (c *cluster) sameReplicas() {
	c.Helper()
	alone := func(r region) bool { return len(r.Peers) < 2 }
	replicated := len(slices.DeleteFunc(c.regions(), alone))
	c.stop()
	c.giveToOwner()
	c.run(0, append([]string{"check", c.place("pd")}, c.dirs()...)...)
	if len(c.all()) == 1 {
		return
	}
	var compared struct{ Regions []struct{ Verdict string } }
	compare := append([]string{"compare", "--pd", c.place("pd")}, c.dirs()...)
	output, status := c.attempt(append(compare, "--json")...)
	check(c.T, json.Unmarshal([]byte(output), &compared))
	verdicts := map[string]int{}
	for _, r := range compared.Regions {
		verdicts[r.Verdict]++
	}
	// PD may have been moving some replicas. compare calls their regions unclear, and ends with 0.
	c.Log("replicas:", verdicts)
	if status != 0 || 2*verdicts["equal"] < replicated {
		c.attempt(compare...) // for the story
		c.Errorf("compare: exit status %d for %d regions with several replicas", status, replicated)
	}
}

// collectGarbage resolves all locks, and lets each store delete all old versions.
func (c *cluster) collectGarbage(client *txnkv.Client) {
	c.Helper()
	c.raiseSafePoint(client)
	c.compact(c.all()...)
}

// raiseSafePoint resolves all locks, sets the GC safe point to now, and waits until each store
// knows it. A store deletes its old versions only when it compacts.
func (c *cluster) raiseSafePoint(client *txnkv.Client) {
	c.Helper()
	safePoint, err := client.GetTimestamp(c.Context())
	check(c.T, err)
	c.collectUpTo(client, safePoint)
}

// collectUpTo is raiseSafePoint for a given safe point.
func (c *cluster) collectUpTo(client *txnkv.Client, safePoint uint64) {
	c.Helper()
	_, err := client.GC(c.Context(), safePoint)
	check(c.T, err)
	gauge := regexp.MustCompile(`(?m)^tikv_gcworker_autogc_safe_point (\S+)`)
	for _, i := range c.all() {
		c.await(fmt.Sprintf("store %d knows the safe point", i), func() bool {
			metrics, _ := request(http.MethodGet, "http://"+c.stores[i].status+"/metrics", nil)
			var known float64
			if m := gauge.FindSubmatch(metrics); m != nil {
				_, _ = fmt.Sscan(string(m[1]), &known)
			}
			if known >= float64(safePoint) {
				return true
			}
			time.Sleep(2 * time.Second) // the page is expensive, and TiKV asks PD every 10 s
			return false
		})
	}
}

// nothingLost is verdict for a repair that must keep every acknowledged commit.
func (c *cluster) nothingLost() {
	c.Helper()
	if len(c.verdict().Lost) > 0 {
		c.Error("acknowledged commits are lost")
	}
}

// consistent is verdict for a repair that must say that transactions are consistent.
func (c *cluster) consistent() {
	c.Helper()
	c.verdict()
	if c.claims.MayBePartial {
		c.Error("the repair does not say that transactions are whole")
	}
}
