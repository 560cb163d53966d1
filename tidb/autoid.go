package tidb

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"strings"
	"unicode"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// TiDB numbers new rows from counters in its schema. If a repair keeps a row, but loses the write
// that raised the counter, TiDB gives out the same number again. This file has the means to find
// and fix that. Key locates a counter, Above returns the keys of numbers beyond it, and Raise
// returns the SQL that raises it.

// The uses of an AutoID, as SQL names them.
const (
	AutoIncrement = "AUTO_INCREMENT"
	AutoRandom    = "AUTO_RANDOM"
	RowID         = "_tidb_rowid"
)

// AutoID describes one automatic number of a table: its counter, and its encoding in row keys or
// index keys. The bits of a number are, from high to low:
//
//	| sign, unless Unsigned | ShardBits random bits | Bits from the counter |
//
// Source: pingcap/tidb v8.5 pkg/meta/autoid/autoid.go, pkg/meta/meta_autoid.go.
type AutoID struct {
	Use string `json:"use"`
	// Counter is the kind of its counter in the schema: TID, IID or TARID. Two AutoIDs can share
	// one.
	Counter string `json:"counter"`
	// Index is the id of the index whose first column has the number; 0: the row keys have it.
	Index  int64 `json:"index_id,omitempty"`
	Global bool  `json:"global,omitempty"` // that index is under the id of the table
	// Unordered is true if no key begins with the number as an integer. Above is then of no use.
	Unordered bool `json:"unordered,omitempty"`
	// Flagged is true if the key has TiDB's type byte before the number. That is so in an index and
	// in a common handle, but not in an integer handle.
	Flagged  bool `json:"flagged,omitempty"`
	Unsigned bool `json:"unsigned,omitempty"`
	// Bits is how many low bits of the number come from the counter. ShardBits is how many random
	// bits are above them.
	Bits      uint8 `json:"bits"`
	ShardBits uint8 `json:"shard_bits,omitempty"`
	// Apart is true if AUTO_INCREMENT and _tidb_rowid have separate counters (AUTO_ID_CACHE=1).
	Apart bool `json:"apart,omitempty"`
}

// maxShardBits is the most that TiDB accepts.
const maxShardBits = 15

// minRandomRange is the fewest bits that TiDB accepts for an AUTO_RANDOM number.
const minRandomRange = 32

// AutoIDs returns the numbers that TiDB gives to the rows of the table.
func (t *TableInfo) AutoIDs() (ids []AutoID) {
	if !t.HasRows() {
		return nil
	}
	// add completes an AutoID of width bits. The shard bits and the sign do not come from the
	// counter.
	add := func(a AutoID, c *Column, width, shard uint64) {
		a.Unsigned = c != nil && c.Type.has(flagUnsigned)
		a.ShardBits = uint8(min(shard, maxShardBits))
		a.Bits = uint8(min(width, 64)) - a.ShardBits
		if !a.Unsigned {
			a.Bits--
		}
		ids = append(ids, a)
	}
	// From table version 5 on, AUTO_ID_CACHE=1 gives AUTO_INCREMENT a counter of its own.
	apart := t.Version >= 5 && t.AutoIDCache == 1
	first := t.firstKeyColumn()
	// Without a clustered primary key, the rows are stored under a hidden row id.
	if !t.PKIsHandle && !t.IsCommonHandle { // old rows may have more shard bits than new ones
		add(AutoID{Use: RowID, Counter: "TID", Apart: apart}, nil, 64,
			max(t.ShardRowIDBits, t.MaxShardRowIDBits))
	}
	if t.AutoRandomBits > 0 && first != nil {
		add(AutoID{Use: AutoRandom, Counter: "TARID", Flagged: t.IsCommonHandle}, first,
			max(cmp.Or(t.AutoRandomRange, 64), minRandomRange), t.AutoRandomBits)
	}
	for _, c := range t.Columns {
		if !c.Type.has(flagAutoIncrement) || c.State != Public {
			continue
		}
		a := AutoID{Use: AutoIncrement, Counter: "TID", Apart: apart, Flagged: t.IsCommonHandle}
		if apart {
			a.Counter = "IID"
		}
		// If the row keys do not begin with the column, the keys of an index may.
		if c != first {
			x := t.indexOf(c)
			a.Unordered = x == nil
			if x != nil {
				a.Index, a.Global, a.Flagged = x.ID, x.Global, true
			}
		}
		width := integerBits[c.Type.Tp]
		if width == 0 {
			a.Unordered, width = true, 64
		}
		const noShardBits = 0
		add(a, c, uint64(width), noShardBits)
	}
	return ids
}

// indexOf returns an index that begins with a column, and has all rows; nil if there is none.
func (t *TableInfo) indexOf(c *Column) *Index {
	for _, x := range t.Indexes {
		if x.State == Public && !t.Sparse(x) && len(x.Columns) > 0 &&
			t.Columns[x.Columns[0].Offset] == c {
			return x
		}
	}
	return nil
}

