package tidb

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// JobKind classifies a job by its work, or by the record that reveals it.
type JobKind string

// The kinds of jobs.
const (
	JobDDL     JobKind = "ddl"
	JobImport  JobKind = "import"
	JobRestore JobKind = "restore"
	// JobTask is a distributed task, which does the work of a DDL job or of an import.
	JobTask JobKind = "task"
	// JobChange is a table that is not public in some part: the trace of a DDL job in the schema.
	JobChange JobKind = "schema-change"
)

// Job is work of TiDB or BR that takes several transactions.
type Job struct {
	Kind   JobKind `json:"job_kind"`
	ID     int64   `json:"job_id,omitempty"`
	Action string  `json:"action,omitempty"` // such as ADD INDEX
	Table  string  `json:"table,omitempty"`
}

func (j Job) String() string {
	s := map[JobKind]string{JobDDL: "DDL job", JobImport: "IMPORT INTO job",
		JobRestore: "BR restore", JobTask: "distributed task",
		JobChange: "schema change"}[j.Kind]
	if j.ID == 0 {
		s = "a " + s
	} else {
		s += fmt.Sprintf(" %d", j.ID)
	}
	if j.Action != "" {
		s += " (" + j.Action + ")"
	}
	if j.Table != "" {
		s += " on " + j.Table
	}
	return s
}

// jobTables are the tables of the database mysql whose rows are jobs.
//
// Source: pingcap/tidb v8.5 pkg/session/bootstrap.go, pkg/ddl/constant.go; master
// pkg/meta/metadef for tidb_restore_registry.
var jobTables = map[string]JobKind{"tidb_ddl_job": JobDDL, "tidb_import_jobs": JobImport,
	"tidb_global_task": JobTask, "tidb_restore_registry": JobRestore}

// IsJobTable tells whether the table of this name in the database mysql has jobs.
func IsJobTable(name string) bool { return jobTables[name] != "" }

// endStates are the values of the columns status and state that mean that a job has ended. Such a
// job may still have a row in its job table.
var endStates = []string{"finished", "succeed", "failed", "cancelled", "canceled", "reverted",
	"revert_failed"}

// restoreDatabase begins the names of the databases that BR keeps until a restore has ended.
const restoreDatabase = "__TiDB_BR_Temporary_"

// ddlActions names the types of DDL jobs. Source: pingcap/tidb v8.5 pkg/meta/model/job.go.
var ddlActions = map[int]string{1: "CREATE DATABASE", 2: "DROP DATABASE", 3: "CREATE TABLE",
	dropTable: "DROP TABLE", 5: "ADD COLUMN", 6: "DROP COLUMN", 7: "ADD INDEX", 8: "DROP INDEX",
	truncateTable: "TRUNCATE TABLE", 12: "MODIFY COLUMN", 14: "RENAME TABLE", 19: "ADD PARTITION",
	20: "DROP PARTITION", 23: "TRUNCATE PARTITION", 32: "ADD PRIMARY KEY",
	42: "EXCHANGE PARTITION", 62: "FLASHBACK CLUSTER", 64: "REORGANIZE PARTITION"}

// Jobs finds jobs in the schema, in the job queues of TiDB up to v6.1, and in the job tables.
type Jobs struct {
	// tables are the job tables, and rows has the decoder of each. NewJobs sets both.
	tables []*TableInfo
	rows   []*Rows
}

// NewJobs takes the tables for which IsJobTable is true.
func NewJobs(tables []*TableInfo) *Jobs {
	j := &Jobs{tables: tables}
	for _, t := range tables {
		j.rows = append(j.rows, NewRows(t))
	}
	return j
}

// JobQueueRanges hold the queues DDLJobAddIdxList and DDLJobList.
func JobQueueRanges() [2][2][]byte {
	return [...][2][]byte{{[]byte("mDDLJobAd"), []byte("mDDLJobAe")},
		{[]byte("mDDLJobLi"), []byte("mDDLJobLj")}}
}

// Open decodes a user key and its value. If they show a job that is still open (unfinished), it
// returns that job, and otherwise nil.
func (j *Jobs) Open(key, value []byte) (*Job, error) {
	// Four kinds of keys can show a job: a row of a job table, the database of a restore, the
	// schema of a changing table, and an element of a DDL queue in the meta keys.
	if id, _ := SplitRow(key); id != 0 {
		i := slices.IndexFunc(j.tables, func(t *TableInfo) bool { return t.ID == id })
		if i < 0 {
			return nil, nil
		}
		return jobOfRow(jobTables[string(j.tables[i].Name)], j.rows[i], key, value)
	}
	if _, ok := DatabaseKey(key); ok {
		db, err := ParseDatabase(value)
		if err != nil || !strings.HasPrefix(db.Name, restoreDatabase) {
			return nil, err
		}
		return &Job{Kind: JobRestore, Action: "database " + db.Name}, nil
	}
	if _, _, ok := TableKey(key); ok {
		t, err := ParseTableInfo(value)
		if err != nil || !t.Changing() {
			return nil, err
		}
		return &Job{Kind: JobChange, Table: string(t.Name)}, nil
	}
	const listElement = "l"
	k := mvcc.DescribeUserKey(key)
	if k.MetaType == listElement && strings.HasPrefix(k.MetaKey, "DDLJob") {
		return ddlJob(value), nil
	}
	return nil, nil
}

func jobOfRow(kind JobKind, rows *Rows, key, value []byte) (*Job, error) {
	values, err := rows.Decode(key, value)
	if values == nil { // else only single values are wrong
		return nil, errors.Join(errors.New("the row of a job does not decode"), err)
	}
	column := map[name][]byte{}
	for i, c := range rows.Columns {
		column[c.Name] = values[i].Data
	}
	if kind == JobDDL {
		return ddlJob(column["job_meta"]), nil
	}
	state := string(column["status"]) + string(column["state"]) // a table has one of the two
	if slices.Contains(endStates, state) {
		return nil, nil
	}
	id, _ := strconv.ParseInt(string(column["id"]), 10, 64)
	return &Job{Kind: kind, ID: id, Action: string(column["type"]),
		Table: qualifiedName(string(column["table_schema"]), string(column["table_name"]))}, nil
}

// ddlJob describes a queued DDL job. Every job in a queue is unfinished, so JSON that does not
// decode only leaves the job without a name.
func ddlJob(meta []byte) *Job {
	var x struct {
		ID     int64  `json:"id"`
		Type   int    `json:"type"`
		Schema string `json:"schema_name"`
		Table  string `json:"table_name"`
	}
	_ = json.Unmarshal(meta, &x)
	return &Job{Kind: JobDDL, ID: x.ID, Action: ddlActions[x.Type],
		Table: qualifiedName(x.Schema, x.Table)}
}

func qualifiedName(db, table string) string {
	if db == "" || table == "" {
		return db + table
	}
	return db + "." + table
}
