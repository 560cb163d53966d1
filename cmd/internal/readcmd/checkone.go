package readcmd

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file checks one store alone, on its host.

// checkArgs say how each store is checked.
type checkArgs struct {
	// Quick and Checksums select what is read. Joined: the result will be compared with those of
	// the other directories of the cluster.
	Quick, Checksums, Joined bool
	SafePoint                mvcc.TS
	Sums                     *scan.SumRule // nil: nobody compares the replicas
	// Release is the value of --for, and PD what prepareReleaseCheck has read for it.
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

// prepareReleaseCheck prepares --for, which asks whether another release of TiKV would start. It
// refuses a wrong release or configuration before any store is read. If pd names a directory, it
// fills o.PD from that member.
func (a *App) prepareReleaseCheck(o *checkArgs, dirs []string, pd string) error {
	config := a.Keys.Config
	if slices.ContainsFunc(dirs, func(dir string) bool { return transport.Parse(dir).Remote() }) {
		config = "" // it is on the hosts
	}
	if _, err := check.NewTarget(a.FS, o.Release, config, o.PD); err != nil {
		return err
	}
	if pd == "" {
		return nil
	}
	place := a.TryReach([]string{pd})[0]
	member, err := describe.AskPDMember(a.Root.Context(), a.At(place))
	if err != nil {
		return err
	}
	o.PD, err = check.ReadTargetPD(member)
	return err
}

// checkAnswer is the answer of one store to askCheck.
type checkAnswer struct {
	// result is set by checkStore. It does not travel between hosts: a remote store sends Packed,
	// from which Locate restores result.
	result *check.CheckResult
	Packed *check.Portable
	// Holes: the disk cannot read some sectors.
	Holes bool
}

// Locate implements rpc.Located.
func (c *checkAnswer) Locate(h rpc.Host) {
	if c.isPacked() {
		c.result = c.Packed.Unpack(h.Locate)
		c.result.Dir = h.String() // check goes there again, so the host must not choose it
	}
}

func (c *checkAnswer) isPacked() bool { return c.Packed != nil && c.Packed.Result != nil }

var askCheck = rpc.New("check", checkStore).Checked(
	func(_ checkArgs, c checkAnswer) bool { return c.isPacked() })

// checkStore checks one store alone. It runs on the host that has the directory.
func checkStore(a Job, ctx context.Context, args checkArgs) (c checkAnswer, err error) {
	a.badSectorClass = errs.ErrProblems
	o := check.CheckOptions{Quick: args.Quick, Checksums: args.Checksums, Joined: args.Joined,
		SafePoint: args.SafePoint, Open: a.ReadOptions(), Threads: a.Threads,
		Meter: new(scan.Meter)}
	if args.Checksums || slices.Contains(args.Running, a.Name) {
		o.Open = a.allowRunning(o.Open)
	}
	if args.Sums != nil {
		o.Open.Sums = &scan.Sums{Rule: *args.Sums}
	}
	cache := a.cacheOf(a.Dir)
	o.Open = cache.addTo(o.Open)
	if !args.Checksums && args.Release == "" { // later steps read the store again
		if a.Name == a.Dir { // a far end has only its share of the memory anyway
			o.Open.Memory /= int64(max(1, args.LocalStores))
		}
		cache.shared.Enable()
		cache.logs.Enable(o.Open.Memory)
		a.local.Defer(cache.shared.Close)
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
	defer term.Watch(fs, "check", o.Meter)()
	// A TiKV in a crash loop locks the store only until its next crash, so retry for a while.
	err = retryBetweenCrashes(ctx, args.MayRun, func() (err error) {
		c.result, err = check.Check(ctx, fs, a.Dir, o)
		return err
	})
	// TiKV has kept its lock, so it has not crashed this time. Read it as a running store.
	if args.MayRun && errors.Is(err, errs.ErrInUse) {
		o.Open = a.allowRunning(o.Open)
		c.result, err = check.Check(ctx, fs, a.Dir, o)
	}
	if err != nil {
		return c, err
	}
	c.result.Problems = a.withFailingDiskAdvice(c.result.Problems)
	c.Holes = len(a.rescue.Holes()) > 0
	// At a far end, Name is HOST:DIR. The result must then be packed for the control host.
	if a.Name != a.Dir {
		c.Packed = new(c.result.Pack())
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
