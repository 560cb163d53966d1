package tidb

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// Probe describes a scratch table with which a server shows whether its session computes the
// generated columns of a table as their writers did. The scratch table gets the inputs of a row.
// Its results must then be those in the stored row, and in the row's index entries.
type Probe struct {
	// Inputs are the ordinary columns from which the results follow.
	Inputs []*Column
	// Stored are the results that the rows have, and Indexes have the virtual ones.
	Stored  []*Column
	Indexes []*Index

	table *TableInfo
	// columns has the inputs, the results, and the generated columns between them.
	columns map[*Column]bool
}

// NewProbe returns the probe of a table. It has no columns if no result depends on the session.
func NewProbe(t *TableInfo) *Probe {
	p := &Probe{table: t, columns: map[*Column]bool{}}
	for _, c := range t.Columns {
		if t.resultDependence(c) == "" {
			continue
		}
		maps.Copy(p.columns, t.termsOf(Quote(string(c.Name))).columns)
		if c.Stored {
			p.Stored = append(p.Stored, c)
		}
	}
	for _, c := range t.Columns {
		if p.columns[c] && c.Generated == "" {
			p.Inputs = append(p.Inputs, c)
		}
	}
	for _, x := range t.Indexes {
		if x.State == Public && slices.ContainsFunc(t.columnsOf(x), p.isVirtualResult) {
			p.Indexes = append(p.Indexes, x)
		}
	}
	return p
}

func (p *Probe) isVirtualResult(c *Column) bool {
	return p.columns[c] && c.Generated != "" && !c.Stored
}

// Definitions returns the columns of the scratch table, as CREATE TABLE has them.
func (p *Probe) Definitions() (all []string) {
	for _, c := range p.table.Columns {
		if !p.columns[c] {
			continue
		}
		bare := Column{Name: c.Name, Type: c.Type, Generated: c.Generated, Stored: true}
		bare.Type.Flag = c.Type.Flag&(flagUnsigned|flagNotNull) | flagNoDefault
		// Without a table, the clause names the character set and the collation.
		all = append(all, new(TableInfo).columnClause(&bare))
	}
	return all
}

// Feeds tells whether the entries of an index can change with a column.
func (p *Probe) Feeds(c *Column, x *Index) bool {
	return slices.ContainsFunc(p.table.columnsOf(x), func(part *Column) bool {
		return p.table.termsOf(Quote(string(part.Name))).columns[c]
	})
}

// ReadEntry decodes an entry of an index. It returns the key of the entry's row, and the conditions
// that the scratch table has the results that are in the entry. Keys have no keyspace here.
func (p *Probe) ReadEntry(x *Index, key, value []byte) (row []byte, conditions []string, _ error) {
	const prefixLen = rowPrefixLen + 8
	if len(key) < prefixLen {
		return nil, nil, errShort
	}
	rest := key[prefixLen:]
	for _, part := range x.Columns {
		d, after, err := takeDatum(rest)
		if err != nil {
			return nil, nil, err
		}
		rest = after
		if c := p.table.Columns[part.Offset]; p.isVirtualResult(c) {
			condition, err := c.equalsIndexed(d, part.Length)
			if err != nil {
				return nil, nil, err
			}
			conditions = append(conditions, condition)
		}
	}
	row, err := p.table.rowOfEntry(key[1:9], rest, value)
	return row, conditions, err
}

// equalsIndexed returns the condition that an index stores the column as d. length is that of the
// indexed prefix; -1: the entire column.
func (c *Column) equalsIndexed(d datum, length int64) (string, error) {
	switch d.kind {
	case kindNull:
		return c.Equals(Value{}), nil
	case kindBytes: // the sort key of the collation
		text := Quote(string(c.Name))
		if length != -1 {
			text = fmt.Sprintf("LEFT(%s,%d)", text, length)
		}
		return fmt.Sprintf("WEIGHT_STRING(%s)<=>x'%x'", text, d.b), nil
	}
	form, text, err := c.Type.appendValue(nil, d)
	return c.Equals(Value{form, text}), err
}

// The flag bytes of the optional parts in the value of an index entry, in their order.
const (
	entryVersion      = 125 // and one byte
	entryCommonHandle = 127 // a length of two bytes, and the handle
	entryPartition    = 126 // the id of the row's partition, in a global index
)

// rowOfEntry returns the key of the row to which an index entry refers. id is the encoded id in the
// entry's key, and keyEnd follows the indexed columns there. keyEnd has the handle, unless these
// columns are unique. Then the value has it: alone, or in this form:
//
//	| length of the tail | optional parts | tail: an integer handle, or padding |
//
// Source: pingcap/tidb v8.5 pkg/tablecodec/tablecodec.go (GenIndexValuePortal).
func (t *TableInfo) rowOfEntry(id, keyEnd, value []byte) ([]byte, error) {
	const longestPlainValue = 9
	var parts, handle []byte
	tail := value
	if len(value) > longestPlainValue && int(value[0]) < len(value) {
		end := len(value) - int(value[0])
		parts, tail = value[1:end], value[end:]
	}
	if len(parts) >= 2 && parts[0] == entryVersion {
		parts = parts[2:]
	}
	if len(parts) >= 3 && parts[0] == entryCommonHandle {
		end := min(3+int(binary.BigEndian.Uint16(parts[1:])), len(parts))
		handle, parts = parts[3:end], parts[end:]
	}
	if len(parts) >= 9 && parts[0] == entryPartition {
		id = parts[1:9]
	}
	switch {
	case handle != nil:
	case t.IsCommonHandle && len(keyEnd) > 0:
		handle = keyEnd
	case len(keyEnd) >= 8:
		handle = keyEnd[len(keyEnd)-8:]
	case len(tail) >= 8:
		handle = binary.BigEndian.AppendUint64(nil, binary.BigEndian.Uint64(tail)^1<<63)
	default:
		return nil, errors.New("the index entry has no handle")
	}
	return slices.Concat([]byte("t"), id, []byte("_r"), handle), nil
}
