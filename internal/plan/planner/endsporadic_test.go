package planner

import (
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// quietStore describes the replicas of a store whose logs all end with a CompactLog. They have one
// table, and were last written a minute before the outage, and at steps of 20 s before that.
type quietStore struct {
	table   string // "": keys outside of all tables
	regions int
	// fromSnapshot: the logs have no write. unconfirmed: the CompactLog is not committed.
	sporadic, fromSnapshot, unconfirmed, noTiDB bool
}

// addReplica adds the region with rows of the table 100+n. Its other two replicas are lost.
func (q quietStore) addReplica(in *report.Input, store uint64, n int, writes report.TableActivity) {
	r := &raftstate.Region{ID: uint64(100 + n), Epoch: raftstate.Epoch{ConfVer: 3, Version: 3}}
	if n > 0 {
		r.StartKey = keyrange.TableSpan(int64(r.ID)).Start
	}
	if n < q.regions {
		r.EndKey = keyrange.TableSpan(int64(r.ID) + 1).Start
	}
	for _, id := range []uint64{store, 3, 4} {
		r.Peers = append(r.Peers, raftstate.Peer{ID: 10*r.ID + id, StoreID: id})
	}
	log := []report.LogGroup{
		{First: 8, Last: 8, Term: 6, Kind: report.GroupWrite,
			Write: &raftstate.WriteSum{Records: 1}},
		{First: 9, Last: 9, Term: 6, Kind: report.GroupAdmin,
			Admin: &raftstate.Admin{Type: raftstate.AdminCompactLog}}}
	if q.fromSnapshot {
		log = log[1:]
	}
	commit := uint64(9 - replicastate.Btoi(q.unconfirmed))
	in.Peers = append(in.Peers, &report.PeerReport{StoreID: store, PeerRecords: &report.PeerRecords{
		RegionID: r.ID, Region: r, Usable: true, Log: log, RaftNumbers: report.RaftNumbers{
			Truncated: raftstate.TruncatedState{Index: log[0].First - 1, Term: 6},
			Applied:   commit, Commit: commit, HardCommit: commit, Last: 9,
			AppliedTerm: 6, LastTerm: 6, CommitTerm: 6, HardTerm: 6}}})
	in.Activity = append(in.Activity, &report.Activity{StoreID: store, RegionID: r.ID,
		Mark: writes.Last, Bound: writes.Last, Tables: []report.TableActivity{writes}})
}

// reports returns those of store 1, which is written until the outage, and of the quiet store 2.
func (q quietStore) reports() report.Input {
	in := report.Input{Tables: map[int64]report.TableName{}}
	for i, age := range []time.Duration{0, time.Minute} {
		in.Stores = append(in.Stores, &report.StoreReport{Format: report.ReportFormat, ClusterID: 1,
			StoreID: uint64(1 + i), Engine: report.EngineV1, APIVersion: "V1",
			NewestCommit: beforeOutage(age), MaxTS: beforeOutage(age)})
	}
	var table int64
	if db, name, ok := strings.Cut(q.table, "."); ok {
		table = 101
		in.Tables[table] = report.TableName{ID: table, DB: db, Name: name}
	}
	if !q.noTiDB {
		in.Tables[100] = report.TableName{ID: 100, DB: "shop", Name: "orders"}
	}
	q.addReplica(&in, 1, 0, report.TableActivity{Table: 100, Last: beforeOutage(0)})
	for i := range q.regions {
		q.addReplica(&in, 2, 1+i, report.TableActivity{Table: table, Sporadic: q.sporadic,
			Last: beforeOutage(time.Minute + time.Duration(i)*20*time.Second)})
	}
	return in
}

func TestQuietStoreEndsEarly(t *testing.T) {
	for q, rewinds := range map[quietStore]bool{
		{table: "shop.loans", regions: 1}:                                     false,
		{table: "shop.loans", regions: 1, unconfirmed: true}:                  true,
		{table: "shop.loans", regions: 1, sporadic: true}:                     true,
		{table: "shop.loans", regions: 1, sporadic: true, fromSnapshot: true}: false,
		{table: "shop.loans", regions: 3}:                                     false,
		{table: "shop.loans", regions: 4}:                                     true,
		{table: "mysql.stats_meta", regions: 1, sporadic: true}:               false,
		{table: "mysql.user", regions: 1, sporadic: true}:                     false,
		{regions: 1, sporadic: true}:                                          false,
		{regions: 1, sporadic: true, noTiDB: true}:                            true,
	} {
		p, problems := Make(q.reports(), plan.Options{FailedStores: []uint64{3, 4}})
		if p == nil {
			t.Fatal(problems)
		}
		taken, offered := p.Consistency.TS, p.Consistency.SilentSince
		isJustBefore := beforeOutage(62*time.Second) < taken && taken < beforeOutage(time.Minute)
		if rewinds && !isJustBefore || !rewinds && (taken != 0 || p.Consistency.Verified()) {
			t.Errorf("%+v: T is %s, and %s is offered", q, taken.RFC3339(), offered.RFC3339())
		}
	}
}