// Max returns the highest number that the counter can give, and that the column can hold.
func (a AutoID) Max() uint64 { return math.MaxUint64 >> (64 - a.Bits) }

// prefix returns the bytes before the number in a key of the table or partition id. The key stores
// number^signMask: TiDB flips the sign bit of a signed integer, so that negative numbers sort
// first.
func (a AutoID) prefix(id int64) (prefix []byte, signMask uint64) {
	prefix = rowPrefix(id, 'r')
	if a.Index != 0 {
		prefix = indexPrefix(id, a.Index)
	}
	switch {
	case !a.Flagged: // an unsigned handle has the form of a signed one
		return prefix, 1 << 63
	case a.Unsigned:
		return append(prefix, datumUint), 0
	}
	return append(prefix, datumInt), 1 << 63
}

// Above returns the ranges of user keys whose numbers are above last, for all shards. id is that of
// a table or a partition. In each range, the numbers rise with the keys. Negative numbers are left
// out, because TiDB gives out none.
func (a AutoID) Above(id int64, last uint64) (ranges [][2][]byte) {
	if last >= a.Max() {
		return nil
	}
	prefix, signMask := a.prefix(id)
	key := func(n uint64) []byte {
		return binary.BigEndian.AppendUint64(prefix[:len(prefix):len(prefix)], n^signMask)
	}
	for shard := range uint64(1) << a.ShardBits {
		from, to := shard<<a.Bits|(last+1), shard<<a.Bits|a.Max()
		// Unsigned handles from 1<<63 on sort before the smaller ones. Then two ranges are needed.
		if from^signMask > to^signMask {
			ranges = append(ranges, [2][]byte{key(from), append(key(math.MaxInt64), 0xFF)})
			from = 1 << 63
		}
		// The byte after a number is never 0xFF, so this end includes all keys with the number to.
		ranges = append(ranges, [2][]byte{key(from), append(key(to), 0xFF)})
	}
	return ranges
}

// anyTableID is for callers of prefix that need only its length, which no id changes.
const anyTableID = 0

// Of returns the number in a key of Above, without its shard bits; 0 if the key is too short.
func (a AutoID) Of(key []byte) uint64 {
	prefix, signMask := a.prefix(anyTableID)
	if len(key) < len(prefix)+8 {
		return 0
	}
	return (binary.BigEndian.Uint64(key[len(prefix):]) ^ signMask) & a.Max()
}

// FirstKey returns the lowest user key that has the same number and shard as a key of Above.
func (a AutoID) FirstKey(key []byte) []byte {
	prefix, _ := a.prefix(anyTableID)
	return key[:min(len(key), len(prefix)+8)]
}

// Key returns the user key of the counter.
//
// The counter is the field "COUNTER:TABLE" in the hash "DB:DATABASE". "m" begins the keys of TiDB's
// metadata, and 'h' marks the field of a hash.
func (a AutoID) Key(database, table int64) []byte {
	key := mvcc.EncodeBytes([]byte("m"), fmt.Appendf(nil, "DB:%d", database))
	return mvcc.EncodeBytes(binary.BigEndian.AppendUint64(key, 'h'),
		fmt.Appendf(nil, "%s:%d", a.Counter, table))
}

// Raise returns one line of SQL after which TiDB gives out no number below next. It never lowers
// the counter.
//
// Source: pingcap/tidb v8.5 pkg/ddl/table.go (onRebaseAutoID), pkg/executor/insert_common.go
// (rebaseImplicitRowID).
func (a AutoID) Raise(database, table string, next uint64) string {
	name := Quote(database) + "." + Quote(table)
	switch {
	case a.Use == AutoRandom:
		return printableStatement(fmt.Sprintf("ALTER TABLE %s AUTO_RANDOM_BASE = %d", name, next))
	case a.Use == RowID && a.Apart: // no ALTER reaches this counter, and no ROLLBACK lowers it
		return "SET tidb_opt_write_row_id = ON; BEGIN; " +
			printableStatement(fmt.Sprintf("INSERT IGNORE INTO %s (_tidb_rowid) VALUES (%d)", name,
				next)) +
			" ROLLBACK;"
	}
	return printableStatement(fmt.Sprintf("ALTER TABLE %s AUTO_INCREMENT = %d", name, next))
}

// printableStatement adds the semicolon to a statement. If a terminal cannot show all of its
// characters, the result is SQL that runs the statement from hex.
func printableStatement(statement string) string {
	if !strings.ContainsFunc(statement, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return statement + ";"
	}
	return fmt.Sprintf("SET @s = CONVERT(x'%X' USING utf8mb4); PREPARE s FROM @s; EXECUTE s;",
		statement)
}
