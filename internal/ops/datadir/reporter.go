package datadir

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// reporter writes the reports of a store, from which the planner finds the consistent time. It
// opens the store itself. It cannot share the store with package cluster, which applies log entries
// in memory: the planner must see them as unapplied.
type reporter struct {
	job                    // the flags of the run, and the data directory
	s    *scan.Store       // nil: not open
	logs *collect.LogCache // may be nil
}

var askReport = rpc.NewOutput("read/report", rpc.Writes((*reporter).report))

// AskCloseReporter frees a store for other steps, also on another host.
var AskCloseReporter = rpc.New("read/close-report",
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

func ReportsOf(ctx context.Context, stores []rpc.Client) repair.Reports {
	return func(o collect.Options, w io.Writer) error {
		_, err := askReport.All(ctx, stores, o, w)
		return err
	}
}

// AskBeginSurvey opens the store of a reporter, and tells whether TiKV runs on it. The reader of
// rows will share what the opening has read. The argument is the number of stores on the control
// host, which share its memory.
var AskBeginSurvey = rpc.New("read/begin-survey",
	func(r *reporter, _ context.Context, localStores int) (isRunning bool, _ error) {
		o, cache := r.tolerantOptions(), r.cacheOf(r.Dir)
		if r.Name == r.Dir { // a far end has only its share of the memory anyway
			o.Memory /= int64(max(1, localStores))
		}
		cache.shared.Enable()
		r.local.Defer(func() error { return errors.Join(r.close(), cache.shared.Close()) })
		cache.logs.Enable(o.Memory)
		o.Shared, r.logs = &cache.shared, &cache.logs
		err := r.open(o)
		return err == nil && !r.s.AsOf.IsZero(), err
	})

// AskRewoundBefore finds an earlier rewind that has deleted the commits of a time.
var AskRewoundBefore = rpc.New("read/rewound-before",
	func(r *reporter, _ context.Context, t mvcc.TS) (*problem.RewoundBefore, error) {
		if err := r.open(r.tolerantOptions()); err != nil {
			return nil, err
		}
		return agent.RewoundBefore(r.s, t)
	})

// AskMap runs writeMap on the host of a data directory, and streams its output back.
var AskMap = rpc.NewOutput("map", rpc.Writes(job.writeMap))

// writeMap writes what collect reports of a store, and nothing for a file or for PD.
func (j job) writeMap(ctx context.Context, now time.Time, out io.Writer) (err error) {
	if st, err := j.FS.Stat(j.Dir); err != nil || !st.IsDir() || describe.IsPD(j.FS, j.Dir) {
		return nil
	}
	o := j.ScanOptions()
	o.NoRegions = true // read the regions one by one, instead of keeping all in memory
	s, err := scan.Open(j.FS, j.Dir, o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	return collect.Collect(ctx, s, out, collect.Options{Now: now, Tool: j.Version})
}
