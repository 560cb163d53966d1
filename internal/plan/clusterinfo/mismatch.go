package clusterinfo

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// A plan needs reports that belong together: of one cluster, one for each store, and made for the
// same T. This file checks that.

// storeReports has the first line of each report, by store id.
type storeReports map[uint64]*report.StoreReport

const noStore = 0

// findMismatches returns why the reports do not belong together, so that there can be no plan.
func findMismatches(in report.Input, opt plan.Options) (out []problem.Problem) {
	if len(in.Stores) == 0 {
		return []problem.Problem{mismatch(noStore, "there is no report of a store")}
	}
	first, stores := in.Stores[0], storeReports{}
	for _, s := range in.Stores {
		if p := storeMismatch(s, first, stores[s.StoreID], opt); p != nil {
			out = append(out, p)
		}
		stores[s.StoreID] = s
	}
	for _, p := range in.PD {
		out = append(out, stores.pdMismatches(p, first)...)
	}
	out = append(out, stores.peerMismatches(in.Peers)...)
	return append(out, stores.answerMismatches(in.Answers)...)
}

// storeMismatch returns why the plan cannot use the report s; nil if it can. The first report sets
// the cluster id. duplicate is an earlier report of the same store, or nil.
func storeMismatch(s, first, duplicate *report.StoreReport, opt plan.Options) problem.Problem {
	// The T of a report decides which locks it has. A report without a T is enough only if it,
	// or the plan, is for --to-ts consistent.
	servesAnyT := s.ToTS == 0 && (opt.Consistent || s.Consistent)
	switch {
	case s.ClusterID != first.ClusterID:
		return otherCluster(s.StoreID, "it belongs to cluster %d, store %d belongs to cluster %d",
			s.ClusterID, first.StoreID, first.ClusterID)
	case s.StoreID == 0:
		return mismatch(noStore, "a report has no store id")
	case duplicate != nil:
		return mismatch(s.StoreID, "%s", describeDuplicate(duplicate, s))
	case slices.Contains(opt.FailedStores, s.StoreID):
		return mismatch(s.StoreID,
			"--failed-stores names this store as lost, but its data directory or report was "+
				"specified: leave out one of the two")
	case slices.Contains(opt.TiFlashStores, s.StoreID):
		return mismatch(s.StoreID, "the store is named as TiFlash, but there is a report of a "+
			"TiKV store with this id")
	case s.Engine != report.EngineV1 && !opt.OnlyLists:
		return &problem.Unsupported{Store: s.StoreID, Feature: "engine " + s.Engine,
			Reason:  "a plan cannot change a store of partitioned-raft-kv",
			Instead: problem.NextStep(problem.OnlineRecovery)}
	case opt.Consistent && !s.HasActivity():
		return mismatch(s.StoreID,
			"an older version made its report, which is not enough for --to-ts "+
				"consistent: run collect again")
	case opt.Mend == nil && s.ToTS != opt.ToTS && !servesAnyT:
		return mismatch(s.StoreID,
			"its report was made for T %s, but the plan is for %s: run collect "+
				"again with the same --to-ts", tsText(s.ToTS), tsText(opt.ToTS))
	}
	return nil
}

func (stores storeReports) pdMismatches(p *report.PDReport,
	first *report.StoreReport) (out []problem.Problem) {
	for _, id := range pdstate.TiFlashIDs(p.Stores) {
		if s := stores[id]; s != nil && s.ClusterID == p.ClusterID {
			out = append(out, &problem.TiFlashStore{Store: id, Dir: s.DataDir})
		}
	}
	if p.ClusterID == first.ClusterID {
		return out
	}
	if p.Left != nil && p.Left.New {
		return append(out, &problem.PDNew{Dir: p.DataDir, ClusterID: first.ClusterID})
	}
	return append(out, otherCluster(first.StoreID,
		"it belongs to cluster %d, PD belongs to cluster %d", first.ClusterID, p.ClusterID))
}

func (stores storeReports) peerMismatches(peers []*report.PeerReport) (out []problem.Problem) {
	for _, p := range peers {
		if stores[p.StoreID] == nil {
			out = append(out, mismatch(p.StoreID,
				"region %d is reported without the first line of the store's report",
				p.RegionID))
			break
		}
		if p.RegionID != p.Region.ID {
			out = append(out, mismatch(p.StoreID,
				"the record of region %d holds the descriptor of region %d",
				p.RegionID, p.Region.ID))
		}
	}
	return out
}

func (stores storeReports) answerMismatches(answers []*report.Answer) (out []problem.Problem) {
	for _, a := range answers {
		// If a store has changed since its answer, the answer is no longer valid.
		if s := stores[a.StoreID]; s == nil || s.Fingerprint != a.Fingerprint {
			out = append(out, mismatch(a.StoreID,
				"the store has changed between its report and its answer: run "+
					"collect again, then collect --answer"))
		}
	}
	return out
}

func mismatch(store uint64, format string, args ...any) problem.Problem {
	return &problem.ReportMismatch{Store: store, Reason: fmt.Sprintf(format, args...)}
}

func otherCluster(store uint64, format string, args ...any) problem.Problem {
	return &problem.ReportMismatch{Store: store, OtherCluster: true,
		Reason: fmt.Sprintf(format, args...)}
}

// describeDuplicate says that two reports are of the same store, and which one is newer.
func describeDuplicate(a, b *report.StoreReport) string {
	if a.DataDir == "" || a.DataDir == b.DataDir {
		return "there are two reports of this store"
	}
	if a.NewestCommit < b.NewestCommit {
		a, b = b, a
	}
	what := fmt.Sprintf("%s and %s are two copies of this store", a.DataDir, b.DataDir)
	if a.NewestCommit == b.NewestCommit {
		return what
	}
	return fmt.Sprintf("%s: the first one has writes until %s, the second one until %s", what,
		a.NewestTime, b.NewestTime)
}

func tsText(ts mvcc.TS) string {
	if ts == 0 {
		return "none"
	}
	return ts.String()
}
