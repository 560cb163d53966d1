package catalog

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// An id lives while a definition or an open DDL job mentions it, in any state and in any field.
// After that, FLASHBACK TABLE and reads of the past still need its keys, until the GC safe point
// has passed the last mention. Only then are they garbage.

// Mentions has the time until which each table, partition and index was mentioned: the commit that
// has replaced its last definition, or mvcc.MaxTS.
type Mentions map[owner]mvcc.TS

// owner has the ids with which a key begins.
type owner struct {
	table, index int64
	isIndex      bool // otherwise the key is that of a row
}

func indexOf(table, index int64) owner { return owner{table, index, true} }

// anyIndex stands for all indexes of a table that a job mentions.
const anyIndex = -1

func (m Mentions) note(o owner, until mvcc.TS) { m[o] = max(m[o], until) }

// AddTable notes the ids of one version of a definition.
func (m Mentions) AddTable(t Table, until mvcc.TS) error {
	m.note(owner{table: t.ID}, until)
	o, err := t.Outline()
	for _, part := range append(o.Parts, Part{ID: t.ID}) {
		m.note(owner{table: part.ID}, until)
		for _, index := range o.Indexes {
			m.note(indexOf(part.ID, index), until)
		}
	}
	return err
}

// AddJob notes the ids of an open job, from a key of JobRanges and its value.
func (m Mentions) AddJob(key, value []byte) error {
	ids, err := JobIDs(key, value)
	for _, id := range ids {
		m.note(owner{table: id}, mvcc.MaxTS)
		m.note(indexOf(id, anyIndex), mvcc.MaxTS)
	}
	return err
}

// Until returns the time until which the table and the index of a user key were mentioned; 0 if
// they never were. For keys outside of tables, and for those in a keyspace, it is mvcc.MaxTS.
func (m Mentions) Until(user []byte) mvcc.TS {
	k := mvcc.DescribeUserKey(user)
	switch {
	case k.TableID == 0 || k.KeyspaceID != nil:
		return mvcc.MaxTS
	case k.Kind == mvcc.KeyIndex:
		return max(m[indexOf(k.TableID, k.IndexID)], m[indexOf(k.TableID, anyIndex)])
	}
	return m[owner{table: k.TableID}]
}

// jobTableID is the id of mysql.tidb_ddl_job in each cluster.
// Source: pingcap/tidb v8.5 pkg/ddl/constant.go.
const jobTableID = 1<<48 - 2

// JobRanges returns the bounds of the user keys that hold the open DDL jobs, in order: two queues
// up to TiDB 6.1, and a table since.
func JobRanges() [][2][]byte {
	queues := tidb.JobQueueRanges()
	lower, upper := tidb.RowRange(jobTableID)
	return append(queues[:], [2][]byte{lower, upper})
}

// JobIDs returns the ids that an open DDL job mentions; nil if the key is that of no job.
func JobIDs(key, value []byte) ([]int64, error) {
	if table, _ := tidb.SplitRow(key); table == jobTableID {
		const jobMetaID, typeLongBlob = 5, 251
		row, err := tidb.NewRows(&tidb.TableInfo{Columns: []*tidb.Column{{ID: jobMetaID,
			State: tidb.Public, Type: tidb.FieldType{Tp: typeLongBlob, Flen: -1, Charset: "binary",
				Collate: "binary"}}}}).Decode(key, value)
		if err != nil {
			return nil, err
		}
		value = row[0].Data
	} else if k := mvcc.DescribeUserKey(key); k.MetaType != "l" ||
		!strings.HasPrefix(k.MetaKey, "DDLJob") {
		return nil, nil // no element of a queue
	}
	var job struct {
		TableID int64           `json:"table_id"`
		Args    json.RawMessage `json:"raw_args"`
		SubJobs json.RawMessage `json:"multi_schema_info"`
	}
	if err := json.Unmarshal(value, &job); err != nil {
		return nil, err
	}
	return slices.Concat([]int64{job.TableID}, findIDs(job.Args), findIDs(job.SubJobs)), nil
}

// findIDs returns the positive integers in some JSON that may be ids of tables, in ascending order.
// These are the values of fields like "id", "new_table_id" or "old_partition_ids". The arguments of
// older jobs are a list without names, so each of its numbers counts.
func findIDs(text json.RawMessage) (ids []int64) {
	var root any
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if err := d.Decode(&root); err != nil {
		return nil // the text is a part of valid JSON, or empty
	}
	var visit func(value any, isID bool)
	visit = func(value any, isID bool) {
		switch value := value.(type) {
		case json.Number:
			if id, err := value.Int64(); err == nil && id > 0 && isID {
				ids = append(ids, id)
			}
		case []any:
			for _, element := range value {
				visit(element, isID)
			}
		case map[string]any:
			for name, field := range value {
				if name != "policy_ref_info" { // a placement policy has an id, and no keys
					visit(field, mayHoldIDs(name))
				}
			}
		}
	}
	visit(root, true)
	slices.Sort(ids)
	return slices.Compact(ids)
}

// mayHoldIDs tells by its name whether a field has ids. Some fields have no JSON name, and are
// called as in Go: "OldTableID".
func mayHoldIDs(name string) bool {
	return name == "id" || name == "raw_args" || strings.Contains(name, "_id") ||
		strings.Contains(name, "ID")
}
