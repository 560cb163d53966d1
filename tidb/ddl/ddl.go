// Package ddl reads the definitions of tables from SQL text, for clusters whose own schema is lost.
package ddl

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/pingcap/tidb/pkg/parser"
	"github.com/pingcap/tidb/pkg/parser/ast"

	"github.com/tikv-repair/tikv-repair/tidb"
)

// Table is one table of the statements.
type Table struct {
	Database string
	// Create is the statement, without the name of the database.
	Create string
	// Forms are the schemas that the table can have. The statement may not say whether the rows are
	// stored under the primary key.
	Forms []*tidb.TableInfo
}

// Name returns the name of the table with that of its database.
func (t *Table) Name() string { return t.Database + "." + string(t.Forms[0].Name) }

// Schema is the result of statements, which it reads in the order in which they ran on the cluster.
// A statement that changes a table works as in TiDB, or Read refuses it.
type Schema struct {
	// Memory is the remaining budget for parsed statements, in bytes. Read subtracts from it.
	Memory int64
	// Others counts the views, sequences and stored programs. Read does not keep them.
	Others int

	// tables has the tables that exist after the statements so far. run updates it.
	tables   map[tableKey]*table
	charsets map[string][]*ast.TableOption // the defaults of each database, by lower-case name
	database string                        // that USE has named
}

// tableKey is the name of a table in lower case. In the parser's names, the field L is in lower
// case, and O is the original.
type tableKey struct{ database, table string }

// Error is a fault in a text.
type Error struct {
	Line int
	Err  error
}

func (e *Error) Error() string { return fmt.Sprintf("line %d: %v", e.Line, e.Err) }
func (e *Error) Unwrap() error { return e.Err }

// Read runs the statements of a text: a script, a backup of mysqldump or Dumpling, or the answers
// to SHOW CREATE TABLE. database is for tables before the first USE; "" keeps that of the last
// text. Its errors have the type *Error.
func (s *Schema) Read(text io.Reader, database string) error {
	if s.tables == nil {
		s.tables, s.charsets = map[tableKey]*table{}, map[string][]*ast.TableOption{}
	}
	s.database = cmp.Or(database, s.database)
	in, p := newScript(text, &s.Memory), parser.New()
	defer func() { s.Others += in.others }()
	for {
		st, err := in.next()
		if err == io.EOF {
			return nil
		} else if err != nil {
			return &Error{in.line, err}
		}
		if in.database != "" { // a header of mysqldump or a prompt has named it
			s.database, in.database = in.database, ""
		}
		if err := st.checkEncoding(); err != nil {
			return err
		}
		const defaultCharset, defaultCollation = "", ""
		nodes, _, err := p.Parse(st.text, defaultCharset, defaultCollation)
		if err != nil {
			return st.syntaxError(err)
		}
		for _, n := range nodes {
			if err := s.run(n); err != nil {
				return &Error{st.line, err}
			}
		}
	}
}

// Tables returns the tables, in the order of their names.
func (s *Schema) Tables() ([]*Table, error) {
	var out []*Table
	for _, key := range slices.SortedFunc(maps.Keys(s.tables), func(a, b tableKey) int {
		return cmp.Or(cmp.Compare(a.database, b.database), cmp.Compare(a.table, b.table))
	}) {
		x, err := s.tables[key].build()
		if err != nil {
			return nil, fmt.Errorf("table %s.%s: %w", key.database, key.table, err)
		}
		out = append(out, x)
	}
	return out, nil
}

// checkEncoding refuses a statement that is not in UTF-8.
func (st statement) checkEncoding() error {
	for n, text := range strings.Split(st.text, "\n") {
		if !utf8.ValidString(text) {
			return &Error{st.line + n, errors.New("the text is not UTF-8: convert the file, " +
				"for example with iconv -f GBK -t UTF-8")}
		}
	}
	return nil
}

var syntaxErrorPosition = regexp.MustCompile(`(?s)^line (\d+) column \d+ near "([^\r\n]{0,40})`)

// syntaxError shortens an error of the parser, which has all the rest of the statement.
func (st statement) syntaxError(err error) error {
	m := syntaxErrorPosition.FindStringSubmatch(err.Error())
	if m == nil {
		return &Error{st.line, fmt.Errorf("%.200s", err)}
	}
	lineText, near := m[1], m[2]
	line, _ := strconv.Atoi(lineText)
	rest := strings.TrimSuffix(strings.TrimSpace(near), `"`)
	if rest == "" {
		return &Error{st.line + line - 1, errors.New("the statement is not complete")}
	}
	return &Error{st.line + line - 1, fmt.Errorf("TiDB's syntax does not allow %q", rest)}
}

func (s *Schema) key(n *ast.TableName) tableKey {
	return tableKey{strings.ToLower(cmp.Or(n.Schema.O, s.database)), n.Name.L}
}

