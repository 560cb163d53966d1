package readcmd

import (
	"context"
	"errors"
	"os"
	"runtime"
	"slices"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/inspect/compare"
	"github.com/tikv-repair/tikv-repair/internal/inspect/explain"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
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
	// Judged: export.Completeness decides whether damage or a lost raft log fails the run.
	Judged bool
}

// askOpen makes a store answer the questions of the packages cluster, compare and forensics.
var askOpen = rpc.New("read/open", func(j Job, _ context.Context, how openMode) (rpc.Empty, error) {
	// The search for the consistent time may have left the store open.
	if before, ok := rpc.State[*reporter](j.local); ok {
		_ = before.close()
	}
	s, done, err := j.openAs(j.Dir, how)
	if err != nil {
		return rpc.Empty{}, err
	}
	j.local.Defer(func() error { done(); return nil })
	compare.Attach(j.local, s, j.threads())
	explain.Attach(j.local, s)
	return rpc.Empty{}, nil
})

func (a *App) threads() int {
	if a.Threads > 0 {
		return a.Threads
	}
	return runtime.GOMAXPROCS(0)
}

// reachSorted is Reach for the stores of one cluster. It sorts dirs, so that no message depends on
// their order.
func (a *App) reachSorted(dirs []string) ([]term.Store, error) {
	if err := a.OneStore(dirs); err != nil {
		return nil, err
	}
	slices.Sort(dirs)
	return a.Reach(dirs)
}

// withCluster opens the stores of one cluster, on this machine or on others, and calls do.
func (a *App) withCluster(ctx context.Context, dirs []string, how openMode,
	do func(*cluster.Cluster) error) error {
	return a.withStores(ctx, dirs, how, func(stores []rpc.Client) error {
		c, err := cluster.Open(ctx, stores, how.Options)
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
			return other != dir && fsys.SameDir(a.Disk(), other, dir)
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
	do func([]rpc.Client) error) error {
	places, err := a.reachSorted(dirs)
	if err != nil {
		return err
	}
	a.Track(places)
	return a.withOpened(ctx, places, how, do)
}

// Consult opens some stores for the questions of package cluster, and calls do.
func (a *App) Consult(ctx context.Context, places []term.Store,
	do func([]rpc.Client) error) error {
	return a.withOpened(ctx, places, openMode{NeedsLog: true}, do)
}

func (a *App) withOpened(ctx context.Context, places []term.Store, how openMode,
	do func([]rpc.Client) error) error {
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
	a.isJudged = how.Judged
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
	damagedOrMissing := errors.Is(err, errs.ErrCorrupt) || errors.Is(err, os.ErrNotExist)
	if mode.NeedsLog || !damagedOrMissing {
		return s, err
	}
	o.NoRaft, o.Overrides.NoRaft = true, true
	if s, err = a.OpenStore(dir, o); err != nil {
		return nil, err
	}
	if mode.Judged {
		return s, nil
	}
	next := hint.Say("`check %D`", dir)
	if s.Layout.NoRaft {
		next = hint.Say("if the raft directory still exists, mount it; " +
			"or specify it with `--raft-dir`")
	} else {
		a.Warn("%s: the raft log cannot be read: the newest writes may be missing", dir)
	}
	if !mode.LogOptional {
		a.FailWith(&errs.Error{Class: errs.ErrCorrupt, Op: "read the raft log", Path: dir,
			Reason: "the newest writes may be missing", Advice: next})
	}
	return s, nil
}
