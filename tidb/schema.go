package tidb

import (
	"encoding/json"
	"fmt"
)

// Database has the fields of DBInfo that the tool needs.
type Database struct {
	ID               int64
	Name             string
	Charset, Collate string
	Policy           string // the name of its placement policy; "": none
}

// Create returns the statement that makes the database.
func (d *Database) Create() string {
	s := "CREATE DATABASE IF NOT EXISTS " + Quote(d.Name)
	if d.Charset != "" {
		s += " /*!40100 DEFAULT CHARACTER SET " + d.Charset
		if d.Collate != "" {
			s += " COLLATE " + d.Collate
		}
		s += " */"
	}
	return s + ";\n"
}

// Later returns the statement that sets the placement policy after the rows are loaded; "": none.
func (d *Database) Later() string {
	if d.Policy == "" {
		return ""
	}
	return "ALTER DATABASE " + Quote(d.Name) + " PLACEMENT POLICY=" + Quote(d.Policy) + ";\n"
}

// Table has the fields of TableInfo that the tool needs. If a table has partitions, its rows are
// stored under the ids of the partitions.
type Table struct {
	ID         int64
	Name       string
	Partitions []Partition
	Indexes    []int64 // their ids
}

// Partition is one part of a table, with an id of its own.
type Partition struct {
	ID   int64
	Name string
}

// name is {"O":"Name","L":"name"}, as written and in lower case, or a plain string in old schemas.
type name string

func (n *name) UnmarshalJSON(b []byte) error {
	if len(b) > 0 && b[0] == '"' {
		return json.Unmarshal(b, (*string)(n))
	}
	var x struct{ O string }
	err := json.Unmarshal(b, &x)
	*n = name(x.O)
	return err
}

// ParseDatabase reads the value of a DatabaseKey.
// Source: pingcap/tidb v8.5 pkg/meta/model/db.go.
func ParseDatabase(value []byte) (Database, error) {
	var x struct {
		ID      int64     `json:"id"`
		Name    name      `json:"db_name"`
		Charset string    `json:"charset"`
		Collate string    `json:"collate"`
		Policy  PolicyRef `json:"policy_ref_info"`
	}
	if err := json.Unmarshal(value, &x); err != nil {
		return Database{}, fmt.Errorf("DBInfo: %w", err)
	}
	return Database{x.ID, string(x.Name), x.Charset, x.Collate, string(x.Policy.Name)}, nil
}

// The changes of the schema after which rows remain that belong to no table.
const (
	dropTable     = 4
	truncateTable = 11
)

// ParseDropped reads a finished DDL job. If the job dropped or truncated a table, t is that table
// with the id of its old rows. db then has the id and the name of its database. For other jobs, and
// for a truncated table with partitions, t is nil. Source: pingcap/tidb v8.5 pkg/meta/model/job.go.
func ParseDropped(value []byte) (t *TableInfo, db Database, err error) {
	var x struct {
		Type       int    `json:"type"`
		SchemaID   int64  `json:"schema_id"`
		SchemaName string `json:"schema_name"`
		TableID    int64  `json:"table_id"`
		Binlog     struct{ TableInfo json.RawMessage }
	}
	if err := json.Unmarshal(value, &x); err != nil {
		return nil, db, fmt.Errorf("DDL job: %w", err)
	}
	leavesRows := x.Type == dropTable || x.Type == truncateTable
	if !leavesRows || len(x.Binlog.TableInfo) == 0 {
		return nil, db, nil
	}
	if t, err = ParseTableInfo(x.Binlog.TableInfo); err != nil {
		return nil, db, err
	}
	if x.Type == truncateTable && t.Partition != nil && t.Partition.Enable {
		return nil, db, nil // t has the ids of the new partitions, not those of the old rows
	}
	t.ID, t.State = x.TableID, Public
	for _, c := range t.Columns { // a dropped table is no longer public
		if c.State == stateNone {
			c.State = Public
		}
	}
	return t, Database{ID: x.SchemaID, Name: x.SchemaName}, nil
}

// AddSuffix renames a table, so that it can be created beside the original. That includes its CHECK
// constraints, whose names are unique in a database. It shortens a name that would be too long.
func (t *TableInfo) AddSuffix(suffix string) {
	const maxLength = 64 // characters
	extend := func(n name) name {
		return name(fmt.Sprintf("%.*s%s", maxLength-len(suffix), n, suffix))
	}
	t.Name = extend(t.Name)
	for i, k := range t.Checks {
		if k.Name = extend(k.Name); len(k.Name) >= maxLength { // its end may have made it unique
			k.Name = name(fmt.Sprintf("chk_%d%s", i+1, suffix))
		}
	}
}

// parseTable reads the value of a TableKey.
// Source: pingcap/tidb v8.5 pkg/meta/model/table.go.
func parseTable(value []byte) (Table, error) {
	var x struct {
		ID        int64 `json:"id"`
		Name      name  `json:"name"`
		Partition struct {
			// If false, TiDB ignored the partitions and keeps all rows under the id of the table.
			Enable      bool `json:"enable"`
			Definitions []struct {
				ID   int64 `json:"id"`
				Name name  `json:"name"`
			} `json:"definitions"`
		} `json:"partition"`
		Indexes []struct {
			ID int64 `json:"id"`
		} `json:"index_info"`
	}
	if err := json.Unmarshal(value, &x); err != nil {
		return Table{}, fmt.Errorf("TableInfo: %w", err)
	}
	t := Table{ID: x.ID, Name: string(x.Name)}
	for _, index := range x.Indexes {
		t.Indexes = append(t.Indexes, index.ID)
	}
	if x.Partition.Enable {
		for _, p := range x.Partition.Definitions {
			t.Partitions = append(t.Partitions, Partition{p.ID, string(p.Name)})
		}
	}
	return t, nil
}
