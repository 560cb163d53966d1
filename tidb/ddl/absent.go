package ddl

import (
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pingcap/tidb/pkg/parser/ast"
	"github.com/pingcap/tidb/pkg/parser/mysql"
	"github.com/pingcap/tidb/pkg/parser/opcode"
	"github.com/pingcap/tidb/pkg/parser/test_driver" // the values of literals
	"github.com/pingcap/tidb/pkg/parser/types"
)

// absentValue returns the value of a column in rows that were written before the column existed. It
// has the form of tidb.Column.OriginDefault; nil is NULL. added is true for ADD COLUMN, and false
// for a column of CREATE TABLE. Even a column of CREATE TABLE may be newer than some rows, if the
// statement comes from a backup.
func absentValue(c *ast.ColumnDef, added bool) ([]byte, error) {
	var l literal
	for _, o := range c.Options {
		if o.Tp != ast.ColumnOptionDefaultValue {
			continue
		}
		var ok bool
		if l, ok = literalOf(o.Expr); !ok && added {
			return nil, errors.New("older rows have the value that the default had at that " +
				"moment: add the column with this value, then write ALTER COLUMN … SET DEFAULT")
		}
	}
	switch {
	case l.kind != null:
		return l.convertTo(c.Tp)
	case added && hasOption(c, ast.ColumnOptionNotNull):
		return zeroOf(c.Tp), nil
	}
	return nil, nil
}

// literal is a constant of SQL, as literalOf has read it. text has its digits, or its bytes without
// quotes.
type literal struct {
	kind literalKind
	text string
}

type literalKind int

const (
	null literalKind = iota
	number
	quoted
	binary // as 0x41 or b'1'; text has the bytes
)

// literalOf returns false if e is no constant.
func literalOf(e ast.ExprNode) (literal, bool) {
	switch e := e.(type) {
	case *ast.ParenthesesExpr:
		return literalOf(e.Expr)
	case *ast.UnaryOperationExpr:
		l, _ := literalOf(e.V)
		isSign := e.Op == opcode.Minus || e.Op == opcode.Plus
		if l.kind != number || !isSign {
			break
		}
		if e.Op == opcode.Minus {
			l.text = strings.TrimPrefix("-"+l.text, "--") // two minus signs cancel
		}
		return l, true
	case *test_driver.ValueExpr:
		switch v := e.GetValue().(type) {
		case nil:
			return literal{}, true
		case string:
			return literal{quoted, v}, true
		case test_driver.BinaryLiteral:
			return literal{binary, string(v)}, true
		case float64:
			return literal{number, strconv.FormatFloat(v, 'f', -1, 64)}, true
		default:
			return literal{number, fmt.Sprint(v)}, true
		}
	}
	return literal{}, false
}

var numeral = regexp.MustCompile(`^[-+]?(\d+\.?\d*|\.\d+)([eE][-+]?\d{1,3})?$`)

func (l literal) number() (*big.Rat, error) {
	if l.kind == binary {
		return new(big.Rat).SetInt(new(big.Int).SetBytes([]byte(l.text))), nil
	}
	if s := strings.TrimSpace(l.text); numeral.MatchString(s) {
		if n, ok := new(big.Rat).SetString(s); ok {
			return n, nil
		}
	}
	return nil, fmt.Errorf("the default %.40q is no number", l.text)
}

// convertTo converts the constant to a type, as TiDB does. An empty value is not nil, because
// nil means NULL.
func (l literal) convertTo(t *types.FieldType) ([]byte, error) {
	tp := t.GetType()
	switch {
	case tp == mysql.TypeEnum || tp == mysql.TypeSet:
		return l.convertToElements(t)
	case tp == mysql.TypeBit && l.kind != number, !isNumeric(tp):
		return append([]byte{}, l.text...), nil
	}
	n, err := l.number()
	if err != nil {
		return nil, err
	}
	switch tp {
	case mysql.TypeFloat, mysql.TypeDouble:
		f, _ := n.Float64()
		if t.GetDecimal() >= 0 {
			return []byte(n.FloatString(t.GetDecimal())), nil
		}
		return strconv.AppendFloat(nil, f, 'g', -1, 64), nil
	case mysql.TypeNewDecimal:
		return []byte(n.FloatString(max(t.GetDecimal(), 0))), nil
	}
	integer, _ := new(big.Int).SetString(n.FloatString(0), 10)
	if tp == mysql.TypeBit {
		return append([]byte{}, integer.Bytes()...), nil
	}
	return integer.Append(nil, 10), nil
}

// isNumeric tells whether a dump writes the values of a type without quotes, or as bits.
func isNumeric(tp byte) bool {
	return mysql.IsIntegerType(tp) || slices.Contains([]byte{mysql.TypeFloat, mysql.TypeDouble,
		mysql.TypeNewDecimal, mysql.TypeYear, mysql.TypeBit}, tp)
}

// convertToElements converts the constant to an ENUM or a SET.
func (l literal) convertToElements(t *types.FieldType) ([]byte, error) {
	elems, isSet := t.GetElems(), t.GetType() == mysql.TypeSet
	missing := fmt.Errorf("the default %.40q is no element of the type", l.text)
	var chosen []int
	// A number is the position of an ENUM's element, from 1 on, or a bit mask of a SET's elements.
	// A text has the names; an empty one is the empty SET.
	if l.kind == number {
		n, err := strconv.ParseUint(l.text, 10, 64)
		if err != nil {
			return nil, missing
		}
		if !isSet {
			if n == 0 || n > uint64(len(elems)) {
				return nil, missing
			}
			return append([]byte{}, elems[n-1]...), nil
		}
		for i := range elems {
			if n>>i&1 == 1 {
				chosen = append(chosen, i)
			}
		}
	} else if !isSet || l.text != "" {
		names := []string{l.text}
		if isSet {
			names = strings.Split(l.text, ",")
		}
		for _, name := range names {
			name = strings.TrimRight(name, " ")
			i := slices.Index(elems, name)
			if i < 0 { // the collation may ignore case
				i = slices.IndexFunc(elems, func(e string) bool {
					return strings.EqualFold(e, name)
				})
			}
			if i < 0 {
				return nil, missing
			}
			chosen = append(chosen, i)
		}
	}
	// The result has each chosen element once, in the order of the type.
	var names []string
	for i, e := range elems {
		if slices.Contains(chosen, i) {
			names = append(names, e)
		}
	}
	return append([]byte{}, strings.Join(names, ",")...), nil
}

// zeroOf returns the value of an added column that is NOT NULL and has no default.
func zeroOf(t *types.FieldType) []byte {
	zero := ""
	switch tp := t.GetType(); {
	case tp == mysql.TypeYear:
		zero = "0000"
	case tp == mysql.TypeDate:
		zero = "0000-00-00"
	case tp == mysql.TypeDatetime || tp == mysql.TypeTimestamp:
		zero = "0000-00-00 00:00:00"
	case tp == mysql.TypeDuration:
		zero = "00:00:00"
	case tp == mysql.TypeJSON:
		zero = "null"
	case tp == mysql.TypeEnum:
		zero = t.GetElems()[0]
	case isNumeric(tp) && tp != mysql.TypeBit:
		zero = "0"
	}
	return append([]byte{}, zero...)
}
