package report

import (
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Outage describes the stores before a repair, if some regions may be missing their last writes.
// The recommendation for or against a rewind rests on these facts.
type Outage struct {
	// Unsynced is true for snapshots of different moments, and for a DR Auto-Sync site that was not
	// in sync. A quorum then proves nothing.
	Unsynced bool `json:"unsynced,omitempty"`
	// LagIsProven is true if a transaction is partially committed, or a known write is missing.
	LagIsProven bool `json:"lag_is_proven,omitempty"`

	// Stopped is the last known write to a region without a quorum, or the last partially committed
	// transaction if that is later. It is 0 if these regions show no recent write.
	Stopped mvcc.TS `json:"stopped_ts,omitempty"`
	// Uncounted is true if the stores have yet to count the commits for the two Tradeoffs.
	Uncounted bool `json:"uncounted,omitempty"`
	// Newest is the newest commit in any region.
	Newest mvcc.TS `json:"newest_commit_ts,omitempty"`
	// WorkedUntil is the last time at which the cluster is known to have worked. It is set if and
	// only if lost stores may have had commits that no survivor has. If no such time is known, as
	// with RawKV, it is 1, and WorkedUntilTime is empty.
	WorkedUntil     mvcc.TS `json:"worked_until_ts,omitempty"`
	WorkedUntilTime string  `json:"worked_until_time,omitempty"`

	// ConsistentTS is the recovery point of --to-ts consistent; 0 if that rewinds nothing. If it is
	// not recent, ShortTS may be a recent one that ignores the older signs of lag.
	ConsistentTS mvcc.TS `json:"consistent_ts,omitempty"`
	ShortTS      mvcc.TS `json:"short_rewind_ts,omitempty"`
	// Consistent and Short are the effects of the rewinds to these two times.
	Consistent Tradeoff `json:"consistent_rewind,omitzero"`
	Short      Tradeoff `json:"short_rewind,omitzero"`

	// Partial has the start_ts of the transactions that are known to be partially committed.
	Partial map[mvcc.TS]bool `json:"-"`
	// OnlyIndexesMissing is true for those of them whose known missing keys are all index entries.
	OnlyIndexesMissing map[mvcc.TS]bool `json:"-"`

	retiredOutage
}

// Tradeoff is the gain and the cost of a rewind. The cost may be missing if there is no gain.
type Tradeoff struct {
	// Cures counts the partially committed transactions that it deletes.
	Cures int64 `json:"partial_transactions"`
	// Others counts the other commits that it deletes, and Rows the rows that these have written.
	Others int64 `json:"consistent_commits"`
	Rows   int64 `json:"rows,omitempty"`
	// IgnoresSome is true if it also deletes a heartbeat or TiDB's own commits, which do not count.
	IgnoresSome bool `json:"ignores_some,omitempty"`
	// Estimated is true if the commits are counted from a sample.
	Estimated bool `json:"estimated,omitempty"`
}

// ShortRewind is how far back a time counts as recent.
const ShortRewind = time.Minute

// IsRecent tells whether ts is at most ShortRewind before the newest commit.
func (o *Outage) IsRecent(ts mvcc.TS) bool { return o.Newest.Time().Sub(ts.Time()) <= ShortRewind }

// IsPartial tells whether the regions without a quorum stopped long before the rest of the cluster.
// o may be nil.
func (o *Outage) IsPartial() bool { return o != nil && !o.Unsynced && !o.IsRecent(o.Stopped) }

// IsTooLate tells whether a rewind to ts would only delete commits from after a partial outage.
func (o *Outage) IsTooLate(ts mvcc.TS) bool { return o.IsPartial() && ts > o.Stopped }

// PartialTxn is a transaction that has committed, although some of its keys are missing.
type PartialTxn struct {
	StartTS    mvcc.TS `json:"start_ts"`
	CommitTS   mvcc.TS `json:"commit_ts"`
	CommitTime string  `json:"commit_time"`
	// Missing has the keys that locks and raft logs name, sorted. More can be missing.
	Missing []MissingKey `json:"missing_keys"`
}

// MissingKey is a key of a PartialTxn.
type MissingKey struct {
	Table   string        `json:"table,omitempty"`
	Key     raftstate.Key `json:"key"` // raw user key
	Decoded mvcc.KeyInfo  `json:"key_decoded"`
}
