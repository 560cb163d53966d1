package clusterinfo

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// A partition that is added or truncated later has an id beyond those of other tables.
func TestPartitionedTableIsNamedOnce(t *testing.T) {
	f := &Info{input: report.Input{Tables: map[int64]report.TableName{
		10: {DB: "d", Name: "events"}, 11: {DB: "d", Name: "events", Partition: "p0"},
		12: {DB: "d", Name: "items"}, 13: {DB: "d", Name: "events", Partition: "p1"}}}}
	d := &Data{f: f, tables: []int64{10, 11, 12, 13, 14, 15}}
	if got := d.String(); got != "d.events, d.items, table 14, table 15" {
		t.Error(got)
	}
}
