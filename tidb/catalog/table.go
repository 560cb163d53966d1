package catalog

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/tidb"
)

// Table is the definition of a table, a view or a sequence. Decoding takes long, so each caller
// decodes only what it needs.
type Table struct {
	ID, DBID int64
	JSON     []byte // TiDB's TableInfo; valid as long as the value that Catalog.Add has got
}

// Info decodes the entire definition.
func (t Table) Info() (*tidb.TableInfo, error) { return tidb.ParseTableInfo(t.JSON) }

// Outline is the part of a definition that says under which ids the keys of a table lie.
type Outline struct {
	Name string
	// HasRows is false for a view and a sequence.
	HasRows bool
	// Parts are the ids beside the table's own.
	Parts []Part
	// Indexes are the results of IndexIDs for all indexes.
	Indexes []int64
	// UnsignedHandle is the result of tidb.TableInfo.HasUnsignedHandle.
	UnsignedHandle bool
}

// Part is an id under which a table has keys, or may get them: a partition, or an id that a running
// DDL job will give to a partition or to the table.
type Part struct {
	ID   int64
	Name string // of a partition; "" if the definition has only the id
}

// Outline decodes the name and the ids. Source: pingcap/tidb v8.5 pkg/meta/model/table.go.
func (t Table) Outline() (Outline, error) {
	var x struct {
		tidb.Definition // a table has its id and its name in the same fields as a partition
		View, Sequence  *struct{}
		Partition       json.RawMessage `json:"partition"`
		Indexes         []struct {
			ID    int64 `json:"id"`
			State int   `json:"state"`
		} `json:"index_info"`
		PKIsHandle bool `json:"pk_is_handle"`
		Columns    []struct {
			State int `json:"state"`
			Type  struct {
				Tp   byte
				Flag uint64
			} `json:"type"`
		} `json:"cols"`
	}
	if err := json.Unmarshal(t.JSON, &x); err != nil {
		return Outline{}, fmt.Errorf("TableInfo: %w", err)
	}
	o := Outline{Name: string(x.Name), HasRows: x.View == nil && x.Sequence == nil}
	for _, index := range x.Indexes {
		o.Indexes = append(o.Indexes, IndexIDs(index.ID, index.State == tidb.Public)...)
	}
	for _, c := range x.Columns {
		alone := tidb.TableInfo{PKIsHandle: x.PKIsHandle, Columns: []*tidb.Column{
			{State: c.State, Type: tidb.FieldType{Tp: c.Type.Tp, Flag: c.Type.Flag}}}}
		o.UnsignedHandle = o.UnsignedHandle || alone.HasUnsignedHandle()
	}
	var err error
	o.Parts, err = parseParts(t.ID, x.Partition)
	return o, err
}

// Parts returns Outline.Parts. It is quick for a table without partitions.
func (t Table) Parts() ([]Part, error) {
	if !bytes.Contains(t.JSON, []byte(`definitions"`)) {
		return nil, nil
	}
	o, err := t.Outline()
	return o.Parts, err
}

// IndexNames returns the name for each id of Outline.Indexes.
func (t Table) IndexNames() (map[int64]string, error) {
	var x struct {
		Indexes []tidb.Index `json:"index_info"`
	}
	err := json.Unmarshal(t.JSON, &x)
	names := map[int64]string{}
	for _, index := range x.Indexes {
		for _, id := range IndexIDs(index.ID, index.State == tidb.Public) {
			names[id] = string(index.Name)
		}
	}
	return names, err
}

// IndexIDs returns the ids under which an index has entries. While a DDL job fills an index, the
// changes of other transactions wait in a temporary index.
//
// Source: pingcap/tidb v8.5 pkg/tablecodec/tablecodec.go (TempIndexPrefix).
func IndexIDs(id int64, isPublic bool) []int64 {
	const temporary = 0x7fff << 48
	if isPublic {
		return []int64{id}
	}
	return []int64{id, temporary | id}
}

// parseParts decodes the partitioning of a table. It takes each id in it, also in fields that a
// newer TiDB adds. To take a live id for garbage loses rows; the opposite error loses nothing.
func parseParts(table int64, partitioning json.RawMessage) (parts []Part, _ error) {
	if len(partitioning) == 0 || string(partitioning) == "null" {
		return nil, nil
	}
	var p tidb.Partitioning
	if err := json.Unmarshal(partitioning, &p); err != nil {
		return nil, fmt.Errorf("PartitionInfo: %w", err)
	}
	isListed := map[int64]bool{table: true}
	add := func(id int64, name string) {
		if !isListed[id] {
			parts, isListed[id] = append(parts, Part{id, name}), true
		}
	}
	for _, d := range slices.Concat(p.Definitions, p.Adding, p.Dropping) {
		add(d.ID, string(d.Name))
	}
	for _, id := range findIDs(partitioning) {
		add(id, "")
	}
	return parts, nil
}
