package rowjudge

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pingcap/tidb/pkg/parser/mysql"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// This file encodes the facts of a row as TiDB stores them.
//
// Source: pingcap/tidb v8.5 pkg/util/rowcodec/encoder.go, pkg/util/codec/codec.go.

var le, be = binary.LittleEndian, binary.BigEndian

// integer returns the bits of a signed or unsigned number.
func integer(text string) uint64 {
	if u, err := strconv.ParseUint(text, 10, 64); err == nil {
		return u
	}
	i, _ := strconv.ParseInt(text, 10, 64)
	return uint64(i)
}

func encodeKey(t *tidb.TableInfo, r *row) []byte {
	id := t.ID
	if t.Partition != nil {
		for _, p := range t.Partition.Definitions {
			if string(p.Name) == r.partition {
				id = p.ID
			}
		}
	}
	key, _ := tidb.RowRange(id)
	if t.PKIsHandle {
		return be.AppendUint64(key, integer(r.values["id"])^1<<63)
	} else if !t.IsCommonHandle {
		return be.AppendUint64(key, integer(r.rowID)^1<<63)
	}
	const bytesFlag, intFlag, uintFlag = 1, 3, 4
	for _, part := range t.Primary().Columns {
		c := t.Columns[part.Offset]
		switch fact := r.values[string(c.Name)]; c.Type.Tp {
		case mysql.TypeVarchar:
			var weights []byte // of utf8mb4_general_ci
			for _, letter := range strings.ToUpper(fact) {
				weights = be.AppendUint16(weights, uint16(letter))
			}
			key = mvcc.EncodeBytes(append(key, bytesFlag), weights)
		case mysql.TypeTimestamp:
			key = be.AppendUint64(append(key, uintFlag), packTime(fact))
		default:
			key = be.AppendUint64(append(key, intFlag), integer(fact)^1<<63)
		}
	}
	return key
}

// encodeCells returns the values by the ids of their columns; nil is NULL. It omits those that can
// be read from the key.
func encodeCells(t *tidb.TableInfo, r *row) map[int64][]byte {
	cells := map[int64][]byte{}
	for _, c := range t.Columns {
		fact, isStored := r.values[string(c.Name)]
		isInKey := (t.PKIsHandle || t.IsCommonHandle) && c.InPrimaryKey() &&
			c.Type.Tp != mysql.TypeVarchar
		if fact == null {
			cells[c.ID] = nil
		} else if isStored && !isInKey {
			cells[c.ID] = encodeValue(c.Type, fact)
		}
	}
	return cells
}

func encodeRow(cells map[int64][]byte) []byte {
	var ids, nulls, ends, data []byte
	for _, id := range slices.Sorted(maps.Keys(cells)) {
		if cells[id] == nil {
			nulls = append(nulls, byte(id))
			continue
		}
		data = append(data, cells[id]...)
		ids, ends = append(ids, byte(id)), le.AppendUint16(ends, uint16(len(data)))
	}
	head := le.AppendUint16(le.AppendUint16([]byte{0x80, 0}, uint16(len(ids))), uint16(len(nulls)))
	return slices.Concat(head, ids, nulls, ends, data)
}

func encodeValue(t tidb.FieldType, fact string) []byte {
	switch t.Tp {
	case mysql.TypeTiny, mysql.TypeShort, mysql.TypeInt24, mysql.TypeLong, mysql.TypeLonglong,
		mysql.TypeYear, mysql.TypeBit, mysql.TypeEnum, mysql.TypeSet:
		return le.AppendUint64(nil, integer(fact))
	case mysql.TypeFloat, mysql.TypeDouble:
		f, _ := strconv.ParseFloat(fact, 64)
		if f < 0 {
			return be.AppendUint64(nil, ^math.Float64bits(f))
		}
		return be.AppendUint64(nil, math.Float64bits(f)|1<<63)
	case mysql.TypeNewDecimal:
		return encodeDecimal(int(t.Flen), int(t.Decimal), fact)
	case mysql.TypeDate, mysql.TypeDatetime, mysql.TypeTimestamp:
		return le.AppendUint64(nil, packTime(fact))
	case mysql.TypeDuration:
		n, micro := splitTime(fact)
		nanos := ((n[0]*3600+n[1]*60+n[2])*1e6 + micro) * 1000
		if fact[0] == '-' {
			nanos = -nanos
		}
		return le.AppendUint64(nil, nanos)
	case mysql.TypeJSON:
		in := json.NewDecoder(strings.NewReader(fact))
		in.UseNumber()
		var value any
		_ = in.Decode(&value) // the server has checked it
		return encodeJSON(value)
	case mysql.TypeTiDBVectorFloat32:
		var all []float32
		_ = json.Unmarshal([]byte(fact), &all)
		b, _ := binary.Append(le.AppendUint32(nil, uint32(len(all))), le, all)
		return b
	}
	return append([]byte{}, fact...)
}

