package mvcc

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"
)

const keyspaceLen = 3

// Kinds of user keys.
const (
	KeyRow   = "row"   // row of a TiDB table
	KeyIndex = "index" // entry of a TiDB index
	KeyTable = "table" // inside a TiDB table's range, neither row nor index: region boundaries
	KeyMeta  = "meta"  // TiDB schema and system metadata
	KeyRaw   = "raw"   // API V2 raw key
	KeyTxn   = "txn"   // API V2 transactional key that is not TiDB's
	KeyOther = "other"
)

// KeyInfo is a user key in TiDB's terms, as far as it parses.
//
//	row    't' | table_id i64 | "_r" | handle i64, or a common handle (columns in memcomparable form)
//	index  't' | table_id i64 | "_i" | index_id i64 | column values, memcomparable [| handle]
//	meta   'm' | enc(meta key) | type flag u64 BE | [enc(field)]
//	V2     'x' or 'r' | keyspace_id u24 BE | one of the above after 'x', anything after 'r'
//
// i64 is big endian with the sign bit flipped. A partition has its own table id.
// Source: tikv components/tidb_query_datatype/src/codec/table.rs,
// components/api_version/src/keyspace.rs, master.
type KeyInfo struct {
	Kind         string  `json:"kind"`
	KeyspaceID   *uint32 `json:"keyspace_id,omitempty"`
	TableID      int64   `json:"table_id,omitempty"`
	Handle       *int64  `json:"handle,omitempty"`        // integer row handle
	CommonHandle string  `json:"common_handle,omitempty"` // upper-case hex
	IndexID      int64   `json:"index_id,omitempty"`
	IndexValues  string  `json:"index_values,omitempty"` // upper-case hex: column values and handle
	MetaKey      string  `json:"meta_key,omitempty"`
	MetaType     string  `json:"meta_type,omitempty"` // one of h H s S l L
	// field of a hash, printable or upper-case hex
	MetaField string `json:"meta_field,omitempty"`
	Rest      string `json:"rest,omitempty"` // what is left unparsed, upper-case hex

	// These names are set by callers that have read the schema.
	Database  string `json:"database,omitempty"`
	Table     string `json:"table,omitempty"`
	Partition string `json:"partition,omitempty"`
	Index     string `json:"index,omitempty"`
	// UnsignedHandle is the row id in SQL if that is not Handle; see AsUnsigned.
	UnsignedHandle uint64 `json:"unsigned_handle,omitempty,string"`
}

// AsUnsigned returns k for a table whose row id is a BIGINT UNSIGNED. TiDB stores the ids from
// 1<<63 on as negative handles, so only the schema tells them apart.
func (k KeyInfo) AsUnsigned() KeyInfo {
	if k.Handle != nil && *k.Handle < 0 {
		k.UnsignedHandle = uint64(*k.Handle)
	}
	return k
}

// SQLName returns "shop.orders partition p1 index by_day"; "" if the table has no name.
func (k KeyInfo) SQLName() string {
	name := strings.TrimPrefix(k.Database+"."+k.Table, ".")
	if k.Partition != "" {
		name += " partition " + k.Partition
	}
	if k.Index != "" {
		name += " index " + k.Index
	}
	if strings.ContainsFunc(name, unicode.IsControl) {
		return strconv.Quote(name)
	}
	return name
}

// DescribeUserKey decodes a user key (no 'z', no timestamp, memcomparable form undone). It never
// fails: what does not parse is left as hex.
//
// It is DescribeKey for callers that do not know the API version, and guesses that version. In API
// V2, the second byte is the highest byte of a keyspace id. PD counts these ids from 0, so that
// byte is not printable in practice. A text such as "root" therefore counts as a key of API V1.
func DescribeUserKey(user []byte) KeyInfo {
	mayHaveKeyspace := len(user) > 1 && !isPrintable(user[1])
	return DescribeKey(user, mayHaveKeyspace)
}

