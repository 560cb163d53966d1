package agent

import (
	"context"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/logrestore"
	"github.com/tikv-repair/tikv-repair/internal/repair/salvage"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Probed is what a store finds in the data that cannot wait, even with --quick.
type Probed struct {
	Damaged bool
	// Doubted are the regions whose rows do not fit their raft logs: see logrestore.Logs.Verify.
	Doubted []uint64
}

// Probe looks for damage in all but the old rows. Its argument is the GC safe point, or mvcc.MaxTS.
var Probe = rpc.New("store/probe", func(a *agent, _ context.Context, safePoint mvcc.TS) (Probed,
	error) {
	p, err := a.opened.probe(safePoint, a.job.Threads, a.logs)
	return p, a.explainStop(err)
})

// probe also fills logs, which may be nil: one pass over the raft logs then serves the report, too.
func (s *openedStore) probe(safePoint mvcc.TS, threads int, logs *collect.LogCache) (p Probed,
	err error) {
	if s.Layout.Tablets {
		return p, nil
	}
	doubted, verifyErr := (&logrestore.Logs{Store: s.Store}).Verify(safePoint,
		func(lanes []raftlog.Lane) error { return logs.Fill(s.Store, lanes...) })
	if p.Damaged, err = salvage.SeemsDamaged(s.Store, threads); err == nil && !p.Damaged {
		p.Doubted, err = doubted, verifyErr
	}
	p.Damaged = p.Damaged || errs.Unreadable(err) || s.showsDamage()
	return p, errs.IgnoreUnreadable(err)
}
