package deletedrows

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"strconv"

	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/newer"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// Each version is one line of JSON, with these fields in this order. Those in brackets can be
// absent. docs/runbooks/deleted-rows.md explains them to users.
//
//	commit_ts, commit_time, transaction, table, [partition], change
//	[row]                 absent for a Delete, and if the value matches no schema
//	key, key_decoded
//	[value]               the stored bytes, also beside row: a schema that lags misses columns
//	[unreadable]          replaces row and value if damage has taken the value from all replicas
//	[before], [before_value], [before_unreadable]
//	                      the same for the previous version; before is null if there was no row
//	[disputed]            a value may be wrong. The line has neither row nor before, so that
//	                      nobody enters it unread
//	[handle]              the row id in SQL as a string, because readers of JSON round numbers
//	[partial]             the transaction is known to have more keys than the surviving stores
//	[only_indexes_missing]
//	                      all the keys that it is known to be missing are index entries
//	[end]                 only in the last line: T, the number of lines, and the doubts
//
// The lines are encoded by hand, because encoding/json takes several times as long as the rewind.
// A test compares the two.

// lineEnd follows the last field of a line.
const lineEnd = "}\n"

// encodeEnd returns the rest of the last line. Its field shows a reader that no line is missing. A
// line of its own would break the readers that expect a version in each line.
func (c *Content) encodeEnd(lines int64, marked Marked) []byte {
	end, _ := json.Marshal(struct { // it has only strings and numbers
		T      mvcc.TS `json:"to_ts"`
		Lines  int64   `json:"lines"`
		Doubts []Doubt `json:"doubts,omitempty"`
	}{c.T, lines, c.Doubts(marked)})
	return []byte(`,"end":` + string(end) + lineEnd)
}

// Marked counts the lines with unreadable or before_unreadable, and those with disputed.
type Marked struct{ Unreadable, Disputed int64 }

// lineEncoder encodes lines. It is for one goroutine, and is fastest if the keys ascend.
type lineEncoder struct {
	*Content
	marked Marked
	// rowEncoders has an element for each definition of a table that a line has needed.
	rowEncoders map[*tidb.TableInfo]rowEncoder

	// prefix describes the key of the last line, and definitions are those of its table.
	prefix      mvcc.PrefixCache
	definitions Definitions
	// table is the definition for the last line; nil if no schema has its table. tableFields are
	// the fields table and partition of that line.
	table       *Definition
	tableFields []byte
	isUnsigned  bool // the row ids of that table
}

// rowEncoder turns stored rows of one table into JSON.
type rowEncoder struct {
	stored *tidb.Rows
	json   tidb.JSONEncoder
}

func newLineEncoder(c *Content) *lineEncoder {
	return &lineEncoder{Content: c, rowEncoders: map[*tidb.TableInfo]rowEncoder{}}
}

// appendLine appends the line of v. next is the version that follows it in the order of the file.
// If that has the same key, it is the previous version of the row.
func (e *lineEncoder) appendLine(b []byte, v, next *cluster.Row) []byte {
	e.findTable(v)
	b = appendNumber(append(b, `{"commit_ts":`...), v.CommitTS)
	b = appendTime(append(b, `,"commit_time":`...), v.CommitTS)
	b = appendNumber(append(b, `,"transaction":`...), v.StartTS)
	b = append(b, e.tableFields...)
	hasPrevious := bytes.Equal(next.Key, v.Key)
	isDisputed := v.Err == newer.ErrDisputed || hasPrevious && next.Err == newer.ErrDisputed
	hasValue := !v.Deleted && !isUnreadable(v)
	if v.Deleted {
		b = append(b, `,"change":"delete"`...)
	} else {
		b = append(b, `,"change":"put"`...)
	}
	if hasValue && !isDisputed {
		b = e.appendColumns(b, `,"row":`, v)
	}
	b = tidb.AppendJSONHex(append(b, `,"key":`...), v.Key)
	b, handle := e.appendKeyInfo(append(b, `,"key_decoded":`...), v.Key)
	if hasValue {
		b = tidb.AppendJSONHex(append(b, `,"value":`...), v.Value)
	} else if !v.Deleted {
		b = append(b, `,"unreadable":true`...)
	}
	switch {
	case next.Deleted || !hasPrevious:
		if !isDisputed {
			b = append(b, `,"before":null`...)
		}
	case isUnreadable(next):
		b = append(b, `,"before_unreadable":true`...)
	default:
		if !isDisputed {
			b = e.appendColumns(b, `,"before":`, next)
		}
		b = tidb.AppendJSONHex(append(b, `,"before_value":`...), next.Value)
	}
	if isUnreadable(v) || hasPrevious && isUnreadable(next) {
		e.marked.Unreadable++
	}
	if isDisputed {
		b = append(b, `,"disputed":true`...)
		e.marked.Disputed++
	}
	if handle != nil {
		b = append(append(append(b, `,"handle":"`...), handle...), '"')
	}
	if e.Partial[v.StartTS] {
		b = append(b, `,"partial":true`...)
		if e.OnlyIndexesMissing[v.StartTS] {
			b = append(b, `,"only_indexes_missing":true`...)
		}
	}
	return append(b, lineEnd...)
}

