package ddl

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pingcap/tidb/pkg/parser/ast"
)

var (
	errNoColumn = errors.New("the table has no such column")
	errNoKey    = errors.New("the table has no such key")
	errExists   = errors.New("the table has that already")
)

// alter applies one clause of ALTER TABLE to the table's CREATE TABLE. It refuses a change if the
// statement does not show how rows are stored afterwards. For example, TiDB may or may not give a
// column with a new type a new id.
func (t *table) alter(s *ast.AlterTableSpec) (err error) {
	switch s.Tp {
	case ast.AlterTableAddColumns:
		for _, c := range s.NewColumns {
			err = errors.Join(err, t.addColumn(c, s))
		}
		for _, c := range s.NewConstraints {
			err = errors.Join(err, t.addKey(c))
		}
	case ast.AlterTableDropColumn:
		err = t.dropColumn(s.OldColumnName.Name.O)
	case ast.AlterTableModifyColumn, ast.AlterTableChangeColumn:
		err = t.modifyColumn(s)
	case ast.AlterTableAlterColumn:
		err = t.setDefault(s.NewColumns[0])
	case ast.AlterTableAddConstraint:
		err = t.addKey(s.Constraint)
	case ast.AlterTableDropPrimaryKey:
		err = t.dropKey("primary")
	case ast.AlterTableDropIndex:
		err = t.dropKey(s.Name)
	case ast.AlterTableDropForeignKey:
		err = t.dropConstraint(ast.ConstraintForeignKey, s.Name)
	case ast.AlterTableDropCheck:
		err = t.dropConstraint(ast.ConstraintCheck, s.Constraint.Name)
	case ast.AlterTableRenameIndex:
		if i := t.findKey(s.FromKey.O); i >= 0 {
			t.Constraints[i].Name = s.ToKey.O
		} else {
			err = errNoKey
		}
	case ast.AlterTableOption:
		if slices.ContainsFunc(s.Options, isCharset) {
			return errUnsupportedChange
		}
		for _, o := range s.Options {
			t.Options = append(slices.DeleteFunc(t.Options, func(old *ast.TableOption) bool {
				return old.Tp == o.Tp
			}), o)
		}
	case ast.AlterTableLock, ast.AlterTableAlgorithm, ast.AlterTableForce,
		ast.AlterTableEnableKeys, ast.AlterTableDisableKeys:
		// These do not change the definition.
	default:
		return errUnsupportedChange
	}
	if s.IfExists && (err == errNoColumn || err == errNoKey) {
		return nil
	}
	return err
}

func hasOption(c *ast.ColumnDef, types ...ast.ColumnOptionType) bool {
	return slices.ContainsFunc(c.Options, func(o *ast.ColumnOption) bool {
		return slices.Contains(types, o.Tp)
	})
}

// dropOption removes an option from a column, and tells whether the column had it.
func dropOption(c *ast.ColumnDef, tp ast.ColumnOptionType) bool {
	had := hasOption(c, tp)
	c.Options = slices.DeleteFunc(c.Options, func(o *ast.ColumnOption) bool { return o.Tp == tp })
	return had
}

// insert puts a column at a position; without one, at the index at.
func (t *table) insert(c *ast.ColumnDef, p *ast.ColumnPosition, at int) error {
	if p != nil && p.Tp == ast.ColumnPositionFirst {
		at = 0
	} else if p != nil && p.Tp == ast.ColumnPositionAfter {
		previous := t.findColumn(p.RelativeColumn.Name.O)
		if previous < 0 {
			return fmt.Errorf("the table has no column %s", p.RelativeColumn.Name)
		}
		at = previous + 1
	}
	t.Cols = slices.Insert(t.Cols, at, c)
	return nil
}

func (t *table) addColumn(c *ast.ColumnDef, s *ast.AlterTableSpec) error {
	switch exists := t.findColumn(c.Name.Name.O) >= 0; {
	case exists && s.IfNotExists:
		return nil
	case exists:
		return errExists
	case hasOption(c, ast.ColumnOptionPrimaryKey, ast.ColumnOptionAutoIncrement):
		return errUnsupportedChange
	}
	idErr := t.assignColumnID(c, byAlterTable)
	positionErr := t.insert(c, s.Position, len(t.Cols))
	return errors.Join(idErr, positionErr)
}

// dropColumn drops a column, and each index that has only this column.
func (t *table) dropColumn(name string) error {
	i := t.findColumn(name)
	if i < 0 {
		return errNoColumn
	}
	uses := func(c *ast.Constraint) bool {
		return slices.ContainsFunc(c.Keys, func(k *ast.IndexPartSpecification) bool {
			return k.Column != nil && strings.EqualFold(k.Column.Name.O, name)
		})
	}
	needs := func(c *ast.Constraint) bool {
		mustStay := len(c.Keys) > 1 || c.Tp == ast.ConstraintPrimaryKey ||
			c.Tp == ast.ConstraintForeignKey
		return mustStay && uses(c)
	}
	if len(t.Cols) == 1 || hasOption(t.Cols[i], ast.ColumnOptionPrimaryKey) ||
		slices.ContainsFunc(t.Constraints, needs) {
		return errors.New("TiDB does not drop the last column, nor one that a key needs")
	}
	t.Cols, t.Constraints = slices.Delete(t.Cols, i, i+1), slices.DeleteFunc(t.Constraints, uses)
	return nil
}

