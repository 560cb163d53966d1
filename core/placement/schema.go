// Package placement compares PD with TiDB's schema.
//
// A DDL job writes the schema into TiKV, and sends placement rules, attributes and resource groups
// to PD. TiDB never sends them again. So the two disagree after a rewind, and with a new or an old
// PD. Schema has the definitions, and Compare returns the requests that make PD fit them.
//
// The package is pure: no files, no clock, no logging. docs/internals/formats/pd-data.md lists what
// else TiDB keeps in PD.
package placement

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/catalog"
)

// Schema is the part of TiDB's schema at one time that concerns PD. A store fills one with Add, for
// the keys that it has, and Join puts these together.
type Schema struct {
	// LastID is the last id that TiDB has given to a table, a partition or a job.
	LastID    int64                   `json:"last_id,omitempty"`
	Databases map[int64]string        `json:"databases,omitempty"`
	Tables    []Table                 `json:"tables,omitempty"`
	Policies  []Policy                `json:"policies,omitempty"`
	Groups    []pdstate.ResourceGroup `json:"resource_groups,omitempty"`
	// OtherGroups names the resource groups that TiDB had only at other times.
	OtherGroups []string           `json:"other_resource_groups,omitempty"`
	History     []tidb.FinishedJob `json:"history,omitempty"`
	// Exchanged are the ids of the tables that EXCHANGE PARTITION was to make partitions.
	Exchanged []int64 `json:"exchanged_ids,omitempty"`
	// Partial: some keys were not read. Anything may be missing.
	Partial bool `json:"partial,omitempty"`
}

// Object is a table or a partition: the owner of the keys with one id.
type Object struct {
	ID     int64  `json:"id"`
	Name   string `json:"name"`
	Policy string `json:"policy,omitempty"` // in lower case; "": it has none of its own
}

// Table is a table with rows.
type Table struct {
	Object
	Database   int64    `json:"db_id"`
	Partitions []Object `json:"partitions,omitempty"`
	TiFlash    *TiFlash `json:"tiflash,omitempty"`
}

// TiFlash is the clause SET TIFLASH REPLICA. Its JSON is TiDB's.
type TiFlash struct {
	Count          int
	LocationLabels []string
}

// withPartitions returns the table itself, and then its partitions.
func (t *Table) withPartitions() []Object { return append([]Object{t.Object}, t.Partitions...) }

// A KeyRange returns the bounds of some user keys.
type KeyRange func() (lower, upper []byte)

// Ranges returns the keys that Add reads.
func Ranges() []KeyRange {
	return []KeyRange{tidb.TableRange, tidb.DatabaseRange, tidb.HistoryRange, tidb.GlobalIDRange,
		tidb.PolicyRange, groupRange}
}

// Add adds a user key of Ranges with its value. It fails if the value does not decode.
func (s *Schema) Add(key, value []byte) (err error) {
	k := catalog.ParseKey(key)
	switch {
	case k.Kind != catalog.KindOther:
		return s.addDefinition(k, value)
	case isField(key, "DDLJobHistory"):
		err = s.addJob(value)
	case isField(key, "Policies"):
		err = s.addPolicy(value)
	case IsGroupKey(key):
		err = s.addGroup(value)
	}
	return err
}

// isField tells whether a user key is that of a field in one of TiDB's hashes.
func isField(key []byte, hash string) bool {
	k := mvcc.DescribeUserKey(key)
	return k.MetaType == "h" && k.MetaKey == hash
}

func (s *Schema) addDefinition(k catalog.Key, value []byte) error {
	one := catalog.Catalog{OnTable: s.addTable}
	err := one.Add(k, value)
	for id, db := range one.Databases {
		if s.Databases == nil {
			s.Databases = map[int64]string{}
		}
		s.Databases[id] = db.Name
	}
	s.LastID = max(s.LastID, one.LastID)
	return err
}

// exchangePartition marks a job of that type. Source: pingcap/tidb v8.5 pkg/meta/model/job.go.
const exchangePartition = `,"type":42,"schema_id":`

func (s *Schema) addJob(value []byte) error {
	job, err := tidb.ParseFinishedJob(value)
	if job != nil && err == nil {
		s.History = append(s.History, *job)
	}
	// The search spares most jobs a second decoding.
	if err == nil && bytes.Contains(value, []byte(exchangePartition)) {
		var x struct {
			TableID int64 `json:"table_id"`
		}
		err = json.Unmarshal(value, &x)
		s.Exchanged = append(s.Exchanged, x.TableID)
	}
	return err
}

func (s *Schema) addTable(definition catalog.Table) error {
	info, err := definition.Info()
	if err != nil || !info.HasRows() {
		return err
	}
	t := Table{Object: Object{info.ID, string(info.Name), policyName(info.Policy)},
		Database: definition.DBID}
	if p := info.Partition; p != nil && p.Enable {
		// TiDB sends the rules of a new partition before it is public.
		for _, d := range slices.Concat(p.Definitions, p.Adding) {
			t.Partitions = append(t.Partitions, Object{d.ID, string(d.Name), policyName(d.Policy)})
		}
	}
	if info.TiFlash != nil && info.TiFlash.Count > 0 {
		var x struct {
			Replica *TiFlash `json:"tiflash_replica"`
		}
		if err := json.Unmarshal(definition.JSON, &x); err != nil {
			return err
		}
		t.TiFlash = x.Replica
	}
	s.Tables = append(s.Tables, t)
	return nil
}

func policyName(ref *tidb.PolicyRef) string {
	if ref == nil {
		return ""
	}
	return strings.ToLower(string(ref.Name))
}

// withoutVersion returns the JSON of a policy or a resource group. A zero byte precedes it.
func withoutVersion(value []byte) []byte { return bytes.TrimPrefix(value, []byte{0}) }

// Join combines the parts that the stores have read. It leaves out the tables of dropped databases.
func Join(parts []*Schema) *Schema {
	s := &Schema{Databases: map[int64]string{}}
	for _, p := range parts {
		s.LastID, s.Partial = max(s.LastID, p.LastID), s.Partial || p.Partial
		maps.Copy(s.Databases, p.Databases)
		s.Tables, s.Policies = append(s.Tables, p.Tables...), append(s.Policies, p.Policies...)
		s.Groups, s.History = append(s.Groups, p.Groups...), append(s.History, p.History...)
		s.OtherGroups = append(s.OtherGroups, p.OtherGroups...)
		s.Exchanged = append(s.Exchanged, p.Exchanged...)
	}
	s.Tables = slices.DeleteFunc(s.Tables,
		func(t Table) bool { return s.Databases[t.Database] == "" })
	slices.SortFunc(s.Tables, func(a, b Table) int { return cmp.Compare(a.ID, b.ID) })
	// The jobs of one table run in the order of their ids.
	slices.SortFunc(s.History, func(a, b tidb.FinishedJob) int { return cmp.Compare(a.ID, b.ID) })
	s.Partial = s.Partial || s.LastID == 0 || len(s.Tables) == 0
	return s
}
