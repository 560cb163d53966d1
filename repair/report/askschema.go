package report

import (
	"bytes"
	"context"
	"strconv"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/tidb"
)

var _ = Define(plan.AskSchema, (*collector).schemaAt)

// schemaAt reads TiDB's databases, tables and id counters as they were at q.At.
func (c *collector) schemaAt(ctx context.Context, q plan.SchemaQuery) (s plan.Schema, err error) {
	s.Databases = map[int64]string{}
	s.Partial, err = c.eachKeptRow(ctx, q.KeptRows, func(r *keptRow) error {
		var written mvcc.TS
		for _, v := range r.versions {
			if v.commit <= q.At {
				written = max(written, v.commit)
			}
		}
		s.Written = max(s.Written, written)
		value, err := r.at(q.At)
		if err != nil {
			return err
		}
		if value == nil { // the key does not exist at that time
			return nil
		}
		n := len(s.Counters)
		err = asUnreadable(addToSchema(&s, r.user, value, written))
		if len(s.Counters) > n && s.Counters[n].Kind == tidb.SequenceCounter {
			s.Counters[n].Later = lastNumberAfter(r, q.At)
		}
		return err
	})
	return s, err
}

// lastNumberAfter returns the last number that a counter has got after a time, even if it was then
// deleted; nil if there is none. A number always fits into its write record.
func lastNumberAfter(r *keptRow, ts mvcc.TS) *int64 {
	for _, v := range r.versions {
		if v.commit <= ts {
			break
		}
		if n, err := strconv.ParseInt(string(v.ShortValue), 10, 64); err == nil {
			return &n
		}
	}
	return nil
}

// addToSchema adds one key of the schema. It fails if the value does not decode.
func addToSchema(s *plan.Schema, key, value []byte, written mvcc.TS) (err error) {
	if id, ok := tidb.DatabaseKey(key); ok {
		db, err := tidb.ParseDatabase(value)
		if err != nil {
			return err
		}
		s.Databases[id] = db.Name
		return nil
	}
	if db, _, ok := tidb.TableKey(key); ok {
		t, err := schemaTable(db, value)
		if err != nil {
			return err
		}
		s.Tables = append(s.Tables, t)
		return nil
	}
	if kind, db, id, ok := tidb.CounterKey(key); ok {
		n, err := strconv.ParseInt(string(value), 10, 64)
		if err != nil {
			return err
		}
		s.Counters = append(s.Counters,
			plan.Counter{Kind: kind, DBID: db, TableID: id, Value: n, Written: written})
		return nil
	}
	if globalID, _ := tidb.GlobalIDRange(); bytes.Equal(key, globalID) {
		s.NextGlobalID, err = strconv.ParseInt(string(value), 10, 64)
	}
	return err
}

// schemaTable decodes TiDB's description of a table in database db.
func schemaTable(db int64, value []byte) (plan.SchemaTable, error) {
	info, err := tidb.ParseTableInfo(value)
	if err != nil {
		return plan.SchemaTable{}, err
	}
	t := plan.SchemaTable{ID: info.ID, DBID: db, Name: string(info.Name),
		Public: info.State == tidb.Public, NoRows: !info.HasRows(),
		Sequence: info.Sequence != nil, SequenceInfo: info.Sequence, MaxIndexID: info.MaxIndexID,
		AutoIDs: info.AutoIDs()}
	if tidb.IsJobTable(t.Name) {
		t.Info = bytes.Clone(value)
	}
	if info.Partition != nil && info.Partition.Enable {
		for _, p := range info.Partition.Definitions {
			t.Partitions = append(t.Partitions,
				plan.SchemaPartition{ID: p.ID, Name: string(p.Name)})
		}
	}
	for _, x := range info.Indexes {
		t.Indexes = append(t.Indexes, plan.SchemaIndex{ID: x.ID, Name: string(x.Name),
			Public: x.State == tidb.Public, Global: x.Global, Sparse: info.Sparse(x)})
	}
	return t, nil
}