var digits = regexp.MustCompile(`\d+`)

// splitTime returns the numbers of a date or a time, and its microseconds.
func splitTime(text string) (n [6]uint64, micro uint64) {
	text, fraction, _ := strings.Cut(text, ".")
	for i, number := range digits.FindAllString(text, len(n)) {
		n[i] = integer(number)
	}
	return n, integer((fraction + "000000")[:6])
}

func packTime(text string) uint64 {
	n, micro := splitTime(text)
	return (((n[0]*13+n[1])<<5|n[2])<<17|n[3]<<12|n[4]<<6|n[5])<<24 | micro
}

// encodeDecimal writes groups of nine digits, which count from the point in both directions.
func encodeDecimal(precision, scale int, text string) []byte {
	text, isNegative := strings.CutPrefix(text, "-")
	whole, fraction, _ := strings.Cut(text, ".")
	all := fmt.Sprintf("%0*s", precision-scale, whole) +
		fraction + strings.Repeat("0", scale-len(fraction))
	var b []byte
	for _, n := range slices.Concat([]int{(precision - scale) % 9},
		slices.Repeat([]int{9}, (precision-scale)/9+scale/9), []int{scale % 9}) {
		size := [...]int{0, 1, 1, 2, 2, 3, 3, 4, 4, 4}[n]
		b, all = append(b, be.AppendUint32(nil, uint32(integer(all[:n])))[4-size:]...), all[n:]
	}
	b[0] ^= 0x80
	for i := range b {
		if isNegative {
			b[i] ^= 0xFF
		}
	}
	return append([]byte{byte(precision), byte(scale)}, b...)
}

// encodeJSON returns the byte of a value's type, and the value.
func encodeJSON(value any) []byte {
	const objectType, arrayType, literalType, intType, doubleType, stringType = 1, 3, 4, 9, 11, 12
	kind, keys, elements := byte(arrayType), []string(nil), []any(nil)
	switch v := value.(type) {
	case string:
		return append(binary.AppendUvarint([]byte{stringType}, uint64(len(v))), v...)
	case json.Number:
		if i, err := v.Int64(); err == nil {
			return le.AppendUint64([]byte{intType}, uint64(i))
		}
		f, _ := v.Float64()
		return le.AppendUint64([]byte{doubleType}, math.Float64bits(f))
	case []any:
		elements = v
	case object:
		kind, keys = objectType, slices.Sorted(maps.Keys(v))
		for _, key := range keys {
			elements = append(elements, v[key])
		}
	default:
		return []byte{literalType, map[any]byte{true: 1, false: 2}[v]}
	}
	var entries, data []byte
	offset := func() uint32 { return uint32(8 + 6*len(keys) + 5*len(elements) + len(data)) }
	for _, key := range keys {
		entries = le.AppendUint16(le.AppendUint32(entries, offset()), uint16(len(key)))
		data = append(data, key...)
	}
	for _, element := range elements {
		if b := encodeJSON(element); b[0] == literalType {
			entries = append(entries, b[0], b[1], 0, 0, 0)
		} else {
			entries = le.AppendUint32(append(entries, b[0]), offset())
			data = append(data, b[1:]...)
		}
	}
	head := le.AppendUint32(le.AppendUint32([]byte{kind}, uint32(len(elements))), offset())
	return slices.Concat(head, entries, data)
}
