// Package rewindlimits reads what stopped stores know about the times to which they can return. It
// serves inspect --limits and the preview of a rewind; package plan/limits draws the conclusions.
package rewindlimits

import (
	"context"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/limits"
	"github.com/tikv-repair/tikv-repair/plan/txn"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Find asks each store TakeSurvey once, and then LookUp as often as needed. The questions and
// their answers hold no value of a row.
var (
	TakeSurvey = ask.New("limits/survey", Local.Survey).Checked(ask.NotNil)
	LookUp     = ask.New("limits/look-up", Local.LookUp).Checked(Questions.Answered)
)

// SurveyRequest has the fields of Options that a store needs. Memory is the share of one store.
type SurveyRequest struct {
	NoLogs bool
	Memory int64
}

// Survey is the first answer of a store: its replicas, locks and logged writes. Find turns it into
// a limits.Store, which explains the fields.
type Survey struct {
	ClusterID uint64
	limits.StoreLimits
	Replicas []Replica // those with data, by start key
	// Locks are those of transactions that started before Cut; all if Cut is 0.
	Locks []txn.LockAt
	Cut   mvcc.TS
	// Logged are the prewrites in the raft logs, of transactions from LogFloor on.
	Logged     []limits.LoggedLock
	LogFloor   mvcc.TS
	Pending    []Pending
	PeerStores []uint64
	Unreadable []string
}

// Locate implements ask.Located.
func (s *Survey) Locate(h ask.Host) { s.Dir = h.String() }

// Replica is a region without its peers, and its applied index on one store.
type Replica struct {
	Region  raftstate.Region
	Applied uint64
}

// Pending is a write record in an unapplied log entry.
type Pending struct {
	txn.AtKey
	limits.PendingWrite
}

// Options of Find.
type Options struct {
	// NoLogs skips the entries of the raft logs. Set it if the entries are already applied or will
	// never be applied.
	NoLogs bool
	// Until is the T of a rewind: later commits are only looked for at the keys that locks name. 0:
	// there is no T.
	Until mvcc.TS
	// Memory bounds the locks of all stores together; 0: each store's own bound applies.
	Memory int64
	// PerHost is the limit of ask.Each.
	PerHost int
}

// Find finds the timestamps to which the stores of one cluster can return. Each store needs
// Attach. pd may be nil. An error of class ErrUsage means that the stores, or PD, do not
// belong together.
func Find(ctx context.Context, sources []ask.Store, pd *plan.PDReport,
	o Options) (*limits.Limits, error) {
	q := newInquiry(sources, o)
	surveys := make([]*Survey, len(sources))
	err := q.each(ctx, func(ctx context.Context, i int, s ask.Store) (err error) {
		surveys[i], err = TakeSurvey.Of(ctx, s, SurveyRequest{NoLogs: o.NoLogs,
			Memory: o.Memory / int64(len(sources))})
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := checkSameCluster(surveys, pd); err != nil {
		return nil, err
	}
	// If its locks do not fit into memory, a store sends only those that started before its Cut.
	// Apply the lowest Cut to all stores, so that each transaction has all its locks or none.
	var cut mvcc.TS
	for _, s := range surveys {
		if s.Cut != 0 && (cut == 0 || s.Cut < cut) {
			cut = s.Cut
		}
	}
	in := limits.Input{PD: pd, NoLogs: o.NoLogs}
	for i, s := range surveys {
		s.Locks = slices.DeleteFunc(s.Locks, func(l txn.LockAt) bool {
			return cut != 0 && l.Lock.StartTS >= cut
		})
		in.Stores = append(in.Stores, q.addStore(i, s))
		in.LogFloor = max(in.LogFloor, s.LogFloor)
	}
	l, err := q.find(ctx, in)
	if err != nil {
		return l, err
	}
	if cut != 0 {
		l.LocksBelow = cut
		l.Words = append(l.Words, fmt.Sprintf("only the locks of transactions that started "+
			"before %s = %s were read: --memory is too small for all locks", cut,
			cut.RFC3339()))
	}
	return l, nil
}

// checkSameCluster returns a usage error if the stores and PD are not of one cluster, or if a store
// is given twice.
func checkSameCluster(surveys []*Survey, pd *plan.PDReport) error {
	dirs := map[uint64]string{}
	for _, s := range surveys {
		bad := func(format string, args ...any) error {
			return &base.Error{Class: base.ErrUsage, Op: "find what limits T", Path: s.Dir,
				Reason: fmt.Sprintf(format, args...),
				Advice: advice.Words("name the stores of one cluster, each once, and its PD")}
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
