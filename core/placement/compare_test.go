package placement

import (
	"encoding/binary"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tidb"
)

var defaultRule = pdstate.Rule{GroupID: "pd", ID: "default", Role: voter, Count: 3}

// traits are changes of a schema, each of which shows in PD.
var traits = []func(*Schema){
	func(s *Schema) { s.Tables[0].Policy = "p" },
	func(s *Schema) { s.Tables[0].Partitions[1].Policy = "q" },
	func(s *Schema) { s.Tables[0].TiFlash = &TiFlash{Count: 1} },
	func(s *Schema) {
		s.History = append(s.History,
			tidb.FinishedJob{TableID: 10, Attributes: &tidb.Attributes{List: "merge_option=deny"}})
	},
	func(s *Schema) { s.Groups = append(s.Groups, newGroup("web", 8, pdstate.RateLimit{})) },
	func(s *Schema) { // a later table
		s.Tables, s.LastID = append(s.Tables, Table{Object: Object{30, "u", "q"}, Database: 1}), 30
	},
}

// schemaWith returns the schema that has the traits of some bits.
func schemaWith(bits int) *Schema {
	s := &Schema{LastID: 20, Databases: map[int64]string{1: "shop"}, OtherGroups: []string{"web"},
		Tables: []Table{{Object: Object{ID: 10, Name: "t"}, Database: 1,
			Partitions: []Object{{ID: 11, Name: "a"}, {ID: 12, Name: "b"}}}},
		Policies: []Policy{{Name: "p", Rules: []pdstate.Rule{{Role: voter, Count: 5}}},
			{Name: "q", Rules: []pdstate.Rule{{Role: voter, Count: 1}}}}}
	for i, add := range traits {
		if bits>>i&1 == 1 {
			add(s)
		}
	}
	return s
}

var allTraits = 1<<len(traits) - 1

// foreignPD returns a PD with records that look like TiDB's, and must stay.
func foreignPD() *pdstate.ClusterState {
	rule := func(group, id string, table int64) pdstate.Rule {
		return pdstate.Rule{GroupID: group, ID: id, StartKey: tableKey(table, ""), Count: 1}
	}
	return &pdstate.ClusterState{
		Stores: []pdstate.Store{{ID: 1}, {ID: 2, Labels: map[string]string{"engine": "tiflash"}}},
		Rules: []pdstate.Rule{defaultRule, rule("own", "table_rule_10_0", 10),
			rule("TiDB_DDL_10", "by-hand", 10), rule("tiflash", "by-hand", 10),
			rule("TiDB_DDL_15", "table_rule_15_0", 15)}, // dropped: FLASHBACK TABLE needs it
		LabelRules:     []pdstate.LabelRule{{ID: "keyspaces/0"}, {ID: "schema/by-hand"}},
		ResourceGroups: []pdstate.ResourceGroup{{Name: "of-another-client"}}}
}

func decode[T any](t *testing.T, r pdstate.Request) (body T) {
	if err := json.Unmarshal([]byte(r.Body), &body); err != nil {
		t.Fatal(err)
	}
	return body
}

// obey changes a PD as its API would.
func obey(t *testing.T, pd *pdstate.ClusterState, requests []pdstate.Request) {
	type operation struct {
		pdstate.Rule
		Action string
	}
	for _, r := range requests {
		switch r.Method + " " + r.Path {
		case "POST config/rule_group":
		case "POST config/rules/batch":
			for _, op := range decode[[]operation](t, r) {
				pd.Rules = withoutRules(pd.Rules, []pdstate.Rule{op.Rule})
				if op.Action == "add" {
					pd.Rules = append(pd.Rules, op.Rule)
				}
			}
		case "PATCH config/region-label/rules":
			patch := decode[labelPatch](t, r)
			isDeleted := func(l pdstate.LabelRule) bool {
				return slices.Contains(patch.Deletes, l.ID)
			}
			pd.LabelRules = append(slices.DeleteFunc(pd.LabelRules, isDeleted), patch.Sets...)
		case "POST " + groupPath:
			pd.ResourceGroups = append(pd.ResourceGroups, decode[pdstate.ResourceGroup](t, r))
		case "DELETE " + groupPath + "/web":
			pd.ResourceGroups = pd.ResourceGroups[:1]
		default:
			t.Fatalf("unexpected: %+v", r)
		}
	}
}

