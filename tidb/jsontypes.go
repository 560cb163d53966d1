package tidb

import (
	"encoding/binary"
	"fmt"
	"math"
	"regexp"
	"strings"
	"unicode/utf8"
)

// JSON in TiDB can have values whose type its text does not show: a date looks like a string. This
// file writes such JSON as an expression that puts these values back:
//
//	/*T! JSON_REPLACE( */'{"at": "2024-03-17"}'/*T! ,'$."at"',CAST('2024-03-17' AS DATE)) */
//
// TiDB runs the comments. Lightning and IMPORT INTO, which take no expressions, skip them.

// losesType tells whether TiDB reads the text of a JSON scalar as another value.
func losesType(kind byte, v []byte) bool {
	switch kind {
	case jsonOpaque, jsonDate, jsonDatetime, jsonTimestamp, jsonTime:
		return true
	case jsonUint:
		return binary.LittleEndian.Uint64(v) <= math.MaxInt64
	case jsonString:
		_, k := binary.Uvarint(v)
		return !utf8.Valid(v[k:])
	}
	return false
}

// jsonExpression returns the expression for a stored value that appendJSON has turned into text.
// ok is false if no expression makes this value.
func jsonExpression(stored, text []byte) (expression []byte, ok bool) {
	expression = AppendSQL([]byte("/*T! JSON_REPLACE( */"), Value{Text, text})
	expression, ok = appendReplacements(append(expression, "/*T! "...), "$", stored[0], stored[1:])
	return append(expression, ") */"...), ok
}

// plainPath matches a path that can stand in quotes, and in a comment.
var plainPath = regexp.MustCompile(`^[\w$."\[\]]+$`)

// appendReplacements appends a path and an expression for each scalar in v that loses its type.
// appendJSON has accepted v, so that no step can fail on its form.
func appendReplacements(dst []byte, path string, kind byte, v []byte) (_ []byte, ok bool) {
	size, _ := jsonSize(kind, v)
	v = v[:size]
	if losesType(kind, v) {
		literal := "'" + path + "'"
		if !plainPath.MatchString(path) {
			literal = fmt.Sprintf("CONVERT(x'%x' USING utf8mb4)", path)
		}
		scalar := scalarExpression(kind, v)
		hasWildcard := strings.Contains(path, `."*"`) // for TiDB, also in quotes
		return append(dst, ","+literal+","+scalar...), scalar != "" && !hasWildcard
	}
	if kind != jsonObject && kind != jsonArray {
		return dst, true
	}
	for i := range int(binary.LittleEndian.Uint32(v)) {
		e, _ := jsonElementAt(v, kind == jsonObject, i)
		step := fmt.Sprintf("[%d]", i)
		if kind == jsonObject {
			step = "." + string(appendJSONString(nil, e.key))
		}
		if dst, ok = appendReplacements(dst, path+step, e.kind, e.value); !ok {
			return dst, false
		}
	}
	return dst, true
}

// jsonCasts has the type in SQL of each JSON scalar that CAST makes from its text. SQL cannot tell
// a TIMESTAMP in JSON from a DATETIME.
var jsonCasts = map[byte]string{jsonUint: "UNSIGNED", jsonDate: "DATE", jsonTime: "TIME(6)",
	jsonDatetime: "DATETIME(6)", jsonTimestamp: "DATETIME(6)"}

// scalarExpression returns the SQL that makes a JSON scalar; "" if there is none.
func scalarExpression(kind byte, v []byte) string {
	if to := jsonCasts[kind]; to != "" {
		text, _ := new(jsonText).appendValue(nil, kind, v, 0)
		return "CAST('" + strings.Trim(string(text), `"`) + "' AS " + to + ")"
	}
	if kind != jsonOpaque {
		return ""
	}
	// An opaque value has the type of its source. Most types come only from a column.
	size, k := binary.Uvarint(v[1:])
	switch literal := string(appendHex(nil, v[1+k:])); v[0] {
	case typeVarString:
		return literal
	case typeString:
		return fmt.Sprintf("CAST(%s AS BINARY(%d))", literal, size)
	}
	return ""
}