// DescribeKey decodes a user key. keyspaces says that the cluster has API V2. The key alone does
// not prove that: PD splits regions at the prefixes of keyspaces in other clusters, too.
func DescribeKey(user []byte, keyspaces bool) KeyInfo {
	hasV2Prefix := IsTxnV2Key(user) || IsRawV2Key(user)
	if !keyspaces || !hasV2Prefix {
		return describe(user, KeyOther)
	}
	id := uint32(user[1])<<16 | uint32(user[2])<<8 | uint32(user[3])
	rest := user[1+keyspaceLen:]
	var k KeyInfo
	if user[0] == rawPrefixV2 {
		k = KeyInfo{Kind: KeyRaw, Rest: Hex(rest)}
	} else {
		k = describe(rest, KeyTxn)
	}
	k.KeyspaceID = &id
	return k
}

// describe decodes a key without a keyspace prefix. A key that is not TiDB's gets fallbackKind.
func describe(key []byte, fallbackKind string) KeyInfo {
	if len(key) > 0 {
		switch key[0] {
		case 't':
			if k, ok := describeTable(key[1:]); ok {
				return k
			}
		case 'm':
			if k, ok := describeMeta(key[1:]); ok {
				return k
			}
		}
	}
	return KeyInfo{Kind: fallbackKind, Rest: Hex(key)}
}

// describeTable decodes the bytes after the 't'. It returns false if they have no table id.
func describeTable(b []byte) (KeyInfo, bool) {
	if len(b) < 8 || b[0] != 0x80 { // the ids of tables with rows are positive, and below 1<<56
		return KeyInfo{}, false
	}
	k := KeyInfo{Kind: KeyTable, TableID: decodeI64(b)}
	b = b[8:]
	switch {
	case len(b) > 2 && b[0] == '_' && b[1] == 'r':
		k.Kind = KeyRow
		if b = b[2:]; len(b) == 8 {
			k.Handle = new(decodeI64(b))
		} else {
			k.CommonHandle = Hex(b)
		}
	case len(b) >= 2+8 && b[0] == '_' && b[1] == 'i':
		k.Kind = KeyIndex
		k.IndexID = decodeI64(b[2:])
		k.IndexValues = Hex(b[10:])
	default:
		k.Rest = Hex(b)
	}
	return k, true
}

// describeMeta decodes the bytes after the 'm'. It returns false if they lack a name or a type.
func describeMeta(b []byte) (KeyInfo, bool) {
	name, rest, err := DecodeBytes(b)
	if err != nil || len(rest) < 8 {
		return KeyInfo{}, false
	}
	flag := binary.BigEndian.Uint64(rest)
	if flag > 0x7F || !strings.ContainsRune("hHsSlL", rune(flag)) {
		return KeyInfo{}, false
	}
	k := KeyInfo{Kind: KeyMeta, MetaKey: textOrHex(name), MetaType: string(rune(flag))}
	rest = rest[8:]
	if flag == 'h' {
		if field, after, err := DecodeBytes(rest); err == nil {
			k.MetaField = textOrHex(field)
			rest = after
		}
	}
	k.Rest = Hex(rest)
	return k, true
}

// String is short enough for a table cell: "table 70 row 100", "table 70 index 2", "meta DB:1
// Table:70". A key that is not TiDB's is a quoted text if it looks like one, and else hex.
func (k KeyInfo) String() string { return string(k.Append(nil)) }

