package datadir

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/inspect/compare"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// CheckArgs say how each store is checked.
type CheckArgs struct {
	// Quick and Checksums select what is read. Joined: the result will be compared with those of
	// the other directories of the cluster.
	Quick, Checksums, Joined bool
	OnlySizes                bool
	SafePoint                mvcc.TS
	Sums                     *scan.SumRule // nil: nobody compares the replicas
	// Release is the value of --for, and PD what the control host has read for it.
	Release string
	PD      check.TargetPD
	// Installed has what a deployment starts on each store, by its directory.
	Installed map[string]deploy.Installation
	// MayRun: TiKV may run on a store. Running are the directories on which it is known to run.
	MayRun  bool
	Running []string
	// LocalStores counts the stores of the control host, which share its memory.
	LocalStores int
}

// CheckAnswer is the answer of one store to AskCheck.
type CheckAnswer struct {
	// Result is set by checkStore. It does not travel between hosts: a remote store sends Packed,
	// from which Locate restores Result.
	Result *check.CheckResult `json:"-"`
	Packed *check.Portable
	// Holes: the disk cannot read some sectors.
	Holes bool
}

// Locate implements rpc.Located.
func (c *CheckAnswer) Locate(h rpc.Host) {
	if c.isPacked() {
		c.Result = c.Packed.Unpack(h.Locate)
		c.Result.Dir = h.String() // check goes there again, so the host must not choose it
	}
}

func (c *CheckAnswer) isPacked() bool { return c.Packed != nil && c.Packed.Result != nil }

var AskCheck = rpc.New("check", checkStore).Checked(
	func(_ CheckArgs, c CheckAnswer) bool { return c.isPacked() })

// checkStore checks one store alone. It runs on the host that has the directory.
func checkStore(a job, ctx context.Context, args CheckArgs) (c CheckAnswer, err error) {
	a.BadSectorClass = errs.ErrProblems
	o := check.CheckOptions{Quick: args.Quick, OnlySizes: args.OnlySizes,
		Checksums: args.Checksums, Joined: args.Joined,
		SafePoint: args.SafePoint, Open: a.readOptions(), Threads: a.Threads,
		Meter: new(scan.Meter)}
	if args.Checksums || slices.Contains(args.Running, a.Name) {
		o.Open = a.allowRunning(o.Open)
	}
	if args.Sums != nil {
		o.Open.Sums = &scan.Sums{Rule: *args.Sums}
	}
	if !args.Checksums && args.Release == "" { // later steps continue with the opened store
		if a.Name == a.Dir { // a far end has only its share of the memory anyway
			o.Open.Memory /= int64(max(1, args.LocalStores))
		}
		o.Open.Held, o.Open.Memo = a.heldAt(a.Dir), new(scan.Memo)
		a.local.Defer(o.Open.Held.Release)
	}
	if args.Release != "" {
		if o.For, err = check.NewTarget(a.FS, args.Release, a.Keys.Config, args.PD); err != nil {
			return c, err
		}
	}
	deployed, isDeployed := args.Installed[a.Name]
	o.Installed = check.Installed{Release: deployed.Release, ConfigPath: deployed.ConfigPath,
		Config: deployed.Config, IsDeployed: isDeployed}
	if a.Keys.Config != "" {
		o.Installed.ConfigPath, o.Installed.Config = a.Keys.Config, ""
	}
	fs := a.StoreFS(a.Dir)
	defer progress.Watch(fs, "check", o.Meter).End()
	// A TiKV in a crash loop locks the store only until its next crash, so retry for a while.
	err = retryBetweenCrashes(ctx, args.MayRun, func() (err error) {
		c.Result, err = check.Check(ctx, fs, a.Dir, o)
		return err
	})
	// TiKV has kept its lock, so it has not crashed this time. Read it as a running store.
	if args.MayRun && errors.Is(err, errs.ErrInUse) {
		o.Open = a.allowRunning(o.Open)
		c.Result, err = check.Check(ctx, fs, a.Dir, o)
	}
	if err != nil {
		return c, err
	}
	c.Result.Problems = a.withFailingDiskAdvice(c.Result.Problems)
	c.Holes = len(a.Rescue.Holes()) > 0
	// At a far end, Name is HOST:DIR. The result must then be packed for the control host.
	if a.Name != a.Dir {
		c.Packed = new(c.Result.Pack())
	}
	return c, nil
}

// retryBetweenCrashes calls read. If a supervisor restarts TiKV, each start holds the lock of the
// store until it crashes. So read is then repeated for a while, as long as it finds the store in
// use.
func retryBetweenCrashes(ctx context.Context, restarts bool, read func() error) error {
	const pause, attempts = 500 * time.Millisecond, 40
	err := read()
	for i := 1; restarts && i < attempts; i++ {
		if !errors.Is(err, errs.ErrInUse) || errors.Is(err, errs.ErrOtherRun) {
			break
		}
		if err := progress.Sleep(ctx, pause); err != nil {
			return err
		}
		err = read()
	}
	return err
}

// AskCompare lets a store that AskCheck has left open answer the questions of package compare,
// until AskCloseReporter. The argument is CheckArgs.Sums. It prints no damage: check has done so.
var AskCompare = rpc.New("check/compare",
	func(r *reporter, _ context.Context, rule *scan.SumRule) (none rpc.Empty, _ error) {
		o := r.heldOptions()
		if rule != nil {
			o.Sums = &scan.Sums{Rule: *rule}
		}
		err := r.open(o)
		if err == nil {
			compare.Attach(r.local, r.s, r.Threads)
		}
		return none, err
	})

// AskEndCheck closes and unlocks the store that AskCheck has left open.
var AskEndCheck = rpc.New("check/close",
	func(j job, _ context.Context, none rpc.Empty) (rpc.Empty, error) {
		return none, j.heldAt(j.Dir).Release()
	})

// AskLoad tells how much a check of all data has to read.
var AskLoad = rpc.New("check/load", func(j job, _ context.Context, _ rpc.Empty) (agent.Load,
	error) {
	return agent.Load{All: scan.ListedBytes(j.FS, j.Dir), Threads: j.Threads}, nil
})

// AskIsPD tells whether the directory belongs to PD.
var AskIsPD = rpc.New("is-pd", func(j job, _ context.Context, _ rpc.Empty) (bool, error) {
	return describe.IsPD(j.FS, j.Dir), nil
})

// AskDisksOfPD works while PD runs, too.
var AskDisksOfPD = rpc.New("pd/disks",
	func(j job, _ context.Context, _ rpc.Empty) ([]check.Disk, error) {
		disks := check.FindDisksOfPD(j.FS, j.Dir)
		for i := range disks {
			disks[i].Dir = j.Locate(disks[i].Dir)
		}
		return disks, nil
	})
