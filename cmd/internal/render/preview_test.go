package render

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

const (
	at     = mvcc.TS(471206526023106561)
	second = mvcc.TS(1000 << 18)
)

func has(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, want := range parts {
		if lacks, not := strings.CutPrefix(want, "!"); strings.Contains(text, lacks) == not {
			t.Errorf("want %q in\n%s", want, text[:min(len(text), 4000)])
		}
	}
}

// disaster has much of everything.
func disaster() *repair.Overview {
	p := &plan.Plan{Final: true, FailedStores: []uint64{1, 5, 9}, ToTS: at, ToTime: at.RFC3339(),
		Consistency: &report.Consistency{State: report.TxnsConsistent}, Losses: &plan.Losses{},
		Summary: plan.Totals{Rewound: 41200, Tombstoned: 46}}
	lost := &repair.RewindEffect{Newest: at + 1089*second,
		Logical: repair.Counts{Versions: 880410, Rows: 412380, RowsNow: 96e6, RowsAtT: 95e6}}
	var ps []problem.Problem
	for i := range uint64(27) {
		p.Stores = append(p.Stores, plan.StorePlan{StoreID: 10 + i, Rewind: true})
		for n := range int64(14) {
			_, d := problem.DamageOf(problem.Describe([]problem.Problem{&problem.WALDamage{
				Store: 10 + i, Path: "/data/db/000004.log", Offset: 1 + n, Reason: "bad checksum",
				Undecodable: true},
			})[0].At(10 + i))
			ps = append(ps, d)
		}
	}
	for i := range 5000 {
		r := plan.RegionPlan{ID: uint64(7000 + i), Decision: plan.DecisionRewrite,
			Reason: fmt.Sprint("without log entry ", i),
			Cause:  plan.Cause{Kind: plan.CauseNoQuorum, Replicas: 3, Lost: 2}}
		if i < 200 {
			name := fmt.Sprint("shop.t", i)
			r.Decision, r.Cause = plan.DecisionCreate, plan.Cause{Kind: plan.CauseNoReplica}
			ps = append(ps, &problem.Hole{Region: r.ID, Store: 10, Data: name})
			lost.Logical.Tables = append(lost.Logical.Tables,
				&rewrite.TableTally{Name: name, Owner: loss.User, Rows: 10, Versions: 20})
			p.Losses.Tables = append(p.Losses.Tables, plan.TableFate{Name: name, Owner: loss.User,
				MissingWrites: plan.MissingWrites{Fate: plan.FateLost,
					Cause: replicastate.LossNoReplica,
					Rows:  1000}})
		}
		p.Regions = append(p.Regions, r)
	}
	p.Problems, p.DeletedCommits = problem.Describe(ps), lost.DeletedCommits()
	return &repair.Overview{Plan: p, Loss: lost}
}

// Equal things share an entry, and each list ends with the sum of what it leaves out.
func TestDisasterFitsAScreen(t *testing.T) {
	d := CommandInfo{Command: "recover", Format: term.Format{Width: 100}}.Cluster(disaster())
	text := d.Text(term.Format{Width: 100, Terminal: true, Lines: term.Lines - 5})
	if n := strings.Count(text, "\n"); n > term.Lines-5 {
		t.Errorf("%d lines:\n%s", n, text)
	}
	has(t, text, "Recover 27 of 30 stores (lost: 1, 5, 9), back to",
		"deleted  the changes of 2,000 rows of your tables, the last 18m9s",
		"200 tables (shop.t0, shop.t1, shop.t2 and 197 more): about 200,000 rows",
		"4,800 regions rebuilt from the best replica: 2 of 3 replicas are lost",
		"Damage in 27 files", "26 more files", "(and 13 more", "error empty-region, all keys",
		"!shop.t199", "!without log entry")
	has(t, d.Text(term.Format{Verbose: true}), "shop.t199: about 1,000 rows",
		"without log entry 300\n", "Lost: shop.t199.", "store 36, /data/db/000004.log",
		"!--verbose")
}

