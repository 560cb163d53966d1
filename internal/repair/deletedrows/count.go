package deletedrows

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/newer"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file counts what a rewind takes from clients: each Put and Delete that was
// committed after T, whether it is in an SST, a write-ahead log, an unapplied entry, or behind a
// lock.
//
// The rewind itself meets only the records that it deletes from RocksDB. It drops unapplied entries
// and locks unread. So the count reads the stores as a cluster without the rewind would serve
// them. The file has the same versions.

// MaxListed is the number of write records after T up to which the versions are listed one by one.
// Unless the operator names a file, a larger rewind does not read its SSTs a second time: its data
// loss is an estimate, and its rows are saved later.
const MaxListed = rewrite.MaxSmallRecords

// An estimate ignores the locks if there is at most one for every fewLocks records.
const fewLocks = 50

// Count has the numbers of a rewind.
type Count struct {
	// All counts a version on each replica, and Once only once.
	All, Once rewrite.Tally
	// Txns has the transactions of the versions; nil if they were not listed.
	Txns *txn.Sample
	// DropsEntries: the rewind deletes unapplied entries, which the records do not show.
	DropsEntries bool
	// Exact is false if these numbers are estimates.
	Exact bool
	// RowBytes estimates the size of the keys and values of the listed rows.
	RowBytes int64
	// PreviousBytes does the same for the values that these versions have replaced.
	PreviousBytes int64 `json:"-"`
	// IsScattered: a store exceeds rewrite.MaxSmallFileBytes. CountRewind does not set it.
	IsScattered bool `json:"-"`
	// Agreement has the ranges whose versions only one replica needs to send; may be nil.
	Agreement *newer.Agreement `json:"-"`
	// Differing are the other ranges with several replicas; nil unless the values were compared.
	Differing []cluster.Span `json:"-"`
	// Schema defines the tables of the versions, as far as it is known.
	Schema Schema `json:"-"`
	// LacksSchema: damage has left some of these tables without a definition.
	LacksSchema bool `json:"-"`
	// SchemaChanges are those that the rewind reverts.
	SchemaChanges []report.SchemaChange `json:"-"`
	// Damage is the error that has kept the versions from being listed.
	Damage error `json:"-"`
}

// Records returns about how many write records the rewind of some stores deletes, without replicas.
// c must have the numbers of the rewind's own pass.
func (c *Count) Records(stores int) int64 {
	return max(c.Once.VersionsRemoved, c.All.VersionsRemoved/int64(stores))
}

// Lines returns how many lines the file of listed versions has.
func (c *Count) Lines() int64 {
	lines := c.Once.VersionsRemoved
	for _, t := range c.Once.Tables {
		lines -= t.IndexVersions
	}
	return lines
}

// CountOptions of CountRewind.
type CountOptions struct {
	T mvcc.TS
	// ListAll lifts MaxListed.
	ListAll bool
	// SizeLimit bounds the values that are read for Count.RowBytes.
	SizeLimit int64
	// ComparesValues makes Count.Agreement hold for the values, which a deleted-rows file needs.
	// ComparesPrevious extends it to the previous versions, which costs a lookup on each replica.
	ComparesValues, ComparesPrevious bool
	// Vote is that of the plan.RowsNote.
	Vote plan.RowsVote
	// IsServed selects the user keys for Count.Once; nil: all.
	IsServed func(key []byte) bool
	// InTurn asks the stores of a host one after the other.
	InTurn bool
	// FromUndo tells that the stores are undo files. If they are missing the schema at T, SchemaAtT
	// has a result of ReadSchemaRows.
	FromUndo  bool
	SchemaAtT []cluster.Row
}

// CountRewind returns the data loss of a rewind. records has the numbers of the rewind's own pass
// over the stores. If damage hides the versions, they are the estimate. The stores must answer the
// questions of package cluster.
func CountRewind(ctx context.Context, stores []rpc.Client, records Count, o CountOptions) (*Count,
	error) {
	c := &counter{CountOptions: o, tables: map[tableID]bool{}}
	query := newer.Options{SizeLimit: o.SizeLimit}
	switch {
	case o.ListAll || records.Records(len(stores)) <= MaxListed:
		c.All, c.Once, c.Txns = keptBy(&records.All), keptBy(&records.Once), new(txn.Sample)
		// The SSTs may have nothing to list.
		query.OnlyPending = records.All.VersionsRemoved == 0 && !o.FromUndo
	case !records.DropsEntries && !changesMeta(&records.All) &&
		records.Once.LocksRemoved*fewLocks <= records.Once.VersionsRemoved:
		return &records, nil
	default:
		c.All.Add(&records.All)
		c.Once.Add(&records.Once)
		query = newer.Options{OnlyPending: true}
	}
	isForFile := o.ComparesValues && c.Txns != nil
	compared := newer.Options{OnlyPending: query.OnlyPending, Rows: isForFile,
		Previous: isForFile && o.ComparesPrevious}
	err := readNewer(ctx, stores, o, func(list newer.List) (err error) {
		c.Exact = c.Txns != nil && !list.MayLackVersions()
		if c.Agreement, err = list.FindAgreement(ctx, compared); err != nil {
			return err
		}
		if isForFile {
			c.Differing = list.Outside(c.Agreement, list.Span(nil, nil))
		}
		query.Agreement, query.Vote = c.Agreement, o.Vote
		if err := list.Each(ctx, query, c.add); err != nil {
			return err
		}
		if changesMeta(&c.All) && !o.FromUndo {
			c.SchemaChanges, err = findSchemaChanges(ctx, list, o.T)
			if errs.IgnoreUnreadable(err) != nil {
				return err
			}
		}
		c.Schema, c.LacksSchema, err = readSchema(ctx, list, o, c.tables)
		return err
	})
	if IsHidden(err) {
		records.Damage = err
		return &records, nil
	}
	return &c.Count, err
}

