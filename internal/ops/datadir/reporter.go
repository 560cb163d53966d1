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
// cannot use a store at the same time as package cluster, which applies log entries in memory: the
// planner must see them as unapplied.
type reporter struct {
	job                    // the flags of the run, and the data directory
	s    *scan.Store       // nil: not open
	logs *collect.LogCache // may be nil
	// handsOn: the reader of rows gets the store when the reporter has closed it.
	handsOn bool
}

var askReport = rpc.NewOutput("read/report", rpc.Writes((*reporter).report))

// AskCloseReporter frees a store for other steps, also on another host.
var AskCloseReporter = rpc.New("read/close-report",
	func(r *reporter, _ context.Context, none rpc.Empty) (rpc.Empty, error) {
		return none, r.close()
	})

// report writes the report of the store to w. The store stays open for further calls.
func (r *reporter) report(ctx context.Context, o collect.Options, w io.Writer) error {
	if err := r.open(r.heldOptions()); err != nil {
		return err
	}
	o.Logs = r.logs
	return collect.Collect(ctx, r.s, w, o)
}

// heldOptions returns the options with which the reporter takes a store that check has opened.
func (r *reporter) heldOptions() scan.Options {
	o := r.tolerantOptions()
	o.Held = r.heldAt(r.Dir)
	return o
}

func (r *reporter) open(o scan.Options) (err error) {
	if r.s == nil {
		r.s, err = scan.Open(r.StoreFS(r.Dir), r.Dir, o)
	}
	return err
}

func (r *reporter) close() error {
	if r.s != nil {
		if r.handsOn {
			const isSound = true // as far as Store.Damage does not say otherwise
			r.heldAt(r.Dir).Hold(r.s, isSound, scan.Pass{})
		}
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
// rows will continue with the opened store. The argument is the number of stores on the control
// host, which share its memory.
var AskBeginSurvey = rpc.New("read/begin-survey",
	func(r *reporter, _ context.Context, localStores int) (isRunning bool, _ error) {
		o := r.tolerantOptions()
		if r.Name == r.Dir { // a far end has only its share of the memory anyway
			o.Memory /= int64(max(1, localStores))
		}
		o.Memo, r.logs, r.handsOn = new(scan.Memo), collect.NewLogCache(o.Memory), true
		r.local.Defer(func() error { return errors.Join(r.close(), r.heldAt(r.Dir).Release()) })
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
