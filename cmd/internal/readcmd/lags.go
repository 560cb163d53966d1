package readcmd

import (
	"cmp"
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend/choice"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// The commands that read rows name the ranges that check suspects of lagging. They get
// these ranges as check does: from a plan that keeps all commits.

// lagSurvey is the planner's answer.
type lagSurvey struct {
	lags, unproven *plan.Losses
	err            error // why the planner cannot tell
	// stores keep the logs that the survey has read. Close them after the rows are read.
	stores []rpc.Client
}

// surveyLags asks the planner. Call it before the stores are opened for reading, so that no store
// is in memory twice.
func (a *App) surveyLags(ctx context.Context, dirs []string) lagSurvey {
	places, err := a.reachSorted(dirs)
	if err != nil {
		return lagSurvey{err: err}
	}
	stores, localStores := a.AtAll(places), 0
	for _, p := range places {
		localStores += replicastate.Btoi(p.Session == nil)
	}
	defer datadir.AskCloseReporter.Try(ctx, stores, rpc.Empty{})
	running, err := datadir.AskBeginSurvey.All(ctx, stores, localStores, nil)
	if err != nil {
		return lagSurvey{err: err, stores: stores}
	}
	p, err := repair.Survey(datadir.ReportsOf(ctx, stores), nil,
		plan.Options{Running: slices.Contains(running, true), MayOutline: true})
	if err != nil {
		return lagSurvey{err: err, stores: stores}
	}
	return lagSurvey{lags: choice.SuspectedLags(p), unproven: choice.UnprovenRanges(p),
		stores: stores}
}

// openWithLags is cluster.Open with the result of a survey. A failed survey is no error, because
// the rows must be readable even if the stores allow no plan.
func (a *App) openWithLags(ctx context.Context, stores []rpc.Client, o cluster.Options,
	survey lagSurvey) (*cluster.Cluster, error) {
	o.Lags, o.Unproven = survey.lags, cmp.Or(survey.unproven, new(plan.Losses))
	c, err := cluster.Open(ctx, stores, o)
	if err == nil && survey.err != nil && c.Raw.Versioned() && lacksMajority(c) {
		a.Warn("cannot tell whether single regions lag: %s", errs.Reason(survey.err))
	}
	return c, err
}

// lacksMajority tells whether most voters of some region are on other stores than those of c.
func lacksMajority(c *cluster.Cluster) bool {
	given := map[uint64]bool{}
	for _, m := range c.Members {
		given[m.StoreID] = true
	}
	isMissing := func(p raftstate.Peer) bool { return !given[p.StoreID] }
	return slices.ContainsFunc(c.Members, func(m *cluster.Member) bool {
		return slices.ContainsFunc(m.Replicas,
			func(r cluster.Replica) bool { return replicastate.Quorum(&r.Region, isMissing) })
	})
}
