package tsbounds

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Limits is the evidence for the choice of a time T to return to: the newest commit of each region,
// unfinished transactions, differences between replicas, and the timestamps of PD. Limits does not
// choose T.
//
// For example, a transaction has committed at 100 in one region, and another region lacks its key.
// The transaction is partial, so T must be below 100 (PartialAt).
type Limits struct {
	Stores []StoreLimits `json:"stores"`
	// Absent are stores that hold replicas of these regions and were not given.
	Absent []uint64 `json:"absent_stores,omitempty"`
	// Differ are the regions whose replicas have different applied indexes. The region with the
	// newest commit in the difference comes first.
	Differ []ReplicaGap `json:"replicas_differ"`
	// OldestLock is the transaction with the smallest start_ts of those that hold a lock; nil: no
	// lock was found. See LocksBelow.
	OldestLock *report.UnfinishedTxn `json:"oldest_lock,omitempty"`
	// Txns are the transactions that are not finished everywhere: the worst state first, then by
	// start_ts. ByState counts them.
	Txns    []report.UnfinishedTxn  `json:"transactions"`
	ByState map[report.TxnState]int `json:"transactions_by_state"`
	// PartialAt is the smallest commit_ts of a partial transaction: data at this T or later is
	// proven to be incomplete. 0: no partial transaction was found, which proves nothing.
	PartialAt   mvcc.TS `json:"torn_at,omitempty"`
	PartialTime string  `json:"torn_time,omitempty"`
	// LogFloor: the search of the raft logs has left out transactions with a lower start_ts.
	// 0: it has left out none.
	LogFloor mvcc.TS `json:"log_floor,omitempty"`
	// LocksBelow: only locks of transactions that began before it were read. 0: all were read.
	LocksBelow mvcc.TS `json:"locks_below,omitempty"`
	// Unreadable are parts of logs that could not be looked at, in sentences.
	Unreadable []string  `json:"unreadable,omitempty"`
	PD         *PDLimits `json:"pd,omitempty"`
	// Jobs are the periods of TiDB's jobs. A rewind refuses a T inside one. Find does not set them.
	Jobs []report.JobPeriod `json:"job_periods,omitempty"`
	// Words are the conclusions, in sentences.
	Words []string `json:"words"`
}

// StoreLimits is the newest commit of one store and its regions.
type StoreLimits struct {
	StoreID    uint64  `json:"store_id"`
	Dir        string  `json:"dir"`
	Newest     mvcc.TS `json:"newest_commit_ts"`
	NewestTime string  `json:"newest_commit_time,omitempty"`
	LockedKeys int     `json:"locked_keys"`
	// Regions are the live ones with data, by id.
	Regions []RegionLimits `json:"regions"`
}

// RegionLimits is the progress of one replica. Invariant: Waiting = max(last, applied) - applied.
type RegionLimits struct {
	RegionID uint64 `json:"region_id"`
	// Newest is the largest commit_ts, rollback marks included. AtMost: it is an upper bound, from
	// the properties of SSTs that hold records of other regions as well.
	Newest     mvcc.TS `json:"newest_commit_ts"`
	NewestTime string  `json:"newest_commit_time,omitempty"`
	AtMost     bool    `json:"at_most,omitempty"`
	Applied    uint64  `json:"applied_index"`
	// Waiting is the number of unapplied log entries, NewestWaiting the largest commit_ts in them.
	Waiting           uint64  `json:"entries_not_applied"`
	NewestWaiting     mvcc.TS `json:"newest_not_applied_ts,omitempty"`
	NewestWaitingTime string  `json:"newest_not_applied_time,omitempty"`
}

// ReplicaGap is a region whose replicas have different applied indexes.
type ReplicaGap struct {
	RegionID uint64         `json:"region_id"`
	Replicas []ReplicaIndex `json:"replicas"`
	Entries  uint64         `json:"entries"` // applied by some replicas only
	// Newest is the largest commit_ts in these entries; 0: they hold none. Partial: not all of them
	// are in a log any more, and Newest covers only the remaining entries.
	Newest     mvcc.TS `json:"newest_commit_ts,omitempty"`
	NewestTime string  `json:"newest_commit_time,omitempty"`
	Partial    bool    `json:"partial,omitempty"`
}

// ReplicaIndex is one replica of a ReplicaGap.
type ReplicaIndex struct {
	StoreID uint64 `json:"store_id"`
	Applied uint64 `json:"applied_index"`
}

