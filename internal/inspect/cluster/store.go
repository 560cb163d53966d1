// Package cluster reads several stores as one cluster: the best replica of each range with its log
// entries, and locks that are decided from all stores. It names each range whose rows may be
// incomplete. It changes nothing on disk.
//
// A Snapshot reads the rows at one timestamp. Its Cluster ranks the replicas, and sends questions
// to their stores (rpc.Client). On the host of each store, a Local answers them from the opened
// files (scan.Store).
package cluster

import (
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// These are all questions that a Cluster asks a store. Each covers any number of regions or
// keys. If both argument and answer are lists, they have the same order.
//
// rpc.New registers the method that answers a question. Checked adds a test of the answer, because
// the other host is not trusted. For example, OneEach demands one result for each argument.
var (
	askDescribe = rpc.New("read/describe", (*Local).describe).Checked(rpc.NotNil)
	askReset    = rpc.New("read/reset", (*Local).reset)
	askDamage   = rpc.New("read/damage", (*Local).describeDamage)

	askDestroyed = rpc.New("read/destroyed", (*Local).findDestroyed)

	// If the logs are large, a store answers only the first ranges, but at least one.
	askLogs = rpc.New("read/logs", (*Local).readLogs).Checked(func(q []LogRange, a []Log) bool {
		return 0 < len(a) && len(a) <= len(q)
	})
	askCatchUp = rpc.New("read/catch-up", (*Local).catchUpAll).Checked(rpc.OneEach)

	askLocks   = rpc.New("read/locks", (*Local).listLocked)
	askLookup  = rpc.New("read/lookup", (*Local).lookup).Checked(rpc.OneEach)
	askCommits = rpc.New("read/commits", (*Local).findCommits)
	askResolve = rpc.New("read/resolve", (*Local).resolve)

	askCut = rpc.New("read/cut", (*Local).cut).Checked(func(q CutQuery, a [][]Piece) bool {
		return len(a) == len(q.Spans)
	})
	askRoom  = rpc.New("read/room", (*Local).measureRoom)
	askCount = rpc.New("read/count", (*Local).count).Checked(func(q Query, a []Tally) bool {
		return len(a) == len(q.Spans)
	})
	askHistory = rpc.New("read/history", (*Local).countVersions).Checked(
		func(q HistoryQuery, a Counts) bool {
			return len(a.Buckets) == q.Buckets
		})
	askTransactions = rpc.New("read/transactions", (*Local).countedTransactions)
	askKey          = rpc.New("read/key", (*Local).readKey).Checked(rpc.NotNil)
	// AskKeys returns the records of user keys.
	AskKeys = rpc.New("read/keys", (*Local).readKeys).Checked(rpc.OneEach)

	// These write a stream of the format in stream.go.
	askRows     = rpc.NewStream("read/rows", rpc.Writes((*Local).writeRows))
	askVersions = rpc.NewStream("read/versions", rpc.Writes((*Local).writeVersions))
	askChanges  = rpc.NewStream("read/changes", rpc.Writes((*Local).writeChanges))
)

// Query selects the keys of Spans, as a reader at T sees them.
type Query struct {
	T     mvcc.TS
	Spans []Span
}

// SettleTime is how long after a commit all of its rows are surely on a replica that keeps up.
const SettleTime = 10 * time.Second

// Info describes a store.
type Info struct {
	// ClusterID and StoreID are 0 if a damaged store does not know them.
	ClusterID, StoreID uint64
	Raw                scan.RawMode
	// BareKeys counts the RawKV keys of API V1 in the write-ahead logs and at the bounds of SSTs.
	BareKeys uint64
	// Newest is the newest commit. With NewestHidden, damage may hide a newer one.
	Newest       mvcc.TS
	NewestHidden bool
	// Rewinds are the repairs that have rewound the store. The cluster has continued with the rows
	// that the store had at their T.
	Rewinds []scan.Rewind `json:",omitempty"`
	// AsOf is when a running store was read; zero for a stopped store.
	AsOf time.Time
	// Files is a hash of the numbers and sizes of the SSTs.
	Files uint64
	// Tablets: the store has partitioned-raft-kv.
	Tablets bool
	// Encrypted: the store has files that are encrypted at rest.
	Encrypted bool
	// Replicas are the live replicas, by region id. Those of Local.Strays follow.
	Replicas []Replica
}

// Replica describes the replica of a region on one store. The store may have applied log entries to
// it in memory, so the fields can be ahead of the records on disk. Undo files store the fields that
// have a name in their tag.
type Replica struct {
	// Region has the id 0 for rows whose region record is lost.
	Region raftstate.Region    `json:"region"`
	State  raftstate.PeerState `json:"state"`
	// Record is a hash of the stored region state; 0 if entries have changed the state in memory.
	Record uint64 `json:",omitempty"`
	// Children are the regions that splits have cut off in memory. The store has their rows.
	Children []raftstate.Region `json:"children,omitempty"`
	// Parent is the region whose split has created the replica in memory; 0: the store has it.
	Parent uint64 `json:"-"`
	// Term and Index name the last applied entry. Committed is the last entry that the replica
	// knows to be committed.
	Term      uint64 `json:"term"`
	Index     uint64 `json:"index"`
	Committed uint64
	// The raft log has the entries after Truncated, up to Last. LastTerm is the term of that one.
	Truncated, Last, LastTerm uint64

	// Witness: the replica has no rows.
	Witness bool `json:"witness,omitempty"`
	// NoApplyState: the apply state is missing or cannot be read, so Index is not known.
	NoApplyState bool `json:"no_apply_state,omitempty"`
	// Blank: a recovery may have created the region without rows, and it still has none.
	Blank bool `json:"blank,omitempty"`
	// Gaps says why applied records may be missing; "" if the replica is intact.
	Gaps string `json:"gaps,omitempty"`
	// GapSpans are the only keys that may lack records, sorted. If Gaps is set and GapSpans is
	// nil, any key may lack records.
	GapSpans []Span `json:",omitempty"`
	// IntactFrom is set if GapSpans lack only old versions, as GC leaves them. Newer ones had
	// replaced them all by this time.
	IntactFrom mvcc.TS `json:"WholeFrom,omitempty"`
	// Stopped says why the entry after Index cannot be applied; "" if there is no such entry.
	Stopped string `json:"stopped,omitempty"`

	// outvoted tells that the majority contradicts the replica. Open copies it from
	// Options.Suspects.
	outvoted bool
}

// Span returns the keys of the replica.
func (r *Replica) Span() Span { return scan.SpanOf(r.Region.StartKey, r.Region.EndKey) }

// Damage is the damage that a store has met.
type Damage struct {
	Any bool
	// HidesRows is an error if the damage may hide rows, or show old ones.
	HidesRows *errs.Portable
}

// Resolution has the transactions that have committed at or before T, and still have locks.
type Resolution struct {
	T         mvcc.TS
	Committed []txn.TxnVerdict
}
