package ddl

import (
	"fmt"

	"github.com/pingcap/tidb/pkg/parser/ast"
	"github.com/pingcap/tidb/pkg/parser/types"

	"github.com/tikv-repair/tikv-repair/tidb"
)

// This file has the parts of a schema that decide how a server takes rows back: indexes,
// constraints and partitions. Each is in the form of TiDB's JSON.

// expressionText returns an expression of the table as SQL. It cannot fail, because table.build has
// written the entire statement before.
func expressionText(e ast.ExprNode) string {
	text, _ := sql(e)
	return text
}

// secondaryIndexes returns the indexes without the primary key, and a hidden column for each
// expression in them. The ids of both are unknown, and 0.
func (t *table) secondaryIndexes() (indexes, hidden []object) {
	add := func(name string, unique bool, parts ...object) {
		indexes = append(indexes,
			object{"idx_name": name, "is_unique": unique, "state": tidb.Public, "idx_cols": parts})
	}
	for i, c := range t.Cols {
		if hasOption(c, ast.ColumnOptionUniqKey) {
			const unique = true
			add(c.Name.Name.O, unique, object{"offset": i, "length": types.UnspecifiedLength})
		}
	}
	for _, c := range t.Constraints {
		if c.Tp == ast.ConstraintPrimaryKey || len(c.Keys) == 0 {
			continue
		}
		var parts []object
		for _, part := range c.Keys {
			offset := len(t.Cols) + len(hidden)
			if part.Expr == nil {
				offset = t.findColumn(part.Column.Name.O)
			} else {
				cast, isCast := part.Expr.(*ast.FuncCastExpr)
				hidden = append(hidden, object{"name": fmt.Sprint("_V$_", offset), "hidden": true,
					"state": tidb.Public, "generated_expr_string": expressionText(part.Expr),
					"type": tidb.FieldType{Array: isCast && cast.Tp.IsArray()}})
			}
			if offset >= 0 {
				parts = append(parts, object{"offset": offset, "length": part.Length})
			}
		}
		add(c.Name, c.Tp == ast.ConstraintUniq || c.Tp == ast.ConstraintUniqKey ||
			c.Tp == ast.ConstraintUniqIndex, parts...)
	}
	return indexes, hidden
}

// checks returns the CHECK constraints of the table and of its columns.
func (t *table) checks() (all []object) {
	add := func(name string, e ast.ExprNode, enforced bool) {
		if name == "" {
			name = expressionText(e)
		}
		all = append(all, object{"constraint_name": name, "expr_string": expressionText(e),
			"enforced": enforced, "state": tidb.Public})
	}
	for _, c := range t.Cols {
		for _, o := range c.Options {
			if o.Tp == ast.ColumnOptionCheck {
				add(o.ConstraintName, o.Expr, o.Enforced)
			}
		}
	}
	for _, c := range t.Constraints {
		if c.Tp == ast.ConstraintCheck {
			add(c.Name, c.Expr, c.Enforced)
		}
	}
	return all
}

// autoRandomBits returns the shard bits of AUTO_RANDOM; 0 if no column has it.
func (t *table) autoRandomBits() int {
	const defaultBits = 5
	for _, c := range t.Cols {
		for _, o := range c.Options {
			switch {
			case o.Tp != ast.ColumnOptionAutoRandom:
			case o.AutoRandOpt.ShardBits > 0:
				return o.AutoRandOpt.ShardBits
			default:
				return defaultBits
			}
		}
	}
	return 0
}

// partitioning returns the partitions without names: nobody knows which one has which id.
func (t *table) partitioning() object {
	p := t.Partition
	n := max(int(p.Num), len(p.Definitions))
	var columns []string
	for _, c := range p.ColumnNames {
		columns = append(columns, c.Name.O)
	}
	info := object{"enable": true, "type": int(p.Tp), "columns": columns, "num": n,
		"definitions": make([]object, n)}
	if p.Expr != nil {
		info["expr"] = expressionText(p.Expr)
	}
	return info
}
