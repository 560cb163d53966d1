package compare

import (
	"context"
	"encoding/hex"
	"errors"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/export"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/show"
)

// Row is one key in which the replicas differ, with the newest record that differs.
type Row struct {
	Key        string       `json:"key"` // user key, upper-case hex
	KeyDecoded mvcc.KeyInfo `json:"key_decoded"`
	Table      string       `json:"table,omitempty"`
	Row        string       `json:"row,omitempty"` // its primary key, as in SQL
	Copies     []Copy       `json:"copies"`
}

// Copy is what some replicas have of the record. Without Version, Lock and Value they have nothing.
type Copy struct {
	StoreIDs []uint64        `json:"store_ids"`
	Version  *show.WriteView `json:"version,omitempty"`
	Lock     []show.LockView `json:"locks,omitempty"`
	Value    *show.ValueView `json:"value,omitempty"` // of the default column family
	Columns  string          `json:"columns,omitempty"`
}

// row reads the records of a dispute, once for all replicas that agree.
func (c *comparison) row(all []*replica, user []byte, d *dispute) (Row, error) {
	r := Row{Key: text.Hex(user), KeyDecoded: mvcc.DescribeUserKey(user)}
	place := map[string]int{}
	var stored [][]byte
	for i, p := range all {
		if d.says[i] == abstains {
			continue
		}
		at, ok := place[d.says[i]]
		if !ok {
			at = len(r.Copies)
			place[d.says[i]] = at
			one, value, err := c.copyOf(p.s, user, d, d.at[i])
			if err != nil {
				return r, err
			}
			r.Copies, stored = append(r.Copies, one), append(stored, value)
		}
		r.Copies[at].StoreIDs = append(r.Copies[at].StoreIDs, p.s.Ident.StoreID)
	}
	t := c.schema.table(r.KeyDecoded)
	if t == nil {
		return r, nil
	}
	if r.Table = t.Name(); r.KeyDecoded.Kind != mvcc.KeyRow {
		return r, nil
	}
	var columns []string
	r.Row, columns = t.Versions(user, stored)
	for i := range r.Copies {
		r.Copies[i].Columns = columns[i]
	}
	return r, nil
}

// copyOf returns what one store has of a record, and the value of the row.
func (c *comparison) copyOf(s *scan.Store, user []byte, d *dispute, at mvcc.TS) (out Copy,
	value []byte, err error) {
	k, err := show.Key(s, user)
	if err != nil {
		return out, nil, err
	}
	if d.lock {
		out.Lock = k.Locks
		return out, nil, nil
	}
	for i := range k.Raw {
		if ts := k.Raw[i].StartTS; ts == nil || *ts == at {
			out.Value = &k.Raw[i]
		}
	}
	for i := range k.Writes {
		if k.Writes[i].CommitTS == at {
			out.Version = &k.Writes[i]
		}
	}
	w := out.Version
	if w == nil || w.Type != mvcc.TypeName(mvcc.WritePut) {
		return out, nil, nil
	}
	if w.ShortValue != nil {
		value, err = hex.DecodeString(*w.ShortValue)
		return out, value, err
	}
	for i := range k.Values {
		if *k.Values[i].StartTS == w.StartTS {
			out.Value = &k.Values[i]
			value, err = hex.DecodeString(out.Value.Value)
		}
	}
	return out, value, err
}

// schema has the tables that exist.
type schema struct {
	tables  map[int64]*export.Table // by their ids and those of their partitions
	indexes map[[2]int64]bool       // by the ids of table and index
}

// readSchema returns nil if the schema is on none of the stores, or is not that of TiDB.
func readSchema(ctx context.Context, stores []*scan.Store) (*schema, error) {
	cluster, err := export.OpenNewest(stores)
	if err != nil {
		return nil, err
	}
	tables, unread, err := cluster.Tables(ctx)
	if errors.Is(err, base.ErrPartial) || err == nil && len(tables)+len(unread) == 0 {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	x := &schema{map[int64]*export.Table{}, map[[2]int64]bool{}}
	for _, t := range tables {
		for _, id := range append(t.Info.RowIDs(), t.Info.ID) {
			x.tables[id] = t
			for _, i := range t.Info.Indexes {
				x.indexes[[2]int64{id, i.ID}] = true
			}
		}
	}
	if len(unread) > 0 {
		x.indexes = nil // one of these tables may have any key
	}
	return x, nil
}

// table returns the table that a key belongs to; nil if it is not known.
func (x *schema) table(k mvcc.KeyInfo) *export.Table {
	if x == nil || k.KeyspaceID != nil {
		return nil
	}
	return x.tables[k.TableID]
}

// dropped tells whether a key belongs to a table or an index that does not exist any more. TiKV
// deletes such keys on each store by itself, and not through the raft log.
func (x *schema) dropped(user []byte) bool {
	if x == nil || x.indexes == nil {
		return false
	}
	k := mvcc.DescribeUserKey(user)
	if k.TableID == 0 || k.KeyspaceID != nil {
		return false
	}
	return x.table(k) == nil || k.Kind == mvcc.KeyIndex &&
		!x.indexes[[2]int64{k.TableID, k.IndexID}]
}
