package lossranges

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file describes key ranges for the loss statement, such as "rows 41000..58999" or "index 2".

// border is a decoded start or end of a span.
type border struct {
	mvcc.KeyInfo
	user []byte
	// after: the border lies just after the key, so that an end includes the key.
	after bool
}

const (
	noKeyspaces    = false // for mvcc.DescribeKey
	tablePrefixLen = 9     // "t" and the table id
)

// borderOf decodes the start of a span, or its end.
func borderOf(k []byte, isEnd bool) border {
	user, rest, err := mvcc.DecodeBytes(k)
	if err != nil {
		if row, ok := rowAtSeparator(k); ok {
			return border{mvcc.DescribeKey(row, noKeyspaces), row, isEnd}
		}
		user, rest = k, nil // raw data of API V1 are not encoded
	}
	return border{mvcc.DescribeKey(user, noKeyspaces), user, len(rest) > 0}
}

// rowAtSeparator returns the key of the row with an integer id that is next to a malformed key. The
// borders of a damaged block come from the index of its SST, where RocksDB has shortened them.
func rowAtSeparator(k []byte) (row []byte, ok bool) {
	const groupSize, rowKeyLen = 8, tablePrefixLen + len("_r") + 8
	for group := range slices.Chunk(k, groupSize+1) { // a marker follows each group
		row = append(row, group[:min(len(group), groupSize)]...)
	}
	row = append(row, make([]byte, rowKeyLen)...)[:rowKeyLen]
	// With the sign bit flipped, an id of an ordinary size begins with 0x80. No other handle does.
	return row, keyrange.TableOf(k) != 0 && bytes.HasPrefix(row[tablePrefixLen:], []byte("_r\x80"))
}

// Keys describes a span without the names of tables.
func Keys(l report.Layout, s keyrange.Span) string {
	return humanize.Keys(s.Start, s.End, l.Keyspaces)
}

// describeInTable describes the part of a table that a span covers; "" for the entire table. Ranges
// of row ids include both ends.
func (c *Catalog) describeInTable(table int64, s keyrange.Span) string {
	all, start, end := keyrange.TableSpan(table), borderOf(s.Start, false), borderOf(s.End, true)
	fromTableStart, toTableEnd := bytes.Equal(s.Start, all.Start), bytes.Equal(s.End, all.End)
	if bytes.Equal(s.Start, keyrange.RowSpan(table).Start) &&
		bytes.Equal(s.End, keyrange.RowSpan(table).End) {
		return "all rows"
	}
	if index := keyrange.IndexSpan(table, start.IndexID); bytes.Equal(s.Start, index.Start) &&
		bytes.Equal(s.End, index.End) {
		return start.describe()
	}
	if c.tables[table].UnsignedHandle && (start.Handle != nil || end.Handle != nil) {
		return describeUnsigned(start, end)
	}
	if fromTableStart && !toTableEnd && !end.after {
		return end.describeBelow()
	}
	// Turn the borders into the first and the last row id (Handle) within the span.
	if end.Handle != nil && !end.after {
		end.Handle = new(*end.Handle - 1)
	}
	if start.Handle != nil && start.after {
		start.Handle = new(*start.Handle + 1)
	}
	switch {
	case fromTableStart && toTableEnd:
		return ""
	case fromTableStart:
		return "up to " + end.describe()
	case toTableEnd:
		return "from " + start.describe()
	case start.Kind == mvcc.KeyIndex && start.describe() == end.describe():
		return "part of " + start.describe()
	case start.describe() == end.describe():
		return start.describe()
	case start.Handle != nil && end.Handle != nil:
		return fmt.Sprintf("rows %d..%d", *start.Handle, *end.Handle)
	}
	return "from " + start.describe() + " to " + end.describe()
}

// describeUnsigned is describeInTable for row ids of BIGINT UNSIGNED, if a border is such a row.
// The ids from 1<<63 on are stored first, so one range of keys can be two ranges of ids.
func describeUnsigned(start, end border) string {
	first, last := int64(math.MinInt64), int64(math.MaxInt64)
	var parts []string
	switch {
	case start.Handle != nil:
		first = *start.Handle + int64(replicastate.Btoi(start.after))
	case start.Kind == mvcc.KeyIndex:
		parts = append(parts, "from "+start.describe())
	case len(start.user) <= tablePrefixLen:
		parts = append(parts, "indexes")
	}
	if end.Handle != nil {
		if last = *end.Handle; !end.after && last == math.MinInt64 {
			return strings.Join(parts, "") // the span ends before the first row
		}
		last -= int64(replicastate.Btoi(!end.after))
	}
	rows := fmt.Sprintf("rows %d..%d", uint64(first), uint64(last))
	if first == last {
		rows = fmt.Sprintf("row %d", uint64(first))
	} else if first < 0 && last >= 0 {
		rows = fmt.Sprintf("rows 0..%d and from %d", last, uint64(first))
	}
	return strings.Join(append(parts, rows), ", ")
}

// describeBelow describes the keys of a table before a border. Its indexes come before its rows.
func (b border) describeBelow() string {
	switch {
	case b.Handle != nil && *b.Handle == 0:
		return "indexes, negative row ids"
	case b.Handle != nil || b.Kind == mvcc.KeyRow:
		return "indexes, and below " + b.describe()
	}
	return "below " + b.describe()
}

// describe describes a border within its table.
func (b border) describe() string {
	switch {
	case b.Handle != nil:
		return fmt.Sprintf("row %d", *b.Handle)
	case b.Kind == mvcc.KeyRow:
		return "row " + b.CommonHandle
	case b.Kind == mvcc.KeyIndex:
		return fmt.Sprintf("index %d", b.IndexID)
	}
	inTable := b.user[min(len(b.user), tablePrefixLen):]
	return "key " + humanize.Shorten(mvcc.DescribeKey(inTable, noKeyspaces).String())
}

// markGlobalIndexes narrows the entries that have the id of a partitioned table itself. Only global
// indexes are stored under that id, so the bare name would make a false claim about the partitions.
func (c *Catalog) markGlobalIndexes(tables []plan.TableFate) {
	isPartitioned := map[string]bool{}
	for _, t := range c.tables {
		if t.Partition != "" {
			isPartitioned[t.DB+"."+t.Name] = true
		}
	}
	for _, n := range c.names { // an amended statement has only these
		isPartitioned[n.PartitionOf] = true
	}
	for i, t := range tables {
		if t.Rows == 0 && t.Table != 0 && isPartitioned[t.Name] {
			tables[i].Keys = "any global index"
		}
	}
}