// Append appends the text of String. Rows and index entries, which scan prints by the million, do
// not go through package fmt.
func (k *KeyInfo) Append(b []byte) []byte {
	start := len(b)
	if k.KeyspaceID != nil {
		b = fmt.Appendf(b, "keyspace %d ", *k.KeyspaceID)
	}
	switch k.Kind {
	case KeyRow:
		b = append(strconv.AppendInt(append(b, "table "...), k.TableID, 10), " row "...)
		switch {
		case k.UnsignedHandle != 0:
			return strconv.AppendUint(b, k.UnsignedHandle, 10)
		case k.Handle != nil:
			return strconv.AppendInt(b, *k.Handle, 10)
		case strings.Trim(k.CommonHandle, "0123456789") == "" && k.CommonHandle >= "1":
			b = append(b, "0x"...) // it would look like an integer handle
		}
		return append(b, k.CommonHandle...)
	case KeyIndex:
		b = append(strconv.AppendInt(append(b, "table "...), k.TableID, 10), " index "...)
		b = strconv.AppendInt(b, k.IndexID, 10)
		if k.IndexValues == "" {
			return b
		}
		return append(append(b, ' '), k.IndexValues...)
	case KeyTable:
		b = fmt.Appendf(b, "table %d %s", k.TableID, k.Rest)
	case KeyMeta:
		field := k.MetaField
		if isPlainString := k.MetaType == "s" && k.Rest == ""; field == "" && !isPlainString {
			field = "(" + k.MetaType + ")"
		}
		b = fmt.Appendf(b, "meta %s %s %s", k.MetaKey, field, k.Rest)
	default:
		if k.KeyspaceID != nil {
			b = append(b, k.Kind+" "...)
		}
		if rest, _ := hex.DecodeString(k.Rest); len(rest) > 0 || k.KeyspaceID == nil {
			return append(b, keyText(rest)...)
		}
	}
	return append(b[:start], strings.Join(strings.Fields(string(b[start:])), " ")...)
}

// keyText quotes a key that looks like text, as "vol\xFDA\x02", and returns other keys in hex. A
// key looks like text if it has six printable bytes in a row, or begins with three; fewer for a
// short key.
func keyText(key []byte) string {
	const minRun = 6
	minLeadingRun := min(3, (len(key)+3)/4)
	text := []byte{'"'}
	isText := len(key) == 0
	run := 0 // printable bytes in a row, up to the current one
	for i, c := range key {
		run++
		switch {
		case !isPrintable(c):
			text, run = fmt.Appendf(text, `\x%02X`, c), 0
		case c == '"' || c == '\\':
			text = append(text, '\\', c)
		default:
			text = append(text, c)
		}
		beginsWithText := run == minLeadingRun && run == i+1
		if beginsWithText || run == minRun {
			isText = true
		}
	}
	if !isText || looksLikeOtherKey.Match(key) {
		return Hex(key)
	}
	return string(append(text, '"'))
}

// looksLikeOtherKey matches a text that would be read as hex, a list, a name or an escaped key if
// it were pasted into a flag.
var looksLikeOtherKey = regexp.MustCompile(
	`^(([[:xdigit:]]{2})+|[[:xdigit:]]{8,}|\?)$|` +
		`^(0[xX]|\[|t_\d|(table|meta|keyspace|hex) )|\\[0-3x]`)

func isPrintable(c byte) bool { return c >= ' ' && c <= '~' }

// decodeI64 reads TiDB's integer form: big endian with the sign bit flipped. b has at least 8
// bytes.
func decodeI64(b []byte) int64 {
	return int64(binary.BigEndian.Uint64(b) ^ 1<<63)
}

// textOrHex keeps plain ASCII without spaces and turns everything else into upper-case hex.
func textOrHex(b []byte) string {
	for _, c := range b {
		if c <= ' ' || c > '~' {
			return "0x" + Hex(b)
		}
	}
	return string(b)
}

// Space names the group under which statistics count the key: "table N", "meta", "raw keys" or
// "other keys". If the key has a keyspace, "keyspace N, " comes first.
func (k KeyInfo) Space() string {
	s := "other keys"
	switch {
	case k.TableID != 0:
		s = fmt.Sprintf("table %d", k.TableID)
	case k.MetaKey != "":
		s = "meta"
	case k.Kind == KeyRaw:
		s = "raw keys"
	}
	if k.KeyspaceID != nil {
		s = fmt.Sprintf("keyspace %d, %s", *k.KeyspaceID, s)
	}
	return s
}
