package readcmd

import (
	"context"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// readT returns the request with the time at which a command reads rows. text is the value of --at.
//
// The value "consistent" is for surviving replicas that lag. If one region has the writes up to
// 12:00, and another only those up to 11:58, a read at 12:00 can show partial transactions. So the
// planner finds the newest time at which no replica in dirs shows a lag, and readT explains that
// choice. If some regions lack data even then, the request has that as a doubt.
func (a *App) readT(ctx context.Context, text string, dirs []string) (r rowRequest, err error) {
	if text != term.Consistent {
		r.at, err = ParseT("at", text)
		return r, err
	}
	stores, _ := a.splitReadDirs(dirs)
	c, err := a.findConsistent(ctx, stores)
	if err != nil {
		return r, err
	}
	// c.TS is 0 if no commit is later than the consistent time. c.At is then the newest commit.
	r.at, r.isNewest = c.At(), c.TS == 0
	if c.TS == 0 {
		a.Say("no replica lags: the consistent time is that of the newest commit")
	} else {
		a.Say("the consistent time is %s; it leaves out %s", c.Time, recoverypoint.DescribeLoss(c))
	}
	a.Say("transactions: %s", strings.Join(recoverypoint.Verdict(c), "; "))
	if c.Incomplete.Regions > 0 {
		r.known.Doubts = []export.Doubt{{Reason: export.NoConsistentTime,
			What: recoverypoint.Lost(c)}}
	}
	return r, nil
}

// findConsistent lets the planner find the consistent time of the stores in dirs.
func (a *App) findConsistent(ctx context.Context, dirs []string) (*report.Consistency, error) {
	dirs = a.WithoutLinks(dirs)
	places, err := a.reachSorted(dirs)
	if err != nil {
		return nil, err
	}
	stores := a.AtAll(places)
	defer closeLocal(stores)
	return repair.FindConsistent(datadir.ReportsOf(ctx, stores))
}

// OpenReports returns the source of the reports of some stores, on which TiKV may run.
func (a *App) OpenReports(ctx context.Context, dirs []string) (_ repair.Reports, closeAll func()) {
	stores := a.AtAll(a.TryReach(dirs))
	return datadir.ReportsOf(ctx, stores), func() {
		datadir.AskCloseReporter.Try(ctx, stores, rpc.Empty{})
		closeLocal(stores)
	}
}

// FindEarlierRewinds returns a problem for each store on which an earlier rewind has deleted the
// commits at t. TiKV may run. It skips a store that fails to answer.
func (a *App) FindEarlierRewinds(ctx context.Context, dirs []string, t mvcc.TS) []problem.Record {
	stores := a.AtAll(a.TryReach(dirs))
	defer closeLocal(stores)
	defer datadir.AskCloseReporter.Try(ctx, stores, rpc.Empty{})
	var found []problem.Problem
	for i, o := range datadir.AskRewoundBefore.Try(ctx, stores, t) {
		if o.Err == nil && o.Answer != nil {
			o.Answer.Dir = stores[i].Dir()
			found = append(found, o.Answer)
		}
	}
	return problem.Describe(found)
}
