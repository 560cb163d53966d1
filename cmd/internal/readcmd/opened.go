package readcmd

import (
	"context"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/inspect/explain"
	"github.com/tikv-repair/tikv-repair/internal/inspect/tsbounds"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// The commands scan, raft-log and inspect --limits read a store, perhaps on another host, in two
// steps. The question askOpenFor opens the store beside the data, and leaves it open. Later
// questions then read it.

// purpose selects the options with which askOpenFor opens a store. With each of them, readers
// continue after damage.
type purpose int

const (
	forLimits  purpose = iota // a stopped store, with its raft logs
	forRaftLog                // the same, but TiKV may be running
	forRecords                // TiKV may be running, and the raft logs are not opened
)

// openedStore is the state that askOpenFor leaves for the later questions.
type openedStore struct {
	Job
	s     *scan.Store
	names *explain.Store
}

// askOpenFor opens a store. It is a question of its own, so that its warnings come before the
// output of the next question.
var askOpenFor = rpc.New("open", func(j Job, _ context.Context, p purpose) (rpc.Empty, error) {
	o := j.ReadOptions().PastDamage()
	switch p {
	case forRaftLog:
		o = j.tolerantOptions()
	case forRecords:
		o = j.optionsWithoutRaft()
	}
	s, err := j.OpenStore(j.Dir, o)
	if err != nil {
		return rpc.Empty{}, err
	}
	// j.local holds the state of this directory between questions. Attach the store for the
	// questions of this package and of rewindlimits, and close it together with j.local.
	j.local.Defer(func() error { j.closeStore(s); return nil })
	j.local.Attach(openedStore{j, s, explain.Attach(j.local, s)})
	tsbounds.Attach(j.local, s)
	return rpc.Empty{}, nil
})

// printFrom opens the store in dir, asks it the question q with arg, and copies the text that q
// writes to standard output.
func printFrom[A any](ctx context.Context, a *App, dir string, p purpose,
	q rpc.Question[A, rpc.Empty], arg A) error {
	places, err := a.Reach([]string{dir})
	if err != nil {
		return err
	}
	stores := a.AtAll(places)
	defer closeLocal(stores)
	if err := askOpenFor.Do(ctx, stores[0], p); err != nil {
		return err
	}
	return q.Copy(rpc.WithSay(ctx, a.Say), stores[0], arg, term.WriterFunc(func(p []byte) error {
		_, err := a.Stdout.Write(p)
		return errs.IO("write", "the output", err)
	}))
}