// PDLimits has the timestamps and the replication state of PD.
type PDLimits struct {
	ConsistentTS   mvcc.TS `json:"consistent_ts,omitempty"`
	ConsistentTime string  `json:"consistent_time,omitempty"`
	ConsistentWhy  string  `json:"consistent_reason"`
	MinResolvedTS  mvcc.TS `json:"min_resolved_ts,omitempty"`
	DRState        string  `json:"dr_state,omitempty"`
	DRReserve      string  `json:"dr_state_reserve,omitempty"`
}

// newLimits sums up the surveys of the stores. The entries of Differ have no commits yet.
func newLimits(surveys []*survey, pd *report.PDReport) *Limits {
	l := &Limits{Differ: []ReplicaGap{}, ByState: map[report.TxnState]int{}}
	absent, replicas := map[uint64]bool{}, map[uint64][]ReplicaIndex{}
	for _, s := range surveys {
		l.Stores = append(l.Stores, s.StoreLimits)
		l.Unreadable = append(l.Unreadable, s.Unreadable...)
		if s.Cut != 0 { // the lowest one leaves each transaction with all its locks, or none
			l.LocksBelow = min(cmp.Or(l.LocksBelow, s.Cut), s.Cut)
		}
		for _, id := range s.PeerStores {
			absent[id] = true
		}
		for _, r := range s.Regions {
			replicas[r.RegionID] = append(replicas[r.RegionID], ReplicaIndex{s.StoreID, r.Applied})
		}
	}
	for _, s := range surveys {
		delete(absent, s.StoreID)
	}
	if pd != nil {
		l.PD = &PDLimits{ConsistentTS: pd.ConsistentTS, ConsistentTime: pd.ConsistentTS.RFC3339(),
			ConsistentWhy: pd.ConsistentWhy, MinResolvedTS: pd.MinResolvedTS,
			DRState: pd.DRState, DRReserve: pd.DRReserve}
		for _, id := range pdstate.TiFlashIDs(pd.Stores) {
			delete(absent, id) // TiFlash has only learners, so nobody needs its stores
		}
	}
	l.Absent = slices.Sorted(maps.Keys(absent))
	for _, id := range slices.Sorted(maps.Keys(replicas)) {
		r := replicas[id]
		slices.SortFunc(r, func(a, b ReplicaIndex) int {
			return cmp.Or(cmp.Compare(b.Applied, a.Applied), cmp.Compare(a.StoreID, b.StoreID))
		})
		if n := r[0].Applied - r[len(r)-1].Applied; n > 0 {
			l.Differ = append(l.Differ,
				ReplicaGap{RegionID: id, Replicas: r, Entries: n, Partial: true})
		}
	}
	return l
}

// readDifferences finds the newest commit in the entries of Differ. stores are those of l.Stores.
//
// Applied entries are committed, so the log of the replica that has applied most is right. Another
// log may hold replaced entries above its applied index, so it is read only if entries are missing.
func (l *Limits) readDifferences(ctx context.Context, stores []rpc.Client) error {
	for rank := range stores {
		ranges, gaps := map[uint64][]logRange{}, map[uint64][]*ReplicaGap{}
		for i := range l.Differ {
			if g := &l.Differ[i]; g.Partial && rank < len(g.Replicas) {
				store, last := g.Replicas[rank].StoreID, g.Replicas[0].Applied
				ranges[store] = append(ranges[store], logRange{g.RegionID, last - g.Entries, last})
				gaps[store] = append(gaps[store], g)
			}
		}
		for i, s := range l.Stores {
			if ranges[s.StoreID] == nil {
				continue
			}
			answers, err := askLogs.Of(ctx, stores[i], ranges[s.StoreID])
			if err != nil {
				return err
			}
			for j, g := range gaps[s.StoreID] {
				g.Newest, g.Partial = max(g.Newest, answers[j].Newest), !answers[j].Complete
				g.NewestTime = g.Newest.RFC3339()
			}
		}
	}
	slices.SortStableFunc(l.Differ, func(a, b ReplicaGap) int {
		return cmp.Compare(b.Newest, a.Newest)
	})
	return nil
}

// setTxns sets Txns, ByState, PartialAt and OldestLock.
func (l *Limits) setTxns(txns []report.UnfinishedTxn) {
	l.Txns = txns
	for i := range txns {
		t := &txns[i]
		l.ByState[t.State]++
		if t.State == report.TxnPartial && (l.PartialAt == 0 || t.CommitTS < l.PartialAt) {
			l.PartialAt, l.PartialTime = t.CommitTS, t.CommitTime
		}
		if t.Locks > 0 && (l.OldestLock == nil || t.Txn.StartTS < l.OldestLock.Txn.StartTS) {
			l.OldestLock = t
		}
	}
}

