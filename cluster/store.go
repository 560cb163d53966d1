// Package cluster reads several stores as one cluster: the best replica of each range with its log
// entries, and locks that are decided from all stores. It names each range whose rows may be
// incomplete. It changes nothing on disk.
//
//	Snapshot (one time) ── Cluster (ranks the replicas) ── Store ── Local ── scan.Store
//	                                                         └── Remote ── ssh ── Local
//
// The package is a part of the program tikv-repair. Its names may change with each release.
package cluster

import (
	"context"
	"io"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/txn"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/show"
)

// Store is all that a Cluster asks of one store. The store may be on another host. So arguments and
// results are plain data that survive JSON, and one call covers any number of regions or keys. If
// both argument and result are lists, they have the same order.
type Store interface {
	// Describe returns the store with its replicas. It must be the first call. With readAhead, the
	// store first applies its unapplied log entries in memory.
	Describe(ctx context.Context, readAhead bool) (*Info, error)
	// Reset takes back all log entries that were applied in memory. Describe must be the next call.
	Reset(ctx context.Context) error
	// Damage tells what the calls so far have met.
	Damage(ctx context.Context) (Damage, error)

	// Logs returns log entries for other replicas. If they are large, it answers only the first
	// ranges.
	Logs(ctx context.Context, ranges []LogRange) ([]Log, error)
	// CatchUp applies committed log entries to lagging replicas, in memory.
	CatchUp(ctx context.Context, goals []Goal) ([]CaughtUp, error)

	// Locks returns the transactions that have prewritten locks.
	Locks(ctx context.Context, q Query) ([]Locked, error)
	// Lookup returns the records that transactions have left at keys.
	Lookup(ctx context.Context, keys []TxnAtKey) ([]KeyState, error)
	// Commits searches all keys for commit records, and returns commit_ts by start_ts.
	Commits(ctx context.Context, q CommitQuery) (map[mvcc.TS]mvcc.TS, error)
	// Resolve makes all later reads at a time see the locks of committed transactions as versions.
	Resolve(ctx context.Context, r Resolution) error

	// Cut divides each span at the ends of SSTs.
	Cut(ctx context.Context, q CutQuery) ([][]Piece, error)
	// Count counts the rows of each span.
	Count(ctx context.Context, q Query) ([]Tally, error)
	// History counts the versions of a time. Transactions then returns some of their transactions.
	History(ctx context.Context, q HistoryQuery) (*Counts, error)
	Transactions(ctx context.Context, starts []mvcc.TS) ([]Transaction, error)
	// Keys returns all records of user keys.
	Keys(ctx context.Context, keys [][]byte) ([]*show.KeyReport, error)

	// Rows, Versions and Changes write a stream of the format in stream.go.
	Rows(ctx context.Context, q RowQuery, w io.Writer) error
	Versions(ctx context.Context, q VersionQuery, w io.Writer) error
	Changes(ctx context.Context, q ChangeQuery, w io.Writer) error
}

// Query names keys at a time.
type Query struct {
	T     mvcc.TS
	Spans []Span
}

// Info describes a store.
type Info struct {
	// ClusterID and StoreID are 0 if a damaged store does not know them.
	ClusterID, StoreID uint64
	// Dir is the data directory, as the operator has named it. Host is "" for this machine.
	Dir, Host string
	Raw       scan.RawMode
	// BareKeys is the result of scan.Store.BareKeys.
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
	// Readers is how many streams fit into the memory limit at the same time.
	Readers int
	// Tablets: the store has partitioned-raft-kv.
	Tablets bool
	// Replicas are the live replicas, by region id.
	Replicas []Replica
}

// Replica is a replica, with the log entries that were applied to it in memory.
type Replica struct {
	// Region has the id 0 for rows whose region record is lost.
	Region raftstate.Region
	State  raftstate.PeerState
	// Record is a hash of the stored region state; 0 if entries have changed the state in memory.
	Record uint64 `json:",omitempty"`
	// Children are the regions that splits have cut off in memory. The store has their rows.
	Children []raftstate.Region `json:",omitempty"`
	// Parent is the region whose split has created the replica in memory; 0: the store has it.
	Parent uint64 `json:"-"`
	// Term and Index name the last applied entry. Committed is the last entry that the replica
	// knows to be committed.
	Term, Index, Committed uint64
	// The raft log has the entries after Truncated, up to Last. LastTerm is the term of that one.
	Truncated, Last, LastTerm uint64

	// Witness: the replica has no rows.
	Witness bool `json:",omitempty"`
	// NoApplyState: the apply state is missing or cannot be read, so Index is not known.
	NoApplyState bool `json:",omitempty"`
	// Blank: a recovery may have created the region without rows, and it still has none.
	Blank bool `json:",omitempty"`
	// Gaps says why applied records may be missing; "" if the replica is intact.
	Gaps string `json:",omitempty"`
	// GapSpans are the only keys that may lack records, sorted; nil with Gaps: any key may.
	GapSpans []Span `json:",omitempty"`
	// Stopped says why the entry after Index cannot be applied; "" if there is no such entry.
	Stopped string `json:",omitempty"`
}

// Span returns the keys of the replica.
func (r *Replica) Span() Span { return spanOf(r.Region.StartKey, r.Region.EndKey) }

// Damage is the damage that a store has met.
type Damage struct {
	Any bool
	// HidesRows is an error if the damage may hide rows, or show old ones.
	HidesRows *base.Portable
}

// Resolution has the transactions that have committed at or before T, and still have locks.
type Resolution struct {
	T         mvcc.TS
	Committed []txn.TxnVerdict
}