func recordsOf(pd *pdstate.ClusterState) string {
	lines := []string{toJSON(pd.LabelRules), toJSON(pd.ResourceGroups)}
	for _, r := range pd.Rules {
		lines = append(lines, toJSON(r))
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

func pdWith(t *testing.T, bits int) *pdstate.ClusterState {
	pd := foreignPD()
	obey(t, pd, schemaWith(bits).Compare(pd, false).Requests)
	return pd
}

// The correction leads from the PD of any schema to that of any other, and its undo leads back.
func TestFromEachSchemaToEach(t *testing.T) {
	if got := recordsOf(pdWith(t, 0)); got != recordsOf(foreignPD()) {
		t.Fatalf("records that TiDB has not made are changed:\n%s", got)
	}
	for to := range allTraits + 1 {
		want := recordsOf(pdWith(t, to))
		stride := fixtures.Sample(13, 1)
		for from := to % stride; from <= allTraits; from += stride {
			pd := pdWith(t, from)
			old, c := recordsOf(pd), schemaWith(to).Compare(pd, false)
			if (from == to) != (len(c.ByAPI) == 0) || len(c.BySQL) > 0 {
				t.Fatalf("from %b to %b: %v, %v", from, to, c.ByAPI, c.BySQL)
			}
			obey(t, pd, c.Requests)
			if recordsOf(pd) != want {
				t.Fatalf("from %b to %b:\n%s\nwant:\n%s", from, to, recordsOf(pd), want)
			}
			obey(t, pd, c.Undo)
			if recordsOf(pd) != old {
				t.Fatalf("from %b to %b and back:\n%s\nwant:\n%s", from, to, recordsOf(pd), old)
			}
		}
	}
}

func TestPartialSchemaChangesNothing(t *testing.T) {
	s := Join([]*Schema{schemaWith(0), {Partial: true}})
	if c := s.Compare(pdWith(t, allTraits), false); len(c.Requests)+len(c.SQL) > 0 {
		t.Errorf("%+v", c)
	}
}

// PD refuses a rule that fits no store, and a new PD knows no TiFlash.
func TestSQLIfNoStoreFits(t *testing.T) {
	want := []string{"ALTER TABLE `shop`.`t` SET TIFLASH REPLICA 0;",
		"ALTER TABLE `shop`.`t` SET TIFLASH REPLICA 1;"}
	withoutTiFlash := foreignPD()
	withoutTiFlash.Stores[1].State = pdstate.StoreTombstone
	for _, pd := range []*pdstate.ClusterState{nil, withoutTiFlash} {
		c := schemaWith(allTraits).Compare(pd, false)
		if !slices.Equal(c.SQL, want) || strings.Contains(toJSON(c.Requests), tiFlashGroup) {
			t.Errorf("%q, %v", c.SQL, c.Requests)
		}
	}
}

func metaKey(hash, field string) []byte {
	key := binary.BigEndian.AppendUint64(mvcc.EncodeBytes([]byte("m"), []byte(hash)), 'h')
	return mvcc.EncodeBytes(key, []byte(field))
}

// No record of the schema causes a panic.
func FuzzAdd(f *testing.F) {
	f.Add(metaKey("Policies", "Policy:1"), `{"name":{"O":"p"},"constraints":"{+a=b: 2}"}`)
	f.Add(metaKey("Policies", "Policy:1"), `{"primary_region":"a","regions":"a,b"}`)
	f.Add(metaKey("ResourceGroups", "RG:2"), `{"name":{"L":"a/b"},"runaway":{"watch_type":1}}`)
	f.Add(metaKey("DB:1", "Table:5"), `{"id":5,"name":{"O":"v"},"tiflash_replica":{"Count":1}}`)
	f.Add(metaKey("DDLJobHistory", "1"), `{"type":49,"state":6,"table_id":10,"binlog":`+
		`{"TableInfo":{"id":10}},"query":"ALTER TABLE t ATTRIBUTES 'a=b'"}`)
	f.Fuzz(func(t *testing.T, key []byte, value string) {
		if part := new(Schema); part.Add(key, []byte(value)) == nil {
			Join([]*Schema{part, schemaWith(allTraits)}).Compare(foreignPD(), true)
		}
	})
}

// The partition t.b (id 12) and the table spare (id 13) each have a history of other ids.
func TestAttributesFollowTheirID(t *testing.T) {
	set := func(table, partition int64) tidb.FinishedJob {
		return tidb.FinishedJob{TableID: table,
			Attributes: &tidb.Attributes{PartitionID: partition, List: "merge_option=deny"}}
	}
	for name, c := range map[string]struct {
		history []tidb.FinishedJob
		want    string
	}{
		"a table was exchanged":     {[]tidb.FinishedJob{set(12, 0)}, "schema/shop/t/b"},
		"a partition was exchanged": {[]tidb.FinishedJob{set(10, 13)}, "schema/shop/spare"},
		"a table was truncated": {[]tidb.FinishedJob{set(5, 0), {TableID: 5, NewTableID: 13}},
			"schema/shop/spare"},
	} {
		s, pd := schemaWith(0), foreignPD()
		s.Tables = append(s.Tables, Table{Object: Object{ID: 13, Name: "spare"}, Database: 1})
		s.History = c.history
		obey(t, pd, s.Compare(pd, false).Requests)
		added := pd.LabelRules[len(foreignPD().LabelRules):]
		if len(added) != 1 || added[0].ID != c.want {
			t.Errorf("%s: %+v, want the rule %s", name, added, c.want)
		}
		if a := c.history[0].Attributes; a.PartitionID == 0 {
			*a = tidb.Attributes{Unknown: true}
			if differences := s.Compare(pd, false).ByAPI; len(differences) > 0 {
				t.Errorf("%s, and the statement cannot be read: %v", name, differences)
			}
		}
	}
}