// "None" is a promise: transactions that are partial, or may be, are a loss.
func TestNoneOnlyIfConsistent(t *testing.T) {
	for want, c := range map[string]report.Consistency{
		"Data loss: none\n":           {State: report.TxnsConsistent},
		"certain  parts of committed": {State: report.TxnsPartial, PartialCount: 3},
		"possible  parts of transactio": {State: report.TxnsNotProvable,
			Behind: report.Tables{Regions: 1}},
	} {
		for _, losses := range []*plan.Losses{nil, {}} {
			for _, to := range []mvcc.TS{0, at} {
				p := &plan.Plan{Consistency: &c, Losses: losses, ToTS: to,
					DeletedCommits: &report.DeletedCommits{}}
				text := CommandInfo{}.Cluster(&repair.Overview{Plan: p,
					Loss: &repair.RewindEffect{}}).String()
				has(t, text, want)
				if !c.Holds() {
					has(t, text, "!none")
				}
			}
		}
	}
}

func TestQuestion(t *testing.T) {
	for want, l := range map[string]repair.RewindEffect{
		"Delete no commit, and keep 1 row?": {Logical: repair.Counts{RowsAtT: 1}},
		"Delete the changes of 1 row, the last 1.5s, and keep 184 rows?": {Newest: at + second*3/2,
			Counts:  repair.Counts{Versions: 3, Rows: 3, RowsAtT: 552},
			Logical: repair.Counts{Versions: 1, Rows: 1, RowsAtT: 184}},
		"Delete 2 raw entries, the last 3 days, and keep about 1,000 rows?": {
			Newest:  at + 3*86400*second,
			Logical: repair.Counts{RawEntries: 2, RowsAtT: 1000, Estimated: true}},
	} {
		if got := (CommandInfo{}).Question(
			&repair.Overview{Plan: &plan.Plan{ToTS: at}, Loss: &l}); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestRefusalHasAllFlags(t *testing.T) {
	r := CommandInfo{Accepted: map[string]bool{"certain-loss": true},
		Format: term.Format{Terminal: true}}
	ps := []problem.Problem{&problem.MissingReport{Store: 3}, &problem.MissingReport{Store: 10},
		&problem.Hole{Region: 1}, &problem.Hole{Region: 2}, &problem.CertainLoss{},
		&problem.UnknownSafePoint{}, &problem.MostRowsLost{}}
	reason, next := r.Refusal(problem.Describe(ps))
	has(t, reason, "missing-report, empty-region, unknown-safe-point, most-rows-lost;")
	has(t, next.String(), "if stores 3, 10 will never return",
		"--failed-stores 3,10 --pd PD-DIR --force=empty-region --force=most-rows-lost")

	// No flag settles this one, so flags for the others would be a false promise.
	_, next = r.Refusal(problem.Describe(append(ps, &problem.ClusterMix{})))
	has(t, next.String(), problem.Next(&problem.ClusterMix{}), "!--force")
	if reason, _ := r.Refusal(problem.Describe(ps[4:5])); reason != "" {
		t.Errorf("an accepted problem refuses: %s", reason)
	}
}

// A few seconds of inserts change TiDB's counters, and no table of the system.
func TestRewoundCountsOnlyUsersRows(t *testing.T) {
	l := &repair.RewindEffect{Newest: at + second, Logical: repair.Counts{Versions: 15, Rows: 9,
		Tables: []*rewrite.TableTally{{Name: "meta", Owner: loss.Schema, Versions: 9, Rows: 3},
			{Name: "bank.notes", ID: 112, Owner: loss.User, Versions: 6, Rows: 6,
				IndexEntries: 2}}}}
	has(t, describeRewound(&plan.Plan{ToTS: at}, l), "4 rows of your tables")
	tables := RewoundTables(&l.Logical)
	if tables[0].Name != "bank.notes" || tables[1].Name != loss.SchemaName {
		t.Errorf("%s, and then %s", tables[0].Name, tables[1].Name)
	}
}

func TestLongSavingNamesTheFlag(t *testing.T) {
	for takes, want := range map[time.Duration][]string{
		time.Minute:      {"will be saved in /rows", "!--deleted-rows none"},
		13 * time.Minute: {"will be saved in /rows", "13 min", "18GiB", "--deleted-rows none"},
	} {
		sum := disaster()
		sum.Plan.Problems = nil
		sum.DeletedRows = &deletedrows.FileStatus{File: "/rows",
			Estimate: deletedrows.Estimate{Bytes: 18 << 30, Takes: takes}}
		has(t, CommandInfo{}.Cluster(sum).String(), want...)
	}
}
