package real

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/tests/bank"
)

// GC destroys two tables after T. The first one has an SST of its own, and leaves no tombstone. The
// second one is in the memtable.
func TestGCHasDestroyedTables(t *testing.T) {
	const inSST, inMemtable, stays, later, rows = 130, 135, 140, 145, 500
	c := newCluster(t, threeStores)
	c.restart()
	c.awaitStores()
	c.replicate(threeStores.rules)
	c.moveLeaders(func(region) []uint64 { return c.ids(0) })
	client := c.connect()
	c.bank = &clients{Client: client, stop: func() {}} // without a load
	count := func(table int64) (n int) {
		txn, err := client.Begin()
		check(t, err)
		it, err := txn.Iter(row(table, 0), row(table, math.MaxInt64))
		for ; err == nil && it.Valid(); err = it.Next() {
			n++
		}
		check(t, err)
		return n
	}
	fill := func(table int64) {
		txn, err := client.Begin()
		check(t, err)
		for h := range int64(rows) {
			check(t, txn.Set(row(table, h), []byte("v")))
		}
		check(t, txn.Commit(t.Context()))
		count(table) // it waits for the commit of the secondary keys
	}

	fill(inSST)
	c.compact(0)
	fill(inMemtable)
	fill(stays)
	at := c.now().String()
	fill(later)
	c.saveSafePoint()
	for _, table := range []int64{inSST, inMemtable} {
		check(t, client.UnsafeDestroyRange(t.Context(), bank.TableStart(table),
			bank.TableStart(table+1)))
	}
	c.lose(1, 2)

	c.run(2, "dump", "--at", at, "store0")
	repair := []string{"recover", "--failed-stores", join(c.lostIDs()), "--to-ts", at, "--pd", "pd",
		"--yes", "store0"}
	c.run(1, repair...)
	p := c.parse(c.run(0, append(repair, "--force=safe-point-above-t", "--json")...)).Plan
	var named []int64
	for _, l := range p.Losses.Of(plan.FateLost) {
		named = append(named, l.Table)
	}
	slices.Sort(named)
	if !slices.Equal(named, []int64{inSST, inMemtable}) || p.Consistency.Holds() {
		t.Errorf("the repair names the tables %v as lost, and says %+v", named, p.Consistency)
	}
	c.resume()
	client = c.connect()
	defer client.Close()
	for table, want := range map[int64]int{inSST: 0, inMemtable: 0, stays: rows, later: 0} {
		if n := count(table); n != want {
			t.Errorf("table %d has %d rows, want %d", table, n, want)
		}
	}
}

// saveSafePoint sets the GC safe point to the present, and waits until PD's database has it.
// Unlike raiseSafePoint, it does not wait for the stores.
//
// TiDB saves a safe point 100 seconds before it destroys a range. Without such a pause, the safe
// point may be only in etcd's log at a crash: see section 6 of docs/internals/formats/pd-data.md.
func (c *cluster) saveSafePoint() {
	c.Helper()
	_, err := c.bank.GC(c.Context(), uint64(c.now()))
	check(c.T, err)
	time.Sleep(time.Second) // etcd commits its database every 100 ms
}
