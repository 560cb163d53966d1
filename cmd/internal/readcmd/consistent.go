package readcmd

import (
	"context"
	"io"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// readT returns the request with the time at which a command reads rows. text is the value of --at.
//
// The value "consistent" is for surviving replicas that lag. If one region has the writes up to
// 12:00, and another only those up to 11:58, a read at 12:00 can show torn transactions. So the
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
		a.Say("the consistent time is %s; it leaves out %s", c.Time, recoverypoint.Price(c))
	}
	a.Say("transactions: %s", strings.Join(recoverypoint.Verdict(c), "; "))
	if c.Incomplete.Regions > 0 {
		r.known.Doubts = []export.Doubt{{Reason: export.NoConsistentTime,
			What: recoverypoint.Lost(c)}}
	}
	return r, nil
}

// reporter writes the reports of a store, from which the planner finds the consistent time. It
// opens the store itself. It cannot share the store with package cluster, which applies log entries
// in memory: the planner must see them as unapplied.
type reporter struct {
	Job                    // the flags of the run, and the data directory
	s    *scan.Store       // nil: not open
	logs *collect.LogCache // may be nil
}

// init gives each data directory a reporter, in the process that runs beside the data. That
// reporter answers askReport, and is closed together with the directory.
func init() {
	Attach(func(_ *App, l *rpc.Local) {
		j, _ := rpc.State[Job](l)
		r := &reporter{Job: j}
		l.Attach(r)
		l.Defer(r.close)
	})
}

var askReport = rpc.NewOutput("read/report", rpc.Writes((*reporter).report))

// askCloseReporter frees a store for other steps, also on another host.
var askCloseReporter = rpc.New("read/close-report",
	func(r *reporter, _ context.Context, none rpc.Empty) (rpc.Empty, error) {
		return none, r.close()
	})

// report writes the report of the store to w. The store stays open for further calls.
func (r *reporter) report(ctx context.Context, o collect.Options, w io.Writer) error {
	if err := r.open(r.tolerantOptions()); err != nil {
		return err
	}
	o.Logs = r.logs
	return collect.Collect(ctx, r.s, w, o)
}

func (r *reporter) open(o scan.Options) (err error) {
	if r.s == nil {
		r.s, err = scan.Open(r.FS, r.Dir, o)
	}
	return err
}

func (r *reporter) close() error {
	if r.s != nil {
		// Ignore the error: the command reports the damage of the store when it reads the rows.
		r.s.Close()
	}
	r.s = nil
	return nil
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
	return repair.FindConsistent(reportsOf(ctx, stores))
}

func reportsOf(ctx context.Context, stores []rpc.Client) repair.Reports {
	return func(o collect.Options, w io.Writer) error {
		_, err := askReport.All(ctx, stores, o, w)
		return err
	}
}

// OpenReports returns the source of the reports of some stores, on which TiKV may run.
func (a *App) OpenReports(ctx context.Context, dirs []string) (_ repair.Reports, closeAll func()) {
	stores := a.AtAll(a.TryReach(dirs))
	return reportsOf(ctx, stores), func() {
		askCloseReporter.Try(ctx, stores, rpc.Empty{})
		closeLocal(stores)
	}
}