// addConclusions writes the conclusions, the most important first.
func (l *Limits) addConclusions(pd *report.PDReport, settled mvcc.TS) {
	say := func(format string, args ...any) {
		l.Words = append(l.Words, fmt.Sprintf(format, args...))
	}
	if settled != 0 {
		say("TiKV runs, so replicas differ and transactions are open; commits after %s were not "+
			"checked for missing keys", settled.RFC3339())
	}
	if n := l.ByState[report.TxnPartial]; n > 0 {
		say("T at or above %s (%s) is proven to be inconsistent: %s committed in one region and "+
			"missing in another", l.PartialAt, l.PartialTime,
			humanize.Plural(n, "transaction is", "transactions are"))
		say("an earlier T may be inconsistent, too, because not every partially committed " +
			"transaction leaves a trace: recover and reset find a recovery point with " +
			"--to-ts consistent")
		hasSafePoint := pd != nil && pd.SafePoint != 0 && !pd.SafePointUnsure
		gcNeverRan := pd != nil && pd.GCNeverRan
		if !hasSafePoint && !gcNeverRan {
			say("the GC safe point is not known: garbage collection may have removed the " +
				"missing records")
		}
	}
	if n := l.ByState[report.TxnIncomplete]; n > 0 {
		say("%s locked in one region and missing in another: they did not commit, or that region "+
			"is missing the end of its log", humanize.Plural(n, "transaction is",
			"transactions are"))
	}
	if n := l.ByState[report.TxnUnknown]; n > 0 {
		say("%s not decided by these stores", humanize.Plural(n, "transaction is",
			"transactions are"))
	}
	if n := len(l.Differ); n > 0 {
		withCommits := 0
		for _, g := range l.Differ {
			if g.Newest != 0 {
				withCommits++
			}
		}
		newest := "no commit is in the difference"
		if withCommits > 0 {
			g := l.Differ[0]
			newest = fmt.Sprintf("by commits in %d of them, the newest %s (%s), of region %d",
				withCommits, g.Newest, g.NewestTime, g.RegionID)
		}
		say("the replicas of %s differ; %s", humanize.Plural(n, "region", "regions"), newest)
	}
	if l.LogFloor != 0 {
		say("of transactions that only the raft logs name, those that began before %s (%s) were "+
			"not looked at", l.LogFloor, l.LogFloor.RFC3339())
	}
	if n := len(l.Unreadable); n > 0 {
		say("%s of logs could not be looked at: %s", humanize.Plural(n, "part", "parts"),
			l.Unreadable[0])
	}
	if len(l.Absent) > 0 {
		say("replicas of these regions are on stores that were not specified: %s; data that only "+
			"they have is not included", humanize.IDs(l.Absent))
	}
	l.addPDConclusions(say)
	if pd != nil && pd.ConsistentTS != 0 && pd.SafePoint > pd.ConsistentTS {
		say("the GC safe point %s (%s) is above that time: GC may have deleted its rows, also all "+
			"rows of a table that was dropped since; recover --dry-run looks for traces of that",
			pd.SafePoint, pd.SafePoint.RFC3339())
	}
	if l.LocksBelow != 0 {
		say("only the locks of transactions that started before %s = %s were read: --memory is "+
			"too small for all locks", l.LocksBelow, l.LocksBelow.RFC3339())
	}
}

// addPDConclusions writes the conclusions from the timestamps of PD. ConsistentTS is a time at
// which PD proves all transactions consistent, or 0; ConsistentWhy has the reason. DRState is the
// state of DR Auto-Sync, or "" without it. DRReserve, if set, is a reason to doubt that state.
func (l *Limits) addPDConclusions(say func(format string, args ...any)) {
	p := l.PD
	if p == nil {
		say("without PD's directory (--pd) the resolved timestamp of the cluster is not known")
		return
	}
	if p.DRReserve != "" {
		say("DR Auto-Sync was %s; %s", p.DRState, p.DRReserve)
	} else if p.DRState != "" {
		say("DR Auto-Sync was %s", p.DRState)
	}
	switch {
	case p.ConsistentTS == 0:
		say("no T is proven to be consistent: %s", p.ConsistentWhy)
	case p.DRState == "sync" && p.DRReserve == "":
		say("a surviving site is complete; PD knew the cluster to be resolved up to %s (%s)",
			p.ConsistentTS, p.ConsistentTime)
	case p.DRState != "":
		say("asynchronously replicated data cannot be proven consistent above "+
			"min-resolved-ts = %s (%s): %s", p.ConsistentTS, p.ConsistentTime, p.ConsistentWhy)
	default:
		say("PD knew the cluster to be resolved up to min-resolved-ts = %s (%s); "+
			"if stores are missing, nothing proves that a later T is consistent",
			p.ConsistentTS, p.ConsistentTime)
	}
}
