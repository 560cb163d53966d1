package readcmd

import (
	"cmp"
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend/choice"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// dump, diff, history and tables open the stores in the same way, and end with the verdict of
// package export on their output.

// rowRequest says which rows a command will read.
type rowRequest struct {
	// at is the time of the rows, or the end of the period that begins after since. since is 0 if
	// the command reads no period.
	since, at mvcc.TS
	// isNewest tells that no commit is after at, so that GC has deleted no row of that time.
	isNewest bool
	// findSpans limits the comparison of the replicas; nil: all keys. It also limits the locks that
	// are judged, unless the command follows transactions into other tables.
	findSpans           spanFinder
	followsTransactions bool
	// reverts tells that the output will change a running cluster. It must then not rely on rows
	// whose region records are lost, and needs the raft logs.
	reverts bool
	// known is what the command line has already told.
	known export.Known
}

// withRows opens the stores among dirs, compares their replicas, and calls do. PD adds its GC safe
// point.
func (a *App) withRows(ctx context.Context, dirs []string, r rowRequest,
	do func(export.Stores) error) error {
	dirs, pdDirs := a.splitReadDirs(dirs)
	places, err := a.reachSorted(dirs)
	if err != nil {
		return err
	}
	a.Track(places)
	mode := datadir.OpenMode{Strays: !r.reverts, NeedsLog: r.reverts, Judged: true}
	var findKeys func() []cluster.Span
	if r.findSpans != nil && !r.followsTransactions && !r.reverts {
		findKeys = func() (spans []cluster.Span) {
			// After an error, all keys count. The read itself then reports it.
			_ = a.withOpened(ctx, places, mode, func(stores []rpc.Client) (err error) {
				spans, err = findSpansToRead(ctx, stores, rowRequest{findSpans: r.findSpans})
				return err
			})
			return spans
		}
	}
	lags := a.surveyLags(ctx, places, findKeys)
	defer closeLocal(lags.stores)
	return a.withOpened(ctx, places, mode, func(stores []rpc.Client) (err error) {
		known := r.known
		if len(stores) > 1 {
			oddRecords, err := a.findSuspects(ctx, stores, r, &mode.Options, &known)
			if err != nil {
				return err
			}
			if oddRecords != nil { // the planner may have taken a wrong border for a lost quorum
				lags = a.surveyLags(ctx, places, nil, oddRecords...)
				defer closeLocal(lags.stores)
			}
		}
		c, err := a.openWithLags(ctx, stores, mode.Options, lags)
		if err != nil {
			return err
		}
		if r.since != 0 || r.at != mvcc.MaxTS {
			ofPD, err := a.findSafePoint(ctx, c, dirs, pdDirs)
			if err != nil {
				return err
			}
			known.SafePoint = known.SafePoint.And(ofPD)
		}
		return do(export.Stores{Cluster: c, Known: known})
	})
}

// splitReadDirs separates the directories of PD from those of the stores. Without any store, it
// leaves them together, so that opening them explains the mistake.
func (a *App) splitReadDirs(dirs []string) (stores, pdDirs []string) {
	if stores, pdDirs = a.splitPD(slices.Sorted(slices.Values(dirs))); len(stores) == 0 {
		return dirs, nil
	}
	return stores, pdDirs
}

// reportVerdict warns of each doubt, and returns an error if there is any.
func (a *App) reportVerdict(verdict export.Completeness) error {
	for _, line := range verdict.Lines() {
		a.Warn("%s", line)
	}
	return verdict.Err()
}

// The commands that read rows name the ranges that check suspects of lagging. They get
// these ranges as check does: from a plan that keeps all commits.

// lagSurvey is the planner's answer.
type lagSurvey struct {
	lags, unproven *plan.Losses
	unread         []cluster.Span // the keys that it has left out
	err            error          // why the planner cannot tell
	// stores stay open for the reader of rows. Close them after the rows are read.
	stores []rpc.Client
}

// surveyLags asks the planner. Call it before the stores are opened for reading, so that no store
// is in memory twice. findKeys is for repair.SurveyFor. known are differences between replicas.
func (a *App) surveyLags(ctx context.Context, places []term.Store, findKeys func() []cluster.Span,
	known ...plan.Difference) lagSurvey {
	stores, localStores := a.AtAll(places), 0
	for _, p := range places {
		localStores += replicastate.Btoi(p.Session == nil)
	}
	defer datadir.AskCloseReporter.Try(ctx, stores, rpc.Empty{})
	running, err := datadir.AskBeginSurvey.All(ctx, stores, localStores, nil)
	if err != nil {
		return lagSurvey{err: err, stores: stores}
	}
	p, unread, err := repair.SurveyFor(findKeys, datadir.ReportsOf(ctx, stores), nil,
		plan.Options{Running: slices.Contains(running, true), MayOutline: true,
			Examination: plan.Examination{Differences: known}})
	if err != nil {
		return lagSurvey{err: err, stores: stores}
	}
	return lagSurvey{lags: choice.SuspectedLags(p), unproven: choice.UnprovenRanges(p),
		unread: unread, stores: stores}
}

// openWithLags is cluster.Open with the result of a survey. A failed survey is no error, because
// the rows must be readable even if the stores allow no plan.
func (a *App) openWithLags(ctx context.Context, stores []rpc.Client, o cluster.Options,
	survey lagSurvey) (*cluster.Cluster, error) {
	o.Lags, o.Unproven = survey.lags, cmp.Or(survey.unproven, new(plan.Losses))
	o.Unread, o.AvoidDamaged = survey.unread, true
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
