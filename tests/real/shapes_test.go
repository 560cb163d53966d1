package real

import (
	"cmp"
	"math/rand"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/debugpb"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/tikvrpc/interceptor"

	"github.com/tikv-repair/tikv-repair/tests/bank"
)

// This file has loads in which few transactions reach a region, so that its replica says little
// about the time at which it ends.

// With twoSurvivors, these two of the idle tables survive on store 0 and on store 1.
const near, far = 101, 103

func (c *cluster) tableApart(table int64, stores ...int) {
	c.apart(bank.TableStart(table), bank.TableStart(table+1), stores...)
}

// One transaction changes all rows of two tables. The survivor of one of them has only the first
// locks, and nothing else that is being written.
func TestLargeTransaction(t *testing.T) {
	c := newBank(t, twoSurvivors)
	c.tableApart(far, 1, 2, 3)
	c.work(60)
	var old, now []bank.Change
	for table, delta := range map[int64]int64{near: -7, far: 7} {
		for h := range int64(perTable) {
			x := bank.Change{Account: bank.Account{Table: table, Handle: h},
				State: bank.State{Balance: bank.Total / bank.Accounts}}
			old = append(old, x)
			x.State = bank.State{Balance: x.Balance + delta, Version: 1}
			now = append(now, x)
		}
	}
	txn, err := c.bank.Begin()
	check(t, err)
	txn.SetRPCInterceptor(slowPrewrites())
	c.freezeAmongPrewrites(1, [][]byte{row(far, 10), row(far, 60), row(far, 110)}, func() error {
		// A request of client-go has 16 KB, so each table takes some thirty.
		return c.bank.commit(t.Context(), txn, []int{4000}, old, now)
	})
	c.work(100)
	c.lose(2, 3)
	c.consistentIfVerified()
	large := func(x bank.Commit) bool { return len(x.Changes) == len(now) }
	if slices.ContainsFunc(c.intact, large) {
		t.Error("the scenario has missed its aim: the survivors have the whole transaction")
	}
}

// slowPrewrites sends one prewrite after the other, as a transaction does that has more of them
// than the client has workers.
func slowPrewrites() interceptor.RPCInterceptor {
	var turn sync.Mutex
	return interceptor.NewRPCInterceptor("slow",
		func(next interceptor.RPCInterceptorFunc) interceptor.RPCInterceptorFunc {
			return func(target string, req *tikvrpc.Request) (*tikvrpc.Response, error) {
				if req.Type == tikvrpc.CmdPrewrite {
					turn.Lock()
					defer turn.Unlock()
					time.Sleep(50 * time.Millisecond)
				}
				return next(target, req)
			}
		})
}

// Two tables have a transfer every four seconds, and the survivor of one misses the last three.
func TestRareWrites(t *testing.T) {
	t.Parallel()
	// In "shared", both survivors also have the first table: there, store 1 visibly lags.
	for name, stores := range map[string][]int{"apart": {0, 2, 3}, "shared": {0, 1, 2}} {
		t.Run(name, func(t *testing.T) {
			c := newBank(t, twoSurvivors)
			c.tableApart(near, stores...)
			c.tableApart(far, 1, 2, 3)
			c.evictLeaders(1)
			c.transferRarely(5)
			c.freeze(1)
			c.transferRarely(3)
			c.lose(2, 3)
			c.consistentIfVerified()
		})
	}
}

// The same, but the logs of both tables end with a CompactLog. So the frozen survivor looks idle,
// and no log names the keys that it lacks.
func TestRareWritesAndCompactedLogs(t *testing.T) {
	l := twoSurvivors
	l.raftstore = `raft-log-gc-threshold = 1`
	c := newBank(t, l)
	c.tableApart(far, 1, 2, 3)
	c.evictLeaders(1)
	c.transferRarely(4)
	c.transferUntilCompacted(1, far)
	c.freeze(1)
	c.transferRarely(2)
	c.transferUntilCompacted(0, near)
	c.lose(2, 3)
	c.consistentIfVerified()
}

// A store gets its only table after the last rare transfer. It ends early, but lacks nothing.
func TestNewStoreIsIdle(t *testing.T) {
	c := newBank(t, twoSurvivors)
	c.transferRarely(5)
	c.tableApart(far, 1, 2, 3)
	time.Sleep(15 * time.Second)
	c.lose(2, 3)
	c.consistentIfVerified()
	last := c.intact[len(c.intact)-1].CommitTS
	if deleted := last.Time().Sub(cmp.Or(c.claims.T, last).Time()); deleted > 10*time.Second {
		t.Errorf("the idle store has cost %s", deleted)
	}
}

func (c *cluster) transferRarely(n int) {
	for range n {
		c.await("a rare transfer", func() bool {
			return c.bank.transfer(c.Context(), c.rand, near, far) == nil
		})
		time.Sleep(4 * time.Second)
	}
}

// transferUntilCompacted ends when a store has applied a CompactLog after the last transfer. Its
// log of the table then has only two entries. Waiting would not do: TiKV compacts no short log.
func (c *cluster) transferUntilCompacted(store int, table int64) {
	debug := debugpb.NewDebugClient(c.dial(store))
	question := &debugpb.RegionInfoRequest{RegionId: c.regionOf(row(table, 0)).ID}
	c.await("the log is compacted", func() bool {
		c.transferRarely(1)
		info, err := debug.RegionInfo(c.Context(), question)
		return err == nil &&
			info.RaftLocalState.LastIndex == info.RaftApplyState.TruncatedState.Index+2
	})
}

// The bank has 400 regions: a few hot ones, and a long tail. Two of three stores die at once.
func TestWideBank(t *testing.T) {
	c := newBank(t, threeStores)
	var borders [][]byte
	for _, table := range slices.DeleteFunc(slices.Clone(tables), func(t int64) bool {
		return t == small
	}) {
		for i := range int64(28) {
			borders = append(borders, row(table, i*perTable/28),
				bank.Account{Table: table}.Entry(bank.Total/bank.Accounts-112+8*i))
		}
	}
	c.quietly(func() { c.split(borders...) })
	bySkew := append([]int64{small}, slices.Concat(busy[:3], idle)...)
	c.bank.mu.Lock()
	c.bank.choose = func(r *rand.Rand) int64 {
		return bySkew[rand.NewZipf(r, 1.3, 1, uint64(len(bySkew)-1)).Uint64()]
	}
	c.bank.mu.Unlock()
	c.work(400)
	c.lose(1, 2)
	c.consistentIfVerified()
}

// consistentIfVerified repairs the loss of stores, and allows partial transactions only if the
// repair has not said "verified". That it takes a table for idle is no excuse. It logs the data
// loss of T.
func (c *cluster) consistentIfVerified() {
	c.Helper()
	c.repair(c.advised())
	for i, l := range c.claims.Losses {
		if l.Kind == bank.IfNotIdle {
			c.claims.Losses[i].Kind = bank.NotOnDisk
		}
	}
	last := c.intact[len(c.intact)-1].CommitTS
	t := cmp.Or(c.claims.T, last)
	deleted := slices.DeleteFunc(slices.Clone(c.intact), func(x bank.Commit) bool {
		return x.CommitTS <= t
	})
	c.Logf("T is %+.1f s from the true T, and deletes %d commits before that",
		t.Time().Sub(last.Time()).Seconds(), len(deleted))
	c.resume()
	c.verdict()
}
