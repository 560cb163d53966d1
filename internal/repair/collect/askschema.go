package collect

import (
	"bytes"
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/catalog"
)

var _ = define(report.AskSchema, (*collector).schemaAt)

// schemaAt reads TiDB's databases, tables, id counters and open jobs as they were at q.At.
func (c *collector) schemaAt(ctx context.Context, q report.SchemaQuery) (s report.Schema,
	err error) {
	var current version // of the row that schema is getting, at q.At
	schema := catalog.Catalog{
		OnTable: func(t catalog.Table) error {
			table, err := schemaTable(t)
			if err == nil {
				s.Tables = append(s.Tables, table)
			}
			return err
		},
		OnCounter: func(k catalog.Key, n int64) {
			s.Counters = append(s.Counters, report.Counter{Kind: k.Counter, DBID: k.DBID,
				TableID: k.TableID, Value: n, Written: current.commit, Start: current.StartTS})
		}}
	s.Partial, err = c.eachRepairedRow(ctx, q.KeptRows, func(r *repairedRow) error {
		current = version{}
		for _, v := range r.versions {
			if current.commit < v.commit && v.commit <= q.At {
				current = v
			}
		}
		s.Written = max(s.Written, current.commit)
		k := catalog.ParseKey(tidb.Bare(r.user))
		if k.Kind == catalog.KindTable {
			addFormerIDs(&s, k.TableID, r, q.At)
		}
		value, err := r.at(q.At)
		switch {
		case err != nil || value == nil: // without a value, the key does not exist at that time
			return err
		case k.Kind != catalog.KindOther:
			return asUnreadable(schema.Add(k, value))
		}
		ids, err := catalog.JobIDs(r.user, value)
		s.JobIDs = append(s.JobIDs, ids...)
		return asUnreadable(err)
	})
	s.Databases, s.NextGlobalID = schema.DatabaseNames(), schema.LastID
	return s, err
}

// addFormerIDs adds the ids that only the versions of a definition before a time mention. Of a
// version without its value, only the table counts: GC deletes the values first.
func addFormerIDs(s *report.Schema, table int64, r *repairedRow, at mvcc.TS) {
	current := slices.IndexFunc(r.versions, func(v version) bool { return v.commit <= at })
	if current < 0 || current == len(r.versions)-1 {
		return
	}
	isSeen := map[int64]bool{}
	for i := current; i < len(r.versions); i++ {
		if r.versions[i].Type != mvcc.WritePut {
			continue
		}
		value, _ := r.value(r.versions[i])
		parts, _ := catalog.Table{ID: table, JSON: value}.Parts()
		for _, p := range append(parts, catalog.Part{ID: table}) {
			if !isSeen[p.ID] && i > current {
				s.Former = append(s.Former, report.FormerID{ID: p.ID,
					Until: r.versions[i-1].commit})
			}
			isSeen[p.ID] = true
		}
	}
}

// schemaTable decodes TiDB's description of a table.
func schemaTable(definition catalog.Table) (report.SchemaTable, error) {
	info, err := definition.Info()
	if err != nil {
		return report.SchemaTable{}, err
	}
	t := report.SchemaTable{ID: info.ID, DBID: definition.DBID, Name: string(info.Name),
		Public: info.State == tidb.Public, NoRows: !info.HasRows(),
		Sequence: info.Sequence != nil, SequenceInfo: info.Sequence, MaxIndexID: info.MaxIndexID,
		AutoIDs: info.AutoIDs(), FirstDBID: info.FirstDBID}
	if tidb.IsJobTable(t.Name) {
		t.Info = bytes.Clone(definition.JSON)
	}
	isPublic := map[int64]bool{}
	if info.Partition != nil && info.Partition.Enable {
		for _, p := range info.Partition.Definitions {
			t.Partitions = append(t.Partitions,
				report.SchemaPartition{ID: p.ID, Name: string(p.Name)})
			isPublic[p.ID] = true
		}
	}
	parts, err := definition.Parts()
	for _, p := range parts {
		if !isPublic[p.ID] {
			t.OtherIDs = append(t.OtherIDs, p.ID)
		}
	}
	for _, x := range info.Indexes {
		t.Indexes = append(t.Indexes, report.SchemaIndex{ID: x.ID, Name: string(x.Name),
			Public: x.State == tidb.Public, Global: x.Global, Sparse: info.Sparse(x)})
	}
	return t, err
}
