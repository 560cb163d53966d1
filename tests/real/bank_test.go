package real

import (
	"context"
	"errors"
	"fmt"
	"math/rand"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/bank"
)

const (
	perTable = 120
	small    = 110 // has its rows and its index in one region, so that one-phase commits happen
	workers  = 6
)

var (
	busy   = []int64{100, 102, 104, small}
	idle   = []int64{101, 103, 120, 130}
	tables = slices.Sorted(slices.Values(slices.Concat(busy, idle)))
)

func row(table, handle int64) []byte { return bank.Account{Table: table, Handle: handle}.Row() }

// clients move money between accounts, and note each commit that the cluster acknowledges.
type clients struct {
	*txnkv.Client
	stop    context.CancelFunc
	working sync.WaitGroup
	closed  sync.Once
	killed  uint32 // ends the retries of client-go, which outlast a context by up to a minute
	// turn is held for reading by each transfer.
	turn sync.RWMutex
	// inTurn, if set, lets one transfer run at a time. Otherwise an optimistic and a pessimistic
	// one can wait for each other until they fail, also in a sound cluster.
	inTurn *sync.Mutex

	mu    sync.Mutex
	acked bank.Ledger
	// failures are the errors of transfers, without conflicts. Most disasters cause some.
	failures []error
	theft    int64 // a bad release loses this much money in each transfer
	// choose returns the table of an account of the next transfer.
	choose func(*rand.Rand) int64
}

func (c *cluster) connect() *txnkv.Client {
	c.Helper()
	client, err := txnkv.NewClient([]string{c.pdAddress})
	check(c.T, err)
	return client
}

// openBank gives each table its regions on stores by lot, writes all accounts, and starts the load.
func (c *cluster) openBank() {
	ctx := c.Context()
	b := &clients{Client: c.connect(), stop: func() {},
		choose: func(r *rand.Rand) int64 { return busy[r.Intn(len(busy))] }}
	c.bank = b
	var borders [][]byte
	for _, t := range tables {
		borders = append(borders, bank.TableStart(t))
	}
	c.split(borders...)
	c.scatter()
	borders = nil
	for _, t := range busy[:3] {
		borders = append(borders, row(t, 0), row(t, perTable/2))
	}
	c.split(borders...)

	for _, t := range tables {
		var all []bank.Change
		for h := range int64(perTable) {
			all = append(all, bank.Change{Account: bank.Account{Table: t, Handle: h},
				State: bank.State{Balance: bank.Total / bank.Accounts}})
		}
		txn, err := b.Begin()
		check(c.T, err)
		check(c.T, b.commit(ctx, txn, anyPadding, nil, all))
	}
	_, err := b.GC(ctx, uint64(c.now())) // leaves no locks, and a safe point
	check(c.T, err)
	c.load(func(ctx context.Context, r *rand.Rand) error {
		b.mu.Lock()
		from, to := b.choose(r), b.choose(r)
		b.mu.Unlock()
		return b.transfer(ctx, r, from, to)
	})
}

// conflict matches the errors of a transaction that has met another one.
var conflict = regexp.MustCompile(`(?i)write ?conflict|deadlock|lock wait timeout`)

// load repeats a transaction in each worker until the bank closes, and waits for the first commits.
func (c *cluster) load(transaction func(context.Context, *rand.Rand) error) {
	c.Helper()
	b := c.bank
	open, stop := context.WithCancel(c.Context())
	b.stop = stop
	once := func(r *rand.Rand) {
		b.turn.RLock()
		defer b.turn.RUnlock()
		if b.inTurn != nil {
			b.inTurn.Lock()
			defer b.inTurn.Unlock()
		}
		ctx, cancel := context.WithTimeout(open, 10*time.Second)
		defer cancel()
		if ctx.Err() != nil {
			return
		}
		if err := transaction(ctx, r); err != nil && !conflict.MatchString(err.Error()) {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.failures = append(b.failures,
				fmt.Errorf("%.1fs: %w", time.Since(c.began).Seconds(), err))
		}
	}
	for range workers {
		r := rand.New(rand.NewSource(c.rand.Int63()))
		b.working.Go(func() {
			for open.Err() == nil {
				time.Sleep(time.Duration(r.Intn(200)) * time.Millisecond)
				once(r)
			}
		})
	}
	c.work(100)
}

// scatter spreads the tables over the stores of each zone, and the leaders over all voters.
func (c *cluster) scatter() {
	peers, leaders := map[uint64][]uint64{}, map[uint64][]uint64{}
	for _, t := range tables {
		r := c.regionOf(row(t, 0))
		voters := r.voters()
		if len(c.stores) == 5 { // the first two zones have two stores each
			voters = c.ids(c.rand.Intn(2), 2+c.rand.Intn(2), 4)
			peers[r.ID] = voters
		}
		// A site of DR Auto-Sync has voters that must not lead.
		voters = slices.DeleteFunc(slices.Clone(voters), func(id uint64) bool {
			return c.storeOf(id).zone == "west"
		})
		leaders[r.ID] = []uint64{voters[c.rand.Intn(len(voters))]}
	}
	c.movePeers(func(r region) []uint64 { return peers[r.ID] })
	c.moveLeaders(func(r region) []uint64 { return leaders[r.ID] })
}

