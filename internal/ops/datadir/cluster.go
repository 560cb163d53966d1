package datadir

import (
	"context"
	"errors"
	"os"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/inspect/compare"
	"github.com/tikv-repair/tikv-repair/internal/inspect/explain"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// OpenMode says how the stores of a cluster are opened.
type OpenMode struct {
	cluster.Options
	// Strays reads the rows whose region records are lost, too.
	Strays bool
	// These two decide what happens if a raft log cannot be read. By default, the command prints
	// its output without the log, and then fails. With NeedsLog, it fails at once. With
	// LogOptional, it does not fail.
	NeedsLog, LogOptional bool
	// Judged: export.Completeness decides whether damage or a lost raft log fails the run.
	Judged bool
}

// AskOpen makes a store answer the questions of the packages cluster, compare and explain.
var AskOpen = rpc.New("read/open", func(j job, _ context.Context, how OpenMode) (rpc.Empty, error) {
	// The search for the consistent time may have left the store open.
	if before, ok := rpc.State[*reporter](j.local); ok {
		_ = before.close()
	}
	s, done, err := j.openAs(j.Dir, how)
	if err != nil {
		return rpc.Empty{}, err
	}
	j.local.Defer(func() error { done(); return nil })
	compare.Attach(j.local, s, j.Threads)
	explain.Attach(j.local, s)
	return rpc.Empty{}, nil
})

// openAs opens one store of a cluster, and returns the function that closes it.
func (a *Opener) openAs(dir string, how OpenMode) (s *scan.Store, done func(), err error) {
	a.isJudged = how.Judged
	s, err = a.openWithLog(dir, how)
	return s, func() { a.closeStore(s) }, err
}

// openWithLog opens a store with its raft log, which has the newest writes. If that fails at a
// damaged or missing file, it tries again without the log, unless mode.NeedsLog is set. All applied
// rows can still be read then.
func (a *Opener) openWithLog(dir string, mode OpenMode) (*scan.Store, error) {
	o := a.tolerantOptions()
	o.Strays, o.Held = mode.Strays, a.heldAt(dir) // see AskBeginSurvey
	s, err := a.openStore(dir, o)
	damagedOrMissing := errors.Is(err, errs.ErrCorrupt) || errors.Is(err, os.ErrNotExist)
	if mode.NeedsLog || !damagedOrMissing {
		return s, err
	}
	o.NoRaft, o.Overrides.NoRaft = true, true
	if s, err = a.openStore(dir, o); err != nil {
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
