package agent

import (
	"cmp"
	"context"

	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// check plans several choices on a store that it opens and heals only once. Prepare changes the
// view of the store, so the driver calls Savepoint before it, and Restart for the next choice.

// Savepoint lets Restart take back the changes of a dry run.
var Savepoint = rpc.New("store/savepoint",
	func(a *agent, _ context.Context, none rpc.Empty) (rpc.Empty, error) {
		a.opened.rollBack = a.opened.Savepoint()
		return none, nil
	})

// Restart gives an opened store another dry run to work for. It returns the load of that job.
var Restart = rpc.New("store/restart", (*agent).restart)

func (a *agent) restart(ctx context.Context, j Job) (Load, error) {
	s := a.opened
	a.plan, a.change, a.part = nil, nil, nil
	a.startJob(ctx, j)
	if rollBack := s.rollBack; rollBack != nil {
		s.rollBack = nil
		if err := rollBack(); err != nil {
			return Load{}, err
		}
	}
	forecastFromJob(s.Store, j, s.searched)
	return loadOf(s.Store, j, cmp.Or(j.Threads, a.host.Threads)), nil
}
