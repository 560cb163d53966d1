// Package tsbounds reads what stores know about the times to which they can return, for inspect
// --limits.
//
// For example, a transaction has committed at 100 in one region, and another region has lost its
// key. Only a rewind to a T below 100 removes that partial transaction. Find surveys the replicas
// and the raft logs of each store, and gets the transactions from the planner.
package tsbounds

import (
	"cmp"
	"context"
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Options of Find.
type Options struct {
	PD *report.PDReport // nil: not given
	// Memory bounds the locks of all stores together; 0: each store's own bound applies.
	Memory int64
	// Settled is that of report.UnfinishedQuery.
	Settled mvcc.TS
	// ListUnfinished lets the planner examine the transactions of the same stores.
	ListUnfinished func(report.UnfinishedQuery) ([]report.UnfinishedTxn, error)
}

// Find finds the timestamps to which the stores of one cluster can return. The host of each store
// must have opened it, and passed it to Attach. An error of class ErrUsage means that the stores,
// or PD, do not belong together.
func Find(ctx context.Context, stores []rpc.Client, o Options) (*Limits, error) {
	surveys := make([]*survey, len(stores))
	err := rpc.Each(ctx, stores, rpc.HereInTurn,
		func(ctx context.Context, i int, s rpc.Client) (err error) {
			surveys[i], err = askSurvey.Of(ctx, s, o.Memory/int64(len(stores)))
			return err
		})
	if err != nil {
		return nil, err
	}
	if err := checkSameCluster(surveys, o.PD); err != nil {
		return nil, err
	}
	l, prewrites := newLimits(surveys, o.PD), joinPrewrites(surveys)
	if err := l.readDifferences(ctx, stores); err != nil {
		return nil, err
	}
	txns, err := o.ListUnfinished(report.UnfinishedQuery{PD: o.PD, Prewrites: prewrites.finish(),
		LocksBelow: cmp.Or(l.LocksBelow, mvcc.MaxTS), Settled: o.Settled})
	if err != nil {
		return nil, err
	}
	l.LogFloor = prewrites.floor
	l.setTxns(txns)
	l.addConclusions(o.PD, o.Settled)
	return l, nil
}

// checkSameCluster returns a usage error if the stores and PD are not of one cluster, or if a store
// is given twice. It also refuses a store that has lost its ids.
func checkSameCluster(surveys []*survey, pd *report.PDReport) error {
	dirs := map[uint64]string{}
	for _, s := range surveys {
		bad := func(format string, args ...any) error {
			return &errs.Error{Class: errs.ErrUsage, Op: "find what limits T", Path: s.Dir,
				Reason: fmt.Sprintf(format, args...),
				Advice: hint.Words("specify the stores of one cluster, each once, and its PD")}
		}
		switch first := surveys[0]; {
		case s.StoreID == 0:
			return &errs.Error{Class: errs.ErrCorrupt, Op: "find what limits T", Path: s.Dir,
				Reason: "the id of this store cannot be read",
				Advice: hint.Say("`check %D`", s.Dir)}
		case s.ClusterID != first.ClusterID:
			return bad("it belongs to cluster %d, %s to %d", s.ClusterID, first.Dir,
				first.ClusterID)
		case pd != nil && s.ClusterID != pd.ClusterID:
			return bad("it belongs to cluster %d, PD to %d", s.ClusterID, pd.ClusterID)
		case dirs[s.StoreID] != "":
			return bad("it is store %d, and so is %s", s.StoreID, dirs[s.StoreID])
		}
		dirs[s.StoreID] = s.Dir
	}
	return nil
}