func (c *cluster) split(keys ...[]byte) {
	c.Helper()
	c.await(fmt.Sprint(len(keys), " regions are split off"), func() bool {
		all := c.regions()
		missing := slices.DeleteFunc(slices.Clone(keys), func(key []byte) bool {
			return slices.ContainsFunc(all, func(r region) bool {
				return slices.Equal(r.Start, mvcc.EncodeBytes(nil, key))
			})
		})
		if len(missing) > 0 {
			_, _ = c.bank.SplitRegions(c.Context(), missing, false, nil)
		}
		return len(missing) == 0
	})
}

func (c *cluster) now() mvcc.TS {
	ts, err := c.bank.GetTimestamp(c.Context())
	check(c.T, err)
	return mvcc.TS(ts)
}

// work waits for n more commits.
func (c *cluster) work(n int) {
	c.Helper()
	goal := len(c.bank.ledger()) + n
	c.await(fmt.Sprint(n, " more commits"), func() bool { return len(c.bank.ledger()) >= goal })
}

// quietly runs f while no transfer is under way.
func (c *cluster) quietly(f func()) {
	c.bank.turn.Lock()
	defer c.bank.turn.Unlock()
	time.Sleep(time.Second) // secondary keys commit after the answer
	f()
}

// closeBank ends the load, and lets all replicas receive the last commits.
func (c *cluster) closeBank() {
	c.quietly(c.bank.stop)
	c.tell("the bank is closed")
}

// releaseBug lets all later transfers lose money. It returns the last moment before that.
func (c *cluster) releaseBug() mvcc.TS {
	t := c.now()
	c.bank.mu.Lock()
	defer c.bank.mu.Unlock()
	c.bank.theft = 1
	return t
}

func (b *clients) close() {
	b.closed.Do(func() {
		b.stop()
		atomic.StoreUint32(&b.killed, 1)
		b.working.Wait()
		if b.Client != nil {
			b.Close()
		}
	})
}

func (b *clients) countFailures() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.failures)
}

func (b *clients) ledger() bank.Ledger {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clip(b.acked)
}

// transfer moves money between two tables by one of the protocols: two phases, async commit or one
// phase; optimistic or pessimistic.
func (b *clients) transfer(ctx context.Context, r *rand.Rand, from, to int64) error {
	handles := r.Perm(perTable)
	old := []bank.Change{{Account: bank.Account{Table: from, Handle: int64(handles[0])}},
		{Account: bank.Account{Table: to, Handle: int64(handles[1])}}}
	keys := [][]byte{old[0].Row(), old[1].Row()}
	b.mu.Lock()
	theft := b.theft
	b.mu.Unlock()
	txn, err := b.Begin()
	if err != nil {
		return err
	}
	defer txn.Rollback()
	txn.SetVars(kv.NewVariables(&b.killed))
	fast := r.Intn(2) == 0
	txn.SetEnableAsyncCommit(fast)
	txn.SetEnable1PC(fast)
	at := txn.StartTS()
	if r.Intn(3) == 0 {
		txn.SetPessimistic(true)
		if at, err = b.GetTimestamp(ctx); err != nil {
			return err
		}
		if err := txn.LockKeys(ctx, kv.NewLockCtx(at, 500, time.Now()), keys...); err != nil {
			return err
		}
	}
	values, err := b.GetSnapshot(at).BatchGet(ctx, keys)
	if err != nil {
		return err
	}
	now := slices.Clone(old)
	amount := 2 + r.Int63n(97)
	for i, delta := range []int64{-amount, amount - theft} {
		if old[i].State, err = bank.ParseRow(values[string(keys[i])].Value); err != nil {
			return err
		}
		now[i].State = bank.State{Balance: old[i].Balance + delta, Version: old[i].Version + 1}
	}
	return b.commit(ctx, txn, anyPadding, old, now)
}

// anyPadding has lengths for rows. Values above 255 bytes go to the default column family.
var anyPadding = []int{4, 20, 60, 400}

// commit replaces the accounts old by now.
func (b *clients) commit(ctx context.Context, txn *transaction.KVTxn, paddings []int,
	old, now []bank.Change) error {
	var errs []error
	for _, x := range old {
		errs = append(errs, txn.Delete(x.Entry(x.Balance)))
	}
	for _, x := range now {
		padding := strings.Repeat("x", paddings[int(x.Handle+x.Version)%len(paddings)])
		errs = append(errs,
			txn.Set(x.Row(), fmt.Appendf(nil, "%d,%d,%s", x.Balance, x.Version, padding)),
			txn.Set(x.Entry(x.Balance), fmt.Append(nil, x.Version)))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if err := txn.Commit(ctx); err != nil {
		return err
	}
	probe, protocol := transaction.TxnProbe{KVTxn: txn}, "2pc"
	if probe.GetCommitter().IsOnePC() {
		protocol = "1pc"
	} else if probe.IsAsyncCommit() {
		protocol = "async"
	}
	if txn.IsPessimistic() {
		protocol += "+pessimistic"
	}
	b.note(bank.Commit{CommitTS: mvcc.TS(probe.GetCommitTS()), StartTS: mvcc.TS(txn.StartTS()),
		Protocol: protocol, Changes: now})
	return nil
}

// note adds a commit to the ledger that has just been acknowledged.
func (b *clients) note(c bank.Commit) {
	b.mu.Lock()
	defer b.mu.Unlock()
	c.UnixMilli = time.Now().UnixMilli()
	b.acked = append(b.acked, c)
}
