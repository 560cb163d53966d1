package tsbounds

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Limits is the evidence for the choice of a time T to return to: the newest commit of each region,
// unfinished transactions, differences between replicas, and the timestamps of PD. Limits does not
// choose T.
//
// For example, a transaction has committed at 100 in one region, and another region lacks its key.
// The transaction is torn, so T must be below 100 (TornAt).
type Limits struct {
	Stores []StoreLimits `json:"stores"`
	// Absent are stores that hold replicas of these regions and were not given.
	Absent []uint64 `json:"absent_stores,omitempty"`
	// Differ are the regions whose replicas have different applied indexes. The region with the
	// newest commit in the difference comes first.
	Differ []ReplicaGap `json:"replicas_differ"`
	// OldestLock is the transaction with the smallest start_ts of those that hold a lock; nil: no
	// lock was found. See LocksBelow.
	OldestLock *TxnLimit `json:"oldest_lock,omitempty"`
	// Txns are the transactions that are not finished everywhere: the worst state first, then by
	// start_ts. ByState counts them.
	Txns    []TxnLimit       `json:"transactions"`
	ByState map[TxnState]int `json:"transactions_by_state"`
	// TornAt is the smallest commit_ts of a torn transaction: data at this T or later is proven to
	// be incomplete. 0: no torn transaction was found, which proves nothing.
	TornAt   mvcc.TS `json:"torn_at,omitempty"`
	TornTime string  `json:"torn_time,omitempty"`
	// LogFloor: the search of the raft logs has left out transactions with a lower start_ts.
	// 0: it has left out none.
	LogFloor mvcc.TS `json:"log_floor,omitempty"`
	// LocksBelow: only locks of transactions that began before it were read. 0: all were read.
	LocksBelow mvcc.TS `json:"locks_below,omitempty"`
	// NoLogs: the raft logs were not read.
	NoLogs bool `json:"no_logs,omitempty"`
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

// View looks up records of one store before the repair. All keys are raw user keys.
type View interface {
	// WriteByStart finds the commit record of the transaction that began at start. RollbackAt tells
	// whether that transaction is rolled back at the key. LockOf returns the locks of the key.
	WriteByStart(user []byte, start mvcc.TS) (commit mvcc.TS, w mvcc.Write, found bool, err error)
	RollbackAt(user []byte, start mvcc.TS) (bool, error)
	LockOf(user []byte) ([]mvcc.Lock, error)
	// Holder returns the region that holds a key on this store, and its applied index.
	Holder(user []byte) (r raftstate.Region, applied uint64, ok bool)
	// NewestLogged returns the largest commit_ts in the stored log entries of (from, to]. The
	// second result is true if all of them are stored and decode.
	NewestLogged(region, from, to uint64) (newest mvcc.TS, complete bool, err error)
}

// Store is the input of combine for one store.
type Store struct {
	StoreLimits
	View View
	// Locks are all locks in the data, Logged the locks that the stored log entries write.
	Locks  []txn.LockAt
	Logged []LoggedLock
	// Pending are the write records in unapplied log entries.
	Pending map[KeyStart]PendingWrite
	// PeerStores are the stores named by the descriptors of the regions.
	PeerStores []uint64
	// Unreadable are parts of logs that could not be looked at, in sentences.
	Unreadable []string
}

// LoggedLock is a prewrite that a log entry holds.
type LoggedLock struct {
	UserKey []byte
	Lock    mvcc.Lock // without its value
	Applied bool      // by this store
}

// KeyStart names the record of one transaction at one key.
type KeyStart struct {
	User  string // raw bytes
	Start mvcc.TS
}

// PendingWrite is a write record in an unapplied log entry. CommitTS 0: a rollback.
type PendingWrite struct {
	CommitTS mvcc.TS
	Type     byte
}

// Input of combine.
type Input struct {
	Stores []Store
	// CommitOf searches the data of all stores for the commit_ts of the transaction that began at
	// start. If it is nil, there is no such search.
	CommitOf func(start mvcc.TS) (mvcc.TS, error)
	PD       *report.PDReport // nil: not given
	LogFloor mvcc.TS
	NoLogs   bool
	Settled  mvcc.TS // see Options
}

// combine combines the evidence of the stores of one cluster. Its errors come from a View.
func combine(in Input) (*Limits, error) {
	l := &Limits{Stores: []StoreLimits{}, Differ: []ReplicaGap{}, Txns: []TxnLimit{},
		ByState: map[TxnState]int{}, LogFloor: in.LogFloor, NoLogs: in.NoLogs, Words: []string{}}
	absent := map[uint64]bool{}
	for _, s := range in.Stores {
		l.Stores = append(l.Stores, s.StoreLimits)
		l.Unreadable = append(l.Unreadable, s.Unreadable...)
		for _, id := range s.PeerStores {
			absent[id] = true
		}
	}
	for _, s := range in.Stores {
		delete(absent, s.StoreID)
	}
	if p := in.PD; p != nil {
		l.PD = &PDLimits{ConsistentTS: p.ConsistentTS, ConsistentTime: p.ConsistentTS.RFC3339(),
			ConsistentWhy: p.ConsistentWhy, MinResolvedTS: p.MinResolvedTS,
			DRState: p.DRState, DRReserve: p.DRReserve}
		for _, s := range p.Stores {
			if s.TiFlash() {
				// TiFlash has only learners, so the operator need not give its stores.
				delete(absent, s.ID)
			}
		}
	}
	l.Absent = slices.Sorted(maps.Keys(absent))
	if err := l.findDifferences(in.Stores); err != nil {
		return nil, err
	}
	if err := l.findUnfinishedTxns(in); err != nil {
		return nil, err
	}
	l.addConclusions(in)
	return l, nil
}

// findDifferences fills Differ with the regions whose replicas have different applied indexes. It
// reads the entries between these indexes to find their newest commit.
func (l *Limits) findDifferences(stores []Store) error {
	type replica struct {
		store  *Store
		region *RegionLimits
	}
	if len(stores) < 2 {
		return nil
	}
	byID := map[uint64][]replica{}
	for i := range stores {
		for j := range stores[i].Regions {
			r := &stores[i].Regions[j]
			byID[r.RegionID] = append(byID[r.RegionID], replica{&stores[i], r})
		}
	}
	for _, id := range slices.Sorted(maps.Keys(byID)) {
		replicas := byID[id]
		// Applied entries are committed, so the log of the replica that has applied most is right.
		// Another log may hold replaced entries above its applied index, so it is read later.
		slices.SortStableFunc(replicas, func(a, b replica) int {
			return cmp.Compare(b.region.Applied, a.region.Applied)
		})
		low, high := replicas[len(replicas)-1].region.Applied, replicas[0].region.Applied
		if low == high {
			continue
		}
		diff := ReplicaGap{RegionID: id, Partial: true, Entries: high - low}
		for _, r := range replicas {
			diff.Replicas = append(diff.Replicas, ReplicaIndex{r.store.StoreID, r.region.Applied})
		}
		slices.SortFunc(diff.Replicas, func(a, b ReplicaIndex) int {
			return cmp.Or(cmp.Compare(b.Applied, a.Applied), cmp.Compare(a.StoreID, b.StoreID))
		})
		for _, r := range replicas {
			newest, complete, err := r.store.View.NewestLogged(id, low, high)
			if err != nil {
				return err
			}
			diff.Newest = max(diff.Newest, newest)
			if complete {
				diff.Partial = false
				break
			}
		}
		diff.NewestTime = diff.Newest.RFC3339()
		l.Differ = append(l.Differ, diff)
	}
	slices.SortStableFunc(l.Differ, func(a, b ReplicaGap) int {
		return cmp.Compare(b.Newest, a.Newest)
	})
	return nil
}

// addConclusions writes the conclusions, the most important first.
func (l *Limits) addConclusions(in Input) {
	say := func(format string, args ...any) {
		l.Words = append(l.Words, fmt.Sprintf(format, args...))
	}
	if in.Settled != 0 {
		say("TiKV runs, so replicas differ and transactions are open; commits after %s were not "+
			"checked for missing keys", in.Settled.RFC3339())
	}
	if n := l.ByState[TxnTorn]; n > 0 {
		say("T at or above %s (%s) is proven to be inconsistent: %s committed in one region and "+
			"missing in another", l.TornAt, l.TornTime,
			humanize.Plural(n, "transaction is", "transactions are"))
		say("an earlier T may be inconsistent, too, because not every partially committed " +
			"transaction leaves a trace: recover and reset find a recovery point with " +
			"--to-ts consistent")
		hasSafePoint := in.PD != nil && in.PD.SafePoint != 0 && !in.PD.SafePointUnsure
		gcNeverRan := in.PD != nil && in.PD.GCNeverRan
		if !hasSafePoint && !gcNeverRan {
			say("the GC safe point is not known: garbage collection may have removed the " +
				"missing records")
		}
	}
	if n := l.ByState[TxnIncomplete]; n > 0 {
		say("%s locked in one region and missing in another: they did not commit, or that region "+
			"is missing the end of its log", humanize.Plural(n, "transaction is",
			"transactions are"))
	}
	if n := l.ByState[TxnUnknown]; n > 0 {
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
	if p := in.PD; p != nil && p.ConsistentTS != 0 && p.SafePoint > p.ConsistentTS {
		say("the GC safe point %s (%s) is above that time: GC may have deleted its rows, also all "+
			"rows of a table that was dropped since; recover --dry-run looks for traces of that",
			p.SafePoint, p.SafePoint.RFC3339())
	}
}

// addPDConclusions writes the conclusions from the timestamps of PD. ConsistentTS is a time at
// which PD proves all transactions whole, or 0; ConsistentWhy has the reason. DRState is the state
// of DR Auto-Sync, or "" without it. DRReserve, if set, is a reason to doubt that state.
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
