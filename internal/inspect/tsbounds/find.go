// Package tsbounds reads what stopped stores know about the times to which they can return. It
// serves inspect --limits and the preview of a rewind; combine draws the conclusions.
//
// For example, a transaction has committed at 100 in one region, and another region has lost its
// key. Only a rewind to a T below 100 removes that torn transaction. To find such limits, Find
// first surveys the locks and raft logs of each store. It then looks up on the stores how the
// transactions that it has seen there have ended.
package tsbounds

import (
	"context"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Options of Find.
type Options struct {
	// NoLogs skips the entries of the raft logs. Set it if the entries are already applied or will
	// never be applied.
	NoLogs bool
	// Until is the T of a planned rewind, or 0. The costly search of all keys for the commit of a
	// transaction ignores commits after it. Lookups at the keys that locks name still find them.
	Until mvcc.TS
	// Memory bounds the locks of all stores together; 0: each store's own bound applies.
	Memory int64
	// PerHost is how many stores of one host may work at the same time.
	PerHost int
	// Settled is for running stores, which are read at different moments: all of them have the
	// writes up to this time. It is 0 if all are stopped.
	Settled mvcc.TS
}

// Find finds the timestamps to which the stores of one cluster can return. The host of each source
// must have opened the store, and passed it to Attach. pd may be nil. An error of class ErrUsage
// means that the stores, or PD, do not belong together.
func Find(ctx context.Context, sources []rpc.Client, pd *report.PDReport,
	o Options) (*Limits, error) {
	q := newInquiry(sources, o)
	surveys, err := q.takeSurveys(ctx)
	if err != nil {
		return nil, err
	}
	if err := checkSameCluster(surveys, pd); err != nil {
		return nil, err
	}
	cut := trimLocksToLowestCut(surveys)
	input := Input{PD: pd, NoLogs: o.NoLogs, Settled: o.Settled}
	for i, s := range surveys {
		input.Stores = append(input.Stores, q.addStore(i, s))
		input.LogFloor = max(input.LogFloor, s.LogFloor)
	}
	found, err := q.find(ctx, input) // runs combine, and sends its lookups to the stores
	if err == nil && cut != 0 {
		found.LocksBelow = cut
		found.Words = append(found.Words,
			fmt.Sprintf("only the locks of transactions that started "+
				"before %s = %s were read: --memory is too small for all locks", cut,
				cut.RFC3339()))
	}
	return found, err
}

// takeSurveys returns the survey of each source. All get an equal share of the memory.
func (q *inquiry) takeSurveys(ctx context.Context) ([]*Survey, error) {
	surveys := make([]*Survey, len(q.sources))
	err := q.each(ctx, func(ctx context.Context, i int, s rpc.Client) (err error) {
		surveys[i], err = TakeSurvey.Of(ctx, s, SurveyRequest{NoLogs: q.options.NoLogs,
			Memory: q.options.Memory / int64(len(q.sources))})
		return err
	})
	return surveys, err
}

// trimLocksToLowestCut leaves each transaction with all its locks or none. If its locks do not fit
// into memory, a store sends only those with a start_ts below its Cut. So the lowest Cut must apply
// to all stores. The result is that Cut, or 0 if all stores have sent all locks.
func trimLocksToLowestCut(surveys []*Survey) mvcc.TS {
	var cut mvcc.TS
	for _, s := range surveys {
		if s.Cut != 0 && (cut == 0 || s.Cut < cut) {
			cut = s.Cut
		}
	}
	if cut == 0 {
		return 0
	}
	for _, s := range surveys {
		s.Locks = slices.DeleteFunc(s.Locks, func(l txn.LockAt) bool {
			return l.Lock.StartTS >= cut
		})
	}
	return cut
}

// checkSameCluster returns a usage error if the stores and PD are not of one cluster, or if a store
// is given twice.
func checkSameCluster(surveys []*Survey, pd *report.PDReport) error {
	dirs := map[uint64]string{}
	for _, s := range surveys {
		bad := func(format string, args ...any) error {
			return &errs.Error{Class: errs.ErrUsage, Op: "find what limits T", Path: s.Dir,
				Reason: fmt.Sprintf(format, args...),
				Advice: hint.Words("specify the stores of one cluster, each once, and its PD")}
		}
		switch first := surveys[0]; {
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