// changesMeta tells whether a rewind deletes versions of TiDB's schema, or of its counters.
func changesMeta(t *rewrite.Tally) bool {
	for _, table := range t.Tables {
		if table.Name == mvcc.KeyMeta {
			return true
		}
	}
	return false
}

// errViewChanged means that a store still shows log entries that Read has applied in memory. The
// repair must end, or it would write them.
var errViewChanged = errors.New("cannot revert the log entries that were applied in memory")

// WithCluster lets fn read the stores with all their log entries, and leaves them as they were.
func WithCluster(ctx context.Context, stores []rpc.Client, o CountOptions,
	fn func(*cluster.Cluster) error) (err error) {
	defer func() {
		if resetErr := cluster.Reset(ctx, stores); resetErr != nil {
			err = fmt.Errorf("%w: %w", errViewChanged, resetErr)
		}
	}()
	c, err := cluster.Open(ctx, stores, cluster.Options{InTurn: o.InTurn, Applied: o.FromUndo})
	if err != nil {
		return err
	}
	return fn(c)
}

// readNewer is WithCluster for the versions after o.T.
func readNewer(ctx context.Context, stores []rpc.Client, o CountOptions,
	fn func(newer.List) error) error {
	return WithCluster(ctx, stores, o, func(c *cluster.Cluster) error {
		list, err := newer.Than(ctx, c, o.T)
		if err != nil {
			return err
		}
		return fn(list)
	})
}

// IsHidden tells whether an error only means that damage keeps the versions from being listed.
func IsHidden(err error) bool {
	return (errs.Unreadable(err) || errors.Is(err, errs.ErrUnsupported)) &&
		!errors.Is(err, errViewChanged)
}

// keptBy returns a tally without its deleted versions, as if the stores were at T already.
func keptBy(t *rewrite.Tally) rewrite.Tally {
	kept := *t
	kept.VersionsRemoved, kept.RowsChanged, kept.BytesRemoved, kept.Tables = 0, 0, 0, nil
	kept.Oldest, kept.Newest, kept.Histogram = 0, 0, rewrite.Histogram{}
	kept.RowsNow, kept.IndexNow = t.RowsLeft(), t.IndexAtT
	if raw := t.Raw; raw != nil { // raw entries belong to no transaction, and are not listed
		kept.Add(&rewrite.Tally{RowsNow: raw.RowsNow - raw.RowsAtT, BytesRemoved: raw.BytesRemoved,
			Oldest: raw.Oldest, Newest: raw.Newest, Tables: raw.Tables, Histogram: raw.Histogram})
	}
	return kept
}

// counter adds versions to a Count.
type counter struct {
	Count
	CountOptions
	tables map[tableID]bool // that have a version

	// key is that of the last version. inAll and inOnce say how often each tally has its row.
	key           []byte
	inAll, inOnce int64
	// prefix describes that key, and space is its Space. isNoted tells that tables has its table.
	prefix  mvcc.PrefixCache
	space   string
	isNoted bool
}

// add counts the next version. They must come by key, the newest first.
func (c *counter) add(v *newer.Version) error {
	if c.space == "" || !bytes.Equal(v.Key, c.key) {
		c.beginRow(v.Key)
	}
	c.addVersion(&c.All, v, v.Replicas, max(0, v.Replicas-c.inAll))
	c.inAll = max(c.inAll, v.Replicas)

	// In an estimate, the records have the versions that the best replica has applied.
	isInRecords := c.Txns == nil && !v.OnBest
	if isInRecords || c.IsServed != nil && !c.IsServed(v.Key) {
		return nil
	}
	isNewest := c.inOnce == 0
	c.addVersion(&c.Once, v, 1, 1-c.inOnce)
	c.inOnce = 1
	if c.Txns != nil {
		c.Txns.Add(v.StartTS)
	}
	if !c.isNoted && c.prefix.Info.TableID != 0 {
		c.tables[tableOf(v.Key, c.prefix.Info)], c.isNoted = true, true
	}
	if c.prefix.Info.Kind != mvcc.KeyIndex {
		c.RowBytes += int64(len(v.Key)) + v.ValueSize*int64(replicastate.Btoi(!v.Deleted))
		// Of n versions of a row, n-1 have replaced another one, or all n if the row existed at T.
		// Assume that the versions of a row have similar sizes.
		c.PreviousBytes += v.ValueSize * int64(replicastate.Btoi(v.Existed || !isNewest))
	}
	return nil
}

// beginRow prepares for the versions of another user key.
func (c *counter) beginRow(user []byte) {
	if c.prefix.Advance(user) {
		c.space, c.isNoted = c.prefix.Info.Space(), false
	}
	c.key, c.inAll, c.inOnce = append(c.key[:0], user...), 0, 0
}

// addVersion counts a version of the current row on some replicas. On newest of them, it is the
// newest version of its row, and so decides whether clients find the row today.
func (c *counter) addVersion(t *rewrite.Tally, v *newer.Version, replicas, newest int64) {
	loss := rewrite.TableTally{Name: c.space, Versions: replicas, Rows: newest,
		Bytes: replicas * v.RecordSize}
	if c.prefix.Info.KeyspaceID == nil {
		loss.ID = c.prefix.Info.TableID
	}
	added := newest * int64(replicastate.Btoi(!v.Deleted)-replicastate.Btoi(v.Existed))
	t.RowsNow += added
	if c.prefix.Info.Kind == mvcc.KeyIndex {
		loss.IndexVersions, loss.IndexEntries = replicas, newest
		t.IndexNow += added
	}
	t.AddRemoved(v.CommitTS, &loss)
}
