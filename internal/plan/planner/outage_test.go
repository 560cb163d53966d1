package planner

import (
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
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

func TestServiceIsDecidedByCountedCommits(t *testing.T) {
	stopped, late := beforeOutage(5*time.Minute), beforeOutage(time.Minute)
	commitsIn := func(table int64) *report.NewerTxns {
		newer := &report.NewerTxns{Sample: new(txn.Sample),
			Last: []report.LastCommit{{RegionID: uint64(table), Table: table, TS: late}}}
		newer.Sample.Add(late - 1)
		return newer
	}
	type facts struct {
		stopped, served mvcc.TS
		uncounted       bool
	}
	quorum, noQuorum := []uint64{1}, []uint64{1, 2, 3}
	for name, c := range map[string]struct {
		stores []uint64
		newer  *report.NewerTxns
		want   facts
	}{
		"user data":                {quorum, commitsIn(otherTable), facts{stopped, late, false}},
		"only TiDB's lease":        {quorum, commitsIn(leaseTable), facts{stopped, 0, false}},
		"a region without quorum":  {noQuorum, commitsIn(otherTable), facts{late, 0, false}},
		"no answer":                {quorum, nil, facts{stopped, 0, true}},
		"no answer, and no quorum": {noQuorum, nil, facts{stopped, 0, false}},
		"the answer of an older release": {quorum,
			&report.NewerTxns{Sample: commitsIn(otherTable).Sample}, facts{stopped, 0, true}},
	} {
		in, options := newOutage(c.stores...)
		// A typed recovery point before the lag needs no price of the consistent time.
		for _, options.ToTS = range []mvcc.TS{0, beforeOutage(time.Hour)} {
			if options.ToTS != 0 && len(c.stores) > 1 {
				continue // without a quorum, nothing needs the count
			}
			in.Stores[0].ToTS = options.ToTS
			o := planOutage(t, in, options, c.newer)
			if got := (facts{o.Stopped, o.LastServed, o.Uncounted}); got != c.want {
				t.Errorf("%s, T %d: %+v, want %+v", name, options.ToTS, got, c.want)
			}
		}
	}
}

func TestWorkedUntil(t *testing.T) {
	end, later := beforeOutage(0), beforeOutage(-41*time.Second)
	withPD := func(in *report.Input, feed pdstate.ReplicationTask, tombstones ...uint64) {
		pd := &report.PDReport{ClusterID: 1, TSO: beforeOutage(-time.Hour), MinResolvedTS: end - 1,
			Left: &pdstate.ClusterState{Feeds: []pdstate.ReplicationTask{feed}}}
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