// modifyColumn takes a new definition of a column with the same name and type.
func (t *table) modifyColumn(s *ast.AlterTableSpec) error {
	c := s.NewColumns[0]
	name := c.Name.Name
	if s.OldColumnName != nil {
		name = s.OldColumnName.Name
	}
	i := t.findColumn(name.O)
	if i < 0 {
		return errNoColumn
	}
	old := t.Cols[i]
	for _, x := range []*ast.ColumnDef{old, c} {
		if hasOption(x, ast.ColumnOptionGenerated, ast.ColumnOptionCollate) {
			return errUnsupportedChange
		}
	}
	if name.L != c.Name.Name.L || old.Tp.String() != c.Tp.String() ||
		hasOption(c, ast.ColumnOptionPrimaryKey, ast.ColumnOptionUniqKey) {
		return errUnsupportedChange
	}
	for _, o := range old.Options { // keys stay
		if o.Tp == ast.ColumnOptionPrimaryKey || o.Tp == ast.ColumnOptionUniqKey {
			c.Options = append(c.Options, o)
		}
	}
	// The new definition takes over the stored form of the old one, with its column id.
	t.stored[c], t.Cols = t.stored[old], slices.Delete(t.Cols, i, i+1)
	return t.insert(c, s.Position, i)
}

// setDefault takes SET DEFAULT or DROP DEFAULT. Old rows keep the default of ADD COLUMN.
func (t *table) setDefault(to *ast.ColumnDef) error {
	i := t.findColumn(to.Name.Name.O)
	if i < 0 {
		return errNoColumn
	}
	dropOption(t.Cols[i], ast.ColumnOptionDefaultValue)
	for _, o := range to.Options {
		t.Cols[i].Options = append(t.Cols[i].Options,
			&ast.ColumnOption{Tp: ast.ColumnOptionDefaultValue, Expr: o.Expr})
	}
	return nil
}

func isIndex(c *ast.Constraint) bool {
	return c.Tp != ast.ConstraintForeignKey && c.Tp != ast.ConstraintCheck
}

// findKey returns the index in Constraints of the key with this name, or -1. TiDB calls a key
// without a name after its first column.
func (t *table) findKey(name string) int {
	return slices.IndexFunc(t.Constraints, func(c *ast.Constraint) bool {
		has := c.Name
		if c.Tp == ast.ConstraintPrimaryKey {
			has = "primary"
		} else if has == "" && len(c.Keys) > 0 && c.Keys[0].Column != nil {
			has = c.Keys[0].Column.Name.O
		}
		return isIndex(c) && strings.EqualFold(has, name)
	})
}

func (t *table) checkKeys(c *ast.Constraint) error {
	for _, k := range c.Keys {
		if k.Column != nil && t.findColumn(k.Column.Name.O) < 0 {
			return fmt.Errorf("the table has no column %s", k.Column.Name)
		}
		if k.Column == nil && c.Tp == ast.ConstraintPrimaryKey {
			return errors.New("a primary key has no expressions")
		}
	}
	return nil
}

func (t *table) addKey(c *ast.Constraint) error {
	if err := t.checkKeys(c); err != nil {
		return err
	}
	primary, _ := t.primaryKey()
	secondPrimary := c.Tp == ast.ConstraintPrimaryKey && primary != nil
	nameTaken := isIndex(c) && c.Name != "" && t.findKey(c.Name) >= 0
	switch exists := secondPrimary || nameTaken; {
	case exists && !c.IfNotExists:
		return errExists
	case !exists:
		t.Constraints = append(t.Constraints, c)
	}
	return nil
}

// dropKey removes a key by its name, whether it is a constraint or an option of a column. The
// columns of a dropped primary key stay NOT NULL.
func (t *table) dropKey(name string) error {
	primary := strings.EqualFold(name, "primary")
	columns, _ := t.primaryKey()
	dropped := false
	// First try the options of the columns. A UNIQUE option makes a key with the name of its
	// column.
	for _, c := range t.Cols {
		if _, in := columns[c.Name.Name.L]; primary && in {
			dropped = dropOption(c, ast.ColumnOptionPrimaryKey)
			if !hasOption(c, ast.ColumnOptionNotNull) {
				c.Options = append(c.Options, &ast.ColumnOption{Tp: ast.ColumnOptionNotNull})
			}
		} else if strings.EqualFold(c.Name.Name.O, name) && !primary {
			dropped = dropOption(c, ast.ColumnOptionUniqKey)
		}
	}
	if dropped {
		return nil
	}
	i := t.findKey(name)
	if i < 0 {
		return errNoKey
	}
	t.Constraints = slices.Delete(t.Constraints, i, i+1)
	return nil
}

func (t *table) dropConstraint(tp ast.ConstraintType, name string) error {
	i := slices.IndexFunc(t.Constraints, func(c *ast.Constraint) bool {
		return c.Tp == tp && strings.EqualFold(c.Name, name)
	})
	if i < 0 {
		return errNoKey
	}
	t.Constraints = slices.Delete(t.Constraints, i, i+1)
	return nil
}