func isUnreadable(v *cluster.Row) bool { return v.Err != nil && v.Err != newer.ErrDisputed }

// findTable sets the fields of e that describe the key and the table of a version.
func (e *lineEncoder) findTable(v *cluster.Row) {
	changed, key := e.prefix.Advance(v.Key), &e.prefix.Info
	if changed {
		e.definitions = e.Schema.Of(v.Key, *key)
	}
	table := e.definitions.At(v.CommitTS)
	if !changed && table == e.table {
		return
	}
	e.table = table
	var name report.TableName
	if table != nil {
		name = table.TableName
	} else if key.KeyspaceID == nil {
		name = e.Reported[key.TableID]
	}
	e.isUnsigned = name.UnsignedHandle
	label := key.Space()
	if name.Name != "" {
		label = name.DB + "." + name.Name
	}
	e.tableFields = tidb.AppendJSONString(append(e.tableFields[:0], `,"table":`...), []byte(label))
	if name.Name != "" && name.Partition != "" {
		e.tableFields = tidb.AppendJSONString(append(e.tableFields, `,"partition":`...),
			[]byte(name.Partition))
	}
}

// appendColumns appends a field with the columns of a version. It appends nothing if the version is
// no row of e.table.
func (e *lineEncoder) appendColumns(b []byte, field string, v *cluster.Row) []byte {
	if e.table == nil || e.prefix.Info.Kind != mvcc.KeyRow {
		return b
	}
	rows, ok := e.rowEncoders[e.table.Info]
	if !ok {
		rows.stored = tidb.NewRows(e.table.Info)
		rows.stored.NumbersMembers = true
		rows.json = tidb.NewJSONEncoder(rows.stored.Columns)
		e.rowEncoders[e.table.Info] = rows
	}
	values, err := rows.stored.Decode(v.Key, v.Value)
	if err != nil {
		return b
	}
	return rows.json.Append(append(b, field...), values)
}

// appendKeyInfo appends the mvcc.KeyInfo of the current key, as json.Marshal would. It also returns
// the digits of an integer row id, or nil.
func (e *lineEncoder) appendKeyInfo(b, user []byte) (_, digits []byte) {
	b = e.prefix.AppendJSON(b, user)
	handle := e.prefix.Handle(user)
	if e.prefix.Info.Kind != mvcc.KeyRow || len(handle) != 8 {
		return append(b, '}'), nil
	}
	const signBit = 1 << 63 // TiDB flips it
	from, id := bytes.LastIndexByte(b, ':')+1, binary.BigEndian.Uint64(handle)^signBit
	if !e.isUnsigned || id < signBit {
		return append(b, '}'), b[from:]
	}
	b = append(b, `,"unsigned_handle":"`...)
	from = len(b)
	b = strconv.AppendUint(b, id, 10)
	return append(b, `"}`...), b[from:]
}

// appendNumber appends a timestamp as a decimal string.
func appendNumber(b []byte, t mvcc.TS) []byte {
	return append(strconv.AppendUint(append(b, '"'), uint64(t), 10), '"')
}

func appendTime(b []byte, t mvcc.TS) []byte { return append(t.AppendRFC3339(append(b, '"')), '"') }
