package readcmd

import (
	"context"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

var askRewoundBefore = rpc.New("read/rewound-before",
	func(r *reporter, _ context.Context, t mvcc.TS) (*problem.RewoundBefore, error) {
		if err := r.open(r.tolerantOptions()); err != nil {
			return nil, err
		}
		return agent.RewoundBefore(r.s, t)
	})

// FindEarlierRewinds returns a problem for each store on which an earlier rewind has deleted the
// commits at t. TiKV may run. It skips a store that fails to answer.
func (a *App) FindEarlierRewinds(ctx context.Context, dirs []string, t mvcc.TS) []problem.Record {
	stores := a.AtAll(a.TryReach(dirs))
	defer closeLocal(stores)
	defer askCloseReporter.Try(ctx, stores, rpc.Empty{})
	var found []problem.Problem
	for i, o := range askRewoundBefore.Try(ctx, stores, t) {
		if o.Err == nil && o.Answer != nil {
			o.Answer.Dir = stores[i].Dir()
			found = append(found, o.Answer)
		}
	}
	return problem.Describe(found)
}
