// Package agent is the half of a repair that runs beside the data. It opens one store, answers the
// questions of the driver, and writes and verifies the store's part of the plan. It decides nothing
// that concerns another store.
//
// The driver asks in this order:
//
//	earlier.go  is there an earlier run of the same command?
//	open.go     open the store, give it lost records back, look for damage
//	report.go   report to the planner, and answer its questions
//	prepare.go  plan the store's part, for the loss check and the preview
//	write.go    fence, write, verify, release
//
// An error says in which state it leaves the store. result.go has the result of every repair,
// forecast.go its expected time, and recorded.go the form of answers in files.
package agent

import (
	"cmp"
	"context"
	"time"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Host has the file system and the settings of the machine on which a store lies.
type Host struct {
	FS   fsys.FS
	Scan scan.Options
	// Running lets a witness, or the store of a dry run, open while TiKV runs on it; may be nil.
	Running *scan.Running
	// Threads is shared by the stores that work side by side, unless Job.Threads is set.
	Threads int
}

// Attach makes a directory answer the questions of this package. It opens nothing.
func Attach(at *rpc.Local, h Host) {
	a := &agent{local: at, host: h, writer: writer{fs: h.FS, dir: at.Dir(), options: &Options{}}}
	at.Attach(a)
	at.Attach(&a.writer)
	at.Defer(func() error { a.closeStore(); return nil })
}

// agent is the state that one store keeps between the questions of the driver.
type agent struct {
	writer
	local *rpc.Local
	host  Host
	// memo keeps facts that Open has read, so that a second Open need not read them again.
	memo scan.Memo
	// job is the running command. FindEarlier and Open set it, through startJob.
	job Job
	// opened and logs are set by Open, plan by TakePlan, and change by Prepare. closeStore sets
	// them back to nil.
	opened *openedStore
	logs   *collect.LogCache
	plan   *plan.Plan
	change *storeChange
}

// Job is the command for which a store works.
type Job struct {
	Command string
	// Typed are the flags that the undo files keep, so that status can print the command again.
	Typed   []hint.Flag
	Version string // of the tool
	DryRun  bool
	MayRun  bool // only with DryRun: TiKV may run on the store
	Now     time.Time
	// Threads is 0 if the store takes its share of Host.Threads: AtOnce stores of the host work
	// side by side.
	Threads, AtOnce int
	Memory          int64 // the store's share of its host; 0: no limit
	Alone           bool  // the command names no other store
	Reading         Reading
	// Rewinds: the command has a T, or looks for one. With Quick, it does not read the values at T.
	Rewinds, Quick bool
	T              mvcc.TS  // 0: there is none, or it is not found yet
	Failed         []uint64 // the lost stores
	// KnowsSafePoint lets a quick rewind skip the comparison of most regions.
	KnowsSafePoint bool
	// Sums is the rule by which the pass over all rows checksums the replicas; nil: it does not.
	Sums *scan.SumRule
	// RaftLost: a raft directory that is missing is lost for good.
	RaftLost bool
	// StoreID and ClusterID are for a store that has lost its identity; 0: unknown.
	StoreID, ClusterID uint64
	// Mend is set for the one store that a mend may write, and OnlyAnswers for its other stores.
	// The other stores ignore StoreID, ClusterID and the flags that name directories.
	Mend        *plan.Mend
	OnlyAnswers bool
}

// Reading says what a store does about damage.
type Reading int

const (
	// ReadAll looks for damage in all files, and heals it.
	ReadAll Reading = iota
	// ReadQuick is ReadAll if opening the store shows damage. Otherwise it looks for none.
	ReadQuick
	// ReadStrict looks for no damage, and fails if it meets any.
	ReadStrict
)

// Options are the settings of a command that a store needs to plan and write its change.
type Options struct {
	Command string
	// Typed are the flags that the undo files keep, so that status can print the command again.
	Typed   []hint.Flag
	Version string          // of the tool
	Force   map[string]bool // accepted problems
	DryRun  bool
	// Now is the start of the repair. If the run continues an earlier one, it is the earlier start.
	Now time.Time
	// Say tells the operator which step begins.
	Say func(format string, args ...any)
	// StayFenced: the operator repairs the stores one by one, and release removes the fence.
	StayFenced bool

	// shownStart is the start of this run as the result shows it; tests fix that time. realStart is
	// the same moment by the real clock, for durations.
	shownStart time.Time
	realStart  time.Time
}

// startClock notes when this run has started. elapsed is the time that has passed since.
func (o *Options) startClock(shownStart time.Time, elapsed time.Duration) {
	o.shownStart, o.realStart = shownStart, time.Now().Add(-elapsed)
}

// startJob forgets an earlier job, and returns the options with which this one opens the store.
func (a *agent) startJob(ctx context.Context, j Job) scan.Options {
	j.Threads = cmp.Or(j.Threads, max(1, a.host.Threads/max(1, j.AtOnce)))
	a.job, a.options = j,
		&Options{Command: j.Command, Version: j.Version, DryRun: j.DryRun, Now: j.Now,
			Typed: j.Typed, Say: rpc.SayOf(ctx)}
	so := a.host.Scan
	so.Mode, so.Memory, so.Threads = fsys.LockToWrite(j.DryRun), j.Memory, j.Threads
	so.Overrides.RaftLost = so.Overrides.RaftLost || j.RaftLost
	so.StoreID, so.ClusterID = j.StoreID, j.ClusterID
	if j.DryRun && j.MayRun {
		so.Running = a.host.Running
	}
	if j.OnlyAnswers {
		so.Mode, so.StoreID, so.ClusterID = fsys.LockShared, 0, 0
		so.Overrides = engine.Overrides{Warn: so.Overrides.Warn, WorkDir: so.Overrides.WorkDir}
	}
	so.Stop = func() error { return context.Cause(ctx) }
	return so
}
