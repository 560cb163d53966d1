package look

import (
	"context"
	"errors"
	"os"
	"runtime"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/cluster"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/compare"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/export"
	"github.com/tikv-repair/tikv-repair/internal/forensics"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/scan"
)

// openMode says how the stores of a cluster are opened.
type openMode struct {
	cluster.Options
	// Strays reads the rows whose region records are lost, too.
	Strays bool
	// These two decide what happens if a raft log cannot be read. By default, the command prints
	// its output without the log, and then fails. With NeedsLog, it fails at once. With
	// LogOptional, it does not fail.
	NeedsLog, LogOptional bool
	// Checked: check has read the stores and reported their problems, so opening prints nothing.
	Checked bool
	// Compared: all replicas are read before the best one is chosen. So a damaged block of data
	// does not fail the run by itself; reportIncomplete decides that.
	Compared bool
	// FindsLags is for a command that reads at a time. The planner first looks for lags.
	FindsLags bool `json:"-"`
}

// allRowsAt reads as much as the stores have at t. A read at mvcc.MaxTS promises no particular
// time, so it cannot lag.
func allRowsAt(t mvcc.TS) openMode { return openMode{Strays: true, FindsLags: t != mvcc.MaxTS} }

// askOpen makes a store answer the questions of the packages cluster, compare and forensics.
var askOpen = ask.New("read/open", func(j Job, _ context.Context, how openMode) (ask.None, error) {
	// The search for the consistent time may have left the store open.
	if before, ok := ask.State[*reporter](j.local); ok {
		_ = before.close()
	}
	s, done, err := j.openAs(j.Dir, how)
	if err != nil {
		return ask.None{}, err
	}
	j.local.Defer(func() error { done(); return nil })
	compare.Attach(j.local, s, j.threads())
	forensics.Attach(j.local, s)
	return ask.None{}, nil
})

func (a *App) threads() int {
	if a.Threads > 0 {
		return a.Threads
	}
	return runtime.GOMAXPROCS(0)
}

// reachSorted is Reach for the stores of one cluster. It sorts dirs, so that no message depends on
// their order.
func (a *App) reachSorted(dirs []string) ([]console.Store, error) {
	if err := a.OneStore(dirs); err != nil {
		return nil, err
	}
	slices.Sort(dirs)
	return a.Reach(dirs)
}

// withCluster opens the stores of one cluster, on this machine or on others, and calls do.
func (a *App) withCluster(ctx context.Context, dirs []string, how openMode,
	do func(*cluster.Cluster) error) error {
	lags := a.surveyLags(ctx, dirs, how)
	defer lags.close()
	return a.withStores(ctx, dirs, how, func(stores []ask.Store) error {
		c, err := a.openWithLags(ctx, stores, how.Options, lags)
		if err != nil {
			return err
		}
		return do(c)
	})
}

// WithoutLinks drops each further path of a directory, such as a link beside its target. The
// planner would take the two paths for copies of one store.
func (a *App) WithoutLinks(dirs []string) (distinct []string) {
	for _, dir := range dirs {
		same := slices.IndexFunc(distinct, func(other string) bool {
			return other != dir && base.SameDir(a.Disk(), other, dir)
		})
		if same < 0 {
			distinct = append(distinct, dir)
		} else {
			a.Say("%s and %s are the same directory, so it is read once", distinct[same], dir)
		}
	}
	return distinct
}

// withStores is withCluster for a caller that opens the cluster itself.
func (a *App) withStores(ctx context.Context, dirs []string, how openMode,
	do func([]ask.Store) error) error {
	places, err := a.reachSorted(dirs)
	if err != nil {
		return err
	}
	a.Track(places)
	return a.withOpened(ctx, places, how, do)
}

// Consult opens some stores for the questions of package cluster, and calls do.
func (a *App) Consult(ctx context.Context, places []console.Store,
	do func([]ask.Store) error) error {
	return a.withOpened(ctx, places, openMode{NeedsLog: true}, do)
}

func (a *App) withOpened(ctx context.Context, places []console.Store, how openMode,
	do func([]ask.Store) error) error {
	stores := a.AtAll(places)
	defer closeLocal(stores)
	if _, err := askOpen.All(ctx, stores, how, nil); err != nil {
		return err
	}
	return do(stores)
}

// openAs opens one store of a cluster, and returns the function that closes it.
func (a *App) openAs(dir string, how openMode) (s *scan.Store, done func(), err error) {
	if how.Checked {
		// Reuse the results of check's own pass over the store, such as the sums of its replicas.
		o := a.cacheOf(dir).addTo(a.tolerantOptions())
		if rule := o.Pass.Rule; rule != nil {
			o.Sums = &scan.Sums{Rule: *rule}
		}
		s, err = scan.Open(a.StoreFS(dir), dir, o)
		return s, func() { s.Close() }, err
	}
	if how.Compared {
		// Known damage does not fail the run. Unreadable rows count as known, because another
		// replica may have them. Unreadable keys of the raft column family, which has the region
		// records, do not.
		a.Known = func(p problem.Problem) bool {
			keys, ok := p.(*problem.UnreadableKeys)
			return ok && keys.CF != scan.CFRaft
		}
	}
	s, err = a.openWithLog(dir, how)
	return s, func() { a.closeStore(s) }, err
}