// run applies one parsed statement to the schema.
func (s *Schema) run(n ast.StmtNode) error {
	switch n := n.(type) {
	case *ast.UseStmt:
		s.database = n.DBName
	case *ast.CreateDatabaseStmt:
		if _, exists := s.charsets[n.Name.L]; !exists {
			s.charsets[n.Name.L] = charsetOptions(n.Options)
		}
	case *ast.AlterDatabaseStmt:
		if o := charsetOptions(n.Options); o != nil {
			s.charsets[cmp.Or(n.Name.L, strings.ToLower(s.database))] = o
		}
	case *ast.DropDatabaseStmt:
		delete(s.charsets, n.Name.L)
		maps.DeleteFunc(s.tables, func(k tableKey, _ *table) bool { return k.database == n.Name.L })
	case *ast.CreateTableStmt:
		if err := s.create(n); err != nil {
			return fmt.Errorf("CREATE TABLE %s: %w", n.Table.Name, err)
		}
	case *ast.DropTableStmt:
		for _, name := range n.Tables {
			if s.tables[s.key(name)] == nil && !n.IfExists {
				return fmt.Errorf("DROP TABLE %s: %w", name.Name, errNoTable)
			}
			delete(s.tables, s.key(name))
		}
	case *ast.RenameTableStmt:
		for _, r := range n.TableToTables {
			err := s.alter(r.OldTable, &ast.AlterTableSpec{Tp: ast.AlterTableRenameTable,
				NewTable: r.NewTable})
			if err != nil {
				return err
			}
		}
	case *ast.AlterTableStmt:
		return s.alter(n.Table, n.Specs...)
	case *ast.CreateIndexStmt:
		kind, ok := map[ast.IndexKeyType]ast.ConstraintType{
			ast.IndexKeyTypeNone:   ast.ConstraintIndex,
			ast.IndexKeyTypeUnique: ast.ConstraintUniq}[n.KeyType]
		if !ok {
			return fmt.Errorf("CREATE INDEX %s: %w", n.IndexName, errUnsupportedChange)
		}
		return s.alter(n.Table, &ast.AlterTableSpec{Tp: ast.AlterTableAddConstraint,
			Constraint: &ast.Constraint{Tp: kind, Name: n.IndexName, IfNotExists: n.IfNotExists,
				Keys: n.IndexPartSpecifications, Option: n.IndexOption}})
	case *ast.DropIndexStmt:
		return s.alter(n.Table, &ast.AlterTableSpec{Tp: ast.AlterTableDropIndex, Name: n.IndexName,
			IfExists: n.IfExists})
	default:
		return fmt.Errorf("%.40q: %w", n.Text(), errUnsupportedChange)
	}
	return nil
}

var (
	errNoTable           = errors.New("no statement before it creates this table")
	errUnsupportedChange = errors.New("the tool cannot follow this change; write its result into " +
		"CREATE TABLE")
)

// charsetOptions returns the options that a table inherits from its database.
func charsetOptions(options []*ast.DatabaseOption) (out []*ast.TableOption) {
	for _, o := range options {
		switch o.Tp {
		case ast.DatabaseOptionCharset:
			out = slices.Insert(out, 0, &ast.TableOption{Tp: ast.TableOptionCharset,
				StrValue: o.Value})
		case ast.DatabaseOptionCollate:
			out = append(out, &ast.TableOption{Tp: ast.TableOptionCollate, StrValue: o.Value})
		}
	}
	return out
}

func isCharset(o *ast.TableOption) bool {
	return o.Tp == ast.TableOptionCharset || o.Tp == ast.TableOptionCollate
}

func (s *Schema) create(n *ast.CreateTableStmt) error {
	key := s.key(n.Table)
	switch exists := s.tables[key] != nil; {
	case key.database == "":
		return errors.New("the table has no database: write USE db; before it")
	case exists && n.IfNotExists:
		return nil
	case exists:
		return errors.New("an earlier statement has created this table")
	case n.ReferTable != nil || n.Select != nil || len(n.Cols) == 0:
		return errors.New("the statement does not list all columns")
	}
	t := &table{database: cmp.Or(n.Table.Schema.O, s.database), CreateTableStmt: n,
		stored: map[*ast.ColumnDef]storedColumn{}}
	n.Table.Schema = ast.CIStr{}
	if !slices.ContainsFunc(n.Options, isCharset) {
		n.Options = append(n.Options, s.charsets[key.database]...)
	}
	for i, c := range n.Cols {
		if t.findColumn(c.Name.Name.O) != i {
			return fmt.Errorf("two columns have the name %s", c.Name.Name)
		}
		if err := t.assignColumnID(c, byCreateTable); err != nil {
			return err
		}
	}
	for _, c := range n.Constraints {
		if err := t.checkKeys(c); err != nil {
			return err
		}
	}
	if p := n.Partition; p != nil && p.Num > maxPartitions {
		return fmt.Errorf("a table has at most %d partitions", maxPartitions)
	}
	s.tables[key] = t
	return nil
}

const maxPartitions = 8192

// rename gives an existing table another name, and returns its new key.
func (s *Schema) rename(from tableKey, name *ast.TableName) (tableKey, error) {
	t, to := s.tables[from], s.key(name)
	taken := to != from && s.tables[to] != nil
	if to.database == "" || taken {
		return from, errors.New("this name is taken, or has no database")
	}
	delete(s.tables, from)
	s.tables[to] = t
	t.database = cmp.Or(name.Schema.O, s.database)
	t.Table.Name = name.Name
	return to, nil
}

func (s *Schema) alter(name *ast.TableName, specs ...*ast.AlterTableSpec) error {
	key := s.key(name)
	t := s.tables[key]
	if t == nil {
		return fmt.Errorf("table %s: %w", name.Name, errNoTable)
	}
	for _, spec := range specs {
		var err error
		if spec.Tp == ast.AlterTableRenameTable {
			key, err = s.rename(key, spec.NewTable)
		} else {
			err = t.alter(spec)
		}
		if err != nil {
			what, _ := sql(spec) // a part of the text names the change, too
			return fmt.Errorf("table %s, %.80s: %w", name.Name, what, err)
		}
	}
	return nil
}
