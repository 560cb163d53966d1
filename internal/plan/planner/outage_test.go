package planner

import (
	"slices"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// The tables of newOutage. Each has a region with the same id.
const laggingTable, otherTable, leaseTable = 100, 101, 102

// newOutage returns the report of store 1 after the loss of stores 2 and 3. The replica of
// laggingTable has missed a commit five minutes before the end. The other two regions have their
// peers on some stores, and no activity line.
func newOutage(stores ...uint64) (report.Input, plan.Options) {
	stopped, mark := beforeOutage(5*time.Minute), beforeOutage(301*time.Second)
	missing, _, _ := mvcc.DecodeBytes(keyrange.RowSpan(laggingTable).Start)
	in := report.Input{
		Tables: map[int64]report.TableName{laggingTable: {DB: "shop", Name: "a"},
			otherTable: {DB: "shop", Name: "b"}, leaseTable: {DB: "mysql", Name: "tidb"}},
		Stores: []*report.StoreReport{{Format: report.ReportFormat, ClusterID: 1, StoreID: 1,
			Engine: report.EngineV1, APIVersion: "V1", NewestCommit: beforeOutage(0),
			MaxTS: beforeOutage(0)}},
		Activity: []*report.Activity{{StoreID: 1, RegionID: laggingTable, Mark: mark, Bound: mark}},
		Logged: []*report.LoggedTxn{{StoreID: 1, StartTS: stopped - 1, CommitTS: stopped,
			Keys: []raftstate.Key{missing}}}}
	for id := int64(laggingTable); id <= leaseTable; id++ {
		span := keyrange.TableSpan(id)
		r := &raftstate.Region{ID: uint64(id), StartKey: span.Start, EndKey: span.End,
			Epoch: raftstate.Epoch{ConfVer: 3, Version: 3}}
		numbers := report.RaftNumbers{Truncated: raftstate.TruncatedState{Index: 9, Term: 6},
			Applied: 9, AppliedTerm: 6, Last: 9, LastTerm: 6, Commit: 9, CommitTerm: 6, HardTerm: 6,
			HardCommit: 9}
		members := stores
		switch id {
		case laggingTable:
			r.StartKey, members = nil, []uint64{1, 2, 3}
		case leaseTable:
			r.EndKey = nil
		}
		for _, store := range members {
			r.Peers = append(r.Peers, raftstate.Peer{ID: 10*r.ID + store, StoreID: store})
		}
		in.Peers = append(in.Peers, &report.PeerReport{StoreID: 1, PeerRecords: &report.PeerRecords{
			RegionID: r.ID, Region: r, Usable: true, RaftNumbers: numbers}})
	}
	return in, plan.Options{FailedStores: []uint64{2, 3}, GCNeverRan: true}
}

// planOutage returns the outage of a plan. newer answers each count of commits, unless it is nil.
func planOutage(t *testing.T, in report.Input, o plan.Options,
	newer *report.NewerTxns) *report.Outage {
	t.Helper()
	for {
		p, problems := Make(in, o)
		if p == nil {
			t.Fatal(problems)
		}
		answered := len(in.Answers)
		for _, q := range p.AllQuestions() {
			if report.AskNewer.Is(q) && newer != nil {
				in.Answers = append(in.Answers, &report.Answer{StoreID: 1, Question: q.ID,
					Value: newer})
			}
		}
		if len(in.Answers) == answered {
			return p.Verdict().Outage
		}
	}
}

func TestTradeoffIsCounted(t *testing.T) {
	stopped := beforeOutage(5 * time.Minute)
	// commits returns 30 commits that update some rows in turn, a second apart from a time on.
	commits := func(table int64, rows int, since time.Duration) *report.NewerTxns {
		newer := &report.NewerTxns{Sample: new(txn.Sample), Changes: new(txn.Changes)}
		for i := range 30 {
			commit := beforeOutage(since - time.Duration(i)*time.Second)
			newer.Sample.Add(commit - 1)
			newer.Changes.Add(append(keyrange.RowSpan(table).Start, byte(i%rows)), commit,
				mvcc.Peeked{Type: mvcc.WritePut, StartTS: commit - 1})
		}
		return newer
	}
	counted := report.Tradeoff{Cures: 1, Others: 30, Rows: 30}
	ignored, uncounted := report.Tradeoff{Cures: 1, IgnoresSome: true}, report.Tradeoff{Cures: 1}
	for name, c := range map[string]struct {
		newer *report.NewerTxns
		want  report.Tradeoff
	}{
		"user data":             {commits(otherTable, 30, time.Minute), counted},
		"stock":                 {commits(otherTable, 2, time.Minute), counted},
		"right after the stop":  {commits(otherTable, 30, 299*time.Second), counted},
		"a heartbeat":           {commits(otherTable, 1, time.Minute), ignored},
		"only TiDB's lease":     {commits(leaseTable, 30, time.Minute), ignored},
		"no answer":             {nil, uncounted},
		"an old release counts": {&report.NewerTxns{Sample: new(txn.Sample)}, uncounted},
	} {
		// The commits are consistent, whether their regions still have a quorum or not.
		for _, stores := range [][]uint64{{1}, {1, 2, 3}} {
			in, options := newOutage(stores...)
			// A typed recovery point before the lag needs no count of the commits after the
			// consistent time.
			for _, options.ToTS = range []mvcc.TS{0, beforeOutage(time.Hour)} {
				in.Stores[0].ToTS = options.ToTS
				o := planOutage(t, in, options, c.newer)
				if o.Stopped != stopped || o.Uncounted != (c.want == uncounted) ||
					o.Consistent != c.want {
					t.Errorf("%s, stores %d, T %d: %+v", name, stores, options.ToTS, o)
				}
			}
		}
	}
}

// A busy replica has missed five minutes, and the last transactions that it has missed are proven.
// Of 2000 other commits, 1500 are from these minutes.
func TestCuresAreEstimatedOnlyWhereNoLogReaches(t *testing.T) {
	newer := &report.NewerTxns{Sample: new(txn.Sample), Changes: new(txn.Changes)}
	for i := range 2000 {
		commit := beforeOutage(1200*time.Millisecond) - mvcc.TS(2*i)
		if i >= 1500 {
			commit = beforeOutage(0) - mvcc.TS(2*i)
		}
		newer.Changes.Add(append(keyrange.RowSpan(otherTable).Start, byte(i)), commit,
			mvcc.Peeked{Type: mvcc.WritePut, StartTS: commit - 1})
	}
	const logsReach, shortLog = 10 * time.Minute, 11 * time.Second
	const usualLog, newLog = 2500 * time.Millisecond, 1010 * time.Millisecond
	for name, c := range map[string]struct {
		proven  int
		logHas  time.Duration
		wasBusy bool
		want    int64
	}{
		"the log shows that the other writes had one row": {11, logsReach, true, 11},
		"the log has only the last ten seconds":           {11, shortLog, true, 11 + 10*29},
		"the log was truncated 1.5 s before":              {6, usualLog, true, 6 + 5*199},
		"a moment counts as half a second":                {3, newLog, true, 3 + 2*599},
		"one transaction shows no rate":                   {1, shortLog, true, 1},
		"the replica may have been idle":                  {11, shortLog, false, 11},
		"no more than have committed during the lag":      {101, shortLog, true, 101 + 1500},
	} {
		in, options := newOutage(1, 2, 3)
		in.Activity[0].Busy, in.Activity[0].PauseMS = c.wasBusy, 100
		keys := in.Logged[0].Keys
		in.Logged = nil
		for i := range c.proven {
			commit := beforeOutage(time.Second + time.Duration(i)*time.Millisecond)
			in.Logged = append(in.Logged, &report.LoggedTxn{StoreID: 1, StartTS: commit - 1,
				CommitTS: commit, Keys: keys, LogBegins: beforeOutage(c.logHas)})
		}
		got := planOutage(t, in, options, newer).Consistent
		if got.Cures != c.want || got.Cures+got.Others != int64(c.proven)+2000 {
			t.Errorf("%s: %+v, want %d cures", name, got, c.want)
		}
	}
}

// In a lag of five minutes, 150 orders and 600 payments have committed. Both write one table, and
// orders also another one. The last three seconds, which the logs still have, were slow.
func TestCuresAreEstimatedFromTransactionsAlike(t *testing.T) {
	const ordersTable = 103
	for name, c := range map[string]struct{ proven, unproven, want int }{
		"each order in the log is partial": {2, 0, 2 + 150},
		"the log has only one":             {1, 0, 1 + 150},
		"most of them are consistent":      {2, 28, 2 + 2*150/30},
	} {
		in, options := newOutage(1, 2, 3)
		in.Tables[ordersTable] = report.TableName{DB: "shop", Name: "orders"}
		in.Activity[0].Busy, in.Activity[0].PauseMS = true, 100
		in.Activity = append(in.Activity, &report.Activity{StoreID: 1, RegionID: otherTable,
			Mark: beforeOutage(0), Bound: beforeOutage(0)})
		newer := &report.NewerTxns{Sample: new(txn.Sample), Changes: new(txn.Changes)}
		write := func(commit mvcc.TS, tables ...int64) {
			for _, table := range tables {
				newer.Changes.Add(append(keyrange.RowSpan(table).Start, commit.String()...), commit,
					mvcc.Peeked{Type: mvcc.WritePut, StartTS: commit - 1})
			}
		}
		for i := range 750 {
			commit := beforeOutage(10*time.Second + time.Duration(i)*300*time.Millisecond)
			write(commit, otherTable)
			if i%5 == 0 {
				write(commit, ordersTable)
			}
		}
		keys := in.Logged[0].Keys
		in.Logged = nil
		for i := range c.proven + c.unproven {
			commit := beforeOutage(3*time.Second - time.Duration(i)*time.Millisecond)
			write(commit, otherTable, ordersTable)
			if i < c.proven {
				in.Logged = append(in.Logged, &report.LoggedTxn{StoreID: 1, StartTS: commit - 1,
					CommitTS: commit, Keys: keys, LogBegins: beforeOutage(4 * time.Second)})
			}
		}
		got := planOutage(t, in, options, newer).Consistent
		if got.Cures != int64(c.want) || got.Cures+got.Others != int64(750+c.proven+c.unproven) {
			t.Errorf("%s: %+v, want %d cures", name, got, c.want)
		}
	}
}

// An earlier repair has proven that writes are missing, but no transaction is known to be partial.
func TestMissingWritesAreNoCure(t *testing.T) {
	in, options := newOutage(1, 2, 3)
	in.Logged = nil
	in.Stores[0].Earlier = &report.Consistency{TS: beforeOutage(time.Second),
		Behind: report.Tables{Regions: 1},
		Outage: &report.Outage{LagIsProven: true, Stopped: beforeOutage(0)}}
	o := planOutage(t, in, options, nil)
	if !o.LagIsProven || o.ConsistentTS == 0 || o.Consistent.Cures != 0 {
		t.Errorf("%+v", o)
	}
}

// newCopies returns two stores that were copied five seconds apart, five minutes after a
// transaction was left partial. The earlier one has the only replica of leaseTable.
func newCopies() (report.Input, plan.Options) {
	in, options := newOutage(1, 4)
	earlier := *in.Stores[0]
	earlier.StoreID, earlier.MaxTS = 4, beforeOutage(5*time.Second)
	earlier.NewestCommit = earlier.MaxTS
	in.Stores = append(in.Stores, &earlier)
	lease, behind := in.Peers[2], *in.Peers[1].PeerRecords
	lease.StoreID, lease.Region.Peers = 4, lease.Region.Peers[1:]
	in.Peers = append(in.Peers, &report.PeerReport{StoreID: 4, PeerRecords: &behind})
	n := &in.Peers[1].RaftNumbers // only the later copy has this committed entry
	n.Applied, n.Last, n.Commit, n.HardCommit, n.Truncated.Index = 10, 10, 10, 10, 10
	return in, options
}

func TestCopiesAreRewoundToWhereTheyDiverge(t *testing.T) {
	diverged := func(ts mvcc.TS) bool {
		return ts > beforeOutage(15*time.Second) && ts < beforeOutage(5*time.Second)
	}
	// The original still lacks a quorum, so its old partial transaction is one of two choices.
	in, options := newCopies()
	if o := planOutage(t, in, options, nil); !o.Unsynced || !diverged(o.ShortTS) ||
		o.ConsistentTS > beforeOutage(5*time.Minute) || o.Consistent.Cures != 1 {
		t.Errorf("without a quorum: %+v", o)
	}

	// PD's online recovery has removed the lost peers.
	in.Peers[0].Region.Peers, options.FailedStores = in.Peers[0].Region.Peers[:1], nil
	o := planOutage(t, in, options, nil)
	if !o.Unsynced || !diverged(o.ConsistentTS) {
		t.Fatalf("after the online recovery: %+v", o)
	}
	options.ToTS = o.ConsistentTS
	in.Stores[0].ToTS, in.Stores[1].ToTS = o.ConsistentTS, o.ConsistentTS
	p, problems := Make(in, options)
	if len(p.Verdict().Partial) != 1 || slices.ContainsFunc(problems,
		func(p problem.Problem) bool { return p.Name() == "torn-transactions" }) {
		t.Errorf("the rewind lists %v, with the problems %v", p.Verdict().Partial, problems)
	}
}

func TestWorkedUntil(t *testing.T) {
	end, later := beforeOutage(0), beforeOutage(-41*time.Second)
	withPD := func(in *report.Input, task pdstate.ReplicationTask, tombstones ...uint64) {
		pd := &report.PDReport{ClusterID: 1, TSO: beforeOutage(-time.Hour), MinResolvedTS: end - 1,
			Left: &pdstate.ClusterState{Tasks: []pdstate.ReplicationTask{task}}}
		for _, id := range tombstones {
			pd.Stores = append(pd.Stores, pdstate.Store{ID: id, State: pdstate.StoreTombstone})
		}
		in.PD = []*report.PDReport{pd}
	}
	removeLostPeers := func(in *report.Input, o *plan.Options) {
		in.Peers[0].Region.Peers, o.FailedStores = in.Peers[0].Region.Peers[:1], nil
	}
	for name, c := range map[string]struct {
		change func(*report.Input, *plan.Options)
		want   mvcc.TS
	}{
		"the newest commit": {func(*report.Input, *plan.Options) {}, end},
		"a checkpoint": {func(in *report.Input, _ *plan.Options) {
			withPD(in, pdstate.ReplicationTask{Start: 1, Checkpoint: later})
		}, later},
		"a feed that has never advanced": {func(in *report.Input, _ *plan.Options) {
			withPD(in, pdstate.ReplicationTask{Start: later, Checkpoint: later})
		}, end},
		"tombstones": {func(in *report.Input, o *plan.Options) {
			withPD(in, pdstate.ReplicationTask{}, 2, 3)
			o.FailedStores = nil
		}, end},
		"the tombstone of an emptied store": {func(in *report.Input, o *plan.Options) {
			withPD(in, pdstate.ReplicationTask{}, 9)
			removeLostPeers(in, o)
		}, 0},
		"a second repair": {func(in *report.Input, o *plan.Options) {
			removeLostPeers(in, o)
			in.Logged = nil
			in.Stores[0].Earlier = &report.Consistency{Outage: &report.Outage{WorkedUntil: later}}
		}, later},
		"the report of an old release": {func(in *report.Input, _ *plan.Options) {
			in.Stores[0].Format, in.Activity = 1, nil
		}, end},
		"no timestamp": {func(in *report.Input, _ *plan.Options) {
			in.Stores[0].NewestCommit, in.Stores[0].MaxTS = 0, 0
			in.Activity, in.Logged = nil, nil
		}, 1},
	} {
		in, options := newOutage(1)
		c.change(&in, &options)
		var got mvcc.TS
		if o := planOutage(t, in, options, nil); o != nil {
			got = o.WorkedUntil
		}
		if got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}
