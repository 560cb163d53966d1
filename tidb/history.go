package tidb

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// FinishedJob is a DDL job in TiDB's history that has succeeded. GC never deletes that history.
type FinishedJob struct {
	ID      int64 `json:"job_id"`
	TableID int64 `json:"table_id"` // when the job began
	// NewTableID is set if the job has given the table another id, as TRUNCATE does.
	NewTableID int64 `json:"new_table_id,omitempty"`
	// Backfills: the job may have ingested index entries.
	Backfills  bool        `json:"backfills,omitempty"`
	Attributes *Attributes `json:"attributes,omitempty"`
}

// Attributes are the arguments of ALTER TABLE … ATTRIBUTES. TiDB sends them to PD, and keeps only
// the text of the statement.
type Attributes struct {
	PartitionID int64 `json:"partition_id,omitempty"` // 0: they are those of the table
	// List is such as "merge_option=deny"; empty for DEFAULT.
	List string `json:"list,omitempty"`
	// Unknown: the statement has a form that ParseFinishedJob does not read.
	Unknown bool `json:"unknown,omitempty"`
}

// Types of DDL jobs. Source: pingcap/tidb v8.5 pkg/meta/model/job.go.
const (
	addIndex            = 7
	modifyColumn        = 12
	addPrimaryKey       = 32
	tableAttributes     = 49
	partitionAttributes = 50
	multiSchemaChange   = 61
	flashbackCluster    = 62
	partitionBy         = 71
	removePartitioning  = 72
)

// backfillTypes are the types of DDL jobs that may build an index from the rows of their table.
var backfillTypes = []int{addIndex, modifyColumn, addPrimaryKey, multiSchemaChange}

// ParseFinishedJob reads the value of a key in HistoryRange. It returns nil for a job that has
// failed, or that sets none of NewTableID, Backfills and Attributes.
func ParseFinishedJob(value []byte) (*FinishedJob, error) {
	var x struct {
		ID      int64  `json:"id"`
		Type    int    `json:"type"`
		State   int    `json:"state"`
		TableID int64  `json:"table_id"`
		Query   string `json:"query"`
		Binlog  struct{ TableInfo json.RawMessage }
	}
	if err := json.Unmarshal(value, &x); err != nil {
		return nil, fmt.Errorf("DDL job: %w", err)
	}
	const done, synced = 4, 6
	if x.State != done && x.State != synced {
		return nil, nil
	}
	job := &FinishedJob{ID: x.ID, TableID: x.TableID,
		Backfills: slices.Contains(backfillTypes, x.Type)}
	switch x.Type {
	case tableAttributes, partitionAttributes:
		after, err := parseTable(x.Binlog.TableInfo)
		job.Attributes = parseAttributes(x.Query, after, x.Type == partitionAttributes)
		return job, err
	case truncateTable, partitionBy, removePartitioning:
		after, err := parseTable(x.Binlog.TableInfo)
		job.NewTableID = after.ID
		return job, err
	}
	if !job.Backfills {
		return nil, nil
	}
	return job, nil
}

// attributesClause matches the end of the statement. Its groups are the name before ATTRIBUTES,
// with and without backquotes, and the list.
var attributesClause = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile("(?i)(?:`([^`]+)`|([^\\s`]+)\\s)" +
		`\s*ATTRIBUTES\s*=?\s*(?:DEFAULT|['"]([\w\s=,.-]*)['"])[\s;]*$`)
})

func parseAttributes(statement string, t Table, ofPartition bool) *Attributes {
	m := attributesClause().FindStringSubmatch(statement)
	if m == nil {
		return &Attributes{Unknown: true}
	}
	name, list := m[1]+m[2], m[3]
	if !ofPartition {
		return &Attributes{List: list}
	}
	for _, p := range t.Partitions {
		if strings.EqualFold(p.Name, name) {
			return &Attributes{PartitionID: p.ID, List: list}
		}
	}
	return &Attributes{Unknown: true}
}
