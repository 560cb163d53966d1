package reenter

import (
	"encoding/hex"
	"encoding/json"
	"math"
	"math/big"
	"strconv"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/tikv-repair/tikv-repair/tidb"
)

// value is the content of a column, from the file or from the server.
type value struct {
	form form
	data string
}

type form uint8

const (
	absent form = iota // the table has the column, and the file does not
	null
	text // also a number
	octets
)

// row has a value for each of table.columns. It is nil if there is no row.
type row []value

func parseValue(v gjson.Result) (_ value, ok bool) {
	switch v.Type {
	case gjson.Null:
		return value{form: null}, true
	case gjson.String:
		return value{text, v.Str}, true
	}
	digits := v.Get("hex")
	data, err := hex.DecodeString(digits.Str)
	return value{octets, string(data)}, err == nil && digits.Type == gjson.String
}

// kind is a group of SQL types whose values are written and compared alike.
type kind uint8

const (
	otherKind kind = iota
	exactKind
	floatKind
	doubleKind
	bitKind
	timeKind
	timestampKind
	jsonKind
	stringKind
	longTextKind // also the JSON of MariaDB
)

// kinds is by the data_type of information_schema.
var kinds = map[string]kind{
	"tinyint": exactKind, "smallint": exactKind, "mediumint": exactKind, "int": exactKind,
	"bigint": exactKind, "decimal": exactKind, "year": exactKind,
	"float": floatKind, "double": doubleKind, "bit": bitKind, "json": jsonKind,
	"time": timeKind, "datetime": timeKind, "timestamp": timestampKind,
	"char": stringKind, "varchar": stringKind, "tinytext": stringKind, "text": stringKind,
	"mediumtext": stringKind, "longtext": longTextKind,
}

func (k kind) isNumber() bool { return k == exactKind || k == floatKind || k == doubleKind }

// literal returns SQL for a value. ok is false if the value is not of this kind. Only digits are
// ever copied without quotes, so no content of the file can become a statement.
func (k kind) literal(v value) (sql string, ok bool) {
	switch {
	case v.form == null:
		return "NULL", true
	case k == exactKind: // SQL would compare a string with a number as two doubles
		return v.data, v.form == text && isDecimal(v.data)
	case k == floatKind || k == doubleKind:
		f, ok := k.parseFloat(v.data)
		// SQL compares a FLOAT as a double, so its literal needs all those digits.
		return strconv.FormatFloat(f, 'e', -1, 64), ok && v.form == text
	case k == bitKind:
		return new(big.Int).SetBytes([]byte(v.data)).String(), v.form == octets
	case v.form == octets:
		return "x'" + hex.EncodeToString([]byte(v.data)) + "'", true
	case k == timestampKind: // MariaDB accepts no offset, and the session is in UTC
		return quoteText(strings.TrimSuffix(v.data, utcOffset)), true
	case k == jsonKind:
		return "CAST(" + quoteText(v.data) + " AS JSON)", true
	}
	return quoteText(v.data), true
}

const utcOffset = "+00:00"

func quoteText(s string) string {
	return string(tidb.AppendSQL(make([]byte, 0, len(s)+8),
		tidb.Value{Form: tidb.Text, Data: []byte(s)}))
}

func isDecimal(s string) bool {
	whole, fraction, hasPoint := strings.Cut(strings.TrimPrefix(s, "-"), ".")
	isDigits := func(s string) bool { return s != "" && strings.Trim(s, "0123456789") == "" }
	return isDigits(whole) && (!hasPoint || isDigits(fraction))
}

func (k kind) parseFloat(s string) (f float64, ok bool) {
	bits := 64
	if k == floatKind {
		bits = 32
	}
	f, err := strconv.ParseFloat(s, bits)
	return f, err == nil && !math.IsInf(f, 0) && !math.IsNaN(f)
}

// canonical returns the same text for a value of the file and for the same value from a server.
// Unlike a comparison in SQL, it tells 'a' from 'A' under each collation.
func (k kind) canonical(v value) string {
	s := v.data
	switch {
	case v.form == null:
		return "" // all other results have a prefix
	case k == exactKind:
		digits, isNegative := strings.CutPrefix(s, "-")
		if s = trimFraction(strings.TrimLeft(digits, "0")); isNegative && s != "" {
			s = "-" + s
		}
	case k == floatKind || k == doubleKind:
		if f, ok := k.parseFloat(s); ok {
			s = canonicalFloat(f)
		}
	case k == bitKind:
		s = strings.TrimLeft(s, "\x00")
	case k == timeKind || k == timestampKind:
		s = trimFraction(strings.TrimSuffix(s, utcOffset))
	case k == jsonKind || k == longTextKind && json.Valid([]byte(s)):
		s = canonicalJSON(s)
	}
	return "=" + s
}

// trimFraction removes the zeros at the end of a fraction, and then a bare point.
func trimFraction(s string) string {
	if !strings.Contains(s, ".") {
		return s
	}
	return strings.TrimSuffix(strings.TrimRight(s, "0"), ".")
}

func canonicalFloat(f float64) string {
	if f == 0 { // it may be negative
		return "0"
	}
	return strconv.FormatFloat(f, 'f', -1, 64)
}

// canonicalJSON is necessary because TiDB, MySQL and the file differ in the order of keys, and in
// numbers: TiCDC writes 7 for 7.0.
func canonicalJSON(s string) string {
	var document any
	d := json.NewDecoder(strings.NewReader(s))
	d.UseNumber()
	if d.Decode(&document) != nil {
		return s
	}
	encoded, _ := json.Marshal(withCanonicalNumbers(document)) // it has just been decoded
	return string(encoded)
}

func withCanonicalNumbers(v any) any {
	switch v := v.(type) {
	case map[string]any:
		for key, member := range v {
			v[key] = withCanonicalNumbers(member)
		}
	case []any:
		for i, element := range v {
			v[i] = withCanonicalNumbers(element)
		}
	case json.Number:
		if f, err := v.Float64(); err == nil && strings.ContainsAny(string(v), ".eE") {
			return json.Number(canonicalFloat(f))
		}
	}
	return v
}
