package look

import (
	"context"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/cluster/rewindlimits"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/scan"
)

// purpose says how much of a store a command opens.
type purpose int

const (
	forLimits purpose = iota
	forRaftLog
	forRecords
)

// openedStore is a store that askOpenFor has opened. The later questions of scan, raft-log and
// inspect --limits read it.
type openedStore struct {
	Job
	s *scan.Store
}

// askOpenFor opens a store. It is a question of its own, so that its warnings come before the
// output of the next question.
var askOpenFor = ask.New("open", func(j Job, _ context.Context, p purpose) (ask.None, error) {
	o := j.ReadOptions().PastDamage()
	switch p {
	case forRaftLog:
		o = j.tolerantOptions()
	case forRecords:
		o = j.optionsWithoutRaft()
	}
	s, err := j.OpenStore(j.Dir, o)
	if err != nil {
		return ask.None{}, err
	}
	j.local.Defer(func() error { j.closeStore(s); return nil })
	j.local.Attach(openedStore{j, s})
	rewindlimits.Attach(j.local, s)
	return ask.None{}, nil
})

// printFrom opens one store, and prints the output of a question.
func printFrom[A any](ctx context.Context, a *App, dir string, p purpose,
	q ask.Question[A, ask.None], arg A) error {
	places, err := a.Reach([]string{dir})
	if err != nil {
		return err
	}
	stores := a.AtAll(places)
	defer closeLocal(stores)
	if err := askOpenFor.Do(ctx, stores[0], p); err != nil {
		return err
	}
	return q.Copy(ask.WithSay(ctx, a.Say), stores[0], arg, console.WriterFunc(func(p []byte) error {
		_, err := a.Stdout.Write(p)
		return base.IO("write", "the output", err)
	}))
}
