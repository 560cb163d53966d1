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
	Kind    JobKind `json:"job_kind"`
	ID      int64   `json:"job_id,omitempty"`
	Action  string  `json:"action,omitempty"` // such as ADD INDEX
	Table   string  `json:"table,omitempty"`
	TableID int64   `json:"table_id,omitempty"` // of a DDL job or an import; 0: unknown
}

// Ingests tells whether the job may write its rows or index entries as SSTs. Their timestamps are
// older than the ingest, so no rewind cuts them at T.
func (j Job) Ingests() bool {
	if j.Kind != JobDDL {
		return j.Kind == JobImport || j.Kind == JobRestore
	}
	return slices.ContainsFunc(backfillTypes, func(t int) bool { return ddlActions[t] == j.Action })
}

// Resumes tells whether TiDB can continue or cancel the job after a rewind into it. A restore needs
// BR, and FLASHBACK CLUSTER keeps a state in each region.
func (j Job) Resumes() bool {
	return j.Kind != JobRestore && j.Action != ddlActions[flashbackCluster]
}

// CancelSQL returns the statement that cancels a job which Ingests; "" for other jobs.
func (j Job) CancelSQL() string {
	switch {
	case j.Kind == JobImport:
		return fmt.Sprintf("CANCEL IMPORT JOB %d;", j.ID)
	case j.Kind == JobDDL && j.Ingests():
		return fmt.Sprintf("ADMIN CANCEL DDL JOBS %d;", j.ID)
	}
	return ""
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
	dropTable: "DROP TABLE", 5: "ADD COLUMN", 6: "DROP COLUMN", addIndex: "ADD INDEX",
	8: "DROP INDEX", 9: "ADD FOREIGN KEY", 10: "DROP FOREIGN KEY", truncateTable: "TRUNCATE TABLE",
	modifyColumn: "MODIFY COLUMN", 14: "RENAME TABLE", 19: "ADD PARTITION", 20: "DROP PARTITION",
	21: "CREATE VIEW", 23: "TRUNCATE PARTITION", 24: "DROP VIEW", 25: "FLASHBACK TABLE",
	30: "SET TIFLASH REPLICA", addPrimaryKey: "ADD PRIMARY KEY", 33: "DROP PRIMARY KEY",
	34: "CREATE SEQUENCE", 36: "DROP SEQUENCE", 42: "EXCHANGE PARTITION", 47: "RENAME TABLE",
	tableAttributes: "ATTRIBUTES", partitionAttributes: "ATTRIBUTES",
	51: "CREATE PLACEMENT POLICY", 52: "ALTER PLACEMENT POLICY", 53: "DROP PLACEMENT POLICY",
	54: "PLACEMENT POLICY", 55: "PLACEMENT POLICY", 56: "PLACEMENT POLICY", 60: "CREATE TABLE",
	multiSchemaChange: "ALTER TABLE", flashbackCluster: "FLASHBACK CLUSTER",
	64: "REORGANIZE PARTITION", 65: "TTL", 67: "REMOVE TTL", 68: "CREATE RESOURCE GROUP",
	69: "ALTER RESOURCE GROUP", 70: "DROP RESOURCE GROUP", partitionBy: "PARTITION BY",
	removePartitioning: "REMOVE PARTITIONING"}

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
		job, ended, err := j.jobOfRow(key, value)
		if ended {
			return nil, err
		}
		return job, err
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

// Imported returns the table of an IMPORT INTO, if a user key and its value show that this job has
// ended; else 0. TiDB keeps such rows for ever.
func (j *Jobs) Imported(key, value []byte) int64 {
	if job, ended, _ := j.jobOfRow(key, value); ended && job.Kind == JobImport {
		return job.TableID
	}
	return 0
}

// jobOfRow decodes a row of a job table. It returns nil for any other key.
func (j *Jobs) jobOfRow(key, value []byte) (_ *Job, ended bool, _ error) {
	table, _ := SplitRow(key)
	i := slices.IndexFunc(j.tables, func(t *TableInfo) bool { return t.ID == table })
	if i < 0 {
		return nil, false, nil
	}
	kind, rows := jobTables[string(j.tables[i].Name)], j.rows[i]
	values, err := rows.Decode(key, value)
	if values == nil { // else only single values are wrong
		return nil, false, errors.Join(errors.New("the row of a job does not decode"), err)
	}
	column := map[name]string{}
	for i, c := range rows.Columns {
		column[c.Name] = string(values[i].Data)
	}
	if kind == JobDDL {
		return ddlJob([]byte(column["job_meta"])), false, nil
	}
	job := &Job{Kind: kind, Action: column["type"],
		Table: qualifiedName(column["table_schema"], column["table_name"])}
	job.ID, _ = strconv.ParseInt(column["id"], 10, 64)
	job.TableID, _ = strconv.ParseInt(column["table_id"], 10, 64)
	state := column["status"] + column["state"] // a table has one of the two
	return job, slices.Contains(endStates, state), nil
}

// ddlJob describes a queued DDL job. Every job in a queue is unfinished, so JSON that does not
// decode only leaves the job without a name.
func ddlJob(meta []byte) *Job {
	var x struct {
		ID      int64  `json:"id"`
		Type    int    `json:"type"`
		Schema  string `json:"schema_name"`
		Table   string `json:"table_name"`
		TableID int64  `json:"table_id"`
	}
	_ = json.Unmarshal(meta, &x)
	return &Job{Kind: JobDDL, ID: x.ID, Action: ddlActions[x.Type], TableID: x.TableID,
		Table: qualifiedName(x.Schema, x.Table)}
}

// ParseDiff reads the value of a meta key Diff:N, which each step of a DDL job writes. action is ""
// if it is not known.
func ParseDiff(value []byte) (action string, tableID int64) {
	job := ddlJob(value) // a job has these two in the same fields
	return job.Action, job.TableID
}

func qualifiedName(db, table string) string {
	if db == "" || table == "" {
		return db + table
	}
	return db + "." + table
}