// openWithLog opens a store with its raft log, which has the newest writes. If that fails at a
// damaged or missing file, it tries again without the log, unless mode.NeedsLog is set. All applied
// rows can still be read then.
func (a *App) openWithLog(dir string, mode openMode) (*scan.Store, error) {
	o := a.tolerantOptions()
	o.Strays, o.Shared = mode.Strays, &a.cacheOf(dir).shared // see askBeginSurvey
	s, err := a.OpenStore(dir, o)
	damagedOrMissing := errors.Is(err, base.ErrCorrupt) || errors.Is(err, os.ErrNotExist)
	if mode.NeedsLog || !damagedOrMissing {
		return s, err
	}
	o.NoRaft, o.Overrides.NoRaft = true, true
	if s, err = a.OpenStore(dir, o); err != nil {
		return nil, err
	}
	next := advice.Say("`check %D`", dir)
	if s.Layout.NoRaft {
		next = advice.Say("if the raft directory still exists, mount it; " +
			"or specify it with `--raft-dir`")
	} else {
		a.Warn("%s: the raft log cannot be read: the newest writes may be missing", dir)
	}
	if !mode.LogOptional {
		a.FailWith(&base.Error{Class: base.ErrCorrupt, Op: "read the raft log", Path: dir,
			Reason: "the newest writes may be missing", Advice: next})
	}
	return s, nil
}

// settleTime is how long after a commit all of its rows are surely on a replica that keeps up.
const settleTime = 10 * time.Second

// failAtEndIfTooRecent makes the run fail at its end, if a running store was read less than
// settleTime after t. Rows of t may not have reached that store yet.
func (a *App) failAtEndIfTooRecent(c *cluster.Cluster, t mvcc.TS) {
	for _, m := range c.Members {
		// AsOf is the time at which a running store was read; it is zero for a stopped store. MaxTS
		// asks for the newest rows, and promises no particular time.
		if m.AsOf.IsZero() || t == mvcc.MaxTS || m.AsOf.Sub(t.Time()) >= settleTime {
			continue
		}
		a.FailWith(&base.Error{Class: base.ErrProblems, Op: "read the running store", Path: m.Dir(),
			Reason: "rows may be missing: not all replicas had reached " + t.RFC3339(),
			Advice: advice.Say("run the command again after %s, or choose an earlier time",
				t.Time().Add(settleTime).Format(time.RFC3339))})
	}
}

// checkNoHiddenRows returns an error if damage that was met so far may hide rows.
func checkNoHiddenRows(ctx context.Context, c *cluster.Cluster) error {
	d, err := c.Damage(ctx)
	if err != nil {
		return err
	}
	return d.HidesRows.Unpack()
}

// reportIncomplete warns of each flaw of the output. It returns an error if a range has no replica,
// or if its replica is known to be incomplete or unreliable.
//
// Unreached is a weaker flaw: the replica is suspected of lagging at the time of the output. That
// is an error only if exact is true, which says that the output claims to have all rows of that
// time.
func (a *App) reportIncomplete(incomplete export.Incomplete, exact bool) error {
	for _, line := range incomplete.Lines() {
		a.Warn("%s", line)
	}
	err := &base.Error{Class: base.ErrCorrupt, Op: "read the rows"}
	switch {
	case incomplete.Has(cluster.Absent, cluster.Gaps, cluster.Stray, cluster.Unreadable,
		cluster.Lagging,
		cluster.Destroyed):
		err.Reason = "the output is incomplete: see the warnings"
		err.Advice = advice.Words(moreStores)
	case exact && incomplete.Has(cluster.Unreached):
		err.Reason = "the last writes before " + incomplete.T.RFC3339() + " may be missing"
		err.Advice = advice.Words(moreStores + ", or choose an earlier time")
	default:
		return nil
	}
	return err
}

const moreStores = "pass the directories of more stores, if there are any"

// warnOfRawKeys says that raw data of API V1 beside transactional data is not printed.
func (a *App) warnOfRawKeys(c *cluster.Cluster) {
	var most uint64
	for _, m := range c.Members {
		most = max(most, m.BareKeys)
	}
	if most > 0 {
		a.Warn("the default column family also holds keys that are not transactional (%d seen in "+
			"the logs and at table borders): raw data of API V1 beside transactional data is not "+
			"printed", most)
	}
}
