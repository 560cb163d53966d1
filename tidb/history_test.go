package tidb

import (
	"strings"
	"testing"
)

func TestParseAttributes(t *testing.T) {
	table := Table{Partitions: []Partition{{ID: 11, Name: "old one"}, {ID: 12, Name: "p1"}}}
	for clause, want := range map[string]Attributes{
		"ATTRIBUTES 'merge_option=deny'":       {List: "merge_option=deny"},
		`attributes="a=b, c=d" ;`:              {List: "a=b, c=d"},
		"ATTRIBUTES = DEFAULT":                 {},
		"PARTITION P1 ATTRIBUTES 'a=b'":        {PartitionID: 12, List: "a=b"},
		"PARTITION `old one`ATTRIBUTES 'a=b'":  {PartitionID: 11, List: "a=b"},
		"PARTITION p2 ATTRIBUTES 'a=b'":        {Unknown: true},
		"ATTRIBUTES 'a=b' /* from a script */": {Unknown: true},
	} {
		got := parseAttributes("ALTER TABLE t "+clause, table, strings.HasPrefix(clause, "PART"))
		if *got != want {
			t.Errorf("%s: %+v, want %+v", clause, *got, want)
		}
	}
}
