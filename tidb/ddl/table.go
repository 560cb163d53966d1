package ddl

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/pingcap/tidb/pkg/parser/ast"
	"github.com/pingcap/tidb/pkg/parser/format"
	"github.com/pingcap/tidb/pkg/parser/mysql"
	"github.com/pingcap/tidb/pkg/parser/types"

	"github.com/tikv-repair/tikv-repair/tidb"
)

// table is the definition of one table while SQL text is read: its parsed CREATE TABLE, with the
// ALTER TABLE statements so far applied to it. At the end, build turns it into the schema that TiDB
// would have stored. With that schema, the tool can decode rows although the cluster's own schema
// is lost.
type table struct {
	// database is the name of the table's database. CREATE TABLE sets it, and a rename changes it.
	database string
	*ast.CreateTableStmt
	// stored has an entry for each column. assignColumnID adds it, and counts lastColumnID up.
	stored       map[*ast.ColumnDef]storedColumn
	lastColumnID int64
}

// storedColumn has the facts that decoding a column needs, and that its SQL definition does not
// show. Encoded rows name a column by its id. A later ALTER TABLE changes neither field.
type storedColumn struct {
	id int64
	// originDefault is the value in rows from before ADD COLUMN; nil is NULL.
	originDefault []byte
}

// These constants say which statement has defined a column, for example in assignColumnID.
const (
	byCreateTable = false
	byAlterTable  = true
)

// assignColumnID gives a new column its id, as TiDB does. added: ALTER TABLE has added it.
func (t *table) assignColumnID(c *ast.ColumnDef, added bool) error {
	originDefault, err := absentValue(c, added)
	if err != nil {
		return fmt.Errorf("column %s: %w", c.Name.Name, err)
	}
	t.lastColumnID++
	t.stored[c] = storedColumn{t.lastColumnID, originDefault}
	return nil
}

// findColumn returns the index of a column, or -1.
func (t *table) findColumn(name string) int {
	return slices.IndexFunc(t.Cols, func(c *ast.ColumnDef) bool {
		return strings.EqualFold(c.Name.Name.O, name)
	})
}

// sql returns a statement, or a part of one, as text.
func sql(n interface {
	Restore(*format.RestoreCtx) error
}) (string, error) {
	var b strings.Builder
	err := n.Restore(format.NewRestoreCtx(format.DefaultRestoreFlags|
		format.RestoreTiDBSpecialComment|format.RestoreStringWithoutDefaultCharset|
		format.RestoreStringEscapeBackslash, &b))
	return b.String(), err
}

// forClient escapes the bytes of a string that the mysql client would refuse or drop.
var forClient = strings.NewReplacer("\x00", `\0`, "\r\n", `\r\n`)

// build returns the finished table. Rows are encoded differently if the primary key is clustered.
// If the statement says neither CLUSTERED nor NONCLUSTERED, Table.Forms gets a schema for each
// case. build writes each schema as TiDB's JSON, and parses it like a stored one.
func (t *table) build() (*Table, error) {
	out := &Table{Database: t.database}
	create, err := sql(t.CreateTableStmt)
	if err != nil {
		return nil, err
	}
	out.Create = forClient.Replace(create) + ";\n"
	key, clustered := t.primaryKey()
	forms := []bool{true, false} // for each form, whether its primary key is clustered
	switch {
	case len(key) == 0 || clustered == ast.PrimaryKeyTypeNonClustered:
		forms = []bool{false}
	case clustered == ast.PrimaryKeyTypeClustered:
		forms = []bool{true}
	}
	for _, form := range forms {
		text, err := json.Marshal(t.info(key, form))
		if err != nil {
			return nil, err
		}
		info, err := tidb.ParseTableInfo(text)
		if err != nil {
			return nil, err
		}
		// Set the values for rows from before ADD COLUMN only now. They may be invalid UTF-8, which
		// JSON would not preserve.
		for i, c := range info.Columns[:len(t.Cols)] {
			absent := t.stored[t.Cols[i]].originDefault
			if c.Type.Tp == mysql.TypeBit {
				c.OriginDefaultBit = absent
			} else if absent != nil {
				c.OriginDefault = string(absent)
			}
		}
		out.Forms = append(out.Forms, info)
	}
	return out, nil
}

// primaryKey maps the lower-case name of each column of the primary key to its prefix length, such
// as 10 for name(10). key is nil if the table has no primary key.
func (t *table) primaryKey() (key map[string]int, clustered ast.PrimaryKeyType) {
	for _, c := range t.Cols {
		for _, o := range c.Options {
			if o.Tp == ast.ColumnOptionPrimaryKey {
				return map[string]int{c.Name.Name.L: types.UnspecifiedLength}, o.PrimaryKeyTp
			}
		}
	}
	for _, c := range t.Constraints {
		if c.Tp == ast.ConstraintPrimaryKey {
			key = map[string]int{}
			for _, part := range c.Keys {
				key[part.Column.Name.L] = part.Length
			}
			if c.Option != nil {
				clustered = c.Option.PrimaryKeyTp
			}
			return key, clustered
		}
	}
	return nil, ast.PrimaryKeyTypeDefault
}

