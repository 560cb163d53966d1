// Package explain describes one key or one region in the terms of SQL: its table, its columns, the
// transaction that has locked it, its size. It also lists the transactions of a period. It only
// reads.
package explain

import (
	"bytes"
	"context"
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/catalog"
)

// Store is an opened store that answers the questions of this package.
type Store struct {
	store *scan.Store
	// schemas caches the results of Name, by the prefix of the keyspace.
	schemas map[string]*schema
}

// Attach makes an opened store answer the questions of this package.
func Attach(to *rpc.Local, s *scan.Store) *Store {
	attached := &Store{s, map[string]*schema{}}
	to.Attach(attached)
	return attached
}

// schema has the newest names of some tables of one keyspace.
type schema struct {
	Databases map[int64]string
	Tables    map[int64]table // also by the ids of partitions
}

type table struct {
	DBID            int64
	Name, Partition string
	Indexes         map[int64]string
	UnsignedHandle  bool
	CommitTS        mvcc.TS
	Definition      []byte // only if the query is for one id or a name
}

// schemaQuery asks for the tables and partitions with the ids from First to Last.
type schemaQuery struct {
	Prefix      []byte // of the keyspace
	First, Last int64
	// Name is db.table in lower case. If it is set, the query asks instead for the tables with that
	// name in any database, because another store may have the names of the databases.
	Name string
}

var askSchema = rpc.New("forensics/schema", (*Store).readSchema).Checked(rpc.NotNil)

func keyspacePrefix(k *mvcc.KeyInfo) []byte {
	if k.KeyspaceID == nil {
		return nil
	}
	return binary.BigEndian.AppendUint32(nil, 'x'<<24|*k.KeyspaceID)
}

// readSchema returns as much as it can read. Names are a convenience, so damage of the schema
// neither fails a command, nor counts as damage that it has met.
func (s *Store) readSchema(ctx context.Context, q schemaQuery) (*schema, error) {
	found := &schema{Tables: map[int64]table{}}
	var commitTS mvcc.TS
	c := catalog.Catalog{OnTable: func(t catalog.Table) error { return found.add(t, commitTS, q) }}
	for _, bounds := range []func() (_, _ []byte){tidb.DatabaseRange, tidb.TableRange} {
		lower, upper := bounds()
		_ = s.store.DB.ReadStrictly(func() error {
			rows, err := s.store.NewestRows(slices.Concat(q.Prefix, lower),
				slices.Concat(q.Prefix, upper))
			if err != nil {
				return err
			}
			defer rows.Close()
			rows.Watch(ctx, nil)
			for finder := s.store.RegionFinder(); rows.Next(); {
				value, err := rows.Value()
				if err == nil && finder.ID(mvcc.LockKey(rows.UserKey())) != 0 {
					commitTS = rows.CommitTS()
					_ = c.Add(catalog.ParseKey(rows.UserKey()[len(q.Prefix):]), value)
				}
			}
			return rows.Err()
		})
	}
	found.Databases = c.DatabaseNames()
	return found, errs.Interrupted(ctx)
}

func (x *schema) add(t catalog.Table, commitTS mvcc.TS, q schemaQuery) error {
	if q.Name != "" {
		o, err := t.Outline()
		if err != nil || !strings.HasSuffix(q.Name, "."+strings.ToLower(o.Name)) {
			return err
		}
		q.First, q.Last = t.ID, t.ID
	}
	parts, err := t.Parts()
	parts = slices.DeleteFunc(append(parts, catalog.Part{ID: t.ID}),
		func(p catalog.Part) bool { return p.ID < q.First || p.ID > q.Last })
	if err != nil || len(parts) == 0 {
		return err
	}
	o, err := t.Outline()
	if err != nil || !o.HasRows {
		return err
	}
	named := table{DBID: t.DBID, Name: o.Name, UnsignedHandle: o.UnsignedHandle, CommitTS: commitTS}
	if named.Indexes, err = t.IndexNames(); err != nil {
		return err
	}
	if q.First == q.Last {
		named.Definition = bytes.Clone(t.JSON)
	}
	for _, p := range parts {
		named.Partition = p.Name
		x.Tables[p.ID] = named
	}
	return nil
}

// collectSchema joins the answers of several stores: each may have only a part of the schema.
func collectSchema(ctx context.Context, stores []rpc.Client, q schemaQuery) (*schema, error) {
	answers, err := askSchema.All(ctx, stores, q, nil)
	if err != nil {
		return nil, err
	}
	joined := &schema{map[int64]string{}, map[int64]table{}}
	for _, one := range answers {
		maps.Copy(joined.Databases, one.Databases)
		for id, t := range one.Tables {
			if t.CommitTS >= joined.Tables[id].CommitTS {
				joined.Tables[id] = t
			}
		}
	}
	return joined, nil
}

// name fills in the names of a key, and its row id in SQL.
func (x *schema) name(k *mvcc.KeyInfo) {
	t := x.Tables[k.TableID]
	if t.UnsignedHandle {
		*k = k.AsUnsigned()
	}
	k.Database, k.Table, k.Partition = x.Databases[t.DBID], t.Name, t.Partition
	if k.Kind == mvcc.KeyIndex {
		k.Index = t.Indexes[k.IndexID]
	}
}

// Name fills in the names of a key, which may be nil, from the schema in this store.
func (s *Store) Name(ctx context.Context, k *mvcc.KeyInfo) {
	if k == nil || k.TableID == 0 {
		return
	}
	prefix := keyspacePrefix(k)
	if s.schemas[string(prefix)] == nil {
		// The only error is an interruption, which the caller's own reads will meet.
		s.schemas[string(prefix)], _ = s.readSchema(ctx,
			schemaQuery{Prefix: prefix, First: 1, Last: math.MaxInt64})
	}
	s.schemas[string(prefix)].name(k)
}

// nameKeys is Name with the schemas of several stores.
func nameKeys(ctx context.Context, stores []rpc.Client, keys []*mvcc.KeyInfo) error {
	byKeyspace := map[string][]*mvcc.KeyInfo{}
	for _, k := range keys {
		if k != nil && k.TableID != 0 {
			prefix := string(keyspacePrefix(k))
			byKeyspace[prefix] = append(byKeyspace[prefix], k)
		}
	}
	for prefix, keys := range byKeyspace {
		q := schemaQuery{Prefix: []byte(prefix), First: math.MaxInt64}
		for _, k := range keys {
			q.First, q.Last = min(q.First, k.TableID), max(q.Last, k.TableID)
		}
		x, err := collectSchema(ctx, stores, q)
		if err != nil {
			return err
		}
		for _, k := range keys {
			x.name(k)
		}
	}
	return nil
}
