package describe

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file reads the names that TiDB and this tool give to keys.
//
// Source: pingcap/tidb v8.5 pkg/store/driver/txn/error.go (prettyWriteKey), pkg/executor/split.go.

const (
	hexBytes = `((?:[[:xdigit:]]{2})*)`
	// A decimal handle has no leading zero. A clustered primary key in hex always has one.
	decimal = `(-?[1-9]\d*|0)`
)

var (
	// These have the same groups: table, "r", handle, "i", index, and further bytes.
	tableNames = []*regexp.Regexp{
		// SHOW TABLE REGIONS: t_70_, t_70_r_100, t_70_i_1_0380
		regexp.MustCompile(`^t_(\d+)(?:_(?:(r)(?:_` + decimal + `)?|(i)(?:_(\d+))?)?)??(?:_` +
			hexBytes + `)?$`),
		// mvcc.KeyInfo: table 70 (shop.orders), table 70 row 100, table 70 index 1 0380
		regexp.MustCompile(`^table (\d+)(?: (r)ow(?: ` + decimal + `)?| (i)ndex (-?\d+))?` +
			`(?: (?:0x)?` + hexBytes + `)?(?: \(.*\))?$`),
	}
	metaName = regexp.MustCompile(
		`^meta (\S+)(?: \(([hHsSlL])\)| (\S+))?(?: ` + hexBytes + `)?$`)
	keyspaceName = regexp.MustCompile(`^keyspace (\d+) (?:(raw|txn) ?)?(.*)$`)
	boundaryName = regexp.MustCompile(`^hex ` + hexBytes + `$`) // see BoundText

	// These are from error 9007.
	conflictName = regexp.MustCompile(`^\{?tableID=(\d+),(?: tableName=[^=]*,)? ` +
		`(?:handle=(-?\d+)|handle=\{([^{}]*)\}|indexID=(\d+), indexValues=\{([^{}]*), \})\}?$`)
	conflictMetaName = regexp.MustCompile(`^\{metaKey=true, key=(\S+), field=(\S+)\}$`)
)

// parseName returns the user key that a name stands for. Both results are nil for another text.
func parseName(text string) ([]byte, error) {
	for _, name := range tableNames {
		if m := name.FindStringSubmatch(text); m != nil {
			return buildTableKey(m[1], cmp.Or(m[2], m[4]), cmp.Or(m[3], m[5]), m[6])
		}
	}
	if m := metaName.FindStringSubmatch(text); m != nil {
		return buildMetaKey(m[1], m[2], m[3], m[4])
	}
	if m := conflictMetaName.FindStringSubmatch(text); m != nil {
		return buildMetaKey(m[1], "", m[2], "")
	}
	if m := keyspaceName.FindStringSubmatch(text); m != nil {
		return buildKeyspaceKey(m[1], m[2], m[3])
	}
	if m := boundaryName.FindStringSubmatch(text); m != nil {
		return hex.DecodeString(m[1])
	}
	m := conflictName.FindStringSubmatch(text)
	if m == nil {
		return nil, nil
	}
	table, handle, index, values := m[1], m[2], m[4], cmp.Or(m[3], m[5])
	kind := "r"
	if index != "" {
		kind = "i"
	}
	key, err := buildTableKey(table, kind, cmp.Or(handle, index), "")
	if err != nil || handle != "" {
		return key, err
	}
	return nil, &UnusableKeyError{Candidates: encodeUntyped(key, strings.Split(values, ", ")),
		Reason: "TiDB prints these values without their types: paste originalKey=… or " +
			"originalPrimaryKey=… of the same error"}
}

// buildTableKey returns t<table>_<kind><number><rest>. The last three may be empty; rest is hex.
func buildTableKey(table, kind, number, rest string) ([]byte, error) {
	id, err := strconv.ParseInt(table, 10, 64)
	if err != nil {
		return nil, err
	}
	key := appendInt([]byte{'t'}, id)
	if kind != "" {
		key = append(key, '_', kind[0])
	}
	if number != "" {
		id, err = strconv.ParseInt(number, 10, 64)
		if unsigned, unsignedErr := strconv.ParseUint(number, 10, 64); unsignedErr == nil &&
			kind == "r" {
			id, err = int64(unsigned), nil // TiDB stores the bits of a BIGINT UNSIGNED
		}
		if err != nil {
			return nil, err
		}
		key = appendInt(key, id)
	}
	return hex.AppendDecode(key, []byte(rest))
}

// buildMetaKey returns a key of TiDB's schema. Without a kind, it is the field of a hash, or else a
// string.
func buildMetaKey(name, kind, field, rest string) ([]byte, error) {
	appendPart := func(key []byte, part string) []byte {
		if b, err := parseHex(part); err == nil && strings.HasPrefix(part, "0x") {
			return mvcc.EncodeBytes(key, b)
		}
		return mvcc.EncodeBytes(key, []byte(part))
	}
	key := appendPart([]byte{'m'}, name)
	if field != "" {
		key = appendPart(binary.BigEndian.AppendUint64(key, 'h'), field)
	} else {
		key = binary.BigEndian.AppendUint64(key, uint64(cmp.Or(kind, "s")[0]))
	}
	return hex.AppendDecode(key, []byte(rest))
}

func buildKeyspaceKey(keyspace, kind, rest string) ([]byte, error) {
	id, err := strconv.ParseUint(keyspace, 10, 24)
	if err != nil {
		return nil, err
	}
	key := binary.BigEndian.AppendUint32(nil, uint32(id))
	key[0] = 'x'
	if kind == mvcc.KeyRaw {
		key[0] = 'r'
	}
	inner, err := parseBare(rest)
	return append(key, inner...), err
}

// encodeUntyped returns the keys in which some printed values follow a prefix. Each value may be a
// string, an integer, a time (which TiDB prints as its unsigned number), or NULL.
func encodeUntyped(prefix []byte, values []string) [][]byte {
	const nullFlag, bytesFlag, intFlag, uintFlag = 0, 1, 3, 4
	const maxKeys = 256
	keys := [][]byte{prefix}
	for _, v := range values {
		forms := [][]byte{mvcc.EncodeBytes([]byte{bytesFlag}, []byte(v))}
		if n, err := strconv.ParseInt(v, 10, 64); err == nil {
			forms = append(forms, appendInt([]byte{intFlag}, n))
		}
		if n, err := strconv.ParseUint(v, 10, 64); err == nil {
			forms = append(forms, binary.BigEndian.AppendUint64([]byte{uintFlag}, n))
		}
		if v == "" {
			forms = append(forms, []byte{nullFlag})
		}
		var longer [][]byte
		for _, key := range keys {
			for _, form := range forms {
				longer = append(longer, slices.Concat(key, form))
			}
		}
		if keys = longer; len(keys) > maxKeys {
			return nil
		}
	}
	return keys
}

// appendInt appends TiDB's form of an integer: big endian, with the sign bit flipped.
func appendInt(key []byte, n int64) []byte {
	return binary.BigEndian.AppendUint64(key, uint64(n)^1<<63)
}

// TableRowKey returns the user key of a TiDB row with an integer handle.
func TableRowKey(table, handle int64) []byte {
	return appendInt(append(appendInt([]byte{'t'}, table), "_r"...), handle)
}