// object is a JSON object.
type object map[string]any

// The format versions in TiDB's JSON. Lower values would switch on rules for old schemas, such as
// reading utf8 as utf8mb4.
const (
	tableInfoVersion  = 5
	columnInfoVersion = 2
)

// info returns the JSON object that TiDB would store as the table's schema. key is the result of
// primaryKey, and clustered says whether rows are stored under that key.
func (t *table) info(key map[string]int, clustered bool) object {
	charset, collate := "utf8mb4", "utf8mb4_bin"
	for _, o := range t.Options {
		switch o.Tp {
		case ast.TableOptionCharset:
			charset, collate = o.StrValue, ""
		case ast.TableOptionCollate:
			collate = o.StrValue
			charset, _, _ = strings.Cut(collate, "_")
		}
	}
	// A clustered key of one integer column is the handle itself, and has no index. Any other
	// clustered key is a "common handle".
	var cols []object
	integer := false
	for _, c := range t.Cols {
		_, inKey := key[c.Name.Name.L]
		col := t.columnInfo(c, inKey, charset, collate)
		cols = append(cols, col)
		if inKey && len(key) == 1 && mysql.IsIntegerType(c.Tp.GetType()) {
			integer = true
		}
	}
	indexes, hidden := t.secondaryIndexes()
	info := object{"name": t.Table.Name.O, "state": tidb.Public, "version": tableInfoVersion,
		"charset": charset, "collate": collate, "cols": append(cols, hidden...),
		"constraint_info": t.checks(), "auto_random_bits": t.autoRandomBits(),
		"pk_is_handle": clustered && integer, "is_common_handle": clustered && !integer}
	if len(key) > 0 && !(clustered && integer) {
		indexes = append(indexes, object{"idx_name": "PRIMARY", "is_primary": true,
			"is_unique": true, "state": tidb.Public, "idx_cols": t.keyColumns()})
	}
	info["index_info"] = indexes
	if t.Partition != nil {
		info["partition"] = t.partitioning()
	}
	return info
}

// keyColumns are the columns of the primary key, in its order.
func (t *table) keyColumns() (out []object) {
	add := func(name string, length int) {
		out = append(out, object{"name": name, "offset": t.findColumn(name), "length": length})
	}
	for _, c := range t.Constraints {
		if c.Tp == ast.ConstraintPrimaryKey {
			for _, part := range c.Keys {
				add(part.Column.Name.O, part.Length)
			}
			return out
		}
	}
	// Without a constraint, the key is a single column with the option PRIMARY KEY.
	key, _ := t.primaryKey()
	for name := range key {
		add(name, types.UnspecifiedLength)
	}
	return out
}

// columnInfo returns the JSON object of one column. charset and collate are the table's defaults.
func (t *table) columnInfo(c *ast.ColumnDef, inKey bool, charset, collate string) object {
	tp := tidb.FieldType{Tp: c.Tp.GetType(), Flag: uint64(c.Tp.GetFlag()),
		Flen: int64(c.Tp.GetFlen()), Decimal: int64(c.Tp.GetDecimal()), Charset: c.Tp.GetCharset(),
		Collate: c.Tp.GetCollate(), Elems: c.Tp.GetElems()}
	if tp.Flen < 0 { // the statement gives no length
		flen, decimal := mysql.GetDefaultFieldLengthAndDecimal(tp.Tp)
		tp.Flen = int64(flen)
		if tp.Decimal < 0 {
			tp.Decimal = int64(decimal)
		}
	}
	switch tp.Tp {
	case mysql.TypeNewDecimal, mysql.TypeDatetime, mysql.TypeTimestamp, mysql.TypeDuration:
		tp.Decimal = max(tp.Decimal, 0)
	}
	if tp.Charset == "" {
		tp.Charset, tp.Collate = charset, collate
	}
	col := object{"id": t.stored[c].id, "name": c.Name.Name.O, "state": tidb.Public,
		"version": columnInfoVersion}
	if inKey {
		tp.Flag |= uint64(mysql.PriKeyFlag | mysql.NotNullFlag)
	}
	for _, o := range c.Options {
		switch o.Tp {
		case ast.ColumnOptionNotNull:
			tp.Flag |= uint64(mysql.NotNullFlag)
		case ast.ColumnOptionAutoIncrement:
			tp.Flag |= uint64(mysql.AutoIncrementFlag)
		case ast.ColumnOptionGenerated:
			col["generated_expr_string"], col["generated_stored"] = expressionText(o.Expr), o.Stored
		case ast.ColumnOptionOnUpdate:
			tp.Flag |= uint64(mysql.OnUpdateNowFlag)
		case ast.ColumnOptionCollate:
			tp.Collate = o.StrValue
			tp.Charset, _, _ = strings.Cut(o.StrValue, "_")
		}
	}
	col["type"] = tp
	return col
}
